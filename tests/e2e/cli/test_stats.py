"""protofs stats, and the counters behind it."""
import contextlib
import fcntl
import json
import os
import pty
import re
import struct
import subprocess
import termios
import time

import pytest

from cloud_lib import cloud_of, faulty, flush
from lib import (MIB, PATIENCE, PROTOFS, Store, append, check, check_eq, check_in, protofs, put, random_bytes, read, read_text,
                 refused, stats, wait_for, write)

HEADER = ["time", "read/s", "write/s", "upload/s", "download/s", "fsync/s", "fsync_p50", "fsync_p99", "requests/s", "kinds", "programs"]


@contextlib.contextmanager
def watching(mnt, *args):
    """protofs stats, which has printed its first line."""
    with subprocess.Popen([PROTOFS, "stats", mnt, "100ms", *args], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            check(process.stdout.readline(), "no first line")
            yield process
        finally:
            process.kill()


def lines_until_now(process):
    """The JSON lines of PROCESS, up to one whose interval began after this call."""
    now = time.strftime("%FT%T", time.gmtime(moment := time.time())) + f".{int(moment % 1 * 1e9):09}Z"
    lines = []
    while len(lines) < 2 or lines[-2]["time"] < now:
        lines.append(json.loads(process.stdout.readline()))
    return lines


def total(lines, key):
    return sum(line[key] * line["seconds"] for line in lines)


def check_near(got, want, what):
    check(abs(got - want) <= 0.02 * want, f"{what}: {got}, not {want}")


@pytest.mark.short
def test_the_rates_add_up_to_the_work():
    with faulty() as (_, store), store.mount() as mnt:
        with watching(mnt, "--json") as process:
            for _ in range(8):
                append(mnt / "file", random_bytes(MIB // 8))
            flush(mnt)
            lines = lines_until_now(process)
        check_near(total(lines, "write"), MIB, "bytes written")
        check_near(total(lines, "fsyncs"), 8, "fsyncs")
        check(MIB <= total(lines, "upload") <= 1.02 * cloud_of(mnt)["bytes_sent"], f"uploaded: {lines}")
        check_eq(total(lines, "read"), 0, "bytes read, though .ctl/ was")
        check_eq([stats(mnt)[key] for key in ("bytes_written", "fsyncs")], [MIB, 8], "the counters")
        with store.clone() as clone, clone.mount() as there, watching(there, "--json") as process:
            read(there / "file")
            lines = lines_until_now(process)
        check_near(total(lines, "read"), MIB, "bytes read")
        check(total(lines, "download") >= MIB / 2, f"downloaded: {lines}")


@pytest.mark.short
def test_a_slow_fsync_shows_in_the_latency_and_the_histogram():
    with faulty("--durability", "cloud") as (server, store), store.mount() as mnt, watching(mnt, "--json") as process:
        def histogram():
            found = re.findall(r"^protofs_fsync_seconds_(\S+) (\S+)", read_text(mnt / ".ctl/metrics"), re.MULTILINE)
            return {name: float(value) for name, value in found}

        def slow_fsync():
            """On a busy machine the upload can be over before the fsync begins."""
            before, start = histogram(), time.monotonic()
            append(mnt / "file", b"data")
            took = time.monotonic() - start
            (line,) = [line for line in lines_until_now(process) if line["fsync_p99_seconds"] is not None]
            added = {name: value - before[name] for name, value in histogram().items()}
            return added["sum"] >= 0.3 and (took, line, added)

        server.fault("hang", method="PUT", seconds=0.3, answer=True, times=None)
        took, line, added = wait_for(slow_fsync, "a slow fsync")
        server.clear()
        check(added["sum"] <= took, f"after {took} s: {added}")
        check(0.75 * added["sum"] <= line["fsync_p50_seconds"] <= line["fsync_p99_seconds"] <= 1.25 * added["sum"], f"{line}, {added}")
        check_eq([added[key] for key in ('bucket{le="0.262144"}', 'bucket{le="+Inf"}', "count")], [0, 1, 1], "the histogram")


@pytest.mark.short
def test_a_pipe_gets_plain_lines_and_a_terminal_a_repeated_header():
    with Store() as store, store.mount() as mnt:
        lines = [line.split() for line in protofs("stats", store, "100ms", 3).out.splitlines()]
        check_eq([lines[0], *(line[1:] for line in lines[1:])], [HEADER] + [list("00000--0--")] * 3, "an idle mount")
        master, terminal = pty.openpty()
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 4, 80, 0, 0))
        subprocess.run([PROTOFS, "stats", mnt, "-i", "100ms", "-n", "3"], stdout=terminal, check=True)
        os.close(terminal)
        shown = b""
        with contextlib.suppress(OSError), open(master, "rb", buffering=0) as screen:
            while more := screen.read(4096):
                shown += more
        check_eq(shown.count(b"fsync_p99"), 2, "headers on a terminal of four rows")


def test_it_shows_the_kinds_of_requests_and_their_programs():
    with Store() as store, store.mount() as mnt:
        stop = f"{store.base}/stop"
        with subprocess.Popen(["sh", "-c", f"until [ -e {stop} ]; do mkdir {mnt}/d; rmdir {mnt}/d; done"]):
            def busy_line():
                line = json.loads(protofs("stats", mnt, "200ms", 1, "--json").out)
                return line["requests"]["create"] > 10 and line

            try:
                line = wait_for(busy_line, "a busy interval")
                wait_for(lambda: re.search(r" \d+ [a-z]+:\d+%\S* (mk|rm)dir\[\d+]:\d+%", protofs("stats", mnt, "200ms", 1).out), "the text")
            finally:
                write(stop, b"")
        assert line["requests"]["delete"] > 0 and line["requests"]["write"] == 0
        assert {"mkdir", "rmdir"} <= {program["name"] for program in line["programs"]}


def test_it_ends_with_the_mount():
    with Store() as store:
        with store.mount() as mnt:
            with watching(mnt, "--interval", "1h") as process:
                mnt.umount()
                check_eq(process.wait(PATIENCE), 0, "after an unmount")
                check_in("was unmounted", process.stderr.read(), "the message")
            mnt.start()
            with watching(mnt) as process:
                mnt.kill9(clean=False)
                check_eq(process.wait(PATIENCE), 1, "after a crash")
                check_in("has died", process.stderr.read(), "the message")
            mnt.clean()
        refused("stats", store, says=["cannot watch"])
        for args in (["0"], ["1", "0"], ["1", "1", "1"]):
            refused("stats", store, *args, code=2)


@pytest.mark.short
def test_the_space_is_divided_among_files_snapshots_and_atoms():
    with Store("--undo=no") as store, store.mount() as mnt:
        def mebibytes():
            now = stats(mnt)
            return [now[f"{kind}_bytes"] // MIB for kind in ("live", "snapshot", "garbage", "atom")]

        write(mnt / "kept", random_bytes(MIB), sync=True)
        write(mnt / "deleted", random_bytes(2 * MIB), sync=True)
        put(mnt, random_bytes(4 * MIB))
        os.mkdir(mnt / "snap/one")
        wait_for(lambda: mebibytes() == [3, 0, 0, 4], "a snapshot that shares everything")
        os.unlink(mnt / "deleted")
        wait_for(lambda: mebibytes() == [3, 2, 0, 4], "only the snapshot has the deleted file")
        os.rmdir(mnt / "snap/one")
        wait_for(lambda: mebibytes() == [1, 0, 2, 4], "it is garbage")
