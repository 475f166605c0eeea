""".ctl/: status files and control files."""
import contextlib
import errno
import json
import os
import re
import stat
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from lib import (Pointer, Store, append, check, check_eq, check_errno, check_in, errors_text, frame, have, is_root, new_uuid,
                 protofs, publish, put, random_bytes, read, read_text, run, shell, stats, temporary_dir, wait_for, write)

TEXTS = ["status", "stats.json", "metrics", "counters", "errors", "last-error", "lost", "roots"]
COMMANDS = ["sync", "prune", "seal", "accept", "sweep", "gc", "allow-data-loss", "scrub"]


def command(mnt, name, data):
    """One write(2), as a shell's echo."""
    fd = os.open(mnt / f".ctl/{name}", os.O_WRONLY | os.O_TRUNC)
    try:
        return os.write(fd, data)
    finally:
        os.close(fd)


@pytest.mark.short
def test_the_directory():
    with Store() as store, store.mount() as mnt:
        st = os.stat(mnt / ".ctl")
        check_eq(oct(stat.S_IMODE(st.st_mode)), oct(0o700), "mode of .ctl")
        check_eq(sorted(os.listdir(mnt / ".ctl")), sorted(TEXTS + COMMANDS + ["run", "supervisors", "config"]),
                 "names: no upload, no peers")
        for name in TEXTS + COMMANDS:
            st = os.stat(mnt / f".ctl/{name}")
            check_eq(st.st_size, 0, f"size of {name}")
            check_eq(oct(stat.S_IMODE(st.st_mode)), oct(0o400 if name in TEXTS else 0o600), f"mode of {name}")
        for name in ("upload", "peers", "x"):
            check_errno(errno.ENOENT, name, os.stat, mnt / f".ctl/{name}")
        for name in TEXTS:
            check_errno(errno.EACCES, f"writing {name}", os.open, mnt / f".ctl/{name}", os.O_WRONLY)
        for name in COMMANDS:
            check_eq(read(mnt / f".ctl/{name}"), b"", f"what there is to read in {name}")
        check_errno(errno.EPERM, "unlink", os.unlink, mnt / ".ctl/status")
        check_errno(errno.EPERM, "create", os.open, mnt / ".ctl/new", os.O_CREAT | os.O_WRONLY)
        check_errno(errno.EPERM, "without a bucket", write, mnt / ".ctl/attach-bucket", b"1")
        check_in(".ctl/attach-bucket needs a bucket: mount with --cloud", errors_text(mnt), ".ctl/errors")


@pytest.mark.short
def test_texts():
    with Store() as store, store.mount() as mnt:
        segment = new_uuid()
        append(mnt / f"space/{segment}", frame(b"x" * 1000))
        publish(mnt, Pointer(segment, 0))
        value = stats(mnt)
        for key, want in (("roots_last", 1), ("roots_first", 1), ("read_only", False), ("damaged", False),
                          ("recovered", False), ("node", 1), ("parts_poisoned", 0)):
            check_eq(value[key], want, f"stats.json: {key}")
        check(value["bytes_stored"] >= 1009, f"bytes_stored {value['bytes_stored']}")
        check(value["segments"] >= 1 and value["open_parts"] >= 1, "segments")
        check(value["disk_total_bytes"] > value["disk_available_bytes"] > 0, "disk")
        uuid.UUID(value["store"])
        text = read_text(mnt / ".ctl/status")
        for word in (value["store"], "read-write", "roots", "disk", value["disk_path"]):
            check_in(word, text, "status")
        check_eq(read_text(mnt / ".ctl/errors"), "", "errors of a healthy store")
        if have("jq"):
            check_eq(run(["jq", "-r", ".store", mnt / ".ctl/stats.json"]).out.strip(), value["store"], "jq")
        check_in(value["store"], shell(f"cat {mnt}/.protofs/.ctl/status").out, "cat")
        check_in(value["store"], shell(f"grep store {mnt}/.protofs/.ctl/status").out, "grep")
        with temporary_dir() as tmp:
            run(["cp", mnt / ".ctl/status", f"{tmp}/status"])
            check_in(value["store"], read_text(f"{tmp}/status"), "cp")


