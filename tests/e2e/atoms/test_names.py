"""The names in atoms/in are stored, replicated and uploaded."""
import contextlib
import ctypes
import errno
import json
import os
import shutil

import msgpack
import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from lib import (LONG, MIB, Store, check_eq, check_errno, check_in, close_dead, errors_text, frame, need, new_uuid, protofs, publish, put,
                 random_bytes, read, run, sample, temporary_dir, wait_for, write)


def records(mnt):
    """Fails if a name dangles, or is listed twice."""
    names = os.listdir(mnt / "atoms/in")
    check_eq(len(names), len(set(names)), "distinct names")
    return {name: read(mnt / f"atoms/in/{name}") for name in names}


def add(mnt, name, data, **options):
    write(mnt / f"atoms/in/{name}", data, **options)


def move(mnt, old, new):
    os.rename(mnt / f"atoms/in/{old}", mnt / f"atoms/in/{new}")


def check_lasting(mnt, want):
    check_eq(records(mnt), want, "the names")
    mnt.remount()
    check_eq(records(mnt), want, "the names after a remount")


@pytest.fixture
def mnt():
    with Store() as store, store.mount("flush_interval=600000") as mounted:
        yield mounted


def test_tools_leave_names_with_their_times(mnt):
    need("rsync")
    with temporary_dir() as tmp:
        for name, command in ("a.json", ["cp", "-p"]), ("b.json", ["rsync", "-a"]), ("c.json", ["mv"]):
            write(f"{tmp}/{name}", b"[]")
            os.utime(f"{tmp}/{name}", (10**9, 10**9))
            run([*command, f"{tmp}/{name}", mnt / "atoms/in/"])
    put(mnt, b"no name")
    check_lasting(mnt, dict.fromkeys(["a.json", "b.json", "c.json"], b"[]"))
    check_eq({entry.stat(follow_symlinks=False).st_mtime for entry in os.scandir(mnt / "atoms/in")}, {10**9}, "times")


@pytest.mark.short
def test_a_name_that_looks_temporary_lasts(mnt):
    add(mnt, ".env.backup", b"a")
    add(mnt, ".old.abcdef", b"b")
    move(mnt, ".old.abcdef", ".new.abcdef")
    check_lasting(mnt, {".env.backup": b"a", ".new.abcdef": b"b"})


@pytest.mark.short
def test_a_cached_listing_follows_every_change(mnt):
    def check_listed(**links):
        for _ in range(2):
            check_eq({entry.name: entry.is_symlink() for entry in os.scandir(mnt / "atoms/in")}, links, "the listing")

    check_listed()
    with open(mnt / "atoms/in/a", "wb", buffering=0) as file:
        file.write(b"a")
        check_listed(a=False)
    check_listed(a=True)
    os.symlink(os.readlink(mnt / "atoms/in/a"), mnt / "atoms/in/b")
    check_listed(a=True, b=True)
    os.rename(mnt / "atoms/by-name/b", mnt / "atoms/by-name/c")
    check_listed(a=True, c=True)
    os.unlink(mnt / "atoms/by-name/a")
    check_listed(c=True)


def test_a_long_listing_has_each_name_once(mnt):
    for i in range(600):
        add(mnt, f"{i:0100}", b"x" * (i % 2))  # an empty file stays staged
    check_eq(len(records(mnt)), 600, "names")


@pytest.mark.short
def test_rename_unlink_and_symlink(mnt):
    top = mnt / "atoms/in"
    for name in "abcd":
        add(mnt, name, name.encode())
    move(mnt, "a", "b")
    os.unlink(f"{top}/../by-name/c")
    target = os.readlink(f"{top}/d")
    run(["ln", "-s", target, f"{top}/e"])
    check_eq(ctypes.CDLL(None).renameat2(-1, f"{top}/b".encode(), -1, f"{top}/d".encode(), 2), 0, "RENAME_EXCHANGE")
    for bad, error in ("x", errno.EINVAL), (target + ".json", errno.EINVAL), (target + "1", errno.ENOENT):
        check_errno(error, f"a link to {bad}", os.symlink, bad, f"{top}/bad")
    check_errno(errno.EXDEV, "a hard link elsewhere", os.link, f"{top}/e", mnt / "e", follow_symlinks=False)
    check_lasting(mnt, {"b": b"d", "d": b"a", "e": b"d"})


def test_an_open_file_follows_its_name(mnt):
    with open(mnt / "atoms/in/a", "wb", buffering=0) as file:
        file.write(b"1")
        os.fsync(file)
        move(mnt, "a", "b")
        check_eq(records(mnt), {"b": b"1"}, "after the rename")
        file.write(b"2")
        os.fsync(file)
        check_eq(read(mnt / "atoms/in/b"), b"12", "after another write")
        add(mnt, "other", b"other")
        move(mnt, "other", "b")
        file.write(b"3")
    check_lasting(mnt, {"b": b"other"})


