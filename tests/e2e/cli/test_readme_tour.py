"""The README's opening, the everyday tasks and the commands that make a cluster do what their pages show."""
import contextlib
import os
import pty
import re
import shlex
import shutil
import subprocess
import termios

import pytest

from cluster_lib import free_port
from lib import CHECKOUT, PROTOFS, SEED, check, check_eq, check_in, mounted_below, protofs, read_text, shell, temporary_dir, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment

README = f"{CHECKOUT}/README.md"
CLUSTER = f"{CHECKOUT}/docs/guide/cluster.md"
TASKS = f"{CHECKOUT}/docs/guide/tasks.md"
MARK = "=== the next command ==="
# What differs from run to run. Equal UUIDs stay equal: they are numbered in the order in which they come.
UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}")
CHANGING = (
    (re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z"), "TIME"),
    (re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+"), "LOCAL TIME"),
    (re.compile(r"(s3|file)://\S+"), "URL"),
    (re.compile(r"by \S+@\S+ at [\d:]+, \d+ s ago"), "by USER at TIME"),
    (re.compile(r"(?<=[Ss]tep )\d+|(?<=protofs undo )[\d+-]+"), "N"),
    (re.compile(r".*\r\x1b\[K"), ""),  # a progress bar, which erases itself
)


def steps_of(page: str) -> list[tuple[str, list[str]]]:
    """The commands behind a plain prompt, each with the lines that PAGE shows as its output."""
    steps: list[tuple[str, list[str]]] = []
    for line in "".join(re.findall(r"^```\n(\$ .*?)^```", read_text(page), re.S | re.M)).splitlines():
        if line.startswith("$ "):
            steps.append((line.removeprefix("$ "), []))
        else:
            steps[-1][1].append(line)
    return steps


def typed(commands, cwd, home, environment):
    """What a shell prints in a terminal of 80 columns for each of the commands."""
    master, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (24, 80))
    settings = termios.tcgetattr(terminal)
    settings[1] &= ~termios.OPOST  # no carriage returns
    termios.tcsetattr(terminal, termios.TCSANOW, settings)
    env = {name: value for name, value in environment.items() if not name.startswith(("XDG_", "LS_", "PROTOFS"))}
    script = "".join(f"{command}\necho '{MARK}'\n" for command in commands)
    # `protofs undo` knows a typed command by its shell, which leads the terminal and reads one line at a time.
    lines, keyboard = os.pipe()
    os.write(keyboard, script.encode())
    os.close(keyboard)
    shell_process = subprocess.Popen(["setsid", "--ctty", "bash", "--norc", f"/dev/fd/{lines}"], cwd=cwd, pass_fds=[lines],
                                     stdin=terminal, stdout=terminal, stderr=terminal,
                                     env=env | {"HOME": home, "TERM": "dumb", "LC_ALL": "C.UTF-8"})
    os.close(lines)
    os.close(terminal)
    printed = b""
    with contextlib.suppress(OSError):  # EIO: no process has the terminal open any more
        while more := os.read(master, 65536):
            printed += more
    os.close(master)
    shell_process.wait()
    return printed.decode().split(f"{MARK}\n")


def comparable(text, numbers):
    text = UUID.sub(lambda found: f"UUID{numbers.setdefault(found[0], len(numbers) + 1)}", text)
    for pattern, name in CHANGING:
        text = pattern.sub(name, text)
    return text


def check_tour(steps, environment):
    check(len(steps) > 10, f"a tour of {len(steps)} commands")
    with temporary_dir() as base:
        home, checkout = f"{base}/home", f"{base}/protofs"
        os.makedirs(f"{checkout}/build/dev/bin")
        os.mkdir(home)
        shutil.copy(PROTOFS, f"{checkout}/build/dev/bin/protofs")
        try:
            printed = typed([command for command, _ in steps], checkout, home, environment)
            check_eq(mounted_below(base), [], "mounts after the tour")
        finally:
            for mountpoint in mounted_below(base):
                protofs("umount", mountpoint, "--lazy", ok=None)
    check_eq(len(printed), len(steps) + 1, "commands that were done")
    shown, got = {}, {}
    for (command, lines), output in zip(steps, printed):
        want = "".join(f"{line}\n" for line in lines)
        check_eq(comparable(output, got), comparable(want, shown), f"what `{command}` prints")


@pytest.mark.short
def test_the_readme_opens_with_a_backup_and_a_restore():
    bucket, = re.findall(r"^    (protofs create s3:.*)", read_text(README), re.M)
    with FaultServer(seed=SEED) as server:
        server.make_bucket("my-bucket")
        steps = [*steps_of(README), (f"{bucket} --quiet > /dev/null", []), ("protofs umount mnt --flush", [])]
        check_tour(steps, clean_environment(**server.environment()))


@pytest.mark.short
def test_the_backup_of_the_readme_can_be_repeated():
    steps = steps_of(README)
    backup, = (step for step in steps if step[0].startswith("rsync"))
    at = steps.index(backup)
    restore = [(f"({command}\n) > /dev/null; echo $?", ["0"]) for command, _ in steps[at + 1:-1]]
    check_tour([*steps[:at], ("echo 1 | tee mnt/gone > mnt/atoms/in/gone.json", []), backup,
                ("rm mnt/gone mnt/atoms/by-name/gone.json && echo bye > mnt/hello.txt", []),
                ("sed -i s/ada/grace/ mnt/atoms/in/ada.json && echo 2 > mnt/atoms/in/new.json", []), backup, *restore,
                ("test ! -e mnt/gone && cat mnt/*.txt mnt/atoms/in/*", ["bye", '{"name": "grace"}', "2"]),
                ("protofs status mnt | sed -n 1p", ["health     ok"]), steps[-1]], os.environ)


@pytest.mark.short
@pytest.mark.parametrize("bucket", [True, False], ids=["bucket", "local"])
def test_the_everyday_tasks_end_with_the_directory_that_moved_in(bucket):
    page = read_text(TASKS)
    script = "".join(re.findall(r"^```sh\n(.*?)^```", page, re.S | re.M))
    if not bucket:
        script = re.sub(r"protofs create .*", re.search(r"`(protofs create .*?)`", page)[1], script)
        script = re.sub(r"protofs (flush|destroy) .*\n", "", script)
    # A bare `status` would open the mounts of other suites too. test_answers.py runs it with a mount table of its own.
    commands = [line for line in script.splitlines() if not re.match(r"protofs status +#", line)]
    files = {"notes.txt": "milk", "site/index.html": "http", "snap/firefox/profile": "not a snapshot"}
    with FaultServer(seed=SEED) as server, temporary_dir() as home:
        server.make_bucket("my-bucket")
        for name, text in files.items():
            os.makedirs(os.path.dirname(f"{home}/work/{name}"), exist_ok=True)
            write(f"{home}/work/{name}", text.encode())
        environment = clean_environment(**server.environment()) | {"PATH": f"{os.path.dirname(PROTOFS)}:{os.environ['PATH']}"}
        try:
            printed = typed([f"{{ {command}\n}} || exit" for command in commands], home, home, environment)
            check_eq(commands[len(printed) - 1:], [], f"the commands that are left after {printed[-1]!r}")
            check_eq(mounted_below(home), [], "mounts after leaving")
        finally:
            for mountpoint in mounted_below(home):
                protofs("umount", mountpoint, "--lazy", ok=None)
        answers = {command.partition("#")[0].strip(): output for command, output in zip(commands, printed)}
        for command, answer in (("log work", "deleted work/notes.txt"), ("undo work", "bring back  work/notes.txt"),
                                ("history work/notes.txt", "present"),
                                ("status work", "Snapshots"), ("snapshot list work", "before-edit")):
            check_in(answer, answers[f"protofs {command}"], command)
        protofs("export", f"{home}/restored.store", "--to", f"{home}/restored")
        files[".protofs/atoms/in/ada.json"] = '{"name": "ada"}\n'
        for top in "work", "restored":
            check_eq({name: read_text(f"{home}/{top}/{name}") for name in files}, files, f"the files in {top}")


@pytest.mark.short
def test_five_commands_make_a_cluster():
    """Each machine is a directory, and its name stands for a port of this one."""
    commands = re.findall(r"^([ab])\$ (.*)$", read_text(CLUSTER).split("## Writing on every member")[0], re.M)
    check_eq(len(commands), 5, "commands for a cluster")
    meant = {"protofs": shlex.quote(PROTOFS)} | {f"{machine}:7420": f"127.0.0.1:{free_port()}" for machine in "ab"}
    pasted = ""
    with temporary_dir() as base:
        try:
            for machine, command in commands:
                os.makedirs(f"{base}/{machine}", exist_ok=True)
                line = " ".join(meant.get(word, word) for word in command.split())
                printed = shell(f"exec <<<{shlex.quote(pasted)}; {line}", cwd=f"{base}/{machine}").out
                if token := re.search(r"\S+/[0-9a-f]{64}", printed):
                    pasted = token[0]
        finally:
            for mountpoint in reversed(mounted_below(base)):
                protofs("umount", mountpoint)
    check_eq([line.split()[1] for line in printed.splitlines()[:2]], [meant["a:7420"], meant["b:7420"]], "the members in the status")
