"""gs:// against mocks of Cloud Storage and of its token services. Every address is on loopback."""
import base64
import errno
import json
import os
import time

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from google_mock import GoogleMock
from lib import MIB, need, protofs, read, refused, run, wait_for, write
from probe_lib import probe_report, remarks
from s3_lib import Probe, block, check_get, clean_environment, delta, must
from token_service import token_service

URL, TOKEN = "gs://bucket/p", "confidential-token"
SCOPE = "https://www.googleapis.com/auth/devstorage.read_write"


@pytest.fixture
def google():
    with GoogleMock() as server, token_service(TOKEN) as server.service:
        server.make_bucket("bucket")
        server.bearers = [TOKEN]
        server.addresses = {"STORAGE_EMULATOR_HOST": server.endpoint, "GCE_METADATA_HOST": server.service.host}
        yield server
        assert server.complaints == []


def client(google, *options, **env):
    return Probe(URL, *options, env=google.addresses | env, secrets=["confidential"])


def log_in(google, *options, **env):
    """The one request for a token."""
    google.service.asked.clear()
    with client(google, *options, **env) as probe:
        must(probe.put(block(google.mark()), b"x"))
        must(probe.list())
    asked, = google.service.asked
    return asked


def private(path, text):
    path.touch(0o600)
    path.write_bytes(("\ufeff" + text + "\n").replace("\n", "\r\n").encode())
    return str(path)


def user_file(google):
    return json.dumps({"type": "authorized_user", "client_id": "id", "client_secret": "s", "refresh_token": "1//confidential",
                       "token_uri": f"{google.service.url}/token"}, indent=1)


@pytest.mark.short
def test_a_filesystem_moves_and_is_destroyed(google, tmp_path):
    env, mnt = clean_environment(**google.environment(AWS_PROFILE="missing")), tmp_path / "mnt"
    mnt.mkdir()
    for store in "a", "b":
        said = protofs("mount", URL, mnt, "--store", tmp_path / store, "-o", "claim,sse=AES256", env=env).err
        try:
            write(mnt / store, b"data")
            assert read(mnt / "a") == b"data" and "sse has no effect" in said
        finally:
            protofs("umount", mnt)
    protofs("destroy", URL, "--yes", env=env)
    assert google.buckets["bucket"] == {}


def test_the_probe_passes(google):
    assert remarks(probe_report(URL, google.environment())) == {"soft_delete": "unknown"}


def test_curl_computes_the_same_signature(google):
    need("curl")
    with client(google, **google.environment()) as probe:
        must(probe.put(block(0), b"data", 2))
    ours = google.log("PUT")[0].headers
    headers = [f"-H{name}: {value}" for name, value in ours.items() if name.startswith(("x-goog-", "content-md5"))]
    run(["curl", "-sS", "--aws-sigv4", "goog:goog:auto:storage", "-u", f"{google.access_key}:{google.secret_key}", *headers,
         "-XPUT", "-ddata", f"{google.endpoint}/bucket/p/{block(0)}"], env=clean_environment())
    google.complaints.clear()  # some versions of curl repeat the date
    assert google.log("PUT")[1].headers["authorization"] == ours["authorization"]


def test_a_large_upload_changes_to_crcs(google):
    google.crc = "verified"
    with client(google, GOOGLE_OAUTH_ACCESS_TOKEN=TOKEN) as probe:
        must(probe.put(block(0), bytes(64 * MIB)))
        must(probe.put(block(1), bytes(64 << 10)))
    assert google.log("PUT")[-1].headers.keys() & {"content-md5", "x-goog-hash"} == {"x-goog-hash"}


def test_a_service_account_signs_its_request(google, tmp_path):
    key = rsa.generate_private_key(65537, 2048)
    pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()
    path = private(tmp_path / "key.json", json.dumps({"type": "service_account", "client_email": "a@b.example", "private_key": pem,
                                                      "token_uri": f"{google.service.url}/token"}, indent=1))
    start = int(time.time())
    for asked in log_in(google, GOOGLE_APPLICATION_CREDENTIALS=os.path.relpath(path)), log_in(google, "--credentials", path):
        assert (asked.line, asked.fields["grant_type"]) == ("POST /token", "urn:ietf:params:oauth:grant-type:jwt-bearer")
        jwt = asked.fields["assertion"]
        header, claims, signature = (base64.urlsafe_b64decode(part + "==") for part in jwt.split("."))
        key.public_key().verify(signature, jwt.rpartition(".")[0].encode(), padding.PKCS1v15(), hashes.SHA256())
        claims = json.loads(claims)
        assert json.loads(header)["alg"] == "RS256" and not set("+/=") & set(jwt)
        assert start <= claims.pop("iat") == claims.pop("exp") - 3600 <= time.time()
        assert claims == {"iss": "a@b.example", "scope": SCOPE, "aud": "https://oauth2.googleapis.com/token"}


