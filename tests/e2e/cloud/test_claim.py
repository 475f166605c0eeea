"""The option `claim`, `protofs owner` and `protofs release`: a filesystem moves without a lost write."""
import contextlib
import errno
import glob
import json
import os
import shutil
import signal
import subprocess
import threading

import pytest

from bare_restore import plaintext
from cloud_lib import drain, flush
from lib import (PATIENCE, PROTOFS, SEED, check, check_eq, check_errno, check_in, detach, die_with_parent, is_mounted, protofs,
                 read, read_text, refused, temporary_dir, wait_for, write)
from s3_fault_server import FaultServer
from s3_lib import clean_environment

URL = "s3://bucket/data"
MANIFEST = {"method": "PUT", "key": "*roots/*"}
DENIED = {"status": 403, "code": "AccessDenied", "times": None}


class Machine:
    def __init__(self, base, name, server):
        self.store, self.mnt, self.log = f"{base}/{name}", f"{base}/{name}-mnt", f"{base}/{name}.log"
        self.env = clean_environment(**server.environment(), HOME=base, PROTOFS_HOSTNAME=name)
        self.args = ["mount", URL, self.mnt, "--store", self.store, "--upload-interval=1h"]
        self.daemon = None
        os.mkdir(self.mnt)

    def start(self, *args):
        with open(self.log, "wb") as log:
            self.daemon = subprocess.Popen([PROTOFS, *self.args, "-f", *args], stderr=log, env=self.env,
                                           preexec_fn=die_with_parent, start_new_session=True)

    def await_mount(self):
        wait_for(lambda: is_mounted(self.mnt) or self.daemon.poll() is not None, "the mount")
        check(is_mounted(self.mnt), read_text(self.log))

    def mount(self, *args):
        self.start(*args)
        self.await_mount()

    def says(self, text):
        wait_for(lambda: text in read_text(self.log), f"'{text}' in the log")

    def stop(self, code=0):
        self.daemon.terminate()
        check_eq(self.daemon.wait(PATIENCE), code, f"the exit status after {read_text(self.log)}")

    def kill(self):
        if self.daemon and self.daemon.poll() is None:
            os.killpg(self.daemon.pid, signal.SIGKILL)
            self.daemon.wait(PATIENCE)
        if is_mounted(self.mnt):
            detach(self.mnt)

    def refuses(self, *args, **expected):
        refused(*self.args, "--claim", "--claim-timeout=0", *args, env=self.env, **expected)

    def run(self, *args, **how):
        return protofs(*args, env=self.env, **how)

    def owner(self, *args):
        return json.loads(self.run("owner", URL, "--json", *args).out)

    def status(self):
        return json.loads(self.run("status", "--json", self.mnt, ok=None).out)

    def save(self, name):
        write(f"{self.mnt}/{name}", name.encode(), sync=True)

    def has(self, *names):
        for name in names:
            check_eq(read(f"{self.mnt}/{name}"), name.encode(), "a file")

    def litter(self):
        return glob.glob(f"{self.store}.*/")


@pytest.fixture
def site():
    with temporary_dir() as base, FaultServer(seed=SEED) as server, contextlib.ExitStack() as stack:
        server.make_bucket("bucket")
        machines = [Machine(base, name, server) for name in "ab"]
        for machine in machines:
            stack.callback(machine.kill)
        yield server, *machines


def create_released(machine, *args):
    machine.run("init", machine.store, "--cloud", URL, *args)
    machine.run("release", machine.store)


@contextlib.contextmanager
def held_manifests(server, **which):
    gate = threading.Event()
    try:
        yield server.fault("hold", until=gate, **MANIFEST | which)
    finally:
        gate.set()


@pytest.mark.short
def test_one_command_starts_moves_and_returns(site):
    server, a, b = site
    write(f"{a.store}-key", b"correct horse battery staple\n", mode=0o600)
    args = "--claim", "--quota=100M", "--key-file", f"{a.store}-key"
    with held_manifests(server) as creation:  # b loses the race, with a key of its own
        b.start(*args)
        wait_for(lambda: creation.hits, "the first manifest")
        a.mount(*args)
    a.save("one")
    b.says("host a holds the bucket")
    a.stop()
    b.await_mount()
    b.save("two")
    a.start(*args)
    a.says("host b holds the bucket")
    a.stop(-signal.SIGTERM)
    b.run("umount", b.mnt)
    a.mount(*args)
    a.has("one", "two")
    a.stop()
    check_eq(a.litter() + b.litter(), [], "stores that were set aside")


