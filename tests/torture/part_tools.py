#!/usr/bin/python3
"""
Runs third-party tools on a mount, and verifies their results.

    part_tools.py [--seconds N] [--seed N] [--out FILE]
    TOOLS=fio,restic part_tools.py    only these

What every build tries in tests/e2e (test_tools.py: cp, diff, rsync -a, tar, find, jq, grep -r, git hash-object, dd, Python;
test_backup_restore.py: cp and rsync --append of a store that is written to) is not done again by the short form; the long one
runs those scripts with more bytes.
"""
import contextlib
import ctypes
import glob
import hashlib
import json
import os
import random
import shutil
import sqlite3
import struct
import subprocess
import sys
import threading
import time

import part

os.environ.setdefault("PROTOFS", str(part.protofs()))
sys.dont_write_bytecode = True

import lib  # noqa: E402
from backup_lib import backup_root, restored_copy, segments_in  # noqa: E402
from lib import (MIB, Pointer, Store, append, check, check_eq, fail, frame, new_uuid, protofs, put, read,  # noqa: E402
                 run, short, wait_for)

ALL = []
E2E = part.TOP / "tests" / "e2e"
COUNT = "results of tools compared"
FIRST_TREE_FORMAT = 0x80


def tool(*programs):
    """Registers a test that needs PROGRAMS."""
    def add(function):
        ALL.append((function, programs))
        return function
    return add


class Work:
    """The context of a test: the amount of work, and the report."""

    def __init__(self, report, scale):
        self.report, self.scale, self.rng = report, scale, random.Random(f"{report.seed} {scale}")

    def done(self, count=1):
        self.report.tried(COUNT, count)

    def bytes(self, size):
        return self.rng.randbytes(size)


class Appender(threading.Thread):
    """Appends frames to a segment and syncs each, until stopped. DURABLE has what was acknowledged."""

    def __init__(self, mnt, seed):
        super().__init__(daemon=True)
        self.name_of, self.rng = new_uuid(), random.Random(seed)
        self.path, self.ended, self.error = mnt / f"space/{self.name_of}", threading.Event(), None
        self.written, self.durable = bytearray(), 0

    def run(self):
        try:
            fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
            try:
                while not self.ended.wait(0.01):  # unthrottled, it would outgrow a slow backup
                    data = frame(self.rng.randbytes(self.rng.randrange(1, 20_000)))
                    self.written += data
                    check_eq(os.write(fd, data), len(data), "bytes that a write took")
                    os.fdatasync(fd)
                    self.durable = len(self.written)
            finally:
                os.close(fd)
        except OSError as error:
            self.error = error

    def __enter__(self):
        self.start()
        wait_for(lambda: self.durable > 50_000 or self.error, "the first bytes")
        return self

    def __exit__(self, kind, *_):
        self.ended.set()
        self.join()
        if kind is None:
            check(self.error is None, f"the client that appends: {self.error}")


def prefix_of(data, whole, least, what):
    """Checks that DATA is a prefix of WHOLE, of at least LEAST bytes."""
    check(len(data) >= least, f"{what}: {len(data)} bytes, but {least} were there before")
    if whole[:len(data)] != data:
        at = next((i for i, (a, b) in enumerate(zip(data, whole)) if a != b), min(len(data), len(whole)))
        fail(f"{what}: not the beginning of what was written: {len(data)} bytes, {len(whole)} were written, {least} before; "
             f"the first difference is at {at}: {short(data[at:at + 100])}, want {short(whole[at:at + 100])}")


# ---- fio ------------------------------------------------------------------------------------------

def fio(work, name, *options):
    out = run(["fio", f"--name={name}", "--output-format=json", "--fallocate=none", "--verify_fatal=1", "--verify_state_save=0",
               f"--randseed={work.rng.randrange(1 << 30)}", *options]).out
    jobs = json.loads(out[out.index("{"):])["jobs"]
    check(all(job["error"] == 0 for job in jobs), f"fio {name}: {[job['error'] for job in jobs]}")
    return jobs


