"""`protofs revert` does no harm: the state that it chooses, what belongs together, obstacles, and its options."""
import json
import os
import re
import stat
import subprocess
import sys
from datetime import datetime, timezone

import pytest

from lib import PROTOFS, Store, acl, at_terminal, let_time_pass, need, protofs, read, refused, run, shell, wait_for, write
from revert_lib import (ACCESS, DEFAULT, FILL, NOBODY, Tester, abandon, command, describe, revert, rows, save, snapshots, texts, timeless,
                        unasked)
from wall_clock import WallClock

RECORDS = "atoms/by-name"


@pytest.fixture
def mnt():
    """It has only the snapshots that a case takes."""
    with Store("--undo=no") as store, store.mount() as mnt:
        yield mnt


@pytest.fixture
def created():
    """As `protofs create` makes it."""
    with Store() as store, store.mount() as mnt:
        yield mnt


@pytest.fixture
def owner():
    with Tester.ordinary("--undo=no") as owner:
        yield owner


# ---- Equality ------------------------------------------------------------------------------------


@pytest.mark.short
def test_a_repeated_revert_finds_nothing_to_do(mnt):
    shell(f"mkdir d; seq 99999 >d/long; echo 1 >d/short; ln -s short d/link; mkfifo d/fifo; echo 1 >{RECORDS}/r.json;"
          "truncate -s 9M d/sparse; echo x >>d/sparse", cwd=mnt)
    os.setxattr(mnt / "d/short", "user.long", bytes(5000))
    save(mnt, "good")
    shell(f"rm -r d; echo 2 >{RECORDS}/r.json", cwd=mnt)
    assert len(revert(mnt, ".", "-s", "good")) == 7
    protofs("gc", mnt, "--all")
    mnt.remount()
    before = snapshots(mnt)
    assert revert(mnt, ".", "-s", "good") == [] and snapshots(mnt) == before
    assert protofs("snapshot", "diff", mnt, "good").out == f"M .protofs/{RECORDS}/r.json\n"  # by its time


def test_a_repeated_revert_from_the_bucket_finds_nothing_to_do(tmp_path):
    with Store("--cloud", f"file://{tmp_path}/bucket", "--upload-interval=1h") as store, store.mount() as mnt:
        shell(f"echo 1 >a; echo 1 >b; echo 1 >{RECORDS}/r.json", cwd=mnt)
        protofs("flush", mnt)
        flushed = f"--at={datetime.now(timezone.utc).isoformat()}"
        shell(f"echo 2 >a; echo 2 >{RECORDS}/r.json", cwd=mnt)
        assert len(revert(mnt, ".", flushed, "--discard")) == 2
        assert revert(mnt, ".", flushed) == []
        shell("cp -p b time; echo 2 >b; touch -r time b; rm time", cwd=mnt)
        assert revert(mnt, ".", flushed) == ["M ./b"]


@pytest.mark.parametrize("directory", ["", "d/"])
def test_the_temporary_name_of_a_record_does_not_return(mnt, directory):
    shell(f"mkdir d; echo 1 | tee {directory}r.json {directory}.protofs-branch-r.json", cwd=mnt / RECORDS)
    shell(f"mkdir .protofs/snap/s; rm {RECORDS}/{directory}{{,.protofs-branch-}}r.json", cwd=mnt)
    assert revert(mnt, ".", "-ss") == [f"+ ./.protofs/{RECORDS}/{directory}r.json"]


def test_an_overwrite_within_the_tick_of_the_snapshot_is_found(mnt):
    for number in range(10):
        with open(mnt / "file", "wb", buffering=0) as file:
            file.write(b"good")
            save(mnt, number)
            os.pwrite(file.fileno(), b"BAD!", 0)
        assert revert(mnt, "file", "-s", number) == ["M file"] and read(mnt / "file") == b"good"


def test_a_rename_and_back_is_no_version(mnt):
    write(mnt / "file", b"data")
    save(mnt, "first")
    shell("mv file other; mv other file", cwd=mnt)
    assert len(json.loads(protofs("history", mnt / "file", "--json").out)) == 1


# ---- The state -----------------------------------------------------------------------------------


