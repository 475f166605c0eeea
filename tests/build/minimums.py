"""The minimum versions that dependencies.md states are those that CMake checks, and the program needs no newer glibc."""
import json
import os
import re
from pathlib import Path

from lib import PROTOFS, check, check_eq, check_in, run, temporary_dir

TOP = Path(__file__).resolve().parents[2]


def source(name):
    return (TOP / name).read_text(encoding="utf-8")


def stated():
    section = source("docs/internals/dependencies.md").split("## Minimum versions")[1].split("\n## ")[0]
    cells = re.findall(r"^\| \w+ \| (.*) \|$", section, re.M)
    return dict(item.rsplit(" ", 1) for cell in cells for item in re.split(", | or ", cell))


def numbers(version):
    return [int(part) for part in version.split(".")]


def test_the_stated_minimums_are_the_checked_ones():
    checked = dict(re.findall(r'protofs_require\w*\("?([\w -]+?)"? ([\d.]+) ', source("cmake/ProtofsDependencies.cmake")))
    checked["CMake"] = re.search(r"cmake_minimum_required\(VERSION (\d+\.\d+)", source("CMakeLists.txt"))[1]
    check_eq(checked, stated(), "minimum versions")
    presets = json.loads(source("CMakePresets.json"))
    check_eq("{major}.{minor}".format(**presets["cmakeMinimumRequired"]), checked["CMake"], "the presets' minimum")
    check_eq(presets["version"], 12, "the newest format of presets that this CMake reads")


def test_the_program_needs_no_newer_glibc():
    symbols = re.findall(r"(\w+)@GLIBC_([\d.]+)", run(["nm", "-D", "--undefined-only", PROTOFS]).out)
    check(len(symbols) > 100, f"only {len(symbols)} symbols were found")
    # On a newer system, the headers and the linker choose newer variants of old functions.
    libc = re.search(r"libc\.so\.6 => (\S+)", run(["ldd", PROTOFS]).out)[1]
    offered = re.findall(r"(\w+)@+GLIBC_([\d.]+)", run(["nm", "-D", libc, libc.replace("libc.so", "libm.so")]).out)
    minimum = numbers(stated()["glibc"])
    old = {name for name, version in offered + symbols if numbers(version) <= minimum}
    newer = [name for name, _ in symbols if name not in old and re.sub(r"^__(isoc23_)?|_chk$", "", name) not in old]
    check_eq(newer, [], "functions that the oldest glibc lacks")


def test_cmake_names_all_that_is_old_or_missing():
    with temporary_dir() as top:
        Path(top, "fuse3.pc").write_text("Name: fuse3\nDescription: too old\nVersion: 3.9.4\n")
        env = os.environ | {"PKG_CONFIG_LIBDIR": top, "PKG_CONFIG_PATH": ""}
        said = " ".join(run(["cmake", "-G", "Ninja", "-S", TOP, "-B", f"{top}/build"], env=env, ok=1).err.split())
    check_in("needs libfuse 3.10 or later, but found 3.9.4", said, "an old library")
    check_in("which was not found. Install libyajl-dev", said, "a missing library")
