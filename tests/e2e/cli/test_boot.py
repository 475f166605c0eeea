"""Mounts of fstab: the guard, restarts, automounts and the generator. tests/torture/boot.py has a live systemd."""
import contextlib
import errno
import fcntl
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

import unpacked
from lib import (PROTOFS, Store, check, check_eq, check_errno, check_in, children_of, has_ended, have, is_root, mount_processes,
                 mounted_below, need, pause, protofs, read, read_text, refused, run, skip, wait_for, write)

GENERATOR = Path(__file__).resolve().parents[3] / "packaging/protofs-generator"


class Machine:
    """A store, and a mountpoint that a private fstab lists."""

    def __init__(self, store):
        self.store, self.base, self.mnt, self.log = store, store.base, f"{store.base}/mnt", f"{store.base}/log"
        self.env = os.environ | {"LIBMOUNT_FSTAB": f"{self.base}/fstab", "LIBMOUNT_UTAB": f"{self.base}/utab"}
        os.mkdir(self.mnt)
        self.set_fstab(f"{store} {self.mnt}/ fuse.protofs nofail 0 0")

    def set_fstab(self, *lines):
        write(f"{self.base}/fstab", "\n".join([*lines, ""]).encode())

    def mount(self, *options, source=None, ok=0):
        """As mount(8) does."""
        return protofs(source or self.store, self.mnt, "-o", ",".join([f"log={self.log}", *options]), env=self.env, ok=ok)

    def kill(self):
        pid = int(read(self.store / "lock").split()[0])
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: has_ended(pid), "the daemon to end")

    def await_log(self, text, count):
        wait_for(lambda: read_text(self.log).count(text) >= count, f"{count} times in the log: {text}")

    def need_guard(self):
        need("chattr")
        if run(["chattr", "+i", self.mnt], ok=None).code:
            pytest.skip("needs root, and a filesystem with the immutable flag")
        run(["chattr", "-i", self.mnt])


@contextlib.contextmanager
def machine():
    with Store() as store:
        one = Machine(store)
        try:
            yield one
        finally:
            protofs("umount", "--lazy", one.mnt, ok=None)
            if have("chattr"):
                run(["chattr", "-i", one.mnt], ok=None)
            wait_for(lambda: not any(mount_processes(one.mnt)), "the daemon and its watcher to end")


def test_no_write_lands_beneath_while_a_dead_mount_is_replaced():
    with machine() as one:
        one.need_guard()
        protofs("mount", one.store, one.mnt)
        with subprocess.Popen(["bash", "-c", 'while :; do echo >>"$0"; done', f"{one.mnt}/file"], stderr=subprocess.DEVNULL) as writer:
            try:
                for _ in range(3):
                    one.kill()
                    protofs("mount", one.store, one.mnt)
            finally:
                writer.kill()
        protofs("umount", "--lazy", one.mnt)
        check_eq(os.listdir(one.mnt), [], "the files beneath")
        os.rmdir(one.mnt)  # a mount by hand leaves no guard


def test_a_mountpoint_of_fstab_takes_no_write_while_it_is_bare():
    with machine() as one:
        one.need_guard()
        one.mount("guard=no")
        protofs("umount", one.mnt)
        write(f"{one.mnt}/stray", b"")
        check_in("cannot make", one.mount().err, "the warning")
        protofs("umount", one.mnt)
        os.unlink(f"{one.mnt}/stray")
        check_in("chattr -i", one.mount(source=f"{one.base}/missing", ok=1).err, "the warning")
        check_errno(errno.EPERM, "a write after a failed mount", write, f"{one.mnt}/file", b"")
        one.mount()
        write(f"{one.mnt}/file", b"")
        protofs("umount", one.mnt)
        check_errno(errno.EPERM, "a write after the unmount", write, f"{one.mnt}/file", b"")


