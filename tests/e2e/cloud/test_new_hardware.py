#!/usr/bin/python3
"""A store goes on after its virtual machine was resized, but not on a clone of that machine."""
from cloud_lib import flush
from cluster_lib import *
from mount_namespace import CLONE_NEWNS, MS_PRIVATE, MS_REC


def set_hardware(number):
    write("/sys/class/dmi/id/product_uuid", b"%032d\n" % number)


@contextlib.contextmanager
def virtual_machine():
    """Gives this process's mount namespace a machine-id and a hardware UUID. Yields a directory."""
    libc = ctypes.CDLL(None)
    if libc.unshare(CLONE_NEWNS) != 0 or libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None) != 0:
        skip("needs root for a mount namespace")
    if not os.path.exists("/etc/machine-id") or not os.path.exists("/sys/class"):
        skip("needs /etc/machine-id and /sys to mount over")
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


def save(mnt):
    write(mnt / "file", os.urandom(100), sync=True)
    flush(mnt)


@test
def an_owner_goes_on():
    with owner() as (store, mnt):
        for number in (2, 3):
            set_hardware(number)
            save(mnt.remount())


@test
def a_clone_of_a_running_machine_stays_read_only():
    with owner() as (store, mnt):
        mnt.kill9()
        set_hardware(2)
        for _ in range(2):
            check(is_read_only(mnt.remount()), "the clone is writable")
        check_in("same_machine", mnt.output(), "the advice")
        mnt.umount()
        store.fsck()
        save(mnt.remount("same_machine"))


@test
def a_mount_without_the_bucket_proves_nothing():
    with owner() as (store, mnt):
        mnt.kill9()
        set_hardware(2)
        os.rename(store / "cloud.conf", f"{store.base}/cloud.conf")
        mnt.remount().umount()
        os.rename(f"{store.base}/cloud.conf", store / "cloud.conf")
        check(is_read_only(mnt.start()), "the clone is writable")


@test
def a_clone_yields_to_an_original_that_was_mounted_since():
    with owner() as (store, mnt):
        mnt.umount()
        run(["cp", "-a", store, f"{store.base}/image"])
        flush(mnt.start())
        mnt.umount()
        run(["rsync", "-aI", "--delete", f"{store.base}/image/", store])
        set_hardware(2)
        check(is_read_only(mnt.start()), "the clone is writable")
        check_in("could not be proved", mnt.output(), "the warning")


@test
def members_are_resized_one_at_a_time():
    for count in (1, 2, 3):
        with virtual_machine(), Cluster(count) as cluster:
            member = cluster.writer()
            write(member / "before", b"1", sync=True)
            member.mount.umount()
            set_hardware(2)
            member.start()
            cluster.wait_level()
            write(cluster.writer() / "after", b"2", sync=True)
            wait_for(lambda: os.path.exists(member / "after"), "the write on the resized member")


@test
def a_member_without_a_witness_needs_the_operator():
    with virtual_machine(), Cluster(2) as cluster:
        for member in cluster.members:
            member.mount.umount()
        set_hardware(2)
        refused("mount", member.store, member, says=["no leader", "same_machine"])
        for member in cluster.members:
            member.mount.remount("same_machine")
        write(cluster.writer() / "after", b"2", sync=True)


main()
