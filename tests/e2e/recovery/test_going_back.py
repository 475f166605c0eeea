"""`protofs history PATH` and `protofs revert`, from snapshots and from the bucket."""
import glob
import json
import os
import pathlib
import shutil
import stat
import time

import pytest

from cloud_lib import faulty
from lib import MIB, PROTOFS, Store, file_names, let_time_pass, need, protofs, read, refused, run, shell, write

RECORDS = "atoms/by-name"


def history(path, *args, **kwargs):
    return json.loads(protofs("history", path, "--json", *args, **kwargs).out)


def sizes(path, *args, **kwargs):
    return [None if version["deleted"] else version["size"] for version in history(path, *args, **kwargs)]


def revert(path, *args, **kwargs):
    return json.loads(protofs("revert", path, "--json", "--yes", *args, **kwargs).out)


def now():
    return "@%d.%09d" % divmod(time.time_ns(), 10**9)


def describe(path, renewed=()):
    """Omits the times of the files whose names are in RENEWED."""
    st = os.lstat(path)
    if stat.S_ISDIR(st.st_mode):
        return st.st_mode, {name: describe(f"{path}/{name}", renewed) for name in file_names(path)}
    if stat.S_ISLNK(st.st_mode):
        return os.readlink(path)
    return st.st_mode, os.path.basename(path) in renewed or st.st_mtime_ns, st.st_nlink, read(path)


def take_snapshot(mnt):
    protofs("snapshot", "create", mnt)


@pytest.fixture
def both(tmp_path):
    """A mount whose bucket gets a recovery point only at a flush. It has only the snapshots that a case takes."""
    with Store("--undo=no", "--cloud", f"file://{tmp_path}/bucket", "--upload-interval=1h") as store, store.mount() as mnt:
        write(mnt / "first", b"")
        protofs("flush", mnt)
        yield mnt


@pytest.fixture(params=["snapshot", "bucket"])
def mnt(request):
    """Its method save() keeps the present state in one of the two sources."""
    if request.param == "bucket":
        mnt = request.getfixturevalue("both")
        mnt.source, mnt.save = "bucket", lambda: protofs("flush", mnt)
        yield mnt
        return
    with Store("--undo=no") as store, store.mount() as mnt:
        mnt.source, mnt.save = "snapshot", lambda: take_snapshot(mnt)
        yield mnt


@pytest.mark.short
@pytest.mark.parametrize("name", ["file", f"{RECORDS}/record.json"])
def test_every_version_is_listed_and_comes_back(mnt, name, tmp_path):
    path = mnt / name
    for data in b"1", b"22", None, b"4444", None:
        write(path, data) if data else os.unlink(path)
        mnt.save()
        write(mnt / "other", b"x")
        mnt.save()
    versions = history(path)
    assert sizes(path) == [None, 4, None, 2, 1] and {version["source"] for version in versions[1:]} == {mnt.source}
    assert len(protofs("history", path).out.splitlines()) == 6
    assert sizes(path, "--since", versions[3]["time"]) == [None, 4, None, 2]
    assert revert(path, "--dry-run")["changes"] == [{"change": "added", "path": path}] and not os.path.exists(path)
    assert revert(path)["time"] == versions[1]["time"] and read(path) == b"4444"
    assert versions[4]["time"] in protofs("revert", path, "--at", versions[4]["time"]).out and read(path) == b"1"
    revert(path)
    assert read(path) == b"4444"
    for to, copy in (tmp_path, tmp_path / os.path.basename(name)), (mnt / "copy", mnt / "copy"):
        revert(path, "--at", versions[3]["time"], "--to", to)
        assert read(copy) == b"22" and read(path) == b"4444"
        refused("revert", path, "--to", to, says=["exists"])
    refused("revert", path, "--at", versions[2]["time"], says=["did not exist"])
    refused("revert", path, "--at", "1 day ago", says=["that old"])


