"""Backup by copying files while a client writes, and the restore of such copies."""
import contextlib
import ctypes
import errno
import fcntl
import glob
import json
import os
import re
import shutil
import signal
import stat
import subprocess
import time

import pytest

import protodb_client as pdb
from backup_lib import backup_root, check_restored, forget_checksums, restored_copy, segments_in
from lib import (CHECKOUT, HERE, MIB, PATIENCE, PROTOFS, Pointer, Store, append, check, check_eq, check_errno, check_in, die_with_parent,
                 flip, frame, need, new_uuid, parse_frames, protofs, publish, put, random_bytes, read, read_text, refused, rng, run,
                 shell, short, wait_for, write)

CLIENT = ["/usr/bin/python3", "-B", os.path.join(HERE, "protodb_client.py")]


@contextlib.contextmanager
def writing_client(mnt, log, *args):
    """A client that commits until the block ends."""
    process = subprocess.Popen([*CLIENT, mnt / "space", "--commits", "0", "--ack", log, "--seed",
                                str(rng.getrandbits(32)), *args], preexec_fn=die_with_parent)
    try:
        wait_for(lambda: len(pdb.acknowledged(log)) >= 20, "the client to commit")
        yield process
        check(process.poll() is None, f"the client ended by itself with {process.returncode}")
    finally:
        process.kill()
        process.wait()


def copy_with_cp(mnt, target):
    """The order matters: root, .sum files, segments. Segments only grow, so the copy has what the root needs."""
    backup_root(mnt, target)
    os.makedirs(f"{target}/wal", exist_ok=True)
    shell(f"cp {mnt}/.protofs/wal/*.sum {target}/wal/")
    shell(f"for f in {mnt}/.protofs/wal/*; do case $f in *.sum) ;;  *) cp $f {target}/wal/ ;; esac; done")


def copy_with_rsync(mnt, target, *flags):
    backup_root(mnt, target)
    os.makedirs(f"{target}/wal", exist_ok=True)
    run(["rsync", "-a", "--include=*.sum", "--exclude=*", f"{mnt}/.protofs/wal/", f"{target}/wal/"])
    run(["rsync", "-a", *flags, "--exclude=*.sum",  f"{mnt}/.protofs/wal/", f"{target}/wal/"])


def up_to(log, chain):
    """The commits of CHAIN are a prefix of history: the newest one and everything before it."""
    check_eq([n for _, n, _ in chain], list(range(len(chain)))[::-1], "the commits of the chain")


def restore_and_check(target):
    with restored_copy(target) as store, store.mount() as mnt:
        chain = check_restored(target, mnt)
        up_to(None, chain)
        # A restored segment is read-only.
        name = segments_in(f"{mnt}/.protofs/wal")[0]
        if os.path.exists(mnt / f"space/{name}"):
            check_errno((errno.EROFS, errno.EPERM, errno.EACCES), "append to a restored segment", append,
                        mnt / f"space/{name}", frame(b"x"))
        mnt.kill9()
        mnt.start()
        check_eq(pdb.walk(mnt / "space"), chain, "the chain after kill -9 of the restored store")
        # The restored store accepts new commits.
        run([*CLIENT, mnt / "space", "--commits", "3", "--name", "after"])
        check_eq(pdb.walk(mnt / "space")[3:], chain, "the restored chain below new commits")
        mnt.umount()
        store.fsck("--deep")
        return chain


@pytest.mark.short
def test_cp_while_a_client_writes():
    with Store() as store, store.mount() as mnt:
        log, target = f"{store.base}/ack", f"{store.base}/backup"
        write(mnt / "space/notes.txt", b"small files are in a segment too\n", sync=True)
        with writing_client(mnt, log):
            before = len(pdb.acknowledged(log))
            copy_with_cp(mnt, target)
        chain = restore_and_check(target)
        check(len(chain) >= before, f"{len(chain)} commits were restored, {before} were acknowledged before the backup")
        print(f"      {len(chain)} commits restored of {len(pdb.acknowledged(log))} that the client made")


@pytest.mark.short
def test_small_files_come_back():
    with Store() as store, store.mount() as mnt:
        target = f"{store.base}/backup"
        write(mnt / "space/notes.txt", b"small files are in a segment too\n", sync=True)
        append(mnt / f"space/{new_uuid()}", frame(b"data"))
        publish(mnt, put(mnt, b"root"))
        protofs("backup", mnt, target)
        with Store(init=False) as other:
            protofs("restore", target, other.dir)
            with other.mount() as again:
                check_eq(read(again / "space/notes.txt"), b"small files are in a segment too\n", "the auxiliary file")


