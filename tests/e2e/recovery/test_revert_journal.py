"""`protofs revert` with the journal as its source: the version that it chooses, its question, and its options."""
import json
import os
import re
import stat
import subprocess
import time

import pytest

from lib import MIB, PROTOFS, Store, need, protofs, read, refused, run, write
from revert_lib import FILL, Tester, abandon, command, describe, revert, rows, snapshots, texts, timeless, unasked

RECORDS = "atoms/by-name"


@pytest.fixture
def mnt():
    with Store() as store, store.mount() as mnt:
        yield mnt


def now():
    return "--at=@%d.%09d" % divmod(time.time_ns(), 10**9)


# ---- Files ---------------------------------------------------------------------------------------


@pytest.mark.short
@pytest.mark.parametrize("separate", [False, True], ids=["one-line", "two-commands"])
@pytest.mark.parametrize("name, mistake", [
    ("f", "rm f"), ("f", "echo bad >f"), ("f", ": >f"), ("f", "truncate -s1 f"), ("f", "echo bad | tee -a f"), ("f", "mv f g"),
    ("f", "sed -i s/good/bad/ f"), ("f", "echo bad | dd of=f conv=notrunc"), ("f", "ln -sf nowhere f"),
    ("f", "perl -e 'rename qw(f f~); open F, q(>f); print F 1; close F; unlink q(f~)'"),
    (f"{RECORDS}/r", f"rm {RECORDS}/r"), (f"{RECORDS}/r", f"echo bad >{RECORDS}/r")])
def test_a_file_gets_its_previous_version_at_once(mnt, name, mistake, separate):
    for script in [f"echo good >{name}", mistake] if separate else [f"echo good >{name}; {mistake}"]:
        command(mnt, script)
    done = protofs("revert", name, cwd=mnt)
    assert re.search(rf"^[+M] {name}\n(- .*\n)?brought back the state of \S+ +journal, before step \d+$", done.out, re.M)
    assert texts(mnt, name) == ["good"] and "--earlier" in done.err
    assert not [left for left in os.listdir(mnt) if left.startswith(("sed", "f~", "g"))]
    assert protofs("revert", name, cwd=mnt).out.startswith("unchanged since") and texts(mnt, name) == ["good"]


@pytest.mark.parametrize("save", [":w", ":set backupcopy=no | w"])
def test_the_second_save_of_one_editor_is_undone_alone(mnt, save):
    need("vim")
    command(mnt, "echo first >f")
    run(["vim", "-es", "-u", "NONE", "-i", "NONE", "-N", "+s/first/good/", f"+{save}", "+s/good/bad/", f"+{save}", "+q", "f"], cwd=mnt)
    assert unasked(mnt, "f") == ["M f"] and texts(mnt, "f") == ["good"]
    assert unasked(mnt, "f", "--earlier") == ["M f"] and texts(mnt, "f") == ["first"]


def test_a_file_that_was_moved_over_another_returns_too(mnt):
    command(mnt, "echo a >a; echo b >b; mv a b")
    assert unasked(mnt, "b") == ["+ a", "M b"] and texts(mnt, "a", "b") == ["a", "b"]


def test_a_moved_file_returns_with_its_later_work(mnt):
    command(mnt, "echo 1 >a; mv a b")
    command(mnt, "echo 2 >>b")
    unasked(mnt, "a")
    assert read(mnt / "a") == b"1\n2\n"


@pytest.mark.parametrize("mistake, other", [("mv a b; echo new >a", "a"), ("echo 2 >b; cp b b.copy", "b.copy")])
def test_a_file_that_is_not_named_is_destroyed_only_after_a_question(mnt, mistake, other):
    command(mnt, "echo a >a; head -c9 /dev/zero >b")
    command(mnt, mistake)
    before = describe(mnt)
    refused("revert", "b", cwd=mnt, says=[f"'{other}'", "--yes"])
    assert describe(mnt) == before


@pytest.mark.parametrize("writer", ["sleep 1.2; echo bad", "echo bad; sleep 1.2; echo worse"])  # sleeps: a slow writer
def test_a_slow_writer_leaves_no_partial_version(mnt, writer):
    command(mnt, "echo good >f")
    command(mnt, f"({writer}) >f")
    assert unasked(mnt, "f") == ["M f"] and texts(mnt, "f") == ["good"]


