"""One 429 or 503 goes unnoticed, whichever request meets it. A refusal shows the server's reason."""
import errno
import os

import pytest

from dialects import DIALECTS, bucket_troubles, mock_bucket, mounted
from lib import protofs, read, rng, wait_for, write
from probe_lib import probe_report
from s3_fault_server import Refused
from s3_lib import Probe, block, check_get, clean_environment, must

REQUESTS = os.environ.get("REQUESTS", "1")


def life(dialect, top, **fault):
    """A first mount, a flush, a release and a claim. Returns the number of requests."""
    top.mkdir()
    with mock_bucket(dialect) as server:
        server.env |= server.environment()
        server.fault("status", code="ServerBusy" if dialect == "az" else "SlowDown", **fault)
        said = ""
        for mnt, options in (top / "first", []), (top / "second", ["--claim"]):
            with mounted(server, mnt, *options) as more:
                said += more
                write(mnt / mnt.name, b"data")
                protofs("flush", mnt)
                assert read(mnt / "first") == b"data"
                wait_for(lambda: not bucket_troubles(mnt), "good health")
            if not options:
                protofs("release", f"{mnt}.store", env=clean_environment(**server.env))
        assert "on demand" not in said
        return server.mark()


@pytest.mark.parametrize("dialect", DIALECTS)
def test_each_request_may_fail_once(dialect, tmp_path):
    count = life(dialect, tmp_path / "first", status=429)
    trials = [(number, status) for number in range(count) for status in (429, 503)]
    for number, status in trials if REQUESTS == "all" else rng.sample(trials, int(REQUESTS)):
        print(f"{status} at request {number} of {count}")
        life(dialect, tmp_path / f"{number}-{status}", status=status, skip=number)


@pytest.mark.parametrize("dialect, status", [("s3", 404), ("gs", 404), ("az", 404), ("gs", 429), ("s3", 503)])
def test_a_metadata_service_may_fail_once(dialect, status, tmp_path):
    with mock_bucket(dialect) as server:
        server.metadata.errors.append(status)
        with mounted(server, tmp_path / "mnt", "--instance-role") as said:
            assert (server.metadata.errors, bucket_troubles(tmp_path / "mnt")) == ([], "") and "HTTP" not in said


def test_the_probe_repeats_its_questions():
    with mock_bucket("gs") as server:
        fault = server.fault("status", status=503, code="SlowDown", key="*/protofs-probe-*/write-probe")
        assert probe_report(server.url, server.environment())["checks"]["checksums"] == "ok" and fault.hits == 1


def test_a_racer_that_is_throttled_to_the_end_has_lost():
    with mock_bucket("gs") as server:
        last = {"method": "PUT", "key": f"*/roots/{2:020}", "status": 429, "code": "SlowDown"}
        throttled = server.fault("status", skip=7, retry_after=100, **last)
        assert probe_report(server.url, server.environment())["verdicts"]["claim"] == "yes" and throttled.hits == 1


def test_a_refusal_shows_its_reason_without_secrets():
    signature, expiry = "A" * 43 + "=", "2099-01-01"
    for dialect, element, reason, shown in [
        ("gs", "Details", "ada@example.com lacks storage.objects.get", "ada@example.com lacks storage.objects.get"),
        ("gs", "Details", "confidential is wrong", "403"),
        ("az", "AuthenticationErrorDetail", f"It ended on {expiry}\nconfidential", f"It ended on {expiry}"),
        ("az", "AuthenticationErrorDetail", f"The signature '{signature}' differs", "' differs"),
        ("az", "AuthenticationErrorDetail", "sig=confidential= differs", "403"),
    ]:
        with mock_bucket(dialect) as server:
            body = Refused(403, "Refused", "Denied.", more=f"<{element}>{reason}</{element}>").answer.body
            server.fault("status", times=None, status=403, body=body, headers={"x-ms-error-code": "Refused"} if dialect == "az" else {})
            env = server.environment(AZURE_STORAGE_KEY="", AZURE_STORAGE_SAS_TOKEN=f"se={expiry}&sig=confidential%3D")
            with Probe(server.url, env=env, secrets=["confidential", signature]) as probe:
                must(probe.get(block(0)), -errno.EACCES, shown)


def test_a_missing_object_ends_an_outage():
    with mock_bucket("s3") as server, Probe(server.url, env=server.environment()) as probe:
        server.fault("status", status=503, code="SlowDown")
        must(probe.get(block(0)), -errno.ENOENT)
        assert not probe.status()["last_error"]


@pytest.mark.parametrize("status, code", [(403, "RequestRateLimitExceeded"), (410, "ConnectionClosed")])
def test_the_passing_errors_of_wasabi(status, code):
    with mock_bucket("s3") as server, Probe(server.url, env=server.environment()) as probe:
        must(probe.put(block(0), b"data"))
        for method, request in ("GET", probe.get), ("HEAD", probe.head):
            fault = server.fault("status", method=method, status=status, code=code)
            must(request(block(0)))
            assert fault.hits == 1


def test_an_error_with_status_200_is_an_error():
    document = Refused(200, "SlowDown").answer.body
    with mock_bucket("s3") as server, Probe(server.url, env=server.environment()) as probe:
        faults = [server.fault("status", method=method, status=200, body=document) for method in ("PUT", "LIST")]
        must(probe.put(block(0), document))
        assert len(must(probe.list())["keys"]) == 1 and [fault.hits for fault in faults] == [1, 1]
        check_get(probe, block(0), document)  # as an object's content, it is none


def test_an_error_with_status_200_does_not_end_batches():
    with mock_bucket("s3") as server:
        fault = server.fault("status", method="DELETE", key="", status=200, body=Refused(200, "SlowDown").answer.body)
        probe_report(server.url, server.environment())
        assert fault.hits == 1 and server.count("DELETE", key="") > 1


def test_a_region_that_only_the_body_names():
    body = Refused(400, "AuthorizationHeaderMalformed", more="<Region>garage</Region>").answer.body
    with mock_bucket("s3") as server, Probe(server.url, env=server.environment()) as probe:
        must(probe.put(block(0), b"data"))
        server.region = "garage"
        server.fault("status", status=400, body=body, times=2)
        must(probe.head(block(0)))


def test_a_part_with_status_200():
    with mock_bucket("s3") as server, Probe(server.url, env=server.environment()) as probe:
        server.fault("status", method="GET", status=200, body=b"45", headers={"content-range": "bytes 4-5/10", "etag": '"x"'})
        assert must(probe.range(block(0), 4, 2))["data"] == b"45"


def test_a_listing_may_take_longer_than_other_requests():
    with mock_bucket("s3") as server, Probe(server.url, env=server.environment()) as probe:
        server.fault("hang", method="LIST", seconds=33, answer=True)
        must(probe.list())
        assert server.count("LIST") == 1


def test_a_server_with_unsorted_listings_is_not_healthy(tmp_path):
    """As rclone's, it ignores conditions, and lists the objects in the order of their creation."""
    mnt = tmp_path / "mnt"
    with mock_bucket("s3") as server:
        server.env |= server.environment()
        server.overwrites = True
        server.entries = lambda objects, prefix, after: iter(
            [(key, len(made.data), made.etag) for key, made in objects.items() if key.startswith(prefix) and key > after])
        with mounted(server, mnt):
            for name in "ab":
                write(mnt / name, b"data")
                protofs("flush", mnt)
            assert "out of order" in bucket_troubles(mnt)
