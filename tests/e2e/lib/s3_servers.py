"""
Real servers on loopback, for tests and benchmarks: Debian's Ceph RADOS gateway and OpenStack Swift, and Microsoft's Azurite.

    with s3_servers.Rgw() as server:
        client = server.client()                    # s3_wire.S3
        client.make_bucket("bucket")
        subprocess.run([...], env={**os.environ, **server.environment()})

Ports are chosen free, data live in a temporary directory, processes are children of this one and die with it.
No other host is contacted. Nothing here needs root, and nothing but Python's standard library.
"""
import contextlib
import ctypes
import json
import os
import pwd
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from pathlib import Path

import azure_wire
import s3_wire
import unpacked

START_TIMEOUT_S = 300
TRIES = 3  # another process may take a port that was free
PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None, use_errno=True)


class ServerFailed(Exception):
    """A server did not start; the text holds the ends of its logs."""


class NotInstalled(Exception):
    """The programs are not there; the text names the packages."""


def _die_with_parent():
    os.setsid()  # Ctrl-C reaches only us, and we stop the servers in order
    _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def free_ports(count):
    """COUNT different ports that are free now."""
    sockets = [socket.socket() for _ in range(count)]
    try:
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [one.getsockname()[1] for one in sockets]
    finally:
        for one in sockets:
            one.close()


def tail(path, size=3000):
    with contextlib.suppress(OSError), open(path, "rb") as file:
        file.seek(max(0, os.path.getsize(path) - size))
        return file.read().decode("utf-8", "replace")
    return ""


# ---- Certificates --------------------------------------------------------------------------------

SYSTEM_CAS = "/etc/ssl/certs/ca-certificates.crt"


class Authority:
    """A certificate authority made on the spot: .ca is its bundle."""

    def __init__(self, directory, name="protofs tests"):
        self.dir = directory
        os.makedirs(directory, exist_ok=True)
        self.ca, self._key = os.path.join(directory, "ca.pem"), os.path.join(directory, "ca.key")
        self._openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
                      "-addext", "keyUsage=critical,keyCertSign",  # Python 3.13 rejects a CA without it
                      "-subj", f"/CN={name}", "-keyout", self._key, "-out", self.ca)

    def _openssl(self, *args):
        done = subprocess.run(["openssl", *args], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise ServerFailed(f"openssl {args[0]}: {done.stderr.strip()}")

    def full_bundle(self) -> str:
        """A file with all of the system's authorities, and this one."""
        path = os.path.join(self.dir, "full.pem")
        with open(path, "wb") as bundle, open(SYSTEM_CAS, "rb") as system, open(self.ca, "rb") as ours:
            bundle.write(system.read() + ours.read())
        return path

    def certificate(self, name, hosts=("DNS:localhost", "DNS:*.localhost", "IP:127.0.0.1")):
        """Files (certificate, key) of a server that is known as HOSTS."""
        base = os.path.join(self.dir, name)
        crt, key, csr, ext = (f"{base}.{kind}" for kind in ("pem", "key", "csr", "ext"))
        with open(ext, "w") as file:
            file.write(f"subjectAltName={','.join(hosts)}\n")
        self._openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                      "-keyout", key, "-out", csr)
        self._openssl("x509", "-req", "-in", csr, "-CA", self.ca, "-CAkey", self._key, "-CAcreateserial", "-days", "2",
                      "-extfile", ext, "-out", crt)
        return crt, key


# ---- What both servers share ---------------------------------------------------------------------

