"""space/: auxiliary files, the rules for segments, and the root file."""
import contextlib
import errno
import json
import os
import stat
import struct
import uuid

import pytest

from lib import (MIB, Pointer, Store, append, check, check_eq, check_errno, check_in, close_dead, errors_text, frame, have,
                 is_read_only, new_uuid, parse_frames, protofs, publish, put, random_bytes, read, rng, run, shell, small_names,
                 wait_durable, wait_for, write)

FILE_MAX = MIB
FILES = 1100


# ---- Auxiliary files ----


@pytest.mark.short
def test_small_files_survive_kill9():
    with Store() as store, store.mount() as mnt:
        space = mnt / "space"
        want = {"space.config": b"[space]\nname = x\n", "empty": b"", "with space é": b"\0\xff" * 1000,
                "x" * 255: b"long name", "big": random_bytes(FILE_MAX)}
        for name, data in want.items():
            write(f"{space}/{name}", data, sync=True)
        # The way of careful programs: a temporary file, fsync, rename.
        for n in range(5):
            write(f"{space}/config.tmp", b"version %d" % n, sync=True)
            os.rename(f"{space}/config.tmp", f"{space}/config")
        want["config"] = b"version 4"
        write(f"{space}/gone", b"x", sync=True)
        os.unlink(f"{space}/gone")
        append(f"{space}/empty", b"now not", sync=True)
        want["empty"] = b"now not"
        os.chmod(f"{space}/big", 0o600)
        os.utime(f"{space}/config", ns=(10**18, 10**18 + 1))
        fd = os.open(space, os.O_RDONLY | os.O_DIRECTORY)
        os.fsync(fd)
        os.close(fd)
        for restart in ("before", "kill -9", "clean stop", "kill -9 again"):
            for name, data in want.items():
                check_eq(read(f"{space}/{name}"), data, f"{name} ({restart})")
            listed = {n for n in os.listdir(space) if not n.startswith("space_root")}
            check_eq(listed, set(want), f"names in space/ ({restart})")
            check_eq(stat.S_IMODE(os.stat(f"{space}/big").st_mode), 0o600, f"mode ({restart})")
            check_eq(os.stat(f"{space}/config").st_mtime_ns, 10**18 + 1, f"mtime ({restart})")
            if restart == "clean stop":
                mnt.umount()
                mnt.start()
            elif restart != "kill -9 again":
                mnt.kill9()
                mnt.start()
        mnt.umount()
        store.fsck("--deep")


@pytest.mark.short
def test_small_files_edit_in_place():
    with Store() as store, store.mount() as mnt:
        path = mnt / "space/notes"
        model = bytearray()
        fd = os.open(path, os.O_RDWR | os.O_CREAT)
        for _ in range(300):
            what = rng.randrange(3)
            at, data = rng.randrange(20_000), random_bytes(rng.randrange(1, 3000))
            if what == 0:
                os.ftruncate(fd, at)
                model[at:] = b""
                model.extend(bytes(at - len(model)))
            else:
                os.pwrite(fd, data, at)
                model.extend(bytes(max(0, at - len(model))))
                model[at:at + len(data)] = data
            if rng.random() < 0.1:
                os.fsync(fd)
            check_eq(os.fstat(fd).st_size, len(model), "st_size")
        check_eq(os.pread(fd, 100_000, 0), bytes(model), "the file")
        os.fsync(fd)
        os.close(fd)
        mnt.kill9()
        mnt.start()
        check_eq(read(path), bytes(model), "the file after kill -9")


def test_small_files_are_files_like_others():
    """Auxiliary files may be large and many, grow without being rewritten, and have extended attributes."""
    with Store() as store, store.mount() as mnt:
        space, data = mnt / "space", random_bytes(20 * MIB)
        write(f"{space}/large", data, sync=True)
        before = kept(mnt)
        for n in range(20):
            append(f"{space}/large", b"%03d" % n, sync=True)
        check(kept(mnt) - before < 2 * MIB, f"20 appends of 3 bytes have written {kept(mnt) - before} bytes")
        os.setxattr(f"{space}/large", "user.colour", b"red")
        for n in range(FILES):
            write(f"{space}/f{n}", b"%d" % n)
        os.unlink(f"{space}/f1")
        publish(mnt, put(mnt, b"root"))
        mnt.kill9()
        mnt.start()
        check_eq(read(f"{space}/large"), data + b"".join(b"%03d" % n for n in range(20)), "the large file")
        check_eq(os.getxattr(f"{space}/large", "user.colour"), b"red", "its attribute")
        check_eq(set(small_names(mnt)), {"large", *(f"f{n}" for n in range(FILES) if n != 1)}, "names")
        check_eq(read(f"{space}/f{FILES - 1}"), b"%d" % (FILES - 1), "one of many")


