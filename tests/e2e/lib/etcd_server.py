"""Debian's etcd for tests: servers on loopback, with their data in a temporary directory."""
import base64
import contextlib
import http.client
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import tempfile

import unpacked
from lib import PATIENCE, check, check_in, die_with_parent, read, remove_tree, run, skip, temporary, wait_for

_reserved = []


def program():
    return shutil.which("etcd", path=unpacked.environment("etcd")["PATH"])


def need_etcd():
    if not program():
        skip("not installed: etcd")


def _free_port(host):
    """The port stays bound, without listening, so that a restarted server gets it again."""
    found = socket.socket()
    found.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    found.bind((host, 0))
    _reserved.append(found)
    return found.getsockname()[1]


def make_certificate(path, ca=None, host="127.0.0.1", field="O"):
    """Writes PATH.pem and PATH.key: a certificate for servers and clients that CA has signed, or else a CA."""
    signed = ["-CA", f"{ca}.pem", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=IP:{host}",
              "-addext", "extendedKeyUsage=serverAuth,clientAuth"] if ca else []
    run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
         "-subj", f"/{field}={os.path.basename(path)}", "-keyout", f"{path}.key", "-out", f"{path}.pem", *signed])


class Etcd:
    """An etcd cluster of COUNT servers at HOST. Use it as a context manager. With TLS, it requires client certificates."""

    def __init__(self, count=1, tls=False, host="127.0.0.1", flags=()):
        need_etcd()
        self.tls, self.host, self.flags = tls, host, flags
        self.root = None  # its name and password, while authentication is enabled
        self.ports = [_free_port(host) for _ in range(count)]
        self.peers = [f"http://{host}:{_free_port(host)}" for _ in range(count)]
        self.endpoints = [f"{'https' if tls else 'http'}://{host}:{port}" for port in self.ports]
        self.urls = ",".join(self.endpoints)
        self.servers = {}  # number -> process
        self.base = None

    def __enter__(self):
        self.base = temporary()
        try:
            if self.tls:
                self.make_certificates()
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.stop()
        remove_tree(self.base)

    def make_certificates(self):
        """A new CA, and new certificates for the servers and for their clients."""
        make_certificate(f"{self.base}/ca")
        for name in "server", "client":
            make_certificate(f"{self.base}/{name}", f"{self.base}/ca", self.host)

    @property
    def tls_options(self):
        return ["--etcd-cacert", f"{self.base}/ca.pem", "--etcd-cert", f"{self.base}/client.pem",
                "--etcd-key", f"{self.base}/client.key"] if self.tls else []

    @property
    def options(self):
        """For `protofs cluster create`."""
        return ["--etcd", self.urls, *self.tls_options]

    def _spawn(self, number):
        tls = ["--cert-file", f"{self.base}/server.pem", "--key-file", f"{self.base}/server.key", "--client-cert-auth",
               "--trusted-ca-file", f"{self.base}/ca.pem"] if self.tls else []
        # A single server elects nobody else, so it need not wait for long at its start.
        timers = ["--heartbeat-interval", "20", "--election-timeout", "100"] if len(self.ports) == 1 else []
        with open(f"{self.base}/log", "ab") as log:
            return subprocess.Popen(
                [program(), "--name", f"e{number}", "--data-dir", f"{self.base}/data/{number}",
                 "--listen-client-urls", self.endpoints[number], "--advertise-client-urls", self.endpoints[number],
                 "--listen-peer-urls", self.peers[number], "--initial-advertise-peer-urls", self.peers[number],
                 "--initial-cluster", ",".join(f"e{n}={url}" for n, url in enumerate(self.peers)), *timers, *tls, *self.flags],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=die_with_parent,
                env={"PATH": os.environ.get("PATH", os.defpath)})

    def start(self):
        """Starts the servers that do not run, and waits until each one answers."""
        for number in set(range(len(self.ports))) - set(self.servers):
            self.servers[number] = self._spawn(number)

        def answers(number):
            check(self.servers[number].poll() is None, f"etcd has exited: {read(f'{self.base}/log')[-2000:]}")
            with contextlib.suppress(OSError, http.client.HTTPException):
                return "header" in self.call("kv/range", number, key=b"/")
            return False
        wait_for(lambda: all(answers(number) for number in self.servers), "etcd answers")

    def stop(self, *numbers):
        """Kills these servers, or all."""
        for number in numbers or list(self.servers):
            server = self.servers.pop(number)
            server.kill()
            server.wait()

    def call(self, path, number=None, **fields):
        """Posts FIELDS to the JSON gateway of server NUMBER, or of any."""
        token = self.root and self._post("auth/authenticate", number, self.root, {}).get("token")
        return self._post(path, number, fields, {"Authorization": token} if token else {})

    def _post(self, path, number, fields, headers):
        port = self.ports[min(self.servers) if number is None else number]
        if self.tls:
            context = ssl.create_default_context(cafile=f"{self.base}/ca.pem")
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
            context.load_cert_chain(f"{self.base}/client.pem", f"{self.base}/client.key")
            connection = http.client.HTTPSConnection(self.host, port, timeout=PATIENCE, context=context)
        else:
            connection = http.client.HTTPConnection(self.host, port, timeout=PATIENCE)
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(fields, default=lambda data: base64.b64encode(data).decode()), headers)
            return json.load(connection.getresponse())

    def auth(self, path, **fields):
        check_in("header", self.call(f"auth/{path}", **fields), f"the reply to auth/{path}")

    def permit(self, user, access):
        self.auth("role/grant", name=user, perm={"permType": access, "key": b"/protofs/", "range_end": b"/protofs0"})

    def enable_auth(self, user, password):
        """USER may use only the keys of protofs."""
        for name in "root", user:
            self.auth("user/add", name=name, password=password)
            self.auth("role/add", name=name)
            self.auth("user/grant", user=name, role=name)
        self.permit(user, "READWRITE")
        self.auth("enable")
        self.root = {"name": "root", "password": password}

    def set_full(self, full):
        """Raises or clears the alarm of an etcd that is over its quota."""
        self.call("maintenance/alarm", action="ACTIVATE" if full else "DEACTIVATE", alarm="NOSPACE",
                  memberID=self.call("maintenance/status")["header"]["member_id"])

    def _entries(self):
        found = self.call("kv/range", key=b"/protofs/", range_end=b"/protofs0").get("kvs", [])
        return {base64.b64decode(kv["key"]).decode().split("/", 3)[3]: kv for kv in found}

    def keys(self):
        """The keys of the one protofs cluster and their values, without their prefix."""
        return {name: base64.b64decode(kv["value"]).decode() for name, kv in self._entries().items()}

    def prefix(self):
        return base64.b64decode(self._entries()["term"]["key"]).removesuffix(b"term")

    def revoke(self, name):
        """Ends the lease of the key NAME, if it has not expired."""
        self.call("lease/revoke", ID=self._entries().get(name, {}).get("lease", "0"))

    def leader(self):
        """The number of the server that leads etcd itself."""
        def find():
            states = {number: self.call("maintenance/status", number) for number in self.servers}
            return [number for number, state in states.items() if "header" in state and state.get("leader") == state["header"]["member_id"]]
        return wait_for(find, "etcd has a leader")[0]

    def backup(self):
        """Copies the data, while the servers are frozen. Returns the argument for restore()."""
        copy = tempfile.mkdtemp(dir=self.base) + "/data"
        try:
            for server in self.servers.values():
                server.send_signal(signal.SIGSTOP)
                os.waitid(os.P_PID, server.pid, os.WSTOPPED)
            run(["cp", "-a", "--sparse=always", f"{self.base}/data", copy])
        finally:
            for server in self.servers.values():
                server.send_signal(signal.SIGCONT)
        return copy

    def restore(self, backup):
        """Restarts with the data of BACKUP, or with none. Clients cannot tell: the cluster has the same id, and its leases live again."""
        self.stop()
        remove_tree(f"{self.base}/data")
        if backup:
            run(["cp", "-a", "--sparse=always", backup, f"{self.base}/data"])
        self.start()

    def wipe(self):
        self.restore(None)
