"""Follows the guide to surviving stolen credentials on Ceph."""
import contextlib
import json
import re
import subprocess
import time

from cloud_lib import PREFIX, S3Store, flush
from guide_policy import grant_as_in_the_guide
from lib import CHECKOUT, PROTOFS, need, protofs, random_bytes, read, read_text, refused, wait_for, write
from probe_lib import probe_report
from s3_lib import clean_environment, rgw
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
    owner, writes = grant_as_in_the_guide(store, "mount")
    rescuer, _ = grant_as_in_the_guide(store, "rescuer")
    reads = [statement | {"Principal": {"AWS": ["arn:aws:iam:::user/rescuer"]}} for statement in rescue["Statement"]]
    configure(admin, store.bucket, "policy", json.dumps(rescue | {"Statement": writes + reads}))
    configure(admin, store.bucket, "versioning", as_xml({"VersioningConfiguration": {"Status": "Enabled"}}))
    configure(admin, store.bucket, "lifecycle", as_xml({"LifecycleConfiguration": {"Rule": rules["Rules"][0]}}))
    return owner, rescuer


def next_second():
    start = int(time.time())
    wait_for(lambda: time.time() >= start + 1, "the next second")
    return start + 1


def test_the_history_survives_the_key_of_the_mount(tmp_path):
    need("rclone")
    server, data = rgw(), random_bytes(300000)
    with S3Store(server, init=False) as store, contextlib.closing(server.client()) as admin:
        owner, rescuer = protect(store, admin)
        assert probe_report(store.url, owner)["protected"] == "yes"
        report = probe_report(store.url, server.environment())
        assert (report["protected"], report["checks"]["versioning"]) == ("no", "ok")
        store.env = owner
        protofs("init", store, *store.init_args, env=owner)
        with store.mount() as mnt:
            write(mnt / "file", data)
            flush(mnt)
        before = time.strftime("%FT%TZ", time.gmtime(next_second()))
        next_second()

        with contextlib.closing(S3(owner["AWS_ENDPOINT_URL"], "mount-access", "mount-secret")) as thief:
            for entry in admin.list(store.bucket):
                thief.put(store.bucket, entry.key, b"junk")
                thief.delete(store.bucket, entry.key)
        refused("restore", store.url, tmp_path / "none", env=owner, says=["Surviving stolen credentials"])

        recipe, = re.findall(r"```sh\n(rclone .*?)```", GUIDE, re.S)
        for word, ours in {"2027-01-04T16:00:00Z": before, "my-bucket/data": f"{store.bucket}/{PREFIX}", "/srv": str(tmp_path),
                           "protofs ": f"{PROTOFS} ", "s3://new-bucket/data": f"{store.url}/new"}.items():
            recipe = recipe.replace(word, ours)
        remote = {"TYPE": "s3", "PROVIDER": "Ceph", "ENDPOINT": rescuer["AWS_ENDPOINT_URL"],
                  "ACCESS_KEY_ID": rescuer["AWS_ACCESS_KEY_ID"], "SECRET_ACCESS_KEY": rescuer["AWS_SECRET_ACCESS_KEY"]}
        env = owner | {f"RCLONE_CONFIG_RESCUE_{name}": value for name, value in remote.items()}
        env = {name: value for name, value in clean_environment(**env).items() if name != "AWS_CA_BUNDLE"}
        subprocess.run(["sh", "-ec", recipe], env=env | {"AWS_EC2_METADATA_DISABLED": "true"}, check=True)
        protofs("export", f"{store.url}/new", "--to", tmp_path / "files", env=owner)
        assert read(tmp_path / "files/file") == data
