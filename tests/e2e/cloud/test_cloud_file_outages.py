"""A store whose bucket is a directory: the bucket is unmounted, full or unreachable."""
import contextlib
import errno
import json
import os
import shutil
import signal
import subprocess
import sys

import pytest

from cloud_lib import cloud_of, flush, set_root, upload_text
from file_bucket import check_bucket, clouded, durable, fill, small_filesystem, tear, uploaded_tail
from lib import (MIB, PATIENCE, PROTOFS, Store, append, check, check_eq, check_errno, check_in, errors_text, flip, frame,
                 let_time_pass, new_uuid, prompt, protofs, put, random_bytes, read, read_text, refused, run, stats, wait_blocked,
                 wait_for, write)


def check_waits(mnt, *waiters):
    wait_blocked(mnt, *(w.pid for w in waiters))
    let_time_pass(0.5, "the daemon looks at signalled callers every 0.2 s")
    check(all(w.poll() is None for w in waiters), "a process did not wait for the full remote")


@pytest.mark.short
def test_a_bare_mountpoint_is_not_mistaken_for_the_remote():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        keys = [key for key in store.cloud.keys() if "+" not in key or name in key]  # a block replaces the deltas of the log
        nas = f"{store.base}/nas"
        os.rename(store.cloud.dir, nas)
        for empty in (False, True):  # the mountpoint lies above the directory, or is it
            if empty:
                os.mkdir(store.cloud.dir)
            tear(store, name, 35000)
            refused("fsck", store.dir, "--repair", says=["is unreachable"])  # nothing is discarded
            mnt.start()
            check_in("mounted?", stats(mnt)["read_only_reason"], "why the lost tail does not come back")
            mnt.umount(code=None)
            check_eq(store.cloud.keys(), [], "objects written to the bare mount point")
            check_eq(os.path.exists(store.cloud.dir), empty, "whether the directory is there")
        os.rmdir(store.cloud.dir)
        os.rename(nas, store.cloud.dir)
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment once the remote was reachable again")
        flush(mnt)
        mnt.umount()

        # Without damage the store stays writable during the outage, and the upload resumes by itself.
        os.rename(store.cloud.dir, nas)
        mnt.start()
        pointer = put(mnt, b"while it is away")
        wait_for(lambda: cloud_of(mnt)["state"] == "waiting", "what the uploader says")
        check_in("mounted?", upload_text(mnt), ".ctl/upload")
        check_eq(durable(mnt / f"atoms/{pointer}")["cloud"], 0, "bytes in the cloud")
        check(not os.path.exists(store.cloud.dir), "the directory was made")
        os.rename(nas, store.cloud.dir)
        flush(mnt)
        check(set(keys) <= set(store.cloud.keys()), "an object is gone")
        check_bucket(mnt, store.cloud)


def test_an_emptied_remote_is_refilled_once_accepted():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        shutil.rmtree(store.cloud.dir)
        os.makedirs(f"{store.cloud.dir}/roots")
        mnt.start()
        put(mnt, b"more")
        check_bucket(mnt, store.cloud)


def test_a_full_clone_that_does_not_fit_says_so():
    for block in ("64K", "1M"):  # large blocks are written to the disk behind the reader's back
        with clouded(block=block) as store, store.mount() as mnt:
            pointer = put(mnt, random_bytes(12 * MIB))
            set_root(mnt, pointer)
            flush(mnt)
            mnt.umount()
            small = f"{store.base}/small"
            with small_filesystem(small, 10 * MIB):  # the store and its reserve fit, but not the data
                refused("clone", store.cloud.url, f"{small}/clone", "--full", says=["resumes", "No space"])
                refused("clone", store.cloud.url, f"{small}/clone", "--full", says=["resumes", "No space"])
                run(["mount", "-o", "remount,size=64m", small])
                protofs("clone", store.cloud.url, f"{small}/clone", "--full")  # resumes


