"""`protofs undo` and `protofs revert` refuse before they change anything, and name each cause once."""
import fcntl
import json
import os

import pytest

from cluster_lib import Cluster
from file_bucket import small_filesystem
from lib import MIB, Store, check, check_eq, check_in, protofs, random_bytes, read, refused, temporary_dir, write
from revert_lib import revert
from undo_lib import CONFLICT, check_state, command, last_steps, mounted, state


@pytest.mark.parametrize("verb", ["undo", "revert"])
def test_old_contents_beyond_the_quota_change_nothing(verb):
    with Store("--quota=10M") as store, store.mount() as mnt:
        command(mnt, "head -c 7M /dev/urandom >q; touch z")
        before = state(mnt)
        command(mnt, "echo oops >q; rm z")
        args = [last_steps(mnt)] if verb == "undo" else ["q", "z"]
        command(mnt, "head -c 7M /dev/urandom >c")
        present = state(mnt)
        refused(verb, *args, "-y", says=["need 4", "MiB more than the quota", "nothing was changed", "quota=SIZE"], cwd=mnt)
        check_state(mnt, present, "the files after the refusal")
        os.unlink(mnt / "c")
        protofs(verb, *args, "-y", cwd=mnt)
        check_state(mnt, before, "the files once there is room")


def test_the_write_that_has_filled_the_quota_is_undone():
    with Store("--quota=10M") as store, store.mount() as mnt:
        command(mnt, "head -c 2M /dev/urandom >q")
        before = state(mnt)
        command(mnt, "dd if=/dev/urandom of=q bs=4k || true")
        protofs("undo", last_steps(mnt), "-y", cwd=mnt)
        check_state(mnt, before, "the files")


def test_a_hard_link_is_not_emptied_for_a_snapshot_that_does_not_fit():
    with Store("--quota=10M") as store, store.mount() as mnt:
        command(mnt, "head -c 7M /dev/urandom >q; ln q other; mkdir .protofs/snap/s; echo oops >q")
        present = state(mnt)
        refused("revert", "q", "--snapshot", "s", says=["more than the quota", "nothing was changed"], cwd=mnt)
        check_state(mnt, present, "the files after the refusal")


