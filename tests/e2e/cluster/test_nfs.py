"""protofs nfs on a single store, with Ganesha and kernel clients. tests/torture/part_nfs.py has the failovers."""
import errno
import fcntl
import os
import re
import shutil
import signal
import socket

import pytest

import unpacked
from cluster_lib import Cluster
from lan import Lan
from lib import (CHECKOUT, MIB, PATIENCE, PROTOFS, Store, acl, append, check, check_eq, check_errno, check_in, pause, protofs,
                 read, read_text, refused, run, shell, stats, temporary_dir, wait_for, write)
from nfs_lib import CLIENTS, MOUNT_OPTIONS, USER, Client, Export, export_state, make_shared, program, server_environment
from run_lib import Supervisor, reasons

pytestmark = pytest.mark.root("for network namespaces and file handles")

UNIT = f"{CHECKOUT}/packaging/protofs-nfs@.service"
SOURCE = f"{Lan.host}:/shared"
PATIENT = "--lease", "60s"


@pytest.fixture(autouse=True)
def own_network():
    program("ganesha.nfsd")
    Lan()


@pytest.fixture
def mnt():
    with Store() as store, store.mount(MOUNT_OPTIONS) as mount:
        make_shared(mount)
        yield mount


def wait_state(mnt, state):
    wait_for(lambda: export_state(mnt) == state, f"the export is {state}")


def listeners():
    return [re.sub(r"\[::ffff:(.*)]", r"\1", line.split()[4]) for line in run(["ss", "-Hlntu"]).out.splitlines()]


def nfs_refused(*args, says, code=1, **environment):
    refused("nfs", *args, code=code, says=[says], env=server_environment() | environment, timeout=PATIENCE)


def test_two_clients_share_files_and_locks_through_a_crash(mnt):
    with Client(1) as one, Client(2) as two, Export(mnt / "shared", "--clients", CLIENTS, *PATIENT) as export:
        wait_state(mnt, "serving")
        one.mount(SOURCE)
        two.mount(SOURCE, "hard,vers=4.1")
        one.sh("cd /run/nfs && mkdir d && echo one >d/file && ln -s d/file link && ln d/file hard")
        check_eq(two.sh("cd /run/nfs && echo two >>link && cat hard"), "one\ntwo\n", "what the other client reads")
        check_eq(os.stat(mnt / "shared/hard").st_uid, USER, "the owner")
        append(mnt / "shared/hard", b"local\n")
        check_eq(one.sh("tail -n 1 /run/nfs/hard"), "local\n", "a local change")

        one.sh("flock /run/nfs/lock sh -c 'touch /run/nfs/held; sleep 1000' >/dev/null 2>&1 &")
        wait_for(lambda: os.path.exists(mnt / "shared/held"), "the lock is taken")
        two.sh("flock -n /run/nfs/lock true", ok=1)
        one.sh("mv /run/nfs/d /run/nfs/renamed")
        mnt.kill9()
        export.wait_says("waiting for")
        mnt.start()
        one.sh("cat /run/nfs/renamed/file >/dev/null 2>&1 &")  # an idle client would reclaim only when it renews its lease
        check_eq(two.sh("cat /run/nfs/renamed/file"), "one\ntwo\nlocal\n", "the file after a crash")
        two.sh("flock -n /run/nfs/lock true", ok=1)


def test_who_is_admitted(mnt):
    os.chmod(mnt / "shared", 0o1777)
    with Client(1) as client:
        for options, flags, owner in ((["--clients=10.77.1.2,10.77.2.0/24"], "hard", None),
                                      (["--clients", CLIENTS], "noresvport", None),
                                      (["--clients=0.0.0.0/0", "--unprivileged-ports"], "noresvport", f"65534 {USER}"),
                                      (["--clients=fd00::/64, 10.77.1.1/32\r\n", "--squash=NONE"], "hard", f"0 {USER}"),
                                      (["--clients=10.77.1.9/24", "--squash=all"], "hard", "65534 65534")):
            shutil.rmtree(mnt / ".nfs-state", ignore_errors=True)  # no grace period
            with Export(mnt / "shared", *options) as export:
                wait_state(mnt, "serving")
                client.mount(SOURCE, f"vers=4.2,retry=0,{flags}", ok=0 if owner else 32)
                if owner:
                    found = [client.sh("stat -c %u $(mktemp -p /run/nfs)", user=user).strip() for user in (0, USER)]
                    check_eq(" ".join(found), owner, f"the owners with {options}")
                    client.sh("umount /run/nfs", user=0)
                export.terminate()


