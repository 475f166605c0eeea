"""The change feed of records: changes_keep, and `cat --all` with --follow and --after."""
import contextlib
import ctypes
import io
import json
import os
import re
import select
import shutil
import signal
import subprocess
import sys
import time

import pytest
from cluster_lib import Cluster
from lib import (CHECKOUT, MIB, PATIENCE, PROTOFS, Store, at_best, die_with_parent, let_time_pass, need, protofs, read, read_text,
                 refused, run, shell, wait_for, write)

sys.path.insert(0, f"{CHECKOUT}/clients/python")
from protofs import CursorError, ProtofsError, changes  # noqa: E402

REFUSED = 6
FEED = "--changes-keep=7d"


def path(mnt, name=""):
    return f"{mnt}/atoms/by-name/{name}"


def save(mnt, name, value):
    write(path(mnt, name), f"{json.dumps(value)}\n".encode())


def brief(line):
    contents = f"={line['value']}" if "value" in line else ""
    return line["name"] + "/" * line.get("directory", False) + ("-" if line.get("deleted") else contents)


def after(where, cursor):
    """The changes in brief, and the next cursor."""
    lines = [json.loads(line) for line in protofs("cat", where, "--all", "--exact", "--after", cursor).out.splitlines()]
    return [brief(line) for line in lines if "name" in line], lines[-1]["cursor"]


def now(where):
    return after(where, "now")[1]


def check_refused(where, cursor, says):
    assert refused("cat", where, "--all", "--after", cursor, code=REFUSED, says=[says]).out == ""


class Follower(subprocess.Popen):
    def __init__(self, where, *flags):
        super().__init__([PROTOFS, "cat", str(where), "--all", "--exact", "--follow", *flags], bufsize=0, stdout=subprocess.PIPE,
                         stderr=subprocess.PIPE, preexec_fn=die_with_parent)

    def __exit__(self, *error):
        self.kill()
        super().__exit__(*error)

    def line(self):
        assert select.select([self.stdout], [], [], PATIENCE)[0], "no line has come"
        text = self.stdout.readline()
        assert text, self.stderr.read()
        return json.loads(text)

    def take(self, count):
        return [brief(self.line()) for _ in range(count)]


@pytest.fixture
def mnt():
    with Store(FEED) as store, store.mount() as mount:
        yield mount


@pytest.mark.short
def test_it_lists_the_records_and_then_each_change_in_order(mnt):
    save(mnt, "old.json", 0)
    with Follower(mnt) as follower:
        first = follower.line()
        assert brief(first) == "old.json=0" and "cursor" not in first
        assert list(follower.line()) == ["cursor"]
        save(mnt, "x.json", 1)
        save(mnt, "x.json", 2)
        save(mnt, "y.json", 3)
        os.rename(path(mnt, "y.json"), path(mnt, "x.json"))
        assert ctypes.CDLL(None).renameat2(-100, path(mnt, "x.json").encode(), -100, path(mnt, "old.json").encode(), 2) == 0
        os.unlink(path(mnt, "old.json"))
        assert follower.take(5) == ["x.json=1", "x.json=2", "y.json=3", "y.json-", "x.json=3"]
        assert sorted(follower.take(2)) == ["old.json=3", "x.json=0"]
        assert follower.take(1) == ["old.json-"]


def test_directories_are_changes_too(mnt):
    cursor = now(mnt)
    os.makedirs(path(mnt, "a/b"))
    save(mnt, "a/b/c.json", 1)
    os.rename(path(mnt, "a/b/c.json"), path(mnt, "c.json"))
    os.rmdir(path(mnt, "a/b"))
    found, last = after(mnt, cursor)
    assert found == ["a/", "a/b/", "a/b/c.json=1", "a/b/c.json-", "c.json=1", "a/b/-"]
    plain = [json.loads(line) for line in protofs("cat", mnt, "--all", "--after", cursor).out.splitlines()]
    assert [line.get("name") for line in plain] == ["a/b/c.json", "a/b/c.json", "c.json", None] and plain[-1] == {"cursor": last}


