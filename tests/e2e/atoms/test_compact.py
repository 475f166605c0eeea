"""protofs gc --atoms --compact: single atoms are freed, and live pointers stay valid in the mount and in every kind of copy."""
import errno
import glob
import json
import os
import signal
import time
from pathlib import Path

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from lib import (LONG, Pointer, Store, append, check_errno, check_in, flip, frame, json_frame, new_uuid, pause, protofs, publish,
                 random_bytes, read, read_text, refused, rng, run, sample, stats, wait_for, write)
from protobase_lib import Clients, Model


def compact(where, *args):
    return json.loads(protofs("gc", where, "--json", "--atoms", "--compact", "--force", *args).out)


def keep_only_a_new_root(mnt):
    """A failed commit leaves atoms that are newer than the last root, which protects their segment for ten minutes."""
    publish(mnt, Pointer.of_json(read_text(mnt / "space/space_root")))
    protofs("prune", mnt, "--keep-roots=1", "--yes")


class Data:
    """Records, and a client's segment with the root. Every dead atom contains its own secret."""

    def __init__(self):
        self.records, self.live, self.dead = {}, {}, {}

    def add_records(self, mnt, count, size=300):
        for _ in range(count):
            name, payload = new_uuid(), random_bytes(size // 2).hex().encode()
            write(f"{mnt}/atoms/in/{name}", payload)
            self.records[name] = Pointer.parse(os.readlink(f"{mnt}/atoms/in/{name}")[3:])
            self.live[self.records[name]] = payload

    def delete_half(self, mnt):
        for name in rng.sample(list(self.records), len(self.records) // 2):
            os.unlink(f"{mnt}/atoms/by-name/{name}")
            pointer = self.records.pop(name)
            self.dead[pointer] = self.live.pop(pointer)

    def add_database(self, mnt):
        segment, stream = new_uuid(), b""
        for i in range(30):
            payload = random_bytes(150).hex().encode()
            (self.dead if i % 5 < 3 else self.live)[Pointer(segment, len(stream))] = payload
            stream += frame(payload)
        root = json_frame([str(pointer) for pointer in self.live if pointer.segment == segment])
        append(f"{mnt}/.protofs/space/{segment}", stream + root)
        self.root = Pointer(segment, len(stream))
        publish(mnt, self.root)

    def fill(self, mnt, count=40, size=300):
        self.add_database(mnt)
        self.add_records(mnt, count, size)
        self.delete_half(mnt)
        return self

    def check(self, mnt, freed=True):
        assert Pointer.of_json(read_text(f"{mnt}/.protofs/space/space_root")) == self.root
        for name, pointer in self.records.items():
            assert read(f"{mnt}/atoms/in/{name}") == read(f"{mnt}/atoms/by-name/{name}") == self.live[pointer]
        streams = {segment: read(f"{mnt}/.protofs/space/{segment}") for segment in {pointer.segment for pointer in self.live}}
        for pointer, payload in self.live.items():
            assert read(f"{mnt}/atoms/{pointer}") == payload
            assert streams[pointer.segment].startswith(frame(payload), pointer.offset)
        if not freed:
            return
        for pointer in self.dead:
            check_errno(errno.ENOENT, "a freed atom", read, f"{mnt}/atoms/{pointer}")
            assert pointer.segment not in streams or streams[pointer.segment].startswith(b"\xff" * 4, pointer.offset + 5)
        assert sorted(glob.glob("*-*-*/*", root_dir=f"{mnt}/atoms")) == sorted(map(str, [self.root, *self.live]))

    def traces(self, top):
        secrets = "\n".join(payload[:40].decode() for payload in self.dead.values())
        return run(["grep", "-rlFf", "-", str(top)], input=secrets, ok=None).out.split()


@pytest.mark.short
def test_dead_atoms_are_counted_and_then_erased():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            data = Data().fill(mnt)
            data.check(mnt, freed=False)
            check_in("--compact would free", protofs("gc", mnt, "--atoms").out, "the advice")
            mnt.remount()
            assert stats(mnt)["dead_atom_bytes"] == sum(len(frame(payload)) for payload in data.dead.values())
            check_in("--force", protofs("gc", mnt, "--atoms", "--compact", "--dry-run").err, "the warning about recent records")
            assert all(read(f"{mnt}/atoms/{pointer}") == payload for pointer, payload in data.dead.items()) and data.traces(store)
            planned = compact(mnt, "--dry-run")["compacted_bytes"]
            pointer = next(iter(data.live))
            with open(mnt / f"space/{pointer.segment}", "rb", buffering=0) as opened:
                assert compact(mnt)["compacted_bytes"] == planned > 0
                assert os.pread(opened.fileno(), 309, pointer.offset) == frame(data.live[pointer])
            data.check(mnt)
            assert stats(mnt)["dead_atom_bytes"] == 0 and not data.traces(store)
            check_errno(errno.EROFS, "an append", append, mnt / f"space/{pointer.segment}", b"more")
            refused("root", "set", mnt, str(next(iter(data.dead))))
            data.add_records(mnt, 10)
            data.delete_half(mnt)
            compact(mnt, "--all")
            data.check(mnt)
            data.delete_half(mnt)
        compact(store, "--all")
        assert protofs("cat", store, str(pointer)).out.encode() == data.live[pointer] and not data.traces(store)
        store.fsck("--deep")
        with store.mount() as mnt:
            data.check(mnt)


def test_a_snapshot_keeps_its_records():
    with Store("--undo=no") as store, store.mount() as mnt:
        data = Data().fill(mnt)
        kept = {name: data.live[pointer] for name, pointer in data.records.items()}
        protofs("snapshot", "create", mnt, "before")
        data.delete_half(mnt)
        assert compact(mnt, "--all")["snapshot_bytes"] == 10 * 309
        assert {name: read(mnt / f"snap/before/.protofs/atoms/by-name/{name}") for name in kept} == kept
        protofs("snapshot", "delete", mnt, "before")
        compact(mnt, "--all")
        data.check(mnt)


def copy_back(how, copy, mnt):
    if how != "shuffled":
        run([*how.split(), f"{copy}/.", mnt])
        return
    paths = run(["find", ".protofs", "-not", "-type", "d"], cwd=copy).out.split()
    for path in rng.sample(paths, len(paths)):
        os.makedirs(os.path.dirname(mnt / path), exist_ok=True)
        run(["cp", "-P", f"{copy}/{path}", mnt / path])


@pytest.mark.parametrize("tool, back", [(tool, back) for back in ("restore", "cp -a", "rsync -a", "shuffled")
                                        for tool in sample(["rsync -aX --delete", "cp -af"], 2 if LONG else 1, back)])
def test_a_nightly_file_copy_is_restored(tool, back):
    """cp keeps the files of earlier nights: a shorter original, and two remnants."""
    with Store("--undo=no") as store, Store("--undo=no", init=back != "restore") as other:
        copy, exact = f"{store.base}/copy", "--delete" in tool
        with store.mount() as mnt:
            data = Data().fill(mnt)
            for _ in range(2):
                run([*tool.split(), f"{mnt}/.", copy])
                data.add_records(mnt, 20)
                data.delete_half(mnt)
                compact(mnt, "--all")
            run([*tool.split(), f"{mnt}/.", copy])
        assert all(read(f"{copy}/.protofs/data/records/{name}") == data.live[pointer] for name, pointer in data.records.items())
        assert bool(data.traces(copy)) != exact
        protofs("fsck", copy)
        if back == "restore":
            protofs("restore", copy, other)
        with other.mount() as mnt:
            if back != "restore":
                copy_back(back, copy, mnt)
            data.check(mnt, freed=exact)
            run(["cp", "-a", mnt, f"{other.base}/again"])
            protofs("fsck", f"{other.base}/again")
            mnt.remount()
            for name in set(os.listdir(mnt / "atoms/in")) - set(data.records):
                os.unlink(mnt / f"atoms/by-name/{name}")
            publish(mnt, data.root)
            protofs("prune", mnt, "--keep-roots=1", "--yes")
            compact(mnt, "--all")
            data.check(mnt)
        other.fsck("--deep")


def test_a_copy_that_began_before_the_compaction_is_whole():
    with Store("--undo=no") as store, store.mount() as mnt:
        data, top = Data().fill(mnt), mnt / ".protofs/data"
        os.listdir(top)
        compact(mnt, "--all")
        segment = next(iter(data.records.values())).segment
        assert os.listdir(f"{top}/atoms") == [segment]
        copied = {Pointer(segment, int(name)): read(f"{top}/atoms/{segment}/{name}") for name in os.listdir(f"{top}/atoms/{segment}")}
        copied |= {pointer: read(f"{top}/records/{name}") for name, pointer in data.records.items() if pointer.segment == segment}
        assert copied == {pointer: payload for pointer, payload in (data.live | data.dead).items() if pointer.segment == segment}
        data.check(mnt)


@pytest.mark.parametrize("how", ["backup", "mount", "space", "export"])
def test_a_database_is_restored_from(how):
    is_plain = how in ("space", "export")
    with Store("--undo=no") as store, Store(init=is_plain) as other:
        copy, data = f"{store.base}/copy", Data()
        with store.mount() as mnt:
            data.add_database(mnt)
            if how == "backup":
                protofs("backup", mnt, copy)
            compact(mnt)
            if how == "backup":
                protofs("backup", mnt, copy)
            elif how != "export":
                run(["rsync", "-aX", mnt / "space/" if how == "space" else f"{mnt}/", copy])
        if how == "export":
            protofs("export", store, "--to", copy)
        assert not data.traces(copy)
        if not is_plain:
            protofs("restore", copy, other)
        with other.mount() as mnt:
            if is_plain:
                space = next(Path(copy).rglob("space_root")).parent
                run(["cp", f"{space}/{data.root.segment}", f"{space}/space_root", mnt / "space"])
            data.check(mnt)
            mnt.remount()
            data.check(mnt)
            assert compact(mnt)["compacted_segments"] == is_plain
            data.check(mnt)


@pytest.mark.parametrize("durability", sample(["local", "cloud"], 2 if LONG else 1, "durability"))
def test_evicted_atoms_are_compacted_and_leave_the_bucket(durability):
    with Store("--undo=no", "--compression=none", "--block-size=64K") as store, Store(init=False) as clone, Store(init=False) as restored:
        bucket = f"{store.base}/bucket"
        with store.mount(f"cloud=file://{bucket}", "disk_max=16M", f"durability={durability}", "bucket_keep=1s") as mnt:
            data = Data().fill(mnt, 120, 200_000)
            flush(mnt)
            assert stats(mnt)["parts_evicted"] > 0 and data.traces(bucket)
            compact(mnt, "--all")
            data.check(mnt)
            wait_for(lambda: (flush(mnt), not data.traces(bucket))[1], "the bucket drops the dead atoms")
            assert b"cloud=0" not in os.getxattr(mnt / f"atoms/{data.root}", "user.protofs.durable")
            assert not data.traces(store / "segments")
        assert not data.traces(store.dir)
        store.fsck("--cloud", "--deep")
        protofs("restore", f"file://{bucket}", restored)
        with restored.mount() as mnt:
            data.check(mnt)
        protofs("clone", f"file://{bucket}", clone)
        with clone.mount("take_over") as mnt:
            data.check(mnt)
            data.delete_half(mnt)
            compact(mnt, "--all")
            data.check(mnt)


def test_damage_in_a_remnant_names_its_records():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            data = Data().fill(mnt, 20, 100_000)
            compact(mnt)
        name, pointer = list(data.records.items())[5]
        path, = (path for path in glob.glob(store / "segments/*/*") if data.live[pointer] in read(path))
        flip(path, read(path).index(data.live[pointer]) + 50_000)
        check_in(f"atoms/in/{name}", "".join(store.fsck("--deep", ok=None)[1:]), "fsck")
        store.fsck("--deep", "--repair", "--allow-data-loss", ok=None)
        with store.mount() as mnt:
            check_errno(errno.EIO, "the lost record", read, mnt / f"atoms/in/{name}")
            for lost in [name for name in data.records if name in read_text(mnt / ".ctl/lost")]:
                os.unlink(mnt / f"atoms/by-name/{lost}")
                del data.live[data.records.pop(lost)]
            assert len(data.records) >= 8
            compact(mnt, "--all")
            data.check(mnt)
            assert read_text(mnt / ".ctl/lost") == ""


def test_the_loss_of_a_whole_remnant_names_its_records():
    with Store("--undo=no") as store, store.mount() as mnt:
        data, copy = Data().fill(mnt, 6), f"{store.base}/copy"
        compact(mnt)
        run(["cp", "-a", mnt, copy])
        os.unlink(*glob.glob(f"{copy}/.protofs/data/.log/*/*.index"))
        refused("restore", copy, f"{store.base}/restored", says=list(data.records))


def test_a_pointer_into_a_remnant_keeps_it():
    with Store("--undo=no") as store, store.mount() as mnt:
        data = Data()
        data.add_records(mnt, 8)
        data.delete_half(mnt)
        compact(mnt)
        remnant, = (name for name in os.listdir(store / "segments") if name[14] == "8")
        pointer = Pointer(remnant, sorted(map(int, os.listdir(mnt / f"atoms/{remnant}")))[1])
        payload = read(mnt / f"atoms/{pointer}")
        publish(mnt, pointer)
        data.delete_half(mnt)
        assert compact(mnt, "--all")["deferred_segments"] == 1
        assert read(mnt / f"atoms/{pointer}") == payload


def read_during_collections(owner, reader, pid, deliver):
    """READER, whose daemon is PID, lags behind each collection, and is read while it catches up. DELIVER() sends it the changes."""
    paths = [f"atoms/{directory}/{n}" for n in range(40) for directory in ("by-name", "in")]

    def shows(version):
        found = set()
        for path in paths:
            start = time.monotonic()
            try:
                found.add(read(reader / path)[:1])
            except OSError:
                if version > 0 and time.monotonic() - start < 0.9:  # a follower keeps a freed atom for a second
                    raise
                return False
        return found == {b"%d" % version}

    for version in range(5):
        pause(pid)
        try:
            for n in range(40):
                write(owner / f"atoms/by-name/{n}", b"%d" % version * 1000)
            write(owner / f"atoms/by-name/other{version // 2}", b"%d" % version)  # every other segment leaves a remnant
            compact(owner)
            deliver()
        finally:
            os.kill(pid, signal.SIGCONT)
        wait_for(lambda: shows(version), "the new records", interval=0)


def test_a_replica_fails_no_read_while_it_catches_up(tmp_path):
    url = f"file://{tmp_path}/bucket"
    with Store("--undo=no", "--cloud", url, "--upload-interval", "100ms") as store, store.mount() as owner, Store(init=False) as clone:
        flush(owner)
        protofs("clone", url, clone)
        with clone.mount("follow") as replica:
            read_during_collections(owner, replica, replica.pid, lambda: flush(owner))


def test_a_follower_fails_no_read_while_it_catches_up():
    with Cluster(3, "undo=no", patient=True) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        read_during_collections(leader, follower, follower.mount.pid, lambda: run(["sync", leader]))


def test_a_cluster_compacts_beside_its_clients():
    with Cluster(3, "undo=no") as cluster:
        leader = cluster.leader()
        follower, absent = cluster.followers()
        model = Model(f"{leader.store.base}/expected", rng.getrandbits(32))
        model.run(follower, 30)
        absent.kill9()
        keep_only_a_new_root(leader)
        with model.running(follower, 3):
            assert compact(leader, "--all")["compacted_segments"] > 0
        leader.kill9()
        absent.start()
        cluster.leader()
        leader.start()
        cluster.wait_in_sync()
        for member in absent, leader, follower:
            model.run(member, 5)


def test_an_aged_database_shrinks_to_its_reachable_bytes():
    with Store("--undo=no") as store, store.mount() as mnt:
        clients = Clients(store, mnt)
        for _ in range(3):
            protofs("prune", mnt, "--keep-roots=1", "--yes")
            clients.start()
            try:
                clients.wait_for_commits(20 if LONG else 8)
                compact(mnt)
                clients.wait_for_commits(20 if LONG else 8)
            finally:
                clients.kill9()
        mnt.remount()
        keep_only_a_new_root(mnt)
        before, reachable = stats(mnt)["atom_bytes"], compact(mnt)["reachable_bytes"]
        assert stats(mnt)["atom_bytes"] <= 1.25 * reachable + 2048 < before / 2
        clients.check()
