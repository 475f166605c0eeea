"""atoms/in/: files that shells and tools write become atoms, one per close."""
import contextlib
import ctypes
import errno
import json
import os
import random
import shutil
import signal
import stat
import subprocess
import sys
import threading

import msgpack
import pytest

from lib import (MIB, SANITIZED, SEED, Pointer, Store, check, check_eq, check_errno, check_in, close_dead, errors_text,
                 have, is_being_served, is_root, need, new_uuid, parse_frames, protofs, put, random_bytes, read,
                 run, shell, temporary_dir, wait_for, words, write, write_all)

pytestmark = pytest.mark.each_namespace


def link(path):
    """The pointer that a name in atoms/in shows."""
    target = os.readlink(path)
    check(target.startswith("../"), f"{path} -> {target}")
    return Pointer.parse(target[3:])


def content(path):
    return read(path)


def atom_count(mnt):
    """Atoms in all segments."""
    return sum(len(os.listdir(mnt / f"atoms/{s}")) for s in os.listdir(mnt / "atoms") if s != "in")


def is_link(path):
    return stat.S_ISLNK(os.lstat(path).st_mode)


def format_of(path):
    return os.getxattr(path, "user.protofs.format").decode()


@pytest.mark.short
def test_echo_makes_one_atom():
    with Store() as store, store.mount() as mnt:
        for sh in ("bash", "dash"):
            if not have(sh):
                continue
            before = atom_count(mnt)
            run([sh, "-c", f"echo hello > {mnt}/atoms/in/{sh}"])
            check(is_link(mnt / f"atoms/in/{sh}"), "a link")
            check_eq(content(mnt / f"atoms/in/{sh}"), b"hello\n", sh)
            check_eq(atom_count(mnt), before + 1, f"atoms after {sh}'s echo")
            pointer = link(mnt / f"atoms/in/{sh}")
            check_eq(read(mnt / f"atoms/{pointer}"), b"hello\n", "the atom by its address")


@pytest.mark.short
@pytest.mark.sees_callers("to tell the opener from its children")
def test_several_commands_write_one_atom():
    """Each command closes the descriptor when it ends, but the shell opened it: the atom is of the shell's close."""
    with Store() as store, store.mount() as mnt:
        scripts = ["for i in 1 2 3; do /bin/echo $i; done > {}", "(/bin/echo 1; echo 2; /bin/echo 3) > {}",
                   "{{ /bin/echo 1; /bin/echo 2; /bin/echo 3; }} > {}", "exec > {}; /bin/echo 1; /bin/echo 2; /bin/echo 3"]
        for count, (script, sh) in enumerate(((s, sh) for s in scripts for sh in ("bash", "dash") if have(sh)), 1):
            path = mnt / f"atoms/in/{count}"
            run([sh, "-c", script.format(path)])
            check_eq(content(path), b"1\n2\n3\n", f"{sh}: {script}")
            check_eq(atom_count(mnt), count, f"atoms after {sh}: {script}")


@pytest.mark.short
@pytest.mark.sees_callers("to tell the opener from its children")
def test_each_opener_makes_an_atom():
    """Two processes have one name open: each has its own draft, and the last close wins."""
    script = "import os, sys; fd = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND); os.write(fd, b'two'); os.close(fd)"
    with Store() as store, store.mount() as mnt:
        fd = os.open(mnt / "atoms/in/f", os.O_WRONLY | os.O_CREAT)
        os.write(fd, b"one")
        run([sys.executable, "-S", "-c", script, mnt / "atoms/in/f"])
        check_eq(content(mnt / "atoms/in/f"), b"two", "after the other's close")
        os.write(fd, b"six")
        os.close(fd)
        check_eq(content(mnt / "atoms/in/f"), b"onesix", "after ours")
        check_eq(atom_count(mnt), 2, "atoms")


@pytest.mark.short
def test_threads_are_their_process():
    """One thread opens the file, another one closes it: the name shows the atom right after that."""
    with Store() as store, store.mount() as mnt:
        fds = []
        for name, opener_ends in (("a", True), ("b", False)):
            path, closed = mnt / f"atoms/in/{name}", threading.Event()

            def opener():
                fds.append(os.open(path, os.O_WRONLY | os.O_CREAT))
                opened.set()
                if not opener_ends:
                    closed.wait()
            opened = threading.Event()
            thread = threading.Thread(target=opener)
            thread.start()
            opened.wait()
            if opener_ends:
                thread.join()
            os.write(fds[-1], b"x")
            os.close(fds[-1])
            shown = is_link(path)
            closed.set()
            thread.join()
            check(shown, f"{name} is no link")


