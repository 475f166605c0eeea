"""The observers of part_failover.py: for each member, a client of its PostgreSQL server and a load balancer's probe."""

import contextlib
import socket
import struct
import threading
import time
from collections import namedtuple

from run_lib import http_status

Commit = namedtuple("Commit", "number token member began acknowledged")
SCHEMA = "create table counter as select 0 as n; create table commits (n int primary key, token text, filler text)"
# Every commit increments one counter, so two servers that both commit give out a number twice.
COMMIT = """with next as (update counter set n = n + 1 returning n)
            insert into commits select n, '{}', repeat('x', 1000) from next returning n"""


class Connection:
    """PostgreSQL's simple query protocol, without authentication. psql would cost a process for each attempt."""

    def __init__(self, host, timeout):
        self.socket = socket.create_connection((host, 5432), timeout)
        self.input = self.socket.makefile("rb")

    def close(self):
        self.input.close()
        self.socket.close()

    def log_in(self):
        self._send(b"", struct.pack("!I", 3 << 16) + b"user\0nobody\0database\0postgres\0\0")

    def query(self, sql):
        """The first column of each row, once the server has committed. OSError: the outcome is unknown."""
        return self._send(b"Q", sql.encode() + b"\0")

    def _send(self, kind, body):
        self.socket.sendall(kind + struct.pack("!I", len(body) + 4) + body)
        rows = []
        while True:
            kind, size = struct.unpack("!cI", self._read(5))
            body = self._read(size - 4)
            if kind == b"E":
                raise ConnectionError(body.replace(b"\0", b" ").decode(errors="replace"))
            if kind == b"D":
                rows.append(body[6:6 + struct.unpack_from("!i", body, 2)[0]].decode())
            if kind == b"Z":
                return rows

    def _read(self, size):
        data = self.input.read(size)
        if len(data) < size:
            raise ConnectionError("the server has closed the connection")
        return data


@contextlib.contextmanager
def connected(member, timeout):
    with contextlib.closing(Connection(host_of(member), timeout)) as connection:
        connection.log_in()
        yield connection


def host_of(member):
    return member.address.split(":")[0]


class Observers:
    """They address every member directly, and reach those that are cut off from the others, too."""

    def __init__(self, members):
        self.commits = []
        self.leaders = []  # (time, member) for each 200 of /leader
        self.ends = threading.Event()
        self.threads = [threading.Thread(target=target, args=(member,), daemon=True)
                        for member in members for target in (self._commit, self._probe)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ends.set()
        for thread in self.threads:
            thread.join()

    def _commit(self, member):
        while not self.ends.wait(0.1):
            with contextlib.suppress(OSError), connected(member, timeout=10) as connection:
                while not self.ends.wait(0.05):
                    began = time.monotonic()
                    token = f"{member.name} at {began}"
                    number, = connection.query(COMMIT.format(token))
                    self.commits.append(Commit(int(number), token, member, began, time.monotonic()))

    def _probe(self, member):
        while not self.ends.wait(0.1):
            if http_status(host_of(member), 9100, "/leader", timeout=1) == 200:
                self.leaders.append((time.monotonic(), member))

    def committed_since(self, since, members):
        """The one of MEMBERS that has acknowledged the newest commit, if that began after SINCE."""
        return next((commit.member for commit in self.commits[:-10:-1] if commit.began > since and commit.member in members), None)

    def out_of_order(self):
        """Commits whose number does not exceed that of a commit which was acknowledged before they began."""
        events = sorted((when, is_end, commit.number) for commit in self.commits
                        for is_end, when in enumerate((commit.began, commit.acknowledged)))
        highest, wrong = 0, []
        for _, is_end, number in events:
            if is_end:
                highest = max(highest, number)
            elif number <= highest:
                wrong.append(number)
        return wrong