def test_a_revert_shows_only_the_restored_records(mnt):
    os.mkdir(path(mnt, "d"))
    for name in "a.json", "d/b.json":
        save(mnt, name, 1)
    protofs("snapshot", "create", mnt, "one")
    save(mnt, "a.json", 2)
    os.unlink(path(mnt, "d/b.json"))
    cursor = now(mnt)
    protofs("revert", path(mnt, "a.json"), path(mnt, "d/b.json"), "--snapshot", "one")
    assert after(mnt, cursor)[0] == ["a.json=1", "d/b.json=1"]


def test_it_waits_for_a_copy_that_brings_the_record_first(mnt):
    with Store() as other, other.mount() as source:
        save(source, "a.json", 1)
        run(["cp", "-r", f"{source}/.protofs/data", copy := f"{mnt.store.base}/copy"])
    with Follower(mnt) as follower:
        cursor = follower.line()["cursor"]
        run(["cp", "-r", f"{copy}/records", f"{mnt}/.protofs/data"])
        assert after(mnt, cursor)[0] == []
        run(["cp", "-r", *(f"{copy}/{name}" for name in os.listdir(copy) if name != "records"), f"{mnt}/.protofs/data"])
        assert follower.take(1) == ["a.json=1"]


def test_a_cursor_outlasts_kills_compactions_and_backups():
    with Store(FEED) as store:
        with store.mount() as mnt:
            cursor = now(mnt)
            protofs("put", mnt, "--lines", "--key", "id", input="".join(f'{{"id":{n},"pad":"{"x" * 700}"}}\n' for n in range(3000)))
            write(path(mnt, "large"), b"x" * 3 * MIB)
            protofs("snapshot", "create", mnt, "one")
            protofs("gc", mnt)
            save(mnt, "unsynced.json", 1)
            expected, last = after(mnt, cursor)
            assert [text.partition(".")[0] for text in expected] == [*map(str, range(3000)), "large", "unsynced"]
            with Follower(mnt, "--after=now") as follower:
                follower.line()
                mnt.kill9()
                assert follower.wait(PATIENCE) == 1 and b"last cursor" in follower.stderr.read()
        with store.mount() as mnt:
            assert after(mnt, cursor) == (expected, last)
        protofs("snapshot", "rollback", store, "one")  # only of the files
        protofs("put", store, "--lines", "--key", "id", input='{"id":"offline"}\n')
        assert [text.partition("=")[0] for text in after(store, last)[0]] == ["offline.json"]
        store.fsck()
        protofs("backup", store, f"{store.base}/backup")
        protofs("restore", f"{store.base}/backup", f"{store.base}/restored")
        assert after(f"{store.base}/restored", cursor) == after(store, cursor)


@pytest.mark.short
def test_a_rollback_refuses_just_the_cursors_that_it_undoes():
    with Store(FEED) as store:
        with store.mount() as mnt:
            early = now(mnt)
            save(mnt, "a.json", 1)
            protofs("snapshot", "create", mnt, "before")
            save(mnt, "b.json", 2)
            late = now(mnt)
        protofs("snapshot", "rollback", store, "before", "--atoms")
        check_refused(store, late, "undone")
        with store.mount() as mnt:
            save(mnt, "c.json", 3)
            check_refused(mnt, late, "undone")
            assert after(mnt, early)[0] == ["a.json=1", "c.json=3"]
        store.fsck()


def test_a_number_that_recurs_in_another_history_is_refused():
    with Store(FEED) as store:
        refused("cat", store, "--all", "--after=now", says=["mount the store once"])
        protofs("put", store, "--lines", input="0\n")
        shutil.copytree(store, twin := f"{store.base}/twin")
        for where, name in (store, "a"), (twin, "b"):
            protofs("put", where, "--lines", "--key", "id", input=f'{{"id":"{name}"}}\n')
        ours, theirs = now(store), now(twin)
        assert ours.split("-")[0] == theirs.split("-")[0]
        check_refused(store, theirs, "undone")
        protofs("put", store, "--lines", input="1\n")
        check_refused(store, theirs, "undone")