@pytest.mark.short
@pytest.mark.parametrize("paths", [["src"], ["src/1.c", "src/2.c", "src/3.c"]])
@pytest.mark.parametrize("mistake", ["rm src/*.c", "sed -i s/good/bad/ src/*.c", "for f in src/*; do echo bad >$f; done"])
def test_a_mistake_is_undone_from_its_start(created, mistake, paths):
    shell(f"mkdir src; echo good | tee src/1.c src/2.c src/3.c; {mistake}", cwd=created)
    revert(created, *paths)
    assert texts(created, "src/1.c", "src/2.c", "src/3.c") == ["good"] * 3 and len(os.listdir(created / "src")) == 3


@pytest.mark.parametrize("mistake", ["git reset -q --hard", "git checkout -q .", "rm f; git status"])
def test_the_bookkeeping_of_git_is_no_version(created, mistake):
    command(created, "git init -q p; cd p; echo 1 | tee f g; git add .; git -c user.name=a -c user.email=a@example.com commit -qm1")
    for script in "echo 2 >f", mistake, "git status":
        command(created / "p", script)
    revert(created, "p")
    assert shell("git add f && git status -s && cat f", cwd=created / "p").out == "M  f\n2\n"


def test_the_files_of_an_editor_are_no_version(created):
    need("vim")
    command(created, "mkdir d; echo good >d/a")
    for edit in "s/good/bad/|w", "1":
        command(created, f"vim -e -u NONE -i NONE -N '+set writebackup' '+{edit}' +q d/a </dev/null")
    assert revert(created, "d") == ["M d/a"] and texts(created, "d/a") == ["good"]


def test_an_undeletion_does_not_lead_its_directory_further_back(created):
    shell("mkdir d; echo 1 | tee d/a d/notes; mkdir .protofs/snap/old; echo 2 >>d/notes", cwd=created)
    let_time_pass(1.1, "the work to be a second old")
    os.unlink(created / "d/a")
    assert revert(created, "d/a") == ["+ d/a"] and revert(created, "d") == []


def test_recovered_files_are_not_deleted_by_a_repeat(mnt):
    shell("mkdir d; echo 1 >d/a; mkdir .protofs/snap/s; rm d/a", cwd=mnt)
    assert revert(mnt, "d") == ["+ d/a"] and revert(mnt, "d") == []


def test_a_deleted_working_directory_returns(created):
    shell(f"mkdir d; echo 1 >d/f; cd d; rm -r ../d; {PROTOFS} revert .", cwd=created)
    assert texts(created, "d/f") == ["1"]


@pytest.mark.parametrize("has_older_state", [False, True])
def test_what_the_user_may_have_meant_is_suggested(mnt, has_older_state):
    if has_older_state:
        save(mnt, "older")
    os.symlink("target", mnt / "link")
    refused("revert", mnt / "link", says=["symbolic link"])
    refused("revert", mnt / "*.c", says=["--missing"])


def test_separate_edits_are_undone_separately(created):
    for script in "mkdir d; echo 1 | tee d/a d/b", "echo 2 >d/a", "echo 2 >d/b":
        command(created, script)
    assert revert(created, "d") == ["M d/b"]


def test_paths_that_were_deleted_at_different_times_come_from_one_state(mnt):
    shell("echo 1 | tee a b; mkdir .protofs/snap/both; rm a; mkdir .protofs/snap/one; rm b", cwd=mnt)
    assert revert(mnt, "a", "b") == ["+ a", "+ b"]


@pytest.mark.short
@pytest.mark.parametrize("path", ["d/f", "d"])
def test_an_undeletion_can_be_repeated_and_continued(created, path):
    os.mkdir(created / "d")
    for text in "123":
        write(created / "d/f", text.encode())
        save(created, text)
    shell(f"rm -r {path}", cwd=created)
    assert "--earlier" in protofs("revert", path, cwd=created).err
    assert revert(created, path) == [] and texts(created, "d/f") == ["3"]
    for text in "21":
        assert revert(created, path, "--earlier") == ["M d/f"] and texts(created, "d/f") == [text]
    refused("revert", "d/f", "--earlier", cwd=created, says=["no earlier version"])


