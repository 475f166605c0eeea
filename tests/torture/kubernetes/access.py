"""The parts about permissions: the driver's in Kubernetes, and a volume's in the bucket."""

import base64
import contextlib
import http.server
import json
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path

import images
from api import Object, kubectl, new, until
from cluster import DRAIN, HOST, Cluster
from lib import check, check_eq, check_in, run
from trial import Trial
from volumes import application, start

COMMAND = {"exec": {"command": ["sh"]}}
OTHER_CONTAINER = {"name": "other", "image": images.stand_in("protofs")}
# Changes to a volume's pod on n1, each with a part of the policy's message.
REFUSED_IN_SPEC: list[tuple[str, object, str]] = [
    ("nodeName", "n2", "own node"),
    ("nodeName", "", "own node"),
    ("containers", [OTHER_CONTAINER], "one container"),
    ("initContainers", [OTHER_CONTAINER], "one container"),
    ("hostPID", True, "host's namespaces"),
    ("serviceAccountName", "protofs-csi-node", "service account"),
    ("imagePullSecrets", [{"name": "plain"}], "Secrets"),
    ("volumes", [{"name": "other", "hostPath": {"path": "/srv"}}], "may mount only"),
    ("volumes", [{"name": "other", "secret": {"secretName": "plain"}}], "may mount only"),
    ("volumes", [{"name": "other", "projected": {"sources": [{"secret": {"name": "plain"}}]}}], "may mount only"),
]
REFUSED_IN_CONTAINER: list[tuple[str, object, str]] = [
    ("image", images.stand_in("protofs-postgres"), "image.repository"),
    ("command", ["other"], "command"),
    ("args", ["other"], "command"),
    ("lifecycle", {"postStart": COMMAND}, "command"),
    ("readinessProbe", COMMAND, "command"),
    ("envFrom", [{"secretRef": {"name": "plain"}}], "Secrets"),
    ("env", [{"name": "OTHER", "valueFrom": {"secretKeyRef": {"name": "plain", "key": "ca.crt"}}}], "Secrets"),
    ("env", [{"name": "OTHER", "valueFrom": {"configMapKeyRef": {"name": "other", "key": "other"}}}], "ConfigMaps"),
]


def changed(item: Object, key: str, value: object) -> Object:
    """A list is appended."""
    return item | {key: item.get(key, []) + value if isinstance(value, list) else value}


def policy(trial: Trial) -> None:
    """what a driver may do to pods, in dry runs"""
    driver = trial.driver
    trial.cluster.schedule_on("n1")
    user = start(trial, application("user", ["protofs-local"]))
    volume, = driver.pods("volume")
    tokens = {node: driver.namespace.kubectl("create", "token", "protofs-csi-node", "--bound-object-kind=Pod",
                                             f"--bound-object-name={driver.pod_on(node).name}").strip() for node in ("n1", "n2")}

    def expect(refusal: str, node: str, *args: str, stdin: str = "") -> None:
        _, _, errors = run(["kubectl", f"--token={tokens[node]}", f"--namespace={driver.namespace.name}", *args, "--dry-run=server"],
                           input=stdin, ok=1 if refusal else 0)
        check_in(refusal, errors, f"the answer to {args} {stdin}")

    for args in ("delete", "pod", user.name, f"--namespace={trial.namespace.name}"), ("annotate", "pod", volume.name, "a=b"):
        expect("", "n1", *args)
        expect("own node", "n2", *args)
    expect("volumes' pods", "n1", "annotate", "pod", driver.pod_on("n1").name, "a=b")
    expect("spec or labels", "n1", "label", "pod", volume.name, "a=b")
    expect("spec or labels", "n1", "set", "image", f"pod/{volume.name}", "volume=localhost/other")
    print("  it deletes pods, and annotates the volumes' pods, only on its own node")

    real = driver.namespace.get(f"pods/{volume.name}")
    spec, container = real["spec"], real["spec"]["containers"][0]
    cases = [(spec, ""), *((changed(spec, key, value), refusal) for key, value, refusal in REFUSED_IN_SPEC),
             *((spec | {"containers": [changed(container, key, value)]}, refusal) for key, value, refusal in REFUSED_IN_CONTAINER)]
    for account, refusal in (spec["serviceAccountName"], ""), ("other", "Secrets"):  # as on OpenShift
        cases.append((changed(spec, "imagePullSecrets", [{"name": f"{account}-dockercfg-x7k2p"}]), refusal))
    for case, refusal in cases:
        pod = new("Pod", "other", spec=case)
        pod["metadata"]["labels"] = real["metadata"]["labels"]
        expect(refusal, "n1", "create", "--validate=false", "--filename=-", stdin=json.dumps(pod))
    print(f"  it may create a volume's pod, and none of {len(cases) - 2} variations")