def test_a_released_store_writes_nothing(site):
    _, a, b = site
    check_eq(a.owner()["state"], "empty", "the state")
    b.refuses("--no-create", says=["no_create"])
    create_released(a, "--quota=64M")
    check_eq([a.owner()[field] for field in ("state", "host")], ["released", "a"], "the owner")
    check("degraded" not in a.run("status", a.store).out, "a released store seems to have a backlog")
    check_in("READ-ONLY: it has released", a.run("status", a.store).out, "the status")
    for command in ["put", a.store, __file__], ["gc", a.store], ["config", "set", a.store, "quota=1G"]:
        refused(*command, env=a.env, says=["read-only"])
    a.mount()
    check_errno(errno.EROFS, "a write without a claim", a.save, "file")
    a.stop()
    b.mount("--claim", "--no-create")
    check_eq(shutil.disk_usage(b.mnt).total, 64 << 20, "the quota")
    check_in("on host b, holds", a.run("release", a.store).err, "the warning")
    check_eq(a.owner()["state"], "held", "the state after a repeated release")


@pytest.mark.parametrize("bucket", ["empty", "released", "released, and the store copied"])
def test_one_of_two_claimants_wins(site, bucket):
    server, a, b = site
    if bucket != "empty":
        create_released(a)
    if "copied" in bucket:
        shutil.copytree(a.store, b.store)
    with held_manifests(server, times=2) as claims:
        a.start("--claim")
        b.start("--claim")
        wait_for(lambda: claims.hits == 2, "both claims")
    wait_for(lambda: is_mounted(a.mnt) or is_mounted(b.mnt), "a winner")
    winner, loser = (a, b) if is_mounted(a.mnt) else (b, a)
    loser.says("holds the bucket")
    winner.save("file")
    winner.stop()
    loser.await_mount()
    loser.has("file")
    # A clone replaces the copy, which is kept because it holds the settings.
    check_eq((len(a.litter()), len(b.litter())), (0, int("copied" in bucket)), "stores that were set aside")


@pytest.mark.parametrize("arrives", [False, True])
def test_a_claim_and_a_release_are_killed_at_their_manifests(site, arrives):
    def kill_at(act, **which):
        lost = server.fault("hang", seconds=PATIENCE, effect=arrives, **MANIFEST | which)
        act()
        wait_for(lambda: lost.hits, "the manifest")
        if arrives:
            wait_for(lambda: a.owner()["claim"] != before, "its effect")
        check(not is_mounted(a.mnt), "it serves without a claim")
        a.kill()

    server, a, b = site
    create_released(a)
    for skip in 0, 2:  # the clone's claim, which is sent twice to test the server, and that of its daemon
        before = a.owner()["claim"]
        kill_at(lambda: a.start("--claim"), skip=skip)
    a.mount("--claim", "--stop-timeout=0")  # the mark is then the stop's only manifest
    a.save("file")
    flush(a.mnt)
    before = a.owner()["claim"]
    kill_at(a.daemon.terminate)
    refused("put", a.store, __file__, env=a.env, says=["read-only"])
    if not arrives:
        b.refuses(code=4)
    a.run("release", a.store)
    b.mount("--claim")
    b.has("file")


def test_a_rollback_claims_and_releases(site):
    server, a, b = site
    rollback = "snapshot", "rollback", a.store, "--claim"
    create_released(a)
    b.mount("--claim")
    b.save("kept")
    b.run("snapshot", "create", b.mnt, "good")
    b.save("undone")
    refused(*rollback, "good", env=a.env, code=4, says=["host b"])
    b.stop()
    shutil.copytree(a.store, f"{a.store}-copy")
    refused("snapshot", "rollback", f"{a.store}-copy", "good", "--claim", env=a.env, says=["first mount it"])
    refused(*rollback, "mistyped", env=a.env, says=["no snapshot"])
    check_eq(a.owner()["state"], "released", "the state after a failure")
    for skip in 0, 2, 2:  # as a clone, as a new owner, and later
        lost = server.fault("hang", seconds=PATIENCE, effect=False, skip=skip, **MANIFEST)
        a.daemon = subprocess.Popen([PROTOFS, *rollback, "good"], env=a.env, preexec_fn=die_with_parent, start_new_session=True)
        wait_for(lambda: lost.hits, "the manifest")
        a.kill()
    a.run(*rollback, "good")
    b.mount("--claim", "--claim-timeout=0")
    b.has("kept")
    check(not os.path.exists(f"{b.mnt}/undone"), "a later file has survived the rollback")


