"""`protofs undo STEPS` takes one command back, keeps other work, and refuses what it cannot separate."""
import contextlib
import json
import os
import re
import sqlite3

import pytest

from cluster_lib import Cluster, wait_same
from lib import (MIB, OWN_PID_NAMESPACE, acl, check, check_eq, check_in, let_time_pass, need, need_root, protofs,
                 random_bytes, read, refused, run, write)
from revert_lib import Tester
from undo_lib import CONFLICT, FILES, GIT, check_state, command, last_steps, log, mounted, state

RECORDS = "mkdir -p atoms/by-name/d; echo 1 >atoms/by-name/a.json; echo 2 >atoms/by-name/d/b.json; chmod 600 atoms/by-name/a.json"
MISTAKES = {
    "rm -r": (FILES, "rm -r src notes"),
    "rm of links": (f"{FILES}; ln notes src/hard; ln -s notes soft; mkfifo pipe", "rm notes src/hard soft pipe"),
    "a redirection": (FILES, "echo oops >notes"),
    "a redirection into a hard link": (f"{FILES}; ln notes other", "echo oops >other"),
    "an append": (FILES, "echo oops >>notes"),
    "a truncation": ("seq 300000 >big", "truncate -s 5 big"),
    "a hole": ("seq 300000 >big", "fallocate -p -o 8192 -l 8192 big"),
    "a write through a mapping": (
        FILES, "python3 -c \"import mmap; f = open('notes', 'r+b'); m = mmap.mmap(f.fileno(), 0); m[0] = 88; m.flush()\""),
    "shred -u": (FILES, "shred -u notes"),
    "sed -i": (FILES, "sed -i s/good/bad/ src/*.c"),
    "mv over a file": (FILES, "mv notes src/1.c"),
    "a swap": (FILES, "mv src x; mv notes src; mv x notes"),
    "a directory into its child": (FILES, "mv src/lib lib; mv src lib/"),
    "gzip": (FILES, "gzip src/*.c"),
    "chmod -R": (FILES, "chmod -R 600 src/lib/* notes; chmod 700 src"),
    "read-only directories": (f"{FILES}; chmod -R a-w src", "chmod -R u+w src; rm -r src"),
    "a directory that is made again": (f"{FILES}; chmod 750 src", "mv src/1.c .; rm -r src; mkdir src; echo new >src/2.c; touch src/new"),
    "a file in place of a directory": (FILES, "rm -r src; echo x >src; rm notes; mkdir -p notes/d; touch notes/d/f"),
    "an untar": (FILES, "mkdir -p t/d; echo x | tee t/notes t/d/y; tar -C t -c . | tar -x; rm -r t"),
    "git reset and clean": (f"{GIT}; echo work | tee -a f1 >draft", "git reset --hard; git clean -fd -e atoms -e .protofs"),
    "git rebase": (GIT, "git rebase --onto HEAD~3 HEAD~2"),
    "rm of records": (RECORDS, "rm -r atoms/by-name/a.json atoms/by-name/d"),
    "records replaced, moved and made": (RECORDS, "cd atoms/by-name; echo 3 >a.json; mv d/b.json c.json; echo 4 >new.json"),
    "chmod of a record": (RECORDS, "chmod 666 atoms/by-name/a.json"),
}


def undo(where, *args, **how):
    return protofs("undo", *args, cwd=where, **how)