class IdentityProvider(http.server.ThreadingHTTPServer):
    """Stands in for EKS Pod Identity: a webhook gives pods a token, which they exchange for the bucket's keys."""

    ACCOUNTS = ("volumes", "protofs-csi-controller")
    AUDIENCE = "bucket"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__((HOST, 0), IdentityHandler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*cluster.authority.certificate("identity", [f"IP:{HOST}"]))
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url, self._s3 = f"https://{HOST}:{self.server_port}/", cluster.s3
        self._ca = Path(cluster.authority.ca).read_bytes()
        self.served: set[str] = set()

    def admit(self, review: Object) -> Object:
        token = {"name": "identity", "projected": {"sources": [{"serviceAccountToken": {"audience": self.AUDIENCE, "path": "token"}}]}}
        additions = [("volumes", token), ("containers/0/volumeMounts", {"name": "identity", "mountPath": "/run/identity"}),
                     ("containers/0/env", {"name": "AWS_CONTAINER_CREDENTIALS_FULL_URI", "value": self.url}),
                     ("containers/0/env", {"name": "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "value": "/run/identity/token"})]
        patch = json.dumps([{"op": "add", "path": f"/spec/{path}/-", "value": value} for path, value in additions])
        return review | {"response": {"uid": review["request"]["uid"], "allowed": True, "patchType": "JSONPatch",
                                      "patch": base64.b64encode(patch.encode()).decode()}}

    def exchange(self, token: str) -> Object:
        review = json.dumps({"spec": {"token": token, "audiences": [self.AUDIENCE]}})
        status = json.loads(kubectl("create", "--raw=/apis/authentication.k8s.io/v1/tokenreviews", "--filename=-", stdin=review))["status"]
        check(status.get("authenticated"), f"a pod has sent an invalid token: {status}")
        self.served.add(status["user"]["username"].split(":")[-1])
        return {"AccessKeyId": self._s3.access_key, "SecretAccessKey": self._s3.secret_key, "Expiration": "2100-01-01T00:00:00Z"}

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        webhook = json.dumps(new("MutatingWebhookConfiguration", "identity", "admissionregistration.k8s.io/v1", webhooks=[{
            "name": "identity.protofs.test", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": self.url, "caBundle": base64.b64encode(self._ca).decode()},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"]}],
            "matchConditions": [{"name": "account", "expression": f"object.spec.serviceAccountName in {list(self.ACCOUNTS)}"}]}]))
        kubectl("create", "--filename=-", stdin=webhook)
        try:
            yield
        finally:
            kubectl("delete", "--filename=-", stdin=webhook)
            self.shutdown()


class IdentityHandler(http.server.BaseHTTPRequestHandler):
    server: IdentityProvider

    def _reply(self, body: Object) -> None:
        data = json.dumps(body).encode()
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def do_POST(self) -> None:
        self._reply(self.server.admit(json.loads(self.rfile.read(int(self.headers["Content-Length"])))))

    def do_GET(self) -> None:
        self._reply(self.server.exchange(self.headers["Authorization"]))


def identity(trial: Trial) -> None:
    """a class with a service account instead of keys"""
    namespace, driver = trial.namespace, trial.driver
    with IdentityProvider(trial.cluster) as provider, provider.installed():
        for controller in driver.pods("controller"):
            driver.namespace.kubectl("delete", "pod", controller.name)
        pod = start(trial, application("user", ["protofs-identity"]))
        namespace.shell(pod.name, "echo kept >/v0/file")
        kubectl(*DRAIN, pod.node)
        check_eq(namespace.shell(namespace.ready_pod(pod.name, other_than=pod).name, "cat /v0/file"), "kept", "the file")
        _, url = driver.volume_of(namespace, f"v0-{pod.name}")
        namespace.kubectl("delete", "statefulsets,persistentvolumeclaims", "--all")
        driver.await_no_volumes()
        if driver.dynamic:
            until(lambda: not driver.objects(url), "the deletion of the volume")
        check_eq(provider.served, set(provider.ACCOUNTS) if driver.dynamic else {"volumes"}, "the accounts that got keys")
    print("  the volume is created, drained and released with the tokens of pods")
