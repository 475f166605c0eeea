"""Plain copies and backups hold a whole recovery point, whatever garbage collection does meanwhile."""
import contextlib
import glob
import json
import os
import re
import shutil
import subprocess
import sys
import threading

import pytest

from backup_lib import segments_in
from lib import (MIB, PATIENCE, PROTOFS, Pointer, Store, append, check, check_eq, check_in, flip, frame, need, need_root,
                 new_uuid, protofs, publish, put, random_bytes, read, refused, run, shell, stats, temporary_dir, wait_for, write)

COPIES = int(os.environ.get("PROTOFS_TEST_COPIES", "4"))


def collect(mnt):
    write(mnt / ".ctl/sweep", b"1", os.O_WRONLY)


@contextlib.contextmanager
def restored(source, *options, of_mount=False):
    """The ordinary files in a copy OF_MOUNT have no checksums."""
    with Store(init=False) as store:
        summary = json.loads(protofs("restore", source, store.dir, "--json", *options).out)
        check(of_mount or summary["unverified"] == 0, f"{summary['unverified']} bytes have no checksum")
        with store.mount() as mnt:
            yield mnt


def version(n):
    return b"%08d" % n * 20_000


@contextlib.contextmanager
def churn(mnt):
    """Replaces MNT/file, publishes roots and collects garbage. Yields the list of acknowledged versions."""
    done, stop = [], threading.Event()

    def work():
        while not stop.wait(0.01):
            write(mnt / "next", version(len(done)))
            os.rename(mnt / "next", mnt / "file")
            publish(mnt, put(mnt, b"%d" % len(done)))
            done.append(len(done))
            collect(mnt)
    thread = threading.Thread(target=work)
    thread.start()
    try:
        wait_for(lambda: done, "the first version")
        yield done
        check(thread.is_alive(), "the writer has failed")
    finally:
        stop.set()
        thread.join()


def copies_restore(command, ok=0, of_mount=False):
    with Store("--undo=no") as store, store.mount() as mnt, churn(mnt) as done:
        write(mnt / "precious", b"written once")
        for _ in range(COPIES):
            least = done[-1]
            said = shell(command.format(mnt=mnt, copy=f"{store.base}/copy"), ok=ok).err
            check("wal/" not in said, f"the copy of wal/ has failed: {said}")
            with restored(f"{store.base}/copy", of_mount=of_mount) as new:
                got = read(new / "file")
                check_eq((got, read(new / "precious")), (version(int(got[:8])), b"written once"), "the files")
                root = int(read(new / f"atoms/{Pointer.of_json(read(new / 'roots/current'))}"))
                check(min(int(got[:8]), root) >= least, f"file {got[:8]} or root {root} is older than {least}")


def test_rsync_of_a_mount_during_collections():
    """As on any filesystem, ordinary files may vanish under rsync, and it compares whole seconds unless it is told."""
    need("rsync")
    copies_restore("rsync -a --delete --modify-window=-1 {mnt}/ {copy}/", ok=(0, 23, 24), of_mount=True)


def test_cp_of_the_view_during_collections():
    copies_restore("cp -af {mnt}/.protofs/wal/. {copy}/")


def test_backup_during_collections():
    copies_restore(PROTOFS + " backup {mnt} {copy}")