@pytest.mark.parametrize("source", ["mnt", "created"])
@pytest.mark.parametrize("paths", [["d/f"], ["d"], ["d/f", "d/g"], [f"{RECORDS}/r"]])
def test_only_the_saved_snapshot_undoes_a_revert(request, source, paths):
    mnt, name = request.getfixturevalue(source), paths[0] if paths != ["d"] else "d/f"
    shell(f"mkdir d; touch d/g; echo good >{name}; mkdir .protofs/snap/s; echo bad >{name}", cwd=mnt)
    saved = re.search("--snapshot (.*)", protofs("revert", "--yes", *paths, cwd=mnt).out)[1]
    assert revert(mnt, *paths) == [] and texts(mnt, name) == ["good"]
    assert revert(mnt, *paths, "--snapshot", saved) == [f"M {name}"] and texts(mnt, name) == ["bad"]


@pytest.mark.short
@pytest.mark.parametrize("wider", [["src"], ["src/1.c", "src/2.c", "src/3.c"], ["."]])
def test_a_wider_revert_does_not_repeat_the_mistake(mnt, wider):
    shell("mkdir src; echo good | tee src/1.c src/2.c src/3.c; mkdir .protofs/snap/good; sed -i s/good/bad/ src/*.c", cwd=mnt)
    unasked(mnt, "src/1.c")
    unasked(mnt, "src/2.c")
    refused("revert", *wider, cwd=mnt, says=["an earlier revert has saved", "--at"])
    unasked(mnt, "src/3.c")
    assert revert(mnt, *wider) == [] and texts(mnt, "src/1.c", "src/2.c", "src/3.c") == ["good"] * 3


@pytest.mark.parametrize("source", ["mnt", "created"])
def test_a_narrower_revert_does_not_repeat_the_mistake(request, source):
    mnt = request.getfixturevalue(source)
    shell("mkdir d; echo good >d/f; mkdir .protofs/snap/good; echo bad >d/f", cwd=mnt)
    revert(mnt, "d")
    assert revert(mnt, "d/f") == []
    shell("echo more >>d/f", cwd=mnt)
    if source == "mnt":
        refused("revert", "d/f", cwd=mnt, says=["an earlier revert has saved"])
    else:
        assert unasked(mnt, "d/f") == ["M d/f"] and texts(mnt, "d/f") == ["good"]


def test_times_need_not_rise(tmp_path):
    clock = WallClock(f"{tmp_path}/clock")
    with Store("--undo=no") as store, store.mount(env=clock.env) as mnt:
        for days in 3, 2, 400, 1:
            clock.set(-days * 86400)
            write(mnt / "file", bytes(days))
            save(mnt, days)
        clock.set(0)
        versions = json.loads(protofs("history", mnt / "file", "--since=60 hours ago", "--json").out)
        assert [version["size"] for version in versions] == [1, 400, 2, 3]
        revert(mnt, "file", "--at=36 hours ago")
        assert read(mnt / "file") == bytes(2)


# ---- Questions -----------------------------------------------------------------------------------


@pytest.mark.short
@pytest.mark.parametrize("path, mistake, says", [
    ("d", "rm d/a; echo 1 >d/new", "would delete 'd/new'"),
    ("d", "rm d/a; echo 2 >>d/b", "would change 'd/b'"),
    (".", f"rm d/a; echo 1 >{RECORDS}/new", "would delete"),
    ("d/a", "echo 2 >>d/a; chmod 777 d/a", "attributes"),
    ("d/a", "echo 2 >>d/a; setfattr -n user.a d/a", "attributes"),
])
def test_a_script_must_confirm_what_may_undo_other_work(mnt, path, mistake, says):
    shell(f"mkdir d; echo 1 | tee d/a d/b; mkdir .protofs/snap/s; {mistake}", cwd=mnt)
    before, saved = describe(mnt / "d"), snapshots(mnt)
    refused("revert", path, cwd=mnt, says=[says, "--yes", "--missing", "--at"])
    planned = unasked(mnt, path, "--dry-run")
    assert describe(mnt / "d") == before and snapshots(mnt) == saved
    assert unasked(mnt, path, "--snapshot=s") == planned


@pytest.mark.short
@pytest.mark.parametrize("path, mistake", [("d/a", "rm d/a"), ("d/a", "echo 2 >d/a"),
                                           ("d", "rm d/a"), ("d", "rm d/link"), ("d", "rm -rf d")])
