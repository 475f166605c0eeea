"""A client of PostgreSQL that commits all the time, and records every acknowledgement."""

import contextlib
import itertools
import threading
import time
from dataclasses import dataclass
from typing import Any

import psycopg2

from api import Namespace, until

PASSWORD = "only-for-this-test"
SCHEMA = "create extension if not exists amcheck; create table if not exists commits (n int primary key, filler text)"
COMMIT = "insert into commits values (%s, repeat('x', 1000)) returning extract(epoch from pg_postmaster_start_time())"
PAUSE = 0.05


@dataclass(frozen=True)
class Commit:
    number: int
    address: str
    server: float  # when it started
    acknowledged: float


def connect(address: str) -> "contextlib.closing[Any]":
    connection = psycopg2.connect(host=address, user="postgres", password=PASSWORD, sslmode="disable", gssencmode="disable",
                                  connect_timeout=5, keepalives_idle=1, keepalives_interval=1, tcp_user_timeout=5000)
    connection.autocommit = True
    return contextlib.closing(connection)


class Client:
    """
    Writes to each endpoint of a service. Like a real client, it keeps a connection for as long as that works, so it also
    records what a server acknowledges after Kubernetes has replaced it.
    """

    def __init__(self, namespace: Namespace, service: str) -> None:
        self.commits: list[Commit] = []  # the writers only append
        self.errors: list[str] = []
        self._namespace, self._service = namespace, service
        self._numbers = itertools.count()
        self._lost: set[Commit] = set()
        self._closed = threading.Event()
        self._address = until(self._create_schema, f"PostgreSQL behind the service {service}")
        threading.Thread(target=self._follow_endpoints, daemon=True).start()

    def close(self) -> None:
        self._closed.set()

    def _create_schema(self) -> str | None:
        for address in self._namespace.endpoints(self._service):
            with contextlib.suppress(psycopg2.OperationalError), connect(address) as connection:
                connection.cursor().execute(SCHEMA)
                return address
        return None

    def _follow_endpoints(self) -> None:
        writers: dict[str, threading.Thread] = {}
        while not self._closed.wait(0.25):
            for address in self._namespace.endpoints(self._service):
                if address not in writers or not writers[address].is_alive():
                    writers[address] = threading.Thread(target=self._write, args=(address,), daemon=True)
                    writers[address].start()

    def _write(self, address: str) -> None:
        try:
            self._commit_until_closed(address)
        except psycopg2.Error as error:
            self.errors.append(str(error))

    def _commit_until_closed(self, address: str) -> None:
        with connect(address) as connection:
            cursor = connection.cursor()
            while not self._closed.wait(PAUSE):
                number = next(self._numbers)
                cursor.execute(COMMIT, (number,))
                self.commits.append(Commit(number, address, float(cursor.fetchone()[0]), time.monotonic()))

    def await_commits(self, count: int = 20, newer_than: float = 0) -> float:
        """Waits for COUNT more commits on a server that started after NEWER_THAN. Returns that server."""
        start = len(self.commits)
        last = until(lambda: [commit for commit in self.commits[start:] if commit.server > newer_than][count - 1:],
                     f"commits on {'a new' if newer_than else 'the'} server")[-1]
        self._address = last.address
        return last.server

    def query(self, sql: str) -> list[Any]:
        """The first column, from the server that await_commits() saw last."""
        with connect(self._address) as connection:
            cursor = connection.cursor()
            cursor.execute(sql)
            return [row[0] for row in cursor] if cursor.description else []

    def newly_lost(self) -> list[Commit]:
        """Checks the table against its index, and against all acknowledgements so far."""
        acknowledged = self.commits[:]
        present = set(self.query("select bt_index_check('commits_pkey', true); select n from commits"))
        lost = [commit for commit in acknowledged if commit.number not in present and commit not in self._lost]
        self._lost.update(lost)
        return lost