@pytest.mark.parametrize("name", [pytest.param(name, marks=[pytest.mark.short] * (name in ("rm -r", "sed -i"))) for name in MISTAKES])
def test_an_ordinary_user_undoes_and_redoes_a_mistake(name):
    setup, mistake = MISTAKES[name]
    need(*["git"] * ("git" in setup))
    with Tester.ordinary() as user:
        prefix = [*user.prefix, "env", f"HOME={user.mnt}"]
        command(user.mnt, setup, prefix)
        before = state(user.mnt)
        command(user.mnt, mistake, prefix)
        spoiled, steps = state(user.mnt), last_steps(user.mnt)
        check(spoiled != before, "the mistake has changed nothing")
        redo = user.protofs("undo", steps, "--yes", "--remove").out.split()[-1]
        check_state(user.mnt, before, "the files after the undo")
        check_in("Nothing to undo", user.protofs("undo", steps).out, "a second undo")
        user.protofs("undo", redo, "--yes", "--remove")
        check_state(user.mnt, spoiled, "the files after the undo was undone")


def test_attributes_of_directories_return():
    with mounted() as mnt:
        command(mnt, FILES)
        os.setxattr(mnt / "src", "system.posix_acl_default", acl(7, 5, 5, 0, [(4321, 5)]))
        os.setxattr(mnt / "src/lib", "user.long", random_bytes(3000))
        os.setxattr(mnt / "notes", "system.posix_acl_access", acl(6, 0, 4, 0, [(4321, 4)]))
        before = state(mnt)
        command(mnt, "rm -r src; python3 -c \"import os; os.removexattr('notes', 'system.posix_acl_access')\"")
        undo(mnt, last_steps(mnt), "--yes")
        check_state(mnt, before, "the files")


def test_owners_return():
    need_root("to change an owner")
    with mounted() as mnt:
        command(mnt, f"{FILES}; chown -R 5:6 src/lib; chmod 4755 notes")
        before = state(mnt)
        command(mnt, "chown -R 7:8 notes src; rm -r src/lib")
        undo(mnt, last_steps(mnt), "--yes")
        check_state(mnt, before, "the files")


def test_other_work_stays():
    with mounted() as mnt:
        command(mnt, FILES)
        with open(mnt / "log", "ab", 0) as server:
            server.write(b"1\n")
            command(mnt, "rm log src/1.c; mv src/lib lib; chmod 600 notes")
            steps = last_steps(mnt)
            server.write(b"2\n")
            command(mnt, "echo later | tee -a notes lib/new >src/4.c; mv src sources")
            undo(mnt, steps, "--yes")
            server.write(b"3\n")
        check_eq([read(mnt / name) for name in ("log", "notes", "sources/1.c", "sources/4.c", "sources/lib/new")],
                 [b"1\n2\n3\n", b"notes\nlater\n", b"good 1\n", b"later\n", b"later\n"], "the files")


def test_contents_that_replace_others_are_new_to_make():
    with mounted() as mnt:
        command(mnt, f"{FILES}; touch -d 2020-01-01 notes src/*.c")
        command(mnt, "sed -i s/1/x/ src/1.c src/2.c; echo oops >notes; rm src/3.c")
        undo(mnt, last_steps(mnt), "--yes")
        is_new = {name: os.stat(mnt / name).st_mtime > 1.7e9 for name in ("notes", "src/1.c", "src/2.c", "src/3.c")}
        check_eq(is_new, {"notes": True, "src/1.c": True, "src/2.c": False, "src/3.c": False}, "which files have the present time")


@pytest.mark.short
def test_a_script_gets_the_plan_and_the_command():
    with mounted() as mnt:
        command(mnt, FILES)
        before = state(mnt)
        command(mnt, "echo oops | tee notes >\"it's new\"")
        steps, spoiled = last_steps(mnt), state(mnt)
        asked = refused("undo", steps, "notes", "it's new", says=["Nothing was changed"], cwd=mnt).out
        for line in "restore     notes", "remove      it's new":
            check_in(line, asked, "the plan")
        check_state(mnt, spoiled, "the files after the refusal")
        check_in("The new files stay", undo(mnt, steps, "--yes").out, "an undo without --remove")
        check(os.path.exists(mnt / "it's new"), "a new file has gone without its own yes")
        run(["bash", "-c", asked.split("To do this: ")[1].replace("protofs", os.environ["PROTOFS"])], cwd=mnt)
        check_state(mnt, before, "the files after the printed command")


