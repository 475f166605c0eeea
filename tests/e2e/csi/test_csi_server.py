"""The driver's command line, its gRPC server, and how it runs protofs. A script stands in for protofs."""
import os
import shutil
import signal
import socket
import struct
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from csi_lib import PATHS, PROTOFS_CSI, Driver, encode, grpc
from lib import MIB, PATIENCE, PROTOFS, children_of, protofs, random_bytes, run, temporary_dir, wait_for, write

EMPTY = """echo '{"state": "empty"}'"""
BLOCKED = f'touch started; until [ -e go ]; do sleep 0.02; done; {EMPTY}'
DATA, HEADERS, RST_STREAM, SETTINGS = 0, 1, 3, 4
END_STREAM, END_HEADERS = 1, 4


@pytest.fixture
def base():
    with temporary_dir() as path:
        yield Path(path)


@pytest.fixture(scope="module")
def driver():
    with temporary_dir() as path, Driver(path, "controller") as started:
        yield started


def scripted(base, script, wrapper=(), **more):
    """A controller whose protofs is SCRIPT, run in BASE."""
    write(base / "protofs", f'#!/bin/sh\ncd "${{0%/*}}"\n{script}\n'.encode(), mode=0o755)
    return Driver(base, "controller", program=(*wrapper, shutil.copy(PROTOFS_CSI, base)), **more)


class Http2:
    """Sends what no gRPC library would."""

    def __init__(self, driver):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(driver.socket)
        self.socket.settimeout(PATIENCE)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(SETTINGS, 0, 0)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.input.close()
        self.socket.close()

    def send(self, kind, flags, stream, payload=b""):
        self.socket.sendall(len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload)

    def request(self, body, headers=None, stream=1):
        """Without a BODY, the request stays incomplete."""
        headers = {":method": "POST", ":scheme": "http", ":path": PATHS["Probe"], "content-type": "application/grpc", **(headers or {})}
        block = "".join(f"\0{chr(len(name))}{name}{chr(len(value))}{value}" for name, value in headers.items())
        self.send(HEADERS, END_HEADERS, stream, block.encode())
        if body is not None:
            self.send(DATA, END_STREAM, stream, body)

    def outcome(self):
        """Of the next stream that gets an answer. An error has no body."""
        while True:
            size, kind, flags, _ = struct.unpack(">3sBBI", self.input.read(9))
            self.input.read(int.from_bytes(size, "big"))
            if kind == RST_STREAM:
                return "reset"
            if kind == HEADERS:
                return "error" if flags & END_STREAM else "response"


@pytest.mark.short
def test_the_command_line(base):
    assert run([PROTOFS_CSI, "--version"]).out.split() == ["protofs-csi", protofs("--version").out.split()[1]]
    manual = (Path(__file__).parents[3] / "docs/reference/protofs-csi.8.scd").read_text()
    options = {word.split("=")[0] for word in run([PROTOFS_CSI, "--help"]).out.split() if word.startswith("--")}
    assert "--socket" in options and [option for option in options if f"*{option}*" not in manual] == []
    paths = ["--socket", f"{base}/socket", "--state-dir", f"{base}/state"]
    for words, says in (([], "controller or node"), (["controller"], "--socket"), (["node", *paths], "--node"),
                        (["controller", "node"], "unexpected"), (["controller", *paths, "--name=-a"], "domain name"),
                        (["controller", *paths, "--file-root=."], "absolute")):
        assert says in run([PROTOFS_CSI, *words], ok=2).err
    assert "too long" in run([PROTOFS_CSI, "controller", *paths, "--socket", f"{base}/{'s' * 108}"], ok=1).err


@pytest.mark.short
def test_protofs_needs_no_library_of_the_driver():
    needed = run(["objdump", "-p", PROTOFS]).out
    assert "libfuse" in needed and "nghttp2" not in needed and "protobuf" not in needed


@pytest.mark.short
def test_identity_and_registration(base, driver):
    assert driver.call("GetPluginInfo")["name"] == "csi.protofs"
    assert driver.call("GetPluginCapabilities") == {"capabilities": [{"service": {"type": 1}}, {"volume_expansion": {"type": 1}}]}
    driver.refuses("GetInfo", "UNIMPLEMENTED")
    with Driver(base, "node", "--node=a", f"--run-dir={base}/run", "--name=other.example") as node:
        assert node.call("GetInfo") == {"type": "CSIPlugin", "name": "other.example", "endpoint": "", "supported_versions": ["1.0.0"]}
        node.call("NotifyRegistrationStatus", error="no such node")
        assert "has not registered other.example: no such node" in node.log()
        node.refuses("DeleteVolume", "UNIMPLEMENTED")


