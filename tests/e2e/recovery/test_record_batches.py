"""The commands that handle many records in one call keep their modes and owners, and tell watchers."""
import contextlib
import ctypes
import fcntl
import json
import os
import stat
import struct
import tarfile
from datetime import datetime, timezone

import pytest

from lib import PROTOFS, STRACE, Store, protofs, read, run, shell, write
from revert_lib import NOBODY, Tester

RECORDS = "atoms/by-name"
MODES = {"private.json": 0o600, "group.json": 0o640, "public.json": 0o644, "all.json": 0o777, "deep/er/read-only.json": 0o444}
EVENTS_MAX = 100  # of admin/records/events.h


@pytest.fixture
def mnt(tmp_path):
    with Store("--undo=no", "--cloud", f"file://{tmp_path}/bucket", "--upload-interval=1h") as store, store.mount() as mnt:
        yield mnt


def fill(directory):
    os.makedirs(f"{directory}/deep/er")
    for number, (name, mode) in enumerate(MODES.items()):
        write(path := f"{directory}/{name}", b"%d" % number)
        if os.geteuid() == 0:
            os.chown(path, 100 + number, 200 + number)
        os.chmod(path, mode)
        os.utime(path, ns=(0, 10**18 + number))


def describe(directory):
    stats = {name: os.stat(f"{directory}/{name}") for name in MODES}
    return {name: (read(f"{directory}/{name}"), oct(st.st_mode), st.st_uid, st.st_gid, st.st_mtime_ns) for name, st in stats.items()}


def pointers(directory):
    return {name: os.getxattr(f"{directory}/{name}", "user.protofs.pointer") for name in os.listdir(directory)}


def put_lines(mnt, keys, value=1, into="d"):
    protofs("put", mnt, "--lines", "--key", "id", *(["--into", into] if into else []),
            input="".join(json.dumps({"id": key, "value": value}) + "\n" for key in keys))


def changes(*args):
    return json.loads(protofs("revert", "--json", *args).out)["changes"]


# ---- revert, history and export ------------------------------------------------------------------


@pytest.mark.short
@pytest.mark.parametrize("mistake", ["rm -r d", "chmod 666 d/*.json d/deep/er/*"])
@pytest.mark.parametrize("source", ["snapshot", "each from a snapshot", "bucket"])
def test_records_return_with_their_attributes(mnt, source, mistake):
    fill(top := mnt / f"{RECORDS}/d")
    before = describe(top)
    protofs(*(["flush", mnt] if source == "bucket" else ["snapshot", "create", mnt, "s"]))
    state = f"--at={datetime.now(timezone.utc).isoformat()}" if source == "bucket" else "--snapshot=s"
    shell(mistake, cwd=mnt / RECORDS)
    paths = [f"{top}/{name}" for name in MODES] if source.startswith("each") else [top]
    assert len(changes(*paths, state, "--discard")) >= len(MODES)
    assert describe(top) == before and changes(*paths, state) == []
    mnt.remount()
    assert describe(top) == before


@pytest.mark.parametrize("length", [1, 240])
def test_many_records_return_in_few_calls(mnt, length):
    put_lines(mnt, [f"{number:0{length}}" for number in range(1000)])
    before = pointers(top := mnt / f"{RECORDS}/d")
    protofs("snapshot", "create", mnt, "s")
    shell(f"rm -r {top}")
    calls = run([*STRACE, "-e", "trace=%file,ioctl", PROTOFS, "revert", top, "--local"]).err.splitlines()
    assert pointers(top) == before and len(calls) < 600


def test_touch_gives_records_the_present_time(mnt):
    fill(top := mnt / f"{RECORDS}/d")
    protofs("snapshot", "create", mnt, "s")
    shell(f"rm -r {top}")
    protofs("revert", top, "--touch")
    assert min(mtime for *_, mtime in describe(top).values()) > 15 * 10**17


def test_records_return_one_by_one_if_the_daemon_refuses_a_batch(mnt):
    fill(top := mnt / f"{RECORDS}/d")
    before = describe(top)
    protofs("snapshot", "create", mnt, "s")
    shell(f"rm -r {top}")
    calls = run([*STRACE, "-P", os.path.realpath(mnt / RECORDS), "-e", "trace=ioctl", "-e", "inject=ioctl:error=EACCES",
                 PROTOFS, "revert", top, "--local"]).err
    assert describe(top) == before and calls.count("INJECTED") == 1


