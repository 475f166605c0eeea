"""Encrypted and compressed buckets as a user meets them: passphrases, keys, refusals, and what the provider sees."""
import contextlib
import hashlib
import json
import os
import pty
import resource
import select
import shutil
import signal
import socket
import sqlite3
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from cloud_lib import BLOCK, PREFIX, cloud_of, flush, settle
from file_bucket import clouded
from lib import (MIB, PATIENCE, PROTOFS, Store, check, check_eq, check_in, flat, flip, protofs, random_bytes, read, read_text,
                 refused, run, stats, temporary_dir, wait_for, words, write)
from s3_lib import clean_environment, new_bucket, rgw

TOP = Path(__file__).resolve().parents[3]
PASSPHRASE = "correct horse battery staple ñ"


def secret_file(base, text, name="secret"):
    write(f"{base}/{name}", text.encode(), mode=0o600)
    return f"{base}/{name}"


def contents(top):
    return {str(path): path.read_bytes() for path in Path(top).rglob("*") if path.is_file()}


def recovery_key(where):
    return protofs("key", "export", where).out


@contextlib.contextmanager
def encrypted(*init_args):
    """A store whose bucket is the directory .bucket, with the passphrase in the file .secret."""
    with temporary_dir() as base:
        secret = secret_file(base, PASSPHRASE)
        with Store("--block-size", "64K", "--cloud", f"file://{base}/bucket", "--key-file", secret, *init_args) as store:
            store.bucket, store.url, store.secret = f"{base}/bucket", f"file://{base}/bucket", secret
            yield store


def upload(store, data, *options):
    with store.mount(*options) as mnt:
        write(mnt / "file", data, sync=True)
        protofs("flush", mnt)


def file_of(command, source, *args, name="file", **kwargs):
    with Store(init=False) as other:
        protofs(command, source, other.dir, *args, **kwargs)
        with other.mount() as mnt:
            return read(mnt / name)


def test_a_wrong_or_missing_secret_says_what_to_do_and_changes_nothing():
    with encrypted() as store:
        upload(store, b"data")
        before, new, key = contents(store.bucket), f"{store.base}/new", recovery_key(store)
        listed = os.listdir(store.base)
        for command in (["clone", store.url, new], ["restore", store.bucket, new], ["history", store.url]):
            refused(*command, says=["is encrypted", "--key-file"])
            refused(*command, "--key-file", "-", input=key[:12] + "0" * 64, says=["wrong recovery key"])
        refused("clone", store.url, new, "--take-over", "--key-file", "-", input="another one", says=["wrong passphrase"])
        refused("clone", store.url, new, "--key-file", "-", input=key[:-3], code=2, says=["64 hex digits"])
        refused("clone", store.url, new, "--encrypt", input="", code=2, says=["no terminal", "--key-file -"])
        refused("init", new, "--cloud", store.url, "--key-file", store.secret, says=["protofs clone"])
        refused("init", new, "--key-file", store.secret, code=2, says=["--cloud"])
        for text, says in (("short", "at least 8"), (key, "recovery key"), ("x" * 5000, "too large")):
            check_in(says, protofs("init", new, "--cloud", f"{store.url}2", "--key-file", "-", input=text, ok=(1, 2)).err, "init")
        check_eq(os.listdir(store.base), listed, "what the refusals have left")

        check_eq(os.stat(store / "cloud.key").st_mode & 0o777, 0o600, "the mode of the key file")
        for damage in (lambda: write(store / "cloud.key", key[:12].encode() + b"0" * 64), lambda: os.unlink(store / "cloud.key")):
            damage()
            for command in (["mount", store, store.bucket + "/../mnt"], ["fsck", store, "--cloud", "--repair"], ["ls", store, "cloud"]):
                os.makedirs(store.bucket + "/../mnt", exist_ok=True)
                said = protofs(*command, ok=1).err
                check_in("protofs key import", said, f"what {command[0]} says")
                check("corrupt" not in said and "damage" not in said, said)
        check_eq(contents(store.bucket), before, "the bucket")
        protofs("key", "import", store, "--key-file", store.secret)
        check_eq(recovery_key(store), key, "the imported key")
        protofs("fsck", store, "--cloud", "--deep")


