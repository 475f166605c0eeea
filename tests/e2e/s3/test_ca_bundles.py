"""A full set of CA certificates is read once, not for each connection, and still decides which servers are trusted."""
import errno
import os
import re
import ssl

import pytest

from lib import read, read_text, run, write
from s3_fault_server import FaultServer
from s3_lib import Probe, must
from s3_servers import SYSTEM_CAS, Authority


@pytest.fixture
def server(tmp_path):
    authority = Authority(tmp_path / "ca")
    files = authority.certificate("server", hosts=["DNS:localhost"])
    with FaultServer(tls=files) as mock:
        mock.make_bucket("bucket")
        mock.fault("cut", times=None, at=1)  # the client then keeps neither the connection nor the TLS session
        mock.authority, mock.certificate, mock.wrapper = authority, files[0], []
        yield mock


def client(server, **env):
    return Probe("s3://bucket/p", "--bare", 1, env=server.environment(**env), wrapper=server.wrapper)


def connect(probe, trusted=True):
    before = probe.status()["bytes_received"]
    must(probe.list(), -errno.EAGAIN if trusted else -errno.EACCES)
    assert probe.status()["bytes_received"] == before + trusted


def check_read_once(server, **env):
    def bytes_read():
        return int(re.search(r"rchar: (\d+)", read_text(f"/proc/{probe.process.pid}/io"))[1])

    with client(server, **env) as probe:
        connect(probe)
        before = bytes_read()
        connect(probe)
        assert bytes_read() - before < os.path.getsize(SYSTEM_CAS)


def test_a_large_bundle_is_read_once(server):
    check_read_once(server, AWS_CA_BUNDLE=server.authority.full_bundle())


@pytest.mark.root("to replace the system's certificates in a mount namespace")
def test_the_system_certificates_are_read_once(server, tmp_path):
    write(tmp_path / "others.pem", read(SYSTEM_CAS))
    script = f'mount --bind "$0" {SYSTEM_CAS} && exec "$@"'
    server.wrapper = ["unshare", "--mount", "sh", "-c", script, server.authority.full_bundle()]
    check_read_once(server)
    with client(server, AWS_CA_BUNDLE=str(tmp_path / "others.pem")) as probe:
        must(probe.list(), -errno.EACCES, "CA bundle")


def test_trust_follows_the_file(server, tmp_path):
    bundle, ours, namesake = server.authority.full_bundle(), read(server.authority.ca), read(Authority(tmp_path / "namesake").ca)
    rejected = run(["openssl", "x509", "-in", server.authority.ca, "-addreject", "serverAuth"]).out.encode()
    truncated = ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(ours.decode())[:60]).encode()
    with client(server, AWS_CA_BUNDLE=bundle, AWS_ENDPOINT_URL=f"https://127.0.0.1:{server.port}") as probe:
        must(probe.list(), -errno.EACCES, "127.0.0.1")
    with client(server, AWS_CA_BUNDLE=bundle) as probe:
        connect(probe)
        for added, trusted in [(b"", False), (namesake, False), (b"# comment\n" + ours, True), (rejected, False), (truncated, False),
                               (read(server.certificate), True)]:
            write(bundle, read(SYSTEM_CAS) + added)
            connect(probe, trusted)
