"""With durability=cloud, a copy stays only a window ahead of the upload, which bounds what an fsync waits for."""
import os

import pytest

from cloud_lib import faulty
from lib import MIB, PATIENCE, check, random_bytes, write
from round_trips import SEGMENTS, SLOW, held

PIECE = 64 << 10


def copy(server, mnt, size, name_of=lambda number: "large"):
    """Returns by how many bytes the copy was ahead of the bucket at most."""
    lead = 0
    for number in range(size // PIECE):
        write(mnt / name_of(number), random_bytes(PIECE), flags=os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        lead = max(lead, number * PIECE - server.received("PUT", SEGMENTS))
    return lead


@pytest.mark.parametrize("name_of", [lambda number: "large", str], ids=["one_file", "small_files"])
def test_a_copy_stays_close_to_the_upload(name_of):
    with faulty("--durability", "cloud") as (server, store), store.mount("bandwidth=2M", SLOW) as mnt:
        write(mnt / "first", b"1", sync=True)
        lead = copy(server, mnt, 7 * MIB, name_of)
        check(lead < 4 * MIB, f"an fsync would have waited for {lead} bytes")


@pytest.mark.short
def test_a_copy_is_not_throttled_at_local_durability():
    with faulty() as (server, store), store.mount("bandwidth=64K", "stop_timeout=0") as mnt:
        lead = copy(server, mnt, 7 * MIB)
        check(lead > 4 * MIB, f"the copy was only {lead} bytes ahead")


@pytest.mark.short
def test_writes_pass_a_full_window_while_the_bucket_hangs():
    with faulty("--durability", "cloud") as (server, store), store.mount(SLOW) as mnt:
        write(mnt / "first", b"1", sync=True)
        with held(server, lambda: copy(server, mnt, 5 * MIB // 4), method="PUT") as done:
            done.result(PATIENCE)
