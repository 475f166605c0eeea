"""
Stores that upload to S3: real servers, failing servers, two owners of one bucket, and corrupt objects.

An S3 fault never affects local writes, is never returned as data, and shows in the status.
"""
import contextlib
import errno
import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections import Counter

from cloud_lib import (BLOCK, PREFIX, QUICK, CloneOf, S3Store, check_uploaded, cloud_of, faulty, flush, set_root, settle,
                       state_is, upload_text, wal)
from lib import (MIB, PATIENCE, PROMPT, PROTOFS, SANITIZED, SEED, Failure, MountFailed, Pointer, Store, append, check, check_eq,
                 check_errno, check_in, errors_text, fail, frame, is_read_only, let_time_pass, new_uuid, prompt, protofs, put,
                 random_bytes, read, read_text, rng, run, short, stats, temporary_dir, wait_blocked, wait_for, write)
from s3_fault_server import FaultServer, listing
from s3_lib import block, clean_environment, rgw, swift


def fill(mnt, size=5 * BLOCK + 3):
    """Atoms, a client's segment, a root, all uploaded; the segments as they are then, and the root's atom."""
    for n in (10, BLOCK, size):
        pointer = put(mnt, random_bytes(n))
    append(f"{mnt}/.protofs/space/{new_uuid()}", frame(random_bytes(3 * BLOCK)))
    set_root(mnt, pointer)
    settle(mnt)
    return wal(mnt), pointer


def whole_life(store, *options, says="idle", log_says=""):
    """Write, lose the store, clone, read, take over, write again."""
    with store.mount(*options) as mnt:
        segments, pointer = fill(mnt)
        check_uploaded(store, mnt)
        wait_for(lambda: says in upload_text(mnt), f"'{says}' in .ctl/upload")
        check_in(log_says, mnt.output(), "the log")
        mnt.umount()
    shutil.rmtree(store.dir)
    with store.clone(*clone_args(options)) as other, other.mount() as there:
        check_eq(wal(there), segments, "the segments of the clone")
        check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the root of the clone")
        there.remount("take_over", QUICK)
        new = put(there, b"after the fire")
        set_root(there, new)
        check_uploaded(store, there)


def clone_args(options):
    return [word for option in options for word in ("--" + option.split("=")[0].replace("_", "-"), option.split("=")[1])]


# ---- Real servers --------------------------------------------------------------------------------

def test_rgw_for_a_whole_life():
    with S3Store(rgw()) as store:
        whole_life(store)


def test_on_rgw_the_owner_uploads_a_damaged_object_again():
    with S3Store(rgw()) as store:
        with store.mount() as mnt:
            segments, pointer = fill(mnt)
        client, block = store.server.client(), f"{PREFIX}/wal/{pointer.segment}/{BLOCK:020}"
        client.delete(store.bucket, block)
        client.put(store.bucket, block, b"x" * BLOCK)
        found = protofs("fsck", store.dir, "--cloud", "--deep", env=store.env, ok=1).err
        check_in(f"{BLOCK:020}", found, "what fsck finds")
        check_in("(repaired)", protofs("fsck", store.dir, "--cloud", "--deep", "--repair", env=store.env).err, "the repair")
        protofs("fsck", store.dir, "--cloud", "--deep", env=store.env)
        with store.clone() as other, other.mount() as there:
            check_eq(wal(there), segments, "the segments of a clone after the repair")


def test_missing_write_permission_is_reported():
    """With read-only credentials, a write that waits for the remote says why."""
    with faulty("--durability", "cloud") as (server, store):
        with store.mount() as mnt:
            fill(mnt)
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        with CloneOf(store) as other:
            said = protofs("clone", store.url, other.dir, "--take-over", env=store.env, ok=1).err
            check_in("AccessDenied", said, "what clone --take-over says")
            check_in("not taken over", said, "what clone --take-over says")
        putting = subprocess.Popen([PROTOFS, "put", store.dir, "-"], env=store.env, stdin=subprocess.PIPE,
                                   stderr=subprocess.PIPE)
        putting.stdin.write(b"an atom")
        putting.stdin.close()
        ready, _, _ = select.select([putting.stderr], [], [], 30)
        putting.kill()
        check(ready, "protofs put waits without a message")
        check_in(b"AccessDenied", putting.stderr.read(), "what protofs put says")
        putting.stderr.close()
        putting.wait()


