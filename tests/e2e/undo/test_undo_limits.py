"""The limits of the journal: what other users cannot read, paths that are too long, and the quota."""
import contextlib
import json
import os
import struct

import pytest

from lib import MIB, PROTOFS, Store, check, check_eq, check_in, protofs, random_bytes, read, run, wait_for, wait_released, write
from undo_lib import CONFLICT, command, last_steps, log, mounted

A, B = (["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"] for user in (2001, 2002))
READ_KEPT = """
import contextlib, os
for number in range(1000):
    path = f".protofs/kept/{number}"
    for read in open, lambda path: [os.readlink(path)], lambda path: [os.getxattr(path, "user.a").decode()]:
        with contextlib.suppress(OSError):
            print(*read(path))
"""
as_root = pytest.mark.root("to act as two users")


@contextlib.contextmanager
def shared():
    with Store() as store, store.mount("allow_other", "private_views=no") as mnt:
        os.chmod(store.base, 0o755)
        os.chmod(mnt, 0o777)
        command(mnt, "mkdir -m 755 home; mkdir -m 700 closed; mkdir -m 777 open", A)
        yield mnt


def kept_for(mnt, user):
    return set(run([*user, "/usr/bin/python3", "-c", READ_KEPT], cwd=mnt).out.split())


def protofs_as(user, mnt, *args, ok=0):
    with open(PROTOFS, "rb") as program:  # the user may be unable to reach its directory
        return run([*user, f"/proc/self/fd/{program.fileno()}", *args], cwd=mnt, ok=ok, pass_fds=[program.fileno()])


def set_acl(path, entries):
    os.setxattr(path, "system.posix_acl_access", struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *e) for e in entries))


def set_xattr(path, value, name="user.a"):
    return f"""/usr/bin/python3 -c 'import os; os.setxattr("{path}", "{name}", b"{value}")'"""


PUBLIC = (A, "echo public >home/f; echo public >open/f; chmod 666 open/f")
HIDE = (A, "mv open/f closed; echo SECRET >closed/f")
LEAKS = {
    "closed-in": [(A, "chmod 700 home"), (A, "echo SECRET >home/f"), (A, "rm home/f")],
    "moved": [HIDE, (A, "rm closed/f")],
    "replaced": [HIDE, (A, "echo new >closed/tmp; mv closed/tmp closed/f")],
    "linked": [(A, "ln home/f closed/f; rm home/f"), (A, "echo SECRET >closed/f"), (A, "rm closed/f")],
    "returned": [(A, "rm open/f"), (A, "undo"), HIDE, (A, "rm closed/f")],
    "returned-copy": [(A, "echo second >home/f"),
                      (A, "for n in $(seq 1000); do f=.protofs/kept/$n; if grep -qs public $f && [ $(stat -c %h $f) = 0 ]; then "
                          "mv $f closed/f; break; fi; done; test -f closed/f"), (A, "echo SECRET >>closed/f"), (A, "rm closed/f")],
    "once-written": [(B, "echo more >>open/f"), HIDE],
    "once-written-and-deleted": [(B, "echo more >>open/f"), HIDE, (A, "rm closed/f")],
    "once-unlinked": [(A, "ln open/f closed/f"), (B, "rm open/f"), (A, "echo SECRET >closed/f")],
    "written-after-deletion": [(A, "exec 3>>home/f; rm home/f; echo SECRET >&3")],
    "attribute": [(A, "chmod 700 home"), (A, set_xattr("home/f", "SECRET")), (A, "rm home/f")],
    "directory": [(A, "mkdir home/d"), (A, "mv home/d closed"), (A, set_xattr("closed/d", "SECRET")), (A, "rmdir closed/d")],
}


@as_root
@pytest.mark.parametrize("name", LEAKS)
def test_an_old_entry_does_not_unlock_later_contents(name):
    with shared() as mnt:
        for user, script in PUBLIC, *LEAKS[name]:
            if script == "undo":
                protofs_as(user, mnt, "undo", "--yes")
            else:
                command(mnt, script, user)
        check_eq(["SECRET" in kept_for(mnt, user) for user in (A, B)], [True, False], "whether the owner and the other user read it")


@as_root
def test_the_copy_of_an_overwritten_file_keeps_its_acl():
    entries = (0x01, 6, 0), (0x02, 0, 2002), (0x04, 4, 0), (0x10, 4, 0), (0x20, 4, 0)  # u::rw,u:2002:-,g::r,m::r,o::r
    with shared() as mnt:
        command(mnt, "echo SECRET >home/f; echo public >home/g", A)
        set_acl(mnt / "home/f", entries)
        command(mnt, "echo new >home/f; echo new >home/g", A)
        check_eq(kept_for(mnt, B), {"public"}, "what the denied user reads")
        protofs_as(A, mnt, "undo", "--yes")
        check_eq(read(mnt / "home/f"), b"SECRET\n", "the file after its owner's undo")


@as_root
def test_a_write_does_not_show_a_private_link():
    with shared() as mnt:
        command(mnt, "echo 1 >open/f; chmod 666 open/f; ln open/f closed/SECRET", A)
        command(mnt, "echo 2 >open/f", B)
        check("SECRET" not in protofs_as(B, mnt, "log", "--all").out, "the private name is in the log")
        check_eq(log(mnt)[0]["uid"], 2002, "the author, for root")


