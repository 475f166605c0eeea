"""Whichever call of the storage fails, a transaction raises ProtofsError, and not what ProtoBase makes of it."""

import errno
import itertools
import os
import unittest
from unittest import mock

from support import PlainDirectory

from proto_db import ObjectSpace

from protofs import ProtofsError, Storage


def change(database):
    transaction = database.new_transaction()
    items = transaction.get_root_object("items")
    transaction.set_root_object("items", items.set_at("b", "second"))
    transaction.commit()


def keys(database):
    return [key for key, _ in database.new_transaction().get_root_object("items").as_iterable()]


def failing_from(nth, owner, name):
    real, calls = getattr(owner, name), itertools.count()

    def call(*args):
        if next(calls) >= nth:
            raise ProtofsError(errno.EIO, "injected")
        return real(*args)
    return mock.patch.object(owner, name, side_effect=call)


class InterruptedTest(unittest.TestCase):
    def setUp(self):
        mount = PlainDirectory(self)
        with mock.patch("protofs.space.Mount", return_value=mount):
            self.storage = Storage(mount.path)
        self.addCleanup(self.storage.close)
        self.database = ObjectSpace(self.storage).new_database("db")
        first = self.database.new_transaction()
        first.set_root_object("items", first.new_dictionary().set_at("a", "first"))
        first.commit()

    def fail_each_call(self, name):
        root = self.storage.read_current_root()
        for nth in itertools.count():
            with failing_from(nth, self.storage.block_provider, name) as call, mock.patch.object(os, "fsync"):
                try:
                    change(self.database)
                    allowed = [["a", "b"]]
                except ProtofsError:
                    allowed = [["a"], ["a", "b"]]
            self.assertIn(keys(self.database), allowed)
            if call.call_count <= nth:
                self.assertEqual(len(allowed), 1)
                return
            try:
                self.storage.set_current_root(root)
            except ProtofsError:  # the one commit that is refused after a failure
                self.storage.set_current_root(root)

    def test_a_failure_that_the_application_has_caught_fails_only_older_transactions(self):
        older = self.database.new_transaction()
        older.set_root_object("older", 1)
        with failing_from(0, self.storage.block_provider, "read"):
            try:
                change(self.database)
            except ProtofsError:
                pass
        change(self.database)
        self.assertRaisesRegex(ProtofsError, "may be incomplete", older.commit)
        change(self.database)

    def test_a_swallowed_failure_fails_a_newer_transaction(self):
        with failing_from(0, self.storage.block_provider, "read"):
            self.storage.get_atom(self.storage.read_current_root())
        self.assertRaisesRegex(ProtofsError, "may be incomplete", change, self.database)

    def test_appends(self):
        self.fail_each_call("push")

    def test_reads(self):
        self.fail_each_call("read")

    def test_reads_of_the_root(self):
        self.fail_each_call("get_current_root_object")

    def test_syncs(self):
        self.fail_each_call("sync")

    def test_publications(self):
        self.fail_each_call("update_root_object")