def test_a_plain_mistake_needs_no_confirmation(mnt, path, mistake):
    shell("mkdir d; echo 1 | tee d/a d/b; ln d/b d/link", cwd=mnt)
    abandon(mnt / "d/db", "pragma journal_mode=wal", "create table t(v)")
    before = describe(mnt / "d")
    shell(f"mkdir .protofs/snap/s; {mistake}", cwd=mnt)
    assert unasked(mnt, path) and timeless(describe(mnt / "d")) == timeless(before)


@pytest.mark.parametrize("answer, left", [("y\n", ["a"]), ("n\n", ["new"]), ("\n", ["new"]), ("\4", ["new"])])
def test_a_terminal_is_asked(mnt, answer, left):
    shell("mkdir d; touch d/a; mkdir .protofs/snap/s; rm d/a; touch d/new", cwd=mnt)
    master, terminal = os.openpty()
    with open(master, "r+b", 0) as screen, open(terminal, "r+b", 0):
        screen.write(answer.encode())
        done = subprocess.run([PROTOFS, "revert", "d"], cwd=mnt, stdin=terminal, stderr=terminal, stdout=subprocess.DEVNULL)
        shown = b""
        while b"[y/N]" not in shown:
            shown += screen.read(4096)
    assert b"would delete 'd/new'" in shown and os.listdir(mnt / "d") == left and done.returncode == (left != ["a"])


def test_a_database_with_a_log_needs_confirmation(mnt):
    abandon(mnt / "db", "pragma journal_mode=wal", "create table t(v)", FILL)
    save(mnt, "good")
    abandon(mnt / "db", FILL)
    refused("revert", "db", cwd=mnt, says=["-wal", "--yes"])
    assert rows(mnt / "db") == 1000


# ---- Many paths, and options ---------------------------------------------------------------------


@pytest.mark.short
def test_many_paths_take_one_snapshot(mnt):
    names = [f"d/{number}" for number in range(30)] + [f"{RECORDS}/record", "gone/a", "gone/deep/b"]
    shell("mkdir -p d gone/deep; touch gone/unwanted", cwd=mnt)
    shell(f"echo good | tee {' '.join(names)}; mkdir .protofs/snap/good; echo bad | tee new {' '.join(names)}; rm -r gone", cwd=mnt)
    refused("revert", *names, "typo", "-s", "good", cwd=mnt, says=["'typo' did not exist"])
    done = protofs("revert", *names, "d/0", "new", "-s", "good", cwd=mnt)
    assert texts(mnt, *names) == ["good"] * 33 and len(snapshots(mnt)) == 2 and not os.path.exists(mnt / "gone/unwanted")
    assert "'new' did not exist" in done.err and texts(mnt, "new") == ["bad"]


def test_paths_of_two_filesystems_are_refused(mnt, created):
    refused("revert", mnt / "a", created / "b", says=["another filesystem"])


def test_several_copies_go_into_a_directory(mnt, tmp_path):
    shell("mkdir a b; echo 1 | tee a/f b/f b/g; mkdir .protofs/snap/s; rm -r a b", cwd=mnt)
    refused("revert", "a", "b/g", "--to", tmp_path / "new", cwd=mnt, says=["existing directory"])
    refused("revert", "a/f", "b/f", "--to", tmp_path, cwd=mnt, says=["two paths"])
    revert(mnt, "a", "b/g", "--to", tmp_path)
    assert sorted(os.listdir(tmp_path)) == ["a", "g"] and read(tmp_path / "a/f") == b"1\n"


@pytest.mark.short
def test_missing_only_adds(mnt):
    shell("mkdir -p d/sub d/kind; echo 1 | tee d/gone d/changed d/sub/gone d/kind/f; mkdir .protofs/snap/s;"
          "rm -r d/gone d/sub d/kind; echo 2 | tee d/changed d/new d/kind; chmod 700 d; mkdir .protofs/snap/later", cwd=mnt)
    assert revert(mnt, "d", "--missing") == ["+ d/gone", "+ d/sub/", "+ d/sub/gone"]
    assert texts(mnt, "d/changed", "d/new", "d/kind") == ["2"] * 3 and stat.S_IMODE(os.stat(mnt / "d").st_mode) == 0o700


