"""What `protofs history` says about a path that no daemon serves."""
import pytest

from lib import Store, refused, write


@pytest.mark.short
@pytest.mark.parametrize("options", [[], ["--since=1h"]])
def test_an_unserved_path_is_not_taken_for_a_backup(options, tmp_path):
    with Store() as store, store.mount() as mnt:
        write(mnt / "notes", b"text", sync=True)
        mnt.kill9(clean=False)
        for path in mnt, mnt / "notes", mnt / "deleted":
            refused("history", path, *options, says=["daemon", "is gone", "protofs umount"])
        mnt.clean()
        write(tmp_path / "outside", b"")
        for path in mnt, mnt / "notes", tmp_path / "outside":
            refused("history", path, *options, says=["not in a protofs mount", "mount it first"])
        refused("history", store, says=["it has no bucket"])
        mnt.start()
