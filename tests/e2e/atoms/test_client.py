"""A client that makes ProtoDB's system calls works on space/ unchanged, and every view agrees on what it wrote."""
import errno
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import time
import uuid

import pytest

import protodb_client as pdb
from lib import (HERE, JSON, MIB, PATIENCE, RAW, Pointer, Store, append, check, check_eq, check_errno, check_in, die_with_parent,
                 fail, frame, need, new_uuid, publish, put, random_bytes, read, rng, run, shell, temporary_dir, wait_for, write)

pytestmark = pytest.mark.each_namespace

CLIENT = ["/usr/bin/python3", "-B", os.path.join(HERE, "protodb_client.py")]
COMMITS = int(os.environ.get("COMMITS") or 40)


def client(space, *args, ok=0, **kwargs):
    return run([*CLIENT, space, "--seed", str(rng.getrandbits(32)), *args], ok=ok, **kwargs)


def start_client(space, *args):
    return subprocess.Popen([*CLIENT, space, "--seed", str(rng.getrandbits(32)), *map(str, args)],
                            stdin=subprocess.DEVNULL, preexec_fn=die_with_parent)


def check_acknowledged(chain, log):
    """Every acknowledged commit must be in the chain."""
    there = {(client, n, tuple(pointer)) for client, n, pointer in chain}
    for line in pdb.acknowledged(log):
        check((line["client"], line["n"], tuple(line["root"])) in there,
              f"the acknowledged commit {line['n']} of {line['client']} is lost: {line['root']}")


def check_views(mnt, chain):
    """The same history through wal/, atoms/ and roots/."""
    check_eq(pdb.walk(f"{mnt}/.protofs/wal", start=chain[0][2]), chain, "the chain through wal/")
    # Atoms: the payload alone, for each root atom and what it refers to.
    for _, _, (segment, offset) in chain:
        payload = read(f"{mnt}/atoms/{segment}/{offset}")
        body = json.loads(payload)
        check_eq(read(f"{mnt}/atoms/{segment}/{offset}.frame"), frame(payload, JSON), "the frame of a root atom")
        for name, at, format, digest in body["atoms"]:
            atom = read(f"{mnt}/atoms/{name}/{at}")
            check_eq(pdb.digest(atom), digest, f"digest of atoms/{name}/{at}")
            check_eq(os.stat(f"{mnt}/atoms/{name}/{at}").st_size, len(atom), f"st_size of atoms/{name}/{at}")
            if format == JSON:
                check_eq(json.loads(read(f"{mnt}/atoms/{name}/{at}.json")), json.loads(atom), "the JSON of an atom")
    # Roots: dense, and in the order of the chain.
    seqs = sorted(int(n) for n in os.listdir(f"{mnt}/.protofs/roots") if n.isdigit())
    check_eq(seqs, list(range(1, len(chain) + 1)), "the roots' numbers")
    for seq, (_, _, pointer) in zip(seqs, reversed(chain)):
        root = json.loads(read(f"{mnt}/.protofs/roots/{seq}"))
        check_eq((root["transaction_id"], root["offset"]), tuple(pointer), f"roots/{seq}")
        check_eq(root["seq"], seq, f"seq of roots/{seq}")
    check_eq(json.loads(read(f"{mnt}/.protofs/roots/current"))["seq"], seqs[-1], "roots/current")
    check_eq(os.readlink(f"{mnt}/.protofs/roots/current"), str(seqs[-1]), "where roots/current points")


def check_space_names(mnt):
    for name in os.listdir(f"{mnt}/.protofs/space"):
        check(re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|space_root|space_root\.lock", name),
              f"space/ lists {name}")


def history_survives(mode):
    with Store() as store, store.mount() as mnt:
        log = f"{store.base}/ack"
        client(mnt / "space", "--mode", mode, "--commits", COMMITS, "--ack", log)
        chain = pdb.walk(mnt / "space")
        check_eq(len(chain), COMMITS, "commits in the chain")
        check_acknowledged(chain, log)
        check_space_names(mnt)
        if mode != "seed":  # there several dangling roots become one published root
            check_views(mnt, chain)
        mnt.remount()
        check_eq(pdb.walk(mnt / "space"), chain, "the chain after a clean stop")
        client(mnt / "space", "--mode", mode, "--commits", 5, "--name", "second", "--ack", log)
        longer = pdb.walk(mnt / "space")
        check_eq(longer[5:], chain, "the old chain below the new commits")
        mnt.kill9()
        mnt.start()
        again = pdb.walk(mnt / "space")
        if mode == "seed":  # never fsynced: all that was published is there, whole
            check_eq(again[-len(chain):], chain, "the chain from before the kill -9")
        else:
            check_eq(again, longer, "the chain after kill -9")
            check_acknowledged(again, log)
            check_views(mnt, again)
        mnt.umount()
        store.fsck("--deep")


