"""Installs the chart, and provides volumes: through the provisioner if there is one, and otherwise as an administrator would."""

import json
import os
from pathlib import Path

import images
from api import PATIENCE, Namespace, Object, Pod, new, until
from cluster import HOST, Cluster
from lib import CHECKOUT, protofs, run

CHART = "packaging/helm/protofs-csi"
BUCKET = "volumes"
CLASSES: dict[str, Object] = {
    "protofs-local": {"durability": "local", "secret": "plain"},
    "protofs-cloud": {"durability": "cloud", "secret": "plain"},
    "protofs-encrypted": {"durability": "local", "secret": "encrypted"},
    "protofs-retained": {"durability": "local", "secret": "plain", "reclaimPolicy": "Retain"},
    "protofs-idmap": {"durability": "local", "secret": "plain", "mountOptions": ["idmap"]},
    "protofs-identity": {"durability": "local", "secret": "keyless", "serviceAccount": "volumes"},
}
DAEMON = ("protofs", "mount")
SUPERVISOR = ("protofs-csi", "volume")
NODE_SERVICE = ("protofs-csi", "node")


class Driver:
    def __init__(self, cluster: Cluster, dynamic: bool) -> None:
        self.cluster, self.dynamic = cluster, dynamic
        self._s3 = cluster.s3.client()
        self._s3.make_bucket(BUCKET)
        self.namespace = Namespace(cluster.api, "protofs", "privileged")
        self.namespace.apply(new("Secret", "plain", stringData=cluster.s3.secret()),
                             new("Secret", "keyless", stringData={key: cluster.s3.secret()[key] for key in ("ca.crt", "AWS_REGION")}),
                             new("ServiceAccount", "volumes"),
                             new("Secret", "encrypted", stringData=cluster.s3.secret() | {"passphrase": "only for this test"}))
        self.values: Object = {
            "image": {"repository": f"{images.REGISTRY}/protofs", "tag": images.TAG, "pullPolicy": "Never"},
            "controller": {"enabled": dynamic, "sidecarRepository": images.REGISTRY, "provisionerTag": images.TAG,
                           "resizerTag": images.TAG},
            "storageClasses": {name: settings | {"url": f"s3://{BUCKET}/dynamic"} for name, settings in CLASSES.items()},
            "env": [{"name": "AWS_EC2_METADATA_DISABLED", "value": "true"}, {"name": "AWS_ENDPOINT_URL", "value": f"https://{HOST}"}],
        }
        self.install(self.values)

    def helm(self, *args: object, ok: int = 0, stdin: str = "") -> str:
        _, output, errors = run(["helm", "--namespace", self.namespace.name, f"--timeout={PATIENCE}s", *args], input=stdin, ok=ok)
        return str(output + errors)

    def install(self, values: Object, tree: Path = Path(CHECKOUT)) -> None:
        self.helm("install", "protofs", tree / CHART, "--wait", "--values=-", stdin=json.dumps(values))
        self.await_ready()

    def upgrade(self, *options: str, ok: int = 0) -> str:
        return self.helm("upgrade", "protofs", Path(CHECKOUT, CHART), "--reuse-values", *options, ok=ok)

    def uninstall(self) -> None:
        self.helm("uninstall", "protofs", "--wait")
        until(lambda: not any(node.processes("protofs-csi") for node in self.cluster.nodes.values()), "the end of the driver")

    def cancel_uninstall(self) -> None:
        _, status, _ = run(["helm", "status", "protofs", f"--namespace={self.namespace.name}", "--output=json"])
        self.helm("rollback", "protofs", json.loads(status)["version"])

    def _serves(self, node: str) -> bool:
        registration = self.cluster.api.get(f"/apis/storage.k8s.io/v1/csinodes/{node}")
        return bool(registration and registration["spec"]["drivers"] and self.cluster.nodes[node].processes(*NODE_SERVICE))

    def await_ready(self) -> None:
        until(lambda: all(map(self._serves, self.cluster.nodes)), "the driver on every node")

    def pods(self, role: str) -> list[Pod]:
        """ROLE is node, controller, volume, member or shared-node."""
        return self.namespace.pods(f"app.kubernetes.io/name=protofs-csi-{role}")

    def pod_on(self, node: str) -> Pod:
        return until(lambda: next((pod for pod in self.pods("node") if pod.node == node and pod.ready), None), f"the driver of {node}")

    def replace(self, node: str) -> None:
        self.namespace.kubectl("delete", "pod", self.pod_on(node).name)
        self.pod_on(node)

    def budgets(self) -> list[Object]:
        return self.cluster.api.items(f"/apis/policy/v1/namespaces/{self.namespace.name}/poddisruptionbudgets")

    def await_no_volumes(self) -> None:
        until(lambda: not self.pods("volume") and not self.budgets(), "the removal of the volumes' pods and their budgets")

    def tags(self, role: str) -> set[str]:
        """Of the images in the pods of ROLE."""
        pods = self.namespace.get(f"pods?labelSelector=app.kubernetes.io/name=protofs-csi-{role}")["items"]
        return {pod["spec"]["containers"][0]["image"].split(":")[-1] for pod in pods}

    def static_volume(self, namespace: Namespace, claim: str, spec: Object, url: str = "") -> Object:
        """The PersistentVolume for a claim with SPEC. Without a URL, its filesystem is new."""
        name, settings = f"{namespace.name}-{claim}", CLASSES[spec["storageClassName"]]
        attributes = {key: value for key, value in settings.items() if key in ("durability", "serviceAccount")}
        return new("PersistentVolume", name, spec={
            "storageClassName": spec["storageClassName"], "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"],
            "claimRef": {"namespace": namespace.name, "name": claim},
            "mountOptions": settings.get("mountOptions", []),
            "csi": {"driver": "csi.protofs", "volumeHandle": url or f"s3://{BUCKET}/static/{name}",
                    "volumeAttributes": attributes | ({} if url else {"create": "true"}),
                    "nodePublishSecretRef": {"namespace": self.namespace.name, "name": settings["secret"]}}})

    def volumes_for(self, namespace: Namespace, statefulset: Object) -> list[Object]:
        """What must exist before a StatefulSet of one pod can start."""
        if self.dynamic:
            return []
        return [self.static_volume(namespace, f"{claim['metadata']['name']}-{statefulset['metadata']['name']}-0", claim["spec"])
                for claim in statefulset["spec"]["volumeClaimTemplates"]]

    def volume_of(self, namespace: Namespace, claim: str) -> tuple[str, str]:
        """The PersistentVolume's name and URL."""
        name = namespace.get(f"persistentvolumeclaims/{claim}")["spec"]["volumeName"]
        return name, self.cluster.api.get(f"persistentvolumes/{name}")["spec"]["csi"]["volumeHandle"]

    def objects(self, url: str) -> dict[str, int]:
        """The size of each key."""
        return {entry.key: entry.size for entry in self._s3.list(BUCKET, url.removeprefix(f"s3://{BUCKET}/") + "/")}

    def bucket_contains(self, url: str, text: str) -> bool:
        return any(text.encode() in self._s3.request("GET", f"/{BUCKET}/{key}").body for key in self.objects(url))

    def owner(self, url: str) -> Object:
        _, output, _ = protofs("owner", url, "--json", env=os.environ | self.cluster.s3.environment())
        return dict(json.loads(output))

    def denials(self) -> list[str]:
        """The requests that the chart's roles did not allow, from the logs of the present pods."""
        logs = [self.namespace.kubectl("logs", "--all-containers", pod.name) for pod in self.namespace.pods() if pod.ready]
        return [line for log in logs for line in log.splitlines() if "is forbidden: User" in line]
