#!/usr/bin/python3
"""A program built against the recorded interface of the library's SONAME runs with this build of the library.

    abi.py COMPILER LIBRARY [--record]

The record is C, because a dump of abidw depends on the architecture and on the versions of compiler and libabigail.
The record and the installed headers are each compiled into a stub library, and abidiff compares the two.
Use --record for a new SONAME, and at each release so that additions are protected too.
"""
import pathlib
import re
import subprocess
import sys
import tempfile

SOURCE = pathlib.Path(__file__).resolve().parents[2]
HEADERS = ("base/attr.h", "base/uuid.h", "base/hash.h", "base/reterr.h", "include/protofs/clock.h",
           "include/protofs/remote.h", "engine/disk.h", "engine/engine.h")

# Edits of the record that test the comparison itself: what, pattern, replacement, whether it is compatible.
RESERVED = r"(struct engine_stats \{[^}]*?)(uint64_t reserved\[\d+\];)"
EDITS = (
    ("a field in reserved space", RESERVED, r"\1 union { \2 struct { uint64_t added; }; };", True),
    ("a field at the end", RESERVED, r"\1 \2 uint64_t added;", False),
    ("swapped fields", "roots_first, roots_last", "roots_last, roots_first", False),
    ("a method in the middle", r"int \(\*mkdir\)", r"void (*added)(void); \g<0>", False),
    ("a wider parameter", r"uint32_t after\)", "uint64_t after)", False),
    ("a changed constant", "ENGINE_READ_DISK = 1", "ENGINE_READ_DISK = 2", False),
)


def output(*command, **more):
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE, **more).stdout


def current_interface():
    text = "".join((SOURCE / header).read_text() for header in HEADERS)
    for noise in (r"/\*.*?\*/", r'^#include ("|<protofs/).*?$', r"^static inline.*?^}"):
        text = re.sub(noise, "", text, flags=re.DOTALL | re.MULTILINE)
    return "".join(line.rstrip() + "\n" for line in text.splitlines() if line.strip())


def functions(interface):
    return sorted(re.findall(r"^(?:\[\[nodiscard]] )?PROTOFS_API[^(]*?(\w+)\(", interface, re.MULTILINE))


def differences(compiler, recorded, interface):
    """abidiff's report on the functions, structs and constants of RECORDED; empty if INTERFACE is compatible."""
    constants = sorted(set(re.findall(r"\b(?:ENGINE|DISK|RETERR|HASH|UUID)_[A-Z_]+", recorded)))
    stub = "".join(f"void abi_{name}(__typeof__({name}) *p) {{}}\n" for name in functions(recorded))
    stub += "".join(f"struct {name} abi_struct_{name};\n" for name in re.findall(r"struct (\w+) \{", recorded))
    stub += "".join(f"enum abi_{name} {{ VALUE_{name} = {name} }} abi_{name};\n" for name in constants)
    with tempfile.TemporaryDirectory() as top:
        for name, text in (("old", recorded), ("new", interface)):
            pathlib.Path(top, "stub.c").write_text(text + stub)
            output(compiler, "-std=gnu23", "-w", "-gdwarf-4", "-shared", "-fPIC", "stub.c", "-o", name, cwd=top)
        done = subprocess.run(["abidiff", "--no-default-suppression", "old", "new"], cwd=top, text=True,
                              stdout=subprocess.PIPE)
    if done.returncode & 3 or done.returncode < 0:
        sys.exit(f"abidiff failed with {done.returncode}")
    return done.stdout if done.returncode else ""


def main(compiler, library, *flags):
    soname = re.search(r"SONAME\s+(\S+)", output("objdump", "-p", library))[1]
    record = SOURCE / "tests/build/released" / f"{soname}.txt"
    if "--record" in flags:
        record.write_text(current_interface())
    recorded = record.read_text()

    missing = set(functions(recorded)) - set(output("nm", "-D", "--defined-only", library).split())
    if missing:
        sys.exit(f"{soname} no longer exports {', '.join(sorted(missing))}")
    report = differences(compiler, recorded, current_interface())
    if report:
        sys.exit(f"{report}This breaks programs built against {soname}. engine/README.md says how to extend a struct.")
    for what, pattern, replacement, compatible in EDITS:
        edited, count = re.subn(pattern, replacement, recorded, count=1)
        if not count or compatible == bool(differences(compiler, recorded, edited)):
            sys.exit(f"the comparison misjudges {what}")
    print(f"{soname}: {len(functions(recorded))} functions and their types are compatible with the record")


if __name__ == "__main__":
    main(*sys.argv[1:])
