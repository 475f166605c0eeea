"""The storage of ProtoBase 2 on a real mount. tests/e2e/atoms/test_protobase2.py runs each test: storage2.py MNT TEST."""

import errno
import itertools
import json
import os
import subprocess
import sys
import threading
import unittest
import uuid
from unittest import mock

from proto_db import errors
from proto_db.core.atom import AtomPointer

from protofs import Storage, space

MNT = sys.argv.pop(1)


def ref(pointer):
    return {"@ref": [pointer.segment.bytes, pointer.offset, "Thing"]}


def protofs(*args):
    subprocess.run(["protofs", *args], check=True, capture_output=True)


class Tests(unittest.TestCase):
    def setUp(self):
        self.storage = self.enterContext(Storage(MNT))

    def publish(self, value, storage=None):
        storage = storage or self.storage
        return storage.publish_root(storage.push_atom({"s": {"value": value}}), None)

    def failing_swap(self, code, happens, meanwhile=lambda: None):
        """The next swap of the root fails with CODE, after it has taken effect if it HAPPENS."""
        def swap(*args, real=os.setxattr, **kwargs):
            patch.stop()
            if happens:
                real(*args, **kwargs)
            meanwhile()
            raise OSError(code, os.strerror(code))
        patch = mock.patch.object(os, "setxattr", swap)
        patch.start()

    def test_atoms_and_blobs(self):
        atom, blobs = {"s": {"bytes": b"\0", "list": [1.5, None]}}, [b"", b"\xc4\x00", os.urandom(3 << 20)]
        pointer, pointers = self.storage.push_atom(atom), [self.storage.push_blob(blob) for blob in blobs]
        self.storage.flush()
        for reader in self.storage, self.enterContext(Storage(MNT, read_only=True)):
            self.assertEqual([reader.get_atom(pointer), *map(reader.get_blob, pointers)], [atom, *blobs])
            self.assertRaises(errors.ProtoCorruptionError, reader.get_blob, pointer)
            for wrong in *pointers, AtomPointer(uuid.uuid4(), 0), AtomPointer(pointer.segment, 1), AtomPointer(pointer.segment, 1 << 30):
                self.assertRaises(errors.ProtoCorruptionError, reader.get_atom, wrong)
        for call, argument in (self.storage.push_atom, []), (self.storage.push_atom, {"s": object()}), (self.storage.push_blob, ""):
            self.assertRaises(errors.ProtoValidationError, call, argument)
        self.assertRaises(errors.ProtoNotSupportedError, reader.push_blob, b"x")
        self.assertRaises(errors.ProtoNotSupportedError, reader.root_lock)
        self.storage.close()
        self.assertRaises(errors.ProtoClosedError, self.storage.get_atom, pointer)

    def test_epochs_and_versions(self):
        other = self.enterContext(Storage(MNT))
        self.assertIsNone(other.read_root())
        first = self.publish(1)
        self.assertEqual((other.read_root(), first.epoch, first.version), (first, 1, 7))
        pointer = other.push_atom({"s": {"value": {"@unknown": 0}}}, features={"semantic_evolution"})
        self.assertRaises(errors.ProtoConflictError, other.publish_root, pointer, 0)
        self.assertRaises(errors.ProtoCorruptionError, other.publish_root, AtomPointer(uuid.uuid4(), 0), 1)
        other.publish_root(pointer, 1)
        self.assertEqual(self.publish(3).version, 8)
        self.assertEqual([other.publish_outcome(pointer, epoch) for epoch in (1, 2, 3, 4)], [False, True, False, None])
        other.publish_root(pointer, 3, version=10)
        with self.assertRaisesRegex(errors.ProtoNotSupportedError, "format 10, but ProtoBase 2.* up to 9"):
            Storage(MNT)

    def test_the_lock(self):
        def wait(storage):
            with self.assertRaises(errors.ProtoTimeoutError), storage.root_lock(0.05):
                pass
            waited.append(storage)
        waited, other = [], self.enterContext(Storage(MNT))
        with self.storage.root_lock():
            self.assertRaises(errors.ProtoLockingError, self.storage.root_lock().__enter__)
            wait(other)
            thread = threading.Thread(target=wait, args=[self.storage])
            thread.start()
            thread.join()
            pointer = self.storage.push_blob(b"flushed at the release")
            self.storage.flush()
        self.assertEqual((waited, other.get_blob(pointer)), ([other, self.storage], b"flushed at the release"))

    def test_uncertain_outcomes_are_settled(self):
        self.failing_swap(errno.ENOTCONN, happens=False)
        self.assertRaisesRegex(errors.ProtoConflictError, "nothing was committed", self.publish, 0)
        self.assertIsNone(self.storage.read_root())
        self.failing_swap(errno.EIO, happens=True)
        self.assertEqual(self.publish(1), self.storage.read_root())

        def lose_lock_to_another():
            self.storage._lock._drop()
            self.publish("another", self.enterContext(Storage(MNT)))
        self.failing_swap(errno.ENOTCONN, happens=True, meanwhile=lose_lock_to_another)
        self.assertEqual((self.publish(2).epoch, self.storage.read_root().epoch), (2, 3))
        self.failing_swap(errno.ENOTCONN, happens=False, meanwhile=lose_lock_to_another)
        self.assertRaises(errors.ProtoConflictError, self.publish, 4)

        self.failing_swap(errno.ENOSPC, happens=False)
        with self.assertRaisesRegex(errors.ProtoUnexpectedError, "No space left") as caught:
            self.publish(5)
        self.assertNotIsInstance(caught.exception, errors.ProtoOutcomeUnknownError)
        with mock.patch.object(os, "setxattr", side_effect=OSError(errno.ENOTCONN, "")):
            self.assertRaises(errors.ProtoOutcomeUnknownError, self.publish, 5, self.enterContext(Storage(MNT, lock_timeout=0.2)))
        self.assertEqual(self.publish(5).epoch, 5)

    def test_a_collected_atom_is_refused(self):
        with mock.patch.multiple(space, SEGMENT_SIZE=1, SEGMENT_SIZE_MAX=1):
            kept, freed = self.storage.push_atom({"s": {}}), self.storage.push_atom({"s": {}})
            for _ in range(2):
                self.publish(ref(kept))
            protofs("prune", MNT, "--keep-roots", "1", "--yes")
            protofs("gc", MNT, "--atoms", "--compact", "--force")
            self.assertRaisesRegex(errors.ProtoUnexpectedError, "has freed it", self.publish, [ref(freed)])
            self.assertEqual(self.publish(ref(kept)).epoch, 3)

    def test_a_commit_that_does_not_fit_is_given_up(self):
        first = self.publish("small")
        protofs("config", "set", MNT, "quota=2M")
        self.assertRaisesRegex(errors.ProtoUnexpectedError, "quota", self.publish, bytes(3 << 20))
        protofs("gc", MNT, "--atoms", "--compact", "--force")
        self.assertEqual(self.publish(ref(first.pointer)).epoch, 2)

    def test_a_signal_handler_may_raise_anywhere(self):
        """At each point of a commit in turn where Python runs handlers: as a function begins, and after a built-in one."""
        def interrupt(_frame, event, function):
            if event in ("call", "c_return") and function is not sys.setprofile and next(points) == nth:
                raise TimeoutError

        other = self.enterContext(Storage(MNT))
        for nth in itertools.count():
            points, before, pointer = itertools.count(), self.publish("before"), self.storage.push_atom({"s": {}})
            sys.setprofile(interrupt)
            try:
                self.storage.publish_root(pointer, None)
            except errors.ProtoOutcomeUnknownError:
                pass
            except TimeoutError:
                self.assertEqual(other.read_root(), before)
            finally:
                sys.setprofile(None)
            with other.root_lock(5):
                pass
            if next(points) <= nth:
                break
        self.assertGreater(nth, 100)

    def test_a_rollback_is_not_overwritten(self):
        """It takes no lock."""
        first = self.publish("first")
        number = os.readlink(f"{MNT}/.protofs/roots/current")
        second, pointer = self.publish("second"), self.storage.push_atom({"s": {}})
        with self.storage.root_lock():
            self.assertEqual(self.storage.read_root(), second)
            os.symlink(number, f"{MNT}/.protofs/roots/new")
            os.rename(f"{MNT}/.protofs/roots/new", f"{MNT}/.protofs/roots/current")
            self.assertRaises(errors.ProtoConflictError, self.storage.publish_root, pointer, second.epoch)
        self.assertEqual(self.storage.read_root(), first)

    def test_space_root_shows_a_commit_at_once(self):
        for text in "ab":
            self.publish(text)
            with open(f"{MNT}/.protofs/space/space_root", encoding="ascii") as file:
                shown = "{transaction_id}/{offset}".format(**json.load(file))
            self.assertEqual(shown, os.getxattr(f"{MNT}/.protofs/space", "user.protofs.root").decode().split()[1])

    def test_a_wrong_swap_is_refused(self):
        root = self.publish("kept")
        now = os.getxattr(f"{MNT}/.protofs/space", "user.protofs.root").split()[1]
        for value, code in ((b"", errno.EINVAL), (b"x" * 200, errno.EINVAL), (now + b" ", errno.EINVAL), (now + b"\0", errno.EINVAL),
                            (now, errno.ENOLCK), (b"%s %s1" % (now, now), errno.ENOLCK),
                            (f"{uuid.uuid4()}/0 ".encode() + now, errno.ENODATA)):
            with self.subTest(value), self.storage.root_lock(), self.assertRaises(OSError) as caught:
                os.setxattr(f"{MNT}/.protofs/space/space_root.lock", "user.protofs.swap_root", value)
            self.assertEqual(caught.exception.errno, code, value)
        self.assertEqual(self.storage.read_root(), root)

    def test_a_removed_segment_fails_the_commit(self):
        pointer = self.storage.push_atom({"s": {}})
        self.storage.flush()
        self.storage._space._segment.close()  # as after a restart of the daemon
        os.unlink(f"{MNT}/.protofs/space/{pointer.segment}")
        self.assertRaises(errors.ProtoDBError, self.publish, ref(pointer))
        self.assertRaisesRegex(errors.ProtoUnexpectedError, "was removed", self.publish, ref(pointer))
        self.assertEqual(self.publish("new").epoch, 1)


unittest.main()