class Server:
    """Starts once; .endpoint, .endpoint_tls (None: it has none), .access_key, .secret_key, .ca."""

    name = group = ""  # GROUP: of packages, see scripts/lib/packages.sh
    programs = ()
    url_start = "s3://"  # before the name of a bucket
    conditional = False  # whether it knows If-None-Match
    endpoint = endpoint_tls = ca = None
    access_key, secret_key, region = "ciaccess", "cisecret", "us-east-1"

    def __init__(self, parent=None):
        missing = [p for p in self.programs if not self._which(p)]
        if missing:
            raise NotInstalled(f"not installed: {', '.join(missing)} (./dev deps {self.group})")
        self.parent = parent
        self.dir = None
        self.processes = {}  # name -> Popen

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.stop()

    def start(self):
        for last in range(TRIES, 0, -1):
            self.dir = tempfile.mkdtemp(prefix=f"{self.name}-", dir=self.parent)
            try:
                self._start()
                return self
            except ServerFailed:
                self.stop()
                if last == 1:
                    raise
            except BaseException:
                self.stop()
                raise
        return None

    def stop(self):
        for process in self.processes.values():
            with contextlib.suppress(ProcessLookupError):
                process.send_signal(signal.SIGCONT)
                process.kill()
        for process in self.processes.values():
            process.wait()
        self.processes = {}
        if self.dir:
            shutil.rmtree(self.dir, ignore_errors=True)
            self.dir = None

    def log(self):
        """The ends of all logs, for a message."""
        names = sorted(n for n in os.listdir(self.dir) if n.endswith(".log")) if self.dir else []
        return "\n".join(f"-- {name}:\n{tail(os.path.join(self.dir, name))}" for name in names)

    def path(self, *names):
        return os.path.join(self.dir, *names)

    def environment(self, tls=False, **more):
        """The environment variables that a client of this server needs. An empty value overrides an inherited setting."""
        found = {"AWS_ACCESS_KEY_ID": self.access_key, "AWS_SECRET_ACCESS_KEY": self.secret_key,
                 "AWS_REGION": self.region, "AWS_ENDPOINT_URL": self.endpoint_tls if tls else self.endpoint}
        if tls:
            found["AWS_CA_BUNDLE"] = self.ca
        return found | more

    def client(self, tls=False):
        return s3_wire.S3(self.endpoint_tls if tls else self.endpoint, self.access_key, self.secret_key, self.region,
                          ca=self.ca)

    # -- for the classes below

    def _spawn(self, name, *command):
        with open(self.path(f"{name}.out.log"), "ab") as out:
            self.processes[name] = subprocess.Popen(
                [str(c) for c in command], cwd=self.dir, stdin=subprocess.DEVNULL, stdout=out, stderr=out,
                preexec_fn=_die_with_parent, env=self._environ())

    def _which(self, program):
        return shutil.which(program, path=unpacked.environment(self.group)["PATH"])

    def _environ(self):
        kept = {k: v for k, v in os.environ.items() if not re.match(r"AWS_|LD_PRELOAD|.SAN_OPTIONS|CEPH_", k)}
        return kept | unpacked.environment(self.group) | {"HOME": self.dir, "LC_ALL": "C.UTF-8", "NO_PROXY": "*"}

    def _run(self, *command, timeout=START_TIMEOUT_S):
        try:
            done = subprocess.run([str(c) for c in command], cwd=self.dir, stdin=subprocess.DEVNULL,
                                  capture_output=True, text=True, timeout=timeout, env=self._environ(), check=False)
        except subprocess.TimeoutExpired:
            raise ServerFailed(f"{command[0]}: not done after {timeout} s\n{self.log()}") from None
        if done.returncode != 0:
            raise ServerFailed(f"{' '.join(map(str, command))}: exit {done.returncode}\n{done.stderr[-2000:]}\n{self.log()}")
        return done.stdout

    def _await_port(self, port, name):
        """Waits until PORT accepts connections."""
        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            if self.processes[name].poll() is not None:
                raise ServerFailed(f"{name} ended with {self.processes[name].returncode}\n{self.log()}")
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=5):
                return
            if time.monotonic() > deadline:
                raise ServerFailed(f"{name} does not listen at port {port} after {START_TIMEOUT_S} s\n{self.log()}")
            time.sleep(0.02)  # sleeps: between polls

    def _await_service(self):
        """Until it answers a signed request as it should."""
        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            why = ""
            client = self.client()
            try:
                reply = client.request("GET", "/")
                if reply.status == 200:
                    return
                why = f"HTTP {reply.status} {reply.body[:300]}"
            except OSError as error:
                why = str(error)
            finally:
                client.close()
            dead = [name for name, process in self.processes.items() if process.poll() is not None]
            if dead or time.monotonic() > deadline:
                raise ServerFailed(f"{self.name} does not work ({why}; ended: {dead or 'none'})\n{self.log()}")
            time.sleep(0.05)  # sleeps: between polls


# ---- Ceph's RADOS gateway ------------------------------------------------------------------------

