#!/usr/bin/python3
"""
Power cuts on a real kernel: clients use a store on ext4 or XFS in user-mode Linux.

A run boots a guest (power/guest.sh), and dm-log-writes records its disk writes together with the clients' acknowledgements.
power/log.py turns that log into the images that a power cut could leave. Other runs use dm-flakey to drop or fail writes.
power/judge.py mounts and checks each image. Every second session of the daemon ends in kill -9, so cuts also hit recovery.

The seed fixes the clients and the cuts, but not the scheduling in the guest. A failing image is therefore kept, and
`power/judge.py DIR` checks it again.
"""

import contextlib
import json
import multiprocessing
import multiprocessing.connection
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import part
import power.judge
import power.log

HERE = Path(__file__).resolve().parent
FILE_SYSTEMS = ("ext4", "xfs")
# XFS needs at least 300 MiB. Both files are sparse.
DISK_SIZE, LOG_SIZE = 320 << 20, 8 << 30
DISKS_SIZE = 6 << 30  # for all disks and logs of a run
GUEST_TIMEOUT = 300
JOBS = 2
KEPT_MAX = 3  # failed cases of a part that stay on the disk
# The lower filesystem may be damaged in one of this many states. Such a state proves nothing about protofs.
DAMAGED_ONE_IN = 20
OPTIONS = {
    "ext4": ["commit=1", "noatime,commit=300", "commit=1,discard", "data=writeback", "data=journal"],
    "xfs": ["noatime", "discard", "noatime,logbsize=256k"],
}
# A small journal wraps early. No initialization is left to the background.
FORMATS = {
    "ext4": [[*"-q -J size=4 -E lazy_itable_init=0,lazy_journal_init=0 -b".split(), size] for size in ("4096", "1024")],
    "xfs": [["-q"], ["-q", "-b", "size=1024"], ["-q", "-m", "reflink=0"]],
}
# Commands that corrupt an image but leave it mountable: the root directory gets a wrong link count.
CORRUPT = {
    "ext4": ["debugfs", "-w", "-R", "set_inode_field <2> links_count 99"],
    "xfs": ["xfs_db", "-x", "-c", "sb 0", "-c", "addr rootino", "-c", "write core.nlinkv2 99"],
}
# The writers of each session of the daemon. When a writer runs alone, another writer's flush cannot hide its missing one.
ALL = "all"
CASTS = ["root", "files", "atoms", "sync", "dsync", "barrier", "barrier,lazy", "lazy,control", "root,files", "atoms,sync"]
FIRST_PHASE_AGAIN = 10


def copy(image, to):
    subprocess.run(["cp", "--sparse=always", image, to], check=True)


class Task:
    """The parameters of a run."""

    def __init__(self, kind, fs, seed, casts, ops, flushes=0, between=0, again=None):
        self.kind = kind  # "record"; "drop", "error": the disk is cut off
        self.fs, self.seed, self.casts, self.ops = fs, seed, casts, ops
        self.flushes, self.between = flushes, between  # how many states after a flush, and between two
        self.again = again  # the task that continues on one of the disk images that this one leaves


