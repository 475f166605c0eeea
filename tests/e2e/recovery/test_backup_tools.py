"""cp, rsync, tar, restic, borg and rclone copy a filesystem out and back, with the commands of the guide."""
import contextlib
import errno
import itertools
import json
import os
import stat
import subprocess
from collections import namedtuple

import msgpack
import pytest

from backup_tools import GUIDE, Tool, wait_until_records_are_settled
from cluster_lib import Cluster
from file_bucket import cloned, clouded
from lib import (LONG, MIB, Store, append, check_eq, die_with_parent, frame, new_uuid, protofs, random_bytes, read, sample, small_names,
                 stats, wait_for, words, write, xxh3)
from protobase_lib import ENVIRONMENT


# Increments a counter for each line of its input, and prints it. Its segment stays open, and grows.
CLIENT = """
import sys
from proto_db import ObjectSpace
from protofs import Storage
space = ObjectSpace(Storage(sys.argv[1]))
database = space.new_database("db") if sys.argv[2] == "0" else space.open_database("db")
for _ in sys.stdin:
    change = database.new_transaction()
    count = (change.get_root_object("count") or 0) + 1
    change.set_root_object("count", count)
    change.commit()
    print(count, flush=True)
space.close()
"""


class Writer:
    """Changes files, records and a ProtoBase database. It can move from one mount to another."""

    def __init__(self):
        self.numbers = itertools.count()
        self.commits = 0
        self.mnt = self.client = None

    @contextlib.contextmanager
    def on(self, mnt):
        self.mnt = mnt
        with subprocess.Popen(["/usr/bin/python3", "-c", CLIENT, mnt, str(self.commits)], env=ENVIRONMENT, text=True,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, preexec_fn=die_with_parent) as self.client:
            yield self

    def add_record(self, name, payload=None):
        path = self.mnt / f".protofs/atoms/in/{name}"
        write(path, json.dumps({"number": next(self.numbers)}).encode() if payload is None else payload, sync=True)
        return path

    def change_records(self):
        """Adds records, replaces one and publishes a root. Returns the path of a new record's file, relative to the mount."""
        added = [self.add_record(f"record {next(self.numbers)}.json") for _ in range(4)]
        os.rename(added.pop(), self.mnt / ".protofs/atoms/in/latest.json")
        print(file=self.client.stdin, flush=True)
        self.commits += 1
        check_eq(self.client.stdout.readline(), f"{self.commits}\n", "the counter in the database")
        return f".protofs/data/records/{os.path.basename(added[1])}"

    def first_day(self):
        os.makedirs(self.mnt / "docs/empty")
        write(self.mnt / "docs/script", words(5000), mode=0o750)
        os.setxattr(self.mnt / "docs/script", "user.origin", b"test")
        os.link(self.mnt / "docs/script", self.mnt / "hard link")
        os.symlink("docs/script", self.mnt / "symlink")
        os.chmod(self.add_record("photo", random_bytes(100_000)).replace("/in/", "/by-name/"), 0o600)
        os.symlink(os.readlink(self.mnt / ".protofs/atoms/in/photo"), self.mnt / ".protofs/atoms/in/the same photo")
        self.add_record("map.msgpack", msgpack.packb({"name": "ada"}))
        self.next_day()

    def next_day(self):
        """Also adds, changes and deletes files, auxiliary files and names. Returns as change_records does."""
        number = next(self.numbers)
        for directory in "docs", ".protofs/space", ".protofs/atoms/by-name":
            for name in os.listdir(self.mnt / directory):
                if name.startswith("day-"):
                    os.unlink(self.mnt / f"{directory}/{name}")
            write(self.mnt / f"{directory}/day-{number}", words(100), sync=True)
        append(self.mnt / "journal", words(100))
        append(self.mnt / ".protofs/space/notes", words(100))
        return self.change_records()


# What a restore must reproduce. Each part is a dictionary.
Contents = namedtuple("Contents", "files attributes auxiliary names atoms root")


