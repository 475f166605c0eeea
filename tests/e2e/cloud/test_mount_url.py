"""`protofs mount URL MNT`: the local store is created or found, and a second machine becomes a read replica."""
import contextlib
import errno
import glob
import os
import shutil
import subprocess

import pytest

from cloud_lib import QUICK, cloud_of, flush
from lib import (PROTOFS, SEED, check, check_eq, check_errno, check_in, file_names, is_mounted, mounted_below, protofs, read,
                 read_text, refused, run, temporary_dir, wait_for, write)
from s3_fault_server import FaultServer
from s3_lib import clean_environment, new_bucket, rgw


class Machine:
    """A home directory and a mountpoint."""

    def __init__(self, base, name, url, **variables):
        self.url, self.home, self.mnt = url, f"{base}/{name}", f"{base}/{name}-mnt"
        self.bucket = url.removeprefix("file://")
        self.env = clean_environment(**variables, HOME=self.home)
        self.env.pop("XDG_STATE_HOME", None)
        os.mkdir(self.home)
        os.mkdir(self.mnt)

    def stores(self):
        return sorted(os.path.dirname(p) for p in glob.glob(f"{self.home}/.local/state/protofs/*/cloud.conf"))

    @contextlib.contextmanager
    def mounted(self, *args, url=None, unmounts_with=0):
        """Yields what the command said."""
        said = protofs("mount", url or self.url, self.mnt, "-v", "-o", QUICK, *args, env=self.env).err
        try:
            yield said
        finally:
            protofs("umount", self.mnt, ok=unmounts_with)

    def refuses(self, *args, **expected):
        refused("mount", self.url, self.mnt, *args, env=self.env, **expected)
        check(not is_mounted(self.mnt), "a refused mount is there")

    def save(self, name, data):
        write(f"{self.mnt}/{name}", data, sync=True)
        flush(self.mnt)

    def sees(self, name, data):
        path = f"{self.mnt}/{name}"
        wait_for(lambda: os.path.exists(path) and read(path) == data, f"{name} on {self.mnt}")


@contextlib.contextmanager
def machines(server=None):
    with temporary_dir() as base:
        if isinstance(server, FaultServer):
            server.make_bucket("bucket")
            url = "s3://bucket/team/data"
        else:
            url = f"s3://{new_bucket(server)}/team/data" if server else f"file://{base}/bucket"
        yield [Machine(base, name, url, **(server.environment() if server else {})) for name in "ab"]


def share_and_take_over(a, b, *key):
    with a.mounted(*key) as said:
        check_in(a.stores()[0], said, "the first mount names the local store")
        with b.mounted(*key) as said:  # before anything was written
            check_in("read replica", said, "what the second machine is told")
            check_in("--take-over", said, "what the second machine is told")
            a.save("one", b"from a")
            b.sees("one", b"from a")
            check_errno(errno.EROFS, "a write on the replica", write, f"{b.mnt}/two", b"")
    with b.mounted("--take-over"):
        b.save("two", b"from b")
        a.refuses("--take-over", says=["without take_over"])
        with a.mounted() as said:
            a.sees("two", b"from b")
            deposed = [store for store in a.stores() if ".deposed-" in store]
            check_eq(len(deposed), 1, "stores that were set aside")
            check_in(deposed[0], said, "the mount says where unsent changes are")
    protofs("mount", deposed[0], a.mnt, "-o", "ro", env=a.env)
    a.sees("one", b"from a")
    protofs("umount", a.mnt)
    with a.mounted("--take-over"):
        a.save("three", b"from a again")
        a.sees("two", b"from b")


@pytest.mark.short
def test_two_machines_share_a_directory():
    with machines() as (a, b):
        share_and_take_over(a, b)


def test_two_machines_share_an_encrypted_bucket_on_ceph():
    with machines(rgw()) as (a, b):
        write(f"{a.home}/key", b"correct horse battery staple\n", mode=0o600)
        share_and_take_over(a, b, "--key-file", f"{a.home}/key")


