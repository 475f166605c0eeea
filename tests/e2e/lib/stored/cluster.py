"""Archives a small cluster of a released version with its bucket, and revives it for tests.

    PROTOFS=<the released program> PYTHONPATH=tests/e2e/lib python3 -m stored.cluster tests/e2e/stores/clusters/<version>.tar.xz
"""
import glob
import itertools
import os
import re
import struct
import sys

from cluster_lib import Cluster, Member, wait_same
from lib import MIB, protofs, read, run, temporary, temporary_dir, write, xxh3

SETTINGS = ("--bucket-keep", "3000d", "--upload-interval", "7min", "--cache-max", "48M", "--transfers", "3")
FILES = {"kept": b"before the collection\n" * 5000, "late": b"the third member lacks this\n" * 5000}


def _move_buckets(top, old, new):
    for conf in glob.glob(f"{top}/**/cloud.conf", recursive=True):
        write(conf, read(conf).replace(f"file://{old}".encode(), f"file://{new}".encode()))


def pack(top, names, archive):
    _move_buckets(top, top, "/srv")
    run(["tar", "--create", "--xz", "--sparse", "--numeric-owner", "--xattrs", "--xattrs-include=user.*",
         "--file", archive, "-C", top, *names])


def unpack(archive, top):
    run(["tar", "--extract", "--file", archive, "--xattrs", "--no-same-owner", "-C", top])
    _move_buckets(top, "/srv", top)


def make(top, archive):
    protofs("init", f"{top}/first", "--block-size", "64K", "--cloud", f"file://{top}/bucket", *SETTINGS)
    with Cluster(3, first_at=f"{top}/first") as cluster:
        leader = cluster.elect(cluster.members[0])
        os.chmod(leader, 0o777)  # any user may run the tests
        write(leader / "kept", FILES["kept"], sync=True)
        write(leader / "junk", bytes(2 * MIB), sync=True)
        protofs("flush", leader)
        wait_same(cluster.members)
        cluster.members[2].kill9()
        os.unlink(leader / "junk")
        write(leader / ".ctl/sweep", b"1")
        write(leader / "late", FILES["late"], sync=True)
        for member in cluster.alive():
            member.kill9()
        for number, member in enumerate(cluster.members, 1):
            run(["cp", "-a", member.store.dir, f"{top}/{number}"])
        pack(top, ("1", "2", "3", "bucket"), archive)


def _checksummed(data):
    return data + bytes.fromhex(xxh3(data))


def make_original(store):
    """Rewrites the identity in the superblock, so that an unpacked store does not count as a copy."""
    block = read(f"{store}/superblock")
    identity = struct.pack("<Q48x", os.stat(store).st_ino)
    write(f"{store}/superblock", 2 * _checksummed(block[:88] + identity + block[144:4080]))


def _relocate(member, addresses):
    """A member refuses to run from a copy, and its old ports may be taken: rewrites those records."""
    make_original(member.store)
    committed = member.store / "cluster/committed"
    if os.path.exists(committed):  # it records its own birth time
        sector = read(committed)
        write(committed, _checksummed(sector[:24] + bytes(8) + sector[32:496]))
    old = read(member.store / "cluster/state")
    state, at = old[:44], 44
    for address in addresses:
        state += old[at:at + 21] + bytes([len(address)]) + address.encode()
        at += 22 + old[at + 21]
    write(member.store / "cluster/state", _checksummed(state))
    conf = member.store / "cluster/member.conf"
    write(conf, re.sub(rb"127\.0\.0\.1:\d+", member.address.encode(), read(conf)))


class StoredCluster(Cluster):
    """The members in ARCHIVE, not yet started."""

    def __init__(self, archive):
        super().__init__()
        self.archive = archive

    def __enter__(self):
        self.base = temporary()
        unpack(self.archive, self.base)
        self.members = [Member(self, n, f"{self.base}/{n}") for n in itertools.islice(self.numbers, self.count)]
        for member in self.members:
            member.store.init = False
            member.mount = member.store.__enter__().mount(*member.options)
            _relocate(member, [other.address for other in self.members])
        return self


if __name__ == "__main__":
    with temporary_dir() as base:
        make(base, sys.argv[1])