class Run:
    """One boot of the guest, in a directory of its own."""

    def __init__(self, directory, task, before=None):
        """BEFORE: the run whose chosen state this one continues from."""
        self.dir, self.task, self.before = Path(directory), task, before
        self.fs = task.fs
        self.random = random.Random(f"{task.seed}/{task.kind}/{task.fs}/{bool(before)}")
        self.out = self.dir / "out"
        self.out.mkdir(parents=True)
        self.disk, self.base, self.log = (str(self.dir / name) for name in ("disk", "base", "log"))
        self.promised = power.judge.Promised()
        self.chosen = None  # the image that the next run continues from, and what had been promised by then

    def make_disks(self):
        for path, size in ((self.disk, DISK_SIZE), (self.log, LOG_SIZE)):
            with open(path, "wb") as file:
                file.truncate(size)
        if self.before:
            shutil.copy(self.before.out / "sent", self.out / "sent")
            image, self.promised = self.before.chosen
            copy(image, self.disk)
        else:
            subprocess.run([f"mkfs.{self.fs}", *self.random.choice(FORMATS[self.fs]), self.disk], check=True,
                           capture_output=True)
        copy(self.disk, self.base)

    def boot(self):
        self.make_disks()
        settings = {
            "OUT": self.out, "FS": self.fs, "KIND": self.task.kind, "SEED": self.task.seed,
            "CASTS": "/".join(self.task.casts), "PHASE": FIRST_PHASE_AGAIN if self.before else 0,
            "OPS": self.task.ops, "OPTIONS": self.random.choice(OPTIONS[self.fs]), "TOOL": part.program("power"),
            "PROTOFS": part.protofs(),
        }
        command = ["linux.uml", "mem=512M", "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", "quiet",
                   f"init={HERE}/power/guest.sh", f"ubd0={self.disk}", f"ubd1={self.log}", f"uml_dir={self.dir}/uml/",
                   "con=null", "con0=fd:0,fd:1", *(f"POWER_{name}={value}" for name, value in settings.items())]
        with open(self.dir / "console", "wb") as console:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=subprocess.STDOUT,
                                       start_new_session=True,
                                       env=os.environ | {"LD_PRELOAD": f"{part.build_dir()}/tests/e2e/whole_xstate.so"})
            try:
                process.wait(GUEST_TIMEOUT)
            except subprocess.TimeoutExpired:
                pass
            finally:
                # The guest's helper processes are in its session; none may outlive it.
                try:
                    os.killpg(process.pid, signal.SIGKILL)
                except ProcessLookupError:
                    pass
                process.wait()
        said = (self.out / "log").read_text(errors="replace") if (self.out / "log").exists() else "nothing"
        if not said.rstrip().endswith("power: done"):
            console = (self.dir / "console").read_text(errors="replace")
            raise RuntimeError(f"the guest did not end well. It said:\n{said}\nIts console:\n{console[-3000:]}")

    def about(self):
        return {"fs": self.fs, "seed": self.task.seed, "run": self.task.kind, "again": bool(self.before)}

    def sent(self):
        return power.judge.Sent(self.out / "sent")

    def keep(self, image, promised, about):
        """Saves a failing image for power/judge.py."""
        case = tempfile.mkdtemp(prefix="protofs-power-")
        copy(image, f"{case}/image")
        shutil.copy(self.out / "sent", f"{case}/sent")
        promised.dump(f"{case}/promised.json")
        Path(case, "about").write_text(json.dumps(about), encoding="utf-8")
        return case


class Result:
    """What a worker found; plain data, so that it can be sent between processes."""

    def __init__(self):
        self.tried, self.injected, self.failures, self.lost = [], [], [], 0
        self.judged, self.damaged = 0, []  # states; the damage of those with a corrupt lower filesystem
        self.acknowledged = 0


def memory_available():
    for line in Path("/proc/meminfo").read_text(encoding="ascii").splitlines():
        if line.startswith("MemAvailable:"):
            return int(line.split()[1]) << 10
    return 0


@contextlib.contextmanager
def work_directory():
    """The directory for disk images: in memory if they fit, because they are rewritten often."""
    with tempfile.TemporaryDirectory(prefix="protofs-power-", dir=os.environ.get("PROTOFS_TEST_DIR")) as directory:
        in_memory = memory_available() > JOBS * DISKS_SIZE
        if in_memory:
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISKS_SIZE}", "protofs-power", directory], check=True)
        try:
            yield directory
        finally:
            if in_memory:
                subprocess.run(["umount", "-l", directory], check=True)  # lazily, since a log may still be open


def judge_image(run, image, promised, sent, about, result, kept):
    """Judges a copy of IMAGE."""
    case, where = str(run.dir / "case"), str(run.dir / "judged")
    copy(image, case)
    os.makedirs(where, exist_ok=True)
    result.judged += 1
    try:
        power.judge.judge(case, run.fs, where, promised, sent, about["first_fsck"])
    except power.judge.LowerDamaged as problem:
        text = f"{about}: the lower filesystem is damaged: {problem}"
        if len(result.damaged) < KEPT_MAX:
            text += f"\n  the disk: {run.keep(image, promised, about)}"
        result.damaged.append(text)
    except (power.judge.Lost, power.judge.lib.Failure) as problem:
        result.lost += 1
        text = f"{about}: {problem}"
        if kept < KEPT_MAX:
            text += f"\n  repeat: tests/torture/power/judge.py {run.keep(image, promised, about)}"
        result.failures.append(text)