@pytest.mark.short
def test_only_a_dead_socket_is_replaced(base):
    with Driver(base, "controller") as first:
        assert os.stat(first.socket).st_mode & 0o777 == 0o600
        assert "in use" in run(first.command, ok=1).err
        first.call("Probe")
        first.kill()
        first.start().call("Probe")
    assert not os.path.exists(first.socket)
    write(first.socket, b"a file")
    run(first.command, ok=1)
    assert Path(first.socket).read_bytes() == b"a file"


def test_malformed_and_oversized_messages(driver):
    def code(data, **more):
        return driver.channel.unary_unary(PATHS["CreateVolume"]).future(data, PATIENCE, **more).code().name

    for data in b"\x0a", b"\x0a\x05abc", b"\x0a" + b"\xff" * 9 + b"\x01", b"\xff" * 20, b"\x0b", b"\x08\x01", b"\x22\x02\x0a\x09":
        assert code(data) == "INTERNAL", data
    assert code(encode("CreateVolume", name="x" * MIB)) == "INVALID_ARGUMENT"
    assert code(encode("CreateVolume", name="x" * 2 * MIB)) == "RESOURCE_EXHAUSTED"
    assert code(encode("CreateVolume", name="x" * 9999), compression=grpc.Compression.Gzip) == "UNIMPLEMENTED"
    whole = encode("CreateVolume", name="a", capacity_range={"limit_bytes": -1}, secrets={"a": "b"})
    for at in range(len(whole)):
        for data in whole[:at], whole[:at] + random_bytes(1) + whole[at + 1:]:
            assert code(data) in ("INTERNAL", "INVALID_ARGUMENT"), data


def test_strings_are_text_and_unknown_fields_are_ignored(driver):
    delete = driver.channel.unary_unary(PATHS["DeleteVolume"])
    assert delete(b"\x0a\x01a" + b"\x78\x01" + b"\x79" + bytes(8) + b"\x7a\x01\x00" + b"\x7d" + bytes(4), PATIENCE) == b""
    assert "UTF-8" in delete.future(b"\x0a\x01\xff", PATIENCE).details()
    driver.refuses("DeleteVolume", "INVALID_ARGUMENT", "NUL", volume_id="a\0b")
    driver.refuses("DeleteVolume", "INVALID_ARGUMENT", "NUL", volume_id="a", secrets={"passphrase": "long enough\0more"})
    driver.refuses("CreateVolume", "INVALID_ARGUMENT", "'%41 %s größe 名 '", parameters={"%41 %s größe 名\n": ""})
    driver.refuses("CreateVolume", "INVALID_ARGUMENT", "名?'", parameters={"名" * 999: ""})


@pytest.mark.parametrize("body, headers, outcome", [
    (bytes(5), {":authority": "/var/lib/kubelet/plugins_registry/a.sock"}, "response"),
    (bytes(5), {"grpc-timeout": "99999999H"}, "response"),
    (bytes(5), {"grpc-timeout": "soon"}, "error"),
    (bytes(5), {":method": "GET"}, "error"),
    (bytes(5), {"content-type": "text/plain"}, "error"),
    (b"", {}, "error"),
    (bytes(10), {}, "error"),
    (b"\0\xff\xff\xff\xff", {}, "error"),
    (None, {"grpc-timeout": "1000u"}, "error"),
])
def test_unusual_requests(driver, body, headers, outcome):
    with Http2(driver) as client:
        client.request(body, headers)
        assert client.outcome() == outcome


def test_another_protocol_is_disconnected(driver):
    with socket.socket(socket.AF_UNIX) as client, suppress(ConnectionResetError):
        client.connect(driver.socket)
        client.settimeout(PATIENCE)
        client.sendall(b"GET / HTTP/1.1\r\nHost: driver\r\n\r\n")
        while client.recv(4096):
            pass
    driver.call("Probe")


def test_streams_calls_and_connections_are_bounded(driver):
    with ExitStack() as stack:
        for _ in range(4):
            client = stack.enter_context(Http2(driver))
            for number in range(65):
                client.request(None, stream=2 * number + 1)
            assert client.outcome() == "reset"
        driver.refuses("Probe", "UNAVAILABLE", "too many calls")
        for _ in range(256 - 5):
            assert stack.enter_context(Http2(driver)).input.read(9)
        with Http2(driver) as waiting:
            waiting.request(bytes(5))
            driver.refuses("Probe", "UNAVAILABLE")
            client.__exit__()
            assert waiting.outcome() == "response"