def test_rgw_over_tls():
    server = rgw()
    with S3Store(server) as store:
        store.env = clean_environment(**server.environment(True, AWS_CA_BUNDLE=""))
        whole_life(store, f"ca_bundle={server.ca}", f"endpoint={server.endpoint_tls}")


def test_swift_for_a_whole_life_with_a_warning():
    with S3Store(swift()) as store:
        whole_life(store, says="detected before each upload, but not refused by the bucket", log_says="does not support conditional writes")
        check_in(f"{PREFIX}/owner", [e.key for e in store.server.client().list(store.bucket)], "keys")


def test_a_brown_out_and_a_restart_are_not_felt():
    server = rgw()
    with S3Store(server) as store, store.mount() as mnt:
        fill(mnt)
        with server.brown_out():
            slowest = longest_commit(mnt, 1.5)
        check(slowest < PROMPT, f"a commit took {slowest:.2f} s while S3 hung")
        server.stop_gateway()
        try:
            slowest = longest_commit(mnt, 1.0)
            check(slowest < PROMPT, f"a commit took {slowest:.2f} s while S3 was unreachable")
            wait_for(lambda: reports_outage(cloud_of(mnt)), "a report of the outage before the retries end", PROMPT)
        finally:
            server.start_gateway()
        check_uploaded(store, mnt)
        wait_for(state_is(mnt, "idle"), "an idle uploader")
        check_eq(cloud_of(mnt)["error"], None, "the error once all is there")


def reports_outage(cloud):
    return cloud["state"] == "waiting" and cloud["bytes_behind"] > 0 and cloud["error"] and "connect" in cloud["error"]["text"]


def longest_commit(mnt, seconds):
    """Writes and commits for so long; what the slowest of them took."""
    name, slowest, end = f"{mnt}/.protofs/space/{new_uuid()}", 0.0, time.monotonic() + seconds
    while time.monotonic() < end:
        start = time.monotonic()
        append(name, frame(random_bytes(10_000)), sync=True)
        slowest = max(slowest, time.monotonic() - start)
        let_time_pass(0.005, "the pace of the workload")
    return slowest


# ---- What S3 refuses -----------------------------------------------------------------------------

def check_no_secret(store, mount, *secrets):
    """Not in the store, the log, or what the mount says of itself."""
    texts = {"the log": mount.output(), "the command line": " ".join(mount.daemon.command) if mount.daemon else ""}
    for name in ("status", "stats.json", "metrics", "errors", "upload"):
        texts[name] = read_text(f"{mount}/.protofs/.ctl/{name}")
    with open(f"/proc/{mount.pid}/cmdline", "rb") as file:
        texts["cmdline"] = file.read().decode()
    for secret in secrets:
        for where, text in texts.items():
            check(secret not in text, f"a secret is in {where}")
        found = run(["grep", "-rlF", "-e", secret, store.dir], ok=(0, 1)).out
        check(not found, f"a secret is in {found}")


def test_a_server_that_is_not_there_is_waited_for_and_named():
    """At once, and not only when a minute of attempts is over; with its cause and the next attempt."""
    with socket.socket() as nobody, Store() as store:
        nobody.bind(("127.0.0.1", 0))  # and does not listen
        endpoint = f"http://127.0.0.1:{nobody.getsockname()[1]}"
        keys = {"AWS_ACCESS_KEY_ID": "some-key", "AWS_SECRET_ACCESS_KEY": "some-secret"}
        with store.mount("cloud=s3://bucket/there", f"endpoint={endpoint}", "upload_interval=100ms",
                         env=os.environ | keys) as mnt:
            put(mnt, b"local all the same")
            wait_for(state_is(mnt, "waiting"), "an uploader that waits")
            wait_for(lambda: "connect" in errors_text(mnt).lower(), "the cause in .ctl/errors")
            wait_for(lambda: "next attempt in" in upload_text(mnt), "the next attempt in .ctl/upload")
            check(cloud_of(mnt)["bytes_behind"] > 0, "nothing is behind, though the server accepted nothing")
            with prompt("an unmount without a server"):
                mnt.umount()


