"""atoms/by-name shows the names of atoms/in as regular files."""
import errno
import mmap
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_lib import Cluster
from lib import (MIB, PROTOFS, Store, add_dangling_name, append, check_errno, close_dead, errors_text, need, protofs, random_bytes, read,
                 run, shell, wait_for, wait_released, write)

pytestmark = pytest.mark.each_namespace

OLD, NEW = b'{"name": "ada"}\n', b'{"name": "grace"}\n'


@pytest.fixture
def mnt():
    with Store() as store, store.mount() as mounted:
        write(mounted / "atoms/in/a.json", OLD)
        assert read(mounted / "atoms/in/a.json") == OLD  # the kernel has cached the link
        yield mounted


@pytest.fixture
def empty():
    with Store() as store, store.mount("flush_interval=600000") as mounted:
        yield mounted


def at(mnt, name=""):
    return mnt / f"atoms/by-name/{name}"


def contents(directory):
    return {name: read(f"{directory}/{name}") for name in os.listdir(directory)}


def records(mnt):
    found = contents(at(mnt))
    assert contents(mnt / "atoms/in") == found
    return found


def pointer(mnt, name):
    text = os.getxattr(at(mnt, name), "user.protofs.pointer").decode()
    assert os.readlink(mnt / f"atoms/in/{name}") == f"../{text}"
    return text


def atom_count(mnt):
    return sum(len(os.listdir(mnt / f"atoms/{name}")) for name in os.listdir(mnt / "atoms") if name != "in")


@pytest.mark.short
def test_tools_see_the_contents(mnt, tmp_path):
    want = {"a.json": OLD, "large": random_bytes(MIB + 1)}
    write(at(mnt, "large"), want["large"])
    assert shell("grep -rl '\"ada\"' .; find . -type f -size +1000", cwd=at(mnt)).out.split() == ["./a.json", "./large"]
    shell(f"cp -a {at(mnt)} cp && rsync -a {at(mnt)} rsync && mkdir tar && tar c -C {at(mnt)} . | tar x -C tar", cwd=tmp_path)
    for tool in "cp", "rsync", "tar":
        assert contents(tmp_path / tool) == want
    assert all(entry.inode() == entry.stat().st_ino for entry in os.scandir(at(mnt)))
    assert "by-name" not in os.listdir(mnt / "atoms")


VIM = "vim -Nu NONE -i NONE -es -c 'set writebackup backupskip= backupcopy={}' -c '%s/ada/grace/e | wq' a.json"
WRITERS = {
    "shell": "cat $S > a.json",
    "group": "sh -c 'head -c 5 $S; tail -c +6 $S' > a.json",
    "cp": "cp $S .",
    "cp-a": "cp -a $S .",
    "install": "install $S .",
    "tar": "tar c -C ${S%/*} a.json | tar x",
    "rsync": "rsync -aI $S .",
    "inplace": "rsync -aI --inplace $S .",
    "dd": "dd if=$S of=a.json bs=3 conv=notrunc,fsync",
    "sed": "sed -i s/ada/grace/ a.json",
    "mv": "cp $S tmp && mv tmp a.json",
    "vim-in-place": VIM.format("yes"),
    "vim-rename": VIM.format("no"),
}


def test_each_tool_replaces_a_record_and_keeps_an_unchanged_one(mnt, tmp_path, daemons_apart):
    need("vim")
    write(tmp_path / "a.json", NEW)
    for tool, script in WRITERS.items():
        write(at(mnt, "a.json"), OLD)
        pointers = [pointer(mnt, "a.json")]
        for _ in range(2):
            shell(f"export S={tmp_path}/a.json; {script}", cwd=at(mnt))
            assert records(mnt) == {"a.json": NEW}, tool
            assert os.getxattr(at(mnt, "a.json"), "user.protofs.format") == b"json", tool
            pointers.append(pointer(mnt, "a.json"))
        assert pointers[0] != pointers[1], tool
        assert pointers[1] == pointers[2] or (daemons_apart and tool == "group"), tool  # there, the close of each child counts


