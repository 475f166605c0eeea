"""The uploader and a leader take fresh bytes from memory, whereas a scrub reads the disk."""
import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from file_bucket import clouded
from lib import MIB, Mount, Store, flip, protofs, random_bytes, read_text, wait_error, write

SIZE = 12 * MIB
DATA = random_bytes(SIZE)
Work = Callable[[Mount], None]


def large_file(mnt: Mount) -> None:
    write(mnt / "large", DATA, sync=True)


def small_files(mnt: Mount) -> None:
    for at in range(0, SIZE, 30000):
        write(mnt / str(at), DATA[at:at + 30000])


def records(mnt: Mount) -> None:
    protofs("put", mnt, "--lines", input="".join(json.dumps(DATA[at:at + 4096].hex()) + "\n" for at in range(0, SIZE // 2, 4096)))


def collection(mnt: Mount) -> None:
    """Copies the half of a segment that is still in use."""
    protofs("config", "set", mnt, "undo=no")
    large_file(mnt)
    os.truncate(mnt / "large", SIZE // 2)
    protofs("gc", mnt)


def bytes_read(mnt: Mount, work: Work, ship: Callable[[], object] = lambda: None) -> int:
    """Counts all reads of the daemon, so that the page cache hides none."""
    def counter() -> int:
        return int(read_text(f"/proc/{mnt.pid}/io").split()[1])

    before = counter()
    work(mnt)
    write(mnt / "last", b"x", sync=True)
    ship()
    return counter() - before


def bytes_read_alone(work: Work) -> int:
    with Store(init=False) as store:
        protofs("init", store.dir, "--block-size", "1M")
        with store.mount() as mnt:
            return bytes_read(mnt, work)


@pytest.mark.parametrize("work", [pytest.param(large_file, marks=pytest.mark.short), small_files, records, collection])
def test_the_uploader_reads_nothing_back(work: Work) -> None:
    with clouded(block="1M") as store, store.mount() as mnt:
        shipping = bytes_read(mnt, work, lambda: flush(mnt))
    assert shipping - bytes_read_alone(work) < SIZE // 4


def test_a_leader_reads_nothing_back() -> None:
    with Cluster(2, patient=True) as cluster:
        shipping = bytes_read(cluster.leader().mount, large_file, cluster.wait_in_sync)
    assert shipping - bytes_read_alone(large_file) < SIZE // 4


def read_start(part: Path) -> bytes:
    with open(part, "rb") as file:
        return file.read(2 * MIB)


def test_a_scrub_finds_what_the_upload_has_not_read() -> None:
    with clouded(block="1M") as store, store.mount() as mnt:
        large_file(mnt)
        flush(mnt)
        needle = DATA[MIB + 100:MIB + 132]
        part, at = next((part, at) for part in Path(store.dir).glob("segments/*/*") if (at := read_start(part).find(needle)) >= 0)
        flip(part, at)
        protofs("scrub", mnt, ok=None)
        wait_error(mnt, "do not match their checksum")
