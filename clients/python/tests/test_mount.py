"""Errors say why, and nobody publishes without the lock."""

import errno
import fcntl
import os
import pickle
import threading
import time
import unittest
from unittest import mock

from support import PlainDirectory

from protofs import BlockProvider, Mount, ProtofsError
from protofs.protobase0.names import decode, encode
from protofs.root_lock import RootLock


class ReasonTest(unittest.TestCase):
    def setUp(self):
        self.mount = PlainDirectory(self)

    def failure(self, code):
        with self.assertRaises(ProtofsError) as caught, self.mount.explaining("cannot do it"):
            raise OSError(code, "")
        self.assertEqual(caught.exception.errno, code)
        return caught.exception

    def test_the_reason_is_that_of_the_last_failure_with_this_errno(self):
        self.mount.write_ctl("last-error", f"{errno.EIO} something else\n")
        self.assertEqual(self.failure(errno.ENOSPC).reason, "")
        self.mount.write_ctl("last-error", f"{errno.ENOSPC} disk_max is reached\n")
        error = self.failure(errno.ENOSPC)
        self.assertEqual(error.reason, "disk_max is reached")
        self.assertEqual(str(error), "cannot do it: No space left on device: disk_max is reached")
        self.assertEqual(str(pickle.loads(pickle.dumps(error))), str(error))

    def test_a_read_only_mount_says_why(self):
        self.assertEqual(self.failure(errno.EROFS).reason, "it is mounted read-only")
        self.mount.write_ctl("stats.json", '{"read_only_reason": "it is a clone"}')
        self.assertEqual(self.failure(errno.EROFS).reason, "it is a clone")

    def test_the_files_are_somebody_elses(self):
        self.assertEqual(self.failure(errno.EACCES).reason, "")
        with mock.patch.object(os, "access", lambda _, mode: mode == os.R_OK):
            self.assertIn(f"only user {os.geteuid()} may write", self.failure(errno.EACCES).reason)

    def test_no_store_is_mounted(self):
        with self.assertRaisesRegex(ProtofsError, "run `protofs mount STORE .*`"):
            Mount(self.mount.path)
        with self.assertRaisesRegex(ProtofsError, "No such file or directory"):
            Mount("/nowhere")

    def test_another_store_is_mounted_there(self):
        self.mount.store = "the store of before"
        with self.assertRaisesRegex(ProtofsError, "another store"), self.mount.opened_space():
            pass


class RootTest(unittest.TestCase):
    def test_an_unmounted_store_is_no_new_one(self):
        mount = PlainDirectory(self)
        with mock.patch("protofs.space.Mount", lambda where: mount):
            provider = BlockProvider(mount.path)
        self.assertIsNone(provider.get_current_root_object())
        mount.mounted = False
        with self.assertRaises(ProtofsError):
            provider.get_current_root_object()


class RootLockTest(unittest.TestCase):
    def setUp(self):
        self.mount = PlainDirectory(self)

    def locked_elsewhere(self):
        with open(os.path.join(self.mount.space, "space_root.lock"), encoding="utf-8") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def test_the_same_thread_may_enter_again(self):
        lock = RootLock(self.mount, 60)
        with lock:
            with lock:
                self.assertTrue(self.locked_elsewhere())
            self.assertTrue(self.locked_elsewhere())
        self.assertFalse(self.locked_elsewhere())

    def test_who_does_not_get_it_does_not_go_on(self):
        with RootLock(self.mount, 60):
            with self.assertRaisesRegex(ProtofsError, "another process has held"), RootLock(self.mount, 0.01):
                self.fail("two have the lock")

    def test_a_daemon_that_dies_takes_the_lock_along(self):
        lock, real_close = RootLock(self.mount, 0.5), os.close

        def close(file):
            real_close(file)
            raise OSError(errno.ENOTCONN, "")
        with lock:
            broken = mock.patch.object(os, "close", close)
            broken.start()
        broken.stop()
        entered = []

        def enter():
            with lock:
                entered.append(1)
        other = threading.Thread(target=enter)
        other.start()
        other.join()
        self.assertEqual(entered, [1], "another thread gets the lock")

    def test_threads_wait_for_each_other(self):
        lock, inside, most = RootLock(self.mount, 60), [], []

        def work():
            for _ in range(5):
                with lock:
                    inside.append(1)
                    most.append(len(inside))
                    time.sleep(0)  # sleeps: yields to the other threads
                    inside.pop()
        threads = [threading.Thread(target=work) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(most, [1] * 20)


class EncodeTest(unittest.TestCase):
    def test_names_of_keys(self):
        for key, name in (("ada", "ada"), ("a/b", "a%2Fb"), ("100%", "100%25"), ("", "%"), ("..", "%2E%2E"),
                          (".x.y", "%2Ex.y"), ("a\nb", "a%0Ab"), ("\x9b", "%C2%9B"), (5, "5"), ("漢", "漢")):
            self.assertEqual(encode(key), name)
            self.assertEqual(decode(name), str(key))


if __name__ == "__main__":
    unittest.main()
