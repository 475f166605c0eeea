"""The records in what is derived from a mount. Each function starts from what its last call has left in BASE, as a nightly job does."""
import base64
import json
import os
from pathlib import Path

from lib import PROTOFS, Mount, Store, protofs, run

from .model import Picture, picture

Contents = dict[str, bytes | None]  # None stands for a directory


def restored_copy(mount: Mount, base: Path) -> Picture:
    run(["rsync", "-a", "--delete", f"{mount}/", base / "copy"])
    with Store(init=False) as store:
        protofs("restore", base / "copy", store)
        with store.mount() as restored:
            return picture(Path(restored / "atoms/by-name"))


def mirror_of_feed(mount: Mount, base: Path) -> Contents:
    if not os.path.exists(base / "mirror"):
        protofs("init", base / "mirror")
    run(["bash", "-o", "pipefail", "-c", '"$0" cat "$1" --all --exact --after "$(cat cursor || echo start)" | '
         '"$0" put mirror --lines --names --save-cursor cursor', PROTOFS, mount], cwd=base)
    return printed(base / "mirror")


def printed(where: Mount | Path, *options: str) -> Contents:
    found: Contents = {}
    for line in protofs("cat", where, "--all", "--exact", *options).out.splitlines():
        fields = json.loads(line)
        if "value" in fields:
            found[fields["name"]] = line.partition('"value": ')[2].removesuffix("}").encode() + b"\n"
        else:
            found[fields["name"]] = None if fields.get("directory") else base64.b64decode(fields["base64"])
    return found
