"""The sources contain every message that docs/operations/messages.md quotes in a heading."""
import re
from pathlib import Path

import pytest

from lib import check, check_eq


@pytest.mark.short
def test_the_quoted_messages_exist():
    top = Path(__file__).resolve().parents[3]
    page = (top / "docs/operations/messages.md").read_text(encoding="utf-8")
    fragments = re.findall(r"`(.+?)`", "\n".join(re.findall(r"^### .*", page, re.M)))
    modules = [path.parent for path in top.glob("*/CMakeLists.txt") if path.parent.name not in ("tests", "bench")]
    sources = "".join(path.read_text(encoding="utf-8") for module in modules for path in module.rglob("*.[ch]"))
    program = re.sub(r'"\s+"', "", sources)  # joins adjacent string literals
    check(len(fragments) > 40, f"only {len(fragments)} messages were found")
    check_eq([text for text in fragments if text not in program], [], "messages that the program lacks")
