"""Fails each system call of the administrative commands in turn, with EIO. A command must report an error or do its job.

CALLS=all tries every call. CALLS=distinct tries only the last of those that differ just in UUIDs, numbers and data. A number
tries that many of those per command, which SEED chooses.
"""
import collections
import contextlib
import json
import os
import re
import shutil

import pytest

from lib import (LONG, MIB, PROTOFS, STRACE, Store, check, check_eq, check_in, check_output, flip, need, next_number, protofs, put,
                 random_bytes, read, read_text, run, sample, temporary_dir, write)

CALLS = os.environ.get("CALLS", "distinct" if LONG else "3")
TRACED = "/^(open|.*stat[^f]*$|.*access|read|pread|write|pwrite|getdents|.*xattr|f.*sync|rename|unlink|mkdir|rmdir|link|symlink" \
    "|ftruncate|fallocate|flock|lseek|ioctl|copy_file_range|.*chmod|.*chown|utimens)"
FILES = {"dir/small": b"small", "dir/below/large": random_bytes(MIB + 5)}


@pytest.fixture
def base():
    need("strace")
    with temporary_dir() as path:
        yield path


def traced(base, args, *options):
    """Returns the result, and the calls of the main thread, or of all threads if the command delegates its work."""
    if args[0] in ("flush", "warm") or args[:2] == ("config", "set"):
        options += ("-f",)
    done = run([*STRACE, "-y", "-o", f"{base}/trace", "-E", "PROTOFS_DISK_PATH=threads", "-e", f"trace={TRACED}", *options,
                PROTOFS, *args], ok=None)
    return done, read_text(f"{base}/trace").splitlines()


def calls_of(trace):
    """The name and number of each call that concerns the test's files or the table of mounts."""
    counts, calls, startup = collections.Counter(), {}, collections.Counter()
    for index, (thread, line, name) in enumerate(re.findall(r"^(\d*) *((\w+)\(.*)", "\n".join(trace), re.M)):
        counts[thread, name] += 1
        if not re.search(r"/protofs-test-|/proc/\w+/(mountinfo|fd/)", line) or "<pipe:" in line:
            startup[name] += not calls
        elif counts[thread, name] > startup[name]:  # strace fails the Nth call of every thread, and the loader must work
            kind = re.sub(r"[-0-9a-f]*\d[-0-9a-f]*", "", line.split(",")[0] if re.match("p?(read|write)", name) else line)
            calls[index if CALLS == "all" else (kind, line.endswith("= 0"))] = name, counts[thread, name]
    return list(calls.values())


def fail_each_call(base, trial, always=()):
    """TRIAL(attempt) prepares, calls attempt(*ARGS), and checks the result. Calls with a name in ALWAYS are never left out."""
    trace, options, wrong = [], [], []

    def attempt(*args):
        done, trace[:] = traced(base, args, *options)
        check_output(done.err, args[0])
        check(done.code in (0, 1, 2) if options else done.code == 0, f"exit code {done.code}: {done.err}")
        check(done.code == 0 or done.out or any("write(2<" in line for line in trace) or done.err, "it fails silently")
        return done
    trial(attempt)
    calls = calls_of(trace)
    check(calls, "no call was traced")
    drawn = sample(calls, int(CALLS), "calls") if CALLS.isdigit() else calls
    chosen = sorted({*drawn, *(call for call in calls if call[0] in always)})
    for name, number in chosen:
        options[:] = "-e", f"inject={name}:error=EIO:when={number}"
        try:
            trial(attempt)
        except (AssertionError, OSError) as error:
            wrong.append(f"{[line for line in trace if 'INJECTED' in line]}: {error}")
            print(wrong[-1])
    print(f"      {len(chosen)} of {len(calls)} calls failed")
    check(not wrong, f"{len(wrong)} wrong results: {wrong[:1]}")


def fill(mnt):
    os.makedirs(mnt / "dir/below")
    for name, data in FILES.items():
        write(mnt / name, data)


def check_files(store):
    with store.mount("ro") as mnt:
        for name, data in FILES.items():
            check_eq(read(mnt / name), data, name)


@contextlib.contextmanager
def filled(*options):
    with Store(*options) as store:
        with store.mount() as mnt:
            fill(mnt)
            protofs("root", "set", mnt, str(put(mnt, b"root")))
            protofs("snapshot", "create", mnt, "old")
            protofs("config", "set", mnt, "quota=5G")
        yield store


@contextlib.contextmanager
def copy_of(store):
    with Store(init=False) as copy:
        run(["cp", "-aT", store.dir, copy.dir])
        yield copy


def contents(backup):
    files = {f"{folder}/{name}": read(f"{backup}/{folder}/{name}") for folder in ("roots", "wal")
             for name in os.listdir(f"{backup}/{folder}")}
    # An unreadable membership makes the term unknown, which is safe.
    return {name: re.sub(rb'"(point_time|bookmark)": "[^"]*"|/\d{12,20}\b', b"", data.replace(b"/%d" % (2**64 - 1), b"/0"))
            for name, data in files.items()}


@pytest.mark.parametrize("mounted", [False, True])
def test_backup(base, mounted):
    write(f"{base}/passphrase", b"a long passphrase", mode=0o600)
    with filled("--cloud", f"file://{base}/bucket", "--key-file", f"{base}/passphrase") as store:
        protofs("backup", store, f"{base}/earlier")
        protofs("root", "set", store, str(put(store, b"later")))
        with store.mount("ro") if mounted else contextlib.nullcontext(store) as where:
            protofs("backup", where, f"{base}/wanted")
            earlier, wanted = contents(f"{base}/earlier"), contents(f"{base}/wanted")
            os.unlink(f"{base}/earlier/roots/encrypted")
            write(f"{base}/earlier/roots/current", read(f"{base}/earlier/roots/current").replace(b', "encrypted": true', b""))

            def trial(attempt):
                with temporary_dir() as backup:
                    shutil.copytree(f"{base}/earlier", backup, dirs_exist_ok=True)
                    done, got = attempt("backup", where, backup), contents(backup)
                    for name, data in (earlier if done.code else wanted).items():
                        if done.code == 0 or name.startswith("wal/"):
                            check_eq(got.get(name), data, name)
            fail_each_call(base, trial)


