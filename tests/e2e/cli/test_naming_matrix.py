"""Commands by way of naming: each name of a filesystem leads to it, with its saved options and its key."""
import json
import os

import pytest

from lib import LONG, SEED, check, check_eq, check_in, need_root, protofs, read, refused, run, sample, temporary_dir, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment


class Machine:
    def __init__(self, base):
        self.base, self.url, self.mnt = base, f"file://{base}/bucket", f"{base}/mnt"
        self.env = clean_environment(XDG_STATE_HOME=f"{base}/state")
        os.mkdir(self.mnt)

    def words(self, command):
        return [self.url if word == "URL" else word for word in command.split()]

    def run(self, command):
        return protofs(*self.words(command), env=self.env, cwd=self.base).out

    def refuses(self, command, *says, code=1):
        refused(*self.words(command), env=self.env, cwd=self.base, says=says, code=code)


EITHER_WAY = ("status URL", "ls URL", "ls URL cloud", "root URL log", "snapshot list URL", "scrub URL", "gc URL",
              "backup URL backup", "prune URL --keep-roots 1", "key export URL")
MOUNTED_NAMES, STORE_NAMES = ["mnt", "mnt/docs", "mnt/docs/file", "bound"], ["STORE", "S3://bucket/data/"]
MOUNTED = ("flush URL", "stats URL 100ms 1", "umount URL --flush")
UNMOUNTED = ("fsck URL", "snapshot rollback URL first", "cluster create URL --listen 127.0.0.1:0")


@pytest.fixture
def m():
    """Has a mounted filesystem whose endpoint, credentials and key only its store knows."""
    with FaultServer(seed=SEED) as server, temporary_dir() as base:
        server.make_bucket("bucket")
        m = Machine(base)
        m.url = "s3://bucket/data"
        write(f"{base}/key", b"correct horse battery staple\n", mode=0o600)
        write(f"{base}/keys", f"aws_access_key_id={server.access_key}\naws_secret_access_key={server.secret_key}\n".encode(), mode=0o600)
        write(f"{base}/atom", b"an atom")
        m.connection = f"--endpoint {server.endpoint} --region {server.region} --credentials keys"
        m.run(f"mount URL mnt --encrypt --key-file key {m.connection}")
        m.store, = (entry.path for entry in os.scandir(f"{base}/state/protofs") if entry.is_dir())
        os.mkdir(f"{m.mnt}/docs")
        write(f"{m.mnt}/docs/file", b"first")
        m.run("snapshot create mnt first")
        m.run("flush mnt")
        yield m
        protofs("umount", m.mnt, ok=None)


def check_name(m, name, then):
    def command(words):
        return m.run(words.replace("URL", name))

    def changing(words):
        """A part of a mount does not stand for the whole in a command that changes or copies it."""
        if name.startswith(("mnt/", "bound")):
            m.refuses(words.replace("URL", name), "whole filesystem")
            return m.run(words.replace("URL", "mnt"))
        return command(words)

    pointer = changing("put URL atom").strip()
    changing(f"root URL set {pointer}")
    check_eq(m.run(f"cat {m.store} {pointer}"), "an atom", "the atom")
    for words in EITHER_WAY:
        (changing if words.startswith(("gc", "backup", "prune", "key")) else command)(words)
    check_in(m.url, command("config get URL cloud"), "the settings")
    check_in("claim", command("owner URL"), "the owner")
    check_in({"mnt/docs": "M mnt/docs/file", "mnt/docs/file": "present"}.get(name, "newest"), command("history URL"), "the history")
    command(f"export URL docs/file --at {then} --to out")
    command("flush URL")
    for words in f"restore URL out/store --at {then}", "clone URL out/clone":
        changing(f"{words} --key-file key")
    command("probe URL --size 0")
    m.run("export out/store --to out/restored")
    check_eq([read(f"{m.base}/{top}/docs/file") for top in ("out", "out/restored")], [b"first"] * 2, "the earlier state")
    run(["rm", "-r", f"{m.base}/out"])


@pytest.mark.parametrize("name", MOUNTED_NAMES + STORE_NAMES if LONG else [*sample(MOUNTED_NAMES, 2, "mounted"),
                                                                           *sample(STORE_NAMES, 1, "store")])