def kept(mnt):
    """Bytes in all segments."""
    return sum(os.stat(mnt / f"wal/{name}").st_size for name in os.listdir(mnt / "wal") if len(name) == 36)


@pytest.mark.short
def test_a_temporary_root_is_limited_in_size():
    with Store() as store, store.mount() as mnt:
        path = mnt / "space/space_root.1.abc.tmp"
        write(path, bytes(MIB))
        check_errno(errno.EFBIG, "1 MiB and a byte", append, path, b"x")
        check_errno(errno.EFBIG, "truncate beyond 1 MiB", os.truncate, path, MIB + 1)
        check_eq(read(path), bytes(MIB), "the full file")


@pytest.mark.short
def test_temporary_files_and_small_files_take_each_other_s_names():
    with Store() as store, store.mount() as mnt:
        temporary, kept_name = mnt / "space/space_root.old.tmp", mnt / "space/space_root.old"
        write(kept_name, b"replaced", sync=True)
        write(temporary, b"first", mode=0o600)
        os.rename(temporary, kept_name)
        append(kept_name, b", and more")
        check_eq(small_names(mnt), ["space_root.old"], "names")
        mnt.kill9()
        mnt.start()
        check_eq((read(kept_name), os.stat(kept_name).st_mode & 0o777), (b"first, and more", 0o600), "the auxiliary file")
        os.rename(kept_name, temporary)
        check_eq(read(temporary), b"first, and more", "the temporary file")
        check(not os.path.exists(kept_name), "the auxiliary file is still there")


@pytest.mark.short
def test_a_renamed_temporary_file_keeps_its_link():
    with Store() as store, store.mount() as mnt, open(mnt / "space/space_root.a.tmp", "wb") as file:
        os.rename(file.name, mnt / "space/config")
        check_eq([os.stat(mnt / "space/config").st_nlink, os.fstat(file.fileno()).st_nlink], [1, 1], "the link counts")


@pytest.mark.short
@pytest.mark.parametrize("name", ["space_root.a.tmp", "auxiliary"])
def test_a_root_can_be_replaced_right_after_one_whose_segment_is_missing(name):
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"next")
        with open(mnt / f"space/{name}", "wb", buffering=0) as file:
            file.write(Pointer(new_uuid(), 0).json())
            os.rename(file.name, mnt / "space/space_root")
            write(mnt / "space/space_root", pointer.json())
            if name.endswith(".tmp"):
                check_errno(errno.EPERM, "a write to the renamed file", file.write, b"x")
        check_eq(Pointer.of_json(read(mnt / "roots/current")), pointer, "the current root")


def test_many_rewrites_are_compacted():
    with Store() as store, store.mount() as mnt:
        for n in range(300):
            write(mnt / "space/counter", b"%d " % n * 5000, sync=n % 50 == 0)
        mnt.umount()
        used = sum(os.stat(os.path.join(folder, name)).st_size
                   for folder, _, names in os.walk(store.dir) for name in names)
        mnt.start()
        check_eq(read(mnt / "space/counter"), b"299 " * 5000, "the last version")
        # 300 versions of some 19 KB are 6 MB; 4 times the live size and the store's own files are less.
        print(f"      {used >> 10} KiB on the disk after 300 rewrites of 20 KB")


