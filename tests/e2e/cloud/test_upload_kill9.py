"""
Kills the uploader repeatedly. In the end the bucket holds all acknowledged data, intact and once; bare_restore.py
compares it with the segments.
"""
import contextlib
import os
import threading
import time
from collections import Counter

import pytest

import bare_restore
from cloud_lib import BLOCK, PREFIX, check_chain, check_same, flush_and_stop, settle, source_of
from lib import (LONG, MIB, SEED, Failure, Pointer, Store, append, check, check_eq, check_in, frame, json_frame, let_time_pass,
                 new_uuid, protofs, publish, random_bytes, rng, write)
from s3_fault_server import FaultServer
from s3_lib import clean_environment, new_bucket, rgw

ROUNDS = int(os.environ.get("ROUNDS") or (200 if LONG else 16))
COMPARE_EVERY = 25 if LONG else 8
TRANSFERS = 8
INTERVAL = "upload_interval=10ms"

pytestmark = pytest.mark.time_limit(1000 + 5 * ROUNDS)


class Writer:
    """One client's work between two deaths: a segment of its own that lives through all of them, atoms and roots."""

    def __init__(self):
        self.segment, self.frames, self.atoms = new_uuid(), [], []
        self.published = []  # offsets of the atoms that were roots, the acknowledged ones and perhaps one more
        self.acknowledged = 0

    def burst(self, mnt, seconds):
        """Writes until the time is over, once at least if there is any. What was fsynced is remembered."""
        start = time.monotonic()
        path = f"{mnt}/.protofs/space/{self.segment}"
        while seconds > 0:
            kind = rng.random()
            if kind < 0.6:
                data = json_frame({"n": len(self.frames), "fill": "x" * rng.choice((0, 100, 5000, 40_000, 200_000))})
                append(path, data, sync=True)
                self.frames.append(data)
            elif kind < 0.8 and self.frames:
                self.published.append(os.path.getsize(path) - len(self.frames[-1]))
                publish(mnt, Pointer(self.segment, self.published[-1]))
                self.acknowledged = len(self.published)
            else:
                name = f"{mnt}/atoms/in/a{len(self.atoms)}"
                data = random_bytes(rng.randrange(1, 30_000))
                write(name, data, sync=True)
                segment, offset = os.readlink(name).split("/")[-2:]
                self.atoms.append((Pointer(segment, int(offset)), data))
            if time.monotonic() - start > seconds:
                break


def check_content(source, writer):
    """The bucket has everything that was acknowledged to the client."""
    remote = bare_restore.Place(source)
    streams = {}
    for uuid in {writer.segment, *(atom[0].segment for atom in writer.atoms)}:
        pieces = []
        remote.copy(uuid, pieces.append)
        streams[uuid] = b"".join(pieces)
    at = 0
    for data in writer.frames:
        # A frame that was written and not acknowledged may lie between two that were.
        found = streams[writer.segment].find(data, at)
        check(found >= 0, f"an acknowledged frame is missing behind byte {at} of {writer.segment}")
        at = found + len(data)
    for pointer, data in writer.atoms:
        check_eq(streams[pointer.segment][pointer.offset:][:9 + len(data)], frame(data), f"atom {pointer}")


