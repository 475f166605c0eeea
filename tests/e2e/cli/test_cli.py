"""Every subcommand, on unmounted and mounted stores: results, exit codes and messages."""
import contextlib
import errno
import json
import os
import re
import shutil
import signal
import subprocess

import msgpack
import pytest

from backup_lib import forget_checksums
from lib import (JSON, MIB, MSGPACK, OWN_PID_NAMESPACE, PATIENCE, PROTOFS, STRACE, Pointer, Store, append, check, check_eq,
                 check_errno, check_in, close_dead, daemon_pid, exe_of, flip, frame, has_ended, is_mounted, let_time_pass, need,
                 new_uuid, protofs, publish, put, random_bytes, read, read_text, refused, run, shell, temporary_dir, wait_for,
                 write)

VERBS = ("create", "init", "mount", "umount", "put", "cat", "ls", "root", "status", "stats", "fsck", "scrub", "backup", "restore",
         "destroy", "probe", "clone", "history", "key", "cluster", "run", "nfs", "prune", "gc", "bench", "flush", "warm", "cache",
         "snapshot", "branch", "revert", "config", "export", "version", "owner", "release")


@contextlib.contextmanager
def both(*init_args, **mount_args):
    """Yields a function that names the same store twice: first itself, later its mount."""
    with Store(*init_args) as store:

        def places():
            yield store
            with store.mount(**mount_args) as mnt:
                yield mnt

        yield places


def ls(where, *what):
    return json.loads(protofs("ls", where, *what, "--json").out)


def segments_of_atoms(where):
    """How many there are. Those of the file tree have UUIDs of version 7."""
    return sum(entry["segment"][14] != "7" for entry in ls(where, "segments"))


def root(where):
    return json.loads(protofs("root", where, "show", "--json").out)


def background(store, mountpoint, *flags, ok=0):
    return protofs("mount", store, mountpoint, *flags, ok=ok)


# ---- The program itself --------------------------------------------------------------------------


def test_help_is_everywhere():
    text = protofs("--help").out
    for verb in VERBS:
        check(re.search(rf"^  ({verb} |[A-Z].* {verb}\b)", text, re.M), f"--help does not name {verb}")
        own = protofs(verb, "--help").out
        check_in(f"Usage: protofs {verb}", own, f"{verb} --help")
        check_in("--verbose", own, f"{verb} --help")
        check_eq(protofs("help", verb).out, own, f"protofs help {verb}")
        check_eq(protofs(verb, "-h").out, own, f"{verb} -h")
    check_eq(protofs("help").out, text, "protofs help")
    check_eq(protofs("-h").out, text, "protofs -h")
    check_eq(protofs("cluster", "join", "-h").out, protofs("cluster", "join", "--help").out, "cluster join -h")


def test_wrong_use_is_2():
    refused(code=2, says=["a command is missing"])
    refused("frobnicate", code=2, says=["frobnicate"])
    refused("help", "frobnicate", code=2, says=["frobnicate"])
    for verb in VERBS:
        refused(verb, "--no-such-option", code=2)
        if verb not in ("bench", "version", "status"):
            refused(verb, code=2)
    for args in (["init", "a", "b"], ["version", "x"], ["ls", "a", "files"], ["ls", "a", "atoms"],
                 ["ls", "a", "atoms", "x"], ["ls", "a", "roots", "x"], ["root", "a"], ["root", "a", "drop"],
                 ["root", "a", "set"], ["root", "a", "rollback"], ["root", "a", "rollback", "0"],
                 ["root", "a", "rollback", "x"], ["root", "a", "log", "x"], ["root", "a", "log", "-n", "0"],
                 ["root", "a", "set", "x/0"], ["cat", "a"], ["cat", "a", "x/0"],
                 ["cat", "a", f"{new_uuid()}/0", "--json", "--frame"], ["put", "a"], ["put", "a", "-f", "xml", "b"],
                 ["prune", "a"], ["prune", "a", "-k", "0"], ["prune", "a", "-k", "soon"], ["prune", "a", "-k", "3y"],
                 ["status", "a", "--watch", "-n", "x"], ["bench", "-t", "0"], ["umount", "a", "-w", "never"]):
        refused(*args, code=2)


@pytest.mark.short
def test_version_names_its_parts():
    text = protofs("version").out
    for pattern in (r"^protofs \d+\.\d+\.\d+$", r"^libfuse 3\.\d+", r"^liburing \d+\.\d+", r"^kernel Linux "):
        check(re.search(pattern, text, re.M), f"no {pattern} in {text!r}")
    check_eq(protofs("--version").out, text, "--version")