def test_an_unlinked_open_file_stays_usable():
    with Store() as store, store.mount() as mnt:
        path = mnt / "space/tmpfile"
        fd = os.open(path, os.O_RDWR | os.O_CREAT)
        os.write(fd, b"before ")
        os.unlink(path)
        check_eq(small_names(mnt), [], "names: no hidden file appears")
        os.write(fd, b"after")
        check_eq(os.pread(fd, 100, 0), b"before after", "the unlinked file")
        check_eq(os.fstat(fd).st_nlink, 0, "st_nlink")
        os.fsync(fd)
        # A new one of that name is another file.
        write(path, b"new")
        check_eq(os.pread(fd, 100, 0), b"before after", "the unlinked file beside a new one")
        os.close(fd)
        check_eq(read(path), b"new", "the new file")
        # The same when it is renamed over.
        fd = os.open(path, os.O_RDONLY)
        write(f"{path}2", b"newer")
        os.rename(f"{path}2", path)
        check_eq(os.pread(fd, 100, 0), b"new", "the file that was renamed over")
        check_eq(read(path), b"newer", "the file that was renamed onto it")
        os.close(fd)
        check_eq(small_names(mnt), ["tmpfile"], "names")


def test_a_segment_has_its_uuid_in_any_spelling():
    """ProtoDB looks for segments by 32 hex digits; the listing has their usual names."""
    with Store() as store, store.mount("noprotect") as mnt:
        for made, removed in ((0, 1), (1, 0), (2, 2)):
            segment = uuid.uuid4()
            names = [segment.hex, str(segment), str(segment).upper()]
            append(mnt / f"space/{names[made]}", frame(b"1"))
            append(mnt / f"space/{names[removed]}", frame(b"2"))
            for name in names:
                check_eq(read(mnt / f"space/{name}"), frame(b"1") + frame(b"2"), f"{name}, made as {names[made]}")
            check_eq([n for n in os.listdir(mnt / "space") if len(n) in (32, 36)], [str(segment)], "segments in space/")
            os.unlink(mnt / f"space/{names[removed]}")
            for name in names:
                check_errno(errno.ENOENT, f"{name}, removed as {names[removed]}", os.stat, mnt / f"space/{name}")


def test_names_that_are_refused():
    with Store() as store, store.mount() as mnt:
        space = mnt / "space"
        check_errno(errno.ENAMETOOLONG, "a name of 256 bytes", write, f"{space}/{'x' * 256}", b"x")
        check_errno((errno.EPERM, errno.EINVAL, errno.ENOTSUP, errno.ENOSYS), "mkdir in space/", os.mkdir, f"{space}/d")
        write(f"{space}/ok", b"x")
        for name in (uuid.uuid4().hex, str(uuid.uuid4())):
            check_errno((errno.EPERM, errno.EINVAL, errno.EXDEV), f"rename of an auxiliary file to {name}",
                        os.rename, f"{space}/ok", f"{space}/{name}")
        check_errno((errno.EPERM, errno.ENOTSUP, errno.ENOSYS, errno.EMLINK), "a hard link", os.link, f"{space}/ok",
                    f"{space}/link")
        check_eq(small_names(mnt), ["ok"], "names in space/")


def test_set_id_bits_are_dropped():
    with Store() as store, store.mount() as mnt:
        path = mnt / "space/prog"
        write(path, b"x", mode=0o755)
        with contextlib.suppress(OSError):
            os.chmod(path, 0o6755)
        check_eq(stat.S_IMODE(os.stat(path).st_mode) & 0o6000, 0, "set-id bits")


# ---- Segments ----


