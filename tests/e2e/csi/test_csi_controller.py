"""The driver's controller service, with the real protofs."""
import itertools
import json
import os
import shutil
import signal
import threading
from pathlib import Path

import pytest

from cloud_lib import drain
from credentials_server import CredentialsServer
from csi_lib import PROTOFS_CSI, Driver, capability
from google_mock import GoogleMock
from lib import MIB, PROTOFS, children_of, protofs, read_text, temporary_dir, wait_for, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment
from s3_servers import Authority
from token_service import token_service

SIZE = 64 * MIB
MOUNT_OPTIONS = """rw noexec nosuid nodev sync dirsync noatime nodiratime relatime strictatime bandwidth=100M bucket_keep=2d cache_max=64M
    cache_size=4M disk_max=auto flush_interval=2s max_read=128K read_ahead=1M receivers=1 scrub_bucket=no scrub_interval=off
    snapshot_interval=1h snapshot_keep=7d spin=0 download_bandwidth=100M transfers=2 upload_interval=1.5s undo_keep=9d""".split()


@pytest.fixture
def driver():
    with temporary_dir() as base, Driver(base, "controller") as started:
        yield started
        assert os.listdir(started.state) == []


@pytest.fixture
def s3():
    with FaultServer() as server:
        server.make_bucket("bucket")
        yield server


def creation(url, size=SIZE, durability="local", **more):
    return {"name": "a", "parameters": {"url": url, "durability": durability}, "capacity_range": {"required_bytes": size},
            "volume_capabilities": [capability()], **more}


def state_of(url, **secrets):
    return json.loads(protofs("owner", url, "--json", env=clean_environment(**secrets)).out)["state"]


def test_the_life_of_a_volume(driver):
    top, mnt = f"file://{driver.base}/volumes", f"{driver.base}/mnt"
    url, request = f"{top}/a", creation(f"{top}/", durability="cloud")
    created = {"volume": {"volume_id": url, "capacity_bytes": SIZE, "volume_context": {"durability": "cloud"}, "accessible_topology": []}}
    assert driver.call("CreateVolume", **request) == created
    assert state_of(url) == "released"
    assert driver.call("CreateVolume", **creation(top, SIZE - 1, "cloud")) == created
    driver.refuses("CreateVolume", "ALREADY_EXISTS", f"quota={SIZE}", **creation(top, SIZE + 1, "cloud"))
    driver.refuses("CreateVolume", "ALREADY_EXISTS", **request | {"capacity_range": {"limit_bytes": SIZE - 1}})
    driver.refuses("CreateVolume", "ALREADY_EXISTS", "durability=cloud", **creation(top))

    good = [capability(*MOUNT_OPTIONS, "ro", mode=mode) for mode in (1, 2, 6, 7)]
    assert driver.call("ValidateVolumeCapabilities", volume_id=url, volume_capabilities=good)["confirmed"]["volume_capabilities"] == good
    answer = driver.call("ValidateVolumeCapabilities", volume_id=url, volume_capabilities=[*good, capability(mode=5)])
    assert "confirmed" not in answer and "ReadWriteOnce" in answer["message"]

    os.mkdir(mnt)
    protofs("mount", url, mnt, "--store", f"{driver.base}/store", "-o", ",".join(["claim", "no_create", *MOUNT_OPTIONS]))
    assert os.statvfs(mnt).f_blocks * os.statvfs(mnt).f_frsize == SIZE
    assert driver.call("CreateVolume", **request) == created
    driver.refuses("DeleteVolume", "FAILED_PRECONDITION", os.uname().nodename, volume_id=url)
    protofs("umount", mnt)

    for volume_id in url, url, "never-a-volume":
        driver.call("DeleteVolume", volume_id=volume_id)
    assert [path for path in Path(driver.base, "volumes").rglob("*") if path.is_file()] == []
    driver.refuses("ValidateVolumeCapabilities", "NOT_FOUND", volume_id=url, volume_capabilities=good)


@pytest.mark.parametrize("more", [{}, {"recommended": "false"}], ids=["plain class", "class of version 0.8.0"])
def test_a_volume_has_the_defaults_of_create(driver, more):
    request = creation(f"file://{driver.base}/volumes")
    request["parameters"] |= more
    protofs("clone", driver.call("CreateVolume", **request)["volume"]["volume_id"], f"{driver.base}/store")
    rows = json.loads(protofs("config", "get", f"{driver.base}/store", "layout", "undo", "compression", "--json").out)
    assert [row["value"] for row in rows.values()] == ["records", "yes", "zstd"]


