"""A git repository at the top of a mount leaves the reserved directories alone, and copies do not see why."""
import os

import pytest

from lib import Store, need, protofs, read, run, write

LAYOUTS = "records", "standard", "files"


@pytest.fixture(params=LAYOUTS)
def mnt(request):
    with Store("--layout", request.param) as store, store.mount() as mounted:
        write(mounted / ".protofs/atoms/by-name/ada.json", b'{"name": "ada"}')
        write(mounted / ".protofs/space/notes", b"auxiliary")
        yield mounted


def test_git_adds_stashes_and_cleans_only_the_files(mnt):
    need("git")

    def git(*args):
        done = run(["git", "-C", mnt, "-c", "user.name=a", "-c", "user.email=a@localhost", *args])
        assert "warning" not in done.err
        return done.out

    write(mnt / "main.c", b"one")
    git("init", "-q")
    git("add", "-A")
    git("commit", "-m", "one")
    assert git("ls-files") == "main.c\n" and git("status", "--porcelain") == ""
    write(mnt / "new.c", b"two")
    git("stash", "-u")
    assert not os.path.exists(mnt / "new.c")
    git("stash", "pop")
    assert git("clean", "-fd") == "Removing new.c\n"
    assert read(mnt / ".protofs/atoms/by-name/ada.json") == b'{"name": "ada"}' and read(mnt / ".protofs/space/notes") == b"auxiliary"


def test_a_copy_has_no_gitignore(mnt):
    os.mkdir(mnt / ".git")
    assert read(mnt / ".protofs/.gitignore") == b"*\n"
    run(["cp", "-a", mnt, mnt / "../copy"])
    assert not [top for top, _, names in os.walk(f"{mnt.store.base}/copy") if ".gitignore" in names]
    protofs("restore", f"{mnt.store.base}/copy", f"{mnt.store.base}/restored")


def test_a_database_keeps_its_own_gitignore():
    with Store() as store, store.mount() as mnt:
        write(mnt / "space/.gitignore", b"own", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
        os.mkdir(mnt / ".git")
        mnt.remount()
        assert read(mnt / "space/.gitignore") == b"own"
