"""
What the end-to-end tests share: stores, mounts, daemons, frames, pointers and assertions.

The torture parts and some scripts use this library too, so it does not import pytest. README.md shows how to write a case.

Rules that this file keeps for all tests: nothing stays mounted, only processes that a test started are
killed (by pid), a daemon whose output holds a sanitizer report or a broken invariant fails the test, and no
test hangs: after TEST_TIMEOUT seconds the watchdog kills the daemons, which unblocks their clients.
"""
import atexit
import contextlib
import ctypes
import errno
import functools
import glob
import json
import os
import random
import re
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import uuid
from collections import namedtuple
from unittest import SkipTest as Skip  # pytest reports it as a skip

import deferred

try:
    import msgpack
except ImportError:
    # A python3 from elsewhere (pyenv, a venv) does not see Debian's packages.
    if sys.executable == "/usr/bin/python3" or not os.path.exists("/usr/bin/python3") or "pytest" in sys.modules:
        raise
    os.execv("/usr/bin/python3", ["/usr/bin/python3", "-B", *sys.argv])

sys.stdout.reconfigure(line_buffering=True)
# A shell starts what runs in its background with SIGINT ignored, and programs inherit that; a handler they do not.
signal.signal(signal.SIGINT, signal.default_int_handler)

os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"  # an ordinary user's lacks them
os.umask(0o022)  # Debian 13 gives users 002

# `init` and `mount` probe the bucket if they find credentials. The user's own would send the request to AWS.
_CLOUD_VARIABLES = "AWS_", "AZURE_", "GOOGLE_", "GS_", "CLOUDSDK_", "PROTOFS_CREDENTIALS_FILE", "PROTOFS_MANAGED_IDENTITY"
for _name in [name for name in os.environ if name.startswith(_CLOUD_VARIABLES)]:
    del os.environ[_name]
