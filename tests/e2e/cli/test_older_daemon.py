"""A command meets the daemon of an older release: the real one if PROTOFS_PREVIOUS names it, and otherwise a pretended one."""
import json
import os

import pytest

from cluster_lib import Cluster
from lib import PROTOFS, Store, preloading, protofs, read, refused, run, stats, write

PREVIOUS = os.environ.get("PROTOFS_PREVIOUS")
ADVICE = ["its daemon is an older version", "mount the store again"]


def environment():
    return os.environ | ({} if PREVIOUS else preloading("older_daemon"))


@pytest.fixture
def mnt():
    with Store(init=False) as store:
        os.mkdir(bucket := f"{store.base}/bucket")
        run([PREVIOUS or PROTOFS, "init", store, "--cloud", f"file://{bucket}"])
        with store.mount(program=PREVIOUS) as mnt:
            os.mkdir(mnt / "directory")
            write(mnt / "file", b"contents", sync=True)
            yield mnt


@pytest.mark.short
def test_commands_advise_a_remount(mnt):
    file = mnt / "file"
    for command in (["status", mnt], ["status", mnt, "--json"], ["stats", mnt, "100ms", "1"], ["ls", mnt], ["root", "log", mnt],
                    ["cat", mnt, "--all"], ["put", mnt, file], ["prune", mnt, "--keep-roots", "1"], ["gc", mnt], ["scrub", mnt],
                    ["config", "get", mnt], ["snapshot", "list", mnt], ["snapshot", "create", mnt], ["history", file],
                    ["revert", file], ["branch", mnt / "directory", mnt / "branch"], ["backup", mnt, f"{mnt}.backup"],
                    ["warm", file], ["cache", "status", file], ["cache", "pin", file]):
        assert refused(*command, env=environment(), says=ADVICE).out == "", command


@pytest.mark.short
def test_what_an_upgrade_needs_still_works(mnt):
    protofs("config", "set", mnt, "quota=1G", "--wait=50s", env=environment())  # as the CSI driver does
    assert b"quota\t1G" in read(mnt / ".ctl/config")
    protofs("flush", mnt, env=environment())
    assert stats(mnt)["cloud"]["bytes_behind"] == 0
    assert protofs("run", mnt, "--", "echo", "started", env=environment()).out == "started\n"
    protofs("umount", "--flush", mnt, env=environment())
    assert not os.path.ismount(mnt)


def test_a_cluster_can_be_watched():
    with Cluster(2, **({"program": PREVIOUS} if PREVIOUS else {})) as cluster:
        for member in cluster.members:
            protofs("cluster", "wait", member, env=environment())
            assert len(json.loads(protofs("cluster", "status", member, "--json", env=environment()).out)["members"]) == 2


@pytest.mark.short
def test_only_the_release_counts():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"")
        major, minor, _ = map(int, os.getxattr(mnt / "file", "user.protofs.version").split(b"."))
        assert protofs("version").out.startswith(f"protofs {major}.{minor}.")
        env = os.environ | preloading("older_daemon")
        for version in f"{major}.{minor}.0", f"{major}.{minor}.99", f"{major}.{minor + 10}.0":
            protofs("ls", mnt, env=env | {"DAEMON_VERSION": version})
        refused("ls", mnt, env=env | {"DAEMON_VERSION": f"{major}.{minor - 1}.99" if minor else f"{major - 1}.99.0"}, says=ADVICE)