@pytest.mark.short
def test_the_name_moves_at_the_close_and_a_reader_keeps_the_old_record(mnt):
    with open(at(mnt, "a.json"), "rb", buffering=0) as reader, mmap.mmap(reader.fileno(), 0, prot=mmap.PROT_READ) as mapped:
        with open(at(mnt, "a.json"), "wb", buffering=0) as writer:
            writer.write(NEW)
            assert records(mnt) == {"a.json": OLD}
        assert records(mnt) == {"a.json": NEW}
        os.unlink(at(mnt, "a.json"))
        assert not os.path.lexists(mnt / "atoms/in/a.json")
        assert (mapped[:], reader.read(), os.fstat(reader.fileno()).st_size) == (OLD, OLD, len(OLD))


def test_a_repeated_rsync_stores_nothing(empty, tmp_path):
    want = {"a.json": OLD, "empty": b"", "invalid.json": b"{", ".env.backup": b"x", ".b.json": NEW}
    for name, data in want.items():
        write(tmp_path / name, data)
        os.utime(tmp_path / name, (10**9, 10**9))
    run(["rsync", "-a", f"{tmp_path}/", at(empty)])
    wait_released(empty)
    empty.remount()
    assert ">f" not in run(["rsync", "-ai", f"{tmp_path}/", at(empty)]).out
    run(["rsync", "-a", "--ignore-times", f"{tmp_path}/", at(empty)])
    assert (records(empty), atom_count(empty)) == (want, len(want))


def test_a_time_that_is_set_during_the_release_of_an_empty_file_stays(mnt):
    names = [at(mnt, str(n)) for n in range(300)]
    for time in 1000, 2000:  # of new records, and of replaced ones
        for name in names:
            write(name, b"")
            os.utime(name, (time, time))
        wait_released(mnt)
        assert {os.stat(name).st_mtime for name in names} == {time}


def test_mv_takes_the_contents_along(mnt):
    run(["mv", at(mnt, "a.json"), mnt / "atoms/in/"], ok=1)
    run(["mv", mnt / "atoms/in/a.json", at(mnt)], ok=1)
    check_errno(errno.EPERM, "a rename into the same names", os.rename, at(mnt, "a.json"), mnt / "atoms/in/b")
    run(["mv", at(mnt, "a.json"), mnt / "done"])
    assert (records(mnt), read(mnt / "done"), os.path.islink(mnt / "done")) == ({}, OLD, False)
    shutil.move(mnt / "done", at(mnt, "b"))
    assert records(mnt) == {"b": OLD}


def test_appending_truncating_and_touching(mnt):
    before = pointer(mnt, "a.json")
    run(["touch", "-d", "@1000", at(mnt, "a.json")])
    assert (pointer(mnt, "a.json"), os.stat(at(mnt, "a.json")).st_mtime, os.lstat(mnt / "atoms/in/a.json").st_mtime) == (before, 1000, 1000)
    append(at(mnt, "a.json"), NEW)
    assert records(mnt) == {"a.json": OLD + NEW} and os.stat(at(mnt, "a.json")).st_mtime > 1000
    os.truncate(at(mnt, "a.json"), 3)
    assert records(mnt) == {"a.json": OLD[:3]}
    shell(": > a.json", cwd=at(mnt))
    wait_for(lambda: read(at(mnt, "a.json")) == b"", "the empty record")
    shell("set -e; for i in {1..30}; do : > $i; echo x > $i; : > $i; echo a > $i; echo b >> $i; done", cwd=at(mnt))
    wait_released(mnt)
    assert records(mnt) == {"a.json": b""} | {str(i): b"a\nb\n" for i in range(1, 31)}


def test_a_writer_follows_its_name(mnt):
    with open(at(mnt, "a.json"), "wb") as writer:
        writer.write(NEW)
        os.rename(mnt / "atoms/in/a.json", mnt / "atoms/in/b.json")
    assert records(mnt) == {"b.json": NEW}
    with open(at(mnt, "b.json"), "wb") as writer:
        writer.write(OLD)
        os.unlink(at(mnt, "b.json"))
    assert records(mnt) == {}


def test_concurrent_writers_mix_nothing_and_lose_no_append(mnt):
    versions = [b'"%s"' % (b"%d" % n * 3000 * n) for n in range(1, 4)]

    def work(n):
        for i in range(100):
            write(at(mnt, "a.json"), versions[n])
            assert read(at(mnt, "a.json")) in versions
            write(at(mnt, "log"), b"%d.%d\n" % (n, i), os.O_WRONLY | os.O_CREAT | os.O_APPEND)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(work, range(3)))
    assert len(set(records(mnt)["log"].split())) == 300
    write(at(mnt, "a.json"), NEW)
    os.unlink(at(mnt, "log"))
    assert records(mnt) == {"a.json": NEW} and not os.path.exists(at(mnt, "log"))