def test_a_path_limits_the_undo():
    with mounted() as mnt:
        command(mnt, f"{FILES}; chmod 750 src")
        before = state(mnt)
        command(mnt, "rm -r src notes")
        steps = last_steps(mnt)
        undo(mnt, steps, "src/lib/1.h")
        check_eq(sorted(state(mnt)), ["", "/src", "/src/lib", "/src/lib/1.h"], "the paths")
        undo(mnt, steps)
        check_state(mnt, before, "the files after the rest")


@pytest.mark.parametrize("later", ["echo theirs >>notes", "sed -i s/o/a/ notes", "rm notes"])
@pytest.mark.parametrize("mistake", ["echo oops >notes", "sed -i s/notes/oops/ notes"])
def test_a_conflict_changes_nothing_and_is_named(mistake, later):
    with mounted() as mnt:
        command(mnt, FILES)
        before = state(mnt)
        command(mnt, f"{mistake}; rm src/1.c")
        steps = last_steps(mnt)
        command(mnt, later)
        theirs, present = last_steps(mnt), state(mnt)
        said = refused("undo", steps, "--yes", code=CONFLICT, cwd=mnt).out
        check(re.search(f"conflict    notes: .*, in step {theirs} ", said), f"the conflict is not named: {said}")
        check_state(mnt, present, "the files after the conflict")

        copy = json.loads(undo(mnt, steps, "--yes", "--keep-newer", "--json").out)["copies"][0]["path"]
        check_eq((read(mnt / copy), read(mnt / "src/1.c")), (b"notes\n", b"good 1\n"), "the old versions")
        check_eq(state(mnt).get("/notes"), present.get("/notes"), "the newer version")
        os.unlink(mnt / copy)
        undo(mnt, theirs, "--yes")
        undo(mnt, steps, "--yes")
        check_state(mnt, before, "the files after both were undone")


def test_what_cannot_be_done_is_refused():
    with mounted() as mnt:
        write(mnt / "large", random_bytes(9 * MIB))
        command(mnt, "echo x | dd of=large conv=notrunc")
        check_in("--at", refused("undo", last_steps(mnt), "--yes", code=CONFLICT, cwd=mnt).out, "the way to an older version")
        write(mnt / "open", b"good")
        with open(mnt / "open", "ab"):
            command(mnt, "echo oops >open")
            check_in("open for writing", refused("undo", last_steps(mnt), "--yes", code=CONFLICT, cwd=mnt).out, "the conflict")
            undo(mnt, last_steps(mnt), "--yes", "--force")
        check_eq(read(mnt / "open"), b"good", "the file after --force")
        refused("undo", "999", says=["step 999"], cwd=mnt)
        refused("undo", "5-3", code=2, cwd=mnt)
        protofs("config", "set", mnt, "undo=no")
        refused("undo", says=["undo=yes"], cwd=mnt)


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_statement_in_a_busy_database_is_refused_with_a_copy_from_before(mode):
    with mounted() as mnt, contextlib.closing(sqlite3.connect(mnt / "x.db", isolation_level=None)) as application:
        application.executescript(f"pragma journal_mode={mode}; create table t(v); create table u(v); insert into t values (1), (2)")
        command(mnt, "python3 -c \"import sqlite3; sqlite3.connect('x.db', isolation_level=None).execute('drop table t')\"")
        steps = next(line["steps"] for line in log(mnt) if line["pid"] != os.getpid())
        application.execute("insert into u values (1)")
        refused("undo", steps, "--yes", "--force", code=CONFLICT, cwd=mnt)
        undo(mnt, steps, "--yes", "--keep-newer", ok=(0, 1))
        with contextlib.closing(sqlite3.connect(mnt / f"x.db.before-{steps.split('-')[0].rstrip('+')}")) as old:
            check_eq(old.execute("select count(*) from t").fetchone(), (2,), "the rows in the copy")
        check_eq(application.execute("select count(*) from u").fetchone(), (1,), "the later row")


