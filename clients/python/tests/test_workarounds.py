"""When the workarounds apply, and the cases that model.py does not draw."""

import enum
import unittest
from unittest import mock

from support import PlainDirectory

from proto_db import DBObject, ObjectSpace, ProtoValidationException

from protofs import ProtofsError, Storage, workarounds


class Customer(DBObject):
    rank = "new"

    def __init__(self, visits=0, **more):
        super().__init__(visits=visits, **more)

    def after_load(self):
        self.visits = self.visits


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
        with mock.patch("protofs.provider.Mount", return_value=mount):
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