@pytest.mark.short
def test_output_that_cannot_be_written_is_an_error():
    with open("/dev/full", "wb") as full:
        done = subprocess.run([PROTOFS, "version"], stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    check_eq(done.returncode, 1, f"exit code with a full disk behind stdout: {done.stderr}")
    with Store() as store:
        pointer = put(store, b"x" * 100_000)
        with open("/dev/full", "wb") as full:
            done = subprocess.run([PROTOFS, "cat", store.dir, str(pointer)], stdout=full, stderr=subprocess.PIPE,
                                  text=True, check=False)
        check_eq(done.returncode, 1, "exit code of cat")
        check_in("No space left", done.stderr, "the message of cat")


def test_standard_descriptors_may_be_closed():
    """What is opened instead of them would be a file of the store, or its lock, and /dev/null is put over it."""

    def closed(which, *args, ok=0):
        return run(["sh", "-c", f'exec "$@" {which}', "sh", PROTOFS, *args], ok=ok,
                   env={**os.environ, "PROTOFS_DISK_PATH": "threads"})

    for which in ("<&-", ">&-", "<&- >&- 2>&-"):
        with Store() as store:
            for name in ("m", "second"):
                os.mkdir(f"{store.base}/{name}")
            closed(which, "mount", store, f"{store.base}/m")
            pointer = put(f"{store.base}/m", b"x")
            write(f"{store.base}/m/.protofs/space/x", b"x")
            refused("mount", store, f"{store.base}/second", says=["in use by process", "unmount it first\n"])
            closed(which, "umount", f"{store.base}/m")
            check_eq(protofs("cat", store, str(pointer)).out, "x", f"an atom of a mount with {which}")
            closed(which, "put", store, f"{store.base}/none", ok=1)
            check(re.fullmatch(r"\d+\n", read_text(store / "lock")), f"the lock after put with {which}")
    with Store() as store:
        done = closed(">&-", "put", store, __file__, ok=1)
        check_in("cannot write", done.err, "put without a standard output")
        done = closed("<&-", "put", store, "-", ok=1)
        check_in("Bad file descriptor", done.err, "put without a standard input")


# ---- init ----------------------------------------------------------------------------------------


def test_init_makes_a_store_once():
    with temporary_dir() as base:
        protofs("init", f"{base}/a", "--block-size", "64K", "--node", "7", "--durability", "local")
        stats = json.loads(protofs("status", f"{base}/a", "--json").out)
        check_eq((stats["block_size"], stats["node"]), (65536, 7), "geometry")
        refused("init", f"{base}/a", says=[f"{base}/a", "already holds a store"])
        os.mkdir(f"{base}/b")
        protofs("init", f"{base}/b/")
        refused("init", f"{base}/c/d", says=["No such file"])
        refused("init", "mem:", code=2, says=["mem:"])
        refused("init", f"{base}/e", "--durability", "cloud", code=2, says=["cloud", "bucket"])
        refused("init", f"{base}/e", "--cloud", "bucket", code=2, says=["s3://"])
        refused("init", f"{base}/e", "--cloud", "s3://key:secret@bucket", code=2, says=["user name or password"])
        refused("init", f"{base}/e", "--cloud", "mem:", code=2, says=["mem:"])
        refused("init", f"{base}/e", "--disk-max", "1G", code=2, says=["bucket"])
        refused("init", f"{base}/e", "--node", "0", code=2)
        check_eq(sorted(os.listdir(base)), ["a", "b"], "what the refused ones have left")


# ---- put and cat ---------------------------------------------------------------------------------


def test_put_and_cat():
    with both() as places:
        for where in places():
            with temporary_dir() as base:
                contents = {"small": b"x", "page": random_bytes(4096), "large": random_bytes(5 * MIB + 3)}
                for name, data in contents.items():
                    write(f"{base}/{name}", data)
                lines = protofs("put", where, *(f"{base}/{name}" for name in contents)).out.splitlines()
                check_eq(len(lines), len(contents), "lines of put")
                for line, data in zip(lines, contents.values()):
                    got = protofs("cat", where, line, text=False).out
                    check_eq(got, data, f"cat of {line} in {where}")
                    framed = protofs("cat", where, line, "--frame", text=False).out
                    check_eq(framed, frame(data), f"cat --frame of {line} in {where}")


def test_put_from_standard_input():
    data = random_bytes(3 * MIB + 1)
    with both() as places:
        for where in places():
            pointer = protofs("put", where, "-", input=data, text=False).out.decode().strip()
            check_eq(protofs("cat", where, pointer, text=False).out, data, f"what came through a pipe into {where}")
            pointer = protofs("put", where, "--format", "json", "-", input='{"a": 1}').out.strip()
            check_eq(json.loads(protofs("cat", where, pointer, "--json").out), {"a": 1}, "JSON from a pipe")
            packed = msgpack.packb({"a": [1, -2, 3.5, None, "ä"]})
            pointer = protofs("put", where, "--format", "msgpack", "-", input=packed, text=False).out.decode().strip()
            check_eq(json.loads(protofs("cat", where, pointer, "--json").out), {"a": [1, -2, 3.5, None, "ä"]},
                     "MessagePack from a pipe")
            frame_ = protofs("cat", where, pointer, "--frame", text=False).out
            check_eq(frame_, frame(packed, MSGPACK), "the frame of MessagePack")


def test_numbers_survive():
    text = '{"big": 123456789012345678901234567890, "precise": 0.1000000000000000055511151231257827}'
    with both() as places:
        for where in places():
            pointer = protofs("put", where, "-f", "json", "-", input=text).out.strip()
            shown = protofs("cat", where, pointer, "--json").out
            for number in ("123456789012345678901234567890", "0.1000000000000000055511151231257827"):
                check_in(number, shown, f"cat --json of {where}")
            check_eq(protofs("cat", where, pointer).out, text, "the payload itself")


def test_put_says_which_byte_is_wrong():
    cases = {"json": ((b'{"a": 1', "byte 7"), (b'{"a": 1}}', "byte 8"), (b"[1,]", "byte"), (b"\xff", "byte 0")),
             "msgpack": ((b"\xc1", "byte 0"), (b"\x92\x01", "byte"), (b"\x01\x02", "byte 1"))}
    with both() as places, temporary_dir() as base:
        for where in places():
            before = ls(where, "segments")
            for format, bad in cases.items():
                for data, says in bad:
                    write(f"{base}/bad", data)
                    refused("put", where, "-f", format, f"{base}/bad", says=[f"{base}/bad", "invalid", says])
                    done = protofs("put", where, "-f", format, "-", input=data, text=False, ok=1)
                    check_in(says, done.err.decode(), "the message about standard input")
            check_eq(ls(where, "segments"), before, f"segments of {where} after what was refused")


def test_put_stops_at_the_first_failure():
    with both() as places, temporary_dir() as base:
        for name in ("a", "b", "c"):
            write(f"{base}/{name}", name.encode())
        os.mkdir(f"{base}/directory")
        write(f"{base}/empty", b"")
        for where in places():
            for bad, says in (("none", "No such file"), ("directory", "directory"), ("empty", "empty")):
                done = protofs("put", where, *(f"{base}/{n}" for n in ("a", "b", bad, "c")), ok=1)
                check_in(f"{base}/{bad}", done.err, "the message")
                check_in(says, done.err, "the message")
                lines = done.out.splitlines()
                check_eq(len(lines), 2, f"lines of put before {bad}")
                check_eq([protofs("cat", where, line).out for line in lines], ["a", "b"], "what was put before it")


def test_put_is_durable_when_it_returns():
    with Store() as store, store.mount() as mnt:
        pointers = [put(mnt, b"%d" % n) for n in range(5)]
        mnt.kill9()
        for n, pointer in enumerate(pointers):
            check_eq(protofs("cat", store, str(pointer)).out, str(n), "an atom after kill -9")


def test_json_of_more_than_can_be_shown():
    """JSON of any size is checked and taken, mounted or not; up to 16 MiB of it are shown indented."""
    data = b'{"a": "' + b"x" * (17 * MIB) + b'"}'
    with both() as places, temporary_dir() as base:
        write(f"{base}/large.json", data)
        for where in places():
            pointer = Pointer.parse(protofs("put", where, "-f", "json", f"{base}/large.json").out)
            got = protofs("cat", where, str(pointer), "--frame", text=False).out
            check_eq(got, frame(data, JSON), "the frame")
            refused("cat", where, str(pointer), "--json", says=["too large"])


def test_pointers_that_lead_nowhere():
    with both() as places:
        for where in places():
            pointer = put(where, b"0123456789")
            refused("cat", where, f"{pointer.segment}/1000000", says=["past the end", pointer.segment])
            refused("cat", where, f"{pointer.segment}/{pointer.offset + 1}", says=["no atom begins there"])
            other = new_uuid()
            refused("cat", where, f"{other}/0", says=[f"there is no segment {other}"])
            refused("ls", where, "atoms", other, says=[f"there is no segment {other}"])
            refused("root", where, "set", f"{pointer.segment}/{pointer.offset + 1}", says=["cannot set the root"])
            refused("root", where, "set", f"{other}/0", says=["cannot set the root"])
            refused("root", where, "show", says=["no root"])
            refused("root", where, "show", "3", says=["3"])
            refused("root", where, "rollback", "3", says=["3"])
            check_eq(ls(where, "roots"), [], "roots after what was refused")
            for name in (pointer.segment[1:], pointer.segment.replace("-", "", 1), "..", "in"):
                refused("cat", where, f"{name}/0", code=2, says=["is not a pointer"])
                refused("ls", where, "atoms", name, code=2, says=["is not a segment"])
            for name in (pointer.segment.upper(), pointer.segment.replace("-", "")):
                check_eq(protofs("cat", where, f"{name}/0").out, "0123456789", "another spelling of its UUID")


# ---- ls and root ---------------------------------------------------------------------------------


def test_ls_lists_what_there_is():
    with both() as places:
        for where in places():
            pointers = [put(where, b"x" * size) for size in (1, 100, 10_000)]
            segments = {s["segment"]: s for s in ls(where, "segments")}
            for pointer in pointers:
                found = segments[pointer.segment]
                check(found["length"] > pointer.offset, f"length of {found}")
                check_eq(found["durable"], found["length"], f"durable bytes of {found}")
                check_in(found["state"], ("open", "sealed"), "state")
                check(re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z", found["modified"]), f"time of {found}")
                atoms = {a["pointer"]: a for a in ls(where, "atoms", pointer.segment)}
                check_in(str(pointer), atoms, "atoms")
            sizes = [next(a["size"] for a in ls(where, "atoms", p.segment) if a["offset"] == p.offset)
                     for p in pointers]
            check_eq(sizes, [1, 100, 10_000], "sizes of atoms")
            # In words: as many lines, the same names.
            lines = protofs("ls", where).out.splitlines()
            check_eq(sorted(line.split()[0] for line in lines), sorted(segments), "ls in words")
            lines = protofs("ls", where, "atoms", pointers[0].segment).out.splitlines()
            check_in(str(pointers[0]), [line.split()[0] for line in lines], "ls atoms in words")


def test_a_root_that_is_lost_is_passed_over():
    """fsck --repair has written it off: its number stays, and answers that there is none."""
    with Store() as store:
        with store.mount() as mnt:
            for _ in range(9):
                protofs("root", mnt, "set", str(put(mnt, b"x")))
        (log,) = [name for name in os.listdir(store / "rootlog") if name.isdigit()]
        flip(store / f"rootlog/{log}", 4 * 1024 + 100)  # the fifth record, where a search begins
        store.fsck("--repair", ok=3)
        left = [1, 2, 3, 4, 6, 7, 8, 9]
        with store.mount() as mnt:
            for where in (mnt, store):
                if where is store:
                    mnt.umount()
                check_eq([r["seq"] for r in ls(where, "roots")], left, f"roots of {where}")
                kept = json.loads(protofs("prune", where, "-k", "1h", "--json").out)
                check_eq((kept["dropped"], kept["done"]), (0, False), "what is older than an hour")
                let_time_pass(0.05, "the roots grow older than 10 ms")
                kept = json.loads(protofs("prune", where, "-k", "10ms", "--json").out)
                check_eq((kept["dropped"], kept["done"]), (8, False), "what is older than 10 ms")
                kept = json.loads(protofs("prune", where, "-k", "5", "--json").out)
                check_eq((kept["dropped"], kept["kept"]), (3, 5), "the newest five, and what is before them")
        with store.mount() as mnt:
            write(mnt / ".ctl/prune", b"keep 5", os.O_WRONLY)
            check_eq([r["seq"] for r in ls(mnt, "roots")], left[3:], "the newest five")


def test_roots_are_published_and_rolled_back():
    with both() as places:
        seq = 0
        for where in places():
            first, second = put(where, b"first"), put(where, b"second")
            for pointer in (first, second):
                published = json.loads(protofs("root", where, "set", str(pointer), "--json").out)
                seq += 1
                check_eq(published["seq"], seq, f"seq in {where}")
                check_eq((published["transaction_id"], published["offset"]), tuple(pointer), "the new root")
                check_eq(root(where), published, "root show after set")
            protofs("root", where, "rollback", str(seq - 1))
            seq += 1
            check_eq(root(where)["seq"], seq, "seq after a rollback")
            check_eq(Pointer.of_json(json.dumps(root(where))), first, "the root after a rollback")
            log = json.loads(protofs("root", where, "log", "--json").out)
            check_eq([r["seq"] for r in log], list(range(seq, 0, -1)), "root log, the newest first")
            check_eq(ls(where, "roots"), log[::-1], "ls roots")
            check_eq(len(protofs("root", where, "log", "-n", "2").out.splitlines()), 2, "root log -n 2")
            check_eq(json.loads(protofs("root", where, "show", "1", "--json").out), log[-1], "root show 1")
            for key in ("transaction_id", "offset", "seq", "time", "node"):
                check_in(key, log[0], "members of a root")


@pytest.mark.short
def test_roots_as_the_mount_shows_them():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"x")
        protofs("root", mnt, "set", str(pointer))
        shown = read_text(mnt / "roots/1")
        check_eq(protofs("root", mnt, "show", "--json").out, shown, "root show --json and roots/1")
        check_eq(Pointer.of_json(read(mnt / "space/space_root")), pointer, "space_root after root set")
        mnt.umount()
        check_eq(protofs("root", store, "show", "--json").out, shown, "root show --json of the store itself")


def test_expect_is_a_compare_and_swap():
    with both() as places:
        seq = 0
        for where in places():
            pointer = put(where, b"x")
            refused("root", where, "set", str(pointer), "--expect", str(seq + 1), says=[f"newest root is {seq}"])
            protofs("root", where, "set", str(pointer), "--expect", str(seq))
            refused("root", where, "set", str(pointer), "--expect", str(seq), says=[f"newest root is {seq + 1}"])
            protofs("root", where, "rollback", str(seq + 1), "--expect", str(seq + 1))
            seq += 2
            check_eq(root(where)["seq"], seq, "the newest root")


def test_publishers_race():
    """Many at once with --expect: one of each round wins."""
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"x")
        for seq in range(3):
            racers = [subprocess.Popen([PROTOFS, "root", mnt.path, "set", str(pointer), "--expect", str(seq)],
                                       stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
                      for _ in range(6)]
            codes = sorted(racer.wait(PATIENCE) for racer in racers)
            for racer in racers:
                racer.stderr.close()
            check_eq(codes, [0] + [1] * 5, f"exit codes of racers for root {seq + 1}")
        # Without --expect all get through.
        racers = [subprocess.Popen([PROTOFS, "root", mnt.path, "set", str(pointer)], stdout=subprocess.DEVNULL)
                  for _ in range(6)]
        check_eq([racer.wait(PATIENCE) for racer in racers], [0] * 6, "exit codes without --expect")
        check_eq(root(mnt)["seq"], 9, "roots after all races")


# ---- status --------------------------------------------------------------------------------------


def test_status_in_words_and_json():
    with both() as places:
        for where in places():
            put(where, b"x" * 1000)
            stats = json.loads(protofs("status", where, "--json").out)
            check(stats["bytes_stored"] >= 1000, f"bytes stored: {stats}")
            check_eq((stats["read_only"], stats["damaged"]), (False, False), "state")
            text = protofs("status", where).out
            check_in(stats["store"], text, "status in words")
            many = protofs("status", where, "--json", "--watch", "--count", "2").out
            decoder, values = json.JSONDecoder(), []
            while many.strip():
                value, end = decoder.raw_decode(many.lstrip())
                many = many.lstrip()[end:]
                values.append(value["store"])
            check_eq(values, [stats["store"]] * 2, "two snapshots")
    refused("status", "/", says=["not a store"])


# ---- fsck, scrub, prune --------------------------------------------------------------------------


@pytest.mark.short
def test_fsck_and_scrub_of_a_sound_store():
    with both() as places:
        for where in places():
            put(where, random_bytes(3 * MIB))
            put(where, b"x")
            scrub = json.loads(protofs("scrub", where, "--json").out)
            check(scrub["bytes"] >= 3 * MIB and scrub["problems"] == 0, f"scrub of {where}: {scrub}")
            check_in("0 problems", protofs("scrub", where).out, "scrub in words")
            if isinstance(where, Store):
                deep = json.loads(protofs("fsck", where, "--deep", "--json").out)
                check(deep["bytes_verified"] >= 3 * MIB and deep["problems"] == 0, f"fsck --deep: {deep}")
                check_in("clean", protofs("fsck", where).out, "fsck in words")
            else:
                refused("fsck", where, code=2, says=["mountpoint"])


def test_damage_is_found_and_named():
    with Store() as store:
        pointer = put(store, random_bytes(3 * MIB))
        flip(store.parts(pointer.segment)[0], 2 * MIB + 5)
        for args in (["scrub", store], ["fsck", store, "--deep"]):
            done = protofs(*args, ok=1)
            check_in(pointer.segment, done.err + done.out, f"{args[0]} names the segment")
        done = protofs("scrub", store, "--json", ok=1)
        check(json.loads(done.out)["problems"] >= 1, f"problems of {done.out}")
        with store.mount() as mnt:
            done = protofs("scrub", mnt, ok=1)
            check_in(pointer.segment, done.err, "scrub through the mount names the segment")
            done = protofs("cat", mnt, str(pointer), ok=1, text=False)
            check_in(pointer.segment.encode(), done.err, "cat through the mount names the segment")
            refused("backup", mnt, f"{store.base}/backup", says=[pointer.segment])
            mnt.umount(code=None)
        done = protofs("cat", store, str(pointer), ok=1, text=False)
        check_in(pointer.segment.encode(), done.err, "cat names the segment")
        refused("backup", store, f"{store.base}/backup", says=[pointer.segment])


def test_prune_drops_old_roots():
    with both() as places:
        for where in places():
            first = 1 + (root(where)["seq"] if ls(where, "roots") else 0)
            for n in range(10):
                protofs("root", where, "set", str(put(where, b"%d" % n)))
            kept = [r["seq"] for r in ls(where, "roots")]
            keep = len(kept) - 6
            check_in(f"6 roots would be dropped, {keep} kept", protofs("prune", where, "-k", str(keep)).out, "a dry run")
            check_eq([r["seq"] for r in ls(where, "roots")], kept, "roots after a dry run")
            check_eq(json.loads(protofs("prune", where, "-k", "4", "--yes", "--json").out),
                     {"dropped": len(kept) - 4, "kept": 4, "done": True}, "prune --json")
            check_eq([r["seq"] for r in ls(where, "roots")], kept[-4:], "roots that are kept")
            refused("root", where, "show", str(kept[-5]), says=["not kept"])
            refused("root", where, "rollback", str(kept[-5]), says=["not kept"])
            check_in("0 roots dropped, 4 kept", protofs("prune", where, "-k", "30d", "--yes").out, "by age")
            check_in("3 roots dropped, 1 kept", protofs("prune", where, "-k", "0s", "--yes").out, "the newest stays")
            check_eq(root(where)["seq"], first + 9, "the newest root")
            protofs("prune", where, "-k", "1000", "--yes")


def test_the_kernel_forgets_pruned_roots():
    with Store() as store, store.mount() as mnt:
        for n in range(5):
            protofs("root", mnt, "set", str(put(mnt, b"%d" % n)))
        names = [mnt / f"roots/{n}" for n in range(1, 6)] + [
            mnt / f"roots/by-time/{n}" for n in os.listdir(mnt / "roots/by-time")]
        for name in names:
            os.lstat(name)  # it is known for a day from now on
        fd = os.open(names[0], os.O_RDONLY)
        write(mnt / ".ctl/prune", b"keep 2\n", flags=os.O_WRONLY)
        check_eq([os.path.basename(n) for n in names[:5] if os.path.lexists(n)], ["4", "5"], "roots that are kept")
        check_eq(sum(os.path.lexists(n) for n in names[5:]), 2, "links by time")
        os.close(fd)
        for bad in (b"", b"keep", b"keep 0", b"0", b"-1", b"keep all", b"4 5"):
            check_errno(errno.EINVAL, f"prune {bad}", write, mnt / ".ctl/prune", bad + b"\n", flags=os.O_WRONLY)
        write(mnt / ".ctl/prune", b"5", flags=os.O_WRONLY)
        write(mnt / ".ctl/prune", b"1", flags=os.O_WRONLY)  # it is gone: nothing to do
        check_eq(sorted(os.listdir(mnt / "roots")), ["5", "by-time", "current"], "what is left")
        mnt.remount("ro")
        check_errno(errno.EROFS, "prune of a read-only mount", write, mnt / ".ctl/prune", b"keep 1", flags=os.O_WRONLY)


# ---- backup and restore --------------------------------------------------------------------------


def same_atoms(where, pointers):
    for pointer, data in pointers.items():
        check_eq(protofs("cat", where, str(pointer), text=False).out, data, f"atom {pointer} in {where}")


def test_backup_grows_and_restore_brings_it_back():
    with both() as places, temporary_dir() as base:
        atoms = {}
        for where in places():
            for _ in range(2):
                data = random_bytes(1_700_000)
                pointer = put(where, data)
                atoms[pointer] = data
                protofs("root", where, "set", str(pointer))
                summary = json.loads(protofs("backup", where, f"{base}/backup", "--json").out)
                check(summary["copied"] < 3 * MIB, f"an incremental backup copies too much: {summary}")
            again = json.loads(protofs("backup", where, f"{base}/backup", "--json", "--verify").out)
            check_eq(again["copied"], 0, "bytes that a backup of nothing new copies")
            check_eq(again["root"], root(where)["seq"], "the root of the backup")
        protofs("restore", f"{base}/backup", f"{base}/restored")
        same_atoms(f"{base}/restored", atoms)
        check_eq(Pointer.of_json(json.dumps(root(f"{base}/restored"))), pointer, "the restored root")
        protofs("fsck", f"{base}/restored", "--deep")
        check_eq(sorted(os.listdir(base)), ["backup", "restored"], "what restore leaves")


def test_restore_of_a_plain_copy():
    """`cp` of a mount, of some of its folders, and of a client's own space directory."""
    with Store() as store, store.mount() as mnt, temporary_dir() as base:
        name = new_uuid()
        data = b"".join(frame(random_bytes(20_000)) for _ in range(100))
        append(mnt / f"space/{name}", data)
        publish(mnt, Pointer(name, 0))
        os.makedirs(f"{base}/copy/roots")
        shell(f"cp -L {mnt}/.protofs/roots/current {base}/copy/roots/ && cp {mnt}/.protofs/wal/*.sum {base}/copy/ &&"
              f" mkdir {base}/copy/wal && mv {base}/copy/*.sum {base}/copy/wal/ && cp -f {mnt}/.protofs/wal/*-* {base}/copy/wal/")
        protofs("restore", f"{base}/copy", f"{base}/one")
        check_eq(protofs("cat", f"{base}/one", f"{name}/0", "--frame", text=False).out, data[:20_009], "the first atom")
        os.mkdir(f"{base}/flat")
        shell(f"cp -L {mnt}/.protofs/roots/current {mnt}/.protofs/wal/{name} {mnt}/.protofs/wal/{name}.sum {base}/flat/")
        protofs("restore", f"{base}/flat", f"{base}/two")
        check_eq(Pointer.of_json(json.dumps(root(f"{base}/two"))), Pointer(name, 0), "the root of a flat copy")
        shell(f"cp -r {mnt}/.protofs/space {base}/space")
        refused("restore", f"{base}/space", f"{base}/three", says=[name, "--allow-data-loss"])
        check(not os.path.exists(f"{base}/three"), "a refused restore has left a store")
        check(not os.path.exists(f"{base}/three.partial"), "a refused restore leaves its directory")
        done = protofs("restore", f"{base}/space", f"{base}/three", "--accept", "--json")
        check_eq(json.loads(done.out)["unverified"] >= len(data), True, f"bytes that cannot be verified: {done.out}")
        check_eq(Pointer.of_json(json.dumps(root(f"{base}/three"))), Pointer(name, 0), "the root of a space directory")


def test_restore_of_a_space_directory_names_its_small_files():
    """They are in segments that only wal/ shows."""
    with Store() as store, store.mount() as mnt, temporary_dir() as base:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"data"))
        for small in ("config", "notes.txt"):
            write(mnt / f"space/{small}", b"wanted")
        shell(f"cp -r {mnt}/.protofs/space {base}/space && cp {mnt}/.protofs/wal/{name}.sum {base}/space/")
        refused("restore", f"{base}/space", f"{base}/new", says=["'config'", "'notes.txt'", "--allow-data-loss"])
        check_eq(os.listdir(base), ["space"], "what the refused restore has left")
        check_in("'config'", protofs("restore", f"{base}/space", f"{base}/new", "--accept").err, "the warning")


