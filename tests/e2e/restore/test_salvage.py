"""`restore` and `clone` of a bucket that has lost objects or manifests, after its owner is gone."""
import contextlib
import errno
import glob
import json
import os
import shutil
import time

import pytest

import bare_restore
from cloud_lib import BLOCK, drain, faulty, flush, flush_and_stop, set_root, settle, state_is
from lib import (Pointer, Store, check, check_eq, check_errno, check_in, flip, protofs, put, random_bytes, read, read_text,
                 refused, run, temporary_dir, wait_for, write)

LOSS = "--allow-data-loss"
RESTORE, CLONE, TAKE_OVER = ("restore",), ("clone",), ("clone", "--take-over")
LOG, DATA = 5, 6  # classes of segments


class Site:
    """A filesystem in a directory bucket. Its files are large enough to lie in data segments."""

    def __init__(self, base, *init_args):
        self.base, self.bucket, self.url = base, f"{base}/bucket", f"file://{base}/bucket"
        self.keys, self.files = (), {}
        self.init_args = "--block-size", str(BLOCK), "--cloud", self.url, *init_args

    def add(self, mnt, *names):
        for name in names:
            self.files[name] = random_bytes(3 * BLOCK)
            write(mnt / name, self.files[name], sync=True)
        settle(mnt)

    def manifests(self):
        return sorted(glob.glob(f"{self.bucket}/roots/*"))

    def segments(self, kind):
        entries = (entry for path in self.manifests() for entry in json.loads(bare_restore.plaintext(read(path)))["segments"])
        return sorted({entry["uuid"] for entry in entries if entry["class"] == kind})

    def objects(self, segment):
        return sorted(glob.glob(f"{self.bucket}/wal/{segment}/*"))

    def refuses(self, command, *says):
        before = self.manifests()
        refused(*command, self.url, f"{self.base}/refused", *self.keys, says=[LOSS, *says])
        check_eq((glob.glob(f"{self.base}/refused*"), self.manifests()), ([], before), "what a refusal leaves")

    @contextlib.contextmanager
    def recovered(self, command, *args, lost=()):
        """Yields the mount and the warnings, after checking that exactly the files LOST give errors."""
        with Store(init=False) as store:
            said = protofs(*command, self.url, store.dir, *self.keys, *args).err
            with store.mount() as mnt:
                for name, data in self.files.items():
                    if name in lost:
                        check_errno(errno.EIO, f"reading {name}", read, mnt / name)
                    else:
                        check_eq(read(mnt / name), data, f"{name} after {command}: {said}")
                    if LOSS in args:
                        check_eq(f"not restored: '{name}'" in said, name in lost, f"whether {name} is named in {said}")
                if command != CLONE:
                    write(mnt / "new", b"new", sync=True)
                yield mnt, said

    def check_recovery(self, command, *args, lost=()):
        with self.recovered(command, *args, lost=lost) as (mnt, said):
            if command == TAKE_OVER:
                self.add(mnt, "later")
        if command == TAKE_OVER:
            self.check_recovery(CLONE, lost=lost)
            del self.files["later"]
        return said

    @contextlib.contextmanager
    def preserved(self):
        run(["cp", "-a", self.bucket, f"{self.base}/saved"])
        yield
        shutil.rmtree(self.bucket)
        os.rename(f"{self.base}/saved", self.bucket)


@contextlib.contextmanager
def owned(*init_args):
    with temporary_dir() as base:
        site = Site(base, *init_args)
        with Store(*site.init_args) as store, store.mount("upload_interval=1h") as mnt:
            yield site, mnt


