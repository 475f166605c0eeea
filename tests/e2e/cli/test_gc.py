"""protofs gc, and the usage that status and df report."""
from cloud_lib import *
from cluster_lib import Cluster
import protobase_lib as protobase

MIB = 1 << 20


def gc(where, *args):
    return json.loads(protofs("gc", where, "--json", *args).out)


def atom(mnt, data):
    """The frame DATA, in a segment of its own."""
    segment = new_uuid()
    append(mnt / f"space/{segment}", data)
    return Pointer(segment, 0)


def link(pointer):
    return {"className": "Any", "transaction_id": pointer.segment, "offset": pointer.offset}


def history(mnt):
    """Publishes three roots. Returns the segments that only the first two reach, and those of the last."""
    dead = [atom(mnt, frame(random_bytes(1000))) for _ in range(2)]
    leaf = atom(mnt, frame(b"leaf"))
    middle = atom(mnt, msgpack_frame({"items": [link(leaf)]}))
    top = atom(mnt, json_frame({"next": link(middle)}))
    for root in *dead, top:
        publish(mnt, root)
    return {p.segment for p in dead}, {p.segment for p in (leaf, middle, top)}


def segments(mnt):
    return {name for name in os.listdir(mnt / "space") if not name.startswith("space_root")}


def prune(where):
    protofs("prune", where, "--keep-roots", "1", "--yes")


def check_collection(where):
    """WHERE has 1 MiB of live data, and 4 MiB of garbage."""
    def status():
        return json.loads(protofs("status", where, "--json").out)
    wait_for(lambda: status()["garbage_bytes"] >= 3 * MIB, "the garbage in the status")
    check(gc(where, "--dry-run")["freed_bytes"] >= 3 * MIB, "the estimate")
    check(status()["bytes_stored"] >= 5 * MIB, "a dry run has freed space")
    done = gc(where)
    check(done["freed_bytes"] >= 3 * MIB and MIB <= done["live_bytes"] < 2 * MIB, f"the result: {done}")
    check(status()["bytes_stored"] < 2 * MIB, "the garbage has stayed")
    wait_for(lambda: status()["garbage_bytes"] < MIB, "a status without garbage")
    check_in("would be freed", protofs("gc", where, "--dry-run", "--atoms").out, "the text")


def test_files_are_collected_mounted_or_not():
    data = random_bytes(MIB)
    for layout, mounted in ((), True), (("--layout", "files"), True), ((), False):
        with Store(*layout) as store:
            check_eq(gc(store, "--atoms")["freed_bytes"], 0, "an empty store")
            with store.mount() as mnt:
                write(mnt / "stays", data, sync=True)
                write(mnt / "goes", random_bytes(4 * MIB), sync=True)
                os.unlink(mnt / "goes")
                if mounted:
                    check_collection(mnt)
            if not mounted:
                check_collection(store)
            store.fsck()
            with store.mount("ro") as mnt:
                check_eq(read(mnt / "stays"), data, "the file")
                refused("gc", mnt, says=["read-only"])


def test_status_and_df_count_files():
    with Store() as store, store.mount() as mnt:
        for i in range(50):
            write(mnt / f"{i}", b"")
        os.mkdir(mnt / "snap/one")
        wait_for(lambda: stats(mnt)["snapshots"] == 1, "the snapshot in the status")
        files, disk = stats(mnt)["files"], os.statvfs(mnt)
        check(50 <= files <= 52, f"{files} files")
        check_eq(disk.f_files - disk.f_ffree, files, "inodes in use")
        check_in(f"\nprotofs_files {files}\n", read_text(mnt / ".ctl/metrics"), "the metrics")
        check_in(f"\nfiles      {files}, ", protofs("status", mnt).out, "the status")


def test_only_unreachable_atoms_go():
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "file", b"data", sync=True)
            unused = put(mnt, b"never published")
            check_eq(gc(mnt, "--atoms")["removed_segments"], 0, "without a root")
            dead, live = history(mnt)
            check_eq(gc(mnt, "--atoms", "--force")["removed_segments"], 1, "with all roots")
            check_errno(errno.ENOENT, "the unused atom", read, mnt / f"atoms/{unused}")
            check_eq(read(mnt / f"atoms/{put(mnt, b'new')}"), b"new", "a later atom")
            prune(mnt)
            gc(mnt)
            check_eq(gc(mnt, "--atoms", "--dry-run")["removed_segments"], 2, "the estimate")
            check_eq(segments(mnt), dead | live, "the segments before")
            done = gc(mnt, "--atoms", "--force")
            check_eq((done["removed_bytes"], done["reachable_atoms"]), (2018, 3), "the result")
            for view in "space", "wal", "atoms":
                check_eq({s for s in dead | live if os.path.exists(mnt / f"{view}/{s}")}, live, f"{view}/")
            missing = Pointer(new_uuid(), 0)
            publish(mnt, atom(mnt, json_frame(link(missing))))
            prune(mnt)
            refused("gc", mnt, "--atoms", "--force", says=[str(missing), "root 4"])
            mnt.kill9()
            mnt.start()
            check(live < segments(mnt) and not dead & segments(mnt), "the segments after a crash")
            check_eq(read(mnt / "file"), b"data", "the file")
        store.fsck()


def test_one_long_running_client_leaves_collectable_segments():
    with Store() as store, store.mount() as mnt:
        protobase.python("""
import sys
from protofs import Storage
with Storage(sys.argv[1]) as storage:
    for _ in range(9):
        storage.set_current_root(storage.push_atom({"text": "x" * 2**20}).result())
""", mnt)
        prune(mnt)
        gc(mnt, "--atoms", "--force")
        check(stats(mnt)["bytes_stored"] < 2 * MIB, "the old commits have stayed")


def test_the_bucket_follows_an_unmounted_collection():
    with temporary_dir() as bucket, Store("--cloud", f"file://{bucket}/b") as store:
        with store.mount(QUICK) as mnt:
            dead, live = history(mnt)
            write(mnt / "file", b"data", sync=True)
            flush(mnt)
        prune(store)
        check_eq(gc(store, "--atoms")["removed_segments"], 2, "removed segments")
        with store.mount(QUICK, "bucket_keep=1s") as mnt:
            flush(mnt)
            wait_for(lambda: not dead & set(os.listdir(f"{bucket}/b/wal")), "the deletion")
        with Store(init=False) as clone:
            protofs("clone", f"file://{bucket}/b", clone)
            check_eq(gc(clone, "--atoms", "--dry-run")["reachable_atoms"], len(live), "atoms of the clone")
            with clone.mount() as mnt:
                check_eq(read(mnt / "file"), b"data", "the file")


def test_members_follow_the_leaders_collection():
    with Cluster() as cluster:
        leader, (follower, absent) = cluster.leader(), cluster.followers()
        absent.kill9()
        dead, live = history(follower)
        prune(leader)
        refused("gc", follower, "--atoms", says=["leader"])
        refused("gc", leader, "--atoms", says=["--force"])
        check_eq(gc(leader, "--atoms", "--force")["removed_segments"], len(dead), "removed segments")
        wait_for(lambda: segments(follower) == live, "the removal on the follower")
        leader.kill9()
        absent.start()
        cluster.leader()
        wait_for(lambda: segments(absent) == live and stats(absent)["roots_last"] == 3, "the returning member")
        prune(cluster.leader())
        check_eq(gc(cluster.leader(), "--atoms")["reachable_atoms"], len(live), "atoms after a failover")
