"""The table of operations (fs/call/), and the way of a call to a daemon."""
import contextlib
import errno
import fcntl
import json
import os
import re
import shutil
import struct
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_lib import Cluster
from lib import (CHECKOUT, MIB, OWN_PID_NAMESPACE, PROTOFS, Store, check_errno, open_files, protofs, publish, put, read_text,
                 refused, run, wait_for, write)

NO_SEGMENT = "0f8fad5b-d9cb-469f-a165-70867728950e"
NOBODY = {"user": 65534, "group": 65534, "extra_groups": []}


class Scene:
    """Runs commands on WHERE."""

    def __init__(self, store, where, pointer):
        self.store, self.where, self.pointer = store, where, pointer

    def run(self, *args, **kwargs):
        return protofs(*(self.where if arg is ... else arg for arg in args), **kwargs)

    def json(self, *args):
        return json.loads(self.run(*args, "--json").out)

    def error(self, *args):
        done = self.run(*args, ok=(1, 2))
        return done.code, done.err.replace(str(self.where), "WHERE")

    def snapshots(self):
        return [(entry["name"], entry["exclusive_bytes"]) for entry in self.json("snapshot", "list", ...)]

    def backup(self):
        """Whether the backup has a bookmark, and what the command warns of."""
        warnings = self.run("backup", ..., f"{self.store.base}/backup", "-q").err
        return int(json.loads(read_text(f"{self.store.base}/backup/roots/current"))["bookmark"]) != 0, warnings


# For each row of the table, in the order of the test: what a command shows of it. `...` stands for the store or mount.
ROWS = {
    "segments": lambda s: [(one["state"], one["length"]) for one in s.json("ls", "segments", ...) if one["segment"] == s.pointer.segment],
    "atoms": lambda s: ([one["size"] for one in s.json("ls", "atoms", ..., s.pointer.segment)], s.error("ls", "atoms", ..., NO_SEGMENT)),
    "root-range": lambda s: s.json("root", "show", ...)["seq"],
    "roots": lambda s: ([root["seq"] for root in s.json("root", "log", ..., "--count=2")], s.error("root", "show", ..., "4")),
    "lost": lambda s: s.run("status", ..., "-v").out.splitlines()[-1],
    "snapshot-create": lambda s: (s.json("snapshot", "create", ..., "three"), s.error("snapshot", "create", ..., "three")),
    "snapshot-list": Scene.snapshots,
    "snapshot-diff": lambda s: (s.json("snapshot", "diff", ..., "one"), s.json("snapshot", "diff", ..., "two", "one")),
    "snapshot-freed": lambda s: s.json("snapshot", "delete", ..., "--dry-run", "one", "three"),
    "snapshot-delete": lambda s: (s.json("snapshot", "delete", ..., "one"), s.error("snapshot", "delete", ..., "one"), s.snapshots()),
    "config-set": lambda s: (s.run("config", "set", ..., "snapshot_keep=3d").code,
                             s.error("config", "set", ..., "undo=maybe")),
    "config-get": lambda s: s.run("config", "get", ..., "snapshot_keep").out,
    "features": lambda s: s.run("snapshot", "create", ..., "four").err,
    "prune": lambda s: [s.json("prune", ..., "--keep-roots", "1", *yes) for yes in ([], ["--yes"], [])],
    "gc": lambda s: {key: value for key, value in s.json("gc", ..., "--atoms", "--force").items() if key in ("roots", "reachable_atoms")},
    "scrub-step": lambda s: s.json("scrub", ...)["problems"],
    "scrub-bucket": lambda s: s.run("scrub", ..., "--cloud", "-q").code,
    "scrub-record": lambda s: s.json("status", ...)["scrub_verified_bytes"] > 0,
    "bookmark-add": Scene.backup,
    "bookmark-find": Scene.backup,
    "identity": Scene.backup,
    "hash": lambda s: s.json("backup", ..., f"{s.store.base}/backup")["copied"] < MIB // 16,  # a mount may add metadata
    "newest-root": lambda s: json.loads(read_text(f"{s.store.base}/backup/roots/current"))["seq"],
    "changes": lambda s: (s.error("cat", ..., "--all", "--after=now"), s.run("config", "set", ..., "changes_keep=1d").code,
                          list(json.loads(s.run("cat", ..., "--all", "--after=now").out))),
}