def die_and_live(server, bucket, rounds, heal=None):
    """Rounds of work and death, then, after HEAL, a life in which all is uploaded. Returns the segments' bytes."""
    source, writer = source_of(server, bucket), Writer()
    with Store("--block-size", str(BLOCK), "--cloud", f"s3://{bucket}/{PREFIX}") as store:
        mount = store.mount(INTERVAL, f"transfers={TRANSFERS}", env=clean_environment(**server.environment()))
        for number in range(rounds):
            mount.start()
            writer.burst(mount, rng.choice((0.0, 0.02, 0.1, 0.3)))
            let_time_pass(rng.choice((0.0, 0.005, 0.02, 0.1)), "the kill lands anywhere")
            mount.kill9()
            if (number + 1) % COMPARE_EVERY == 0:
                mount.start()  # the comparison cannot read commits that are only in an intent log
                check("restored from the bucket" not in mount.output(), "the bucket had bytes that were not durable here")
                mount.umount(code=None)
                check_same(source, store, False, f"after round {number + 1}")
        if heal:
            heal()
        mount.start()
        flush_and_stop(mount)
        mount.start()  # a stop does not wait until the manifests list a removal
        settle(mount)
        flush_and_stop(mount)
        check_same(source, store, True, "in the end")
        manifests = check_chain(source)
        check_content(source, writer)
        check(len(writer.frames) + len(writer.atoms) > rounds / 4, "next to nothing was written")
        size = sum(bare_restore.Segment(f"{store.dir}/segments/{uuid}").length for uuid in store.segments())
        protofs("fsck", store, "--cloud", "--deep", env=clean_environment(**server.environment()))
        print(f"  {rounds} rounds, {len(writer.frames)} frames, {len(writer.atoms)} atoms, {size >> 10} KiB, {manifests} manifests")
    return size


def test_a_real_server_and_an_uploader_that_dies():
    server = rgw()
    die_and_live(server, new_bucket(server), ROUNDS)


def test_what_is_acknowledged_at_cloud_survives_the_machine():
    server = rgw()
    for _ in range(max(3, ROUNDS // 20)):
        bucket, writer = new_bucket(server), Writer()
        with Store("--block-size", str(BLOCK), "--cloud", f"s3://{bucket}/{PREFIX}", "--durability", "cloud") as store:
            with store.mount(INTERVAL, env=clean_environment(**server.environment())) as mount:
                writer.burst(mount, 0.05)  # at least one of something is there
                killer = threading.Timer(rng.uniform(0.1, 0.7), mount.daemon.process.kill)
                killer.start()
                with contextlib.suppress(OSError, Failure):
                    writer.burst(mount, 5)
                killer.join()
                mount.daemon.process.wait()
                mount.clean()
                mount.ended()
        # The store is gone.
        source = source_of(server, bucket)
        check_content(source, writer)
        remote = bare_restore.Place(source)
        if writer.acknowledged:
            root = remote.manifest(remote.manifests[-1])["root"]
            check_eq(root["transaction_id"], writer.segment, "the segment of the newest root")
            check_in(root["offset"], writer.published[writer.acknowledged - 1:], "the newest root of the newest manifest")
        check(writer.frames or writer.atoms, "nothing was written")


def test_nothing_is_uploaded_twice_but_what_was_on_its_way():
    rounds = max(10, ROUNDS // 8)
    with FaultServer() as server:
        server.make_bucket("bucket")
        die_and_live(server, "bucket", rounds)
        puts = server.log("PUT")
        stored = Counter(put.key for put in puts if put.status == 200)
        twice = {key: count for key, count in stored.items() if count > 1}
        check(not twice, f"stored twice: {twice}")
        check(len(puts) - len(stored) <= rounds * TRANSFERS, f"{len(puts)} PUTs for {len(stored)} objects in {rounds} rounds")
        check_eq(server.complaints, [], "what a good client does not do")


def test_a_server_that_misbehaves_and_an_uploader_that_dies():
    storms = ({"kind": "status", "status": 503, "code": "SlowDown"}, {"kind": "reset"}, {"kind": "reset", "effect": True},
              {"kind": "hang", "seconds": 0.05, "answer": True}, {"kind": "hang", "seconds": 0.3, "effect": True},
              {"kind": "late", "seconds": 0.2, "method": "PUT"}, {"kind": "cut", "at": 10})
    with FaultServer(seed=SEED) as server:
        server.make_bucket("bucket")
        raging = [server.fault(**storm, times=None, chance=0.04) for storm in storms]

        def heal():
            for fault in raging:
                fault.times = 0

        size = die_and_live(server, "bucket", max(10, ROUNDS // 4), heal)
        check_eq(server.complaints, [], "what a good client does not do")
        stored = sum(len(thing.data) for thing in server.buckets["bucket"].values())
        check(stored < 2 * size + 4 * MIB, f"{stored} bytes are stored for {size} of segments")
