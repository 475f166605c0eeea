"""The fixtures and pytest hooks of the end-to-end tests. See e2e/README.md."""
import atexit
import gc
import os
import signal
import stat
import sys
import zlib
from pathlib import Path

import pytest

# The library reads these variables when it is imported.
BUILD = Path(os.environ.setdefault("PROTOFS_BUILD", str(Path(__file__).resolve().parent.parent / "build/dev"))).resolve()
os.environ.setdefault("PROTOFS", str(BUILD / "bin/protofs"))
os.environ.setdefault("FAILFS", str(BUILD / "tests/e2e/failfs"))
os.environ.setdefault("S3_PROBE", str(BUILD / "tests/e2e/s3_probe"))
sys.pycache_prefix, sys.dont_write_bytecode = str(BUILD / "pycache"), False
os.environ["PROTOFS_TEST_CHEAP_KEYS"] = "1"  # see e2e/programs/cheap_keys.c
atexit.register(gc.freeze)  # the final garbage collections would take a tenth of a second for each suite

import deferred  # noqa: E402
import lib  # noqa: E402
from mount_namespace import own_mounts  # noqa: E402

ALL_SKIPPED = 77  # the exit code that ctest reports as a skip
UNCAPTURED_STDERR = pytest.StashKey()


def pytest_configure(config):
    if not os.access(lib.PROTOFS, os.X_OK) and not config.option.collectonly and not config.option.help:
        raise pytest.UsageError(f"{lib.PROTOFS} is missing: run ./dev build, or set PROTOFS")
    # pytest takes SystemExit for the failure of one case. KeyboardInterrupt unwinds the case and ends the run.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    config.stash[UNCAPTURED_STDERR] = open(os.dup(2), "w", buffering=1, errors="replace")
    config.add_cleanup(config.stash[UNCAPTURED_STDERR].close)


def pytest_report_header():
    return f"PROTOFS={lib.PROTOFS} SEED={lib.SEED}"


def pytest_generate_tests(metafunc):
    case = metafunc.definition
    if case.get_closest_marker("each_namespace") and not case.get_closest_marker("sees_callers"):
        apart = pytest.param(True, id="apart", marks=pytest.mark.root("for a PID namespace"))
        metafunc.parametrize("daemons_apart", [pytest.param(False, id="together"), apart], indirect=True)
    if case.get_closest_marker("also_idmap"):
        mapped = pytest.param(True, id="idmap", marks=pytest.mark.root("to mount with allow_other"))
        metafunc.parametrize("daemons_idmap", [pytest.param(False, id="plain"), mapped], indirect=True)


def pytest_collection_modifyitems(config, items):
    """Chooses the cases of the short run, of a later one, or of a sample. See README.md."""
    chosen = [item for item in items if not deferred.is_done(item.nodeid)]
    if os.environ.get("PROTOFS_TEST_SHORT"):
        chosen = [item for item in chosen if item.get_closest_marker("short") and not item.get_closest_marker("root")]
        for item in items:
            if item not in chosen:
                deferred.add(item.nodeid)
    if items and (step := int(os.environ.get("PROTOFS_TEST_SAMPLE") or 0)):
        chosen = chosen[(lib.SEED + zlib.crc32(items[0].path.name.encode())) % step::step]
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = chosen


def pytest_runtest_setup(item):
    for mark in item.iter_markers("root"):
        lib.need_root(*mark.args)
    for mark in item.iter_markers("unsanitized"):
        if lib.SANITIZED:
            lib.skip(f"not under a sanitizer: {mark.args[0]}")
    helper = lib.have("fusermount3")
    if helper and not os.stat(helper).st_mode & stat.S_ISUID:
        lib.need_root(f"to mount, because {helper} lacks the setuid bit")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """Reports a skip at its case. For lib.Skip, pytest would name a line of its own source."""
    report = (yield).get_result()
    if isinstance(report.longrepr, tuple):
        report.longrepr = str(item.path), item.location[1] + 1, report.longrepr[2]


def pytest_sessionfinish(session, exitstatus):
    outcomes = session.config.pluginmanager.get_plugin("terminalreporter").stats
    for report in outcomes.get("skipped", ()):
        deferred.add(report.nodeid)
    if exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED) and "skipped" in outcomes and "passed" not in outcomes:
        session.exitstatus = ALL_SKIPPED
    elif exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and os.environ.get("PROTOFS_TEST_SAMPLE"):
        session.exitstatus = pytest.ExitCode.OK


@pytest.fixture(scope="module")
def private_mounts():
    own_mounts()


@pytest.fixture(scope="module", autouse=True)
def guarded_suite(request, private_mounts):
    """No suite hangs, and none leaves a mount or a server behind."""
    seconds = max([lib.TIMEOUT, *(mark.args[0] for mark in request.node.iter_markers("time_limit"))])
    timer = lib.watchdog(seconds, request.config.stash[UNCAPTURED_STDERR])
    # After a yield, this would precede the teardown of a module's fixture that its last case does not use, and hide its errors.
    request.node.addfinalizer(timer.cancel)
    request.node.addfinalizer(lib.clean_up)


@pytest.fixture(autouse=True)
def seeded_case(request):
    """Each case has its own random numbers, so that it behaves the same when it runs alone."""
    lib.rng.seed(f"{lib.SEED} {request.node.name}")


@pytest.fixture(autouse=True)
def daemons_apart(request, monkeypatch):
    """Whether each Daemon gets a PID namespace of its own: see the marker each_namespace."""
    monkeypatch.setattr(lib.Daemon, "apart", getattr(request, "param", False))
    return lib.Daemon.apart


@pytest.fixture(autouse=True)
def daemons_idmap(request, monkeypatch):
    """Whether each Daemon gets the option idmap: see the marker also_idmap."""
    monkeypatch.setattr(lib.Daemon, "idmap", getattr(request, "param", bool(os.environ.get("PROTOFS_TEST_IDMAP"))))


@pytest.fixture
def real_key_cost(monkeypatch):
    """New keys cost as much time and memory as in the release build."""
    monkeypatch.delenv("PROTOFS_TEST_CHEAP_KEYS")


@pytest.fixture(params=["builtin", "etcd"])
def each_coordinator(request, monkeypatch):
    """Runs the case twice. The second time, every Cluster uses etcd."""
    if request.param == "etcd":
        monkeypatch.setenv("COORDINATOR", "etcd")