# Without a login in these places, protofs starts no provider's CLI.
os.environ.update(dict.fromkeys(["AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "AZURE_CONFIG_DIR", "CLOUDSDK_CONFIG"], "/nonexistent"))

HERE = os.path.dirname(os.path.abspath(__file__))
CHECKOUT = os.path.normpath(os.path.join(HERE, "../../.."))
PROTOFS = os.path.abspath(os.environ["PROTOFS"]) if "PROTOFS" in os.environ else None
SEED = int(os.environ.get("SEED") or random.SystemRandom().randrange(1 << 32))
rng = random.Random(SEED)
SANITIZED = bool(re.search(r"/[at]san/", PROTOFS or ""))  # its runtime takes memory and time, and must be loaded first
LONG = bool(os.environ.get("PROTOFS_TEST_LONG"))

# How long a test waits for what must come: so long that only a hang ends it, however busy the machine is. A test that must
# end in failure, as of a program that is broken on purpose, may have less.
PATIENCE = float(os.environ.get("TEST_PATIENCE") or 120)
# "At once": shorter than the program itself waits for a server that does not answer (30 s), and long for a busy machine.
PROMPT = 25.0

MIB = 1 << 20
RAW, JSON, MSGPACK = 0, 1, 2
FUSE_TYPE = "fuse.protofs"
VIEWS = {".ctl", "atoms", "roots", "snap", "space", "wal"}
STRACE = ("strace", "-qq", "-E", "LSAN_OPTIONS=detect_leaks=0")  # LeakSanitizer needs ptrace itself


# ---- Assertions ----------------------------------------------------------------------------------


class Failure(AssertionError):
    pass


def __tracebackhide__(raised):
    """pytest reports a failed check at the line of its caller."""
    return raised is not None and raised.errisinstance(Failure)


def skip(reason):
    raise Skip(reason)


def fail(message):
    raise Failure(message)


def at_best(seconds, what, measure, tries=20):
    """MEASURE() gives the seconds that something took, which a busy machine lengthens at times: one in TRIES is below SECONDS."""
    took = [measure()]
    while min(took) >= seconds and len(took) < tries:
        took.append(measure())
    check(min(took) < seconds, f"{what} took {min(took):.2f} s at best, want less than {seconds} s")
    return min(took)


def short(value, size=300):
    """A value for a message: its head, and its length when that says more."""
    text = repr(value)
    if len(text) <= size:
        return text
    length = f" ({len(value)} long)" if hasattr(value, "__len__") else ""
    return text[:size] + "..." + length


def check(condition, message):
    if not condition:
        fail(message)


def check_eq(got, want, what):
    if got == want:
        return
    where = ""
    if isinstance(got, (bytes, bytearray)) and isinstance(want, (bytes, bytearray)):
        common = next((i for i, (a, b) in enumerate(zip(got, want)) if a != b), min(len(got), len(want)))
        where = f"\n    lengths {len(got)} and {len(want)}, first difference at byte {common}:"
        got, want = bytes(got[common:common + 40]), bytes(want[common:common + 40])
    fail(f"{what}:{where}\n    got  {short(got)}\n    want {short(want)}")


def check_in(needle, haystack, what):
    if needle not in haystack:
        fail(f"{what}: {short(needle)} is not in\n    {short(haystack, 2000)}")


def check_errno(want, what, function, *args, **kwargs):
    """FUNCTION must fail with errno WANT, or one of them where WANT is a tuple."""
    wants = want if isinstance(want, tuple) else (want,)
    names = " or ".join(errno.errorcode[w] for w in wants)
    try:
        result = function(*args, **kwargs)
    except OSError as error:
        # The kernel checks the mode first, so only root is sure to get the daemon's own refusal.
        by_mode = error.errno == errno.EACCES and {errno.EROFS, errno.EPERM} & set(wants) and not is_root()
        if error.errno not in wants and not by_mode:
            fail(f"{what}: got {errno.errorcode.get(error.errno, error.errno)} ({error}), want {names}")
        return error.errno
    fail(f"{what}: succeeded with {short(result)}, want {names}")


def let_time_pass(seconds, why):
    """Only where time itself is the subject, as WHY explains. It proves nothing about other processes."""
    time.sleep(seconds)  # sleeps: for all tests


def wait_for(condition, what, timeout=PATIENCE, interval=None):
    """Waits until CONDITION() is true and returns its value. Without an INTERVAL, the polling backs off."""
    start = time.monotonic()
    while not (value := condition()):
        waited = time.monotonic() - start
        if waited > timeout:
            fail(f"timed out after {timeout:g} s waiting for: {what}")
        let_time_pass(min(0.015 + waited / 20, 0.1) if interval is None else interval, "between polls")
    return value


@contextlib.contextmanager
def prompt(what):
    """The block waits for nothing that does not answer."""
    start = time.monotonic()
    yield
    took = time.monotonic() - start
    check(took < PROMPT, f"{what} took {took:.1f} s")


# ---- Programs ------------------------------------------------------------------------------------

Result = namedtuple("Result", "code out err")


def run(command, ok=0, timeout=600, input=None, text=True, **kwargs):
    """Runs COMMAND (a list); checks its exit code unless OK is None, which may also be a tuple of codes."""
    command = [str(c) for c in command]
    try:
        done = subprocess.run(command, timeout=timeout, input=input, capture_output=True, text=text,
                              errors="replace" if text else None, **kwargs)
    except subprocess.TimeoutExpired:
        fail(f"{' '.join(command)}: not done after {timeout} s")
    if ok is not None and done.returncode not in (ok if isinstance(ok, tuple) else (ok,)):
        fail(f"{short(' '.join(command), 500)}: exit code {done.returncode}, want {ok}\n"
             f"    stdout: {short(done.stdout, 2000)}\n    stderr: {short(done.stderr, 2000)}")
    if text:
        check_output(done.stderr, " ".join(command))
    return Result(done.returncode, done.stdout, done.stderr)


def shell(script, **kwargs):
    return run(["bash", "-c", script], **kwargs)


def protofs(*args, **kwargs):
    """Runs a subcommand of protofs."""
    return run([PROTOFS, *args], **kwargs)


def at_terminal(*args):
    """What a command prints if its standard output is a terminal."""
    master, terminal = os.openpty()
    shown = b""
    with subprocess.Popen([PROTOFS, *map(str, args)], stdout=terminal), contextlib.suppress(OSError), open(master, "rb", 0) as screen:
        os.close(terminal)
        while more := screen.read(4096):
            shown += more
    return shown.decode()


def refused(*args, code=1, says=(), **kwargs):
    """A command that must fail with CODE, and say why: all of SAYS, behind the program's name."""
    done = protofs(*args, ok=code, **kwargs)
    for word in says:
        check_in(str(word), done.err, f"the message of protofs {' '.join(map(str, args))}")
    check(done.err.startswith("protofs"), f"the message does not begin with the program's name: {done.err!r}")
    return done


def check_hole(path, data, start, end=None):
    """PATH has DATA, except that reading the bytes from START to END fails."""
    end = end or len(data)
    with open(path, "rb", buffering=0) as file:
        check_eq(os.pread(file.fileno(), len(data), 0), data[:start], "the bytes before the hole")
        for at in start, end - 1:
            check_errno(errno.EIO, "reading the hole", os.pread, file.fileno(), 1, at)
        check_eq(os.pread(file.fileno(), len(data), end), data[end:], "the bytes after it")


def preloading(library):
    """The environment that preloads a library of this folder into protofs."""
    path = f"{os.environ.get('PROTOFS_BUILD', f'{CHECKOUT}/build/dev')}/tests/e2e/{library}.so"
    check(os.path.exists(path), f"{path} is missing: set PROTOFS_BUILD to the build directory")
    return {"LD_PRELOAD": path, "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}


def have(program):
    return shutil.which(program)


def need(*programs):
    missing = [p for p in programs if not have(p)]
    if missing:
        skip(f"not installed: {', '.join(missing)}")


def hour_ahead() -> dict[str, str]:
    """The environment of a daemon whose wall clock is an hour ahead."""
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not libraries:
        skip("not installed: faketime")
    return {"LD_PRELOAD": libraries[0], "FAKETIME": "+1h", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0"}


def is_root():
    """For a case that checks more as root. After an ordinary user's run, `./dev test --rest` repeats it."""
    if os.geteuid() != 0:
        deferred.add(os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0])
    return os.geteuid() == 0


def need_root(purpose):
    if os.geteuid() != 0:
        skip(f"needs root {purpose}")


def need_idmap():
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 12):
        skip("idmap needs Linux 6.12")


def sample(items, count, purpose):
    """COUNT of ITEMS, in their order. SEED and PURPOSE alone decide which, so that a case draws the same when it runs alone."""
    places = random.Random(f"{SEED} {purpose}").sample(range(len(items)), min(count, len(items)))
    return [items[place] for place in sorted(places)]


BAD_OUTPUT = re.compile(
    r"ERROR: (Address|Leak)Sanitizer|WARNING: ThreadSanitizer|runtime error:|invariant broken|lock rule broken|"
    r"SUMMARY: \w+Sanitizer|stack smashing detected|corrupted size|double free|free\(\): invalid")


def check_output(text, who):
    """Fails if TEXT, the output of one of our programs, contains a report that BAD_OUTPUT matches."""
    found = BAD_OUTPUT.search(text)
    if found:
        start = max(0, found.start() - 500)
        fail(f"{who} reported:\n{text[start:start + 6000]}")


# ---- Temporary directories -----------------------------------------------------------------------

_mounts = []  # Mount objects that may be mounted, newest last


def temporary(prefix="protofs-test-"):
    return tempfile.mkdtemp(prefix=prefix, dir=os.environ.get("PROTOFS_TEST_DIR"))


@contextlib.contextmanager
def temporary_dir():
    path = temporary()
    try:
        yield path
    finally:
        remove_tree(path)


def mounted_below(path):
    found = []
    with open("/proc/self/mountinfo") as file:
        for line in file:
            where = line.split()[4].encode().decode("unicode_escape")
            if where == path or where.startswith(path + "/"):
                found.append(where)
    return found


def is_mounted(path):
    """Reads mountinfo only: a hung or dead mount cannot hang the test."""
    return path in mounted_below(path)


def detach(path):
    """Lazily unmounts PATH. An ordinary user needs fusermount3 for that: umount(8) can refuse a dead mount."""
    command = ["umount", "-l"] if os.geteuid() == 0 else ["fusermount3", "-uz"]
    subprocess.run([*command, path], capture_output=True, check=False)


def remove_tree(path):
    for where in reversed(mounted_below(path)):
        detach(where)
    shutil.rmtree(path, ignore_errors=True)
    if os.path.isdir(path):  # an ordinary user cannot empty a read-only directory
        subprocess.run(["chmod", "-R", "u+rwX", path], capture_output=True, check=False)
        shutil.rmtree(path, ignore_errors=True)


# ---- Daemons -------------------------------------------------------------------------------------

# A test decides what its bucket holds, and often ends in an outage. The mount option stop_timeout overrides this.
KEEP_BACKLOG = {"PROTOFS_STOP_TIMEOUT": "0"}

# Without a mount namespace, /proc stays that of the tests, in which LeakSanitizer cannot find its threads.
OWN_PID_NAMESPACE = ("setpriv", "--pdeathsig", "KILL", "env", "LSAN_OPTIONS=detect_leaks=0", "unshare", "--pid", "--fork", "--kill-child")

PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None, use_errno=True)


def die_with_parent():
    _libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM)


class Daemon:
    """`protofs mount STORE MNT -f`, whose pid is therefore known."""

    apart = False  # in a PID namespace of its own, unless it has another wrapper
    idmap = False  # adds that option, and allow_other

    def __init__(self, store, mnt, options=(), flags=(), env=None, wrapper=(), timeout=PATIENCE, log=None, program=None):
        options = (*options, "allow_other", "idmap") if self.idmap else options
        if "allow_other" in ",".join(options).split(","):
            need_root("to mount with allow_other")
        if "idmap" in options:
            need_idmap()
        if "strace" in wrapper:
            need_root("to mount under strace, which disables the setuid bit of fusermount3")
        wrapper = wrapper or (OWN_PID_NAMESPACE if self.apart else ())
        self.mnt = mnt
        self.log = log or os.path.join(os.path.dirname(mnt), f"daemon-{time.monotonic_ns()}.log")
        command = [*wrapper, program or PROTOFS, "mount", store, mnt, "-f", *flags]
        if options:
            command += ["-o", ",".join(options)]
        self.command = [str(c) for c in command]
        with open(self.log, "wb") as out:
            self.process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT,
                preexec_fn=die_with_parent, env={**os.environ, **KEEP_BACKLOG, **(env or {})})
        self.wrapped = bool(wrapper)
        self._wait_mounted(timeout)

    def _wait_mounted(self, timeout):
        deadline = time.monotonic() + timeout
        while not is_mounted(self.mnt):
            if self.process.poll() is not None:
                raise MountFailed(self.process.returncode, self.output())
            if time.monotonic() > deadline:
                self.process.kill()
                self.process.wait()
                fail(f"not mounted after {timeout} s: {' '.join(self.command)}\n{self.output()}")
            let_time_pass(0.01, "between polls")

    @property
    def pid(self):
        """The daemon's own pid, also below a wrapper such as strace."""
        if not self.wrapped:
            return self.process.pid
        for pid in children_of(self.process.pid):
            if exe_of(pid) == os.path.realpath(PROTOFS):
                return pid
        fail(f"{self.command[0]} has no child that is {PROTOFS}")

    def output(self):
        with open(self.log, errors="replace") as file:
            return file.read()

    def kill9(self):
        os.kill(self.pid, signal.SIGKILL)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(PROMPT)
        if self.alive():  # a thread waits for the daemon's own mount, and no watcher has freed it; see process/killed.h
            protofs("umount", self.mnt, ok=None)
        self.wait()

    def wait(self, timeout=PATIENCE):
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            fail(f"the daemon (pid {self.process.pid}) still runs after {timeout} s\n{self.output()}")

    def alive(self):
        return self.process.poll() is None

    def memory(self):
        """Resident bytes: (now, the most so far)."""
        with open(f"/proc/{self.pid}/status") as file:
            text = file.read()
        return tuple(int(re.search(rf"{name}:\s+(\d+) kB", text)[1]) * 1024 for name in ("VmRSS", "VmHWM"))

    def threads(self):
        return len(os.listdir(f"/proc/{self.pid}/task"))


