"""Directories in atoms/by-name: their use, and each way in which their records could be lost."""
import contextlib
import errno
import fcntl
import mailbox
import os
import shutil
import sqlite3
import struct

import pytest

from cluster_lib import Cluster
from lib import PROTOFS, Store, add_dangling_name, check_errno, errors_text, protofs, read, refused, run, shell, wait_for, write

RECORDS, LINKS, COPIED = ".protofs/atoms/by-name", ".protofs/atoms/in", ".protofs/data/records"
PREVIOUS = os.environ.get("PROTOFS_PREVIOUS")
TREE = {"top.json": b"0", "a": None, "a/1.json": b"1", "a/b": None, "a/b/1.json": b"2", "a/b/x\\x2f": b"3", "empty": None}


def contents(top):
    """The bytes of each file below TOP, and None for each directory."""
    return {os.path.relpath(f"{folder}/{name}", top): None if name in folders else read(f"{folder}/{name}")
            for folder, folders, files in os.walk(top) for name in folders + files}


def fill(top, tree=None):
    for path, data in (tree or TREE).items():
        if data is None:
            os.mkdir(f"{top}/{path}")
        else:
            write(f"{top}/{path}", data)


def records(top):
    found = contents(f"{top}/{RECORDS}")
    assert contents(f"{top}/{LINKS}") == found
    return found


def pointer(mnt, path):
    text = os.getxattr(mnt / f"{RECORDS}/{path}", "user.protofs.pointer").decode()
    assert os.readlink(mnt / f"{LINKS}/{path}") == "../" * (1 + path.count("/")) + text
    return text


def mode_of(path):
    return os.stat(path).st_mode & 0o7777


def collect(where):
    protofs("gc", where, "--all")
    protofs("gc", where, "--atoms", "--compact", "--all", "--force")


@pytest.fixture(name="mnt")
def filled():
    with Store() as store, store.mount() as mnt:
        write(mnt / f"{RECORDS}/top.json", b"garbage, so that the segment is compacted")
        fill(mnt / RECORDS)
        os.chmod(mnt / f"{RECORDS}/a/b", 0o750)
        assert records(mnt) == TREE  # the kernel has cached both views
        yield mnt


@pytest.mark.short
def test_records_in_directories_survive_a_kill_and_a_collection(mnt):
    run(["sync", mnt / f"{RECORDS}/a"])
    mnt.kill9()
    mnt.start()
    os.mkdir(mnt / "ordinary")
    collect(mnt)
    assert records(mnt) == TREE and mode_of(mnt / f"{LINKS}/a/b") == 0o750
    assert all(entry.inode() == entry.stat(follow_symlinks=False).st_ino
               for view in (RECORDS, LINKS, COPIED) for entry in os.scandir(mnt / f"{view}/a"))
    mnt.umount()
    protofs("fsck", mnt.store)


@pytest.mark.parametrize("view", [RECORDS, LINKS])
def test_a_moved_record_keeps_its_pointer(mnt, view):
    before, path = pointer(mnt, "top.json"), "top.json"
    for to in "a/b/1.json", "empty/moved.json", "a/moved.json", "top.json":
        os.rename(mnt / f"{view}/{path}", mnt / f"{view}/{to}")
        assert pointer(mnt, to) == before and path not in records(mnt) and records(mnt)[to] == b"0"
        path = to
    check_errno(errno.EXDEV, "rename of a directory", os.rename, mnt / f"{view}/a", mnt / f"{view}/c")
    before, inner = records(mnt), pointer(mnt, "a/b/x\\x2f")
    shell("mv a empty/c" if view == RECORDS else "cp -a a empty/c && rm -r ../by-name/a", cwd=mnt / view)
    assert (pointer(mnt, "empty/c/b/x\\x2f") == inner) == (view == LINKS)
    assert records(mnt) == {"empty/c" + path[1:] if path[0] == "a" else path: data for path, data in before.items()}


def test_links_do_not_leave_with_their_directory(mnt):
    assert run(["mv", f"{LINKS}/a", "a"], cwd=mnt, ok=None).code != 0
    check_errno(errno.EPERM, "shutil.move", shutil.move, mnt / f"{LINKS}/a", mnt / "a")
    assert run(["mv", f"{RECORDS}/a", f"{LINKS}/c"], cwd=mnt, ok=None).code != 0
    assert records(mnt) == TREE