@pytest.mark.parametrize("end", ["cancel", "disconnect", "deadline"])
def test_an_operation_keeps_its_volume_until_it_ends(base, end):
    slow = f"file://{base}/slow"
    with scripted(base, f"case $2 in */slow) {BLOCKED};; *) {EMPTY};; esac") as driver:
        body = encode("DeleteVolume", volume_id=slow)
        headers = {":path": PATHS["DeleteVolume"], "grpc-timeout": "200m" if end == "deadline" else "1H"}

        def starts_and_ends():
            """On a busy machine, the deadline can pass before the request is complete."""
            with Http2(driver) as client:
                client.request(struct.pack(">BI", 0, len(body)) + body, headers)
                if end == "deadline":
                    assert client.outcome() == "error"
                else:
                    wait_for((base / "started").exists, "protofs to start")
                if end == "cancel":
                    client.send(RST_STREAM, 0, 1, struct.pack(">I", 8))
            return (base / "started").exists()

        wait_for(starts_and_ends, "the operation to start")
        driver.refuses("DeleteVolume", "ABORTED", slow, volume_id=f"{slow}/")
        for call in [driver.begin("DeleteVolume", volume_id=f"file://{base}/{number}") for number in range(8)]:
            call.result()
        (base / "go").touch()
        wait_for(lambda: f"deleted {slow}" in driver.log(), "the operation to finish without its client")


def test_a_stop_ends_the_commands_and_answers(base):
    with scripted(base, f"echo $$ >pid; {BLOCKED}") as driver:
        call = driver.begin("DeleteVolume", volume_id=f"file://{base}/a", secrets={"passphrase": "long enough"})
        wait_for((base / "started").exists, "protofs to start")
        driver.process.terminate()
        assert call.code().name == "UNAVAILABLE" and "was cancelled" in call.details()
        driver.wait(0)
        assert not os.path.exists(f"/proc/{int((base / 'pid').read_text())}")
        assert os.listdir(driver.state) == []


@pytest.mark.parametrize("script, code, says", [
    ("echo 'protofs: first' >&2; printf 'second\\377' >&2; exit 1", "UNAVAILABLE", "first; second?"),
    ("seq 30000 >&2; echo 'the cause' >&2; exit 1", "UNAVAILABLE", "the cause"),
    ("exit 7", "UNAVAILABLE", "exited with status 7"),
    ("kill -9 $$", "UNAVAILABLE", "killed by signal 9"),
    ("seq 30000", "UNAVAILABLE", "cannot read the output"),
    ("echo '{}'", "INTERNAL", "cannot parse"),
])
def test_a_failure_of_protofs_is_reported(base, script, code, says):
    with scripted(base, script) as driver:
        driver.refuses("DeleteVolume", code, says, volume_id=f"file://{base}/a")


def test_protofs_gets_secrets_only_as_private_files(base):
    script = f'(env; echo "$@") >>seen; stat -c %a controller/* controller/*/* >modes; {EMPTY}'
    secrets = dict.fromkeys(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "passphrase"], "confidential")
    with scripted(base, script, env={"AWS_PROFILE": "confidential", "OTHER": "confidential", "no_proxy": "kept"}) as driver:
        driver.call("DeleteVolume", volume_id=f"file://{base}/a", secrets=secrets)
        seen = (base / "seen").read_text()
        assert "no_proxy=kept" in seen and "confidential" not in seen + driver.log()
        assert (base / "modes").read_text().split() == ["700", "600", "600"]


@pytest.mark.root("for a PID namespace")
def test_as_process_1_it_reaps_orphans_and_stops(base):
    with scripted(base, f"({BLOCKED}) >/dev/null & {EMPTY}", ("unshare", "--pid", "--mount-proc", "--kill-child")) as driver:
        init, = children_of(driver.process.pid)
        try:
            driver.call("DeleteVolume", volume_id=f"file://{base}/a")
            assert len(children_of(init)) == 3
            (base / "go").touch()
            wait_for(lambda: len(children_of(init)) == 1, "the orphans to be reaped")
        finally:
            os.kill(init, signal.SIGTERM)
        driver.wait(0)
