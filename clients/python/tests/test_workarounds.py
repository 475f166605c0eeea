"""When the workarounds apply, and the cases that model.py does not draw."""

import enum
import functools
import hashlib
import heapq
import itertools
import pathlib
import struct
import tempfile
import threading
import unittest
import zoneinfo
from datetime import datetime, timedelta, timezone, tzinfo
from unittest import mock

from support import PlainDirectory

from proto_db import DBObject, ObjectSpace, ProtoValidationException
from proto_db.common import Atom

from protofs import ProtofsError, Storage
from protofs.protobase0 import workarounds


class Customer(DBObject):
    rank = "new"

    def __init__(self, visits=0, **more):
        super().__init__(visits=visits, **more)

    def after_load(self):
        self.visits = self.visits


class Subscriber(Customer):
    def __init__(self, **more):
        super().__init__(greet=self.greeting, **more)

    def greeting(self):
        return f"welcome, {self.rank} customer"


class Note(Atom):
    pass


class OtherZone(tzinfo):
    def utcoffset(self, when):
        return timedelta(hours=1)


class OtherStorage:
    def __init__(self, storage):
        self._storage = storage

    def __getattr__(self, name):
        return getattr(self._storage, name)


class WorkaroundsTest(unittest.TestCase):
    def setUp(self):
        self.storage = self.new_storage()
        self.database = ObjectSpace(self.storage).new_database("db")
        self.transaction = self.database.new_transaction()

    def new_storage(self):
        mount = PlainDirectory(self)
        with mock.patch("protofs.space.Mount", return_value=mount):
            storage = Storage(mount.path)
        self.addCleanup(storage.close)
        return storage

    def read_back(self, value, database=None):
        database = database or self.database
        transaction = database.new_transaction()
        transaction.set_root_object("value", value)
        transaction.commit()
        return database.new_transaction().get_root_object("value")

    def test_none_applies_to_a_protobase_that_is_correct(self):
        self.assertEqual(workarounds.install(Storage), [])

    def test_one_that_does_not_help_is_reported(self):
        with mock.patch.dict(workarounds.WORKAROUNDS, clear=True), self.assertWarnsRegex(RuntimeWarning, "may lose data"):
            workarounds.Workaround(lambda transaction: False)
            workarounds.install(Storage)

    def test_an_attribute_that_would_be_dropped_is_refused(self):
        class Cached(DBObject):
            def __init__(self, **members):
                super().__init__(**members)
                self._cache, self._lock = {}, threading.Lock()

        filled = Cached(transaction=self.transaction)
        filled._cache["key"] = "value"
        for record in DBObject(transaction=self.transaction, _id=7), filled:
            self.assertRaisesRegex(TypeError, "would not store the attribute _", self.read_back, record)
        self.read_back(Cached(transaction=self.transaction))

    def new_zone(self):
        """The machine may have no time zone database."""
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        pathlib.Path(directory.name, "Town").write_bytes(struct.pack(">4s32x2Ii2x4s", b"TZif", 1, 4, 3600, b"CET"))
        zoneinfo.reset_tzpath([directory.name])
        self.addCleanup(zoneinfo.reset_tzpath)
        return zoneinfo.ZoneInfo("Town")

    def test_a_set_finds_a_datetime_with_a_named_zone(self):
        for zone in self.new_zone(), timezone(timedelta(hours=1), "CET"), timezone(timedelta(0), "UTC"), timezone.utc:
            for fold in 0, 1:
                added = datetime(2020, 10, 25, 2, 30, tzinfo=zone, fold=fold)
                members = self.read_back(self.transaction.new_hash_set().add(added))
                [found] = members.as_iterable()
                self.assertEqual(repr(found), repr(added))
                self.assertTrue(members.has(found) and members.has(added))

    def test_a_set_refuses_a_zone_that_cannot_be_stored(self):
        with self.assertRaisesRegex(ProtoValidationException, "a set would not find"):
            self.read_back(self.transaction.new_hash_set().add(datetime(2020, 1, 1, tzinfo=OtherZone())))

    def test_an_uncommitted_object_in_a_closed_segment_is_verified(self):
        provider = self.storage.block_provider
        provider.mount.has_root = lambda number: True
        for when in "before", "during":
            transaction = self.database.new_transaction()
            child = DBObject(transaction=transaction, number=1)
            transaction.set_root_object("value", transaction.new_list().append_last(child))

            def free_child():
                provider.get_new_wal()
                with open(f"{provider.mount.space}/{child.atom_pointer.transaction_id}", "r+b") as segment:
                    segment.seek(child.atom_pointer.offset)
                    segment.write(b"\xff" * 9)

            def free_and_publish(pointer):
                del self.storage.set_current_root
                free_child()
                self.storage.set_current_root(pointer)

            if when == "before":
                free_child()
            else:
                self.storage.set_current_root = free_and_publish
            with self.assertRaisesRegex(ProtofsError, "has freed it"):
                transaction.commit()
            self.assertIsNone(self.database.new_transaction().get_root_object("value"))

    def test_a_committed_object_is_not_verified_again(self):
        self.storage.block_provider.mount.has_root = lambda number: True
        held = self.transaction.new_list().append_last(1)
        self.read_back(held)
        self.storage.block_provider.get_new_wal()
        with mock.patch.object(self.storage, "drop_cache") as verifies:
            self.read_back(self.database.new_transaction().new_list().append_last(held))
        verifies.assert_not_called()

    def test_other_storages_are_left_alone(self):
        space = ObjectSpace(OtherStorage(self.storage))
        space.new_database("second")
        self.assertEqual(space.get_space_history().count, 2)

    def test_an_object_of_another_filesystem_is_refused(self):
        other = ObjectSpace(self.new_storage()).new_database("db")
        foreign = self.read_back(other.new_transaction().new_list().append_last(1), other)
        for value in foreign, self.transaction.new_list().append_last(foreign):
            self.assertRaises(ProtofsError, self.read_back, value)
            self.assertIsNone(self.database.new_transaction().get_root_object("value"))

    def test_a_change_reads_and_writes_a_small_part_of_a_list(self):
        items = self.transaction.new_list()
        for number in range(1000):
            items = items.append_last(number)
        items = self.read_back(items)
        with mock.patch.object(self.storage, "_run", wraps=self.storage._run) as calls:
            self.assertEqual(self.read_back(items.insert_at(500, 0)).count, 1001)
        self.assertLess(calls.call_count, 400)

    def test_the_defaults_of_a_class_do_not_replace_stored_attributes(self):
        items = self.transaction.new_list().append_last(Customer(3)).append_last(Customer(None)).append_last(Customer(rank="old"))
        first, second, third = self.read_back(items).as_iterable()
        self.assertEqual([first.visits, second.visits, third.rank, first.rank, Customer.rank], [3, None, "old", "new", "new"])

    def test_an_assignment_to_a_stored_object_is_refused(self):
        customer = Customer(transaction=self.transaction)
        customer.visits = 1
        for stored in self.read_back(customer), customer:
            self.assertRaisesRegex(ProtoValidationException, "set_at", setattr, stored, "visits", 2)
            self.assertEqual(stored.visits, 1)

    def test_a_deletion_reads_back_or_is_refused(self):
        stored = self.read_back(Customer(3, city="Oslo", transaction=self.transaction))
        self.assertRaisesRegex(ProtoValidationException, "set_at", delattr, stored, "city")
        changed = stored.set_at("visits", 4)
        self.assertRaisesRegex(ProtoValidationException, "default", delattr, changed, "visits")
        del changed.city
        self.assertEqual([(each.city, each.visits) for each in (stored, self.read_back(changed))], [("Oslo", 3), (None, 4)])

    def test_a_subclass_inherits_and_keeps_its_class(self):
        new = Subscriber(transaction=self.transaction)
        self.assertEqual(new.rank, "new")
        changed = self.read_back(self.read_back(new).set_at("rank", "old"))
        self.assertEqual((type(changed), changed.greet()), (Subscriber, "welcome, old customer"))

    def test_a_function_is_refused_unless_the_constructor_assigns_it(self):
        for record in Customer(greet=len), Subscriber().set_at("greet", lambda: ""):
            self.assertRaises(TypeError, self.read_back, self.transaction.new_list().append_last(record))

    def test_a_change_in_place_fails_the_commit(self):
        new = self.transaction
        holders = {
            "root": (lambda value: value, lambda held: held),
            "object": (lambda value: DBObject(new, a=value), lambda held: held.a),
            "atom": (lambda value: Note(new, a=value), lambda held: held.a),
            "list": (lambda value: new.new_list().append_last(0).append_last(value), lambda held: held.get_at(1)),
            "dictionary": (lambda value: new.new_dictionary().set_at("a", DBObject(b=value)), lambda held: held.get_at("a").b),
            "hashes": (lambda value: new.new_hash_dictionary().set_at(1, value), lambda held: held.get_at(1)),
            "set": (lambda value: new.new_hash_set().add(value), lambda held: next(held.as_iterable())),
        }
        changes = [dict.clear, lambda value: heapq.heappush(value["tags"], 0), lambda value: value["tags"].__setitem__(0, True)]
        for (name, (hold, find)), change, how in itertools.product(holders.items(), changes, ("read", "set again", "carried over", "new")):
            with self.subTest(name=name, how=how):
                earlier = self.read_back(hold({"tags": [1]}))
                transaction = self.database.new_transaction()
                held = {"carried over": earlier, "new": hold({"tags": [1]})}.get(how) or transaction.get_root_object("value")
                if how != "read":
                    transaction.set_root_object("value", held)
                change(value := find(held))
                if name == "root" and how != "read":  # it is saved by the commit
                    transaction.commit()
                else:
                    self.assertRaisesRegex(ProtoValidationException, "changed in place", transaction.commit)
                    value = {"tags": [1]}
                self.assertEqual(repr(find(self.database.new_transaction().get_root_object("value"))), repr(value))

    def test_a_change_through_vars_fails_the_commit(self):
        changes = [lambda held: vars(held).update(n=2), lambda held: vars(held).update(added=None),
                   lambda held: (vars(held).update(n=2), held.other), lambda held: (held.n, vars(held).update(n=True)),
                   lambda held: (held.n, vars(held).pop("n"))]
        self.read_back(DBObject(self.transaction, n=1, other=1, child=DBObject(n=1, other=1)))
        for (number, change), is_child in itertools.product(enumerate(changes), (False, True)):
            with self.subTest(number=number, is_child=is_child):
                transaction = self.database.new_transaction()
                stored = transaction.get_root_object("value")
                change(stored.child if is_child else stored)
                self.assertRaisesRegex(ProtoValidationException, "changed in place", transaction.commit)

    def test_a_string_that_was_read_can_be_stored_in_a_list_or_dict(self):
        name = self.read_back(DBObject(self.transaction, name="ada")).name
        self.assertEqual(repr(self.read_back(DBObject(self.transaction, a=[name, {name: [name]}])).a), "['ada', {'ada': ['ada']}]")
        self.assertEqual(self.read_back(self.transaction.new_dictionary().set_at([name], 1)).get_at(["ada"]), 1)
        self.assertTrue(self.read_back(self.transaction.new_hash_set().add([name])).has(["ada"]))

    def test_a_changed_value_can_be_stored_again(self):
        self.read_back(self.transaction.new_dictionary().set_at("a", DBObject(tags=["a"])).set_at("b", {"n": 1}))
        transaction = self.database.new_transaction()
        table = transaction.get_root_object("value")
        user, counts = table.get_at("a"), table.get_at("b")
        user.tags.append("b")
        counts["n"] += 1
        transaction.set_root_object("value", table.set_at("a", user.set_at("tags", user.tags)).set_at("b", counts))
        transaction.commit()
        table = self.database.new_transaction().get_root_object("value")
        self.assertEqual((table.get_at("a").tags, table.get_at("b")), (["a", "b"], {"n": 2}))

    def test_an_assignment_to_a_stored_atom_fails_the_commit(self):
        note = self.read_back(Note(self.transaction, text="old"))
        note.text = "new"
        self.assertRaisesRegex(ProtoValidationException, "changed in place", self.read_back, note)

    def test_a_key_or_member_that_changes_before_it_is_saved_is_not_lost(self):
        key = [5]
        table, members = self.transaction.new_dictionary().set_at([3], 3).set_at(key, 5), self.transaction.new_hash_set().add(key)
        key[0] = 1
        self.assertEqual(list(map(self.read_back(table).get_at, ([3], [5]))), [3, 5])
        self.assertRaisesRegex(ProtoValidationException, "add a copy", self.read_back, members)

    def test_a_lone_surrogate_has_the_same_hash_in_every_process(self):
        members = self.read_back(self.transaction.new_hash_set().add("\udc80"))
        self.assertEqual([key for key, _ in members.content.as_iterable()], [int(hashlib.sha256(b"\xed\xb2\x80").hexdigest(), 16)])

    def test_a_held_object_is_verified_once_after_a_prune(self):
        def reads_to_commit(transaction, value):
            with mock.patch.object(self.storage, "get_atom", wraps=self.storage.get_atom) as calls:
                transaction.set_root_object("value", value.append_last(0))
                transaction.commit()
            return calls.call_count

        held = functools.reduce(lambda items, number: items.append_last(number), range(500), self.transaction.new_list())
        self.read_back(held)
        began_before = self.database.new_transaction()
        self.storage.block_provider.mount.keep_only_root(2)
        self.assertLess(reads_to_commit(began_before, began_before.get_root_object("value")), 100)
        self.assertGreater(reads_to_commit(self.database.new_transaction(), held), 400)
        self.storage.block_provider.mount.keep_only_root(3)
        self.assertLess(reads_to_commit(self.database.new_transaction(), held), 100)

    def test_a_key_is_found_again_or_refused(self):
        table, red = self.transaction.new_dictionary().set_at(0, 0).set_at(2, 2), enum.IntEnum("Colour", "RED").RED
        self.assertEqual(list(map(self.read_back(table.set_at(red, 1)).get_at, [0, 1, red, 2])), [0, 1, 1, 2])
        for key in float("nan"), (1, 2), DBObject():
            self.assertRaises(TypeError, self.read_back, table.set_at(key, 1))

    def test_a_set_keeps_its_members_without_its_index(self):
        members = self.transaction.new_hash_set().add(DBObject(age=1)).add_index("age").remove_index("age")
        self.assertEqual([member.age for member in self.read_back(members).as_iterable()], [1])

    def test_a_set_in_a_set_is_refused(self):
        self.assertRaises(TypeError, self.transaction.new_hash_set().add, self.transaction.new_hash_set())
