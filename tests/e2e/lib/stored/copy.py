"""Archives a plain copy of a portable mount, for test_copy_back.py.

    PROTOFS=<the released program> PYTHONPATH=tests/e2e/lib python3 -m stored.copy tests/e2e/stores/copies/<version>.tar.xz
"""
import sys

from lib import Pointer, Store, append, frame, new_uuid, protofs, run, write

if __name__ == "__main__":
    with Store("--portable") as store, store.mount() as mnt:
        segment = new_uuid()
        write(mnt / "hello.txt", b"hi\n", sync=True)
        write(mnt / "space/notes", b"aux\n", sync=True)
        write(mnt / "atoms/in/ada.json", b'{"name": "ada"}\n')
        append(mnt / f"space/{segment}", frame(b"root"))
        protofs("root", mnt, "set", Pointer(segment, 0))
        run(["tar", "--create", "--xz", "--numeric-owner", "--file", sys.argv[1], "-C", mnt, "."])