def test_encryption_is_never_dropped():
    with machines() as (a, b):
        key, wrong = f"{a.home}/key", f"{a.home}/wrong"
        write(key, b"correct horse battery staple\n", mode=0o600)
        write(wrong, b"another long passphrase\n", mode=0o600)
        with a.mounted("-o", f"encrypt,key_file={key}"):
            a.save("secret-name", b"secret text")
        run(["grep", "-r", "secret", a.bucket], ok=1)
        b.refuses(says=["encrypted"], stdin=subprocess.DEVNULL)
        b.refuses("--key-file", wrong, says=["passphrase"])
        check_eq(b.stores(), [], "stores after a wrong key")
        with b.mounted("--key-file", key):
            refused("key", "passwd", b.mnt, "--key-file", wrong, env=b.env, says=["owner"])
        with a.mounted():
            a.sees("secret-name", b"secret text")
    with machines() as (a, b):
        write(f"{a.home}/key", b"correct horse battery staple\n", mode=0o600)
        with a.mounted():
            pass
        for machine in a, b:
            machine.refuses("--key-file", f"{a.home}/key", code=(1, 2), says=["not encrypted"])


def test_the_endpoint_is_remembered():
    with FaultServer(seed=SEED) as server, machines(server) as (a, _):
        with a.mounted():
            a.save("one", b"1")
        store, = a.stores()
        for path in store, os.path.dirname(store):
            check_eq(os.stat(path).st_mode & 0o777, 0o700, f"the mode of {path}")
        check(a.env["AWS_SECRET_ACCESS_KEY"] not in read_text(f"{store}/cloud.conf"), "the secret was saved")
        a.env = {name: value for name, value in a.env.items() if not name.startswith("AWS_ENDPOINT")}
        with a.mounted(url=f"{a.url}/"):
            a.sees("one", b"1")
            a.save("two", b"2")
        check_eq(a.stores(), [store], "the stores after a second mount")
        a.refuses("--endpoint", "http://127.0.0.1:1", code=2, says=["--store DIR", f"{store}/cloud.conf"])


def test_only_the_first_mount_needs_the_bucket():
    with contextlib.ExitStack() as stack:
        with FaultServer(seed=SEED) as server:
            a, b = stack.enter_context(machines(server))
            with a.mounted():
                a.save("one", b"1")
            refused("mount", "s3://mistyped/data", b.mnt, env=b.env, says=["NoSuchBucket"])
        b.refuses()
        check_eq(b.stores(), [], "stores after failed first mounts")
        with a.mounted("--stop-timeout=0"):
            a.sees("one", b"1")
            write(f"{a.mnt}/two", b"2", sync=True)


@pytest.mark.short
def test_mistakes_create_nothing():
    with machines() as (a, _):
        refused("mount", a.url, f"{a.mnt}/missing", env=a.env, says=["does not exist"])
        refused("mount", "https://bucket/prefix", a.mnt, env=a.env, code=2, says=["s3://BUCKET/PREFIX"])
        refused("mount", a.url, a.home, env=a.env, code=2, says=["hide its own store"])
        refused("mount", a.home, a.mnt, "--store", a.home, env=a.env, code=2, says=["URL"])
        for option in "--follow", "--ro", "--take-over":
            a.refuses(option, says=["no store was ever uploaded"])
        a.refuses("--durability", "quorum", code=2, says=["not in a cluster"])
        a.refuses("--cloud", "file:///other", code=2, says=["with a URL argument"])
        check_eq(a.stores(), [], "the stores")
        check(not os.path.exists(a.bucket), "the bucket was created")