@pytest.mark.short
def test_metrics_are_prometheus():
    """Every sample has HELP and TYPE before it, and counters end with _total."""
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/x", b"x")
        seen = {}
        kinds = {}
        for line in read_text(mnt / ".ctl/metrics").splitlines():
            if line.startswith("# HELP "):
                name = line.split()[2]
                check(len(line.split()) > 3, f"no help: {line}")
            elif line.startswith("# TYPE "):
                _, _, typed, kind = line.split()
                check_eq(typed, name, "TYPE follows HELP")
                check_in(kind, ("counter", "gauge", "histogram"), line)
                kinds[typed] = kind
            else:
                sample, value = line.split()
                suffixes = ("_bucket", "_sum", "_count") if kinds[name] == "histogram" else ("",)
                check_in(sample.split("{")[0], [name + suffix for suffix in suffixes], "the sample follows its TYPE")
                check(re.fullmatch(r'protofs_[a-z_]+(\{[a-z]+="[a-z_]+"\}|\{le="([\d.]+|\+Inf)"\})?', sample), sample)
                check_eq(name.endswith("_total"), kinds[name] == "counter", f"suffix of {sample}")
                check(sample not in seen, f"{sample} twice")
                seen[sample] = float(value)
        check(seen["protofs_appends_total"] >= 1 and len(seen) > 15, f"samples: {seen}")


@pytest.mark.short
def test_a_snapshot_at_open():
    with Store() as store, store.mount() as mnt:
        with open(mnt / ".ctl/stats.json", "rb", buffering=0) as file:
            before = json.loads(file.read(1 << 16))
            for i in range(10):
                append(mnt / f"space/{new_uuid()}", frame(b"x"))
            file.seek(0)
            check_eq(json.loads(file.read(1 << 16)), before, "the text of an open file")
            file.seek(0)
            pieces = b"".join(iter(lambda: file.read(7), b""))
            check_eq(json.loads(pieces), before, "in small pieces")
        check_eq(stats(mnt)["appends"], before["appends"] + 10, "opened again")


def test_sync_makes_durable():
    with Store() as store, store.mount("flush_interval=600000") as mnt:
        segment = new_uuid()
        data = frame(b"waits")
        append(mnt / f"space/{segment}", data, sync=False)
        check(stats(mnt)["bytes_pending"] >= len(data), "pending before sync")
        shell(f"echo 1 > {mnt}/.protofs/.ctl/sync")
        check_eq(stats(mnt)["bytes_pending"], 0, "pending after sync")
        mnt.kill9()
        mnt.start()
        check_eq(read(mnt / f"wal/{segment}"), data, "after kill -9")


def test_seal_ends_parts():
    with Store() as store, store.mount() as mnt:
        segment = new_uuid()
        command(mnt, "seal", b"1")  # the file tree has begun a part
        append(mnt / f"space/{segment}", frame(b"one"))
        check_eq(stats(mnt)["open_parts"], 1, "open parts")
        command(mnt, "seal", b"1\n")
        check_eq(stats(mnt)["open_parts"], 0, "open parts after seal")
        check_eq(read(store.parts(segment)[0]), frame(b"one"), "a sealed part is byte-exact")
        append(mnt / f"space/{segment}", frame(b"two"))
        check_eq(len(store.parts(segment)), 2, "parts")
        command(mnt, "seal", b"1")
        check_eq(read(mnt / f"wal/{segment}"), frame(b"one") + frame(b"two"), "the segment")


def test_commands_that_are_none():
    with Store() as store, store.mount() as mnt:
        for name in COMMANDS:
            for data in (b"0", b"11", b"yes", b"\n", b" ", b"1\0", b"1 1", b"x" * 5000, random_bytes(36)):
                check_errno(errno.EINVAL, f"{data[:20]!r} to {name}", command, mnt, name, data)
        check_errno(errno.EINVAL, "1 to accept", command, mnt, "accept", b"1")
        check_errno(errno.EINVAL, "a UUID to sync", command, mnt, "sync", new_uuid().encode())
        check_errno(errno.EINVAL, "a UUID to accept", command, mnt, "accept", new_uuid().encode())
        for name in COMMANDS:
            check_in(f".ctl/{name} accepts only ", errors_text(mnt), "what it takes")
        for data in (b"1", b"1\n", b" 1 \n", b"\t1\r\n"):
            check_eq(command(mnt, "sync", data), len(data), f"{data!r} to sync")


def test_errors_say_why():
    with Store() as store, store.mount() as mnt:
        check_errno(errno.EINVAL, "a bad root link", os.symlink, "nowhere", mnt / "roots/x")
        lines = errors_text(mnt).splitlines()
        check_eq(len(lines), 1, "lines")
        check(re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z EINVAL: a link in \.protofs/roots/ must point to .* "
                           r"not to 'nowhere'", lines[0]),
              f"the line: {lines[0]}")
        for _ in range(5):
            check_errno(errno.EINVAL, "again", os.symlink, "nowhere", mnt / "roots/x")
        check_in("(6 times)", errors_text(mnt), "repetitions are counted")
        for i in range(200):
            check_errno(errno.EINVAL, "others", os.symlink, f"nowhere{i}", mnt / "roots/x")
        lines = errors_text(mnt).splitlines()
        check(10 < len(lines) < 200, f"{len(lines)} lines: bounded")
        check_in("nowhere199", lines[-1], "the newest is the last")
        check_eq(stats(mnt)["errors"], 206, "the counter")