def test_a_guard_by_hand_needs_a_mount_and_can_be_undone():
    with machine() as one:
        one.need_guard()
        one.set_fstab()
        os.mkdir(f"{one.base}/empty")
        for source in ("missing", "empty"):
            one.mount("guard", source=f"{one.base}/{source}", ok=1)
            check(os.access(one.mnt, os.W_OK), "a failed mount has left a guard")
        check_in("chattr -i", one.mount("guard").err, "the warning")
        protofs("umount", one.mnt)
        for options, writable in (([], False), (["guard=no"], True)):
            one.mount(*options)
            protofs("umount", one.mnt)
            check_eq(os.access(one.mnt, os.W_OK), writable, f"whether it is writable after a mount with {options}")


def test_a_restart_keeps_what_was_set_since_the_mount():
    with machine() as one:
        def values():
            return protofs("config", "get", one.mnt, "durability", "upload_interval", "snapshot_interval",
                           "bandwidth", "download_bandwidth", "disk_max").out.split()[4::3]
        protofs("config", "set", one.store, "snapshot_interval=2h")
        one.mount("restart", f"cloud=file://{one.base}/bucket", "durability=local", "upload_interval=7s", "snapshot_interval=3h",
                  "bandwidth=1M", "download_bandwidth=2M", "disk_max=1G")
        protofs("config", "set", one.mnt, "bandwidth=50M", "download_bandwidth=none")
        for turn, (change, interval) in enumerate((("durability=cloud", "7s"), ("upload_interval=", "5s")), 1):
            protofs("config", "set", one.mnt, change)
            one.kill()
            one.await_log("is mounted again", turn)
            check_eq(values(), ["cloud", interval, "3h", "50M", "none", "1G"], "the settings")


@pytest.mark.short
def test_a_killed_daemon_is_restarted():
    with machine() as one:
        one.mount(*([] if is_root() else ["restart"]))
        for turn in (1, 2):
            write(f"{one.mnt}/file", b"%d" % turn, sync=True)
            one.kill()
            one.await_log("is mounted again", turn)
            check_eq(read(f"{one.mnt}/file"), b"%d" % turn, "the file")
            check_eq(mounted_below(one.mnt), [one.mnt], "the mounts")


def test_a_restart_that_fails_keeps_the_dead_mount_and_is_repeated():
    with machine() as one:
        one.mount("restart")
        os.unlink(one.store / "protofs.conf")
        os.rename(one.store / "superblock", f"{one.base}/superblock")
        one.kill()
        one.await_log("cannot mount", 2)
        check_errno((errno.ENOTCONN, errno.ECONNABORTED), "a write", write, f"{one.mnt}/file", b"")
        os.rename(f"{one.base}/superblock", one.store / "superblock")
        one.await_log("is mounted again", 1)
        check_eq(read_text(one.log).count("has died"), 1, "watchers that restarted it")
        os.unlink(one.store / "protofs.conf")
        os.unlink(one.store / "superblock")
        one.kill()
        one.await_log("has died", 2)  # the unmount at the end stops these attempts


@pytest.mark.root("to remount")
def test_a_restart_keeps_the_flags_of_a_remount():
    with machine() as one:
        one.mount("noexec")
        one.mount("remount,ro,sync,noatime,nodiratime")
        flags = os.statvfs(one.mnt).f_flag
        one.kill()
        one.await_log("is mounted again", 1)
        check_eq(os.statvfs(one.mnt).f_flag, flags, "the flags")
        check_errno(errno.EROFS, "a write", write, f"{one.mnt}/file", b"")
        one.mount("remount,rw")
        write(f"{one.mnt}/file", b"")


@pytest.mark.short
def test_a_second_mount_does_not_wait_for_a_frozen_daemon():
    with Store() as store, store.mount() as mnt:
        os.mkdir(f"{store.base}/second")
        pause(mnt.pid)
        try:
            refused("mount", "-f", store, f"{store.base}/second", says=["is already mounted at"], timeout=30)
        finally:
            os.kill(mnt.pid, signal.SIGCONT)


def test_a_restart_that_cannot_work_is_refused():
    with machine() as one:
        for args in (["mem:"], [one.store, "-f"], [one.store, "--auto-unmount"]):
            refused("mount", *args, one.mnt, "--restart", code=2, says=["restart cannot be combined"])


