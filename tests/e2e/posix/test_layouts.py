"""Where a mount shows its views, when it lists them, who may enter them, and that a plain copy is a backup."""
import errno
import os

import pytest

from cluster_lib import listening
from lib import (CHECKOUT,  Pointer, Store, append, check, check_eq, check_errno, check_in, frame, need, new_uuid,
                 protofs, publish, put, read, read_text, refused, run, shell, temporary_dir, wait_for, write)
from protobase_lib import Clients, names

DATA_VIEWS = ["atoms", "roots", "snap", "space", "wal"]
RESERVED = [".ctl", *DATA_VIEWS]


def fill_home(mnt):
    for name in RESERVED:
        os.makedirs(f"{mnt}/{name}/below")
        write(f"{mnt}/{name}/below/file", name.encode(), sync=True)


def check_home(mnt):
    check_eq([read_text(f"{mnt}/{name}/below/file") for name in RESERVED], RESERVED, "the user's own directories")


def mount_of(path, *options):
    """Mounts the store at PATH, which a command has created."""
    store = Store(init=False)
    store.base, store.dir = os.path.dirname(path), path
    return store.mount(*options)


@pytest.mark.short
def test_the_copy_is_listed_as_soon_as_the_views_hold_data():
    for add in (lambda mnt: put(mnt, b"atom"), lambda mnt: write(mnt / "space/notes", b""),
                lambda mnt: append(mnt / f"space/{new_uuid()}", frame(b"atom"))):
        with Store() as store, store.mount() as mnt:
            write(mnt / "file", b"x", sync=True)
            check_eq(os.listdir(mnt), ["file"], "with files alone")
            add(mnt)
            for when in ("at once", "after a remount"):
                check_eq(sorted(os.listdir(mnt)), [".protofs", "atoms", "file"], when)
                check_eq(os.stat(mnt).st_nlink, 3, f"links {when}")
                mnt.remount()


def test_a_plain_copy_is_restored():
    need("rsync")
    for layout in ("standard", "files"):
        with Store("--layout", layout) as store, store.mount() as mnt:
            pointer = put(mnt, b"atom")
            protofs("root", mnt, "set", str(pointer))
            for tool in ("cp", "rsync"):
                for name in ("segments", "lock", "current", ".protofs/space/notes"):
                    write(mnt / name, tool.encode())  # not synced
                run([tool, "-a", f"{mnt}/.", f"{store.base}/{tool}"])
                protofs("restore", f"{store.base}/{tool}", f"{store.base}/of-{tool}")
                with mount_of(f"{store.base}/of-{tool}") as new:
                    check_eq(sorted(os.listdir(new)), sorted(os.listdir(mnt)), "the top directory")
                    check_eq([read_text(new / "current"), read_text(new / ".protofs/space/notes")], [tool] * 2, "files")
                    check_eq(Pointer.of_json(read(new / ".protofs/roots/current")), pointer, "the root")


def test_a_root_that_was_copied_after_its_segment_yields_to_the_older_one():
    with Store() as store, store.mount() as mnt:
        older, copy = put(mnt, b"older"), f"{store.base}/copy"
        publish(mnt, older)
        os.mkdir(copy)
        run(["cp", "-a", mnt / "space", mnt / "wal", copy])
        publish(mnt, put(mnt, b"newer"))
        run(["cp", "-a", "--no-preserve=mode", mnt / "roots", copy])
        protofs("restore", copy, f"{store.base}/point")
        check_in(str(older), protofs("root", f"{store.base}/point", "show").out, "the root of the recovery point")
        shell(f"rm -f {copy}/wal/.point-*")
        check_in("older root", protofs("restore", copy, f"{store.base}/new").err, "the warning")
        check_in(str(older), protofs("root", f"{store.base}/new", "show").out, "the root")


@pytest.mark.short
def test_the_standard_layout_has_all_views_below_one_name_too():
    with Store("--layout=standard") as store, store.mount() as mnt:
        check_eq(os.listdir(mnt / ".protofs"), ["data"], "what is listed")
        os.mkdir(mnt / "mine")
        for name in RESERVED:
            check(os.path.samefile(f"{mnt}/{name}", mnt / f".protofs/{name}"), f".protofs/{name} is another directory")
            check_errno(errno.EEXIST, f"mkdir {name}", os.mkdir, f"{mnt}/{name}")
            check_errno(errno.EBUSY, f"rmdir {name}", os.rmdir, f"{mnt}/{name}")
            check_errno(errno.EBUSY, f"mv mine {name}", os.rename, mnt / "mine", f"{mnt}/{name}")
        check_errno(errno.EBUSY, "rmdir", os.rmdir, mnt / ".protofs")
        check_errno(errno.EBUSY, "rename", os.rename, mnt / ".protofs", mnt / "other")


@pytest.mark.root("to change the archive's top directory, which root owns")
def test_a_file_that_an_earlier_version_named_protofs_is_renamed():
    """The archive is a backup by the previous release, after `echo mine > MNT/.protofs`."""
    with temporary_dir() as base:
        run(["tar", "-C", base, "-xf", f"{CHECKOUT}/tests/e2e/posix/own-protofs-file.tar.xz"])
        refused("restore", "--layout", "files", f"{base}/backup", f"{base}/store", says=["--layout standard"])
        protofs("restore", f"{base}/backup", f"{base}/store")
        with mount_of(f"{base}/store", "ro") as mnt:
            check_eq((os.listdir(mnt), read(mnt / ".protofs")), ([".protofs"], b"mine\n"), "the user's file")
        with mount_of(f"{base}/store") as mnt:
            check_eq((read(mnt / ".protofs.renamed"), os.listdir(mnt / ".protofs")), (b"mine\n", ["data"]), "the file, and the views")
            check_in(".protofs.renamed", mnt.output(), "the log")


