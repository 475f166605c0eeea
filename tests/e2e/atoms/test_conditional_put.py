"""`put --name`, and get() and put() in Python: a record is replaced whole, and only under its condition."""
import ctypes
import os
import pickle
import select
import struct
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress

import pytest
from cluster_lib import Cluster
from lib import CHECKOUT, MIB, PATIENCE, PROTOFS, Store, errors_text, protofs, random_bytes, read, refused, run, shell, wait_for, write

sys.path.insert(0, f"{CHECKOUT}/clients/python")
from protofs import Conflict, ProtofsError, get, put  # noqa: E402

CONFLICT = 8
NOBODY = 65534


def top(mnt):
    return f"{mnt}/atoms/by-name"


def put_named(where, name, text, *flags):
    return protofs("put", where, "--name", name, *flags, input=text).out.strip()


@pytest.fixture(params=["mounted", "unmounted"])
def where(request):
    with Store() as store, store.mount() if request.param == "mounted" else nullcontext(store) as target:
        yield target


@pytest.fixture
def mnt():
    with Store() as store, store.mount("flush_interval=600000") as mounted:
        yield mounted


@pytest.mark.short
def test_a_condition_decides_and_a_conflict_prints_the_present_pointer(where):
    def conflict(name, *flags, says):
        return refused("put", where, "--name", name, *flags, input="9", code=CONFLICT, says=[says]).out.strip()

    first = put_named(where, "a/b/c.json", "1", "--if-absent")
    assert conflict("a/b/c.json", "--if-absent", says="exists already") == first
    second = put_named(where, "atoms/by-name/a/b/c.json", "1", "--if-match", f" {first}\r")
    assert conflict("a/b/c.json", "--if-match", first, says="has changed") == second != first
    for missing in "a/none.json", "none/c.json":
        assert conflict(missing, "--if-match", second, says="no such record") == ""
    third = put_named(where, "a/b/c.json", "3\n")
    assert protofs("cat", where, "--all", "--names").out == f'{{"name": "a/b/c.json", "pointer": "{third}", "value": 3}}\n'
    assert len(protofs("cat", where, "--all", "--exact").out.splitlines()) == 3


def test_a_refused_put_changes_nothing(where):
    put_named(where, "d/a.json", "1")
    before = protofs("cat", where, "--all", "--exact").out
    for name, text, says in [("d/a.json", '{"a":', "invalid JSON"), ("d/a.json", "", "invalid JSON"), ("new/a.json", "[NaN]", "NaN"),
                             ("a.msgpack", "12", "MessagePack"), ("d", "1", "directory"), ("d/a.json/x", "1", "directory")]:
        refused("put", where, "--name", name, input=text, says=[says])
    for flags in (["--name=../a"], ["--name=.protofs-a"], ["--if-absent", "-"], ["--name=a", "--if-match="], ["--name=a", "--lines"],
                  ["--name=a", "x", "y"], ["--name=a.json", "--format=raw"], ["--name=a", "--if-absent", "--if-absent"]):
        refused("put", where, *flags, input="1", code=2)
    assert protofs("cat", where, "--all", "--exact").out == before


def test_a_record_can_be_empty_or_large(where, tmp_path):
    for data in b"", random_bytes(20 * MIB):
        write(tmp_path / "input", data)
        protofs("put", where, "--name=raw", tmp_path / "input")
        assert protofs("cat", where, "raw", text=False).out == data


def test_a_killed_put_changes_nothing(mnt):
    put_named(mnt, "a", "old")
    with subprocess.Popen([PROTOFS, "put", mnt, "--name=a"], stdin=subprocess.PIPE) as writer:
        writer.stdin.write(bytes(MIB))
        writer.stdin.flush()
        writer.kill()
    assert read(f"{top(mnt)}/a") == b"old"
    assert len(protofs("cat", mnt, "--all").out.splitlines()) == 1


def test_a_returned_pointer_survives_a_crash(mnt):
    for name, store in [("command", lambda name: put_named(mnt, name, "x")), ("put", lambda name: put(mnt, name, b"x")),
                        ("get", lambda name: (write(f"{top(mnt)}/{name}", b"x"), get(mnt, name)[1])[1])]:
        put(mnt, name, b"opens a segment")
        pointer = store(name)
        mnt.kill9()
        mnt.start()
        assert get(mnt, name) == (b"x", pointer)