class Rgw(Server):
    """Ceph's RADOS gateway over one OSD in memory of at most SIZE bytes. Ready in about 3 s."""

    name = "rgw"
    group = "ceph"
    programs = ("radosgw", "ceph-mon", "ceph-osd", "ceph", "radosgw-admin", "openssl")
    conditional = True
    kms_key = "test-key"  # known to its testing KMS backend
    sts = False  # set before the start; an unknown access key is then AccessDenied, not InvalidAccessKeyId

    def __init__(self, parent=None, size=4 << 30):
        super().__init__(parent)
        self.size = size
        self._ports = None
        self.authority = None

    def _conf(self, port, port_tls, port_mon, fsid, certificate, key):
        # The compiled-in plugin directories are wrong for an unpacked Ceph, and on Debian 13 for an installed one too.
        prefix = Path(self._which("ceph-osd")).resolve().parents[1]
        libraries = next(path for pattern in ("lib/*", "lib*") for path in prefix.glob(f"{pattern}/rados-classes")).parent
        # Without tcp_nodelay a GET of 4 KiB takes 45 ms instead of 2.
        return f"""[global]
fsid = {fsid}
mon host = v2:127.0.0.1:{port_mon}
public addr = 127.0.0.1
keyring = {self.dir}/keyring
run dir = {self.dir}
admin socket = {self.dir}/$name.asok
pid file =
log file = {self.dir}/$name.log
crash dir = {self.dir}
mon data = {self.dir}/mon
osd data = {self.dir}/osd
osd class dir = {libraries}/rados-classes
plugin dir = {libraries}/ceph
erasure code dir = {libraries}/ceph/erasure-code
osd objectstore = memstore
memstore device bytes = {self.size}
osd pool default size = 1
osd pool default pg num = 1
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
mon allow pool size one = true
mon data avail crit = 1
paxos propose interval = 0.05
paxos min wait = 0.01
rgw frontends = beast endpoint=127.0.0.1:{port} \
    ssl_endpoint=127.0.0.1:{port_tls} ssl_certificate={certificate} ssl_private_key={key} tcp_nodelay=1
rgw dns name = localhost
rgw s3 auth use sts = {str(self.sts).lower()}
rgw sts key = 0123456789abcdef
rgw crypt s3 kms backend = testing
rgw crypt s3 kms encryption keys = {self.kms_key}={"A" * 43}=
"""

    def _ceph(self, program, *args, **kwargs):
        return self._run(program, "-c", self.path("ceph.conf"), *args, **kwargs)

    def _start(self):
        port, port_tls, port_mon = self._ports = free_ports(3)
        self.endpoint, self.endpoint_tls = f"http://127.0.0.1:{port}", f"https://localhost:{port_tls}"
        self.authority = Authority(self.path("tls"))
        self.ca = self.authority.ca
        certificate, key = self.authority.certificate("rgw")
        fsid = str(uuid.uuid4())
        for name in ("mon", "osd"):
            os.mkdir(self.path(name))
        with open(self.path("ceph.conf"), "w") as file:
            file.write(self._conf(port, port_tls, port_mon, fsid, certificate, key))
        keyring, monmap = self.path("keyring"), self.path("monmap")
        self._run("ceph-authtool", "-C", keyring, "--gen-key", "-n", "mon.", "--cap", "mon", "allow *")
        for entity in ("client.admin", "client.rgw", "osd.0"):
            self._run("ceph-authtool", keyring, "--gen-key", "-n", entity, "--cap", "mon", "allow *", "--cap", "osd",
                      "allow *")
        self._run("monmaptool", "--create", "--addv", "a", f"[v2:127.0.0.1:{port_mon}]", "--fsid", fsid, monmap)
        self._ceph("ceph-mon", "-i", "a", "--mkfs", "--monmap", monmap, "--keyring", keyring)
        self._daemon("mon", "ceph-mon", "-i", "a")
        self._await_port(port_mon, "mon")
        self._ceph("ceph", "osd", "create", fsid)
        self._ceph("ceph", "osd", "crush", "add", "osd.0", "1", "root=default", "host=h")
        self._ceph("ceph-osd", "-i", "0", "--mkfs", "--osd-uuid", fsid)
        self._daemon("osd", "ceph-osd", "-i", "0")
        self.add_user("ci", self.access_key, self.secret_key)
        self.start_gateway()

    def _daemon(self, name, program, *args):
        self._spawn(name, program, "-c", self.path("ceph.conf"), "-f", *args)

    def add_user(self, uid, access_key, secret_key):
        self._ceph("radosgw-admin", "user", "create", f"--uid={uid}", f"--display-name={uid}",
                   f"--access-key={access_key}", f"--secret-key={secret_key}")

    def add_role(self, name):
        """Returns the ARN of a role that the user "ci" may assume, and that may do anything in S3."""
        def policy(**statement):
            return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | statement]})
        trust = policy(Principal={"AWS": ["arn:aws:iam:::user/ci"]}, Action=["sts:AssumeRole"])
        self._ceph("radosgw-admin", "role", "create", f"--role-name={name}", f"--assume-role-policy-doc={trust}")
        self._ceph("radosgw-admin", "role-policy", "put", f"--role-name={name}", "--policy-name=all",
                   f"--policy-doc={policy(Action=['s3:*'], Resource='arn:aws:s3:::*')}")
        return f"arn:aws:iam:::role/{name}"

    def add_storage_class(self, name):
        """Restarts the gateway."""
        placement = "placement", "add", "--placement-id=default-placement", f"--storage-class={name}"
        self._ceph("radosgw-admin", "zonegroup", *placement, "--rgw-zonegroup=default")
        self._ceph("radosgw-admin", "zone", *placement, "--rgw-zone=default", "--data-pool=default.rgw.buckets.data")
        self.stop_gateway()
        self.start_gateway()

    def start_gateway(self):
        self._daemon("rgw", "radosgw", "-n", "client.rgw")
        for port in self._ports[:2]:
            self._await_port(port, "rgw")
        self._await_service()

    def stop_gateway(self):
        """Stops the gateway; the stored objects stay."""
        process = self.processes.pop("rgw")
        # Not by a kill: whatever changes buckets would wait 30 s for what the dead one had watched.
        process.terminate()
        try:
            process.wait(10)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    @contextlib.contextmanager
    def brown_out(self):
        """Requests are taken and not answered. Those that wait take effect when it is over."""
        osd = self.processes["osd"]
        osd.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            osd.send_signal(signal.SIGCONT)


