"""The everyday answers of `protofs status`, `flush` without a mount, and the unit that mounts at login."""
import contextlib
import errno
import json
import os
import re
import shlex
import string

import pytest

from file_bucket import small_filesystem
from lib import (CHECKOUT, MIB, PROTOFS, Store, at_terminal, check_errno, need, protofs, random_bytes, read, read_text, refused, run,
                 temporary_dir, wait_error, wait_for, write)

UNITS = {"B": 1, "KiB": 1 << 10, "MiB": MIB}


def lines_of(text):
    return {line[:10].strip(): line[11:] for line in text.splitlines()}


def status_at_terminal(*args):
    return lines_of(at_terminal("status", *args))


def sizes(line):
    return [float(number) * UNITS[unit] for number, unit in re.findall(r"([\d.]+) (B|.iB)", line)]


@contextlib.contextmanager
def with_backlog():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        with store.mount("upload_interval=1h") as mnt:
            protofs("flush", mnt)
            write(mnt / "file", b"backlog")
        yield store, f"file://{base}/bucket"


@pytest.mark.short
def test_a_terminal_gets_a_summary_that_accounts_for_all_space():
    with with_backlog() as (store, url):
        with store.mount() as mnt:
            write(mnt / "video", random_bytes(3 * MIB))
            protofs("snapshot", "create", mnt)
            write(mnt / "video", random_bytes(2 * MIB))
            protofs("flush", mnt)
            shown = wait_for(lambda: (lines := status_at_terminal(mnt))["upload"] == "everything is uploaded" and lines, "the upload")
            assert list(shown) == ["health", "upload", "space", "local", "records", "disk", "bucket", "last 24 h", "go back", "daemon"]
            assert shown["space"].startswith("Files 2.0 MiB, Snapshots 3.0 MiB") and shown["bucket"].startswith(url)
            assert re.fullmatch(r"to 20\S+ \S+ by snapshot; up to 1d by History", shown["go back"])
            assert shown["daemon"] == protofs("version").out.split()[1]
            piped = lines_of(protofs("status", mnt).out)
            assert {*lines_of(read_text(mnt / ".ctl/status")), *shown} - {"scrub"} <= piped.keys() & status_at_terminal(mnt, "--all").keys()
            assert piped["snapshots"] == f"{len(os.listdir(mnt / 'snap'))} (3.0 MiB of that)"
        shown = status_at_terminal(store)
        total, *rest = sizes(shown["local"])
        assert total == pytest.approx(int(run(["du", "-sB1", store]).out.split()[0]), rel=0.02)
        assert total == pytest.approx(sum(sizes(shown["space"]) + rest), rel=0.04)


@pytest.mark.short
def test_flush_uploads_an_unmounted_store():
    with with_backlog() as (store, url):
        assert "to upload" in protofs("status", store).out
        protofs("status", store, "--check", ok=1)
        protofs("flush", store)
        assert "everything is uploaded" in protofs("status", store, "--check").out
        with Store(init=False) as successor:
            protofs("clone", url, successor, "--take-over")
            with successor.mount() as mnt:
                assert read(mnt / "file") == b"backlog"
            protofs("release", successor)
            protofs("flush", successor)
        refused("flush", store)


@pytest.mark.root("for a mount table without those of other suites")
def test_it_lists_this_users_filesystems(monkeypatch):
    with temporary_dir() as base, with_backlog() as (store, _):
        monkeypatch.setenv("XDG_STATE_HOME", base)
        protofs("create", f"{base}/made", "--cloud", f"file://{base}/first")
        protofs("snapshot", "create", f"{base}/made")
        protofs("create", f"file://{base}/second")
        with store.mount() as mnt:
            rows = {row["store"]: row for row in map(json.loads, protofs("status", "--json", ok=None).out.splitlines())}
            text = protofs("status", "--check", ok=1).out
            assert rows[store.dir]["mountpoint"] == str(mnt) and f"; at {mnt}\n" in text
            assert f"{store.dir}\n" in protofs("status", ok=0).out
        assert rows[f"{base}/made"]["status"]["cloud"]["bytes_behind"] > 0
        assert re.search(r"/first\n  degraded; upload: .* to upload; not mounted\n", text)
        assert "/second\n  ok; upload: everything is uploaded; not mounted\n" in text


@pytest.mark.root("for a small disk")
def test_a_full_disk_names_snapshots():
    with temporary_dir() as disk, small_filesystem(disk, 32 * MIB), Store(at=f"{disk}/store") as store, store.mount() as mnt:
        protofs("snapshot", "create", mnt)
        check_errno(errno.ENOSPC, "a large write", write, mnt / "file", random_bytes(32 * MIB))
        wait_error(mnt, "snapshots keep deleted data")


def start_user_unit(home, ok=0, **settings):
    """As systemd, which expands nothing in the SETTINGS of the unit's file."""
    unit = read_text(f"{CHECKOUT}/packaging/user/protofs@.service").replace("%h", home).replace("%i", "notes")
    env = dict(word.split("=") for line in re.findall(r"^Environment=(.*)", unit, re.M) for word in shlex.split(line))
    os.makedirs(env["STORE"], exist_ok=True)
    protofs("create", env["STORE"])
    env |= settings | {"HOME": home}
    [line] = re.findall(r"^ExecStart(?:Pre)?=-?(.*)", unit, re.M)
    words = [PROTOFS if word == "protofs" else string.Template(word).substitute(env) for word in shlex.split(line)]
    return run(words, env=os.environ | env, cwd=home, ok=ok).err


def test_the_commands_of_the_user_unit_mount():
    with temporary_dir() as home:
        assert start_user_unit(home) == ""
        assert os.path.isdir(f"{home}/notes/atoms/in")
        protofs("umount", f"{home}/notes")


def test_the_paths_of_a_unit_may_begin_with_a_tilde():
    with temporary_dir() as home:
        start_user_unit(home, STORE="~/.local/share/protofs/notes", MOUNTPOINT="~/My Documents/notes", OPTIONS="log=~/log")
        assert os.path.isdir(f"{home}/My Documents/notes/atoms/in") and os.path.exists(f"{home}/log") and not os.path.exists(f"{home}/~")
        protofs("umount", f"{home}/My Documents/notes")


@pytest.mark.parametrize("path", ["$HOME/notes", "%h/notes", "~no-such-user/notes"])
def test_a_unit_creates_no_mountpoint_that_is_named_after_a_variable(path):
    with temporary_dir() as home:
        assert "write it in full" in start_user_unit(home, ok=1, MOUNTPOINT=path)
        assert os.listdir(home) == [".local"]


def test_systemd_accepts_the_user_unit():
    need("systemd-analyze")
    with temporary_dir() as base:
        unit = read_text(f"{CHECKOUT}/packaging/user/protofs@.service").replace("ExecStart=protofs", f"ExecStart={PROTOFS}")
        write(f"{base}/protofs@.service", unit.encode())
        command = ["systemd-analyze", "--user", "verify", "--man=no", f"{base}/protofs@notes.service"]
        assert "protofs@" not in run(command, env=os.environ | {"XDG_RUNTIME_DIR": base}).err