@pytest.mark.parametrize("source", ["backup", "copy", "bucket"])
def test_restore(base, source):
    with filled("--layout", "files", "--cloud", f"file://{base}/bucket") as store, store.mount() as mnt:
        protofs("flush", mnt)
        protofs("backup", mnt, f"{base}/backup")
        run(["cp", "-r", "--no-preserve=mode", mnt, f"{base}/copy"])

    def trial(attempt):
        with Store(init=False) as new:
            if attempt("restore", f"{base}/{source}", new.dir).code == 0:
                with new.mount("ro") as mnt:
                    check_eq({name: read(mnt / name) for name in FILES}, FILES, "the files")
                    check(os.path.exists(mnt / ".protofs/roots/current"), "the root is missing")
                    check(not os.path.lexists(mnt / "atoms"), "the layout is forgotten")
    fail_each_call(base, trial)


def test_warm(base):
    with filled("--cloud", f"file://{base}/bucket") as store, store.mount() as mnt:
        protofs("flush", mnt)
    with Store(init=False) as clone:
        protofs("clone", f"file://{base}/bucket", clone.dir)
        with clone.mount() as mnt:
            wanted = protofs("warm", mnt / "dir").out

            def trial(attempt):
                done = attempt("warm", mnt / "dir")
                check(done.code or done.out == wanted, f"it prints {done.out}")
            fail_each_call(base, trial, always=["getdents64"])


def test_revert(base):
    with filled() as store, store.mount() as mnt:
        os.mkdir(mnt / "snap/before")

        def trial(attempt):
            for name in FILES:
                write(mnt / name, b"changed")
            done = attempt("revert", mnt / "dir", "--snapshot=before").code == 0
            for name, data in FILES.items():
                assert read(mnt / name) in ([data] if done else [data, b"changed"])
        fail_each_call(base, trial)


def test_branch(base):
    with filled() as store, store.mount() as mnt:
        os.setxattr(mnt / "dir/small", "user.colour", b"red")

        def trial(attempt):
            new = f"new{next_number()}"
            if attempt("branch", mnt / "dir", mnt / new).code == 0 or os.path.exists(mnt / new):
                check_eq({name: read(mnt / name.replace("dir", new)) for name in FILES}, FILES, "the branch")
                check_eq(os.getxattr(mnt / f"{new}/small", "user.colour"), b"red", "the attribute")
        fail_each_call(base, trial)


def test_flush(base):
    with Store("--cloud", f"file://{base}/bucket") as store, store.mount("upload_interval=1h") as mnt:
        def trial(attempt):
            pointer = put(mnt, b"new")
            if attempt("flush", mnt).code == 0:
                check_in(b"cloud=12", os.getxattr(mnt / f"atoms/{pointer}", "user.protofs.durable"), "the upload")
        fail_each_call(base, trial)


@pytest.mark.parametrize("mounted", [False, True])
def test_queries(base, mounted):
    with filled() as store, store.mount() if mounted else contextlib.nullcontext(store) as where:
        if mounted:
            write(where / "new", b"", sync=True)
        for args in (["snapshot", "list", where], ["snapshot", "diff", where, "old"], ["config", "get", where, "quota"],
                     ["root", "log", where], ["ls", where, "--json"]):
            def answer(done):
                return {row["segment"] for row in json.loads(done.out)} if "ls" in args else done.out

            def trial(attempt):
                before, done = protofs(*args), attempt(*args)
                check(done.code or answer(done) == answer(before) or answer(done) == answer(protofs(*args)), f"{args[:2]} prints {done}")
            fail_each_call(base, trial)


# The command, and what a query must print after its success.
CHANGES = {
    "snapshot": ("snapshot create {} fresh", "snapshot list {}", "fresh"),
    "config": ("config set {} quota=7G", "config get {} quota", "7G"),
    "gc": ("gc {} --all", "snapshot list {}", "old"),
    "rollback": ("snapshot rollback {} old", "snapshot list {}", "old"),
    "fsck": ("fsck {} --deep --repair", "snapshot list {}", "old"),
}


@pytest.mark.parametrize("name, mounted", [*((name, False) for name in CHANGES), ("snapshot", True), ("config", True), ("gc", True)])
def test_changes(base, name, mounted):
    command, query, wanted = CHANGES[name]
    with filled() as original:
        def trial(attempt):
            with copy_of(original) as store:
                with store.mount() if mounted else contextlib.nullcontext(store) as where:
                    done = attempt(*(word.format(where) for word in command.split()))
                if done.code == 0:
                    check_in(wanted, protofs(*(word.format(store) for word in query.split())).out, query)
                check_files(store)
        fail_each_call(base, trial)


def test_a_check_never_misses_corruption(base):
    with filled() as store:
        part = max((part for name in store.segments() for part in store.parts(name)), key=os.path.getsize)
        flipped = []

        def trial(attempt):
            check_eq(attempt("fsck", store, "--deep").code != 0, bool(flipped), "whether fsck fails")
            if not flipped:  # the first run only lists the calls
                flipped.append(flip(part, MIB // 2))
        fail_each_call(base, trial)