def corrupt(path):
    flip(path, os.path.getsize(path) // 2)


def cut(path):
    os.truncate(path, os.path.getsize(path) // 2)


def check_one_block(site, mnt, faults):
    site.add(mnt, "a", "b", "c")
    protofs("snapshot", "create", mnt, "monday")
    site.files |= {f".protofs/snap/monday/{name}": data for name, data in site.files.items()}
    flush_and_stop(mnt)
    blocks = max(map(site.objects, os.listdir(f"{site.bucket}/wal")), key=len)
    for fault, block, name in faults:
        lost = name, f".protofs/snap/monday/{name}"
        with site.preserved():
            fault(blocks[block])
            for command in (RESTORE,) if fault is corrupt else (RESTORE, TAKE_OVER):
                site.refuses(command, *(f"'{path}'" for path in lost))
            site.check_recovery(RESTORE, LOSS, lost=lost)
            site.check_recovery(TAKE_OVER, LOSS, lost=lost)
            check_in(f"already lost in the original: '{name}'", site.check_recovery(RESTORE, lost=lost), "a later restore")


def test_a_block_costs_only_its_files():
    with owned() as (site, mnt):
        check_one_block(site, mnt, [(os.unlink, 0, "a"), (cut, 4, "b"), (corrupt, 7, "c")])


@pytest.mark.short
def test_a_plain_block_costs_only_its_files():
    with owned("--compression=none") as (site, mnt):
        check_one_block(site, mnt, [(cut, 4, "b")])


def test_an_encrypted_bucket_survives_a_corrupt_block_and_manifest():
    with temporary_dir() as base:
        write(f"{base}/key", b"a long passphrase", mode=0o600)
        with owned("--key-file", f"{base}/key") as (site, mnt):
            site.keys = "--key-file", f"{base}/key"
            site.add(mnt, "a", "b", "c")
            flush_and_stop(mnt)
            corrupt(max(map(site.objects, os.listdir(f"{site.bucket}/wal")), key=len)[4])
            write(site.manifests()[0], bytes(512))
            site.check_recovery(TAKE_OVER, LOSS, lost=["b"])


def test_deltas_and_atoms_after_a_hole_are_served():
    with owned() as (site, mnt):
        atoms = []
        for data in map(random_bytes, (4000, 1000, 200)):  # shrinking deltas are not merged
            atoms.append((put(mnt, data), data))
            set_root(mnt, atoms[-1][0])
            flush(mnt)
        mnt.kill9()
        deltas = site.objects(atoms[0][0].segment)
        check_eq(len(deltas), 3, "deltas")
        for damaged, root in (([1], 2), ([2], 1), ([0, 1, 2], None)):
            with site.preserved():
                for i in damaged:
                    cut(deltas[i])
                site.refuses(CLONE, atoms[0][0].segment)
                for command in RESTORE, TAKE_OVER:
                    with site.recovered(command, LOSS) as (there, said):
                        check_eq("which is lost" in said, root != 2, f"whether the root is named in {said}")
                        if root is None:
                            check(not os.path.exists(there / "space/space_root"), "a root is left")
                            continue
                        pointer, data = atoms[root]
                        check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the root")
                        check_eq(read(there / f"atoms/{pointer}"), data, "its atom")


def test_a_take_over_that_meets_a_corrupt_delta_says_what_to_do():
    with owned() as (site, mnt):
        site.add(mnt, "a", "b")
        mnt.kill9()
        corrupt(site.objects(*site.segments(DATA))[-1])
        refused(*TAKE_OVER, site.url, f"{site.base}/new", says=["corrupt", LOSS])
        site.check_recovery(TAKE_OVER, LOSS, lost=["b"])


def test_no_manifest_is_indispensable():
    with owned() as (site, mnt):
        site.add(mnt, "a")
        mnt.kill9()
        mnt.start()
        site.add(mnt, "b")
        mnt.kill9()
        *older, newest = site.manifests()
        for path, fault in [*zip(older, [os.unlink, cut] * len(older)), (newest, corrupt), (newest, os.unlink)]:
            with site.preserved():
                fault(path)
                if os.path.exists(newest):
                    site.refuses(TAKE_OVER)
                site.check_recovery(RESTORE, LOSS)
                site.check_recovery(TAKE_OVER, LOSS)
                protofs("history", site.url)


def test_a_salvage_fences_a_live_owner():
    for fault in corrupt, os.unlink:
        with owned() as (site, mnt):
            site.add(mnt, "a")
            fault(site.manifests()[-1])
            with site.recovered(TAKE_OVER, LOSS), contextlib.suppress(OSError):
                write(mnt / "stale", b"stale", sync=True)
                flush(mnt)
            wait_for(state_is(mnt, "fenced"), "the fence")
            mnt.kill9()


def test_the_log_of_a_fenced_owner_is_not_adopted():
    with owned() as (site, mnt):
        site.add(mnt, "a")
        flush_and_stop(mnt)
        run(["cp", "-a", site.bucket, f"{site.base}/fork"])
        with site.recovered(TAKE_OVER) as (there, _):
            site.add(there, "b")
            flush_and_stop(there)
        with Store(init=False) as stale:
            protofs("clone", f"file://{site.base}/fork", stale.dir, "--take-over")
            with stale.mount() as there:
                write(there / "a", b"stale", sync=True)
                flush_and_stop(there)
        for segment in set(os.listdir(f"{site.base}/fork/wal")) - set(os.listdir(f"{site.bucket}/wal")):
            os.rename(f"{site.base}/fork/wal/{segment}", f"{site.bucket}/wal/{segment}")
        site.check_recovery(RESTORE, LOSS)


def test_data_that_expired_with_its_manifests_costs_only_its_files():
    with owned() as (site, mnt):
        site.add(mnt, "a")
        flush_and_stop(mnt)
        manifests, data = site.manifests(), site.segments(DATA)
        mnt.start()
        site.add(mnt, "b")
        flush_and_stop(mnt)
        for path in manifests + site.objects(*data):
            os.unlink(path)
        for command in RESTORE, TAKE_OVER:
            site.check_recovery(command, LOSS, lost=["a"])


def test_a_lost_log_leaves_a_writable_filesystem():
    with owned() as (site, mnt):
        site.add(mnt, "a")
        os.mkdir(mnt / "late")
        flush(mnt)
        mnt.kill9()
        os.unlink(site.objects(site.segments(LOG)[-1])[-1])
        for command in RESTORE, TAKE_OVER:
            site.refuses(command, "every change to files after")
            check_in("every change to files after", site.check_recovery(command, LOSS), "the warnings")


def test_a_lost_object_of_deleted_data_needs_no_option():
    with owned("--undo=no") as (site, mnt):
        site.add(mnt, "a", "b")
        before = "@%d.%09d" % divmod(time.time_ns(), 10**9)
        os.unlink(mnt / "a")
        data = site.files.pop("a")
        flush(mnt)
        mnt.kill9()
        os.unlink(site.objects(*site.segments(DATA))[1])
        for command in RESTORE, TAKE_OVER:
            site.check_recovery(command)
        # Only later manifests record the range.
        site.files["a"] = data
        site.check_recovery(CLONE, "--at", before, lost=["a"])


def test_an_earlier_clone_learns_of_the_loss():
    with owned() as (site, mnt), Store(init=False) as replica, temporary_dir() as mountpoint:
        site.add(mnt, "a", "b")
        flush_and_stop(mnt)
        protofs("clone", site.url, replica.dir)
        os.unlink(site.objects(*site.segments(DATA))[1])
        for store in replica.dir, f"{site.base}/new":
            refused("mount", site.url, mountpoint, "--store", store, "--take-over", says=[f"clone URL NEW --take-over {LOSS}"])
        site.check_recovery(CLONE, LOSS, "--full", lost=["a"])
        site.check_recovery(TAKE_OVER, LOSS, lost=["a"])
        with pytest.raises(bare_restore.RestoreError, match="lost"):
            bare_restore.restore(bare_restore.Directory(site.bucket), f"{site.base}/bare")
        with replica.mount("follow") as there:
            wait_for(lambda: "later" in os.listdir(there), "the new owner's file")
            check_in("'a'", read_text(there / ".ctl/lost"), ".ctl/lost")


@pytest.mark.short
def test_a_refused_read_is_no_loss():
    with faulty() as (server, store):
        with store.mount() as mnt:
            write(mnt / "a", random_bytes(3 * BLOCK), sync=True)
            flush_and_stop(mnt)
        drain(server)
        before = store.objects()
        for key in f"/{BLOCK:020}", f"roots/{2:020}":
            refusal = server.fault("status", status=403, code="AccessDenied", method="GET", key=f"*{key}", times=None)
            for command in RESTORE, TAKE_OVER:
                refused(*command, store.url, f"{store.base}/new", LOSS, env=store.env, says=["AccessDenied"])
            refusal.times = 0
        check_eq(store.objects(), before, "the bucket")