def contents(mnt):
    views = mnt / ".protofs"
    found = Contents({}, {}, {}, {}, {}, json.loads(read(f"{views}/space/space_root")))
    for where, directories, files in os.walk(mnt):
        directories[:] = set(directories) - {".protofs", "atoms"}
        for path in (f"{where}/{name}" for name in directories + files):
            name, attr = os.path.relpath(path, mnt), os.lstat(path)
            if stat.S_ISREG(attr.st_mode):
                found.files[name] = xxh3(read(path)), attr.st_mtime_ns
                found.attributes[name] = attr.st_mode, attr.st_nlink, {key: os.getxattr(path, key) for key in os.listxattr(path)}
            else:
                found.files[name] = os.readlink(path) if stat.S_ISLNK(attr.st_mode) else "a directory"
    for name in small_names(mnt):
        found.auxiliary[name] = read(f"{views}/space/{name}")
    for link in os.scandir(f"{views}/atoms/in"):
        found.names[link.name] = os.readlink(link), os.lstat(link).st_mtime_ns, os.lstat(link).st_mode, xxh3(read(link))
    for segment in set(os.listdir(f"{views}/atoms")) - {"in"}:
        for atom in os.scandir(f"{views}/atoms/{segment}"):
            found.atoms[f"{segment}/{atom.name}"] = xxh3(read(atom)), os.getxattr(atom, "user.protofs.format")
    return found


def check_restored(tool, mnt, want):
    health = stats(mnt)["health"]
    check_eq(health["state"], "ok", f"health after a restore with {tool.name}: {health}")
    for part, got, wanted in zip(Contents._fields, contents(mnt), want):
        if (tool.name, part) != ("rclone", "attributes"):
            for key in sorted(got.keys() | wanted.keys()):
                check_eq(got.get(key), wanted.get(key), f'"{key}" in the {part} that {tool.name} restored')


@contextlib.contextmanager
def restored(tool, *init):
    with Store(*init) as store, store.mount() as mnt:
        tool.restore(mnt)
        yield mnt


class Nights:
    """Tools back up SOURCE, which shows what the writer does, perhaps with a delay. INIT is for the restored stores.

    With DRAW, which names the sample, they are rsync and one other, unless PROTOFS_TEST_LONG is set.
    """

    def __init__(self, base, *init, draw=None):
        check_eq(list(GUIDE), ["cp", "rsync", "tar", "restic", "borg", "rclone"], "the tools of the guide")
        names = ["rsync", *sample(sorted(GUIDE.keys() - {"rsync"}), 1, draw)] if draw and not LONG else GUIDE
        self.tools = [Tool(name, base) for name in names]
        self.init = init
        self.writer = Writer()
        self.saved = None

    def catch_up(self, source):
        want = contents(self.writer.mnt)

        def shows_it():
            try:
                return contents(source) == want
            except OSError as error:
                if error.errno in (errno.ENOENT, errno.ESTALE):  # it changed during the walk
                    return False
                raise
        wait_for(shows_it, "the source to catch up")
        return want

    def first(self, source):
        self.writer.first_day()
        self.saved = self.catch_up(source)
        for tool in self.tools:
            tool.back_up(source)

    def interrupted(self, source, verify=("cp", "rsync", "tar")):
        """Then restores the previous backups of the tools VERIFY. rclone has none, since it updates its copy in place."""
        atom = self.writer.next_day()
        self.catch_up(source)
        for tool in self.tools:
            tool.back_up_until_killed(source, source / atom)
            if tool.name in verify:
                with restored(tool, *self.init) as mnt:
                    check_restored(tool, mnt, self.saved)

    def during_writes(self, source):
        atom = self.writer.next_day()
        self.saved = self.catch_up(source)
        with contextlib.ExitStack() as held:
            for tool in self.tools:
                held.enter_context(tool.backup_held(source, source / atom))
            self.writer.change_records()
            later = self.catch_up(source)
        for tool in self.tools:
            with restored(tool, *self.init) as mnt:
                # Recent versions of rclone start over after they trip on the temporary files of the killed run.
                started_over = tool.name == "rclone" and contents(mnt).root == later.root
                check_restored(tool, mnt, later if started_over else self.saved)
            if tool.name in ("cp", "rsync"):
                check_eq(protofs("fsck", tool.copy).err, "", f"the warnings about the copy of {tool.name}")

    def all_three(self, owner, source):
        with self.writer.on(owner):
            self.first(source)
            self.interrupted(source)
            self.during_writes(source)


def test_three_nights_of_an_owner():
    with Store() as store, store.mount() as mnt:
        Nights(store.base, draw="owner").all_three(mnt, mnt)