def test_half_a_new_record_is_neither_exported_nor_brought_back(mnt, tmp_path):
    put_lines(mnt, ["whole"])
    with open((top := mnt / f"{RECORDS}/d") + "/half.json", "wb", buffering=0) as draft:
        draft.write(b"{")
        protofs("snapshot", "create", mnt, "s")
        protofs("flush", mnt)
        flushed = f"--at={datetime.now(timezone.utc).isoformat()}"
        protofs("export", f"file://{tmp_path}/bucket", "--to", tmp_path / "out")
        assert os.listdir(tmp_path / "out/.protofs/atoms/in/d") == ["whole.json"]
        protofs("export", f"file://{tmp_path}/bucket", f"{RECORDS}/d/half.json", "--to", tmp_path / "named", ok=1)
        draft.write(b"}")
    for state in "--snapshot=s", flushed:
        shell(f"rm -r {top}")
        protofs("revert", top, state, "--discard")
        assert os.listdir(top) == ["whole.json"]


def test_history_notices_a_mode(mnt):
    write(path := mnt / f"{RECORDS}/a.json", b"1")
    os.chmod(path, 0o600)
    protofs("snapshot", "create", mnt, "s")
    unchanged = protofs("history", path, "--local").out.splitlines()
    os.chmod(path, 0o644)
    assert len(protofs("history", path, "--local").out.splitlines()) == len(unchanged) + 1
    assert "a.json" in protofs("history", mnt / RECORDS, "--local").out
    protofs("revert", path, "--yes", "--local")
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o600


def test_an_export_keeps_modes(mnt, tmp_path):
    fill(mnt / f"{RECORDS}/d")
    before = describe(mnt / f"{RECORDS}/d")
    mnt.umount()
    protofs("export", mnt.store, "--to", tmp_path / "out")
    assert describe(tmp_path / "out/.protofs/atoms/in/d") == before
    with Store() as other, other.mount() as new:
        protofs("export", mnt.store, "--to", new, "--overwrite")
        assert describe(new / f"{RECORDS}/d") == before
    protofs("export", mnt.store, "--tar", tmp_path / "out.tar")
    with tarfile.open(tmp_path / "out.tar") as archive:
        assert {name: archive.getmember(f".protofs/atoms/in/d/{name}").mode for name in MODES} == MODES


# ---- Other users ---------------------------------------------------------------------------------


@pytest.mark.root("to act as another user")
@pytest.mark.parametrize("user", [Tester.guest, Tester.ordinary], ids=["guest", "owner"])
def test_a_user_reverts_their_own_records(user):
    with user("--undo=no") as tester:
        mnt = tester.mnt
        tester.shell(f"cd {RECORDS}; mkdir d; echo 1 >d/a.json; echo 2 >d/b.json; echo 3 >c.json; chmod 600 d/a.json c.json")
        before = pointers(top := mnt / f"{RECORDS}/d")
        protofs("snapshot", "create", mnt, "s")
        tester.shell(f"cd {RECORDS}; rm d/a.json c.json; chmod 400 d/b.json; echo 4 >d/new.json")
        tester.protofs("revert", top, f"{RECORDS}/c.json", "--snapshot=s", "--discard")
        assert pointers(top) == before
        stats = [os.stat(mnt / f"{RECORDS}/{name}") for name in ("d/a.json", "d/b.json", "c.json")]
        assert [(stat.S_IMODE(st.st_mode), st.st_uid) for st in stats] == [(0o600, NOBODY), (0o644, NOBODY), (0o600, NOBODY)]


def batch(directory, command, name, payload=b"", pointer=bytes(24), state=0, uid=NOBODY):
    """Makes a call of fs/atoms/batch.h with one item as the user UID. Returns the call as the daemon leaves it."""
    data = name.encode() + b"\0" + payload
    call = bytearray(struct.pack("<II24s8xHHHxB", 1, len(data), pointer, 0, len(name) + 1, len(payload), state))
    call = call.ljust(8 + 64 * 40, b"\0") + data.ljust(13600, b"\0")
    descriptor = os.open(directory, os.O_RDONLY)
    os.seteuid(uid)
    try:
        fcntl.ioctl(descriptor, 3 << 30 | len(call) << 16 | 0xb700 | command, call)
    finally:
        os.seteuid(0)
        os.close(descriptor)
    return bytes(call)