@pytest.mark.short
@pytest.mark.parametrize("top", ["", "a/b"])
def test_a_directory_comes_back_and_that_can_be_undone(mnt, top, tmp_path):
    records = [] if top else [f".protofs/{RECORDS}/record"]
    os.makedirs(top := mnt / top, exist_ok=True)
    write(mnt / f"{RECORDS}/record", b"old")
    shell("mkdir -p gone/deep sub was-dir; for f in same sub/text sub.txt gone/deep/f was-dir/f was-file; do echo $f >$f; done;"
          "ln gone/deep/f twin; ln -s same link; truncate -s 3M gone/sparse; echo end >>gone/sparse; chmod 555 gone/deep", cwd=top)
    mnt.save()
    renewed = "text", "was-dir", "was-file"
    then, before, same = now(), describe(top, renewed), os.stat(f"{top}/same")
    shell("chmod 700 sub gone/deep; rm -r gone twin was-dir was-file; echo more >>sub/text; ln -sf sub link;"
          "mkdir was-file; touch was-dir was-file/f", cwd=top)
    write(mnt / f"{RECORDS}/record", b"new")
    after, changes = describe(top, renewed), history(".", "--since", then, cwd=top)
    kinds = "added", "modified", "removed"
    assert {kind: sorted(change["path"][2:] for change in changes if change["change"] == kind) for kind in kinds} == {
        "added": ["was-dir", "was-file/", "was-file/f"], "modified": [*records, "link", "sub/", "sub/text"],
        "removed": ["gone/", "gone/deep/", "gone/deep/f", "gone/sparse", "twin", "was-dir/", "was-dir/f", "was-file"]}
    revert(top, "--to", tmp_path / "copy")
    assert describe(tmp_path / "copy", renewed) == before and describe(top, renewed) == after
    assert os.stat(tmp_path / "copy/gone/sparse").st_blocks * 512 < MIB
    saved = revert(".", cwd=top)["saved"]
    assert describe(top, renewed) == before and os.path.samestat(same, os.stat(f"{top}/same"))
    assert read(mnt / f"{RECORDS}/record") == (b"old" if records else b"new")
    os.chmod(f"{top}/gone/deep", 0o755)
    assert revert(top, "--snapshot", saved, "--discard")["saved"] is None and describe(top, renewed) == after
    assert read(mnt / f"{RECORDS}/record") == b"new"


@pytest.mark.short
def test_only_contents_that_replace_others_get_the_current_time(mnt):
    def times():
        return {name: os.stat(mnt / name).st_mtime_ns for name in replaced + others}

    replaced = ["d/edited", "d/same-size", "d/linked", "d/relinked", "d/was-link", f"{RECORDS}/edited"]
    others = ["d/deleted", "d/mode", "d/touched", f"{RECORDS}/deleted", f"{RECORDS}/mode"]
    names = " ".join(replaced + others)
    shell(f"mkdir d; echo good | tee {names}; touch -d @5 {names}; ln d/linked outside; ln d/relinked d/twin", cwd=mnt)
    mnt.save()
    arguments = "d", RECORDS, "--at", now()
    shell(f"echo spoilt | tee d/edited d/linked {RECORDS}/edited; echo evil >d/same-size; sed -i s/good/bad/ d/relinked;"
          f"ln -sf edited d/was-link; rm d/deleted {RECORDS}/deleted; chmod 700 d/mode {RECORDS}/mode; touch d/touched", cwd=mnt)
    spoilt = os.stat(mnt / "d/edited").st_mtime_ns
    revert(*arguments, cwd=mnt)
    after = times()
    assert [name for name in after if after[name] >= spoilt] == replaced and {after[name] for name in others} == {5 * 10**9}
    assert {read(mnt / name) for name in after} == {b"good\n"} and revert(*arguments, cwd=mnt)["changes"] == []
    os.chmod(mnt / "d/edited", 0o700)
    assert len(revert(*arguments, cwd=mnt)["changes"]) == 1 and times() == after


@pytest.mark.parametrize("named, other", [("r.db", "r.db.wal"), ("r.db.wal", "r.db")])
@pytest.mark.parametrize("journal, mistake", [pytest.param("echo 1 >r.db.wal", "echo 22 | tee -a r.db*", marks=pytest.mark.short),
                                              ("echo 1 >r.db.wal", "rm r.db*"), ("true", "echo 22 | tee r.db r.db.wal")])
def test_a_binary_file_returns_with_its_companion_or_not_at_all(mnt, journal, mistake, named, other):
    def contents():
        return {name: read(top / name) for name in os.listdir(top)}

    top = pathlib.Path(mnt / "d")
    shell(f"mkdir d; cd d; head -c9 /dev/zero >r.db; {journal}", cwd=mnt)
    mnt.save()
    at, before = f"--at={now()}", contents()
    shell(mistake, cwd=top)
    after = contents()
    refused("revert", named, at, cwd=top, says=[f"'{other}' has", "name it too", "--exclude"] if named in before else ["did not exist"])
    assert contents() == after
    assert len(revert(named, other, at, cwd=top)["changes"]) == 2 and contents() == before
    assert revert(named, other, at, cwd=top)["changes"] == []


@pytest.mark.parametrize("order", [1, -1])
def test_the_top_undoes_the_last_change_of_a_file_or_a_record(mnt, order):
    first, last = (mnt / "file", mnt / f".protofs/{RECORDS}/record")[::order]
    for path in first, last:
        write(path, b"data")
    for path in first, last:
        mnt.save()
        os.unlink(path)
    done = revert(mnt)
    assert [change["path"] for change in done["changes"]] == [last] and read(last) == b"data" and not os.path.exists(first)
    revert(mnt, "--snapshot", done["saved"], "--no-records")
    assert os.path.exists(last) == (RECORDS in last)


