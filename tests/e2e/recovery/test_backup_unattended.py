"""Backups that nobody watches: full disks, stray files, sudo, overlapping commands, exFAT, and buckets that lag or are public."""
import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from backup_lib import exported
from lib import (MIB, PATIENCE, PROTOFS, Store, append, detach, die_with_parent, frame, need, new_uuid, pause, protofs, random_bytes,
                 read, refused, run, temporary_dir, write)

USER = 65534


@pytest.fixture
def base():
    with temporary_dir() as path:
        yield Path(path)


@contextlib.contextmanager
def started(*args):
    with subprocess.Popen([PROTOFS, *args], stdout=subprocess.PIPE, stderr=subprocess.PIPE, preexec_fn=die_with_parent) as process:
        try:
            yield process
        finally:
            process.kill()


def save(store, name, data=b"data"):
    with store.mount() as mnt:
        write(mnt / name, data)


@pytest.mark.root("to mount a small disk")
@pytest.mark.parametrize("first, growth", [(True, 2), (False, 2), (False, 5)], ids=["first run", "copied end", "torn end"])
def test_a_full_disk_does_not_stop_the_next_run(base, first, growth):
    run(["mount", "-t", "tmpfs", "-o", "size=4M", "none", base])
    with Store() as store, store.mount("noprotect") as mnt:
        grown, large, later = (mnt / f"space/{name}" for name in sorted(new_uuid() for _ in range(3)))
        append(grown, frame(b"old"))
        if not first:
            protofs("backup", mnt, base)
        append(grown, frame(random_bytes(growth * MIB)))
        append(large, frame(random_bytes(5 * MIB)))
        refused("backup", mnt, base, says=["No space"])
        os.unlink(grown)
        refused("backup", mnt, base, says=["No space"])
        protofs("fsck", base, ok=int(first))
        os.unlink(large)
        append(later, frame(random_bytes(3 * MIB)))
        protofs("backup", mnt, base)
        protofs("fsck", base)


@pytest.mark.short
def test_stray_files(base):
    def litter():
        for directory, _, _ in list(os.walk(base)):
            write(f"{directory}/.DS_Store", b"x")
            os.makedirs(f"{directory}/@eaDir", exist_ok=True)
    backup = base / "backup"
    backup.mkdir()
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/record", b"{}")
        run(["cp", "-a", mnt, base / "copy"])
        litter()
        protofs("backup", mnt, backup)
        litter()
        write(backup / "notes.txt", b"mine")
        write(mnt / "file", b"new")
        protofs("backup", mnt, backup)
        refused("backup", mnt, base, says=["other files"])
    protofs("fsck", backup)
    protofs("fsck", base / "copy")
    assert exported(backup) == {"file": b"new"} and read(backup / "notes.txt") == b"mine"


@pytest.mark.parametrize("part", ["", "wal"])
def test_a_backup_waits_for_a_reader(base, part):
    data = random_bytes(4 * MIB)
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", data)
        protofs("backup", mnt, base)
        os.unlink(mnt / "file")
        with started("export", base / part, "--tar", "-") as reader:
            assert os.read(reader.stdout.fileno(), 1)  # the full pipe now holds it
            assert protofs("fsck", base).err == ""
            with started("backup", mnt, base) as backup:
                assert b"waiting for another command" in backup.stderr.readline()
                assert data in reader.communicate(timeout=PATIENCE)[0]
                assert (reader.returncode, backup.wait(PATIENCE)) == (0, 0)
    assert exported(base) == {}


@pytest.mark.short
def test_a_target_that_looks_remote(base):
    with Store() as store:
        for name in "ada@localhost:b", "localhost:/srv/b":
            refused("backup", store, name, cwd=base, code=2, says=["does not use ssh"])
        for name in "./ada@localhost:b", "ada@localhost:b", "at-02:00":
            assert protofs("backup", store, name, cwd=base).err == "", name


@pytest.mark.root("to act for another user")
def test_sudo_leaves_everything_to_the_user(base):
    os.chown(base, USER, USER)
    program, url = shutil.copy(PROTOFS, base), f"file://{base}/nas/bucket"

    def as_user(*args):
        run([program, *args], user=USER, group=USER, extra_groups=[], cwd=base)

    def sudo(*args):
        protofs(*args, cwd=base, input="atom")
        assert run(["find", base, "!", "-uid", USER, "!", "-path", program]).out == "", args
    as_user("init", "store", "--cloud", url)
    with Store(init=False, at=f"{base}/store") as store, store.mount() as mnt:
        segment = new_uuid()
        append(mnt / f"space/{segment}", frame(b"one"))
        protofs("flush", mnt)
        protofs("backup", mnt, base / "backup")
        append(mnt / f"space/{segment}", frame(b"two"))
    sudo("restore", "backup", "fork")
    os.chown(base / "backup/wal" / segment, 0, 0)  # as earlier versions left it
    os.chmod(base / "backup/wal" / segment, 0o644)
    as_user("backup", "store", "backup")
    for command in ("backup store backup", "backup fork backup", "snapshot create store s", "config set store quota=5G", "gc store",
                    "fsck store --repair --cloud", "scrub store --cloud", "release store"):
        sudo(*command.split())
    assert list(base.glob("backup/before-loss-*"))
    sudo("restore", "backup", "uploaded", "--cloud", f"file://{base}/second")
    sudo("clone", url, "clone", "--take-over")
    as_user("release", "clone")
    as_user("backup", "fork", "backup")
    with Store() as of_root:
        protofs("backup", of_root, base / "secret")
        protofs("restore", base / "secret", base / "also secret")
        assert {path.stat().st_uid for path in base.glob("*secret")} == {0}
        (base / "given").mkdir()
        os.chown(base / "given", USER, USER)
        protofs("restore", base / "secret", base / "given")
        as_user("fsck", "given")


