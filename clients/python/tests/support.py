"""What the tests share: the package's folder, proto_db or its stand-in, and a directory that passes for a mount."""

import os
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.dirname(HERE), os.environ.get("PROTO_DB") or os.path.join(HERE, "double")]

from protofs.mount import Mount  # noqa: E402  (found by the line before)


class PlainDirectory(Mount):
    """No filesystem of ours is needed to see what happens when system calls fail."""

    def __init__(self, test):
        self.mounted = True
        self._directory = tempfile.TemporaryDirectory()
        test.addCleanup(self._directory.cleanup)
        for name in ("space", "roots", ".ctl"):
            os.mkdir(os.path.join(self._directory.name, name))
        super().__init__(self._directory.name)
        with open(os.path.join(self.space, "space_root.lock"), "w", encoding="utf-8"):
            pass
        self.keep_only_root(1)

    def keep_only_root(self, number):
        """As a prune does. Commits do not change roots/ here."""
        roots = os.path.join(self.path, "roots")
        for name in os.listdir(roots):
            os.unlink(os.path.join(roots, name))
        os.symlink(str(number), os.path.join(roots, "current"))
        with open(os.path.join(roots, str(number)), "w", encoding="utf-8"):
            pass

    def _has_standard_layout(self):
        return True

    def _read_store(self, where):
        return "the store" if self.mounted else super()._read_store(where)

    def write_ctl(self, name, text):
        with open(os.path.join(self.path, ".ctl", name), "w", encoding="utf-8") as file:
            file.write(text)