class MountFailed(Failure):
    """The daemon ended before it mounted; CODE and OUTPUT say why."""

    def __init__(self, code, output):
        super().__init__(f"protofs mount ended with exit code {code}:\n{output}")
        self.code = code
        self.output = output


def children_of(pid):
    found = []
    for task in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{task}/children") as file:
            found += [int(p) for p in file.read().split()]
    return found


def pause(pid):
    """Sends SIGSTOP and waits until all threads of PID have stopped: on a busy machine some keep running for a while."""
    def runs(task):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/task/{task}/stat") as file:
            state = file.read().rpartition(")")[2].split()[0]
            # A thread that waits for its own stopped mount stays in the kernel, and stops only when it returns.
            return state not in "TtZX" and (state == "R" or time.monotonic() - start < PROMPT)
        return False
    start = time.monotonic()
    os.kill(pid, signal.SIGSTOP)
    wait_for(lambda: not any(map(runs, os.listdir(f"/proc/{pid}/task"))), f"process {pid} to stop", interval=0.001)


def waits_for_daemon(pid):
    """PID sleeps in a request that a FUSE daemon has not answered yet."""
    with open(f"/proc/{pid}/wchan") as file:
        where = file.read()
    return "fuse" in where or "request_wait" in where


def is_being_served(mnt, pid):
    """The daemon has read a request of PID and not answered it. The kernel delivers requests in order."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return bool(waits_for_daemon(pid) and os.statvfs(mnt / ".") and waits_for_daemon(pid))
    return False


def thread_states(pid):
    """Yields the state of each thread, and how often it has gone to sleep."""
    for task in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/task/{task}/status") as file:
            yield re.search(r"\nState:\t(.).*\nvoluntary_ctxt_switches:\t(\d+)", file.read(), re.DOTALL).groups()


def has_ended(pid):
    """All threads have exited. A killed process loses /proc/PID/exe earlier, while it still holds its files and locks."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return all(state in "ZX" for state, _ in thread_states(pid))
    return True