def test_changes_expire_but_the_newest_cursor_stays_valid(mnt):
    old = now(mnt)
    protofs("put", mnt, "--lines", input="1\n" * 2500)
    newest = now(mnt)
    protofs("config", "set", mnt, "changes_keep=1s")
    wait_for(lambda: protofs("cat", mnt, "--all", "--after", old, ok=None).code == REFUSED, "the changes expire")
    check_refused(mnt, old, "expired")
    protofs("config", "set", mnt, "changes_keep=1d")
    save(mnt, "a.json", 1)
    assert after(mnt, newest)[0] == ["a.json=1"]


def test_turning_it_off_ends_every_cursor(mnt):
    cursor = now(mnt)
    with Follower(mnt, "--after=now") as follower:
        follower.line()
        protofs("config", "set", mnt, "changes_keep=off")
        assert follower.wait(PATIENCE) == REFUSED
    refused("cat", mnt, "--all", "--follow", says=["set changes_keep"])
    save(mnt, "missed.json", 1)
    protofs("config", "set", mnt, "changes_keep=1d")
    check_refused(mnt, cursor, "start again")


@pytest.mark.parametrize("command", [("gc", "--all"), ("config", "set", "changes_keep=off")], ids=["gc", "off"])
def test_no_deleted_name_stays_in_the_store_or_in_later_snapshots(command):
    with Store("--undo=no", FEED) as store:
        with store.mount() as mnt:
            save(mnt, "confidential.json", 1)
            os.unlink(path(mnt, "confidential.json"))
            protofs("snapshot", "create", mnt, "later")
            protofs(*command[:-1], mnt, command[-1])
            protofs("gc", mnt, "--all")
        assert run(["grep", "-rlF", "confidential", str(store)], ok=(0, 1)).out == ""
        store.fsck()


def test_garbage_collection_keeps_the_versions_in_the_feed():
    with Store("--undo=no", FEED) as store:
        cursor = None
        for value in 1, 2:
            with store.mount() as mnt:
                cursor = cursor or now(mnt)
                save(mnt, "a.json", value)
        assert "changes_keep" in protofs("gc", store, "--atoms", "--compact", "--force").out
        assert after(store, cursor)[0] == ["a.json=1", "a.json=2"]


def test_misuse_is_explained(mnt):
    protofs("snapshot", "create", mnt, "one")
    for cursor in "", "12", "0-0000000000000000", now(mnt) + "0", now(mnt)[:-1]:
        refused("cat", mnt, "--all", f"--after={cursor}", code=2, says=["not a cursor"])
    refused("cat", mnt, "a.json", "--follow", code=2, says=["--all"])
    refused("cat", mnt, "--all", "--follow", "--snapshot", "one", code=2)
    refused("cat", mnt / "snap/one", "--all", "--follow", says=["snapshot"])
    with Store() as plain:
        protofs("config", "set", plain, "changes_keep=1d")
        refused("cat", plain, "--all", "--follow", says=["needs a mount"])
        check_refused(plain, now(mnt), "start again")


def test_a_change_arrives_promptly_and_waiting_is_free(mnt):
    def cpu_ns():
        return int(read_text(f"/proc/{follower.pid}/schedstat").split()[0])

    def latency():
        start = time.monotonic()
        save(mnt, "a.json", start)
        follower.line()
        return time.monotonic() - start

    with Follower(mnt) as follower:
        follower.line()
        at_best(0.1, "the delivery of a change", latency)
        before = cpu_ns()
        let_time_pass(1, "to measure an idle reader")
        assert cpu_ns() - before < 5e6
        follower.stdout.close()
        assert follower.wait(PATIENCE) == 0


def test_a_replica_has_the_cursors_of_its_owner():
    with Store(FEED) as store:
        os.mkdir(bucket := f"{store.base}/bucket")
        with store.mount(f"cloud=file://{bucket}", "upload_interval=100ms") as mnt, Store(init=False) as clone:
            start = now(mnt)
            protofs("flush", mnt)
            protofs("clone", f"file://{bucket}", clone)
            save(mnt, "a.json", 1)
            ahead = now(mnt)
            with clone.mount("follow") as replica, Follower(replica, "--after", ahead) as follower:
                save(mnt, "b.json", 2)
                protofs("gc", mnt)
                protofs("flush", mnt)
                assert follower.take(1) == ["b.json=2"]
                assert after(replica, start) == after(mnt, start)
                refused("cat", replica, "--all", "--after", "999999999-0000000000000000", says=["has not received"])


