"""The options idmap and force_owner. The marker also_idmap repeats the cases of other suites with the first."""
import errno
import json
import os
import shutil
import stat
import time

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from file_bucket import clouded
from id_mapping import contained
from lib import OWN_PID_NAMESPACE, PROTOFS, Store, acl, check_errno, protofs, read, refused, run, shell, write

IDMAP = "allow_other", "idmap"
NOBODY = {"user": 65534, "group": 65534, "extra_groups": [], "cwd": "/"}
needs_root = pytest.mark.root("to act as another user")


def owner_of(path):
    attr = os.lstat(path)
    return attr.st_uid, attr.st_gid


def mode_of(path):
    """`stat` asks the daemon, whatever the kernel has cached."""
    return int(run(["stat", "--cached=never", "-c", "%a", path]).out, 8)


@needs_root
def test_a_container_stores_its_own_ids():
    with Store() as store, store.mount(*IDMAP, "private_views=no") as mnt:
        run(contained(mnt, "mkdir d; echo a > d/f; ln -s f d/l; mkfifo d/p; chown 5:6 d/f; chmod 1777 d"))
        run(contained(mnt, "echo b > d/g; echo 1 > atoms/by-name/a.json; echo 2 >> atoms/by-name/a.json", user=7))
        for script in "echo c > d/f", "rm -f d/f", "cat .ctl/status":
            run(contained(mnt, script, user=7), ok=(1, 2))
        mnt.remount("allow_other")
        assert [owner_of(mnt / f"d/{name}") for name in ".flpg"] == [(0, 0), (5, 6), (0, 0), (0, 0), (7, 7)]
        assert (owner_of(mnt / "atoms/by-name/a.json"), read(mnt / "atoms/by-name/a.json")) == ((7, 7), b"1\n2\n")
        assert "Invalid argument" in run(contained(mnt, "true"), ok=1).err


@needs_root
@pytest.mark.parametrize("script", ["echo a >> f", "echo a > f", "truncate -s 1 f",
                                    "dd if=/dev/zero of=f count=1 bs=4k oflag=direct conv=notrunc"])
def test_with_idmap_only_root_keeps_set_id_bits(script):
    with Store() as store, store.mount(*IDMAP) as mnt:
        write(mnt / "f", bytes(4096))
        os.chmod(store.base, 0o755)
        plain = ["sh", "-c", script]
        for command, user, left in (plain, 0, 0o6777), (plain, 65534, 0o777), (contained(mnt, script), 0, 0o777):
            os.chmod(mnt / "f", 0o6777)
            run(command, cwd=mnt, user=user, group=user, extra_groups=[])
            assert mode_of(mnt / "f") == left


@needs_root
@pytest.mark.also_idmap
def test_an_acl_clears_the_set_gid_bit_only_outside_the_group():
    with Store() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        os.mkdir(mnt / "d")
        os.chown(mnt / "d", 1, 2)
        value = acl(7, 5, 5, 5, [(3, 5)])
        script = f"import os; os.setxattr({mnt / 'd'!r}, 'system.posix_acl_access', {value!r})"
        for user, group, others, left in (0, 0, [], 0o2755), (1, 2, [], 0o2755), (1, 1, [2], 0o2755), (1, 1, [], 0o755):
            os.chmod(mnt / "d", 0o2700)
            run(["/usr/bin/python3", "-c", script], user=user, group=group, extra_groups=others, cwd="/")
            assert (mode_of(mnt / "d"), os.getxattr(mnt / "d", "system.posix_acl_access")) == (left, value)


@needs_root
def test_with_idmap_the_commands_serve_the_owner_and_nobody_else():
    lines = "".join(f'{{"id": {i}}}\n' for i in range(3))
    with clouded() as store, store.mount(*IDMAP, "private_views") as mnt:
        write(mnt / "file", b"old")
        protofs("put", mnt, "--lines", "--key=id", input=lines)
        assert sorted(protofs("cat", mnt, "--all").out.splitlines(True)) == lines.splitlines(True)
        assert owner_of(mnt / "atoms/by-name/1.json") == (0, 0)
        flush(mnt)
        protofs("cache", "pin", mnt / "file")
        assert "file" in protofs("cache", "list", mnt).out
        protofs("scrub", mnt)
        protofs("backup", mnt, f"{store.base}/backup")
        os.chmod(store.base, 0o755)
        program = shutil.copy(PROTOFS, store.base)
        for command in ["cache", "unpin", mnt / "file"], ["put", mnt, "--lines"], ["cat", mnt, "--all"], ["scrub", mnt]:
            assert run([program, *command], input=lines, ok=1, **NOBODY).out == ""


