"""A TCP proxy on loopback that makes a local server as slow as a distant one. Only TCP's handshake is not delayed."""

import contextlib
import queue
import socket
import threading
import time
import urllib.parse
from collections.abc import Iterator

import processes

ROUND_TRIP_S = 0.025
BYTES_PER_S = 80e6  # of each connection, in each direction
CHUNK_SIZE = 128 << 10
CHUNKS_MAX = 64     # on their way in one direction: several times what the link holds


class Uplink:
    """A bottleneck that the requests of all connections share. They take turns, as under fair queueing."""
    TURN_S = 0.004
    BURST_S = 0.02  # a thread that wakes late catches up

    def __init__(self, bytes_per_s: float) -> None:
        self.bytes_per_s, self.free, self.lock = bytes_per_s, 0.0, threading.Lock()

    def receive(self, source: socket.socket) -> bytes:
        chunk = source.recv(int(self.bytes_per_s * self.TURN_S))
        with self.lock:
            turn = max(self.free, time.monotonic() - self.BURST_S)
            self.free = turn + len(chunk) / self.bytes_per_s
        time.sleep(max(0, turn - time.monotonic()))
        return chunk


def carry(source: socket.socket, sink: socket.socket, uplink: Uplink | None = None) -> None:
    """Delivers each chunk half a round trip after the link could have sent it. An empty chunk is the end of the stream."""
    link: queue.Queue[tuple[float, bytes]] = queue.Queue(CHUNKS_MAX)

    def receive() -> None:
        sent = 0.0
        with contextlib.suppress(OSError):
            while chunk := uplink.receive(source) if uplink else source.recv(CHUNK_SIZE):
                sent = max(sent, time.monotonic()) + len(chunk) / BYTES_PER_S
                link.put((sent + ROUND_TRIP_S / 2, chunk))
        link.put((0, b""))

    threading.Thread(target=receive, daemon=True).start()
    for due, chunk in iter(link.get, (0, b"")):
        time.sleep(max(0, due - time.monotonic()))
        try:
            sink.sendall(chunk)
        except OSError:
            with contextlib.suppress(OSError):
                source.shutdown(socket.SHUT_RDWR)  # ends receive()
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)


def relay(client: socket.socket, port: int, uplink: Uplink | None) -> None:
    with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
        for end in client, server:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        answers = threading.Thread(target=carry, args=(server, client), daemon=True)
        answers.start()
        carry(client, server, uplink)
        answers.join()


@contextlib.contextmanager
def proxy(endpoint: str, uplink: Uplink | None = None) -> Iterator[str]:
    """ENDPOINT is on loopback. Yields the endpoint of the same server at a distance."""
    def serve() -> None:
        listener.settimeout(1)
        while processes.parent_lives():
            with contextlib.suppress(TimeoutError):
                threading.Thread(target=relay, args=(listener.accept()[0], port, uplink), daemon=True).start()

    port = urllib.parse.urlsplit(endpoint).port
    with socket.create_server(("127.0.0.1", 0), backlog=128) as listener, processes.running(serve):
        yield f"{urllib.parse.urlsplit(endpoint).scheme}://127.0.0.1:{listener.getsockname()[1]}"
