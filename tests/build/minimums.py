"""The minimum versions that dependencies.md states are those that CMake checks, and the program needs no newer glibc."""
import json
import os
import re
import shutil
from pathlib import Path

import pytest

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
    check_in("needs libfuse 3.14 or later, but found 3.9.4", said, "an old library")
    check_in("which was not found. Install libyajl-dev", said, "a missing library")


@pytest.mark.parametrize("gcc, cmake, is_enough", [("16", "4.4.0", True), ("100.1.0", "4.10.2", True), ("9.5.0", "4.4.0", False),
                                                   ("16.1.0", "4.3.9", False), ("16.1.0", None, False)])
def test_dev_names_a_toolchain_that_is_too_old(tmp_path, gcc, cmake, is_enough):
    for name, output in ("cc", gcc), ("cmake", cmake and f"cmake version {cmake}"):
        if output:
            (tmp_path / name).write_text(f"#!/bin/sh\necho {output}\n")
            (tmp_path / name).chmod(0o755)
    for name in "grep", "sort":
        (tmp_path / name).symlink_to(shutil.which(name))
    script = 'source "$0/common.sh" && source "$0/toolchain.sh" && root=$1 PATH=$1 && need_toolchain'
    said = run(["bash", "-c", script, f"{TOP}/scripts/lib", tmp_path], ok=0 if is_enough else 1).err
    check_eq("install micromamba" in said, not is_enough, f"whether it gives advice in {said!r}")
