"""What a majority has is what counts: for readers of roots, for removals, and when a disk fills up or goes back."""
import concurrent.futures
import contextlib
import errno
import json
import mmap
import os
import shutil

import pytest

from cluster_lib import Cluster, Workload, wait_same
from lib import (MIB, Pointer, check, check_eq, check_errno, check_in, close_dead, errors_text, frame, new_uuid, protofs, publish,
                 put, random_bytes, read, read_text, refused, run, stats, temporary_dir, wait_for, write)


def shown_roots(member):
    """The newest root by each of its names, and the numbers in the listing."""
    return (Pointer.of_json(read(member / "space/space_root")), json.loads(read(member / "roots/current"))["offset"],
            [name for name in os.listdir(member / "roots") if name.isdigit()], os.path.exists(member / "roots/2"))


def test_a_root_that_no_majority_has_is_not_shown():
    with concurrent.futures.ThreadPoolExecutor(1) as pool, Cluster(2, network=True, patient=True) as cluster:
        leader, (follower,) = cluster.leader(), cluster.followers()
        first, second = put(leader, b"first"), put(leader, b"second")
        publish(leader, first)
        expected = (first, first.offset, ["1"], False)
        cluster.network.isolated = {follower}
        pool.submit(publish, leader, second)
        wait_for(lambda: "protofs_roots_last 2" in read_text(leader / ".ctl/metrics"), "the leader has written the root")
        check_eq(shown_roots(leader), expected, "what the leader shows")
        leader.kill9()
        leader.mount = leader.store.mount().start()
        check_eq(shown_roots(leader), expected, "what it shows after a crash")
        cluster.network.isolated = set()
        cluster.wait_in_sync()
        wait_for(lambda: shown_roots(leader) == shown_roots(follower), "both show the same")


def test_a_removal_that_would_leave_no_majority_is_refused():
    with Cluster(patient=True) as cluster:
        leader, (dead, alive) = cluster.leader(), cluster.followers()
        dead_node, alive_node = dead.state()["node"], alive.state()["node"]
        dead.kill9()
        refused("cluster", "remove", leader, alive_node, says=["Nothing was changed"])
        check_eq(len(cluster.leader().state()["members"]), 3, "the members")
        wait_for(lambda: protofs("cluster", "remove", alive, dead_node, ok=None).code == 0, "the dead member is removed")
        write(cluster.leader() / "after", b"after", sync=True)


def check_can_lead(cluster, member):
    def commits():
        with contextlib.suppress(OSError):  # a busy machine may depose it
            write(cluster.elect(member) / "led", b"led", sync=True)
            return True
    wait_for(commits, f"{member.name} leads and commits")
    wait_same(cluster.members)


@pytest.mark.root("for a small tmpfs")
def test_a_leader_whose_disk_is_full_gives_way_and_follows():
    with temporary_dir() as disk, contextlib.ExitStack() as stack:
        run(["mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", disk])
        stack.callback(run, ["umount", "--lazy", disk])
        cluster = stack.enter_context(Cluster(first_at=f"{disk}/store"))
        full, others = cluster.elect(cluster.members[0]), cluster.followers()
        write(full / "before", b"before", sync=True)
        unsynced = os.open(full / "unsynced", os.O_RDWR | os.O_CREAT)
        stack.callback(close_dead, unsynced)
        os.ftruncate(unsynced, 24 * MIB)
        stack.enter_context(mmap.mmap(unsynced, 24 * MIB)).write(b"x" * 24 * MIB)  # its failed writeback must not end the daemon
        check_errno(errno.ENOSPC, "filling the disk", write, f"{disk}/filler", bytes(128 * MIB))
        new = wait_for(lambda: next((m for m in others if m.role() == "writer"), None), "another member leads")
        check_eq(read(new / "before"), b"before", "what was acknowledged")
        write(new / "after", b"after", sync=True)
        wait_for(lambda: (full.state() or {}).get("term") == cluster.leader().state()["term"], "the full member knows the term")
        os.unlink(f"{disk}/filler")
        cluster.wait_in_sync()
        wait_same(cluster.members)
        check_can_lead(cluster, full)


@pytest.mark.root("for a small tmpfs")
def test_a_leader_whose_store_cannot_be_closed_on_its_full_disk_follows():
    """Another program has taken the space of the store's reserve, too."""
    with temporary_dir() as disk, contextlib.ExitStack() as stack:
        run(["mount", "-t", "tmpfs", "-o", "size=96m", "tmpfs", disk])
        stack.callback(run, ["umount", "--lazy", disk])
        cluster = stack.enter_context(Cluster(first_at=f"{disk}/store"))
        full, others = cluster.elect(cluster.members[0]), cluster.followers()
        with Workload(cluster) as work:
            work.wait(20)
            os.truncate(f"{disk}/store/reserve", 0)
            check_errno(errno.ENOSPC, "filling the disk", write, f"{disk}/filler", bytes(96 * MIB))
            wait_for(lambda: any(member.role() == "writer" for member in others), "another member leads")
            work.wait(5)
        wait_for(lambda: not full.mount.daemon.alive() or full.role() == "follower", "the full member follows")
        check(full.mount.daemon.alive(), "the full member has exited")
        os.unlink(f"{disk}/filler")
        cluster.wait_in_sync()
        wait_same(cluster.members)
        work.check(full)
        check_can_lead(cluster, full)


