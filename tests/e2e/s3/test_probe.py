"""protofs probe on a directory, and on a mock that breaks one assumption at a time. e2e.s3_client probes real servers."""
import contextlib
import json
import os
import pty
import re
import signal
import subprocess
import threading

import pytest

import s3_fault_server
from dialects import mock_bucket
from lib import MIB, PATIENCE, PROTOFS, protofs, refused, wait_for
from probe_lib import probe_report, remarks
from s3_fault_server import Answer, FaultServer, Refused
from s3_lib import block, clean_environment

URL = "s3://my-bucket/my-data"
EXISTING = f"my-data/{block(0)}"


@pytest.fixture
def server(monkeypatch):
    """A mock with bucket settings. Its TAMPER(request, perform) makes each answer."""
    faithful = s3_fault_server.perform

    def perform(request):
        for name, text in ("Lifecycle", mock.rules), ("Versioning", mock.versioning):
            if name.lower() not in request.params:
                continue
            if isinstance(text, Answer):
                return text
            return Answer(200, f"<{name}Configuration>{text}</{name}Configuration>".encode())
        return faithful(mock, request)

    monkeypatch.setattr(s3_fault_server, "perform", lambda _, request: mock.tamper(request, perform))
    with FaultServer() as mock:
        mock.rules, mock.versioning = Refused(404, "NoSuchLifecycleConfiguration").answer, ""
        mock.tamper = lambda request, perform: perform(request)
        mock.make_bucket("my-bucket")
        mock.put("my-bucket", EXISTING, b"data")
        yield mock
        assert mock.complaints == []
        assert mock.buckets["my-bucket"][EXISTING].data == b"data"


def leftovers(server):
    return [key for key in server.buckets["my-bucket"] if key != EXISTING]


def env_of(server):
    return clean_environment(**server.environment())


@pytest.mark.short
def test_a_directory_passes_and_is_left_as_it_was(tmp_path):
    for directory in tmp_path, tmp_path / "new":
        lines = protofs("probe", f"file://{directory}", "--size", "64K").out.splitlines()
        assert [line.split()[-1] for line in lines[-4:]] == ["yes"] * 4
        assert os.listdir(tmp_path) == []
    refused("probe", f"file://{tmp_path}/unmounted/data", says=["cannot create the directory"])
    refused("probe", tmp_path, code=2, says=["s3://"])


@pytest.mark.short
def test_a_good_server_passes_despite_transient_errors(server):
    server.rules = Answer(404)  # as Garage says that there are none
    server.fault("status", method="PUT", key="*/roots/*", status=429, code="SlowDown", skip=1)
    server.fault("reset", method="PUT", key="*/wal/*", effect=True)
    report = probe_report(URL, server.environment(), "--sse", "AES256", size="5M")
    assert {name for name, result in report["checks"].items() if result != "ok"} == {"replace", "soft_delete"}
    assert (remarks(report), leftovers(server), report["clock_skew_s"]) == ({}, [], 0)
    assert all(report[name] > 0 for name in ("write_latency_us", "read_latency_us", "upload_bytes_per_s", "download_bytes_per_s"))
    assert {put.headers["x-amz-server-side-encryption"] for put in server.log("PUT")} == {"AES256"}


# ---- Misbehaviours: each is a function that spoils a server ---------------------------------------

def setting(**values):
    return lambda server: vars(server).update(values)


def fault(kind, **args):
    return lambda server: server.fault(kind, times=None, **args)


def rewriting(when, change):
    return setting(tamper=lambda request, perform: perform(change(request) if when(request) else request))


def answering(when, answer):
    return setting(tamper=lambda request, perform: answer if when(request) else perform(request))


def ignoring(*headers, when=lambda request: True):
    return rewriting(when, lambda r: r._replace(headers={k: v for k, v in r.headers.items() if not k.startswith(headers)}))


def listing(change):
    def spoil(server):
        entries = server.entries
        server.entries = lambda *args: iter(change(list(entries(*args))))
    return spoil


def throttled_overwrites(server):
    server.overwrites = True
    server.fault("status", method="PUT", key="*/roots/*", status=429, code="SlowDown", skip=1)


def caching(when, **values):
    """The first answer to a GET of each key is repeated."""
    answers = {}

    def tamper(request, perform):
        if request.kind != "GET" or not when(request):
            return perform(request)
        try:
            return answers.setdefault(request.key, perform(request))
        except Refused as error:
            return answers.setdefault(request.key, error.answer)
    return setting(tamper=tamper, **values)


