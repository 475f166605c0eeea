"""`protofs log`: who has changed what, for those who may know, and as a change feed."""
import contextlib
import json
import os
import pwd
import random
import shutil
import socket
import subprocess
import threading

import pytest

from cluster_lib import Cluster
from lib import (MIB, PROTOFS, SEED, Store, check, check_eq, check_errno, check_in, protofs, random_bytes, read, refused, run,
                 temporary_dir, wait_for, write)
from revert_lib import NOBODY, Tester
from undo_lib import FILES, command, last_steps, log, mounted

STALE_CURSOR = 6


def changes(line):
    return [(change["change"], change["path"]) for change in line["changes"]]


@pytest.mark.short
def test_it_says_who_has_deleted_a_file():
    with mounted() as mnt:
        command(mnt, FILES)
        command(mnt, "rm -r src")
        command(mnt, "mv notes $'a\\nb'; chmod 600 a*b")
        expected = [[("moved", "a\nb")], [("deleted", "src")], [("added", "notes"), ("added", "src")]]
        check_eq([changes(line) for line in log(mnt)], expected, "all")
        line = log(mnt, "src/lib/2.h")[0]
        check_eq((changes(line), line["program"], line["user"], line["host"]),
                 ([("deleted", "src/lib/2.h")], "rm", pwd.getpwuid(os.getuid()).pw_name, socket.gethostname()), "the deletion")
        text = protofs("log", cwd=mnt).out.splitlines()
        check_eq(len(text), 3, f"the lines of {text}")
        check(text[0].endswith("moved notes to a\\012b") and text[1].endswith("deleted src/ (7 inside)"), f"the text is {text}")
        check_eq(len(log(mnt, "--limit", "2")), 2, "the lines with a limit")


def test_repeats_are_folded():
    with mounted() as mnt:
        command(mnt, FILES)
        command(mnt, "rm notes")
        for number in range(30):
            command(mnt, f"echo {number} >src/1.c")
        folded = [(changes(line)[0], line["repeats"]) for line in log(mnt)]
        check_eq(folded[:2], [(("changed", "src/1.c"), 29), (("deleted", "notes"), 0)], "the lines")
        check_eq(len(log(mnt, "--all")), 32, "the lines with --all")
        check_eq([line["repeats"] for line in log(mnt, "src/1.c")], [0] * 20, "the lines of the file itself")


def test_no_argument_is_stored_and_a_purge_erases_the_rest():
    secrets = {name: name.encode() + b"-" + os.urandom(8).hex().encode() for name in ("argument", "name", "contents", "attribute")}

    def stored(store):
        paths = (f"{top}/{name}" for top, _, names in os.walk(store) for name in names)
        everything = b"".join(read(path) for path in paths if os.path.isfile(path))
        return {name for name, secret in secrets.items() if secret in everything}
    with Store() as store:
        with store.mount() as mnt:
            path = mnt / secrets["name"].decode()
            write(path, secrets["contents"], sync=True)
            os.setxattr(path, "user.a", secrets["attribute"])
            os.chmod(path, 0o600)
            argument = secrets["argument"].decode()
            run(["bash", "-c", f"echo >{path}; rm {path}", argument], env=os.environ | {"X": argument})
        check_eq(stored(store), {"name", "contents", "attribute"}, "what the store has")
        with store.mount() as mnt:
            for name in os.listdir(mnt / ".protofs/snap"):
                protofs("snapshot", "delete", mnt, name)
            protofs("gc", "--all", mnt)
            check_eq(log(mnt), [], "the log after the purge")
        check_eq(stored(store), set(), "what the store has after the purge")


def test_a_user_sees_only_what_that_user_could_have_listed():
    with Tester.guest() as guest:
        mnt = guest.mnt
        command(mnt, f"mkdir -m 700 closed; mkdir -m 750 group; mkdir -m 777 open; chgrp {NOBODY} group")
        command(mnt, "echo secret | tee closed/a group/b open/c >open/private; chmod 600 open/private")
        guest.shell("echo mine >open/own")
        command(mnt, "rm closed/a group/b open/*")
        steps = last_steps(mnt)
        seen = guest.protofs("log", "--all").out
        check("closed/a" not in seen and all(name in seen for name in ("group/b", "open/c", "open/own")), f"the user sees {seen}")
        readable = guest.shell("for i in $(seq 400); do cat .protofs/kept/$i 2>/dev/null || true; done").out.split()
        check_eq(sorted(set(readable)), ["mine", "secret"], "what the user reads of the victims")
        check(readable.count("secret") == 2 * readable.count("mine"), f"a closed file can be read: {readable}")
        check_in("you may not", guest.protofs("undo", steps, "open/c", ok=8).out, "the return of another user's file")
        guest.protofs("undo", steps, "open/own")
        check_eq(read(mnt / "open/own"), b"mine\n", "the user's own file")


def test_a_victim_cannot_be_changed():
    with mounted() as mnt:
        command(mnt, "echo good >f")
        command(mnt, "echo bad >f")
        copies = [path for number in range(200) if os.path.exists(path := mnt / f".protofs/kept/{number}") and os.stat(path).st_nlink == 0]
        check_eq([read(path) for path in copies], [b"good\n"], "the victims")
        check_errno(116, "a write to a victim", write, copies[0], b"x" * MIB, os.O_WRONLY)


def test_a_collection_frees_large_temporary_files():
    with mounted() as mnt:
        write(mnt / "letter", b"dear")
        command(mnt, "rm letter")
        steps = last_steps(mnt)
        for _ in range(4):
            write(mnt / "temporary", random_bytes(8 * MIB), sync=True)
            command(mnt, "rm temporary")
        protofs("gc", mnt)
        check(json.loads(protofs("gc", "--json", mnt).out)["live_bytes"] < MIB, "the temporary files are still stored")
        protofs("undo", steps, cwd=mnt)
        check_eq(read(mnt / "letter"), b"dear", "the small file")