def test_restore_refuses_what_is_not_whole():
    with Store() as store, temporary_dir() as base:
        pointer = put(store, random_bytes(3_000_000))
        protofs("root", store, "set", str(pointer))
        protofs("backup", store, f"{base}/good")
        forget_checksums(f"{base}/good")
        segment, sums = f"wal/{pointer.segment}", f"wal/{pointer.segment}.sum"

        def cut(path, size):
            os.truncate(path, size)

        cases = {
            "a flipped byte": (lambda b: flip(f"{b}/{segment}", 1_500_000), ["corrupt", pointer.segment, 1048576]),
            "a short copy": (lambda b: cut(f"{b}/{segment}", 2_000_000), [pointer.segment, 2000000, "--allow-data-loss"]),
            "no sums": (lambda b: os.unlink(f"{b}/{sums}"), [pointer.segment, "--allow-data-loss"]),
            "sums that are none": (lambda b: write(f"{b}/{sums}", b"nonsense\n"), [pointer.segment]),
            "sums cut short": (lambda b: cut(f"{b}/{sums}", 70), [pointer.segment]),
            "no segment": (lambda b: (os.unlink(f"{b}/{segment}"), os.unlink(f"{b}/{sums}")), ["no segment"]),
            "a root that is none": (lambda b: write(f"{b}/roots/current", b"{}"), ["roots/current"]),
            "a root past the end": (lambda b: write(f"{b}/roots/current", Pointer(pointer.segment, 1 << 30).json()),
                                    ["root"]),
            "a root elsewhere": (lambda b: write(f"{b}/roots/current", Pointer(new_uuid(), 0).json()), ["root"]),
        }
        for what, (harm, says) in cases.items():
            shutil.copytree(f"{base}/good", f"{base}/bad")
            harm(f"{base}/bad")
            done = protofs("restore", f"{base}/bad", f"{base}/new", ok=1)
            for word in says:
                check_in(str(word), done.err, f"the message about {what}")
            check(not os.path.exists(f"{base}/new"), f"a restore of {what} has left a store")
            shutil.rmtree(f"{base}/bad")
        refused("restore", f"{base}/none", f"{base}/new", says=["No such file"])
        refused("restore", store, f"{base}/new", says=["it is a store"])
        refused("restore", f"{base}/good", store, says=["cannot use the destination"])
        os.makedirs(f"{base}/new.partial/store")
        refused("restore", f"{base}/good", f"{base}/new", says=["new.partial"])
        os.rmdir(f"{base}/new.partial/store")
        os.mkdir(f"{base}/new")
        protofs("restore", f"{base}/good", f"{base}/new")
        same_atoms(f"{base}/new", {pointer: protofs("cat", store, str(pointer), text=False).out})