@pytest.mark.short
def test_history_of_a_client_that_flushes_and_syncs_before_the_root():
    history_survives("shim")


def test_history_of_a_client_that_flushes_before_the_root():
    history_survives("flushed")


def test_history_of_a_client_as_protodb_is():
    history_survives("seed")


def test_two_processes_contend_for_the_lock(daemons_apart):
    with Store() as store, store.mount(*[] if daemons_apart else ["fence_root"]) as mnt:
        log = f"{store.base}/ack"
        clients = [start_client(mnt / "space", "--mode", mode, "--commits", COMMITS, "--name", mode, "--ack", log)
                   for mode in ("shim", "flushed")]
        for process in clients:
            check_eq(process.wait(PATIENCE), 0, "exit code of a client")
        chain = pdb.walk(mnt / "space")
        check_eq(len(chain), 2 * COMMITS, "commits of both: none overwrote the other's root")
        check_acknowledged(chain, log)
        for mode in ("shim", "flushed"):
            check_eq([n for client, n, _ in chain if client == mode], list(range(COMMITS))[::-1], f"commits of {mode}")
        check_views(mnt, chain)
        mnt.remount()
        check_views(mnt, pdb.walk(mnt / "space"))


def check_dropped(mnt, pointer):
    """The dropped root is reported in .ctl/errors and .ctl/status."""
    wait_for(lambda: f"the root {pointer} was dropped" in read(mnt / ".ctl/errors").decode(), "a line in .ctl/errors", 60)
    check_in(f"the root {pointer}: its data was never written", read(mnt / ".ctl/status").decode(), ".ctl/status")


def read_root(mnt):
    return Pointer.of_json(read(mnt / "space/space_root"))


@pytest.mark.short
def test_a_held_root_is_dropped_when_its_last_writer_closes():
    with Store() as store, store.mount() as mnt:
        publish(mnt, first := put(mnt, b"first"))
        path = mnt / f"space/{new_uuid()}"
        writers = [os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND) for _ in range(2)]
        publish(mnt, held := Pointer(os.path.basename(path), 0))
        os.close(writers[0])
        check_eq(read_root(mnt), held, "space_root while a client can still write its bytes")
        os.write(writers[1], frame(b"half of it")[:10])
        os.close(writers[1])
        wait_for(lambda: read_root(mnt) == first, "the newest published root in space_root", 60)
        check_dropped(mnt, held)
        check_eq(json.loads(read(mnt / "roots/current"))["seq"], 1, "roots/current")
        # If the client writes all the bytes before it closes the segment, the root stays valid.
        append(path, frame(b"half of it")[10:])
        publish(mnt, held)
        check_eq(read_root(mnt), held, "space_root, once the bytes are there")
        check_eq(json.loads(read(mnt / "roots/current"))["seq"], 2, "roots/current")


@pytest.mark.short
def test_a_client_that_outlives_a_restart_gets_an_error():
    """The restart discarded the client's segment. ProtoDB holds the lock while it publishes."""
    with Store() as store, store.mount() as mnt:
        publish(mnt, first := put(mnt, b"first"))
        lost = Pointer(new_uuid(), 0)
        lock = os.open(mnt / "space/space_root.lock", os.O_RDWR | os.O_CREAT)
        fcntl.flock(lock, fcntl.LOCK_EX)
        check_errno(errno.ENODATA, "a root in a segment that does not exist", publish, mnt, lost)
        check_in(f"the segment {lost.segment}, which does not exist", read(mnt / ".ctl/errors").decode(), ".ctl/errors")
        os.close(lock)
        check_eq(read_root(mnt), first, "space_root")