def test_a_rollback_during_the_first_pass_on_a_replica_is_noticed():
    """The feed is then as before the pass, but the pass may have shown what was undone."""
    with Store(FEED) as store, Store(init=False) as clone, contextlib.ExitStack() as stack:
        os.mkdir(bucket := f"{store.base}/bucket")
        options = f"cloud=file://{bucket}", "upload_interval=100ms"
        with store.mount(*options) as mnt:
            protofs("put", mnt, "--lines", input="1\n" * 3000)  # more than a pipe holds
            protofs("snapshot", "create", mnt, "before")
            protofs("flush", mnt)
            protofs("clone", f"file://{bucket}", clone)
            replica = stack.enter_context(clone.mount("follow"))
            reader = stack.enter_context(Follower(replica))
            reader.line()
            save(mnt, "undone.json", 1)
            protofs("flush", mnt)
            wait_for(lambda: os.path.exists(path(replica, "undone.json")), "the replica has the record")
        protofs("snapshot", "rollback", store, "before", "--atoms")
        with store.mount(*options) as mnt:
            protofs("flush", mnt)
            wait_for(lambda: now(replica) == now(mnt), "the replica has the rollback")
        assert not any(b'"cursor"' in line for line in iter(io.BufferedReader(reader.stdout).readline, b""))
        assert reader.wait(PATIENCE) == REFUSED


def test_readers_on_all_members_continue_across_a_failover():
    with Cluster(3) as cluster, contextlib.ExitStack() as stack:
        old = cluster.leader()
        protofs("config", "set", old, "changes_keep=1d")
        for member in cluster.followers():
            wait_for(lambda: protofs("cat", member, "--all", "--after=now", ok=None).code == 0, "the follower has the feed")
        readers = [stack.enter_context(Follower(member)) for member in (old, *cluster.followers())]
        assert len({reader.line()["cursor"] for reader in readers}) == 1
        for number, leader in enumerate([old, cluster.followers()[0]]):
            cluster.elect(leader)
            save(leader, "a.json", number)
            assert [reader.take(1) for reader in readers] == [[f"a.json={number}"]] * 3
        cluster.wait_in_sync()


def test_the_python_package_yields_the_exact_bytes(mnt):
    records = {"a.json": b'{"n":1.50,"value":2,"cursor":"x"}\n', "b.json": b'{\n "n": 2}', os.fsdecode(b"\xff"): b"\0raw"}
    for name, data in records.items():
        write(path(mnt, name), data)
    with contextlib.closing(changes(mnt, program=PROTOFS)) as feed:
        assert {change.name: change.data for change in (next(feed) for _ in records)} == records
        cursor = next(feed).cursor
        os.rename(path(mnt, "a.json"), path(mnt, "c.json"))
        gone, new = next(feed), next(feed)
    assert (gone.name, gone.deleted, new.name, new.data, new.value["n"]) == ("a.json", True, "c.json", records["a.json"], 1.5)
    assert list(changes(mnt, cursor, follow=False, program=PROTOFS)) == [gone, new]
    protofs("gc", mnt, "--all")
    with pytest.raises(CursorError, match="gc --all"):
        next(changes(mnt, cursor, program=PROTOFS))
    with pytest.raises(ProtofsError, match="not a cursor"):
        next(changes(mnt, "wrong", program=PROTOFS))