def test_a_new_filesystem_is_announced_or_forbidden():
    with machines() as (a, b):
        a.refuses("--no-create", says=["no_create"])
        check(not os.path.exists(a.bucket), "the bucket was created")
        write(f"{a.home}/key", b"correct horse battery staple\n", mode=0o600)
        for url, args, words in ((a.url, [], ["new, unencrypted filesystem"]),
                                 (f"{a.url}2", ["--key-file", f"{a.home}/key"], ["new, encrypted", "protofs key export"])):
            said = protofs("mount", url, a.mnt, *args, env=a.env).err
            protofs("umount", a.mnt)
            for word in words:
                check_in(word, said, "what the first mount says without -v")
        b.refuses("-o", f"no_create,take_over,store={b.home}/late-disk", says=["late-disk"])
        check_eq(os.listdir(b.home), [], "what a refused take-over has left")
        with a.mounted("--no-create"):
            a.save("one", b"1")
        for suffix in "", "2":  # data remains in the first, and a key object in the second
            shutil.rmtree(f"{a.bucket}{suffix}/roots")
            refused("mount", b.url + suffix, b.mnt, env=b.env, says=["no manifest"])
        check_in("no manifest", protofs("init", f"{b.home}/new", "--cloud", b.url).err, "init")
        protofs("init", f"{b.home}/local")
        said = protofs("mount", f"{b.home}/local", b.mnt, "--cloud", b.url).err
        protofs("umount", b.mnt)
        check_in("no manifest", said, "the first mount with that bucket")


def test_a_url_is_taken_back_in_one_command():
    for own_directory in False, True:
        with machines() as (a, b):
            store = ["--store", f"{a.home}/store"] if own_directory else []
            with a.mounted(*store):
                a.save("one", b"1")
            with b.mounted("--take-over"):
                b.save("two", b"2")
            with a.mounted("--take-back", *store) as said:
                check_in(".deposed-", said, "where the old store is")
                a.sees("two", b"2")
                a.save("three", b"3")
            with b.mounted():
                b.sees("three", b"3")


def test_unsent_changes_in_an_ended_segment_are_set_aside():
    """A successor ends the log that it inherits, even if it writes nothing. The rest of that log can never be uploaded."""
    with machines() as (a, b):
        with a.mounted(unmounts_with=(0, 7)):
            a.save("one", b"1")
            protofs("clone", b.url, f"{b.home}/store", "--take-over")
            with contextlib.suppress(OSError):  # the fence may come before the fsync
                write(f"{a.mnt}/unsent", b"2", sync=True)
        with a.mounted("--take-back") as said:
            check_in(".deposed-", said, "where the old store is")
            a.sees("one", b"1")
            a.save("three", b"3")


def test_a_former_owner_does_not_harm_a_restore_under_a_new_key():
    """Its commit reaches the bucket before it can learn that the filesystem was replaced."""
    with machines() as (a, b):
        key, restored = ["--key-file", f"{a.home}/key"], f"{b.home}/restored"
        write(key[1], b"correct horse battery staple\n", mode=0o600)
        with a.mounted(*key, "--durability", "cloud", unmounts_with=7):
            a.save("one", b"1")
            protofs("backup", a.mnt, f"{b.home}/backup")
            protofs("restore", f"{b.home}/backup", restored, "--encrypt", *key)
            os.rename(a.bucket, f"{a.bucket}.lost")
            with b.mounted("--cloud", b.url, url=restored):
                b.save("two", b"2")
            with subprocess.Popen(["dd", "if=/dev/zero", f"of={a.mnt}/late", "count=1", "conv=fsync"]) as writer:
                try:
                    wait_for(lambda: (cloud := cloud_of(a.mnt))["error"] and not cloud["in_flight"], "the failed commit")
                finally:
                    writer.kill()
        with b.mounted(*key):
            check_eq(file_names(b.mnt), ["one", "two"], "the files of a new replica")


