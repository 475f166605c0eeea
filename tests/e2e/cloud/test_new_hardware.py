"""A store goes on after its virtual machine was resized, but not on a clone of that machine."""
import contextlib
import ctypes
import os
import re

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from lib import (Store, check, check_eq, check_in, detach, is_read_only, read, read_text, refused, remove_tree, run,
                 temporary_dir, wait_for, write)
from mount_namespace import CLONE_NEWNS, MS_PRIVATE, MS_REC


def set_hardware(number):
    write("/sys/class/dmi/id/product_uuid", b"%032d\n" % number)


@contextlib.contextmanager
def virtual_machine():
    """Gives this process's mount namespace a machine-id and a hardware UUID. Yields a directory."""
    libc = ctypes.CDLL(None)
    if libc.unshare(CLONE_NEWNS) != 0 or libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None) != 0:
        pytest.skip("needs root for a mount namespace")
    if not os.path.exists("/etc/machine-id") or not os.path.exists("/sys/class"):
        pytest.skip("needs /etc/machine-id and /sys to mount over")
    with temporary_dir() as base, contextlib.ExitStack() as stack:
        os.makedirs(f"{base}/class/dmi/id")
        write(f"{base}/machine-id", b"1" * 32)
        for path in ("/etc/machine-id", "/sys/class"):
            run(["mount", "--bind", f"{base}/{os.path.basename(path)}", path])
            stack.callback(detach, path)
        set_hardware(1)
        yield base


@contextlib.contextmanager
def owner():
    with virtual_machine() as base, Store("--cloud", f"file://{base}/bucket") as store, store.mount() as mnt:
        save(mnt)
        yield store, mnt


@contextlib.contextmanager
def hardware(number):
    """For one member's mount. The others share /sys with it, and accept the unknown UUID 0 when they change their role."""
    set_hardware(number)
    yield
    set_hardware(0)


def save(mnt):
    write(mnt / "file", os.urandom(100), sync=True)
    flush(mnt)


def test_an_owner_goes_on():
    with owner() as (store, mnt):
        for number in (2, 3):
            set_hardware(number)
            save(mnt.remount())


def test_a_clone_of_a_running_machine_stays_read_only():
    with owner() as (store, mnt):
        mnt.kill9()
        set_hardware(2)
        for _ in range(2):
            check(is_read_only(mnt.remount()), "the clone is writable")
        check_in("same_machine", mnt.output(), "the advice")
        mnt.umount()
        store.fsck()
        save(mnt.remount("same_machine"))


def test_a_mount_without_the_bucket_proves_nothing():
    with owner() as (store, mnt):
        mnt.kill9()
        set_hardware(2)
        os.rename(store / "cloud.conf", f"{store.base}/cloud.conf")
        mnt.remount().umount()
        os.rename(f"{store.base}/cloud.conf", store / "cloud.conf")
        check(is_read_only(mnt.start()), "the clone is writable")


def test_a_take_over_needs_the_bucket():
    with owner() as (store, mnt):
        mnt.kill9()
        detach(mnt.path)
        bucket = re.search("file://(.*)", read_text(store / "cloud.conf"))[1]
        os.rename(bucket, f"{bucket}.away")
        set_hardware(2)
        for _ in range(2):
            refused("mount", store, mnt.path, "--take-over", says=["cannot take over"])
        os.rename(f"{bucket}.away", bucket)
        save(mnt.remount("take_over"))


def test_an_empty_bucket_proves_nothing():
    with owner() as (store, mnt):
        mnt.umount()
        bucket = re.search("file://(.*)", read_text(store / "cloud.conf"))[1]
        os.rename(bucket, f"{bucket}.away")
        os.makedirs(f"{bucket}/roots")
        set_hardware(2)
        check(is_read_only(mnt.start()), "the clone is writable")
        check_in("the bucket has no manifests", mnt.output(), "the warning")
        mnt.umount()
        remove_tree(bucket)
        os.rename(f"{bucket}.away", bucket)
        save(mnt.start())


def test_a_clone_yields_to_an_original_that_was_mounted_since():
    with owner() as (store, mnt):
        mnt.umount()
        run(["cp", "-a", store, f"{store.base}/image"])
        flush(mnt.start())
        mnt.umount()
        run(["rsync", "-aI", "--delete", f"{store.base}/image/", store])
        set_hardware(2)
        check(is_read_only(mnt.start()), "the clone is writable")
        check_in("automatic check failed", mnt.output(), "the warning")


def test_members_are_resized_one_at_a_time():
    for count in (1, 2, 3):
        with virtual_machine(), Cluster(count) as cluster:
            member = cluster.leader()
            write(member / "before", b"1", sync=True)
            member.mount.umount()
            if count == 3:
                cluster.leader()
            with hardware(2):
                member.start()
            cluster.wait_in_sync()
            write(cluster.leader() / "after", b"2", sync=True)
            wait_for(lambda: os.path.exists(member / "after"), "the write on the resized member")


def put_back(image, store):
    """As a disk image does, this keeps the birth times of the files."""
    run(["rsync", "-aI", "--inplace", "--delete", f"{image}/", store])


def test_an_original_cannot_vote_once_its_clone_was_accepted():
    with virtual_machine() as base, Cluster(3) as cluster:
        leader, (twin, lagging) = cluster.leader(), cluster.followers()
        twin.mount.umount()
        run(["cp", "-a", twin.store, f"{base}/image"])
        with hardware(2):
            twin.start()
        cluster.wait_in_sync()
        lagging.kill9()
        write(cluster.leader() / "file", b"acknowledged", sync=True)
        leader.kill9()
        twin.kill9()
        put_back(f"{base}/image", twin.store)
        set_hardware(1)
        lagging.start()
        twin.start()
        wait_for(lambda: "has replaced it" in read_text(twin / ".ctl/errors"), "the original to be refused")
        check_eq((twin.role(), lagging.role()), ("follower", "follower"), "the members that lack the file")
        twin.mount.umount()
        leader.start()
        check_eq(read(cluster.leader() / "file"), b"acknowledged", "the file")
        with hardware(3):
            refused("mount", twin.store, twin, says=["another copy of it is refused"])


def test_a_member_without_a_witness_needs_the_operator():
    with virtual_machine(), Cluster(2) as cluster:
        for member in cluster.members:
            member.mount.umount()
        set_hardware(2)
        refused("mount", member.store, member, says=["no leader", "same_machine"])
        for member in cluster.members:
            member.mount.remount("same_machine")
        write(cluster.leader() / "after", b"2", sync=True)
