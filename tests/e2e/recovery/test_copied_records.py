"""A copy has each record as one plain file, which an update never skips, and which brings back its pointer."""
import glob
import os
import shutil

import pytest

from backup_tools import wait_until_records_are_settled
from lib import Store, append, frame, new_uuid, protofs, put, read, refused, run, shell, stats, write, xxh3

DATA, RECORDS = ".protofs/data", ".protofs/atoms/by-name"
RESTORES = {"restore": None, "cp": "cp -aT $S $D", "rsync": "rsync -a $S/ $D", "tar": "tar c -C $S . | tar x -C $D",
            "records first": f"cd $S; find {DATA} -type f | sort -r | xargs cp -a --parents -t $D"}


@pytest.fixture
def mnt():
    with Store("--undo=no") as store, store.mount() as mounted:
        yield mounted


@pytest.fixture
def copy(tmp_path):
    return tmp_path / "copy"


def rsync(mnt, copy):
    run(["rsync", "-a", "--delete", f"{mnt}/", copy])


def files_in(top):
    return {os.path.relpath(f"{where}/{name}", top): read(f"{where}/{name}") for where, _, names in os.walk(top) for name in names}


def described(mnt):
    def describe(path):
        attr = os.stat(path)
        return read(path), os.getxattr(path, "user.protofs.pointer"), attr.st_mode, attr.st_uid, attr.st_gid, attr.st_mtime_ns
    return {name: describe(mnt / f"{RECORDS}/{name}") for name in files_in(mnt / RECORDS)}


def restored(copy, how="restore", *options):
    with Store(init=how != "restore") as store:
        if how == "restore":
            protofs("restore", copy, store, *options)
        with store.mount() as new:
            if how != "restore":
                shell(f"S={copy} D={new}; {RESTORES[how]}")
            assert options or stats(new)["health"]["reasons"] == []
            return described(new)


@pytest.mark.short
def test_a_record_is_one_file_and_only_other_atoms_have_their_own(mnt, copy):
    os.mkdir(mnt / f"{RECORDS}/d")
    write(mnt / f"{RECORDS}/d/a.json", b"1")
    replaced = os.getxattr(mnt / f"{RECORDS}/d/a.json", "user.protofs.pointer").decode()
    write(mnt / f"{RECORDS}/d/a.json", b"2")
    os.chmod(mnt / f"{RECORDS}/d/a.json", 0o640)
    nameless = put(mnt, b"nameless")
    rsync(mnt, copy)
    assert {path: data for path, data in files_in(copy / DATA).items() if not path.startswith(".")} == \
        {"records/d/a.json": b"2", f"atoms/{replaced}": b"1", f"atoms/{nameless}": b"nameless"}
    assert os.lstat(copy / DATA / "records/d/a.json").st_mode == 0o100640


@pytest.mark.root("to give a record away")
@pytest.mark.parametrize("how", RESTORES)
def test_each_kind_of_record_keeps_its_pointer_and_attributes(mnt, copy, how):
    os.mkdir(mnt / f"{RECORDS}/d")
    names = ["d/a", "private", "empty"] + ['é "quoted"', "two\nlines", "\udcff", r"\x41", "n" * 255] * (how != "records first")
    for name in names:
        write(mnt / f"{RECORDS}/{name}", os.fsencode(name) * (name != "empty"), sync=True)
    os.chmod(mnt / f"{RECORDS}/private", 0o600)
    os.chown(mnt / f"{RECORDS}/private", 5, 6)
    os.utime(mnt / f"{RECORDS}/private", ns=(0, -7))
    os.symlink(os.readlink(mnt / "atoms/in/private"), mnt / "atoms/in/second-name")
    append(mnt / f"space/{(segment := new_uuid())}", frame(b"in a pack"))
    os.symlink(f"../{segment}/0", mnt / "atoms/in/packed")
    rsync(mnt, copy)
    assert files_in(copy / DATA / "records") == files_in(mnt / RECORDS) and os.stat(copy / DATA / "records/private").st_uid == 5
    assert restored(copy, how) == described(mnt)


@pytest.mark.parametrize("how", RESTORES)
def test_a_copy_that_never_deletes_gives_the_records_of_its_last_night(mnt, copy, how):
    for night in range(4):
        write(mnt / f"{RECORDS}/night-{night}", b"%d" % night)
        write(mnt / f"{RECORDS}/kept-{night}", b"kept")
        for version in b"unseen", b"%d" % (night % 2):
            write(mnt / f"{RECORDS}/changed", version)
        if night:
            os.unlink(mnt / f"{RECORDS}/night-{night - 1}")
        if night == 2:
            protofs("gc", mnt, "--atoms", "--compact", "--all", "--force")
        run(["cp", "-aT", mnt, copy])
    assert "'night-" in protofs("fsck", copy).err
    assert restored(copy, how) == described(mnt)


@pytest.mark.parametrize("remounts", [False, True])
def test_rsync_skips_no_version_of_the_same_size_and_time(mnt, copy, remounts):
    for version in range(12):
        write(mnt / f"{RECORDS}/a", b"%02d" % version)
        os.utime(mnt / f"{RECORDS}/a", (5, 5))
        rsync(mnt, copy)
        assert read(copy / DATA / "records/a") == b"%02d" % version
        if remounts:
            mnt.remount()