def test_three_nights_with_a_take_over():
    with clouded("--layout", "files") as store:
        nights = Nights(store.base, "--layout", "files")
        with store.mount() as old:
            with nights.writer.on(old):
                nights.first(old)
            protofs("flush", old)
        with cloned(store) as clone:
            new = clone.mount("take_over")
            new.path = old.path  # so the caches of restic and borg apply
            with new, nights.writer.on(new):
                check_eq(contents(new), nights.saved, "what the new owner inherits")
                nights.interrupted(new, verify=GUIDE.keys() - {"rclone"})
                nights.during_writes(new)


def test_three_nights_of_a_follower():
    with Cluster(2, patient=True) as cluster:
        Nights(cluster.base, draw="follower").all_three(*cluster.members)


def test_three_nights_of_a_replica():
    with clouded() as store, store.mount() as owner:
        write(owner / "journal", b"")
        protofs("flush", owner)
        with cloned(store) as clone, clone.mount("follow") as replica:
            Nights(store.base, "--layout", "files", draw="replica").all_three(owner, replica)


def restore_again(tool, mnt):
    if tool.name == "restic" and tool.run("restic version").out.startswith("restic 0.14."):
        # On any filesystem, this version deletes existing hard links and fails at existing symlinks.
        tool.run(f"{tool.commands.restore} --exclude '*link' --exclude /atoms", mnt)
    else:
        tool.restore(mnt)


@pytest.mark.parametrize("name", GUIDE)
def test_a_restore_can_be_repeated_and_backed_up_again(name):
    writer = Writer()
    with Store() as store:
        tool = Tool(name, store.base)
        with store.mount() as mnt, writer.on(mnt):
            append(mnt / f"space/{new_uuid()}", frame(random_bytes(5 * MIB)))  # two packs, and several of restic's blobs
            writer.add_record("video", random_bytes(3 * MIB))
            writer.first_day()
            want = contents(mnt)
            tool.back_up(mnt)
        with restored(tool) as mnt:
            restore_again(tool, mnt)
            check_restored(tool, mnt, want)
            mnt.remount()
            check_restored(tool, mnt, want)
            with writer.on(mnt):
                writer.next_day()
            want = contents(mnt)
            tool.back_up(mnt)
        with restored(tool) as mnt:
            check_restored(tool, mnt, want)


@pytest.mark.parametrize("layout", [(), ("--layout", "files")], ids=["default", "files"])
def test_a_copy_holds_only_live_data(layout):
    rsync = "rsync -aHAX --delete --itemize-changes --exclude /excluded MNT/ DIR"
    with Store(*layout) as store, store.mount() as mnt:
        with Writer().on(mnt) as writer:
            for name in "deleted", "excluded", "overwritten":
                write(mnt / name, b"a secret " * 20_000, sync=True)
            os.mkdir(mnt / ".protofs/snap/before")
            os.unlink(mnt / "deleted")
            write(mnt / "overwritten", words(100_000))
            append(mnt / f".protofs/space/{new_uuid()}", frame(words(100_000)))
            for number in range(100):
                writer.add_record(f"page-{number}", words(1000))
            writer.add_record("ada.json", b'{"name": "ada"}')
            writer.change_records()
        tool = Tool("rsync", store.base)
        wait_until_records_are_settled()
        tool.run(rsync, mnt)
        copied = tool.run("find DIR -type f -exec cat {} + | wc -c").out
        assert 300_000 <= int(copied) <= 1.1 * 300_000
        tool.run("grep -r 'a secret' DIR", ok=1)
        assert tool.run("cat DIR/.protofs/data/records/ada.json").out == '{"name": "ada"}'
        assert tool.run(rsync, mnt).out == ""
        mnt.remount()  # which takes a new point, and gives the views new times
        assert [line for line in tool.run(rsync, mnt).out.splitlines()
                if "/.point-" not in line and not line.startswith((".d..t", ".L..t"))] == []


@pytest.mark.parametrize("command", ["cp -aT MNT DIR", "rsync -a -@-1 MNT/ DIR"], ids=["cp", "rsync"])
def test_a_copy_that_never_deletes_restores_its_newest_state(command):
    with Store() as store, store.mount() as mnt, Writer().on(mnt) as writer, Store(init=False) as other:
        tool = Tool(command.split()[0], store.base)
        for _ in range(3):
            writer.change_records()
            tool.run(command, mnt)
        with restored(tool) as new:
            check_restored(tool, new, contents(mnt))
        protofs("restore", tool.copy, other.dir)
        with other.mount() as new:
            check_restored(tool, new, contents(mnt))
            successor = Writer()
            successor.commits, successor.numbers = writer.commits, writer.numbers
            with successor.on(new):
                successor.change_records()