def test_the_mount_works_while_the_remote_refuses_and_then_recovers():
    with clouded() as store, small_filesystem(store.cloud.dir, 4 * MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (4 * MIB - 512 * 1024))
        contents = [random_bytes(MIB) for _ in range(4)]
        pointers = [put(mnt, data) for data in contents]
        # A small object may still fit, which clears the error until the next block fails.
        cloud = wait_for(lambda: (now := cloud_of(mnt))["error"] and now, "an error of the full cloud")
        check(cloud["state"] in ("waiting", "paused"), f"the state is {cloud['state']}")
        check(cloud["bytes_behind"] > 0 and cloud["seconds_behind"] > 0, f"it is not behind: {cloud}")
        wait_for(lambda: "next attempt in" in upload_text(mnt), "the next attempt in .ctl/upload")
        wait_for(lambda: "now, cloud" in errors_text(mnt), "the error in .ctl/errors")
        set_root(mnt, pointers[-1])
        for pointer, data in zip(pointers, contents):
            check_eq(read(mnt / f"atoms/{pointer}"), data, "an atom while the cloud is full")
        # A flush that waits can be interrupted, and a stop waits for nothing.
        waiting = subprocess.Popen([PROTOFS, "umount", str(mnt), "--flush"], stderr=subprocess.DEVNULL)
        check_waits(mnt, waiting)
        waiting.send_signal(signal.SIGINT)
        check(waiting.wait(PATIENCE) != 0, "an interrupted umount --flush succeeded")
        with prompt("the unmount"):
            mnt.umount()
        check_in("not in its bucket yet", mnt.output(), "what the daemon says at its end")
        run(["mount", "-o", "remount,size=64m", store.cloud.dir])
        mnt.start()
        check_bucket(mnt, store.cloud)
        check_eq(cloud_of(mnt)["error"], None, "the error after it recovered")


@contextlib.contextmanager
def unreachable(cloud):
    """Makes the remote's directory vanish, like an unmounted NAS."""
    os.rename(cloud.dir, f"{cloud.dir}.away")
    try:
        yield
    finally:
        os.rename(f"{cloud.dir}.away", cloud.dir)


def evict_some(mnt):
    """Segments of which some are in the cloud only, to their last byte."""
    pointers = [put(mnt, random_bytes(4 * MIB)) for _ in range(8)]
    set_root(mnt, pointers[0])
    write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
    flush(mnt)
    wait_for(lambda: stats(mnt)["parts_evicted"] > 2, "evicted parts")
    return pointers


def test_new_data_is_backed_up_while_the_cloud_is_unreachable():
    """Its only copy is on this disk. What the backup has needs no reading; what it lacks is named at the end."""
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        whole, half, fresh = (f"{store.base}/{name}" for name in ("whole", "half", "fresh"))
        evicted = evict_some(mnt)[0].segment
        protofs("backup", mnt, whole)
        shutil.copytree(whole, half)
        for name in (evicted, f"{evicted}.sum"):
            os.unlink(f"{half}/wal/{name}")
        before = read(f"{half}/roots/current")
        mnt.umount()
        with unreachable(store.cloud):
            mnt.start()
            pointer = put(mnt, b"the only copy")
            set_root(mnt, pointer)
            for where in (mnt, store):
                if where is store:
                    mnt.umount()
                done = protofs("backup", where, whole)
                check_in("cannot be read now", done.err, f"what a backup of {where} says of what it did not compare")
                for target in (half, fresh):
                    refused("backup", where, target, says=[evicted, "bucket", "mounted?"])
                    check_in(b"the only copy", read(f"{target}/wal/{pointer.segment}"), f"the new segment in {target}")
                check_eq(read(f"{half}/roots/current"), before, "the root of a backup that lacks a segment")
                check(not os.path.exists(f"{fresh}/.protofs/roots/current"), "half a backup has a root")
        with Store(base=store.base, init=False) as other:
            protofs("restore", whole, other.dir)
            check_eq(protofs("cat", other, str(pointer)).out, "the only copy", "the restored atom")
            other.fsck("--deep")
        protofs("backup", store, half)  # the cloud is back
        roots = [json.loads(read(f"{target}/roots/current")) | dict.fromkeys(("point_time", "lineage", "bookmark"))
                 for target in (half, whole)]
        check_eq(roots[0], roots[1], "the root when all is there")