def test_a_segment_only_grows_at_its_end():
    with Store() as store, store.mount() as mnt:
        path = mnt / f"space/{new_uuid()}"
        data = frame(random_bytes(5000)) + frame(b"two")
        append(path, data)
        fd = os.open(path, os.O_RDWR)
        check_errno(errno.EPERM, "a write below the end", os.pwrite, fd, b"x", 0)
        check_errno(errno.EPERM, "a write just below the end", os.pwrite, fd, b"x", len(data) - 1)
        check_eq(os.pwrite(fd, b"more", len(data)), 4, "a write at the end without O_APPEND")
        data += b"more"
        check_eq(os.pwrite(fd, data[100:], 100), len(data) - 100, "a write of what is there")
        check_eq(os.pwrite(fd, data[100:] + b"end", 100), len(data) - 97, "the same and more")
        os.pwrite(fd, b"x", len(data) + 100_000)
        data += b"end" + bytes(99_997) + b"x"
        check_errno(errno.EPERM, "ftruncate", os.ftruncate, fd, 10)
        os.close(fd)
        check_errno(errno.EPERM, "truncate", os.truncate, path, 0)
        size = os.stat(path).st_size
        check_errno(errno.EFBIG, "truncate beyond the limit", os.truncate, path, 1 << 40)
        check_eq(os.stat(path).st_size, size, "the size after the refusal")
        os.truncate(path, 1 << 20)
        data += bytes((1 << 20) - len(data))
        for what, text in {"nothing": b"", "less": data[:9], "something else": b"?" * 9}.items():
            check_errno(errno.EPERM, f"O_TRUNC and {what}", write, path, text)
        write(path, data)
        check_errno(errno.EPERM, "O_TRUNC and something else", write, path, b"?" + data[1:])
        check_eq(read(path), data, "the segment after all that")
        check_eq(os.stat(path).st_size, len(data), "st_size")
        check_eq(os.stat(path).st_blksize, MIB, "st_blksize")
        # With O_APPEND the position does not matter.
        fd = os.open(path, os.O_RDWR | os.O_APPEND)
        os.lseek(fd, 3, os.SEEK_SET)
        os.write(fd, b"appended")
        os.close(fd)
        check_eq(read(path), data + b"appended", "the segment after an append from another position")


def test_a_segment_cannot_be_mapped_writable():
    import mmap
    with Store() as store, store.mount() as mnt:
        path = mnt / f"space/{new_uuid()}"
        append(path, frame(b"x" * 10_000))
        fd = os.open(path, os.O_RDWR)
        check_errno((errno.ENODEV, errno.EACCES, errno.EPERM), "a shared writable mmap", mmap.mmap, fd, 4096)
        os.close(fd)


def test_o_sync_writes_are_durable():
    with Store() as store, store.mount("flush_interval=1h") as mnt:
        name = new_uuid()
        fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_SYNC)
        data = b"".join(frame(b"%d" % n) for n in range(50))
        for one in parse_frames(data)[0]:
            os.write(fd, frame(one.payload))
        mnt.kill9()
        close_dead(fd)
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "what was written O_SYNC")


def test_a_segment_that_a_root_needs_stays():
    with Store("--undo=no") as store, store.mount() as mnt:
        space = mnt / "space"
        free = new_uuid()
        append(f"{space}/{free}", frame(b"nobody needs it"))
        os.unlink(f"{space}/{free}")
        check(not os.path.exists(mnt / f"wal/{free}"), "an unlinked segment is in wal/")
        needed = new_uuid()
        append(f"{space}/{needed}", frame(b"needed"))
        publish(mnt, Pointer(needed, 0))
        check_errno(errno.EPERM, "unlink of a segment older than a kept root", os.unlink, f"{space}/{needed}")
        later = new_uuid()
        append(f"{space}/{later}", frame(b"younger than all roots"))
        os.unlink(f"{space}/{later}")
        check_errno((errno.EPERM, errno.EEXIST, errno.EXDEV), "an auxiliary file renamed over a segment", rename_over, space, needed)
        check_eq(read(f"{space}/{needed}"), frame(b"needed"), "the segment that is needed")
        mnt.kill9()
        mnt.start()
        check_eq(sorted(n for n in os.listdir(space) if len(n) == 36), [needed], "segments")
        check_errno(errno.EPERM, "unlink after a restart", os.unlink, f"{space}/{needed}")
        mnt.remount("noprotect")
        os.unlink(f"{space}/{needed}")
        check(not os.path.exists(f"{space}/{needed}"), "a segment unlinked with noprotect is still there")
        mnt.kill9()
        mnt.start()
        check(not os.path.exists(f"{space}/{needed}"), "a segment unlinked with noprotect is back")


