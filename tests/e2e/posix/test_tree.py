"""Files and directories in the mount's top directory: what any program does with them, and what is there after a crash."""
import contextlib
import ctypes
import errno
import fcntl
import hashlib
import mmap
import os
import shutil
import sqlite3
import stat
import sys
import time
from pathlib import Path

import pytest

from lib import (LONG, MIB, PROTOFS, STRACE, Store, acl, append, check, check_eq, check_errno, check_in, errors_text, fail, file_names,
                 is_root, need, protofs, random_bytes, read, read_text, run, shell, short, small_names, stats, temporary_dir,
                 wait_for, wait_released, words, write)


def snapshot(top):
    """Everything below TOP as {path: (type, mode, owner, links, content)}."""
    found = {}
    for where, directories, files in os.walk(top):
        for name in directories + files:
            path = os.path.join(where, name)
            attr = os.lstat(path)
            content = (os.readlink(path) if stat.S_ISLNK(attr.st_mode) else
                       read(path) if stat.S_ISREG(attr.st_mode) else None)
            found[os.path.relpath(path, top)] = (attr.st_mode, attr.st_uid, attr.st_gid, attr.st_mtime_ns,
                                                 0 if stat.S_ISDIR(attr.st_mode) else attr.st_nlink, content)
    return found


@pytest.mark.short
def test_the_first_thing_that_people_do():
    with Store() as store, store.mount() as mnt:
        check_eq(os.listdir(mnt), [], "an empty mount")
        shell(f"echo hi > {mnt}/hello.txt && mkdir {mnt}/photos && cat {mnt}/hello.txt")
        check_eq(os.listdir(mnt / "space"), ["space_root.lock"], "space/ is found without being listed")
        for name in ".protofs", "atoms":
            check_errno(errno.EEXIST, f"mkdir {name}", os.mkdir, mnt / name)
            check_errno((errno.EBUSY, errno.ENOTDIR), f"rmdir {name}", os.rmdir, mnt / name)
            check_errno((errno.EBUSY, errno.ENOTDIR), f"mv photos {name}", os.rename, mnt / "photos", mnt / name)
        mnt.remount()
        check_eq(sorted(os.listdir(mnt)), ["hello.txt", "photos"], "after a remount")
        check_eq(read(mnt / "hello.txt"), b"hi\n", "the file")
        shell(f"rm -r {mnt}/*")
        check_eq(os.listdir(mnt), [], "after rm -r *")


@pytest.mark.short
def test_a_tree_copied_in_and_out():
    """Modes, owners, times, links, attributes and holes survive cp -a, tar and a remount."""
    with Store() as store, store.mount() as mnt, temporary_dir() as name:
        there = Path(name)
        origin = there / "origin"
        os.makedirs(origin / "deep/er")
        write(origin / "deep/file", random_bytes(300000), mode=0o640)
        os.link(origin / "deep/file", origin / "second name")
        os.symlink("deep/file", origin / "a link")
        os.mkfifo(origin / "pipe")
        write(origin / "ü", b"x")
        with open(origin / "sparse", "wb") as file:
            file.seek(5 * MIB)
            file.write(b"end")
        os.setxattr(origin / "deep/file", "user.colour", b"green")
        long = random_bytes(60000)
        os.utime(origin / "deep/file", ns=(-1_500_000_000, -2_000_000_001))
        run(["cp", "-a", "--sparse=always", origin, mnt / "copy"])
        os.setxattr(mnt / "copy/deep/file", "user.long", long)
        os.utime(mnt / "copy", ns=(5, 5))
        want = snapshot(origin)
        check_eq(snapshot(mnt / "copy"), want, "what cp -a has copied")
        check(os.stat(mnt / "copy/sparse").st_blocks < 100, "the hole takes no space")
        with open(mnt / "copy/sparse", "rb") as file:
            check_eq(os.lseek(file.fileno(), 0, os.SEEK_DATA), 5 * MIB, "where data begins")
        mnt.remount()
        check_eq(snapshot(mnt / "copy"), want, "after a remount")
        check_eq(os.getxattr(mnt / "copy/deep/file", "user.colour"), b"green", "an extended attribute")
        check_eq(os.getxattr(mnt / "copy/deep/file", "user.long"), long, "one with more bytes than a page has")
        run(["tar", "-C", mnt, "--format=posix", "-cf", there / "all.tar", "copy"])
        os.mkdir(there / "back")
        run(["tar", "-C", there / "back", "-xf", there / "all.tar"])
        said = run(["tar", "--acls", "-C", mnt, "--one-top-level=again", "-xf", there / "all.tar"]).err
        check("ACL" not in said, f"tar speaks of ACLs where there are none: {said}")
        check_errno(errno.ENOTSUP, "an attribute that no kernel knows", os.setxattr, mnt / "copy", "colour.x", b"green")
        check_eq(snapshot(there / "back/copy"), want, "what tar has brought back")


