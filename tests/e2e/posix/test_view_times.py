"""A computed directory has a new time whenever it lists other names, so tools that skip unchanged directories miss nothing."""
import os

import pytest

from lib import (Store, append, frame, let_time_pass, need, new_uuid, protofs, publish, put, read, shell, temporary_dir, wait_for,
                 write)


def survey(mnt):
    """The time and the names of each directory. Another process lists them, since a listing binds its process to one state."""
    let_time_pass(0.05, "the kernel caches the attributes of the views for 20 ms")
    found = {}
    lines = shell(r"find . .protofs .protofs/{atoms,roots,space,wal,snap} -ignore_readdir_race -printf '%y %T@ %p\n'", cwd=mnt).out
    for kind, time, path in map(str.split, lines.splitlines()):
        if kind == "d":
            found[path] = time, set()
        if "/" in path:
            found[os.path.dirname(path)][1].add(path)
    return found


def test_a_new_listing_has_a_new_time():
    segment = f"space/{new_uuid()}"
    with Store() as store, store.mount("noatime") as mnt:
        steps = {
            "a file": lambda: write(mnt / "file", b"1"),
            "the first atom": lambda: put(mnt, b"atom"),
            "a write": lambda: append(mnt / "file", b"2", sync=False),
            "a record": lambda: write(mnt / "atoms/in/a", b"a"),
            "a rename": lambda: os.rename(mnt / "atoms/in/a", mnt / "atoms/in/b"),
            "the first root": lambda: protofs("root", "set", mnt, "b"),
            "another root": lambda: publish(mnt, put(mnt, b"root")),
            "a prune": lambda: protofs("prune", mnt, "--keep-roots", "1", "--yes"),
            "a segment": lambda: append(mnt / segment, frame(b"1")),
            "an append": lambda: append(mnt / segment, frame(b"2")),
            "an auxiliary file": lambda: write(mnt / "space/auxiliary", b"x"),
            "two snapshots": lambda: [os.mkdir(mnt / f"snap/{name}") for name in "ab"],
            "deleting the older one": lambda: os.rmdir(mnt / "snap/a"),
            "a removal and a remount": lambda: (os.unlink(mnt / "atoms/by-name/b"), mnt.remount()),
        }
        before = survey(mnt)
        for what, step in steps.items():
            step()
            after = survey(mnt)
            changed = [path for path in before.keys() & after.keys() if before[path][1] != after[path][1]]
            assert changed and not [path for path in changed if before[path][0] == after[path][0]], what
            before = after


@pytest.mark.short
def test_the_times_stay_while_a_process_copies():
    """tar compares the times of each directory before and after it has read all that is below it."""
    def times():
        return [(attr.st_mtime_ns, attr.st_ctime_ns) for attr in map(os.fstat, opened)]

    def times_for_others():
        return set(shell("stat -c %.9Y . records", cwd=mnt / ".protofs/data").out.split())

    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/a", b"a")
        opened = []
        for path in "", "atoms", "records":
            opened.append(os.open(mnt / f".protofs/data/{path}", os.O_RDONLY))
            os.listdir(opened[-1])
        own, others = times(), times_for_others()
        write(mnt / "atoms/in/b", b"b")
        wait_for(lambda: not others & times_for_others(), "new times for other processes")
        assert times() == own
        for fd in opened:
            os.close(fd)


def test_unison_mirrors_every_record():
    need("unison")

    def mirror(idle=2):
        let_time_pass(idle, "Unison skips only a directory whose time is not recent")
        shell(f"HOME={scratch} unison {mnt} {scratch}/copy -force {mnt} -batch -times -ui text")

    with temporary_dir() as scratch, Store() as store, store.mount() as mnt:
        write(mnt / "file", b"x")
        mirror()
        for first in 0, 5:
            mirror(0)
            for i in range(first, first + 5):
                write(mnt / f"atoms/in/{i}", b"%d" % i)
            mirror(0.05)
            mirror()
            assert len(os.listdir(f"{scratch}/copy/.protofs/data/records")) == first + 5
        mirror(0)
        mirror(7)  # the recovery point has expired, and must stay in the copy
        with Store(init=False) as restored:
            protofs("restore", f"{scratch}/copy", restored)
            with restored.mount() as there:
                assert [read(there / f"atoms/in/{i}") for i in range(10)] == [b"%d" % i for i in range(10)]