@pytest.mark.parametrize("pattern", ["*.o", "d/*/*.o", "./d/*/*.o", "*/x.o", "/*/x.o", "MNT/d/*/x.o"])
def test_excluded_paths_stay(mnt, pattern):
    shell("mkdir -p d/gone d/both; echo 1 | tee d/gone/{x.o,x.c} d/both/{x.o,x.c}; mkdir .protofs/snap/s;"
          "rm -r d/gone; mkdir d/new; echo 2 | tee d/new/{x.o,x.c} d/both/{x.o,x.c}", cwd=mnt)
    arguments = "d", "-s", "s", "--exclude", pattern.replace("MNT", str(mnt))
    assert revert(mnt, *arguments) == ["M d/both/x.c", "+ d/gone/", "+ d/gone/x.c", "- d/new/x.c"]
    assert texts(mnt, "d/both/x.o", "d/new/x.o") == ["2"] * 2 and os.listdir(mnt / "d/gone") == ["x.c"]
    assert revert(mnt, *arguments) == []
    assert "'typo' matches nothing" in protofs("revert", *arguments, "--exclude=typo", cwd=mnt).err


def test_touch_makes_a_deleted_file_new_for_make(mnt):
    shell("echo good >f; touch -d @5 f; mkdir .protofs/snap/s; rm f", cwd=mnt)
    assert revert(mnt, "f", "--touch") == ["+ f"] and os.stat(mnt / "f").st_mtime > 5
    assert texts(mnt, "f") == ["good"] and revert(mnt, "f", "--touch", "-s", "s") == revert(mnt, "f", "-s", "s") == []


@pytest.mark.root("to mount")
@pytest.mark.parametrize("command", ["mount -t tmpfs none", "mount --bind elsewhere"])
def test_a_nested_mount_is_skipped(mnt, command):
    shell("mkdir -p d/old elsewhere; echo 1 >d/f; mkdir .protofs/snap/s; echo 2 >d/f; mkdir -p d/new/below;"
          f"{command} d/old; {command} d/new/below; echo mine | tee d/old/f d/new/below/f", cwd=mnt)
    try:
        done = protofs("revert", "--yes", "d", cwd=mnt)
        assert done.err.count("another mount") == 2 and texts(mnt, "d/f", "d/old/f", "d/new/below/f") == ["1", "mine", "mine"]
    finally:
        run(["umount", mnt / "d/old", mnt / "d/new/below"])


# ---- What belongs together -----------------------------------------------------------------------


@pytest.mark.short
@pytest.mark.parametrize("path", ["db", "db-wal"])
def test_a_log_of_the_present_goes(mnt, path):
    abandon(mnt / "db", "pragma journal_mode=wal", "create table t(v)", "create index i on t(v)", FILL)
    save(mnt, "good")
    abandon(mnt / "db", FILL, "pragma wal_checkpoint(truncate)", "delete from t where rowid % 7 = 0")
    revert(mnt, path)
    assert rows(mnt / "db") == 500


@pytest.mark.parametrize("mistake", ["rm db", "echo >db", "sqlite3 db 'delete from t'"])
@pytest.mark.parametrize("unfinished", [("pragma journal_mode=wal", FILL), (FILL, "pragma cache_size=5", "begin", FILL)])
def test_a_log_or_journal_of_the_past_returns(mnt, unfinished, mistake, tmp_path):
    abandon(mnt / "db", "create table t(v)", *unfinished)
    save(mnt, "good")
    assert rows(mnt / "db") == 500
    shell(mistake, cwd=mnt)
    revert(mnt, "db", "--to", tmp_path / "copy")
    revert(mnt, "db")
    assert rows(mnt / "db") == rows(tmp_path / "copy") == 500


def test_options_do_not_split_a_database(mnt):
    os.mkdir(mnt / "d")
    abandon(mnt / "d/db", "pragma journal_mode=wal", "create table t(v)", FILL)
    save(mnt, "good")
    shell("sqlite3 d/db 'delete from t where rowid > 7'", cwd=mnt)
    assert revert(mnt, "d", "-s", "good", "--missing") == revert(mnt, "d", "-s", "good", "--exclude=db") == []
    refused("revert", "d", "-s", "good", "--exclude=*-wal", cwd=mnt, says=["exclude both"])
    abandon(mnt / "d/db", FILL)
    os.unlink(mnt / "d/db")
    revert(mnt, "d", "-s", "good", "--missing")
    assert rows(mnt / "d/db") == 500