def test_the_daemon_mounts_in_the_process_group_of_its_caller():
    """autofs blocks all other groups until the mount is there."""
    with machine() as one, open(one.store / "lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # the daemon waits for it
        with subprocess.Popen([PROTOFS, "mount", one.store, one.mnt, "--auto-unmount"]) as command:
            (daemon,) = wait_for(lambda: children_of(command.pid), "the daemon")
            wait_for(lambda: children_of(daemon), "the daemon to start its watcher")
            group = os.getpgid(daemon)
            lock.close()
        check_eq((group, os.getsid(daemon)), (os.getpgrp(), daemon), "its group before the mount, and its session afterwards")


@pytest.mark.root("to write to /run")
def test_a_url_keeps_the_options_of_its_line():
    with machine() as one:
        url, store = f"file://{one.base}/bucket", f"{one.base}/local"
        one.mount(f"store={store}", source=url)
        write(f"{one.base}/utab", f"SRC={url} TARGET={one.mnt} ROOT=/ OPTS=_netdev\n".encode())
        check_in("_netdev", run(["findmnt", "-mno", "OPTIONS", "-M", one.mnt], env=one.env).out, "the options")
        for name in (url, store):
            protofs("flush", name)
        protofs("umount", store)
        check_in("closed", read_text(f"{store}/lock"), "the lock file after the unmount")


@pytest.mark.root("for libmount to accept LIBMOUNT_FSTAB")
def test_no_store_is_made_in_place_of_a_late_disk():
    with machine() as one:
        disk = f"{one.base}/disk"
        os.mkdir(disk)
        one.set_fstab(f"LABEL=late {disk} ext4 nofail 0 0")
        said = one.mount("guard", f"store={disk}/store", source=f"file://{one.base}/bucket", ok=1).err
        check_in("is not mounted", said, "the error")
        check_in("is not mounted", one.mount(f"store={one.base}/new", source=f"file://{disk}/bucket", ok=1).err, "the error for a bucket")
        check_eq(os.listdir(disk), [], "the files in place of the disk")


def test_the_generator_and_the_chart_know_every_backend_that_uses_the_network():
    rows = read_text(GENERATOR.parents[1] / "base/model/backend_table.c").split(".prefix = ")[1:]
    schemes = [re.match(r'"(\w+):', row)[1] for row in rows if ".uses_network = true" in row]
    pattern = f"({'|'.join(schemes)}):"
    check_in(f"for scheme in {' '.join(schemes)};", read_text(GENERATOR), "the schemes of fstab")
    check_in(pattern, read_text(GENERATOR), "the schemes of cloud.conf")
    check_in(pattern, read_text(GENERATOR.parent / "helm/protofs-csi/values.schema.json"), "the chart's schemes")


@pytest.mark.root("for libmount to accept LIBMOUNT_FSTAB")
def test_the_generator_adds_disks_network_and_time():
    systemd = unpacked.systemd_environment()
    if not shutil.which("systemd-escape", path=systemd["PATH"]):
        skip("not installed: systemd-escape (./dev deps systemd)")
    with machine() as one:
        one.set_fstab(r"s3://b/p /srv/a\040b protofs _netdev,store=/my\040disk/5%,stop_timeout=1h 0 0",
                      "/store /early fuse.protofs cloud=s3://b/p,x-systemd.mount-timeout=9 0 0", "/dev/x /other ext4 defaults 0 0")
        run([GENERATOR, one.base], env=one.env | systemd)
        found = {path.parent.name: path.read_text().splitlines()[2:] for path in Path(one.base).glob("*.mount.d/*")}
        check_eq(found, {"early.mount.d": ['RequiresMountsFor="/store"'],
                         r"srv-a\x20b.mount.d": ['RequiresMountsFor="/my disk/5%%"', "Wants=network-online.target",
                                                 "After=network.target network-online.target", "[Mount]", "TimeoutSec=1h 3min"]},
                 "the drop-ins")