@pytest.fixture
def exfat(base):
    need("losetup", "mkfs.exfat", "mount.exfat-fuse")
    run(["truncate", "-s", "400M", base / "image"])
    run(["mkfs.exfat", base / "image"])
    (base / "disk").mkdir()
    loop = run(["losetup", "--find", "--show", base / "image"]).out.strip()
    try:
        run(["mount.exfat-fuse", loop, base / "disk"])
    finally:
        run(["losetup", "-d", loop])  # takes effect at the unmount
    yield base / "disk"
    detach(str(base / "disk"))


@pytest.mark.root("for a loop device")
def test_a_disk_without_hard_links(exfat):
    backup, url, files = exfat / "backup", f"file://{exfat}/bucket", {"file": b"data", "link": b"data"}
    with Store("--cloud", url) as store, Store(init=False) as fork:
        with store.mount() as mnt:
            write(mnt / "file", b"data")
            os.link(mnt / "file", mnt / "link")
            protofs("flush", mnt)
        assert exported(url) == files
        protofs("backup", store, backup)
        assert "no hard links" in protofs("export", backup, "--to", exfat / "out").err
        assert {path.name: read(path) for path in (exfat / "out").iterdir()} == files
        protofs("export", backup, "--tar", exfat / "out.tar")
        refused("export", backup, "--tar", exfat / "out.tar", says=["--overwrite"])
        protofs("restore", backup, exfat / "store")
        assert exported(exfat / "store") == files
        protofs("restore", backup, fork)
        save(store, "later")
        protofs("backup", store, backup, "--verify")
        protofs("backup", fork, backup)
    (kept,) = backup.glob("before-loss-*")
    protofs("fsck", kept)
    assert (exported(backup), exported(kept)) == (files, files | {"later": b"data"})


def test_a_directory_bucket_is_private_until_it_is_shared():
    bucket = Path(run(["mktemp", "-d", "-p", "/tmp"]).out.strip())  # all users can reach it
    umask = os.umask(0o022)
    try:
        bucket.chmod(0o755)
        with Store("--cloud", f"file://{bucket}") as store, store.mount() as mnt:
            def modes_after_a_write():
                write(mnt / "file", random_bytes(100))
                protofs("flush", mnt)
                mnt.umount()
                modes = {path.stat().st_mode & 0o777 for path in bucket.rglob("*")}
                mnt.start()
                return modes
            assert modes_after_a_write() == {0o600, 0o700} and "chmod" not in mnt.output()
            mnt.umount()
            run(["chmod", "-R", "go+rX", bucket])
            mnt.start()
            run(shlex.split(next(part for part in mnt.output().split("`") if part.startswith("chmod"))))
            assert modes_after_a_write() == {0o644, 0o755} and mnt.output().count("chmod") == 1
    finally:
        os.umask(umask)
        shutil.rmtree(bucket)


def test_a_copy_of_a_bucket_names_the_backlog(base, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(base))
    url = f"file://{base}/bucket"
    export = "export", url, "--to", base / "out", "--overwrite", "--json"
    with Store(init=False, at=url) as store, store.mount("upload_interval=1h") as mnt:
        write(mnt / "old", b"old")
        protofs("flush", mnt)
        write(mnt / "new", b"new", sync=True)
        assert "the latest changes" in protofs(*export).err
        pause(mnt.pid)
        try:
            assert "cannot tell" in protofs(*export).err
        finally:
            os.kill(mnt.pid, signal.SIGCONT)
        mnt.kill9(clean=False)
        refused(*export, says=["lacks the latest changes"])
        mnt.clean()
        assert not json.loads(protofs(*export, ok=1).out)["complete"]
        for command in "restore", "clone":
            assert "lacks the latest changes" in protofs(command, url, base / command, ok=7).err
        mnt.remount("stop_timeout=10min")
    assert protofs(*export).err == "" and read(base / "out/new") == b"new"
    monkeypatch.setenv("XDG_STATE_HOME", str(base / "elsewhere"))
    assert "has not uploaded" in protofs(*export).err


@pytest.mark.parametrize("above", [False, True], ids=["in the mount", "above the mount"])
def test_an_export_into_a_mount_survives_a_crash(above):
    with Store() as source, Store() as store, store.mount() as mnt:
        name = os.path.basename(mnt)
        with source.mount() as original:
            os.mkdir(original / name)
            for number in range(20):
                write(original / f"{name}/{number}", b"data")
        to = Path(store.base if above else mnt / "out")
        protofs("export", source, "--to", to)
        mnt.kill9()
        mnt.start()
        assert [read(path) for path in (to / name).iterdir()] == [b"data"] * 20
