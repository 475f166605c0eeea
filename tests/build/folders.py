#!/usr/bin/python3
"""Fails if an include or a linker symbol points from one source folder to a higher one,
if the files of a folder in ACYCLIC use each other in a cycle, if a cycle of calls has grown,
or if a folder has too many sources.

usage: folders.py BUILD
"""
import collections
import functools
import graphlib
import os
import re
import subprocess
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parent.parent.parent

# Lowest first. A module's public header lies below its subfolders, and its other top-level files above them.
# Each layer is a regular expression for a folder or for files.
LAYERS = """
    base(/(os|text|thread))? base/model
    engine/budget.h engine/disk.h engine/engine.h engine/locate.h engine/disk engine/meta engine/rootlog engine/part
    engine(/(segment|write|read|recovery|history|compact|damage|remote|space))? engine/fsck
    net
    cloud/cloud.h cloud/backend cloud/s3 cloud/s3/providers cloud/s3/dialects
    cloud/s3/(settings|client|block_store|read|list|delete|inspect).[ch]
    cloud/encoding cloud/keys cloud/manifest cloud/attach cloud/destroy cloud/probe cloud/read
    cloud/usage cloud/(upload(/plan|/exec)?|verify) cloud
    cluster/link.h cluster/consensus cluster/coordinator cluster/transport cluster/format cluster/(cluster|offers|sharing).h
    cluster/runtime cluster/services cluster/peers cluster cluster/admin
    tree/(tree|hidden|acl|watch|records/feed|update/update).h tree/lsm tree/index tree/log
    tree/files tree/gc tree(/records|/snapshot|/update|/journal)? tree/check
    codec status process process/run
    fs/pack fs/collect fs/(fs|sharing).h fs/scrub fs/call fs/fuse fs/core/node fs/core fs/shared fs/core/cluster fs/core/files fs/core/reply
    fs/update fs/posix fs/space fs/atoms fs/wal fs/roots fs/copy fs/cache fs/ctl fs(/shared/role)?
    store/config store/upgrade store/store.h store/adapters store/follow store/remote store store/locate store/attach
    daemon/guard daemon/state daemon/http daemon/stop daemon/cluster daemon
    admin/target admin/records admin/nfs admin/branch admin/backup admin/restore admin/export admin/history admin/undo admin/check
    cmd/subcommand.h cmd/common cmd/atoms cmd/maintenance cmd/undo cmd/backup cmd/mount cmd/cluster cmd
    csi/config.h csi/grpc csi/kube csi/volume csi/controller csi/supervisor csi/node csi/shared csi
""".split()
ACYCLIC = {"cluster", "cluster/format", "cluster/runtime", "cluster/services", "cluster/peers"}
# How many files may call each other in one cycle, by the folder that contains all of it. Elsewhere none may. Only lower these.
CYCLES = {
    "admin/backup": 3, "admin/history": 3, "admin/target": 11,
    "cloud": 14, "cloud/backend": 2, "cloud/manifest": 2, "cloud/read": 8, "cloud/s3": 4, "cloud/s3/dialects": 4,
    "cloud/s3/providers": 4, "cloud/upload": 9,
    "cluster/consensus": 10,
    "cmd/mount": 3,
    "daemon": 2,
    "engine": 36, "engine/fsck": 2, "engine/part": 3,
    "fs": 5, "fs/atoms": 10, "fs/copy": 6, "fs/ctl": 5, "fs/posix": 2, "fs/space": 4,
    "store/remote": 5,
    "tree": 11, "tree/gc": 10, "tree/lsm": 3,
}
# Folders of one layer that must not call each other.
FORBIDDEN = {"engine/segment": ("engine/write/", "engine/recovery/", "engine/history/")}
SOURCES_MAX = 40  # in one folder
MODULES = {layer.split("/")[0] for layer in LAYERS}


@functools.cache
def rank(file):
    for name in file, str(Path(file).parent):
        for index, layer in enumerate(LAYERS):
            if re.fullmatch(layer, name):
                return index
    sys.exit(f"{file}: add its folder to LAYERS in {__file__}")


def includes(files):
    for file in files:
        for header in re.findall(r'^#include "(.*?)"', (TOP / file).read_text(), re.M):
            if header in files:
                yield file, header, "#include"


def symbols(files, build):
    sources = {}
    for file in files:
        module, name = file.split("/", 1)
        # The driver may not have been built, so only its includes are checked.
        if file.endswith(".c") and file != "cmd/main.c" and module != "csi":
            sources[f"{module}/CMakeFiles/protofs_{module}_objects.dir/{name}.o"] = file
    table = re.findall(r"^(\S+): ([a-z]\w*) (\w)", subprocess.check_output(["nm", "-AgP", *sources], cwd=build, text=True), re.M)
    defined = {symbol: sources[path] for path, symbol, kind in table if kind != "U"}
    return [(sources[path], defined[symbol], symbol) for path, symbol, kind in table if kind == "U" and symbol in defined]


def check_cycles(uses):
    edges = {(user, used): what for user, used, what in sorted(uses) if str(Path(user).parent) in ACYCLIC}
    graph = graphlib.TopologicalSorter()
    for user, used in edges:
        graph.add(used, user)
    try:
        graph.prepare()
    except graphlib.CycleError as error:
        cycle = error.args[1]
        sys.exit("\n".join(f"cycle: {user} uses {used}: {edges[user, used]}" for user, used in zip(cycle, cycle[1:])))


def cycles(calls):
    """The strongly connected components with more than one file."""
    callees = collections.defaultdict(set)
    for user, used, _ in calls:
        callees[user].add(used)
    reach = {}
    for start in list(callees):
        seen, pending = set(), {start}
        while pending:
            seen |= pending
            pending = set().union(*(callees[file] for file in pending)) - seen
        reach[start] = seen
    components = {frozenset(file for file in seen if start in reach.get(file, ())) for start, seen in reach.items()}
    return [component for component in components if len(component) > 1]


def grown_cycles(calls):
    for cycle in cycles(calls):
        limit = CYCLES.get(os.path.commonpath(cycle), 0)
        if len(cycle) > limit:
            yield f"{len(cycle)} files call each other in a cycle, but CYCLES allows {limit}: {' '.join(sorted(cycle))}"


def crowded_folders(files):
    for folder, count in collections.Counter(Path(file).parent for file in files).items():
        if count > SOURCES_MAX:
            yield f"{folder} has {count} sources, more than {SOURCES_MAX}: split it"


def main(build):
    files = {str(path.relative_to(TOP)) for module in MODULES for path in (TOP / module).rglob("*.[ch]")}
    calls = symbols(files, build)
    uses = [*includes(files), *calls]
    upward = [f"{user} uses {used}, which lies above it: {what}" for user, used, what in uses
              if rank(user) < rank(used) or used.startswith(FORBIDDEN.get(os.path.dirname(user), ()))]
    if problems := sorted([*upward, *grown_cycles(calls), *crowded_folders(files)]):
        sys.exit("\n".join(problems))
    check_cycles(uses)
    print(f"{len(uses)} includes and symbols, none upward")


main(sys.argv[1])