def test_wrong_credentials_pause_the_upload_and_say_so():
    server = rgw()
    for wrong, code in (({"AWS_SECRET_ACCESS_KEY": "quite-another-secret"}, "SignatureDoesNotMatch"),
                        ({"AWS_ACCESS_KEY_ID": "nobody"}, "InvalidAccessKeyId")):
        with S3Store(server) as store:
            with store.mount(env=store.env | wrong) as mnt:
                put(mnt, b"local all the same")
                wait_for(state_is(mnt, "paused"), "a paused upload")
                for text in (upload_text(mnt), cloud_of(mnt)["error"]["text"], errors_text(mnt)):
                    check_in(code, text, "what is said of it")
                before, start = sum(cloud_of(mnt)["requests"].values()), time.monotonic()
                let_time_pass(1, "to measure the rate of requests")
                more = sum(cloud_of(mnt)["requests"].values()) - before
                seconds = time.monotonic() - start
                check(more <= 3 * seconds, f"{more} requests within {seconds:.1f} s to a server that refuses them")
                check_no_secret(store, mnt, "quite-another-secret", server.secret_key)
            with store.mount() as mnt:
                check_uploaded(store, mnt)


def test_a_bucket_with_object_lock_takes_everything():
    with faulty() as (server, store):
        server.locked = True
        whole_life(store)


def test_a_refusal_is_distinguished_from_an_unreachable_server():
    with faulty() as (server, store), store.mount() as mnt:
        refuses = server.fault("status", status=400, code="InvalidRequest", message="no such thing here", times=None)
        put(mnt, b"x")
        wait_for(state_is(mnt, "paused"), "a paused upload")
        check_in("PAUSED: the bucket refuses", upload_text(mnt), ".ctl/upload")
        check_in("no such thing here", upload_text(mnt), ".ctl/upload")
        refuses.times = 0
        busy = server.fault("status", status=522, times=None)
        mnt.remount()
        text = wait_for(lambda: "WAITING: the bucket returns an error" in (now := upload_text(mnt)) and now, "a server that is busy")
        check_in("522", text, ".ctl/upload")
        busy.times = 0
        wait_for(state_is(mnt, "idle"), "the upload to resume")


def test_an_empty_bucket_on_another_server_gets_nothing_unasked():
    with faulty() as (server, store), FaultServer(seed=SEED) as other, store.mount() as mnt:
        fill(mnt)
        flush(mnt)
        check_errno(errno.ENOENT, "accepting when nothing is pending", write, mnt / ".ctl/accept", b"cloud", flags=os.O_WRONLY)
        other.make_bucket("bucket")
        mnt.remount(QUICK, f"endpoint={other.endpoint}")
        put(mnt, b"more")
        wait_for(state_is(mnt, "paused"), "a paused upload")
        check_in("PAUSED: the bucket has no manifests", upload_text(mnt), ".ctl/upload")
        check_in("endpoint", upload_text(mnt), ".ctl/upload")
        check_eq(other.buckets["bucket"], {}, "what went to the other server")
        mnt.remount(QUICK, f"endpoint={server.endpoint}")
        check_uploaded(store, mnt)
        mnt.remount(QUICK, f"endpoint={other.endpoint}")
        wait_for(state_is(mnt, "paused"), "a paused upload")
        check_in("cloud: ", read_text(mnt / ".ctl/allow-data-loss"), "the pending decision")
        write(mnt / ".ctl/allow-data-loss", b"cloud", flags=os.O_WRONLY)
        flush(mnt)
        check(other.buckets["bucket"], "the other server has nothing")
        wait_for(state_is(mnt, "idle"), "the end of the upload")


def test_what_an_empty_bucket_does_not_have_is_not_lost():
    """A repair puts nothing into it, and gives nothing up that the right one has."""
    with faulty() as (server, store), FaultServer(seed=SEED) as other, store.mount() as mnt:
        other.make_bucket("bucket")
        elsewhere = store.env | {"AWS_ENDPOINT_URL": other.endpoint}
        name, data = new_uuid(), b""
        for letter in b"ABC":
            data += frame(bytes([letter]) * 8000)
            append(mnt / f"space/{name}", frame(bytes([letter]) * 8000), sync=True)
        flush(mnt)
        wait_for(state_is(mnt, "idle"), "the end of the upload")
        mnt.kill9()
        with open(store / f"segments/{name}/{0:020}", "r+b") as part:
            part.seek(17000)  # simulates a disk that lost an acknowledged write
            part.write(b"\xff\xff\xff\xff")
        said = protofs("fsck", store.dir, "--repair", env=elsewhere, ok=1).err
        check_in("the bucket is empty", said, "what a repair says")
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment, with the right endpoint")
        mnt.umount()
        said = protofs("fsck", store.dir, "--cloud", "--repair", env=elsewhere, ok=1).err
        check_in("the bucket is empty", said, "what a repair of the cloud says")
        check_eq(other.buckets["bucket"], {}, "what a repair has put there")