def test_an_open_new_file_is_published_before_it_replaces_a_record(mnt):
    files = {}
    for name in "closed", "removed", "moved", "crashed":
        add(mnt, name, b"old")
        files[name] = os.open(mnt / "atoms/in/new", os.O_WRONLY | os.O_CREAT)
        os.write(files[name], b"new")
        move(mnt, "new", name)
    check_eq(records(mnt), dict.fromkeys(files, b"new"), "while they are open")
    os.unlink(mnt / "atoms/by-name/removed")
    move(mnt, "moved", "elsewhere")
    for name in "closed", "removed", "moved":
        os.close(files[name])
    run(["sync", mnt / "atoms/in"])
    mnt.kill9()
    close_dead(files["crashed"])
    mnt.start()
    check_eq(records(mnt), {"closed": b"new", "elsewhere": b"new", "crashed": b"new"}, "after a crash")


def test_each_kind_of_fsync_commits_atom_and_name(mnt):
    want = {}
    for number, synced in enumerate([None, "atoms/in", "atoms/in/2", "file"]):
        add(mnt, f"first-{number}", b"first")  # the first atom of a segment is always committed
        add(mnt, number, b"second", sync=not synced)
        want |= {f"first-{number}": b"first", str(number): b"second"}
        if synced:
            write(mnt / "file", b"x")
            run(["sync", mnt / synced])
        mnt.kill9()
        mnt.start()
        check_eq(records(mnt), want, f"after an fsync of {synced}")


def test_dirsync_commits_a_rename():
    with Store() as store, store.mount("dirsync", "flush_interval=600000") as mnt:
        add(mnt, "a", b"a")
        move(mnt, "a", "b")
        mnt.kill9()
        mnt.start()
        check_eq(records(mnt), {"b": b"a"}, "after a crash")