def test_attributes_return_without_older_contents(mnt):
    command(mnt, "echo 1 >f; chmod 640 f; echo 2 >f; chmod 777 f")
    assert unasked(mnt, "f") == ["M f"] and texts(mnt, "f") == ["2"] and stat.S_IMODE(os.stat(mnt / "f").st_mode) == 0o640


@pytest.mark.short
@pytest.mark.parametrize("name, save", [("f", "echo {} >f"), ("f", "sed -i s/.*/{}/ f"), (f"{RECORDS}/r", f"echo {{}} >{RECORDS}/r")])
def test_earlier_passes_through_all_versions_and_then_the_snapshots(mnt, name, save):
    protofs("config", "set", mnt, "undo=no")
    command(mnt, f"echo oldest >{name}; mkdir .protofs/snap/s; echo a >{name}")
    protofs("config", "set", mnt, "undo=yes")
    for text in "babc":
        command(mnt, save.format(text))
    assert unasked(mnt, name) and texts(mnt, name) == ["b"]
    for text in "a", "b", "a", "oldest":
        assert unasked(mnt, name, "--earlier") == [f"M {name}"] and texts(mnt, name) == [text]
        assert unasked(mnt, name) == []


def test_of_several_files_only_those_of_the_last_command_go_back(mnt):
    for script in "echo good | tee a b c gone", "rm gone; echo wanted >a", "sed -i s/good/bad/ b c":
        command(mnt, script)
    assert unasked(mnt, "a", "b", "c", "gone") == ["M b", "M c", "+ gone"] and unasked(mnt, "a", "b", "c", "gone") == []
    assert texts(mnt, "a", "b", "c", "gone") == ["wanted", "good", "good", "good"]


@pytest.mark.parametrize("wider", [["src"], ["src/1.c", "src/2.c", "src/3.c"], ["."]])
@pytest.mark.parametrize("mistake", ["sed -i s/good/bad/ src/*.c", "echo bad | tee src/*.c", "rm src/*.c"])
def test_a_wider_revert_finishes_a_narrower_one(mnt, mistake, wider):
    command(mnt, "mkdir src; echo good | tee src/1.c src/2.c src/3.c")
    command(mnt, mistake)
    unasked(mnt, "src/2.c")
    assert len(revert(mnt, *wider)) == 2 and texts(mnt, "src/1.c", "src/2.c", "src/3.c") == ["good"] * 3
    assert revert(mnt, *wider) == revert(mnt, "src/1.c") == []


def test_an_interrupted_revert_is_finished(mnt):
    need("strace")
    command(mnt, "echo good >f; echo bad >f")
    Tester(mnt).kill_at(("copy_file_range", 1), "revert", "f")
    assert unasked(mnt, "f") == ["M f"] and texts(mnt, "f") == ["good"]


def test_a_version_that_is_not_kept_comes_from_a_snapshot(mnt):
    write(mnt / "large", bytes(9 * MIB))
    command(mnt, "mkdir .protofs/snap/s; echo bad | dd of=large conv=notrunc")
    done = protofs("revert", "large", cwd=mnt)
    assert "has not kept" in done.err and "snapshot s" in done.out and read(mnt / "large") == bytes(9 * MIB)
    assert unasked(mnt, "large") == []


@pytest.mark.parametrize("mode", ["delete", "truncate", "persist", "wal"])
def test_a_database_goes_back_by_one_commit_at_a_time(mnt, mode):
    for statement in "create table t(v)", *["insert into t values (1)"] * 3, "delete from t":
        run(["sqlite3", mnt / "db", f"pragma journal_mode={mode}", statement])
    for count, option in (3, []), (2, ["--earlier"]), (1, ["--earlier"]):
        unasked(mnt, "db", *option)
        assert rows(mnt / "db") == count


@pytest.mark.parametrize("mistake", [None, "rm db", "rm db-wal db-shm db"])
def test_a_database_returns_with_its_log(mnt, mistake, tmp_path):
    abandon(mnt / "db", "pragma journal_mode=wal", "create table t(v)", FILL)
    command(mnt, mistake) if mistake else abandon(mnt / "db", "delete from t")
    unasked(mnt, "db", "--to", tmp_path / "copy")
    assert rows(tmp_path / "copy") == 500
    unasked(mnt, "db")
    assert rows(mnt / "db") == 500