def results(way):
    with Store("--undo=no") as store:
        os.mkdir(f"{store.base}/bucket")
        with store.mount(f"cloud=file://{store.base}/bucket") as mnt:
            write(mnt / "big", b"x" * MIB)
            os.mkdir(mnt / "snap/one")
            os.rename(mnt / "big", mnt / "small")
            write(mnt / "small", b"small")
            os.mkdir(mnt / "snap/two")
            for data in b"first", b"second", b"third":
                publish(mnt, pointer := put(mnt, data))
        with contextlib.nullcontext(store) if way == "unmounted" else store.mount() as where:
            scene = Scene(store, where, pointer)
            return {name: step(scene) for name, step in ROWS.items()}


def test_every_row_answers_alike_mounted_and_unmounted():
    only_mounted = ["journal", "caller", "control"]  # log and undo take paths in a mount, and only that has .ctl/
    assert sorted([*ROWS, *only_mounted]) == sorted(re.findall(r'\[CALL_\w+\] = \{"([^"]+)"', read_text(f"{CHECKOUT}/fs/call/table.c")))
    unmounted, mounted = map(results, ("unmounted", "mounted"))
    assert mounted == unmounted
    assert mounted["snapshot-list"] == [("one", MIB), ("two", 0), ("three", 0)]
    assert [pruned["dropped"] for pruned in mounted["prune"]] == [2, 2, 0]
    assert mounted["scrub-record"] and mounted["hash"] and mounted["bookmark-find"][0]


def test_a_dry_run_measures_any_set_of_snapshots():
    with Store() as store:
        with store.mount() as mnt:
            for number in range(140):
                write(mnt / "file", b"%03d" % number)
                os.mkdir(mnt / f"snap/s{number}")
            chosen = ["--dry-run", "--json", *(f"s{number}" for number in range(0, 140, 2))]
            on_mount = protofs("snapshot", "delete", mnt, *chosen).out
        assert protofs("snapshot", "delete", store, *chosen).out == on_mount


@pytest.mark.short
def test_the_kernel_forgets_a_deleted_snapshot():
    with Store() as store, store.mount() as mnt:
        for content in b"first", b"second":
            write(mnt / "file", content)
            assert not os.path.exists(mnt / "snap/s")
            protofs("snapshot", "create", mnt, "s")
            assert read_text(mnt / "snap/s/file") == content.decode()
            protofs("snapshot", "delete", mnt, "s")
        assert not os.path.exists(mnt / "snap/s")


def check_only_reads(where, says, forwards=False):
    assert "kept" in protofs("snapshot", "list", where).out
    protofs("snapshot", "delete", where, "--dry-run", "kept")
    protofs("config", "get", where)
    assert json.loads(protofs("ls", where, "--json").out)
    assert protofs("root", "log", where).out == ""
    protofs("scrub", where)
    for change in ["snapshot", "create", where], ["snapshot", "delete", where, "kept"]:
        refused(*change, says=[says])
    for change in ["gc", where], ["config", "set", where, "undo=yes"]:
        if forwards:
            protofs(*change)
        else:
            refused(*change, says=[says])


@pytest.mark.short
def test_a_read_only_mount_and_a_replica_only_answer():
    with Store() as store:
        os.mkdir(bucket := f"{store.base}/bucket")
        with store.mount(f"cloud=file://{bucket}") as mnt:
            write(mnt / "file", b"x")
            os.mkdir(mnt / "snap/kept")
            protofs("flush", mnt)
        with store.mount("ro") as mnt:
            check_only_reads(mnt, "read-only")
        with Store(base=store.base, init=False) as clone:
            protofs("clone", f"file://{bucket}", clone)
            with clone.mount("follow") as replica:
                check_only_reads(replica, "read-only")