def test_an_exact_copy_does_not_finish_the_claim_of_its_original(site):
    _, a, _ = site
    create_released(a)
    position = read(f"{a.store}/cloud.position")
    a.mount("--claim")
    a.kill()
    write(f"{a.store}/cloud.position", position)
    os.remove(f"{a.store}/journal")  # as in a copy whose daemon has not claimed yet
    a.refuses(code=4)


def test_a_stop_that_cannot_upload_keeps_the_bucket(site):
    server, a, b = site
    a.mount("--claim")
    server.fault("status", method="PUT", **DENIED)
    a.save("file")
    refused("umount", a.mnt, says=["has not released", "AccessDenied", f"protofs release '{a.store}'"])
    check_eq(a.daemon.wait(PATIENCE), 1, "the daemon's exit status")
    a.refuses(says=["AccessDenied"])
    server.clear()
    b.refuses(code=4, says=["host a", a.owner()["claim"]])
    a.run("release", a.store)
    b.mount("--claim")
    b.has("file")


def test_claim_from_deposes_only_the_named_claim(site):
    _, a, b = site
    a.mount("--claim")
    earlier = a.owner()["claim"]
    a.kill()
    a.mount("--claim")
    a.save("sent")
    flush(a.mnt)
    a.save("unsent")
    a.kill()
    b.refuses("--claim-from", earlier, code=4)
    b.mount("--claim", "--claim-from", a.owner()["claim"])
    b.says("has not recorded a clean stop")
    a.refuses(code=4, says=["host b"])
    a.run("release", a.store, ok=4)
    b.stop()
    a.mount("--claim")
    a.has("sent")
    a.stop()
    deposed, = a.litter()
    a.args = ["mount", deposed, a.mnt]
    a.mount("--ro")
    a.has("unsent")


def test_a_take_over_warns_unless_the_owner_has_stopped(site):
    def stop(machine):
        machine.stop()
        check_eq(machine.owner()["state"], "stopped", "the state")

    _, a, b = site
    b.args.remove("--upload-interval=1h")  # a new property is a change, which rules out a take-back in place
    a.mount("--stop-timeout=4min")
    a.save("file")
    stop(a)
    b.refuses(code=4, says=["stopped without releasing it. Run"])
    b.mount("--take-over", "--stop-timeout=4min")
    stop(b)
    check("clean stop" not in read_text(b.log), "a warning after a clean stop")
    b.mount()
    wait_for(lambda: b.owner()["state"] == "held", "an idle mount to withdraw the mark")
    b.kill()
    a.mount("--take-back")
    check_in("host b, has not recorded a clean stop", read_text(a.log), "the warning")
    check_eq(a.litter(), [], "stores that were set aside")


def test_a_given_stop_timeout_outlasts_an_outage(site):
    _, a, b = site
    bucket = f"{a.store}-bucket"
    a.args[1] = b.args[1] = f"file://{bucket}"
    a.mount("--stop-timeout=4min")
    os.rename(bucket, f"{bucket}-away")
    a.save("file")
    a.daemon.terminate()
    a.says("waits for the upload")
    wait_for(lambda: "is its filesystem mounted?" in read_text(f"{a.store}/lock"), "the cause, for `umount`")
    os.rename(f"{bucket}-away", bucket)
    check_eq(a.daemon.wait(PATIENCE), 0, "the exit status")
    b.mount()
    b.has("file")


@pytest.mark.short
def test_a_signal_during_the_claim_releases(site):
    server, a, _ = site
    create_released(a)
    with held_manifests(server) as claim:
        a.start("--claim")
        wait_for(lambda: claim.hits, "the claim")
        a.daemon.terminate()
    check_eq(a.daemon.wait(PATIENCE), 0, f"the exit status after {read_text(a.log)}")
    check_eq(a.owner()["state"], "released", "the state")


@pytest.mark.short
def test_the_loser_of_a_creation_names_the_winner(site):
    server, a, b = site
    with held_manifests(server) as creation:
        b.start("--claim", "--claim-timeout=0")
        wait_for(lambda: creation.hits, "the first manifest")
        a.mount("--claim")
    check_eq(b.daemon.wait(PATIENCE), 4, "the exit status")
    check_in("host a holds", read_text(b.log), "the refusal")