@pytest.mark.root("to act as other users")
def test_acls_are_obeyed_and_copied():
    """Also by names that are hard links, and after a remount."""

    def acls(top):
        return {os.path.relpath(path, top): [try_getxattr(path, f"system.posix_acl_{kind}") for kind in ("access", "default")]
                for path in sorted(Path(top).rglob("*"))}

    def may(user, mode, path):
        # Below the current directory: other users may not be let into the one where tests have their mounts.
        return run(["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups", "test", f"-{mode}", path],
                   ok=(0, 1), cwd=mnt).code == 0

    with Store() as store, store.mount("allow_other") as mnt, temporary_dir() as there:
        os.chmod(mnt, 0o755)
        os.mkdir(mnt / "a")
        os.setxattr(mnt / "a", "system.posix_acl_default", acl(7, 5, 7, 0, [(1234, 6), (1235, 4)]))
        os.mkdir(mnt / "a/sub", 0o777)
        write(mnt / "a/file", b"x", mode=0o666)
        os.link(mnt / "a/file", mnt / "a/link")
        write(mnt / "a/plain", b"x")
        os.removexattr(mnt / "a/plain", "system.posix_acl_access")
        check_eq([may(user, "w", "a/link") for user in (1234, 1235, 1236)], [True, False, False], "who may write")
        os.chmod(mnt / "a/file", 0o640)
        check_eq([may(user, "w", "a/file") for user in (1234, 1235)], [False, False], "chmod narrows the mask")
        check_eq([may(user, "r", "a/file") for user in (1234, 1235, 1236)], [True, True, False], "who may read")
        want = acls(mnt / "a")
        check(want["file"][0] == want["link"][0] and want["file"][0] and want["sub"][1] and not want["plain"][0], f"{want}")
        run(["cp", "-a", mnt / "a", mnt / "cp"])
        run(["rsync", "-aAHX", f"{mnt}/a/", mnt / "rsync"])
        run(["tar", "--acls", "-C", mnt / "a", "-cf", f"{there}/all.tar", "."])
        os.mkdir(mnt / "tar")
        run(["tar", "--acls", "-C", mnt / "tar", "-xf", f"{there}/all.tar"])
        mnt.remount()
        for copy in ("a", "cp", "rsync", "tar"):
            check_eq(acls(mnt / copy), want, f"the ACLs of {copy}")


COARSE = 5  # CLOCK_REALTIME_COARSE


def try_getxattr(path, name):
    with contextlib.suppress(OSError):
        return os.getxattr(path, name)
    return None


@pytest.mark.short
def test_access_times():
    """As Linux keeps them by default: the first read after a change counts, and one in a day."""
    old = 10**18

    def read_at(path):
        return os.stat(path).st_atime_ns

    def check_look(what, path, look, expected=True):
        os.utime(path, ns=(old, old), follow_symlinks=False)
        look(path)
        if expected:  # a read from the page cache counts at the close, which the kernel reports later
            wait_for(lambda: os.lstat(path).st_atime_ns > old, f"{what}, and a look at {path}")
        else:
            check_eq(os.lstat(path).st_atime_ns, old, f"{what}, and a look at {path}")

    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"x" * 10000)
        os.mkdir(mnt / "directory")
        os.symlink("file", mnt / "link")
        kinds = {"file": read, "directory": os.listdir, "link": os.readlink}
        for name, look in kinds.items():
            check_look("a change", mnt / name, look)
        # An access at the very moment of a change is not newer than the change.
        wait_for(lambda: read(mnt / "file") and read_at(mnt / "file") > os.stat(mnt / "file").st_ctime_ns, "a later look")
        first = read_at(mnt / "file")
        wait_for(lambda: time.clock_gettime_ns(COARSE) > first, "the coarse clock, which timestamps files, to advance")
        read(mnt / "file")
        check_eq(read_at(mnt / "file"), first, "after one more look")
        os.utime(mnt / "file", ns=(first - 25 * 3600 * 10**9, old))
        mnt.remount()
        check(read_at(mnt / "directory") > old, "a remount keeps them")
        read(mnt / "file")
        check(read_at(mnt / "file") > first - 10**9, "a day later a look counts again")
        wait_released(mnt)
        fd = os.open(mnt / "file", os.O_RDONLY | os.O_NOATIME)
        os.utime(mnt / "file", ns=(old, old))
        os.read(fd, 10)
        os.close(fd)
        check_eq(read_at(mnt / "file"), old, "after a look that is not to count")
        mnt.remount("noatime")
        for name, look in kinds.items():
            check_look("noatime", mnt / name, look, expected=False)
        if is_root():
            protofs("mount", store, mnt, "-o", "remount,rw,atime")
            check_look("a remount with atime", mnt / "file", read)


