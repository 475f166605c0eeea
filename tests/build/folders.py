#!/usr/bin/python3
"""Fails if an include or a linker symbol points from one source folder to a higher one,
or if the files of a folder in ACYCLIC use each other in a cycle.

usage: folders.py BUILD
"""
import functools
import graphlib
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
    cloud/encoding cloud/keys cloud/manifest cloud/attach cloud/destroy cloud/probe cloud/read cloud/usage cloud/(upload(/plan|/exec)?|verify) cloud
    cluster/link.h cluster/consensus cluster/coordinator cluster/transport cluster/format cluster/(cluster|offers).h
    cluster/runtime cluster/services cluster/peers cluster cluster/admin
    tree/(tree|hidden).h tree/lsm tree/index tree/log tree/files tree/gc tree(/snapshot)? tree/check
    codec status process process/run
    fs/pack fs/collect fs/fs.h fs/scrub fs/call fs/fuse fs/core/node fs/core fs/core/cluster fs/core/files fs/core/reply
    fs/posix fs/space fs/staging fs/atoms fs/wal fs/roots fs/copy fs/cache fs/ctl fs
    store/config store/store.h store/adapters store/follow store/remote store store/locate store/attach
    daemon/guard daemon/state daemon/http daemon/stop daemon/cluster daemon
    admin/target(/legacy)? admin/nfs admin/branch admin/backup admin/restore admin/export admin/history admin/check
    cmd/subcommand.h cmd/common cmd/atoms cmd/maintenance cmd/backup cmd/mount cmd/cluster cmd
    csi/config.h csi/grpc csi/kube csi/volume csi/controller csi/supervisor csi/node csi
""".split()
ACYCLIC = {"cluster", "cluster/format", "cluster/runtime", "cluster/services", "cluster/peers"}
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


def main(build):
    files = {str(path.relative_to(TOP)) for module in MODULES for path in (TOP / module).rglob("*.[ch]")}
    uses = [*includes(files), *symbols(files, build)]
    upward = sorted(f"{user} uses {used}, which lies above it: {what}" for user, used, what in uses if rank(user) < rank(used))
    if upward:
        sys.exit("\n".join(upward))
    check_cycles(uses)
    print(f"{len(uses)} includes and symbols, none upward")


main(sys.argv[1])