def test_what_is_refused_has_a_reason():
    """Ordinary changes that a store does not take, the first that people try among them."""
    with Store() as store, store.mount() as mnt:
        publish(mnt, put(mnt, b"x"))
        fifo = stat.S_IFIFO | 0o600
        for want, where, change in (
                (errno.EROFS, "wal/: this view is read-only", lambda: write(mnt / "wal/x", b"hi")),
                (errno.EPERM, "space/: this view does not support symbolic links", lambda: os.symlink("a", mnt / "space/b")),
                (errno.EPERM, "space/: this view does not support pipes", lambda: os.mknod(mnt / "space/pipe", fifo)),
                (errno.EPERM, "only among the ordinary files", lambda: os.mkdir(mnt / "space/folder")),
                (errno.EPERM, "roots/77: numeric names", lambda: os.symlink("1", mnt / "roots/77")),
                (errno.EROFS, "roots/1 is immutable", lambda: os.unlink(mnt / "roots/1")),
                (errno.EACCES, ".ctl/status is read-only", lambda: os.open(mnt / ".ctl/status", os.O_WRONLY)),
                (errno.ENOTSUP, "extended attributes", lambda: os.setxattr(mnt / "atoms/in", "user.mine", b"x"))):
            known = len(errors_text(mnt))
            if check_errno(want, where, change) == errno.EACCES and not is_root():
                continue  # the kernel refused it, without asking the daemon
            check_in(where, errors_text(mnt)[known:], "why")
            check(want != errno.EROFS or "top directory" in errors_text(mnt) or "roots/" in where,
                  "where files can be written is not said")


@pytest.mark.root("to become another user")
def test_only_the_owner():
    with Store() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        got = run(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "ls", mnt / ".ctl/status"], ok=None)
        check(got.code != 0 and "Permission denied" in got.err, f"{got}")


def test_the_program_prints_the_same():
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/x", b"x")
        check_eq(json.loads(protofs("status", mnt, "--json").out)["store"], stats(mnt)["store"], "status --json")


def test_attach_bucket_abandons_no_data():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store:
        with store.mount() as mnt:
            put(mnt, b"atom")
            protofs("flush", mnt)
        os.rename(store.dir, f"{store.base}/original")
        protofs("clone", f"file://{top}/bucket", store.dir, "--take-over", "--download=no")
        with store.mount() as mnt:
            check_errno(errno.EINVAL, "another command", command, mnt, "attach-bucket", b"0")
            check_errno(errno.ENODATA, "while data is only in the bucket", command, mnt, "attach-bucket", b"1")


@pytest.mark.short
def test_each_thread_gets_the_cause_of_its_own_failure():
    with Store() as store, store.mount() as mnt, ThreadPoolExecutor(1) as other:
        check_errno(errno.EINVAL, "a bad command", command, mnt, "sync", b"nonsense")
        other.submit(check_errno, errno.EINVAL, "a later one", command, mnt, "seal", b"nonsense").result()
        assert read_text(mnt / ".ctl/last-error") == f"{errno.EINVAL} .protofs/.ctl/sync accepts only 1, or disk\n"
        assert read_text(mnt / ".ctl/last-error") == ""
        assert ".ctl/seal" in other.submit(read_text, mnt / ".ctl/last-error").result()


def test_a_command_prints_the_whole_cause_and_its_remedy():
    with temporary_dir() as bucket, Store("--cloud", f"file://{bucket}") as store, store.mount() as mnt, Store(init=False) as other:
        write(mnt / "file", b"x")
        pointer = put(mnt, b"x")
        protofs("flush", mnt)
        protofs("clone", f"file://{bucket}", other, "--take-over")
        with other.mount() as there:
            write(there / "file", b"y")
            protofs("flush", there)
        with contextlib.suppress(OSError):  # it may be fenced already
            write(mnt / "file", b"z")
        protofs("flush", mnt, ok=1)
        cause = wait_for(lambda: stats(mnt)["read_only_reason"], "the fence")
        assert "take_back" in cause
        for words in ("put", mnt, __file__), ("root", "set", mnt, pointer), ("snapshot", "create", mnt, "s"), ("gc", mnt), \
                ("config", "set", mnt, "quota=1G"):
            check_errno(errno.EINVAL, "an unrelated error", command, mnt, "sync", b"nonsense")
            check_in(cause, protofs(*words, ok=1).err, words[0])
        mnt.kill9()
