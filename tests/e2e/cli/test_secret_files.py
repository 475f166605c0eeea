"""One rule for the modes of secret files: what Kubernetes gives a Secret passes, and a careless mode does not."""
import os

import pytest

from lib import PROTOFS, check_eq, is_root, need_root, run, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment

STRANGER = 54321


def complaints(top, mode, owner=(-1, -1), wrapper=()):
    """How many of the credentials and the passphrase are criticized, in a directory laid out as a Secret's volume."""
    volume = top / "volume"
    (volume / "..1").mkdir(parents=True)
    (volume / "..data").symlink_to("..1")
    with FaultServer() as server:
        server.make_bucket("bucket")
        keys = f"[default]\naws_access_key_id = {server.access_key}\naws_secret_access_key = {server.secret_key}\n"
        for name, text in ("keys", keys), ("passphrase", "short"):  # its refusal spares scrypt
            write(volume / "..1" / name, text.encode())
            (volume / name).symlink_to(f"..data/{name}")
            os.chown(volume / name, *owner)
            os.chmod(volume / name, mode)
        said = run([*wrapper, PROTOFS, "init", top / "store", "--cloud", "s3://bucket/x", "--credentials", volume / "keys",
                    "--key-file", volume / "passphrase"], env=clean_environment(**server.environment()), ok=2).err
        return (server.count() == 0) + (f"{volume}/passphrase" in said)


@pytest.mark.short
@pytest.mark.parametrize("mode", ["440", "640", "660", "444"])
def test_modes(tmp_path, mode):
    passes = mode == "440" or (mode == "640" and is_root())
    check_eq(complaints(tmp_path, int(mode, 8)), 0 if passes else 2, "complaints")


def test_only_a_group_of_the_process_may_read(tmp_path):
    need_root("to change groups")
    check_eq(complaints(tmp_path / "a", 0o440, (0, STRANGER)), 2, "complaints of another group")
    check_eq(complaints(tmp_path / "b", 0o640, (0, STRANGER), ["setpriv", "--groups", STRANGER]), 0, "complaints with fsGroup")


def test_anybody_may_read_on_a_read_only_mount(tmp_path):
    need_root("to mount")
    for name, owner, want in ("a", 0, 0), ("b", STRANGER, 2):
        wrapper = ["unshare", "-m", "sh", "-c", 'mount -o bind,ro "$0" "$0" && exec "$@"', tmp_path / name / "volume"]
        check_eq(complaints(tmp_path / name, 0o644, (owner, 0), wrapper), want, f"complaints with the owner {owner}")
