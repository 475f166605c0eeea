"""A Kubernetes API server on loopback, with TLS and a token. It serves only what the chart allows the driver."""
import http.server
import json
import shutil
import ssl
import threading
import urllib.parse
import uuid
from pathlib import Path

from etcd_server import make_certificate


class Handler(http.server.BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def respond(self):
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        status, reply = 401, {"message": "Unauthorized"}
        if (self.command == "PATCH") != (self.headers["Content-Type"] == "application/merge-patch+json"):
            status, reply = 415, {"message": "UnsupportedMediaType"}
        elif self.headers["Authorization"] == f"Bearer {self.server.token}":
            status, reply = self.server.answer(self.command, url.path.removeprefix("/api/v1/"), query, body)
        data = json.dumps(reply).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = do_PATCH = do_DELETE = respond

    def log_message(self, *_):
        pass


class KubeApi(http.server.ThreadingHTTPServer):
    """ACCOUNT becomes a service account's directory."""

    def __init__(self, account):
        super().__init__(("127.0.0.1", 0), Handler)
        self.account = Path(account)
        self.account.mkdir()
        make_certificate(f"{account}/ca")
        make_certificate(f"{account}/server", f"{account}/ca")
        shutil.copy(f"{account}/ca.pem", f"{account}/ca.crt")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{account}/server.pem", f"{account}/server.key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.environment = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.server_port)}
        self.objects, self.faults = {}, {}  # by path; a fault is a status and a reply
        self.events, self.requests = [], []
        self.budgets = {}  # by name
        self.kubelets = {}  # by node: a function that runs a new pod, given its path
        self.add("namespaces/kube-system")
        self.rotate_token()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def rotate_token(self):
        self.token = uuid.uuid4().hex
        (self.account / "token").write_text(self.token + "\n")

    def add(self, path, **spec):
        names = path.split("/")
        metadata = {"name": names[-1], "uid": str(uuid.uuid4())} | ({"namespace": names[1]} if len(names) == 4 else {})
        self.objects[path] = {"metadata": metadata, "spec": spec, "status": {}}
        return self.objects[path]

    def messages(self, reason):
        return [event["message"] for event in self.events if event["reason"] == reason]

    def page(self, kind, query):
        """Has one item, so that the client must continue."""
        items = [item for path, item in list(self.objects.items()) if path.split("/")[-2] == kind]
        if "fieldSelector" in query:
            field, value = query["fieldSelector"].split("=")
            part, name = field.split(".")
            items = [item for item in items if item[part][name] == value]
        at = int(query.get("continue", "&0")[1:])
        return {"items": items[at:at + 1], "metadata": {"continue": f"&{at + 1}"} if at + 1 < len(items) else {}}

    def create_pod(self, path: str, pod: dict) -> tuple[int, dict]:
        if path in self.objects:
            return 409, {"reason": "AlreadyExists"}
        self.add(path, **pod["spec"])["metadata"].update(pod["metadata"])
        self.kubelets[pod["spec"]["nodeName"]](path)
        return 201, pod

    def collect(self, path: str, pod: dict) -> None:
        """A deleted pod disappears once it has ended."""
        ended = pod["status"].get("phase") in ("Succeeded", "Failed")
        if ended and "deletionTimestamp" in pod["metadata"] and self.objects.get(path) is pod:
            self.objects.pop(path, None)

    def answer(self, method, path, query, body):
        self.requests.append((method, path))
        if fault := self.faults.get(path):
            return fault
        found, missing = self.objects.get(path), (404, {"reason": "NotFound", "details": {"name": path.split("/")[-1]}})
        match method, path.split("/"):
            case "GET", ["nodes" | "pods" | "persistentvolumes"]:
                return 200, self.page(path, query)
            case "GET", ["namespaces", "kube-system"] | ["persistentvolumes", _] | ["namespaces", _, "pods" | "persistentvolumeclaims", _]:
                return (200, found) if found else missing
            case "DELETE", ["namespaces", _, "pods", _]:
                if not found:
                    return missing
                if body["preconditions"]["uid"] != found["metadata"]["uid"]:
                    return 409, {"reason": "Conflict"}
                found["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
                self.collect(path, found)
                return 200, found
            case "POST", ["namespaces", "protofs", "pods"]:
                return self.create_pod(f"{path}/{body['metadata']['name']}", body)
            case "PATCH", ["namespaces", "protofs", "pods", _] if found:
                found["metadata"]["annotations"].update(body["metadata"]["annotations"])
                return 200, found
            case "POST", ["", "apis", "policy", "v1", "namespaces", "protofs", "poddisruptionbudgets"]:
                created = self.budgets.setdefault(body["metadata"]["name"], body) is body
                return (201, body) if created else (409, {"reason": "AlreadyExists"})
            case "POST", ["namespaces", _, "events"]:
                self.events.append(body)
                return 201, body
        return 403, {"reason": "Forbidden", "message": "forbidden"}
