"""A cluster with a bucket: the leader uploads, its successor continues, and the bucket outlives all members."""
import contextlib
import errno
import os
import shutil

import pytest

import bare_restore
from cloud_lib import (BLOCK, QUICK, S3Store, check_uploaded, cloud_of, faulty, flush, flush_and_stop, set_root, state_is,
                       upload_text)
from cluster_lib import Cluster, free_port, listening, wait_same
from lib import (Pointer, Store, append, check, check_eq, check_errno, check_in, frame, new_uuid, protofs, put, random_bytes,
                 read, read_text, refused, temporary_dir, wait_for, write, xxh3)
from s3_lib import rgw


@contextlib.contextmanager
def cluster_of(store, *options, count=3, **more):
    with Cluster(count, QUICK, *options, first_at=store.dir, env=store.env, **more) as cluster:
        yield cluster


def manifests(store):
    place = bare_restore.Place(store.source())
    return [place.manifest(number) for number in place.manifests]


def save(member, files, name, size=3 * BLOCK):
    files[name] = random_bytes(size)
    write(member / name, files[name], sync=True)


def check_files(mnt, files):
    check_eq({name: xxh3(read(mnt / name)) for name in files}, {name: xxh3(data) for name, data in files.items()}, "the files")


@pytest.mark.short
def test_a_founder_uploads_although_a_learner_has_joined_first():
    with temporary_dir() as bucket, Cluster(1) as cluster:
        founder = cluster.leader()
        token = protofs("cluster", "invite", "-q", founder).out.strip()
        protofs("cluster", "join", f"{cluster.base}/learner", token, "--listen", f"127.0.0.1:{free_port()}")
        founder.mount.remount(f"cloud=file://{bucket}")
        write(founder / "file", b"data", sync=True)
        flush(founder)
        check(os.listdir(f"{bucket}/roots"), "the bucket has no manifest")


def test_the_bucket_outlives_all_members_and_founds_the_next_cluster():
    files = {}
    with S3Store(rgw()) as store:
        with store.mount() as mnt:
            save(mnt, files, "before the cluster")
            flush_and_stop(mnt)
        with cluster_of(store) as cluster:
            for turn in range(3):
                leader = cluster.leader()
                save(leader, files, f"turn {turn}")
                pointer = put(leader, b"root %d" % turn)
                set_root(leader, pointer)
                flush(leader)
                save(leader, files, f"only on a majority {turn}")
                leader.kill9()
                cluster.leader()
                leader.start()
                cluster.wait_in_sync()
            leader = cluster.leader()
            check_uploaded(store, leader)
            check_eq(cloud_of(leader)["durability"], "quorum", "what fsync waits for")
            size = os.stat(leader / f"wal/{pointer.segment}").st_size
            check_eq(os.getxattr(leader / f"wal/{pointer.segment}", "user.protofs.durable").decode(),
                     f"local={size} quorum={size} cloud={size}", "where a segment is")
            for member in cluster.alive():
                member.kill9()
                member.mount.abandon()
        terms = [manifest.get("term", 0) for manifest in manifests(store)]
        check(terms == sorted(terms) and len(set(terms)) >= 5, f"the terms of the manifests are {terms}")
        with store.clone("--take-over") as other, cluster_of(other, count=2) as cluster:
            wait_same(cluster.members)  # A new member can show a file before all of its bytes.
            for member in cluster.members:
                wait_for(lambda: os.path.exists(member / "only on a majority 2"), "the new member shows the files")
                check_files(member, files)
                check_eq(Pointer.of_json(read(member / "space/space_root")), pointer, "the root")
            save(cluster.leader(), files, "in the next cluster")
            flush(cluster.leader())
        with store.clone() as other, other.mount() as mnt:
            check_files(mnt, files)


def test_fsync_can_wait_for_a_majority_and_the_cloud():
    files = {}
    with faulty("--durability", "cloud") as (_, store), cluster_of(store) as cluster:
        for turn in range(2):
            leader = cluster.leader()
            check_eq(cloud_of(leader)["durability"], "cloud", "what fsync waits for")
            save(leader, files, f"turn {turn}")
            leader.kill9()
            with store.clone() as other, other.mount() as mnt:
                check_files(mnt, files)
            check_files(cluster.leader(), files)
            leader.start()