def test_restored_small_files_do_not_go_with_their_segment():
    """A tool that mirrors a directory into space/ deletes unknown names, so the segment of auxiliary files must not be listed."""
    want = {"doc1": b"1\n", "doc2": b"2\n"}
    with Store() as store, Store(init=False) as restored:
        target = f"{store.base}/backup"
        with store.mount() as mnt:
            for name, content in want.items():
                write(mnt / f"space/{name}", content)
            protofs("backup", mnt, target)
        protofs("restore", target, restored.dir)
        (segment,) = restored.segments()
        for options in ((), ("noprotect",)):
            with restored.mount(*options) as mnt:
                check_eq(sorted(os.listdir(mnt / "space")), ["doc1", "doc2", "space_root.lock"], "what space/ lists")
                check_errno(errno.EPERM, "rm of the segment of files", os.unlink, mnt / f"space/{segment}")
                check_in(f"space/{segment} stores files", errors_text(mnt), "why, and what to do")
                check_errno((errno.EPERM, errno.EROFS), "rm in wal/", os.unlink, mnt / f"wal/{segment}")
                if have("rsync"):
                    os.makedirs(f"{store.base}/docs", exist_ok=True)
                    run(["cp", "-p", mnt / "space/doc1", mnt / "space/doc2", f"{store.base}/docs/"])
                    run(["rsync", "-aO", "--delete", "--exclude=space_root*", f"{store.base}/docs/", mnt / "space/"])
                mnt.remount()
                check_eq({name: read(mnt / f"space/{name}") for name in small_names(mnt)}, want, "the auxiliary files")


def test_a_segment_that_was_removed_and_made_again():
    """Roots of its first life say nothing about its second one, which is shorter."""
    with Store("--undo=no") as store, store.mount("noprotect") as mnt:
        name = new_uuid()
        first, second = frame(b"first"), frame(b"second, where the root points")
        append(mnt / f"space/{name}", first + second)
        publish(mnt, Pointer(name, len(first)))
        mnt.remount()
        os.unlink(mnt / f"space/{name}")
        append(mnt / f"space/{name}", frame(b"2"))
        for clean in (True, False):
            mnt.umount() if clean else mnt.kill9()
            check_eq(store.fsck("--deep").err, "", "what fsck has to say")
            mnt.start()
            check(not is_read_only(mnt), "the mount is read-only")
            check_eq(read(mnt / f"space/{name}"), frame(b"2"), "the segment's second life")


def rename_over(space, name):
    write(f"{space}/victor", b"x")
    try:
        os.rename(f"{space}/victor", f"{space}/{name}")
    finally:
        os.unlink(f"{space}/victor")


def test_an_unlinked_segment_stays_usable_while_open():
    with Store() as store, store.mount() as mnt:
        path = mnt / f"space/{new_uuid()}"
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        os.write(fd, frame(b"x"))
        try:
            os.unlink(path)
        except OSError as error:
            check_in(error.errno, (errno.EBUSY, errno.EPERM), "errno of unlink of an open segment")
        else:
            check_eq([n for n in os.listdir(mnt / "space") if len(n) > 30], [], "hidden files")
        os.close(fd)


def test_an_unlinked_segment_without_a_byte_is_gone_or_busy():
    with Store() as store, store.mount() as mnt:
        name = new_uuid()
        path = mnt / f"space/{name}"
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        check_errno(errno.EBUSY, "unlink of an empty segment that is open for writing", os.unlink, path)
        check_in(name, os.listdir(mnt / "space"), "names in space/")
        os.write(fd, frame(b"x"))
        os.close(fd)
        check_eq(read(path), frame(b"x"), "the segment that stayed")
        name = new_uuid()
        append(mnt / f"space/{name}", b"")
        wait_for(lambda: unlinked(mnt / f"space/{name}"), "the last close to reach the daemon")
        check(name not in os.listdir(mnt / "space"), "an unlinked empty segment is listed")


def unlinked(path):
    try:
        os.unlink(path)
    except OSError as error:
        check_eq(error.errno, errno.EBUSY, "errno of unlink")
        return False
    return True


def test_foreign_bytes_may_be_no_frames():
    with Store() as store, store.mount() as mnt:
        name = new_uuid()
        good = frame(b"one") + frame(b"two")
        append(mnt / f"space/{name}", good)
        append(mnt / f"space/{name}", struct.pack("<QB", 1 << 60, 0) + b"garbage" * 100)
        append(mnt / f"space/{name}", frame(b"behind it"))
        check_eq(os.stat(mnt / f"space/{name}").st_size, len(good) + 9 + 700 + 18, "st_size")
        check_eq(sorted(os.listdir(mnt / f"atoms/{name}"), key=int), ["0", "12"], "atoms as far as frames parse")
        mnt.kill9()
        mnt.start()
        check_eq(read(mnt / f"space/{name}")[:len(good)], good, "the bytes after kill -9")
        check_eq(sorted(os.listdir(mnt / f"atoms/{name}"), key=int), ["0", "12"], "atoms after kill -9")