def test_the_files_layout_survives_backup_clone_and_take_over():
    with temporary_dir() as base, Store("--layout", "files", "--cloud", f"file://{base}/bucket") as store:
        with store.mount() as mnt:
            fill_home(mnt)
            check_eq(sorted(os.listdir(mnt)), RESERVED, "the top directory")
            for command in ("status", "ls", "scrub"):
                protofs(command, mnt)
            protofs("backup", mnt, f"{base}/backup")
            protofs("flush", mnt)
        protofs("restore", f"{base}/backup", f"{base}/of-backup")
        protofs("restore", f"{base}/bucket", f"{base}/of-bucket")
        protofs("clone", "--take-over", f"file://{base}/bucket", f"{base}/successor")
        protofs("clone", "--server-id", "server-1", f"file://{base}/bucket", f"{base}/clone")
        for name in ("of-backup", "of-bucket", "clone", "successor"):
            with mount_of(f"{base}/{name}") as mnt:
                check_home(mnt)
        check_eq(os.listdir(f"{base}/clone/cloud_page_cache"), ["server_server-1"], "the cache of a named server")


@pytest.mark.short
def test_restore_refuses_a_layout_that_hides_files_and_leaves_nothing():
    with Store("--layout", "files") as store, store.mount() as mnt:
        fill_home(mnt)
        copy, new = f"{store.base}/segments", f"{store.base}/new"
        run(["cp", "-a", mnt / ".protofs/wal", copy])
        refused("restore", "--layout", "standard", copy, new, says=["--layout files"])
        protofs("restore", copy, new)
        with mount_of(new) as restored:
            check_home(restored)


def test_a_copy_records_its_layout():
    with Store("--layout", "files") as store, store.mount() as mnt:
        write(mnt / ".protofs/atoms/in/record", b"data")
        run(["cp", "-aT", mnt, f"{store.base}/copy"])
        protofs("restore", f"{store.base}/copy", f"{store.base}/new")
        with mount_of(f"{store.base}/new") as restored:
            fill_home(restored)


def test_followers_have_the_layout_of_their_cluster():
    with temporary_dir() as base:
        protofs("cluster", "create", "--layout", "files", f"{base}/first", *listening())
        refused("cluster", "create", "--layout", "standard", f"{base}/first", code=2, says=["different layout"])
        with mount_of(f"{base}/first") as leader:
            token = wait_for(lambda: protofs("cluster", "invite", "-q", leader, ok=None).out.strip(), "a join token")
            fill_home(leader)
            protofs("cluster", "join", f"{base}/second", token, *listening())
            with mount_of(f"{base}/second") as follower:
                last = f"{follower}/wal/below/file"
                wait_for(lambda: os.path.exists(last) and read(last), "the last file")
                check_home(follower)


def test_the_python_package_finds_the_views_of_the_files_layout():
    with Store("--layout", "files") as store, store.mount() as mnt:
        fill_home(mnt)
        Clients(store, mnt)
        for where in (mnt, mnt / ".protofs/space"):
            check_eq(names("ls", where).out, "db/\n", f"the databases at {where}")
        check_eq(os.listdir(f"{mnt}/space"), ["below"], "the user's space/")


def test_snapshots_keep_the_files_of_space():
    with Store("--layout=standard", "--undo=no") as store, store.mount() as mnt:
        write(mnt / "file", b"")
        os.mkdir(mnt / "snap/before")
        write(mnt / "space/plan", b"plan")
        os.mkdir(mnt / "snap/after")
        os.unlink(mnt / "space/plan")
        write(mnt / ".ctl/sweep", b"1")
        mnt.remount()
        check_eq(sorted(run(["find", "-type", "f"], cwd=mnt / "snap").out.split()),
                 ["./after/file", "./after/space/plan", "./before/file"], "the files of the snapshots")
        check_eq(read(mnt / "snap/after/space/plan"), b"plan", "the removed file")


def open_views(mnt):
    """The views that another user can list."""
    return [name for name in DATA_VIEWS
            if run(["ls", f".protofs/{name}"], ok=None, cwd=mnt, user=65534, group=65534, extra_groups=[]).code == 0]


@pytest.mark.root("to act as another user")
def test_the_owner_closes_views_to_other_users():
    with Store() as store:
        with store.mount("allow_other,private_views") as mnt:
            check_eq(open_views(mnt), [], "with private_views")
            mnt.remount("allow_other")
            check_eq(open_views(mnt), [], "by default")
            mnt.remount("allow_other,private_views=no")
            check_eq(open_views(mnt), DATA_VIEWS, "with private_views=no")
            for name in DATA_VIEWS:
                os.chmod(mnt / name, 0o700)
            check_eq(open_views(mnt), [], "after chmod")
            os.chmod(mnt / "roots", 0o755)
            mnt.kill9()
            mnt.remount()
            check_eq(open_views(mnt), ["roots"], "after a crash")
        store.fsck()
