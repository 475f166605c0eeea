"""
Tries the archive and the rpm on other systems, against Ceph's S3 over TLS. `./dev torture archive` unpacks the roots,
builds the packages, and runs this. README.md describes the systems.
"""

import os
import re
import shlex
import shutil
import struct
from pathlib import Path

import part
from boot_guest import HOST, Guest, make_root, own_network
from lib import check, check_eq, run, temporary_dir
from s3_servers import Rgw

ROOTS = part.TOP / "build/roots"
PACKAGES = part.TOP / "build/release/packages"
NOBODY = 65534
FUSE_INIT, PARALLEL_DIROPS, POSIX_ACL, MAX_PAGES = 26, 1 << 18, 1 << 20, 1 << 22
# ROOT COMMAND...; it also does what the scripts of the unpacked packages would have done.
ENTER = """
mount --bind "$0" "$0"
cd "$0"
mkdir -p proc dev
install -d -m 1777 tmp
mount -t proc proc proc
mount -t tmpfs tmpfs dev
cp -a /dev/null /dev/urandom /dev/fuse dev
chmod 666 dev/*
chmod u+s bin/fusermount3
ln -sfn ../proc/self/mounts etc/mtab
echo nobody:x:65534:65534::/trial:/bin/sh >etc/passwd
echo 127.0.0.1 localhost >etc/hosts
echo hosts: files >etc/nsswitch.conf
exec chroot . "$@"
"""
# Debian's packages are not in rpm's database. This package stands for them, and provides what their libraries really do.
SYSTEM_RPM = """
cd /lib/x86_64-linux-gnu
provided=$(/usr/lib/rpm/elfdeps --provides /opt/el9/* libcurl.so.4 libexpat.so.1 libmount.so.1 libzstd.so.1 | grep -v CURL_ | xargs)
printf '%s\\n' Name:system Version:1 Release:1 Summary:system License:none \\
    "Provides: $provided rtld(GNU_HASH) /bin/sh /usr/bin/findmnt fuse3 libarchive ca-certificates" %description %files >/system.spec
rpmbuild -bb --define '_topdir /tmp/rpm' /system.spec
rpm -i /tmp/rpm/RPMS/*/*.rpm
"""


def only(directory, pattern):
    path, = directory.glob(pattern)
    return path


def add_el9(root):
    """Makes all programs of ROOT use the glibc of Enterprise Linux 9, and adds OpenSSL 3.0."""
    el9 = ROOTS.parent / "servers/el9"
    shutil.copytree(only(el9, "x86_64-conda-linux-gnu/sysroot/lib64"), root / "opt/el9", dirs_exist_ok=True)
    for name in ("libssl.so.3", "libcrypto.so.3"):
        shutil.copy(el9 / "lib" / name, root / "opt/el9")
    (root / "etc/ld.so.conf").write_text("/opt/el9\n/lib/x86_64-linux-gnu\n/usr/lib/x86_64-linux-gnu\n")
    run(["ln", "-sfn", "/opt/el9/ld-linux-x86-64.so.2", root / "lib64/ld-linux-x86-64.so.2"])
    run(["ldconfig", "-X", "-r", root])


def merge_usr(root):
    """Unlike Debian 11, every system that uses rpm has /bin, /sbin and /lib in /usr."""
    for directory in (root / name for name in ("bin", "sbin", "lib") if not (root / name).is_symlink()):
        run(["cp", "-al", "--remove-destination", directory, root / "usr"])
        shutil.rmtree(directory)
        directory.symlink_to(f"usr/{directory.name}")


def settings(server):
    variables = server.environment(tls=True, AWS_CA_BUNDLE="/trial/ca.pem", AWS_EC2_METADATA_DISABLED="true")
    return [f"{name}={value}" for name, value in variables.items()]


def prepare_user(root, machine, server):
    """Gives the user nobody the home /trial with the archive. Returns the command that tries it, within ROOT."""
    home = root / "trial"
    run(["rm", "-rf", "--one-file-system", home])
    home.mkdir()
    os.chown(home, NOBODY, NOBODY)
    shutil.copyfile(only(PACKAGES, f"protofs-*-{machine}.tar.gz"), home / "protofs.tar.gz")
    shutil.copyfile(Path(__file__).with_name("archive_user.sh"), home / "user.sh")
    shutil.copyfile(server.ca, home / "ca.pem")
    return ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "env", "-iC", "/trial", "HOME=/trial",
            "PATH=/usr/bin:/bin", *settings(server), "bash", "user.sh", f"s3://bucket/{root.name}"]


def try_in_root(root, machine, server, *emulator):
    done = run(["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", ENTER, root, *prepare_user(root, machine, server), *emulator],
               ok=None, timeout=1800)
    check(done.code == 0, f"the trial in {root} failed:\n{done.err}")
    return done.out


def old(server):
    add_el9(ROOTS / "old")
    return try_in_root(ROOTS / "old", "x86_64", server)


def new(server):
    return try_in_root(ROOTS / "new", "x86_64", server)


def arm64(server):
    return try_in_root(ROOTS / "arm64", "aarch64", server, "qemu-aarch64-static", "-L", "/emulated")


