"""az:// against Azurite, and against a mock of the token services. Every address is on loopback. e2e.life has whole lives."""
import base64
import contextlib
import errno
import json
import time

import pytest

from azure_wire import account_sas
from lib import protofs, read_text, write
from probe_lib import probe_report, remarks
from s3_lib import Probe, block, clean_environment, delta, must, new_bucket, shared
from token_service import token_service

# Azurite checks a token's claims, but not its signature.
CLAIMS = {"aud": "https://storage.azure.com", "iss": "https://sts.windows.net/tenant/", "iat": 1, "nbf": 1, "exp": 4000000000}
TOKEN = ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in ({"alg": "RS256"}, CLAIMS, "x"))
APPLICATION = {"AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "client"}


@pytest.fixture
def azure():
    server = shared("azurite-oauth")
    server.container = new_bucket(server)
    server.url = f"{server.url_start}{server.container}/a b+ö"
    with token_service(TOKEN) as server.service, contextlib.closing(server.client()) as server.direct:
        server.addresses = {"AZURE_STORAGE_SERVICE_ENDPOINT": server.endpoint, "AZURE_AUTHORITY_HOST": f"{server.service.url}/",
                            "AZURE_POD_IDENTITY_AUTHORITY_HOST": server.service.url}
        yield server


def client(azure, *options, **env):
    return Probe(azure.url, "--ca", azure.ca, *options, env=azure.addresses | env, secrets=[azure.secret_key, TOKEN, "sig="])


def check_access(azure, *options, **env):
    key = delta(0, 0, 4)
    with client(azure, *options, **env) as probe:
        must(probe.put(key, b"data", 2))
        must(probe.put(key, b"else"), -errno.EEXIST)
        assert must(probe.head(key))["first_frame"] == 2
        assert [must(probe.range(key, offset, 9))["data"] for offset in (1, 4, 5)] == [b"ata", b"", b""]
        assert (must(probe.list())["keys"], must(probe.list(after=key))["keys"]) == ([[key, 4]], [])
        must(probe.delete(key))
        must(probe.head(key), -errno.ENOENT)


def test_the_probe_passes(azure):
    report = probe_report(azure.url, azure.environment(), "--ca-bundle", azure.ca)
    assert remarks(report) == dict.fromkeys(["lifecycle", "versioning", "eviction"], "unknown")
    assert azure.direct.list(azure.container) == []


def test_keys_and_signatures(azure):
    sas = account_sas(azure.access_key, azure.secret_key, "rwdl")
    check_access(azure, AZURE_STORAGE_SAS_TOKEN=f"?{sas}")
    check_access(azure, AZURE_STORAGE_CONNECTION_STRING=f"BlobEndpoint={azure.endpoint}/;SharedAccessSignature={sas}")
    azure.url = azure.url_start + azure.container
    check_access(azure, AZURE_STORAGE_KEY=azure.secret_key, AZURE_STORAGE_ACCOUNT=azure.access_key)
    with client(azure, AZURE_STORAGE_SAS_TOKEN=account_sas(azure.access_key, azure.secret_key, "rl")) as probe:
        must(probe.put(block(0), b"x"), -errno.EACCES, "permissions rwdl")


def test_identities(azure, tmp_path):
    write(tmp_path / "token", b"federated\n")
    check_access(azure, **APPLICATION, AZURE_CLIENT_SECRET="a&b")
    check_access(azure, **APPLICATION, AZURE_FEDERATED_TOKEN_FILE=str(tmp_path / "token"))
    azure.service.reply["expires_in"] = "3599"
    check_access(azure, "--instance-role", 1, **APPLICATION)
    secret, workload, managed = azure.service.asked
    common = {"grant_type": "client_credentials", "scope": "https://storage.azure.com/.default", "client_id": "client"}
    assert (secret.line, secret.fields) == ("POST /tenant/oauth2/v2.0/token", common | {"client_secret": "a&b"})
    assert workload.fields == common | {"client_assertion": "federated",
                                        "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"}
    assert (managed.line, managed.headers["Metadata"]) == ("GET /metadata/identity/oauth2/token", "true")
    assert managed.fields == {"api-version": "2018-02-01", "resource": "https://storage.azure.com/", "client_id": "client"}


def test_a_file_hides_the_environment_and_is_read_again(azure, tmp_path):
    path = tmp_path / "credentials"
    path.touch(0o600)
    write(path, b"AZURE_STORAGE_KEY=b2xk")
    with client(azure, "--credentials", path, **azure.environment()) as probe:
        must(probe.put(block(0), b"x"), -errno.EACCES, "key or token")
        write(path, f'\ufeff# rotated\r\nexport AZURE_STORAGE_KEY="{azure.secret_key}"\r\n'.encode())
        time.sleep(5)  # sleeps: a refusal causes at most one renewal in that time
        must(probe.put(block(0), b"x"))


def test_mistakes_are_explained_without_secrets(azure):
    for url, env, says in [
        (azure.url, {}, "no Azure credentials"),
        ("az://container", {}, "az://account/container"),
        ("az://my-container/data", {}, "invalid storage account"),
        (f"{azure.url}?sv=1&sig=confidential", {}, "AZURE_STORAGE_SAS_TOKEN"),
        ("az://other/data", azure.environment(), "another storage account"),
        (f"{azure.url_start}missing", azure.environment(), "create the container"),
        (azure.url, {"AZURE_STORAGE_KEY": "confidential!"}, "not Base64"),
        (azure.url, {"AZURE_STORAGE_SAS_TOKEN": "sv=confidential"}, "in quotes"),
        (azure.url, {"AZURE_STORAGE_CONNECTION_STRING": "DefaultEndpointsProtocol=https"}, "in quotes"),
        (azure.url, {"AZURE_CLIENT_SECRET": "confidential"}, "AZURE_TENANT_ID"),
        (azure.url, APPLICATION | {"AZURE_FEDERATED_TOKEN_FILE": "/nonexistent"}, "/nonexistent"),
    ]:
        said = protofs("owner", url, "--ca-bundle", azure.ca, env=clean_environment(**azure.addresses | env), ok=(1, 2)).err
        assert says in said and "confidential" not in said
    assert azure.service.asked == []


def test_a_lease_or_a_missing_container_is_a_refusal(azure):
    with client(azure, **azure.environment()) as probe:
        must(probe.put(block(0), b"x"))
        azure.direct.must("PUT", f"/{azure.container}/a b+ö/{block(0)}", "comp=lease",
                          {"x-ms-lease-action": "acquire", "x-ms-lease-duration": "-1"})
        must(probe.delete(block(0)), -errno.EACCES, "LeaseIdMissing")
        azure.direct.must("DELETE", f"/{azure.container}")
        for answer in probe.head(block(0)), probe.get(block(0)), probe.delete(block(0)), probe.list():
            must(answer, -errno.EACCES, "ContainerNotFound")


def test_the_endpoint_is_saved_and_archived_blobs_are_reported(azure, tmp_path):
    env, store, mnt = clean_environment(**azure.environment()), tmp_path / "store", tmp_path / "mnt"
    mnt.mkdir()
    protofs("mount", azure.url, mnt, "--store", store, "--ca-bundle", azure.ca, "--block-size", "64K", env=env)
    try:
        write(mnt / "file", b"x" * 200000)
    finally:
        protofs("umount", mnt)
    saved = read_text(store / "cloud.conf")
    assert azure.endpoint in saved and azure.secret_key not in saved
    largest = max(azure.direct.list(azure.container), key=lambda entry: entry.size)
    azure.direct.must("PUT", f"/{azure.container}/{largest.key}", "comp=tier", {"x-ms-access-tier": "Archive"})
    assert "is archived: remove the lifecycle rule" in protofs("fsck", store, "--cloud", env=env, ok=1).err