def crash_with_a_torn_root(member, disk):
    """MEMBER keeps the last root but not its atom, and has no space to record that."""
    segment, payload = new_uuid(), random_bytes(64)
    torn, fd = Pointer(segment, 0), os.open(member / f"space/{segment}", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    write(member / "space/space_root.tmp", torn.json(), sync=True)
    os.write(fd, frame(payload))  # only the root's own commit flushes it
    os.rename(member / "space/space_root.tmp", member / "space/space_root")
    member.kill9()
    close_dead(fd)
    part, = member.store.parts(segment)
    with open(part, "r+b") as file:
        os.pwrite(file.fileno(), bytes(len(payload)), file.read(16 * MIB).index(payload))
    os.truncate(f"{disk}/store/reserve", 0)
    check_errno(errno.ENOSPC, "filling the disk", write, f"{disk}/filler", bytes(96 * MIB))


@pytest.mark.root("for a small tmpfs")
def test_a_member_whose_recovery_lacks_space_follows_until_it_has_some():
    """A sole voter is always elected before it opens its store."""
    for count in 1, 3:
        with temporary_dir() as disk, contextlib.ExitStack() as stack:
            run(["mount", "-t", "tmpfs", "-o", "size=96m", "tmpfs", disk])
            stack.callback(run, ["umount", "--lazy", disk])
            cluster = stack.enter_context(Cluster(count, "durability=local", "flush_interval=1h", patient=count > 1,
                                                  first_at=f"{disk}/store"))
            full = cluster.elect(cluster.members[0])
            write(full / "before", b"before", sync=True)
            first = put(full, b"first")
            publish(full, first)
            wait_for(lambda: all(os.path.exists(member / "roots/1") for member in cluster.members), "all have the root")
            wait_same(cluster.members)
            for member in cluster.followers():
                member.mount.umount()
            crash_with_a_torn_root(full, disk)
            for member in reversed(cluster.members):
                member.start()
            check_in("too full", stats(full)["read_only_reason"], "why it is read-only")
            refused("cluster", "promote", full, says=["full"])
            check_eq(full.role(), "follower", "its role")
            check_eq(read(full / "before"), b"before", "what was acknowledged")
            os.unlink(f"{disk}/filler")
            check_can_lead(cluster, full)
            check_eq(shown_roots(full)[0], first, "the root")


def restore(snapshot, store, like_a_disk):
    """A snapshot of a disk also restores the birth times of files. Overwriting in place has that effect."""
    for where, _, names in os.walk(store):
        for path in (os.path.join(where, name) for name in names):
            if not (like_a_disk and path.endswith("cluster/committed")):
                os.unlink(path)
    shutil.copytree(snapshot, store, dirs_exist_ok=True)


def has_birth_times(path):
    return run(["stat", "-c", "%W", path]).out.strip() not in ("0", "-")


def test_a_store_that_is_restored_from_a_backup_takes_no_part():
    with Cluster(2) as cluster, temporary_dir() as top:
        (member,) = cluster.followers()
        if not has_birth_times(member.store.dir):
            pytest.skip("the filesystem keeps no birth times")
        member.mount.umount()
        shutil.copytree(member.store.dir, f"{top}/backup")
        restore(f"{top}/backup", member.store.dir, like_a_disk=False)
        refused("mount", member.store, member.mount.path, says=["restored from a copy", "cluster remove"])
        protofs("cluster", "create", "--leave", member.store, "--listen", member.address)
        member.start()


def test_a_member_keeps_what_the_cluster_has_lost_to_a_disk_that_went_back():
    with Cluster(patient=True) as cluster, temporary_dir() as top:
        keeper, (back, absent) = cluster.leader(), cluster.followers()
        write(keeper / "before", b"before", sync=True)
        cluster.wait_in_sync()
        absent.kill9()
        back.mount.umount()
        shutil.copytree(back.store.dir, f"{top}/snapshot")
        back.start()
        write(keeper / "acknowledged", b"acknowledged", sync=True)
        back.mount.umount()
        keeper.mount.umount()
        restore(f"{top}/snapshot", back.store.dir, like_a_disk=True)
        back.start()
        absent.start()
        write(cluster.leader() / "after", b"after", sync=True)

        keeper.start()
        for member in (keeper, cluster.leader()):
            wait_for(lambda: "acknowledged data that the cluster has lost" in errors_text(member) + member.mount.output(),
                     f"{member.name} tells of the loss")
        check_eq(read(keeper / "acknowledged"), b"acknowledged", "the file on the member that had it")