def test_options_do_not_split_a_database(mnt):
    os.mkdir(mnt / "d")
    abandon(mnt / "d/db", "pragma journal_mode=wal", "create table t(v)", FILL)
    command(mnt, "sqlite3 d/db 'delete from t where rowid > 7'")
    before = describe(mnt / "d")
    for option in "--missing", "--exclude=db":
        refused("revert", "d", "--yes", option, cwd=mnt, says=["no earlier version"])
        assert describe(mnt / "d") == before
    revert(mnt, "d", "--exclude=*-wal")
    assert rows(mnt / "d/db") == 500


def test_a_writer_is_an_obstacle(mnt):
    command(mnt, "echo good >f; echo bad >f")
    with open(mnt / "f", "a"):
        for option in [], ["--dry-run"]:
            refused("revert", "f", *option, cwd=mnt, says=["open for writing", "--force"])
        assert unasked(mnt, "f", "--force") == ["M f"] and texts(mnt, "f") == ["good"]


def test_an_ordinary_user_can_revert():
    with Tester.ordinary() as owner:
        owner.shell("mkdir d; echo good | tee d/a d/b; chmod 444 d/b; echo bad >d/a")
        owner.protofs("revert", "d/a")
        owner.shell("rm -rf d")
        owner.protofs("revert", "d", "--to", "copy")
        owner.protofs("revert", "d")
        assert texts(owner.mnt, "d/a", "d/b", "copy/a", "copy/b") == ["good"] * 4


# ---- Directories ---------------------------------------------------------------------------------


@pytest.mark.short
@pytest.mark.parametrize("mistake", ["rm -r d/sub d/a", "mv d/sub d/moved", "mv d/a elsewhere"])
def test_the_work_of_others_stays(mnt, mistake):
    command(mnt, "mkdir -p d/sub; echo 1 | tee d/a d/log d/sub/f outside")
    before = describe(mnt / "d")
    command(mnt, f"{mistake}; rm outside")
    command(mnt, "echo 2 >>d/log; echo new >d/new; touch d/tmp; rm d/tmp")
    assert unasked(mnt, "d") and unasked(mnt, "d") == [] and not os.path.exists(mnt / "outside")
    after = describe(mnt / "d")
    assert after.pop("/new") and after.pop("/log").contents == b"1\n2\n" and before.pop("/log") and after == before


@pytest.mark.short
@pytest.mark.parametrize("separate", [False, True], ids=["one-line", "two-commands"])
@pytest.mark.parametrize("path", ["d", "d/sub/f", f"{RECORDS}/d"])
def test_a_missing_path_returns_with_its_parents(mnt, path, separate):
    scripts = [f"mkdir -p {top}/sub; echo 1 | tee {top}/a {top}/sub/f" for top in ("d", f"{RECORDS}/d")] + [f"rm -r d {RECORDS}/d"]
    for script in scripts if separate else [";".join(scripts)]:
        command(mnt, script)
    wanted = [f"+ {path}{rest}" for rest in ("/", "/a", "/sub/", "/sub/f")]
    assert unasked(mnt, path) == (["+ d/", "+ d/sub/", "+ d/sub/f"] if path == "d/sub/f" else wanted)
    assert texts(mnt, path.removesuffix("/sub/f") + "/sub/f") == ["1"]


@pytest.mark.short
@pytest.mark.parametrize("mistake, says", [("rm d/a; touch d/new", "would delete 'd/new'"), ("echo 2 >d/a", "would change 'd/a'"),
                                           ("sed -i s/1/2/ d/a", "would change 'd/a'"), ("chmod -R 777 d", "would change 'd'")])
def test_a_script_gets_the_command_that_changes_present_files(mnt, mistake, says):
    command(mnt, "mkdir d; echo 1 >d/a")
    before = timeless(describe(mnt / "d"))
    command(mnt, mistake)
    after = describe(mnt / "d")
    said = protofs("revert", "d", cwd=mnt, ok=1).err
    assert says in said and "--yes" in said and unasked(mnt, "d", "--dry-run") and describe(mnt / "d") == after
    protofs(*re.search("To do this: protofs (.*)", said)[1].split(), cwd=mnt)
    assert timeless(describe(mnt / "d")) == before and unasked(mnt, "d") == []