def test_nobody_accepts_a_bucket_that_went_back():
    with machines() as (a, b):
        with a.mounted():
            a.save("file", b"old")
        run(["cp", "-a", a.bucket, f"{a.bucket}.old"])
        with a.mounted():
            a.save("file", b"new")
        with b.mounted():
            b.sees("file", b"new")
        manifests = len(os.listdir(f"{a.bucket}/roots"))
        shutil.rmtree(a.bucket)
        os.rename(f"{a.bucket}.old", a.bucket)
        for cause in "was rolled back to", "does not continue":
            b.refuses("--take-over", says=[cause])
            for machine in a, b:
                with machine.mounted(unmounts_with=7 if machine is a else 0):
                    wait_for(lambda: cause in protofs("status", machine.mnt, ok=None).out, "the cause in the status")
                    check_eq(read(f"{machine.mnt}/file"), b"new", "the file")
                check_eq(len(machine.stores()), 1, "the machine's stores")
            with b.mounted("--take-over", "--store", f"{b.home}/stranger"):
                for _ in range(manifests):
                    b.save("file", b"diverged")


def test_a_store_is_found_by_the_url_that_it_was_moved_to():
    with machines() as (a, _):
        with a.mounted():
            a.save("one", b"1")
        store, = a.stores()
        os.makedirs(f"{a.bucket}2/roots")
        write(f"{store}/cloud.conf", read_text(f"{store}/cloud.conf").replace(a.url, f"{a.url}2").encode())
        with a.mounted(url=f"{a.url}2"):
            check_eq(read(f"{a.mnt}/one"), b"1", "the file")
            a.save("two", b"2")
        check_eq(a.stores(), [store], "the stores")


def test_the_state_directory_of_the_image_hides_no_earlier_store():
    with machines() as (a, b):
        with a.mounted():
            a.save("one", b"1")
        for machine in a, b:
            machine.env["PROTOFS_STATE_DIR"] = f"{machine.home}/volume"
        with a.mounted():
            a.save("two", b"2")
        with b.mounted():
            b.sees("two", b"2")
        check_eq((os.listdir(a.home), os.listdir(b.home)), ([".local"], ["volume"]), "the home directories")
        b.env["PROTOFS_STATE_DIR"] = "relative"
        b.refuses(code=2, says=["absolute path"])


def test_the_store_can_be_elsewhere():
    with machines() as (a, b):
        a.env["XDG_STATE_HOME"] = f"{a.home}/state"
        with a.mounted():
            a.save("one", b"1")
        check_eq(len(glob.glob(f"{a.home}/state/protofs/*/cloud.conf")), 1, "stores in XDG_STATE_HOME")
        for _ in range(2):
            with b.mounted("--store", f"{b.home}/big-disk"):
                b.sees("one", b"1")
        check_eq(os.listdir(b.home), ["big-disk"], "the home directory")
        refused("mount", f"{b.url}-2", b.mnt, "--store", f"{b.home}/big-disk", env=b.env, code=2, says=[b.url])


@pytest.mark.root("for mount(8) to read another fstab")
def test_fstab_mounts_it_once():
    with FaultServer(seed=SEED) as server, machines(server) as (a, _):
        keys = f"[default]\naws_access_key_id={a.env['AWS_ACCESS_KEY_ID']}\n" \
               f"aws_secret_access_key={a.env['AWS_SECRET_ACCESS_KEY']}\n"
        write(f"{a.home}/credentials", keys.encode(), mode=0o600)
        options = f"_netdev,nofail,credentials={a.home}/credentials,endpoint={a.env['AWS_ENDPOINT_URL']},store={a.home}/store"
        write(f"{a.home}/fstab", f"{PROTOFS}#{a.url} {a.mnt} fuse {options} 0 0\n".encode())
        try:
            for _ in range(2):
                run(["mount", "-a", "--fstab", f"{a.home}/fstab"], env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"})
            check_eq(mounted_below(a.mnt), [a.mnt], "the mounts")
            a.save("one", b"1")
        finally:
            protofs("umount", a.mnt)
