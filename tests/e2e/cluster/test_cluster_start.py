"""`protofs cluster start` on loopback: who founds a cluster, who joins, and who has to wait."""
import base64
import contextlib
import errno
import glob
import json
import os
import re
import shutil
import subprocess

import pytest

from cluster_lib import free_port
from etcd_server import Etcd
from lib import (KEEP_BACKLOG, PATIENCE, PROTOFS, SANITIZED, Failure, Store, check, check_eq, check_errno, check_in, check_output,
                 die_with_parent, file_names, mounted_below, new_uuid, prompt, protofs, random_bytes, read, read_text, refused,
                 stats, temporary_dir, wait_for, write, xxh3)


class Peer:
    def __init__(self, peers, name, address):
        self.peers, self.address = peers, address
        self.store, self.mnt, self.log = (f"{peers.base}/{name}{end}" for end in ("", ".mnt", ".log"))
        self.process = None

    def start(self, *flags, secret=None, finds=None):
        command = [PROTOFS, "cluster", "start", self.store, self.mnt, "--address", self.address,
                   "--secret-file", secret or self.peers.secret, *(finds or self.peers.finds), *flags]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=die_with_parent,
                                            env=os.environ | KEEP_BACKLOG)

    def said(self):
        check(self.process.poll() is None, f"it has ended with {self.process.returncode}: {read_text(self.log)}")
        return read_text(self.log)

    def wait_said(self, text):
        wait_for(lambda: text in self.said(), f"{self.log} says {text!r}")

    def waits(self, text):
        self.wait_said(text)
        check(not os.path.exists(self.store), f"{self.store} was made")

    def state(self):
        self.said()
        with contextlib.suppress(OSError):
            return stats(self.mnt)["cluster"]
        return {}

    def advice(self):
        return wait_for(lambda: re.search(r"`(--recover) (\S+)`", self.said()), f"{self.log} advises a recovery").groups()

    def differs_from_options(self):
        return '{reason="cluster_mismatch"} 1' in read_text(f"{self.mnt}/.protofs/.ctl/metrics")

    def stop(self):
        with prompt("SIGTERM"):
            self.process.terminate()
            check_eq(self.process.wait(PATIENCE), 0, f"the exit code after SIGTERM ({read_text(self.log)})")
        check_output(read_text(self.log), self.log)

    def kill9(self):
        if self.process:
            self.process.kill()
            self.process.wait(PATIENCE)

    def lose_disk(self):
        self.kill9()
        shutil.rmtree(self.store)


class Peers(contextlib.ExitStack):
    """COUNT peers that are not started yet. The first one is the founder."""

    def __init__(self, count=3):
        super().__init__()
        self.base = self.enter_context(temporary_dir())
        self.secret = f"{self.base}/secret"
        write(self.secret, random_bytes(32).hex().encode() + b"\n", mode=0o600)
        addresses = sorted(f"127.0.0.1:{free_port()}" for _ in range(count))
        self.finds = ["--peers", ",".join(reversed(addresses))]
        self.all = [Peer(self, name, address) for name, address in zip("abcde", addresses)]
        for peer in self.all:
            self.callback(peer.kill9)

    def __exit__(self, kind, value, trace):
        if isinstance(value, Failure):
            for peer in self.all:
                if peer.process:
                    value.add_note(f"{peer.log}: {read_text(peer.log)[-2000:]}")
        return super().__exit__(kind, value, trace)

    def start(self, *flags):
        for peer in self.all:
            peer.start(*flags)
        return self.wait_voters()

    def wait_voters(self, without=()):
        """Until all are the voters of one cluster, and none has an id of WITHOUT. Returns their ids."""
        def ids():
            states = [peer.state() for peer in self.all]
            own = [state.get("node") for state in states]
            voters = [{member["node"] for member in state.get("members", ()) if member["votes"]} for state in states]
            return all(seen == set(own) for seen in voters) and not set(own) & set(without) and own
        return wait_for(ids, "all peers vote", interval=0.1)

    def write(self, name):
        def writes(peer):
            with contextlib.suppress(OSError):
                write(f"{peer.mnt}/.protofs/../{name}", b"hi\n", sync=True)
                return True
            return False
        wait_for(lambda: any(map(writes, self.all)), f"a member writes {name}")

    def flush(self):
        wait_for(lambda: any(peer.state().get("role") == "writer" and protofs("flush", peer.mnt, ok=None).code == 0
                             for peer in self.all), "the leader has uploaded")

    def wait_shown(self, name):
        def shows(peer):
            with contextlib.suppress(OSError):
                return read(f"{peer.mnt}/{name}") == b"hi\n"
            return False
        wait_for(lambda: all(map(shows, self.all)), f"all show {name}")


