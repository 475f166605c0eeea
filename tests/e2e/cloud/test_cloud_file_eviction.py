"""A store whose bucket is a directory: eviction and disk_max."""
import errno
import json
import os
import shutil

import pytest

from cloud_lib import BLOCK, QUICK, cloud_of, flush, set_root, settle
from file_bucket import Cloud, clouded, small_filesystem
from lib import (MIB, Failure, Store, check, check_eq, check_in, errors_text, fail, flip, protofs, put, random_bytes, read,
                 read_text, refused, run, stats, wait_for, write)


def need_shedding(bucket):
    try:
        os.setxattr(bucket, "user.probe", b"")
    except OSError:
        pytest.skip("nothing is shed if the bucket lacks extended attributes, as on tmpfs before Linux 6.6")


def test_disk_max_evicts_and_reads_come_back():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        contents = {}
        for _ in range(10):
            data = random_bytes(4 * MIB)
            contents[put(mnt, data)] = data
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
        check(stats(mnt)["bytes_remote"] > 0, "nothing is elsewhere")
        for pointer, data in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer} after eviction")
        check(cloud_of(mnt)["requests"]["get"] > 0, "nothing was fetched")
        for pointer, data in contents.items():
            check(data in run(["tar", "-C", mnt / "wal", "-Sc", pointer.segment], text=False).out, "an evicted segment is no hole")
        mnt.remount()
        for pointer, data in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer} after a new mount")
        mnt.umount()
        pointer, data = next(iter(contents.items()))
        check_eq(protofs("cat", store, str(pointer), text=False).out, data, "protofs cat of a store that is not mounted")
        check_in("not read: `protofs fsck --cloud --deep`", store.fsck("--deep").out, "what fsck says of evicted bytes")
        check(json.loads(store.fsck("--deep", "--json").out)["bytes_unverified"] > 0, "the JSON says nothing of them")
        store.fsck("--deep", "--cloud")
        # Without the cache, the bucket has the only copy of an evicted part, so even a corrupt object is not deleted.
        shutil.rmtree(store / "cloud_page_cache")
        evicted = next(p.segment for p in contents if not os.listdir(store / f"segments/{p.segment}"))
        path = f"{store.cloud.dir}/wal/{evicted}/{BLOCK:020}"
        flip(path, 77)
        check_in("only copy", store.fsck("--deep", "--cloud", "--repair", ok=1).err, "fsck --repair of an evicted block")
        check(os.path.exists(path), "an evicted block was deleted")


