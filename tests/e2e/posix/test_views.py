"""Tools that walk a whole mount pass over its views, and find every atom on every machine."""
import contextlib
import errno
import json
import mmap
import os
import re
import shutil

import pytest

from cloud_lib import set_root
from cluster_lib import Cluster
from file_bucket import cloned, clouded
from lib import (MIB, PROTOFS, Pointer, Store, append, check_errno, errors_text, frame, is_root, need, new_uuid, protofs, random_bytes,
                 read, read_text, run, temporary_dir, wait_for, write)

# Without capabilities, modes restrict root like any other owner.
AS_USER = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []

each_layout = pytest.mark.parametrize("layout", ["standard", "files", "records"])


def add_records(mnt, name):
    """Puts NAME into a file, a named atom, a client segment and a root, whose pointer it returns."""
    record = json.dumps({"name": name}).encode()
    write(mnt / "file", record)
    write(mnt / f".protofs/atoms/in/{name}.json", record)
    pointer = Pointer(new_uuid(), 0)
    append(mnt / f".protofs/space/{pointer.segment}", frame(record))
    set_root(mnt, pointer)
    return pointer


def found_atoms(mnt, name):
    return sorted(run(["grep", "-rl", name, "."], cwd=mnt / ".protofs/atoms", ok=None).out.split())


@pytest.mark.short
@each_layout
def test_a_second_copy_overwrites_the_first(layout):
    with Store("--layout", layout) as store, store.mount() as mnt, Store(init=False) as restored:
        copy = f"{store.base}/copy"
        for name in ("ada", "bob"):
            pointer = add_records(mnt, name)
            run([*AS_USER, "cp", "-aT", mnt, copy])
        assert run(["find", copy, "-name", ".ctl", "-o", "!", "-perm", "-u+w"]).out == ""
        protofs("restore", copy, restored.dir)
        with restored.mount() as new:
            assert b"bob" in read(new / "file")
            assert Pointer.of_json(read(new / ".protofs/roots/current")) == pointer
            assert found_atoms(new, "name") == found_atoms(mnt, "name")
            # Its space/ lists segments that are read-only.
            for _ in range(2):
                run([*AS_USER, "cp", "-aT", new, f"{store.base}/again"])
            run([*AS_USER, "chmod", "-R", "u+rwX", new])


@pytest.mark.short
@each_layout
def test_owners_modes_and_times_are_ignored(layout):
    with Store("--layout", layout) as store, store.mount() as mnt:
        pointer = add_records(mnt, "ada")
        computed = [mnt / f".protofs/{path}" for path in (f"atoms/{pointer}", f"wal/{pointer.segment}", "roots/1")]

        def attributes():
            return [(st.st_mode, st.st_uid, st.st_size) for st in map(os.stat, computed)], os.stat(computed[0]).st_mtime_ns

        before, owner = attributes(), 12345 if is_root() else os.geteuid()
        os.mkdir(mnt / ".protofs/snap/before")
        run(["chmod", "-R", "go-rwx", mnt])
        run(["find", mnt, "!", "-name", ".point-*", "-exec", "touch", "-h", "-d", "2001-01-01", "{}", "+"])
        run(["chown", "-R", f"{owner}:{os.getegid()}", mnt])
        assert attributes() == before
        assert os.stat(mnt / "file").st_uid == owner
        assert errors_text(mnt) == ""
        check_errno(errno.EROFS, "chmod in a snapshot", os.chmod, mnt / ".protofs/snap/before/file", 0o600)


@pytest.mark.root("to mount with allow_other")
@each_layout
def test_a_chmod_that_would_not_exclude_other_users_fails(layout):
    with Store("--layout", layout) as store, store.mount("allow_other,private_views=no") as mnt:
        pointer = add_records(mnt, "ada")
        paths = [f".protofs/{path}" for path in
                 (f"atoms/{pointer}", f"wal/{pointer.segment}", f"space/{pointer.segment}", "roots/1")]

        def readable():
            return [path for path in paths
                    if run(["cksum", path], ok=None, cwd=mnt, user=65534, group=65534, extra_groups=[]).code == 0]

        for path in paths:
            check_errno(errno.EPERM, path, os.chmod, mnt / path, 0o600)
        assert "private_views" in errors_text(mnt)
        os.chmod(mnt / ".protofs/atoms/in/ada.json", 0o600)  # as shutil.copy2 does after the close
        assert readable() == paths
        run(["chmod", "-R", "o-rwx", mnt])
        os.chmod(mnt, 0o755)
        assert readable() == []


@pytest.mark.root("to act as another user")
@pytest.mark.parametrize("options", [(), ("allow_other",), ("allow_other", "private_views=no")])
def test_records_are_private_in_a_copy(options):
    with Store() as store, store.mount(*options) as mnt:
        os.chmod(store.base, 0o755)
        write(mnt / "public", b"text")
        write(mnt / ".protofs/atoms/by-name/key", b"text")
        os.chmod(mnt / ".protofs/data", 0o755)
        run(["cp", "-a", mnt, f"{store.base}/copy"])
        assert run(["grep", "-rsl", "text", "copy"], ok=None, cwd=store.base, user=65534).out.split() == ["copy/public"]