def test_a_skipped_record_is_reported(mnt, capsys, tmp_path):
    cursor = now(mnt)
    write(path(mnt, "huge"), bytes(16 * MIB + 1))
    save(mnt, "next.json", 1)
    lines = refused("cat", mnt, "--all", "--after", cursor, says=["'huge'"]).out
    with Store() as mirror:
        put = "put", mirror, "--lines", "--names", "--save-cursor", tmp_path / "cursor"
        write(tmp_path / "cursor", cursor.encode("utf-16-be"))
        refused(*put, input=lines, says=["UTF-16"])
        for text in f"\ufeff{cursor}\r\n", cursor:
            write(tmp_path / "cursor", text.encode())
            refused(*put, input=lines, says=["could not read 'huge'"])
            assert (tmp_path / "cursor").read_bytes() == text.encode()
        protofs(*put, input=run(["grep", "-v", '^{"error"'], input=lines).out)
        assert protofs("cat", mirror, "--all").out == "1\n"
    with contextlib.closing(changes(mnt, cursor, program=PROTOFS)) as feed:
        assert "16 MiB" in next(feed).error
        assert next(feed).name == "next.json" and "'huge'" in capsys.readouterr().err


@contextlib.contextmanager
def example(word, mnt, mirror="", follow=True):
    """Runs the block of the guide that has WORD, and yields the file with its output."""
    blocks = re.findall(r"```(\w+)\n(.*?)```", read_text(f"{CHECKOUT}/docs/guide/changes.md"), re.S)
    (language, text), = [block for block in blocks if word in block[1]]
    text = text.replace("/srv/data", str(mnt)).replace("/srv/mirror", str(mirror)).replace(" --follow", " --follow" * follow)
    env = os.environ | {"PATH": f"{os.path.dirname(PROTOFS)}:{os.environ['PATH']}", "PYTHONPATH": f"{CHECKOUT}/clients/python"}
    command = [sys.executable, "-Buc", text] if language == "python" else ["bash", "-eo", "pipefail", "-c", text]
    with open(output := f"{mnt.store.base}/output", "wb") as out, \
            subprocess.Popen(command, env=env, stdout=out, cwd=mnt.store.base, start_new_session=True) as process:
        try:
            assert follow or process.wait(PATIENCE) == 0
            yield output
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    wait_for(lambda: not users_of(mnt), "the example has ended")


def users_of(mnt):
    return shell(f"find /proc/[0-9]*/fd -lname '{mnt}/*' -o -lname '{mnt}' 2>/dev/null; true").out


def test_the_guide_feeds_jq_and_python(mnt):
    need("jq")
    save(mnt, "small.json", {"total": 5})
    save(mnt, "first.json", {"total": 500})
    with example("--unbuffered", mnt) as output:
        wait_for(lambda: read(output) == b"first.json\n", "jq prints the first record")
        save(mnt, "second.json", {"total": 200})
        wait_for(lambda: read(output) == b"first.json\nsecond.json\n", "jq prints the change")
    with example("import", mnt) as output:
        wait_for(lambda: b"second.json {'total': 200}" in read(output), "the program prints a record")


@pytest.mark.parametrize("follow", [True, False], ids=["follow", "timer"])
def test_the_guide_mirrors_into_a_second_filesystem(mnt, follow):
    def is_mirrored():
        return run(["diff", "-r", path(mnt), path(mirror)], ok=None).code == 0

    def first():
        os.makedirs(path(mnt, "a/empty"))
        save(mnt, "a/b.json", 1)
        write(path(mnt, "raw"), b"\xff\0")

    def second():
        write(path(mnt, "indented.json"), b'{\n "n": 2}')
        shutil.rmtree(path(mnt, "a"))
        save(mnt, "a", "a file where a directory was")
        os.mkdir(path(mnt, "new"))

    with Store() as other, other.mount() as mirror:
        cursor = f"{mirror}/cursor"
        for change in first, second, lambda: None:
            change()
            with example("--save-cursor", mnt, mirror, follow):
                if follow:
                    save(mnt, "live.json", time.time())
                wait_for(is_mirrored, "the mirror has the changes")
                wait_for(lambda: os.path.exists(cursor) and read_text(cursor).strip() == now(mnt), "the cursor is saved")
            wait_for(lambda: not users_of(mirror), "put has ended")


