"""ProtoBase 2 on real mounts: its storage, the collection of its atoms, and its references in the views.

PROTO_DB=DIR PROTO_DB_PYTHON=PROGRAM uses the real ProtoBase in DIR, and FAULTS=100 injects more faults.
"""
import contextlib
import json
import os
import re
import subprocess
import uuid

import msgpack
import pytest

from cluster_lib import Cluster
from lib import (CHECKOUT, LONG, Store, append, die_with_parent, frame, new_uuid, protofs, publish, put, read, read_text, refused,
                 remove_tree, rng, run, wait_for, write)
from protobase_lib import ENVIRONMENT, ENVIRONMENT_2, PACKAGE, PROTO_DB, PYTHON_2, names, python

FAULTS = int(os.environ.get("FAULTS") or (100 if LONG else 7))
MODEL = [PYTHON_2, f"{PACKAGE}/tests/model2.py"]
OPEN = "import sys, protofs; protofs.Storage(sys.argv[1])"


def model(mnt, steps=0, name="db"):
    """Compares the database with the model, takes STEPS, and returns the number of the last one."""
    return int(run([*MODEL, mnt, name, steps], env=ENVIRONMENT_2).out.split()[-1])


def collect(mnt):
    protofs("prune", mnt, "--keep-roots", "1", "--yes")
    return json.loads(protofs("gc", mnt, "--atoms", "--compact", "--all", "--force", "--json").out)


class Client:
    """Commits until it is killed."""

    def __init__(self, mnt, name, directory):
        self.mnt, self.name, self.log = mnt, name, f"{directory}/{name}"
        self.process = None
        model(mnt, 1, name)

    def start(self):
        with open(self.log, "a") as out, open(f"{self.log}.errors", "a") as err:
            self.process = subprocess.Popen([*MODEL, self.mnt, self.name, str(10**9)], stdout=out, stderr=err, env=ENVIRONMENT_2,
                                            preexec_fn=die_with_parent)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def acknowledged(self):
        steps = [int(line) for line in read_text(self.log).split("\n")[:-1]]
        assert steps == sorted(steps), "an acknowledged commit is lost"
        return steps[-1] if steps else 0

    def wait_for_commits(self):
        def has_committed():
            assert self.process.poll() is None, read_text(f"{self.log}.errors")[-2000:]
            return self.acknowledged() > before + 1
        before = self.acknowledged()
        wait_for(has_committed, f"the commits of {self.name}")


def check_copy(copy, least):
    """LEAST has the lowest step that each database of the COPY may have."""
    with Store(init=False) as restored:
        protofs("restore", copy, restored)
        collect(restored)
        with restored.mount() as mnt:
            assert all(model(mnt, 0, name) >= step for name, step in least.items())


