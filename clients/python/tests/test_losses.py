"""After a failover a storage goes on, but publishes nothing that depends on bytes that were never written."""

import errno
import os
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from support import PlainDirectory

from protofs import ProtofsError, Storage


def reference(pointer):
    return {"items": [{"transaction_id": str(pointer.transaction_id), "offset": pointer.offset}]}


class FailoverTest(unittest.TestCase):
    def setUp(self):
        mount = PlainDirectory(self)
        with mock.patch("protofs.space.Mount", return_value=mount):
            self.storage = Storage(mount.path)
        self.durable = self.commit({"n": 1})
        self.other = ThreadPoolExecutor(1)
        self.addCleanup(self.other.shutdown)
        self.other.submit(self.storage.push_bytes, b"of another thread").result().result()
        self.lost = self.storage.push_atom({"n": 2}).result()

    def commit(self, atom):
        with self.storage.root_context_manager():
            pointer = self.storage.push_atom(atom).result()
            self.storage.set_current_root(pointer)
        return pointer

    def fail_with(self, code):
        """From now on the segment cannot be opened for writing. The commit in progress fails."""
        real_open = os.open

        def refusing_open(path, flags, *args, **kwargs):
            if path == str(self.lost.transaction_id) and flags & os.O_RDWR:
                raise OSError(code, "injected")
            return real_open(path, flags, *args, **kwargs)
        patch = mock.patch.object(os, "open", refusing_open)
        patch.start()
        self.addCleanup(patch.stop)
        with mock.patch.object(os, "write", side_effect=OSError(errno.ESTALE, "injected")):
            self.assertRaises(ProtofsError, self.storage.set_current_root, self.lost)
        return patch

    def test_the_next_commit_succeeds(self):
        self.fail_with(errno.EROFS)
        pointer = self.commit(reference(self.durable))
        self.assertNotEqual(pointer.transaction_id, self.lost.transaction_id)
        self.assertEqual(self.storage.get_atom(self.storage.read_current_root()).result(), reference(self.durable))
        self.storage.close()

    def test_nothing_can_point_at_lost_bytes(self):
        self.fail_with(errno.EROFS)
        self.assertRaisesRegex(ProtofsError, "leader changed", self.commit, reference(self.lost))
        self.assertRaisesRegex(ProtofsError, "leader changed", self.storage.set_current_root, self.lost)
        self.assertEqual(self.storage.read_current_root().offset, self.durable.offset)
        self.commit({"n": 3})
        self.storage.close()

    def test_another_thread_learns_of_its_loss_once(self):
        self.fail_with(errno.EROFS)
        self.commit({"n": 3})
        self.assertRaisesRegex(ProtofsError, "leader changed", self.other.submit(self.commit, {"n": 4}).result)
        self.other.submit(self.commit, {"n": 4}).result()
        self.storage.close()

    def test_a_flush_does_not_hide_a_loss(self):
        self.fail_with(errno.EROFS)
        self.assertRaisesRegex(ProtofsError, "leader changed", self.other.submit(self.storage.flush_wal).result)
        self.storage.close()

    def test_other_errors_lose_nothing(self):
        patch = self.fail_with(errno.ENOTCONN)
        self.assertRaises(ProtofsError, self.commit, {"n": 3})
        patch.stop()
        self.commit(reference(self.lost))
        self.assertEqual(self.storage.get_atom(self.lost).result(), {"n": 2})
        self.storage.close()


if __name__ == "__main__":
    unittest.main()