def test_scrub_distinguishes_an_unreachable_cloud_from_damage():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        here = evict_some(mnt)[-1].segment
        mnt.umount()
        with unreachable(store.cloud):
            mnt.start()
            for where in (mnt, store):
                if where is store:
                    mnt.umount()
                done = refused("scrub", where, says=["is unreachable, so", "mounted?"])
                check("is damaged: restore" not in done.err, f"scrub of {where} calls it damaged: {done.err}")
        protofs("scrub", store)
        flip(store.parts(here)[0], 2 * MIB)
        with unreachable(store.cloud):
            refused("scrub", store, says=["is unreachable, so", here, "is damaged: restore"])
        done = refused("scrub", store, says=[here, "is damaged: restore"])
        check("is unreachable, so" not in done.err, f"scrub calls a reachable remote unreachable: {done.err}")


@pytest.mark.short
def test_a_backup_waits_for_no_cloud():
    """At durability=cloud, too: what is new is on this disk only, and needs the backup most."""
    with clouded("--durability", "cloud") as store, store.mount("flush_interval=1h") as mnt:
        write(mnt / "space/first", b"uploaded", sync=True)
        os.rename(store.cloud.dir, f"{store.cloud.dir}.gone")
        with open(mnt / "space/ledger", "wb", buffering=0) as ledger:
            ledger.write(b"paid")
            check_eq(protofs("backup", mnt, f"{store.base}/backup").err, "", "what backup warns of")
        os.rename(f"{store.cloud.dir}.gone", store.cloud.dir)
        with Store(init=False) as other:
            protofs("restore", f"{store.base}/backup", other.dir)
            with other.mount() as again:
                check_eq(read(again / "space/ledger"), b"paid", "the auxiliary file")


def test_fsync_at_durability_cloud_can_be_killed():
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 64 * 1024))
        script = ("import os, sys\nfd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_APPEND)\n"
                  "os.write(fd, os.urandom(1 << 20))\nprint('written', flush=True)\nos.fsync(fd)\n")
        writers = [subprocess.Popen([sys.executable, "-c", script, mnt / f"space/{new_uuid()}"],
                                    stdout=subprocess.PIPE) for _ in range(12)]
        for writer in writers:
            check_eq(writer.stdout.readline(), b"written\n", "the writer")
        check_waits(mnt, *writers)
        upload_text(mnt)  # the mount still answers
        with prompt("a listing beside those who wait for the cloud"):
            os.listdir(mnt / "wal")
        for writer in writers:
            writer.kill()
            check(writer.wait(PATIENCE) != 0, "the writer")
            writer.stdout.close()
        with prompt("the unmount"):
            mnt.umount()


def test_a_process_waiting_for_the_cloud_can_be_killed_after_a_handled_signal():
    """The kernel reports one signal per request: it must not be consumed while the file is being recorded."""
    script = """if True:
        import os, signal, sys
        signal.signal(signal.SIGALRM, lambda *_: None)
        fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
        os.write(fd, os.urandom(1 << 20))
        signal.setitimer(signal.ITIMER_REAL, 0.0005, 0.0005)
        print("written", flush=True)
        os.fsync(fd)
    """
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 4096))
        writers = [subprocess.Popen([sys.executable, "-c", script, mnt / f"space/small{n}"], stdout=subprocess.PIPE)
                   for n in range(6)]
        for writer in writers:
            check_eq(writer.stdout.readline(), b"written\n", "the writer")
        check_waits(mnt, *writers)
        for writer in writers:
            writer.kill()
        for writer in writers:
            check(writer.wait(PATIENCE) != 0, "the writer")
            writer.stdout.close()


def test_a_process_killed_while_waiting_for_the_cloud_holds_no_thread():
    """The pool never ends a thread, so each round must reuse those of the last."""
    rounds, waiters = 10, 20
    script = """if True:
        import os, sys, threading
        def wait(n):
            fd = os.open(f"{sys.argv[1]}/atoms/in/{sys.argv[2]}-{n}", os.O_WRONLY | os.O_CREAT)
            os.write(fd, b"x")
            os.fsync(fd)
            print("returned", flush=True)
        threads = [threading.Thread(target=wait, args=(n,)) for n in range(int(sys.argv[3]))]
        for thread in threads:
            thread.start()
        print("started", flush=True)
        for thread in threads:
            thread.join()
    """
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 4096))
        threads = []
        for tried in range(rounds):
            waiting = subprocess.Popen([sys.executable, "-c", script, mnt, str(tried), str(waiters)], stdout=subprocess.PIPE)
            check_eq(waiting.stdout.readline(), b"started\n", "those who wait")
            wait_for(lambda: sum(name.startswith(f"{tried}-") for name in os.listdir(mnt / "atoms/in")) == waiters,
                     "the records of all of them")
            wait_blocked(mnt, waiting.pid)
            waiting.kill()
            check(waiting.wait(PATIENCE) != 0, "those who wait")
            check_eq(waiting.stdout.read(), b"", "what an fsync said while the cloud is full")
            waiting.stdout.close()
            wait_blocked(mnt)
            threads.append(mnt.daemon.threads())
        # The requests that close the files of one round may need threads too.
        check(threads[-1] - threads[0] < rounds * waiters / 2, f"the daemon's threads after each round: {threads}")
        with prompt("a listing beside those who wait for the cloud"):
            os.listdir(mnt / "wal")
        os.unlink(f"{store.cloud.dir}/.filler")
        flush(mnt)