def test_a_bucket_that_is_made_later():
    with FaultServer() as server, S3Store(server) as store:
        del server.buckets["bucket"]
        with store.mount() as mnt:
            put(mnt, b"x" * BLOCK)
            wait_for(state_is(mnt, "paused"), "a paused upload")
            check_in("NoSuchBucket", upload_text(mnt), ".ctl/upload")
            server.make_bucket("bucket")
            mnt.remount()  # otherwise it would retry only once a minute
            wait_for(state_is(mnt, "idle"), "the upload to resume")
            check_uploaded(store, mnt)


def test_credentials_from_a_file_that_is_renewed():
    with FaultServer() as server, S3Store(server) as store, temporary_dir() as top:
        path, secrets = os.path.join(top, "credentials"), ("first-secret-text", "second-secret-text", "first-token", "second-token")
        server.tokens = {"one": (secrets[0], secrets[2]), "two": (secrets[1], secrets[3])}

        def save(key, secret, token):
            write(f"{path}.new", f"[default]\naws_access_key_id={key}\naws_secret_access_key={secret}\n"
                  f"aws_session_token={token}\n".encode(), mode=0o600)
            os.rename(f"{path}.new", path)

        save("one", secrets[0], secrets[2])
        env = clean_environment(AWS_ENDPOINT_URL=server.endpoint, AWS_REGION=server.region)
        with store.mount(f"credentials={path}", env=env) as mnt:
            segments, _ = fill(mnt)
            server.expired.add(secrets[2])
            put(mnt, random_bytes(BLOCK))
            wait_for(lambda: "ExpiredToken" in upload_text(mnt), "an expired token")
            save("two", secrets[1], secrets[3])
            wait_for(lambda: cloud_of(mnt)["bytes_behind"] == 0, "the upload with new credentials")
            check_no_secret(store, mnt, *secrets)
        check_eq(server.complaints, [], "what a good client does not do")
        os.chmod(path, 0o644)
        try:
            with store.mount(f"credentials={path}", env=env) as mnt:
                wait_for(lambda: "chmod 600" in upload_text(mnt), "a complaint about the file's mode")
        except MountFailed as failed:
            check_in("chmod 600", failed.output, "why it does not mount")


# ---- What S3 does --------------------------------------------------------------------------------

STORM = ({"kind": "status", "status": 503, "code": "SlowDown"}, {"kind": "status", "status": 500, "code": "InternalError"},
         {"kind": "reset"}, {"kind": "reset", "effect": True}, {"kind": "close", "effect": True}, {"kind": "cut", "at": 100},
         {"kind": "hang", "seconds": 0.1, "answer": True}, {"kind": "late", "seconds": 0.2, "method": "PUT"},
         {"kind": "garbage", "data": b"what?\r\n"})


def test_a_storm_is_not_felt_and_nothing_is_lost():
    with faulty() as (server, store), store.mount() as mnt:
        raging = [server.fault(**fault, times=None, chance=0.05) for fault in STORM]
        slowest = longest_commit(mnt, 3)
        set_root(mnt, put(mnt, random_bytes(7 * BLOCK)))
        check(slowest < PROMPT, f"a commit took {slowest:.2f} s during the storm")
        for fault in raging:
            fault.times = 0
        wait_for(lambda: cloud_of(mnt)["bytes_behind"] == 0, "the end of the upload")
        check_uploaded(store, mnt)
        stored = Counter(seen.key for seen in server.log("PUT") if seen.status == 200)
        check_eq([k for k, n in stored.items() if n > 1], [], "keys that were stored twice")


