"""Messages and guides name only paths that exist, both after `create` and after `init`."""
import os
import pty
import re
import subprocess
from pathlib import Path

import pytest

from lib import CHECKOUT, PROTOFS, Store, protofs

TOP = Path(CHECKOUT)
VIEWS = r"(?:\.ctl|space|wal|roots|snap)"
ONLY_AFTER_INIT = re.compile(rf"(?:MNT2?|MOUNTPOINT|mnt|/srv/data)/{VIEWS}\b|(?<![\w./])\.ctl/\w")
# Lists of damage quote a record as 'atoms/in/NAME' in every layout. Commands accept that as its name.
NOT_WITH_FILES = re.compile(r"(?<![\w./'])atoms/(?:in|by-name)\b")


def messages(path):
    """The string literals of a C file that have more than one word."""
    code = re.sub(r"/\*.*?\*/|'\\?\"'", "", path.read_text(encoding="utf-8"), flags=re.S)
    return [text for text in re.findall(r'"((?:[^"\\\n]|\\.)*)"', re.sub(r'"\s+"', "", code)) if " " in text]


@pytest.mark.short
def test_no_message_or_guide_expects_a_view_at_the_top():
    modules = [path.parent for path in TOP.glob("*/CMakeLists.txt") if path.parent.name not in ("tests", "bench")]
    texts = [text for module in modules for path in module.rglob("*.[ch]") for text in messages(path)]
    assert [text for text in texts if NOT_WITH_FILES.search(text)] == []
    for page in [TOP / "README.md", *TOP.glob("docs/guide/*.md"), *TOP.glob("docs/operations/*.md"), *TOP.glob("packaging/prometheus/*")]:
        texts += page.read_text(encoding="utf-8").splitlines()
    assert [text for text in texts if ONLY_AFTER_INIT.search(text)] == []


@pytest.mark.parametrize("flags", [[], ["--layout", "standard"], ["--layout", "files"]], ids=["records", "standard", "files"])
def test_the_greeting_names_a_directory_that_exists(flags):
    with Store(*flags) as store:
        mnt = f"{store.base}/mnt"
        os.mkdir(mnt)
        master, terminal = pty.openpty()
        with open(master, "rb", 0) as screen, open(terminal, "wb", 0) as stderr:
            subprocess.run([PROTOFS, "mount", store.dir, mnt], stderr=stderr, check=True)
            try:
                [space] = re.findall("ProtoBase works in '(.*?)'", screen.readline().decode())
                assert os.path.exists(f"{space}/space_root.lock")
            finally:
                protofs("umount", mnt)