@pytest.mark.sees_callers("to tell the opener from its children")
def test_children_append_by_fsync_only():
    """Its fsync makes an atom, too, and is durable; its end makes none while we have the file open."""
    with Store() as store, store.mount() as mnt:
        fd = os.open(mnt / "atoms/in/f", os.O_WRONLY | os.O_CREAT)
        script = "import os, sys; os.write(1, b'child'); os.fsync(1); os.write(1, b', more')"
        with subprocess.Popen([sys.executable, "-S", "-c", script], stdout=fd) as child:
            child.wait()
        check_eq(content(mnt / "atoms/in/f"), b"child", "the atom of the child's fsync")
        segment = link(mnt / "atoms/in/f").segment
        check_in(f"local={os.stat(mnt / f'wal/{segment}').st_size}",
                 os.getxattr(mnt / f"wal/{segment}", "user.protofs.durable").decode(), "after it")
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=fd):
            os.close(fd)
            check_eq(content(mnt / "atoms/in/f"), b"child, more", "right after our close")
        check_eq(atom_count(mnt), 2, "atoms")


def test_o_sync_makes_it_durable_at_the_close():
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/synced", b"x" * 5000, flags=os.O_WRONLY | os.O_CREAT | os.O_SYNC)
        segment = link(mnt / "atoms/in/synced").segment
        size = os.stat(mnt / f"wal/{segment}").st_size
        check_in(f"local={size}", os.getxattr(mnt / f"wal/{segment}", "user.protofs.durable").decode(), "right after the close")