def test_each_view_shows_the_changes_of_the_other(mnt):
    for one, other in (RECORDS, LINKS), (LINKS, RECORDS):
        write(mnt / f"{one}/a/new", b"new")
        os.rename(mnt / f"{one}/a/new", mnt / f"{one}/a/1.json")
        assert records(mnt) == TREE | {"a/1.json": b"new"}
        shutil.rmtree(mnt / f"{RECORDS}/a")
        assert not os.path.exists(mnt / f"{other}/a")
        fill(mnt / one, {path: data for path, data in TREE.items() if path[0] == "a"})
        assert records(mnt) == TREE


def test_an_open_file_keeps_its_directory_and_follows_a_move(mnt):
    with open(mnt / f"{RECORDS}/empty/open", "wb", buffering=0) as new, open(mnt / f"{RECORDS}/a/1.json", "ab", buffering=0) as old:
        assert os.listdir(mnt / f"{RECORDS}/empty") == ["open"] and "open" not in os.listdir(mnt / RECORDS)
        check_errno(errno.ENOTEMPTY, "rmdir", os.rmdir, mnt / f"{RECORDS}/empty")
        os.rename(mnt / f"{RECORDS}/empty/open", mnt / f"{RECORDS}/a/b/open")
        os.rename(mnt / f"{RECORDS}/a/1.json", mnt / f"{RECORDS}/1.json")
        os.rmdir(mnt / f"{RECORDS}/empty")
        new.write(b"new")
        old.write(b"1")
    unmoved = {path: data for path, data in TREE.items() if path not in ("empty", "a/1.json")}
    assert records(mnt) == unmoved | {"a/b/open": b"new", "1.json": b"11"}


def test_the_limits_of_names_and_the_paths_in_messages(mnt):
    write(mnt / f"{RECORDS}/a/{'n' * 255}", b"long")
    for length in 256, 1000:
        check_errno(errno.ENAMETOOLONG, "a long name", write, mnt / f"{RECORDS}/a/{'n' * length}", b"")
    os.makedirs(deep := mnt / f"{RECORDS}{'/d' * 64}")
    check_errno(errno.ENAMETOOLONG, "a deep directory", os.mkdir, f"{deep}/d")
    write(f"{deep}/deep", b"deep")
    collect(mnt)
    assert records(mnt)["d/" * 64 + "deep"] == b"deep"
    write(mnt / f"{RECORDS}/a/b/bad.json", b"{")
    assert "atoms/in/a/b/bad.json is a raw atom" in errors_text(mnt)


def batch_get(directory, name):
    """The payload that BATCH_GET of fs/atoms/batch.h returns."""
    data_at, call = 8 + 64 * 40, bytearray(8 + 64 * 40 + 13600)
    struct.pack_into("<II", call, 0, 1, len(name) + 1)
    call[data_at:data_at + len(name)] = name.encode()
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, 3 << 30 | len(call) << 16 | 0xb775, call)
    finally:
        os.close(descriptor)
    offset, size = struct.unpack_from("<HH", call, 8 + 34)
    return call[data_at + offset:][:size]


def test_a_batch_reads_only_its_own_directory(mnt):
    protofs("snapshot", "create", mnt, "s")
    write(mnt / f"{RECORDS}/a/1.json", b"new")
    assert batch_get(mnt / f"{RECORDS}/a", "1.json") == b"new"
    assert batch_get(mnt / f".protofs/snap/s/{RECORDS}/a", "1.json") == b"1"
    assert batch_get(mnt / f".protofs/snap/s/{RECORDS}", "top.json") == b"0"
    keys = [f"{(3 << 43) + number}/1.json" for number in range(20)]  # they would bypass the mode of a directory
    assert not any(batch_get(mnt / RECORDS, name) for name in ("a", "a/1.json", *keys))


def test_maildir_and_rsync(mnt, tmp_path):
    box = mailbox.Maildir(mnt / f"{RECORDS}/mail")
    assert box[box.add("Subject: hello\n\nworld\n")]["Subject"] == "hello"
    fill(tmp_path, TREE | {"a/b/1.json": b"22"})
    unchanged = pointer(mnt, "a/1.json")
    shell(f"rsync -aI --delete --delay-updates {tmp_path}/ {RECORDS}/", cwd=mnt)
    assert records(mnt) == contents(tmp_path) and pointer(mnt, "a/1.json") == unchanged


