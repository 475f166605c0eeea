#!/usr/bin/python3
"""Every flag, JSON key, metric and control file of a release still exists. New ones are welcome.

released/names.txt has a line for each. To add those of a release, with tests/e2e/lib in PYTHONPATH:

    PROTOFS=<the released program> tests/build/interfaces.py --record

The options of `mount -o` come from the same table as the flags of `mount`.
"""
import json
import os
import re
import sys

from cluster_lib import Cluster
from lib import CHECKOUT, Store, check, check_eq, guard, protofs, put, read, read_text, stats, temporary_dir, wait_for, write

RECORD = os.path.join(CHECKOUT, "tests/build/released/names.txt")
REJECTED = re.compile("unrecognized option|invalid option|is ambiguous|doesn't allow an argument")


def recorded(kind):
    names = {line for line in read_text(RECORD).splitlines() if line.startswith(kind + " ")}
    check(names, f"no {kind} is recorded")
    return names


def full_help(*command):
    return protofs(*command, "--help-all").out


def commands():
    found = re.findall(r"^  ([a-z]+) ", full_help(), re.MULTILINE)
    if "cluster" in found:
        found += [f"cluster {action}" for action in re.findall(r"\.\.\.\] ([a-z]+)", protofs("cluster", "--help").out)]
    return found


def documented_flags():
    for command in commands():
        text = full_help(*command.split())
        for letter, name, value in re.findall(r"^  (?:(-\w), |    )(--[\w-]+)(=?)", text, re.MULTILINE):
            yield from (f"flag {command} {flag}{value}" for flag in (letter, name) if flag)
            alias = f"flag {command} --{name[2:].replace('-', '_')}{value}"
            if "_" in alias and is_accepted(alias):
                yield alias
        yield from (f"flag {command} {second}" for second in re.findall(r"^ {6}--\S+, (--[\w-]+=?)", text, re.MULTILINE))
        yield from (f"flag {command} {letter}=" for letter in re.findall(r"^  (-\w) [A-Z]", text, re.MULTILINE))


def is_accepted(line):
    """Asks the parser, since an old spelling need not appear in the help. --help keeps the command from running."""
    _, *command, flag = line.split()
    if flag.endswith("="):
        return not REJECTED.search(protofs(*command, flag + "1", "--help", ok=None).err)
    return protofs(*command, flag, "--help", ok=None).out.startswith("Usage:")


def keys(value, path=""):
    if isinstance(value, list):
        for inner in value:
            yield from keys(inner, path + "[]")
    elif isinstance(value, dict):
        for key, inner in value.items():
            yield f"{path}.{key}"
            yield from keys(inner, f"{path}.{key}")


def json_names(source, text):
    documents = text.splitlines() if source == "fsck" else [text]  # the store's summary, then the bucket's
    return {f"json {source} {key}" for document in documents for key in keys(json.loads(document))}


def printed(source, *args):
    return json_names(source, protofs(*args, "--json").out)


def mount_names(mnt):
    names = {f"file .ctl/{name}" for name in os.listdir(mnt / ".ctl")}
    names |= printed("status", "status", mnt) | json_names("stats.json", read(mnt / ".ctl/stats.json"))
    if "file .ctl/metrics" in names:
        for name, labels in re.findall(r"^(\w+)(\{.*\})? ", read_text(mnt / ".ctl/metrics"), re.MULTILINE):
            names |= {f"metric {name}", *(f"metric {name} {label}" for label in re.findall(r'(\w+)="', labels))}
    return names


def snapshot_names(mnt):
    """Leaves the snapshot "kept"."""
    protofs("snapshot", "create", mnt, "kept")
    write(mnt / "added", b"contents", sync=True)
    return {name for action, *more in (("create", "new"), ("list",), ("diff", "kept", "new"), ("delete", "new"))
            for name in printed(f"snapshot-{action}", "snapshot", action, mnt, *more)}


def store_names():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store:
        with store.mount() as mnt:
            pointer = put(mnt, b"atom")
            write(mnt / "space/file", b"contents", sync=True)
            names = printed("root-set", "root", mnt, "set", pointer)
            write(mnt / ".ctl/flush", b"1", os.O_WRONLY)
            wait_for(lambda: stats(mnt)["cloud"].get("live_bytes", 0) is not None, "the size of the bucket")
            names |= mount_names(mnt) | json_names("roots/current", read(mnt / "roots/current"))
            for command, what, *more in (("ls", "segments"), ("ls", "atoms", pointer.segment), ("ls", "roots"),
                                         ("ls", "cloud"), ("root", "show"), ("root", "log")):
                names |= printed(f"{command}-{what}", command, mnt, what, *more)
            names |= printed("prune", "prune", mnt, "--keep-roots", "1", "--yes")
            names |= printed("backup", "backup", mnt, f"{top}/backup")
            names |= printed("scrub", "scrub", mnt) | printed("gc", "gc", mnt, "--dry-run")
            names |= printed("stats", "stats", mnt, "100ms", "1") | snapshot_names(mnt)
            if "config" in commands():
                names |= printed("config-get", "config", "get", mnt)
            os.mkdir(mnt / "directory")
            names |= printed("branch", "branch", mnt / "directory", mnt / "branch")
            names |= printed("cache-status", "cache", "status", mnt / "added")
        names |= printed("snapshot-rollback", "snapshot", "rollback", store, "kept")
        names |= printed("history", "history", f"file://{top}/bucket")
        names |= printed("owner", "owner", f"file://{top}/bucket")
        names |= printed("export", "export", store, "--to", f"{top}/exported")
        names |= printed("status-unmounted", "status", store)
        names |= printed("fsck", "fsck", store, "--deep", "--cloud")
        names |= printed("restore", "restore", f"{top}/backup", f"{top}/restored")
        names |= printed("clone", "clone", f"file://{top}/bucket", f"{top}/clone")
        names |= printed("bench", "bench", top, "--time", "300ms")
    return names


def failed_upload_names():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store:
        os.makedirs(f"{top}/bucket", exist_ok=True)
        write(f"{top}/bucket/wal", b"not a directory")
        with store.mount("upload_interval=50ms") as mnt:
            put(mnt, b"atom")

            def with_error():
                names = json_names("stats.json", read(mnt / ".ctl/stats.json"))
                return any(name.endswith("error.code") for name in names) and names
            return wait_for(with_error, "the error of the upload")


def cluster_names():
    with Cluster(2) as cluster:
        write(cluster.leader() / "file", b"contents", sync=True)
        return {name for member in cluster.members
                for name in mount_names(member) | printed("cluster-status", "cluster", "status", member)}


def output_names():
    return store_names() | failed_upload_names() | (cluster_names() if "cluster" in commands() else set())


def test_released_flags_are_accepted():
    for invented in ("flag fsck --invented", "flag fsck --invented=", "flag fsck --deep=", "flag invented -q"):
        check(not is_accepted(invented), f"{invented} passes")
    check_eq([line for line in sorted(recorded("flag")) if not is_accepted(line)], [], "rejected flags")


def test_released_json_keys_metrics_and_control_files_exist():
    missing = (recorded("json") | recorded("metric") | recorded("file")) - output_names()
    check(not missing, "missing:\n" + "\n".join(sorted(missing)))


if __name__ == "__main__":
    check_eq(sys.argv[1:], ["--record"], "the arguments")
    guard(600)
    lines = {*read_text(RECORD).splitlines(), *documented_flags(), *output_names()}
    write(RECORD, "".join(f"{line}\n" for line in sorted(lines)).encode())
