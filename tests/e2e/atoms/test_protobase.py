"""The Python package in clients/python on real mounts: commits survive, names are found, errors say why.

ProtoBase's own package is not needed: a stand-in with the same interfaces calls the storage as that does.
PROTO_DB=DIR runs all of it with the real one, which lies in DIR.
"""
import json
import os
import re
import subprocess

import pytest

from cloud_lib import settle
from lib import LONG, Store, check, check_eq, check_in, let_time_pass, protofs, read_text, rng, run, temporary_dir
from protobase_lib import ALONE, ENVIRONMENT, PACKAGE, Clients, check_commits_while_removing, names, python

ROUNDS = int(os.environ.get("ROUNDS") or (8 if LONG else 4))

SHOP = """
import sys
from proto_db import ObjectSpace
from protofs import Storage
space = ObjectSpace(Storage(sys.argv[1]))
shop = space.new_database("shop")
change = shop.new_transaction()
ada = change.new_dictionary().set_at("city", "London").set_at("visits", 3)
customers = change.new_dictionary().set_at("a/b", "slash").set_at("ada", ada)
change.set_root_object("customers", customers)
change.commit()
space.close()
"""


@pytest.mark.short
def test_the_package_passes_its_own_tests():
    run(["/usr/bin/python3", "-m", "unittest", "discover", f"{PACKAGE}/tests"], env=ENVIRONMENT)


def test_the_program_of_the_manual_runs():
    with open(os.path.join(PACKAGE, "../../docs/reference/protobase-0.1.md")) as file:
        program = re.search(r"```python\n(.*?)```", file.read(), re.S)[1]
    with Store() as store, store.mount() as mnt:
        check_in("/srv/data", program, "the program")
        done = python(program.replace("/srv/data", str(mnt)))
        check_eq(done.out, "hello\n", "its output")
        check_eq(names("cat", mnt, "shop/greeting").out, "hello\n", "what it has committed")


def test_no_acknowledged_commit_is_lost():
    with Store() as store, store.mount("fence_root", "strict_root") as mnt:
        clients = Clients(store, mnt)
        for _ in range(ROUNDS):
            clients.start()
            clients.wait_for_commits(rng.randrange(1, 4))
            let_time_pass(rng.random() * 0.02, "the kill lands anywhere in a commit")
            victims = rng.choice(["clients", "daemon", "daemon", "both"])
            if victims != "daemon":
                clients.kill9()
            if victims != "clients":
                mnt.kill9()
                mnt.start()
        # Each commit builds on all before it: one that was lost is missing to the end.
        clients.start()
        clients.wait_for_commits(1)
        clients.kill9()
        print(f"      {clients.check()} commits in {ROUNDS} rounds")


def test_a_commit_is_whole_or_fails_whatever_is_removed():
    with Store() as store, store.mount() as mnt:
        check_commits_while_removing(mnt, mnt)


HOLDER = """
import subprocess, sys
from proto_db import DBObject, ObjectSpace
from protofs import ProtofsError, Storage
mnt, freed, when = sys.argv[1:]
def commit(shop, name, make):
    change = shop.new_transaction()
    change.set_root_object(name, make(change))
    change.commit()
    return change
def commit_elsewhere(**roots):
    with Storage(mnt) as storage:
        for name, make in roots.items():
            commit(ObjectSpace(storage).open_database("shop"), name, make)
def prune():
    subprocess.run(["protofs", "prune", mnt, "--keep-roots", "1", "--yes"], check=True, stdout=subprocess.DEVNULL)
def collect():
    subprocess.run(["protofs", "gc", mnt, "--atoms", "--compact", "--force"], check=True, stdout=subprocess.DEVNULL)
def large(change, letter):
    return DBObject(transaction=change, text=letter * 100_000)
with Storage(mnt) as storage:
    ObjectSpace(storage).new_database("shop")
commit_elsewhere(kept=lambda change: large(change, "k"), draft=lambda change: large(change, "d"))
if freed == "child":  # the dead parent stays, because its segment is not worth compacting
    commit_elsewhere(ballast=lambda change: large(change, "b"),
                     draft=lambda change: DBObject(transaction=change, child=change.get_root_object("draft")))
shop = ObjectSpace(Storage(mnt)).open_database("shop")
reader = shop.new_transaction()
kept, draft = reader.get_root_object("kept"), reader.get_root_object("draft")
change = shop.new_transaction()
change.set_root_object("archive", change.new_list().append_last(kept).append_last(draft))
commit_elsewhere(draft=lambda change: None)
if when != "pruned during":
    prune()
def collect_and_publish(pointer):
    del change.storage.set_current_root
    prune()
    collect()
    change.storage.set_current_root(pointer)
if when == "before":
    collect()
else:
    change.storage.set_current_root = collect_and_publish
try:
    change.commit()
except ProtofsError as error:
    print(error)
assert shop.new_transaction().get_root_object("archive") is None
commit(shop, "archive", lambda change: kept)
prune()
collect()
print(str(shop.new_transaction().get_root_object("archive").text)[:4])
"""


