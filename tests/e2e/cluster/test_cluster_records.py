"""With writers=any, records, snapshots, `branch` and `revert` work on every member."""
import errno
import fcntl
import json
import os
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_lib import FAST_ELECTIONS, Cluster
from lib import MIB, PATIENCE, PROTOFS, check, check_eq, pause, protofs, random_bytes, read, wait_for, write

RECORDS, LINKS, SNAPS = ".protofs/atoms/by-name", ".protofs/atoms/in", ".protofs/snap"


def cluster_of(*options, count=3, **how):
    return Cluster(count, "writers=any", *options, **how)


@pytest.fixture(scope="module")
def pair():
    """A leader and its follower."""
    with cluster_of(count=2, patient=True) as cluster:
        protofs("config", "set", cluster.leader(), "changes_keep=1h")
        yield cluster.members


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


def put_lines(member, into, records):
    text = "".join(json.dumps(record) + "\n" for record in records)
    done = subprocess.run([PROTOFS, "put", member, "--lines", "--key=id", "--keep-last", "--into", into], input=text, text=True,
                          capture_output=True, timeout=PATIENCE, check=False)
    check_eq(done.returncode, 0, f"the exit code of put, which says {done.stderr}")


def changes(member, cursor):
    """Returns the lines of the feed after CURSOR without the cursors, and the last of those."""
    lines = [json.loads(line) for line in protofs("cat", member, "--all", "--exact", "--after", cursor).out.splitlines()]
    return [line for line in lines if "name" in line], lines[-1]["cursor"]


def status_of(member):
    return json.loads(protofs("status", member, "--json").out)


def unnamed_bytes(member):
    return status_of(member)["unnamed_atom_bytes"]


@pytest.mark.parametrize("writer", [0, 1], ids=["leader", "follower"])
def test_each_change_of_a_record_is_seen_at_once(pair, writer):
    def everywhere(look, want, what):
        for member in reversed(pair) if writer == 0 else pair:
            check_eq(look(member / top), want, what)

    top, large = f"{RECORDS}/each-{writer}", random_bytes(2 * MIB + 1)
    here, links = pair[writer] / top, pair[writer] / f"{LINKS}/each-{writer}"
    everywhere(os.path.exists, False, "the directory before its creation")
    os.mkdir(here)
    everywhere(os.listdir, [], "a new directory")
    for data in b"first", b"second", large, b"last":
        write(f"{here}/a", data)
        everywhere(lambda at: read(f"{at}/a"), data, "a record")
    write(f"{here}/a", b" more", os.O_WRONLY | os.O_APPEND | os.O_SYNC)
    os.utime(f"{here}/a", ns=(1, 2))
    everywhere(lambda at: (read(f"{at}/a"), os.stat(f"{at}/a").st_mtime_ns), (b"last more", 2), "an append, and the time")
    os.symlink(os.readlink(f"{links}/a"), f"{links}/b")
    os.utime(f"{links}/b", ns=(3, 4), follow_symlinks=False)
    everywhere(lambda at: (read(f"{at}/b"), os.stat(f"{at}/b").st_mtime_ns), (b"last more", 4), "a link")
    os.mkdir(f"{here}/d")
    os.chmod(f"{here}/d", 0o700)
    os.rename(f"{here}/b", f"{here}/d/b")
    everywhere(lambda at: (os.stat(f"{at}/d").st_mode & 0o777, read(f"{at}/d/b")), (0o700, b"last more"), "a moved record")
    check_eq(error_of(os.rmdir, f"{here}/d"), "ENOTEMPTY", "removing a full directory")
    write(f"{links}/raw", b"[1]")
    os.rename(f"{links}/raw", f"{links}/c.json")
    everywhere(lambda at: os.getxattr(f"{at}/c.json", "user.protofs.format"), b"json", "the format after a rename")
    write(f"{here}/.a.123456", b"as rsync writes")
    os.rename(f"{here}/.a.123456", f"{here}/a")
    everywhere(lambda at: read(f"{at}/a"), b"as rsync writes", "a replaced record")
    os.unlink(f"{here}/d/b")
    os.rmdir(f"{here}/d")
    everywhere(lambda at: sorted(os.listdir(at)), ["a", "c.json"], "the listing")


def test_only_one_member_moves_a_record_or_makes_a_link(pair):
    os.mkdir(pair[0] / f"{RECORDS}/race")
    places = [member / f"{LINKS}/race" for member in pair]
    with ThreadPoolExecutor() as pool:
        for n in range(10):
            write(f"{places[0]}/{n}", b"job")
            target = os.readlink(f"{places[0]}/{n}")
            moved = pool.map(lambda at, to: error_of(os.rename, f"{at}/{n}", f"{at}/{n}{to}"), places, "ab")
            check_eq(sorted(moved, key=str), ["ENOENT", None], "two renames")
            linked = pool.map(lambda at: error_of(os.symlink, target, f"{at}/{n}"), places)
            check_eq(sorted(linked, key=str), ["EEXIST", None], "two links")


