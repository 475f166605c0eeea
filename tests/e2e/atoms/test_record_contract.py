"""The same calls and shell lines in atoms/by-name and in an ordinary directory give the same results. See lib/record_contract/."""
import mmap
import os
import stat
from pathlib import Path

import pytest

from lib import LONG, Store, check_eq, need, rng, temporary_dir, write
from old_kernel import run_in_guest
from record_contract import plans, rigs
from record_contract.model import picture
from record_contract.program import outcome
from record_contract.trial import TOOLS

ROUNDS = int(os.environ.get("ROUNDS") or (20 if LONG else 1))
SCALE = float(os.environ.get("SCALE") or 1)


def keeps_inode(top):
    before = os.stat(top / "file").st_ino
    write(top / "file", b"other")
    return os.stat(top / "file").st_ino == before


def map_shared(top):
    with open(top / "file", "r+b") as file:
        mmap.mmap(file.fileno(), 1).close()


def keeps_set_id(top):
    outcome(os.chmod, top / "file", 0o6755)
    return bool(os.stat(top / "file").st_mode & (stat.S_ISUID | stat.S_ISGID))


# Besides drafts, records differ from files only in this: the call, its outcome for a file, and for a record.
DIFFERENCES = {
    "hard links": (lambda top: os.link(top / "file", top / "new"), None, "EPERM"),
    "symbolic links": (lambda top: os.symlink("file", top / "new"), None, "EPERM"),
    "renaming a directory": (lambda top: os.rename(top / "directory", top / "new"), None, "EXDEV"),
    "inode numbers": (keeps_inode, True, False),
    "extended attributes": (lambda top: os.setxattr(top / "file", "user.note", b"1"), None, "ENOTSUP"),
    "shared writable mappings": (map_shared, None, "ENODEV"),
    "set-id bits": (keeps_set_id, True, False),
}

# Each rule of the contract, which a drawn plan meets only by chance.
RULES = {
    "last_close": "open p0 0 a WRONLY|TRUNC; write p0 0 5; dup p0 0 1; close p0 0; look; fork p0 p1; write p1 1 3; exit p1; look; "
                  "fsync p0 1; look; write p0 1 2; look; close p0 1",
    "inherited": "open p0 0 a WRONLY|TRUNC; write p0 0 5; fork p0 p1; write p1 0 2; close p0 0; look; write p1 0 3; look; close p1 0",
    "replacing": "open p0 0 a RDWR|TRUNC; open p1 0 a RDWR|TRUNC; open p2 0 a WRONLY|TRUNC; open p3 0 a RDONLY; write p0 0 5; "
                 "write p1 0 9; read p0 0; close p1 0; look; close p0 0; look; close p2 0; look; read p3 0",
    "appending": "open p0 0 a WRONLY|APPEND; write p0 0 5; open p1 0 a WRONLY|TRUNC; write p1 0 9; close p1 0; sync; write p0 0 3; "
                 "snapshot; write p0 0 4; kill p0",
    "editing": "open p0 0 a RDWR; open p1 0 a RDWR; open p2 0 a RDWR; write p0 0 2; write p1 0 3; close p0 0; close p1 0; close p2 0",
    "new_name": "open p0 0 b WRONLY|CREAT; open p1 0 b WRONLY|CREAT|EXCL; write p0 0 5; look; copies; "
                "open p1 0 b RDWR; close p1 0; kill p0",
    "renaming": "open p0 0 a WRONLY|TRUNC; write p0 0 5; rename p1 a b; fsync p0 0; look; open p1 0 a WRONLY|CREAT; write p1 0 3; "
                "rename p1 a b; write p0 0 2; close p0 0; look; kill p1",
    "modes": "chmod p0 a 0o600; shell 0 echo a b; shell 0 append a b; shell 0 sed a b; copies; stop",
    "owners": "chmod p0 a 0o600; chown p0 a 1; shell 0 echo a b; shell 0 append a b; shell 0 sed a b; copies; stop",
    "locking": "open p0 0 a RDWR; open p1 0 a RDWR; lock p0 0 EX; write p0 0 3; fsync p0 0; lock p1 0 EX; write p0 0 20; unlock p0 0; "
               "lock p1 0 EX; write p1 0 2; close p1 0",
    "outdated_emptying": "open p0 0 a WRONLY|TRUNC; truncate p1 a 1; fsync p0 0; look; lock p0 0 EX; write p0 0 5; close p0 0",
    "locking_after_appends": "open p0 0 a RDWR|APPEND; write p0 0 5; look; truncate p1 a 1; lock p0 0 SH; read p0 0; close p0 0",
    "stopping": "open p0 0 a WRONLY|APPEND; write p0 0 5; open p1 0 b WRONLY|CREAT; write p1 0 3; stop; "
                "open p0 0 a WRONLY|APPEND; write p0 0 5; sync; write p0 0 4; open p1 0 a WRONLY|TRUNC; write p1 0 3; crash",
    "quota": "open p0 0 a WRONLY|TRUNC; shortage p0 0 quota 9000 0; open p0 0 a WRONLY|TRUNC; shortage p0 0 quota 5 300000",
    "tools_at_the_top": "mkdir p0 d; shell 0 echo d/a b; " + "; ".join(f"tool {name}" for name in TOOLS),
}


@pytest.fixture(autouse=True)
def tools():
    need("rsync", "git")


def test_the_allowed_differences():
    with temporary_dir() as ordinary, Store() as store, store.mount() as mnt:
        for number, (what, (call, *want)) in enumerate(DIFFERENCES.items()):
            tops = [Path(top, str(number)) for top in (ordinary, mnt / "atoms/by-name")]
            for top in tops:
                (top / "directory").mkdir(parents=True)
                write(top / "file", b"data")
            check_eq([outcome(call, top) for top in tops], want, what)
            check_eq(sorted(picture(tops[1])), ["directory", "file"], f"the names after the trial of {what}")


@pytest.mark.each_namespace
@pytest.mark.parametrize("rule", [pytest.param(rule, marks=pytest.mark.root("to change an owner")) if "chown" in steps else rule
                                  for rule, steps in RULES.items()])
def test_a_rule(rule):
    steps = f"shell 0 echo a b; {RULES[rule]}; look"
    check_eq("; ".join(plans.follow(rigs.single, plans.listed(steps))), steps, "the steps that were not left out")


@pytest.mark.each_namespace
def test_drawn_steps():
    for _ in range(ROUNDS):
        plans.follow(rigs.single, plans.drawn(rng, int(150 * SCALE), rng.sample(plans.FAULTS, len(plans.FAULTS))))


@pytest.mark.root("for a small tmpfs")
def test_drawn_steps_on_a_full_disk():
    for _ in range(ROUNDS):
        plans.follow(rigs.small_disk, plans.drawn(rng, 40, plans.FULL_DISK * 2))


def test_drawn_steps_on_three_members():
    for _ in range(ROUNDS):
        plans.follow(rigs.three_members, plans.drawn(rng, 80 if LONG else 60, plans.FAILOVERS if LONG else ["crash"]))


@pytest.mark.root("for the memory of user-mode-linux")
@pytest.mark.unsanitized("user-mode-linux has no room for the shadow memory")
def test_drawn_steps_in_user_mode_linux():
    """The guest is ten times slower, so an ordinary run takes fewer calls, and only one of the two namespaces."""
    namespace = "" if LONG else rng.choice(["[together]", "[apart]"])
    run_in_guest(f"{__file__}::test_drawn_steps{namespace}", "STEPS", "SHRINK", SCALE=SCALE if LONG else SCALE / 10)