def test_backup_spares_what_it_does_not_know():
    with Store() as store, Store() as other, temporary_dir() as base:
        pointer = put(store, random_bytes(100_000))
        write(f"{base}/file", b"mine")
        refused("backup", store, base, says=["file", "empty"])
        check_eq(os.listdir(base), ["file"], "a directory that is no backup")
        os.makedirs(f"{base}/disk/lost+found")
        protofs("backup", store, f"{base}/disk")
        # An interrupted backup is completed, and corruption in a range that is copied again is repaired.
        protofs("backup", store, f"{base}/second")
        os.truncate(f"{base}/second/wal/{pointer.segment}", 50)
        protofs("backup", store, f"{base}/second")
        flip(f"{base}/second/wal/{pointer.segment}", 70)
        check_in(pointer.segment, protofs("backup", store, f"{base}/second", "--verify").err, "the repaired segment")
        put(other, b"x")
        refused("backup", store, f"{base}/none/deeper", says=["directory above"])


def test_an_init_that_is_killed_leaves_no_store_without_its_cloud():
    need("strace")
    with temporary_dir() as base:
        for n in range(1, 20):
            store = f"{base}/{n}"
            done = run([*STRACE, "-f", "-o", "/dev/null", "-e", f"inject=/^rename:signal=KILL:when={n}", PROTOFS,
                        "init", store, "--cloud", f"file://{base}/cloud"], ok=None)
            names = os.listdir(store)
            check("cloud.conf" in names or "superblock" not in names, f"killed at rename {n}, init leaves {names}")
            if done.code == 0:
                break
        check(n > 3, "init was never killed")