def test_the_top_keeps_names_that_no_snapshot_can_hold():
    with Store() as store, store.mount() as mnt:
        write(mnt / f"{RECORDS}/record", b"data")
        protofs("snapshot", "create", mnt, "good")
        assert revert(mnt, "--snapshot", "good")["changes"] == []


def test_missing_parents_return_and_links_stand_for_themselves(mnt):
    shell("mkdir -p a/b; echo 1 >a/b/wanted; echo 2 >a/b/other; chmod 710 a; ln -s a link; echo 3 >kind", cwd=mnt)
    mnt.save()
    shell("rm -r a kind; ln -sf /etc link; mkdir -p kind/inner", cwd=mnt)
    for path in "a/b/wanted", "link", "kind":
        revert(path, cwd=mnt)
    assert os.listdir(mnt / "link/b") == ["wanted"] and stat.S_IMODE(os.stat(mnt / "a").st_mode) == 0o710 and read(mnt / "kind") == b"3\n"


def test_all_records_come_back(mnt):
    shell("echo 1 >gone.json; echo 2 >changed; echo 3 >same", cwd=mnt / RECORDS)
    mnt.save()
    before, links, then = describe(mnt / RECORDS, ["changed"]), describe(mnt / "atoms/in"), now()
    shell("rm gone.json; echo 4 >changed; echo 5 >new", cwd=mnt / RECORDS)
    listed = protofs("history", "in", "--since", then, cwd=mnt / "atoms").out
    assert listed.splitlines()[1:] == ["M in/changed", "- in/gone.json", "+ in/new"]
    revert(mnt / RECORDS)
    assert describe(mnt / RECORDS, ["changed"]) == before
    assert os.getxattr(mnt / f"{RECORDS}/gone.json", "user.protofs.format") == b"json"
    assert mnt.source == "bucket" or describe(mnt / "atoms/in") == links


def test_a_swap_of_directories_is_a_change(mnt):
    for name in "ab":
        os.mkdir(mnt / name)
    for name in "ab":
        write(mnt / f"{name}/file", name.encode())
    let_time_pass(0.03, "a tick of the clock")
    mnt.save()
    shell("mv a c; mv b a", cwd=mnt)
    mnt.save()
    revert(mnt / "a/file")
    assert read(mnt / "a/file") == b"a"


def test_the_sources_are_joined_and_snapshots_work_offline(both, tmp_path):
    for size in range(1, 6):
        write(both / "file", bytes(size))
        take_snapshot(both) if size % 2 else protofs("flush", both)
    assert [(version["size"], version["source"]) for version in history(both / "file")] == [
        (5, "present"), (4, "bucket"), (3, "snapshot"), (2, "bucket"), (1, "snapshot")]
    assert sizes(both / "file", "--limit=1") == [5, 4, 3, 1] and "--limit" in protofs("history", both / "file", "--limit=1").err
    assert sizes(both / "file", "--local") == [5, 3, 1]
    os.rename(tmp_path / "bucket", tmp_path / "away")
    assert sizes(both / "file", ok=1) == [5, 3, 1]
    assert "bucket cannot be read" in protofs("revert", both / "file").err and read(both / "file") == bytes(3)
    os.rename(tmp_path / "away", tmp_path / "bucket")


def test_a_deposed_store_omits_the_points_of_its_successor(both, tmp_path):
    for size in 1, 2:
        write(both / "file", bytes(size))
        protofs("flush", both)
    both.remount("upload=no")
    with Store(init=False) as clone:
        protofs("clone", f"file://{tmp_path}/bucket", clone)
        write(both / "file", bytes(3))
        with clone.mount("take_over", "upload_interval=1h") as new:
            write(new / "file", bytes(9))
            protofs("flush", new)
            assert sizes(new / "file") == [9, 2, 1]
    between = now()
    write(both / "file", bytes(4))
    both.remount("ro")
    assert sizes(both / "file") == [4, 2, 1]
    revert(both / "file", "--at", between, "--to", tmp_path / "copy")
    assert read(tmp_path / "copy") == bytes(2)