@pytest.mark.short
def test_a_listing_pins_its_point_until_its_process_exits():
    script = """if True:
        import os, shutil, sys
        names = [entry.name for entry in os.scandir(sys.argv[1]) if entry.stat() and entry.is_file()]
        input("listed\\n")
        for name in names:
            shutil.copyfile(f"{sys.argv[1]}/{name}", f"{sys.argv[2]}/{name}")"""
    with Store("--undo=no") as store, store.mount() as mnt, temporary_dir() as copy:
        write(mnt / "file", version(1))
        with subprocess.Popen([sys.executable, "-uc", script, mnt / "wal", copy], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as copier:
            copier.stdout.readline()
            write(mnt / "file", version(2), sync=True)
            collect(mnt)
            copier.communicate(b"\n", timeout=PATIENCE)
        check_eq(copier.returncode, 0, "the exit code of the copy")
        with restored(copy) as new:
            check_eq(read(new / "file"), version(1), "the file as of the listing")
        retired = set(segments_in(copy)) - set(segments_in(mnt / "wal"))
        check(retired, "the collection has removed no segment")
        wait_for(lambda: not retired & set(store.segments()), "the retired segments to be deleted")


def test_a_listing_of_several_replies_has_each_name_once():
    with Store() as store, store.mount() as mnt:
        log, names = segments_in(mnt / "wal"), [new_uuid() for _ in range(60)]
        for name in names:
            append(mnt / f"space/{name}", frame(b"x"), sync=False)
        point, *rest = sorted(os.listdir(mnt / "wal"))
        check_eq(rest, sorted(name + suffix for name in log + names for suffix in ("", ".sum")), "the listing")
        listed = json.loads(read(mnt / f"wal/{point}"))["segments"]
        check_eq([name for name in listed if name != "format 9"], log + names, "the point")


def test_a_backup_drops_what_its_point_does_not_name():
    with Store("--undo=no") as store, store.mount() as mnt:
        backup = f"{store.base}/backup"
        for _ in range(4):
            data = random_bytes(MIB)
            write(mnt / "file", data, sync=True)
            collect(mnt)
            summary = json.loads(protofs("backup", mnt, backup, "--json").out)
        current = json.loads(read(f"{backup}/roots/current"))
        check_eq(current["point_time"], summary["time"], "the recorded time")
        check_eq({name[:36] for name in os.listdir(f"{backup}/wal")}, set(current["segments"]) - {"format 9"}, "the files")
        check(summary["bytes"] < 1.3 * MIB, f"the backup has {summary['bytes']} bytes")
        with restored(backup) as new:
            check_eq(read(new / "file"), data, "the file")


def test_a_restore_names_the_file_that_it_cannot_bring_back():
    def forget(path):
        """Only the checkpoint still refers to the segment."""
        shell(f"rm -f {path} {path}.sum {os.path.dirname(path)}/.point-*")
    harms = [os.unlink, lambda path: os.truncate(path, 1000), lambda path: flip(path, 1000)]
    with Store() as store, store.mount() as mnt:
        os.mkdir(mnt / "docs")
        write(mnt / "docs/thesis", random_bytes(MIB))
        for number, harm in enumerate([*harms, *harms, forget]):
            if number == len(harms):
                collect(mnt)
            copy, new = f"{store.base}/copy{number}", f"{store.base}/new"
            run(["cp", "-r", "--no-preserve=mode", mnt / "wal", copy])
            harm(max((f"{copy}/{name}" for name in segments_in(copy)), key=os.path.getsize))
            refused("restore", copy, new, says=["'docs/thesis'"])
            check(not os.path.exists(new), "a failed restore has left a store")
        check_in("'docs/thesis'", protofs("restore", f"{store.base}/copy0", new, "--allow-data-loss").err, "the warning")


def test_an_interrupted_copy_names_the_point_before():
    with Store() as store, store.mount() as mnt, temporary_dir() as copy:
        write(mnt / "file", version(1))
        shell(f"cp -a {mnt}/.protofs/wal/. {copy}")
        write(mnt / "file", version(2))
        shell(f"cp -a {mnt}/.protofs/wal/.point-* {copy}")
        at = re.search(r"--at (\S+) restores", protofs("restore", copy, f"{store.base}/new", ok=1).err)
        check(at, "no earlier point is suggested")
        with restored(copy, "--at", at[1]) as new:
            check_eq(read(new / "file"), version(1), "the file")


def lose_runs(store):
    """The catalogue no longer lists these sorted runs, so all segments can be copied."""
    for name in store.segments():
        if read(store.parts(name)[0])[8] == 0x83:  # the first frame of a run
            for where in "segments", "sealed":
                shutil.rmtree(store / f"{where}/{name}")
    for path in glob.glob(store / "catalogue*"):
        os.unlink(path)
    store.fsck("--repair", ok=1)


def test_a_store_that_has_lost_data_does_not_replace_its_backup():
    """It lacks the segments of its checkpoint, and no repair has accepted that."""
    with Store("--undo=no") as store:
        backup, data = f"{store.base}/backup", random_bytes(MIB)
        with store.mount() as mnt:
            write(mnt / "thesis", data)
            collect(mnt)
        protofs("backup", store, backup)
        protofs("gc", store, "--all")  # so the next backup would drop segments
        lose_runs(store)
        refused("backup", store, backup, says=["keeps its previous state"])
        with restored(backup) as new:
            check_eq(read(new / "thesis"), data, "the file")


def test_a_backup_that_is_incomplete_fails():
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "thesis", random_bytes(MIB))
            collect(mnt)
        lose_runs(store)
        refused("backup", store, f"{store.base}/backup", says=["this backup is incomplete"])