def test_a_leader_that_is_cut_off_uploads_nothing_new():
    files = {}
    with faulty() as (_, store), cluster_of(store, network=True) as cluster:
        old = cluster.leader()
        save(old, files, "acknowledged")
        flush(old)
        cluster.network.isolated.add(old)
        name = new_uuid()
        with contextlib.suppress(OSError):
            append(old / f"space/{name}", frame(random_bytes(3 * BLOCK)), sync=False)
        new = wait_for(lambda: next((m for m in cluster.members if m is not old and m.role() == "writer"), None), "a new leader")
        save(new, files, "by the next leader")
        flush(new)
        check_eq([key for key in store.objects() if name in key], [], "objects of bytes that no majority had")
        cluster.network.isolated.clear()
        cluster.wait_in_sync()
        check_uploaded(store, cluster.leader())
        with store.clone() as other, other.mount() as mnt:
            check_files(mnt, files)


def test_one_that_is_left_goes_on_in_the_same_place_unless_the_cloud_has_more():
    files = {}
    with faulty() as (_, store), cluster_of(store) as cluster:
        leader, (behind, in_sync) = cluster.leader(), cluster.followers()
        save(leader, files, "all have this")
        cluster.wait_in_sync()
        behind.kill9()
        save(leader, files, "two have this")
        flush(leader)
        for member in (in_sync, leader):
            member.kill9()
        for member in (behind, in_sync):
            member.mount.abandon()
            protofs("cluster", "create", member.store, "--leave", "--listen", member.address, env=store.env)
        before = store.objects()
        with behind.store.mount("take_over", env=store.env) as mnt:
            wait_for(state_is(mnt, "fenced"), "the upload stops")
            check_in("Clone the bucket", upload_text(mnt), "the advice")
        check_eq(store.objects(), before, "the bucket, after a member that is behind has tried")
        with in_sync.store.mount("take_over", env=store.env) as mnt:
            save(mnt, files, "alone")
            flush(mnt)
        with store.clone() as other, other.mount() as mnt:
            check_files(mnt, files)


def test_a_cluster_that_has_lost_its_bucket_is_read_only_until_it_takes_it_back():
    def is_fenced(member):
        return '{reason="read_only"} 1' in read_text(member / ".ctl/metrics")

    def check_read_only(member):
        check_errno(errno.EROFS, "a write", write, member / "refused", b"x")
        check_in("another", protofs("status", member, ok=None).out, "the reason")
        check_files(member, files)

    files = {}
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store, Cluster(3, QUICK, first_at=store.dir) as cluster:
        first = cluster.leader()
        save(first, files, "before")
        flush(first)
        protofs("clone", f"file://{top}/bucket", f"{top}/clone", "--take-over")
        cluster.elect(cluster.followers()[0])
        wait_for(lambda: all(map(is_fenced, cluster.members)), "all members know")
        check_read_only(cluster.leader())

        os.rename(f"{top}/bucket", f"{top}/away")
        second = next(member for member in cluster.followers() if member is not first)
        for member in cluster.members:
            member.kill9()
        for member in cluster.members:
            member.start()
        check_read_only(cluster.leader())
        cluster.elect(second)
        check_read_only(second)

        os.rename(f"{top}/away", f"{top}/bucket")
        first.mount.umount()
        first.mount = first.store.mount(*first.options, "take_back").start()
        cluster.elect(first)
        save(first, files, "taken back")
        flush(first)
        cluster.elect(second)
        save(second, files, "by the next leader")
        flush(second)
        wait_for(lambda: not any(map(is_fenced, cluster.members)), "no member is fenced")


def test_a_leader_is_fenced_at_its_next_upload_and_keeps_what_it_cannot_upload():
    files = {}
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store, Cluster(2, QUICK, first_at=store.dir) as cluster:
        leader = cluster.leader()
        save(leader, files, "before")
        flush(leader)
        protofs("clone", f"file://{top}/bucket", f"{top}/clone", "--take-over")
        with contextlib.suppress(OSError):
            save(leader, {}, "too late", size=100)
        wait_for(state_is(leader, "fenced"), "the leader is fenced")
        check_errno(errno.EROFS, "a write", write, leader / "refused", b"x")
        cluster.elect(cluster.followers()[0])
        leader.mount.umount()
        leader.mount = leader.store.mount(*leader.options, "take_back").start()
        cluster.elect(leader)
        wait_for(lambda: "has completed it" in upload_text(leader), "take_back is refused")
        check_files(leader, files)