def first_epoch(log, epochs):
    """The first flush after which there is a store."""
    for number, epoch in enumerate(epochs):
        if any(entry.flags & power.log.MARK and log.mark(entry) == "init" for entry in epoch):
            return number
    raise RuntimeError("the log has no mark \"init\"")


def judge_record(run, until, result):
    """Checks the chosen crash states of a recorded disk. Starts none after UNTIL."""
    task, log, sent, promised = run.task, power.log.Log(run.log), run.sent(), run.promised
    epochs = log.epochs()
    first = 0 if run.before else first_epoch(log, epochs)
    states = power.log.plan(log, epochs, first, task.flushes, task.between, run.random)
    chosen = run.random.choice(states).number
    disk = power.log.Image(run.base, log)
    done, waiting = 0, []
    for number, epoch in enumerate(epochs):
        # What was promised before the flush that this epoch lacks.
        waiting += [(power.log.due(epochs, number), log.mark(entry)) for entry in epoch if entry.flags & power.log.MARK]
        for due, text in waiting:
            if due <= number:
                promised.add(text)
        waiting = [promise for promise in waiting if promise[0] > number]
        # The states after the flush before it.
        for state in [state for state in states if state.flush == number - 1]:
            if state.number == chosen:
                run.chosen = make_state(run, disk, epoch, state, "chosen"), promised.copy()
            elif time.monotonic() > until:
                continue
            damaged = len(result.damaged)
            judge_state(run, disk, epoch, state, sent, result)
            if state.number == chosen and len(result.damaged) > damaged:
                run.chosen = None  # no guest can continue on it
            done += 1
        for entry in epoch:
            if power.log.is_write(entry):
                disk.apply(entry)
    for _, text in waiting:
        promised.add(text)
    disk.close()
    self_test(run, sent)
    again = " that had lost power before" if run.before else ""
    result.tried += [(f"crash states of {run.fs}{again}", done), ("recorded flushes", len(epochs)),
                     ("recorded writes", sum(power.log.is_write(entry) for entry in log.entries)),
                     ("disks with less than the judge was told to expect, all noticed", 1)]
    result.acknowledged += promised.count()


def make_state(run, disk, epoch, state, name):
    image = str(run.dir / name)
    copy(run.base, image)
    after = power.log.Image(image, disk.log)
    for entry, sectors in power.log.survivors(epoch, state.kind, random.Random(state.seed)):
        after.apply(entry, sectors)
    after.close()
    return image


def judge_state(run, disk, epoch, state, sent, result):
    image = make_state(run, disk, epoch, state, "state")
    about = {**run.about(), "flush": state.flush, "kind": state.kind, "first_fsck": state.number % 4 == 0}
    judge_image(run, image, run.promised, sent, about, result, len(result.failures))


def self_test(run, sent):
    """Self-test on the final image: a missing byte counts as a loss, unless the lower filesystem is corrupt."""
    promised = run.promised.copy()
    promised.segments[power.judge.lib.new_uuid()] = 1
    case = str(run.dir / "state")
    copy(run.base, case)

    def expect(verdict):
        with contextlib.suppress(verdict):
            power.judge.judge(case, run.fs, str(run.dir / "judged"), promised, sent)
            raise RuntimeError("the judge has missed that acknowledged bytes are not there")

    expect(power.judge.Lost)
    power.judge.lib.run([*CORRUPT[run.fs], case])
    expect(power.judge.LowerDamaged)


def judge_cut(run, result):
    """Checks a disk whose writes were dropped or failed from some moment on."""
    for line in (run.out / "acknowledged").read_text().splitlines():
        if line == "cut" and run.task.kind == "drop":
            break  # promises made on a disk that drops flushes do not count
        run.promised.add(line)
    judge_image(run, run.disk, run.promised, run.sent(), {**run.about(), "first_fsck": True}, result, 0)
    result.acknowledged += run.promised.count()
    what = "lost" if run.task.kind == "drop" else "failing"
    result.injected.append((f"{run.fs}: all writes {what} from an instant on", 1))