def test_a_server_that_hangs_takes_no_memory():
    with faulty() as (server, store), store.mount() as mnt:
        put(mnt, b"x")
        flush(mnt)
        hangs = [server.fault("stall", at=0, seconds=600, times=None, method="PUT"), server.fault("hang", seconds=600, times=None)]
        before = mnt.daemon.memory()[1]
        name = f"{mnt}/.protofs/space/{new_uuid()}"
        append(name, b"y" * MIB)  # the rest may take longer than a request's timeout
        wait_for(state_is(mnt, "waiting"), "a report of a server that hangs")
        check_eq(cloud_of(mnt)["failures"], 0, "requests that had failed by then")
        check_in("have made no progress", upload_text(mnt), ".ctl/upload")
        for _ in range(200):
            append(name, b"y" * MIB)
        grown = mnt.daemon.memory()[1] - before
        # Half of that is the fixed share of recent commits, which a working server would fill too.
        check(SANITIZED or grown < 128 * MIB, f"{grown >> 20} MiB of memory for 200 MiB that cannot leave")
        check(cloud_of(mnt)["bytes_behind"] >= 200 * MIB, "what is behind")
        for fault in hangs:
            fault.times = 0
        with prompt("an unmount beside a server that hangs"):
            protofs("umount", mnt)
            mnt.daemon.wait()
        mnt.ended()


def wait_hanging(mnt, hang, readers):
    wait_for(lambda: hang.hits, "a request that hangs")
    wait_blocked(mnt, *(reader.pid for reader in readers))


def test_a_read_from_a_server_that_hangs_blocks_nothing_else():
    with faulty() as (server, store), store.mount() as mnt:
        pointer = put(mnt, random_bytes(12 * MIB))
        flush(mnt)
        mnt.umount()
        with store.clone("--take-over", "--download=no") as other, other.mount() as there:
            hang = server.fault("hang", seconds=600, times=None, method="GET")
            path = f"{there}/.protofs/wal/{pointer.segment}"
            readers = [subprocess.Popen(["dd", f"if={path}", "of=/dev/null", "bs=256K", "count=1", f"skip={n}", "iflag=direct"],
                                        stderr=subprocess.DEVNULL) for n in range(40)]
            wait_hanging(there, hang, readers)
            check(all(r.poll() is None for r in readers), "a read returned while the server hangs")
            with prompt("what is here"):
                data = random_bytes(3 * MIB)
                mine = put(there, data)
                check_eq(read(f"{there}/atoms/{mine}"), data, "what is on this disk")
                check_in("behind", upload_text(there), ".ctl/upload")
            with prompt("killing readers"):
                for reader in readers:
                    reader.kill()
                for reader in readers:
                    reader.wait(PATIENCE)
            with prompt("the unmount"):
                there.umount()
            hang.times = 0


def test_a_process_waiting_for_a_server_that_hangs_can_be_killed():
    """Fatal signals such as Ctrl-C work even after a handled signal, although the kernel reports only the first to the daemon."""
    with faulty() as (server, store), store.mount() as mnt:
        pointer = put(mnt, random_bytes(10 * MIB))
        flush(mnt)
        mnt.umount()
        with store.clone() as other, other.mount() as there:
            hang = server.fault("hang", seconds=600, times=None, method="GET")
            script = """if True:
                import mmap, os, signal, sys
                signal.signal(signal.SIGINT, signal.SIG_DFL)
                signal.signal(signal.SIGQUIT, signal.SIG_DFL)  # a shell ignores both in a background job
                signal.signal(signal.SIGUSR1, lambda *_: None)
                fd = os.open(sys.argv[1], os.O_RDONLY | int(sys.argv[3]))
                print("reads", flush=True)
                os.preadv(fd, [mmap.mmap(-1, 1 << 20)], int(sys.argv[2]) << 20)
            """
            readers = []
            for n, signals in enumerate(((signal.SIGINT,), (signal.SIGTSTP, signal.SIGINT), (signal.SIGWINCH, signal.SIGTERM),
                                         (signal.SIGUSR1, signal.SIGKILL), (signal.SIGQUIT,))):
                # Without O_DIRECT the kernel itself waits for the page, and these two signals do not interrupt that wait.
                deaf = signals[0] in (signal.SIGTSTP, signal.SIGQUIT)
                for flag in (os.O_DIRECT,) if deaf else (os.O_DIRECT, 0):
                    reader = subprocess.Popen([sys.executable, "-c", script, there / f"wal/{pointer.segment}", str(2 * n), str(flag)],
                                              stdout=subprocess.PIPE)
                    readers.append((reader, signals))
            for reader, _ in readers:
                check_eq(reader.stdout.readline(), b"reads\n", "a reader")
            wait_hanging(there, hang, [reader for reader, _ in readers])
            for reader, signals in readers:
                if len(signals) > 1:
                    reader.send_signal(signals[0])
            wait_hanging(there, hang, [reader for reader, _ in readers])
            let_time_pass(0.5, "the daemon looks at signalled callers every 0.2 s")
            for reader, signals in readers:
                check(reader.poll() is None, f"a read returned after {signals[0]}, while the server hangs")
                reader.send_signal(signals[-1])
                reader.send_signal(signal.SIGCONT)
            for reader, signals in readers:
                check(reader.wait(60) != 0, f"a reader after {signals}")
                reader.stdout.close()
            hang.times = 0