def test_a_database_returns_with_its_journal_or_not_at_all():
    with mounted() as mnt:
        command(mnt, "printf '\\0one' >r.db")
        command(mnt, "printf '\\0two' >r.db; echo after two >r.db.wal")
        steps = last_steps(mnt)
        refused("undo", steps, "r.db", says=["needs a yes"], cwd=mnt)
        undo(mnt, steps, "r.db", "--yes")
        check_eq((read(mnt / "r.db"), os.path.exists(mnt / "r.db.wal")), (b"\0one", False), "the database and its journal")
        command(mnt, "printf '\\0three' >r.db")
        steps = last_steps(mnt)
        command(mnt, "echo after three >r.db.wal")
        check_in("belongs with it", refused("undo", steps, "--yes", code=CONFLICT, cwd=mnt).out, "the conflict")


def test_each_kill_is_finished_by_a_repeat():
    need("strace")
    mistake = "rm -r src/lib; echo oops >src/1.c; mv src/2.c notes; mv src/3.c x; mv src y; mv x src; touch new; chmod 700 y"
    with mounted() as mnt:
        tester = Tester(mnt)

        def prepare(name):
            os.mkdir(mnt / name)
            command(mnt / name, FILES)
            before = state(mnt / name)
            command(mnt / name, mistake)
            return before, ("undo", last_steps(mnt), "--yes", "--remove")
        for number, call in enumerate(list(tester.calls(*prepare("whole")[1]))):
            before, args = prepare(str(number))
            tester.kill_at(call, *args)
            tester.protofs(*args)
            check_state(mnt / str(number), before, f"the files after a kill at {call}")


def test_a_mistake_is_undone_after_a_crash_and_a_collection():
    with mounted() as mnt:
        command(mnt, f"{FILES}; {RECORDS}; sync .")
        before = state(mnt)
        command(mnt, "rm -r src atoms/by-name/d; echo oops >notes; echo 5 >atoms/by-name/a.json; sync notes")
        steps = last_steps(mnt)
        mnt.kill9()
        mnt.start()
        protofs("gc", "--atoms", "--compact", mnt)
        undo(mnt, steps, "--yes")
        check_state(mnt, before, "the files")


def test_a_caller_in_another_pid_namespace():
    need_root("to make a PID namespace")
    with mounted(wrapper=OWN_PID_NAMESPACE) as mnt:
        command(mnt, FILES)
        before = state(mnt)
        let_time_pass(2.2, "callers that cannot be told apart are one command up to a pause")
        command(mnt, "rm -r src")
        check_eq(log(mnt)[0]["program"], "unknown", "the program")
        check_in("bring back  src/", refused("undo", says=["needs a yes"], cwd=mnt).out, "the proposal")
        undo(mnt, last_steps(mnt))
        check_state(mnt, before, "the files")


def test_any_member_undoes_the_mistake_of_another_after_a_failover():
    with Cluster(3, "writers=any") as cluster:
        old, (first, second) = cluster.leader(), cluster.followers()
        command(first, f"{FILES}; {RECORDS}".replace("atoms", ".protofs/atoms"))
        before = state(first)
        command(first, "rm -r src .protofs/atoms/by-name/a.json; echo oops >notes")
        line = log(second)[0]
        check_eq((line["program"], line["member"]), ("rm", first.state()["node"]), "who has made the mistake")
        command(old, "echo theirs >other")
        cluster.wait_failover_ready()
        old.kill9()
        cluster.leader()
        undo(cluster.followers()[0], line["steps"], "--yes")
        wait_same([first, second])
        check_eq(read(first / "other"), b"theirs\n", "the other member's work")
        os.unlink(first / "other")
        check_state(second, before, "the files")