WAITER = """if True:
    import os, signal, sys
    how, path = sys.argv[1:]
    signal.signal(signal.SIGINT, lambda *_: None)
    flags = {"fsync": os.O_WRONLY, "sync": os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_SYNC}[how]
    print("begins", flush=True)
    fd = os.open(path, flags)
    if how == "sync":
        os.write(fd, bytes(1 << 20))
    if how == "fsync":
        os.fsync(fd)
    print("returned", flush=True)
"""


@contextlib.contextmanager
def waiter(how, path):
    """A process that does HOW to PATH, and cannot be done with it while the cloud is full."""
    with subprocess.Popen([sys.executable, "-c", WAITER, how, path], stdout=subprocess.PIPE) as process:
        try:
            check_eq(process.stdout.readline(), b"begins\n", "who waits")
            yield process
        finally:
            process.kill()


@pytest.mark.short
def test_no_segment_takes_the_name_of_one_that_the_cloud_has():
    with clouded("--durability", "cloud") as store, store.mount() as mnt:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"old" * 5000))
        os.unlink(mnt / f"space/{name}")
        check_errno(errno.EEXIST, "a segment of that name", append, mnt / f"space/{name}", frame(b"new"))
        check_in(name, read_text(mnt / ".ctl/errors"), ".ctl/errors")
        mnt.umount()
        mnt.start()
        check_errno(errno.EEXIST, "a segment of that name after a restart", append, mnt / f"space/{name}", frame(b"new"))
        other = new_uuid()
        append(mnt / f"space/{other}", frame(b"new"))
        check_eq(store.cloud.assemble(other), frame(b"new"), "another segment right after its fsync")


def test_fsync_waits_for_the_cloud_whatever_is_durable_here():
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, 4 * MIB), store.mount() as mnt:
        segment, small = mnt / f"space/{new_uuid()}", mnt / "space/notes"
        write(f"{store.cloud.dir}/.filler", b"x" * (4 * MIB - 4096))
        append(segment, frame(b"y" * 5000), sync=False)
        write(small, b"a small file")
        wait_for(lambda: stats(mnt)["bytes_pending"] == 0, "both are durable on this disk")
        with waiter("fsync", segment) as first, waiter("fsync", small) as second:
            check_waits(mnt, first, second)
        mnt.umount()
        mnt.start()
        with waiter("fsync", segment) as first, waiter("fsync", small) as second:
            check_waits(mnt, first, second)
            os.unlink(f"{store.cloud.dir}/.filler")
            flush(mnt)
            for process in first, second:
                check_eq(process.stdout.readline(), b"returned\n", "the fsync")
        check_eq(store.cloud.assemble(os.path.basename(segment)), frame(b"y" * 5000), "the segment right after its fsync")


def test_synchronous_writers_block_nothing_else_while_the_cloud_is_full():
    with clouded("--durability", "cloud") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 4096))
        with contextlib.ExitStack() as stack:
            writers = [stack.enter_context(waiter("sync", mnt / f"space/{new_uuid()}")) for _ in range(14)]
            check_waits(mnt, *writers)
            with prompt("a listing beside those who wait for the cloud"):
                os.listdir(mnt / "wal")
                check(len(os.listdir(mnt / "space")) >= 14, "the segments")
            # A writer that keeps waiting after a handled signal can still be killed.
            for writer in writers:
                writer.send_signal(signal.SIGINT)
            check_waits(mnt, *writers)
            for writer in writers:
                writer.kill()
            check(all(writer.wait(PATIENCE) != 0 for writer in writers), "a writer returned")