def test_rsync_append_is_incremental():
    need("rsync")
    with Store() as store, store.mount() as mnt:
        log, target = f"{store.base}/ack", f"{store.base}/backup"
        lengths = []
        with writing_client(mnt, log):
            for _ in range(3):
                copy_with_rsync(mnt, target, "--append")
                chain = pdb.walk(f"{target}/wal", Pointer.of_json(read(f"{target}/root")))
                lengths.append(len(chain))
                known = len(pdb.acknowledged(log))
                wait_for(lambda k=known: len(pdb.acknowledged(log)) > k, "the next commit of the client")
        check(lengths == sorted(lengths) and lengths[0] < lengths[-1], f"commits in the three backups: {lengths}")
        check_eq(len(restore_and_check(target)), lengths[-1], "restored commits")
        print(f"      commits in the backups: {lengths}")


def test_damage_in_the_copy_is_detected():
    with Store() as store, store.mount() as mnt:
        target = f"{store.base}/backup"
        name = new_uuid()
        data = b"".join(frame(random_bytes(50_000)) for _ in range(60))
        append(mnt / f"space/{name}", data)
        publish(mnt, Pointer(name, 0))
        copy_with_cp(mnt, target)
        for spot in (0, 9, MIB - 1, MIB, 2 * MIB + 17, len(data) - 1):
            copy = f"{target}/wal/{name}"
            os.chmod(copy, 0o644)
            flip(copy, spot)
            refused("restore", f"{target}/wal", f"{store.base}/new", says=[name])
            flip(copy, spot)
        with restored_copy(target) as other, other.mount() as again:
            check_eq(read(again / f"wal/{name}"), data, "the good copy")