@pytest.mark.short
def test_a_cluster_is_founded_once_and_a_blank_founder_replaces_itself():
    with Peers() as peers:
        a, b, c = peers.all
        a.start("--block-size", "1M")
        b.start()
        a.waits(f"peer {c.address}")
        write(f"{peers.base}/windows", b"\xef\xbb\xbf" + read(peers.secret).strip() + b"\r\n")
        c.start(secret=f"{peers.base}/windows")
        check_eq(sorted(peers.wait_voters()), [1, 2, 3], "the ids")
        check_eq(stats(c.mnt)["block_size"], 1 << 20, "the founder's block size")
        peers.write("kept")
        a.lose_disk()
        a.start()
        check_eq(peers.wait_voters(without=[1])[0], 4, "the id of the blank founder")
        peers.wait_shown("kept")
        check_eq(glob.glob(f"{peers.base}/*.partial"), [], "scratch directories")


def test_blank_peers_do_not_outvote_the_last_copy():
    with Peers() as peers:
        a, b, c = peers.all
        peers.start()
        peers.write("kept")
        peers.wait_shown("kept")
        c.stop()  # a follower shows bytes before it has flushed them, so a kill could lose them
        a.lose_disk()
        b.lose_disk()
        a.start()
        b.start()
        b.waits(f"peer {c.address}")
        a.waits(f"peer {c.address}")
        c.start()
        a.waits("no leader")
        b.waits("no leader")

        c.stop()
        protofs("cluster", "create", c.store, "--leave", "--listen", c.address)
        c.start()
        peers.wait_voters()
        peers.wait_shown("kept")


def test_peers_find_each_other_in_etcd_and_found_nothing_when_it_forgets_them():
    with Etcd(tls=True) as etcd, Peers() as peers:
        a, b, c = peers.all
        peers.finds = etcd.options
        a.start()
        b.start()
        a.waits("only 2 of 3")
        c.start()
        ids = peers.wait_voters()
        check_in(etcd.urls, protofs("cluster", "coordinator", b.mnt).out, "the coordinator")
        peers.write("kept")
        a.lose_disk()
        etcd.wipe()
        a.start()
        peers.wait_voters(without=ids[:1])
        peers.wait_shown("kept")


def test_blank_peers_found_nothing_beside_a_cluster_that_etcd_had_forgotten():
    with Etcd() as etcd, Peers() as peers:
        a, b, c = peers.all
        peers.finds = [*etcd.options, "--members", "2"]
        c.start(finds=[*etcd.options, "--members", "1"])
        wait_for(c.state, "the sole peer founds a cluster")
        etcd.wipe()
        wait_for(lambda: etcd.keys().get("peers") == c.address and "cluster" in etcd.keys(), "the member registers again")

        # The list lacks the member, so only the record of the cluster stops the blank peers.
        c.kill9()
        key = next(key for key in (base64.b64decode(kv["key"]) for kv in etcd.call("kv/range", key=b"/", range_end=b"0")["kvs"])
                   if key.endswith(b"/peers"))
        etcd.call("kv/deleterange", key=key)
        a.start()
        b.start()
        a.waits("etcd knows the cluster")
        etcd.call("kv/deleterange", key=re.search(r"etcdctl del (\S+)`", a.said())[1].encode())
        a.wait_said("has founded a new cluster")


