"""Real tools copy a live directory again and again, on protofs and on the filesystem below it. The results must be equal."""
import contextlib
import mmap
import os
import random
import shutil

import lmdb

from lib import LONG, MIB, SEED, Store, let_time_pass, need, read, shell, write, xxh3

SIZE = (4 if LONG else 1) * MIB
GIT = "git --git-dir={scratch}/git -c user.name=test -c user.email=test@localhost"

# Each updates {copy} from {live}. The first group skips holes, and the second skips files by their times.
FULL = {
    "cp": "rm -r {copy} && cp -a {live} {copy}",
    "cp_within": "cp -a {live} {live}.2 && rm -r {copy} && mv {live}.2 {copy}",
    # tar reports a changed file if the kernel happens to write its pages back meanwhile.
    "tar": "rm -rf {copy}/* && (tar -C {live} -Scf {scratch}/tar . || [ $? = 1 ]) && tar -C {copy} -xf {scratch}/tar",
}
INCREMENTAL = {
    "rsync": "rsync -aS --delete {live}/ {copy}",
    "tar_incremental": "tar -C {live} -g {scratch}/list -Scf {scratch}/tar . && tar -C {copy} -Gxf {scratch}/tar",
    "unison": "HOME={scratch} unison {live} {copy} -force {live} -batch -times -silent -ui text",
    "git": f"{GIT} --work-tree={{live}} init -q && {GIT} add -A && {GIT} commit -qm copy && "
           f"rm -rf {{copy}}/* && {GIT} archive HEAD | tar -C {{copy}} -x",
}


class Workload:
    """Programs that keep their files mapped, and one that edits ordinary files."""

    def __init__(self, top, stack):
        os.makedirs(f"{top}/documents")
        self.top, self.random, self.mappings = top, random.Random(SEED), []
        for name, extend in (("truncated", lambda fd: os.ftruncate(fd, SIZE)), ("allocated", lambda fd: os.posix_fallocate(fd, 0, SIZE)),
                             ("zeroed", lambda fd: [os.write(fd, bytes(SIZE // 64)) for _ in range(64)])):
            with open(f"{top}/{name}", "w+b") as file:
                extend(file.fileno())
                self.mappings.append(stack.enter_context(mmap.mmap(file.fileno(), SIZE)))
        self.database = stack.enter_context(lmdb.open(f"{top}/lmdb", map_size=SIZE, writemap=True, map_async=True, lock=False))

    def change(self, number):
        for pages in self.mappings:
            for _ in range(5):
                at = self.random.randrange(SIZE - 20000)
                pages[at:at + 20000] = self.random.randbytes(20000)
        with self.database.begin(write=True) as transaction:
            for i in range(100):
                transaction.put(b"%d-%d" % (number, i), self.random.randbytes(200))
        write(f"{self.top}/documents/same-size", b"%d" % number)
        write(f"{self.top}/documents/new-{number}", b"new")
        shutil.rmtree(f"{self.top}/{number - 1}", ignore_errors=True)
        shutil.copytree(f"{self.top}/documents", f"{self.top}/{number}")

    def msync(self):
        for pages in self.mappings:
            pages.flush()
        self.database.sync(True)


def contents(top):
    found = {os.path.relpath(f"{folder}/{name}", top): xxh3(read(f"{folder}/{name}"))
             for folder, _, names in os.walk(top) for name in names if name != "data.mdb"}
    with lmdb.open(f"{top}/lmdb", readonly=True, lock=False) as database, database.begin() as transaction:
        return found, dict(transaction.cursor())


def test_tools_copy_the_same_as_from_the_filesystem_below():
    need("unison", "rsync", "git")
    tools = FULL | INCREMENTAL
    with Store() as store, store.mount() as mnt, contextlib.ExitStack() as stack:
        sides = {"protofs": str(mnt), "below": f"{store.base}/plain"}
        loads = {(tool, side): Workload(f"{top}/{tool}", stack) for tool in tools for side, top in sides.items()}
        for number in range(3 if LONG else 2):
            for (tool, _), load in loads.items():
                load.change(number)
                if tool in INCREMENTAL:
                    load.msync()  # until then, neither POSIX nor ext4 promises a new mtime
            let_time_pass(2.1, "the tools distrust a time within the last second, and Unison rounds to two")
            for tool, command in tools.items():
                results = {}
                for side in sides:
                    scratch = f"{store.base}/{side}-{tool}"
                    os.makedirs(f"{scratch}/copy", exist_ok=True)
                    shell(command.format(live=loads[tool, side].top, copy=f"{scratch}/copy", scratch=scratch))
                    results[side] = contents(f"{scratch}/copy")
                assert results["protofs"] == results["below"], f"run {number} of {tool}"
                assert len(results["protofs"][1]) == 100 * (number + 1), f"run {number} of {tool}"
