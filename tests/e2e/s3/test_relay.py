"""`history`, `revert` and `export --at` read the bucket through the daemon, in a shell without credentials."""
import contextlib
import errno
import json
import os
import subprocess
import threading
import time

import pytest

from cloud_lib import faulty, flush, settle
from cluster_lib import Cluster
from dialects import DIALECTS, mock_bucket
from lib import PROTOFS, Store, check_errno, prompt, protofs, random_bytes, read, run, wait_for, write
from s3_lib import clean_environment

HEADER_SIZE = 1024


def shell_of(server):
    """It has no credentials, and finds only mocks."""
    return clean_environment(**server.env)


def daemon_of(server):
    return shell_of(server) | server.environment()


@contextlib.contextmanager
def served(dialect, *init_args):
    """No undo snapshot has what was deleted."""
    with mock_bucket(dialect) as server, Store(init=False) as store:
        protofs("init", store, "--cloud", server.url, "--block-size=64K", "--upload-interval=1h", "--undo=no", *init_args,
                env=daemon_of(server))
        with store.mount(env=daemon_of(server)) as mnt:
            yield server, store, mnt


def lose_a_file(mnt):
    """Returns its contents, and a time at which only the bucket has it."""
    data = random_bytes(200_000)
    write(mnt / "file", data)
    flush(mnt)
    then = "@%d.%09d" % divmod(time.time_ns(), 10**9)
    os.unlink(mnt / "file")
    flush(mnt)
    return data, then


def check_versions(mnt, data, env):
    listed = protofs("history", mnt / "file", "--json", env=env)
    assert "bucket cannot be read" not in listed.err
    assert any(version["source"] == "bucket" and version["size"] == len(data) for version in json.loads(listed.out))
    assert json.loads(protofs("history", mnt, "--json", env=env).out)["oldest"]


def ask(mnt, method, key):
    """The errno and the body of a reply."""
    with open(os.open(mnt / f".ctl/bucket-1,{method},0,60000,0,{key.replace('/', ':')},", os.O_NOATIME), "rb") as file:
        reply = file.read()
    return int.from_bytes(reply[:8], "little"), reply[HEADER_SIZE:]


@pytest.mark.parametrize("form", ["plain", "encrypted"])
@pytest.mark.parametrize("dialect", DIALECTS)
def test_only_the_daemon_needs_credentials(dialect, form, tmp_path):
    write(tmp_path / "secret", b"a long passphrase", mode=0o600)
    with served(dialect, *(["--key-file", tmp_path / "secret"] if form == "encrypted" else [])) as (server, _, mnt):
        data, then = lose_a_file(mnt)
        check_versions(mnt, data, shell_of(server))
        protofs("export", mnt, "--at", then, "--to", tmp_path / "out", env=shell_of(server))
        protofs("revert", mnt / "file", env=shell_of(server))
        assert read(mnt / "file") == read(tmp_path / "out/file") == data


@pytest.mark.short
def test_the_daemon_decrypts_if_the_key_file_is_gone_and_keeps_its_keys(tmp_path):
    write(tmp_path / "secret", b"a long passphrase", mode=0o600)
    with Store("--cloud", f"file://{tmp_path}/bucket", "--upload-interval=1h", "--undo=no", "--key-file", tmp_path / "secret",
               "--key-path", tmp_path / "key") as store, store.mount() as mnt:
        data, _ = lose_a_file(mnt)
        os.unlink(tmp_path / "key")
        check_versions(mnt, data, None)
        protofs("revert", mnt / "file")
        assert read(mnt / "file") == data
        for folder in "keys", "keylog":
            for name in os.listdir(tmp_path / "bucket" / folder):
                assert ask(mnt, 1, f"{folder}/{name}") == (errno.EPERM, b"")
        for method in 1, 4:
            assert ask(mnt, method, "../secret") == (errno.EINVAL, b"")
        check_errno(errno.ENOENT, "an unknown method", ask, mnt, 5, "owner")


