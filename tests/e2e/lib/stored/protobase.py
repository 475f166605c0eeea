"""Archives the space/ that the real ProtoBase writes through a released Python package, for test_protobase_model.py.

    PROTO_DB=DIR PYTHONPATH=tests/e2e/lib python3 -m stored.protobase \
        <the released clients/python> tests/e2e/stores/protobase/<version>.tar.xz
"""
import os
import sys

from lib import Store, run
from protobase_lib import python

_OPEN = """
import sys
from proto_db import DBObject, ObjectSpace
from protofs import Storage
space = ObjectSpace(Storage(sys.argv[1]))
KEYS = [*range(10), *"qwertyuiop", 2**60, 2**60 + 1]
"""

_WRITE = _OPEN + """
shop = space.new_database("shop")
for _ in range(3):
    change = shop.new_transaction()
    change.set_root_object("all", "read")
    change.commit()
change = shop.new_transaction()
items, table, members = change.new_list(), change.new_dictionary(), change.new_hash_set().add(change.get_root_object("all"))
for key in KEYS:
    items, table, members = items.append_last(key), table.set_at(key, key), members.add(key)
change.set_root_object("all", DBObject(transaction=change, items=items, table=table, members=members))
change.commit()
space.close()
"""

READ_AND_CHANGE = _OPEN + """
for new in "a", "z":
    change = space.open_database("shop").new_transaction()
    old = change.get_root_object("all")
    change.set_root_object("all", old.set_at("items", old.items.append_last(new)).set_at("table", old.table.set_at(new, new))
                           .set_at("members", old.members.add(new)))
    change.commit()
    assert list(old.items.as_iterable()) == list(map(old.table.get_at, KEYS)) == KEYS
    assert set(old.members.as_iterable()) == {"read", *KEYS}
    assert all(map(old.members.has, [*KEYS, *old.members.as_iterable()]))
    assert space.get_space_history().count == 1
    KEYS.append(new)
"""

if __name__ == "__main__":
    with Store() as store, store.mount() as mnt:
        python(_WRITE, mnt, env={**os.environ, "PYTHONPATH": f"{sys.argv[1]}:{os.environ['PROTO_DB']}"})
        names = sorted(set(os.listdir(mnt / "space")) - {"space_root.lock"})
        run(["tar", "--create", "--xz", "--numeric-owner", "--file", sys.argv[2], "-C", mnt / "space", *names])