def test_the_login_of_gcloud(google, tmp_path):
    (tmp_path / ".config/gcloud").mkdir(parents=True)
    private(tmp_path / ".config/gcloud/application_default_credentials.json", user_file(google))
    home = {"HOME": str(tmp_path), "CLOUDSDK_CONFIG": ""}
    assert log_in(google, **home).fields == {"grant_type": "refresh_token", "client_id": "id", "client_secret": "s",
                                             "refresh_token": "1//confidential"}
    for google.service.status, google.service.reply, says in [
        (400, {"error": "invalid_grant", "error_description": "revoked\r\nTrace"}, "HTTP 400 invalid_grant: revoked"),
        (400, {"error": "1//confidential is wrong"}, "HTTP 400"),
        (200, {"access_token": "a\r\nb", "expires_in": 9}, "no usable access_token"),
    ]:
        with client(google, **home) as probe:
            must(probe.get(block(0)), -errno.EACCES, says)


def test_a_federated_workload(google, tmp_path):
    source = {"file": private(tmp_path / "token", "confidential-oidc"), "format": {"type": "text"}}
    path = private(tmp_path / "pool.json", json.dumps({"type": "external_account", "credential_source": source, "audience": "//pool",
                                                       "subject_token_type": "jwt", "token_url": f"{google.service.url}/v1/token"}))
    fields = log_in(google, GOOGLE_APPLICATION_CREDENTIALS=path).fields
    assert fields.items() >= {"subject_token": "confidential-oidc", "audience": "//pool", "subject_token_type": "jwt"}.items()
    refused("owner", URL, "--credentials", path, env=clean_environment(**google.addresses), says=["may name an external_account"])


def test_a_federated_token_from_a_url_impersonates_a_service_account(google, tmp_path):
    service = google.service
    service.reply |= {"value": "confidential-oidc", "access_token": "federated", "accessToken": TOKEN, "expireTime": "2099-01-01T00:00:00Z"}
    source = {"url": f"{service.url}/oidc?audience=a%2Fb", "headers": {"Authorization": "Bearer confidential-job", "X-More": "1"},
              "format": {"type": "json", "subject_token_field_name": "value"}}
    path = private(tmp_path / "pool.json", json.dumps({
        "type": "external_account", "credential_source": source, "token_url": f"{service.url}/v1/token",
        "service_account_impersonation_url": f"{service.url}/a@b.example:generateAccessToken"}))
    with client(google, GOOGLE_APPLICATION_CREDENTIALS=path) as probe:
        must(probe.list())
    subject, exchange, account = service.asked
    assert subject.fields == {"audience": "a/b"} and dict(subject.headers).items() >= source["headers"].items()
    assert exchange.fields["subject_token"] == "confidential-oidc" and exchange.fields["scope"].endswith("/cloud-platform")
    assert (account.line, account.headers["Authorization"]) == ("POST /a@b.example:generateAccessToken", "Bearer federated")
    for service.status, service.reply, says in [(403, {"error": {"message": "the job has ended"}}, "403: the job has ended"),
                                                (403, {"message": "confidential-job is wrong"}, "403"), (200, {}, "gave no token")]:
        with client(google, GOOGLE_APPLICATION_CREDENTIALS=path) as probe:
            must(probe.list(), -errno.EACCES, says)


def test_a_federation_refuses_plain_http(google, tmp_path):
    service = google.service
    remote = service.url.replace("127.0.0.1", "[::ffff:7f00:1]")  # the same mock, but protofs does not take it for loopback
    account = {"type": "external_account", "credential_source": {"url": f"{remote}/oidc"}, "token_url": f"{service.url}/v1/token"}
    path = private(tmp_path / "pool.json", json.dumps(account))
    env = clean_environment(**google.addresses, GOOGLE_APPLICATION_CREDENTIALS=path)
    refused("owner", URL, env=env, says=["has no TLS", "instance_role"])
    assert service.asked == []
    account |= {"credential_source": {"file": private(tmp_path / "token", "oidc")}, "service_account_impersonation_url": f"{remote}/a"}
    private(tmp_path / "pool.json", json.dumps(account))
    refused("owner", URL, "--instance-role", env=env, says=["::ffff:7f00:1", "http"])
    assert {asked.line for asked in service.asked} == {"POST /v1/token"}


def test_the_metadata_server_is_asked_only_on_request(google):
    refused("owner", URL, env=clean_environment(**google.addresses), says=["no Google credentials", "instance_role"])
    assert google.service.asked == []
    asked = log_in(google, "--instance-role", 1)
    assert (asked.line, asked.headers["Metadata-Flavor"]) == ("GET /computeMetadata/v1/instance/service-accounts/default/token", "Google")


def test_tokens_are_renewed_when_refused_and_before_they_expire(google):
    with client(google, "--instance-role", 1) as probe:
        must(probe.put(delta(0, 0, 1), b"x"))
        google.bearers, google.service.reply = ["second"], {"access_token": "second", "expires_in": 10}
        check_get(probe, delta(0, 0, 1), b"x")
        wait_for(lambda: len(google.service.asked) > 2, "a renewal without a request")