def check_short_init(guest):
    """Linux 5.10 sends an INIT of 16 bytes. It does not know HANDLE_KILLPRIV_V2 yet."""
    guest.run("""protofs init /traced
        strace -ff -xx -s 100 -e trace=read,writev -P /dev/fuse -o /tmp/trace protofs mount /traced /mnt --foreground &>/dev/null &""")
    guest.wait_for("[ -e /mnt/.protofs/.ctl ]")
    guest.run("protofs umount /mnt")
    guest.wait_for("! pgrep strace")

    def messages(call, size):
        lines = guest.run(f"grep -h '^{call}(.* = {size}$' /tmp/trace.*").splitlines()
        return [bytes.fromhex("".join(re.findall(r"\\x(..)", line))) for line in lines]

    request, = (message for message in messages("read", 40 + 16) if message[4] == FUSE_INIT)
    reply, = (message for message in messages("writev", 16 + 64) if message[8:16] == request[8:16])
    flags, = struct.unpack_from("<I", reply, 16 + 12)
    wanted = PARALLEL_DIROPS | POSIX_ACL | MAX_PAGES
    check_eq(flags & wanted, wanted, "the flags of the reply to a short INIT")
    return flags


def start_units(guest):
    guest.run("systemctl enable --now protofs@unit; systemctl start srv-fstab.mount; ls /srv/{unit,fstab}/.protofs/.ctl")
    guest.run("ls /run/systemd/generator/srv-fstab.mount.d/50-protofs.conf")


def manual_blocks():
    """The manual's commands that install the archive, link its helpers, and remove it."""
    manual = (part.TOP / "docs/guide/installation.md").read_text()
    return manual.split("\n## The archive\n")[1].split("\n## ")[0].replace("sudo ", "").split("```")[1::2]


def install_archive(guest, server):
    guest.write("/etc/fstab", "/var/lib/protofs/fstab /srv/fstab protofs nofail 0 0")
    guest.run("\n".join(["cd /trial; ln protofs.tar.gz protofs-1-linux-x86_64.tar.gz", *manual_blocks()[:-1]]))
    guest.write("/etc/protofs/unit.conf", "\n".join(settings(server)))
    guest.run(f"{shlex.join(settings(server))} protofs init /var/lib/protofs/unit --cloud s3://bucket/unit")
    guest.run("protofs init /var/lib/protofs/fstab")
    start_units(guest)
    guest.run("echo kept | tee /srv/{unit,fstab}/file; umount /srv/fstab; systemctl disable --now protofs@unit")
    guest.run("ls /usr/local/share/{man/man1/protofs.1,bash-completion/completions/protofs,licenses/protofs/LGPL-2.1}")


def remove_archive(guest):
    guest.run(f"cd /trial{manual_blocks()[-1]}systemctl daemon-reload")
    check_eq(guest.run("find /usr/local /sbin/ -name '*protofs*' -o -name umount.fuse"), "", "what the removal leaves")


def check_rpm(guest):
    guest.run("mkdir -p /etc/rpm; echo %_dbpath /var/lib/rpm >/etc/rpm/macros")
    guest.run(SYSTEM_RPM)
    guest.run("rpm -i /trial/first.rpm; rpm -V protofs; rpm -qL protofs | grep LGPL")
    check_eq(guest.run("rpm -ql --provides protofs | grep -v protofs"), "/usr/sbin/umount.fuse", "what else the rpm owns or provides")
    start_units(guest)

    state = "head -n 1 /var/lib/protofs/*/lock; systemctl is-enabled protofs@unit; grep kept /srv/{unit,fstab}/file"
    before = guest.run(state)
    guest.run("rpm -U /trial/second.rpm; rpm -V protofs")
    check_eq(guest.run("rpm -q --qf %{RELEASE} protofs"), "2", "the release after an upgrade")
    check_eq(guest.run(state), before, "the daemons after an upgrade")

    guest.run("rpm -e protofs; ls /etc/protofs/unit.conf /var/lib/protofs/{unit,fstab}")
    guest.wait_for("! pgrep protofs")
    check_eq(guest.run("find /usr /etc/systemd -name '*protofs*'"), "", "what the removal has left")


def kernel(server):
    root = ROOTS / "kernel"
    merge_usr(root)
    add_el9(root)
    (root / "etc/hosts").write_text(f"{HOST} localhost\n")  # the name in the server's certificate
    as_user = prepare_user(root, "x86_64", server)
    with temporary_dir() as scratch:
        shutil.copy(only(PACKAGES, "*.x86_64.rpm"), root / "trial/first.rpm")
        run(["cpack", "-B", scratch, "-D", "CPACK_RPM_PACKAGE_RELEASE=2"], cwd=part.TOP / "build/portable/x86_64/build")
        shutil.copy(only(Path(scratch), "*.rpm"), root / "trial/second.rpm")
        with Guest(root, scratch, ROOTS) as guest:
            guest.boot(1, "virtio-blk-pci")
            system = guest.run(r"uname -r | grep '^5\.10\.'; getconf GNU_LIBC_VERSION | grep -x 'glibc 2.34'")
            guest.run(shlex.join(as_user))
            install_archive(guest, server)
            flags = check_short_init(guest)
            remove_archive(guest)
            check_rpm(guest)
    return f"Linux {system}\nINIT flags {flags:#x}"


SYSTEMS = {system.__name__: system for system in (old, new, arm64, kernel)}


def main(report):
    run(["sha256sum", "--check", "SHA256SUMS"], cwd=PACKAGES)
    if "kernel" in report.args.systems:
        make_root(ROOTS / "kernel", "bullseye", "fuse3,libcurl4,rpm,strace")
    ROOTS.chmod(0o700)  # they hold old setuid programs
    own_network()
    with Rgw() as server:
        server.client().make_bucket("bucket")
        for name in report.args.systems:
            report.note(f"{name} passes: " + "; ".join(" ".join(line.split()) for line in SYSTEMS[name](server).splitlines()))
            report.tried("systems")


if __name__ == "__main__":
    part.run(main, "the archive and the rpm on other systems", lambda parser: parser.add_argument("systems", nargs="+", choices=SYSTEMS))