@pytest.mark.short
def test_a_torn_end_of_the_copy_is_kept():
    """A copy that is shorter than its .sum file is restored only on request, with the bytes that it has."""
    with Store() as store, store.mount() as mnt:
        name = new_uuid()
        data = b"".join(frame(random_bytes(30_000)) for _ in range(100))
        append(mnt / f"space/{name}", data)
        sums = read(mnt / f"wal/{name}.sum")
        lines = sums.decode().split("\n")
        check(len(lines) >= 3, f"wal/{name}.sum has a line per MiB: {short(sums)}")
        offset, length, digest = lines[0].split()
        check_eq((int(offset), int(length)), (0, MIB), "the first line of the .sum")
        check(re.fullmatch(r"[0-9a-f]{32}", digest), f"{digest} is no XXH3-128 in hex")
        for cut in (len(data) - 5, MIB, 2 * MIB + 12345):
            with Store(init=False) as other:
                os.mkdir(copy := f"{other.base}/copy")
                write(f"{copy}/{name}", data[:cut])
                write(f"{copy}/{name}.sum", sums)
                refused("restore", copy, other, says=[name])
                protofs("restore", copy, other, "--allow-data-loss")
                with other.mount() as again, open(again / f"wal/{name}", "rb") as segment:
                    check_eq(segment.read(cut // MIB * MIB), data[:cut // MIB * MIB], f"the copy that was cut at {cut}")


def test_backup_and_restore_subcommands():
    with Store() as store, store.mount() as mnt:
        log, target = f"{store.base}/ack", f"{store.base}/backup"
        with writing_client(mnt, log):
            before = len(pdb.acknowledged(log))
            protofs("backup", mnt, target)
            again = len(pdb.acknowledged(log))
            protofs("backup", mnt, target)  # incremental
        with Store(init=False) as other:
            protofs("restore", target, other.dir)
            other.fsck("--deep")
            with other.mount() as restored:
                chain = pdb.walk(restored / "space")
                check(len(chain) >= max(before, again), f"{len(chain)} commits, {again} acknowledged before the backup")
                up_to(log, chain)
        # An unmounted store can be backed up too.
        final = pdb.walk(mnt / "space")
        mnt.umount()
        protofs("backup", store.dir, f"{store.base}/offline")
        with Store(init=False) as other:
            protofs("restore", f"{store.base}/offline", other.dir)
            with other.mount() as restored:
                check_eq(pdb.walk(restored / "space"), final, "the chain of the offline backup")


def test_what_was_copied_in_just_before_is_in_the_backup():
    """cp does not sync: the data becomes durable a moment later, and the backup waits for it."""
    with Store() as store, store.mount() as mnt:
        data, target = frame(rng.randbytes(700_000)), f"{store.base}/backup"
        name = new_uuid()
        write(mnt / f"space/{name}", data)
        write(mnt / "space/notes.txt", b"a small file")
        check_eq(protofs("backup", mnt, target).err, "", "what backup warns of")
        check_eq(read(f"{target}/wal/{name}"), data, "the segment in the backup")
        with Store(init=False) as other:
            protofs("restore", target, other.dir)
            with other.mount() as restored:
                check_eq(read(restored / "space/notes.txt"), b"a small file", "the auxiliary file")
    with Store() as store, store.mount("flush_interval=1h") as mnt:
        append(mnt / f"space/{name}", data, sync=False)
        check_eq(protofs("backup", mnt, f"{store.base}/backup").err, "", "what backup warns of")
        check_eq(read(f"{store.base}/backup/wal/{name}"), data, "the segment that would be on the disk in an hour")


@pytest.mark.root("to become another user")
def test_another_users_backup_includes_uncommitted_bytes():
    """By another user, who cannot write to .ctl/sync: listing wal/ commits, so nothing is left out."""
    with Store() as store, store.mount("flush_interval=1h,allow_other,private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        os.mkdir(f"{store.base}/theirs")
        os.chown(f"{store.base}/theirs", 65534, 65534)
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"is on the disk"))
        append(mnt / f"space/{name}", frame(b"waits"), sync=False)
        program = shutil.copy(PROTOFS, store.base)
        done = run([program, "backup", mnt.path, f"{store.base}/theirs"], ok=1, user=65534, group=65534, extra_groups=[])
        check("Permission denied" in done.err and name not in done.err, f"it lacks only the segments of the tree: {done.err}")
        check_eq(read(f"{store.base}/theirs/wal/{name}"), frame(b"is on the disk") + frame(b"waits"), "the segment")


def restored_small_file(target, name):
    with Store(init=False) as other:
        protofs("restore", target, other.dir)
        with other.mount() as again:
            return read(again / f"space/{name}")


def test_an_auxiliary_file_that_is_still_open():
    """The writer has neither closed nor synced the file, but readers see its content, so the backup must have it."""
    with Store() as store, store.mount("flush_interval=1h") as mnt, open(mnt / "space/ledger", "ab", buffering=0) as ledger:
        os.fsync(ledger.fileno())
        ledger.write(b"paid")
        protofs("backup", mnt, f"{store.base}/backup")
        check_eq(restored_small_file(f"{store.base}/backup", "ledger"), b"paid", "the auxiliary file")


def take_back(store, mnt, snapshot):
    """The store is what it was when SNAPSHOT was made of it."""
    mnt.umount()
    shutil.rmtree(store.dir)
    shutil.copytree(snapshot, store.dir)
    mnt.start()


def test_what_a_store_was_taken_back_from_is_not_restored():
    with Store() as store, store.mount() as mnt:
        target, half, snapshot = (f"{store.base}/{name}" for name in ("backup", "half", "snapshot"))
        write(mnt / "space/config", b"first")
        publish(mnt, put(mnt, b"first root"))
        mnt.umount()
        shutil.copytree(store.dir, snapshot)
        mnt.start()
        for n in range(5):
            write(mnt / "space/config", f"bad {n}".encode())
        publish(mnt, put(mnt, b"discarded"))
        protofs("backup", mnt, target)
        discarded, older = set(segments_in(mnt / "wal")), read(f"{target}/roots/current")
        take_back(store, mnt, snapshot)
        write(mnt / "space/config", b"good")
        shutil.copytree(target, half)
        protofs("backup", mnt, target)
        check_eq(segments_in(f"{target}/wal"), segments_in(mnt / "wal"), "the segments in the backup")
        shutil.copytree(target, half, dirs_exist_ok=True)  # as if it had ended before it deleted any
        discarded -= set(segments_in(mnt / "wal"))
        with Store(init=False) as other:
            warning = protofs("restore", half, other.dir).err
            check(any(name in warning for name in discarded), f"restore names none of {discarded}: {warning}")
            check_eq(other.segments(), segments_in(mnt / "wal"), "the restored segments")
            other.fsck("--deep")
        check_eq(restored_small_file(target, "config"), b"good", "the auxiliary file")
        # A backup that is interrupted before it replaces the root leaves the older backup intact.
        write(f"{half}/roots/current", older)
        check_eq(restored_small_file(half, "config"), b"bad 4", "the auxiliary file in the older backup")


def test_a_root_in_a_backup_is_set_aside_before_none_replaces_it():
    with Store() as store, store.mount() as mnt:
        target, snapshot = f"{store.base}/backup", f"{store.base}/snapshot"
        mnt.umount()
        shutil.copytree(store.dir, snapshot)
        mnt.start()
        pointer = put(mnt, b"wanted")
        publish(mnt, pointer)
        protofs("backup", mnt, target)
        take_back(store, mnt, snapshot)
        write(mnt / "space/config", b"new")
        aside = re.search(r"is kept in '(.*?)'", protofs("backup", mnt, target).err)[1]
        check_eq(restored_segment(aside, pointer.segment), b"wanted", "what the backup leads to")


def test_a_backup_with_older_sums_keeps_the_older_root():
    """All opens of a .sum file share the text of the first open, which may not cover the bytes that the newest root needs."""
    with Store() as store, store.mount() as mnt:
        target = f"{store.base}/backup"
        first, second = (put(mnt, rng.randbytes(1000)) for _ in range(2))
        protofs("root", mnt, "set", str(first))
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"old"))
        protofs("backup", mnt, target)
        with open(mnt / f"wal/{name}.sum", "rb"):
            append(mnt / f"space/{name}", frame(b"new"))
            protofs("root", mnt, "set", str(second))
            check_in("older than the segment", protofs("backup", mnt, target, ok=1).err, "what backup says")
            check_eq(Pointer.of_json(read(f"{target}/roots/current")), first, "the root in the backup")
        protofs("backup", mnt, target)
        check_eq(Pointer.of_json(read(f"{target}/roots/current")), second, "the root in the next backup")