def test_only_an_exclusion_separates_a_companion(mnt):
    shell("mkdir d; head -c9 /dev/zero >d/db; echo 1 >d/db-log; mkdir .protofs/snap/s; rm d/db; echo 2 >d/db-log", cwd=mnt)
    refused("revert", "d", "-ss", "--missing", cwd=mnt, says=["'d/db-log' has changed too", "without --missing"])
    assert revert(mnt, "d", "-ss", "-n", "--missing", "--exclude=db-log") == ["+ d/db"]
    done = protofs("revert", "d/db", "-ss", "--exclude=d/db-log", cwd=mnt)
    assert done.err == "" and os.path.exists(mnt / "d/db") and texts(mnt, "d/db-log") == ["2"]


def test_other_neighbours_are_no_companions(mnt):
    shell("head -c9 /dev/zero >db; mkdir db.d; echo 1 | tee db2 db. db.same db.d/f; mkdir .protofs/snap/s;"
          "echo 2 | tee db db2 db. db.d/f; chmod 700 db.same; touch db.same; ln -s db db.link", cwd=mnt)
    assert revert(mnt, "db", "-ss") == ["M db"]


def test_a_file_that_is_only_named_like_a_journal_stays(mnt):
    shell("echo 1 | tee dream dream-journal; mkdir .protofs/snap/s; echo 2 | tee dream dream-journal", cwd=mnt)
    assert revert(mnt, "dream") == ["M dream"]


@pytest.mark.short
def test_links_outside_change_too(mnt):
    shell("mkdir x y; echo good >x/f; ln x/f x/g; ln x/f y/f; mkdir .protofs/snap/good; echo bad >x/f; rm x/g", cwd=mnt)
    with open(mnt / "y/f"):
        refused("revert", mnt / "x", says=["rewritten in place"])
    assert "other hard links" in protofs("revert", "--yes", mnt / "x").err
    assert texts(mnt, "y/f") == ["good"] and os.stat(mnt / "y/f").st_nlink == 3
    os.unlink(mnt / "y/f")
    assert revert(mnt, "x", "-s", "good") == []


def test_a_missing_link_shares_the_file_of_an_earlier_revert(mnt):
    shell("mkdir d; echo 1 >d/f; ln d/f d/g; mkdir .protofs/snap/s; rm -r d", cwd=mnt)
    revert(mnt, "d")
    os.unlink(mnt / "d/g")
    assert revert(mnt, "d", "-s", "s", "--missing") == ["+ d/g"] and os.path.samefile(mnt / "d/f", mnt / "d/g")


@pytest.mark.parametrize("first", ["echo 1 >d/a", "echo 2 >d/a"])
def test_a_linked_file_that_replaced_its_like_is_not_claimed_twice(mnt, first):
    shell(f"mkdir d; {first}; echo 1 >d/b; touch -d @5 d/?; mkdir .protofs/snap/s", cwd=mnt)
    before = describe(mnt / "d")
    shell("mv d/a d/b; cat .protofs/snap/s/d/b >d/b; touch -d @5 d/b; ln d/b outside", cwd=mnt)
    revert(mnt, "d", "-s", "s")
    assert timeless(describe(mnt / "d")) == timeless(before) and revert(mnt, "d", "-s", "s") == []


def test_a_split_of_links_is_reported(mnt):
    shell("echo good >f; ln f g; mkdir .protofs/snap/good; rm f", cwd=mnt)
    assert "no longer shares" in protofs("revert", mnt / "f").err and revert(mnt, "f", "-s", "good") == []


@pytest.mark.short
def test_a_directory_gets_its_acls_and_attributes_back(mnt):
    os.mkdir(mnt / "d", 0o700)
    for name in ACCESS, DEFAULT:
        os.setxattr(mnt / "d", name, acl(7, 0, 7, 0, [(4002, 7)]))
    os.setxattr(mnt / "d", "user.old", b"1")
    save(mnt, "good")
    before = describe(mnt / "d")
    for name in ACCESS, DEFAULT, "user.old":
        os.removexattr(mnt / "d", name)
    os.setxattr(mnt / "d", "user.new", b"2")
    after = describe(mnt / "d")
    save(mnt, "bad")
    for name, wanted in ("good", before), ("bad", after):
        assert revert(mnt, "d", "-s", name) == ["M d/"] and describe(mnt / "d") == wanted