def test_a_replica_serves_its_commands():
    with served("s3") as (server, store, mnt), Store(init=False) as clone:
        data, _ = lose_a_file(mnt)
        protofs("clone", server.url, clone, env=daemon_of(server))
        with clone.mount("follow", env=daemon_of(server)) as replica:
            check_versions(replica, data, shell_of(server))
            protofs("revert", replica / "file", "--to", f"{store.base}/out", env=shell_of(server))
            assert read(f"{store.base}/out") == data


def test_each_member_serves_its_commands():
    with mock_bucket("s3") as server, Cluster(2, f"cloud={server.url}", "upload_interval=1h", "undo=no", patient=True,
                                              env=daemon_of(server)) as cluster:
        data, _ = lose_a_file(cluster.leader().mount)
        cluster.wait_in_sync()
        for member in cluster.members:
            wait_for(lambda: not os.path.exists(member / "file"), "the deletion")
            check_versions(member.mount, data, shell_of(server))


def test_a_silent_bucket_delays_only_the_command():
    with served("s3") as (server, _, mnt):
        lose_a_file(mnt)
        settle(mnt)
        answer = threading.Event()
        held = server.fault("hold", method="LIST", times=None, until=answer)
        try:
            with subprocess.Popen([PROTOFS, "history", mnt / "file"], env=shell_of(server), stderr=subprocess.PIPE, text=True) as history:
                wait_for(lambda: held.hits, "the listing")
                with prompt("other requests"):
                    write(mnt / "other", b"x", sync=True)
                    read(mnt / ".ctl/status")
                assert "bucket cannot be read" in history.communicate(timeout=40)[1]
            hits = held.hits
            with subprocess.Popen([PROTOFS, "history", mnt], env=shell_of(server)) as history:
                wait_for(lambda: held.hits > hits, "the patient listing")
                with prompt("the end of a killed command"):
                    history.kill()
                    history.wait()
            with prompt("the unmount"):
                mnt.umount()
        finally:
            answer.set()
        mnt.start()


def test_the_command_uses_its_own_credentials_if_the_daemon_is_denied():
    with faulty("--upload-interval=1h", "--undo=no") as (server, store), store.mount() as mnt:
        data, _ = lose_a_file(mnt)
        server.tokens = {"new": ("secret", None)}
        check_versions(mnt, data, store.env | {"AWS_ACCESS_KEY_ID": "new", "AWS_SECRET_ACCESS_KEY": "secret"})
        assert "InvalidAccessKeyId" in protofs("history", mnt, env=store.env, ok=1).err


@pytest.mark.root("to act as another user")
@pytest.mark.also_idmap
def test_other_users_get_nothing(tmp_path):
    with Store("--cloud", f"file://{tmp_path}/bucket") as store, store.mount("allow_other") as mnt:
        lose_a_file(mnt)
        assert ask(mnt, 4, "roots/")[1]
        as_nobody = ["setpriv", "--reuid=nobody", "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]
        run([*as_nobody, "cat", mnt / ".ctl/status"])
        assert "Permission denied" in run([*as_nobody, "cat", mnt / ".ctl/bucket-1,4,0,10,0,roots:,"], ok=1, env={"PATH": os.defpath}).err
        run([*as_nobody, "dd", "iflag=noatime", f"if={mnt}/.protofs/.ctl/bucket-1,4,0,10,0,roots:,"], ok=1)


@pytest.mark.root("to mount with allow_other")
def test_the_owner_needs_no_credentials_with_idmap():
    with served(next(iter(DIALECTS))) as (server, _, mnt):
        mnt.remount("allow_other", "idmap")
        check_versions(mnt, lose_a_file(mnt)[0], shell_of(server))


def test_long_listings_and_many_requests(tmp_path):
    """The listing has two pages, and the second export meets names whose nodes the daemon has dropped."""
    with Store("--cloud", f"file://{tmp_path}/bucket", "--block-size=64K", "--upload-interval=1h") as store, store.mount() as mnt:
        data = random_bytes(1100 << 16)
        write(mnt / "file", data)
        flush(mnt)
        for out in "first", "second":
            protofs("export", mnt, "--at=now", "--to", tmp_path / out)
            assert read(tmp_path / out / "file") == data