def test_the_store_decides_the_format():
    with encrypted() as store:
        check_eq(struct.unpack_from("<Q", read(store / "superblock"), 32)[0] & 48, 48, "the flags of the superblock")
        os.unlink(store / "cloud.conf")
        data = random_bytes(100)
        upload(store, data, f"cloud={store.url}")
        check(not any(data in stored for stored in contents(store.bucket).values()), "plaintext after the loss of cloud.conf")
        check_in("encrypted and compressed", protofs("status", store).out, "the status")
        for compression in ("none", "zstd"):
            url = f"{store.url}-{compression}"
            with Store("--cloud", url, "--compression", compression) as other:
                upload(other, b"a" * MIB)
                cloud = json.loads(protofs("status", other, "--json").out)["cloud"]
                check_eq((cloud["encrypted"], cloud["compressed"]), (False, compression == "zstd"), "the status")
                refused("key", "export", other, says=["not encrypted"])
            size = sum(map(len, contents(url.removeprefix("file://")).values()))
            check_eq(size < MIB // 2, compression == "zstd", f"whether {size} bytes are compressed")
            check_eq(file_of("clone", url), b"a" * MIB, "the file of a clone")
            refused("clone", url, f"{store.base}/new", "--key-file", store.secret, says=["not encrypted"])
            refused("init", f"{store.base}/new", "--cloud", url, "--key-file", store.secret, says=["not encrypted", "empty prefix"])


def test_passphrases_change_and_the_recovery_key_stays():
    with encrypted("--compression", "none") as store:
        upload(store, b"data")
        key, new, keys = recovery_key(store), f"{store.base}/new", f"{store.bucket}/keys"
        with store.mount() as mnt:
            protofs("key", "passwd", mnt, "--key-file", "-", input="the second passphrase\n")
        check_eq(os.listdir(keys), [f"{2:020}"], "the key objects")
        refused("clone", store.url, new, "--key-file", store.secret, says=["wrong passphrase"])
        os.unlink(f"{keys}/{2:020}")
        refused("clone", store.url, new, "--key-file", store.secret, says=["missing", "recovery key"])
        refused("key", "status", store, says=["protofs key passwd"])
        check_eq(file_of("clone", store.url, "--key-file", "-", input=key), b"data", "a clone by the recovery key")
        upload(store, b"more")  # puts the key object again
        elsewhere = f"{store.base}/master"
        windows = secret_file(store.base, "\ufeffthe second passphrase\r\n")
        protofs("clone", store.url, new, "--key-file", windows, "--key-path", elsewhere)
        check_eq((read_text(elsewhere), os.path.exists(f"{new}/cloud.key")), (key, False), "where the key is")
        status = json.loads(protofs("key", "status", new, "--json").out)
        check_eq((status["passphrases"], status["compression"]), (1, "none"), "the status of the clone")
        flip(f"{keys}/{1:020}", 70)
        refused("history", store.url, "--key-file", windows, says=["key object", "damaged"])


def key_objects(store):
    return list(contents(f"{store.bucket}/keys").values())


def set_key_objects(store, *objects):
    for path in contents(f"{store.bucket}/keys"):
        os.unlink(path)
    for number, data in enumerate(objects, 1):
        write(f"{store.bucket}/keys/{number:020}", data)


def forged(key_object, offset):
    body = bytearray(key_object[:112])
    body[offset] ^= 1
    return bytes(body) + hashlib.sha256(body).digest()[:16]


def health_reasons(mnt):
    return [found["reason"] for found in json.loads(protofs("status", mnt, "--json", ok=None).out)["health"]["reasons"]]


def test_fsck_scrub_and_health_check_the_key_object():
    with encrypted() as store:
        upload(store, b"data")
        retired, = key_objects(store)
        protofs("key", "passwd", store, "--key-file", "-", input="the second passphrase")
        current, = key_objects(store)
        for says, *objects in (["missing"], ["damaged", current[:99]], ["forged", forged(current, 70)], ["retired", current, retired]):
            set_key_objects(store, *objects)
            for command in ("fsck", "scrub"):
                refused(command, store, "--cloud", says=["key object", says])
            refused("key", "status", store)
            check_eq(sorted(key_objects(store)), sorted(objects), "the key objects after the checks")
            protofs("fsck", store, "--cloud", "--repair")
            check_eq(key_objects(store), [current], f"the repair of a {says} key object")
        flip(f"{store.bucket}/keylog/{2:020}", 150)
        check_in("key record", protofs("fsck", store, "--cloud", "--repair").err, "what fsck repairs")
        protofs("fsck", store, "--cloud")
        with store.mount() as mnt:
            write(mnt / "file", b"before", sync=True)
            protofs("flush", mnt)
            set_key_objects(store)
            wait_for(lambda: "cloud_key" in health_reasons(mnt) or key_objects(store), "the mount notices the loss")
            write(mnt / "file", b"after", sync=True)
            protofs("flush", mnt)
            check_eq((key_objects(store), "cloud_key" in health_reasons(mnt)), ([current], False), "after an upload")
        set_key_objects(store)
        with store.mount("ro") as mnt:
            wait_for(lambda: "cloud_key" in health_reasons(mnt), "health is degraded")


def test_a_retired_passphrase_does_not_come_back():
    with encrypted() as store, Store(init=False) as heir:
        upload(store, b"data")
        retired, = key_objects(store)
        protofs("clone", store.url, heir.dir, "--key-file", store / "cloud.key")
        protofs("key", "passwd", store, "--key-file", "-", input="the second passphrase")
        current, = key_objects(store)
        set_key_objects(store, current, retired)
        refused("history", store.url, "--key-file", store.secret, says=["retired"])
        set_key_objects(store)
        upload(heir, b"of the heir", "take_over")
        check_eq(key_objects(store), [current], "what a store puts that has missed the change")
        set_key_objects(store, retired)
        os.unlink(f"{store.bucket}/keylog/{2:020}")
        upload(heir, b"more")
        check_eq(key_objects(store), [current], "after the keys were rolled back")
        set_key_objects(store)
        os.unlink(heir / "cloud.key")
        protofs("key", "import", heir, "--key-file", "-", input="the second passphrase")


@pytest.mark.short
def test_the_recovery_key_trusts_nothing_in_keys():
    def compression_of_clone():
        with Store(init=False) as clone:
            protofs("clone", store.url, clone.dir, "--key-file", "-", input=f" {recovery_key(store).capitalize()} ")
            return json.loads(protofs("key", "status", clone, "--json", ok=None).out)["compression"]

    for compression in ("none", "zstd"):
        with encrypted("--compression", compression) as store:
            upload(store, b"data")
            current, = key_objects(store)
            set_key_objects(store, forged(current, 27), *[b"stray"] * 100)
            check_eq(compression_of_clone(), compression, "with a forged flag")
            shutil.rmtree(f"{store.bucket}/keylog")
            set_key_objects(store, current if compression == "zstd" else forged(current, 27))
            check_eq(compression_of_clone(), compression, "without a key record")


def test_a_restored_store_has_a_key_of_its_own():
    with encrypted() as store, Store("--cloud", f"{store.url}-plain") as plain:
        upload(store, b"data")
        upload(plain, b"data")
        refused("restore", f"{store.bucket}-plain", f"{store.base}/new", "--key-file", store.secret, says=["not encrypted"])
        for source in (store.bucket, f"{store.bucket}-plain"):
            with Store(init=False) as restored:
                said = protofs("restore", source, restored.dir, "--encrypt", "--key-file", store.secret).err
                check_in("protofs key export", said, "the advice")
                check(recovery_key(restored) != recovery_key(store), "the key is shared")
                with restored.mount(f"cloud=file://{source}2") as mnt:
                    protofs("flush", mnt)
            check_eq(file_of("clone", f"file://{source}2", "--key-file", store.secret), b"data", "the file in the new bucket")
        said = protofs("restore", store.bucket, f"{store.base}/new", "--key-file", store / "cloud.key").err
        check_in("protofs key passwd", said, "the advice after a recovery key")


@pytest.mark.short
def test_a_killed_reader_leaves_no_plaintext_outside_its_store():
    with encrypted() as store, Store(init=False) as clone, temporary_dir() as scratch:
        data = random_bytes(2 * MIB)
        upload(store, data)
        protofs("clone", store.url, clone.dir, "--key-file", store / "cloud.key")
        with clone.mount("ro", env=clean_environment(TMPDIR=scratch)) as mnt:
            check(read(mnt / "file") == data, "the file differs")
            mnt.kill9()
        check_eq(os.listdir(scratch), [], "what is left in TMPDIR")


@pytest.mark.short
def test_a_process_that_holds_a_key_dumps_no_core():
    with encrypted() as store:
        fifo = f"{store.base}/fifo"
        os.mkfifo(fifo)
        with subprocess.Popen([PROTOFS, "key", "passwd", store.dir, "--key-file", fifo], cwd=store.base) as process, open(fifo, "w"):
            resource.prlimit(process.pid, resource.RLIMIT_CORE, (resource.getrlimit(resource.RLIMIT_CORE)[1],) * 2)
            process.send_signal(signal.SIGXCPU)  # it dumps core, and no sanitizer handles it
            check_eq(os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT).si_code, os.CLD_KILLED, "how it has ended")