def test_what_programs_ask_for():
    with Store() as store, store.mount() as mnt:
        path = mnt / "file"
        write(path, b"0123456789")
        with open(path, "r+b") as file, open(path, "rb") as other:
            fcntl.lockf(file, fcntl.LOCK_EX)
            fcntl.flock(other, fcntl.LOCK_EX)
            with mmap.mmap(file.fileno(), 10) as mapped:
                mapped[3:5] = b"xy"
            check_eq(read(path), b"012xy56789", "written through a mapping")
            os.unlink(path)
            file.seek(0)
            check_eq(file.read(), b"012xy56789", "a file that is open has no name, and is there")
            file.write(b"more")
            check_eq(os.fstat(file.fileno()).st_nlink, 0, "its links")
            check_errno(errno.ENXIO, "data before the first byte", os.lseek, file.fileno(), -1, os.SEEK_DATA)
        os.mkdir(mnt / "full")
        for i in range(500):
            write(mnt / f"full/{i}", b"%d" % i)
        seen = set()
        with os.scandir(mnt / "full") as names:
            for entry in names:
                os.rename(entry.path, mnt / f"full/n{entry.name}") if not entry.name.startswith("n") else None
                seen.add(entry.name.removeprefix("n"))
        check_eq(len(seen), 500, "names seen while all of them change")
        check_errno(errno.ENOTEMPTY, "rmdir", os.rmdir, mnt / "full")
        check_errno(errno.ENAMETOOLONG, "a long name", write, mnt / ("x" * 256), b"")
        shutil.rmtree(mnt / "full")


@pytest.mark.root("to become another user")
@pytest.mark.also_idmap
def test_changing_a_programs_bytes_clears_its_set_id_bits():
    with Store() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        path = mnt / "program"
        write(path, bytes(4096))
        for command in (["dd", "if=/dev/zero", f"of={path}", "count=1", "bs=4k", "oflag=direct", "conv=notrunc"],
                        ["fallocate", "--punch-hole", "--length", "100", path]):
            for mode in (0o6777, 0o6666):
                os.chmod(path, mode)
                run(["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", *command])
                check_eq(run(["stat", "-c", "%a", path]).out, "%o\n" % (mode & 0o777), f"the mode after {command[0]}")


def test_what_few_programs_ask_for():
    """Files without a name, whiteouts, and copies that take no space."""
    libc = ctypes.CDLL(None, use_errno=True)
    with Store() as store, store.mount() as mnt:
        os.chdir(mnt)
        try:
            fd = os.open(".", os.O_TMPFILE | os.O_RDWR, 0o600)
            os.write(fd, b"unnamed")
            check_eq(os.listdir("."), [], "names while the file has none")
            check_eq(libc.linkat(-100, b"/proc/self/fd/%d" % fd, -100, b"named", 0x400), 0, "linkat")
            os.close(fd)
            os.close(os.open(".", os.O_TMPFILE | os.O_RDWR, 0o600))
            check_eq(libc.renameat2(-100, b"named", -100, b"moved", 4), 0, "renameat2 with RENAME_WHITEOUT")
        finally:
            os.chdir("/")
        attr = os.lstat(mnt / "named")
        check(stat.S_ISCHR(attr.st_mode) and attr.st_rdev == 0, f"a whiteout: {attr}")
        data = random_bytes(12 * MIB + 5)
        write(mnt / "a", data)
        for name in "bcdef":
            run(["cp", "--reflink=auto", mnt / "a", mnt / name])
        with open(mnt / "b", "r+b") as file:
            file.write(b"other")
        mnt.remount()
        check_eq(read(mnt / "moved"), b"unnamed", "the file that had no name")
        check(read(mnt / "a") == read(mnt / "f") == data, "a copy")
        check(read(mnt / "b") == b"other" + data[5:], "a copy that was changed")
        mnt.umount()
        check(int(run(["du", "-sm", store.dir]).out.split()[0]) < 50, "five copies take no space")