def test_sizes(driver):
    for size, quota in (0, 0), (1, MIB), (10**18 + 1, 10**18 + 1):
        for _ in "new", "repeated":
            assert driver.call("CreateVolume", **creation(f"file://{driver.base}/{size}", size))["volume"]["capacity_bytes"] == quota


@pytest.mark.short
def test_growth_is_left_to_the_node(driver):
    url = f"file://{driver.base}/a"
    assert [item["rpc"]["type"] for item in driver.call("ControllerGetCapabilities")["capabilities"]] == [1, 7, 9, 13]
    answer = driver.call("ControllerExpandVolume", volume_id=url, capacity_range={"required_bytes": SIZE})
    assert answer == {"capacity_bytes": SIZE, "node_expansion_required": True}
    driver.refuses("ControllerExpandVolume", "INVALID_ARGUMENT", "size", volume_id=url)
    driver.refuses("ControllerExpandVolume", "OUT_OF_RANGE", "1 MiB", volume_id=url, capacity_range={"limit_bytes": 1})


def test_names_stay_text(driver, s3):
    prefix, secrets = "-o ro,a=$b größe", s3.environment()
    names = {"..": "_2e_2e", "_2e_2e": "_5f2e_5f2e", "--a,b/%ö": "--a_2cb_2f_25_c3_b6"}
    for name, encoded in names.items():
        volume = driver.call("CreateVolume", **creation(f"s3://bucket/{prefix}", name=name, secrets=secrets))["volume"]
        assert volume["volume_id"] == f"s3://bucket/{prefix}/{encoded}"
    drain(s3)
    while names:
        assert {tuple(key.split("/")[:2]) for key in s3.buckets["bucket"]} == {(prefix, encoded) for encoded in names.values()}
        driver.call("DeleteVolume", volume_id=f"s3://bucket/{prefix}/{names.popitem()[1]}", secrets=secrets)
    assert s3.buckets["bucket"] == {}


@pytest.mark.short
def test_bad_requests_create_nothing(driver):
    url = f"file://{driver.base}/volumes"
    options = "log=confidential", "take_over", "quota=1T", "spin=1,take_over", "spin=1\\", "noatime,suid", "spin", ""
    for says, change in [
        ("name is missing", {"name": ""}),
        ("too long", {"name": "x" * 256}),
        ("parameter url", {"parameters": {"durability": "local"}}),
        ("set durability", {"parameters": {"url": url}}),
        ("set durability", {"parameters": {"url": url, "durability": "local,ro"}}),
        ("'size'", {"parameters": {"url": url, "durability": "local", "csi.storage.k8s.io/pv/name": "a", "size": "1"}}),
        ("capability is missing", {"volume_capabilities": []}),
        ("Filesystem", {"volume_capabilities": [{"block": {}, "access_mode": {"mode": 1}}]}),
        ("fsType", {"volume_capabilities": [capability(fs_type="ext4")]}),
        ("too long", {"volume_capabilities": [capability(*["noatime"] * 200)]}),
        *(("mount option", {"volume_capabilities": [capability(option)]}) for option in options),
        *((option.split("=")[0], {"volume_capabilities": [capability(option)]}) for option in ("upload_interval=5sek", "disk_max=20M")),
        ("serviceAccount must", {"parameters": {"url": url, "durability": "local", "serviceAccount": "apps/a"}}),
        ("--pod-identity", {"parameters": {"url": url, "durability": "local", "serviceAccount": "a"}}),
        ("negative", {"capacity_range": {"required_bytes": -1}}),
        ("limit", {"capacity_range": {"required_bytes": SIZE, "limit_bytes": MIB}}),
        ("dataSource", {"volume_content_source": {"snapshot": {}}}),
        ("VolumeAttributesClass", {"mutable_parameters": {"a": "b"}}),
        ("'Passphrase'", {"secrets": {"Passphrase": "confidential"}}),
        ("empty", {"secrets": {"passphrase": "\n"}}),
        ("both", {"secrets": {"AWS_SECRET_ACCESS_KEY": "confidential"}}),
        ("one line", {"secrets": {"AWS_SESSION_TOKEN": "confidential\nregion=a"}}),
        ("password", {"secrets": {"AWS_ENDPOINT_URL": "http://a:confidential@127.0.0.1"}}),
    ]:
        assert "confidential" not in driver.refuses("CreateVolume", "INVALID_ARGUMENT", says, **creation(url, **change))
    assert "confidential" not in driver.log() and not os.path.exists(f"{driver.base}/volumes")