@pytest.mark.parametrize("freed", ["object", "child"])
@pytest.mark.parametrize("when", ["before", "during", "pruned during"])
def test_a_commit_of_an_object_that_compaction_has_freed_fails(freed, when):
    with Store("--undo=no") as store, store.mount() as mnt:
        error, kept = python(HOLDER, mnt, freed, when).out.splitlines()
        check_in("`protofs gc` has freed it", error, "why the commit fails")
        check_eq(kept, "kkkk", "a held object that is still reachable")


def test_no_value_stops_garbage_collection():
    with Store() as store, store.mount() as mnt:
        python(SHOP + """
import functools, uuid
space = ObjectSpace(Storage(sys.argv[1]))
change = space.open_database("shop").new_transaction()
segments = uuid.uuid4(), space.storage.read_current_root().transaction_id
events = change.new_list().append_last(functools.reduce(lambda inner, _: [inner], range(200), []))
for event in ({"transaction_id": str(segment), "offset": offset} for segment in segments for offset in (1, -1, "late", 2 ** 70)):
    events = events.append_last(event).append_last([{"className": "List", **event}])
change.set_root_object("events", events)
change.commit()
space.close()
""", mnt)
        protofs("prune", mnt, "--keep-roots", "1", "--yes")
        check_in("ignored   16 maps", protofs("gc", mnt, "--atoms", "--compact", "--force").out, "the report")
        check_eq(names("cat", mnt, "shop/customers/ada/city").out, "London\n", "an object beside them")


