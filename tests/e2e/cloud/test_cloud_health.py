"""What init, mount, status, /healthz, flush and umount report about the cloud copy is true."""
import contextlib
import http.client
import json
import os
import pty
import subprocess

import pytest

from cloud_lib import BLOCK, cloud_of, faulty, flush_and_stop, state_is, upload_text
from cluster_lib import free_port
from lib import (MIB, PATIENCE, PROTOFS, Store, check, check_eq, check_in, prompt, protofs, random_bytes, read, read_text,
                 refused, run, wait_for, write)
from s3_fault_server import FaultServer
from s3_lib import clean_environment

NEVER = "upload_interval=1h", "flush_interval=1h"


def get(port, path):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
        connection.request("GET", path)
        reply = connection.getresponse()
        return reply.status, reply.read().decode()


def status(target):
    return json.loads(protofs("status", target, "--json").out)


def reasons(target):
    return [entry["reason"] for entry in status(target)["health"]["reasons"]]


@contextlib.contextmanager
def with_directory(*init_args):
    """A store whose cloud is a directory."""
    with Store(init=False) as store:
        store.url = f"file://{store.base}/bucket"
        check_eq(protofs("init", store, "--cloud", store.url, *init_args).err, "", "warnings of init")
        yield store


def warnings_of_init_and_mount(url, env=None):
    with Store(init=False) as store:
        mnt = f"{store.base}/mnt"
        os.mkdir(mnt)
        said = protofs("init", store, "--cloud", url, env=env).err, protofs("mount", store, mnt, env=env).err
        protofs("umount", mnt, ok=(0, 7))  # an unusable bucket leaves a backlog
        return said


def check_warned(fragment, url, env=None):
    """Repeats, since a busy machine can make the probe time out instead."""
    wait_for(lambda: all(fragment in said for said in warnings_of_init_and_mount(url, env)), f"warnings with {fragment}")


@pytest.mark.short
def test_init_and_mount_warn_of_an_unusable_bucket():
    with FaultServer() as server:
        server.make_bucket("bucket")
        env = clean_environment(**server.environment())
        wait_for(lambda: warnings_of_init_and_mount("s3://bucket/a", env) == ("", ""), "silence about a good bucket")
        check_warned("NoSuchBucket", "s3://typo", env)
        check_warned("SignatureDoesNotMatch", "s3://bucket/b", env | {"AWS_SECRET_ACCESS_KEY": "mistyped-secret"})
        server.fault("hang", seconds=PATIENCE, times=None)
        with Store(init=False) as store, prompt("init with a server that hangs"):
            check_in("did not answer", protofs("init", store, "--cloud", "s3://bucket/c", env=env).err, "the warning")


@pytest.mark.short
def test_a_bucket_that_holds_another_store_points_to_clone():
    with with_directory() as store, store.mount() as mnt:
        write(mnt / "file", b"data")
        flush_and_stop(mnt)
        check_warned(f"protofs clone {store.url}", store.url)
        with Store("--cloud", store.url) as other, other.mount() as there:
            wait_for(lambda: "protofs clone" in there.output(), "the advice of a mount in the foreground")
        said = protofs("mount", store, mnt).err
        protofs("umount", mnt)
        check("another store" not in said, f"the owner is warned: {said}")


def test_every_report_agrees_on_a_failing_upload():
    for durability, state, reason, code in (("local", "degraded", "cloud_error", 200),
                                            ("cloud", "failed", "cloud_blocks_fsync", 503)):
        port = free_port()
        with faulty("--durability", durability) as (server, store), store.mount(f"http=127.0.0.1:{port}") as mnt:
            server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
            write(mnt / "file", b"data")
            wait_for(state_is(mnt, "paused"), "a paused upload")
            check_eq(reasons(mnt), [reason], "the reasons")
            got, line = get(port, "/healthz")
            check_eq((got, line.split(":")[0]), (code, state), "/healthz")
            check_in("AccessDenied", line, "/healthz")
            assert protofs("status", mnt).out.startswith(f"health     {line}")
            check_in(f"<strong>{state}: ", get(port, "/")[1], "the page")
            check_in(f'protofs_health{{state="{state}"}} 1', get(port, "/metrics")[1], "the metrics")
            mnt.remount(f"http=127.0.0.1:{port}", "http_public")
            wait_for(state_is(mnt, "paused"), "a paused upload")
            check("AccessDenied" not in get(port, "/healthz")[1], "other machines see the cause")
            server.clear()
            mnt.remount()
            protofs("flush", mnt)
            wait_for(lambda: get(port, "/healthz") == (200, "ok\n"), "a healthy mount")