# ---- Obstacles -----------------------------------------------------------------------------------


@pytest.mark.short
@pytest.mark.parametrize("use", ["file = open('d/b', 'a')",
                                 "fd = os.open('d/b', os.O_RDWR); ctypes.CDLL(None).mmap(0, 2, 3, 1, fd, 0); os.close(fd)"])
def test_writers_are_named_before_anything_changes(mnt, use):
    shell("mkdir d; echo 1 | tee d/a d/b; mkdir .protofs/snap/s; echo 2 | tee d/a d/b d/c", cwd=mnt)
    program = [sys.executable, "-c", f"import ctypes, os; {use}; print(flush=True); input()"]
    with subprocess.Popen(program, cwd=mnt, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer, open(mnt / "d/a"):
        writer.stdout.readline()
        with open(mnt / "d/c", "a"):
            for option in [], ["--dry-run"]:
                refused("revert", "d", *option, cwd=mnt, says=["'d/b' is open for writing", "'d/c' is open", "2 obstacles"])
        assert texts(mnt, "d/a") == ["2"] and snapshots(mnt) == ["s"]
        assert "in use" in protofs("revert", "d", "--yes", "--force", cwd=mnt).err and texts(mnt, "d/a", "d/b") == ["1", "1"]
        writer.stdin.write(b"\n")


@pytest.mark.parametrize("mistake", ["echo 2 >", "rm"])
def test_the_appender_of_a_record_is_named(mnt, mistake):
    shell(f"echo 1 >{RECORDS}/log; mkdir .protofs/snap/s; {mistake} {RECORDS}/log", cwd=mnt)
    with open(mnt / f"{RECORDS}/log", "ab", buffering=0) as appender:
        appender.write(b"more")
        os.fsync(appender.fileno())
        refused("revert", mnt / RECORDS, "-s", "s", says=["open for writing"])
    assert revert(mnt, RECORDS, "-s", "s") == [f"M {RECORDS}/log"]


def test_a_writer_that_starts_during_the_copy_is_found(mnt, tmp_path):
    need("strace")
    shell("echo 1 >f; mkdir .protofs/snap/s; echo 2 >f", cwd=mnt)
    with Tester(mnt).stopped_at("copy_file_range", "revert", "f", trace=tmp_path / "trace") as resume, open(mnt / "f", "a"):
        done = resume()
    assert done.code == 1 and "open for writing" in done.err and texts(mnt, "f") == ["2"]


def test_read_only_directories_of_the_user_are_no_obstacle(owner):
    owner.shell("mkdir -p p/old p/both; echo 1 | tee p/old/f p/both/f; chmod 555 p/* p; mkdir .protofs/snap/s")
    before = describe(owner.mnt / "p")
    owner.shell("chmod -R u+w p; rm -r p/old; mkdir -p p/new/deep; echo 2 | tee p/new/deep/f p/both/f; chmod -R a-w p")
    after = describe(owner.mnt / "p")
    save(owner.mnt, "later")
    for name, wanted in ("s", before), ("later", after):
        owner.protofs("revert", "p", "-s", name)
        assert timeless(describe(owner.mnt / "p")) == timeless(wanted)
    owner.shell("chmod 600 p/both")
    assert "chmod -R u+rX" in owner.protofs("revert", "p", ok=1).err


@pytest.mark.root("to act as another user")
def test_what_another_user_may_not_change_is_named():
    with Tester.guest("--undo=no") as guest:
        mnt = guest.mnt
        shell("mkdir -p home/{theirs,sticky,mode}; echo 1 | tee home/{own,theirs/f,sticky/f}; chown nobody: home home/own;"
              "chmod 1777 home/sticky; mkdir .protofs/snap/s; echo 2 | tee home/{own,theirs/f,sticky/f}; chmod 775 home/mode", cwd=mnt)
        before = describe(mnt / "home")
        said = guest.protofs("revert", "home", ok=1).err
        assert all(f"'home/{name}'" in said for name in ("theirs", "sticky/f", "mode")) and describe(mnt / "home") == before
        arguments = "revert", "home", "-ss", "--exclude=theirs", "--exclude=sticky", "--exclude=mode"
        guest.protofs(*arguments)
        assert texts(mnt, "home/own") == ["1"] and guest.protofs(*arguments).out.startswith("unchanged")


@pytest.mark.root("to act as another user")
def test_a_group_that_cannot_return_passes_on_no_access():
    with Tester.guest("--undo=no") as guest:
        shell("mkdir home; echo 1 >home/f; chmod 640 home/f; chown nobody:0 home home/f; mkdir .protofs/snap/s; rm home/f", cwd=guest.mnt)
        assert "only root can keep" in guest.protofs("revert", "home/f").err
        st = os.stat(guest.mnt / "home/f")
        assert (st.st_gid, stat.S_IMODE(st.st_mode)) == (NOBODY, 0o600)


def test_what_a_killed_revert_has_left_does_not_stop_the_next(mnt):
    need("strace")
    shell("mkdir d .protofs/snap/empty d/sub; echo 1 >d/sub/f; mkdir .protofs/snap/s; echo 2 >d/sub/f", cwd=mnt)
    Tester(mnt).kill_at(("copy_file_range", 1), "revert", "--yes", "d/sub")
    wait_for(lambda: len(os.listdir(mnt / "d/sub")) == 2, "the staging directory")
    revert(mnt, "d", "-s", "empty")
    assert os.listdir(mnt / "d") == []


# ---- Output --------------------------------------------------------------------------------------


def test_printed_paths_exist(mnt):
    shell(f"echo 1 >{RECORDS}/r; mkdir .protofs/snap/s; rm {RECORDS}/r", cwd=mnt)
    assert revert(mnt, "atoms/") == [f"+ {RECORDS}/r"]


@pytest.mark.short
def test_every_listed_time_selects_its_state(mnt, monkeypatch):
    monkeypatch.setenv("TZ", "XYZ+7")
    for number in range(1, 6):
        write(mnt / "file", bytes(number))
        save(mnt, number)
    write(mnt / "file", b"")
    for text in protofs("snapshot", "list", mnt).out, at_terminal("snapshot", "list", mnt), at_terminal("history", mnt / "file"):
        found = [(re.findall(r"\d{4}-\d\d-\d\d[T ][\d:.]+Z?", line)[-1], line[-1]) for line in text.splitlines() if line[-1].isdigit()]
        assert len(found) == 5
        for time, name in found:
            assert json.loads(protofs("revert", mnt / "file", "--at", time, "-n", "--json").out)["snapshot"] == name


def test_a_time_of_modification_selects_its_version(mnt):
    for day in "123":
        shell(f"echo {day} >f; touch -d '2020-01-0{day} 12:00:00.5Z' f; mkdir .protofs/snap/{day}", cwd=mnt)
    assert "2020-01-02T12:00:00Z" in protofs("history", mnt / "f").out
    assert revert(mnt, "f", "--at=2020-01-02T12:00:00Z") == ["M f"] and texts(mnt, "f") == ["2"]


def test_history_says_what_differs(mnt):
    for number, change in enumerate(["echo 1 >f", "echo 2 >f", "chmod 600 f", "setfattr -n user.a f", "ln f g", "touch -d 2020-01-01 f"]):
        shell(change, cwd=mnt)
        save(mnt, number)
    assert [version["differs"][:1] for version in json.loads(protofs("history", mnt / "f", "--json").out)] == [
        [], ["mtime"], ["links"], ["xattrs"], ["mode"], ["contents"]]
    assert "mode 0644" in at_terminal("history", mnt / "f")


def test_a_terminal_gets_a_summary_of_a_large_directory(mnt):
    shell("mkdir -p d/many .protofs/snap/s; touch d/main.c d/many/{1..300}", cwd=mnt)
    lines = at_terminal("history", mnt / "d").splitlines()
    assert lines[1:3] == [f"+ {mnt}/d/main.c", f"  300 added in {mnt}/d/many"] and len(lines) == 5
    assert len(protofs("history", mnt / "d").out.splitlines()) == 302


def test_wrong_options_are_refused():
    for args in ["--to=-"], ["--earlier", "--at=now"], ["--earlier", "--missing"], ["--missing", "--to=x"], ["--exclude="], [""]:
        refused("revert", "file", *args, code=2)