def test_a_blank_peer_is_not_taken_for_a_member_with_another_ca():
    with Peers(2) as peers:
        a, b = peers.all
        peers.start()
        b.lose_disk()
        write(f"{peers.base}/other", b"x" * 32)
        os.chmod(f"{peers.base}/other", 0o444)
        b.start(secret=f"{peers.base}/other")
        b.waits("a different secret")
        check_in("world-readable", b.said(), "the log of a peer with a public secret")
        check("world-readable" not in a.said(), "a warning of a private secret")
        text = wait_for(lambda: (out := protofs("cluster", "status", a.mnt).out).count("is blank") and out, "status shows it")
        check("renew" not in text + read_text(f"{a.mnt}/.protofs/.ctl/errors"), f"wrong advice: {text}")


def test_wait_waits_for_the_mount_and_a_moved_member_warns_of_its_options():
    with Peers(1) as peers:
        a, = peers.all
        refused("cluster", "start", f"{a.store}-late", a.mnt, *peers.finds, "--secret-file", peers.secret, "--no-create",
                says=["no_create"])
        refused("cluster", "wait", a.mnt, "-t", "0", says=["nothing is mounted", "cluster start"])
        with subprocess.Popen([PROTOFS, "cluster", "wait", a.mnt, "-t", f"{int(PATIENCE)}s"], stdout=subprocess.DEVNULL,
                              stderr=subprocess.PIPE, text=True) as waiting:
            check_in("waiting until", waiting.stderr.readline(), "what it says")
            a.start()
            check_eq(waiting.communicate()[1], "", "its errors")
        check_eq(waiting.returncode, 0, "the exit code of wait")
        a.stop()
        a.start()
        wait_for(a.state, "the member is mounted")
        check("is ignored" not in a.said() and "does not list" not in a.said(), a.said())
        a.stop()
        moved = f"127.0.0.1:{free_port()}"
        protofs("cluster", "move", a.store, "--listen", moved)
        a.start()
        a.wait_said(f"--address {a.address} is ignored, because this member is at {moved}")


@pytest.mark.short
def test_a_peer_with_another_secret_or_list_is_told_so():
    with Peers(2) as peers:
        a, b = peers.all
        write(f"{peers.base}/other", b"x" * 32)
        a.start()
        b.start(secret=f"{peers.base}/other")
        a.waits("a different secret")
        b.waits("a different secret")
        b.stop()
        b.start(finds=["--peers", f"{a.address},{b.address},127.0.0.1:{free_port()}"])
        a.waits("its peer list")
        b.stop()
        a.stop()

        a.start(finds=["--peers", a.address])
        wait_for(a.state, "the sole peer founds a cluster")
        b.start(secret=f"{peers.base}/other")
        b.waits("a different secret")
        check_eq(len(a.state()["members"]), 1, "members")


def test_a_member_that_runs_is_not_replaced():
    with Peers(2) as peers:
        a, b = peers.all
        ids = peers.start()
        twin = Peer(peers, "twin", b.address)
        peers.callback(twin.kill9)
        twin.start("--listen", f"127.0.0.1:{free_port()}")
        twin.waits("still answers")
        check_eq(peers.wait_voters(), ids, "the ids")


def test_no_empty_cluster_is_founded_over_a_bucket_with_a_store():
    with Peers(1) as peers:
        a, = peers.all
        url = f"file://{peers.base}/bucket"
        peers.start("--cloud", url)
        peers.write("kept")
        protofs("flush", a.mnt)
        a.lose_disk()
        a.start("--cloud", url)
        a.waits("holds a store")
        a.stop()

        protofs("clone", url, a.store, "--take-over")
        refused("cluster", "start", a.store, a.mnt, *peers.finds, "--secret-file", peers.secret, says=["cluster create"])
        protofs("cluster", "create", a.store, "--listen", a.address)
        peers.start("--cloud", url)
        peers.wait_shown("kept")