@pytest.mark.parametrize("answer, meanwhile, left", [("y", ":", ["a"]), ("n", ":", ["new"]), ("y", "echo work >d/new", ["new"])])
def test_a_terminal_is_asked(mnt, answer, meanwhile, left):
    command(mnt, "mkdir d; touch d/a")
    command(mnt, "rm d/a; touch d/new")
    master, terminal = os.openpty()
    with open(master, "r+b", 0) as screen, open(terminal, "r+b", 0):
        with subprocess.Popen([PROTOFS, "revert", "d"], cwd=mnt, stdin=terminal, stderr=terminal, stdout=subprocess.DEVNULL) as done:
            shown = b""
            while b"[y/N]" not in shown:
                shown += screen.read(4096)
            command(mnt, meanwhile)
            screen.write(f"{answer}\n".encode())
    assert b"would delete 'd/new'" in shown and os.listdir(mnt / "d") == left and done.returncode == (left != ["a"])


@pytest.mark.parametrize("mistake", ["git rebase -q --onto HEAD~3 HEAD~2", "git stash drop -q", "git reset -q --hard HEAD~2"])
def test_a_command_of_git_is_undone_from_its_start(mnt, mistake):
    command(mnt, "git init -q p; cd p; git config user.name a; git config user.email a@example.com;"
            "for i in 1 2 3 4; do echo $i >f$i; git add .; git commit -qm$i; done; echo 5 >f1; git stash -q")
    before = timeless(describe(mnt / "p"))
    command(mnt / "p", mistake)
    revert(mnt, "p")
    assert timeless(describe(mnt / "p")) == before


def test_later_work_in_the_same_file_is_a_conflict(mnt):
    for script in "mkdir d; echo 1 | tee d/a d/b", "echo 2 | tee d/a d/b", "echo work >>d/b":
        command(mnt, script)
    refused("revert", "d", "--yes", cwd=mnt, says=["d/b", "changed since", "--exclude"])
    assert revert(mnt, "d", "--exclude=b") == ["M d/a"] and texts(mnt, "d/a", "d/b") == ["1", "2\nwork"]


def test_earlier_undoes_one_more_command(mnt):
    for script in "mkdir d; echo 1 | tee d/f d/gone", "echo 2 >d/f", "rm d/gone", "echo 3 >d/f":
        command(mnt, script)
    for option, changes, text in ([], ["M d/f"], "2"), (["--earlier"], ["+ d/gone"], "2"), (["--earlier"], ["M d/f"], "1"), ([], [], "1"):
        assert revert(mnt, "d", *option) == changes and texts(mnt, "d/f") == [text]
    refused("revert", "d", "--earlier", cwd=mnt, says=["no earlier version"])


# ---- Options -------------------------------------------------------------------------------------


@pytest.mark.short
def test_missing_goes_further_back_each_time(mnt):
    for script in "mkdir d; echo 1 | tee d/a d/b d/c", "rm d/a", "rm d/b; echo 2 | tee d/c d/new", "sed -i s/2/3/ d/c":
        command(mnt, script)
    assert [unasked(mnt, "d", "--missing") for _ in range(2)] == [["+ d/b"], ["+ d/a"]] and texts(mnt, "d/c", "d/new") == ["3", "2"]
    refused("revert", "d", "--missing", cwd=mnt, says=["no earlier version"])


def test_excluded_directories_stay(mnt):
    command(mnt, "mkdir -p d/modules; echo 1 | tee d/a d/modules/m")
    command(mnt, "rm -r d/*; mkdir -p d/new/modules; touch d/new/f d/new/modules/m")
    assert revert(mnt, "d", "--exclude=modules") == ["+ d/a", "- d/new/f"] and revert(mnt, "d", "--exclude=modules") == []
    assert os.path.exists(mnt / "d/new/modules/m") and not os.path.exists(mnt / "d/modules")


def test_the_top_includes_the_records_unless_they_are_left_out(mnt):
    command(mnt, f"echo 1 | tee f {RECORDS}/r")
    command(mnt, f"rm f {RECORDS}/r")
    assert unasked(mnt, ".", "--no-records") == ["+ ./f"] and unasked(mnt, ".") == [f"+ ./.protofs/{RECORDS}/r"]


@pytest.mark.short
@pytest.mark.parametrize("path, mistake", [
    ("d", "rm -r d"), ("d/a", "rm d/a"), ("d/a", "echo 2 >d/a"), ("d/a", "echo 2 | tee -a d/a"), ("d/a", "sed -i s/1/2/ d/a"),
    ("d", "rm d/link; mv d/sub d/moved; echo 2 | tee d/a d/new d/moved/f; chmod 700 d"), ("d", "rm -r d; mkdir d; touch d/a")])
