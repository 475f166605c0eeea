"""Stands in for the OAuth 2.0 and metadata services of Azure and Google. It grants every request, which the test then examines."""
import contextlib
import http.server
import json
import threading
import urllib.parse
from collections.abc import Iterator
from typing import Any, NamedTuple


class Asked(NamedTuple):
    line: str  # method and path
    fields: dict[str, str]
    headers: Any


class TokenService(http.server.HTTPServer):
    def __init__(self, token: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.host = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.host}"
        self.status, self.reply = 200, {"access_token": token, "expires_in": 3599}
        self.errors: list[int] = []  # the statuses of the next replies
        self.asked: list[Asked] = []


class Handler(http.server.BaseHTTPRequestHandler):
    server: TokenService

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        form = self.rfile.read(int(self.headers["content-length"])).decode() if self.command == "POST" else query
        self.server.asked.append(Asked(f"{self.command} {path}", dict(urllib.parse.parse_qsl(form)), self.headers))
        self.send_response_only(self.server.errors.pop(0) if self.server.errors else self.server.status)
        self.end_headers()
        self.wfile.write(json.dumps(self.server.reply).encode())

    do_POST = do_GET


@contextlib.contextmanager
def token_service(token: str) -> Iterator[TokenService]:
    with TokenService(token) as service:
        threading.Thread(target=service.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield service
        finally:
            service.shutdown()