def test_every_name_leads_to_the_filesystem(m, name):
    name = m.store if name == "STORE" else name
    then = json.loads(m.run("history URL --json"))["newest"]
    write(f"{m.mnt}/docs/file", b"second")
    if name == "bound":
        need_root("to bind a directory")
        os.mkdir(f"{m.base}/bound")
        run(["mount", "--bind", f"{m.mnt}/docs", f"{m.base}/bound"])
        m.run("warm bound")
    m.run(f"cache pin {'bound' if name == 'bound' else 'mnt/docs'}/file")
    check_in(f"{m.mnt}/docs/file", m.run(f"cache list {name}"), "the pins")
    m.run(f"flush {name}")
    m.run(f"stats {name} 100ms 1")
    check_name(m, name, then)
    if name == "bound":
        run(["umount", f"{m.base}/bound"])
    elif name.startswith("mnt/"):
        m.refuses(f"umount {name}", "inside a mount")
    elif name == "mnt":
        m.run(f"export mnt {m.mnt}/docs/file --at {then} --to out")
        check_eq(read(f"{m.base}/out/docs/file"), b"first", "a file that was named with its mountpoint")
    else:
        m.run(f"umount {name} --flush")
        m.run(f"flush {name}")
        check_name(m, name, then)
        for command in UNMOUNTED:
            m.run(command.replace("URL", name))


def test_saved_options_apply_only_to_the_same_bucket(m):
    m.refuses("clone URL clone", "encrypted")
    m.run("clone URL clone --key-file key")
    m.run("history clone")
    with FaultServer(seed=SEED) as other:
        other.make_bucket("bucket")
        m.refuses(f"owner URL --endpoint {other.endpoint}", "credentials")
        check_in("empty", protofs("owner", m.url, env=m.env | other.environment()).out, "another server's bucket")
    refused("history", m.url, env=m.env | {"AWS_ACCESS_KEY_ID": "other", "AWS_SECRET_ACCESS_KEY": "identity"}, says=["InvalidAccessKeyId"])


def test_a_store_or_backup_in_a_mount_stands_for_itself(m):
    m.run("init mnt/inner")
    check(m.url not in m.run("config get mnt/inner cloud"), "the inner store shows the settings of the outer one")
    m.run("backup mnt/inner mnt/backup")
    m.run("export mnt/backup --at now --to out")
    check_eq(os.listdir(f"{m.base}/out"), [], "the files of the empty backup")
    m.run("snapshot create mnt/.protofs outer")
    for command in "snapshot delete mnt/backup outer", "status mnt/backup", "backup mnt/backup second":
        m.refuses(command, "not a store")
    check_in("outer", m.run("snapshot list mnt"), "the snapshots of the outer filesystem")
    for name in "inner", "backup":
        m.run(f"warm mnt/{name}")


def test_a_url_inside_a_filesystem_names_that_one(m):
    os.mkdir(f"{m.base}/sub")
    for command in "history {}", "mount {} sub --ro", "init new --cloud {}", "mount {} sub":
        words = m.words(f"{command.format(m.url + '/docs/deep')} {m.connection}")
        check_in(f"the filesystem '{m.url}'", protofs(*words, env=m.env, cwd=m.base, ok=(0, 1)).err, command)
    m.run("umount sub")


@pytest.mark.short
def test_without_a_store_the_message_says_what_to_do():
    with temporary_dir() as base:
        m = Machine(base)
        for command in EITHER_WAY + MOUNTED + UNMOUNTED + ("cluster status URL", "cluster wait URL --timeout 1s"):
            m.refuses(command, m.url, "`protofs mount URL MNT`", "--store")
        m.refuses("status file://relative", "file:///DIR", code=2)
        check_eq(os.listdir(base), ["mnt"], "what the commands left")


def test_a_store_elsewhere_is_found_while_it_is_mounted():
    with temporary_dir() as base:
        m = Machine(base)
        os.mkdir(f"{base}/other")
        m.run("mount URL mnt --store owner")
        write(f"{m.mnt}/file", b"data")
        m.run("flush URL")
        m.run("mount URL other --store replica")
        m.refuses("umount URL", f"{base}/owner", f"{base}/replica")
        m.run("umount other")
        m.run(f"clone URL past --at {json.loads(m.run('history URL --json'))['newest']}")
        m.run("mount past other")
        m.run("umount URL")
        m.refuses("status URL", "name the store's directory")
        m.run("umount other")