def test_python_has_the_same_conditions(mnt):
    first = put(mnt, "a/b.json", '{"é": 1}', if_absent=True)
    assert get(mnt, "a/b.json") == ('{"é": 1}'.encode(), first)
    assert os.getxattr(f"{top(mnt)}/a/b.json", "user.protofs.format") == b"json"
    second = put(mnt, "a/b.json", b"2", if_match=first)
    for name, condition, present in [("a/b.json", {"if_absent": True}, second), ("a/b.json", {"if_match": first}, second),
                                     ("a/none", {"if_match": first}, None), ("none/b", {"if_match": first}, None)]:
        with pytest.raises(Conflict) as raised:
            put(mnt, name, b"9", **condition)
        assert pickle.loads(pickle.dumps(raised.value)).pointer == present
    for name, data, condition in [("a/b.json", b"{", {}), ("a/b.json", b"NaN", {}), ("../x", b"", {}), ("/x", b"", {}),
                                  ("a/b.json\0", b"{", {}),
                                  ("a/b.json", b"1", {"if_match": ""})]:
        with pytest.raises(ValueError):
            put(mnt, name, data, **condition)
    with pytest.raises(FileNotFoundError):
        get(mnt, "none")
    with open(f"{top(mnt)}/a/unfinished", "wb", buffering=0) as file:
        file.write(b"half")
        with pytest.raises(FileNotFoundError):
            get(mnt, "a/unfinished")
    assert errors_text(mnt) == ""
    with pytest.raises(ValueError):
        put(mnt, "x.msgpack", b"12")
    assert get(mnt, "a/b.json") == (b"2", second)
    assert os.listdir(top(mnt)) == ["a"]


def test_a_watcher_finds_the_new_version_at_its_event(mnt):
    modified, libc = 0x2, ctypes.CDLL(None)
    put(mnt, "d/a", b"old")
    with open(libc.inotify_init(), "rb", buffering=0) as events:
        assert libc.inotify_add_watch(events.fileno(), f"{top(mnt)}/d".encode(), modified) > 0
        assert read(f"{top(mnt)}/d/a") == b"old"
        put(mnt, "d/a", b"new")
        assert select.select([events], [], [], PATIENCE)[0]
        assert struct.pack("I", 16) + b"a\0" in events.read(4096)
        with open(f"{top(mnt)}/d/a", "wb", buffering=0) as writer:
            writer.write(b"newest")
            events.read(4096)
            assert read(f"{top(mnt)}/d/a") == b"new"
        assert select.select([events], [], [], PATIENCE)[0]
        assert struct.unpack_from("4xI8xs", events.read(4096)) == (modified, b"a")
        assert read(f"{top(mnt)}/d/a") == b"newest"


@pytest.mark.root("to act as another user")
def test_another_user_needs_the_permissions_of_a_rename():
    def as_nobody(name, ok=0):
        return run([PROTOFS, "put", mnt, "--name", name], input="theirs", ok=ok, user=NOBODY, group=NOBODY, extra_groups=[])

    with Store() as store, store.mount("allow_other", "private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        for name in "root", "closed/a":
            put_named(mnt, name, "ours")
            assert f"{name}: " in as_nobody(name, ok=1).err
            assert read(f"{top(mnt)}/{name}") == b"ours"
        for name in "own", "own", "new/a":
            pointer = as_nobody(name).out.strip()
            assert get(mnt, name) == (b"theirs", pointer) and os.stat(f"{top(mnt)}/{name}").st_uid == NOBODY


def add_one(where):
    while True:
        data, pointer = get(where, "n.json")
        try:
            return put(where, "n.json", str(int(data) + 1), if_match=pointer)
        except Conflict:
            continue


def test_concurrent_writers_lose_no_update(mnt):
    put(mnt, "n.json", "0")
    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(add_one, [mnt] * 120))) == 120
    assert get(mnt, "n.json")[0] == b"120"


def test_a_condition_costs_an_appender_no_line(mnt):
    def add_line():
        while True:
            data, pointer = get(mnt, "log")
            with suppress(Conflict):
                return put(mnt, "log", data + b"put\n", if_match=pointer)

    put(mnt, "log", b"")
    with ThreadPoolExecutor(3) as pool:
        loops = [pool.submit(shell, f"for i in $(seq 150); do echo append >> {top(mnt)}/log; done") for _ in range(2)]
        for _ in range(50):
            add_line()
        assert all(loop.result().code == 0 for loop in loops)
        assert Counter(get(mnt, "log")[0].split()) == {b"append": 300, b"put": 50}
    with open(f"{top(mnt)}/log", "ab", buffering=0) as appender:
        pointer = get(mnt, "log")[1]
        appender.write(b"pending")
        put(mnt, "log", b"emptied ", if_match=pointer)
    assert get(mnt, "log")[0] == b"emptied pending"


def test_three_members_count_through_a_failover():
    def count(member):
        """Returns how many additions have succeeded, and how many are in doubt."""
        for done in range(100):
            try:
                add_one(member)
            except (ProtofsError, FileNotFoundError):
                if member is not leader:
                    raise
                return done, 1
        return 100, 0

    with Cluster(3, "writers=any", patient=True) as cluster, ThreadPoolExecutor(3) as pool:
        leader, followers = cluster.leader(), cluster.followers()
        cluster.wait_failover_ready()
        put(followers[0], "n.json", "0", if_absent=True)
        counts = pool.map(count, [leader, *followers])
        wait_for(lambda: int(get(followers[0], "n.json")[0]) >= 30, "the first additions")
        leader.kill9()
        done, in_doubt = map(sum, zip(*counts))
        assert done >= 200 and done <= int(get(followers[1], "n.json")[0]) <= done + in_doubt