def test_of_two_inits_at_once_one_makes_the_store():
    need("strace")
    with temporary_dir() as base:
        slow = subprocess.Popen([*STRACE, "-o", "/dev/null", "-e", "inject=/^mkdir:delay_exit=1s:when=1", PROTOFS,
                                 "init", f"{base}/store"], stderr=subprocess.PIPE)
        wait_for(lambda: os.path.exists(f"{base}/store"), "the directory")
        quick = protofs("init", f"{base}/store", ok=None)
        slow.communicate(timeout=PATIENCE)
        check_eq(sorted([slow.returncode, quick.code]), [0, 1], "exit codes of both")
        protofs("ls", f"{base}/store")


# ---- mount, umount, and what lies between --------------------------------------------------------


def test_a_mounted_store_is_reached_by_its_directory():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"through the mount")
        done = protofs("cat", store, str(pointer), "-v")
        check_eq(done.out, "through the mount", "cat of the store's directory")
        check_in(f"is mounted: using '{mnt}'", done.err, "-v says which way it went")
        check_eq(protofs("cat", store, str(pointer)).err, "", "stderr without -v")
        second = put(store, b"second")
        check_eq(read(mnt / f"atoms/{second}"), b"second", "what was put into the directory")
        protofs("root", store, "set", str(second))
        check_eq(root(mnt)["seq"], 1, "the root that was set")
        refused("fsck", store, "--repair", says=[str(mnt.pid)])
        mnt.umount()
        done = protofs("cat", store, str(pointer), "-v")
        check_in("opening the store itself", done.err, "-v says which way it went")


