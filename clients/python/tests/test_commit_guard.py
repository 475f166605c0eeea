"""A failed read never becomes a published root or an empty result."""

import errno
import os
import unittest
from unittest import mock

from support import PlainDirectory

from protofs import ProtofsError, Storage


def failing(name):
    return mock.patch.object(os, name, side_effect=OSError(errno.EIO, "injected"))


class FailedReadTest(unittest.TestCase):
    def setUp(self):
        self.mount = PlainDirectory(self)
        with mock.patch("protofs.space.Mount", return_value=self.mount):
            self.storage = Storage(self.mount.path)
        self.addCleanup(self.storage.close)
        self.old, self.new = (self.storage.push_atom({"n": n}).result() for n in (1, 2))
        self.storage.set_current_root(self.old)

    def check_refused(self):
        with self.assertRaisesRegex(ProtofsError, "nothing was committed"):
            self.storage.set_current_root(self.new)
        self.assertEqual(self.storage.read_current_root().offset, self.old.offset)

    def check_published(self):
        self.storage.set_current_root(self.new)
        self.assertEqual(self.storage.read_current_root().offset, self.new.offset)

    def test_every_attempt_of_the_commit_is_refused(self):
        with self.storage.root_context_manager():
            with failing("pread"):
                self.storage.get_atom(self.old)
            self.check_refused()
            self.check_refused()
        self.check_published()

    def test_a_failure_before_the_lock_counts(self):
        with failing("read"), self.assertRaises(ProtofsError):
            self.storage.read_current_root()
        with self.storage.root_context_manager():
            pass
        self.check_refused()
        self.check_published()

    def test_a_commit_that_raised_does_not_fail_the_next(self):
        with self.assertRaises(ProtofsError), self.storage.root_context_manager(), failing("pread"):
            self.storage.get_bytes(self.old).result()
        self.check_published()

    def test_a_commit_raises_the_failure_and_not_its_effect(self):
        with self.assertRaises(ProtofsError), self.storage.root_context_manager(), failing("pread"):
            self.storage.get_atom(self.old)
            raise ValueError("corrupt")
        self.check_published()

    def test_an_unreadable_configuration_is_not_an_empty_one(self):
        self.assertEqual(self.storage.block_provider.get_config_data().sections(), [])
        os.symlink("space.config", os.path.join(self.mount.space, "space.config"))
        self.assertRaises(ProtofsError, self.storage.block_provider.get_config_data)