def restored_segment(target, name):
    """The bytes of segment NAME in a store that is made of the backup TARGET."""
    with Store(init=False) as other:
        protofs("restore", target, other.dir)
        other.fsck("--deep")
        return protofs("cat", other.dir, f"{name}/0", text=False).out


def test_sums_that_were_edited_or_shortened():
    """Each gives the whole segment or a refusal that names its .sum, never a store without it."""
    with Store() as store:
        with store.mount() as mnt:
            name, payload = new_uuid(), random_bytes(5 * MIB // 2)
            append(mnt / f"space/{name}", frame(payload))
            publish(mnt, put(mnt, b"root"))
            protofs("backup", mnt, f"{store.base}/backup")
        forget_checksums(f"{store.base}/backup")
        path = f"{store.base}/backup/wal/{name}.sum"
        lines = read(path).splitlines()
        for text in (b"\r\n".join(lines) + b"\r\n", b"\xef\xbb\xbf" + b"\n".join(lines).upper()):
            write(path, text)
            check_eq(restored_segment(f"{store.base}/backup", name), payload, f"with sums {text[:60]!r}")
        for i, text in enumerate((b"", lines[0] + b"\n", b"\n".join(lines[:2]), b"\n".join(lines)[:-5])):
            write(path, text)
            other = f"{store.base}/restored{i}"
            done = protofs("restore", f"{store.base}/backup", other, ok=1)
            for word in (name, ".sum", "--allow-data-loss"):
                check_in(word, done.err, f"restore with sums {text[:60]!r}")
            protofs("restore", f"{store.base}/backup", f"{other}-accepted", "--allow-data-loss")
            check_eq(protofs("cat", f"{other}-accepted", f"{name}/0", text=False).out, payload, "what was accepted")
        os.unlink(f"{store.base}/backup/wal/{name}")
        write(path, b"")
        check_in(name, protofs("restore", f"{store.base}/backup", f"{store.base}/last", ok=1).err, "without the segment")


def test_a_backup_that_fails_still_is_the_older_one():
    """The store's disk has lost what the older copy holds: that copy may be the only one."""
    with Store() as store:
        target, name, payload = f"{store.base}/backup", new_uuid(), random_bytes(500_000)
        with store.mount() as mnt:
            append(mnt / f"space/{name}", frame(payload))
            publish(mnt, Pointer(name, 0))
            protofs("backup", mnt, target)
            append(mnt / f"space/{name}", frame(random_bytes(2 * MIB)))
        flip(store.parts(name)[0], 1234)
        with store.mount() as mnt:
            protofs("backup", mnt, target, ok=1)
        check_eq(restored_segment(target, name), payload, "what the older backup held")


def documented_recipe(store, mnt):
    """The steps of a backup by copy as docs/reference/backups.md prints them, to be typed in STORE.base, where MNT and DIR are."""
    found = re.search(r"```\n(cat MNT/\.protofs/roots/current > .*?)```", read_text(f"{CHECKOUT}/docs/reference/backups.md"), re.S)
    check(found, "docs/reference/backups.md has no recipe")
    steps = found[1].strip().split("\n")
    check_eq(len(steps), 3, "steps of the recipe")
    os.symlink(mnt, f"{store.base}/MNT")
    os.mkdir(f"{store.base}/DIR")
    return steps


def test_the_documented_recipe_while_segments_grow():
    need("rsync")
    with Store() as store, store.mount() as mnt:
        name = new_uuid()
        steps = documented_recipe(store, mnt)
        for frames in (3, 7):
            append(mnt / f"space/{name}", frame(random_bytes(1_200_000)))
            publish(mnt, Pointer(name, 0))
            for step in steps:
                shell(step, cwd=store.base)
                append(mnt / f"space/{name}", frame(random_bytes(1_200_000)))
            with Store(init=False) as other:
                protofs("restore", f"{store.base}/DIR", other.dir)
                other.fsck("--deep")
                with other.mount() as again:
                    got = read(again / f"wal/{name}")
            check_eq(got, read(mnt / f"wal/{name}")[:len(got)], "the segment")
            check_eq(len(parse_frames(got)[0]), frames, "frames that were there before the last step")


@pytest.mark.root("to become another user")
def test_the_documented_recipe_for_an_ordinary_user():
    """The user owns the mount. Runs twice, because the first run creates read-only files. The store has no root yet."""
    need("rsync")
    with Store() as store, store.mount("allow_other,uid=65534,gid=65534") as mnt:
        steps = documented_recipe(store, mnt)
        os.chmod(store.base, 0o755)
        os.chown(f"{store.base}/DIR", 65534, 65534)
        name = new_uuid()
        for content in (b"first", b"second"):
            append(mnt / f"space/{name}", frame(content))
            for number, step in enumerate(steps):
                shell(step, cwd=store.base, ok=(0, 1) if number == 0 else 0, user=65534, group=65534, extra_groups=[])
            with Store(init=False) as other:
                protofs("restore", f"{store.base}/DIR", other.dir)
                with other.mount() as again:
                    check(not os.path.exists(again / "roots/current"), "the empty DIR/current has become a root")
                    check_eq(read(again / f"wal/{name}"), read(mnt / f"wal/{name}"), "the segment")


def test_ordinary_files_come_back_by_copy():
    need("rsync")
    with Store() as store, store.mount() as mnt:
        os.mkdir(mnt / "notes")
        write(mnt / "notes/today", b"hi\n", sync=True)
        publish(mnt, put(mnt, b"an atom"))
        for step in documented_recipe(store, mnt):
            shell(step, cwd=store.base)
        with Store(init=False) as other:
            protofs("restore", f"{store.base}/DIR", other)
            with other.mount() as there:
                check_eq(read(there / "notes/today"), b"hi\n", "the file")


IN_ACCESS, IN_MODIFY = 1, 2


def stopped_when(reached, directory, command, **popen):
    """Starts COMMAND and returns its process, stopped at the first read or write in DIRECTORY after which REACHED(pid) holds. The
    kernel stops it at each access, so it cannot run ahead however late this process checks."""
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_CLOEXEC), "rb", buffering=0) as events:
        check(libc.inotify_add_watch(events.fileno(), os.fsencode(directory), IN_ACCESS | IN_MODIFY) >= 0, f"no watch on {directory}")
        fcntl.fcntl(events, fcntl.F_SETSIG, signal.SIGSTOP)
        fcntl.fcntl(events, fcntl.F_SETFL, os.O_ASYNC | os.O_NONBLOCK)

        def take_signals():
            die_with_parent()
            fcntl.fcntl(events, fcntl.F_SETOWN, os.getpid())
        process = subprocess.Popen(command, preexec_fn=take_signals, **popen)

        def is_there():
            state = os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT)
            if state is None:
                return False
            check(state.si_code == os.CLD_STOPPED, f"{command[1]} has ended before it was stopped")
            if reached(process.pid):
                return True
            events.read()  # An event that is like the last unread one would send no signal.
            process.send_signal(signal.SIGCONT)
            return False
        try:
            wait_for(is_there, f"{command[1]} to begin", interval=0.001)
        except BaseException:
            process.kill()
            process.wait()
            raise
    return process


