"""The kernel caches the records of atoms/by-name, and no change leaves one stale."""
import json
import os
import stat
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import chain, product

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from lib import PROTOFS, Store, append, protofs, read, run, shell, temporary_dir, wait_for, write

pytestmark = pytest.mark.each_namespace

RECORDS, LINKS = ".protofs/atoms/by-name", ".protofs/atoms/in"
RECENT = 8192  # the daemon keeps the nodes of so many lookups


@pytest.fixture(params=["", "d/e/"], ids=["top", "nested"])
def where(request):
    return request.param


@pytest.fixture
def mnt():
    with Store() as store, store.mount() as mounted:
        os.makedirs(mounted / f"{RECORDS}/d/e")
        yield mounted


def put_lines(mnt, where, values):
    protofs("put", mnt, "--lines", "--key", "id", *(["--into", where] if where else []),
            input="".join(json.dumps(value) + "\n" for value in values))


def replies(mnt):
    """Each is one write call of the daemon."""
    return int(read(f"/proc/{mnt.pid}/io").split(b"syscw:")[1].split()[0])


def listed(directory):
    """What ls -l shows of the records. It opens none, so the daemon cannot correct the kernel."""
    found = {}
    for entry in os.scandir(directory):
        attr = entry.stat(follow_symlinks=False)
        if not entry.is_dir():
            assert stat.S_ISREG(attr.st_mode) and entry.inode() == attr.st_ino
            found[entry.name] = attr.st_size, attr.st_mtime_ns, attr.st_ino
    return found


def check_fresh(mnt, where, want):
    sizes = {}
    for name in "a.json", "b.json", "c":  # without a listing, which may refresh them
        if os.path.exists(mnt / f"{RECORDS}/{where}{name}"):
            sizes[name] = os.stat(mnt / f"{RECORDS}/{where}{name}").st_size
    assert sizes == {name: len(data) for name, data in want.items()}
    links = {name: os.lstat(mnt / f"{LINKS}/{where}{name}") for name in os.listdir(mnt / f"{LINKS}/{where}") if name != "d"}
    assert listed(mnt / f"{RECORDS}/{where}") == {name: (len(want[name]), link.st_mtime_ns, link.st_ino) for name, link in links.items()}
    assert {name: read(mnt / f"{RECORDS}/{where}{name}") for name in links} == want


def forget_nodes(mnt):
    """A lookup of a file that is being written is never cached."""
    with open(mnt / f"{RECORDS}/busy", "wb"):
        for _ in range(RECENT):
            os.stat(mnt / f"{RECORDS}/busy")
        os.unlink(mnt / f"{RECORDS}/busy")


def test_a_second_listing_makes_almost_no_request(mnt, where):
    count = 3000
    put_lines(mnt, where, ({"id": n} for n in range(count)))
    mnt.remount()
    for most in 1.5 * count, count / 20:
        def is_cheap():  # a busy machine may reclaim the caches
            before = replies(mnt)
            assert run(["ls", "-l", mnt / f"{RECORDS}/{where}"]).out.count(".json") == count
            return replies(mnt) - before < most
        assert is_cheap() or is_cheap()


A, B, C = b'{"id": "a"}\n', b'{"id": "b", "n": 1}\n', b"[1, 2]"
BEFORE = {"a.json": A, "b.json": B, "c": C}
CHANGES = {
    "printf 1 >$R/a.json": {"a.json": b"1"},
    ": >$R/a.json": {"a.json": b""},
    "printf 1 >>$R/c": {"c": C + b"1"},
    "truncate -s 2 $R/c": {"c": C[:2]},
    "rm $R/a.json": {"a.json": None},
    "mv $R/a.json $R/b.json": {"a.json": None, "b.json": A},
    "mv $R/c $R/a.json": {"c": None, "a.json": C},  # converts the atom
    "cp $R/a.json $R/t && stat $R/t && mv $R/t $R/a.json": {},  # reuses the atom
    "mv $R/c $R/t && printf 1 >>$R/t && mv $R/t $R/c": {"c": C + b"1"},
    "touch -d 2001-01-01 $R/a.json": {},
    "touch -h -d 2001-01-01 $L/a.json": {},
    "mv $L/a.json $L/b.json": {"a.json": None, "b.json": A},
    "printf 1 >$L/t && mv $L/t $L/c": {"c": b"1"},
    "ln -sf $(readlink $L/a.json) $L/c": {"c": A},
    "echo '{\"id\":\"a\"}' | protofs put $M --lines --key id $INTO": {"a.json": b'{"id":"a"}\n'},
    "protofs snapshot create $M s && printf 1 >$R/c && rm $R/a.json && ls -l $R && protofs revert $R/c $R/a.json --snapshot s"
    " && protofs snapshot delete $M s": {},
    "protofs gc $M --atoms --compact --all --force && protofs gc $M --all": {},
}