def test_a_recovery_key_founds_no_cluster():
    with Peers(1) as peers:
        (a,), base = peers.all, peers.base
        write(f"{base}/key", b"a passphrase", mode=0o600)
        protofs("init", f"{base}/other", "--cloud", f"file://{base}/other.bucket", "--key-file", f"{base}/key")
        write(f"{base}/key", protofs("key", "export", f"{base}/other").out.encode())
        a.start("--cloud", f"file://{base}/bucket", "--key-file", f"{base}/key")
        check_eq(a.process.wait(PATIENCE), 2, "the exit code")
        check_in("this is a recovery key", read_text(a.log), "the log")
        check(not os.path.exists(a.store), "a store was made")


def test_an_encrypted_cluster_is_recovered_from_its_bucket_once():
    with Etcd() as etcd, Peers(2) as peers:
        a, b = peers.all
        write(f"{peers.base}/passphrase", b"the passphrase of the cluster", mode=0o600)
        plain = [*etcd.options, "--cloud", f"file://{peers.base}/bucket"]
        flags = [*plain, "--key-file", f"{peers.base}/passphrase"]
        a.start(*plain)
        b.start(*flags)
        a.waits("would upload plaintext")
        a.stop()
        a.start(*flags, "--recover", new_uuid())
        a.waits("nothing to recover")
        a.stop()
        a.start(*flags, "--recover=")
        peers.wait_voters()
        peers.write("kept")
        stored = "bucket_keep=30d", "snapshot_keep=90d", "quota=50G"
        wait_for(lambda: any(protofs("config", "set", peer.mnt, *stored, ok=None).code == 0 for peer in (a, b)), "the change")
        flags += ["-o", "bucket_keep=1s,snapshot_keep=1s,quota=1G"]
        peers.flush()
        for peer in a, b:
            peer.lose_disk()
        for peer in a, b:
            peer.start(*flags)
        flags += a.advice()
        for peer in a, b:
            peer.stop()
        peers.start(*flags)
        peers.wait_shown("kept")
        check_in(etcd.urls, protofs("cluster", "coordinator", b.mnt).out, "the coordinator")
        want = "bucket_keep 30d filesystem snapshot_keep 90d filesystem quota 1G option".split()
        wait_for(lambda: all(protofs("config", "get", peer.mnt, *want[::3]).out.split()[3:] == want for peer in (a, b)), "the settings")
        peers.write("later")
        peers.flush()

        b.stop()
        b.start(*flags)
        b.wait_said("--recover has no effect")
        for peer in a, b:
            peer.lose_disk()
        for peer in a, b:
            peer.start(*flags)
        a.waits("that --recover does not name")


def test_only_the_last_survivor_recovers_a_cluster():
    with Peers(2) as peers:
        a, b = peers.all
        cloud = ["--cloud", f"file://{peers.base}/bucket", "--upload-interval", "1h"]
        peers.start(*cloud)
        peers.flush()
        peers.write("not uploaded")
        recover = ("--recover", json.loads(protofs("cluster", "status", a.mnt, "--json").out)["cluster"])
        b.stop()
        b.start(*recover)
        b.wait_said("is a running member")
        a.kill9()
        a.start(*recover)
        for peer in a, b:
            peer.wait_said("has a store of the cluster too")
        b.stop()
        a.lose_disk()
        b.start()
        a.start(*cloud)
        check_eq(a.advice(), recover, "the advice")
        b.stop()
        b.start(*recover)
        peers.wait_voters()
        check_in("from its own data", b.said(), "the log")
        peers.wait_shown("not uploaded")
        peers.write("later")
        peers.flush()


def test_a_member_is_degraded_while_its_cluster_differs_from_its_options():
    with Peers(2) as peers:
        a, b = peers.all
        protofs("cluster", "create", a.store, "--listen", f"127.0.0.1:{free_port()}")
        a.start()
        a.wait_said("cannot find this one")
        a.stop()
        protofs("cluster", "move", a.store, "--listen", a.address)
        a.start()
        wait_for(a.state, "the member is mounted")
        check(a.differs_from_options(), "one of two peers is healthy")
        b.start()
        peers.wait_voters()
        check(not a.differs_from_options(), "the complete cluster is degraded")
        b.stop()
        b.start("--etcd", f"http://{a.address}")  # never contacted
        wait_for(b.state, "the member is mounted")
        check(b.differs_from_options() and "etcd is not the coordinator" in b.said(), b.said())