def test_an_update_sees_each_change_of_a_record_that_the_kernel_has_cached(mnt, copy):
    for name in "abcde":
        write(mnt / f"{RECORDS}/{name}", name.encode())
    wait_until_records_are_settled()
    rsync(mnt, copy)
    shell("mv a t; mv b a; mv t b; chmod 600 c; printf D >d; rm e", cwd=mnt / RECORDS)
    for _ in range(2):
        run(["rsync", "-a", "--update", "--delete", f"{mnt}/", copy])
        assert files_in(copy / DATA / "records") == {"a": b"b", "b": b"a", "c": b"c", "d": b"D"}
        assert os.stat(copy / DATA / "records/c").st_mode == 0o100600
        wait_until_records_are_settled()


@pytest.fixture
def mixed(mnt, copy):
    """An update that has stopped before its records. Returns what the two points have."""
    write(mnt / f"{RECORDS}/same", b"same")
    write(mnt / f"{RECORDS}/changed.json", b'{"v": 1}')
    rsync(mnt, copy)
    before = described(mnt)
    write(mnt / f"{RECORDS}/changed.json", b'{"v": 2}')
    run(["rsync", "-a", "--exclude", "records", f"{mnt}/", copy])
    return before, described(mnt)


def test_an_interrupted_update_fails_and_its_files_can_become_new_records(copy, mixed):
    before, after = mixed
    done = refused("restore", copy, copy.parent / "store", says=["records/changed.json is corrupt or from another backup"])
    assert restored(copy, "restore", "--at", done.err.split("--at ")[1].split()[0]) == before
    salvaged = restored(copy, "restore", "--allow-data-loss")
    data, pointer, *_ = salvaged["changed.json"]
    assert salvaged["same"] == after["same"] and data == b'{"v": 1}' and pointer not in (each["changed.json"][1] for each in mixed)
    assert "with a new pointer: 'atoms/in/changed.json'" in protofs("restore", copy, copy.parent / "store", "--allow-data-loss").err
    assert '{"v": 1}' in protofs("cat", copy.parent / "store", "--all").out.splitlines()


def test_a_file_that_the_point_does_not_list_is_not_dropped_silently(mnt, copy):
    write(mnt / f"{RECORDS}/a", b"a")
    rsync(mnt, copy)
    write(copy / DATA / "records/added", b"by hand")
    assert "does not list (cp keeps deleted records): 1, such as 'added'" in protofs("restore", copy, copy.parent / "by-its-point").err
    os.unlink(*glob.glob(f"{copy}/{DATA}/.point-*"))
    shutil.rmtree(copy / DATA / ".log")
    assert {name: data for name, (data, *_) in restored(copy, "restore", "--allow-data-loss").items()} == {"a": b"a", "added": b"by hand"}


@pytest.mark.parametrize("how", ["cp", "rsync", "tar"])
def test_a_restore_goes_on_with_a_later_copy(mnt, copy, how):
    with Store() as store, store.mount() as new:
        for night in b"1", b"2":
            write(mnt / f"{RECORDS}/changed", night)
            write(mnt / f"{RECORDS}/night {night[0]}", night)
            rsync(mnt, copy)
            shell(f"S={copy} D={new}; {RESTORES[how]}")
            assert described(new) == described(mnt) and stats(new)["health"]["state"] == "ok"
            os.unlink(mnt / f"{RECORDS}/night {night[0]}")


@pytest.mark.parametrize("old, new, says", [(" a\\n", " ../a\\n", "incomplete or corrupt"), (" a\\n", " d//a\\n", "incomplete or corrupt"),
                                            (" a\\n", " a\\\\x00\\n", "incomplete or corrupt"), ("\\n0 ", "\\n99 ", "lacks the atom")])
def test_a_point_with_an_impossible_record_is_refused(mnt, copy, old, new, says):
    write(mnt / f"{RECORDS}/a", b"a")
    rsync(mnt, copy)
    point, = glob.glob(f"{copy}/{DATA}/.point-*")
    line = read(point).splitlines(True)[0].replace(old.encode(), new.encode())
    write(point, line + f"{xxh3(line)}\n".encode())
    refused("fsck", copy, says=[says])


@pytest.mark.short
def test_a_copy_by_a_wildcard_is_refused(mnt, copy):
    write(mnt / "file", b"file")
    write(mnt / f"{RECORDS}/a", b"a")
    shell(f"mkdir {copy}; cp -a {mnt}/* {copy}")
    refused("restore", copy, copy.parent / "store", says=["`MNT/*` omits"])
    protofs("restore", copy, copy.parent / "store", "--allow-data-loss")
    protofs("export", copy.parent / "store", "--to", copy.parent / "files")
    assert os.listdir(copy.parent / "files") == ["file"]


def test_wildcards_at_the_top_delete_no_record(mnt):
    os.mkdir(mnt / f"{RECORDS}/d")
    for name in "a", "d/b":
        write(mnt / f"{RECORDS}/{name}", b"kept")
    before = described(mnt)
    shell("rm -rf */", cwd=mnt, ok=1)
    assert shell("tar cf ../link.tar atoms && tar xf ../link.tar && rm -rf * && cat atoms/by-name/a", cwd=mnt).out == "kept"
    assert described(mnt) == before