def test_the_cost_follows_the_versions_and_not_the_recovery_points():
    def cost(*args):
        server.forget()
        protofs(*args, env=store.env)
        return server.count("LIST"), server.count("GET")

    def replace(name, data):
        """An upload between the open and the write would save an empty version."""
        write(mnt / "new", data)
        os.rename(mnt / "new", mnt / name)

    with faulty() as (server, store), store.mount() as mnt:
        for point in range(60):
            if point in (2, 20, 40):
                replace("file", bytes(point))
                let_time_pass(0.03, "a tick of the clock")
            if point in (10, 35):
                replace("deleted", b"x") if point == 10 else os.unlink(mnt / "deleted")
            write(mnt / f"busy{point}", b"x")
            protofs("flush", mnt)
        assert sizes(mnt / "file", env=store.env) == [40, 20, 2] and sizes(mnt / "deleted", env=store.env) == [None, 1]
        one_point, all_versions = cost("export", mnt, "file", "--at=now", "--to", f"{store.base}/out"), cost("history", mnt / "file")
        assert all_versions[0] < 20 * one_point[0] and all_versions[1] < 3 * one_point[1]
        server.stop()
        assert "bucket cannot be read" in protofs("history", mnt / "file", env=store.env, timeout=40, ok=1).err


def test_a_failed_or_killed_copy_changes_nothing():
    need("strace")
    with Store("--undo=no") as store, store.mount() as mnt:
        shell("mkdir d; echo 1 >d/a; echo 2 >d/b; mkdir .protofs/snap/s; echo 3 | tee d/a d/b d/c", cwd=mnt)
        for fault in "signal=KILL", "signal=TERM", "error=ENOSPC":
            run(["strace", "-o/dev/null", f"--inject=copy_file_range:{fault}:when=2", PROTOFS, "revert", "-y", mnt / "d"], ok=(-9, -15, 1),
                env=os.environ | {"ASAN_OPTIONS": "detect_leaks=0"})
            assert [read(mnt / f"d/{name}") for name in "abc"] == [b"3\n"] * 3 and os.listdir(mnt / "snap") == ["s"]
            assert len(os.listdir(mnt / "d")) == 3 + (fault == "signal=KILL")


@pytest.mark.root("to act as another user")
def test_another_user_gets_only_what_the_snapshots_allow(both):
    def as_nobody(*args, ok=0):
        return run([program, *args], user="nobody", cwd=both, ok=ok)

    both.remount("allow_other,private_views=no")
    program = shutil.copy(PROTOFS, both / "..")
    shell("chmod 755 . ..; mkdir -m700 closed; echo 1 >closed/secret; mkdir home; echo 2 >home/own; (umask 77; echo 3 >home/private);"
          "chown nobody home home/own; mkdir .protofs/snap/s; rm closed/secret home/private; chmod 755 closed; echo 22 >home/own", cwd=both)
    protofs("flush", both)
    write(both / "home/own", b"now")
    assert as_nobody("history", ".").out.splitlines()[1:] == ["M ./home/own", "- ./home/private"]
    assert as_nobody("history", "closed/secret", ok=1).out == ""
    for args in ["home/private"], ["closed/secret", "--to=home"], ["closed", "-ss", "--to=home"]:
        as_nobody("revert", *args, ok=1)
    assert os.listdir(both / "home") == ["own"]
    as_nobody("revert", "home/own")
    assert [read(path) for path in sorted(glob.glob(both / "home/own*"))] == [b"2\n", b"now"]

    shell("mkdir -p home/d/fixed; echo 4 >home/d/fixed/f; chmod 555 home/d/fixed; chown -R nobody: home/d; mkdir .protofs/snap/t", cwd=both)
    before = describe(both / "home/d/fixed")
    shell("rm -r home/d/fixed; mkdir home/d/new; touch home/d/new/f", cwd=both)
    suffix = json.loads(as_nobody("revert", "home/d", "--yes", "--json").out)["saved_suffix"]
    assert describe(both / "home/d/fixed") == before and sorted(os.listdir(both / "home/d")) == ["fixed", f"new.{suffix}"]


@pytest.mark.short
def test_wrong_use_is_explained(tmp_path):
    with Store("--undo=no") as store, store.mount() as mnt:
        write(mnt / "file", b"")
        refused("revert", mnt / "file", says=["no earlier version", "undo=yes"])
        refused("history", mnt / "missing", says=["does not exist"])
        refused("history", store, "--since=now", says=["not in a protofs mount"])
        refused("revert", tmp_path, says=["not in a protofs mount"])
        refused("revert", mnt / "snap/s/file", says=["name the original"])
        refused("revert", mnt / "file", "-s", "none", says=["no snapshot 'none'"])
    with Store() as store, store.mount() as mnt:
        refused("revert", mnt / "file", says=["no snapshot yet"])
    for args in [""], ["a", "--to="], ["a", "--at=now", "-sb"]:
        refused("revert", *args, code=2)
    refused("history", "a", "--since=soon", code=2, says=["--since"])