def test_the_printed_command_mounts_any_name(mnt):
    shared = make_shared(mnt, 'é "; } $(x) \\ #\'')
    with Client(1) as client, Export(shared, "--clients", CLIENTS, "--listen", f"{Lan.host}:2050") as export:
        wait_state(mnt, "serving")
        check_eq(stats(mnt)["nfs"]["path"], shared.removeprefix(mnt.path), "the path in the status")
        options, source = re.search(r"^mount -t nfs -o (\S+) (.*) /mnt$", export.output(), re.M).groups()
        client.mount(source, options)
        client.sh("touch /run/nfs/file")
        check_eq(os.listdir(shared), ["file"], "the directory")


@pytest.mark.parametrize("flush", ["-6 address flush dev lan", "link delete lan", "address add fd00::1/64 dev lo"])
def test_it_listens_only_where_it_should_whatever_addresses_the_machine_has(mnt, flush):
    run(["ip", *flush.split()])
    for options, address in ([], "127.0.0.1:2049"), (["--listen=[::1]:2050"], "[::1]:2050"), (["--clients", CLIENTS], "*:2049"):
        with Export(mnt / "shared", *options) as export:
            wait_state(mnt, "serving")
            check_eq(listeners(), [address], f"the listening sockets with {options}")
            export.terminate()


def test_health_follows_the_server_and_its_supervisor(mnt):
    check_eq(stats(mnt)["nfs"], None, "the export of a new mount")
    abandoned = mnt / ".nfs-state/v4recov/node0.killed"
    os.makedirs(f"{abandoned}/client")
    with Export(mnt / "shared") as export:
        wait_state(mnt, "serving")
        check(not os.path.exists(abandoned), "the list of a killed server stays")
        check_in("nfs        /shared at 127.0.0.1:2049: serving", protofs("status", mnt).out, "the status")
        check_in("protofs_nfs_serving 1", read_text(mnt / ".ctl/metrics"), "the metrics")
        pause(export.server())
        wait_for(lambda: "nfs_down" in reasons(mnt), "the health of a frozen server")
        export.wait_says("the server hangs")
        wait_state(mnt, "serving")
        export.kill_all()
        wait_for(lambda: "nfs_down" in reasons(mnt), "the health without a supervisor")
        export.start()
        wait_state(mnt, "serving")
        export.terminate()
        check_eq((export_state(mnt), "nfs_down" in reasons(mnt)), (None, False), "the export after a stop")


# Stands in for a server whose workers have all blocked on the file $BLOCKS_ON.
SILENT_SERVER = """#!/usr/bin/python3
import fcntl, os, sys
if "-v" in sys.argv:
    sys.exit(print("V4.3"))
fcntl.lockf(os.open(sys.argv[sys.argv.index("-p") + 1], os.O_RDWR), fcntl.LOCK_EX)
print("blocking", flush=True)
open(os.environ["BLOCKS_ON"])
"""


def test_a_silent_server_is_restarted_unless_it_waits_for_a_filesystem(mnt):
    with temporary_dir() as top, Store() as second, second.mount(MOUNT_OPTIONS) as other, Store() as third, third.mount() as slow:
        for name, content in ("bin/ganesha.nfsd", SILENT_SERVER), ("lib/ganesha/libfsalvfs.so", ""):
            os.makedirs(os.path.dirname(f"{top}/{name}"))
            write(f"{top}/{name}", content.encode())
            os.chmod(f"{top}/{name}", 0o755)
        os.mkfifo(f"{top}/fifo")

        def silent(directory, port, blocks_on):
            return Supervisor(directory, f"--listen=127.0.0.1:{port}", subcommand="nfs",
                              wrapper=["env", f"PATH={top}/bin", f"BLOCKS_ON={blocks_on}"])
        pause(slow.pid)
        try:
            with silent(mnt / "shared", 2049, slow / "file") as waiting:
                waiting.wait_says("blocking")
                with silent(make_shared(other), 2050, f"{top}/fifo") as hung:
                    hung.wait_says("has failed with status 137")
                    hung.wait_says("blocking", 2)
                check("hangs" not in waiting.output(), "the waiting server was killed")
        finally:
            os.kill(slow.pid, signal.SIGCONT)


def test_a_server_without_its_export_has_failed(mnt):
    empty_mtab = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /etc && touch /etc/mtab && exec "$@"', "sh"]
    with Export(mnt / "shared", wrapper=empty_mtab) as export:
        export.wait_says("Could not create export")
        export.wait_says("has failed with status")
        wait_state(mnt, "down")
        check("serving" not in export.output(), "it has passed for healthy")