def has_work(pid):
    """Also if the machine is too busy to run it."""
    return any(state in "RD" for state, _ in thread_states(pid))


def wait_blocked(mnt, *callers):
    """Waits until the daemon has done all that it can, and the pids CALLERS are blocked or have ended. Reap them only later."""
    def of_callers():
        return [thread for pid in callers for thread in thread_states(pid)]

    def is_blocked():
        before = of_callers()
        if any(state == "R" for state, _ in before) or has_work(mnt.daemon.pid):
            return False
        let_time_pass(0.01, "one sample can miss work that moves between threads")
        return not has_work(mnt.daemon.pid) and of_callers() == before
    wait_for(is_blocked, "the daemon and its callers to block")


def wait_released(mnt):
    """Waits until the daemon has handled the RELEASE of each closed file. Until then, a deleted file keeps its data."""
    os.statvfs(mnt)  # the kernel delivers requests in order
    wait_blocked(mnt)


def open_files(pid):
    """The paths of what a process has open. It may close some meanwhile, or exit, which leaves its /proc/PID/fd to root."""
    names, ended = [], contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError)
    with ended:
        for fd in os.listdir(f"/proc/{pid}/fd"):
            with ended:
                names.append(os.readlink(f"/proc/{pid}/fd/{fd}"))
    return names


