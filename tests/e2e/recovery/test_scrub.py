"""Known damage in health and in .ctl/lost; the background scrub; `protofs scrub` as a repair."""
import errno
import glob
import json
import os
import re
import shutil
import time

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from file_bucket import clouded
from lib import (MIB, Store, check, check_eq, check_errno, check_in, flip, new_uuid, protofs, put, random_bytes, read, read_text,
                 refused, stats, wait_for, write)

CHUNK = 64 << 10
DAY = 86400


def corrupt(directory, content):
    """Flips a bit in the middle of CONTENT, in the one file below DIRECTORY that has it. Returns that path and offset."""
    wanted = content[len(content) // 2:][:32]
    path, = (path for path in glob.glob(f"{directory}/**", recursive=True) if os.path.isfile(path) and wanted in read(path))
    offset = read(path).index(wanted)
    flip(path, offset)
    return path, offset


def status(where, *options):
    return json.loads(protofs("status", where, "--json", *options).out)


def reasons(where):
    return [reason["reason"] for reason in status(where)["health"]["reasons"]]


def damaged(where):
    """Without the snapshots for undo, which depend on timing."""
    return sorted(line.split(", from byte")[0] for line in status(where, "-v")["damage"] if "snap/undo-" not in line)


def await_status(mnt, what, condition):
    return wait_for(lambda: condition(now := stats(mnt)) and now, what, interval=0.01)


@pytest.mark.parametrize("layout, views", [("standard", ""), ("files", ".protofs/")])
def test_damage_degrades_health_until_its_files_are_gone(layout, views):
    with Store("--undo=no", "--layout", layout) as store, store.mount() as mnt:
        content = random_bytes(MIB)
        write(mnt / "odd\nname", content, sync=True)
        write(mnt / "intact", random_bytes(MIB))
        os.mkdir(mnt / f"{views}snap/monday")
        os.rename(mnt / "odd\nname", mnt / "renamed")
        check_in("No file is known to be damaged", protofs("status", "-v", mnt).out, "an intact store")
        mnt.umount()
        corrupt(store / "segments", content)
        mnt.start()
        check_errno(errno.EIO, "the read", read, mnt / "renamed")
        mnt.umount()
        for where in store, mnt:
            if where is mnt:
                mnt.start()
            check_eq((reasons(where), status(where)["corrupt_bytes"]), (["corrupt"], CHUNK), "health")
            check_eq(damaged(where), sorted(["corrupt: 'renamed'", f"corrupt: '{views}snap/monday/odd\\x0aname'"]), "the list")
        check_in(read_text(mnt / f"{views}.ctl/lost"), protofs("status", "-v", mnt).out, "status -v")
        os.unlink(mnt / "renamed")
        os.rmdir(mnt / f"{views}snap/monday")
        protofs("gc", mnt)
        check_eq((reasons(mnt), damaged(mnt)), ([], []), "after garbage collection")


@pytest.mark.short
def test_a_scrub_of_an_unmounted_store_is_remembered():
    with Store() as store:
        atom, auxiliary = random_bytes(MIB), random_bytes(MIB)
        links = [f"{n:0250}" for n in range(300)]  # more text than any other file of .ctl/ may have
        with store.mount() as mnt:
            pointer = put(mnt, atom)
            write(mnt / "space/auxiliary", auxiliary, sync=True)
            write(mnt / links[0], linked := random_bytes(MIB))
            for name in links[1:]:
                os.link(mnt / links[0], mnt / name)
        flipped = [corrupt(store / "segments", content) for content in (atom, auxiliary, linked)]
        paths = sorted([*links, ".protofs/space/auxiliary", f".protofs/wal/{pointer.segment}"])
        refused("scrub", store, says=paths)
        with store.mount("ro") as mnt:
            check_eq((reasons(mnt), stats(mnt)["scrub_corrupt_bytes"]), (["corrupt"], 3 * CHUNK), "what a mount knows")
            check_eq(damaged(mnt), [f"corrupt: '{path}'" for path in paths], "the list")
        for path, offset in flipped:
            flip(path, offset)
        protofs("scrub", store)
        check_eq(reasons(store), [], "health once the bytes are back")
        flip(store / "scrub", 3)
        check_eq(status(store)["scrub_timestamp_seconds"], 0, "a corrupt record")


def test_an_accepted_loss_is_listed_but_is_no_problem():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            write(mnt / "file", content := random_bytes(MIB))
        corrupt(store / "segments", content)
        store.fsck("--deep", "--repair", "--allow-data-loss", ok=3)
        check_in("lost earlier: 'file'", protofs("scrub", store).err, "scrub of the store")
        with store.mount() as mnt:
            check_in("lost earlier: 'file'", protofs("scrub", mnt).err, "scrub of the mount")
            lost = 4096 if glob.glob(store / "sealed/*/*.blocks") else CHUNK
            check_eq((reasons(mnt), damaged(mnt), stats(mnt)["lost_bytes"]), ([], ["lost: 'file'"], lost), "the status")
            os.unlink(mnt / "file")
            check_eq(damaged(mnt), [], "the list without the file")


def test_the_schedule_is_a_property():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", content := random_bytes(MIB))
        mnt.umount()
        corrupt(store / "segments", content)
        mnt.start()
        check_eq(round((stats(mnt)["scrub_due_timestamp_seconds"] - time.time()) / DAY), 30, "days until the first scrub")
        for value in "0s", "1m", "monthly":
            refused("config", "set", mnt, f"scrub_interval={value}", code=2)
        for command in b"done", b"done 1", b"repair x", f"repair {new_uuid()} 0 {2 * MIB}".encode():
            check_errno(errno.EINVAL, command, write, mnt / ".ctl/scrub", command)
        protofs("config", "set", mnt, "scrub_interval=1s")
        await_status(mnt, "a scrub", lambda now: now["scrub_corrupt_bytes"] == CHUNK)
        protofs("config", "set", mnt, "scrub_interval=OFF")
        mnt.umount()
        mnt.start()
        check_eq((stats(mnt)["scrub_due_timestamp_seconds"], damaged(mnt)), (0, ["corrupt: 'file'"]), "the next mount")
        check(re.search(r"\nscrub +20\S+: .* 64.* KiB corrupt", protofs("status", mnt).out), "the stored result")


def test_a_scrub_continues_after_an_unmount():
    with Store() as store, store.mount("scrub_interval=1s") as mnt:
        mnt.umount()
        pointer = put(store, random_bytes(MIB) * 24)
        mnt.start()

        def interrupt():
            await_status(mnt, "a scrub under way", lambda now: now["scrub_progress_bytes"] > 2 * MIB)
            mnt.umount()
            if 2 * MIB < status(store)["scrub_progress_bytes"] < 24 * MIB:
                return True
            mnt.start()  # on a busy machine, the scrub was faster
            return False

        wait_for(interrupt, "an unmount during a scrub")
        flip(store.parts(pointer.segment)[0], MIB)  # behind the position
        with store.mount("scrub_interval=30d") as again:  # a second pass would find the flip
            done = await_status(again, "the end", lambda now: not now["scrub_in_progress"])
            check_eq((done["scrub_verified_bytes"] // MIB, done["scrub_corrupt_bytes"]), (24, 0), "each byte was read once")


@pytest.mark.parametrize("options", [[], ["--cloud"]])
def test_the_command_repairs_the_disk_from_the_bucket(options):
    with clouded() as store, store.mount() as mnt:
        put(mnt, content := random_bytes(MIB))
        flush(mnt)
        mnt.umount()
        corrupt(store / "segments", content)
        mnt.start()
        summary = protofs("scrub", mnt, "--json", *options).out.splitlines()[0]
        check_eq(json.loads(summary)["repaired_bytes"], CHUNK, "what the command repairs")
        check_eq((stats(mnt)["scrub_repaired_bytes"], reasons(mnt)), (CHUNK, []), "the status")
        mnt.umount()
        store.fsck("--deep", "--cloud")


def test_a_mount_repairs_known_damage_without_a_read_or_a_scrub():
    with clouded() as store, store.mount() as mnt:
        put(mnt, content := random_bytes(MIB))
        flush(mnt)
        mnt.umount()
        corrupt(store / "segments", content)
        refused("scrub", store)
        check_eq(reasons(store), ["corrupt"], "the unmounted store")
        mnt.start()
        protofs("config", "set", mnt, "scrub_interval=off")  # a change of settings saves the wait of a minute
        wait_for(lambda: reasons(mnt) == [], "the repair")
        mnt.umount()
        store.fsck("--deep")


def test_the_scrub_of_the_bucket_names_data_that_is_only_there():
    with clouded() as store, Store(init=False) as owner:
        with store.mount() as mnt:
            write(mnt / "file", content := random_bytes(MIB))
            flush(mnt)
        protofs("clone", f"file://{store.cloud.dir}", owner, "--take-over", "--download=no")
        shutil.rmtree(owner / "cloud_page_cache", ignore_errors=True)  # a cached block would repair the object
        corrupt(store.cloud.dir, content)
        with owner.mount("scrub_interval=1s", "scrub_bucket=yes") as mnt:
            wait_for(lambda: damaged(mnt) == ["corrupt: 'file'"], "the file's name", interval=0.1)


def test_a_follower_repairs_itself_from_its_peers():
    with Cluster(3, "scrub_interval=1s") as cluster:
        put(cluster.leader(), content := random_bytes(MIB))
        cluster.wait_in_sync()
        member = cluster.followers()[0]
        member.mount.umount()
        path, offset = corrupt(member.store / "segments", content)
        member.start()
        wait_for(lambda: read(path)[offset] == content[MIB // 2], "the repair")
        for each in cluster.members:
            await_status(each, "a clean scrub", lambda now: now["scrub_verified_bytes"] >= MIB and not now["corrupt_bytes"])
        cluster.wait_in_sync()
        check_eq(protofs("scrub", member).err, "", "the command on a follower")