def test_an_open_that_is_killed_while_it_waits():
    """It empties the file, and waits while the atom of what was written before is made."""
    script = "import os, sys; os.close(1); sys.stdin.read(); os.open(sys.argv[1], os.O_WRONLY | os.O_TRUNC)"
    with Store() as store, store.mount() as mnt:
        def kill_an_opener():
            path = mnt / f"atoms/in/{new_uuid()}"
            with subprocess.Popen([sys.executable, "-S", "-c", script, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as opener:
                opener.stdout.read()  # until it has started
                fd = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
                for _ in range(250):
                    write_all(fd, bytes(1 << 20))
                closing = threading.Thread(target=os.close, args=(fd,))
                closing.start()
                wait_for(lambda: not closing.is_alive() or is_being_served(mnt, closing.native_id), "the close", interval=0.002)
                opener.stdin.close()
                wait_for(lambda: opener.poll() is not None or is_being_served(mnt, opener.pid), "the open", interval=0.002)
                opener.kill()
            closing.join()
            return opener.returncode == -signal.SIGKILL

        wait_for(kill_an_opener, "an open that arrives during the close")
        put(mnt, b"the daemon lives")


def test_appending_shell_redirections():
    with Store() as store, store.mount() as mnt:
        shell(f"exec 5> {mnt}/atoms/in/f; echo a >&5; cat /dev/null; echo b >&5; exec 5>&-")
        check_eq(content(mnt / "atoms/in/f"), b"a\nb\n", "exec 5>")
        shell(f"echo x >> {mnt}/atoms/in/g")
        check_eq(content(mnt / "atoms/in/g"), b"x\n", ">> on a new name")


def test_an_atom_is_not_written_again_by_its_name():
    """The name shows an immutable atom: opening it for writing is refused, and so is removing it there."""
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/f", b"1")
        check_errno(errno.EROFS, "open for writing", os.open, mnt / "atoms/in/f", os.O_WRONLY)
        check(shell(f"echo 2 > {mnt}/atoms/in/f", ok=None).code != 0, "echo over it")
        check_eq(content(mnt / "atoms/in/f"), b"1", "still")
        first = link(mnt / "atoms/in/f")
        check_errno(errno.EPERM, "unlink", os.unlink, mnt / "atoms/in/f")
        check_in("remove .protofs/atoms/by-name/f", errors_text(mnt), ".ctl/errors")
        os.unlink(mnt / "atoms/by-name/f")
        write(mnt / "atoms/in/f", b"2")
        check_eq(content(mnt / "atoms/in/f"), b"2", "a new file of the same name")
        check_eq(read(mnt / f"atoms/{first}"), b"1", "the old atom")


def test_flush_after_flush_without_changes():
    with Store() as store, store.mount() as mnt:
        fd = os.open(mnt / "atoms/in/f", os.O_RDWR | os.O_CREAT, 0o600)
        os.close(os.dup(fd))  # FLUSH of nothing
        check(not is_link(mnt / "atoms/in/f"), "empty content is no atom")
        os.write(fd, b"abc")
        for _ in range(5):
            os.close(os.dup(fd))
        os.fsync(fd)
        check_eq(atom_count(mnt), 1, "atoms")
        first = link(mnt / "atoms/in/f")
        os.write(fd, b"def")  # the descriptor survived its link
        check_eq(link(mnt / "atoms/in/f"), first, "the link before the next fsync")
        os.fsync(fd)
        second = link(mnt / "atoms/in/f")
        check(second != first, "the link moved")
        check_eq(content(mnt / "atoms/in/f"), b"abcdef", "the second atom has all of it")
        check_eq(os.pread(fd, 100, 0), b"abcdef", "what the descriptor reads")
        os.pwrite(fd, b"X", 0)
        os.fsync(fd)
        check_eq(content(mnt / "atoms/in/f"), b"Xbcdef", "after fsync")
        os.close(fd)
        check_eq(atom_count(mnt), 3, "atoms")
        check_eq(read(mnt / f"atoms/{first}"), b"abc", "the first atom did not change")


def test_a_dup_that_writes_after_the_close():
    with Store() as store, store.mount() as mnt:
        script = """
import os, sys
fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
os.write(fd, b'parent,')
if os.fork() == 0:
    os.read(0, 1)
    os.write(fd, b'child')
    os._exit(0)
os.close(fd)
print(os.readlink(sys.argv[1]), flush=True)
os.write(1, b'')
os.wait()
"""
        r, w = os.pipe()
        process = subprocess.Popen(["/usr/bin/python3", "-c", script, mnt / "atoms/in/f"], stdin=r,
                                   stdout=subprocess.PIPE, text=True)
        first = process.stdout.readline().strip()
        check_eq(read(mnt / f"atoms/in/{first}"), b"parent,", "the atom of the close")
        os.write(w, b"!")
        process.wait()
        wait_for(lambda: content(mnt / "atoms/in/f") == b"parent,child", "the atom of the last close, which is asynchronous")
        check_eq(atom_count(mnt), 2, "atoms")


@pytest.mark.sees_callers("to tell the opener from its children")
def test_a_clean_stop_keeps_only_what_was_appended():
    with Store() as store, store.mount() as mnt:
        fds = [os.open(mnt / f"atoms/in/{flag}", os.O_WRONLY | os.O_CREAT | getattr(os, flag)) for flag in ("O_TRUNC", "O_APPEND")]
        for fd in fds:
            subprocess.run(["/bin/echo", "-n", "closed"], stdout=fd, check=True)
        check_eq(atom_count(mnt), 0, "atoms before the stop")
        mnt.terminate()
        for fd in fds:
            close_dead(fd)
        check_eq(protofs("cat", store, "O_APPEND").out, "closed", "the unmounted store")
        mnt.start()
        check_eq(os.listdir(mnt / "atoms/in"), ["O_APPEND"], "names after it")


def test_empty_files_make_no_atom():
    with Store() as store, store.mount() as mnt:
        run(["touch", mnt / "atoms/in/empty"])
        shell(f": > {mnt}/atoms/in/colon")
        with open(mnt / "atoms/in/python", "x"):
            pass
        for name in ("empty", "colon", "python"):
            st = os.lstat(mnt / f"atoms/in/{name}")
            check(stat.S_ISREG(st.st_mode) and st.st_size == 0, f"{name} is an empty file")
        check_eq(atom_count(mnt), 0, "atoms")
        shell(f"echo now > {mnt}/atoms/in/empty")
        check_eq(content(mnt / "atoms/in/empty"), b"now\n", "an empty file that is filled")
        # Filled and emptied again before the close.
        fd = os.open(mnt / "atoms/in/taken-back", os.O_WRONLY | os.O_CREAT)
        os.write(fd, b"partial")
        os.ftruncate(fd, 0)
        os.close(fd)
        check_eq(atom_count(mnt), 1, "atoms after taking one back")


def test_tools_that_write_files():
    data = random_bytes(3 * MIB + 12345)
    with Store() as store, store.mount() as mnt, temporary_dir() as tmp:
        source = f"{tmp}/source"
        write(source, data)
        os.chmod(source, 0o640)
        top = mnt / "atoms/in"
        run(["cp", source, f"{top}/cp"])
        run(["cp", "-p", source, f"{top}/cp-p"])
        run(["install", "-m", "600", source, f"{top}/install"])
        run(["dd", f"if={source}", f"of={top}/dd", "bs=4321"])
        run(["dd", f"if={source}", f"of={top}/dd-sync", "bs=1M", "conv=fsync"])
        shell(f"cat {source} > {top}/cat")
        shell(f"cat {source} | tee {top}/tee > /dev/null")
        run(["tar", "-C", top, "-xf", "-"], input=run(["tar", "-C", tmp, "--transform", "s/source/tar/", "-cf", "-", "source"],
                                                      text=False).out, text=False)
        with open(f"{top}/python", "xb") as file:
            file.write(data)
        shutil.copyfile(source, f"{top}/copyfile")
        shutil.copy2(source, f"{top}/copy2")
        run(["truncate", "-s", str(len(data)), f"{top}/zeros"])
        if have("rsync"):
            run(["rsync", source, f"{top}/rsync"])
            run(["rsync", "-a", source, f"{top}/rsync-a"])
            run(["rsync", "-tp", "--chmod=600", source, f"{top}/rsync-tp"])
        for name in sorted(os.listdir(top)):
            want = bytes(len(data)) if name == "zeros" else data
            check(is_link(f"{top}/{name}"), f"{name} is no link")
            check_eq(content(f"{top}/{name}"), want, name)
        check(all(not n.startswith(".") for n in os.listdir(top)), "temporary names are left")
        check_eq(len(os.listdir(top)), 15 if have("rsync") else 12, "names")


def test_rsync_of_json():
    """The format is that of the final name; mode and times of the source are the link's."""
    need("rsync")
    with Store() as store, store.mount() as mnt, temporary_dir() as tmp:
        for i in range(20):
            write(f"{tmp}/{i}.json", b'{"number": %d}' % i)
            os.utime(f"{tmp}/{i}.json", (10**9 + i, 10**9 + i))
        run(["rsync", "-a", f"{tmp}/", f"{mnt}/atoms/in/"])
        for i in range(20):
            path = mnt / f"atoms/in/{i}.json"
            check(is_link(path), "a link")
            check_eq(format_of(path), "json", "format")
            check_eq(os.lstat(path).st_mtime, 10**9 + i, "mtime of the link")
            check_eq(json.loads(read(mnt / f"atoms/{link(path)}.json")), {"number": i}, "as JSON")
        check_eq(atom_count(mnt), 20, "atoms")
        fd = os.open(mnt / "atoms/in/.x.ABC123", os.O_RDWR | os.O_CREAT)
        os.write(fd, b"one")
        os.fsync(fd)
        check(not is_link(mnt / "atoms/in/.x.ABC123"), "a temporary name")
        os.rename(mnt / "atoms/in/.x.ABC123", mnt / "atoms/in/x")
        check_eq(content(mnt / "atoms/in/x"), b"one", "renamed")
        os.write(fd, b" two")
        os.close(fd)
        check_eq(content(mnt / "atoms/in/x"), b"one two", "the descriptor survived the renaming")


def test_dd_with_seek_leaves_zeros():
    with Store() as store, store.mount() as mnt:
        shell(f"printf tail | dd of={mnt}/atoms/in/f bs=1 seek=100000 status=none")
        check_eq(content(mnt / "atoms/in/f"), bytes(100000) + b"tail", "a gap")
        fd = os.open(mnt / "atoms/in/g", os.O_RDWR | os.O_CREAT)
        os.pwrite(fd, b"z" * 200000, 0)
        os.ftruncate(fd, 10)
        os.pwrite(fd, b"end", 70000)
        os.close(fd)
        check_eq(content(mnt / "atoms/in/g"), b"z" * 10 + bytes(69990) + b"end", "shrunk, then a gap")


def test_rename_and_unlink():
    with Store() as store, store.mount() as mnt:
        top = mnt / "atoms/in"
        write(f"{top}/a", b"A")
        write(f"{top}/b", b"B")
        os.rename(f"{top}/a", f"{top}/c")
        check_errno(errno.ENOENT, "the old name", os.lstat, f"{top}/a")
        check_eq(content(f"{top}/c"), b"A", "the new name")
        os.rename(f"{top}/c", f"{top}/b")
        check_eq(content(f"{top}/b"), b"A", "renamed over another")
        check_eq(os.listdir(top), ["b"], "names")
        os.unlink(mnt / "atoms/by-name/b")
        check_errno(errno.ENOENT, "after unlink", os.lstat, f"{top}/b")
        check_errno(errno.ENOENT, "unlink again", os.unlink, f"{top}/b")
        check_errno(errno.ENOENT, "rename of nothing", os.rename, f"{top}/b", f"{top}/x")
        # A file that is still written follows its name, and without a name makes no atom.
        fd = os.open(f"{top}/w", os.O_WRONLY | os.O_CREAT)
        os.write(fd, b"moved")
        os.rename(f"{top}/w", f"{top}/v")
        os.close(fd)
        check_eq(content(f"{top}/v"), b"moved", "renamed while it was written")
        before = atom_count(mnt)
        fd = os.open(f"{top}/gone", os.O_RDWR | os.O_CREAT)
        os.write(fd, b"gone")
        os.unlink(f"{top}/gone")
        os.fsync(fd)
        check_eq(os.pread(fd, 10, 0), b"gone", "an unlinked file stays usable")
        os.close(fd)
        check_eq(atom_count(mnt), before, "atoms after an unlinked file")
        # RENAME_NOREPLACE and RENAME_EXCHANGE
        write(f"{top}/x", b"X")
        if have("mv"):
            run(["mv", "-n", f"{top}/x", f"{top}/v"], ok=None)
        check_eq(content(f"{top}/v"), b"moved", "mv -n")


def test_the_format_follows_the_name():
    document = b'{"a": [1.50, 2]}'
    cases = [("a.json", document, "json"), ("b.json", b"not json", "raw"), ("c.json", b'{"torn": ', "raw"),
             ("d.msgpack", msgpack.packb({"k": 1}), "msgpack"), ("e.msgpack", b"\xc1", "raw"), ("f.txt", document, "raw"),
             ("json", document, "raw"), ("g.json", b"\n" + document + b"\n", "json"),
             ("bom.json", b"\xef\xbb\xbf" + document + b"\r\n", "json"), ("UPPER.JSON", document, "json"),
             ("utf16.json", document.decode().encode("utf-16"), "raw")]
    with Store() as store, store.mount() as mnt:
        for name, data, want in cases:
            write(mnt / f"atoms/in/{name}", data)
            check_eq(format_of(mnt / f"atoms/in/{name}"), want, f"format of {name}")
            check_eq(content(mnt / f"atoms/in/{name}"), data, name)
            broken = want == "raw" and "." in name and not name.endswith(".txt")
            check_eq(f"atoms/in/{name} is a raw atom" in errors_text(mnt), broken, f"whether .ctl/errors names {name}")
        for name in "a", "bom":
            check_eq(read(mnt / f"atoms/{link(mnt / f'atoms/in/{name}.json')}.json"),
                     b'{\n  "a": [\n    1.50,\n    2\n  ]\n}\n', f"{name} as JSON")
        check_in("UTF-16", errors_text(mnt), "why utf16.json is none")


def test_large_documents_have_their_format_too():
    """More than the .json view shows, checked in little memory."""
    text = b'{"rows": [' + b",".join(b'"%0100d"' % i for i in range(200_000)) + b"]}"
    packed = msgpack.packb([b"x" * 1000] * 25_000)
    with Store() as store, store.mount() as mnt:
        for name, data, want in (("a.json", text, "json"), ("b.json", text[:-1], "raw"), ("c.msgpack", packed, "msgpack"),
                                 ("d.msgpack", packed[:-1], "raw")):
            write(mnt / f"atoms/in/{name}", data)
            check_eq(format_of(mnt / f"atoms/in/{name}"), want, name)
        check_errno(errno.EFBIG, "as JSON", read, mnt / f"atoms/{link(mnt / 'atoms/in/a.json')}.json")
        if not SANITIZED:
            check(mnt.daemon.memory()[1] < 96 * MIB, f"memory: {mnt.daemon.memory()}")


def test_fsync_is_durable():
    with Store() as store, store.mount("flush_interval=600000") as mnt:
        fd = os.open(mnt / "atoms/in/f", os.O_WRONLY | os.O_CREAT)
        os.write(fd, b"durable")
        os.fsync(fd)
        pointer = link(mnt / "atoms/in/f")
        os.write(fd, b", and this is not")
        mnt.kill9()
        close_dead(fd)
        mnt.start()
        check_eq(read(mnt / f"atoms/{pointer}"), b"durable", "after kill -9")
        check_eq({name: link(mnt / f"atoms/in/{name}") for name in os.listdir(mnt / "atoms/in")}, {"f": pointer}, "the names")


def test_close_is_durable_after_a_clean_stop():
    with Store() as store, store.mount() as mnt:
        pointers = {}
        for i in range(200):
            data = words(i * 10 + 1)
            write(mnt / f"atoms/in/{i}", data)
            pointers[link(mnt / f"atoms/in/{i}")] = data
        mnt.remount()
        for pointer, data in pointers.items():
            check_eq(read(mnt / f"atoms/{pointer}"), data, str(pointer))


def test_limits():
    with Store() as store, store.mount("blob_max=1M") as mnt:
        write(mnt / "atoms/in/fits", bytes(MIB))
        fd = os.open(mnt / "atoms/in/large", os.O_WRONLY | os.O_CREAT)
        check_errno(errno.EFBIG, "a byte more", os.pwrite, fd, b"x", MIB)
        check_errno(errno.EFBIG, "truncate beyond", os.ftruncate, fd, MIB + 1)
        check_errno(errno.EFBIG, "the close", os.close, fd)
        check(not os.path.lexists(mnt / "atoms/in/large"), "no atom came of it")
        check_errno(errno.ENAMETOOLONG, "a long name", write, mnt / f"atoms/in/{'n' * 256}", b"x")
        write(mnt / f"atoms/in/{'n' * 255}", b"x")
        check_eq(content(mnt / f"atoms/in/{'n' * 255}"), b"x", "a name of 255 bytes")


def test_a_copy_that_fails_midway_makes_no_atom():
    with Store() as store, store.mount("blob_max=1M") as mnt:
        path = mnt / "atoms/in/long"
        run(["dd", "if=/dev/zero", f"of={path}", "bs=64K", "count=17"], ok=1)
        check(not os.path.lexists(path), "the part that fits became no atom")
        check_in("atoms/in/long lacks its last change", errors_text(mnt), ".ctl/errors")
        write(path, b"short")
        check_eq(content(path), b"short", "after overwriting it")


@pytest.mark.sees_callers("to tell a kill from an exit")
def test_a_killed_writer_makes_no_atom():
    """A killed child aborts the copy only if it was writing."""
    dies = "sh -c 'printf half; kill -9 $$'"
    with Store() as store, store.mount() as mnt:
        top = mnt / "atoms/in"
        run(["bash", "-c", f"{dies} > opener; {{ {dies}; true; }} > child; {{ printf all; sh -c 'kill -9 $$'; true; }} > idle"], cwd=top)
        check(is_link(f"{top}/idle"), "a link")
        for name in "opener", "child":
            wait_for(lambda: f"atoms/in/{name} lacks its last change: its writer was killed" in errors_text(mnt), "the report")
        check_eq((os.listdir(top), atom_count(mnt)), (["idle"], 1), "names and atoms")


def test_a_writer_beyond_the_quota_makes_no_atom():
    """Not even if there is room again at the close."""
    with Store() as store, store.mount() as mnt:
        protofs("config", "set", mnt, "quota=3M")
        write(mnt / "file", bytes(2 * MIB))
        fd = os.open(mnt / "atoms/in/f", os.O_WRONLY | os.O_CREAT)
        os.write(fd, b"begin")
        check_errno(errno.EDQUOT, "the rest", write_all, fd, bytes(2 * MIB))
        os.truncate(mnt / "file", 0)
        check_errno(errno.EDQUOT, "the close", os.close, fd)
        check(not os.path.lexists(mnt / "atoms/in/f"), "half a file became an atom")


def test_the_format_follows_a_rename():
    large = b"[" + b"1234567," * (MIB // 2) + b"0]"
    cases = [("a.tmp", "a.json", b"{}", "json"), (".b.ABC123", "b.json", b"{}", "json"), ("new.json", "c.json", b"{}", "json"),
             (".protofs-partial-1", "d.json", b"{}", "json"), ("tmp", "e.msgpack", msgpack.packb({"k": 1}), "msgpack"),
             ("tmp", "bom.json", b"\xef\xbb\xbf{}\r\n", "json"), ("tmp", "large.json", large, "json"),
             ("wrong.msgpack", "f.json", b"[1]", "json"), ("g.json", "g.bak", b"{}", "json"), ("tmp", "a.json", b"[2]", "json"),
             ("tmp", "torn.json", b'{"torn": ', "raw"), ("tmp", "torn.msgpack", b"\x81", "raw")]
    with Store() as store, store.mount() as mnt:
        for old, new, data, want in cases:
            old, path = mnt / f"atoms/in/{old}", mnt / f"atoms/in/{new}"
            write(old, data)
            os.utime(old, (5, 5), follow_symlinks=False)
            content(old)  # the kernel may now cache the link
            os.rename(old, path)
            check_eq((format_of(path), os.lstat(path).st_mtime, os.path.lexists(old)), (want, 5, False), new)
            check(content(path) == data, f"the content of {new}")
            check_eq(f"atoms/in/{new} is a raw atom" in errors_text(mnt), want == "raw", f"whether {new} is reported")
        check(os.strerror(errno.ESTALE) not in errors_text(mnt), "a repeated rename is reported")

        top = mnt / "atoms/in"
        run(["sed", "-i", "s/2/3/", f"{top}/a.json"])
        check_eq((format_of(f"{top}/a.json"), content(f"{top}/a.json")), ("json", b"[3]"), "after sed -i")
        write(f"{top}/tmp", b"[4]")
        check_eq(ctypes.CDLL(None).renameat2(-1, f"{top}/a.json".encode(), -1, f"{top}/tmp".encode(), 2), 0, "RENAME_EXCHANGE")
        check_eq((format_of(f"{top}/a.json"), content(f"{top}/a.json")), ("json", b"[4]"), "after an exchange")


def test_the_format_follows_the_rename_of_an_open_file():
    with Store() as store, store.mount() as mnt:
        for number, (synced, more) in enumerate([(False, b""), (True, b""), (True, b"\n")]):
            path = mnt / f"atoms/in/{number}.json"
            with open(mnt / "atoms/in/tmp", "wb", buffering=0) as file:
                file.write(b"{}")
                if synced:
                    os.fsync(file)
                os.rename(mnt / "atoms/in/tmp", path)
                file.write(more)
            check_eq((format_of(path), content(path)), ("json", b"{}" + more), f"case {number}")


def test_a_rename_keeps_a_synced_atom_durable():
    with Store() as store, store.mount("flush_interval=600000") as mnt:
        write(mnt / "atoms/in/tmp", b"{}", sync=True)
        os.rename(mnt / "atoms/in/tmp", mnt / "atoms/in/a.json")
        path = mnt / f"atoms/{link(mnt / 'atoms/in/a.json')}"
        mnt.kill9()
        mnt.start()
        check_eq((format_of(path), content(path)), ("json", b"{}"), "after a crash")


def test_a_rename_without_room_keeps_the_old_record():
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/a.json", b"{}")
        write(mnt / "atoms/in/tmp", b" " * (2 * MIB) + b"[]")
        protofs("config", "set", mnt, "quota=3M")
        check_errno(errno.EDQUOT, "the rename", os.rename, mnt / "atoms/in/tmp", mnt / "atoms/in/a.json")
        check_eq((content(mnt / "atoms/in/a.json"), len(content(mnt / "atoms/in/tmp"))), (b"{}", 2 * MIB + 2), "both names")


def test_a_failed_write_can_be_repeated():
    data = os.urandom(4 * MIB)
    with Store() as store, store.mount() as mnt:
        with open(mnt / "atoms/in/f", "wb", buffering=0) as file:
            file.write(data[:3 * MIB])
            protofs("config", "set", mnt, "quota=4M")
            check_errno(errno.EDQUOT, "a write that the quota refuses", file.write, data[3 * MIB:])
            protofs("config", "set", mnt, "quota=1G")
            file.write(data[3 * MIB:][:1])
            check_errno(errno.EDQUOT, "fsync with a part still missing", os.fsync, file)
            file.write(data[3 * MIB + 1:])
        check(content(mnt / "atoms/in/f") == data, "the atom is whole")


def test_the_default_limit_is_2_gib():
    with Store() as store, store.mount() as mnt:
        fd = os.open(mnt / "atoms/in/f", os.O_WRONLY | os.O_CREAT)
        check_errno(errno.EFBIG, "beyond 2 GiB", os.pwrite, fd, b"x", 2 << 30)
        check_errno(errno.EFBIG, "truncate", os.ftruncate, fd, (2 << 30) + 1)
        check_errno(errno.EFBIG, "the close", os.close, fd)
        check_in("2147483648", errors_text(mnt), ".ctl/errors")


def test_the_directory():
    with Store() as store, store.mount("allow_other,private_views=no") as mnt:
        st = os.stat(mnt / "atoms/in")
        check_eq(oct(stat.S_IMODE(st.st_mode)), oct(0o1733), "mode")
        check_errno(errno.EINVAL, "a symlink to no atom", os.symlink, "x", mnt / "atoms/in/l")
        check_errno((errno.EXDEV, errno.EROFS, errno.EPERM), "rename elsewhere", os.rename, mnt / "atoms/in", mnt / "atoms/out")
        write(mnt / "atoms/in/f", b"x")
        check_errno(errno.EPERM, "rename into a segment", os.rename, mnt / "atoms/in/f", mnt / "atoms/f")
        nobody = 65534
        if is_root():
            os.chmod(store.base, 0o755)
            script = (f"cd {mnt}/atoms/in && echo mine > n && cat n && mv n m && rm ../by-name/m && echo two > o; "
                      f"ls . 2>/dev/null && echo listed; rm ../by-name/f 2>/dev/null && echo removed; true")
            got = run(["setpriv", f"--reuid={nobody}", f"--regid={nobody}", "--clear-groups", "sh", "-c", script])
            check_eq(got.out, "mine\n", "what another user can do")
            check_eq(content(mnt / "atoms/in/f"), b"x", "another's name")
            check_eq(os.lstat(mnt / "atoms/in/o").st_uid, nobody, "owner of the link")


def test_many_writers():
    """Threads that write, rename, unlink and read names at the same time; every atom is whole."""
    with Store() as store, store.mount() as mnt:
        top = mnt / "atoms/in"
        failures = []

        def work(number):
            random_ = random.Random(SEED + number)
            try:
                for i in range(120):
                    name = f"{top}/{random_.randrange(6)}"
                    data = bytes([number]) * random_.randrange(1, 100000)
                    mine = f"{top}/.{number}.{i}"
                    write(mine, data)
                    if content(mine) != data:
                        failures.append(f"{mine} differs")
                    os.rename(mine, name)
                    with contextlib.suppress(FileNotFoundError):
                        got = content(name)
                        if got != got[:1] * len(got) or not got:
                            failures.append(f"{name} is a mixture")
                    if random_.random() < 0.2:
                        with contextlib.suppress(FileNotFoundError):
                            os.unlink(name.replace("/atoms/in/", "/atoms/by-name/"))
            except OSError as error:
                failures.append(repr(error))

        threads = [threading.Thread(target=work, args=(n,)) for n in range(1, 7)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        check_eq(failures, [], "failures")
        check_eq(atom_count(mnt), 6 * 120, "atoms")


def test_our_own_segment_grows_after_it_was_sealed():
    """The kernel's cached view of a sealed segment must not hide later appends."""
    with Store() as store, store.mount() as mnt:
        for i in range(5):
            write(mnt / f"atoms/in/{i}", b"atom %d" % i)
            segment = link(mnt / f"atoms/in/{i}").segment
            write(mnt / ".ctl/seal", b"1")
            data = read(mnt / f"wal/{segment}")
            check_eq(os.stat(mnt / f"wal/{segment}").st_size, len(data), "st_size in wal/")
            check_eq(parse_frames(data)[0][-1].payload, b"atom %d" % i, "the last frame in wal/")
            offsets = [f.offset for f in parse_frames(data)[0]]
            check_eq(sorted(int(n) for n in os.listdir(mnt / f"atoms/{segment}")), offsets, "atoms/")


def test_nothing_stays_staged():
    """Neither memory nor scratch files grow with what was written and closed."""
    with Store() as store, store.mount() as mnt:
        for i in range(100):
            write(mnt / f"atoms/in/{i}", random_bytes(200_000))
        fds = len(os.listdir(f"/proc/{mnt.pid}/fd"))
        for i in range(100, 300):
            write(mnt / f"atoms/in/{i}", random_bytes(200_000))
        check(len(os.listdir(f"/proc/{mnt.pid}/fd")) <= fds + 5, "descriptors of the daemon grow")
        if not SANITIZED:
            check(mnt.daemon.memory()[1] < 64 * MIB, f"memory: {mnt.daemon.memory()}")