def reverse_ranges(request, perform):
    answer = perform(request)
    return Answer(206, answer.body[::-1], answer.headers) if answer.status == 206 else answer


# The check, its result, and the verdicts for a single owner, claim, eviction and destroy.
MISBEHAVIOURS = {
    "retention": (setting(retains=True), "delete failed unknown unknown unknown no"),
    "ignored deletions": (answering(lambda r: r.method == "DELETE", Answer(204)), "delete failed unknown unknown unknown no"),
    "ignored batches": (answering(lambda r: r.method == "POST", Answer(200, b"<DeleteResult/>")), "batch_delete failed yes yes yes no"),
    "flipped bit": (fault("corrupt", method="GET", key="*/wal/*"), "objects failed no no no no"),
    "truncation": (fault("shorter", method="GET", key="*/wal/*", by=1), "objects failed no no no no"),
    "plus as space": (rewriting(lambda r: r.kind == "GET", lambda r: r._replace(key=r.key.replace("+", " "))),
                      "objects failed no no no no"),
    "lost metadata": (ignoring("x-amz-meta-"), "metadata warning yes yes yes yes"),
    "changed metadata": (fault("header", method="HEAD", set={"x-amz-meta-first-frame": "1"}), "metadata failed no no no yes"),
    "wrong ranges": (setting(tamper=reverse_ranges), "ranges failed no no no yes"),
    "cached absence": (caching(lambda r: "range" not in r.headers), "missing failed no no no no"),
    "cached owner": (caching(lambda r: r.key.endswith("/owner"), conditional=False), "replace failed no no no yes"),
    "lagging listing": (listing(lambda entries: entries[:-1]), "listing failed no no no no"),
    "unsorted listing": (listing(reversed), "listing failed no no no no"),
    "lost pages": (answering(lambda r: "continuation-token" in r.params, Answer(200, b"<ListBucketResult/>")),
                   "listing failed no no no no"),
    "ignored checksums": (ignoring("content-md5", "x-amz-checksum-", when=lambda r: r.kind == "PUT"), "checksums failed yes yes no yes"),
    "timeout at the checksum": (fault("status", method="PUT", key="*/write-probe", status=400, code="RequestTimeout", retry_after=100),
                                "checksums unknown yes yes unknown yes"),
    "rejected condition": (setting(conditional=False), "conditional failed yes no yes yes"),
    "ignored condition": (throttled_overwrites, "conditional failed yes no yes yes"),
    "two winners": (ignoring("if-none-match", when=lambda r: r.key.endswith(f"roots/{2:020}")), "races failed yes no yes yes"),
    "size limit": (answering(lambda r: len(r.body) >= MIB, Answer(413)), "transfer failed no no no yes"),
    "archived objects": (setting(archived={EXISTING}), "lifecycle failed no no no yes"),
    "unreadable rules": (setting(rules=Answer(403)), "lifecycle unknown yes yes unknown yes"),
    "versioning": (setting(versioning="<Status>Enabled</Status>"), "versioning warning yes yes yes yes"),
    "wrong clock": (setting(clock_offset_s=-7200), "clock warning yes yes yes yes"),
}


@pytest.mark.parametrize("name", MISBEHAVIOURS)
def test_a_misbehaviour_is_caught(server, name):
    spoil, expected = MISBEHAVIOURS[name]
    check, result, *verdicts = expected.split()
    spoil(server)
    report = probe_report(URL, server.environment(), size="1M" if check == "transfer" else "0")
    assert (report["checks"][check], list(report["verdicts"].values())) == (result, verdicts), report
    assert (len(leftovers(server)), report["cleaned_up"]) == ((1, False) if check == "delete" else (0, True))
    assert not [word for word in ("my-", "127.0.0.1", server.access_key, server.secret_key) if word in json.dumps(report)]


VERSIONS = "<NoncurrentVersionExpiration><NoncurrentDays>9</NoncurrentDays></NoncurrentVersionExpiration>"
MARKERS = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"


def test_a_versioned_bucket_needs_both_rules(server):
    server.versioning = "<Status>Enabled</Status>"
    server.retains = True  # which skips the slow checks
    for rule, says in ((MARKERS, "removes noncurrent versions"), (VERSIONS, "add ExpiredObjectDeleteMarker"),
                       (f"<Prefix>my-data/wal/</Prefix>{VERSIONS}{MARKERS}", "versioning warning"),
                       (f"<Prefix>my-data/</Prefix>{VERSIONS}{MARKERS}", "versioning ok")):
        server.rules = f"<Rule>{rule}</Rule>"
        assert says in " ".join(refused("probe", URL, env=env_of(server)).out.split()), rule