@pytest.mark.short
def test_bad_urls(s3):
    with temporary_dir() as base, Driver(base, "controller", f"--file-root={base}/root/") as driver:
        paths = "other", "root2", "root/../other", "root/%2e%2e/other", "root//a", "root/./a", "root/a\nb", "root/;", "root/" + "x" * 999
        for url in *(f"file://{base}/{path}" for path in paths), "s3://", "s3://a:confidential@bucket/a", "mem://", "file://a/b":
            driver.refuses("CreateVolume", "INVALID_ARGUMENT", "URL", **creation(url, secrets=s3.environment()))
            driver.refuses("DeleteVolume", "INVALID_ARGUMENT", "URL", volume_id=url, secrets=s3.environment())
        assert "confidential" not in driver.log() and s3.count() == 0


def test_a_secret_as_an_editor_saves_it(driver):
    authority = Authority(f"{driver.base}/ca")
    with FaultServer(tls=authority.certificate("s3"), secret_key="#confidential;=", region="eu-west-1") as s3:
        s3.make_bucket("bucket")
        s3.tokens[s3.access_key] = s3.secret_key, "confidential-token"
        plain = s3.environment(AWS_SESSION_TOKEN="confidential-token") | {"ca.crt": read_text(authority.ca)}
        secrets = plain | {"passphrase": " confidential größe "}
        edited = {key: "\ufeff" + f"{value}\n".replace("\n", "\r\n") for key, value in secrets.items()}
        driver.call("CreateVolume", **creation("s3://bucket", secrets=edited))
        driver.refuses("DeleteVolume", "UNAVAILABLE", "encrypted", volume_id="s3://bucket/a", secrets=plain)
        driver.call("DeleteVolume", volume_id="s3://bucket/a", secrets=secrets)
        assert s3.buckets["bucket"] == {} and "confidential" not in driver.log()


@pytest.mark.short
def test_an_unreadable_bucket_is_not_an_empty_one(driver, s3):
    wrong = s3.environment(AWS_SECRET_ACCESS_KEY="confidential")
    driver.refuses("CreateVolume", "UNAVAILABLE", "Signature", **creation("s3://bucket", secrets=wrong))
    driver.refuses("DeleteVolume", "UNAVAILABLE", "Signature", volume_id="s3://bucket/a", secrets=wrong)
    driver.refuses("DeleteVolume", "UNAVAILABLE", "NoSuchBucket", volume_id="s3://missing/a", secrets=s3.environment())
    assert "confidential" not in driver.log()


@pytest.mark.parametrize("options", [[], ["--pod-identity"]], ids=["secret", "pod"])
def test_a_volume_has_the_identity_of_its_secret_or_of_the_pod(options):
    with GoogleMock() as google, token_service("confidential") as service, temporary_dir() as base:
        google.make_bucket("bucket")
        google.bearers = ["confidential"]
        endpoint = {"STORAGE_EMULATOR_HOST": google.endpoint}
        key = {"key.json": json.dumps({"type": "authorized_user", "refresh_token": "confidential", "token_uri": service.url})}
        with Driver(base, "controller", *options, env=endpoint | {"GCE_METADATA_HOST": service.host}) as driver:
            driver.call("CreateVolume", **creation("gs://bucket", secrets={} if options else endpoint | key))
            assert {asked.line.split()[0] for asked in service.asked} == {"GET" if options else "POST"}
            driver.refuses("DeleteVolume", "UNAVAILABLE", "no Google credentials", volume_id="gs://bucket/a",
                           secrets=endpoint if options else {})
            assert "confidential" not in driver.log()


def test_a_class_with_a_service_account_needs_no_keys(s3):
    with CredentialsServer(s3) as sts, temporary_dir() as base:
        write(f"{base}/token", sts.token.encode())
        env = {"AWS_ENDPOINT_URL": s3.endpoint, "AWS_ENDPOINT_URL_STS": sts.url, "AWS_WEB_IDENTITY_TOKEN_FILE": f"{base}/token",
               "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/controller"}
        request = creation("s3://bucket")
        request["parameters"]["serviceAccount"] = "volumes"
        with Driver(base, "controller", "--pod-identity", env=env) as driver:
            driver.refuses("CreateVolume", "UNAVAILABLE", "credentials", secrets={"AWS_ENDPOINT_URL": s3.endpoint}, **request)
            assert sts.issued == []
            assert driver.call("CreateVolume", **request)["volume"]["volume_context"]["serviceAccount"] == "volumes"
            driver.call("DeleteVolume", volume_id="s3://bucket/a")
            assert {session["caller"] for session in sts.issued} == {"web"} and s3.buckets["bucket"] == {}