def test_what_is_removed_stays_while_it_is_used():
    """The kernel opens pipes by itself, and a working directory is not open at all."""
    with Store() as store:
        with store.mount() as mnt:
            os.mkfifo(mnt / "removed")
            os.mkfifo(mnt / "replaced")
            os.mkdir(mnt / "folder")
            write(mnt / "folder/file", b"")
            check_errno(errno.ENOTEMPTY, "removing a directory with a file", os.rmdir, mnt / "folder")
            fds = [os.open(mnt / "removed", os.O_RDWR), os.open(mnt / "replaced", os.O_RDWR), os.open(mnt / "folder", os.O_PATH)]
            os.unlink(mnt / "removed")
            os.rename(mnt / "folder/file", mnt / "replaced")
            os.rmdir(mnt / "folder")
            os.fchmod(fds[0], 0o640)
            check_eq([os.fstat(fd).st_nlink for fd in fds], [0, 0, 0], "the links of what was removed")
            check_eq(os.fstat(fds[0]).st_mode, 0o10640, "the mode of the pipe")
            for fd in fds:
                os.close(fd)

            # More than can be kept at once: each is freed when the kernel forgets it.
            for _ in range(1500):
                os.mkfifo(mnt / "pipe")
                fd = os.open(mnt / "pipe", os.O_RDWR)
                os.unlink(mnt / "pipe")
                check_eq(os.fstat(fd).st_nlink, 0, "the links of a pipe")
                os.close(fd)
            check_eq(os.listdir(mnt), ["replaced"], "the names that are left")
        store.fsck("--deep")


@pytest.mark.root("to mount")
def test_an_overlay_on_a_mount():
    with Store() as store, store.mount() as mnt:
        for name in ("low", "up", "work", "merged"):
            os.mkdir(mnt / name)
        write(mnt / "low/file", b"low")
        write(mnt / "low/gone", b"low")
        options = f"lowerdir={mnt}/low,upperdir={mnt}/up,workdir={mnt}/work"
        if run(["mount", "-t", "overlay", "overlay", "-o", options, mnt / "merged"], ok=None).code != 0:
            pytest.skip("this kernel has no overlayfs")
        try:
            append(mnt / "merged/file", b" and up")
            os.rename(mnt / "merged/file", mnt / "merged/renamed")
            os.unlink(mnt / "merged/gone")
            check_eq(os.listdir(mnt / "merged"), ["renamed"], "the merged directory")
            check_eq(read(mnt / "merged/renamed"), b"low and up", "a file that was copied up")
        finally:
            run(["umount", mnt / "merged"])
        check_eq(read(mnt / "low/file"), b"low", "the lower file")


def test_a_database_survives_kill_9():
    """SQLite, whose commits are fsyncs: all that it acknowledged is there, whatever is killed when."""
    with Store() as store, store.mount() as mnt:
        for round_ in range(4 if LONG else 2):
            with contextlib.closing(sqlite3.connect(mnt / "data.db")) as database:
                # The commit is the removal of the journal, which only this level syncs: so it is on every filesystem.
                database.execute("pragma synchronous = extra")
                database.execute("create table if not exists t (n integer, text text)")
                for n in range(25):
                    database.execute("insert into t values (?, ?)", (round_ * 25 + n, "x" * (n * 200)))
                    database.commit()
            write(mnt / f"unsynced{round_}", b"y" * 100000)
            mnt.kill9()
            mnt.start()
            with contextlib.closing(sqlite3.connect(mnt / "data.db")) as database:
                check_eq(database.execute("pragma integrity_check").fetchone()[0], "ok", "the database")
                check_eq(database.execute("select count(*), max(n) from t").fetchone(),
                         ((round_ + 1) * 25, round_ * 25 + 24), "its rows")


@pytest.mark.short
def test_renamed_into_place():
    """After a crash a file has its old contents or its new ones, never none."""
    with Store() as store, store.mount() as mnt:
        write(mnt / "conf", b"old" * 1000, sync=True)
        for n in range(5):
            write(mnt / "conf.new", b"%d" % n * 1000)
            os.rename(mnt / "conf.new", mnt / "conf")
            mnt.kill9()
            mnt.start()
            found = read(mnt / "conf")
            check(found in [b"old" * 1000] + [b"%d" % i * 1000 for i in range(n + 1)], f"contents: {short(found)}")


def test_deleted_files_give_their_space_back():
    """Space is freed soon after the last deletion, even if a restart came in between."""
    def kept():
        with contextlib.suppress(FileNotFoundError):
            return int(run(["du", "-sm", store.dir], ok=(0, 1)).out.split()[0])
        return sys.maxsize

    with Store("--undo=no") as store, store.mount() as mnt:
        write(mnt / "stays", random_bytes(MIB), sync=True)
        for _ in range(2 if LONG else 1):
            write(mnt / "goes", random_bytes(120 * MIB), sync=True)
            os.unlink(mnt / "goes")
        wait_for(lambda: kept() < 70, "little more than what is needed", interval=0.5)
        write(mnt / "goes", random_bytes(120 * MIB), sync=True)
        os.unlink(mnt / "goes")
        mnt.remount()
        wait_for(lambda: kept() < 70, "the same after a remount", interval=0.5)
        check_eq(len(read(mnt / "stays")), MIB, "what was not deleted")