def test_a_copy_leaves_the_present_alone(mnt, path, mistake, tmp_path):
    command(mnt, "mkdir -p d/sub; echo 1 | tee d/a d/same d/sub/f; chmod 640 d/a; setfattr -n user.a -v1 d/a; ln -s a d/link")
    write(mnt / "taken", b"")
    before = describe(mnt / path)
    command(mnt, mistake)
    after = describe(mnt, omit="^(.protofs|copy|atoms|snap|.ctl|roots|space|wal)$")
    for to in mnt / "copy", tmp_path / "copy":
        assert unasked(mnt, path, "--to", to, "-n") and not os.path.exists(to)
        assert unasked(mnt, path, "--to", to)[0].startswith(f"+ {to}")
        assert describe(to) == before if to == mnt / "copy" else read(f"{to}{'/a' * (path == 'd')}") == b"1\n"
    refused("revert", path, "--to", mnt / "taken", cwd=mnt, says=["exists"])
    assert describe(mnt, omit="^(.protofs|copy|atoms|snap|.ctl|roots|space|wal)$") == after


def test_a_record_is_copied_as_a_file(mnt, tmp_path):
    command(mnt, f"echo 1 >{RECORDS}/r.json; echo 2 >{RECORDS}/r.json")
    unasked(mnt, f"{RECORDS}/r.json", "--to", tmp_path)
    assert read(tmp_path / "r.json") == b"1\n"


@pytest.mark.parametrize("option, is_new", [([], False), (["--touch"], True)])
def test_a_deleted_file_keeps_its_time_unless_it_is_touched(mnt, option, is_new):
    command(mnt, "echo good >f; touch -d @5 f; rm f")
    assert unasked(mnt, "f", *option) == ["+ f"] and (os.stat(mnt / "f").st_mtime > 5) == is_new


@pytest.mark.short
def test_json_names_the_step_and_the_snapshot_with_the_replaced_files(mnt):
    command(mnt, "echo good >f; echo bad >f")
    done = json.loads(protofs("revert", "f", "--json", cwd=mnt).out)
    assert done.pop("time") and done.pop("step") > 0 and (saved := done.pop("saved")) in snapshots(mnt)
    assert done == {"source": "journal", "saved_suffix": None, "changes": [{"change": "modified", "path": "f"}]}
    unasked(mnt, "f", "--snapshot", saved)
    assert texts(mnt, "f") == ["bad"]
    command(mnt, "echo worse >f")
    assert json.loads(protofs("revert", "f", "--json", "--discard", cwd=mnt).out)["saved"] is None


@pytest.mark.short
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_time_is_exact(mnt, has_snapshot):
    command(mnt, "mkdir d; echo 0 | tee d/a d/b" + "; mkdir .protofs/snap/s" * has_snapshot)
    states = {}
    for script in "echo 1 >d/a", "rm d/b; mkdir d/sub", "mv d/a d/sub; chmod 700 d/sub", "rm -r d/sub; echo 2 >d/b":
        command(mnt, script)
        states[now()] = timeless(describe(mnt / "d"))
    for at, state in states.items():
        assert "journal" in protofs("revert", "d", at, cwd=mnt).out and timeless(describe(mnt / "d")) == state
        assert unasked(mnt, "d", at) == []
    refused("revert", "d/b", list(states)[1], cwd=mnt, says=["did not exist"])
    assert texts(mnt, "d/b") == ["2"]
    command(mnt, "echo 3 | tee d/b d/new")
    done = protofs("revert", "d/b", "d/new", list(states)[-1], cwd=mnt)
    assert "'d/new' did not exist" in done.err and texts(mnt, "d/b", "d/new") == ["2", "3"]
    refused("revert", "d", "--at=1 hour ago", cwd=mnt, says=["that old"])


def test_a_time_prefers_a_snapshot_that_is_as_exact(mnt):
    command(mnt, "echo 1 >f; mkdir .protofs/snap/s; echo other >g")
    at = now()
    command(mnt, "echo 2 >f")
    assert "snapshot s" in protofs("revert", "f", at, cwd=mnt).out and texts(mnt, "f") == ["1"]