def test_a_follower_answers_or_forwards():
    with Cluster() as cluster:
        follower = cluster.followers()[0]
        protofs("snapshot", "create", cluster.leader(), "kept")
        wait_for(lambda: os.listdir(follower / "snap"), "the snapshot on the follower")
        check_only_reads(follower, "is the leader", forwards=True)


@pytest.mark.root("for a PID namespace, and to become another user")
def test_other_namespaces_and_users():
    with Store() as store, store.mount("allow_other", wrapper=OWN_PID_NAMESPACE) as mnt:
        protofs("snapshot", "create", mnt, "kept")
        refused("config", "set", mnt, "cloud_keep=nonsense", code=(1, 2), says=["cloud_keep"])
        os.chmod(store.base, 0o755)
        program = shutil.copy(PROTOFS, store.base)
        for command in ["snapshot", "delete", mnt, "kept"], ["snapshot", "list", mnt], ["gc", mnt], ["config", "get", mnt]:
            assert "Permission denied" in run([program, *command], ok=1, user=65534, group=65534, extra_groups=[]).err
        for options in [], ["--cloud"]:  # what the user may not read is not damaged
            done = run([program, "scrub", mnt, *options], ok=1, user=65534, group=65534, extra_groups=[])
            assert not done.out
            assert re.fullmatch("protofs: cannot scrub .*: Permission denied: run the command as .*\n", done.err)