def test_pages_in_memory_are_not_in_the_cloud():
    with with_directory() as store, store.mount(*NEVER) as mnt, open(mnt / "file", "wb", buffering=0) as file:
        protofs("flush", mnt)
        wait_for(lambda: "everything is uploaded" in upload_text(mnt), "an idle upload")
        file.write(b"only in memory")
        check("everything is uploaded" not in upload_text(mnt), "all is said to be there")
        check(cloud_of(mnt)["bytes_behind"] > 0, "nothing is behind")
        protofs("flush", store)
        run(["grep", "-rq", "only in memory", f"{store.base}/bucket"])


def test_flush_shows_progress_and_needs_a_mount_with_a_cloud():
    with with_directory("--block-size", "64K", "--layout", "files") as store, store.mount(*NEVER, "bandwidth=256K") as mnt:

        def shows_a_bar():
            write(mnt / "file", random_bytes(MIB // 2))
            master, slave = pty.openpty()
            with open(master, "rb", buffering=0) as screen, open(slave, "wb", buffering=0) as terminal:
                subprocess.run([PROTOFS, "flush", mnt], stderr=terminal, check=True, env=os.environ | {"TERM": "xterm"})
                terminal.write(b"\n")
                return b"uploading" in screen.read(MIB)

        wait_for(shows_a_bar, "a progress bar")
    with Store() as store:
        refused("flush", store, says=["no store is mounted"])
        with store.mount() as mnt:
            refused("flush", mnt, code=2, says=["cannot flush", "no bucket"])


def test_umount_and_status_report_what_the_cloud_lacks():
    with faulty() as (server, store), store.mount() as mnt:
        write(mnt / "uploaded", random_bytes(MIB))
        protofs("flush", mnt)
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        write(mnt / "left", random_bytes(BLOCK))
        check_in("not in its bucket", protofs("umount", mnt).err, "the warning of umount")
        mnt.daemon.wait()
        mnt.ended()
        check(BLOCK <= status(store)["cloud"]["bytes_behind"] < MIB, f"the backlog: {status(store)}")
        check_in("unmounted, compressed, behind by", protofs("status", store).out, "protofs status")
        check_eq(reasons(store), ["cloud_incomplete"], "the reasons")
        server.clear()
        mnt.start()
        flush_and_stop(mnt)
        check_eq(reasons(store), [], "the reasons after a flush")
        for flags in (), ("--take-over",):
            with store.clone(*flags) as clone:
                check_eq(reasons(clone), [], f"the reasons of a clone {flags}")


def test_durability_settings_survive_take_overs():
    with with_directory("--bucket-keep", "30d") as store:
        with store.mount("durability=cloud", "upload_interval=2s") as mnt:
            write(mnt / "first", b"1", sync=True)
        for name in "second", "third":
            with Store(init=False) as clone:
                protofs("clone", store.url, clone, "--take-over")
                for line in "durability = cloud", "upload_interval = 2000ms", "bucket_keep = 2592000000ms":
                    check_in(line, read_text(clone / "cloud.conf"), "the inherited settings")
                with clone.mount() as mnt:
                    write(mnt / name, b"synced", sync=True)
                    mnt.kill9()
        with Store(init=False) as clone:
            protofs("clone", store.url, clone, "--durability", "local")
            check_in("durability = local", read_text(clone / "cloud.conf"), "an explicit setting")
            with clone.mount() as mnt:
                check_eq([read(mnt / "second"), read(mnt / "third")], [b"synced"] * 2, "what was synced")