def test_auxiliary_files_on_a_server_that_hangs_block_nothing_else():
    with faulty() as (server, store), store.mount() as mnt:
        for n in range(24):
            write(mnt / f"space/f{n}", random_bytes(200_000))
        flush(mnt)
        mnt.umount()
        with store.clone() as other, other.mount("cache_max=1M") as there:
            hang = server.fault("hang", seconds=600, times=None, method="GET")
            readers = [subprocess.Popen(["dd", f"if={there}/.protofs/space/f{n}", "of=/dev/null", "bs=1M", "iflag=direct"],
                                        stderr=subprocess.DEVNULL) for n in range(16)]
            wait_hanging(there, hang, readers)
            check(sum(r.poll() is None for r in readers) > 8, "the files were not read from the server")
            run(["stat", "-f", there], timeout=PROMPT)
            for reader in readers:
                reader.kill()
            for reader in readers:
                reader.wait(PATIENCE)
            hang.times = 0


def test_an_idle_mount_asks_nothing():
    with faulty() as (server, store), store.mount() as mnt:
        fill(mnt)
        wait_for(state_is(mnt, "idle"), "an idle uploader")
        wait_for(lambda: time.monotonic() - server.seen[-1].time > 0.3, "the last deletion of a delta")
        wait_blocked(mnt)
        mark = server.mark()
        let_time_pass(3, "an idle mount must stay silent")
        check_eq(server.count(since=mark), 0, "requests within 60 intervals")
        wal(mnt)
        protofs("status", mnt)
        check_eq(server.count(since=mark), 0, "requests of reading what is here")


def test_what_is_read_back_is_right_or_an_error():
    with faulty() as (server, store), store.mount() as mnt:
        segments, pointer = fill(mnt, 40 * BLOCK)
        mnt.umount()
        path = f"wal/{pointer.segment}"
        once = ({"kind": "cut", "at": 1000}, {"kind": "reset"}, {"kind": "status", "status": 503, "code": "SlowDown"},
                {"kind": "hang", "seconds": 0.2, "answer": True}, {"kind": "corrupt", "at": 5}, {"kind": "shorter", "by": 9})
        for fault in once:
            with store.clone() as other, other.mount() as there:
                server.fault(**fault, method="GET", key="*/wal/*", times=3)
                try:
                    check_eq(read(there / path), segments[pointer.segment], f"the segment after {fault}")
                except OSError as error:
                    check_eq(error.errno, errno.EIO, f"the error after {fault}")
                    check(fault["kind"] in ("corrupt", "shorter"), f"{fault} is an error that passes")
                    check(errors_text(there).strip(), ".ctl/errors is empty")
                server.heal()
                check_eq(read(there / path), segments[pointer.segment], "the segment once all is well")


def test_what_is_gone_or_damaged_up_there_is_said_loudly():
    with faulty() as (server, store), store.mount() as mnt:
        segments, pointer = fill(mnt, 20 * BLOCK)
        mnt.umount()
        key = f"{PREFIX}/{block(3 * BLOCK, pointer.segment)}"
        good = server.buckets["bucket"][key]
        for what in ("gone", "damaged", "short"):
            with store.clone() as other, other.mount() as there:
                if what == "gone":
                    del server.buckets["bucket"][key]
                else:
                    data = b"\0" * BLOCK if what == "damaged" else good.data[:-1]
                    server.put("bucket", key, data, good.headers)
                check_errno(errno.EIO, f"reading a block that is {what}", read, there / f"wal/{pointer.segment}")
                check_in(block(3 * BLOCK, pointer.segment), errors_text(there), f".ctl/errors of what is {what}")
                # Data that does not depend on that object is still readable.
                check_eq(os.pread(fd := os.open(there / f"wal/{pointer.segment}", os.O_RDONLY), 100, 0),
                         segments[pointer.segment][:100], "the first bytes")
                os.close(fd)
                server.buckets["bucket"][key] = good
                check_eq(read(there / f"wal/{pointer.segment}"), segments[pointer.segment], "the segment once it is back")