@pytest.mark.short
@pytest.mark.sees_callers("to tell a copy from a client by its lock")
def test_a_root_that_is_copied_in_waits_for_its_segment():
    with Store() as store, store.mount() as mnt:
        publish(mnt, first := put(mnt, b"first"))
        segment = new_uuid()
        publish(mnt, copied := Pointer(segment, 10))

        # The process that copied the root sees it at once, so that it can set its times.
        def shown():
            return Pointer.of_json(run(["cat", mnt / "space/space_root"]).out)

        check_eq(read_root(mnt), copied, "space_root for the one who copies")
        wait_for(lambda: shown() == first, "the old root before the segment is there", 60)
        append(mnt / f"space/{segment}", frame(b"1")[:5])
        append(mnt / f"space/{segment}", frame(b"1")[5:])
        check_eq(shown(), first, "space_root before the frame is there")
        append(mnt / f"space/{segment}", frame(b"2"), sync=False)
        check_eq(json.loads(read(mnt / "roots/current"))["seq"], 2, "roots/current, when the copy is closed")
        check_eq(shown(), copied, "space_root then")


def test_a_root_before_its_bytes_goes_with_its_client():
    with Store() as store, store.mount() as mnt:
        log = f"{store.base}/ack"
        client(mnt / "space", "--commits", 3, "--ack", log)
        published = pdb.walk(mnt / "space")
        client(mnt / "space", "--mode", "seed", "--commits", 0, "--crash-after", 5, "--atoms", 1, "--ack", log,
               "--name", "killed", ok=-signal.SIGKILL)
        wait_for(lambda: pdb.Space(mnt / "space").read_root() == tuple(published[0][2]), "the newest published root", 60)
        check_eq(pdb.walk(mnt / "space"), published, "what a killed client leaves")
        check_eq(sorted(n for n in os.listdir(mnt / "roots") if n.isdigit()), ["1", "2", "3"], "roots/")
        mnt.kill9()
        mnt.start()
        check_eq(pdb.walk(mnt / "space"), published, "what is there after a restart: the newest published root")
        check_acknowledged(published, log)
        # On an ordinary filesystem the same client leaves a store that does not open.
        client(f"{store.base}/plain", "--mode", "seed", "--commits", 0, "--crash-after", 5, "--atoms", 1,
               ok=-signal.SIGKILL)
        try:
            pdb.walk(f"{store.base}/plain")
            fail("the client left a whole store on a plain directory: it does not do what ProtoDB does")
        except pdb.Broken as broken:
            print(f"      on a plain directory: {broken}")


def test_a_dangling_root_is_published_when_its_bytes_come():
    with Store() as store, store.mount() as mnt:
        session = pdb.Client(mnt / "space", "seed")
        root = session.commit()
        check(not os.path.lexists(mnt / "roots/1"), "a dangling root is in roots/")
        check_eq(pdb.Space(mnt / "space").read_root(), root, "space_root while dangling")
        session.close()
        wait_for(lambda: os.path.exists(mnt / "roots/1"), "the root to be published")
        mnt.kill9()
        mnt.start()
        check_eq(pdb.walk(mnt / "space"), [("c", 0, root)], "the chain after kill -9")


def test_a_database_is_copied_in(daemons_apart):
    """By the tools that people have, in any order, and again when it has grown; of its root and segments none is special."""
    need("rsync", "tar")
    tools = {
        "cp -r": "cp -r {0}/. {1}/", "cp -a": "cp -a {0}/. {1}/", "rsync -a": "rsync -a {0}/ {1}/",
        "rsync -S": "rsync -aS --inplace {0}/ {1}/", "tar": "tar -C {0} -c . | tar -C {1} --overwrite -x",
        "in any order": "for f in $(ls -r {0} | grep root; ls {0} | shuf); do cp {0}/$f {1}/ || exit 1; done",
        "Python": "/usr/bin/python3 -c 'import shutil; shutil.copytree(\"{0}\", \"{1}\", dirs_exist_ok=True)'",
    }
    if daemons_apart:  # it sets times by name, and a root that precedes its segment is hidden from such a caller
        del tools["Python"]
    with temporary_dir() as base:
        # The same database, earlier and later. Its directory has a mode that space/ has not.
        versions = [f"{base}/earlier", f"{base}/later"]
        for n, old in enumerate(versions):
            client(old, "--commits", 3, "--name", f"c{n}")
            write(f"{old}/{uuid.uuid4().hex}", bytes(100_000) + random_bytes(2 * MIB) + bytes(100_000))
            write(f"{old}/space.config", b"[more]\n" * (n + 1))
            os.chmod(old, 0o700)
            if n == 0:  # rsync takes files of one size and one second for the same
                for file in os.listdir(old):
                    os.utime(f"{old}/{file}", (1_600_000_000, 1_600_000_000))
                shutil.copytree(old, versions[1])
        for name, tool in tools.items():
            with Store() as store, store.mount() as mnt:
                for old in versions:
                    check_copied(mnt, old, name, tool)
                check_eq(read(mnt / ".ctl/errors"), b"", f".ctl/errors after {name}")


