"""A bare `protofs undo` in a real terminal: which command it proposes, and when it asks."""
import contextlib
import os

import pytest

from lib import PROTOFS, check, check_eq, check_in, let_time_pass, need, read, run, wait_for
from terminal import terminal
from undo_lib import FILES, GIT, check_state, command, log, mounted, state

AGENT = """python3 -c "import subprocess, sys; [subprocess.run(['bash', '-c', c], check=True, %s) for c in sys.argv[1:]]" """


@contextlib.contextmanager
def prepared(*setup):
    with mounted() as mnt, terminal(mnt) as shell:
        for line in FILES, *setup:
            shell.type(line)
        let_time_pass(1.1, "a shell's own changes within a second are one step")
        yield mnt, shell, state(mnt)


@pytest.mark.parametrize("mistake", [
    pytest.param("rm -r src", marks=pytest.mark.short), "rm notes && mv src x", "find . -name '*.h' | xargs -n1 rm",
    "for f in src/*.c; do sleep .3; mv $f $f.txt; done", "sh -c 'rm notes; sleep 1.5; rm -r src'",  # sleeps: slow mistakes
    "cd src; rm -r ../src"])
def test_names_return_at_once(mistake):
    with prepared() as (mnt, shell, before):
        shell.type(mistake)
        shell.type("protofs undo")
        check_state(mnt, before, "the files")


def test_anything_else_needs_a_yes_and_new_files_their_own():
    with prepared() as (mnt, shell, before):
        shell.type("sed -i s/good/bad/ src/1.c; cp notes new")
        spoiled = state(mnt)
        check_in("restore     src/1.c", shell.type("protofs undo", ["n"], ok=1).out, "the plan")
        check_state(mnt, spoiled, "the files after a no")
        check_in("remove      new", shell.type("protofs undo", ["y", "n"]).out, "the second question")
        check(read(mnt / "src/1.c") == b"good 1\n" and os.path.exists(mnt / "new"), "only the first question had a yes")
        shell.type("protofs undo", ["y"])
        check_state(mnt, before, "the files")


def test_going_further_back_asks():
    with prepared("rm notes") as (mnt, shell, before):
        shell.type("rm -r src")
        shell.type("protofs undo")
        check_in("itself an undo", shell.type("protofs undo", ["n"], ok=1).out, "the second undo")
        check_state(mnt, before, "the files")


def test_a_file_that_was_made_on_the_same_line_returns():
    with prepared() as (mnt, shell, _):
        shell.type("echo hi >f; rm f")
        shell.type("protofs undo")
        check(read(mnt / "f") == b"hi\n", "the file has not returned")


def test_a_command_that_still_runs_is_refused():
    with prepared() as (mnt, shell, _):
        shell.type("sh -c 'rm notes; sleep 1000; true' &")
        wait_for(lambda: not os.path.exists(mnt / "notes"), "the deletion")
        check_in("still runs", shell.type("protofs undo", ok=1).out, "the refusal")
        shell.type("kill %1; wait")


def test_a_server_a_history_and_a_prompt_hide_no_mistake():
    need("git")
    prompt = "HISTFILE=$PWD/.history; PROMPT_COMMAND='history -a; git status >/dev/null'"
    with prepared(GIT, prompt, "(while sleep .2; do date >beat; done) &") as (mnt, shell, _):  # sleeps: a heartbeat
        shell.type("rm -r src")
        shell.type("sleep 1.5; ls")  # sleeps: the heartbeat goes on after the mistake
        shell.type("protofs undo")
        check(os.path.exists(mnt / "src/lib/1.h"), "the directory has not returned")
        shell.type("kill %1; wait")


def test_another_terminal_asks():
    with prepared() as (mnt, shell, before), terminal(mnt) as other:
        shell.type("rm -r src")
        check_in("not given in this terminal", other.type("protofs undo", ["y"]).out, "the question")
        check_state(mnt, before, "the files")


@pytest.mark.parametrize("how", ["start_new_session=True", "stdin=subprocess.DEVNULL"])
def test_an_agent_undoes_only_its_last_command(how):
    with prepared() as (mnt, shell, _):
        shell.type(AGENT % how + "'cp notes good' 'rm notes; rm -r src' 'protofs undo'")
        check(all(os.path.exists(mnt / name) for name in ("good", "notes", "src/1.c")), f"the files are {os.listdir(mnt)}")


def test_a_session_is_divided_at_its_pauses():
    with prepared() as (mnt, shell, _):
        shell.type("""python3 -q -i -c "import os, sys; sys.ps1 = '<0:' + 'ready>'" """)
        shell.type("os.link('notes', 'work'); open('.swap', 'w').close()")
        let_time_pass(1.5, "a pause ends a part")
        shell.type("os.unlink('src/1.c')")
        let_time_pass(1.5, "a pause ends a part")
        shell.type("os.unlink('.swap'); exit()")
        check_in("earlier changes, which stay", shell.type("protofs undo", ["y"]).out, "the answer")
        check([os.path.exists(mnt / name) for name in ("work", "src/1.c", ".swap")] == [True, True, False], "other parts were undone")


def test_files_that_change_during_the_question_stay():
    with prepared() as (mnt, shell, _), terminal(mnt) as other:
        shell.type("echo oops >notes")
        shell.keys("protofs undo\n")
        shell.read_until(r"\[y/N\] $")
        other.type("echo theirs >>notes")
        check_in("changed while it was asking", shell.type("y", ok=1).out, "the refusal")
        check(read(mnt / "notes") == b"oops\ntheirs\n", "the later work is gone")


def test_yes_covers_neither_a_guess_nor_new_files():
    with prepared("echo bad >notes") as (mnt, shell, before):
        shell.type("rm -r src")
        shell.type("protofs undo --yes")
        check_in("To do this: protofs undo", shell.type("protofs undo --yes", ok=1).out, "the second undo")
        shell.type("touch new")
        check_in("--yes --remove", shell.type("protofs undo --yes", ok=1).out, "the undo of a new file")
        shell.type("rm new")
        check_state(mnt, before, "the files")


def test_the_idle_shell_of_another_terminal_is_no_running_command():
    with prepared() as (mnt, shell, before), terminal(mnt) as other:
        shell.type("echo bad >notes")
        other.type("protofs undo", ["y"])
        check_state(mnt, before, "the files")


def test_a_conflict_shows_what_could_be_undone():
    with prepared() as (mnt, shell, before):
        shell.type("sed -i s/good/bad/ src/1.c src/2.c")
        shell.type("cp notes src/1.c")
        steps = log(mnt)[1]["steps"]
        check_in("src/2.c", shell.type(f"protofs undo {steps}", ok=8).out, "the refusal")


def test_outside_of_two_mounts_none_is_guessed():
    with mounted() as first, mounted() as second:
        for mnt in first, second:
            command(mnt, "echo 1 >f; rm f")
        for name in "log", "undo":
            check_in("name a path in one", run([PROTOFS, name], cwd="/", ok=1).err, name)


@pytest.mark.root("for another user")
def test_a_script_has_a_line_for_each_user():
    with mounted("allow_other") as mnt:
        os.chmod(mnt, 0o777)
        command(mnt, "setpriv --reuid 65534 --clear-groups touch theirs; rm theirs")
        check_eq([(line["uid"], line["changes"][0]["change"]) for line in log(mnt)][:2], [(0, "deleted"), (65534, "added")], "the lines")
