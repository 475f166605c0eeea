"""
Mounting while the remote that holds the metadata is unreachable: no file appears deleted, and the mount recovers by
itself.
"""
import contextlib
import errno
import itertools
import os
import shutil
import stat
import subprocess

import pytest

from cloud_lib import BLOCK, faulty, flush
from lib import (MIB, PATIENCE, Store, check, check_eq, check_errno, check_in, errors_text, prompt, protofs, random_bytes, read,
                 read_text, refused, run, small_names, stats, temporary_dir, wait_for, write)

FILES = {"file": random_bytes(MIB), "space/small": b"small"}


def fill(store):
    with store.mount() as mnt:
        for name, data in FILES.items():
            write(mnt / name, data)
        os.mkdir(mnt / "snap/kept")
        os.chmod(mnt / "", 0o750)
        flush(mnt)


def forget_cache(clone):
    """A clone that takes over has cached the log, but other blocks may evict it from the cache."""
    shutil.rmtree(clone / "cloud_page_cache", ignore_errors=True)


@contextlib.contextmanager
def clone_without_its_bucket(*args):
    """The clone, the path of its bucket, and where that is meanwhile."""
    with temporary_dir() as there, Store("--cloud", f"file://{there}/bucket") as store:
        fill(store)
        check_eq(store.fsck().err, "", "what fsck says of a store that has all its bytes")
        protofs("clone", f"file://{there}/bucket", f"{there}/clone", *args)
        with Store(init=False, at=f"{there}/clone") as clone:
            forget_cache(clone)
            os.rename(f"{there}/bucket", f"{there}/away")
            yield clone, f"{there}/bucket", f"{there}/away"


def check_files_are_unavailable(mnt):
    for function, name in ((os.listdir, ""), (os.stat, "file"), (os.listdir, "snap"), (os.stat, "snap/kept"),
                           (os.listdir, "space"), (os.stat, "space/small"), (read, ".ctl/lost")):
        check_errno(errno.EIO, f"{function.__name__} of '{name}'", function, mnt / name)
    check_in("no file can be read until the metadata has been fetched", errors_text(mnt), ".ctl/errors")
    status = read_text(mnt / ".ctl/status")
    check_in("retries automatically", status, "the status")
    check("DAMAGED" not in status, f"the status calls it damaged: {status}")


def wait_until_back(mnt):
    wait_for(lambda: "the bucket is reachable again" in mnt.daemon.output(), "the line in the log")


def check_files_are_back(mnt):
    wait_until_back(mnt)
    check_eq({name: read(mnt / name) for name in FILES}, FILES, "the files")
    check_in("file", os.listdir(mnt / ""), "the top directory")
    check_eq(small_names(mnt), ["small"], "the auxiliary files")
    check_eq(read(mnt / "snap/kept/file"), FILES["file"], "the file in the snapshot")
    check_eq(read(mnt / ".ctl/lost"), b"", "what is lost")
    wait_for(lambda: stat.S_IMODE(os.stat(mnt / "").st_mode) == 0o750, "the mode of the top directory")


def test_nothing_looks_deleted():
    for take_over in [], ["--take-over"]:
        with clone_without_its_bucket(*take_over) as (clone, _, _), clone.mount() as mnt, temporary_dir() as mirror:
            check_files_are_unavailable(mnt)
            for source, name in ("", "file"), ("space", "small"):
                write(f"{mirror}/{name}", b"the only copy")
                run(["rsync", "-d", "--delete", f"{mnt / source}/", mirror], ok=23)
                check_in(name, os.listdir(mirror), "what rsync --delete has left")


def test_fsck_says_what_it_cannot_know_and_gives_nothing_up():
    with clone_without_its_bucket("--take-over") as (clone, bucket, away):
        check_in("the files were not checked", clone.fsck().err, "what fsck says of a clone")
        refused("fsck", "--repair", "--accept", clone, says=["discards nothing", "the bucket is reachable"])
        os.rename(away, bucket)
        with clone.mount() as mnt:
            check_eq(read(mnt / "file"), FILES["file"], "the file")


@pytest.mark.short
def test_a_clone_shows_its_files_when_the_cloud_is_back():
    with clone_without_its_bucket() as (clone, bucket, away), clone.mount() as mnt:
        check_files_are_unavailable(mnt)
        os.rename(away, bucket)
        check_files_are_back(mnt)
        check_errno(errno.EROFS, "a new file in a clone", write, mnt / "new", b"new")