def test_a_held_store_that_is_not_mounted_here():
    """The lock is held, but by no mount that can be found: the message names the process."""
    if run(["unshare", "-m", "true"], ok=None).code != 0:
        pytest.skip("needs root for a mount namespace, outside a bare chroot")
    with Store() as store:
        put(store, b"x")
        holder = subprocess.Popen(
            ["unshare", "-m", "sh", "-c", f"mkdir {store.base}/m; {PROTOFS} mount {store} {store.base}/m -f & echo $!;"
             " wait"], stdout=subprocess.PIPE, text=True)
        try:
            pid = int(holder.stdout.readline())
            wait_for(lambda: f" {store.base}/m " in read_text(f"/proc/{pid}/mountinfo"), "the mount in the other namespace")
            done = refused("ls", store, says=[str(pid), store.dir])
            check_in("unmount", done.err, "the message says what to do")
            refused("put", store, __file__, says=[str(pid)])
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
            holder.wait(PATIENCE)
            holder.stdout.close()
        check_eq(segments_of_atoms(store), 1, "segments afterwards")


def test_mount_and_umount_again_and_again():
    with Store() as store:
        mountpoint = f"{store.base}/mnt with space"
        os.mkdir(mountpoint)
        for n in range(8):
            background(store, mountpoint)
            try:
                check(is_mounted(mountpoint), "not mounted when mount returns")
                append(f"{mountpoint}/.protofs/space/{new_uuid()}", frame(b"x" * 1000), sync=False)
            finally:
                # By the mountpoint and by the store's directory.
                protofs("umount", store if n % 2 else mountpoint)
            check(not is_mounted(mountpoint), "mounted when umount returns")
            check_eq(segments_of_atoms(store), n + 1, "segments when umount has returned")