def test_a_released_store_outlives_its_bucket(site):
    _, a, b = site
    url = b.args[1] = f"file://{a.store}-bucket"
    a.args = ["mount", url, a.mnt]
    a.env["XDG_STATE_HOME"] = a.store
    a.mount("--claim")
    a.save("file")
    a.stop()
    store = os.path.realpath(glob.glob(f"{a.store}/protofs/*/")[0])
    check_in(os.path.basename(store), a.run("destroy", url, "--yes").out, "what is left")
    check_in("no filesystem", a.run("destroy", url, "--yes").out, "a repetition")
    a.refuses(says=["--attach-bucket", store])
    a.run("backup", store, f"{a.store}/backup")
    a.run("restore", f"{a.store}/backup", f"{a.store}/new")
    b.mount("--claim")
    a.refuses(says=["replaced", store])
    a.args[1] = f"{a.store}/new"
    a.mount()
    a.has("file")


# ---- A released store is a dormant owner -----------------------------------------------------------

DATA = bytes(range(251)) * 1000


def objects(server, folder=""):
    drain(server)
    return sorted(key for key in server.buckets["bucket"] if key.startswith(f"data/{folder}"))


def data_object(server):
    return next(key for key in objects(server, "wal/") if DATA[:100000] in plaintext(bytes(server.buckets["bucket"][key].data)))


def session(machine, name, data=None):
    machine.mount("--claim", "--claim-timeout=0")
    write(f"{machine.mnt}/{name}", data or name.encode())
    machine.stop()


@pytest.mark.short
def test_a_released_store_resumes_unchanged(site):
    _, a, _ = site
    frame = b"\1\0\0\0\0\0\0\0\0x"
    for option in "--claim", "--claim", "--follow", "--claim", "--take-over":
        a.mount(option)
        if option != "--follow":
            with open(f"{a.mnt}/.protofs/space/11111111-1111-4111-8111-111111111111", "ab") as segment:
                segment.write(frame)
        a.stop()
    a.run("fsck", "--cloud", "--deep", a.store)


@pytest.mark.parametrize("fault", ["object", "first manifest", "last upload", "release", "corrupt release", "rollback", "everything"])
def test_a_released_store_repairs_its_bucket(site, fault):
    server, a, b = site
    bucket = server.buckets["bucket"]
    session(a, "data", DATA)
    older = dict(bucket)
    session(a, "later")
    manifests = objects(server, "roots/")
    for key in {"object": [data_object(server)], "first manifest": manifests[:1], "last upload": manifests[-2:-1],
                "release": manifests[-1:], "corrupt release": []}.get(fault, objects(server)):
        del bucket[key]
    repair = ["fsck", "--cloud", "--repair", a.store]
    if fault == "corrupt release":
        server.put("bucket", manifests[-1], b"{")
    if fault == "rollback":
        bucket.update(older)
    if fault in ("corrupt release", "rollback", "everything"):
        a.refuses(says=["protofs fsck --cloud --repair"])
        a.run("fsck", "--cloud", a.store, ok=1)
    if fault == "everything":
        refused(*repair, env=a.env, says=["--attach-bucket"])
        refused("put", a.store, __file__, env=a.env, says=["read-only"])
        check_eq(objects(server), [], "the bucket without a confirmation")
        repair.append("--attach-bucket")
    a.run(*repair)
    if fault == "corrupt release":
        check_eq([read(path) for path in glob.glob(f"{a.store}/lost+found/manifest.*")], [b"{"], "the copies")
    b.mount("--claim", "--claim-timeout=0")
    b.has("later")
    check_eq(read(f"{b.mnt}/data"), DATA, "the data")


def replace_bucket(server, contents):
    server.buckets["bucket"] = dict(contents)


@pytest.mark.parametrize("option", ["--claim", "--take-over"])
def test_a_repair_leaves_the_corrupt_manifest_of_a_stranger(site, option):
    server, a, b = site
    create_released(b)
    server.put("bucket", objects(server, "roots/")[-1], b"{")
    foreign = dict(server.buckets["bucket"])
    replace_bucket(server, {})
    create_released(a)
    a.mount(option)
    a.stop()
    replace_bucket(server, foreign)
    before = objects(server, "roots/")
    refused("fsck", "--cloud", "--repair", "--attach-bucket", a.store, env=a.env, says=["another filesystem, from host b"])
    check_eq(objects(server, "roots/"), before, "the manifests")