@as_root
def test_an_acl_that_only_allows_writing_shows_no_old_attribute():
    entries = (0x01, 6, 0), (0x02, 2, 2002), (0x04, 6, 0), (0x10, 6, 0), (0x20, 0, 0)  # u::rw,u:2002:w,g::rw,m::rw,o::-
    with shared() as mnt:
        command(mnt, f"touch open/f; {set_xattr('open/f', 'SECRET')}", A)
        set_acl(mnt / "open/f", entries)
        command(mnt, set_xattr("open/f", "new"), B)
        authors = [json.loads(line)["uid"] for line in protofs_as(B, mnt, "log", "--all", "--json").out.splitlines()]
        check(2002 not in authors and log(mnt)[0]["uid"] == 2002, "the entry with the old value is shown to its author")


@as_root
def test_an_entry_shows_no_attribute_that_was_unreadable():
    with shared() as mnt:
        command(mnt, f"touch open/blind open/trusted open/plain; chmod 622 open/blind; chmod 666 open/plain; "
                     f"{set_xattr('open/blind', 'SECRET')}; {set_xattr('open/plain', 'public')}", A)
        command(mnt, f"{set_xattr('open/blind', 'new')}; {set_xattr('open/plain', 'new')}", B)
        command(mnt, set_xattr("open/trusted", "SECRET", "trusted.a"))
        for user, want in (A, {"open/blind", "open/plain"}), (B, {"open/plain"}):
            lines = protofs_as(user, mnt, "log", "--all").out.splitlines()
            seen = {name for name in ("open/blind", "open/trusted", "open/plain") for line in lines if name in line and "attrib" in line}
            check_eq(seen, want, f"the changed attributes in {lines}")


@as_root
@pytest.mark.parametrize("mistake", ["rm open/f", "rm open/f open/link", "echo bad >open/link", "echo bad >>open/link"])
def test_a_user_undoes_a_change_of_another_users_file(mistake):
    with shared() as mnt:
        command(mnt, "echo good >open/f; chmod 666 open/f; ln open/f open/link", A)
        command(mnt, mistake, B)
        protofs_as(B, mnt, "undo", "--yes")
        check_eq([read(mnt / f"open/{name}") for name in ("f", "link")], [b"good\n"] * 2, "both names")


NAME = "d" * 200
FITTING = "/".join([NAME] * 19)
DESCEND = f"top=$PWD; for i in $(seq 25); do mkdir -p {NAME}; cd {NAME}; done; "


@pytest.mark.parametrize("mistake", ["rm f", "echo bad >f", "chmod 600 f", "mv f $top", "mv $top/shallow .", "touch new",
                                     f"cd $top; rm -r {NAME}"], ids=lambda mistake: mistake[:16])
def test_a_change_at_a_path_that_is_too_long_is_not_missed(mistake):
    with mounted() as mnt:
        command(mnt, f"echo good >shallow; {DESCEND} echo deep >f")
        cursor = json.loads(protofs("log", "--json", "--after=now", cwd=mnt).out.splitlines()[-1])["cursor"]
        command(mnt, DESCEND + mistake)
        lines = [json.loads(line) for line in protofs("log", "--json", "--after", cursor, cwd=mnt).out.splitlines()]
        check_in(("changed", FITTING, True), [(line.get("change"), line.get("path"), line.get("directory")) for line in lines], "the feed")
        check_eq(len(log(mnt)), 2, "the commands of the log")
        check_in("is not kept", protofs("undo", "--yes", "--remove", cwd=mnt, ok=CONFLICT).out, "the plan")
        protofs("undo", "--yes", "--keep-newer", cwd=mnt, ok=1)


def test_a_new_tree_that_is_too_deep_is_a_conflict():
    with mounted() as mnt:
        command(mnt, f"/usr/bin/python3 -c 'import os\nfor _ in range(25): os.mkdir(\"{NAME}\"); os.chdir(\"{NAME}\")'")
        check_in("is not kept", protofs("undo", "--yes", "--remove", cwd=mnt, ok=CONFLICT).out, "the plan")


@pytest.mark.parametrize("how", ["undo", "revert"])
def test_a_file_returns_only_within_the_quota(how):
    data = random_bytes(2 * MIB)  # within the share of the victims
    with Store("--quota=10M") as store, store.mount() as mnt:
        write(mnt / "file", data)
        command(mnt, "rm file")
        args = [how, last_steps(mnt) if how == "undo" else "file"]
        wait_released(mnt)
        write(mnt / "filler", bytes([1]) * 9 * MIB)
        check_in("quota=SIZE", protofs(*args, cwd=mnt, ok=1).err, "the refusal")
        check(not os.path.exists(mnt / "file"), "the file has returned")
        protofs("config", "set", mnt, "quota=12M")
        protofs(*args, cwd=mnt)
        check_eq(read(mnt / "file"), data, "the file")


def test_a_replaced_file_makes_room_for_the_one_that_returns():
    old = random_bytes(2 * MIB)
    with Store("--quota=10M") as store, store.mount() as mnt:
        write(mnt / "file", old)
        command(mnt, "head -c2M /dev/urandom >new; mv new file")
        steps = last_steps(mnt)
        wait_released(mnt)
        write(mnt / "filler", random_bytes(7 * MIB))
        protofs("undo", steps, "--yes", cwd=mnt)
        check_eq(read(mnt / "file"), old, "the file")


def test_revert_names_the_quota_when_victims_have_given_way():
    with Store("--quota=10M") as store, store.mount() as mnt:
        def has_given_way():
            command(mnt, "head -c7M /dev/urandom >file; sync file; rm file")
            wait_released(mnt)
            return "were deleted" in protofs("status", mnt).out
        wait_for(has_given_way, "victims give way")
        check_in("under the quota", protofs("revert", mnt / "other", ok=1).err, "the advice")