def backup_inside(where, target, large):
    """The process of a backup that stands still when it has copied a part of the segment LARGE."""
    os.makedirs(f"{target}/wal", exist_ok=True)
    return stopped_when(lambda _: large in segments_in(f"{target}/wal"), f"{target}/wal", [PROTOFS, "backup", where.path, target],
                        stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def stopped_backup(where, target, large):
    """A backup that is paused inside the segment LARGE, and resumes when the with block ends."""
    backup = backup_inside(where, target, large)
    try:
        check_eq(read(f"{target}/wal/{large}.sum"), b"", "the backup was not stopped in time")
        yield backup
    finally:
        backup.send_signal(signal.SIGCONT)
        code = backup.wait(PATIENCE)
    check_eq(code, 0, "exit code of backup")


def test_small_files_that_move_during_a_backup():
    """Their segment is replaced by another while the backup is at a large one, which was listed before it."""
    with Store() as store, store.mount() as mnt:
        target, large = f"{store.base}/backup", new_uuid()
        append(mnt / f"space/{large}", frame(random_bytes(8 * MIB)) * 12)
        publish(mnt, Pointer(large, 0))
        write(mnt / "space/quiet", b"written once", sync=True)
        (old,) = set(segments_in(mnt / "wal")) - {large}
        with stopped_backup(mnt, target, large):
            deadline = time.monotonic() + PATIENCE
            while old in os.listdir(mnt / "wal"):
                check(time.monotonic() < deadline, "garbage collection has not relocated the auxiliary files")
                write(mnt / "space/busy", random_bytes(8 * MIB), sync=True)
        with Store(init=False) as other:
            protofs("restore", target, other.dir)
            with other.mount() as again:
                check_eq(read(again / "space/quiet"), b"written once", "the file whose segment went")


@pytest.mark.parametrize("first", [b"", frame(b"first")], ids=["new_segment", "copied_segment"])
def test_a_record_that_is_replaced_during_a_backup(first):
    """The backup lacks the new atom, so it must have the record as it was before."""
    with Store() as store, store.mount() as mnt:
        target, large, later = f"{store.base}/backup", new_uuid(), new_uuid()
        if first:
            append(mnt / f"space/{later}", first)
        append(mnt / f"space/{large}", frame(random_bytes(8 * MIB)) * 12)
        publish(mnt, Pointer(large, 0))
        mnt.remount()  # starts a log segment, which is copied after the large one
        write(mnt / "atoms/by-name/record", b"old", sync=True)
        with stopped_backup(mnt, target, large):
            append(mnt / f"space/{later}", frame(b"new"))
            run(["ln", "-sf", f"../{later}/{len(first)}", mnt / "atoms/in/record"])
            run(["sync", mnt / "atoms/in"])
        for expected in b"old", b"new":
            with Store(init=False) as other:
                protofs("restore", target, other.dir)
                with other.mount() as again:
                    check_eq(read(again / "atoms/by-name/record"), expected, "the record")
            protofs("backup", mnt, target, "--verify")


def test_a_record_that_is_replaced_during_a_plain_copy_of_wal(tmp_path):
    """The copy has each listed segment to its present end, and lacks the one that has begun since the listing."""
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/by-name/record", b"old", sync=True)
        mnt.remount()
        write(mnt / "file", b"begins a log segment", sync=True)
        listed = glob.glob(mnt / "wal/*-*-*-*-*")
        write(mnt / "atoms/by-name/record", b"new", sync=True)
        run(["cp", *listed, tmp_path])
    with Store(init=False) as other:
        protofs("restore", tmp_path, other, "--allow-data-loss")
        with other.mount() as mnt:
            check_eq(read(mnt / "atoms/by-name/record"), b"old", "the record")


def test_an_interrupted_backup_still_is_the_older_one():
    """Its machine dies, too: there will be no other."""
    with Store() as store, store.mount() as mnt:
        target, name, large = f"{store.base}/backup", new_uuid(), new_uuid()
        append(mnt / f"space/{name}", frame(b"kept"))
        publish(mnt, Pointer(name, 0))
        protofs("backup", mnt, target)
        append(mnt / f"space/{large}", frame(random_bytes(8 * MIB)) * 12)
        publish(mnt, Pointer(large, 0))
        backup = backup_inside(mnt, target, large)
        backup.kill()
        backup.wait()
        check_eq(read(f"{target}/wal/{large}.sum"), b"", "the backup was not killed in time")
        append(f"{target}/wal/{name}", frame(b"behind the sums")[:-1])
        for options in ((), ("--accept",)):
            with Store(init=False) as other:
                check_in(large, protofs("restore", target, other.dir, *options).err, "the warning")
                other.fsck("--deep")
                segments = json.loads(protofs("ls", other.dir, "--json").out)
                check_eq([(s["segment"], s["length"]) for s in segments if s["segment"] in (name, large)], [(name, 13)],
                         "what was restored")
                check_eq(Pointer.of_json(protofs("root", other.dir, "show", "--json").out), Pointer(name, 0), "its root")


def test_a_first_backup_that_was_never_finished():
    """It has no root, like the backup of a store without one; only its being unfinished distinguishes the two."""
    with Store() as store, store.mount() as mnt:
        target, name, large = f"{store.base}/backup", new_uuid(), new_uuid()
        append(mnt / f"space/{name}", frame(b"kept"))
        append(mnt / f"space/{large}", frame(random_bytes(8 * MIB)) * 12)
        backup = backup_inside(mnt, target, large)
        backup.kill()
        backup.wait()
        check_eq(read(f"{target}/wal/{large}.sum"), b"", "the backup was not killed in time")
        with Store(init=False) as other:
            check_in("never finished", protofs("restore", target, other.dir, ok=1).err, "the refusal")
            check_in("never finished", protofs("restore", target, other.dir, "--accept").err, "the warning")
            other.fsck("--deep")
        protofs("backup", mnt, target)
        check_eq(restored_segment(target, name), b"kept", "the finished backup of a store without a root")


def test_what_an_interrupted_backup_leaves_does_no_harm():
    """A part of a segment, without its .sum; the store no longer has that segment."""
    with Store() as store, store.mount("noprotect") as mnt:
        target, name, gone = f"{store.base}/backup", new_uuid(), new_uuid()
        append(mnt / f"space/{gone}", frame(random_bytes(8 * MIB)) * 12)
        append(mnt / f"space/{name}", frame(b"kept"))
        publish(mnt, Pointer(name, 0))
        backup = backup_inside(mnt, target, gone)
        backup.kill()
        backup.wait()
        check_eq(read(f"{target}/wal/{gone}.sum"), b"", "the backup was not killed in time")
        os.unlink(mnt / f"space/{gone}")
        protofs("backup", mnt, target)
        check_eq(restored_segment(target, name), b"kept", "the segment that is left")


def test_a_segment_that_is_removed_while_it_is_read():
    """By a backup, and by scrub: nothing is wrong with the others."""
    with Store() as store, store.mount("noprotect") as mnt:
        target, name, first, second = f"{store.base}/backup", new_uuid(), new_uuid(), new_uuid()
        content = frame(random_bytes(8 * MIB)) * 12
        append(mnt / f"space/{first}", content)
        append(mnt / f"space/{name}", frame(b"kept"))
        publish(mnt, Pointer(name, 0))
        with stopped_backup(mnt, target, first):
            os.unlink(mnt / f"space/{first}")
        check_eq(restored_segment(target, name), b"kept", "the segment that is left")

        append(mnt / f"space/{second}", content)
        scrub = stopped_when(lambda pid: True, mnt / "wal", [PROTOFS, "scrub", mnt.path, "--json"], stdout=subprocess.PIPE)
        try:
            os.unlink(mnt / f"space/{second}")
        finally:
            scrub.send_signal(signal.SIGCONT)
            found = json.loads(scrub.communicate(timeout=PATIENCE)[0])
        check_eq((scrub.returncode, found["problems"]), (0, 0), "exit code and problems")
        check(found["bytes"] >= len(content), "scrub could not finish the segment that its listing had pinned")


def test_one_backup_at_a_time():
    """Two would remove each other's segments, and the one that ends last has the older root."""
    with Store() as store, store.mount() as mnt:
        target, large = f"{store.base}/backup", new_uuid()
        append(mnt / f"space/{large}", frame(random_bytes(8 * MIB)) * 12)
        publish(mnt, Pointer(large, 0))
        with stopped_backup(mnt, target, large):
            publish(mnt, put(mnt, b"newer"))
            waiting = [subprocess.Popen([PROTOFS, *args, target], stderr=subprocess.PIPE, preexec_fn=die_with_parent)
                       for args in (["backup", mnt], ["fsck"])]
            for process in waiting:
                check_in(b"waiting for another command", process.stderr.readline(), "the message")
        for process in waiting:
            check_eq((process.communicate(timeout=PATIENCE)[1], process.returncode), (b"", 0), "the command that has waited")
        check_eq(json.loads(read(f"{target}/roots/current"))["seq"], 2, "the root in the backup")


def test_a_segment_that_the_store_knows_is_damaged():
    """Recovery has truncated the segment at the damage: the rest is readable, but incomplete."""
    with Store() as store, store.mount() as mnt:
        target, fresh, name, other = f"{store.base}/backup", f"{store.base}/fresh", new_uuid(), new_uuid()
        pieces = [frame(random_bytes(8000)) for _ in range(20)]
        for piece in pieces[:10]:
            append(mnt / f"space/{name}", piece)
        publish(mnt, Pointer(name, 0))
        protofs("backup", mnt, target)
        for piece in pieces[10:]:
            append(mnt / f"space/{name}", piece)
        append(mnt / f"space/{other}", frame(b"whole"))
        publish(mnt, Pointer(name, 9 * 8009))
        mnt.kill9()
        flip(store.parts(name)[-1], 50_000)
        for where in (store, mnt):
            if where is mnt:
                mnt.start()
            done = protofs("scrub", where, ok=1)
            check_in(name, done.err, "scrub names the segment")
            check_in("1 problems", done.out, "scrub counts it")
            for directory in (target, fresh):
                done = protofs("backup", where, directory, ok=1)
                check_in(name, done.err, "backup names the segment")
                check_eq(read(f"{directory}/wal/{other}"), frame(b"whole"), "the other segment is copied")
        check_eq(read(f"{target}/wal/{name}"), b"".join(pieces[:10]), "the older copy, which holds more")
        saved = read(f"{fresh}/wal/{name}")
        check_eq(saved, b"".join(pieces)[:len(saved)], "what is left of the segment")
        check(40_000 < len(saved) <= 50_000, f"{len(saved)} bytes are left of the segment")
        check(not os.path.exists(f"{fresh}/roots/current"), "a backup of half a segment has a root")
        check_eq(restored_segment(target, name), pieces[0][9:], "the older backup")
        mnt.umount(code=None)


def test_a_backup_is_for_its_owner():
    """As the store is, whatever the umask says, and also in a directory that was there."""
    with Store() as store:
        protofs("root", store, "set", str(put(store, b"secret")))
        os.mkdir(f"{store.base}/there", 0o755)
        for name, private in (("new", ("", "/wal", "/roots")), ("there", ("/wal", "/roots"))):
            protofs("backup", store, f"{store.base}/{name}", umask=0o022)
            for folder in private:
                mode = stat.S_IMODE(os.stat(f"{store.base}/{name}{folder}").st_mode)
                check_eq(oct(mode), oct(0o700), f"mode of {name}{folder}")


def test_a_directory_holds_one_filesystem():
    """Another store's root would replace the one that leads to everything in the backup."""
    with Store() as store, Store() as other:
        target = f"{store.base}/backup"
        for where in (store, other):
            protofs("root", where, "set", str(put(where, b"of " + os.fsencode(where.dir))))
        protofs("backup", store, target)
        before = read(f"{target}/roots/current")
        with other.mount() as mnt:
            for where in (other, mnt):
                check_in("another filesystem", protofs("backup", where, target, ok=1).err, "the message")
        check_eq((read(f"{target}/roots/current"), len(segments_in(f"{target}/wal"))), (before, 1), "the backup")
        with store.mount() as mnt:
            protofs("backup", mnt, target)  # by any way to it, it is the same store


@pytest.mark.root("to become another user")
def test_another_user_backs_up_what_is_readable():
    with Store() as store, store.mount("allow_other,private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        pointer = put(mnt, b"for all")
        publish(mnt, pointer)
        target = f"{store.base}/theirs"
        os.mkdir(target)
        os.chown(target, 65534, 65534)
        program = shutil.copy(PROTOFS, store.base)  # the user may have no access to the build directory
        done = run([program, "backup", mnt.path, target], ok=1, user=65534, group=65534, extra_groups=[])
        check_in("Permission denied", done.err, "why it lacks the segments of the tree, which only the owner may read")
        check_eq(segments_in(f"{target}/wal"), [pointer.segment], "the segments in the backup")
        check_eq(os.getxattr(mnt.path, "user.protofs.store"), read(f"{target}/roots/store").strip(), "whose backup it is")
        check_eq(os.listxattr(mnt.path), ["user.protofs.store"], "listxattr")


@pytest.mark.root("to become another user")
def test_another_users_backup_reports_what_is_unreadable():
    """Only their owner may read auxiliary files, in wal/ too. Another user's backup lacks them, and is reported as incomplete."""
    with Store() as store, store.mount("allow_other,private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        write(mnt / "space/private", b"secret", mode=0o600)
        (segment,) = segments_in(mnt / "wal")
        target = f"{store.base}/theirs"
        os.mkdir(target)
        os.chown(target, 65534, 65534)
        program = shutil.copy(PROTOFS, store.base)
        done = run([program, "backup", mnt.path, target], ok=1, user=65534, group=65534, extra_groups=[])
        check_in(f"wal/{segment}.sum: Permission denied", done.err, "what is not in the backup")
        protofs("backup", mnt, f"{store.base}/whole")


def test_the_text_of_the_root_comes_back():
    """A client's own members of space_root, by every way to back up and to restore."""
    with Store() as store, store.mount() as mnt:
        pointer, older = put(mnt, b"newest"), put(mnt, b"older")
        text = json.dumps({"version": 7, "payload": "not hex", "transaction_id": pointer.segment,
                           "offset": pointer.offset, "name": "\u00e4"}, ensure_ascii=False).encode()
        publish(mnt, text)
        protofs("backup", mnt, f"{store.base}/mounted")
        os.makedirs(f"{store.base}/space")
        shell(f"cp {mnt}/.protofs/space/space_root {mnt}/.protofs/wal/*-* {store.base}/space/")
        mnt.umount()
        protofs("backup", store, f"{store.base}/direct")
        for name in ("mounted", "direct", "space"):
            with Store(init=False) as other:
                protofs("restore", f"{store.base}/{name}", other.dir)
                with other.mount() as again:
                    check_eq(read(again / "space/space_root"), text, f"space_root by way of {name}")
        # If the operator edits the pointer in the backup, restore uses the edited pointer.
        file = f"{store.base}/direct/roots/current"
        write(file, json.dumps({**json.loads(read(file)), "offset": older.offset,
                                "transaction_id": older.segment}).encode())
        with Store(init=False) as other:
            protofs("restore", f"{store.base}/direct", other.dir)
            with other.mount() as again:
                check_eq(Pointer.of_json(read(again / "space/space_root")), older, "the root that was written by hand")