def test_a_repair_that_cannot_withdraw_its_claim_says_so(site):
    server, a, _ = site
    create_released(a)
    server.fault("status", effect=True, **MANIFEST | DENIED)
    check_in(f"protofs release '{a.store}'", a.run("fsck", "--cloud", "--repair", a.store, ok=None).err, "the advice")


@pytest.mark.parametrize("fault, arrives", [("rollback", False), ("rollback", True), ("everything", False), ("everything", True)])
def test_a_repair_is_killed_at_its_claim(site, fault, arrives):
    server, a, b = site
    create_released(a)
    older = dict(server.buckets["bucket"])
    session(a, "later")
    replace_bucket(server, older if fault == "rollback" else {})
    repair = ["fsck", "--cloud", "--repair", "--attach-bucket", a.store]
    claim = server.fault("hang", seconds=PATIENCE, effect=arrives, **MANIFEST)
    a.daemon = subprocess.Popen([PROTOFS, *repair], env=a.env, preexec_fn=die_with_parent, start_new_session=True)
    wait_for(lambda: claim.hits and (not arrives or a.owner()["state"] == "held"), "the claim")
    a.kill()
    refused("put", a.store, __file__, env=a.env, says=["has not finished"])
    if not arrives:
        refused(*a.args, env=a.env, says=["has not finished"])
    if arrives and fault == "everything":  # it holds the bucket, so a mount may finish the upload
        session(a, "more")
    else:
        a.run(*repair)
    b.mount("--claim", "--claim-timeout=0")
    b.has("later")


def test_a_claim_of_a_rolled_back_bucket_fences_its_running_owner(site):
    server, a, b = site
    create_released(a, "--durability=cloud")
    older = dict(server.buckets["bucket"])
    a.mount("--claim")
    names = [f"file{i}" for i in range(10)]  # so that b's history stays the shorter one
    for name in names:
        a.save(name)
    a.daemon.send_signal(signal.SIGSTOP)  # after seeing only the rollback, it would wait a minute
    os.waitpid(a.daemon.pid, os.WUNTRACED)
    replace_bucket(server, older)
    b.mount("--claim")
    a.daemon.send_signal(signal.SIGCONT)
    check_errno((errno.EROFS, errno.EIO), "an fsync", a.save, "late")
    a.says("does not continue this store's history")
    wait_for(lambda: "read_only" in [one["reason"] for one in a.status()["health"]["reasons"]], "the fence")
    check_errno(errno.EROFS, "a change", os.mkdir, f"{a.mnt}/dir")
    a.has(*names)
    b.save("other")


def test_a_take_back_of_a_rolled_back_bucket_names_the_repair(site):
    server, a, b = site
    session(b, "data", DATA)
    older = dict(server.buckets["bucket"])
    del older[data_object(server)]  # so that no layout lets the take-back succeed
    a.mount("--take-over")
    a.save("two")
    wait_for(lambda: a.status()["cloud"]["download_pending_bytes"] == 0, "the download")
    a.stop()
    replace_bucket(server, older)
    refused(*a.args, "--take-back", env=a.env, says=["protofs fsck --cloud --repair"])
    a.run("fsck", "--cloud", "--repair", a.store)
    a.run("export", URL, "--to", b.mnt)
    b.has("two")
    check_eq(read(f"{b.mnt}/data"), DATA, "the data")


def test_a_loss_that_the_owner_cannot_repair_does_not_stop_its_release(site):
    server, a, b = site
    session(a, "data", DATA)
    key = data_object(server)
    stored = server.buckets["bucket"][key]
    stored.data = stored.data[::-1]
    b.mount("--claim")
    check_errno(errno.EIO, "a read", read, f"{b.mnt}/data")
    check_in("does not have either", b.run("flush", b.mnt, ok=1).err, "the flush")
    b.save("one")
    b.run("umount", b.mnt)
    check_eq(b.owner()["state"], "released", "the state")
    del server.buckets["bucket"][key]
    b.mount("--claim")
    b.save("two")
    b.kill()
    check_in("stays damaged", b.run("release", b.store).err, "the warning")
    a.run("fsck", "--cloud", "--repair", a.store)
    a.mount("--claim", "--claim-timeout=0")
    a.has("one", "two")


