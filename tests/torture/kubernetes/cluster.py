"""
Kubernetes with three nodes, and an S3 server. It runs only inside sandbox.sh, whose end stops it.

    10.79.0.1       this process, the control plane, DNS and S3, on a bridge with no route out
    10.79.0.1N      the node nN
    10.80.N.0/24    its pods
    10.81.0.0/24    services
"""

import contextlib
import json
import os
import secrets
import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import images
from api import PORT, Api, is_ready, kubectl, until
from lib import check, let_time_pass, run
from s3_servers import Authority, Rgw
from unpacked import SERVERS

HOST = "10.79.0.1"
S3_PORT = 443
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
DRAIN = ("drain", "--ignore-daemonsets", "--delete-emptydir-data")


def ip(arguments: str) -> None:
    run(["ip", *arguments.split()])


def spawn(log: Path, *command: object) -> "subprocess.Popen[bytes]":
    with log.open("ab") as output:
        return subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output)


@contextlib.contextmanager
def firewall(**rules: str) -> Iterator[None]:
    """RULES are for the input and the output of HOST."""
    chains = " ".join(f"chain {hook} {{ type filter hook {hook} priority 0; {rule}; }};" for hook, rule in rules.items())
    run(["nft", f"table ip fault {{ {chains} }}"])
    try:
        yield
    finally:
        run(["nft", "delete table ip fault"])


def bucket_outage() -> contextlib.AbstractContextManager[None]:
    return firewall(input=f"tcp dport {S3_PORT} reject with tcp reset")


class Gateway(Rgw):
    """Also serves the pods, over TLS."""

    def _conf(self, port: int, port_tls: int, port_mon: int, fsid: str, certificate: str, key: str) -> str:
        assert self.authority
        conf = super()._conf(port, port_tls, port_mon, fsid, *self.authority.certificate("pods", [f"IP:{HOST}"]))
        return str(conf).replace("ssl_endpoint=", f"ssl_endpoint={HOST}:{S3_PORT} ssl_endpoint=")

    def secret(self) -> dict[str, str]:
        return {**self.environment(), "AWS_ENDPOINT_URL": f"https://{HOST}", "ca.crt": Path(str(self.ca)).read_text()}