@tool("fio")
def fio_appends_and_verifies(work):
    """One fio job per segment in space/, with three kinds of flush. The data is verified there and in wal/."""
    size = 6 * work.scale
    with Store() as store, store.mount() as mnt:
        for sums, flush in (("crc32c", "--fdatasync=8"), ("sha256", "--fsync=5"), ("xxhash", "--end_fsync=1")):
            name = new_uuid()
            fio(work, "append", f"--filename={mnt}/.protofs/space/{name}", "--rw=write", "--bsrange=512-128k", f"--size={size}m",
                f"--verify={sums}", "--do_verify=1", "--create_on_open=1", flush)
            for engine, options in (("psync", []), ("libaio", ["--iodepth=8"]), ("io_uring", ["--iodepth=4"])):
                fio(work, engine, "--readonly", f"--filename={mnt}/.protofs/wal/{name}", "--rw=read", "--bsrange=512-128k",
                    f"--size={size}m", f"--verify={sums}", f"--ioengine={engine}", *options)
                work.done()
            data = read(mnt / f"space/{name}")
            check_eq(read(mnt / f"wal/{name}"), data, "wal/ and space/ of fio's segment")
            mnt.kill9()
            mnt.start()
            check_eq(read(mnt / f"wal/{name}"), data, "fio's segment after kill -9")
            work.done(2)
        mnt.umount()
        store.fsck("--deep")


@tool("fio")
def fio_at_random_in_small_files(work):
    with Store() as store, store.mount() as mnt:
        path = mnt / "space/fio.data"
        for sums, flush in (("md5", "--fsync=1 --end_fsync=1"), ("crc32c", "--fsync=16 --end_fsync=1"), ("sha1", "--sync=1")):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
            fio(work, "random", f"--filename={path}", "--rw=randwrite", "--bsrange=512-8k", "--blockalign=512", "--size=768k",
                f"--verify={sums}", "--do_verify=1", "--create_on_open=1", *flush.split())
            data = read(path)
            mnt.kill9()
            mnt.start()
            check_eq(read(path), data, f"fio's auxiliary file ({flush}) after kill -9")
            work.done(2)


@tool("fio")
def fio_reads_at_random_while_it_grows(work):
    with Store() as store, store.mount() as mnt, Appender(mnt, work.rng.random()) as client:
        for job in fio(work, "readers", "--readonly", f"--filename={mnt}/.protofs/wal/{client.name_of}", "--rw=randread", "--bs=3k",
                       "--blockalign=1", "--size=48k", "--numjobs=4", "--time_based", f"--runtime={work.scale}"):
            check(job["read"]["total_ios"] > 0, "fio read nothing")
            work.done()


# ---- stress-ng --------------------------------------------------------------------------------------

STRESSORS = "aio chmod copy-file dentry dir fallocate fiemap filename hdd iomix link rename seek sync-file utime".split()


@tool("stress-ng")
def stress_ng_beside_the_store(work):
    """
    Its stressors make directories first, which space/ refuses. So they work on the same filesystem as the store, while a
    client of the mount appends.
    """
    with Store() as store, store.mount() as mnt:
        done = run(["stress-ng", "--temp-path", mnt / "space", "--hdd", "1", "--timeout", "1"], ok=None)
        check(done.code != 0 and "Operation not permitted" in done.out + done.err, f"stress-ng in space/: {done}")
        os.mkdir(f"{store.base}/stress")
        with Appender(mnt, work.rng.random()) as client:
            for at in range(0, len(STRESSORS), 8):
                flags = [flag for name in STRESSORS[at:at + 8] for flag in (f"--{name}", "1")]
                run(["stress-ng", "--temp-path", f"{store.base}/stress", "--timeout", str(work.scale), "--hdd-bytes", "16m",
                     "--verify", *flags], ok=(0, 3, 4))
                work.done()
        mnt.kill9()
        mnt.start()
        prefix_of(read(mnt / f"wal/{client.name_of}"), bytes(client.written), client.durable, "after stress-ng")
        mnt.umount()
        store.fsck("--deep")
        work.done()


# ---- Programs that make backups -----------------------------------------------------------------------