def kill_at_manifest(driver, s3, key, method, **request):
    """Kills the controller as it uploads a manifest whose name matches KEY. False if the call finishes before."""
    killed = threading.Event()
    fault = s3.fault("hold", method="PUT", key=f"*/roots/{key}", until=killed)
    call = driver.begin(method, **request)
    try:
        wait_for(lambda: fault.hits or call.done(), "the request")
        if call.done():
            call.result()
            return False
        commands = children_of(driver.process.pid)
        driver.kill()
        for pid in commands:
            os.killpg(pid, signal.SIGKILL)
    finally:
        s3.clear()
        killed.set()
    wait_for(lambda: s3.open_connections() == 0, "the last request to take effect")
    return True


def test_a_killed_creation_is_repeated(driver, s3):
    secrets, states = s3.environment(), set()
    for number in itertools.count(1):
        url, request = f"s3://bucket/{number}/a", creation(f"s3://bucket/{number}", secrets=secrets)
        if not kill_at_manifest(driver, s3, f"*0{number}", "CreateVolume", **request):
            break
        if number % 2:  # a new pod has a new emptyDir, but a restarted container does not
            shutil.rmtree(driver.state)
        driver.start()
        states.add(state_of(url, **secrets))
        for _ in "finishes", "reads the quota from the bucket":
            assert driver.call("CreateVolume", **request)["volume"]["capacity_bytes"] == SIZE
        assert state_of(url, **secrets) == "released"
    assert states >= {"held", "released"}


def test_a_killed_copy_is_repeated(driver, s3):
    secrets = s3.environment()
    driver.call("CreateVolume", **creation("s3://bucket", secrets=secrets))
    request = creation("s3://bucket", 2 * SIZE, name="b", secrets=secrets, volume_content_source={"volume": {"volume_id": "s3://bucket/a"}})
    assert kill_at_manifest(driver, s3, "*", "CreateVolume", **request)
    driver.start().call("CreateVolume", **request)
    assert state_of("s3://bucket/b", **secrets) == "released"


@pytest.mark.parametrize("then", ["CreateVolume", "DeleteVolume"])
def test_a_killed_deletion_is_finished(driver, s3, then):
    url, secrets = "s3://bucket/a", s3.environment()
    requests = {"CreateVolume": creation("s3://bucket", secrets=secrets), "DeleteVolume": {"volume_id": url, "secrets": secrets}}
    driver.call("CreateVolume", **requests["CreateVolume"])
    assert kill_at_manifest(driver, s3, "*", "DeleteVolume", **requests["DeleteVolume"])
    assert state_of(url, **secrets) == "destroying"
    driver.start().call(then, **requests[then])
    assert state_of(url, **secrets) == ("released" if then == "CreateVolume" else "empty")


@pytest.mark.parametrize("state", ["held", "destroying"])
def test_a_stalled_controller_spares_what_its_successor_created(driver, s3, state):
    url, secrets, base = "s3://bucket/a", s3.environment(), Path(driver.base)
    request = creation("s3://bucket", secrets=secrets)
    assert kill_at_manifest(driver, s3, "*", "CreateVolume", **request)
    if state == "destroying":
        assert kill_at_manifest(driver.start(), s3, "*", "CreateVolume", **request)
    assert state_of(url, **secrets) == state
    stall = f'touch "{base}/stalled"; until [ -e "{base}/go" ]; do sleep 0.02; done'
    write(base / "protofs", f'#!/bin/sh\nif [ "$1" = destroy ]; then {stall}; fi\nexec "{PROTOFS}" "$@"\n'.encode(), mode=0o755)
    with Driver(base, "controller", name="old", program=[shutil.copy(PROTOFS_CSI, base)]) as old:
        call = old.begin("CreateVolume", timeout=None, **request)
        wait_for((base / "stalled").exists, "the old controller to stall")
        driver.start().call("CreateVolume", **request)
        owner = protofs("owner", url, "--json", env=clean_environment(**secrets)).out
        (base / "go").touch()
        wait_for(call.done, "the old controller's answer")
        assert protofs("owner", url, "--json", env=clean_environment(**secrets)).out == owner
        assert call.code().name == "ABORTED"