def exe_of(pid):
    try:
        return os.readlink(f"/proc/{pid}/exe")
    except OSError:
        return None


def mount_processes(mnt):
    """Yields the pid and the name of a daemon in the background and of its watcher, found by their binary and mountpoint."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        if exe_of(pid) != os.path.realpath(PROTOFS):
            continue
        with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", "rb") as file:
            if os.fsencode(mnt) in file.read().split(b"\0"):
                yield int(pid), read_text(f"/proc/{pid}/comm").strip()


def daemon_pid(mnt):
    """The pid of a daemon in the background. None if there is none."""
    return next((pid for pid, name in mount_processes(mnt) if name != "protofs-watcher"), None)


def watcher_pid(mnt):
    return wait_for(lambda: [pid for pid, name in mount_processes(mnt) if name == "protofs-watcher"], "the watcher")[0]


def below_mount(mountpoint, name):
    """The path of NAME in a mount. A name that begins with a view, such as "space/root", is taken from .protofs."""
    is_view = str(name).partition("/")[0] in VIEWS - {"atoms"}  # which has a link at the top
    return os.path.join(mountpoint, *[".protofs"] * is_view, str(name))


class Mount:
    """A mounted store. Use store.mount(...) as a context manager; str() gives its path, and / is below_mount().

    umount(), kill9() and remount() may be called any number of times inside the block.
    """

    def __init__(self, store, *options, **daemon):
        self.store = store
        self.options = options
        self.daemon_args = daemon
        self.path = os.path.join(store.base, f"mnt{next_number()}")
        os.mkdir(self.path)
        self.daemon = None
        self.stopped_with = None  # the exit code of the last clean stop
        self.logs = []

    def __str__(self):
        return self.path

    def __fspath__(self):
        return self.path

    def __truediv__(self, name):
        return below_mount(self.path, name)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, kind, value, trace):
        if kind is None:
            self.umount()
        else:
            self.abandon()
            value.add_note(self.tail()) if hasattr(value, "add_note") else None

    def start(self):
        _mounts.append(self)
        log = os.path.join(self.store.base, f"daemon{next_number()}.log")
        self.logs.append(log)
        self.daemon = Daemon(self.store.dir, self.path, self.options, log=log, **self.daemon_args)
        return self

    @property
    def pid(self):
        return self.daemon.pid

    def _accepts(self, got, code):
        """A leader that stops after its followers exits with 7 if a background task has just written something."""
        return code in (None, got) or (code, got) == (0, 7) and "a majority of its cluster does not have all" in self.tail()

    def umount(self, code=0):
        """A clean stop: everything is committed, the daemon ends with exit code CODE."""
        if self.daemon is None:
            return
        # A reader that has just closed may still hold the mount busy for an instant.
        deadline = time.monotonic() + PATIENCE
        while True:
            done = subprocess.run(["fusermount3", "-u", self.path], capture_output=True, text=True, check=False)
            if done.returncode == 0 or "busy" not in done.stderr or time.monotonic() > deadline:
                break
            let_time_pass(0.05, "between attempts")
        if done.returncode != 0 and is_mounted(self.path):
            fail(f"fusermount3 -u {self.path}: {done.stderr.strip()}")
        got = self.stopped_with = self.daemon.wait()
        self.ended()
        if not self._accepts(got, code):
            fail(f"the daemon ended with exit code {got}, want {code}:\n{self.tail()}")

    def terminate(self, number=signal.SIGTERM, code=0):
        """A clean stop by a signal."""
        os.kill(self.pid, number)
        got = self.daemon.wait()
        self.ended()
        if not self._accepts(got, code):
            fail(f"the daemon ended with exit code {got} after signal {number}, want {code}:\n{self.tail()}")
        check(not is_mounted(self.path), f"still mounted after signal {number}")

    def kill9(self, clean=True):
        """Ends the daemon as a crash does. CLEAN also removes the dead mount."""
        self.daemon.kill9()
        if clean:
            self.clean()
        self.ended()

    def clean(self):
        """Removes a dead mount, even if a process still has files open in it."""
        done = None
        for flag in ("-u", "-uz"):
            if not is_mounted(self.path):
                return
            done = subprocess.run(["fusermount3", flag, self.path], capture_output=True, text=True, check=False)
        if is_mounted(self.path):
            fail(f"fusermount3 -uz {self.path}: {done.stderr.strip()}")

    def remount(self, *options):
        """Mounts again, with OPTIONS if there are any. Umounts cleanly when it is mounted."""
        if self.daemon is not None:
            self.umount()
        if options:
            self.options = options
        return self.start()

    def ended(self):
        self.daemon = None
        if self in _mounts:
            _mounts.remove(self)
        with open(self.logs[-1], errors="replace") as file:
            check_output(file.read(), "the daemon")

    def output(self):
        """Everything that all daemons of this mount have printed."""
        text = ""
        for log in self.logs:
            with open(log, errors="replace") as file:
                text += file.read()
        return text

    def complaints(self) -> str:
        """The output without the line that every daemon logs when it starts."""
        return re.sub(r".* is mounted at .* \(version .*\n", "", self.output())

    def tail(self):
        return f"the daemon's last words:\n{self.output()[-4000:]}"

    def abandon(self):
        """Cleans up after a failure: no check, no wait without end."""
        if self in _mounts:
            _mounts.remove(self)
        daemon, self.daemon = self.daemon, None
        if daemon is not None and daemon.alive():
            for number, seconds in ((signal.SIGTERM, 5), (signal.SIGKILL, 5)):
                with contextlib.suppress(OSError, Failure, subprocess.TimeoutExpired):
                    os.kill(daemon.pid, number)
                    daemon.process.wait(seconds)
                    break
        if is_mounted(self.path):
            detach(self.path)


class Store:
    """A new store in a temporary directory: .dir is the store, .base what holds it and its mounts.

    AT puts the store elsewhere, on another filesystem for example.
    """

    def __init__(self, *init_args, base=None, init=True, at=None):
        self.parent = base
        self.at = at
        self.init_args = init_args
        self.init = init
        self.base = self.dir = None

    def __enter__(self):
        self.base = temporary() if self.parent is None else tempfile.mkdtemp(dir=self.parent)
        self.dir = self.at or os.path.join(self.base, "store")
        if self.init:
            try:
                protofs("init", self.dir, *self.init_args)
            except BaseException:
                remove_tree(self.base)
                raise
        return self

    def __exit__(self, kind, value, trace):
        if kind is not None and os.environ.get("KEEP"):
            print(f"  kept: {self.base}")
            return
        remove_tree(self.base)

    def __str__(self):
        return self.dir

    def __fspath__(self):
        return self.dir

    def __truediv__(self, name):
        return os.path.join(self.dir, str(name))

    def mount(self, *options, **daemon):
        return Mount(self, *options, **daemon)

    def fsck(self, *args, ok=0):
        """fsck of the store, which no daemon may hold. Returns the result."""
        return protofs("fsck", self.dir, *args, ok=ok)

    def segments(self):
        """UUIDs of the segments that are on the disk."""
        return sorted(os.listdir(self / "segments"))

    def parts(self, segment):
        """Paths of the segment's parts, in the order of the stream."""
        folder = os.path.join(self.dir, "segments", segment)
        return [os.path.join(folder, name) for name in sorted(os.listdir(folder))]