def check_copied(mnt, old, name, tool):
    space = mnt / "space"
    shell(f"set -o pipefail; {tool.format(old, space)}")
    want = pdb.walk(old)
    check_eq(pdb.Space(space).read_root(), tuple(want[0][2]), f"the root, copied by {name}")
    check_eq(pdb.walk(space), want, f"what {name} has copied")
    for file in os.listdir(old):
        check_eq(read(f"{space}/{file}"), read(f"{old}/{file}"), f"{file}, copied by {name}")
    if name == "rsync -a":
        again = {line.split()[-1] for line in shell(f"rsync -ai {old}/ {space}/").out.splitlines()}
        check_eq(again - {"./", "space_root.lock"}, set(), "what rsync copies again")


def test_a_publication_makes_few_requests():
    """A FUSE request costs more than its operation; on a fast disk, requests cost more than the I/O."""
    roots, expected = 20, 17
    cache_s, per_expiry = 0.02, 3  # the kernel asks again for the attributes of two directories, and for a name
    with Store() as store, store.mount("debug") as mnt:
        space = pdb.Space(mnt / "space")
        root = put(mnt, b"root")

        def requests():
            return len(re.findall(r"opcode: (?!RELEASE|FORGET|BATCH_FORGET)", mnt.daemon.output()))

        publish(mnt, root)
        before, start = requests(), time.monotonic()
        for _ in range(roots):
            lock = space.lock()
            for _ in range(4):
                space.read_root()
            space.publish(tuple(root))
            space.unlock(lock)
        expiries = (time.monotonic() - start) // cache_s
        made = (requests() - before) / roots
        print(f"      {made:.1f} requests that a client waits for")
        check(made < expected + 1 + per_expiry * expiries / roots, f"{made} requests for each root, want {expected}; {expiries} expiries")


def test_sessions_that_write_nothing_cost_nothing():
    with Store() as store, store.mount() as mnt:
        mnt.remount()
        before = store.segments()  # of the file tree
        for _ in range(50):
            pdb.Client(mnt / "space", "seed").close()
        mnt.umount()
        check_eq(store.segments(), before, "segments on the disk")
        mnt.start()
        check_eq([n for n in os.listdir(mnt / "space") if len(n) == 36], [], "segments in space/")


def test_a_large_commit_is_flushed_in_one_go():
    with Store() as store, store.mount() as mnt:
        space = mnt / "space"
        session = pdb.Client(space, "shim")
        payload = random_bytes(20 * MIB)
        check_eq(os.fstat(session.segment.fd).st_blksize, MIB, "st_blksize")
        pointer = session.segment.push(payload, RAW)
        start = time.monotonic()
        session.commit(0)
        print(f"      20 MiB and a root in {time.monotonic() - start:.2f} s")
        session.close()
        mnt.kill9()
        mnt.start()
        check_eq(pdb.Reader(pdb.Space(space)).atom(pointer), (RAW, payload), "the atom after kill -9")
        check_eq(read(f"{mnt}/atoms/{pointer[0]}/{pointer[1]}"), payload, "the same in atoms/")


def test_the_client_itself_works_on_a_plain_directory():
    with temporary_dir() as base:
        for mode in ("seed", "flushed", "shim"):
            client(f"{base}/{mode}", "--mode", mode, "--commits", 10, "--ack", f"{base}/ack")
            chain = pdb.walk(f"{base}/{mode}")
            check_eq(len(chain), 10, f"commits of {mode}")
        os.truncate(f"{base}/shim/{chain[0][2][0]}", 1000)
        try:
            pdb.walk(f"{base}/shim")
            fail("walk() does not notice a lost tail")
        except pdb.Broken:
            pass