class Node:
    def __init__(self, api: Api, sandbox: Path, number: int) -> None:
        self.name, self.address, self.subnet = f"n{number}", f"10.79.0.1{number}", f"10.80.{number}.0/24"
        self.disk = sandbox / "state" / self.name
        self._api, self._sandbox, self._number = api, sandbox, number
        self._process: subprocess.Popen[bytes] | None = None

    def boot(self) -> None:
        """Unless it runs."""
        if self._process:
            return
        self._process = spawn(self._sandbox / f"logs/{self.name}.log", Path(__file__).with_name("node.sh"), "boot", self._number,
                              self._sandbox, SERVERS)
        pid = self._process.pid
        until(lambda: not os.path.samefile(f"/proc/{pid}/ns/net", "/proc/self/ns/net"), f"the namespaces of {self.name}")
        ip(f"link add {self.name} up master switch type veth peer eth0 address 02:00:00:00:00:1{self._number} netns {pid}")

    def kill(self) -> None:
        """This is no power failure: the page cache of its disk survives."""
        assert self._process
        ip(f"link delete {self.name}")  # first, so that no peer sees its connections close
        self._process.kill()
        self._process.wait()
        self._process = None
        until(lambda: not self.processes("kubelet"), f"the end of {self.name}")

    def cut_off(self) -> contextlib.AbstractContextManager[None]:
        """It reaches neither Kubernetes nor the bucket, but clients still reach its pods."""
        addresses, ports = f"{{ {self.address}, {self.subnet} }}", f"{{ {PORT}, {S3_PORT} }}"
        return firewall(input=f"ip saddr {addresses} tcp dport {ports} drop", output=f"ip daddr {addresses} tcp sport {ports} drop")

    def declare_out_of_service(self) -> None:
        kubectl("taint", "node", self.name, f"{OUT_OF_SERVICE}=nodeshutdown:NoExecute")

    def taints(self) -> list[str]:
        return [taint["key"] for taint in self._api.get(f"nodes/{self.name}").get("spec", {}).get("taints", [])]

    def is_ready(self) -> bool:
        check(self._process and self._process.poll() is None, f"{self.name} has ended: see {self.name}.log")
        node = self._api.get(f"nodes/{self.name}")
        return bool(node) and is_ready(node) and not self.taints()

    def processes(self, program: str, *arguments: str) -> list[int]:
        """Those of this node whose command line begins so."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                path, *words = (process / "cmdline").read_text().split("\0")
                if (Path(path).name, *words[:len(arguments)]) == (program, *arguments):
                    if any(self.name in line.split("/") for line in (process / "cgroup").read_text().splitlines()):
                        found.append(int(process.name))
        return found

    def kill_process(self, *command: str) -> None:
        pids = self.processes(*command)
        check(pids, f"{self.name} does not run {' '.join(command)}")
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


class Cluster:
    def __init__(self, sandbox: Path, programs: list[Path], old_programs: list[Path]) -> None:
        self.logs, self._share = sandbox / "logs", sandbox / "state/share"
        self._share.mkdir()
        run(["mount", "-t", "tmpfs", "none", "/run"])
        ip("link set lo up")
        ip("link add switch address 02:00:00:00:00:01 up type bridge")
        ip(f"address add {HOST}/24 dev switch")
        self.authority = Authority("/run/tls")
        self.api = self._start_api()
        images.build(self._share / "images.tar", programs, old_programs, self.authority.ca)
        self.s3 = Gateway("/run", size=8 << 30)
        self.s3.start()
        until(self.api.is_up, "the API server")
        self._start_controllers()
        threading.Thread(target=self._serve_names, daemon=True).start()
        self.nodes = {f"n{number}": Node(self.api, sandbox, number) for number in (1, 2, 3)}
        for node in self.nodes.values():
            ip(f"route add {node.subnet} via {node.address}")
            node.boot()
        self._await_nodes()

    def _serve(self, program: str, *args: str) -> "subprocess.Popen[bytes]":
        return spawn(self.logs / f"{program}.log", program, *args)

    def _start_api(self) -> Api:
        token, url = secrets.token_hex(), f"https://{HOST}:{PORT}"
        certificate, key = self.authority.certificate("api", [f"IP:{HOST}", "IP:10.81.0.1"])
        shutil.copy(self.authority.ca, self._share / "ca.pem")
        Path("/run/users").write_text(f"{token},admin,admin,system:masters\n")
        (self._share / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": "ca.pem"}}],
            "users": [{"name": "admin", "user": {"token": token}}]}))
        self._serve("etcd", "--data-dir=/run/etcd")
        self._serve("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={HOST}", "--allow-privileged",
                    f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", "--token-auth-file=/run/users",
                    "--authorization-mode=RBAC", f"--service-account-key-file={certificate}", f"--service-account-signing-key-file={key}",
                    f"--service-account-issuer={url}", "--service-cluster-ip-range=10.81.0.0/24",
                    "--kubelet-preferred-address-types=InternalIP",
                    "--feature-gates=SizeBasedListCostEstimate=false")  # it needs a newer etcd than Debian's
        return Api(HOST, self.authority.ca, token)

    def _start_controllers(self) -> None:
        common = (f"--kubeconfig={self._share}/kubeconfig", "--leader-elect=false", "--secure-port=0")
        self._serve("kube-controller-manager", *common, f"--root-ca-file={self.authority.ca}", "--flex-volume-plugin-dir=/run/flex",
                    "--node-monitor-grace-period=20s")
        self._serve("kube-scheduler", *common)

    def _names(self) -> Iterator[str]:
        for one in self.api.items("/apis/discovery.k8s.io/v1/endpointslices"):
            domain = f"{one['metadata']['labels']['kubernetes.io/service-name']}.{one['metadata']['namespace']}.svc.cluster.local"
            for endpoint in one["endpoints"] or []:
                if "hostname" in endpoint and endpoint["conditions"]["ready"]:
                    yield f"{endpoint['addresses'][0]} {endpoint['hostname']}.{domain}\n"

    def _serve_names(self) -> None:
        """Stands in for CoreDNS, with only the names of StatefulSets' pods."""
        hosts = Path("/run/hosts")
        hosts.touch()
        server = self._serve("dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--user=root", "--no-resolv",
                             "--no-hosts", "--local=/#/", f"--addn-hosts={hosts}", "--log-facility=-")
        while True:
            names = "".join(self._names())
            if names != hosts.read_text():
                hosts.write_text(names)
                server.send_signal(signal.SIGHUP)
            let_time_pass(0.5, "between polls")

    def _await_nodes(self) -> None:
        for node in self.nodes.values():
            until(node.is_ready, f"the node {node.name}")

    def schedule_on(self, name: str) -> None:
        """New pods go to this node, until restore()."""
        kubectl("cordon", *(self.nodes.keys() - {name}))

    @contextlib.contextmanager
    def draining(self, node: Node, *options: str) -> Iterator[Callable[[], None]]:
        """Drains the node in the background, and awaits the success after the block. The block gets a check that the drain waits."""
        drain = spawn(self.logs / "drain.log", "kubectl", *DRAIN, node.name, *options)

        def check_waits() -> None:
            let_time_pass(10, "a drain that does not wait ends meanwhile")
            check(drain.poll() is None, "the drain has ended although the volume is not uploaded")

        try:
            yield check_waits
            until(lambda: drain.poll() is not None, "the end of the drain")
            check(drain.returncode == 0, "the drain has failed: see drain.log")
        finally:
            drain.kill()

    def restore(self) -> None:
        """Returns all nodes to service."""
        for node in self.nodes.values():
            node.boot()
            if OUT_OF_SERVICE in node.taints():
                kubectl("taint", "node", node.name, f"{OUT_OF_SERVICE}-")
        kubectl("uncordon", *self.nodes)
        self._await_nodes()

    def save_evidence(self, name: str) -> Path:
        """The kubelet deletes a pod's log with the pod."""
        directory = self.logs / name
        directory.mkdir(exist_ok=True)
        (directory / "objects").write_text(kubectl("get", "nodes,pods,pv,pvc", "--all-namespaces", "--output=wide"))
        (directory / "events").write_text(kubectl("events", "--all-namespaces"))
        shutil.copy(self.s3.path("client.rgw.log"), directory / "s3.log")
        for node in self.nodes:
            run(["cp", "-rT", self.logs / node / "pods", directory / node], ok=None)
        return directory