def test_an_interrupted_mirror_resumes_only_if_nothing_is_missing(mnt, tmp_path):
    def interrupt_first_pass():
        """A directory that is too deep stops `put` within a batch."""
        lines = protofs("cat", mnt, "--all", "--exact", "--after", "start").out.splitlines()
        failing = json.loads(lines[-1]) | {"name": "d/" * 70 + "x", "base64": ""}
        failing.pop("value", None)
        refused(*put, input="\n".join([*(line for line in lines if '"name"' in line), json.dumps(failing)]))
        return read_text(tmp_path / "cursor").strip()

    with Store() as mirror:
        put = "put", mirror, "--lines", "--names", "--save-cursor", tmp_path / "cursor"
        save(mnt, "kept.json", 1)
        check_refused(mnt, interrupt_first_pass(), "first pass")
        protofs("put", mirror, "--lines", "--names", input='{"name": "kept.json", "deleted": true}\n' + "".join(
            json.dumps({"name": "d/" * depth + "d", "directory": True, "deleted": True}) + "\n" for depth in reversed(range(70))))
        protofs(*put, input=protofs("cat", mnt, "--all", "--exact", "--after", "start").out)
        saved = read_text(tmp_path / "cursor").strip()
        protofs("snapshot", "create", mnt, "good")
        save(mnt, "undone.json", 2)
        both = f"{saved}..{now(mnt)}"
        assert after(mnt, both)[0] == ["undone.json=2"]
        mnt.umount()
        protofs("snapshot", "rollback", mnt.store, "good", "--atoms")
        assert after(mnt.store, saved)[0] == []
        check_refused(mnt.store, both, "undone")


def test_a_mirror_that_starts_again_must_be_empty(mnt, tmp_path):
    def feed(start):
        return protofs("cat", mnt, "--all", "--exact", "--after", start).out

    with Store() as mirror:
        cursor = tmp_path / "cursor"
        put = "put", mirror, "--lines", "--names", "--save-cursor", cursor
        save(mnt, "a.json", 1)
        save(mnt, "b.json", 2)
        protofs(*put, input=feed("start"))
        saved = read_text(cursor)
        os.unlink(path(mnt, "a.json"))
        refused(*put, input=feed("start"), says=["empty the mirror"])
        assert read_text(cursor) == saved
        os.unlink(cursor)
        os.unlink(path(mnt, "b.json"))
        refused(*put, input=feed("start"), says=["empty the mirror"])  # only a cursor
        protofs(*put, "--into=other", input=feed("start"))
        write(cursor, b"\xef\xbb\xbf " + saved.strip().encode() + b" \r\n")
        protofs(*put, input=feed(read_text(cursor)))
        assert protofs("cat", mirror, "--all").out == ""


def test_the_feed_selects_a_directory(mnt):
    def names(start):
        found = [json.loads(line) for line in protofs("cat", mnt, "--all", "d", "--after", start).out.splitlines()]
        return [line["name"] for line in found if "name" in line], found[-1]["cursor"]

    assert names("start") == ([], cursor := now(mnt))
    for directory in "d", "dd":
        os.mkdir(path(mnt, directory))
        save(mnt, f"{directory}/a.json", 1)
    assert names(cursor) == names("start") == (["d/a.json"], now(mnt))


def test_a_mirror_can_repeat_changes_that_it_has_applied(mnt):
    """As after a crash just before the cursor was saved."""
    cursor = now(mnt)
    save(mnt, "sibling", 0)
    save(mnt, "a", 1)
    os.unlink(path(mnt, "a"))
    os.makedirs(path(mnt, "a/b"))
    save(mnt, "a/b/c.json", 2)
    os.mkdir(path(mnt, "d"))
    save(mnt, "d/e.json", 3)
    shutil.rmtree(path(mnt, "d"))
    save(mnt, "d", 4)
    lines = protofs("cat", mnt, "--all", "--exact", "--after", cursor).out
    with Store() as other, other.mount() as mirror:
        for _ in range(2):
            protofs("put", mirror, "--lines", "--names", "--save-cursor", f"{other.base}/cursor", input=lines)
            run(["diff", "-r", path(mnt), path(mirror)])
        refused("put", mirror, "--lines", "--names", input=lines, says=["is a directory"])
