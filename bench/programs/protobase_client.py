"""A client of ProtoBase 2 for bench/protobase.py. It reads a call as JSON from each line of its input, and prints the result."""

import json
import os
import random
import sys
import time
from typing import Any

import proto_db  # type: ignore[import]
from benchmarks.cluster_peer import COORDINATOR_KW, RUN_KW  # type: ignore[import]
from benchmarks.support import DirObjectStore  # type: ignore[import]

import protofs  # type: ignore[import]


class Client:
    space: Any
    transport: Any

    def open(self, kind: str, path: str) -> None:
        self.space = proto_db.ObjectSpace(protofs.Storage(path) if kind == "protofs" else proto_db.FileStorage(path, create=True))

    def close(self) -> None:
        self.space.close()

    def listen(self) -> int:
        self.transport = proto_db.TcpTransport("127.0.0.1", 0)
        return int(self.transport.address[1])

    def join(self, node: int, ports: list[int], path: str) -> None:
        """ProtoBase's own cluster, with the settings of its own benchmarks."""
        peers = [(f"n{number}", "127.0.0.1", port) for number, port in enumerate(ports)]
        coordinator = proto_db.ClusterCoordinator(f"n{node}", peers, transport=self.transport, **COORDINATOR_KW)
        coordinator.__enter__()
        storage = proto_db.TieredStorage(f"{path}/{node}", DirObjectStore(f"{path}/bucket"))
        self.space = proto_db.ObjectSpace(storage, coordinator=coordinator)

    def create(self, items: int) -> None:
        table = proto_db.Dictionary.from_items((key, proto_db.DBObject(name=f"name {key}", text="x" * 200)) for key in range(items))
        self.space.new_database("db").run(lambda transaction: transaction.set_root_object("table", table))

    def has_database(self) -> bool:
        return "db" in self.space.list_databases()

    def commit(self, name: str, seconds: float) -> float:
        """Commits a second."""
        database, began, count = self.space.open_database("db"), time.perf_counter(), 0
        while time.perf_counter() < began + seconds:
            database.run(lambda transaction: transaction.set_root_object(name, random.getrandbits(32)), **RUN_KW)
            count += 1
        return count / (time.perf_counter() - began)

    def read(self, items: int, count: int) -> float:
        """Random objects a second."""
        began = time.perf_counter()
        table = self.space.open_database("db").new_transaction().get_root_object("table")
        for key in random.Random(1).sample(range(items), count):
            assert table.get_at(key).name == f"name {key}"
        return count / (time.perf_counter() - began)


client = Client()
for line in sys.stdin:
    method, *arguments = json.loads(line)
    print(json.dumps(getattr(client, method)(*arguments)), flush=True)
os._exit(0)  # the threads of a cluster would wait for their peers