@pytest.mark.parametrize("harm", [os.unlink, lambda path: os.truncate(path, os.path.getsize(path) // 8)], ids=["lost", "cut"])
def test_damaged_atoms_cost_no_file(mnt, harm):
    for name in "abc":
        add(mnt, name, random_bytes(MIB))
    segment = os.readlink(mnt / "atoms/in/a").split("/")[1]
    write(mnt / ".ctl/seal", b"1")
    write(mnt / "later", b"x", sync=True)
    mnt.kill9()
    for part in mnt.store.parts(segment):
        harm(part)
    mnt.start()
    check_eq(read(mnt / "later"), b"x", "before the repair")
    mnt.umount(code=None)
    mnt.store.fsck("--repair", "--allow-data-loss", ok=None)
    mnt.start()
    check_eq(read(mnt / "later"), b"x", "after the repair")
    add(mnt, "d", b"d", sync=True)


@pytest.mark.root("to act as another user")
def test_a_name_belongs_to_its_writer():
    def as_nobody(script, **options):
        run(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "sh", "-c", script], cwd=mnt / "atoms/in", **options)

    with Store() as store, store.mount("allow_other,private_views=no") as mnt:
        add(mnt, "root", b"x")
        as_nobody("echo x > nobody")
        mnt.remount()
        as_nobody("rm -f ../by-name/root", ok=1)
        as_nobody("mv -f nobody root", ok=1)
        as_nobody("rm ../by-name/nobody")
        check_eq(records(mnt), {"root": b"x"}, "what is left")


@pytest.mark.root("to mount a small disk")
def test_a_full_disk_keeps_the_acknowledged_names():
    with temporary_dir() as top:
        run(["mount", "-t", "tmpfs", "-o", "size=48M", "protofs-test", top])
        with Store(at=f"{top}/store") as store, store.mount() as mnt:
            want = {}

            def fill():
                for i in range(2000):
                    add(mnt, i, bytes(60_000), sync=True)
                    want[str(i)] = bytes(60_000)

            check_errno(errno.ENOSPC, "more than fits", fill)
            with contextlib.suppress(FileNotFoundError):  # a failed write discards the record, and a failed fsync may not
                os.unlink(mnt / f"atoms/by-name/{len(want)}")
            os.unlink(mnt / f"atoms/by-name/{want.popitem()[0]}")
            run(["mount", "-o", "remount,size=256M", top])
            check_lasting(mnt, want)


def test_a_replica_and_a_new_owner_have_the_names():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/b") as store, Store(init=False) as clone:
        with store.mount() as mnt:
            add(mnt, "a", b"1")
            flush(mnt)
            protofs("clone", f"file://{top}/b", clone)
            with clone.mount("follow") as replica:
                check_eq(records(replica), {"a": b"1"}, "on the replica")
                check_errno(errno.EROFS, "a name on the replica", add, replica, "b", b"x")
                add(mnt, "new", b"2")
                move(mnt, "new", "a")
                flush(mnt)
                wait_for(lambda: read(replica / "atoms/in/a") == b"2", "the replica to follow")
        with clone.mount("take_over") as mnt:
            add(mnt, "b", b"3")
            os.symlink(os.readlink(mnt / "atoms/in/a"), mnt / "atoms/in/c")
            check_lasting(mnt, {"a": b"2", "b": b"3", "c": b"2"})


@pytest.mark.unsanitized("it takes minutes")
def test_too_many_unfinished_files_block_nothing_else(mnt):
    """Publishing a root by name and by a client's rename, auxiliary files, segments."""
    def fill():
        for i in range(200_000):
            os.close(os.open(f"unfinished-{i}", os.O_WRONLY | os.O_CREAT, dir_fd=directory))

    pointer, directory = put(mnt, b"1"), os.open(mnt / "atoms/in", os.O_RDONLY)
    try:
        check_errno(errno.ENOSPC, "more files than there may be", fill)
    finally:
        os.close(directory)
    check_in("names is reached: remove some", errors_text(mnt), "the reason")
    protofs("root", mnt, "set", pointer)
    publish(mnt, pointer)
    write(mnt / "space/small", b"x")
    write(mnt / f"space/{new_uuid()}", frame(b"in a segment"))
    os.unlink(mnt / "atoms/by-name/unfinished-0")
    write(mnt / "atoms/in/again", b"x")
    check_eq(read(mnt / "atoms/in/again"), b"x", "after removing one")


# It creates 131,072 files, so only a long run and every eighth seed have it.
test_too_many_unfinished_files_block_nothing_else.__test__ = LONG or sample(range(8), 1, "unfinished files") == [0]


def test_names_in_a_cluster():
    with Cluster(3, patient=True) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        want = {str(i): b"%d" % i for i in range(20)}
        for name, data in want.items():
            add(leader, name, data, sync=name == "19")
        wait_for(lambda: len(os.listdir(follower / "atoms/in")) == len(want), "the names on a follower")
        check_errno(errno.EROFS, "a new name", os.open, follower / "atoms/in/new", os.O_WRONLY | os.O_CREAT)
        check_errno(errno.EROFS, "unlink", os.unlink, follower / "atoms/by-name/0")
        check_errno(errno.EROFS, "rename", move, follower, "0", "1.json")
        pointer = put(follower, b"put")
        check_eq(records(follower), want, "after put on the follower")
        os.symlink(f"../{pointer}", leader / "atoms/in/put")
        add(leader, "synced", b"old", sync=True)
        add(leader, "new", b"new")
        move(leader, "new", "synced")
        leader.kill9()
        want |= {"put": b"put", "synced": b"old"}
        check_in(records(cluster.leader()), [want, want | {"new": b"new"}, want | {"synced": b"new"}], "after a failover")


@pytest.mark.short
def test_a_name_cannot_leave_without_its_contents(mnt):
    add(mnt, "17", b"invoice")
    os.mkdir(mnt / "done")
    check_in("not permitted", run(["mv", mnt / "atoms/in/17", mnt / "done"], ok=1).err, "mv")
    check_errno(errno.EPERM, "a move that copies after any error", shutil.move, mnt / "atoms/in/17", mnt / "done")
    check_eq((records(mnt), os.listdir(mnt / "done")), ({"17": b"invoice"}, []), "both directories")
    check_in(b"copy its contents with cp", read(mnt / ".ctl/errors"), "the advice")


def test_the_collector_follows_each_pointer_that_protofs_prints(mnt):
    def printed():
        """Each in a segment of its own."""
        mnt.remount()
        targets.append(put(mnt, b"target"))
        return targets[-1]

    protofs("config", "set", mnt, "undo=no")  # or undo would keep the targets
    targets = []
    lost = printed()
    referrers = {
        "value.json": json.dumps({"photo": str(printed())}).encode(),
        "line.json": json.dumps(f"{printed()}\n").encode(),
        "key.json": json.dumps({str(printed()).upper(): 1}).encode(),
        "escaped.json": json.dumps([f"../{printed()}"]).replace("/", "\\/").encode(),
        "path.json": json.dumps([f"see {mnt}/atoms/{printed()}.json, and {lost.segment}/1"]).encode(),
        "quoted.json": json.dumps([json.dumps({"transaction_id": printed().segment, "offset": 0})]).encode(),
        "listing.json": protofs("ls", mnt, "atoms", printed().segment, "--json").out.encode(),
        "value.msgpack": msgpack.packb({"photo": str(printed())}),
        "list.txt": b"filler\n" * 1000 + protofs("ls", mnt, "atoms", printed().segment).out.encode(),
        "windows.csv": f"ada,{printed()}\r\n".encode("utf-16"),
    }
    mnt.remount()
    pointers = []
    for name, data in referrers.items():
        add(mnt, name, data)
        pointers.append(os.readlink(mnt / f"atoms/in/{name}"))
        os.unlink(mnt / f"atoms/by-name/{name}")
    protofs("root", "set", mnt, put(mnt, json.dumps(pointers).encode(), "json"))
    protofs("gc", mnt, "--atoms", "--force")
    kept = {name for name, target in zip(["lost", *referrers], targets) if target.segment in os.listdir(mnt / "atoms")}
    check_eq(kept, set(referrers), "the targets that stay")