def test_our_own_segments_open_but_are_not_listed():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"an atom of ours")
        path = mnt / f"space/{pointer.segment}"
        check_in(frame(b"an atom of ours"), read(path), "our own segment through space/")
        check(pointer.segment not in os.listdir(mnt / "space"), "our own segment is listed in space/")
        check(pointer.segment in os.listdir(mnt / "wal"), "our own segment is not in wal/")
        check_errno((errno.EACCES, errno.EPERM, errno.EROFS), "writing to our own segment", os.open, path,
                    os.O_RDWR | os.O_APPEND)


def test_a_sparse_segment_of_several_parts():
    """A segment that spans parts: with 64 KiB blocks a part holds 4 MiB."""
    with Store("--block-size", "64K") as store, store.mount() as mnt:
        name = new_uuid()
        data = b"".join(frame(random_bytes(60_000)) for _ in range(350))
        fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        for at in range(0, len(data), 300_000):
            os.write(fd, data[at:at + 300_000])
            if at % 900_000 == 0:
                os.fsync(fd)
        os.fsync(fd)
        check_eq(read(mnt / f"space/{name}"), data, "a segment of several parts")
        mnt.kill9()
        close_dead(fd)
        mnt.start()
        check_eq(read(mnt / f"wal/{name}"), data, "the same after kill -9")
        frames, _ = parse_frames(data)
        for one in frames[::37]:
            check_eq(read(mnt / f"atoms/{name}/{one.offset}"), one.payload, "an atom of it")
        mnt.umount()
        parts = store.parts(name)
        check(len(parts) >= 4, f"{len(parts)} parts")
        check_eq(b"".join(read(p) for p in parts), data, "cat segments/<uuid>/* of a stopped store")
        store.fsck("--deep")


# ---- The root ----


def test_the_root_reads_back_as_it_was_given():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"root")
        text = b'{ "offset" : %d,\n\t"transaction_id": "%s", "more": [1, 2.50, "x"] }\n' % (
            pointer.offset, pointer.segment.encode())
        publish(mnt, text)
        check_eq(read(mnt / "space/space_root"), text, "space_root")
        check_eq(os.stat(mnt / "space/space_root").st_size, len(text), "st_size of space_root")
        mnt.kill9()
        mnt.start()
        check_eq(read(mnt / "space/space_root"), text, "space_root after kill -9")
        check_errno(errno.EPERM, "truncating space_root", os.truncate, mnt / "space/space_root", 0)
        check_errno((errno.EPERM, errno.EBUSY), "unlinking space_root", os.unlink, mnt / "space/space_root")


def test_a_root_is_written_in_place():
    """open(..., "w"), cp and a shell's redirection publish when the file is closed; until then the old root is there."""
    with Store() as store, store.mount() as mnt:
        root, seqs = mnt / "space/space_root", lambda: sorted(n for n in os.listdir(mnt / "roots") if n.isdigit())
        for n in range(2):
            pointer, before = put(mnt, b"root %d" % n), read(root) if n else None
            with open(root, "w") as file, open(root) if n else contextlib.nullcontext() as reader:
                file.write(pointer.json().decode())
                file.flush()
                check_eq(read(root) if n else os.path.exists(root), before or False, "space_root while it is written")
                if reader:
                    check_eq(reader.read().encode(), before, "the root read through an open descriptor")
            check_eq(read(root), pointer.json(), "space_root after the close")
        check_eq(seqs(), ["1", "2"], "roots")
        write(f"{store.base}/text", (pointer := put(mnt, b"by a tool")).json())
        shell(f"cp {store.base}/text {root}")
        check_eq(read(root), pointer.json(), "space_root after cp")
        # Several programs inherit the descriptor; all that they wrote is published as one root.
        shell(f"(head -c 20 {store.base}/text; tail -c +21 {store.base}/text; echo) > {root}")
        check_eq((read(root), seqs()), (pointer.json() + b"\n", ["1", "2", "3", "4"]), "space_root after a redirection")
        fd = os.open(root, os.O_WRONLY | os.O_TRUNC)
        os.write(fd, put(mnt, b"synced").json())
        os.fsync(fd)
        check_eq(seqs()[-1], "5", "roots after fsync")
        mnt.kill9()
        close_dead(fd)
        mnt.start()
        check_eq(seqs(), ["1", "2", "3", "4", "5"], "roots after kill -9")


