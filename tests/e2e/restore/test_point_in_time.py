"""`clone --at`, `restore --at` and `history`."""
import json
import os
import shutil
import time
from datetime import datetime

import pytest

from lib import (Store, check, check_eq, check_in, let_time_pass, protofs, put, random_bytes, read, refused, run, shell,
                 temporary_dir, wait_for, write)
from wall_clock import WallClock

HOUR = 3600


def now():
    return "@%d.%09d" % divmod(time.time_ns(), 10**9)


def upload(mnt, data, collect=True):
    """Returns a time at which the bucket's newest state has DATA."""
    write(mnt / "file", data, sync=True)
    if collect:
        write(mnt / ".ctl/sweep", b"1", os.O_WRONLY)
    protofs("flush", mnt)
    return now()


def file_at(command, source, when):
    with Store(init=False) as store:
        protofs(command, source, store.dir, "--at", when)
        with store.mount() as mnt:
            return read(mnt / "file") if "file" in os.listdir(mnt) else None


def history(source):
    return json.loads(protofs("history", source, "--json").out)


def test_every_uploaded_state_comes_back():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        bucket, url = f"{base}/bucket", f"file://{base}/bucket"
        with store.mount() as mnt:
            versions = [random_bytes(size) for size in (100, 200_000, 300_000)]
            states = [(upload(mnt, data, collect=data is versions[-1]), data) for data in versions]
            os.unlink(mnt / "file")
            protofs("flush", mnt)
        for when, data in [*states, ("now", None)]:
            check_eq(file_at("clone", url, when), data, f"the clone of {when}")
            check_eq(file_at("restore", bucket, when), data, f"the restore of {when}")
        check_eq(history(url), history(bucket), "the range by URL and by directory")
        check_in(history(url)["oldest"], protofs("history", url).out, "the range as text")
        refused("clone", url, f"{base}/new", "--at", "2 days ago", says=["earliest", history(url)["oldest"]])
        for options, word in ((["6m"], "ambiguous"), (["2200-01-01"], "future"), (["now", "--take-over"], "take over")):
            check_in(word, protofs("clone", url, f"{base}/new", "--at", *options, ok=2).err, "the refusal")
        check_eq(os.listdir(base), ["bucket"], "what the refusals have left")
        with Store(init=False) as old:
            check_in("the state of", protofs("clone", url, old.dir, "--at", states[0][0], "--full").out, "the summary")
            protofs("backup", old, f"{base}/backup")
        check_eq(file_at("restore", f"{base}/backup", "now"), versions[0], "a restored backup of the clone")


@pytest.mark.short
def test_the_range_begins_after_deleted_segments():
    with temporary_dir() as base, Store("--undo=no", "--cloud", f"file://{base}/bucket") as store:
        bucket = f"{base}/bucket"
        with store.mount() as mnt:
            put(mnt, b"a state without files stays whole")
            protofs("flush", mnt)
            first, old = upload(mnt, random_bytes(200_000)), set(os.listdir(f"{bucket}/wal"))
            upload(mnt, b"second")
            old -= set(os.listdir(mnt / "wal"))
            upload(mnt, b"third")
        for name in old:
            shutil.rmtree(f"{bucket}/wal/{name}")
        found = history(bucket)
        refused("restore", bucket, f"{base}/new", "--at", first, says=["earliest", found["oldest"]])
        check_eq([file_at("restore", bucket, found[end]) for end in ("oldest", "newest")], [b"second", b"third"], "the ends")


def upload_with_clocks(store, mounts):
    """Each of MOUNTS lists the errors of its clock, one per state. Returns (time, data, error) of the states."""
    clock, states = WallClock(f"{store.base}/clock"), []
    for errors in mounts:
        clock.set(errors[0])
        with store.mount(env=clock.env) as mnt:
            for error in errors:
                clock.set(error)
                data = b"state %d" % len(states)
                states.append((upload(mnt, data, collect=False), data, error))
                let_time_pass(0.02, "the timestamp of a file may lag by a tick")
    return states


def test_a_wrong_clock_misplaces_no_state():
    for mounts in ([0], [8 * HOUR], [0, 0]), ([0], [-8 * HOUR], [0, 8 * HOUR, -HOUR]):
        with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
            bucket, began = f"{base}/bucket", time.time()
            states = upload_with_clocks(store, mounts)
            for when, data, _ in states:
                check_eq(file_at("restore", bucket, when), data, f"the state of {when} after {mounts}")
            found = history(bucket)
            oldest, newest = (datetime.fromisoformat(found[end]).timestamp() for end in ("oldest", "newest"))
            check(began <= oldest < newest <= time.time(), f"the range after {mounts}: {found}")