def test_what_the_guide_says_does_not_work(mnt):
    with open(path := mnt / f"{RECORDS}/a/1.json", "rb", buffering=0) as tail:
        write(path, b"2", os.O_WRONLY | os.O_APPEND)
        assert tail.read() == b"1" and read(path) == b"12"
    with contextlib.closing(sqlite3.connect(mnt / f"{RECORDS}/a/db")) as database, pytest.raises(sqlite3.OperationalError):
        database.executescript("create table t (x); insert into t values (1); insert into t values (2)")


def test_a_snapshot_keeps_a_removed_directory(mnt):
    protofs("snapshot", "create", mnt, "s")
    shutil.rmtree(mnt / f"{RECORDS}/a")
    collect(mnt)
    mnt.remount()
    assert records(mnt / ".protofs/snap/s") == TREE and not os.path.islink(mnt / f".protofs/snap/s/{RECORDS}/a/b/1.json")
    assert f"- {RECORDS}/a/b/1.json" in protofs("snapshot", "diff", mnt, "s").out
    protofs("revert", mnt / f"{RECORDS}/a/b/1.json", "--snapshot", "s")
    assert read(mnt / f"{RECORDS}/a/b/1.json") == b"2" and mode_of(mnt / f"{RECORDS}/a/b") == 0o750
    fill(mnt / RECORDS, {"new": None, "new/new": b"new", "a/1.json": None, "a/1.json/new": b"new"})
    os.chmod(mnt / f"{RECORDS}/a/b", 0o777)
    protofs("revert", mnt / RECORDS, "--snapshot", "s")
    assert records(mnt) == TREE and mode_of(mnt / f"{RECORDS}/a/b") == 0o750


def test_undo_brings_back_a_removed_directory(mnt):
    protofs("config", "set", mnt, "undo=yes")
    shutil.rmtree(mnt / f"{RECORDS}/a")
    protofs("gc", mnt, "--atoms", "--compact")  # --all would purge the journal
    assert f"- {mnt}/{RECORDS}/a/b/1.json" in protofs("history", mnt / f"{RECORDS}/a").out
    protofs("revert", mnt / f"{RECORDS}/a")
    assert records(mnt) == TREE and mode_of(mnt / f"{RECORDS}/a/b") == 0o750


def test_a_mirror_follows_moves_and_reverts(mnt):
    protofs("config", "set", mnt, "changes_keep=1d")
    fill(mnt / RECORDS, {"large": b"x" * 100000})
    protofs("snapshot", "create", mnt, "s")
    with Store() as store, store.mount() as mirror:
        def check_mirror(after):
            shell(f"{PROTOFS} cat {mnt} --all --exact --after {after} | "
                  f"{PROTOFS} put {mirror} --lines --names --save-cursor {store.base}/cursor")
            assert records(mirror) == records(mnt)
            return read(f"{store.base}/cursor").decode().strip()

        cursor = check_mirror("start")
        shell("mv a/b/1.json empty && mv a moved && rm large && echo 1 > top.json", cwd=mnt / RECORDS)
        cursor = check_mirror(cursor)
        protofs("revert", mnt / RECORDS, "--snapshot", "s")
        check_mirror(cursor)


def test_a_purge_leaves_no_path(mnt):
    def traces():
        return run(["grep", "-rlF", "SECRET", mnt.store], ok=(0, 1)).out

    protofs("config", "set", mnt, "changes_keep=1d")
    fill(mnt / RECORDS, {"SECRET": None, "SECRET/below": None, "SECRET/below/record": b"x"})
    protofs("gc", mnt, "--all")
    assert traces()
    shutil.rmtree(mnt / f"{RECORDS}/SECRET")
    for name in os.listdir(mnt / "snap"):  # as the guide says
        protofs("snapshot", "delete", mnt, name)
    collect(mnt)
    wait_for(lambda: not traces(), "the removal of the old segments")
    assert records(mnt) == TREE


def test_no_command_stages_its_copy_among_the_records():
    with Store() as store, store.mount() as mnt:
        fill(mnt, {"files": None, "files/file": b"x"})
        protofs("snapshot", "create", mnt, "s")
        refused("branch", mnt / "files", mnt / "atoms/by-name/copy", says=["among the records"])
        refused("revert", mnt / "files/file", "--snapshot", "s", "--to", mnt / "atoms/by-name/copy", says=["among the records"])