def test_the_export_follows_its_path(mnt):
    with Client(1) as client, Export(mnt / "shared", "--clients", CLIENTS, *PATIENT) as export:
        wait_state(mnt, "serving")
        os.rename(make_shared(mnt, "new"), mnt / "shared")
        export.wait_says("was replaced")
        export.wait_says("serving", 2)
        client.mount(SOURCE)
        client.sh("touch /run/nfs/file")
        check_eq(os.listdir(mnt / "shared"), ["file"], "the new directory")
        os.rename(mnt / "shared", mnt / "away")
        wait_state(mnt, "down")
        os.rename(mnt / "away", mnt / "shared")
        wait_state(mnt, "serving")
        protofs("umount", "--lazy", mnt, timeout=PATIENCE)


ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
DENYING = acl(6, 4, 4, 4, [(USER, 0)])


def ignores_acls():
    said = run([program("ganesha.nfsd"), "-v"], env={**os.environ, **server_environment()}).out
    return int(re.search(r"V(\d+)", said)[1]) < 6


def test_acls_are_enforced_or_refused(mnt):
    for name, value in ("denied", DENYING), ("masked", acl(6, 0, 6, 0, [(5, 6)])):
        write(mnt / f"shared/{name}", b"secret")
        os.chown(mnt / f"shared/{name}", 0, USER)
        os.setxattr(mnt / f"shared/{name}", ACCESS, value)
    if ignores_acls():
        os.unlink(mnt / "shared/denied")
        nfs_refused(mnt / "shared", says="shared/masked' has an ACL")
        os.unlink(mnt / "shared/masked")
        os.makedirs(mnt / "shared/deep/directory")
        os.setxattr(mnt / "shared/deep/directory", DEFAULT, DENYING)
        nfs_refused(mnt / "shared", says="deep/directory' has an ACL")
        return
    with Client(1) as client, Export(mnt / "shared", "--clients", CLIENTS, *PATIENT):
        wait_state(mnt, "serving")
        client.mount(SOURCE)
        said = client.sh("cat /run/nfs/denied /run/nfs/masked", ok=None)
        check_eq(said.count("Permission denied"), 2, f"the refusals in {said!r}")


def check_no_acl_enters(leader, mnt):
    """LEADER exports a directory, which is changed through MNT."""
    error = errno.ENOTSUP if ignores_acls() else None

    def attempt(function, *args):
        try:
            return function(*args)
        except OSError as failure:
            return failure.errno

    shell("mkdir -p shared/sub outside/deep plain/deep; touch shared/f outside/deep/f plain/deep/f", cwd=mnt)
    os.setxattr(mnt / "outside/deep/f", ACCESS, DENYING)
    with Export(leader / "shared") as export:
        wait_state(leader, "serving")
        os.rename(mnt / "plain", mnt / "shared/sub/plain")
        os.link(mnt / "outside/deep/f", mnt / "link")
        run(["cp", "-a", mnt / "shared/sub", mnt / "shared/copy"])  # sets each mode as an ACL
        assert attempt(os.setxattr, mnt / "shared/f", ACCESS, DENYING) == error
        assert attempt(os.setxattr, mnt / "shared/sub", DEFAULT, DENYING) == error
        assert attempt(os.link, mnt / "link", mnt / "shared/sub/link") == error
        assert attempt(os.rename, mnt / "link", mnt / "shared/moved") == error
        assert attempt(os.rename, mnt / "outside", mnt / "shared/sub/outside") == error
        export.terminate()
    os.setxattr(mnt / "shared/f", ACCESS, DENYING)


def test_no_ignored_acl_enters_an_export(mnt):
    check_no_acl_enters(mnt, mnt)


def test_no_ignored_acl_enters_through_another_member():
    with Cluster(2, MOUNT_OPTIONS, "writers=any") as cluster:
        leader = cluster.leader()
        check_no_acl_enters(leader, cluster.followers()[0])


def test_each_start_of_the_server_searches_for_acls(mnt):
    os.setxattr(make_shared(mnt, "other"), DEFAULT, DENYING)
    with Export(mnt / "shared") as export:
        wait_state(mnt, "serving")
        os.rename(mnt / "other", mnt / "shared")
        if ignores_acls():
            export.wait_says("has an ACL")
            check_eq(listeners(), [], "the listening sockets")
            os.removexattr(mnt / "shared", DEFAULT)
        wait_state(mnt, "serving")


def test_a_later_mount_without_dirsync_is_not_served(mnt):
    with Export(mnt / "shared") as export:
        wait_state(mnt, "serving")
        mnt.terminate()
        mnt.remount("allow_other")
        export.wait_says("without dirsync")
        wait_state(mnt, "down")
        check_eq(listeners(), [], "the listening sockets")