@needs_root
def test_with_idmap_only_the_owner_stores_records_in_bulk():
    with Store() as store, store.mount(*IDMAP, "uid=5", "gid=6", "private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        put = [shutil.copy(PROTOFS, store.base), "put", mnt, "--lines", "--key=id"]
        run(put, input='{"id": 1}\n', **NOBODY | {"user": 5, "group": 7})
        assert owner_of(mnt / "atoms/by-name/1.json") == (5, 7)
        for directory in mnt, mnt / "atoms", mnt / "atoms/by-name":
            os.chmod(directory, 0o755)
        assert run(["ls", mnt / "atoms/by-name"], **NOBODY).out == "1.json\n"
        assert "Permission denied" in run(put, input='{"id": 2}\n', ok=1, **NOBODY).err
        assert os.listdir(mnt / "atoms/by-name") == ["1.json"]


@needs_root
def test_with_idmap_a_caller_in_another_pid_namespace_is_unknown():
    with Store() as store, store.mount(*IDMAP, wrapper=OWN_PID_NAMESPACE) as mnt:
        assert "PID namespace" in protofs("put", mnt, "--lines", "--key=id", input='{"id": 1}\n', ok=1).err
        for text in b'{"id":1}', b'{"id":2}':
            write(mnt / "atoms/by-name/a.json", text)
            assert protofs("cat", mnt, "--all").out.encode().strip() == text


@needs_root
def test_with_idmap_a_member_confirms_its_backup():
    with Cluster(1, *IDMAP) as cluster:
        member = cluster.leader()
        write(member / "file", b"a", sync=True)
        os.getxattr(member / ".ctl", "user.protofs.confirmed")
        check_errno(errno.EACCES, "an unknown caller", os.getxattr, member, "user.protofs.confirmed")
        protofs("backup", member, f"{cluster.base}/backup")


@pytest.mark.short
def test_options_that_do_not_fit(tmp_path):
    with Store() as store:
        refused("mount", store, tmp_path, "-o", "idmap", code=2, says=["needs allow_other"])
        for value in "1", "1000", "root", "root:", ":0":
            refused("mount", store, tmp_path, "-o", f"force_owner={value}", code=2, says=["USER:GROUP"])
        refused("mount", store, tmp_path, "-o", "force_owner=0:no-such", code=2, says=["no group"])


@needs_root
def test_a_forced_owner_gets_no_privileges(tmp_path):
    with Store() as store:
        for option in "suid", "dev", "allow_suid":
            refused("mount", store, tmp_path, "-o", f"force_owner,{option}", code=2, says=["suid or dev"])
        with store.mount("force_owner") as mnt:
            refused("mount", store, mnt, "-o", "remount,suid", says=["suid or dev"])


@pytest.mark.short
def test_the_mounting_user_is_the_default_owner():
    with Store() as store, store.mount("force_owner") as mnt:
        write(mnt / "f", b"")
        before = os.stat(mnt / "f")
        os.chown(mnt / "f", os.getuid(), os.getgid())
        assert (owner_of(mnt / "f"), os.stat(mnt / "f").st_ctime_ns) == ((os.getuid(), os.getgid()), before.st_ctime_ns)
        check_errno(errno.EPERM, "another owner", os.chown, mnt / "f", os.getuid() + 1, -1)


@needs_root
def test_one_owner_is_shown_and_none_is_changed():
    paths = "d", "d/f", "d/l", "atoms/by-name/a.json", "snap/s/d/f", "snap/s/.protofs/atoms/by-name/a.json"
    with Store() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        shell("umask 77; mkdir d; echo a > d/f; ln -s f d/l; echo 1 > atoms/by-name/a.json; chown -hR 1:2 d; mkdir .protofs/snap/s",
              cwd=mnt)
        stored = [owner_of(mnt / path) for path in paths]
        mnt.remount("allow_other", "force_owner=65534:65534")
        assert set(run(["find", mnt / "d", mnt / "snap", mnt / "atoms/by-name", "-printf", "%U:%G\n"]).out.split()) == {"65534:65534"}
        assert run(["stat", "-c", "%u %W", mnt / "d/f"]).out.startswith("65534 ")
        script = (f"cd {mnt}; echo b >> d/f; chmod 640 d/f; chown -hR 65534:65534 d atoms/by-name/a.json; "
                  "cat .protofs/snap/s/d/f d/f; touch new")
        assert run(["sh", "-ec", script], **NOBODY).out == "a\na\nb\n"
        run(["cat", mnt / "d/f"], ok=1, **NOBODY | {"user": 1, "group": 2})
        for ids in (1, -1), (-1, 2):
            check_errno(errno.EPERM, "chown", os.chown, mnt / "d/f", *ids)
        mnt.remount("allow_other")
        assert [owner_of(mnt / path) for path in paths] == stored
        assert (owner_of(mnt / "new"), stat.S_IMODE(os.stat(mnt / "d/f").st_mode)) == ((65534, 65534), 0o640)


@needs_root
def test_root_is_told_to_revert_as_the_forced_owner():
    with Store() as store, store.mount("allow_other,force_owner=1:2") as mnt:
        write(mnt / "f", b"old")
        protofs("snapshot", "create", mnt, "s")
        os.unlink(mnt / "f")
        before = os.listdir(mnt)
        refused("revert", mnt / "f", "--snapshot", "s", says=["sudo -u '#1'"])
        assert os.listdir(mnt) == before


@needs_root
def test_history_and_revert_ignore_the_owners_in_the_bucket():
    with clouded() as store, store.mount() as mnt:
        run(["sh", "-ec", "mkdir -p d/e; echo a > d/kept; echo b > d/e/lost; chown -R 1:2 d"], cwd=mnt)
        flush(mnt)
        then = "@%d.%09d" % divmod(time.time_ns(), 10**9)
        mnt.remount("force_owner")
        shutil.rmtree(mnt / "d/e")
        flush(mnt)
        assert "owner" not in protofs("history", mnt / "d/kept", "--json").out
        changes = json.loads(protofs("revert", mnt / "d", "--at", then, "--json").out)["changes"]
        assert not [change for change in changes if "kept" in change["path"]]
        mnt.remount("allow_other")
        assert (read(mnt / "d/e/lost"), owner_of(mnt / "d/kept")) == (b"b\n", (1, 2))