def test_only_one_member_creates_a_record_exclusively(pair):
    exclusively = os.O_WRONLY | os.O_CREAT | os.O_EXCL
    os.mkdir(pair[0] / f"{RECORDS}/once")
    for top, (first, second) in (RECORDS, pair), (f"{RECORDS}/once", reversed(pair)):
        name = f"{top}/exclusive"
        file = os.open(first / name, exclusively)
        check_eq(error_of(os.open, second / name, exclusively), "EEXIST", "while the first is open")
        write(second / f"{name}-other", b"other", exclusively)
        os.write(file, b"first")
        os.close(file)
        check_eq(error_of(os.open, second / name, exclusively), "EEXIST", "after its close")
        os.unlink(second / name)
        write(second / name, b"second", exclusively)

        file = os.open(first / f"{name}-abandoned", exclusively)
        os.unlink(first / f"{name}-abandoned")
        os.close(file)
        write(second / f"{name}-abandoned", b"second", exclusively)
    with ThreadPoolExecutor() as pool:
        for n in range(10):
            name = f"{RECORDS}/once/race-{n}"
            errors = list(pool.map(lambda at: error_of(write, at / name, at.name.encode(), exclusively), pair))
            check_eq(sorted(errors, key=str), ["EEXIST", None], "two creations")
            check_eq(read(pair[0] / name), pair[errors.index(None)].name.encode(), "the winner's record")


def test_appends_of_two_members_all_arrive(pair):
    def append_lines(member):
        for n in range(30):
            write(member / name, f"{member.name} {n}\n".encode(), appending)

    name, appending = f"{RECORDS}/log", os.O_WRONLY | os.O_CREAT | os.O_APPEND
    files = [os.open(member / name, appending) for member in pair]
    for line in b"a", b"b", b"c", b"d":
        os.write(files[0], line)
        os.fsync(files[0])
        files.reverse()
    check_eq(read(pair[0] / name), b"abcd", "the appends of two open files")
    os.rename(pair[1] / name, pair[1] / f"{name}.1")
    os.write(files[0], b"e")
    for file in files:
        os.close(file)
    check_eq([read(pair[1] / f"{name}.1"), os.path.exists(pair[1] / name)], [b"abcde", False], "a log that another member has rotated")

    with ThreadPoolExecutor() as pool:
        list(pool.map(append_lines, pair))
    check_eq(sorted(read(pair[0] / name).decode().splitlines()), sorted(f"{at.name} {n}" for at in pair for n in range(30)), "the lines")


def test_a_change_in_place_never_undoes_that_of_another_member(pair):
    name = f"{RECORDS}/edited"
    write(pair[0] / name, b"....")
    files = [os.open(member / name, os.O_RDWR) for member in pair]
    os.pwrite(files[0], b"a", 0)
    os.pwrite(files[1], b"b", 1)
    check_eq([error_of(os.close, file) for file in files], [None, "ESTALE"], "the closes")
    check_eq(read(pair[1] / name), b"a...", "the record")
    check(b"another writer has changed it" in read(pair[1] / ".protofs/.ctl/errors"), "the cause is reported")

    files = [os.open(member / name, os.O_WRONLY | os.O_TRUNC) for member in pair]
    for file, data in zip(files, [b"first", b"last"]):
        os.write(file, data)
        os.close(file)
    check_eq(read(pair[0] / name), b"last", "of two replacements")


def test_the_feed_and_the_count_of_replaced_records_see_a_follower(pair):
    leader, follower = pair
    put_lines(follower, "feed", [{"id": "a", "n": 0}])
    cursor, before = changes(leader, "now")[1], unnamed_bytes(leader)
    put_lines(follower, "feed", [{"id": "a", "n": 1}, {"id": "a", "n": 0}, *({"id": n} for n in range(200))])
    check_eq(json.loads(read(leader / f"{RECORDS}/feed/a.json"))["n"], 0, "the last of two lines with one key")
    check_eq(len(os.listdir(leader / f"{RECORDS}/feed")), 201, "the records")
    replaced = unnamed_bytes(leader)
    check(replaced > before, "the replaced records are counted")
    os.unlink(follower / f"{RECORDS}/feed/7.json")
    check(unnamed_bytes(leader) > replaced, "the removed record is counted")
    for member in pair:
        check_eq(len({line["name"] for line in changes(member, cursor)[0]}), 201, f"the changes on {member}")


