"""Performs a sequence's actions with the real program. NAME is that of a machine or cluster, and STATE the model's."""
import contextlib
import errno
import json
import os
import re
import signal
import subprocess

from lib import PATIENCE, Failure, check, check_eq, check_errno, file_names, read, wait_for, write

from .buckets import DirectoryBucket, S3Bucket
from .machines import Machine, Pair, Site, until

COMMITS_PER_FULL_MANIFEST = 1100  # at most; only manifests before a full one are deleted


def contents(file):
    return f"{file} has these bytes\n".encode() * 20


class Driver:
    def __init__(self, base, on_s3):
        self.site = Site(base, S3Bucket() if on_s3 else DirectoryBucket(base))
        self.nodes = {}
        self.writes = {}  # name -> its write in progress: the file and the process
        self.unacknowledged = set()  # files that may be missing
        self.in_doubt = set()  # files of a paused commit, whose data a new clone may find without the manifest
        self.watched = None  # the bucket's manifests and keys, while they must not change

    def perform(self, actions):
        try:
            for action, args in actions:
                getattr(self, action)(*args)
        finally:
            self.site.is_recording = False
            with contextlib.ExitStack() as stack:
                stack.callback(self.site.bucket.close)
                for _, process in self.writes.values():
                    stack.callback(process.wait, PATIENCE)
                for machine in self.site.machines:
                    stack.callback(machine.stop)
        self.check_no_plaintext()

    def begin_step(self, text):
        self.check_bucket_unchanged()
        self.site.transcript.append(f"# {text}")

    def note(self, text):
        self.site.transcript.append(f"#   {text}")

    def add_machine(self, name, by_url):
        self.nodes[name] = Machine(self.site, name, by_url)

    def on(self, name):
        return self.nodes[name].leader

    # ---- Keys ----

    def passphrase_flags(self, passphrase):
        return ["--key-file", self.site.secret_file(passphrase, passphrase)]

    def key_flags(self, key):
        """Machines use the recovery key, because checking a passphrase takes long."""
        return ["--key-file", f"{self.site.base}/{key}"] if key else []

    def encryption_flags(self, state):
        return ["--encrypt", *self.passphrase_flags(state.passphrases[-1])] if state.key else []

    def creation_flags(self, state):
        return [f"--{name.replace('_', '-')}={value}" for name, value in state.settings.items()] + self.encryption_flags(state)

    def export_key(self, name, state):
        if state.key:
            self.site.secret_file(state.key, self.on(name).run("key", "export", self.on(name).target).out)

    def change_passphrase(self, name, passphrase):
        self.on(name).run("key", "passwd", self.on(name).mnt, *self.passphrase_flags(passphrase))

    def check_passphrases(self, retired, valid):
        machine = Machine(self.site, "stranger")
        for passphrase, code in (retired, 1), (valid, 0):
            machine.run("clone", self.site.url, machine.target, *self.passphrase_flags(passphrase), ok=code)

    def check_no_plaintext(self):
        for path, data in self.site.bucket.objects_of_all_versions().items():
            check(b"confidential" not in data, f"{path} holds plaintext of an encrypted filesystem")

    # ---- Attaching ----

    def init(self, name, state):
        self.on(name).run("init", self.on(name).target, "--cloud", self.site.url, *self.creation_flags(state))
        self.export_key(name, state)

    def create(self, name, state):
        self.on(name).mount(*self.creation_flags(state))
        self.check_announced(name)
        self.export_key(name, state)

    def check_announced(self, name):
        check(re.search("created a new.* filesystem", self.on(name).said()), f"{name} creates a filesystem without saying so")

    def mount(self, name, flags, key):
        self.nodes[name].mount(*flags, *self.key_flags(key))

    def check_mount_refused(self, name, flags, key):
        machine = self.on(name)
        stores = machine.stores()
        machine.start(*flags, *self.key_flags(key))
        check(not machine.comes_up(), f"{name} mounts, but should refuse")
        check(machine.daemon.returncode in (1, 2) and machine.said(), f"{name} refuses without an error")
        machine.stop()
        check_eq(machine.stores(), stores, "the stores after a refused mount")
        self.check_bucket_unchanged()

    def clone(self, name, flags, key, succeeds):
        self.on(name).run("clone", self.site.url, self.on(name).target, *flags, *self.key_flags(key), ok=0 if succeeds else 1)

    def back_up(self, name, directory):
        self.on(name).run("backup", self.on(name).mnt, f"{self.site.base}/{directory}")

    def restore(self, name, directory, state):
        machine = self.on(name)
        machine.run("restore", f"{self.site.base}/{directory}", machine.target, *self.encryption_flags(state))
        machine.flags = ["--cloud", self.site.url]
        self.export_key(name, state)

    def roll_back(self, name, snapshot):
        self.on(name).run("snapshot", "rollback", self.on(name).target, snapshot, "--discard")

    # ---- What a mount shows ----

    def difference(self, machine, state):
        found = set(file_names(machine.mnt))
        lost, extra = state.files - found - self.unacknowledged, found - state.files - self.in_doubt
        return f"{machine.name} lacks {sorted(lost)}, and should not have {sorted(extra)}" if lost or extra else None

    def check_files(self, machine, state, readable):
        difference = self.difference(machine, state)
        check(not difference, difference)
        for file in sorted((state.files & readable) - self.unacknowledged):
            check_eq(read(f"{machine.mnt}/{file}"), contents(file), f"{file} on {machine.name}")

    def check_settings(self, machine, state):
        found = json.loads(machine.run("config", "get", machine.mnt, *state.settings, "--json").out)
        check_eq({name: found[name]["value"] for name in state.settings}, state.settings, f"the settings of {machine.name}")

    def check_current(self, name, state):
        machine = self.on(name)
        self.check_files(machine, state, state.files)
        self.check_settings(machine, state)
        check_eq(machine.status()["cloud"]["encrypted"], bool(state.key), f"whether {name} encrypts")

    def check_follows(self, name, state):
        machine, newest = self.on(name), self.newest_manifest()
        until(lambda: machine.is_healthy() and machine.status()["cloud"]["manifest"] >= newest, f"{name} follows the bucket")
        with contextlib.suppress(Failure):  # the next line says what differs
            until(lambda: not self.difference(machine, state) and all(
                os.path.getsize(f"{machine.mnt}/{file}") for file in state.files - self.unacknowledged), "the files")
        self.check_files(machine, state, state.files)
        self.check_refuses_writes(machine)

    def check_stale(self, name, state):
        machine = self.on(name)

        def reports_it():
            try:
                self.check_files(machine, state, set())
            except OSError as error:
                # A replica applies a manifest before it fetches the metadata, and can stop or lose its bucket in between.
                check_eq(error.errno, errno.EIO, f"the error of a listing on {name}")
                until(lambda: "which are not on this disk" in machine.said(), f"{name} names the metadata that it lacks")
            return not machine.is_healthy()
        until(reports_it, f"the health of {name} shows that it cannot follow")

    def check_read_only(self, name, state):
        self.check_current(name, state)
        self.check_refuses_writes(self.on(name))
        self.unmount(name)

    def check_refuses_writes(self, machine):
        check_errno(errno.EROFS, f"a write on {machine.name}", write, f"{machine.mnt}/refused", b"")

    def check_set_aside(self, name, state, readable):
        stores = [store for store in self.on(name).stores() if ".deposed-" in store and f"{store}'" in self.on(name).said()]
        check_eq(len(stores), 1, f"deposed stores that {name} has kept and named")
        reader = Machine(self.site, f"reader{len(self.site.machines)}")
        reader.target = stores[0]
        reader.mount("--ro")
        self.check_files(reader, state, readable)
        reader.stop(signal.SIGTERM)

    # ---- Writing ----

    def start_write(self, name, file):
        """A process of its own writes, since fsync may block."""
        source = f"{self.site.base}/{file}"
        write(source, contents(file))
        command = ["dd", f"if={source}", f"of={self.on(name).mnt}/.ctl/../{file}", "bs=4k", "conv=fsync"]  # fails if unmounted
        self.site.record(self.on(name).name, *command)
        self.writes[name] = file, subprocess.Popen(command, stderr=subprocess.DEVNULL)

    def is_acknowledged(self, name):
        file, process = self.writes[name]
        if process.wait(PATIENCE) != 0:
            self.unacknowledged.add(file)
        del self.writes[name]
        return process.returncode == 0

    def check_committed(self, name, state):
        machine = self.on(name)
        check(self.is_acknowledged(name), f"{name} owns the bucket, but its write fails")
        check_eq(machine.status()["cloud"]["durability"], state.settings["durability"], f"the durability in effect on {name}")
        if state.settings["durability"] != "cloud":
            self.flush(name)
        until(machine.is_healthy, f"{name} is healthy")

    def wait_unacknowledged(self, name, state, condition, what):
        def holds():
            self.check_not_acknowledged(name, state, self.writes[name][1].poll() == 0)
            return condition()
        until(holds, what)

    def check_no_upload(self, name, state):
        """The write in progress gets no further than the local disk, and the health says so."""
        self.wait_unacknowledged(name, state, self.on(name).reports_failure, f"{name} reports that it cannot upload")

    def check_not_acknowledged(self, name, state, acknowledged):
        check(not acknowledged or state.settings["durability"] != "cloud", f"{name} acknowledges at durability=cloud, but is no owner")

    def check_holds(self, name, state):
        check("read_only" not in self.on(name).complaints(), f"{name} is fenced, but should wait for its bucket")
        if state.settings["durability"] == "local":
            check_eq(self.writes[name][1].wait(PATIENCE), 0, "the exit code of a write that needs no bucket")

    def check_fenced(self, name, state):
        machine = self.on(name)
        if self.newest_manifest() < machine.status()["cloud"]["manifest"]:
            return  # a shorter timeline passes for a rollback, which only holds
        self.wait_unacknowledged(name, state, lambda: "read_only" in machine.complaints(), f"{name} is fenced")
        self.writes[name][1].wait(PATIENCE)
        self.check_refuses_writes(machine)

    def check_kept_and_crash(self, name, state, readable):
        file, process = self.writes[name]
        if process.poll() != 0:
            self.unacknowledged.add(file)
        self.check_files(self.on(name), state, readable)
        self.nodes[name].stop()
        self.check_not_acknowledged(name, state, self.is_acknowledged(name))
        self.check_bucket_unchanged()

    def check_all_or_nothing(self, name, state, in_bucket):
        """Either the machine reports that it cannot upload, or the bucket gets all its files."""
        machine, (file, process) = self.on(name), self.writes[name]
        if ".deposed-" in machine.said():
            self.check_set_aside(name, state._replace(files=state.files - {file}), state.files - in_bucket.files)
            state = in_bucket._replace(files=in_bucket.files | {file})

        def has_uploaded():
            if process.poll() != 0:
                return False
            cloud = machine.status()["cloud"]
            return cloud["durability"] == "cloud" or cloud["state"] == "idle" and cloud["manifests"] and not cloud["bytes_behind"]
        until(lambda: has_uploaded() or not machine.is_healthy(), f"{name} uploads, or says why not")
        if has_uploaded():
            self.check_committed(name, state)
            self.add_machine("auditor", True)
            self.mount("auditor", ["--follow"], state.key)
            self.check_follows("auditor", state)

    def flush(self, name):
        self.on(name).run("flush", self.on(name).mnt)

    def configure(self, name, setting, value):
        self.on(name).run("config", "set", self.on(name).target, f"{setting}={value}")

    def snapshot(self, name, snapshot):
        self.on(name).run("snapshot", "create", self.on(name).mnt, snapshot)

    def collect_garbage(self, name):
        self.on(name).run("gc", self.on(name).mnt)

    def prune(self, name):
        """Commits until the owner deletes the manifests that follow the present one."""
        path, doomed = f"{self.on(name).mnt}/scratch", self.newest_manifest() + 3
        self.note(f"{name} syncs {COMMITS_PER_FULL_MANIFEST} times, and deletes old manifests")
        with open(path, "wb", buffering=0) as file:
            for _ in range(COMMITS_PER_FULL_MANIFEST):
                file.write(b".")
                os.fsync(file.fileno())
        os.unlink(path)
        wait_for(lambda: doomed not in (left := self.manifests()) and len(left) < COMMITS_PER_FULL_MANIFEST // 2,
                 f"{name} deletes old manifests", interval=0.1)

    # ---- Stopping and pausing ----

    def unmount(self, name):
        self.nodes[name].stop(signal.SIGTERM)

    def crash(self, name):
        self.nodes[name].stop()
        if name in self.writes:
            self.is_acknowledged(name)

    def lose_disk(self, name):
        self.on(name).lose_disk()

    def pause(self, name):
        self.on(name).pause()

    def pause_in_commit(self, name, file):
        self.on(name).pause_at_next_manifest()
        self.in_doubt.add(file)
        self.start_write(name, file)
        self.on(name).wait_paused()

    def pause_in_claim(self, name, key):
        self.on(name).pause_at_next_manifest()
        self.on(name).start("--take-over", *self.key_flags(key))
        self.on(name).wait_paused()

    def resume(self, name):
        self.on(name).resume()

    def resume_claim(self, name):
        self.resume(name)
        self.on(name).wait_mounted()

    # ---- The bucket ----

    def manifests(self):
        return {int(os.path.basename(key)) for key in self.site.bucket.keys("roots")}

    def newest_manifest(self):
        return max(self.manifests())

    def commit_objects(self):
        """Data objects do not count: an owner sends them before it can know that it was deposed."""
        return self.site.bucket.keys("roots") | self.site.bucket.keys("keys")

    def watch_bucket(self):
        self.watched = self.commit_objects()

    def check_bucket_unchanged(self):
        if self.watched is not None:
            check_eq(self.commit_objects() ^ self.watched, set(), "objects that were added or deleted without an owner")
        self.watched = None

    def copy_bucket(self, owner, version):
        self.pause(owner)
        self.note(f"the bucket is copied to {version}")
        self.site.bucket.copy(version)
        self.resume(owner)

    def replace_bucket(self, version, bucket):
        self.note(f"the bucket is moved to {version}, and {bucket.name} takes its place")
        self.site.bucket.replace(version, bucket)

    # ---- Clusters ----

    def found(self, name, state):
        self.nodes[name] = Pair(self.site)
        self.nodes[name].mount(*self.creation_flags(state))
        self.export_key(name, state)

    def promote(self, name):
        follower = self.nodes[name].other
        until(lambda: follower.run("cluster", "promote", follower.mnt, ok=None).code == 0
              or follower.status()["cluster"]["role"] == "writer", f"{follower.name} leads")
        self.nodes[name].wait_in_sync()

    def restart_leader(self, name):
        cluster = self.nodes[name]
        cluster.leader.stop()
        cluster.start([cluster.leader])
        cluster.wait_in_sync()

    def force(self, member, succeeds):
        until(lambda: "no_leader" in member.complaints(), f"{member.name} misses its leader")
        member.run("cluster", "promote", member.mnt, "--force", ok=0 if succeeds else 1)
        if not succeeds:
            self.check_refuses_writes(member)

    def force_follower(self, name, succeeds):
        cluster = self.nodes[name]
        cluster.leader.stop()
        self.force(cluster.other, succeeds)
        if succeeds:
            cluster.other.excused.add("cluster_mismatch")  # --peers still names two members
            cluster.members.remove(cluster.leader)
            cluster.wait_in_sync()

    def force_stale_member(self, name):
        cluster = self.nodes[name]
        cluster.start([cluster.other])
        self.force(cluster.other, False)
        cluster.other.stop()
        self.check_bucket_unchanged()

    def recover(self, name, key):
        """All stores are lost. The option stays for later starts, as it would in a unit file."""
        cluster = self.nodes[name]
        status = json.loads(cluster.leader.run("cluster", "status", cluster.leader.mnt, "--json").out)
        cluster.flags = [flag for flag in cluster.flags if not flag.startswith("--recover")] + [f"--recover={status['cluster']}"]
        cluster.stop()
        for member in cluster.members:
            member.lose_disk()
        cluster.mount(*self.key_flags(key))