@pytest.mark.root("to act as another user")
@pytest.mark.parametrize("user", [Tester.guest, Tester.ordinary], ids=["guest", "owner"])
def test_a_private_record_is_not_printed(user):
    with user("--undo=no") as tester:
        mnt = tester.mnt
        os.mkdir(top := mnt / f"{RECORDS}/d")
        for name, uid, gid, mode in [("secret", 0, 0, 0o600), ("excluded", 0, NOBODY, 0o604), ("unreadable", NOBODY, 0, 0o044),
                                     ("own", NOBODY, 0, 0o600), ("group", 0, NOBODY, 0o640), ("public", 0, 0, 0o644)]:
            write(path := f"{top}/{name}.json", b'"is %s"' % name.encode())
            os.chown(path, uid, gid)
            os.chmod(path, mode)
        protofs("snapshot", "create", mnt, "s")
        os.chmod(mnt / RECORDS, 0o755)
        for where in mnt.path, mnt / ".protofs/snap/s":
            result = tester.protofs("cat", where, "--all", "d", "--exact", ok=1)
            everything = protofs("cat", where, "--all", "d", "--exact").out.splitlines()
            allowed = [line for line in everything if json.loads(line)["name"] in ("d", "d/own.json", "d/group.json", "d/public.json")]
            assert sorted(result.out.splitlines()) == sorted(allowed) and len(allowed) == 4
            assert all(f"'d/{name}.json': its mode" in result.err for name in ("secret", "excluded", "unreadable"))
            directory = f"{where}/.protofs/{RECORDS}/d"
            assert b"is public" in batch(directory, 0x75, "public.json") and b"is secret" not in batch(directory, 0x75, "secret.json")


@pytest.mark.root("to act as another user")
def test_only_root_gives_a_record_away():
    with Tester.ordinary("--undo=no") as tester:
        write((top := tester.mnt / RECORDS) + "/a.json", b"1")
        pointer = batch(top, 0x75, "a.json")[8:32]

        def link(uid, gid):
            batch(top, 0x74, "b.json", struct.pack("<32xIII4x", 0o640, uid, gid), pointer, state=2)
        for ids in (0, 0), (NOBODY, 1):
            with pytest.raises(PermissionError):
                link(*ids)
        link(NOBODY, os.getegid())
        assert stat.S_IMODE(os.stat(f"{top}/b.json").st_mode) == 0o640


# ---- Watchers ------------------------------------------------------------------------------------


@contextlib.contextmanager
def watching(*directories):
    """Yields a function that returns the paths that were modified since its last call."""
    modify, libc = 0x2, ctypes.CDLL(None)

    def modified():
        found = set()
        while data := events.read(1 << 20):
            while data:
                watch, length = struct.unpack_from("i8xI", data)
                found.add(os.path.join(watches[watch], data[16:16 + length].rstrip(b"\0").decode()).rstrip("/"))
                data = data[16 + length:]
        return found
    with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as events:
        watches = {libc.inotify_add_watch(events.fileno(), os.fsencode(path), modify): str(path) for path in directories}
        yield modified


@pytest.mark.short
@pytest.mark.parametrize("count", [1, EVENTS_MAX, EVENTS_MAX + 1])
@pytest.mark.parametrize("into", ["d", ""])
def test_a_watcher_gets_an_event(mnt, count, into):
    os.makedirs(top := (mnt / f"{RECORDS}/{into}").rstrip("/"), exist_ok=True)
    keys = [f"r{number}" for number in range(count)]
    expected = {f"{top}/{key}.json" for key in keys} if count <= EVENTS_MAX else {top}
    with watching(top) as modified:
        put_lines(mnt, keys, into=into)
        assert modified() == expected
        time_ns = os.stat(f"{top}/r0.json").st_mtime_ns
        put_lines(mnt, keys, into=into)
        assert modified() == set()
        protofs("snapshot", "create", mnt, "s")
        put_lines(mnt, keys, 2, into)
        assert modified() == expected
        protofs("revert", top, "--snapshot=s")
        assert modified() == expected and os.stat(f"{top}/r0.json").st_mtime_ns > time_ns


def test_each_directory_of_a_large_import_gets_an_event(mnt):
    directories = [mnt / f"{RECORDS}/{name}" for name in ("a", "a/b", "c", "idle")]
    for directory in directories:
        os.mkdir(directory)
    lines = [json.dumps({"name": f"{('a', 'a/b', 'c')[number % 3]}/{number}.json", "value": number}) for number in range(600)]
    with watching(*directories) as modified:
        protofs("put", mnt, "--lines", "--names", input="\n".join(lines))
        assert modified() == set(directories[:3])


def test_the_event_follows_the_change_also_before_a_bad_line(mnt):
    put_lines(mnt, ["a"])
    assert b'"value": 1' in read(path := mnt / f"{RECORDS}/d/a.json")
    with watching(mnt / f"{RECORDS}/d") as modified:
        result = run([*STRACE, "-e", "trace=ioctl,utimensat", PROTOFS, "put", mnt, "--lines", "--key", "id", "--into", "d"],
                     input='{"id": "a", "value": 2}\nbad\n', ok=1)
        assert modified() == {path} and b'"value": 2' in read(path)
        assert result.err.rindex("0x74") < result.err.index("utimensat(")