def test_the_tables_of_old_evicted_data_leave_the_disk():
    with clouded("--disk-max", "16M") as store, store.mount(QUICK) as mnt:
        need_shedding(store.base)
        piece, count = random_bytes(MIB // 8), 90
        data = piece * count
        with open(mnt / "old", "wb", buffering=0) as file:
            for _ in range(count):  # the files of so many parts exceed 1/16 of disk_max
                file.write(piece)
                os.fsync(file.fileno())
                write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        mnt.umount()  # ends the segment
        segment = max(os.listdir(f"{store.cloud.dir}/wal"), key=lambda name: len(store.cloud.assemble(name)))
        mnt.start()
        write(mnt / "new", data * 2)
        wait_for(lambda: not os.path.exists(store / f"segments/{segment}"), "the segment to be shed")
        wait_for(lambda: not os.path.exists(store / f"sealed/{segment}"), "the removal of its tables")
        flush(mnt)
        mnt.remount()
        check(read(mnt / "old") == data, "the file differs")
        mnt.umount()
        store.fsck("--cloud")
        flip(f"{store.cloud.dir}/wal/{segment}/{BLOCK:020}", 77)
        shutil.rmtree(store / "cloud_page_cache")
        mnt.start()
        with pytest.raises(OSError):
            read(mnt / "old")
        os.unlink(mnt / "old")
        protofs("gc", mnt)
        flush(mnt)


def test_a_segment_that_was_copied_without_metadata_keeps_its_tables():
    with clouded("--compression=none") as store:
        need_shedding(store.base)
        for name, parts in ("copied", 1), ("uploaded", 90):
            with store.mount() as mnt, open(mnt / name, "wb", buffering=0) as file:
                for _ in range(parts):
                    file.write(random_bytes(MIB if parts == 1 else MIB // 8))
                    os.fsync(file.fileno())
                    write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
                flush(mnt)
        copied, uploaded = sorted(s for s in store.cloud.segments() if len(store.cloud.assemble(s)) >= MIB)
        for block in list(os.scandir(f"{store.cloud.dir}/wal/{copied}")):
            os.replace(shutil.copyfile(block, f"{store.cloud.dir}/.copy"), block)
        with store.mount("disk_max=16M", QUICK) as mnt:
            write(mnt / "new", random_bytes(MIB) * 23)
            wait_for(lambda: not os.path.exists(store / f"segments/{uploaded}"), "the later segment to be shed")
            check(os.path.exists(store / f"sealed/{copied}"), "the only fine checksums are gone")


def test_the_manifests_verify_what_is_shed_after_they_were_read():
    def shed_one(name):
        """Returns a new segment that is shed, and whose first block has no checksum."""
        before, piece = set(cloud.segments()), random_bytes(MIB // 8)
        with open(mnt / name, "wb", buffering=0) as file:
            for _ in range(120):
                file.write(piece)
                os.fsync(file.fileno())
                write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
            file.write(piece * 120)
            os.fsync(file.fileno())
        flush(mnt)
        segment = min(s for s in set(cloud.segments()) - before if len(cloud.assemble(s)) > MIB)
        wait_for(lambda: not os.path.exists(store / f"segments/{segment}"), "the segment to be shed")
        block = f"{cloud.dir}/wal/{segment}/{0:020}"
        os.replace(shutil.copyfile(block, f"{cloud.dir}/.copy"), block)
        return segment

    with Store(init=False) as store, small_filesystem(store.dir, 64 * MIB):  # for small segments
        cloud = Cloud(store.base)
        protofs("init", store.dir, "--block-size", "64K", "--cloud", cloud.url, "--disk-max", "16M")
        with small_filesystem(cloud.dir, 128 * MIB), store.mount(QUICK) as mnt:
            need_shedding(cloud.dir)
            first = shed_one("first")
            os.getxattr(mnt / f"wal/{first}", "user.protofs.xxh3")
            check(read(mnt / f"wal/{first}") == cloud.assemble(first), "the segment differs")
            second = shed_one("second")
            flip(f"{cloud.dir}/wal/{second}/{0:020}", 7777)
            with pytest.raises(OSError):
                read(mnt / f"wal/{second}")
            os.getxattr(mnt / f"wal/{second}", "user.protofs.xxh3")  # needs no object


@pytest.mark.short
def test_what_the_remote_has_lost_is_not_evicted():
    with clouded() as store, store.mount() as mnt:
        data = random_bytes(4_000_000)
        pointer = put(mnt, data)
        flush(mnt)
        mnt.umount()
        with store.mount("disk_max=16M", "segment_size=2M", QUICK) as mnt:
            settle(mnt)  # so that the audit does not find it first
            shutil.rmtree(f"{store.cloud.dir}/wal/{pointer.segment}")
            for _ in range(6):
                put(mnt, random_bytes(4_000_000))
            wait_for(lambda: not os.listdir(store / f"segments/{pointer.segment}"), "the part to leave")
            check_eq(store.cloud.assemble(pointer.segment)[pointer.offset + 9:][:len(data)], data, "what was put again")
            check_eq(read(mnt / f"atoms/{pointer}"), data, "the atom")
            check_in("the bucket had lost", errors_text(mnt), ".ctl/errors")


def test_what_lies_in_a_forgotten_cloud_is_an_error_that_says_so():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        contents = {}
        for _ in range(8):
            data = random_bytes(4 * MIB)
            contents[put(mnt, data)] = data
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
        mnt.umount()
        os.unlink(store / "cloud.conf.copy")
        os.rename(store / "cloud.conf", f"{store.base}/conf")
        advice = ["cloud.conf", "--cloud URL"]

        refused("fsck", store.dir, says=advice)
        check_in("cloud.conf", refused("fsck", store.dir, "--repair").err, "what fsck --repair says")
        check_in("cloud.conf", protofs("ls", store.dir).err, "what another subcommand says")
        mnt.start()
        for word in advice:
            check_in(word, read_text(mnt.logs[-1]), "what the mount says")
        away = []
        for pointer, data in contents.items():
            try:
                check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer}")
            except OSError as error:
                check_eq(error.errno, errno.EIO, f"reading atom {pointer}")
                away.append(pointer)
        check(away, "every atom is here")
        for word in [str(away[-1]).split("/")[0], *advice]:
            check_in(word, errors_text(mnt), ".ctl/errors")
        mnt.umount()

        os.rename(f"{store.base}/conf", store / "cloud.conf")
        mnt.start()
        check("cloud.conf" not in read_text(mnt.logs[-1]), "the mount still misses its cloud")
        for pointer, data in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), data, f"atom {pointer} with its cloud")


def test_at_disk_max_writes_end_with_enospc_and_recover_by_themselves():
    with clouded("--disk-max", "16M") as store, small_filesystem(store.cloud.dir, MIB), store.mount() as mnt:
        write(f"{store.cloud.dir}/.filler", b"x" * (MIB - 128 * 1024))
        contents, data = {}, b""

        def fill_up():
            nonlocal data
            for _ in range(60):
                data = random_bytes(MIB)
                contents[put(mnt, data)] = data

        try:
            fill_up()
        except Failure as error:
            check_in("No space left", str(error), "the message of put at disk_max")
        else:
            fail("60 MiB went into a store whose disk_max is 16 MiB while its cloud is full")
        used = int(run(["du", "-sB1", "--exclude=reserve", store], ok=(0, 1)).out.split()[0])  # files come and go
        check(used < 24 * MIB, f"the store takes {used} bytes")
        check_in("disk_max is reached", errors_text(mnt), ".ctl/errors")
        check_in("disk_max   REACHED", read_text(mnt / ".ctl/status"), ".ctl/status")
        check_in("\nprotofs_disk_max_stops 1\n", read_text(mnt / ".ctl/metrics"), ".ctl/metrics")
        for pointer, want in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), want, "an atom of the full store")
        run(["mount", "-o", "remount,size=256m", store.cloud.dir])

        def accepted():
            return protofs("put", mnt, "-", input="again", ok=None).code == 0

        wait_for(accepted, "a write after the cloud is back", interval=0.5)
        check(not stats(mnt)["disk_max_stops"], "disk_max still stops writers")
        for pointer, want in contents.items():
            check_eq(read(mnt / f"atoms/{pointer}"), want, "an atom after eviction")


def test_a_cache_that_leaves_no_room_is_refused():
    """Otherwise every write would wait for free space and then fail with ENOSPC."""
    names = ["disk_max", "cache_max"]
    with clouded("--disk-max", "20M") as store, store.mount() as mnt:
        for _ in range(21):
            set_root(mnt, put(mnt, bytes(MIB)))
        flush(mnt)
        mnt.umount()
        refused("mount", store.dir, mnt.path, "-o", "cache_max=20M", code=2, says=names)
        with Store(base=store.base, init=False) as other:
            refused("clone", store.cloud.url, other.dir, "--full", "--disk-max", "20M", code=2, says=["raise disk_max"])
            with other.mount("take_over") as there:
                put(there, b"the clone can be written to")
            protofs("clone", store.cloud.url, other.dir, "--full", "--disk-max", "1G")
            check_in("1G", protofs("config", "get", other, "disk_max").out, "the limit after a repeated clone")
