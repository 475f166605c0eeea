"""No command takes a bucket that has lost its manifests for an empty one."""
import re

import pytest

from lib import Store, protofs, refused, write

FAULTS = {"corrupt": lambda path: path.write_text("junk"), "missing": lambda path: path.unlink()}


@pytest.mark.parametrize("fault", FAULTS)
def test_an_encrypted_bucket_without_manifests_is_called_damaged(tmp_path, fault):
    url, key = f"file://{tmp_path}/bucket", ["--key-file", tmp_path / "key"]
    write(tmp_path / "key", b"passphrase-of-some-length", mode=0o600)
    with Store("--cloud", url, "--encrypt", *key) as store:
        with store.mount() as mnt:
            write(mnt / "file", b"thesis")
            protofs("flush", mnt)
        protofs("clone", url, tmp_path / "clone", *key)
        for path in tmp_path.glob("bucket/keys/*"):
            path.unlink()
        for path in tmp_path.glob("bucket/roots/*"):
            FAULTS[fault](path)
        (tmp_path / "mnt").mkdir()
        new = tmp_path / "new"
        for command in (["restore", url, new, *key], ["clone", url, new, *key], ["export", url, "--to", new, *key], ["history", url, *key],
                        ["owner", url, *key], ["key", "status", store], ["mount", url, tmp_path / "mnt", "--store", new, *key],
                        ["mount", tmp_path / "clone", tmp_path / "mnt", "--take-over"]):
            said = refused(*command).err
            assert "roots/" in said and not re.search("ever uploaded|is empty|was emptied", said), command
        refused("init", new, "--cloud", url, "--encrypt", *key, says=["damaged filesystem"])