def test_mount_waits_for_a_daemon_that_is_closing():
    """fusermount3 -u returns before the daemon has closed the store; the next mount must not care."""
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        for _ in range(5):
            background(store, mountpoint)
            append(f"{mountpoint}/.protofs/space/{new_uuid()}", random_bytes(4 * MIB), sync=False)
            run(["fusermount3", "-u", mountpoint])
        background(store, mountpoint)
        protofs("umount", mountpoint)


def test_mountpoints_that_cannot_be():
    with Store() as store, temporary_dir() as base:
        write(f"{base}/file", b"x")
        os.mkdir(f"{store.base}/outer")
        for mountpoint, says in ((f"{base}/none", "does not exist"), (f"{base}/file", "not a directory"),
                                 (store.dir, "hide"), (store.base, "hide"), (store / "segments", "inside the store")):
            code = 2 if says in ("hide", "inside the store") else 1
            refused("mount", store, mountpoint, code=code, says=[store.dir, says])
            refused("mount", store, mountpoint, "-f", code=code, says=[store.dir, says])
        refused("mount", f"{base}/none", store.base, says=["protofs create"])
        refused("mount", base, f"{store.base}/outer", says=[base, "not a store"])
        refused("mount", store, f"{store.base}/outer", "-o", "size=1G", code=2, says=["mem:"])
        refused("umount", base, says=["no store is mounted there"])
        refused("umount", "/", says=["no store is mounted there"])
        with store.mount() as mnt:
            done = refused("mount", store, f"{store.base}/outer", says=[store.dir, str(mnt.pid)])
            check_in(mnt.path, done.err, "the message names the mountpoint")
            refused("mount", store, mnt.path, says=[mnt.path, "already"])
            with Store() as second:
                refused("mount", second, mnt.path, says=[mnt.path, "already"])


def test_mounting_over_files_hides_them():
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        write(f"{mountpoint}/hidden", b"x")
        background(store, mountpoint)
        check("hidden" not in os.listdir(mountpoint), "the file below shows through")
        protofs("umount", mountpoint)
        check_eq(os.listdir(mountpoint), ["hidden"], "the directory after umount")


def test_as_mount_fuse3_calls_it():
    """protofs STORE MNT -o OPTIONS, without a subcommand."""
    need("mount.fuse3")
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        for command in ([PROTOFS, store.dir, mountpoint, "-o", "rw,dev,suid,flush_interval=5s"],
                        ["mount.fuse3", store.dir, mountpoint, "-t", "fuse.protofs", "-o", "strict_root"]):
            path = f"{os.path.dirname(PROTOFS)}:{os.environ['PATH']}:/usr/sbin:/sbin"
            run(command, env={**os.environ, "PATH": path})
            try:
                check(is_mounted(mountpoint), f"{command[0]} did not mount")
                put(mountpoint, b"x")
            finally:
                protofs("umount", mountpoint)
        refused("no-such-store", mountpoint, code=2, says=["unknown command 'no-such-store'"])
        refused(f"{store.base}/none", mountpoint, says=["protofs create"])