def test_a_mount_needs_no_server_for_its_small_files():
    """Auxiliary files are never evicted, so a machine that starts while S3 is unreachable can still mount."""
    with faulty("--disk-max", "16M") as (server, store), store.mount("segment_size=4M") as mnt:
        files = {f"small{n}": random_bytes(rng.randrange(20_000)) for n in range(20)}
        for name, data in files.items():
            write(mnt / f"space/{name}", data, sync=True)
        for _ in range(2):
            mnt.remount()
            for _ in range(18):
                put(mnt, random_bytes(MIB))
            wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "evicted parts")
            flush(mnt)
            mnt.kill9()
            hang = server.fault("hang", seconds=600, times=None)
            mark = server.mark()
            mnt.start()
            check_eq({name: read(mnt / f"space/{name}") for name in files}, files, "the auxiliary files while S3 hangs")
            check_eq(server.count("GET", "*/wal/*", mark), 0, "blocks that a mount asked for")
            hang.times = 0
            mnt.kill9()
            mnt.start()


# ---- Two owners ----------------------------------------------------------------------------------

def never_overwritten(server):
    """No object was ever stored over another."""
    stored = Counter(seen.key for seen in server.log("PUT") if seen.status == 200 and not seen.key.endswith("/owner"))
    check_eq([k for k, n in stored.items() if n > 1], [], "keys that were stored twice")


def test_an_owner_whose_put_comes_late_overwrites_nothing():
    for conditional in (True, False):
        with FaultServer(seed=SEED) as server, S3Store(server) as store:
            server.conditional = conditional
            with store.mount() as mnt:
                fill(mnt)
                # The old owner's PUTs are delayed, and arrive after another store has taken over.
                taken_over = threading.Event()
                late = server.fault("late", until=taken_over, method="PUT", times=None)
                with contextlib.suppress(Failure, OSError):
                    put(mnt, random_bytes(3 * BLOCK))
                wait_for(lambda: late.delayed, "a delayed PUT")
                late.times = 0
                with store.clone() as other, other.mount("take_over", QUICK) as there:
                    set_root(there, put(there, b"the new owner's"))
                    flush(there)
                    before = store.objects()
                    taken_over.set()
                    wait_for(lambda: not any(thread.is_alive() for thread in late.delayed), "the delayed PUTs arrive")
                    with contextlib.suppress(Failure, OSError):
                        set_root(mnt, put(mnt, random_bytes(BLOCK)))
                    wait_for(state_is(mnt, "fenced"), "the old owner to be fenced")
                    check(is_read_only(mnt), "the fenced store is not read-only")
                    if conditional:
                        after = store.objects()
                        changed = [k for k, data in before.items() if k in after and after[k] != data]
                        check_eq(changed, [], "objects that changed")
                    set_root(there, put(there, b"and goes on"))
                    flush(there)
                with store.clone() as third, third.mount() as last:
                    check_eq(read(f"{last}/atoms/{Pointer.of_json(read(last / 'space/space_root'))}"), b"and goes on",
                             "the newest root's atom")
            if conditional:
                never_overwritten(server)
                check_eq(server.complaints, [], "what a good client does not do")


def test_a_copy_takes_over_from_a_busy_server():
    with FaultServer(seed=SEED) as server, S3Store(server) as store, CloneOf(store) as copy:
        with store.mount() as mnt:
            fill(mnt)
        run(["cp", "-a", store.dir, copy.dir])
        busy = server.fault("status", status=503, code="SlowDown", retry_after=1, method="LIST", times=1)
        with copy.mount("take_over") as there:
            check_eq(busy.hits, 1, "refused listings")
            put(there, b"the new owner's")
            check_uploaded(store, there)


