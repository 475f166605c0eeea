"""Follows the guide to surviving stolen credentials on Ceph."""
import contextlib
import json
import re
import subprocess
import time

import pytest

from cloud_lib import PREFIX, CloneOf, S3Store, flush
from guide_policy import grant_as_in_the_guide
from lib import CHECKOUT, PROTOFS, need, protofs, random_bytes, read, read_text, refused, wait_for, write
from probe_lib import probe_report
from s3_lib import rgw
from s3_wire import S3, md5_base64

GUIDE = read_text(f"{CHECKOUT}/docs/guide/stolen-credentials.md")


def configure(admin, bucket, setting, text):
    admin.must("PUT", f"/{bucket}", f"{setting}=", {"content-md5": md5_base64(text.encode())}, text.encode(), want=(200, 204))


def as_xml(value):
    if not isinstance(value, dict):
        return json.dumps(value).strip('"')
    return "".join(f"<{name}>{as_xml(inner)}</{name}>" for name, inner in value.items())


def protect(store, admin):
    """Returns the environments of the mount and of the rescuer."""
    rules, rescue = map(json.loads, re.findall(r"```json\n(.*?)```", GUIDE.replace("my-bucket", store.bucket).replace(
        "data/", f"{PREFIX}/"), re.S))
    owner, writes = grant_as_in_the_guide(store, f"mount-{store.bucket}")
    rescuer, _ = grant_as_in_the_guide(store, f"rescuer-{store.bucket}")
    reads = [statement | {"Principal": {"AWS": [f"arn:aws:iam:::user/rescuer-{store.bucket}"]}}
             for statement in rescue["Statement"]]
    configure(admin, store.bucket, "policy", json.dumps(rescue | {"Statement": writes + reads}))
    configure(admin, store.bucket, "versioning", as_xml({"VersioningConfiguration": {"Status": "Enabled"}}))
    configure(admin, store.bucket, "lifecycle", as_xml({"LifecycleConfiguration": {"Rule": rules["Rules"][0]}}))
    return owner, rescuer


def next_second():
    start = int(time.time())
    wait_for(lambda: time.time() >= start + 1, "the next second")
    return start + 1


def quiet_moment():
    """Returns a time after all earlier requests and before all later ones."""
    moment = time.strftime("%FT%TZ", time.gmtime(next_second()))
    next_second()
    return moment


def overwrite_and_delete(store, admin):
    env = store.env
    with contextlib.closing(S3(env["AWS_ENDPOINT_URL"], env["AWS_ACCESS_KEY_ID"], env["AWS_SECRET_ACCESS_KEY"])) as client:
        for entry in admin.list(store.bucket):
            client.put(store.bucket, entry.key, b"junk")
            client.delete(store.bucket, entry.key)


def recover(store, rescuer, moment, top, options):
    """Runs the guide's commands, with TOP in place of /srv."""
    recipe, = re.findall(r"```sh\n(rclone .*?)\n```", GUIDE, re.S)
    for word, ours in {"2027-01-04T16:00:00Z": moment, "my-bucket/data": f"{store.bucket}/{PREFIX}", "/srv": str(top),
                       "protofs ": f"{PROTOFS} ", "s3://new-bucket/data": f"{store.url}/new"}.items():
        recipe = recipe.replace(word, ours)
    remote = {"TYPE": "s3", "PROVIDER": "Ceph", "ENDPOINT": rescuer["AWS_ENDPOINT_URL"],
              "ACCESS_KEY_ID": rescuer["AWS_ACCESS_KEY_ID"], "SECRET_ACCESS_KEY": rescuer["AWS_SECRET_ACCESS_KEY"]}
    env = store.env | {f"RCLONE_CONFIG_RESCUE_{name}": value for name, value in remote.items()}
    env |= {"HOME": str(top), "AWS_EC2_METADATA_DISABLED": "true"}  # rclone creates ~/.config
    subprocess.run(["sh", "-ec", f'{recipe} "$@"', "sh", *options], env=env, check=True)


@pytest.fixture(scope="module")
def admin():
    with contextlib.closing(rgw().client()) as client:
        yield client


@pytest.fixture
def protected(admin):
    """A store that has the mount's credentials and no directory yet, and the rescuer's environment."""
    need("rclone")
    with S3Store(rgw(), init=False) as store:
        store.env, rescuer = protect(store, admin)
        yield store, rescuer


def test_the_history_survives_the_key_of_the_mount(protected, admin, tmp_path):
    (store, rescuer), first, second = protected, random_bytes(300000), random_bytes(300000)
    assert probe_report(store.url, store.env)["protected"] == "yes"
    report = probe_report(store.url, rgw().environment())
    assert (report["protected"], report["checks"]["versioning"]) == ("no", "ok")

    protofs("init", store, *store.init_args, env=store.env)
    with store.mount() as mnt:
        write(mnt / "file", first)
        protofs("snapshot", "create", mnt, "kept")
        flush(mnt)
        earlier = quiet_moment()
        write(mnt / "file", second)
        flush(mnt)
    moment = quiet_moment()
    overwrite_and_delete(store, admin)
    refused("restore", store.url, tmp_path / "none", env=store.env, says=["Surviving stolen credentials"])

    recover(store, rescuer, moment, tmp_path, [])
    with CloneOf(store) as new:
        new.dir = tmp_path / "new-store"
        with new.mount() as mnt:
            assert (read(mnt / "file"), read(mnt / ".protofs/snap/kept/file")) == (second, first)
    protofs("restore", f"file://{tmp_path}/rescue", tmp_path / "earlier", "--at", earlier)
    protofs("export", tmp_path / "earlier", "--to", tmp_path / "files")
    assert read(tmp_path / "files/file") == first


def test_suspended_versioning_is_no_protection(protected, admin):
    store = protected[0]
    configure(admin, store.bucket, "versioning", as_xml({"VersioningConfiguration": {"Status": "Suspended"}}))
    assert probe_report(store.url, store.env)["protected"] != "yes"


def test_an_encrypted_filesystem_survives_destroy(protected, tmp_path):
    (store, rescuer), data, key = protected, random_bytes(300000), tmp_path / "key"
    write(key, b"a long passphrase")
    key.chmod(0o600)
    protofs("init", store, *store.init_args, "--encrypt", "--key-file", key, env=store.env)
    with store.mount("stop_timeout=2m") as mnt:
        write(mnt / "file", data)
    moment = quiet_moment()
    protofs("destroy", store.url, "--yes", "--force", "--key-file", key, env=store.env)

    recover(store, rescuer, moment, tmp_path, ["--key-file", key, "--encrypt"])
    refused("export", f"{store.url}/new", "--to", tmp_path / "none", env=store.env, says=["encrypted"])
    protofs("export", f"{store.url}/new", "--to", tmp_path / "files", "--key-file", key, env=store.env)
    assert read(tmp_path / "files/file") == data