_number = 0


def next_number():
    global _number
    _number += 1
    return _number


# ---- Frames and pointers -------------------------------------------------------------------------

Frame = namedtuple("Frame", "offset format payload")
HEADER = struct.Struct("<QB")


class Pointer(namedtuple("Pointer", "segment offset")):
    __slots__ = ()

    @classmethod
    def parse(cls, text):
        found = re.fullmatch(r"([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})/(\d+)", text.strip())
        if not found:
            fail(f"{short(text)} is no pointer")
        return cls(found[1], int(found[2]))

    @classmethod
    def of_json(cls, text):
        value = json.loads(text)
        return cls(value["transaction_id"], value["offset"])

    def __str__(self):
        return f"{self.segment}/{self.offset}"

    def json(self):
        """As ProtoDB writes it: `transaction_id` is our segment."""
        return json.dumps({"transaction_id": self.segment, "offset": self.offset}).encode()


def frame(payload, format=RAW):
    return HEADER.pack(len(payload), format) + payload


def json_frame(value):
    return frame(json.dumps(value).encode(), JSON)


def msgpack_frame(value):
    return frame(msgpack.packb(value), MSGPACK)


def parse_frames(data):
    """All whole frames of DATA, and the number of bytes that they cover."""
    frames, at = [], 0
    while at + HEADER.size <= len(data):
        size, format = HEADER.unpack_from(data, at)
        end = at + HEADER.size + size
        if end > len(data):
            break
        frames.append(Frame(at, format, bytes(data[at + HEADER.size:end])))
        at = end
    return frames, at