def test_each_change_shows_at_once(mnt, where):
    env = {**os.environ, "M": str(mnt), "INTO": f"--into {where}" if where else "",
           **{name: mnt / f"{top}/{where}" for name, top in (("R", RECORDS), ("L", LINKS))}}
    for script, changed in CHANGES.items():
        print(script)
        for name, data in BEFORE.items():
            write(mnt / f"{RECORDS}/{where}{name}", data)
        for _ in range(2):
            check_fresh(mnt, where, BEFORE)
        shell(f'protofs() {{ "{PROTOFS}" "$@"; }}; {script}', env=env)
        check_fresh(mnt, where, {name: data for name, data in {**BEFORE, **changed}.items() if data is not None})


def test_an_unfinished_file_hides_the_cached_record(mnt, where):
    write(mnt / f"{RECORDS}/{where}c", C)
    wait_for(lambda: listed(mnt / f"{RECORDS}/{where}")["c"][0] == len(C), "the record")
    with open(mnt / f"{LINKS}/{where}t", "wb", buffering=0) as file:
        file.write(b"1")
        assert "t" in os.listdir(mnt / f"{RECORDS}/{where}")
        os.rename(mnt / f"{LINKS}/{where}t", mnt / f"{LINKS}/{where}c")
        assert os.stat(mnt / f"{RECORDS}/{where}c").st_size == 1 and "t" not in os.listdir(mnt / f"{RECORDS}/{where}")
    check_fresh(mnt, where, {"c": b"1"})


def test_a_cached_record_works_after_the_daemon_has_dropped_its_node(mnt, where):
    paths = [mnt / f"{RECORDS}/{where}{n}" for n in range(7)]
    for path in paths:
        write(path, b"old")
    mnt.remount()
    listed(mnt / f"{RECORDS}/{where}")
    forget_nodes(mnt)
    assert read(paths[0]) == b"old"
    write(paths[1], b"new")
    append(paths[2], b"er")
    os.truncate(paths[3], 1)
    os.utime(paths[4], (1, 1))
    os.rename(paths[5], paths[6])
    append(paths[6], b"est")
    assert [read(path) for path in paths[:5] + paths[6:]] == [b"old", b"new", b"older", b"o", b"old", b"oldest"]
    assert os.stat(paths[4]).st_mtime == 1


@pytest.mark.sees_callers
def test_no_append_is_lost_or_refused_among_listings(mnt, where):
    directory = mnt / f"{RECORDS}/{where}"
    for n in range(100):
        write(f"{directory}{n}", b"")
    mnt.remount()
    listed(directory)

    def work(letter):
        for n in range(100):
            append(f"{directory}{n}", letter, sync=False)
            if n % 10 == 0:
                run(["ls", "-l", directory])

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(work, (b"a", b"b", b"c")))
    assert {bytes(sorted(read(f"{directory}{n}"))) for n in range(100)} == {b"abc"}


def test_changes_through_both_directories_do_not_wait_for_each_other(mnt):
    """Each would otherwise wait a second for the kernel's lock that the other holds."""
    put_lines(mnt, "", ({"id": n} for n in range(2000)))
    os.mkdir(mnt / f"{RECORDS}/moved")
    for top in RECORDS, LINKS:
        run(["ls", "-l", mnt / top])
    shell(f"(cd {mnt / RECORDS} && rm *[02468].json) & cd {mnt / LINKS} && mv *[13579].json moved && wait", timeout=120)
    assert not any(os.path.lexists(mnt / f"{top}/{n}.json") for top in (RECORDS, LINKS) for n in range(2000))


def test_a_rollback_and_a_replica_show_the_present(where):
    with temporary_dir() as top, Store("--cloud", f"file://{top}/b") as store, Store(init=False) as clone:
        with store.mount() as mnt:
            os.makedirs(mnt / f"{RECORDS}/d/e")
            write(mnt / f"{RECORDS}/{where}c", C)
            protofs("snapshot", "create", mnt, "s")
            flush(mnt)
            protofs("clone", f"file://{top}/b", clone)
            with clone.mount("follow") as replica:
                check_fresh(replica, where, {"c": C})
                write(mnt / f"{RECORDS}/{where}c", b"1")
                flush(mnt)
                wait_for(lambda: os.stat(replica / f"{RECORDS}/{where}c").st_size == 1, "the replica to follow")
        protofs("snapshot", "rollback", store, "s", "--atoms")
        with store.mount() as mnt:
            check_fresh(mnt, where, {"c": C})


def test_with_writers_any_no_member_is_stale():
    with Cluster(3, "writers=any", patient=True) as cluster:
        leader = cluster.leader()
        os.mkdir(leader / f"{RECORDS}/d")
        with ExitStack() as stack:  # a path walk would refresh a member before it reaches the directory
            opened = {where: [os.open(member / f"{RECORDS}/{where}", os.O_PATH) for member in (leader, *cluster.followers())]
                      for where in ("", "d/")}
            for fd in chain(*opened.values()):
                stack.callback(os.close, fd)
            for size, where in product(range(1, 30), opened):
                write(leader / f"{RECORDS}/{where}a", b"x" * size)
                assert [os.stat("a", dir_fd=fd).st_size for fd in opened[where]] == [size] * 3