def fill(work, mnt):
    """Segments, atoms and a root."""
    for size in (3 * MIB * work.scale, 10, 500_000):
        append(mnt / f"space/{new_uuid()}", b"".join(frame(work.bytes(size // 3)) for _ in range(3)))
    for _ in range(20):
        pointer = put(mnt, work.bytes(work.rng.randrange(100_000)))
        protofs("root", mnt, "set", str(pointer))
    return pointer


RESTIC_CHUNK_MAX = 8 * MIB


def cut_what_restic_adds(path, whole, least):
    """
    Trims the zeros that restic 0.14 appends to any file that grows during a backup, also on ext4. Its chunker (0.4.0) keeps
    reading after EOF, and then counts the last chunk twice.
    """
    data = read(path)
    if whole.startswith(data):
        return
    end = len(data.rstrip(b"\0"))
    while end < len(data) and whole[end:end + 1] == b"\0":
        end += 1
    check(end >= least and 0 < len(data) - end <= RESTIC_CHUNK_MAX,
          f"{path}: {len(data) - end} zeros behind {end} bytes; {least} were there")
    print(f"  restic added {len(data) - end} zeros to the {end} bytes of the segment that grew", flush=True)
    os.truncate(path, end)


def back_up_and_restore(work, save, check_all, bring_back, fix_up=None):
    """Calls SAVE(dirs) twice while a client appends, then CHECK_ALL() and BRING_BACK(target); the newest copy goes into a new
    store. FIX_UP(path, whole, least) may undo what the tool is known to do to the copy of a growing file."""
    with Store() as store:
        with store.mount() as mnt:
            fill(work, mnt)
            root = f"{store.base}/root-copy"
            with Appender(mnt, work.rng.random()) as client:
                for _ in range(2):
                    least = client.durable
                    backup_root(mnt, root)
                    save([root, mnt / "wal"])
            check_all()
            target = f"{store.base}/restored"
            bring_back(target, root, mnt / "wal")
            wal = {name: read(mnt / f"wal/{name}") for name in segments_in(f"{target}/wal")}
        for name, whole in wal.items():
            growing = name == client.name_of
            if growing and fix_up:
                fix_up(f"{target}/wal/{name}", whole, least)
            prefix_of(read(f"{target}/wal/{name}"), whole, least if growing else len(whole), f"the restored segment {name}")
            work.done()
        check(lengths_at_point(target)[client.name_of] >= least, f"the recovery point lacks some of the {least} acknowledged bytes")
        with restored_copy(target) as other, other.mount() as again:
            check_restored(target, again)
            again.kill9()
            again.start()
            check_restored(target, again)
            again.umount()
            other.fsck("--deep")
            work.done(3)


def lengths_at_point(target):
    """A restore ends at the recovery point of the listing. The tool has read the growing segment later."""
    point = json.loads(read(max(glob.glob(f"{target}/wal/.point-*"))).splitlines()[0])
    return dict(zip(point["segments"], point["lengths"]))


def check_restored(target, mnt):
    root = Pointer.of_json(read(f"{target}/root"))
    protofs("root", mnt, "set", str(root))
    check_eq(Pointer.of_json(read(mnt / "roots/current")), root, "the root that was copied")
    read(mnt / f"atoms/{root}")
    lengths = lengths_at_point(target)
    for name in segments_in(f"{target}/wal"):
        check_eq(read(mnt / f"wal/{name}"), read(f"{target}/wal/{name}")[:lengths.get(name)], f"the segment {name} that was copied in")


@tool("restic")
def restic(work):
    with lib.temporary_dir() as base:
        command = ["restic", "-r", f"{base}/repository", "--no-cache", "-q"]
        env = {**os.environ, "RESTIC_PASSWORD": "x"}
        run([*command, "init"], env=env)

        def bring_back(target, root, wal):
            run([*command, "restore", "latest", "--target", f"{base}/out", "--verify"], env=env)
            collect(f"{base}/out", target, root, wal)

        back_up_and_restore(work, lambda dirs: run([*command, "backup", "--exclude", "in", *dirs], env=env),
                            lambda: run([*command, "check", "--read-data"], env=env), bring_back,
                            cut_what_restic_adds)


@tool("borg")
def borg(work):
    with lib.temporary_dir() as base:
        env = {**os.environ, "BORG_BASE_DIR": f"{base}/home", "BORG_UNKNOWN_UNENCRYPTED_REPO_ACCESS_IS_OK": "yes"}
        repository = f"{base}/repository"
        run(["borg", "init", "-e", "none", repository], env=env)
        archives = []

        def save(dirs):
            archives.append(f"{repository}::{len(archives)}")
            # Exit code 1 is the warning that a file grew while it was read.
            run(["borg", "create",  archives[-1], *dirs], env=env, ok=(0, 1))

        def bring_back(target, root, wal):
            os.mkdir(f"{base}/out")
            run(["borg", "extract", archives[-1]], env=env, cwd=f"{base}/out")
            collect(f"{base}/out", target, root, wal)

        back_up_and_restore(work, save, lambda: run(["borg", "check", "--verify-data", repository], env=env),
                            bring_back)


def collect(out, target, root, wal):
    """The tools restore files under their full paths."""
    os.makedirs(target)
    shutil.move(f"{out}{wal}", f"{target}/wal")
    shutil.move(f"{out}{root}/root", f"{target}/root")


# ---- Copies of what grows -------------------------------------------------------------------------------

@tool("rsync")
def rsync_append(work):
    """Copies out of a busy mount in three ways, and into it in one."""
    with Store() as store, store.mount() as mnt:
        for flags in (["--append"], ["--append-verify"], ["--inplace", "--no-whole-file"]):
            with Appender(mnt, work.rng.random()) as client:
                target = f"{store.base}/copy-{flags[0]}"
                for _ in range(3):
                    least = client.durable
                    run(["rsync", "-a", *flags, mnt / f"wal/{client.name_of}", target])
                    prefix_of(read(target), bytes(client.written), least, f"rsync {flags[0]}")
                    work.done()
            run(["rsync", "-a", *flags, mnt / f"wal/{client.name_of}", target])
            check_eq(read(target), bytes(client.written), f"rsync {flags[0]} when all is quiet")
            work.done()
        # Into a segment: rsync keeps the existing bytes, and appends the rest.
        name, source, data = new_uuid(), f"{store.base}/source", b""
        for _ in range(4):
            data += frame(work.bytes(work.rng.randrange(1, 400_000)))
            lib.write(source, data)
            run(["rsync", "--inplace", "--append", source, mnt / f"space/{name}"])
            check_eq(read(mnt / f"wal/{name}"), data, "rsync --append into space/")
            work.done()


@tool("tail", "tar")
def tail_and_tar_of_what_grows(work):
    with Store() as store, store.mount() as mnt:
        with Appender(mnt, work.rng.random()) as client:
            path = mnt / f"wal/{client.name_of}"
            with open(f"{store.base}/followed", "wb") as out:
                follower = subprocess.Popen(["tail", "-c", "+1", "-s", "0.1", "-f", path], stdout=out)
            try:
                for number in range(3):
                    least = client.durable
                    done = run(["tar", "-C", mnt / ".protofs", "-cf", f"{store.base}/{number}.tar", f"wal/{client.name_of}"], ok=(0, 1))
                    check("shrank" not in done.err, f"tar: {done.err}")
                    run(["tar", "-C", store.base, "-xf", f"{store.base}/{number}.tar"])
                    prefix_of(read(f"{store.base}/wal/{client.name_of}"), bytes(client.written), least, "tar")
                    work.done()
                client.ended.set()
                client.join()
                wait_for(lambda: os.path.getsize(f"{store.base}/followed") >= len(client.written), "tail -f")
            finally:
                follower.terminate()
                follower.wait()
        check_eq(read(f"{store.base}/followed"), bytes(client.written), "what tail -f printed")
        work.done()


IN_MODIFY, IN_NONBLOCK = 0x2, 0o4000


@tool()
def inotify_tells_of_this_mount_s_own_writers_alone(work):
    """inotify reports only writes through the watched file, so an append to space/ is seen there. The growth of wal/ causes no
    event: a reader must poll, as tail -f does."""
    libc = ctypes.CDLL(None, use_errno=True)
    with Store() as store, store.mount() as mnt:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"first"))
        fds = []
        for path in (mnt / f"space/{name}", mnt / f"wal/{name}"):
            fd = libc.inotify_init1(IN_NONBLOCK)
            check(libc.inotify_add_watch(fd, os.fsencode(path), IN_MODIFY) > 0, "inotify_add_watch")
            fds.append(fd)
        append(mnt / f"space/{name}", frame(b"second"))
        check_eq(struct.unpack_from("iI", os.read(fds[0], 4096))[1], IN_MODIFY, "the event in space/")
        lib.check_errno(11, "an event in wal/", os.read, fds[1], 4096)
        for fd in fds:
            os.close(fd)
        check_eq(os.path.getsize(mnt / f"wal/{name}"), os.path.getsize(mnt / f"space/{name}"), "wal/ has grown all the same")
        work.done(3)


# ---- Auxiliary files -------------------------------------------------------------------------------------------

@tool()
def sqlite_in_small_files(work):
    """Commits of a database with a rollback journal survive kill -9."""
    with Store() as store, store.mount() as mnt:
        path = mnt / "space/data.sqlite"
        rows = 0
        for _ in range(3 * work.scale):
            db = sqlite3.connect(path)
            check_eq(db.execute("pragma integrity_check").fetchone(), ("ok",), "SQLite's own check")
            db.execute("pragma synchronous=extra")
            db.execute("create table if not exists t (n integer primary key, sum text, data blob)")
            found = db.execute("select n, sum, data from t order by n").fetchall()
            check_eq([row[0] for row in found], list(range(rows)), "the rows that were committed")
            check(all(hashlib.sha256(data).hexdigest() == sums for _, sums, data in found), "a row has other bytes")
            if rows > 150:
                db.execute("delete from t")
                db.commit()
                rows = 0
            for _ in range(10):
                data = work.bytes(work.rng.randrange(3000))
                db.execute("insert into t values (?, ?, ?)", (rows, hashlib.sha256(data).hexdigest(), data))
                db.commit()
                rows += 1
                work.done()
            # An open transaction is rolled back.
            db.execute("update t set sum = 'no'")
            mnt.kill9(clean=False)
            with contextlib.suppress(sqlite3.Error):
                db.close()
            mnt.clean()
            mnt.start()


# ---- Those who mean no harm and would do it ----------------------------------------------------------------------

@tool()
def immutable_files_stay_intact(work):
    """Writes to immutable files are refused, and change no byte."""
    with Store() as store, store.mount() as mnt:
        pointer = fill(work, mnt)
        name = new_uuid()
        data = b"".join(frame(work.bytes(50_000)) for _ in range(5))
        append(mnt / f"space/{name}", data)
        protofs("root", mnt, "set", f"{name}/0")
        segment, atom = mnt / f"space/{name}", mnt / f"atoms/{pointer}"
        commands = [
            ["truncate", "-s", "0", segment], ["truncate", "-s", "100", mnt / f"wal/{name}"], ["shred", "-n", "1", segment],
            ["dd", "if=/dev/zero", f"of={segment}", "bs=4k", "count=1", "conv=notrunc", "status=none"],
            ["dd", "if=/dev/zero", f"of={segment}", "bs=4k", "count=1", "status=none"], ["cp", "/etc/passwd", segment],
            ["sed", "-i", "s/a/b/", segment], ["mv", "-T", segment, mnt / "space/other"], ["rm", "-f", segment],
            ["ln", "-f", segment, mnt / "space/linked"],
            ["fallocate", "-p", "-o", "0", "-l", "4096", segment], ["fallocate", "-c", "-o", "0", "-l", "4096", segment],
            ["tee", atom], ["rm", "-f", atom], ["sed", "-i", "s/a/b/", atom], ["truncate", "-s", "1", atom],
            ["rm", "-rf", mnt / "wal"], ["rm", "-rf", mnt / ".protofs/atoms"], ["rm", "-rf", mnt / "roots"],
            ["rsync", "-a", "--delete", f"{store.base}/empty/", f"{mnt}/.protofs/wal/"], ["setfattr", "-n", "user.x", "-v", "y", segment],
        ]
        os.mkdir(f"{store.base}/empty")
        kept = {n: read(mnt / f"wal/{n}") for n in segments_in(mnt / "wal")}
        for command in commands:
            if not lib.have(command[0]):
                continue
            code = run(command, ok=None, input="x").code
            check(code != 0, f"{' '.join(map(str, command))} was allowed")
            work.done()
        for n, bytes_before in kept.items():
            # The tree's log grows, because sed makes a temporary file.
            size = len(bytes_before) if lib.parse_frames(bytes_before)[0][0].format >= FIRST_TREE_FORMAT else None
            check_eq(read(mnt / f"wal/{n}")[:size], bytes_before, f"the segment {n} after those who would change it")
        for writer in (f"cat {store.base}/more >> {segment}", f"tee -a {segment} < {store.base}/more > /dev/null",
                       f"dd if={store.base}/more of={segment} oflag=append conv=notrunc status=none"):
            more = frame(work.bytes(work.rng.randrange(1, 300_000)))
            lib.write(f"{store.base}/more", more)
            lib.shell(writer)
            data += more
            check_eq(read(mnt / f"wal/{name}"), data, writer)
            work.done()
        mnt.umount()
        store.fsck("--deep")


@tool("find", "du", "git")
def counts_of_a_walk(work):
    """find, du and git see the same files with the same bytes."""
    with Store() as store, store.mount() as mnt:
        fill(work, mnt)
        listed = run(["find", mnt / ".protofs/atoms", "-type", "f", "-printf", "%s %p\n"]).out.splitlines()
        sizes = {path: int(size) for size, path in (line.split(" ", 1) for line in listed)}
        check(len(sizes) >= 20, f"find lists only {len(sizes)} atoms")
        total = run(["du", "-sb", "--apparent-size", mnt / ".protofs/atoms"]).out.split()[0]
        folders = run(["find", mnt / ".protofs/atoms", "-type", "d", "-printf", "%s\n"]).out.split()
        check_eq(int(total), sum(sizes.values()) + sum(map(int, folders)), "bytes that du counts")
        ids = run(["git", "hash-object", "--no-filters", "--stdin-paths"], input="\n".join(sizes)).out.split()
        for path, got in zip(sizes, ids):
            data = read(path)
            check_eq(len(data), sizes[path], f"the size of {path}")
            check_eq(got, hashlib.sha1(b"blob %d\0" % len(data) + data).hexdigest(), f"git's id of {path}")
            work.done()


# ---- Running them ----------------------------------------------------------------------------------------------

def missing(programs):
    return [program for program in programs if not lib.have(program)]


def run_one(report, function, programs, scale):
    lacks = missing(programs)
    if lacks and shutil.which("dpkg-query"):
        report.fail(f"{', '.join(lacks)}: not installed (./dev deps torture)")
        return
    if lacks:
        report.note(f"left out: {function.__name__}: this machine has no {', '.join(lacks)}")
        return
    start = time.monotonic()
    lib.rng.seed(f"{report.seed} {function.__name__}")
    try:
        function(Work(report, scale))
        report.tried("programs' turns")
    except Exception as error:  # pylint: disable=broad-except
        notes = "\n".join(getattr(error, "__notes__", ()))
        report.fail(f"{function.__name__}, seed {report.seed}: {type(error).__name__}: {error}\n{notes}\n"
                    f"again: TOOLS={function.__name__} {sys.argv[0]} --seed {report.seed}")
    print(f"  {function.__name__.replace('_', ' ')}: {time.monotonic() - start:.1f} s", flush=True)


def run_scripts(report):
    """Runs scripts of ./dev test with larger data."""
    for name in ("posix/test_tools", "recovery/test_backup_restore", "atoms/test_atoms_in"):
        env = {**os.environ, "SIZE_MB": "1000", "SEED": str(report.seed), "TEST_TIMEOUT": "1200"}
        done = subprocess.run(["/usr/bin/python3", "-B", "-m", "pytest", E2E / f"{name}.py"],
                              env=env, capture_output=True, text=True, check=False)
        if done.returncode not in (0, part.SKIPPED):
            report.fail(f"tests/e2e/{name}.py, SEED={report.seed}: ended with {done.returncode}\n{done.stdout[-3000:]}")
        report.tried("scripts of tests/e2e with more bytes")


def main(report):
    if not os.path.exists("/dev/fuse"):
        raise part.Skip("no /dev/fuse")
    lib.guard(lib.TIMEOUT if report.short else report.seconds_left() + 900)
    wanted = os.environ.get("TOOLS", "").split(",")
    chosen = [item for item in ALL if wanted == [""] or any(word in item[0].__name__ for word in wanted)]
    scale = 1
    while True:
        for function, programs in chosen:
            run_one(report, function, programs, scale)
            if not report.short and report.seconds_left() == 0:
                break
        if report.short or report.seconds_left() == 0 or report.failed():
            break
        if scale == 1 and wanted == [""] and report.seconds_left() > 300:
            run_scripts(report)
        scale = min(scale + 2, 8)
        report.seed += 1


part.run(main, "tools of others on a mounted store")