@pytest.mark.parametrize("versioning, erasure, protected", [
    ("Suspended", Refused(403, "AccessDenied").answer, "no"),
    ("Enabled", Refused(403, "AccessDenied").answer, "yes"),
    ("Enabled", Answer(204), "no"),
    ("Enabled", Answer(501), "unknown"),
])
def test_the_probe_says_whether_a_bucket_is_protected(server, versioning, erasure, protected):
    server.versioning = f"<Status>{versioning}</Status>"
    answering(lambda request: "versionId" in request.params, erasure)(server)
    assert probe_report(URL, server.environment())["protected"] == protected


def test_only_rules_for_the_current_objects_of_this_prefix_count(server):
    expire = "<Expiration><Days>30</Days></Expiration>"
    harmless = "".join(f"<Rule>{rule}</Rule>" for rule in (
        f"<Status>Disabled</Status>{expire}",
        f"<Filter><Prefix>my-data2</Prefix></Filter>{expire}",
        f"<Filter><And><Prefix>my-data/logs/</Prefix></And></Filter>{expire}",
        f"<Filter><And><Prefix/><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter>{expire}",
        "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>",
        "<NoncurrentVersionTransition><StorageClass>GLACIER</StorageClass></NoncurrentVersionTransition>",
        "<Transition><Days>1</Days><StorageClass>GLACIER_IR</StorageClass></Transition>",
        "<Action><Delete/></Action><Condition><IsLive>false</IsLive></Condition>"))
    server.retains = True  # which skips the slow checks
    for rule, says in (
            ("", "lifecycle ok"),
            (f"<Filter/><Status>Enabled</Status>{expire}", "rule will delete"),
            (f"<Filter><Prefix>my-data/wal/0</Prefix></Filter>{expire}", "rule will delete"),
            ("<Action><Delete/></Action><Condition><Age>9</Age></Condition>", "rule will delete"),
            ("<Prefix>my</Prefix><Transition><StorageClass>GLACIER</StorageClass></Transition>", "rule will archive"),
            ("<", "lifecycle unknown")):
        server.rules = f"{harmless}<Rule>{rule}</Rule>{harmless}"
        done = refused("probe", URL, env=env_of(server), says=[f"Delete everything under '{URL}/protofs-probe-"])
        assert says in " ".join(done.out.split()), rule
    assert re.search(r'Safe for --claim\? +unknown: see "delete"', done.out), "a verdict names the first obstacle"


@pytest.mark.parametrize("refusal", [
    {"method": "LIST", "status": 404, "code": "NoSuchBucket"},
    {"method": "PUT", "status": 403, "code": "AccessDenied"},
    {"method": "PUT", "status": 429, "code": "SlowDown", "key": "*/roots/*", "skip": 1, "retry_after": 100},
], ids=lambda refusal: refusal["code"])
def test_an_unfinished_probe_gives_no_verdict(server, refusal):
    server.fault("status", times=None, **refusal)
    assert refused("probe", URL, env=env_of(server), says=["cannot probe", refusal["code"]]).out == ""
    assert leftovers(server) == []


def test_a_terminal_shows_progress_and_an_interruption_cleans_up(server):
    release = threading.Event()
    server.fault("hang", method="DELETE", seconds=0.4, answer=True)  # shorter work shows no progress
    held = server.fault("hold", method="PUT", key="*/roots/*", until=release)
    master, terminal = pty.openpty()
    with contextlib.ExitStack() as stack:
        screen = stack.enter_context(open(master, "rb", buffering=0))
        stack.callback(os.close, terminal)
        process = stack.enter_context(subprocess.Popen([PROTOFS, "probe", URL], env=env_of(server), stderr=terminal,
                                                       preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)))
        stack.callback(release.set)
        wait_for(lambda: held.hits, "the first manifest")
        assert leftovers(server)
        process.send_signal(signal.SIGINT)
        release.set()
        assert process.wait(PATIENCE) == -signal.SIGINT
        assert b"probing" in screen.read(4096)
    assert leftovers(server) == []


def test_the_probe_warns_of_what_is_billed_after_a_deletion():
    with mock_bucket("az") as server:
        server.fault("header", times=None, method="DELETE", set={"x-ms-delete-type-permanent": "false"})
        server.fault("header", times=None, method="HEAD", set={"x-ms-access-tier": "Cold"})
        said = " ".join(protofs("probe", server.url, "--size", "0", env=clean_environment(**server.environment())).out.split())
        assert "soft_delete warning" in said and "min_duration warning" in said and "90 days" in said
