"""The loss of one of the store's own small files costs nothing, in any role, and also if the data is evicted or inherited."""
import collections
import contextlib
import glob
import os
import re
import shutil
from pathlib import Path

import pytest

from cloud_lib import flush, set_root
from cluster_lib import Cluster
from file_bucket import cloned, clouded, put_json, tear, uploaded_tail
from lib import (LONG, MIB, Pointer, Store, append, check, check_eq, check_in, flip, frame, new_uuid, protofs, random_bytes, read,
                 refused, run, sample, stats, wait_for, write, xxh3)

FAULTS = {"sector": lambda path: spoil(path, 4096 if "catalogue" in os.path.basename(path) else 0),
          "short": lambda path: os.truncate(path, min(os.path.getsize(path) // 2, 200)),
          "empty": lambda path: os.truncate(path, 0),
          "missing": os.unlink}
UNCONFIRMED = "no checksum confirms the backup's bytes"
SOURCE = Path(__file__).parents[3] / "store/files.c"
Row = collections.namedtuple("Row", "name kind fields")
TABLE = [Row(*row) for row in re.findall(r'\{"(.+?)", STORE_FILE_(\w+),([^}]*)', SOURCE.read_text())]
# The files of the essential directories. The damage sweep covers the segments.
CONTENTS = {"rootlog": ["rootlog/0*"],
            "cluster": [f"cluster/{name}" for name in ("member.conf", "state", "ca.pem", "node.pem", "node.key")]}


def spoil(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write((bytes(range(256)) * 16)[:os.path.getsize(path) - offset])


class Contents:
    def __init__(self):
        self.files, self.root = {}, None

    def extend(self, mnt, size):
        name = f"file {len(self.files)}"
        self.files[name] = random_bytes(size)
        write(mnt / name, self.files[name], sync=True)
        self.root = put_json(mnt, name)
        set_root(mnt, self.root)

    def check(self, mnt):
        for name, data in self.files.items():
            check_eq(read(mnt / name), data, name)
        check_eq(Pointer.of_json(read(mnt / "roots/current")), self.root, "the root")

    def use(self, mnt):
        if self.files:
            self.check(mnt)
        self.extend(mnt, 10_000 if self.files else 100_000)

    def look(self, store):
        with store.mount() as mnt:
            self.check(mnt)

    def go_on(self, store, *options, uploads=True):
        with store.mount(*options) as mnt:
            self.use(mnt)
            if uploads:
                flush(mnt)


@contextlib.contextmanager
def store_in_role(role, passphrase):
    """An unmounted store, and a function that mounts it, checks its contents, and adds to them if it may."""
    contents = Contents()
    if role == "local":
        with Store() as store:
            yield store, lambda: contents.go_on(store, uploads=False)
    elif role == "member":
        with Cluster(1) as cluster:
            member = cluster.leader()
            member.mount.umount()

            def use_member():
                member.start()
                contents.use(cluster.leader().mount)
                member.mount.umount()
            yield member.store, use_member
    else:
        with clouded("--encrypt", "--key-file", passphrase) as first:
            contents.go_on(first)
            key = ("--key-file", first / "cloud.key")
            with cloned(first, *key, *([] if role == "clone" else ["--take-over"])) as store:
                options = ["claim", "claim_timeout=0", "stop_timeout=2m"] if role == "released" else []
                yield store, lambda: contents.look(store) if role == "clone" else contents.go_on(store, *options)
                store.fsck("--deep", "--cloud")
            with cloned(first, *key) as clone:
                contents.look(clone)


def harm_replaceable(store, use, rows, fault):
    parsed = [row.name for row in rows if re.search(r"\.check = (?!nullptr)", row.fields)]
    for row in rows:
        if os.path.isfile(store / row.name):
            FAULTS[fault](store / row.name)
        elif row.name in parsed and fault != "missing":
            write(store / row.name, b"" if fault == "empty" else b"left over")
    if fault != "missing":
        said = store.fsck(ok=1).err
        for name in parsed:
            check_in(f"{name} is corrupt", said, "the findings")
    use()


def harm_essential(store, use, path, fault):
    """The mount works after a repair, or fsck names the file."""
    intact = read(path)
    FAULTS[fault](path)
    done = store.fsck(*([] if os.path.isdir(store / "cluster") else ["--repair"]), ok=(0, 1, 3))
    if done.code != 1:
        check_eq(done.code == 3, "earlier roots listed above are lost" in done.err, f"whether it exits with 3 after {done.err}")
        use()
        return
    name = os.path.relpath(path, store.dir)
    check(os.path.isdir(store / "cluster") or name in ("cloud.key", "cloud.position"), f"{name} is not repaired: {done.err}")
    check_in("root" if name.startswith("rootlog") else os.path.basename(name), done.err, "the finding")
    write(path, intact, mode=0o600)


@pytest.mark.parametrize("role", ["local", "owner", "released", "clone", "member"])
def test_each_file_in_each_role(role, tmp_path):
    write(tmp_path / "passphrase", b"the passphrase of a test\n", mode=0o600)
    essential = [row for row in TABLE if row.kind == "ESSENTIAL" or (role == "clone" and "clone_needs" in row.fields)]
    replaceable = [row for row in TABLE if row not in essential]
    faults = list(FAULTS) if role == "owner" else ["sector", "empty", "missing"]
    with store_in_role(role, tmp_path / "passphrase") as (store, use):
        use()
        if role in ("local", "member"):  # without a cloud.conf, its copy would mean that it was lost
            replaceable = [row for row in replaceable if row.name != "cloud.conf.copy"]
        for fault in sample(faults, len(faults) if LONG else len(faults) // 2, role):
            check_eq(set(os.listdir(store.dir)) - {row.name for row in TABLE}, set(), "files that the table lacks")
            for rows in replaceable[0::2], replaceable[1::2]:  # never a file together with its spare copy
                print(fault, [row.name for row in rows])
                harm_replaceable(store, use, rows, fault)
                if role == "clone":  # only a mount that writes to the store rebuilds them
                    with store.mount("follow"):
                        pass
            store.fsck()
            for pattern in (pattern for row in essential for pattern in CONTENTS.get(row.name, [row.name])):
                print(fault, pattern)
                if paths := list(filter(os.path.isfile, glob.glob(store / pattern))):
                    harm_essential(store, use, max(paths), fault)
        use()


@pytest.mark.parametrize("lost, source", [
    ("segments", "backup"), ("segments/*", "bucket"), ("sealed", "bucket"), ("sealed/*", "backup"),
    ("segments sealed staging", "bucket"), ("rootlog", "bucket"), ("staging cloud_page_cache", None), ("cloud_page_cache/*/", None),
    ("rootlog/*", "bucket"), ("rootlog", "backup"), ("rootlog/0*", "backup")])
def test_each_missing_directory(lost, source, tmp_path):
    contents = Contents()
    uploads = source != "backup"
    with clouded() if uploads else Store() as store:
        contents.go_on(store, *(["stop_timeout=2m"] if uploads else []), uploads=uploads)
        if not uploads:
            protofs("backup", store, tmp_path / "backup")
        for pattern in lost.split():
            paths = glob.glob(store / pattern)
            check(paths, f"the store has no {pattern}")
            for path in paths:
                (shutil.rmtree if os.path.isdir(path) else os.unlink)(path)
        store.fsck(ok=1 if source else 0)
        if lost == "segments":  # a repair without a copy creates the directory, which must not hide the loss
            store.fsck("--repair", ok=1)
            with store.mount() as mnt:
                check_in("the store is damaged", protofs("status", mnt).out, "the health")
        if source:
            copy = ["--cloud"] if uploads else ["--from", tmp_path / "backup"]
            store.fsck("--deep", "--repair", *copy, ok=3 if lost in ("rootlog", "rootlog/*") else 0)
        contents.go_on(store, uploads=uploads)
        check(os.path.isdir(store / "staging"), "staging/ is still missing")
        store.fsck("--deep")


def test_a_repaired_catalogue_brings_back_no_collected_segment(tmp_path):
    contents = Contents()
    with Store() as store:
        contents.go_on(store, uploads=False)
        with store.mount() as mnt:
            protofs("backup", mnt, tmp_path / "backup")  # its point keeps the files of the segments that gc removes
            protofs("gc", "--all", mnt)
            mnt.kill9()
        os.unlink(store / "catalogue")
        repair = store.fsck("--repair")
        check("restores it from its mirror" in repair.err and "adopted" not in repair.err, repair.err)
        contents.go_on(store, uploads=False)


def test_a_segment_that_was_lost_with_the_catalogue_is_reported():
    lost, kept, data = new_uuid(), new_uuid(), frame(random_bytes(1000))
    with Store() as store:
        with store.mount() as mnt:
            for segment in lost, kept:
                append(mnt / f"space/{segment}", data)
        shutil.rmtree(store / f"segments/{lost}")
        for path in glob.glob(store / "catalogue*"):
            os.unlink(path)
        check_in(f"segment {lost}: only checksums are left of it", store.fsck("--repair", ok=3).err, "the report")
        store.fsck("--deep")
        with store.mount() as mnt:
            check_eq(read(mnt / f"space/{kept}"), data, "the other segment")
        check(not os.path.exists(store / f"sealed/{lost}"), "its checksums are still there")


def test_an_adopted_segment_without_checksums_is_not_called_intact():
    segment, data = new_uuid(), frame(random_bytes(1000))
    with Store() as store:
        with store.mount() as mnt:
            append(mnt / f"space/{segment}", data)
        shutil.rmtree(store / f"sealed/{segment}")
        for path in glob.glob(store / "catalogue*"):
            os.unlink(path)
        for _ in range(2):
            check_in("could not be verified", store.fsck("--repair", ok=1).err, "the refusal")
        check(not os.path.exists(store / "catalogue"), "a refused repair has written the catalogue")
        store.fsck("--repair", "--allow-data-loss", ok=3)
        check_segment(store, segment, data)


def backed_up(store, backup, data, remove=False):
    """Creates a client's segment with DATA, makes BACKUP, and returns the segment's UUID."""
    segment = new_uuid()
    with store.mount() as mnt:
        append(mnt / f"space/{segment}", data)
        protofs("backup", mnt, backup)
        if remove:
            os.unlink(mnt / f"space/{segment}")
    return segment


def reused(store, backup, old, new):
    """Returns a UUID whose segment has OLD in BACKUP, and NEW in STORE."""
    segment = backed_up(store, backup, old, remove=True)
    with store.mount() as mnt:
        append(mnt / f"space/{segment}", new)
    return segment


def lose_with_checksums(store, segment):
    for directory in "segments", "sealed":
        shutil.rmtree(store / f"{directory}/{segment}")


def check_segment(store, segment, data):
    with store.mount() as mnt:
        check_eq(read(mnt / f"space/{segment}"), data, "the segment")


@pytest.mark.parametrize("shared", [0, 2000, 200_000])
@pytest.mark.parametrize("lost", ["*", "*.table"])
def test_a_backup_does_not_overwrite_a_segment_that_has_reused_its_uuid(tmp_path, shared, lost):
    backup, start = tmp_path / "backup", random_bytes(shared)
    old, new = (frame(start + random_bytes(5000)) for _ in range(2))
    with Store() as store:
        segment = reused(store, backup, old, new)
        for path in glob.glob(store / f"sealed/{segment}/{lost}"):
            os.unlink(path)
        repair = ("--repair", "--from", backup)
        check_in("the backup differs, but may be of an older segment", store.fsck(*repair, ok=1).err, "the refusal")
        store.fsck(*repair, "--allow-data-loss", ok=3)
        check_segment(store, segment, new)


def test_a_backup_does_not_extend_a_segment_that_has_reused_its_uuid(tmp_path):
    backup, data = tmp_path / "backup", frame(random_bytes(5000))
    with Store() as store:
        segment = reused(store, backup, data + frame(b"removed"), data)
        store.fsck("--repair", "--from", backup)
        check_segment(store, segment, data)


@pytest.mark.parametrize("has_same_start", [True, False])
def test_a_backup_does_not_extend_a_crashed_segment_that_has_reused_its_uuid(tmp_path, has_same_start):
    backup, data = tmp_path / "backup", frame(random_bytes(5000))
    with Store() as store:
        segment = backed_up(store, backup, (data if has_same_start else frame(random_bytes(5000))) + frame(b"removed"), remove=True)
        with store.mount() as mnt:
            write(mnt / f"space/{segment}", data, sync=True)
            mnt.kill9()
        assert (UNCONFIRMED in store.fsck("--repair", "--from", backup, ok=int(has_same_start)).err) == has_same_start
        check_segment(store, segment, data)


def take_unconfirmed(store, segment, backup):
    """Only --allow-data-loss takes the bytes, and then the exit code tells."""
    for _ in range(2):
        refusal = store.fsck("-q", "--repair", "--from", backup, ok=1).err
        check_eq(refusal.count(f"segment {segment}: {UNCONFIRMED}"), 1, "the number of warnings")
    check_in("may be corrupt", store.fsck("--allow-data-loss", "--from", backup, ok=1).err, "the dry run")
    check_in(f"segment {segment}: {UNCONFIRMED}", store.fsck("--repair", "--allow-data-loss", "--from", backup, ok=3).err, "the report")
    store.fsck("--deep")


@pytest.mark.parametrize("copy", ["backup", "cp"])
def test_a_backup_replaces_a_segment_without_checksums_only_with_permission(tmp_path, copy):
    data = frame(random_bytes(5000))
    with Store() as store:
        segment = backed_up(store, tmp_path / "backup", data)
        with store.mount() as mnt:
            run(["cp", "-a", mnt, tmp_path / "cp"])
        lose_with_checksums(store, segment)
        take_unconfirmed(store, segment, tmp_path / copy)
        check_segment(store, segment, data)


def test_a_backup_replaces_files_and_records_without_checksums(tmp_path):
    data = random_bytes(MIB)
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "file", data)
            write(mnt / ".protofs/atoms/by-name/record", data)
            protofs("backup", mnt, tmp_path / "backup")
        for segment in os.listdir(store / "sealed"):
            if sum(map(os.path.getsize, store.parts(segment))) >= MIB:
                lose_with_checksums(store, segment)
        store.fsck("--deep", ok=1)
        store.fsck("--repair", "--from", tmp_path / "backup")
        with store.mount() as mnt:
            assert read(mnt / "file") == read(mnt / ".protofs/atoms/by-name/record") == data


@pytest.mark.parametrize("is_reused", [False, True])
def test_the_manifest_tells_whether_a_backup_has_what_store_and_bucket_have_lost(tmp_path, is_reused):
    old, new = (frame(random_bytes(5000)) for _ in range(2))
    with Store() as store:
        segment = reused(store, tmp_path / "backup", old, new if is_reused else old)
        with store.mount(f"cloud=file://{tmp_path}/bucket") as mnt:
            protofs("flush", mnt)
        lose_with_checksums(store, segment)
        shutil.rmtree(tmp_path / f"bucket/wal/{segment}")
        said = store.fsck("--cloud", "--repair", "--from", tmp_path / "backup", ok=int(is_reused)).err
        assert (UNCONFIRMED in said) == is_reused
        if not is_reused:
            check_segment(store, segment, old)


def test_the_bucket_restores_a_lost_segment_whose_uuid_a_backup_has_too(tmp_path):
    old, new = (frame(random_bytes(5000)) for _ in range(2))
    with Store() as store:
        segment = reused(store, tmp_path / "backup", old, new)
        with store.mount(f"cloud=file://{tmp_path}/bucket") as mnt:
            protofs("flush", mnt)
        lose_with_checksums(store, segment)
        store.fsck("--repair", "--from", tmp_path / "backup")
        check_segment(store, segment, new)


@pytest.mark.parametrize("has_checksums", [True, False])
def test_a_backup_restores_a_segment_that_was_copied_back_from_it(tmp_path, has_checksums):
    backup, data = tmp_path / "backup", frame(random_bytes(5000))
    with Store() as store:
        segment = reused(store, backup, data, data)
        shutil.rmtree(store / f"segments/{segment}")
        if not has_checksums:
            shutil.rmtree(store / f"sealed/{segment}")
            take_unconfirmed(store, segment, backup)
        store.fsck("--repair", "--from", backup)
        check_segment(store, segment, data)


def test_a_backup_restores_a_lost_segment_of_a_store_that_was_restored_from_it(tmp_path):
    backup, data = tmp_path / "backup", frame(random_bytes(5000))
    with Store() as store, Store(init=False) as restored:
        segment = backed_up(store, backup, data)
        protofs("restore", backup, restored)
        lose_with_checksums(restored, segment)
        take_unconfirmed(restored, segment, backup)
        check_segment(restored, segment, data)


@pytest.mark.parametrize("witness", ["bucket", "block checksums"])
def test_a_backup_does_not_stop_the_repair_of_a_part_without_a_table(tmp_path, witness):
    segment, data = new_uuid(), frame(random_bytes(2 * MIB))  # a small part has no block checksums
    with clouded() if witness == "bucket" else Store() as store:
        with store.mount() as mnt:
            append(mnt / f"space/{segment}", data)
            protofs("backup", mnt, tmp_path / "backup")
            if witness == "bucket":
                protofs("flush", mnt)
        flip(*glob.glob(store / f"segments/{segment}/*"), 100)
        for path in glob.glob(store / f"sealed/{segment}/{'*' if witness == 'bucket' else '*.table'}"):
            os.unlink(path)
        store.fsck("--repair", "--allow-data-loss", "--from", tmp_path / "backup")
        check_segment(store, segment, data)


def test_a_backup_replaces_a_doubtful_part_that_is_moved_away(tmp_path):
    data = frame(random_bytes(5000))
    with Store() as store:
        segment = backed_up(store, tmp_path / "backup", data)
        part, = glob.glob(store / f"segments/{segment}/*")
        flip(part, 100)
        shutil.rmtree(store / f"sealed/{segment}")
        repair = ("--repair", "--from", tmp_path / "backup")
        check_in(f"{os.path.relpath(part, store.dir)}: the backup differs", store.fsck(*repair, ok=1).err, "the refusal")
        shutil.move(part, tmp_path)
        take_unconfirmed(store, segment, tmp_path / "backup")
        check_segment(store, segment, data)


@pytest.mark.parametrize("has_data", [True, False], ids=["uncommitted", "empty"])
def test_a_segment_that_has_lost_its_commits_with_the_catalogue_is_reported(tmp_path, has_data):
    with Store("--block-size", "64K") as store:
        segment = backed_up(store, tmp_path / "backup", frame(random_bytes(5000)))
        part, = glob.glob(store / f"segments/{segment}/*")
        os.truncate(part, 8 * MIB if has_data else 0)  # the longer one is like an open part whose commit tables are zeroed
        shutil.rmtree(store / f"sealed/{segment}")
        for path in glob.glob(store / "catalogue*"):
            os.unlink(path)
        done = store.fsck("--repair", *([] if has_data else ["--from", tmp_path / "backup"]), ok=3)
        check_in(f"segment {segment}: its {'files have data but' if has_data else 'directory has no data'}", done.err, "the report")
        with store.mount():
            check(os.path.exists(part), "the part is deleted")


def test_a_bucket_without_manifests_is_not_called_unused(tmp_path):
    with clouded() as store:
        Contents().go_on(store)
        shutil.rmtree(f"{store.cloud.dir}/roots")
        for command in "clone", "restore":
            check_in("(roots/)", protofs(command, store.cloud.url, tmp_path / command, ok=1).err, command)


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


def test_a_store_without_its_journal_is_repaired_from_its_bucket():
    contents = Contents()
    with clouded() as store:
        contents.go_on(store, "stop_timeout=2m")
        os.unlink(store / "journal")
        spoil(max(glob.glob(store / "segments/*/*"), key=os.path.getsize), 4096)
        store.fsck("--deep", "--repair", "--allow-data-loss")
        contents.go_on(store)


def test_a_store_without_its_journal_gets_its_lost_tail_back():
    with clouded() as store:
        with store.mount() as mnt:
            name, data = uploaded_tail(store, mnt)
        tear(store, name, len(data) - 100)
        os.unlink(store / "journal")
        check_in("its journal is missing", store.fsck(ok=(0, 1)).err, "the warning")
        store.fsck("--repair", "--cloud")
        with store.mount() as mnt:
            check_eq(read(mnt / f"space/{name}"), data, "the segment")
            flush(mnt)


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


def test_a_clone_that_lost_its_records_does_not_pass_for_empty():
    contents = Contents()
    with clouded() as first:
        contents.go_on(first)
        with cloned(first) as store:
            spoil(store / "catalogue", 4096)
            with store.mount() as mnt:
                contents.check(mnt)
                check_in("its mirror is used", mnt.output(), "the warning")
            for fault in "sector", "missing":
                FAULTS[fault](store / "catalogue.mirror")
                check_in("catalogue", store.fsck(ok=1).err, "the finding")
                with store.mount() as mnt:
                    check_in("the store is damaged", protofs("status", mnt, ok=(0, 1)).out, "the health")
            store.fsck("--repair")
            contents.look(store)
            contents.go_on(first)
            lose_catalogue(store)
            refused("fsck", store, "--repair", says=["has changed", "new clone"])


def lose_catalogue(store):
    for name in "catalogue", "catalogue.mirror":
        spoil(store / name, 4096)


@pytest.mark.parametrize("state", ["lazy", "released", "crashed"])
def test_a_moved_store_gets_its_catalogue_from_the_bucket(state):
    contents = Contents()
    options = ["claim", "claim_timeout=0", "stop_timeout=2m"] if state == "released" else []
    with clouded() as first:
        contents.go_on(first)
        with cloned(first, "--take-over", *([] if state == "released" else ["--download=no"])) as store:
            with store.mount("upload_interval=1h", *options) as mnt:
                contents.use(mnt)
                flush(mnt)
                if state == "crashed":
                    contents.use(mnt)
                    mnt.kill9()
            lose_catalogue(store)
            if state == "lazy":  # its uploader must not take the segments for removed
                with store.mount() as mnt:
                    refused("flush", mnt)
            os.rename(first.cloud.dir, f"{first.base}/away")
            refused("fsck", store, "--repair", "--allow-data-loss", says=["rebuilt from its bucket"])
            check_in("catalogue", store.fsck(ok=1).err, "the finding after a failed repair")
            os.rename(f"{first.base}/away", first.cloud.dir)
            store.fsck("--repair")
            contents.go_on(store, *options)
            store.fsck("--deep", "--cloud")
        with cloned(first) as clone:
            contents.look(clone)


def test_without_its_bucket_a_lost_catalogue_is_data_loss():
    with clouded() as first:
        Contents().go_on(first)
        with cloned(first, "--take-over") as store:
            lose_catalogue(store)
            write(store / "cloud.conf", b"# none\n")
            refused("fsck", store, "--repair", says=["--allow-data-loss"])
            check_in("only its bucket had", store.fsck("--repair", "--allow-data-loss", ok=3).err, "the report")


def test_a_file_that_does_not_open_is_not_condemned():
    with Store() as store:
        os.symlink("scrub", store / "scrub")  # unlike a mode, a loop also stops root
        refused("fsck", store, "--repair", says=["cannot read scrub", "Try again"])
        check(os.path.islink(store / "scrub"), "the repair has removed the file")