def test_snapshots_on_a_follower(pair):
    leader, follower = pair
    file = os.open(follower / "unclosed", os.O_CREAT | os.O_WRONLY)
    os.write(file, b"buffered")
    protofs("snapshot", "create", follower, "by-command")
    os.close(file)
    check_eq(read(leader / f"{SNAPS}/by-command/unclosed"), b"buffered", "a file in the snapshot")
    os.mkdir(follower / f"{SNAPS}/by-mkdir")
    check("by-mkdir" in os.listdir(leader / SNAPS), "the leader has the snapshot")
    check(protofs("snapshot", "create", follower, "by-mkdir", ok=None).code != 0, "a second one of that name is refused")
    protofs("snapshot", "delete", follower, "by-mkdir")
    os.rmdir(follower / f"{SNAPS}/by-command")
    check_eq([name for name in os.listdir(leader / SNAPS) if name.startswith("by-")], [], "what is left")
    os.mkdir(leader / f"{SNAPS}/elsewhere")
    check("elsewhere" in protofs("snapshot", "list", follower).out, "the follower lists the leader's snapshot")


def test_revert_and_branch_on_a_follower(pair):
    leader, follower = pair
    os.mkdir(follower / "project")
    write(follower / "project/file", b"precious")
    subprocess.run(["rm", follower / "project/file"], check=True)
    protofs("revert", follower / "project/file")
    write(follower / f"{RECORDS}/kept", b"precious")
    subprocess.run(["dd", f"of={follower / RECORDS}/kept", "status=none"], input=b"overwritten", check=True)
    protofs("revert", follower / f"{RECORDS}/kept")
    protofs("branch", follower / "project", follower / "copy")
    for name in "project/file", "copy/file", f"{RECORDS}/kept":
        check_eq(read(leader / name), b"precious", name)
    check_eq([name for name in os.listdir(leader) + os.listdir(leader / SNAPS) if "branch" in name], [], "the temporaries")


@pytest.mark.parametrize("flags", [os.O_RDWR, os.O_WRONLY | os.O_APPEND], ids=["database", "locked log"])
def test_revert_spares_a_file_that_another_member_uses(pair, flags):
    leader, follower = pair
    name = f"used-{flags}"
    write(leader / name, b"old")
    protofs("snapshot", "create", leader, name)
    file = os.open(leader / name, flags)
    os.write(file, b"new")
    os.fsync(file)
    if flags != os.O_RDWR:
        fcntl.flock(file, fcntl.LOCK_EX)
    refusal = protofs("revert", follower / name, "--snapshot", name, ok=None)
    os.close(file)
    check("in use on another member" in refusal.err and refusal.code != 0, f"the revert is refused: {refusal.err}")
    wait_for(lambda: protofs("revert", follower / name, "--snapshot", name, ok=None).code == 0, "the revert after the close")
    check_eq(read(leader / name), b"old", "the file")
    write(leader / name, b"newer")
    check("on another member" in protofs("revert", follower / name, "--snapshot", name).err, "the warning of plain writers")


def test_a_branch_excludes_one_on_another_member(pair):
    leader, follower = pair
    os.mkdir(leader / "source")
    for n in range(100):
        write(leader / f"source/{n}", b"")

    def lock_is_held():
        stages = [name for name in os.listdir(leader) if name.startswith(".protofs-branch-")]
        return stages and os.path.exists(leader / f"{stages[0]}/unfinished-branch")

    with subprocess.Popen([PROTOFS, "branch", follower / "source", follower / "twin"]) as first:
        wait_for(lambda: first.poll() is not None or lock_is_held(), "the first branch copies")
        pause(first.pid)
        try:
            second = protofs("branch", leader / "source", leader / "twin", ok=None)
        finally:
            first.send_signal(signal.SIGCONT)
        check("is in progress" in second.err, f"the second branch is refused: {second.err}")
        check_eq(first.wait(PATIENCE), 0, "the exit code of the first")
    check_eq(len(os.listdir(leader / "twin")), 100, "the files of the branch")


def test_no_name_escapes_a_collection():
    with cluster_of("undo=no", count=2, patient=True) as cluster:
        leader, follower = cluster.members
        top, done = follower / RECORDS, threading.Event()

        def keep_writing():
            n = 0
            while not done.is_set():
                n += 1
                write(f"{top}/replaced", b"%d" % n * 1000)
                write(f"{top}/new", b"%d" % n)
                os.rename(f"{top}/new", f"{top}/{n}")
            return n

        write(f"{top}/replaced", random_bytes(MIB))
        with ThreadPoolExecutor() as pool:
            writer = pool.submit(keep_writing)
            try:
                for n in range(1, 5):
                    wait_for(lambda: writer.done() or os.path.exists(f"{top}/{2 * n}"), "more records")
                    protofs("gc", leader, "--atoms", "--compact", "--force")
            finally:
                done.set()
        protofs("gc", leader, "--atoms", "--compact", "--force")
        for n in range(1, writer.result() + 1):
            check_eq(read(leader / f"{RECORDS}/{n}"), b"%d" % n, "a record")
        check(status_of(leader)["atom_bytes"] < MIB, "the follower's replaced records are freed")