def test_a_full_disk_changes_nothing():
    with temporary_dir() as disk, small_filesystem(disk, 64 * MIB), Store(at=f"{disk}/store") as store, store.mount() as mnt:
        old = random_bytes(MIB // 2)
        write(mnt / "q", old, sync=True)
        command(mnt, "echo oops >q; sync q")
        steps = last_steps(mnt)
        command(disk, "cat /dev/zero >filler || true")
        refused("undo", steps, "-y", says=["disk is full, so nothing was changed"], cwd=mnt)
        check_eq(read(mnt / "q"), b"oops\n", "the file after the refusal")
        os.unlink(f"{disk}/filler")
        protofs("undo", steps, "-y", cwd=mnt)
        check_eq(read(mnt / "q"), old, "the file once there is room")


def test_a_writer_on_another_member_is_seen_by_its_lock():
    with Cluster(3, "writers=any") as cluster:
        first, second = cluster.followers()
        command(first, "echo good >a")
        with open(first / "a", "ab") as writer:
            fcntl.flock(writer, fcntl.LOCK_EX)
            command(second, "echo oops >a")
            check_in("open for writing", refused("undo", last_steps(second), "-y", code=CONFLICT, cwd=second).out, "the conflict")


def conflicts(mnt, steps):
    """The lines of the conflicts, without their steps."""
    said = refused("undo", steps, "-y", code=CONFLICT, cwd=mnt).out
    return [line.removeprefix("  conflict    ").split(", in ")[0] for line in said.splitlines() if line.startswith("  conflict")]


def keep_newer(mnt, steps):
    return json.loads(protofs("undo", steps, "-y", "--keep-newer", "--json", cwd=mnt).out)


@pytest.mark.parametrize("mistake", ["rm d/e/f", "rm -r d"])
@pytest.mark.parametrize("later", ["touch d", "ln -s elsewhere d"])
def test_a_parent_that_is_no_directory_any_more_is_named(mistake, later):
    with mounted() as mnt:
        command(mnt, "mkdir -p d/e elsewhere/e; echo 1 >d/e/f")
        command(mnt, mistake)
        steps = last_steps(mnt)
        command(mnt, f"rm -rf d; {later}")
        check_eq(conflicts(mnt, steps), ["d/: another file has its name now"], "the conflicts")
        for _ in "the first run", "a repeat":
            check_eq(keep_newer(mnt, steps)["copies"], [{"path": f"d.before-{steps}/e/f"}], "the copies")
        check_eq((read(mnt / f"d.before-{steps}/e/f"), os.listdir(mnt / "elsewhere/e")), (b"1\n", []), "the files")


def test_the_copies_of_long_names_are_shortened_and_stay_apart():
    names = ["\u20ac" * 84 + "abc", "\u20ac" * 84 + "abd", "x" + "\u20ac" * 84 + "ab"]
    with mounted() as mnt:
        command(mnt, "; ".join(f"echo {number} >{name}" for number, name in enumerate(names)))
        command(mnt, "echo oops | tee *[bcd]")
        steps = last_steps(mnt)
        command(mnt, "echo later | tee -a *[bcd]")
        copies = [copy["path"] for copy in keep_newer(mnt, steps)["copies"]]
        check_eq(sorted(read(mnt / copy) for copy in copies), [b"0\n", b"1\n", b"2\n"], "the old versions")
        check(all(name.isprintable() for name in os.listdir(mnt)), "a character is cut")


@pytest.mark.parametrize("option", ["follow", "ro"])
def test_a_read_only_mount_is_refused(option):
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store, Store(init=False) as second:
        with store.mount() as mnt:
            command(mnt, "echo good >a")
            command(mnt, "echo oops >a")
            steps = last_steps(mnt)
            protofs("flush", mnt)
        protofs("clone", f"file://{base}/bucket", second)
        with second.mount(option) as replica:
            said = refused("undo", steps, "-y", says=["the mount is read-only: "], cwd=replica).err
            check("may have changed" not in said, said)


@pytest.mark.parametrize("later", ["echo later >>a", "sed -i s/o/a/ a", "sed -i s/o/a/ a; sed -i s/o/a/ a"])
def test_a_file_that_was_saved_again_is_listed_once_as_changed(later):
    with mounted() as mnt:
        command(mnt, "echo good >a")
        command(mnt, "sed -i s/good/oops/ a")
        steps = last_steps(mnt)
        command(mnt, later)
        check_eq(conflicts(mnt, steps), ["a: it has changed since"], "the conflicts")
        done = protofs("undo", steps, "-y", "--keep-newer", "--json", cwd=mnt)
        check_eq((json.loads(done.out)["changes"], "  keep " in done.err), ([], False), "the other lines")


def test_the_plan_has_moves_first_and_one_wording_for_old_contents():
    with mounted() as mnt:
        command(mnt, "echo good | tee a b README.md >notes.txt")
        command(mnt, "mv notes.txt README.md; sed -i s/good/oops/ a; echo oops >b")
        done = protofs("undo", last_steps(mnt), "--dry-run", "--json", cwd=mnt)
        check_eq(done.err.splitlines()[-4:], ["  move back   README.md to notes.txt", "  bring back  README.md",
                                              "  restore     a to its old contents", "  restore     b to its old contents"], "the plan")
        actions = {change["path"]: change["action"] for change in json.loads(done.out)["changes"]}
        check_eq((actions["a"], actions["b"]), ("replace", "restore"), "the actions in JSON")


@pytest.mark.parametrize("where, prefix", [("", "site/"), ("site", ""), ("site/sub", "../")])
def test_revert_spells_an_unnamed_path_like_the_named_one(where, prefix):
    with mounted() as mnt:
        command(mnt, "mkdir -p site/sub; echo 1 >site/b")
        command(mnt, "mv site/b site/bb")
        check_eq(revert(mnt / where, f"{prefix}b"), [f"+ {prefix}b", f"- {prefix}bb"], "the changes")


def test_revert_prints_a_command_that_takes_it_back():
    with mounted() as mnt:
        command(mnt, "echo good >\"it's\"")
        command(mnt, "echo oops >\"it's\"")
        line = protofs("revert", "it's", cwd=mnt).out.split("to undo this: protofs ")[1]
        command(mnt, f'"$PROTOFS" {line}')
        check_eq(read(mnt / "it's"), b"oops\n", "the file")