class _Hash128(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


@functools.cache
def _xxhash(name, result):
    """protofs itself needs the library, so it is there."""
    return ctypes.PYFUNCTYPE(result, ctypes.c_char_p, ctypes.c_size_t)((name, ctypes.CDLL("libxxhash.so.0")))


def xxh3(data):
    """XXH3-128 in hex, as `xxh128sum` prints it."""
    value = _xxhash("XXH3_128bits", _Hash128)(bytes(data), len(data))
    return f"{value.high:016x}{value.low:016x}"


def xxh3_64(data):
    return _xxhash("XXH3_64bits", ctypes.c_uint64)(bytes(data), len(data))


def add_dangling_name(mnt, name):
    """Restores a copy whose only record has lost its atom. MNT must have no atoms yet."""
    line = json.dumps({"records": f"{new_uuid()}\n0 420 0 0 0 0 {name}\n", "segments": [], "lengths": [], "checksums": []}) + "\n"
    write(mnt / ".protofs/data/.point-1", f"{line}{xxh3(line.encode())}\n".encode())


# ---- Files ---------------------------------------------------------------------------------------


def read(path):
    with open(path, "rb", buffering=0) as file:
        pieces = []
        while piece := file.read(MIB):
            pieces.append(piece)
    return b"".join(pieces)


def read_text(path):
    return read(path).decode()


def write(path, data, flags=os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode=0o644, sync=False):
    fd = os.open(path, flags, mode)
    try:
        write_all(fd, data)
        if sync:
            os.fsync(fd)
    finally:
        os.close(fd)


def acl(owner, group, mask, other, users):
    """A POSIX ACL as an extended attribute. USERS: (uid, permissions)."""
    nobody = 0xffffffff
    entries = [(1, owner, nobody), *((2, may, uid) for uid, may in users), (4, group, nobody), (16, mask, nobody),
               (32, other, nobody)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)


def close_dead(fd):
    """Closes a file of a daemon that was killed: the FLUSH of its close fails, the descriptor is gone."""
    with contextlib.suppress(OSError):
        os.close(fd)


def file_names(mnt):
    """The names in the top directory, without .protofs and the link to its atoms."""
    return sorted(name for name in os.listdir(mnt) if name != ".protofs" and not is_atoms_link(f"{mnt}/{name}"))


def is_atoms_link(path):
    return os.path.basename(path) == "atoms" and os.path.islink(path) and os.readlink(path) == ".protofs/atoms"


def small_names(mnt):
    """The names of the auxiliary files in space/."""
    return sorted(n for n in os.listdir(f"{mnt}/.protofs/space") if len(n) != 36 and n not in ("space_root", "space_root.lock"))


def write_all(fd, data):
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view):]


def append(path, data, sync=True):
    write(path, data, os.O_WRONLY | os.O_CREAT | os.O_APPEND, sync=sync)


