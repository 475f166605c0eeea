"""
Checks that a build needs no more of the system than libraries.ini allows.

usage: libraries.py check PREFIX    check every ELF file of an installation
       libraries.py bundled         print the SONAME and Debian's package of each bundled library
"""

import configparser
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

RUNPATH = "$ORIGIN/../lib/protofs"


class Rules(configparser.ConfigParser):
    def optionxform(self, optionstr: str) -> str:
        return optionstr


RULES = Rules()
RULES.read_string(Path(__file__).with_suffix(".ini").read_text())


@dataclass
class Needs:
    """What an ELF file asks of the dynamic linker."""
    libraries: dict[str, list[str]]  # the symbol versions, by SONAME
    symbols: dict[str, str]  # the version, or "", by name
    search_paths: list[str]


def needs_of(path: Path) -> Needs:
    text = subprocess.check_output(["readelf", "--wide", "--dynamic", "--dyn-syms", "--version-info", path], text=True,
                                   env=os.environ | {"LC_ALL": "C"})
    libraries: dict[str, list[str]] = {soname: [] for soname in re.findall(r"\(NEEDED\).*\[(.*)\]", text)}
    for soname, versions in re.findall(r"File: (\S+).*\n((?:.*Name: .*\n)+)", text):
        libraries[soname] = re.findall(r"Name: (\S+)", versions)
    return Needs(libraries, dict(re.findall(r" UND (\w+)@?(\S*)", text)), re.findall(r"\(R(?:UN)?PATH\).*\[(.*)\]", text))


def is_supplied(version: str, newest: str) -> bool:
    """A version without a number, such as GLIBC_PRIVATE or GLIBC_ABI_DT_RELR, never is."""
    family, _, limit = newest.partition("_")
    if not newest or not re.fullmatch(rf"{family}_[\d._]+", version):
        return False
    return [*map(int, re.findall(r"\d+", version))] <= [*map(int, limit.split("."))]


def excess(needs: Needs) -> list[str]:
    """The needs that some supported system does not meet."""
    found = []
    for soname, versions in needs.libraries.items():
        if soname in RULES["system"]:
            for version in versions:
                if not is_supplied(version, RULES["system"][soname]):
                    users = ", ".join(name for name in needs.symbols if needs.symbols[name] == version)
                    found.append(f"{version} of {soname} ({users})")
        elif soname not in RULES["bundled"]:
            found.append(soname)
    for prefix, allowed in RULES["functions"].items():
        found += [name for name in needs.symbols if name.startswith(prefix) and name.removeprefix(prefix) not in allowed.split()]
    return found


def faults_of(prefix: Path) -> list[str]:
    program = prefix / "bin/protofs"
    required = [program, *(prefix / "lib/protofs" / soname for soname in RULES["bundled"])]
    files = [path for path in sorted(prefix.rglob("*")) if path.is_file() and path.read_bytes().startswith(b"\x7fELF")]
    faults = [f"{path} is missing" for path in required if path not in files]
    for path in files:
        needs = needs_of(path)
        faults += [f"{path} needs {what}, which libraries.ini does not allow" for what in excess(needs)]
        if needs.search_paths != ([RUNPATH] if path == program else []):
            faults.append(f"{path} has the wrong library search path {needs.search_paths}")
    return faults


if __name__ == "__main__":
    if sys.argv[1:] == ["bundled"]:
        print("\n".join(map(" ".join, RULES["bundled"].items())))
    elif len(sys.argv) == 3 and sys.argv[1] == "check":
        sys.exit("\n".join(faults_of(Path(sys.argv[2]))) or 0)
    else:
        sys.exit(__doc__)