def files_with_a_past(store, target):
    """Three mounts change files, so a backup has several segments, and each prefix of them shows something else."""
    for round_ in range(3):
        with store.mount() as mnt:
            write(mnt / "text", b"round %d" % round_)
            write(mnt / f"large{round_}", words(200_000), sync=True)
            write(mnt / "space/settings", b"round %d" % round_)
            write(mnt / f"space/brief{round_}", b"brief", sync=True)
            if round_:
                os.unlink(mnt / f"space/brief{round_ - 1}")
            want = {name: read(mnt / name) for name in file_names(mnt)}
    with store.mount() as mnt:
        shutil.copytree(mnt / "wal", target)
    return want, {"settings": b"round 2", "brief2": b"brief"}


def test_files_are_restored_from_a_copy_of_their_segments():
    with Store() as store, Store(init=False) as other:
        want = files_with_a_past(store, f"{store.base}/wal")
        protofs("restore", f"{store.base}/wal", other)
        with other.mount() as mnt:
            found = ({name: read(mnt / name) for name in file_names(mnt)}, {name: read(mnt / f"space/{name}") for name in small_names(mnt)})
            check_eq(found, want, "files and auxiliary files")
            append(mnt / "text", b", and more")
            mnt.kill9()
            mnt.start()
            check_eq((read(mnt / "text"), read(mnt / "large0")), (b"round 2, and more", want[0]["large0"]), "later")


@pytest.mark.root("to mount a small disk")
def test_a_full_disk():
    """ENOSPC comes before bytes are accepted, nothing is lost, and removing files frees space."""
    with temporary_dir() as disk:
        run(["mount", "-t", "tmpfs", "-o", "size=300m", "tmpfs", disk])
        try:
            with Store(at=f"{disk}/store") as store, store.mount() as mnt:
                sums = {}
                with contextlib.suppress(OSError):
                    for n in range(1000):
                        data = random_bytes(3 * MIB)
                        write(mnt / f"{n}", data, sync=True)
                        sums[n] = hashlib.sha256(data).digest()
                check(20 < len(sums) < 100, f"{len(sums)} files of 3 MiB fit")
                check_errno(errno.ENOSPC, "writing to a full disk", write, mnt / "more", random_bytes(20 * MIB))
                mnt.remount()
                for n, want in sums.items():
                    check_eq(hashlib.sha256(read(mnt / f"{n}")).digest(), want, f"file {n}, which was synced")
                for n in list(sums)[::2]:
                    os.unlink(mnt / f"{n}")
                wait_for(lambda: try_write(mnt / "again", 20 * MIB), "free space after half of the files were removed")
        finally:
            run(["umount", "-l", disk])


def try_write(path, size):
    with contextlib.suppress(OSError):
        write(path, random_bytes(size), sync=True)
        return True
    return False


