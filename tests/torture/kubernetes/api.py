"""The administrator's view of Kubernetes. Changes go through kubectl; polling uses HTTP, which costs no process."""

import http.client
import json
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from lib import check, run, wait_for

Object = dict[str, Any]
T = TypeVar("T")
PORT = 6443
PATIENCE = 300  # the kubelet retries a mount after at most 122 s, and the machine may be busy


def until(condition: Callable[[], T | None], what: str) -> T:
    value: T = wait_for(condition, what, timeout=PATIENCE, interval=0.25)
    return value


def kubectl(*args: str, stdin: str = "") -> str:
    _, output, _ = run(["kubectl", *args], input=stdin, timeout=PATIENCE)
    return str(output)


def new(kind: str, name: str, version: str = "v1", **fields: object) -> Object:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def is_ready(item: Object) -> bool:
    """Of a pod or a node."""
    conditions = {entry["type"]: entry["status"] for entry in item["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in item["metadata"]


class Api(threading.local):
    """Each thread has its own connection."""

    def __init__(self, host: str, ca: str, token: str) -> None:
        self._connection = http.client.HTTPSConnection(host, PORT, timeout=PATIENCE, context=ssl.create_default_context(cafile=ca))
        self._headers = {"Authorization": f"Bearer {token}"}

    def _request(self, path: str) -> tuple[int, bytes]:
        try:
            self._connection.request("GET", path, headers=self._headers)
            reply = self._connection.getresponse()
            return reply.status, reply.read()
        except OSError:
            self._connection.close()
            raise

    def is_up(self) -> bool:
        try:
            return self._request("/readyz")[0] == 200
        except OSError:
            return False

    def get(self, path: str) -> Object:
        """Empty if there is no such object. A relative PATH is in the core group."""
        path = path if path.startswith("/") else f"/api/v1/{path}"
        try:
            status, body = self._request(path)
        except OSError:  # the server closes idle connections
            status, body = self._request(path)
        check(status in (200, 404), f"GET {path}: {status} {body!r}")
        return dict(json.loads(body)) if status == 200 else {}

    def items(self, path: str) -> list[Object]:
        return list(self.get(path)["items"])


@dataclass(frozen=True)
class Pod:
    name: str
    uid: str
    node: str
    address: str
    ready: bool


class Namespace:
    """A new namespace that enforces the Pod Security LEVEL."""

    def __init__(self, api: Api, name: str, level: str) -> None:
        self.api, self.name = api, name
        namespace = new("Namespace", name)
        namespace["metadata"]["labels"] = {"pod-security.kubernetes.io/enforce": level}
        self.apply(namespace)
        until(lambda: self.get("serviceaccounts/default"), f"the service account of {name}")

    def kubectl(self, *args: str, stdin: str = "") -> str:
        return kubectl("--namespace", self.name, *args, stdin=stdin)

    def apply(self, *objects: Object) -> None:
        self.kubectl("apply", "--filename=-", stdin="\n".join(map(json.dumps, objects)))

    def shell(self, pod: str, script: str) -> str:
        return self.kubectl("exec", pod, "--", "bash", "-ec", script).strip()

    def get(self, path: str) -> Object:
        return self.api.get(f"namespaces/{self.name}/{path}")

    def pods(self, selector: str = "") -> list[Pod]:
        return [Pod(pod["metadata"]["name"], pod["metadata"]["uid"], pod["spec"].get("nodeName", ""), pod["status"].get("podIP", ""),
                    is_ready(pod)) for pod in self.get(f"pods?labelSelector={selector}")["items"]]

    def ready_pod(self, name: str, other_than: Pod | None = None) -> Pod:
        old = other_than and other_than.uid
        return until(lambda: next((pod for pod in self.pods() if pod.name == name and pod.ready and pod.uid != old), None),
                     f"a ready pod {self.name}/{name}")

    def events(self, pod: Pod, reason: str) -> list[str]:
        return [event["message"] for event in self.get(f"events?fieldSelector=involvedObject.uid={pod.uid},reason={reason}")["items"]]

    def endpoints(self, service: str) -> list[str]:
        """The addresses to which kube-proxy sends the service's connections."""
        slices = self.api.items(f"/apis/discovery.k8s.io/v1/namespaces/{self.name}/endpointslices"
                                f"?labelSelector=kubernetes.io/service-name={service}")
        return [endpoint["addresses"][0] for one in slices for endpoint in one["endpoints"] or [] if endpoint["conditions"]["ready"]]

    def delete(self) -> None:
        self.kubectl("delete", "statefulsets,daemonsets,deployments,jobs,persistentvolumeclaims", "--all", "--wait=false")
        until(lambda: not self.pods(), f"the end of the pods of {self.name}")
        kubectl("delete", "namespace", self.name, "--wait=false", "--ignore-not-found")