def on_terminal(args, *answers):
    """Types an answer after each prompt. Returns the exit code and what the terminal showed."""
    ours, theirs = pty.openpty()
    shown, pending = b"", list(answers)
    with subprocess.Popen([PROTOFS, *args], stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        with contextlib.suppress(OSError):  # EIO when the program has ended
            while select.select([ours], [], [], PATIENCE)[0]:
                shown += os.read(ours, 4096)
                if pending and shown.endswith(b": "):
                    os.write(ours, pending.pop(0).encode())
        os.close(ours)
    return process.returncode, shown.decode()


@pytest.mark.short
def test_a_terminal_asks_twice_and_shows_nothing():
    with Store(init=False) as store:
        init = ["init", store.dir, "--cloud", f"file://{store.base}/bucket", "--encrypt"]
        check_in("differ", on_terminal(init, PASSPHRASE + "\n", "another passphrase\n")[1], "after a typo")
        check_eq(on_terminal(init, "half of it\x03")[0], 1, "the exit code after ^C")
        code, shown = on_terminal(init, PASSPHRASE + "\n", PASSPHRASE + "\n")
        check(code == 0 and "horse" not in shown, f"exit code {code}, after {shown!r}")
        protofs("key", "import", store, "--key-file", "-", input=PASSPHRASE)


def test_an_encrypted_bucket_for_a_whole_life():
    with encrypted() as store:
        old, big = random_bytes(200_000), random_bytes(24 * MIB)
        key = secret_file(store.base, recovery_key(store), "recovery")
        with store.mount("disk_max=16M") as mnt:
            write(mnt / "file", old, sync=True)
            os.mkdir(mnt / "snap/first")
            protofs("flush", mnt)
            then = "@%d.%09d" % divmod(time.time_ns(), 10**9)
            write(mnt / "file", b"new", sync=True)
            protofs("gc", mnt)
            write(mnt / "big", big, sync=True)
            protofs("flush", mnt)
            wait_for(lambda: any(value for name, value in flat(stats(mnt)) if name.endswith("bytes_remote")), "data is evicted")
            mnt.remount("disk_max=16M")
            check(read(mnt / "big") == big, "evicted data differs")
            check_in("is not", protofs("backup", mnt, f"{store.base}/backup").err, "the warning of a backup")
            protofs("backup", mnt, f"{store.base}/backup", "--verify")
            protofs("flush", mnt)
        check_eq(file_of("clone", store.url, "--key-file", key, "--at", then), old, "clone --at")
        with Store(init=False) as restored:
            protofs("restore", store.bucket, restored.dir, "--key-file", key)
            check(recovery_key(restored) != read_text(key), "a store restored from the bucket shares its key")
        with Store(init=False) as heir:
            protofs("clone", store.url, heir.dir, "--key-file", key, "--take-over")
            upload(heir, b"of the heir")
            protofs("fsck", heir, "--cloud")
        check_eq(file_of("clone", store.url, "--key-file", key), b"of the heir", "after the take-over")
        check_eq(file_of("clone", store.url, "--key-file", key, name="snap/first/file"), old, "the snapshot")

        refused("restore", f"{store.base}/backup", f"{store.base}/new", says=["--encrypt", "--no-encrypt"])
        check_eq(file_of("restore", f"{store.base}/backup", "--no-encrypt"), b"new", "the restored backup")
        with Store(init=False) as restored:
            protofs("restore", f"{store.base}/backup", restored.dir, "--key-file", store.secret)
            upload(restored, b"moved", f"cloud={store.url}2")
        for data in (contents(store.bucket) | contents(f"{store.bucket}2")).values():
            check(old[:32] not in data and b"of the heir" not in data and b'"segments"' not in data, "plaintext in a bucket")


class Recorder(contextlib.AbstractContextManager):
    """A relay on loopback to ENDPOINT that keeps all that its clients send."""

    def __init__(self, endpoint):
        host, port = endpoint.removeprefix("http://").split(":")
        self.server, self.streams = (host, int(port)), []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = "http://127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.relay, args=(self.listener.accept()[0],), daemon=True).start()

    def relay(self, client):
        sent = bytearray()
        self.streams.append(sent)
        with client, contextlib.suppress(OSError), socket.create_connection(self.server) as server:
            while True:
                for end in select.select([client, server], [], [])[0]:
                    if not (data := end.recv(MIB)):
                        return
                    if end is client:
                        sent += data
                    (server if end is client else client).sendall(data)


def secrets_sent(server, *init_args):
    """Which of the known texts occur in a request, during uploads, a change of passphrase, a take-over and a check."""
    known = {kind: random_bytes(12).hex().encode() for kind in ("directory", "file", "link", "xattr", "snapshot", "text")}
    known |= {"small": random_bytes(32), "block": random_bytes(32), "host": b'"%s"' % socket.gethostname().encode()}
    name = {kind: text.decode() for kind, text in known.items() if kind not in ("small", "block")}
    bucket = new_bucket(server)
    with Recorder(server.endpoint) as recorder, Store(init=False) as store, Store(init=False) as heir:
        url, env = f"s3://{bucket}/{PREFIX}", clean_environment(**server.environment())
        where = ["--endpoint", recorder.endpoint, *init_args]
        protofs("init", store.dir, "--block-size", "64K", "--cloud", url, *where, env=env, input=PASSPHRASE)
        with store.mount(env=env) as mnt:
            os.mkdir(mnt / name["directory"])
            write(mnt / name["file"], known["small"] + known["text"], sync=True)
            os.symlink(name["link"], mnt / "link")
            os.setxattr(mnt / name["file"], "user.note", known["xattr"])
            protofs("flush", mnt)
            write(mnt / "big", b"".join(known["block"] + random_bytes(BLOCK) for _ in range(4)), sync=True)
            os.mkdir(mnt / f"snap/{name['snapshot']}")
            protofs("flush", mnt)
        if "--key-file" in init_args:
            key = recovery_key(store).strip().removeprefix("protofs-key-")
            known |= {"passphrase": PASSPHRASE.encode(), "key": bytes.fromhex(key), "key as text": key.encode()}
            protofs("key", "passwd", store, "--key-file", "-", env=env, input=PASSPHRASE)
        protofs("clone", url, heir.dir, "--take-over", *where, env=env, input=PASSPHRASE)
        with heir.mount(env=env) as mnt:
            check_eq(read(mnt / name["file"]), known["small"] + known["text"], "the file of the clone")
        protofs("fsck", heir, "--cloud", env=env)
        check(sum(map(len, recorder.streams)) > 4 * BLOCK, "the uploads have bypassed the relay")
    return {kind for kind, text in known.items() if any(text in stream for stream in recorder.streams)}, set(known)


def test_no_request_to_a_real_server_shows_a_name_a_byte_or_a_key():
    found, known = secrets_sent(rgw(), "--compression", "none")
    check_eq(found, known, "what the search finds in the requests of a plain bucket")
    for compression in ("none", "zstd"):
        check_eq(secrets_sent(rgw(), "--key-file", "-", "--compression", compression)[0], set(), "what was sent in the clear")


def test_the_independent_script_decrypts_a_bucket(real_key_cost):
    with encrypted() as store, Store(init=False) as restored:
        data, plain = words(300_000) + random_bytes(100_000), f"{store.base}/plain"
        upload(store, data)
        script = [sys.executable, TOP / "scripts/decrypt_bucket.py", store.bucket]
        check_in("wrong", run([*script, plain, "-"], input="another passphrase", ok=1).err, "what the script says")
        check_in("add SECRET_FILE", run([*script, plain], ok=1).err, "what the script says without a secret")
        run([*script, plain, store.secret])
        run([*script, f"{plain}2", store / "cloud.key"])
        run([*script, f"{plain}3", "-"], input=" " + recovery_key(store).upper())
        check_eq(list(map(len, sorted(contents(plain).values()))), list(map(len, sorted(contents(f"{plain}2").values()))), "by the key")
        protofs("restore", plain, restored.dir)
        with restored.mount() as mnt:
            check_eq(read(mnt / "file"), data, "the file in the decrypted bucket")


def test_the_independent_script_reads_a_bucket_that_is_only_compressed():
    with clouded(block="1M") as store, Store(init=False) as restored:
        data, plain = words(300_000) + random_bytes(300_000), f"{store.base}/plain"
        with store.mount() as mnt:
            write(mnt / "file", data, sync=True)
            settle(mnt)
        script = [sys.executable, TOP / "scripts/decrypt_bucket.py", store.cloud.dir]
        check_in("not an encrypted bucket", run([*script, plain, "-"], input=PASSPHRASE, ok=1).err, "what the script says to a secret")
        run([*script, plain])
        check_in("can be read as it is", run([*script[:2], plain, f"{plain}2"], ok=1).err, "what the script says of a plain bucket")
        protofs("restore", plain, restored.dir)
        with restored.mount() as mnt:
            check_eq(read(mnt / "file"), data, "the file in the decompressed bucket")
        key = max(store.cloud.keys(), key=lambda key: os.path.getsize(f"{store.cloud.dir}/{key}"))
        flip(f"{store.cloud.dir}/{key}", os.path.getsize(f"{store.cloud.dir}/{key}") - 20_000)  # in a raw chunk, which zstd never sees
        check_in(f"{key}: it is corrupt", run([*script, f"{plain}3"], ok=1).err, "what the script says of damage")


def test_sqlite_commits_are_compressed():
    with Store(init=False) as store:
        protofs("init", store.dir, "--cloud", f"file://{store.base}/bucket", "--key-file", secret_file(store.base, PASSPHRASE))
        with store.mount("upload_interval=1h") as mnt, contextlib.closing(sqlite3.connect(mnt / "db", isolation_level=None)) as db:
            db.executescript("pragma journal_mode=wal; pragma synchronous=full;"
                             "create table t(id integer primary key, name text, body text); create index by_name on t(name)")
            for _ in range(1000):
                db.execute("insert into t(name, body) values (?, ?)", (random_bytes(8).hex(), words(400)))
            flush(mnt)
            plain = cloud_of(mnt)["bytes_uploaded"]  # the segments themselves may have been collected by now
        stored = sum(map(len, contents(f"{store.base}/bucket").values()))
    print(f"      {stored / MIB:.1f} MiB in the bucket for {plain / MIB:.1f} MiB")
    check(plain > 10 * MIB and stored <= 4 * MIB, f"{stored} bytes in the bucket for {plain}")
