"""A leader admits only what a majority can store, and a deletion always makes room."""
import contextlib
import errno
import os

import pytest

from cluster_lib import NO_ELECTIONS, Cluster
from lib import (MIB, check, check_eq, check_errno, check_in, errors_text, frame, new_uuid, read, run, stats,
                 temporary_dir, wait_error, wait_for, write, write_all)

NEEDS_ROOT = pytest.mark.root("for a small tmpfs")
MODES = pytest.mark.parametrize("writers", ["leader", "any"])
FULL = "the disk is full on members 2 and 3: delete files"


@contextlib.contextmanager
def cluster_on(sizes, *options):
    """The first member leads. Each has a disk of its size in MiB, at member.disk."""
    with temporary_dir() as top, contextlib.ExitStack() as stack:
        disks = [f"{top}/{number}" for number in range(len(sizes))]
        for disk, size in zip(disks, sizes):
            os.mkdir(disk)
            run(["mount", "-t", "tmpfs", "-o", f"size={size}m", "tmpfs", disk])
            stack.callback(run, ["umount", "--lazy", disk])
        cluster = stack.enter_context(Cluster(1, *options, first_at=f"{disks[0]}/store", patient=True))
        for disk in disks[1:]:
            cluster.options = (*options, NO_ELECTIONS)
            cluster.add(f"{disk}/store")
        cluster.wait_in_sync()
        for member, disk in zip(cluster.members, disks):
            member.disk = disk
        yield cluster


def writer_of(cluster, writers):
    return cluster.members[1 if writers == "any" else 0]


def fill(path, piece=b"x" * MIB):
    """Appends without a sync until that is refused, and returns the size."""
    def append_more_than_fits():
        for _ in range(128 * MIB // len(piece)):
            write_all(fd, piece)

    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    try:
        check_errno(errno.ENOSPC, "filling", append_more_than_fits)
        try:
            os.fsync(fd)
        except OSError as error:  # with writers=any, it repeats the error of a buffered write
            check_eq(error.errno, errno.ENOSPC, "the error of fsync")
        return os.fstat(fd).st_size
    finally:
        os.close(fd)


def cause_of_full(member):
    return next((reason["cause"] for reason in stats(member)["health"]["reasons"] if reason["reason"] == "disk_full"), "")


@NEEDS_ROOT
@MODES
def test_small_followers_refuse_a_write_and_a_deletion_makes_room(writers):
    with cluster_on([400, 64, 64], f"writers={writers}") as cluster:
        leader, writer = cluster.members[0], writer_of(cluster, writers)
        write(leader / "small", b"kept", sync=True)
        size = fill(writer / "large")
        check(32 * MIB < size < 64 * MIB, f"{size} bytes fit on 64 MiB")
        wait_error(leader, FULL)
        wait_error(writer, FULL)
        cluster.wait_in_sync()
        check_eq(read(cluster.members[2] / "small"), b"kept", "a file on a full follower")
        os.unlink(writer / "large")
        write(writer / "next", b"y" * (size * 3 // 4), sync=True)
        cluster.wait_in_sync()


@NEEDS_ROOT
def test_atoms_are_refused_too():
    with cluster_on([400, 64], "undo=no") as cluster:
        leader, segment = cluster.members[0], f"space/{new_uuid()}"
        size = fill(leader / segment, frame(b"x" * MIB))
        wait_error(leader, "the disk is full on member 2: delete files")
        os.unlink(leader / segment)
        write(leader / "next", b"y" * (size // 2), sync=True)


@NEEDS_ROOT
def test_one_small_follower_of_two_limits_nothing():
    with cluster_on([200, 200, 48]) as cluster:
        write(cluster.members[0] / "large", b"x" * (80 * MIB), sync=True)


@NEEDS_ROOT
@MODES
def test_what_undo_keeps_gives_way_on_the_followers(writers):
    with cluster_on([1000, 64, 64], f"writers={writers}") as cluster:
        writer = writer_of(cluster, writers)
        for version in range(6):
            write(writer / str(version), bytes([version + 1]) * (12 * MIB), sync=True)
            if version > 0:
                run(["rm", writer / str(version - 1)])  # the journal keeps no file that its creator removes
        check(stats(cluster.members[0])["undo_deleted"] > 0, "nothing has given way")
        cluster.wait_in_sync()


@NEEDS_ROOT
def test_the_collector_copies_within_the_room_of_the_followers():
    with cluster_on([1000, 64, 64], "undo=no") as cluster:
        leader = cluster.members[0]
        for name in range(128):
            write(leader / str(name), bytes([name + 1]) * (MIB // 4))
        fill(leader / "rest")
        for name in range(0, 128, 2):
            os.unlink(leader / str(name))
        write(leader / "next", b"y" * (10 * MIB), sync=True)
        cluster.wait_in_sync()


@NEEDS_ROOT
@MODES
def test_a_deletion_passes_when_another_program_has_filled_the_followers(writers):
    with cluster_on([96, 96, 96], f"writers={writers}") as cluster:
        leader = cluster.members[0]
        write(leader / "large", b"x" * (40 * MIB), sync=True)
        cluster.wait_in_sync()
        for member in cluster.members[1:]:
            fill(f"{member.disk}/filler")
        wait_for(lambda: FULL in cause_of_full(leader), "the leader's health names the members")
        check_errno(errno.ENOSPC, "a new file", write, leader / "refused", b"x", sync=True)
        os.unlink(leader / "large")
        write(leader / "next", b"y" * (10 * MIB), sync=True)
        cluster.wait_in_sync()


@pytest.fixture(scope="module")
def limited():
    with Cluster(2, "writers=any", "quota=8M", patient=True) as cluster:
        yield cluster


@pytest.mark.parametrize("name, size", [("file", 5 * MIB), ("atoms/by-name/record", 2 * MIB)], ids=["file", "record"])
def test_a_write_waits_for_the_quota_of_a_removed_file(limited, name, size):
    leader, follower = limited.members
    write(leader / "removed", b"x" * (7 * MIB), sync=True)
    os.unlink(follower / "removed")
    write(follower / name, b"y" * size, sync=True)
    check_eq(read(leader / name), b"y" * size, "the new contents")
    os.unlink(leader / name)


def test_a_removed_file_that_another_member_has_open_keeps_its_quota():
    with Cluster(2, "writers=any", "quota=8M", patient=True) as cluster:
        leader, follower = cluster.members
        write(leader / "removed", b"x" * (7 * MIB), sync=True)
        with open(follower / "removed", "rb") as held:
            os.unlink(leader / "removed")
            check_errno(errno.EDQUOT, "a write beside it", write, leader / "next", b"y" * (2 * MIB), sync=True)
            check_in("quota", errors_text(leader), "the errors")
            check_eq(held.read(), b"x" * (7 * MIB), "the open file")