def test_the_first_transaction_after_a_restart_commits():
    program = """
import sys
from proto_db import ObjectSpace
from protofs import ProtofsError, Storage
shop = ObjectSpace(Storage(sys.argv[1])).new_database("shop")
def change():
    transaction = shop.new_transaction()
    transaction.set_root_object("items", transaction.new_list().append_last(1))
    return transaction
for line in sys.stdin:
    try:
        eval(line)
        print("done", flush=True)
    except ProtofsError:
        print("failed", flush=True)
"""
    with Store() as store, store.mount() as mnt, subprocess.Popen(["/usr/bin/python3", "-c", program, str(mnt)], env=ENVIRONMENT, text=True,
                                                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        def answer(line):
            print(line, file=client.stdin, flush=True)
            return client.stdout.readline().strip()

        for meanwhile in None, "interrupted.commit()", "change().commit()":
            check_eq(answer("change().commit(), (interrupted := change())"), "done", "a commit")
            mnt.kill9()
            if meanwhile:
                check_eq(answer(meanwhile), "failed", "a commit without a daemon")
            mnt.start()
            check_eq(answer("change().commit()"), "done", f"the first commit after {meanwhile}")


def test_a_read_only_clone_opens():
    with Store() as store:
        bucket = f"file://{store.base}/bucket"
        with store.mount(f"cloud={bucket}") as mnt:
            python(SHOP, mnt)
            protofs("umount", mnt, "--flush")
            mnt.daemon.wait()
            mnt.ended()
        with Store(init=False) as copy:
            protofs("clone", bucket, copy)
            with copy.mount() as mnt:
                done = python("""
import sys
from proto_db import ObjectSpace
from protofs import ProtofsError, Storage
space = ObjectSpace(Storage(sys.argv[1]))
shop = space.open_database("shop")
print(shop.new_transaction().get_root_object("customers").get_at("ada").get_at("city"))
change = shop.new_transaction()
change.set_root_object("greeting", "hello")
try:
    change.commit()
except ProtofsError as error:
    print(error)
""", mnt)
                city, error = done.out.splitlines()
                check_eq(city, "London", "what the clone has")
                check_in("the store is read-only: it is a clone", error, "why it takes no commit")
                check_eq(names("cat", mnt, "shop/customers/ada/visits").out, "3\n", "a name on the clone")


def test_objects_are_what_the_cloud_holds():
    with Store("--compression=none") as store, store.mount(f"cloud=file://{store.base}/bucket") as mnt:
        python(SHOP, mnt)
        settle(mnt)
        done = python("""
import dataclasses, json, sys
import protofs
print(json.dumps([dataclasses.asdict(found) for found in protofs.objects(sys.argv[1])], default=str))
""", mnt, env=ALONE)
        listed = json.loads(protofs("ls", mnt, "cloud", "--json").out)
        found = json.loads(done.out)
        check_eq([o["key"] for o in found], [o["key"] for o in listed], "their keys")
        check(any(o["key"].startswith("wal/") for o in found), "no segment is there")
        for one in found:
            check_eq(one["size"], os.path.getsize(f"{store.base}/bucket/{one['key']}"), f"the size of {one['key']}")
            check(one["last_modified"].startswith("20") and one["is_cached"] is False, f"wrong: {one}")
    with Store() as store:
        done = python("import protofs, sys; list(protofs.objects(sys.argv[1]))", store, env=ALONE, ok=1)
        check_in("the store has no bucket", done.err, "the error without a cloud")


def test_names_lead_to_objects():
    with Store() as store, store.mount() as mnt:
        check_in("no program has committed there yet", names("ls", mnt, ok=1).err, "the error in a new store")
        python(SHOP, mnt)
        check_eq(names("ls", mnt).out, "shop/\n", "the databases")
        check_eq(names("ls", mnt, "shop/customers").out, "a%2Fb\nada/\n", "the names in a dictionary")
        check_eq(names("ls", "-l", mnt, "shop/customers/ada/").out.split(),
                 ["city", '"London"', "visits", "3"], "ls -l")
        check_eq(names("cat", mnt, "shop/customers/a%2Fb").out, "slash\n", "a name with a slash")
        check_eq(json.loads(names("cat", mnt, "shop").out),
                 {"customers": {"a/b": "slash", "ada": {"city": "London", "visits": 3}}}, "a database")
        check_eq(names("cat", "--root", "1", mnt, "shop").out, "{}\n", "the database as it was made")
        check_in("it has a%2Fb, ada", names("cat", mnt, "shop/customers/bob", ok=1).err, "the error for a wrong name")
        for wrong in ([], ["ls"], ["rm", mnt], ["cat", mnt, "a", "b"]):
            check_in("usage: python -m protofs", names(*wrong, ok=2).err, f"python -m protofs {wrong}")
        protofs("root", mnt, "set", protofs("put", mnt, "-", input="bytes").out.strip())
        check_in("not written by ProtoBase", names("ls", mnt, ok=1).err, "the error for a root that is not ProtoBase's")


@pytest.mark.short
def test_a_directory_without_a_mount_is_refused():
    with Store() as store, temporary_dir() as empty:
        for where, says in ((empty, f"`protofs mount STORE {empty}`"), (store, f"`protofs mount {store} MNT`")):
            done = python("import sys, protofs; protofs.Storage(sys.argv[1])", where, ok=1)
            check_in(says, done.err, "what to do")
        check_eq(os.listdir(empty), [], "what was written there")
        with store.mount() as mnt:
            check_in(f"mounted at {mnt}; name that", names("ls", mnt / "wal", ok=1).err, "a directory in a mount")
            mnt.kill9(clean=False)
            check_in("its daemon has exited", names("ls", mnt, ok=1).err, "a mount whose daemon has died")
            mnt.clean()


@pytest.mark.short
def test_errors_carry_the_reason_of_the_daemon():
    with Store() as store, store.mount() as mnt:
        done = python("""
import sys, uuid
from proto_db.common import AtomPointer
from protofs import BlockProvider, ProtofsError
try:
    BlockProvider(sys.argv[1]).update_root_object(AtomPointer(uuid.uuid4(), 0))
except ProtofsError as error:
    print(error.reason)
""", mnt)
        check_in("which does not exist", done.out, "why a root into nowhere is refused")
        check_in(done.out.strip(), read_text(mnt / ".ctl/errors"), ".ctl/errors")


@pytest.mark.short
def test_the_installed_package_has_the_version_of_the_program():
    with temporary_dir() as prefix:
        run(["cmake", "--install", os.environ["PROTOFS_BUILD"], "--prefix", prefix, "--component", "python"])
        done = run(["/usr/bin/python3", "-m", "protofs", "--version"], cwd="/",
                   env={**ALONE, "PYTHONPATH": f"{prefix}/lib/python3/dist-packages"})
        check_eq(done.out.strip(), protofs("version").out.split()[1], "the version")
    done = python("from protofs import Storage", env=ALONE, ok=1)
    check_in("ImportError: protofs.Storage needs ProtoBase", done.err, "the error where proto_db is not installed")
