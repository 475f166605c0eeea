"""
Installs the package in a virtual machine, and boots, resizes and powers it off. `./dev torture boot` runs it.

Each mount but the automount has a service that appends to a file in it from boot to shutdown. When stopped, that service
writes more than the bandwidth limit lets the daemon upload at once.
"""

import os
import platform
import shutil
from pathlib import Path

import part
from boot_guest import HOST, Guest, make_root, own_network
from lib import check, check_eq, protofs, read, temporary_dir
from s3_fault_server import FaultServer
from s3_lib import clean_environment

CACHE = part.TOP / "build" / "guest"
PACKAGES = "ca-certificates,fuse3,libarchive13,libcurl4,libexpat1,libinih1,libmicrohttpd12,liburing2,libxxhash0,libyajl2,nfs-ganesha-vfs"
LAST_SIZE = 2 << 20
FSTAB = """
LABEL=data /disk ext4 nofail,x-systemd.requires=late.service 0 0
s3://bucket/url /srv/url fuse.protofs _netdev,nofail,store=/disk/url,{options} 0 0
/var/lib/protofs/store /srv/store fuse.protofs nofail 0 0
/var/lib/protofs/member /srv/member protofs _netdev,nofail 0 0
s3://bucket/auto /srv/auto fuse.protofs _netdev,x-systemd.automount,{options} 0 0
"""
# How each writer depends on its mount. That of "member" does not, and so keeps it busy at shutdown.
WRITERS = {"url": "RequiresMountsFor=/srv/url", "store": "RequiresMountsFor=/srv/store", "member": "",
           "unit": "Wants=protofs@unit.service\nAfter=protofs@unit.service"}
MOUNTS = [*WRITERS, "auto"]
WRITER = f"""
trap 'sleep 5; head -c {LAST_SIZE} /dev/urandom >/srv/$1/last; exit' TERM # sleeps: a service that stops slowly
[ -e /srv/$1/.protofs/.ctl ] || echo $1 >>/run/early
exec 4<> <(:)
while :; do
    {{ exec 3>>/srv/$1/log && echo line >&3; }} 2>/dev/null
    read -t 0.5 -u 4
done
"""


def install(guest, server):
    guest.run("dpkg -i /protofs.deb; install -m 600 /dev/null /etc/protofs/aws")
    guest.run("systemctl start --no-block protofs@missing")
    guest.write("/etc/protofs/aws", f"[default]\naws_access_key_id={server.access_key}\naws_secret_access_key={server.secret_key}")
    options = [f"endpoint=http://{HOST}:{server.port}", "credentials=/etc/protofs/aws", "bandwidth=200K"]
    for name in ("store", "member", "unit"):
        guest.run(f"protofs init /var/lib/protofs/{name} --cloud s3://bucket/{name} --{' --'.join(options)}")
    guest.run("protofs cluster create /var/lib/protofs/member --listen 10.0.2.15:7400")
    guest.write("/etc/fstab", FSTAB.format(options=",".join(options)))
    guest.write("/etc/systemd/system/late.service",
                "[Unit]\nDefaultDependencies=no\nAfter=network-online.target\n[Service]\nType=oneshot\nExecStart=sleep 10")  # sleeps: late
    guest.write("/writer", WRITER)
    for name, dependency in WRITERS.items():
        guest.write(f"/etc/systemd/system/write-{name}.service",
                    f"[Unit]\n{dependency}\n[Service]\nExecStart=bash /writer {name}\nKillMode=mixed\n"
                    "[Install]\nWantedBy=multi-user.target")
    guest.write("/etc/protofs/unit.conf", "OPTIONS=allow_other,private_views,dirsync")
    guest.run("systemctl daemon-reload; systemctl start srv-member.mount srv-auto.automount")
    guest.run("systemctl enable --now protofs@unit " + " ".join(f"write-{name}" for name in WRITERS))
    guest.run("systemctl disable --now nfs-ganesha; install -d -o nobody /srv/unit/shared")
    guest.write("/etc/protofs/nfs/unit.conf", "OPTIONS=--clients 10.0.2.0/24")
    guest.run("systemctl enable --now protofs-nfs@unit")