def test_a_bucket_that_is_copied_back_counts_when_it_is_whole():
    with clone_without_its_bucket() as (clone, bucket, away):
        with clone.mount() as mnt:
            shutil.copytree(f"{away}/roots", f"{bucket}/roots")
            wait_for(lambda: "may be older than they were" in errors_text(mnt), "a look at half of the bucket")
            check_files_are_unavailable(mnt)
            shutil.copytree(away, bucket, dirs_exist_ok=True)
            check_files_are_back(mnt)


@pytest.mark.short
def test_a_mount_of_half_a_bucket_does_not_look_empty():
    with clone_without_its_bucket() as (clone, bucket, away):
        shutil.copytree(f"{away}/roots", f"{bucket}/roots")
        with clone.mount() as mnt:
            check_errno(errno.EIO, "a listing", os.listdir, mnt / "")


@contextlib.contextmanager
def mounted_while_s3_refuses():
    with faulty() as (server, store):
        fill(store)
        with store.clone("--take-over", "--download=no") as clone:
            forget_cache(clone)
            refusal = server.fault("status", status=403, code="AccessDenied", method="GET", key="*wal/*", times=None)
            with clone.mount() as mnt:
                check_files_are_unavailable(mnt)
                yield server, refusal, mnt


def test_programs_that_keep_trying_get_their_files_and_can_write():
    with mounted_while_s3_refuses() as (_, refusal, mnt):
        check_in("AccessDenied", errors_text(mnt), "the cause in .ctl/errors")
        top = os.open(mnt / "", os.O_RDONLY)
        script = 'until ls "$0" && echo "$1" > "$0/new$1" && sync "$0/new$1"; do :; done >/dev/null 2>&1'
        programs = [subprocess.Popen(["sh", "-c", script, mnt / "", str(n)]) for n in range(3)]
        try:
            refusal.times = 0
            check_eq([program.wait(PATIENCE) for program in programs], [0] * 3, "how the programs ended")
            check_in("file", os.listdir(top), "the directory that was open all the time")
        finally:
            os.close(top)
            for program in programs:
                program.kill()
                program.wait()
        check_files_are_back(mnt)
        check(not stats(mnt)["read_only"], "the status still calls it read-only")
        mnt.kill9()
        mnt.start()
        check_eq([read(mnt / f"new{n}") for n in range(3)], [b"0\n", b"1\n", b"2\n"], "what was synced since")
        check_eq({name: read(mnt / name) for name in FILES}, FILES, "the old files")


def test_the_cloud_becomes_unreachable_after_each_request_of_a_mount():
    """The names are in a run and in the log behind it. What was read of them must not pass for all of them."""
    files = {f"{n}": random_bytes(BLOCK // 2) for n in range(12)}
    with faulty() as (server, store):
        with store.mount() as mnt:
            for name, data in files.items():
                write(mnt / name, data, sync=True)
                if name == "5":
                    write(mnt / ".ctl/sweep", b"1")
            flush(mnt)
        for answered in itertools.count():
            with store.clone() as clone:
                refusal = server.fault("status", status=403, method="GET", key="*wal/*", skip=answered, times=None)
                with clone.mount() as mnt:
                    was_whole = "no file can be read" not in errors_text(mnt)
                    if not was_whole:
                        check_errno(errno.EIO, f"a listing after {answered} answers", os.listdir, mnt / "")
                    refusal.times = 0
                    if not was_whole:
                        wait_until_back(mnt)
                    check_eq(sorted(os.listdir(mnt / "")), sorted(files), f"the names after {answered} answers")
                    check_eq({name: read(mnt / name) for name in files}, files, f"the files after {answered} answers")
            if was_whole:
                break
        check(answered > 3, f"a mount needs only {answered} requests")


def test_an_unmount_does_not_wait_for_a_question_to_a_server_that_hangs():
    with mounted_while_s3_refuses() as (server, refusal, mnt):
        server.fault("hang", seconds=600, method="GET", key="*wal/*", times=None)
        refusal.times = 0
        wait_for(lambda: any(seen.fault == "hang" for seen in server.log("GET")), "the next question")
        with prompt("the unmount"):
            mnt.umount()