def test_only_a_rollback_with_atoms_reverts_directories(mnt):
    protofs("snapshot", "create", mnt, "s")
    shutil.rmtree(mnt / f"{RECORDS}/a/b")
    fill(mnt / RECORDS, {"a/c": None, "a/c/new": b"new"})
    later = records(mnt)
    mnt.umount()
    for flags, wanted in ([], later), (["--atoms"], TREE):
        collect(mnt.store)
        assert ("--atoms reverts them too" in protofs("snapshot", "rollback", mnt.store, "s", *flags).err) == (not flags)
        collect(mnt.store)
        protofs("fsck", mnt.store)
        with mnt.store.mount() as again:
            assert records(again) == wanted


def test_a_recovery_point_brings_a_directory_back(tmp_path):
    with Store("--cloud", f"file://{tmp_path}/bucket") as store, store.mount() as mnt:
        fill(mnt / RECORDS)
        os.chmod(mnt / f"{RECORDS}/a", 0o750)
        protofs("flush", mnt)
        then = run(["date", "-Ins"]).out.strip().replace(",", ".")
        shutil.rmtree(mnt / f"{RECORDS}/a")
        protofs("flush", mnt)
        protofs("revert", mnt / f"{RECORDS}/a/b", "--at", then)
        assert read(mnt / f"{RECORDS}/a/b/1.json") == b"2" and mode_of(mnt / f"{RECORDS}/a") == 0o750
        protofs("revert", mnt / RECORDS, "--at", then)
        assert records(mnt) == TREE


COPIERS = {"cp": "cp -a $S/. $D", "tar": "tar c -C $S . | tar x -C $D", "rsync": "rsync -a $S/ $D"}


@pytest.mark.parametrize("tool", COPIERS)
def test_a_copy_of_the_mount_comes_back(mnt, tmp_path, tool):
    os.mkdir(copy := tmp_path / "copy")
    shell(f"S={mnt} D={copy}; {COPIERS[tool]}")
    assert contents(copy / COPIED) == TREE
    with Store() as store, store.mount() as back:
        for _ in range(2):
            shell(f"S={copy} D={back}; {COPIERS[tool]}")
            collect(back)
            assert records(back) == TREE and mode_of(back / f"{RECORDS}/a/b") == 0o750
            assert "incomplete" not in protofs("status", back).out
            os.rename(back / f"{RECORDS}/a/1.json", back / f"{RECORDS}/a/b/1.json")


def test_a_restore_checks_the_paths_of_a_copy(mnt, tmp_path):
    run(["cp", "-a", mnt, copy := tmp_path / "copy"])
    with Store(init=False) as store:
        protofs("restore", copy, store)
        collect(store)
        with store.mount() as back:
            assert records(back) == TREE and mode_of(back / f"{RECORDS}/a/b") == 0o750
    os.rename(copy / f"{COPIED}/a/b", copy / f"{COPIED}/a/c")
    done = protofs("restore", copy, tmp_path / "store", ok=None)
    assert done.code != 0 and "'atoms/in/a/b/1.json'" in done.err and "records/a/b/1.json is missing" in done.err


def test_a_restore_makes_the_directories_that_a_tool_has_omitted(tmp_path):
    with Store() as store, store.mount() as mnt:
        add_dangling_name(mnt, "lost/record")
        write(mnt / f"{RECORDS}/record", b"record")
        run(["rsync", "-a", "--prune-empty-dirs", f"{mnt}/", copy := tmp_path / "copy"])
    assert os.listdir(copy / COPIED) == ["record"]
    with Store(init=False) as store:
        protofs("restore", copy, store)
        with store.mount() as back:
            assert os.listdir(back / f"{LINKS}/lost") == ["record"]


def test_a_copy_needs_no_point_until_a_directory_has_a_record(tmp_path):
    with Store() as store, store.mount() as mnt:
        fill(mnt / RECORDS, empty := {"a": None, "a/b": None})
        run(["cp", "-a", mnt, copy := tmp_path / "copy"])
    with Store(init=False) as store:
        protofs("restore", copy, store)
        with store.mount() as back:
            assert records(back) == empty
    write(copy / f"{COPIED}/a/b/record", b"record")
    refused("restore", copy, tmp_path / "store", says=[".point-* is missing"])