@pytest.mark.root("to become another user")
def test_another_user_may_ask_what_the_views_show():
    with Store() as store, store.mount("allow_other", "private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        program = shutil.copy(PROTOFS, store.base)
        publish(mnt, pointer := put(mnt, b"shared"))
        write(mnt / "private", b"secret", sync=True)
        closed = next(name for name in os.listdir(mnt / "wal") if len(name) == 36 and not os.stat(mnt / f"wal/{name}").st_mode & 0o77)
        by_view = {"wal": [["ls", "segments", mnt]], "atoms": [["ls", "atoms", mnt, pointer.segment], ["cat", mnt, pointer]],
                   "roots": [["root", "show", mnt], ["root", "log", mnt], ["prune", mnt, "--keep-roots=1"]]}
        assert "Permission denied" in run([program, "ls", "atoms", mnt, closed], ok=1, **NOBODY).err
        assert "Permission denied" in run([program, "status", mnt], ok=1, **NOBODY).err
        for view, commands in by_view.items():
            for command in commands:
                assert run([program, *command], **NOBODY).out == protofs(*command).out != ""
            os.chmod(mnt / view, 0o700)
            for command in commands:
                assert "Permission denied" in run([program, *command], ok=1, **NOBODY).err


def test_listings_take_many_pages():
    count = 1100
    with Store() as store:
        with store.mount() as mnt:
            pointers = protofs("put", mnt, "--lines", input="".join(f"{number}\n" for number in range(count))).out.split()
            for number, pointer in enumerate(pointers):
                os.symlink(f"../atoms/{pointer}", mnt / "roots/next")
                os.rename(mnt / "roots/next", mnt / "roots/current")
                if number < 300:
                    write(mnt / f"space/{uuid.uuid4()}", b"x")
            commands = ["ls", "atoms", ..., pointers[0].split("/")[0]], ["ls", "roots", ...], ["root", "log", ..., "--count=1000"]
            atoms, roots, newest = on_mount = [Scene(store, mnt, None).json(*command) for command in commands]
            assert len(atoms) == count and [root["seq"] for root in roots] == [*range(1, count + 1)] and newest == roots[:-1001:-1]
            assert len({one["segment"] for one in json.loads(protofs("ls", mnt, "--json").out) if one["length"] == 1}) == 300
            assert json.loads(protofs("prune", mnt, "--keep-roots=700", "--json").out)["dropped"] == count - 700
        assert [Scene(store, store, None).json(*command) for command in commands] == on_mount


def test_the_daemon_is_killed_during_a_call():
    with Store() as store:
        os.mkdir(bucket := f"{store.base}/bucket")
        with store.mount(f"cloud=file://{bucket}") as mnt, ThreadPoolExecutor() as pool:
            protofs("flush", mnt)
            os.rename(bucket, f"{bucket}.away")
            write(bucket, b"")  # so that the change waits for its upload
            call = pool.submit(protofs, "config", "set", mnt, "quota=1G", ok=1)
            try:
                wait_for(lambda: "1G" in protofs("config", "get", mnt, "quota").out, "the change")
            finally:
                mnt.kill9()
            assert "its daemon has ended, and the outcome is unknown" in call.result().err


FRAME = struct.Struct("=IIq32s24x512s1024s8192s")  # struct call_frame
FEED, RUN, POLL = range(3)


def send(fd, verb, name=b"", params=b"", text=b""):
    frame = bytearray(FRAME.pack(verb, 0, 0, name, b"", params, text))
    fcntl.ioctl(fd, 0xc000b77d | FRAME.size << 16, frame)
    return FRAME.unpack(frame)


@pytest.mark.short
def test_the_daemon_refuses_bad_calls():
    with Store() as store, store.mount() as mnt:
        for mode, name, params, text, error in (
                ("rb", b"snapshot-create", b"", b"s", errno.EBADF),  # the kernel has not checked that the mount is writable
                ("r+b", b"snapshot-create", b"", b"a/b", errno.EINVAL),
                ("r+b", b"snapshot-create", bytes(8) + b"a newer argument", b"s", errno.ENOSYS),
                ("r+b", b"x" * 32, b"", b"", errno.ENOSYS)):
            with open(mnt / ".ctl/call", mode, 0) as file:
                send(file, FEED, text=text)
                with pytest.raises(OSError):
                    send(file, RUN, name, params)
                assert send(file, POLL)[2] == -error
                check_errno(errno.EINVAL, "a second call", send, file, RUN, b"features")
        assert os.listdir(mnt / "snap") == []


@pytest.mark.short
def test_a_long_difference_waits_on_the_disk_and_not_in_memory():
    with Store() as store, store.mount() as mnt:
        os.makedirs(mnt / (deep := "/".join(["d" * 250] * 14)))
        protofs("snapshot", "create", mnt, "before")
        names = [f"{deep}/{number:03}" for number in range(700)]
        for name in names:
            write(mnt / name, b"")
        assert protofs("snapshot", "diff", mnt, "before").out.splitlines() == [f"+ {name}" for name in names]
        with open(mnt / ".ctl/call", "rb", 0) as listing, open(mnt / ".ctl/call", "rb", 0) as difference:
            send(listing, RUN, b"snapshot-list")
            send(difference, RUN, b"snapshot-diff", struct.pack("=Q", int(listing.read().split()[0])))
            assert any(name.startswith(store / "#") for name in open_files(mnt.pid)), "the daemon has no unnamed file"


QUERY = struct.Struct("=32sq512s1024sQ14336s")  # struct call_query


def ask(path, name, params=b""):
    """The errno of a query on PATH, or 0."""
    query, fd = bytearray(QUERY.pack(name, 0, b"", params, 0, b"")), os.open(path, os.O_RDONLY)
    try:
        fcntl.ioctl(fd, 0xc000b77e | QUERY.size << 16, query)
    finally:
        os.close(fd)
    return -QUERY.unpack(query)[1]


@pytest.mark.short
def test_a_query_needs_the_view_of_its_row():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"x", sync=True)
        segment = put(mnt, b"atom").segment
        other = next(name for name in os.listdir(mnt / "wal") if len(name) == len(segment) and name != segment)
        params = uuid.UUID(segment).bytes
        places = {b"identity": mnt, b"segments": mnt / "wal", b"root-range": mnt / "roots", b"atoms": mnt / f"atoms/{segment}",
                  b"hash": mnt / f"wal/{segment}", b"lost": None}
        for name, right in places.items():
            for path in {*places.values(), mnt / "file", mnt / f"atoms/{other}", mnt / f"wal/{other}"} - {None}:
                assert ask(path, name, params if name in (b"atoms", b"hash") else b"") == (0 if path == right else errno.EBADF)
        assert ask(mnt, b"x" * 32) == ask(mnt, b"identity", bytes(1000) + b"a newer argument") == errno.ENOSYS