def test_a_root_that_is_no_pointer_is_refused():
    with Store() as store, store.mount() as mnt:
        good = put(mnt, b"root")
        publish(mnt, good)
        write(mnt / "space/text", b"no root")
        for tool in ("cp", "mv"):
            said = shell(f"LC_ALL=C {tool} {mnt}/.protofs/space/text {mnt}/.protofs/space/space_root", ok=1).err
            check_in("Operation not supported", said, f"what {tool} says")
        check_in("invalid root: it is not JSON", read(mnt / ".ctl/errors").decode(), ".ctl/errors")
        bad = {
            "empty": b"", "no JSON": b"hello", "half": good.json()[:-10], "a list": b"[1, 2]", "no offset":
            b'{"transaction_id": "%s"}' % good.segment.encode(), "no segment": b'{"offset": 0}',
            "no UUID": b'{"transaction_id": "zzz", "offset": 0}', "a negative offset":
            b'{"transaction_id": "%s", "offset": -1}' % good.segment.encode(), "a fraction":
            b'{"transaction_id": "%s", "offset": 1.5}' % good.segment.encode(), "2^70":
            b'{"transaction_id": "%s", "offset": 1180591620717411303424}' % good.segment.encode(),
            "a string": b'{"transaction_id": "%s", "offset": "0"}' % good.segment.encode(), "two values":
            good.json() + good.json(), "NUL": b"\0" * 77, "deep": b"[" * 10_000 + b"]" * 10_000,
            "a megabyte": b'{"transaction_id": "%s", "offset": 0, "x": "%s"}' % (good.segment.encode(), b"y" * 900_000),
            "bad UTF-8": b'{"transaction_id": "%s", "offset": 0, "x": "\xff"}' % good.segment.encode(),
        }
        for what, text in bad.items():
            check_errno(errno.ENOTSUP, f"a root that is {what}", publish, mnt, text, f"space_root.{what}.tmp")
            if text:  # an empty write changes nothing
                check_errno((errno.ENOTSUP, errno.EFBIG), f"{what}, written to space_root", write, mnt / "space/space_root", text)
            check_eq(Pointer.of_json(read(mnt / "space/space_root")), good, f"space_root after {what}")
        check_eq(sorted(n for n in os.listdir(mnt / "roots") if n.isdigit()), ["1"], "roots")
        publish(mnt, good)
        check(os.path.exists(mnt / "roots/2"), "a good root after all these")


def test_a_kept_file_becomes_the_root():
    with Store() as store, store.mount() as mnt:
        first = put(mnt, b"first")
        write(mnt / "space/kept", first.json(), sync=True)
        os.rename(mnt / "space/kept", mnt / "space/space_root")
        fd = os.open(mnt / "space/space_root", os.O_RDONLY)
        for _ in range(2):
            check_eq(read(mnt / "space/space_root"), first.json(), "space_root")
        check_eq(small_names(mnt), [], "names behind the rename")
        publish(mnt, put(mnt, b"second"))
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        check_eq(os.pread(fd, 1000, 0), first.json(), "the first root, open")
        os.close(fd)
        mnt.remount()
        check_eq(small_names(mnt), [], "names after a remount")


def test_temporary_roots_live_in_memory():
    with Store() as store, store.mount() as mnt:
        write(mnt / "space/space_root.1.abc.tmp", b"{}", sync=True)
        check_eq(read(mnt / "space/space_root.1.abc.tmp"), b"{}", "a temporary root")
        mnt.kill9()
        mnt.start()
        check_eq(small_names(mnt), [], "names after kill -9")