def test_a_backup_preserves_its_state_before_a_loss():
    """Garbage collection has moved the file, so its only good copy is in a segment that the backup drops."""
    data = random_bytes(MIB)
    with Store("--undo=no") as store:
        backup = f"{store.base}/backup"
        with store.mount() as mnt:
            write(mnt / "thesis", data, sync=True)
            write(mnt / "junk", bytes(2 * MIB), sync=True)
            protofs("backup", mnt, backup)
            os.unlink(mnt / "junk")
            collect(mnt)
            mnt.kill9()
        for name in set(store.segments()) - set(segments_in(f"{backup}/wal")):
            with open(part := store.parts(name)[0], "rb") as file:
                if (at := file.read(MIB).find(data[:64])) >= 0:
                    flip(part, at)
        refused("backup", store, backup, says=["keeps its previous"])
        store.fsck("--repair", "--allow-data-loss", ok=3)
        check_in("before-loss-", protofs("backup", store, backup).err, "the warning")
        check_eq(protofs("backup", store, backup).err, "", "the diagnostics of the next backup")
        (preserved,) = glob.glob(f"{backup}/before-loss-*")
        with restored(preserved) as new:
            check_eq(read(new / "thesis"), data, "the file")


@contextlib.contextmanager
def waiting_for_the_uploader(target):
    """A writer of TARGET needs the space that a round pins, which would take hours. Yields the mount, the disk and the writer."""
    need_root("for a small tmpfs")
    with temporary_dir() as disk, temporary_dir() as bucket, contextlib.ExitStack() as stack:
        run(["mount", "-t", "tmpfs", "-o", "size=72m", "tmpfs", disk])
        stack.callback(run, ["umount", "--lazy", disk])
        store = stack.enter_context(Store("--cloud", f"file://{bucket}", "--bandwidth", "1K", at=f"{disk}/store"))
        mnt = stack.enter_context(store.mount())
        write(mnt / "junk", bytes(24 * MIB), sync=True)
        mnt.remount()
        wait_for(lambda: stats(mnt)["cloud"]["blocks_uploaded"] > 0, "a round")
        write(mnt / "newer", b"x" * (18 * MIB), sync=True)  # so that a new round would be no cheaper
        os.unlink(mnt / "junk")
        collect(mnt)
        writer = subprocess.Popen(["dd", "if=/dev/zero", f"of={mnt / target}", "bs=1M", "count=36", "conv=fsync"],
                                  stderr=subprocess.DEVNULL)
        sizes = []

        def stalled():
            sizes.append(shutil.disk_usage(disk).free)
            return sizes[-1] < 12 * MIB and sizes[-10:] == sizes[-1:] * 10
        wait_for(stalled, "a full disk")
        check_eq(writer.poll(), None, "the writer's exit code")
        yield mnt, disk, writer
        writer.wait(PATIENCE)


def test_a_writer_that_waits_for_the_uploader_notices_new_space():
    for target in "file", f"space/{new_uuid()}":
        with waiting_for_the_uploader(target) as (_, disk, writer):
            run(["mount", "-o", "remount,size=128m", disk])
            check_eq(writer.wait(PATIENCE), 0, "the writer's exit code")


def test_a_writer_that_waits_for_the_uploader_does_not_delay_a_stop():
    with waiting_for_the_uploader("file") as (mnt, _, _):
        mnt.terminate()


@pytest.mark.short
def test_a_stale_point_file_is_reported():
    """The shell's * does not match the point file."""
    with Store() as store, store.mount() as mnt, temporary_dir() as copy:
        write(mnt / "file", b"old")
        shell(f"cp -a {mnt}/.protofs/wal/. {copy} && touch -d yesterday {copy}/.point-*")
        write(mnt / "file", b"new")
        shell(f"cp -af {mnt}/.protofs/wal/* {copy}")
        check_in("much newer", protofs("restore", copy, f"{store.base}/new").err, "the warning")