@pytest.mark.sees_callers("to tell a kill from an exit")
def test_a_killed_writer_leaves_the_old_record(mnt):
    for flag, data in ("O_TRUNC", b""), ("O_TRUNC", b"{"), ("O_RDONLY", b"{"):
        script = f"import os; os.write(os.open('{at(mnt, 'a.json')}', os.O_WRONLY | os.{flag}), {data}); os.kill(os.getpid(), 9)"
        assert subprocess.run([sys.executable, "-c", script]).returncode == -9
        wait_released(mnt)
        assert records(mnt) == {"a.json": OLD}
    for sh in "bash", "dash":  # the redirection closes a duplicate
        subprocess.run([sh, "-c", '{ echo "{"; echo progress >&2; kill -9 $$; } > a.json'], cwd=at(mnt), stderr=subprocess.DEVNULL)
        assert records(mnt) == {"a.json": OLD}
    assert "a.json lacks its last change: its writer was killed" in errors_text(mnt)


DIES = "sh -c 'echo killed; kill -9 $$'"
SHARED_WRITES = {
    "beside another appender": (f"exec 3>>log; echo a >&3; {DIES} >>log; echo b >&3", "a killed b"),
    "after the other's last write": (f"exec 3>>log; /bin/echo a >&3; {DIES} >>log", "a killed"),
    "before the other's first write": (f"exec 3>>log; {DIES} >>log; echo a >>log; echo b >&3", "killed a b"),
    "without having written": ("exec 3>>log; /bin/echo a >&3; sh -c 'exec 4>>log; kill -9 $$'", "a"),
    "as a child": (f"exec >>log; echo a; {DIES}", "a killed"),
    "as the first child": (f"exec >>log; {DIES}; /bin/echo a", "killed a"),
    "as the parent": ("exec >>log; /bin/echo a; echo killed; kill -9 $$", "a killed"),
    "before its child writes": ("exec >>log; (while kill -0 $$; do :; done; echo a) & echo killed; kill -9 $$", "killed a"),
    "in the output of a script": (f"exec >log; echo old a; {DIES}; echo b", "a killed b"),
    "as the only appender": (f"{DIES} >>log", "killed"),
}


@pytest.mark.parametrize("exists", [False, True], ids=["new", "existing"])
def test_a_killed_writer_costs_no_other_its_writes(empty, exists):
    for name, (script, want) in SHARED_WRITES.items():
        if exists:
            write(at(empty, name), b"old ")
        subprocess.run(["bash", "-c", script.replace("log", f'"{name}"') + "; true"], cwd=at(empty))
        words = ["old"] * (exists or "old" in script) + want.split()
        wait_for(lambda: os.path.islink(empty / f"atoms/in/{name}") and read(at(empty, name)).decode().split() == words, name)


@pytest.mark.parametrize("exists", [False, True], ids=["new", "existing"])
def test_an_open_appender_does_not_undo_a_replacement(mnt, exists):
    """That is how logrotate's copytruncate and `: > log` empty a log."""
    log = at(mnt, "log")
    if exists:
        write(log, b"old ")
    with open(log, "ab", buffering=0) as appender:
        appender.write(b"a ")
        os.fsync(appender.fileno())
        write(log, b"")
        wait_for(lambda: read(log) == b"", "the emptied record")
        appender.write(b"b ")
        write(log, b"new ")
        append(log, b"c ")
        assert read(log) == b"new c "
        appender.write(b"d")
    assert records(mnt)["log"] == b"new c d"


REPLACEMENTS = {
    "put": """echo '{"id":"log"}' | "$PROTOFS" put --lines --key id "$MNT" """,
    "revert": '"$PROTOFS" revert log.json --snapshot before --force',
    "rename": "cp want.json new.json; mv new.json log.json",
    "rename in atoms/in": "cd ../in; cat want.json >new.json; mv new.json log.json",
    "ln": 'cd ../in; ln -sf "$(readlink want.json)" log.json',
    "rm and ln": 'rm log.json; cd ../in; ln -s "$(readlink want.json)" log.json',
}