def test_a_copy_without_timestamps_has_the_states_of_the_corrected_clock():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        states = upload_with_clocks(store, ([0], [8 * HOUR] * 6 + [0], [0]))
        for entry in os.scandir(f"{base}/bucket/roots"):
            os.utime(entry, (time.time() + 24 * HOUR,) * 2)
        for when, data, error in states:
            if error == 0:
                check_eq(file_at("restore", f"{base}/bucket", when), data, f"the state of {when}")


def test_objects_that_were_all_given_one_time_prove_no_clock_wrong():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        states = upload_with_clocks(store, [[-5, 0, 0]])[1:]
        for entry in os.scandir(f"{base}/bucket/roots"):
            os.utime(entry, (HOUR, HOUR))
        for when, data, _ in states + upload_with_clocks(store, [[0]]):
            check_eq(file_at("restore", f"{base}/bucket", when), data, f"the state of {when}")


def test_the_claims_that_pruning_leaves_are_not_history():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        bucket, times = f"{base}/bucket", []
        for _ in range(3):
            with store.mount() as mnt:
                times.append(upload(mnt, b"expired", collect=False))
        with store.mount("bucket_keep=1s") as mnt:
            upload(mnt, b"expired")
            upload(mnt, b"kept", collect=False)
            last = max(os.listdir(f"{bucket}/roots"))

            def pruned():
                write(mnt / "file", b"kept", os.O_WRONLY, sync=True)  # no state has a truncated file
                write(mnt / ".ctl/flush", b"1", os.O_WRONLY)
                return not os.path.exists(f"{bucket}/roots/{last}")
            wait_for(pruned, "the pruning", interval=0)
        check(min(os.listdir(f"{bucket}/roots")) < last, "no claim is left")
        oldest = history(bucket)["oldest"]
        for when in times:
            refused("restore", bucket, f"{base}/new", "--at", when, says=["has expired", oldest])
        check_eq(file_at("restore", bucket, oldest), b"kept", "the oldest state")


def test_backups_and_copies_have_times():
    with Store() as store, store.mount() as mnt:
        backup, copy, times = f"{store.base}/backup", f"{store.base}/copy", []
        for data in (b"first", b"second"):
            write(mnt / "file", data)
            protofs("backup", mnt, backup)
            run(["cp", "-af", f"{mnt}/.protofs/wal/.", copy])
            times.append(now())
        check_eq([file_at("restore", copy, when) for when in times], [b"first", b"second"], "the points of a copy")
        check_eq(file_at("restore", backup, times[1]), b"second", "the backup")
        refused("restore", backup, f"{store.base}/new", "--at", times[0], says=["earliest", history(backup)["oldest"]])
        refused("history", store, says=["it has no bucket"])
        shell(f"rm -f {copy}/.point-*")
        refused("restore", copy, f"{store.base}/new", "--at", "now", says=["no time"])


@pytest.mark.short
def test_a_bucket_with_only_its_claim_has_no_history(tmp_path):
    protofs("init", tmp_path / "store", "--cloud", f"file://{tmp_path}/bucket")
    protofs("release", tmp_path / "store")
    for later in sorted(tmp_path.glob("bucket/roots/0*"))[1:]:
        later.unlink()
    refused("history", tmp_path / "bucket", says=["no recovery point yet"])


def test_a_printed_time_selects_its_state(tmp_path):
    def said(*args):
        return json.loads(protofs(*args, "--json").out)

    url, backup = f"file://{tmp_path}/bucket", tmp_path / "backup"
    with Store("--cloud", url, "--upload-interval=1h") as store, store.mount() as mnt:
        for data in b"first", b"second":
            upload(mnt, data, collect=False)
            backed_up = said("backup", mnt, backup)["time"]
        printed = [(url, at) for at in (*said("history", url).values(), said("owner", url)["time"])]
    for number, (source, at) in enumerate([*printed, (backup, backed_up), (backup, said("history", backup)["oldest"])]):
        assert said("export", source, "--at", at, "--to", tmp_path / f"out{number}")["time"] == at
