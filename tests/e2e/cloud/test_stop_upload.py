"""A clean stop uploads its backlog while the bucket makes progress."""
import contextlib
import json
import re
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from cloud_lib import BLOCK, faulty, flush, state_is
from lib import (PATIENCE, PROTOFS, Mount, append, check, check_eq, check_in, prompt, protofs, random_bytes, read, read_text,
                 wait_for, write)

DATA = random_bytes(5 * BLOCK + 1)


@contextlib.contextmanager
def behind(*options):
    """A mount with the default stop_timeout, whose file is neither synced nor uploaded."""
    with faulty() as (server, store), store.mount("upload_interval=1h", *options, env=store.env | {"PROTOFS_STOP_TIMEOUT": ""}) as mnt:
        write(mnt / "file", b"old", sync=True)
        flush(mnt)
        write(mnt / "file", DATA)
        yield server, store, mnt


def check_complete(store):
    with store.clone() as other, other.mount() as mnt:
        check_eq(read(mnt / "file"), DATA, "the file in the bucket")


def by_command(mnt, code=0):
    said = protofs("umount", mnt, ok=code).err
    check_eq(mnt.daemon.wait(), code, "the daemon's exit code")
    mnt.ended()
    return said


def test_every_kind_of_stop_completes_the_bucket():
    for stop in Mount.umount, Mount.terminate, by_command:
        with behind() as (server, store, mnt):
            server.fault("status", status=503, code="SlowDown", method="PUT")
            stop(mnt)
            check("not in its bucket" not in mnt.output(), mnt.tail())
            check_complete(store)


@pytest.mark.short
def test_a_refusal_ends_the_upload_and_a_stop_ends_the_backoff():
    with behind() as (server, store, mnt):
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        with prompt("the unmount"):
            check_in("AccessDenied", by_command(mnt, 7).partition("not in its bucket yet")[2], "the error")
        check_in("AccessDenied", mnt.output().partition("The cause")[2], "the log")
        mnt.start()
        wait_for(state_is(mnt, "paused"), "the backoff of a minute")
        server.clear()
        mnt.terminate()
        check_complete(store)


def test_a_hung_bucket_is_given_up():
    def stop(mnt, cause):
        def has_ended():
            if "signal" in cause:
                mnt.daemon.process.terminate()
            return not mnt.daemon.alive()
        mnt.daemon.process.terminate()
        wait_for(has_ended, "the daemon to end", interval=0.1)
        mnt.umount(code=7)
        check_in(cause, mnt.output().partition("The cause")[2], "the log")

    with contextlib.ExitStack() as stack, ThreadPoolExecutor(3) as pool:
        stops = []
        for options, cause in ([], "does not answer"), (["stop_timeout=500ms"], "stop_timeout"), ([], "second signal"):
            server, store, mnt = stack.enter_context(behind(*options))
            server.fault("hang", seconds=600, times=None)
            stops.append(pool.submit(stop, mnt, cause))
        for done in stops:
            done.result()
        server.clear()
        mnt.start().umount()
        check_complete(store)


def test_a_command_that_needs_the_store_waits_for_the_upload():
    for command in "fsck", "mount":
        with behind("bandwidth=1K") as (_, store, mnt):
            protofs("umount", mnt, "--wait", "0")
            wait_for(lambda: "stopping" in read_text(store / "lock"), "the upload")
            args = [mnt.path, "--stop-timeout=0"] if command == "mount" else []
            with subprocess.Popen([PROTOFS, command, store, *args], env=store.env, stdout=subprocess.DEVNULL,
                                  stderr=subprocess.PIPE, text=True) as waiting:
                said = waiting.stderr.readline()
                check_in("STOPPING", protofs("status", store).out, "the status")
                check_in("bytes_behind", json.loads(protofs("status", "--json", store).out)["stopping"], "the status")
                wait_for(lambda: "SIGINT twice" in mnt.output(), "the log says how to end the upload")
                mnt.daemon.process.terminate()
                wait_for(lambda: "SIGINT once more" in mnt.output(), "the log answers the first signal")
                wait_for(lambda: mnt.daemon.process.terminate() or not mnt.daemon.alive(), "the daemon to end", interval=0.1)
                check_in("waiting until its daemon has uploaded", said, f"the message of {command}")
                check_eq(waiting.wait(PATIENCE), 0, f"the exit code of {command}")
            if args:
                check_eq(read(mnt / "file"), DATA, "the file")
                protofs("umount", mnt)
            mnt.umount(code=7)


@pytest.mark.short
def test_a_stop_does_not_wait_for_the_bandwidth_of_earlier_uploads():
    with faulty() as (_, store), \
            store.mount("upload_interval=1h", "bandwidth=1K", "stop_timeout=30s") as mnt:
        segment = mnt / f"space/{uuid.uuid4()}"
        write(segment, random_bytes(BLOCK), sync=True)
        flush(mnt)
        append(segment, b"new")
        check("not in its bucket" not in by_command(mnt), mnt.tail())


@pytest.mark.short
def test_a_kill_during_the_upload_loses_nothing():
    with behind("bandwidth=1K") as (_, store, mnt):
        with subprocess.Popen([PROTOFS, "umount", mnt], stderr=subprocess.PIPE, text=True) as umount:
            try:
                wait_for(lambda: re.search(r"stopping \d+ 1024 1", read_text(store / "lock")), "the local commit")
                check_in("bandwidth allows 1", protofs("status", store).out, "the status")
            finally:
                mnt.kill9()
            check_in("All data is durable", umount.communicate(timeout=PATIENCE)[1], "the message")
        with store.mount("stop_timeout=0") as again:
            check_eq(read(again / "file"), DATA, "the file")