@pytest.mark.parametrize("state", ["new", "existing", "unsynced"])
def test_an_appender_loses_its_name_to_a_new_link(state):
    """As after a rename over an ordinary file, it keeps writing to a file without a name."""
    want = b'{"id":"log"}'
    with Store() as store, store.mount() as mnt:
        log = mnt / ".protofs/atoms/by-name/log.json"
        for name in "log.json", "want.json":
            write(mnt / f".protofs/atoms/by-name/{name}", want)
        protofs("snapshot", "create", mnt, "before")
        for how, script in REPLACEMENTS.items():
            if state == "new":
                os.unlink(log)
            elif how == "revert":
                write(log, b"{}")
            with open(log, "ab", buffering=0) as appender:
                appender.write(b" ")
                if state != "unsynced":
                    os.fsync(appender.fileno())
                shell(f"set -e; PROTOFS='{PROTOFS}' MNT='{mnt}'; {script}", cwd=os.path.dirname(log))
                appender.write(b"late")
            wait_released(mnt)
            assert read(log).rstrip() == want, how
            write(log, want)


def test_a_failed_write_leaves_the_old_record(empty):
    write(at(empty, "a"), OLD)
    protofs("config", "set", empty, "quota=1M")
    assert "quota" in shell("head -c 3M /dev/zero > a", cwd=at(empty), ok=1).err
    wait_released(empty)
    assert records(empty) == {"a": OLD}


@pytest.mark.short
def test_a_crash_leaves_the_old_record_or_the_new_one(empty):
    for name in "synced", "closed", "open":
        write(at(empty, name), OLD)
    fd = os.open(at(empty, "open"), os.O_WRONLY | os.O_TRUNC)
    os.write(fd, NEW)
    write(at(empty, "synced"), NEW, sync=True)
    write(at(empty, "empty"), b"", sync=True)
    write(at(empty, "closed"), NEW)
    empty.kill9()
    close_dead(fd)
    empty.start()
    assert records(empty) in [{"synced": NEW, "closed": either, "open": OLD, "empty": b""} for either in (OLD, NEW)]


def test_an_empty_record_survives_gc_and_a_copy(empty, tmp_path):
    want = {"a": OLD, "empty.json": b""}
    for name, data in want.items():
        write(at(empty, name), data, sync=True)
    empty.remount()
    protofs("gc", empty, "--atoms", "--force")
    run(["rsync", "-a", f"{empty}/", tmp_path])
    with Store() as store, store.mount() as other:
        run(["rsync", "-a", f"{tmp_path}/", other])
        assert records(other) == want


def test_a_record_without_its_atom_fails_until_it_is_replaced(empty):
    add_dangling_name(empty, "a")
    assert "Input/output error" in run(["tar", "c", "-C", at(empty), "."], ok=2).err
    check_errno(errno.EIO, "an append", append, at(empty, "a"), NEW)
    assert "missing or corrupt" in errors_text(empty)
    write(at(empty, "a"), NEW)
    assert records(empty) == {"a": NEW}


def test_followers_read_records_and_a_failover_keeps_them():
    with Cluster(3, patient=True) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        for data in OLD, NEW:
            write(at(leader, "a.json"), data, sync=True)
            wait_for(lambda: contents(at(follower)) == {"a.json": data}, "the record on a follower")
        check_errno(errno.EROFS, "a write", os.open, at(follower, "a.json"), os.O_WRONLY)
        check_errno(errno.EROFS, "a new time", os.utime, at(follower, "a.json"))
        leader.kill9()
        append(at(cluster.leader(), "a.json"), OLD)
        assert records(cluster.leader()) == {"a.json": NEW + OLD}


@pytest.mark.root("to act as another user")
def test_a_failure_or_an_unlink_in_the_copy_concerns_no_other_user():
    with Store() as store, store.mount("allow_other,private_views=no,uid=5") as mnt:
        os.chmod(store.base, 0o755)
        os.chmod(mnt / "atoms/in", 0o777)
        write(mnt / "space/auxiliary", OLD)
        os.unlink(mnt / ".protofs/data/space/auxiliary")
        assert run(["cat", mnt / ".protofs/data/space/auxiliary"], user=5).out == OLD.decode()
        run(["ln", "-s", "no-atom", mnt / "atoms/in/link"], user=65534, ok=1)
        assert "target of a symlink" in errors_text(mnt) and read(mnt / ".ctl/last-error") == b""
