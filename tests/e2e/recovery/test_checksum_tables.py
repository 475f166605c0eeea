"""A damaged checksum table costs no file, and lets no corrupt byte pass for a good one."""
import errno
import os
import shutil
import uuid
from pathlib import Path

import pytest

from cloud_lib import flush, settle
from file_bucket import cloned, clouded
from lib import (MIB, Store, check, check_eq, check_errno, check_in, flip, protofs, random_bytes, read, refused, stats, wait_for,
                 write)

LOSSY = "--allow-data-loss"
BLOCK, CHUNK = 4096, 64 << 10


class Files:
    """Eight files in the first part of a data segment, in a stopped store."""

    def __init__(self, store):
        self.content = {f"file{n}": random_bytes(MIB // 4) for n in range(8)}
        with store.mount() as mnt:
            for name, data in self.content.items():
                write(mnt / name, data)
            write(mnt / ".ctl/sync", b"1")
            if hasattr(store, "cloud"):
                settle(mnt)  # a superseded delta would be a second copy
        self.part = max(Path(store.dir).glob("segments/*/*"), key=os.path.getsize)
        self.table, self.blocks = (Path(store.dir, "sealed", self.part.parent.name, self.part.name + suffix)
                                   for suffix in (".table", ".blocks"))

    def corrupt(self, name):
        flip(self.part, read(self.part).index(self.content[name][MIB // 8:][:32]))

    def object_of(self, store, name):
        path, = (path for path in Path(store.cloud.dir, "wal").glob("*/*") if self.content[name][MIB // 8:][:32] in read(path))
        return path

    def spoil_table(self):
        """Destroys its first sector, which has the checksums of the first 24 chunks."""
        with self.table.open("r+b") as file:
            file.write(random_bytes(512))

    def need_blocks(self):
        if not self.blocks.exists():
            pytest.skip("the disk is too full for checksums of blocks")

    def check(self, top, but=None):
        for name, data in self.content.items():
            if name == but:
                check_errno(errno.EIO, name, read, f"{top}/{name}")
            else:
                check(read(f"{top}/{name}") == data, f"{name} differs")


@pytest.mark.short
@pytest.mark.parametrize("source", ["bucket", "encoded bucket", "backup"])
def test_a_copy_restores_what_no_checksum_covers(source, tmp_path):
    write(tmp_path / "key", b"a passphrase", mode=0o600)
    encoding = ["--key-file", tmp_path / "key"] if source == "encoded bucket" else ["--compression=none"]
    with Store() if source == "backup" else clouded(*encoding) as store:
        files = Files(store)
        options = ["--from", f"{store.base}/backup"] if source == "backup" else []
        if options:
            protofs("backup", store, options[1])
        files.table.unlink()
        files.blocks.unlink(missing_ok=True)
        files.corrupt("file3")
        if not options:
            os.rename(store.cloud.dir, f"{store.base}/away")
            write(store.cloud.dir, b"no directory")
            check_in("unreachable", store.fsck("--repair", LOSSY, ok=1).err, "the repair without its bucket")
            os.unlink(store.cloud.dir)
            os.rename(f"{store.base}/away", store.cloud.dir)
        store.fsck("--repair", *options)
        store.fsck("--deep", *([] if options else ["--cloud"]))
        with store.mount() as mnt:
            files.check(mnt.path)


def test_checksums_of_blocks_find_the_corrupt_file():
    with Store() as store:
        files = Files(store)
        files.need_blocks()
        files.table.unlink()
        files.corrupt("file3")
        store.fsck("--repair", ok=1)
        check_in("data loss: 'file3'", store.fsck("--repair", LOSSY, ok=3).err, "the repair")
        with store.mount() as mnt:
            files.check(mnt.path, but="file3")


def test_unverified_bytes_are_reported_and_never_replace_an_object():
    with clouded() as store:
        files = Files(store)
        files.table.unlink()
        files.blocks.unlink(missing_ok=True)
        files.corrupt("file7")
        uploaded, settings = store.cloud.assemble(files.part.parent.name), read(store / "cloud.conf")
        write(store / "cloud.conf", b"# none\n")
        check_in("could not be verified", store.fsck("--repair", LOSSY, ok=3).err, "the repair without the bucket")
        write(store / "cloud.conf", settings)
        for options in [], ["--repair"]:
            check_in("it is kept", store.fsck("--deep", "--cloud", *options, ok=1).err, "the finding")
        check_eq(store.cloud.assemble(files.part.parent.name), uploaded, "the segment in the bucket")
        with store.mount() as mnt:
            refused("flush", mnt, says=["contradicts the manifest's checksum"])
            check_in("contradicts the manifest's checksum", protofs("status", "-v", mnt, ok=(0, 1)).out, "the status")
            mnt.kill9()
        check_eq(store.cloud.assemble(files.part.parent.name), uploaded, "the segment after a mount")
        files.table.unlink()
        files.blocks.unlink(missing_ok=True)
        store.fsck("--repair")
        with store.mount() as mnt:
            flush(mnt)
            files.check(mnt.path)


@pytest.mark.parametrize("fault", ["corrupt", "short", "gone"])
def test_a_repair_without_permission_leaves_the_part_to_a_backup(fault):
    with Store() as store:
        files = Files(store)
        protofs("backup", store, f"{store.base}/backup")
        files.table.unlink()
        if fault == "gone":
            files.part.unlink()
        elif fault == "short":
            os.truncate(files.part, 16 * CHUNK)
        else:
            files.blocks.unlink(missing_ok=True)
            files.corrupt("file3")
        before = [read(part) for part in files.part.parent.iterdir()]
        said = store.fsck("--repair", ok=1).err
        check("--from" in said and LOSSY in said and "data loss" not in said, said)
        check([read(part) for part in files.part.parent.iterdir()] == before and not files.table.exists(), "the part has changed")
        store.fsck("--repair", "--from", f"{store.base}/backup")
        with store.mount() as mnt:
            files.check(mnt.path)


def test_a_hole_in_the_copy_of_a_part_costs_only_its_own_bytes():
    with clouded() as store:
        files = Files(store)
        files.object_of(store, "file3").unlink()
        files.table.unlink()
        os.truncate(files.part, CHUNK)
        for _ in range(2):
            check_in("has given up nothing", store.fsck("--repair", ok=1).err, "the repair without permission")
        store.fsck("--cloud", "--repair", LOSSY, ok=3)
        with store.mount() as mnt:
            files.check(mnt.path, but="file3")
            check_eq(stats(mnt)["lost_bytes"], CHUNK, "what is lost")
            advice = protofs("status", "-v", mnt).out
            check("protofs export" in advice and "--from" not in advice, advice)


def test_a_small_delta_between_two_lost_ones_is_restored():
    with clouded(block="1M") as store:
        pieces = [random_bytes(size) for size in (300_000, 140_000, 100, 140_000, 100_000)]
        with store.mount() as mnt:
            segment = str(uuid.uuid4())
            for piece in pieces:
                write(mnt / f"space/{segment}", piece, flags=os.O_WRONLY | os.O_CREAT | os.O_APPEND, sync=True)
                flush(mnt)
        deltas = sorted(Path(store.cloud.dir, "wal", segment).iterdir())
        check_eq(len(deltas), len(pieces), "the deltas")
        for path in deltas[1], deltas[3], *Path(store.dir).glob(f"se*/{segment}/*"):
            path.unlink()
        check_in("bytes 440000 to 440100, which were missing here, were restored", store.fsck("--repair", LOSSY, ok=3).err, "the report")


def test_a_copy_of_the_corrupt_piece_restores_a_whole_commit():
    with clouded() as store:
        data, segment = random_bytes(3 * CHUNK), str(uuid.uuid4())
        with store.mount() as mnt:
            for _ in range(3):
                write(mnt / f"space/{segment}", data, flags=os.O_WRONLY | os.O_CREAT | os.O_APPEND, sync=True)
            flush(mnt)
            mnt.kill9()
        flip(min(Path(store.dir, "segments", segment).iterdir()), CHUNK + 100)
        min(Path(store.cloud.dir, "wal", segment).iterdir()).unlink()
        store.fsck("--cloud", "--repair")
        with store.mount() as mnt:
            check(read(mnt / f"space/{segment}") == 3 * data, "the segment differs")


@pytest.mark.parametrize("fault", ["header", "checksum", "all gone"])
def test_a_downloaded_part_without_its_table_replaces_a_lost_object(fault):
    with clouded() as first:
        files = Files(first)
        with cloned(first, "--take-over") as store:
            with store.mount() as mnt:
                wait_for(lambda: stats(mnt)["bytes_remote"] == 0, "the download")
                flush(mnt)
            shutil.rmtree(store / "cloud_page_cache")
            files.object_of(first, "file3").unlink()
            table = Path(store.dir, files.table.relative_to(first.dir))
            if fault == "all gone":
                shutil.rmtree(table.parent)
            else:
                flip(table, 0 if fault == "header" else 300)
            if fault != "checksum":
                with store.mount() as mnt:
                    wait_for(lambda: "download" in mnt.output(), "the failure of the download")
            if fault == "all gone":
                check_in(LOSSY, store.fsck("--cloud", "--repair", ok=1).err, "the advice")
                check_in("could not be verified", store.fsck("--cloud", "--repair", LOSSY, ok=3).err, "the report")
            else:
                store.fsck("--cloud", "--repair")
            with store.mount() as mnt:
                files.check(mnt.path)
                flush(mnt)
            store.fsck("--deep", "--cloud")


def test_a_clone_reads_the_intact_chunks_of_a_corrupt_delta():
    with clouded("--compression=none", block="5M") as first:
        files = Files(first)
        flip(files.object_of(first, "file0"), 1000)
        with cloned(first) as store, store.mount() as mnt:
            files.check(mnt.path, but="file0")


@pytest.mark.parametrize("encrypted", [False, True])
def test_a_corrupt_object_costs_one_chunk_without_local_checksums(encrypted, tmp_path):
    write(tmp_path / "key", b"a passphrase", mode=0o600)
    key = ["--key-file", tmp_path / "key"] if encrypted else []
    with clouded(*key, block="1M") as first:
        files = Files(first)
        path = min(Path(first.cloud.dir, "wal", files.part.parent.name).iterdir())
        flip(path, 1000)
        with cloned(first, "--take-over", "--download=no", *key) as store:
            with store.mount() as mnt:
                files.check(mnt.path, but="file0")
            shutil.rmtree(store / "cloud_page_cache")
            store.fsck("--deep", "--cloud", "--repair", LOSSY, ok=3)
            store.fsck("--deep", "--cloud")
            with store.mount() as mnt:
                files.check(mnt.path, but="file0")


def test_files_with_unverified_bytes_are_named():
    with Store() as store:
        files = Files(store)
        files.table.unlink()
        files.blocks.unlink(missing_ok=True)
        for said in store.fsck(LOSSY, ok=1).err, store.fsck("--repair", LOSSY, ok=3).err:
            check_in("unverified: 'file3'", said, "the files")
            check("may be corrupt" in said and "was lost" not in said and "be lost" not in said, said)


def test_unverified_bytes_do_not_replace_a_corrupt_object():
    with clouded() as store:
        files = Files(store)
        files.table.unlink()
        files.blocks.unlink(missing_ok=True)
        files.corrupt("file1")
        wanted = files.content["file1"][MIB // 8:][:32]
        path, = (path for path in Path(store.cloud.dir, "wal").glob("*/*") if wanted in read(path))
        flip(path, read(path).index(wanted) + BLOCK)
        for options in [], [LOSSY]:
            store.fsck("--deep", "--cloud", "--repair", *options, ok=1)
            check(wanted in read(path), "the only good copy was replaced")


def test_the_advice_fits_a_missing_cloud_conf():
    with clouded() as store:
        files = Files(store)
        files.table.unlink()
        files.blocks.unlink(missing_ok=True)
        for path in Path(store.dir).glob("cloud.conf*"):
            path.unlink()
        check_in("write `# none` into", store.fsck("--repair", ok=1).err, "the advice")


@pytest.mark.parametrize("fault", ["sector", "missing", "index"])
def test_a_mount_reads_around_a_bad_table_and_a_scrub_rebuilds_it(fault):
    with clouded() as store:
        files = Files(store)
        files.blocks.unlink(missing_ok=True)
        {"sector": files.spoil_table, "missing": files.table.unlink, "index": files.table.with_suffix(".index").unlink}[fault]()
        with store.mount() as mnt:
            files.check(mnt.path)
            protofs("scrub", mnt)
            check_eq(stats(mnt)["corrupt_bytes"], 0, "after the scrub")
        store.fsck("--deep", "--cloud")


def test_a_scrub_gives_corrupt_data_no_new_checksum():
    with clouded() as store:
        files = Files(store)
        files.blocks.unlink(missing_ok=True)
        files.spoil_table()
        files.corrupt("file3")
        with store.mount() as mnt:
            refused("scrub", mnt)
            files.check(mnt.path)
        store.fsck("--repair")
        store.fsck("--deep", "--cloud")


def test_an_object_without_a_checksum_is_no_substitute_for_a_table():
    with clouded("--compression=none") as store:
        files = Files(store)
        files.spoil_table()
        wanted = files.content["file3"][MIB // 8:][:32]
        path, = (path for path in Path(store.cloud.dir, "wal").glob("*/*") if wanted in read(path))
        data = read(path).replace(wanted, bytes(32))
        path.unlink()
        write(path, data)
        with store.mount() as mnt:
            check_errno(errno.EIO, "file3", read, mnt / "file3")


@pytest.mark.parametrize("mounted", [False, True])
def test_the_remains_of_a_table_need_no_copy(mounted):
    with Store() as store:
        files = Files(store)
        files.need_blocks()
        files.spoil_table()
        refused("scrub", store)  # records the whole part as corrupt
        if not mounted:
            store.fsck("--deep", "--repair", LOSSY)
        with store.mount() as mnt:
            if mounted:
                protofs("scrub", mnt)
            check_eq(stats(mnt)["corrupt_bytes"], 0, "after the repair")
            files.check(mnt.path)


@pytest.mark.parametrize("table", ["intact", "missing"])
def test_a_repair_gives_up_only_the_corrupt_blocks(table):
    with clouded() as store:
        files = Files(store)
        files.need_blocks()
        stream, content = read(files.part), files.content["file3"]
        chunk = (stream.index(content[:32]) // CHUNK + 1) * CHUNK
        for block in 2, 9:
            flip(files.part, chunk + block * BLOCK)
        for path in Path(store.cloud.dir, "wal", files.part.parent.name).iterdir():
            if int(path.name.split("+")[0]) == chunk:
                path.unlink()
        if table == "missing":
            files.table.unlink()
        store.fsck("--cloud", "--repair", LOSSY, ok=3)
        store.fsck("--deep", "--cloud")
        protofs("clone", store.cloud.url, f"{store.base}/clone", "--download=no")
        for where in store.dir, f"{store.base}/clone":
            with Store(init=False, at=where) as one, one.mount() as mnt:
                check_eq(stats(mnt)["lost_bytes"], 2 * BLOCK, "what is lost")
                files.check(mnt.path, but="file3")
                with open(mnt / "file3", "rb", buffering=0) as file:
                    at = chunk + 5 * BLOCK
                    check_eq(os.pread(file.fileno(), 100, at - stream.index(content[:32])), stream[at:at + 100], "a neighbour")