def test_a_stale_member_cannot_be_forced_and_recovers_from_the_bucket():
    with Peers(2) as peers:
        a, b = peers.all
        peers.start("--cloud", f"file://{peers.base}/bucket")
        peers.write("on both")
        peers.flush()
        protofs("cluster", "promote", a.mnt)
        a.stop()
        wait_for(lambda: protofs("cluster", "promote", b.mnt, "--force", ok=None).code == 0, "the member with all data is forced")
        write(f"{b.mnt}/only in the bucket", b"hi\n", sync=True)
        protofs("flush", b.mnt)
        b.lose_disk()
        a.start()
        wait_for(a.state, "the stale member is mounted")
        before = sorted(os.listdir(f"{peers.base}/bucket/roots"))
        os.rename(f"{peers.base}/bucket", f"{peers.base}/away")
        refused("cluster", "promote", a.mnt, "--force", says=["cannot be claimed"])
        os.rename(f"{peers.base}/away", f"{peers.base}/bucket")
        recover = re.search(r"`(--recover) (\S+)`", protofs("cluster", "promote", a.mnt, "--force", ok=1).err).groups()
        check_eq((len(a.state()["members"]), sorted(os.listdir(f"{peers.base}/bucket/roots"))), (2, before), "members and manifests")
        a.stop()

        # A recovery that fails after it has claimed the bucket resumes.
        aside = f"{a.store}.replaced-{recover[1]}"
        write(aside, b"in the way")
        a.start(*recover)
        b.start(*recover)
        check_eq(a.process.wait(PATIENCE), 1, "the exit code")
        check_in("cannot rename", read_text(a.log), "the log")
        os.unlink(aside)
        a.start(*recover)
        peers.wait_voters()
        peers.wait_shown("only in the bucket")
        peers.write("later")
        peers.flush()
        with Store(init=False, at=aside) as old, old.mount("ro") as mnt:
            check_eq(file_names(mnt), ["on both"], "the files of the old store")


def test_a_sole_voter_that_returns_after_a_forced_promotion_is_fenced():
    with Peers(2) as peers:
        a, b = peers.all
        peers.start("--cloud", f"file://{peers.base}/bucket")
        peers.write("on both")
        protofs("cluster", "promote", a.mnt)
        peers.flush()
        b.stop()
        wait_for(lambda: protofs("cluster", "promote", a.mnt, "--force", ok=None).code == 0, "the leader goes on alone")
        a.kill9()
        b.start()
        wait_for(lambda: protofs("cluster", "promote", b.store, "--force", ok=None).code == 0, "the follower is forced")
        for _ in range(2):
            a.start()
            wait_for(lambda: a.state() and "FENCED" in read_text(f"{a.mnt}/.protofs/.ctl/upload"), "the former leader is fenced")
            check_errno(errno.EROFS, "a write", write, f"{a.mnt}/refused", b"x")
            a.stop()
        write(f"{b.mnt}/later", b"x", sync=True)
        protofs("flush", b.mnt)


@pytest.mark.root("to mount a read-only tmpfs")
def test_nothing_is_written_below_the_mount():
    with Peers(2) as peers:
        a, b = peers.all
        a.start()
        a.waits(f"peer {b.address}")
        check_errno(errno.EROFS, "a write before the mount", write, f"{a.mnt}/early", b"x")
        b.start()
        peers.wait_voters()
        b.stop()
        check_errno(errno.EROFS, "a write after the mount", write, f"{b.mnt}/late", b"x")
        b.start()
        peers.wait_voters()
        check_eq(len(mounted_below(b.mnt)), 2, "mounts after a restart")


