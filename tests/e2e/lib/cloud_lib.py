"""What tests of a store with its cloud on S3 share: the store, its clones, and what its bucket must hold."""
import contextlib
import json
import os

import bare_restore
import s3_wire
from lib import SEED, Store, check, check_eq, protofs, read, read_text, stats, wait_for, write, xxh3
from s3_fault_server import FaultServer
from s3_lib import clean_environment, new_bucket

BLOCK = 64 << 10
QUICK = "upload_interval=50ms"
# A URL stands for a store on this machine, whatever its endpoint. Suites that run at once must therefore not share one.
PREFIX = f"team/{os.getpid():07}"


class S3Store(Store):
    """A store with its cloud on SERVER, in a bucket of its own."""

    def __init__(self, server, *init_args, **kwargs):
        self.server = server
        self.bucket = new_bucket(server) if not isinstance(server, FaultServer) else "bucket"
        if isinstance(server, FaultServer):
            server.make_bucket(self.bucket)
        self.url = f"s3://{self.bucket}/{PREFIX}"
        super().__init__("--block-size", str(BLOCK), "--cloud", self.url, *init_args, **kwargs)
        self.env = clean_environment(**server.environment())

    def mount(self, *options, **daemon):
        return super().mount(QUICK, *options, **{"env": self.env} | daemon)

    def source(self):
        return bare_restore.Bucket(self.server.client(), self.bucket, PREFIX)

    def objects(self):
        """All objects in the bucket. Works only with a fault server."""
        return {key: bytes(thing.data) for key, thing in list(self.server.buckets[self.bucket].items())}

    @contextlib.contextmanager
    def clone(self, *args, env=None):
        with CloneOf(self) as other:
            protofs("clone", self.url, other.dir, *args, env=env or self.env)
            yield other


class CloneOf(Store):
    def __init__(self, store):
        super().__init__(base=store.base, init=False)
        self.env = store.env

    def mount(self, *options, **daemon):
        return super().mount(*options, **{"env": self.env} | daemon)


@contextlib.contextmanager
def faulty(*init_args, **server):
    with FaultServer(seed=SEED, **server) as s, S3Store(s, *init_args) as store:
        yield s, store
        check_eq(s.complaints, [], "what a good client does not do")


def cloud_of(mnt):
    return stats(mnt)["cloud"]


def upload_text(mnt):
    return read_text(f"{mnt}/.protofs/.ctl/upload")


def flush(mnt):
    write(f"{mnt}/.protofs/.ctl/flush", b"1", flags=os.O_WRONLY)


def settle(mnt):
    """Flushes, and waits until the bucket has stopped changing. A flush alone returns before superseded deltas are deleted."""
    flush(mnt)
    # Another flush keeps a background commit from waiting for a long upload_interval.
    wait_for(lambda: cloud_of(mnt)["state"] == "idle" or flush(mnt), "an idle uploader")


def drain(server):
    """Once its clients have ended, waits until a fault server has served their last requests. A stop does not await deletions."""
    with contextlib.closing(server.client()) as client:
        client.request("GET", "/")  # connections are accepted in order
    wait_for(lambda: server.open_connections() == 0, "the last requests to take effect")


def set_root(mnt, pointer):
    return json.loads(protofs("root", mnt, "set", str(pointer), "--json").out)


def wal(mnt):
    return {n: read(f"{mnt}/.protofs/wal/{n}") for n in os.listdir(f"{mnt}/.protofs/wal") if len(n) == 36}


# ---- What is up there ----------------------------------------------------------------------------

def check_uploaded(store, mnt):
    """Verifies the remote byte for byte, with a client that shares no code with protofs."""
    def download(remote, uuid):
        pieces = []
        remote.copy(uuid, pieces.append)
        return b"".join(pieces)

    def compare():
        """Returns False if the mount's background work has changed either side meanwhile."""
        appended = stats(mnt)["bytes_appended"]
        flush(mnt)
        segments = {uuid: data for uuid, data in wal(mnt).items() if data}
        remote = bare_restore.Place(store.source())
        try:
            uploaded = {uuid: download(remote, uuid) for uuid in segments}
        except s3_wire.S3Error:
            if bare_restore.Place(store.source()).segments == remote.segments:
                raise
            return False  # a block has replaced a listed delta
        if uploaded != segments and stats(mnt)["bytes_appended"] != appended:
            return False
        for uuid, data in segments.items():
            check_eq(uploaded[uuid], data, f"segment {uuid} up there")
        return True
    wait_for(compare, "a comparison without a concurrent change")


def state_is(mnt, *states):
    return lambda: cloud_of(mnt)["state"] in states


def flush_and_stop(mount):
    """`protofs umount --flush`: everything is uploaded when it returns."""
    protofs("umount", mount, "--flush")
    mount.daemon.wait()
    mount.ended()


class Memory:
    """Direct access to a fault server's objects, bypassing its faults."""

    def __init__(self, server, bucket):
        self.objects = server.buckets[bucket]

    def list(self):
        for key, thing in list(self.objects.items()):
            yield key.removeprefix(PREFIX + "/"), len(thing.data)

    def get(self, key):
        return self.objects[f"{PREFIX}/{key}"].data


def source_of(server, bucket):
    if isinstance(server, FaultServer):
        return Memory(server, bucket)
    return bare_restore.Bucket(server.client(), bucket, PREFIX)


def check_same(source, store, complete, what):
    problems = bare_restore.compare(source, store.dir, complete)
    check(not problems, f"{what}: {len(problems)} problems, the first of them:\n" + "\n".join(problems[:10]))


def check_chain(source):
    """Each manifest contains the checksum of its predecessor."""
    remote, before = bare_restore.Place(source), None
    for number in remote.manifests:
        data = remote.get(f"roots/{number:020d}")
        value = json.loads(data)
        check_eq(value["n"], number, "number of a manifest")
        if before is not None:
            check_eq(value["previous"], xxh3(before), f"what manifest {number} says of the one before")
        before = data
    return len(remote.manifests)