def inject_faults(mounts, leader, restart, directory):
    def kill_client():
        client = rng.choice(clients)
        client.kill()
        client.start()

    def copy(*command):
        least = {client.name: client.acknowledged() for client in clients}
        remove_tree(f"{directory}/copy")
        command[0](*command[1:], f"{leader()}/", f"{directory}/copy")
        check_copy(f"{directory}/copy", least)

    faults = [kill_client, lambda: restart(leader()), lambda: restart(leader()), lambda: restart(rng.choice(mounts)),
              lambda: collect(leader()), lambda: copy(protofs, "backup"), lambda: copy(lambda *paths: run(["rsync", "-a", *paths]))]
    clients = [Client(mnt, f"db{index}-{rng.getrandbits(32)}", directory) for index, mnt in enumerate(mounts)]
    with contextlib.ExitStack() as stack:
        for client in clients:
            client.start()
            stack.callback(client.kill)
        for fault in rng.sample(faults * -(-FAULTS // len(faults)), FAULTS):
            for client in clients:
                client.wait_for_commits()
            fault()
        for client in clients:
            client.wait_for_commits()
    for client in clients:
        assert model(leader(), 0, client.name) >= client.acknowledged()


@pytest.mark.parametrize("name", re.findall(r"def (test_\w+)", read_text(f"{PACKAGE}/tests/storage2.py")))
def test_the_storage(name):
    with Store("--undo=no") as store, store.mount() as mnt:
        run([PYTHON_2, f"{PACKAGE}/tests/storage2.py", mnt, f"Tests.{name}"], env=ENVIRONMENT_2)


@pytest.mark.short
def test_a_database_reads_back_after_a_collection():
    with Store("--undo=no") as store, store.mount() as mnt:
        model(mnt, 20)
        protofs("snapshot", "create", mnt, "twenty")
        model(mnt, 20)
        assert collect(mnt)["compacted_bytes"] > 0
        assert model(mnt, 5) == 45
        mnt.umount()
        protofs("snapshot", "rollback", store, "twenty", "--atoms")
        mnt.start()
        assert model(mnt, 1) == 21


def test_the_example_of_the_guide():
    example = re.search(r"```python\n(.*?)```", read_text(f"{CHECKOUT}/docs/guide/protobase.md"), re.S)[1]
    with Store() as store, store.mount() as mnt:
        assert run([PYTHON_2, "-c", example.replace("/srv/data", str(mnt))], env=ENVIRONMENT_2).out == "hello\n"
        assert run(["grep", "-rl", "hello", mnt / ".protofs/atoms"]).out


def test_a_database_is_restored_to_a_time():
    with Store(init=False) as store, Store(init=False) as restored:
        protofs("create", store, "--cloud", url := f"file://{store.base}/bucket")
        with store.mount() as mnt:
            model(mnt, 5)
            protofs("flush", mnt)
            time = run(["date", "-Ins"]).out.strip().replace(",", ".")
            model(mnt, 5)
            collect(mnt)
            protofs("flush", mnt)
        protofs("restore", url, restored, "--at", time)
        with restored.mount() as mnt:
            assert model(mnt, 1) == 6


def test_commits_survive_faults(tmp_path):
    def restart(_):
        mnt.kill9()
        mnt.start()

    with Store() as store, store.mount() as mnt:
        inject_faults([mnt, mnt], lambda: mnt, restart, tmp_path)


def test_commits_on_every_member_survive_faults(tmp_path):
    def restart(member):
        member.kill9()
        member.start()
        cluster.wait_in_sync()

    with Cluster() as cluster:
        inject_faults(cluster.members, cluster.leader, restart, tmp_path)


def test_each_member_reads_the_newest_commit():
    program = """
import sys, protofs
storages = [protofs.Storage(mnt) for mnt in sys.argv[1:]]
for number in range(300):
    writer = storages[number % 3]
    root = writer.publish_root(writer.push_atom({"s": {}}), number)
    assert [storage.read_root() for storage in storages] == [root] * 3"""
    with Cluster() as cluster:
        run([PYTHON_2, "-c", program, *cluster.members], env=ENVIRONMENT_2)


def test_only_the_same_mount_is_read(tmp_path):
    program = """
import subprocess, sys, protofs
storage = protofs.Storage(sys.argv[1])
subprocess.run(["protofs", "umount", sys.argv[1]], check=True)
subprocess.run(["protofs", "mount", sys.argv[2], sys.argv[1]], check=True)
try:
    storage.read_root()
finally:
    subprocess.run(["protofs", "umount", sys.argv[1]], check=True)"""
    with Store() as store, store.mount() as mnt, Store() as other:
        model(mnt, 1)
        run(["cp", "-a", mnt, tmp_path / "copy"])
        assert "protofs restore" in run([PYTHON_2, "-c", OPEN, tmp_path / "copy"], env=ENVIRONMENT_2, ok=1).err
        assert "another store is mounted" in run([PYTHON_2, "-c", program, mnt, other], env=ENVIRONMENT_2, ok=1).err


def test_an_object_may_resemble_a_pointer():
    with Store() as store, store.mount() as mnt:
        publish(mnt, put(mnt, msgpack.packb({"t": 1, "oid": bytes(16), "s": {"transaction_id": str(new_uuid()), "offset": 0}}), "msgpack"))
        collect(mnt)


def test_a_read_only_mount_is_read():
    with Store() as store, store.mount() as mnt:
        model(mnt, 3)
        mnt.remount("ro")
        assert model(mnt) == 3
        assert "ProtoNotSupportedError" in run([*MODEL, mnt, "db", 1], env=ENVIRONMENT_2, ok=1).err


@pytest.mark.parametrize("spelling", ["bytes", "hex", "json"])
@pytest.mark.parametrize("holder", ["root", "record"])
def test_the_collector_follows_references(spelling, holder):
    with Store("--undo=no") as store, store.mount() as mnt:
        segment, atom = uuid.UUID(str(new_uuid())), frame(b"x" * 3000)
        append(mnt / f"space/{segment}", atom * 4, sync=True)
        value = {"s": [{"@ref": [segment.bytes if spelling == "bytes" else segment.hex, len(atom), 6]}]}
        payload, kind = (json.dumps(value).encode(), "json") if spelling == "json" else (msgpack.packb(value), "msgpack")
        if holder == "record":
            write(mnt / f"atoms/by-name/holder.{kind}", payload)
        publish(mnt, put(mnt, payload if holder == "root" else b"\x80" if kind == "msgpack" else b"{}", kind))
        collect(mnt)
        assert [name for name in os.listdir(mnt / f"atoms/{segment}") if name.isdigit()] == [str(len(atom))]


def test_the_collector_refuses_a_newer_format():
    with Store() as store, store.mount() as mnt:
        model(mnt, 1)
        head = json.loads(read(os.path.realpath(mnt / ".protofs/roots/current.d").removesuffix(".d")))
        assert head["needs_collector"] == {"transaction_id": str(uuid.UUID(int=0)), "offset": 7}
        head["needs_collector"]["offset"] = 10
        publish(mnt, put(mnt, json.dumps(head).encode(), "json"))
        refused("gc", mnt, "--atoms", "--force", says=["format 10", "up to 9", "upgrade protofs"])


def test_standard_tools_follow_references():
    with Store() as store, store.mount() as mnt:
        model(mnt, 1)
        top = mnt / ".protofs/roots/current.d/root"
        atom = os.path.realpath(top).removesuffix(".d")
        text = protofs("cat", mnt, atom, "--json").out
        assert text == read_text(f"{atom}.json")
        pointer = re.search(r'"@ref": "(.*)"', text)[1]
        assert protofs("cat", mnt, pointer, text=False).out == read(mnt / f"atoms/{pointer}")
        assert f"{pointer}.d" in run(["find", f"{top}/", "-type", "l", "-printf", "%l\n"]).out
        assert run(["find", "-L", mnt / ".protofs/roots/current.d/", "-type", "l"]).out == "", "a link dangles"
        assert "browse" in names("ls", mnt, ok=1).err


def test_each_version_names_the_other(tmp_path):
    with Store() as new, new.mount() as new_mnt, Store() as old, old.mount() as old_mnt:
        model(new_mnt, 1)
        python("import sys, proto_db, protofs; proto_db.ObjectSpace(protofs.Storage(sys.argv[1])).new_database('db')", old_mnt)
        assert "a database of ProtoBase 2, which ProtoBase 0.1.0 cannot read" in python(OPEN, new_mnt, ok=1).err
        assert "a database of ProtoBase 0.1.0, which ProtoBase 2.0" in run([PYTHON_2, "-c", OPEN, old_mnt], env=ENVIRONMENT_2, ok=1).err
    for version, said in ("3.1", "but ProtoBase 3.1 is installed"), ("2.9", "ProtoBase 2.9 is installed in an unknown revision"):
        write(tmp_path / "proto_db.py", f"__version__ = '{version}'".encode())
        error = python(OPEN, tmp_path, env={**ENVIRONMENT, "PYTHONPATH": f"{PACKAGE}:{tmp_path}"}, ok=1).err
        assert "needs ProtoBase 2 or 0.1.0" in error and said in error and PROTO_DB not in error