def test_wrong_use_makes_no_store():
    with Peers(2) as peers:
        a, b = peers.all
        secret, own = ["--secret-file", peers.secret], ["--address", a.address]
        write(f"{peers.base}/short", b"password\n")
        for flags, code, text in (
                (secret, 2, "--peers"),
                ([*secret, *peers.finds, "--members", "2"], 2, "mutually exclusive"),
                (peers.finds, 2, "--secret-file"),
                ([*secret, *peers.finds, "--recover", "yes"], 2, "needs the cluster ID"),
                ([*secret, "--peers", f"{a.address},{a.address}"], 2, "twice"),
                ([*secret, "--peers", f"{a.address},"], 2, "not a usable member address"),
                ([*secret, "--peers", ",".join(f"127.0.0.1:{n}" for n in range(1, 9))], 2, "at most 7"),
                ([*secret, "--peers", b.address, *own], 2, "not one of"),
                ([*secret, *peers.finds], 2, "--address"),
                ([*secret, *peers.finds, *own, "-o", "ro"], 2, "protofs mount"),
                ([*peers.finds, *own, "--secret-file", f"{peers.base}/short"], 2, "32 characters"),
                ([*peers.finds, *own, "--secret-file", f"{peers.base}/none"], 1, "No such file")):
            refused("cluster", "start", a.store, a.mnt, *flags, code=code, says=[text])
        flags = [*secret, *peers.finds, *own]
        refused("cluster", "start", f"{b.mnt}/store", b.mnt, *flags, code=2, says=["hide its own store"])
        write(f"{b.mnt}/stray", b"x")
        refused("cluster", "start", a.store, b.mnt, *flags, says=["stray"])
        refused("cluster", "start", b.mnt, f"{peers.base}/new", *flags, says=["neither empty nor a member"])
        check_eq(mounted_below(f"{peers.base}/new"), [], "mounts after the refusal")
        with Store() as store:
            refused("cluster", "start", a.mnt, store, *flags, says=["is a store", "swapped"])
            refused("mount", a.mnt, store, says=["is a store", "swapped"])
        check(not os.path.exists(a.store), "a store was made")


def test_members_receive_the_key_and_every_leader_encrypts(real_key_cost):
    with Peers() as peers, Store(init=False) as clone:
        url, passphrase = f"file://{peers.base}/bucket", f"{peers.base}/passphrase"
        write(passphrase, b"the passphrase of the cluster", mode=0o600)
        os.makedirs(f"{peers.base}/bucket/roots")
        peers.start("--cloud", url, "--key-file", passphrase)
        check_eq(len({protofs("key", "export", peer.mnt).out for peer in peers.all}), 1, "different keys")
        peers.write("before the failover")
        leader = wait_for(lambda: [peer for peer in peers.all if peer.state().get("role") == "writer"], "a leader")[0]
        if not SANITIZED:
            for peer in peers.all:
                peak_kib = int(read_text(f"/proc/{peer.process.pid}/status").split("VmHWM:")[1].split()[0])
                check(peak_kib < 128 << 10, f"scrypt has run in a daemon: {peak_kib} KiB")
        leader.kill9()
        peers.all.remove(leader)
        peers.write("after the failover")
        peers.flush()
        for path in glob.glob(f"{peers.base}/bucket/wal/*/*"):
            check(b"the failover" not in read(path), f"{path} is plaintext")
        protofs("clone", url, clone.dir, "--key-file", passphrase)
        with clone.mount() as mnt:
            check_eq(sorted(file_names(mnt)), ["after the failover", "before the failover"], "the files in the bucket")

        # The former leader comes back as a member without a key: its superblock is that of a plain store.
        copy = bytearray(read(f"{leader.store}/superblock")[:4080])
        copy[32] &= ~48
        write(f"{leader.store}/superblock", 2 * (copy + bytes.fromhex(xxh3(bytes(copy)))))
        os.unlink(f"{leader.store}/cloud.key")
        leader.start()
        wait_for(lambda: any("same key" in peer.said() for peer in (leader, *peers.all)), "the member is refused")
        check(not os.path.exists(f"{leader.mnt}/after the failover"), "the refused member has received data")