def test_a_running_copy_keeps_a_directory_that_is_removed(mnt):
    with os.scandir(mnt / ".protofs/data") as listing:
        next(listing)
        run(["setsid", "-w", "rm", "-r", mnt / f"{RECORDS}/a"])
        assert contents(mnt / COPIED) == TREE


def test_deleting_in_the_copy_view_deletes_nothing(mnt):
    run(["rm", "-rf", mnt / COPIED], ok=None)
    assert records(mnt) == TREE


@pytest.mark.root("to act as another user")
def test_a_directory_has_its_mode_in_each_view_and_only_the_owner_restores():
    with Store() as store, store.mount("allow_other,private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        run(["sh", "-c", "mkdir -m 700 own && echo x > own/record"], cwd=mnt / RECORDS, user=65534)
        protofs("snapshot", "create", mnt, "s")
        for view in RECORDS, LINKS, f".protofs/snap/s/{RECORDS}", f".protofs/snap/s/{LINKS}":
            assert run(["cat", mnt / f"{view}/own/record"], user=65534).out == "x\n"
            assert "Permission denied" in run(["cat", mnt / f"{view}/own/record"], user=1, ok=1).err
        assert mode_of(mnt / f"{COPIED}/own") == 0o700
        for command in ["touch", "new"], ["mkdir", "new"], ["mv", "record", "moved"], ["chmod", "777", "."]:
            assert "Permission denied" in run(command, cwd=mnt / f"{COPIED}/own", user=65534, ok=1).err
        assert records(mnt) == {"own": None, "own/record": b"x\n"}


def test_a_backup_is_exported_and_restored(mnt, tmp_path):
    protofs("backup", mnt, tmp_path / "backup")
    protofs("export", tmp_path / "backup", "--to", tmp_path / "export")
    assert contents(tmp_path / "export" / LINKS) == TREE and mode_of(tmp_path / f"export/{LINKS}/a/b") == 0o750
    with Store(init=False) as store:
        protofs("restore", tmp_path / "backup", store)
        collect(store)
        with store.mount() as back:
            assert records(back) == TREE


def test_a_follower_shows_directories():
    with Cluster(3) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        fill(leader / RECORDS)
        run(["sync", leader / RECORDS])
        wait_for(lambda: contents(follower / RECORDS) == TREE, "the records on a follower")
        for change, path in (os.mkdir, "a/c"), (os.rmdir, "empty"), (os.unlink, "a/1.json"), (lambda path: os.chmod(path, 0), "a"):
            check_errno(errno.EROFS, "a change on a follower", change, follower / f"{RECORDS}/{path}")
        shutil.rmtree(leader / f"{RECORDS}/a/b")
        wait_for(lambda: not os.path.exists(follower / f"{RECORDS}/a/b"), "the removal on a follower")


def test_a_replica_follows_directories_and_closes_its_gates(tmp_path):
    url = f"file://{tmp_path}/bucket"
    with Store("--cloud", url) as store, store.mount("upload_interval=100ms") as mnt, Store(init=False) as cache:
        write(mnt / f"{RECORDS}/top.json", b"0")
        protofs("flush", mnt)
        os.mkdir(replica := tmp_path / "replica")
        protofs("mount", url, replica, "--follow", "--store", cache)
        try:
            assert records(replica) == {"top.json": b"0"}
            fill(mnt / RECORDS)
            protofs("flush", mnt)
            wait_for(lambda: contents(replica / RECORDS) == TREE, "the records on the replica")
            os.rename(mnt / f"{RECORDS}/a/b/1.json", mnt / f"{RECORDS}/empty/1.json")
            shutil.rmtree(mnt / f"{RECORDS}/a")
            protofs("flush", mnt)
            wait_for(lambda: not os.path.exists(replica / f"{RECORDS}/a"), "the removal on the replica")
            assert contents(replica / RECORDS) == {"top.json": b"0", "empty": None, "empty/1.json": b"2"}
        finally:
            protofs("umount", replica)


if PREVIOUS:
    def test_the_previous_release_follows_directories():
        with Cluster(3, program=PREVIOUS) as cluster:
            def restart(member, program):
                member.mount.umount()
                member.program = program
                member.start()
                cluster.wait_in_sync()

            first, second, last = cluster.members
            restart(first, PROTOFS)
            restart(second, PROTOFS)
            fill(cluster.elect(first) / RECORDS)
            run(["sync", first / RECORDS])
            wait_for(lambda: contents(last / RECORDS) == TREE, "the records on a follower")