# ---- OpenStack Swift -----------------------------------------------------------------------------

# swift-ring-builder would need nine runs, each of which spends a second on its imports.
BUILD_RINGS = """
import json, sys
from swift.common.ring import RingBuilder
for name, port in json.loads(sys.argv[1]).items():
    builder = RingBuilder(part_power=4, replicas=1, min_part_hours=0)
    builder.add_dev({"region": 1, "zone": 1, "ip": "127.0.0.1", "port": port, "replication_ip": "127.0.0.1", "replication_port": port,
                     "device": "d1", "weight": 1})
    builder.rebalance()
    builder.get_ring().save(f"{name}.ring.gz")
"""


class Swift(Server):
    """OpenStack Swift with s3api: answers 501 to conditional PUTs."""

    name = "swift"
    group = "swift"
    programs = ("memcached", "swift-proxy-server", "swift-account-server", "swift-container-server", "swift-object-server")
    access_key = "ci:s3"
    filters = ("catch_errors", "gatekeeper", "memcache", "listing_formats", "bulk", "s3api", "tempauth", "slo", "dlo",
               "versioned_writes", "symlink")

    def _common(self, port):
        return (f"[DEFAULT]\nbind_ip = 127.0.0.1\nbind_port = {port}\nuser = {self.user}\nswift_dir = {self.dir}\n"
                f"workers = 0\nlog_address = {self.dir}/no-syslog\n"
                # After a timeout, listings would lack the object until an updater runs, and there is none.
                "container_update_timeout = 60\nnode_timeout = 60\nconn_timeout = 60\n")

    def _command(self, program):
        """Swift has no option that replaces /etc/swift/swift.conf, so a wrapper sets the directory and then runs PROGRAM."""
        wrapper = ("import os, runpy, sys, swift.common.utils as utils; utils.set_swift_dir(os.getcwd()); "
                   "del sys.argv[0]; runpy.run_path(sys.argv[0], run_name='__main__')")
        return "/usr/bin/python3", "-c", wrapper, self._which(program)

    def _write(self, name, text):
        with open(self.path(name), "w") as file:
            file.write(text)

    def _start(self):
        names = ("account", "container", "object")
        port, port_cache, *ports = free_ports(2 + len(names))
        self.user = pwd.getpwuid(os.geteuid()).pw_name
        self.endpoint = f"http://127.0.0.1:{port}"
        os.makedirs(self.path("srv", "d1"))
        self._write("swift.conf", "[swift-hash]\nswift_hash_path_suffix = ci\n")
        self._run("/usr/bin/python3", "-c", BUILD_RINGS, json.dumps(dict(zip(names, ports))))
        for name, where in zip(names, ports):
            self._write(f"{name}-server.conf", self._common(where) +
                        f"devices = {self.dir}/srv\nmount_check = false\n[pipeline:main]\npipeline = {name}-server\n"
                        f"[app:{name}-server]\nuse = egg:swift#{name}\n")
        self._write("proxy-server.conf", self._common(port) + self._pipeline(port_cache))
        self._spawn("memcached", "memcached", "-l", "127.0.0.1", "-p", port_cache, "-U", 0, "-m", 32, "-u", self.user)
        self._await_port(port_cache, "memcached")
        for name in (*names, "proxy"):
            self._spawn(name, *self._command(f"swift-{name}-server"), self.path(f"{name}-server.conf"))
        for name, where in zip((*names, "proxy"), (*ports, port)):
            self._await_port(where, name)
        self._await_service()

    def _pipeline(self, port_cache):
        special = {"memcache": f"memcache_servers = 127.0.0.1:{port_cache}\n", "s3api": "location = us-east-1\n",
                   "tempauth": f"user_ci_s3 = {self.secret_key} .admin\n",
                   "versioned_writes": "allow_object_versioning = true\n"}
        text = (f"[pipeline:main]\npipeline = {' '.join(self.filters)} proxy-server\n[app:proxy-server]\n"
                "use = egg:swift#proxy\naccount_autocreate = true\n")
        return text + "".join(f"[filter:{f}]\nuse = egg:swift#{f}\n{special.get(f, '')}" for f in self.filters)