class Working:
    """On each member, one thread repeats calls that fail or show if they run twice."""

    def __init__(self, members):
        self.rounds = dict.fromkeys(members, 0)
        self.done, self.pool = threading.Event(), ThreadPoolExecutor()

    def __enter__(self):
        self.threads = [self.pool.submit(self.work, member) for member in self.rounds]
        return self

    def __exit__(self, *_):
        self.done.set()
        for thread in self.threads:
            thread.result()

    def work(self, member):
        while not self.done.is_set():
            name = f"{member.name}-{self.rounds[member]}"
            top = member / f"{LINKS}/{name}"
            os.mkdir(top)
            write(member / f"{RECORDS}/{name}/file", b'{"id": "old"}', os.O_WRONLY | os.O_CREAT | os.O_EXCL)
            write(member / f"{RECORDS}/{name}/file", b'{"id": "new"}')
            write(member / f"{RECORDS}/log", f"{name}\n".encode(), os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            put_lines(member, name, [{"id": n} for n in range(20)])
            os.rename(f"{top}/0.json", f"{top}/moved.json")
            os.symlink(os.readlink(f"{top}/1.json"), f"{top}/link")
            os.unlink(member / f"{RECORDS}/{name}/1.json")
            os.mkdir(f"{top}/d")
            os.rmdir(member / f"{RECORDS}/{name}/d")
            protofs("snapshot", "create", member, name)
            os.mkdir(member / f"{SNAPS}/{name}-2")
            protofs("snapshot", "delete", member, f"{name}-2")
            os.rmdir(member / f"{SNAPS}/{name}")
            self.rounds[member] += 1

    def wait(self):
        before = dict(self.rounds)
        wait_for(lambda: any(thread.done() for thread in self.threads) or all(self.rounds[at] > before[at] for at in before),
                 "each member finishes a round")

    def check(self, member):
        want = {f"{n}.json": n for n in range(2, 20)} | {"moved.json": 0, "link": 1, "file": "new"}
        for writer, rounds in self.rounds.items():
            for n in range(rounds):
                top = member / f"{RECORDS}/{writer.name}-{n}"
                check_eq({name: json.loads(read(f"{top}/{name}"))["id"] for name in os.listdir(top)}, want, top)
        lines = [f"{writer.name}-{n}" for writer, rounds in self.rounds.items() for n in range(rounds)]
        log = read(member / f"{RECORDS}/log").decode().splitlines()
        check_eq([line for line in lines if log.count(line) != 1], [], "the lost and doubled appends")
        check_eq(os.listdir(member / SNAPS), [], "the snapshots")


def test_each_change_runs_once_through_transfers_and_a_death():
    with cluster_of(FAST_ELECTIONS, "undo=no") as cluster:
        with Working(cluster.members) as everywhere:
            for member in cluster.followers():
                everywhere.wait()
                cluster.elect(member)
        cluster.wait_failover_ready()
        old = cluster.leader()
        everywhere.check(old)
        survivors = Working(cluster.followers())
        survivors.rounds.update({member: everywhere.rounds[member] for member in survivors.rounds})
        with survivors:
            survivors.wait()
            old.kill9()
            survivors.wait()
        survivors.check(cluster.leader())


def test_a_close_outlasts_the_leader():
    with cluster_of(FAST_ELECTIONS) as cluster:
        cluster.wait_failover_ready()
        old, members = cluster.leader(), cluster.followers()
        data = random_bytes(100 << 10)  # more than a staged file keeps in memory
        writers = [subprocess.Popen(["dd", f"of={member / RECORDS}/{member.name}", "bs=64k", "status=none"], stdin=subprocess.PIPE)
                   for member in members]
        for member, writer in zip(members, writers):
            writer.stdin.write(data)
            writer.stdin.flush()
            path = member / f"{RECORDS}/{member.name}"
            wait_for(lambda: os.path.exists(path) and os.path.getsize(path) == len(data), "the record is staged")
        empty = [os.open(member / f"{RECORDS}/empty-{member.name}", os.O_WRONLY | os.O_CREAT) for member in members]
        pause(old.mount.pid)
        for writer, file in zip(writers, empty):
            os.close(file)  # is stored at the RELEASE
            writer.stdin.close()
        old.kill9()
        codes = [writer.wait(PATIENCE) for writer in writers]
        check_eq(codes, [0, 0], "the exit codes")
        for member in members:
            check_eq(read(cluster.leader() / f"{RECORDS}/{member.name}"), data, "the record")
            wait_for(lambda: all(os.path.exists(at / f"{RECORDS}/empty-{member.name}") for at in members), "the empty record")
