#!/usr/bin/python3
"""Archives a small cluster of a released version, and revives it for tests.

    PROTOFS=<the released program> tests/e2e/lib/stored_cluster.py tests/e2e/stores/clusters/<version>.tar.xz
"""
import struct

from cluster_lib import *

FILES = {"kept": b"before the collection\n" * 5000, "late": b"the third member lacks this\n" * 5000}


def make(archive):
    with Cluster(3) as cluster, temporary_dir() as top:
        leader = cluster.elect(cluster.members[0])
        write(leader / "kept", FILES["kept"], sync=True)
        write(leader / "junk", bytes(2 * MIB), sync=True)
        wait_same(cluster.members)
        cluster.members[2].kill9()
        os.unlink(leader / "junk")
        write(leader / ".ctl/sweep", b"1")
        write(leader / "late", FILES["late"], sync=True)
        for member in cluster.alive():
            member.kill9()
        for number, member in enumerate(cluster.members, 1):
            run(["cp", "-a", member.store.dir, f"{top}/{number}"])
        run(["tar", "--create", "--xz", "--sparse", "--numeric-owner", "--file", archive, "-C", top, "1", "2", "3"])


def _checksummed(data):
    return data + bytes.fromhex(xxh3(data))


def _relocate(member, addresses):
    """A member refuses to run from a copy, and its old ports may be taken: rewrites both records."""
    block = read(member.store / "superblock")
    identity = struct.pack("<Q48x", os.stat(member.store).st_ino)
    write(member.store / "superblock", 2 * _checksummed(block[:88] + identity + block[144:4080]))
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
        run(["tar", "--extract", "--file", self.archive, "--no-same-owner", "-C", self.base])
        self.members = [Member(self, n, f"{self.base}/{n}") for n in itertools.islice(self.numbers, self.count)]
        for member in self.members:
            member.store.init = False
            member.mount = member.store.__enter__().mount()
            _relocate(member, [other.address for other in self.members])
        return self


if __name__ == "__main__":
    make(sys.argv[1])