class Azurite(Server):
    """Microsoft's emulator of Azure Blob Storage. ACCESS_KEY is the account."""

    name = group = "azurite"
    programs = ("node", "node_modules/.bin/azurite-blob")
    conditional = True
    access_key, secret_key, url_start = "account", "Secret+/" * 10 + "AAAAAA==", "az://account/"

    def environment(self, **more):
        string = f"AccountName={self.access_key};AccountKey={self.secret_key};BlobEndpoint={self.endpoint};"
        return {"AZURE_STORAGE_CONNECTION_STRING": string} | more

    def client(self):
        return azure_wire.Azure(self.endpoint, self.access_key, self.secret_key, ca=self.ca)

    def _which(self, program):
        return shutil.which(unpacked.SERVERS / self.group / program)

    def _environ(self):
        return super()._environ() | {"AZURITE_ACCOUNTS": f"{self.access_key}:{self.secret_key}"}

    def _start(self, *options):
        port, = free_ports(1)
        self.endpoint = f"{'https' if self.ca else 'http'}://127.0.0.1:{port}/{self.access_key}"
        self._spawn("azurite", *map(self._which, self.programs), "--disableTelemetry", "--inMemoryPersistence", "--silent",
                    "--blobHost", "127.0.0.1", "--blobPort", port, *options)
        self._await_port(port, "azurite")


class AzuriteOAuth(Azurite):
    """It also takes access tokens, for which it needs TLS."""

    def _start(self):
        authority = Authority(self.path("tls"))
        self.ca, (certificate, key) = authority.ca, authority.certificate("azurite")
        super()._start("--oauth", "basic", "--cert", certificate, "--key", key)


SERVERS = {"rgw": Rgw, "swift": Swift, "azurite": Azurite, "azurite-oauth": AzuriteOAuth}


def main():
    """Runs a server until Ctrl-C, for a look by hand: s3_servers.py rgw|swift|azurite [BUCKET]"""
    if len(sys.argv) not in (2, 3) or sys.argv[1] not in SERVERS:
        print(f"usage: s3_servers.py {'|'.join(SERVERS)} [BUCKET]", file=sys.stderr)
        sys.exit(2)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    start = time.monotonic()
    with SERVERS[sys.argv[1]]() as server:
        for bucket in sys.argv[2:]:
            server.client().make_bucket(bucket)
        print(f"# ready after {time.monotonic() - start:.1f} s; Ctrl-C ends it", file=sys.stderr)
        for name, value in server.environment().items():
            print(f"export {name}={value}")
        if server.endpoint_tls:
            print(f"# TLS: AWS_ENDPOINT_URL={server.endpoint_tls} AWS_CA_BUNDLE={server.ca}")
        sys.stdout.flush()
        with contextlib.suppress(KeyboardInterrupt):
            signal.pause()


if __name__ == "__main__":
    main()
