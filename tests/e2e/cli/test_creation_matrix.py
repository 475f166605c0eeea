"""Options by creating command: a command refuses an option and leaves nothing, or the store mounts and shows it."""
import json
import os
import subprocess

import pytest

from cloud_lib import faulty, flush
from cluster_lib import free_port
from lib import PROTOFS, Store, check, check_eq, check_in, die_with_parent, protofs, run, wait_for, write
from s3_lib import clean_environment

COMMANDS = "init", "mount a new URL", "mount a used URL", "clone", "restore", "cluster start"
VALUES = {"durability": "cloud", "upload_interval": "2s", "bucket_keep": "3d", "snapshot_interval": "2h", "snapshot_keep": "40d",
          "run_handover": "no", "quota": "2G", "scrub_interval": "5d", "scrub_bucket": "yes", "sse": "aws:kms", "sse_kms_key": "key",
          "storage_class": "STANDARD_IA", "transfers": "3", "bandwidth": "90M", "download_bandwidth": "80M", "disk_max": "1G",
          "undo": "no", "changes_keep": "3d", "undo_keep": "9d", "collect_atoms": "yes", "writers": "any",
          "cache_max": "70M", "free_min": "2M", "download": "no", "proxy_bypass": "127.0.0.1", "profile": "team", "server_id": "seven"}
# The format is the bucket's. The last two would send requests to other servers.
NOT_GIVEN = {"claim", "upload",  # test_laptop.py: not every command can use them
             "cloud", "encryption", "compression", "key_path", "layout", "virtual_host", "instance_role"}
UNMOUNTABLE = {"--disk-max=16M --cache-max=8M": "disk_max", "--sse=AES256 --sse-kms-key=key": "sse_kms_key", "--key-path=key": "key_path",
               "--durability=quorum": "needs peers"}


@pytest.fixture(scope="module")
def original():
    with faulty() as (_, store):
        with store.mount() as mnt:
            write(mnt / "file", b"data")
            flush(mnt)
        yield store


@pytest.fixture
def new():
    with Store(init=False) as store:
        os.mkdir(f"{store.base}/mnt")
        write(f"{store.base}/secret", os.urandom(32).hex().encode(), mode=0o600)
        yield store


def command_line(command, original, new):
    url = f"s3://{original.bucket}/{os.path.basename(new.base)}"
    return [PROTOFS, *{
        "init": ["init", new, "--cloud", url],
        "mount a new URL": ["mount", url, "mnt", "--store", new],
        "mount a used URL": ["mount", original.url, "mnt", "--store", new],
        "clone": ["clone", original.url, new],
        "restore": ["restore", original.url, new, "--cloud", url],
        "cluster start": ["cluster", "start", new, "mnt", "--cloud", url, "--peers", f"127.0.0.1:{free_port()}", "--secret-file", "secret"],
    }[command]]


def create(command, original, new, options, env):
    with subprocess.Popen(command_line(command, original, new) + options, env=env, cwd=new.base, preexec_fn=die_with_parent) as process:
        if command == "cluster start":
            try:
                wait_for(lambda: process.poll() is not None or os.path.exists(f"{new.base}/mnt/.protofs"), "the member's mount")
            finally:
                process.terminate()
    check_eq(process.returncode, 0, command)
    if command.startswith("mount"):
        protofs("umount", new)


def settings(where, env=None):
    rows = json.loads(protofs("config", "get", where, "--json", env=env).out)
    return {name: row["value"] or row["default"] for name, row in rows.items()}


@pytest.mark.parametrize("command", COMMANDS)
def test_a_later_mount_has_every_option(command, original, new):
    server = original.server
    keys = f"[team]\naws_access_key_id={server.access_key}\naws_secret_access_key={server.secret_key}\n"
    write(f"{new.base}/keys", keys.encode(), mode=0o600)
    write(f"{new.base}/ca.pem", b"")
    values = VALUES | dict.fromkeys(("endpoint", "sts_endpoint", "proxy"), server.endpoint)
    values |= {"region": server.region, "credentials": f"{new.base}/keys", "ca_bundle": f"{new.base}/ca.pem"}
    create(command, original, new, [f"--{name.replace('_', '-')}={value}" for name, value in values.items()], clean_environment())
    with new.mount(env=clean_environment()) as mnt:
        check_eq({name: value for name, value in settings(mnt).items() if name not in NOT_GIVEN}, values, "the settings")


@pytest.mark.parametrize("command", COMMANDS)
def test_what_a_mount_would_refuse_creates_nothing(command, original, new):
    before = set(original.objects())
    for options, says in UNMOUNTABLE.items():
        if command == "cluster start" and "quorum" in options:
            options, says = "--durability=local", "needs durability=quorum"
        said = run(command_line(command, original, new) + options.split(), env=original.env, cwd=new.base, ok=(1, 2)).err
        check_in(says, said, f"the refusal of {options}")
        check_eq(sorted(os.listdir(new.base)), ["mnt", "secret"], f"what {options} has left")
    check(set(original.objects()) <= before, "a refused command has uploaded")


@pytest.mark.parametrize("command", COMMANDS)
def test_the_environment_is_saved(command, original, new):
    """A later variable wins, except in a store that its URL alone must find again."""
    endpoint, region = original.server.endpoint, original.server.region
    create(command, original, new, [], original.env)
    with open(new / "cloud.conf") as file:
        check_in(f"\nendpoint = {endpoint}", file.read(), "cloud.conf")
    protofs("config", "set", new, "transfers=2", env=original.env)
    at_boot = {name: value for name, value in original.env.items() if name not in ("AWS_ENDPOINT_URL", "AWS_REGION")}
    alias = endpoint.replace("127.0.0.1", "localhost")
    is_pinned = command.startswith(("mount", "restore"))
    for env, wanted in (at_boot, endpoint), (at_boot | {"AWS_ENDPOINT_URL": alias}, endpoint if is_pinned else alias):
        found = settings(new, env)
        check_eq((found["endpoint"], found["region"]), (wanted, region), "endpoint and region")


@pytest.mark.parametrize("options", [[], ["--no-encrypt"]])
def test_a_restore_chooses_its_own_compression(original, new, options):
    create("restore", original, new, ["--compression=zstd", *options], original.env)
    check_eq(settings(new, original.env)["compression"], "zstd", "the new bucket's format")
    protofs("fsck", new, "--cloud", "--deep", env=original.env)


@pytest.mark.parametrize("words", [["create"], ["join", "-"]])
def test_cluster_create_and_join_refuse_every_option(words, new):
    """They keep the settings of the existing store, or of the cluster."""
    for name, value in VALUES.items():
        said = protofs("cluster", words[0], new, *words[1:], f"--{name.replace('_', '-')}={value}", input="", ok=2).err
        check_in("unrecognized option", said, name)
    check_eq(sorted(os.listdir(new.base)), ["mnt", "secret"], "what they have left")