# ---- The feed ----

def test_the_feed_has_the_changes_to_an_unmounted_store():
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "f", b"")
            cursor = json.loads(protofs("log", "--json", "--after", "now", mnt).out.splitlines()[-1])["cursor"]
        run(["sh", "-c", f"echo 1 | {PROTOFS} put {store} --name x.json"])
        with store.mount() as mnt:
            lines = [json.loads(line) for line in protofs("log", "--json", "--after", cursor, mnt).out.splitlines()]
            named = [(line["path"], line["program"]) for line in lines if "path" in line]
            check_eq(named, [(".protofs/atoms/by-name/x.json", "protofs")], "the feed")


class Mirror:
    """Copies a path whenever the feed names it."""

    def __init__(self, source, target):
        self.source, self.target, self.cursor = str(source), target, "start"

    def take(self, line):
        self.cursor = line.get("cursor", self.cursor)
        if "path" not in line:
            return
        source, target = os.path.join(self.source, line["path"]), os.path.join(self.target, line["path"])
        shutil.rmtree(target, ignore_errors=True)
        with contextlib.suppress(OSError):  # the path has changed again, so another line follows
            os.unlink(target)
        with contextlib.suppress(OSError):
            os.makedirs(os.path.dirname(target), exist_ok=True) if os.path.lexists(source) else None
            shutil.copytree(source, target, dirs_exist_ok=True) if os.path.isdir(source) else shutil.copy(source, target)

    def catch_up(self):
        for line in protofs("log", "--json", "--after", self.cursor, f"{self.source}/d").out.splitlines():
            self.take(json.loads(line))

    @contextlib.contextmanager
    def following(self):
        command = [PROTOFS, "log", "--json", "--follow", "--after", self.cursor, f"{self.source}/d"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as feed:
            reader = threading.Thread(target=lambda: [self.take(json.loads(line)) for line in feed.stdout])
            reader.start()
            try:
                yield
            finally:
                feed.terminate()
                reader.join()

    def equals(self, top):
        def contents(at):
            return {os.path.relpath(f"{d}/{name}", at): read(f"{d}/{name}") if name in files else None
                    for d, directories, files in os.walk(f"{at}/d") for name in directories + files}
        with contextlib.suppress(OSError):
            return contents(self.target) == contents(top)


def change_at_random(top, rng, count):
    def path():
        return os.path.join(top, "d", *rng.choices("abc", k=rng.choice([1, 2, 2, 3])))
    for number in range(count):
        with contextlib.suppress(OSError):
            rng.choice([lambda: os.mkdir(path()), lambda: os.rmdir(path()), lambda: os.unlink(path()), lambda: os.rename(path(), path()),
                        lambda: write(path(), b"%d" % number), lambda: write(path(), b"%d" % number, os.O_WRONLY | os.O_APPEND)])()


def test_a_mirror_of_the_feed_equals_the_tree():
    rng = random.Random(SEED)
    with mounted() as mnt, temporary_dir() as copy:
        os.mkdir(mnt / "d")
        mirror = Mirror(mnt, copy)
        for _ in range(3):
            change_at_random(mnt, rng, 200)
            mirror.catch_up()
            check(mirror.equals(mnt), "the mirror differs after --after")
        with mirror.following():
            change_at_random(mnt, rng, 3000)
            wait_for(lambda: mirror.equals(mnt), "the mirror to follow")


def test_a_follower_has_the_feed_through_a_failover():
    rng = random.Random(SEED)
    with Cluster(3, "writers=any") as cluster, temporary_dir() as copy:
        leader, (writer, reader) = cluster.leader(), cluster.followers()
        os.mkdir(writer / "d")
        mirror = Mirror(reader, copy)
        with mirror.following():
            change_at_random(writer, rng, 200)
            cluster.wait_failover_ready()
            leader.kill9()
            change_at_random(writer, rng, 200)
            wait_for(lambda: mirror.equals(writer), "the mirror to follow")


def test_a_replica_has_the_feed():
    rng = random.Random(SEED)
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store, store.mount() as mnt, temporary_dir() as copy:
        os.mkdir(mnt / "d")
        protofs("flush", mnt)
        with Store(init=False) as second:
            protofs("clone", f"file://{base}/bucket", second)
            with second.mount("follow") as replica, (mirror := Mirror(replica, copy)).following():
                for _ in range(3):
                    change_at_random(mnt, rng, 100)
                    protofs("flush", mnt)
                    wait_for(lambda: mirror.equals(mnt), "the mirror to follow")


@pytest.mark.parametrize("event", ["purge", "off and on", "rollback"])
def test_a_cursor_that_would_miss_changes_is_refused(event):
    with mounted() as mnt:
        write(mnt / "first", b"")
        protofs("snapshot", "create", mnt, "s")
        cursor = json.loads(protofs("log", "--json", "--after", "now", mnt).out.splitlines()[-1])["cursor"]
        if event == "purge":
            write(mnt / "second", b"")
            protofs("gc", "--all", mnt)
        elif event == "rollback":
            mnt.umount()
            protofs("snapshot", "rollback", mnt.store, "s")
            mnt.start()
        else:
            protofs("config", "set", mnt, "undo=no")
            protofs("config", "set", mnt, "undo=yes")
        refused("log", "--after", cursor, mnt, code=STALE_CURSOR, says=["start again"])
        refused("log", "--after", "nonsense", mnt, code=2, says=["not a cursor"])
