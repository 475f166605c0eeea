"""What fsync has acknowledged is there when the daemon is killed at once; only what is durable leaves the machine."""
import os

import pytest

from file_bucket import durable
from lib import JSON, Store, append, check, check_eq, frame, new_uuid, protofs, random_bytes, read, wait_for, write

# Nothing becomes durable by itself meanwhile.
PATIENT = "flush_interval=60s"


@pytest.mark.short
def test_fsync_of_a_segment_is_durable_at_once():
    with Store() as store, store.mount(PATIENT) as mnt:
        name, data = new_uuid(), frame(random_bytes(5000))
        append(mnt / f"space/{name}", data, sync=True)
        mnt.kill9()
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "what was synced before the kill -9")


@pytest.mark.short
def test_fsync_of_a_small_file_is_durable_at_once():
    with Store() as store, store.mount(PATIENT) as mnt:
        write(mnt / "space/note", b"synced", sync=True)
        mnt.kill9()
        mnt.start()
        check_eq(read(mnt / "space/note"), b"synced", "what was synced before the kill -9")


def sync(path):
    """As sync(1) does, which did not write the file."""
    fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def test_fsync_reaches_what_is_shown_elsewhere():
    """An fsync on any path that shows the same bytes makes them durable, regardless of who wrote them."""
    with Store() as store, store.mount(PATIENT) as mnt:
        for way in ("wal/{}", "wal/{}.sum", "atoms/{}/0", "atoms/{}/0.json", "atoms/{}/0.frame", "atoms/{}", "roots",
                    ""):
            name = new_uuid()
            append(mnt / f"space/{name}", frame(b"{}", JSON), sync=False)
            sync(mnt / way.format(name))
            mnt.kill9()
            mnt.start()
            check(os.path.exists(mnt / f"wal/{name}"), f"{way or 'MNT'} was synced, and the segment is gone")
            check_eq(read(mnt / f"wal/{name}"), frame(b"{}", JSON), f"what {way or 'MNT'} was synced for")


@pytest.mark.short
def test_fsync_of_a_new_atom_by_its_name():
    with Store() as store, store.mount(PATIENT) as mnt:
        write(mnt / "atoms/in/z", b"synced")
        target = os.readlink(mnt / "atoms/in/z").removeprefix("../")
        sync(mnt / "atoms/in/z")
        mnt.kill9()
        mnt.start()
        check(os.path.exists(mnt / f"atoms/{target}"), "the atom was synced, and is gone")
        check_eq(read(mnt / f"atoms/{target}"), b"synced", "what was synced before the kill -9")


@pytest.mark.short
def test_only_durable_bytes_leave_the_machine():
    with Store(init=False) as store:
        bucket = os.path.join(store.base, "bucket")
        protofs("init", store.dir, "--cloud", f"file://{bucket}", "--upload-interval", "100ms")
        with store.mount(PATIENT) as mnt:
            pending, synced = new_uuid(), new_uuid()
            append(mnt / f"space/{pending}", frame(b"nobody waits for this"), sync=False)
            append(mnt / f"space/{synced}", frame(b"synced"), sync=True)
            wait_for(lambda: os.path.exists(f"{bucket}/wal/{synced}"), "the segment that was synced in the bucket")
            for _ in range(3):
                append(mnt / f"space/{synced}", frame(b"more"), sync=True)
                size = os.path.getsize(mnt / f"space/{synced}")
                wait_for(lambda: durable(mnt / f"wal/{synced}")["cloud"] == size, "another round of uploads")
            check(not os.path.exists(f"{bucket}/wal/{pending}"), "bytes that are not durable are in the bucket")