@pytest.mark.root("to act as another user")
def test_other_users_get_neither_earlier_versions_nor_records():
    with Store() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        for path in "public", "closed", ".protofs/atoms/by-name/key":
            write(mnt / path, b"text")
        os.mkdir(mnt / ".protofs/snap/s")
        os.chmod(mnt / "closed", 0o600)
        seen = run(["grep", "-rsl", "text", ".", ".protofs/snap/s", ".protofs/atoms/by-name"], ok=None, cwd=mnt, user=65534).out
        assert seen.split() == ["./public"]
        for command in "history", "revert":
            assert "private_views=no" in run([shutil.copy(PROTOFS, store.base), command, "public"], ok=1, cwd=mnt, user=65534).err


@pytest.mark.short
@each_layout
def test_copying_back_names_restore(layout):
    with Store("--layout", layout) as store, store.mount() as mnt:
        pointer = add_records(mnt, "ada")
        for path in (f"wal/{new_uuid()}", f"wal/{pointer.segment}", f"wal/{pointer.segment}.sum", "atoms/new",
                     f"atoms/{pointer.segment}/77", f"atoms/{pointer}", "roots/1"):
            known = len(errors_text(mnt))
            assert "Read-only" in run([*AS_USER, "cp", mnt / "file", mnt / f".protofs/{path}"], ok=None).err
            assert ("immutable" if path == f"atoms/{pointer}" else "`protofs restore`") in errors_text(mnt)[known:], path


def test_rsync_of_extended_attributes_into_the_top_directory():
    need("rsync")
    with Store() as store, store.mount() as mnt, temporary_dir() as source:
        run(["rsync", "-aAX", f"{source}/", mnt])
        assert os.getxattr(mnt, "user.protofs.store")


@pytest.mark.short
def test_the_kernel_caches_the_atoms_of_an_open_segment():
    with Store() as store, store.mount() as mnt:
        for name in ("ada", "bob"):
            write(mnt / f"atoms/in/{name}", name.encode())
        # A file with direct_io has no shared mapping.
        with open(mnt / "atoms/in/ada", "rb") as atom, mmap.mmap(atom.fileno(), 0, prot=mmap.PROT_READ) as mapped:
            assert mapped[:] == b"ada"


def requests_answered(mnt):
    """An upper bound, since each reply is a write."""
    return int(re.search(r"syscw: (\d+)", read_text(f"/proc/{mnt.daemon.pid}/io"))[1])


def test_cached_symlinks_follow_every_change():
    with Store() as store, store.mount() as mnt:
        for name in ("ada", "bob", "a longer name"):
            pointer = add_records(mnt, name)
            os.rename(mnt / f"atoms/in/{name}.json", mnt / "atoms/in/last.json")
            run(["ln", "-sfn", name, mnt / "link"])
            for _ in range(2):
                assert json.loads(read(mnt / "atoms/in/last.json")) == {"name": name}
                assert Pointer.of_json(read(mnt / "roots/current")) == pointer
                assert os.readlink(mnt / "roots/current.d") == f"../atoms/{pointer}.d"
                assert os.readlink(mnt / "link") == name
        link = os.open(mnt / "atoms/in/last.json", os.O_PATH | os.O_NOFOLLOW)
        before = requests_answered(mnt)
        for _ in range(1000):
            os.readlink("", dir_fd=link)
        os.close(link)
        assert requests_answered(mnt) - before < 500


@contextlib.contextmanager
def uploaded(*init):
    """Yields an unmounted store whose bucket has everything, and the paths of its atoms."""
    with clouded(*init) as store:
        with store.mount() as mnt:
            add_records(mnt, "ada")
            write(mnt / "never read", random_bytes(MIB))
            atoms = found_atoms(mnt, "ada")
            assert len(atoms) == 2
            protofs("flush", mnt)
        yield store, atoms


@each_layout
def test_clones_replicas_and_new_owners_list_inherited_atoms(layout):
    with uploaded("--layout", layout) as (store, atoms), cloned(store) as clone:
        times = set()
        for options in ((), ("follow",), ("follow",), ("take_over",), ()):
            with clone.mount(*options) as mnt:
                assert found_atoms(mnt, "ada") == atoms, options
                times.add(tuple(os.stat(mnt / f".protofs/atoms/{atom}").st_mtime_ns for atom in atoms))
        assert len(times) == 1


def test_the_members_of_a_cluster_list_inherited_atoms():
    with uploaded() as (store, atoms), cloned(store, "--take-over") as clone, Cluster(2, first_at=clone.dir) as cluster:
        for member in cluster.members:
            wait_for(lambda: found_atoms(member, "ada") == atoms, "the member to list the atoms")


def test_atoms_that_the_bucket_lacks_are_an_error():
    with uploaded() as (store, atoms), cloned(store) as clone, clone.mount() as mnt:
        segment = atoms[0].split("/")[1]
        run(["find", store.cloud.dir, "-type", "f", "-path", f"*{segment[-12:]}*", "-delete"])
        check_errno(errno.EIO, "the listing", os.listdir, mnt / f"atoms/{segment}")
        assert segment in errors_text(mnt)