def publish(mnt, pointer, name=None):
    """Publishes a root as ProtoDB does, through space/space_root."""
    text = pointer if isinstance(pointer, bytes) else pointer.json()
    tmp = f"{mnt}/.protofs/space/{name or f'space_root.{uuid.uuid4()}.{uuid.uuid4().hex}.tmp'}"
    write(tmp, text, sync=True)
    os.rename(tmp, f"{mnt}/.protofs/space/space_root")
    fd = os.open(f"{mnt}/.protofs/space", os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def put(where, data, format="raw"):
    """`protofs put` of one atom: returns its pointer once it is durable."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(data)
        file.flush()
        return Pointer.parse(protofs("put", where, "--format", format, file.name).out)


def flip(path, offset, mask=0x40):
    """Damages one byte."""
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)
        check(byte, f"{path} has no byte {offset}")
        file.seek(offset)
        file.write(bytes([byte[0] ^ mask]))
        file.flush()
        os.fsync(file.fileno())


def new_uuid():
    return str(uuid.UUID(int=rng.getrandbits(128), version=4))


def random_bytes(size):
    if size < MIB:
        return rng.randbytes(size)
    # A seeded AES key stream is several times faster. protofs itself needs the library, so it is there.
    library = ctypes.CDLL("libcrypto.so.3")
    library.EVP_CIPHER_CTX_new.restype = library.EVP_aes_128_ctr.restype = ctypes.POINTER(ctypes.c_char)
    cipher, data, done = library.EVP_CIPHER_CTX_new(), ctypes.create_string_buffer(size), ctypes.c_int()
    library.EVP_EncryptInit(cipher, library.EVP_aes_128_ctr(), rng.randbytes(16), bytes(16))
    library.EVP_EncryptUpdate(cipher, data, ctypes.byref(done), data, size)
    library.EVP_CIPHER_CTX_free(cipher)
    check_eq(done.value, size, "the size of the key stream")
    return data.raw


def words(size):
    """SIZE bytes that look like text and compress like it."""
    out = b""
    while len(out) < size:
        out += b"%x the quick brown root %d\n" % (rng.getrandbits(32), len(out))
    return out[:size]


def errors_text(mnt):
    """What .ctl/errors says now."""
    return read_text(f"{mnt}/.protofs/.ctl/errors")


def wait_error(mnt, text):
    """Waits until .ctl/errors has TEXT. A background thread reports an event later than its effects show."""
    wait_for(lambda: text in errors_text(mnt), f"{text!r} in {mnt}/.protofs/.ctl/errors")


def wait_durable(mnt, segment, size):
    """Waits until SIZE bytes of SEGMENT are durable, without requesting a sync."""
    wait_for(lambda: os.getxattr(f"{mnt}/.protofs/wal/{segment}", "user.protofs.durable").startswith(b"local=%d " % size),
             f"{size} durable bytes of {segment}")


def stats(mnt):
    return json.loads(read_text(f"{mnt}/.protofs/.ctl/stats.json"))


def flat(value, prefix=""):
    """The leaves of nested objects as (dotted name, value)."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from flat(inner, f"{prefix}{key}.")
    else:
        yield prefix.rstrip("."), value


def is_read_only(mnt):
    return any(key.split(".")[-1] == "read_only" and value is True for key, value in flat(stats(mnt)))


# ---- Cleanup ---------------------------------------------------------------------------------------

suite_cleanup = contextlib.ExitStack()  # stops what the cases of a suite share
atexit.register(suite_cleanup.close)

TIMEOUT = float(os.environ.get("TEST_TIMEOUT") or 1700)  # below ctest's limit: the watchdog explains a hang


def watchdog(seconds, out=sys.stderr):
    """Unblocks a hung test: once the daemon is dead its mount returns ENOTCONN, so the test fails with a traceback."""

    def bite():
        out.write(f"\nwatchdog: not done after {seconds:g} s; the threads are at:\n")
        for ident, stack in sys._current_frames().items():
            out.write(f"-- thread {ident}\n{''.join(traceback.format_stack(stack))}")
        for mount in list(_mounts):
            if mount.daemon is not None:
                out.write(f"-- {mount.tail()}\n")
                with contextlib.suppress(OSError, Failure):
                    os.kill(mount.daemon.pid, signal.SIGABRT)
        let_time_pass(20, "the test may end by itself")
        out.write("watchdog: still not done, giving up\n")
        clean_up()
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)  # pytest then reports the failures so far
        let_time_pass(20, "pytest may end by itself")
        os._exit(1)

    timer = threading.Timer(seconds, bite)
    timer.daemon = True
    timer.start()
    return timer


def clean_up():
    for mount in list(_mounts):
        with contextlib.suppress(Exception):
            mount.abandon()
    suite_cleanup.close()


def guard(seconds):
    """However this script ends, and at the latest after SECONDS, no mount and no daemon of it stays."""
    atexit.register(clean_up)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    watchdog(seconds)


def handle_of(path):
    """What an NFS server gives its clients for PATH."""
    handle = ctypes.create_string_buffer(struct.pack("Ii", 128, 0) + bytes(128))
    if ctypes.CDLL(None).name_to_handle_at(-100, os.fsencode(path), handle, ctypes.byref(ctypes.c_int()), 0) != 0:
        fail(f"{path} has no file handle")
    return handle.raw


def open_handle(mnt, handle, flags=os.O_RDONLY):
    libc = ctypes.CDLL(None, use_errno=True)
    top = os.open(mnt, os.O_RDONLY)
    fd = libc.open_by_handle_at(top, ctypes.create_string_buffer(handle), flags)
    os.close(top)
    if fd < 0:
        raise OSError(ctypes.get_errno(), "open_by_handle_at")
    return fd