def check_nfs(guest):
    guest.wait_for("grep -q '^nfs .*serving' /srv/unit/.protofs/.ctl/status")
    guest.run("mount -t nfs -o hard,vers=4.2 10.0.2.15:/shared /mnt; cp /srv/unit/boot /mnt; umount /mnt")
    guest.run("cmp /srv/unit/boot /srv/unit/shared/boot")


def await_writable(guest):
    for name in MOUNTS:
        guest.wait_for(f"[ -e /srv/{name}/.protofs/.ctl ] && echo {guest.boots} >/srv/{name}/boot")
    guest.run("systemctl start " + " ".join(f"write-{name}" for name in WRITERS))
    check_nfs(guest)


def check_order(guest):
    check_eq(guest.run("grep -svx member /run/early || true"), "", "writers that started before their mounts")
    check_eq(guest.run("mount --bind / /mnt; find /mnt/srv/* /mnt/disk -mindepth 1; umount /mnt"), "", "files beneath the mountpoints")
    guest.run("findmnt -m -M /srv/url -O _netdev")
    check("ordering cycle" not in guest.console.read_text(errors="replace"), f"an ordering cycle; see {guest.console}")


def kill_daemons(guest):
    guest.run("""for store in /disk/url /var/lib/protofs/{store,member,unit} /root/.local/state/protofs/*/; do
        pid=$(head -1 $store/lock)
        kill -9 $pid
        while [ -e /proc/$pid ]; do sleep 0.2; done
    done""")
    await_writable(guest)
    for name in MOUNTS:
        guest.run(f"systemctl is-active srv-{name}.mount")


def check_bucket(guest, server):
    """Another machine finds what was written last."""
    for name in MOUNTS:
        with temporary_dir() as base:
            os.mkdir(f"{base}/mnt")
            protofs("mount", f"s3://bucket/{name}", f"{base}/mnt", "--ro", "--store", f"{base}/store",
                    env=clean_environment(**server.environment()))
            try:
                check_eq(read(f"{base}/mnt/boot"), b"%d\n" % guest.boots, f"the boot that the bucket of {name} shows")
                if name in WRITERS:
                    check_eq(len(read(f"{base}/mnt/last")), LAST_SIZE, f"the last write in the bucket of {name}")
            finally:
                protofs("umount", f"{base}/mnt")


def first_boot(guest, server):
    """install, kill every daemon, and power off"""
    guest.boot(1, "virtio-blk-pci")
    install(guest, server)
    await_writable(guest)
    kill_daemons(guest)
    check_order(guest)
    guest.wait_for("systemctl is-failed -q protofs@missing")
    guest.run("systemd-run -p DefaultDependencies=no env -C /srv/store sleep infinity")  # keeps it busy to the end
    guest.power_off()
    check_bucket(guest, server)


def resized(guest, server):
    """boot with another UUID and a late disk, and power off while S3 is down"""
    guest.boot(2, "virtio-blk-pci")
    await_writable(guest)
    check_order(guest)
    server.fault("hang", seconds=3600, times=None)
    guest.power_off()
    server.clear()
    journal = guest.console.read_text(errors="replace")
    check("the bucket does not answer" in journal and "timed out. " not in journal, f"the stop did not give up on S3; see {guest.console}")


def removal(guest, server):
    """boot with another disk driver, and remove the package"""
    guest.boot(2, "nvme")
    await_writable(guest)
    check_order(guest)
    guest.run("systemctl stop write-member write-unit; dpkg -r protofs")
    guest.wait_for("! pgrep protofs")
    check_eq(guest.run("find /etc/systemd -name 'protofs*'"), "", "units that are still enabled")
    check_bucket(guest, server)


def main(report):
    if os.geteuid() != 0 or platform.machine() != "x86_64":
        raise part.Skip("needs root on x86-64")
    make_root(CACHE / "root", "bookworm", PACKAGES)
    shutil.copy(report.args.package, CACHE / "root/protofs.deb")
    own_network()
    with temporary_dir() as scratch, FaultServer() as server, Guest(CACHE / "root", scratch, CACHE) as guest:
        server.make_bucket("bucket")
        for step in (first_boot, resized, removal):
            report.note(step.__doc__)
            step(guest, server)
            report.tried("boots")


if __name__ == "__main__":
    part.run(main, "the package under systemd", lambda parser: parser.add_argument("package", type=Path, help="protofs_*.deb"))