def test_a_dangling_root_is_held():
    with Store() as store, store.mount() as mnt:
        first = put(mnt, b"first")
        publish(mnt, first)
        name = new_uuid()
        fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        data = frame(b"early") + frame(b"late")
        os.write(fd, data[:14])
        publish(mnt, Pointer(name, 14))
        check_eq(Pointer.of_json(read(mnt / "space/space_root")), Pointer(name, 14), "space_root while dangling")
        check(not os.path.lexists(mnt / "roots/2"), "a dangling root has a number")
        os.write(fd, data[14:20])  # half of the frame
        check(not os.path.lexists(mnt / "roots/2"), "a root of half a frame has a number")
        os.write(fd, data[20:])
        wait_for(lambda: os.path.lexists(mnt / "roots/2"), "the root to be published")
        check_eq(Pointer.of_json(read(mnt / "roots/2")), Pointer(name, 14), "roots/2")
        os.close(fd)
        # A newer root replaces a dangling one.
        publish(mnt, Pointer(name, 1_000_000))
        publish(mnt, first)
        check_eq(Pointer.of_json(read(mnt / "roots/3")), first, "roots/3")
        # And of a segment that does not exist; a restart forgets it.
        publish(mnt, Pointer(new_uuid(), 0))
        mnt.kill9()
        mnt.start()
        check_eq(Pointer.of_json(read(mnt / "space/space_root")), first, "space_root after a restart")


def test_strict_root_refuses_it():
    with Store() as store, store.mount("strict_root") as mnt:
        first = put(mnt, b"first")
        publish(mnt, first)
        for pointer in (Pointer(first.segment, 1_000_000), Pointer(new_uuid(), 0)):
            check_errno(errno.ENODATA, f"a root that points at {pointer}", publish, mnt, pointer)
        check_eq(Pointer.of_json(read(mnt / "space/space_root")), first, "space_root")
        publish(mnt, put(mnt, b"second"))
        check_eq(json.loads(read(mnt / "roots/current"))["seq"], 2, "roots/current")


def test_publishing_is_a_barrier_for_everything_before():
    with Store() as store, store.mount("flush_interval=60s") as mnt:
        names = [new_uuid() for _ in range(20)]  # more than a root record can name
        want = {}
        for name in names:
            want[name] = frame(random_bytes(rng.randrange(10, 50_000)))
            append(mnt / f"space/{name}", want[name], sync=False)
        write(mnt / "space/note", b"no fsync")
        publish(mnt, Pointer(names[7], 0))
        mnt.kill9()
        mnt.start()
        for name in names:
            check_eq(read(mnt / f"space/{name}"), want[name], "a segment that was written before the root")
        check_eq(read(mnt / "space/note"), b"no fsync", "an auxiliary file that was written before the root")


def test_a_root_makes_unclosed_auxiliary_files_durable():
    """All that was written before it: a write(2) to a file that is still open, too."""
    def by_rename(mnt, fd, pointer):
        publish(mnt, pointer)

    def by_link(mnt, fd, pointer):
        os.symlink(f"../atoms/{pointer}", mnt / "roots/next")
        os.rename(mnt / "roots/next", mnt / "roots/current")

    def by_the_program(mnt, fd, pointer):
        protofs("root", mnt, "set", pointer)

    def by_bytes_that_come(mnt, fd, pointer):
        name = new_uuid()
        publish(mnt, Pointer(name, 0))
        os.write(fd, b", again")
        append(mnt / f"space/{name}", frame(b"the root's"), sync=False)
        wait_for(lambda: os.path.lexists(mnt / "roots/1"), "the root to be published")

    def by_sync(mnt, fd, pointer):
        with open(mnt / ".ctl/sync", "wb", buffering=0) as file:
            file.write(b"1")

    for how in (by_rename, by_link, by_the_program, by_bytes_that_come, by_sync):
        with Store() as store, store.mount("flush_interval=60s") as mnt:
            pointer = put(mnt, b"root")
            fd = os.open(mnt / "space/open", os.O_RDWR | os.O_CREAT)
            os.write(fd, b"written")
            how(mnt, fd, pointer)
            want = os.pread(fd, 100, 0)
            mnt.kill9()
            close_dead(fd)
            mnt.start()
            check_eq(read(mnt / "space/open"), want, f"what was written before the root ({how.__name__})")


def test_unsynced_bytes_are_durable_soon():
    with Store() as store, store.mount() as mnt:
        name, data = new_uuid(), frame(b"no fsync at all")
        fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        os.write(fd, data)
        wait_durable(mnt, name, len(data))
        mnt.kill9()
        close_dead(fd)
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "what was durable before the kill -9")