def test_an_outdated_store_repairs_the_objects_of_its_successor_from_a_backup(site):
    server, a, b = site
    create_released(a)
    session(b, "data", DATA)
    b.run("backup", b.store, backup := f"{b.store}-backup")
    bucket, key = server.buckets["bucket"], data_object(server)
    intact = bucket[key].data
    repair = ["fsck", "--cloud", "--deep", "--repair", a.store]
    bucket[key].data = intact[::-1]
    a.run(*repair, ok=1)
    a.run(*repair, "--from", backup)
    check_eq(plaintext(bucket.pop(key).data), plaintext(intact), "the replaced object")
    a.run(*repair, "--from", backup)
    a.mount("--claim", "--claim-timeout=0")
    check_eq(read(f"{a.mnt}/data"), DATA, "the data")


def test_a_repair_deposes_no_later_owner(site):
    server, a, b = site
    session(a, "one")
    b.mount("--claim")
    claim = b.owner()["claim"]
    a.run("fsck", "--cloud", "--repair", "--attach-bucket", a.store)
    check_eq(b.owner()["claim"], claim, "the claim")
    refused("put", a.store, __file__, env=a.env, says=["read-only"])


def test_a_returning_store_keeps_the_last_copy(site):
    server, a, b = site
    session(a, "data", DATA)
    del server.buckets["bucket"][data_object(server)]
    b.run("clone", URL, b.store, "--take-over", "--allow-data-loss")
    b.run("release", b.store)
    refused(*a.args, "--take-over", env=a.env, says=["this store still has"])
    a.mount("--claim")
    aside, = a.litter()
    a.says(f"protofs export '{aside.rstrip('/')}'")
    a.run("export", aside, "--to", b.mnt)
    check_eq(read(f"{b.mnt}/data"), DATA, "the file")


def test_a_mount_that_wrote_nothing_records_its_stop(site):
    _, a, _ = site
    a.mount("--stop-timeout=4min")
    flush(a.mnt)
    a.stop()
    check_eq(a.owner()["state"], "stopped", "the state")


# ---- Refusals --------------------------------------------------------------------------------------

def test_what_cannot_be_claimed(site):
    _, a, _ = site
    for option in "--ro", "--follow", "--take-over", "--claim-from=a":
        a.refuses(option, code=2)


@pytest.mark.parametrize("condition", ["rejected", "ignored"])
def test_a_claim_without_conditional_writes_changes_nothing(site, condition):
    server, a, b = site
    server.conditional, server.overwrites = False, condition == "ignored"

    def is_refused(machine, *args):
        drain(server)
        before = dict(server.buckets["bucket"])
        machine.refuses(*args, says=["conditional writes"])
        check_eq(server.buckets["bucket"], before, "the objects")

    is_refused(a)
    a.mount()
    a.stop()
    is_refused(a)
    is_refused(b, "--claim-from", a.owner()["claim"])
    refused("release", a.store, env=a.env, says=["conditional writes"])


def test_unmounting_a_dead_mount_says_that_it_releases_nothing(site):
    _, a, _ = site
    a.mount("--claim")
    os.killpg(a.daemon.pid, signal.SIGKILL)
    a.daemon.wait(PATIENCE)
    check_in(f"protofs release '{a.store}'", a.run("umount", a.mnt, ok=7).err, "the error")


@pytest.mark.parametrize("lost", [["segments"], ["segments", "journal"]], ids="+".join)
def test_a_repair_gives_up_writes_only_with_claim_from(site, lost):
    _, a, _ = site
    a.mount("--claim")
    a.save("old")
    a.run("flush", a.mnt)
    a.save("new")
    a.kill()
    subprocess.run(["rm", "-r", *lost], cwd=a.store, check=True)
    claim = a.owner()["claim"]
    if "journal" in lost:
        a.refuses("--repair", code=4, says=["older copy"])
    else:
        check_in("without loss", a.run("release", "--repair", a.store, ok=5).err, "the refusal")
        a.refuses("--repair", code=5, says=[f"claim_from={claim}"])
    a.mount("--claim", "--repair", f"--claim-from={claim}")
    a.has("old")
    check_eq(len(a.litter()), 1, "the stores set aside")


def test_check_options_refuses_what_a_mount_refuses(site):
    _, a, _ = site
    for options, code in ("http=bad", 1), ("durability=quorum", 2), ("claim,ro", 2), ("repair", 2), ("disk_max=1", 2):
        for mode in ["--check-options"], []:
            refused(*a.args, *mode, "-o", options, env=a.env, code=code, says=[options[:4]])
    check_eq(a.owner()["state"], "empty", "the bucket")
    check_in(os.path.dirname(a.store), a.run("status", URL, ok=1).err, "the directory searched")