def test_it_says_what_to_do(mnt):
    shared = mnt / "shared"
    for path, cause in ((mnt, "name a subdirectory"), (mnt / "none", "create it on the leader"), (mnt.store, "not in a protofs mount"),
                        (mnt / "atoms/in", "belongs to protofs"), (mnt / ".ctl", "belongs to protofs"),
                        (mnt / "snap", "belongs to protofs"), (make_shared(mnt, "two\nlines"), "printable")):
        nfs_refused(path, says=cause)
    for option in ("--listen=*", "--listen=10.77.0.1", "--listen=127.0.0.1:0", "--listen=", "--clients=", "--clients=host",
                   "--clients=0.0.0.0", "--clients=10.0.0.0/33", "--clients=fd00::/120", "--clients=10.0.0.1;}", "--squash=some",
                   "--lease=9s"):
        nfs_refused(shared, option, code=2, says=option.split("=")[0])
    nfs_refused(shared, "--listen=10.77.0.1", "--clients", CLIENTS, says="floating address")
    with socket.create_server(("127.0.0.1", 2049)):
        nfs_refused(shared, says="systemctl disable --now nfs-ganesha")
    nfs_refused(shared, says="packages nfs-ganesha and nfs-ganesha-vfs", PATH=mnt.store.base)
    shutil.copy(program("ganesha.nfsd"), mnt.store.base)
    nfs_refused(shared, says="package nfs-ganesha-vfs", PATH=mnt.store.base)
    for options, cause in ("dirsync", "without allow_other"), ("allow_other", "without dirsync"), (f"{MOUNT_OPTIONS},ro", "read-only"):
        mnt.remount(options)
        nfs_refused(shared, says=cause)
    check_in(f'Path = "{shared}";', protofs("nfs", shared, "--print-config", env=server_environment()).out, "the configuration")
    check(not os.path.exists(mnt / ".nfs-state"), "a refusal or --print-config has written")


def test_systemd_accepts_the_unit():
    with temporary_dir() as base:
        write(f"{base}/protofs-nfs@.service", read(UNIT).replace(b"ExecStart=protofs", b"ExecStart=" + PROTOFS.encode()))
        write(f"{base}/sysinit.target", b"[Unit]\n")  # systemd need not be installed
        said = run(["systemd-analyze", "verify", "--man=no", f"{base}/protofs-nfs@test.service"], env=unpacked.systemd_environment()).err
        check("protofs-nfs" not in said, f"systemd-analyze says: {said}")


def test_a_mount_with_fence_programs_is_refused():
    with Cluster(1, MOUNT_OPTIONS, "fence_programs") as cluster:
        nfs_refused(make_shared(cluster.leader()), says="mount without it")


def test_a_client_gets_the_error_of_the_quota(mnt):
    protofs("config", "set", mnt, "quota=4M", "undo=no")
    with Client(1) as client, Export(mnt / "shared", "--clients", CLIENTS, *PATIENT):
        wait_state(mnt, "serving")
        client.mount(SOURCE)
        check_in("4096", client.sh("df --output=size /run/nfs"), "df")
        check_in("Disk quota exceeded", client.sh("dd if=/dev/urandom of=/run/nfs/big bs=1M count=6 conv=fsync", ok=1), "dd")
        client.sh("rm /run/nfs/big")
        wait_for(lambda: stats(mnt)["quota_used_bytes"] < MIB, "the space is free")
        client.sh("dd if=/dev/urandom of=/run/nfs/small bs=1M count=3 conv=fsync")


def test_a_file_deleted_on_the_server_frees_its_space_unless_it_is_open(mnt):
    protofs("config", "set", mnt, "quota=20M", "undo=no")
    with Client(1) as client, Export(mnt / "shared", "--clients", CLIENTS, *PATIENT):
        wait_state(mnt, "serving")
        client.mount(SOURCE)
        client.sh("cd /run/nfs && mkfifo go && yes | head -c 1M >open")
        client.sh("cd /run/nfs; flock lock sh -c 'touch held; cat go; dd iflag=direct bs=1M of=copy' <open >/dev/null 2>&1 &")
        wait_for(lambda: os.path.exists(mnt / "shared/held"), "the file is open, and the lock is taken")
        client.sh("yes | head -c 4M >/run/nfs/closed")
        wait_for(lambda: stats(mnt)["quota_used_bytes"] >= 5 * MIB, "both files count")
        os.unlink(mnt / "shared/open")
        os.unlink(mnt / "shared/closed")
        wait_for(lambda: stats(mnt)["quota_used_bytes"] < 2 * MIB, "the closed file is freed")
        with open(mnt / "shared/lock", "r+b") as file:
            check_errno(errno.EAGAIN, "taking the client's lock", fcntl.lockf, file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        client.sh("cd /run/nfs && echo >go && flock lock true")
        check_eq(read(mnt / "shared/copy"), b"y\n" * (MIB // 2), "what the client reads from its open file")
        os.unlink(mnt / "shared/copy")
        wait_for(lambda: stats(mnt)["quota_used_bytes"] < MIB, "all files are freed")
