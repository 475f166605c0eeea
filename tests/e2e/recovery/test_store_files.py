"""The loss of one of the store's own small files costs nothing, also if the data is evicted or inherited."""
import glob
import os

import pytest

from cloud_lib import flush, set_root
from file_bucket import clouded, put_json
from lib import MIB, Pointer, Store, check, check_eq, check_in, protofs, random_bytes, read, refused, stats, wait_for, write, xxh3

FAULTS = {"sector": lambda path: spoil(path, 4096 if "catalogue" in os.path.basename(path) else 0),
          "short": lambda path: os.truncate(path, min(os.path.getsize(path) // 2, 200)),
          "missing": os.unlink}
HEALED_BY_A_MOUNT = ("catalogue", "catalogue.mirror", "superblock", "protofs.conf", "cloud.conf.copy", "rootlog/newest",
                     "cloud.wrapped", "cloud.keylog")
HEALED_BY_FSCK = ("catalogue", "superblock", "cloud.conf", "journal", "rootlog/kept", "rootlog/0*")


def spoil(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write((bytes(range(256)) * 16)[:os.path.getsize(path) - offset])


class Contents:
    def __init__(self):
        self.files, self.root = {}, None

    def extend(self, mnt, size=100_000):
        name = f"file {len(self.files)}"
        self.files[name] = random_bytes(size)
        write(mnt / name, self.files[name], sync=True)
        self.root = put_json(mnt, name)
        set_root(mnt, self.root)

    def check(self, mnt):
        for name, data in self.files.items():
            check_eq(read(mnt / name), data, name)
        check_eq(Pointer.of_json(read(mnt / "roots/current")), self.root, "the root")

    def go_on(self, store, uploads=True):
        with store.mount() as mnt:
            if self.files:
                self.check(mnt)
            self.extend(mnt)
            if uploads:
                flush(mnt)


@pytest.mark.parametrize("fault", FAULTS)
def test_each_file_of_a_store_that_has_inherited_its_data(fault):
    contents = Contents()
    with Store(init=False) as store, Store(init=False) as clone:
        write(f"{store.base}/passphrase", b"the passphrase of a test\n", mode=0o600)
        with clouded("--encrypt", "--key-file", f"{store.base}/passphrase") as first:
            contents.go_on(first)
            key = ("--key-file", first / "cloud.key")
            protofs("clone", first.cloud.url, store, "--take-over", *key)
            contents.go_on(store)
            for name in HEALED_BY_A_MOUNT:
                FAULTS[fault](store / name)
                contents.go_on(store)
            store.fsck()
            for name in HEALED_BY_FSCK:
                FAULTS[fault](max(glob.glob(store / name)))
                store.fsck("--repair")
                contents.go_on(store)
            store.fsck("--deep", "--cloud")
            protofs("clone", first.cloud.url, clone, *key)
            with clone.mount() as mnt:
                contents.check(mnt)


@pytest.mark.parametrize("lost", ["catalogue", "catalogue*", "journal"])
def test_evicted_data_after_a_crash(lost):
    contents = Contents()
    with clouded() as store, Store(init=False) as clone:
        with store.mount("disk_max=16M", "segment_size=4M") as mnt:
            contents.extend(mnt, 20 * MIB)
            flush(mnt)
            wait_for(lambda: stats(mnt)["parts_evicted"], "an evicted part")
            mnt.kill9()
        for path in glob.glob(store / lost):
            os.unlink(path)
        store.fsck("--repair")
        protofs("gc", store, "--atoms")
        contents.go_on(store)
        store.fsck("--deep", "--cloud")
        protofs("clone", store.cloud.url, clone)
        with clone.mount() as mnt:
            contents.check(mnt)


def test_a_stale_mirror_hides_no_file():
    contents = Contents()
    with Store() as store:
        contents.go_on(store, uploads=False)
        stale = read(store / "catalogue.mirror")
        for catalogue_is_lost in False, True:
            contents.go_on(store, uploads=False)
            write(store / "catalogue.mirror", stale)  # as after a mount by an earlier version
            if catalogue_is_lost:
                os.unlink(store / "catalogue")
                store.fsck("--repair", "--allow-data-loss")
            store.fsck()
        contents.go_on(store, uploads=False)


def misclassify(store, classes):
    """Records the segments of CLASSES as the repair of version 0.4.0 did."""
    data = bytearray(read(store / "catalogue"))
    for at in range(4096, len(data), 128):
        if data[at + 28] in classes:
            data[at + 28], data[at + 48:at + 72] = 2, bytes(24)
            data[at + 112:at + 128] = bytes.fromhex(xxh3(bytes(data[16:32] + data[at:at + 112])))
    write(store / "catalogue", data)


@pytest.mark.short
def test_files_that_an_earlier_repair_took_for_atoms():
    contents = Contents()
    with Store() as store:
        with store.mount() as mnt:
            contents.extend(mnt, 3 * MIB)
        misclassify(store, [6])
        protofs("gc", store, "--atoms")
        misclassify(store, [5, 7])
        check_in("an earlier repair", store.fsck(ok=1).err, "the finding")
        store.fsck("--repair")
        contents.go_on(store, uploads=False)


@pytest.mark.short
def test_the_loss_of_the_newest_root_is_data_loss():
    with Store() as store:
        Contents().go_on(store, uploads=False)
        for path in store / "rootlog/newest", *glob.glob(store / "rootlog/0*"):
            os.unlink(path)
        check_in("newest root", store.fsck("--repair", ok=3).err, "the report")


@pytest.mark.short
def test_no_repair_undoes_an_edit_or_a_removal_of_the_settings():
    with clouded() as store:
        edited = read(store / "cloud.conf") + b"transfers = 3\n"
        write(store / "cloud.conf", edited)
        store.fsck("--repair")
        Contents().go_on(store)
        os.truncate(store / "cloud.conf", 20)
        refused("status", store, code=2, says=["cut short", "fsck --repair"])
        check_in("cut short", store.fsck(ok=1).err, "the finding")
        store.fsck("--repair")
        check_eq(read(store / "cloud.conf"), edited, "the restored settings")
        os.unlink(store / "cloud.conf")
        with store.mount() as mnt:
            check_in("nothing is uploaded", mnt.output(), "the warning")
            check_in("settings_missing", protofs("status", mnt, "--json").out, "the mount's health")
        check_in("settings_missing", protofs("status", store, "--json").out, "the store's health")
        store.fsck("--repair")
        check(not os.path.exists(store / "cloud.conf"), "the repair has attached the bucket again")
        with store.mount() as mnt:
            os.unlink(store / "cloud.conf.removed")
            check("settings_missing" not in protofs("status", mnt, "--json").out, "health stays degraded without a bucket")