def test_of_two_concurrent_takeovers_one_wins():
    server = rgw()
    with S3Store(server) as store:
        with store.mount() as mnt:
            fill(mnt)
        with store.clone() as one, store.clone() as two:
            with contextlib.ExitStack() as stack:
                mounts = [stack.enter_context(other.mount("take_over", QUICK)) for other in (one, two)]
                for number, mnt in enumerate(mounts):
                    with contextlib.suppress(Failure, OSError):
                        set_root(mnt, put(mnt, b"of writer %d" % number))
                wait_for(lambda: any(cloud_of(m)["state"] == "fenced" for m in mounts), "one of them to be fenced")
                states = [cloud_of(m)["state"] for m in mounts]
                winner = next(m for m in mounts if cloud_of(m)["state"] != "fenced")
                check_eq(states.count("fenced"), 1, f"fenced owners ({states})")
                last = put(winner, b"the winner's last word")
                set_root(winner, last)
                flush(winner)
            with store.clone() as third, third.mount() as there:
                check_eq(read(there / f"atoms/{last}"), b"the winner's last word", "what is up there")


# ---- A bucket that lies --------------------------------------------------------------------------

def hostile_manifests(good):
    """Malformed replacements for a manifest."""
    value = json.loads(good)
    yield from (b"", b"{}", b"[]", b"null", b"\0" * 100, b"{" * 100_000, good[:-10], good + b" trailing", b"\xff\xfe" + good)
    for name, wrong in (("n", 10**30), ("n", -1), ("block_size", 1), ("block_size", 1 << 60), ("owner", "../../etc"),
                        ("previous", "0" * 31), ("segments", [{"uuid": "../x", "length": 1}]), ("host", "h" * 5000),
                        ("segments", [{"uuid": value["owner"], "length": 1 << 63, "class": 0}] * 3), ("epoch", "1"),
                        ("root", {"seq": 1, "transaction_id": "x", "offset": 0, "time": 0, "node": 0})):
        yield json.dumps(value | {name: wrong}).encode()


def test_a_hostile_bucket_makes_no_clone_and_no_harm():
    with faulty("--compression=none") as (server, store), store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        objects = server.buckets["bucket"]
        newest = max(k for k in objects if "/roots/" in k)
        good = objects[newest]
        for data in hostile_manifests(good.data):
            server.put("bucket", newest, data)
            where = os.path.join(store.base, "hostile")
            done = protofs("clone", store.url, where, env=store.env, ok=(0, 1))
            if done.code == 0:
                fail(f"a clone of {short(data)} succeeded")
            check(done.err.strip(), f"no message for {short(data)}")
            check(not os.path.exists(where) or not os.listdir(where), f"{short(data)} leaves {os.path.exists(where)}")
        objects[newest] = good
        # Names and sizes that lie.
        lies = [f"{PREFIX}/{key}" for key in ("wal/../../../../tmp/x", "roots/99999999999999999999", "wal//", "owner/x", "x" * 500)]
        server.fault("listing", method="LIST", times=None, body=listing(
            [(key, 1 << 62, "0" * 32) for key in lies + sorted(objects)], f"{PREFIX}/").encode())
        protofs("clone", store.url, os.path.join(store.base, "hostile2"), env=store.env, ok=1)
        server.heal()
        with store.clone() as other, other.mount() as there:
            check(wal(there), "the clone once all is well")


def test_another_stores_bucket_is_left_alone():
    with faulty() as (server, store):
        server.put("bucket", f"{PREFIX}/photo.jpg", b"not ours")
        server.put("bucket", f"{PREFIX}/roots/readme.txt", b"not ours")
        with store.mount() as mnt:
            fill(mnt)
            check_uploaded(store, mnt)
        for name in ("photo.jpg", "roots/readme.txt"):
            check_eq(server.buckets["bucket"][f"{PREFIX}/{name}"].data, b"not ours", name)
    # A store that never uploaded to this remote, which holds another store's manifests.
    with FaultServer() as server, S3Store(server) as store:
        with store.mount() as mnt:
            fill(mnt)
        before = store.objects()
        with Store("--block-size", str(BLOCK), "--cloud", store.url) as stranger:
            with stranger.mount(QUICK, env=store.env) as mnt:
                with contextlib.suppress(Failure, OSError):
                    put(mnt, b"a stranger's")
                wait_for(state_is(mnt, "fenced", "failed", "paused"), "a stranger that stops")
                check(upload_text(mnt), ".ctl/upload")
        check_eq(store.objects(), before, "the objects of the first")