def flip(store, wanted):
    """One byte of WANTED in the store's parts is another one."""
    for path in Path(store.dir).rglob("*"):
        at = path.read_bytes().find(wanted) if path.is_file() else -1
        if at >= 0:
            with open(path, "r+b") as file:
                file.seek(at + len(wanted) // 2)
                file.write(bytes([wanted[len(wanted) // 2] ^ 1]))
            return
    fail("the bytes are nowhere in the store")


def test_damage_has_the_name_of_a_file():
    """The others stay readable."""
    with Store() as store, store.mount() as mnt:
        os.makedirs(mnt / "photos/2025")
        files = {name: random_bytes(3 * MIB) for name in ("photos/2025/a", "photos/b", "c")}
        for name, data in files.items():
            write(mnt / name, data, sync=True)
        mnt.umount()
        protofs("fsck", "--deep", store)
        flip(store, files["photos/b"][MIB:MIB + 64])
        named = "'photos/b', from byte 10"
        for verb in (["fsck", "--deep"], ["scrub"]):
            said = protofs(*verb, store, ok=1).err
            check_in(named, said, f"what {verb[0]} says")
            check("photos/2025" not in said, f"{verb[0]} names others, too: {said}")
        mnt.start()
        check_in(named, protofs("scrub", mnt, ok=1).err, "what scrub says of the mount")
        check_errno(errno.EIO, "the damaged file", read, mnt / "photos/b")
        check_in("'photos/b', from byte", read_text(mnt / ".ctl/errors"), ".ctl/errors")
        for name in ("photos/2025/a", "c"):
            check(read(mnt / name) == files[name], f"{name} can be read")


def write_and_crash(store, name, content):
    """Each mount begins a segment of the log. One that is killed makes no checkpoint, and the next one seals what it has left."""
    with store.mount() as mnt:
        write(mnt / name, content, sync=True)
        mnt.kill9()
        mnt.start()


def test_fsck_tells_of_a_log_that_lacks_a_piece():
    with Store("--undo=no") as store:
        for name in "abc":
            write_and_crash(store, name, b"x")
        middle = store.segments()[1]
        for where in ("segments", "sealed"):
            shutil.rmtree(store / f"{where}/{middle}")
        check_in("every change to files after", store.fsck("--allow-data-loss", ok=1).err, "what the dry run says")
        check_in("may be older than they were", protofs("scrub", store, ok=1).err, "what scrub says")
        check_in("'c'", store.fsck("--repair", "--allow-data-loss", ok=3).err, "what the repair says")


def test_a_repair_says_when_files_go_back():
    with Store("--undo=no") as store:
        for content in (b"old", b"new"):
            write_and_crash(store, "file", content)
        os.truncate(store.parts(store.segments()[-1])[0], 0)
        check_in("even if it was synced", store.fsck("--repair", "--allow-data-loss", ok=3).err, "what the repair says")
        with store.mount() as mnt:
            check_eq(read(mnt / "file"), b"old", "the file")


def test_a_damaged_head_does_not_hide_all_files():
    need("rsync")
    for damaged, shown in enumerate(("", "a", "ab")):
        with Store("--undo=no") as store:
            for name in "abc":
                write_and_crash(store, name, name.encode())
            protofs("backup", store, backup := f"{store.base}/backup")
            with open(store.parts(store.segments()[damaged])[0], "r+b") as file:
                file.write(b"damage")
            with store.mount() as mnt:
                check_errno(errno.EIO, "the end of a listing", os.listdir, mnt)
                os.mkdir(mirror := f"{store.base}/mirror")
                write(f"{mirror}/c", b"c")
                run(["rsync", "-a", "--delete", "--exclude=.protofs", f"{mnt}/", mirror], ok=23)
                check_eq("".join(read_text(f"{mirror}/{name}") for name in sorted(os.listdir(mirror))), shown + "c", "the mirror")
                check_in("may be older than they were, or missing", errors_text(mnt), "what it says")
                check_in("DAMAGED", read_text(mnt / ".ctl/status"), "its status")
                check_errno(errno.EROFS if shown else errno.EIO, "a change", write, mnt / "d", b"d")
                check_eq(protofs("cat", mnt, protofs("put", mnt, "-", input="atom").out.strip()).out, "atom", "a new atom")
                check_eq(run(["ls", "-A", mnt / "atoms/in/"], ok=None).out, "", "what put has left")
                check_errno(errno.EROFS, "a sweep", write, mnt / ".ctl/sweep", b"1")
                check_in("garbage collection failed", errors_text(mnt), "the report about garbage collection")
            check_in("--from", store.fsck(ok=1).err, "what fsck advises")
            store.fsck("--deep", "--repair", "--from", backup)
            with store.mount() as mnt:
                check_eq(file_names(mnt), list("abc"), "the files after the repair")
                check(not stats(mnt)["damaged"], "it is still called damaged")


def segments_of(store, first_format):
    """The first parts of the segments whose first frame has FIRST_FORMAT."""
    return [part for name in store.segments() for part in store.parts(name)[:1] if read(part)[8:9] == bytes([first_format])]


def first_copy_of_a_run(store):
    """The one that the log headers name."""
    header = read(max(segments_of(store, 0x85)))
    part, = [part for part in segments_of(store, 0x83) if bytes.fromhex(Path(part).parent.name.replace("-", "")) in header]
    return part


def rot(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(b"rot rot")


def test_rot_under_a_mount_costs_one_file_and_collection_repairs_the_metadata():
    with Store("--undo=no") as store:
        files = {f"f{n}": random_bytes(MIB) for n in range(8)}
        with store.mount() as mnt:
            for name, content in files.items():
                write(mnt / name, content, sync=True)
            write(mnt / ".ctl/sweep", b"1")
            rot(*segments_of(store, 0x82), MIB // 2)
        rot(first_copy_of_a_run(store), 20)
        with store.mount() as mnt:
            check_errno(errno.EIO, "the damaged file", read, mnt / "f0")
            del files["f0"]
            check_eq([name for name, content in files.items() if read(mnt / name) != content], [], "other files that differ")
            check_in("second copy", errors_text(mnt), "what it says of the names")
            said = protofs("scrub", mnt, ok=1)
            check_in("'f0'", said.out + said.err, "what scrub names")
            for name in ("f0", "f1", "f2", "f3"):  # then less than 60 % of the segment is needed
                os.unlink(mnt / name)
            wait_released(mnt)
            write(mnt / ".ctl/sweep", b"1")
            protofs("scrub", mnt)
            check_eq(read(mnt / "f7"), files["f7"], "a file that was moved")
        store.fsck("--deep")


def test_scrub_names_a_file_at_the_end_of_a_segment():
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "short", random_bytes(MIB // 2), sync=True)
        rot(*segments_of(store, 0x82), MIB // 4)
        check_in("'short'", protofs("scrub", store, ok=1).err, "what scrub of the store names")
        with store.mount() as mnt:
            said = protofs("scrub", mnt, ok=1).err
            check("'short'" in said and "protofs gc" in said, f"scrub of the mount names no file, or no next step: {said}")


def files_in(mnt):
    """Their contents; None for a file that cannot be read."""
    def content(name):
        try:
            return read(mnt / name)
        except OSError as error:
            check_eq(error.errno, errno.EIO, f"the error of {name}")
            return None
    return {name: content(name) for name in os.listdir(mnt)}


def test_rot_in_the_log_of_an_unmounted_store_takes_no_name():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            write(mnt / "small", b"its bytes are in the log")
            write(mnt / "large", large := random_bytes(MIB))
        rot(segments_of(store, 0x85)[0], 20)
        with store.mount() as mnt:
            check_eq(files_in(mnt), {"small": None, "large": large}, "the files")
            write(mnt / "more", b"more", sync=True)


def test_an_unmount_makes_no_checkpoint_if_nothing_has_changed():
    with Store("--undo=no") as store:
        write_and_crash(store, "file", b"x")
        check_eq(len(store.segments()), 1, "segments after a mount that has changed nothing")


def test_a_repair_that_accepts_the_loss_makes_the_files_writable_again():
    for damaged, shown in enumerate(("", "a", "ab")):
        with Store("--undo=no") as store, temporary_dir() as there:
            for name in "abc":
                write_and_crash(store, name, name.encode())
            protofs("backup", store, f"{there}/backup")
            rot(store.parts(store.segments()[damaged])[0], 0)
            check_in("--allow-data-loss", store.fsck("--repair", ok=1).err, "what a repair advises")
            store.fsck("--accept", ok=2)
            shutil.copytree(store.dir, f"{there}/mended")
            said = protofs("fsck", f"{there}/mended", "--repair", "--accept", "--from", f"{there}/backup").err
            check("DISCARDED" not in said, f"it gives up what the backup has: {said}")

            check_in("DISCARDED", store.fsck("--repair", "--accept", ok=3).err, "what the repair says")
            store.fsck("--deep")
            write_and_crash(store, "d", b"d")
            protofs("backup", store, f"{there}/backup")
            protofs("restore", f"{there}/backup", f"{there}/restored")
            for path in store.dir, f"{there}/restored":
                with Store(init=False, at=path) as each, each.mount() as mnt:
                    check_eq(files_in(mnt), {name: name.encode() for name in shown + "d"}, "the files")
                    check_eq(errors_text(mnt), "", "its errors")


def test_an_accepted_loss_reaches_the_cloud():
    with temporary_dir() as there, Store("--undo=no", "--cloud", f"file://{there}/bucket") as store:
        with store.mount() as mnt:
            write(mnt / "a", b"a")
            write(mnt / ".ctl/flush", b"1")
        os.rename(store / "cloud.conf", f"{there}/cloud.conf")
        write(store / "cloud.conf", b"# none\n")
        for name in "bc":
            write_and_crash(store, name, name.encode())
        os.rename(f"{there}/cloud.conf", store / "cloud.conf")
        rot(store.parts(store.segments()[1])[0], 0)
        check_in("DISCARDED", store.fsck("--repair", "--accept", ok=3).err, "what the repair says")
        with store.mount() as mnt:
            write(mnt / "d", b"d")
            write(mnt / ".ctl/flush", b"1")
        protofs("clone", f"file://{there}/bucket", f"{there}/clone")
        with Store(init=False, at=f"{there}/clone") as clone, clone.mount() as mnt:
            check_eq(files_in(mnt), {"a": b"a", "d": b"d"}, "the files of a clone")


def copies_of(store):
    """What a restored backup and a clone of STORE show."""
    with temporary_dir() as there:
        shutil.copytree(store.dir, f"{there}/uploader")
        protofs("backup", store, f"{there}/backup")
        protofs("restore", f"{there}/backup", f"{there}/restored")
        with Store(init=False, at=f"{there}/uploader") as uploader, uploader.mount(f"cloud=file://{there}/bucket") as mnt:
            write(mnt / ".ctl/flush", b"1")
        protofs("clone", f"file://{there}/bucket", f"{there}/clone")
        shown = []
        for name in "restored", "clone":
            with Store(init=False, at=f"{there}/{name}") as copy, copy.mount() as mnt:
                shown.append(files_in(mnt))
        return shown


def test_a_checkpoint_proves_that_the_last_commit_of_data_was_not_torn():
    with Store("--undo=no", "--block-size", "64K") as store:
        files = {"small": b"in the log", "whole": random_bytes(MIB), "cut": random_bytes(MIB)}
        with store.mount() as mnt:
            for name, content in files.items():
                write(mnt / name, content, sync=True)
            write(mnt / ".ctl/sweep", b"1")
            mnt.kill9()
        flip(store, files["cut"][-64:])
        for options, code in ([], 1), (["--repair"], 3):
            said = store.fsck(*options, ok=code).err
            check("'cut'" in said and "'whole'" not in said, f"fsck {options} names the wrong files: {said}")
        with store.mount() as mnt:
            write(mnt / "later", b"later")
            files |= {"later": b"later", "cut": None}
            check_eq(files_in(mnt), files, "the files")
            check_in("'cut'", read_text(mnt / ".ctl/lost"), "the list of losses")
        store.fsck("--deep")
        check_eq(copies_of(store), [files] * 2, "the copies")


def test_fsck_fails_if_it_cannot_tell_whether_files_have_lost_bytes():
    """The disk fails from each of the last reads on, in which fsck reopens the store and scans the files."""
    need("strace")
    with Store() as store:
        trace = f"{store.base}/trace"
        with store.mount() as mnt:
            for n in range(3000):  # more names than are read at the start
                write(mnt / f"empty{n}", b"")

        def fsck(*options, ok):
            return run([*STRACE, "-o", trace, "-e", "trace=/^pread", *options, PROTOFS, "fsck", store], ok=ok).err
        fsck(ok=0)
        said = ""
        for n in range(read_text(trace).count("pread"), 0, -4):
            said += fsck("-e", f"inject=/^pread:error=EIO:when={n}+", ok=1)
            if "the check cannot continue" in said:
                break
        check_in("cannot check whether files have lost bytes: Input/output error", said, "what it says")


def test_umount_with_flush_waits_for_garbage_collection():
    with Store("--undo=no") as store, temporary_dir() as there:
        with store.mount(f"cloud=file://{there}/bucket") as mnt:
            write(mnt / "stays", b"x")
            write(mnt / "goes", random_bytes(100 * MIB), sync=True)
            write(mnt / ".ctl/flush", b"1")
            os.unlink(mnt / "goes")
            wait_released(mnt)
            protofs("umount", "--flush", mnt)
        check(int(run(["du", "-sm", store.dir]).out.split()[0]) < 60, "the garbage collection that was due has not run")


def test_the_cloud_and_a_backup_have_them():
    with Store("--undo=no") as store, temporary_dir() as name:
        there = Path(name)
        with store.mount(f"cloud=file://{there}/bucket") as mnt:
            write(mnt / "hello.txt", b"hi\n")
            run(["cp", "-a", Path(__file__).parent, mnt / "tests"])
            # Garbage collection writes the metadata as a sorted run, so a mount no longer reads the log before it.
            write(mnt / "goes", random_bytes(100 * MIB), sync=True)
            os.unlink(mnt / "goes")
            wait_for(lambda: int(run(["du", "-sm", store.dir], ok=(0, 1)).out.split()[0]) < 60, "a sweep", interval=0.5)
            write(mnt / "later", b"after it\n")
            want = snapshot(mnt)
            protofs("backup", mnt, there / "backup")
            protofs("umount", "--flush", mnt)
        protofs("clone", f"file://{there}/bucket", there / "clone")
        protofs("restore", there / "backup", there / "restored")
        for name in ("clone", "restored"):
            with Store(init=False, at=there / name) as other, other.mount() as mnt:
                check_eq(snapshot(mnt), want, f"the files of the {name}")
                if name == "restored":
                    check_eq([n for n in os.listdir(mnt / "space") if n != "space_root.lock"], [],
                             "space/ lists no segment of the file tree, which a user might remove")
                    write(mnt / "more", b"x")
                    mnt.remount()
                    check_eq(sorted(os.listdir(mnt)), ["hello.txt", "later", "more", "tests"], "the files afterwards")