def one_run(task, until):
    """Runs a task, then the follow-up task on the state that it leaves."""
    result, before = Result(), None
    with work_directory() as directory:
        while task:
            run = Run(f"{directory}/{'again' if before else 'first'}", task, before)
            try:
                run.boot()
                if task.kind == "record":
                    judge_record(run, until, result)
                    # In every second session of the daemon.
                    result.injected.append(("kill -9 of the daemon before the cut", (len(task.casts) + 1) // 2))
                else:
                    judge_cut(run, result)
            except Exception as error:  # the run itself broke
                result.failures.append(f"{run.about()}: {type(error).__name__}: {error}")
                break
            before, task = run, task.again if run.chosen and time.monotonic() < until else None
    return result


def account(report, result):
    for what, count in result.tried:
        report.tried(what, count)
    for what, count in result.injected:
        report.injected(what, count)
    report.tried("acknowledgements that were checked at the last state of a run", result.acknowledged)
    for reason in result.damaged:
        report.tried("crash states that the file system itself did not survive")
        report.note(reason)
    report.lost(result.lost)
    for failure in result.failures:
        report.fail(failure)


def short_tasks(report):
    seed = report.seed
    for fs in FILE_SYSTEMS:
        again = Task("record", fs, seed, [ALL, "files,atoms"], 100, 8, 8)
        yield Task("record", fs, seed, [ALL, "root", "files", "sync,atoms"], 160, 19, 19, again)
    for kind in ("drop", "error"):
        for fs in FILE_SYSTEMS:
            yield Task(kind, fs, seed, [ALL], 200)


def long_tasks(report):
    """Yields tasks with new seeds forever."""
    for n in range(1, 1 << 30):
        seed = report.seed + 1000 * n
        rng = random.Random(seed)
        for fs in FILE_SYSTEMS:
            again = Task("record", fs, seed, [rng.choice([ALL, *CASTS]), *rng.sample(CASTS, 3)], 240, 70, 100)
            yield Task("record", fs, seed, [ALL, *rng.sample(CASTS, 4)], 300, 120, 200, again)
        for kind in ("drop", "error"):
            for fs in FILE_SYSTEMS:
                yield Task(kind, fs, seed, [ALL], 300)


def need_machine():
    if not shutil.which("linux.uml"):
        raise part.Skip("no user-mode-linux (Debian's package of that name)")
    for tool, package in (("mkfs.xfs", "xfsprogs"), ("mkfs.ext4", "e2fsprogs"), ("dmsetup", "dmsetup")):
        if not shutil.which(tool, path=os.environ.get("PATH", "") + ":/usr/sbin:/sbin"):
            raise part.Skip(f"no {tool} (package {package})")
    if os.geteuid() != 0:
        raise part.Skip("only root can mount disks")
    if not os.path.exists("/dev/loop-control"):
        raise part.Skip("no loop devices")


def stop(_number, _frame):
    """On SIGTERM, terminates the workers, which unmount and stop their guests as they exit."""
    for child in multiprocessing.active_children():
        child.terminate()
    sys.exit(143)


def worker(pipe, task, until):
    power.judge.lib.die_with_parent()
    pipe.send(one_run(task, until))


def start(task, until):
    """Starts a run in a new process. Returns the pipe that delivers its result."""
    result, pipe = multiprocessing.Pipe(duplex=False)
    multiprocessing.get_context("fork").Process(target=worker, args=(pipe, task, until)).start()
    pipe.close()
    return result


def receive(pipe):
    try:
        return pipe.recv()
    except EOFError:
        result = Result()
        result.failures.append("a run ended without a result")
        return result


def main(report):
    need_machine()
    signal.signal(signal.SIGTERM, stop)
    short, long = short_tasks(report), long_tasks(report)
    until = time.monotonic() + (float("inf") if report.short else report.seconds_left())
    running, judged, damaged = [], 0, 0
    while True:
        # The short form is the beginning of the long one.
        while len(running) < JOBS:
            task = next(short, None)
            if not task and report.seconds_left() > 0:
                task = next(long)
            if not task:
                break
            running.append(start(task, until))
        if not running:
            break
        for pipe in multiprocessing.connection.wait(running):
            running.remove(pipe)
            result = receive(pipe)
            account(report, result)
            judged, damaged = judged + result.judged, damaged + len(result.damaged)
    if damaged * DAMAGED_ONE_IN > judged:
        report.fail(f"the lower filesystem is damaged in {damaged} of {judged} images: they are built wrongly")


if __name__ == "__main__":
    part.run(main, title="Power cuts on a real kernel, ext4 and XFS")