def test_a_member_takes_over_once_and_takes_back_only_a_bucket_that_answers():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store:
        protofs("cluster", "create", store, *listening())
        with store.mount("take_over") as mnt:
            write(mnt / "file", b"before")
            flush(mnt)
        protofs("clone", f"file://{top}/bucket", f"{top}/clone", "--take-over")
        with store.mount("take_over") as mnt:
            wait_for(state_is(mnt, "fenced"), "the member is fenced")
        os.rename(f"{top}/bucket", f"{top}/away")
        with store.mount("take_back") as mnt:
            check_errno(errno.EROFS, "a write", write, mnt / "refused", b"x")
        os.rename(f"{top}/away", f"{top}/bucket")
        with store.mount("take_back") as mnt:
            write(mnt / "file", b"taken back")
            flush(mnt)
            protofs("clone", f"file://{top}/bucket", f"{top}/later", "--take-over")
            with contextlib.suppress(OSError):
                put(mnt, b"in a new segment, which fits the bucket")
            wait_for(state_is(mnt, "fenced"), "the running member is fenced")


def test_a_cloud_is_added_to_a_cluster():
    files = {}
    with faulty() as (_, store), Cluster(env=store.env) as cluster:
        save(cluster.leader(), files, "without a cloud")
        for member in cluster.members:
            member.mount.umount()
            member.mount = member.store.mount(*member.options, f"cloud={store.url}", env=store.env).start()
            wait_for(lambda: "use different buckets" in cluster.members[0].mount.output(), "the log while only one has it")
        cluster.wait_in_sync()
        save(cluster.leader(), files, "with it")
        wait_for(lambda: ".ctl/attach-bucket" in upload_text(cluster.leader()), "the question")
        check_eq(store.objects(), {}, "the bucket before the answer")
        write(cluster.followers()[0] / ".ctl/attach-bucket", b"1", flags=os.O_WRONLY)
        wait_for(state_is(cluster.leader(), "idle"), "the upload")
        flush(cluster.leader())
        with store.clone() as other, other.mount() as mnt:
            check_files(mnt, files)


def test_a_new_leader_makes_no_directory_that_is_not_mounted():
    files = {}
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store, Cluster(3, QUICK, first_at=store.dir) as cluster:
        leader = cluster.leader()
        save(leader, files, "before")
        flush(leader)
        os.rename(f"{top}/bucket", f"{top}/away")
        leader.kill9()
        leader = cluster.leader()
        save(leader, files, "meanwhile")
        wait_for(lambda: "is its filesystem mounted" in upload_text(leader), "the reason")
        check_eq(os.listdir(top), ["away"], "the directories")
        os.rename(f"{top}/away", f"{top}/bucket")
        flush(leader)
        protofs("clone", f"file://{top}/bucket", f"{top}/clone")
        with Store(init=False, at=f"{top}/clone") as clone, clone.mount() as mnt:
            check_files(mnt, files)


def test_a_member_that_was_a_clone_has_its_names_without_the_cloud_in_each_role():
    files = {}
    with faulty() as (server, store):
        with store.mount() as mnt:
            save(mnt, files, "before the cluster")
            save(mnt, files, "space/small", size=100)
            flush_and_stop(mnt)
        with store.clone("--take-over") as other, cluster_of(other) as cluster:
            first, second, _ = cluster.members
            protofs("flush", cluster.leader())
            wait_same(cluster.members)
            for promoted in second, first:
                cluster.elect(second)
                first.mount.umount()
                shutil.rmtree(first.store / "cloud_page_cache", ignore_errors=True)
                refusal = server.fault("status", status=403, code="AccessDenied", method="GET", key="*wal/*", times=None)
                first.start()
                cluster.elect(promoted)
                check_in("before the cluster", os.listdir(first), "the top directory")
                check_eq(os.path.getsize(first / "space/small"), 100, "the size of an auxiliary file")
                refusal.times = 0
                check_files(first, files)
                save(cluster.leader(), files, "new")
                wait_same(cluster.members)
                for member in cluster.members:
                    wait_for(lambda: os.path.exists(member / "new") and read(member / "new") == files["new"], "the new file")


@pytest.mark.short
def test_an_unmounted_leader_reports_what_the_cloud_lacks():
    with faulty() as (server, store), cluster_of(store, count=1) as cluster:
        leader = cluster.leader()
        flush(leader)
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        save(leader, {}, "not uploaded")
        leader.mount.umount()
        check_in("not in its bucket yet", leader.mount.output(), "the daemon's log")


def test_what_a_member_with_a_cloud_cannot_do():
    with faulty() as (_, store):
        with cluster_of(store, count=1) as cluster:
            flush(cluster.leader())
        with temporary_dir() as mnt:
            refused("mount", store, mnt, "-o", "durability=local", code=2, says=["durability=quorum"], env=store.env)
        protofs("fsck", store, env=store.env)