def test_a_log_file():
    with Store() as store:
        mountpoint, log = f"{store.base}/m", f"{store.base}/log"
        os.mkdir(mountpoint)
        background(store, mountpoint, "--log", log, "-v")
        protofs("umount", mountpoint)
        wait_for(lambda: "is unmounted and closed" in read_text(log), "the last line, which follows the release of the store")
        text = read_text(log)
        check(re.search(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ .*is mounted at", text, re.M), f"the log: {text!r}")
        refused("mount", store, mountpoint, "--log", f"{store.base}/none/log", says=["cannot write the log"])
        check(not is_mounted(mountpoint), "mounted without its log")
        protofs("ls", store)


def test_memory_stores_have_no_directory():
    with temporary_dir() as base:
        os.mkdir(f"{base}/m")
        refused("ls", "mem:", code=2, says=["mountpoint"])
        refused("fsck", "mem:", code=2)
        background("mem:", f"{base}/m", "--size", "32M")
        try:
            pointer = put(f"{base}/m", b"in memory")
            check_eq(protofs("cat", f"{base}/m", str(pointer)).out, "in memory", "an atom of a mem: store")
            protofs("backup", f"{base}/m", f"{base}/backup")
        finally:
            protofs("umount", f"{base}/m")
        protofs("restore", f"{base}/backup", f"{base}/store")
        check_eq(protofs("cat", f"{base}/store", str(pointer)).out, "in memory", "the atom from the backup")


def test_umount_that_cannot_wait():
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        background(store, mountpoint)
        holder = os.open(f"{mountpoint}/.protofs/space", os.O_RDONLY)
        try:
            refused("umount", mountpoint, says=["busy", "fuser"])
            # Detached, but served until the last close: umount says that the store is still held.
            refused("umount", mountpoint, "--lazy", "--wait", "300ms", says=["not closed"])
        finally:
            os.close(holder)
        wait_for(lambda: protofs("ls", store, ok=None).code == 0, "the daemon to close the store")


def test_umount_says_when_the_daemon_did_not_end_well():
    """The daemon is killed after the unmount. Uncommitted data is lost, so the waiting umount must report it."""
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        background(store, mountpoint)
        daemon = daemon_pid(mountpoint)
        holder = os.open(f"{mountpoint}/.protofs/space", os.O_RDONLY)
        try:
            umount = subprocess.Popen([PROTOFS, "umount", "--lazy", mountpoint], stderr=subprocess.PIPE, text=True)
            wait_for(lambda: not is_mounted(mountpoint), "the mount to go")
            os.kill(daemon, signal.SIGKILL)
            _, said = umount.communicate(timeout=PATIENCE)
        finally:
            close_dead(holder)
        check_eq(umount.returncode, 1, f"exit code of umount, which said {said!r}")
        check_in("durable", said, "the message of umount")
        # A mount that was dead before is only cleaned up.
        background(store, mountpoint)
        os.kill(daemon := daemon_pid(mountpoint), signal.SIGKILL)
        wait_for(lambda: has_ended(daemon), "the daemon to end")
        protofs("umount", mountpoint)


def test_umount_of_a_dead_mount_waits_for_no_other_daemon():
    with Store() as store:
        dead, alive = f"{store.base}/dead", f"{store.base}/alive"
        for mountpoint in (dead, alive):
            os.mkdir(mountpoint)
        background(store, dead)
        os.kill(daemon := daemon_pid(dead), signal.SIGKILL)
        wait_for(lambda: has_ended(daemon), "the daemon to end")
        background(store, alive)
        protofs("umount", dead)
        check(not is_mounted(dead), "the dead mount is still there")
        put(alive, b"x")
        protofs("umount", alive)


def test_umount_names_who_else_has_the_mount():
    """The daemon keeps serving the other mount, and does not exit by itself."""
    if run(["unshare", "-m", "true"], ok=None).code != 0:
        pytest.skip("needs root for a mount namespace, outside a bare chroot")
    with Store() as store:
        mountpoint, second = f"{store.base}/m", f"{store.base}/second"
        for path in (mountpoint, second):
            os.mkdir(path)
        background(store, mountpoint)
        run(["mount", "--bind", mountpoint, second])
        refused("umount", mountpoint, "-w", "300ms", says=["not closed", f"also mounted at '{second}'"])
        with subprocess.Popen(["unshare", "-m", "sleep", "1000"]) as other:
            try:
                own = os.readlink("/proc/self/ns/mnt")
                wait_for(lambda: os.readlink(f"/proc/{other.pid}/ns/mnt") != own and exe_of(other.pid).endswith("sleep"),
                         "the namespace")
                daemon = daemon_pid(mountpoint)
                pointer = put(second, b"x")
                done = refused("umount", second, "-w", "300ms",
                               says=["not closed", "another mount namespace", f"process {other.pid}", f"`kill {daemon}`"])
                check("by itself" not in done.err, f"umount says {done.err!r}")
                refused("mount", store, mountpoint, says=[f"process {daemon}", "`kill` stops"])
                os.kill(daemon, signal.SIGTERM)
                wait_for(lambda: exe_of(daemon) is None, "the daemon to end")
                check_in("closed", read_text(store / "lock"), "the final state in the lock file")
            finally:
                other.kill()
        check_eq(protofs("cat", store, str(pointer)).out, "x", "what was put")


@pytest.mark.root("for a PID namespace and a bind mount")
def test_umount_names_a_daemon_by_its_pid_in_the_callers_namespace():
    with Store() as store, store.mount(wrapper=OWN_PID_NAMESPACE) as mnt:
        second = f"{store.base}/second"
        os.mkdir(second)
        run(["mount", "--bind", mnt, second])
        done = refused("umount", second, "-w", "100ms", says=["not closed"])
        holder = done.err.partition(": process ")[2].split()[0]
        check_eq(exe_of(int(holder)), os.path.realpath(PROTOFS), "the process that umount names")


# ---- The rest ------------------------------------------------------------------------------------


def test_bench_measures_and_cleans_up():
    with temporary_dir() as base:
        result = json.loads(protofs("bench", base, "--time", "300ms", "--json").out)
        for key in ("limit_us", "file_us", "engine_us", "engine_to_limit", "engine_to_file"):
            check(result[key] > 0, f"{key} of {result}")
        check_in("of limit", protofs("bench", base, "-t", "200ms").out, "bench in words")
        check_eq(os.listdir(base), [], "what bench leaves")
        refused("bench", f"{base}/none", says=["No such file"])


def test_every_path_to_the_disk_can_be_forced():
    for path in ("io_uring", "threads", "buffered"):
        env = {**os.environ, "PROTOFS_DISK_PATH": path}
        with Store() as store:
            write(f"{store.base}/file", b"x" * 10_000)
            done = protofs("put", store, f"{store.base}/file", env=env, ok=None)
            if path == "io_uring" and done.code == 1 and "io_uring" in done.err:
                print(f"      io_uring is refused here: {done.err.strip()}")
                continue
            check_eq(done.code, 0, f"put by {path}: {done.err}")
            check_eq(protofs("cat", store, done.out.strip()).out, "x" * 10_000, f"the atom written by {path}")
            used = json.loads(protofs("status", store, "--json", env=env).out)["disk_path"]
            check_in(path, used, "the path that status names")
    with Store() as store:
        refused("ls", store, env={**os.environ, "PROTOFS_DISK_PATH": "pigeons"}, code=2, says=["PROTOFS_DISK_PATH"])


def test_progress_is_for_terminals():
    """On a terminal a bar comes and goes; elsewhere nothing is printed."""
    need("strace")
    with Store() as store, temporary_dir() as base:
        put(store, random_bytes(MIB))
        check_eq(protofs("scrub", store).err, "", "stderr of scrub without a terminal")
        with open(f"{base}/large", "wb") as large:
            large.truncate(8 * MIB)
        # A bar appears after 0.3 s.
        slow = f"{' '.join(STRACE)} -o /dev/null -P {base}/large -e inject=read,pread64:delay_enter=200ms:when=1..4 {PROTOFS}"
        terminal = ["script", "-qec"]
        if run([*terminal, "true", "/dev/null"], ok=None).code != 0:
            pytest.skip("no pseudo-terminals here: is /dev/pts mounted?")
        out = run([*terminal, f"{slow} put {store} {base}/large", "/dev/null"], text=False).out
        check_in(b"\r\x1b[K", out, "a bar on a terminal")
        check(re.search(rb"\d+ % [#.]+", out), f"a bar on a terminal: {out[:300]!r}")
        check(re.fullmatch(rb"[0-9a-f]{8}-[0-9a-f-]{27}/0\s*", out.split(b"\x1b[K")[-1]), f"the end: {out[-200:]!r}")
        out = run([*terminal, f"{slow} put -q {store} {base}/large", "/dev/null"], text=False).out
        check(b"\x1b" not in out, "a bar under -q")


@pytest.mark.parametrize("url", ["s3://key:confidential@bucket/data", "az://account/box?sv=1&sig=confidential&sp=r"])
def test_no_message_repeats_the_secret_in_a_url(url):
    for command in "status", "history", "fsck", "ls", "flush":
        said = protofs(command, url, ok=(1, 2)).err
        assert said and "confidential" not in said
