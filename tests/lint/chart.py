"""chart.py HELM: lints the Helm chart, and checks what it refuses, grants and quotes."""

import json
import re
import subprocess
import sys
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "packaging/helm/protofs-csi"
IMAGES = {"image": {"repository": "localhost:5000/protofs"}, "controller": {"sidecarRepository": "localhost"}}
KEYLESS = {"url": "s3://bucket/volumes", "durability": "local"}
CLASS = KEYLESS | {"secret": "bucket"}
SHARED = {"nodes": ["a", "b", "c"], "secret": "members"}


def helm(*command, kubernetes="1.34.0", **values):
    return subprocess.run([sys.argv[1], *command, CHART, f"--kube-version={kubernetes}", "--values=-"],
                          input=json.dumps(IMAGES | values), capture_output=True, text=True)


def render(**values):
    result = helm("template", **values)
    assert result.returncode == 0, result.stderr
    return [item for item in yaml.safe_load_all(result.stdout) if item]


def only(items, kind):
    [found] = [item for item in items if item["kind"] == kind]
    return found


def readable_secrets(items):
    return [(item["kind"], rule.get("resourceNames")) for item in items for rule in item.get("rules", [])
            if {"secrets", "*"} & set(rule["resources"])]


def check_lint():
    result = helm("lint", "--strict", storageClasses={"protofs": CLASS}, shared=SHARED)
    assert result.returncode == 0, result.stdout + result.stderr


def check_version():
    version = re.search(r"^\tVERSION (\S+)", (ROOT / "CMakeLists.txt").read_text(), re.MULTILINE)[1]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version


def check_kubernetes():
    """Both sidecars name their Kubernetes in the notes of a major release, so read those before you change this."""
    assert re.findall(r"/csi-(\w+):v(\d+)", str(render())) == [("provisioner", "6"), ("resizer", "2")]
    assert "kubeVersion" in helm("template", kubernetes="1.33.9").stderr
    assert helm("template", kubernetes="1.34.1-eks-1").returncode == 0


def check_refusals():
    for cause, values in [
        ("durability", {"storageClasses": {"a": {"url": CLASS["url"], "secret": "bucket"}}}),
        ("durability", {"storageClasses": {"a": CLASS | {"durability": "quorum"}}}),
        ("reclaimpolicy", {"storageClasses": {"a": CLASS | {"reclaimpolicy": "Retain"}}}),
        ("image.repository", {"image": {}}),
        ("image.tag", {"image": {"repository": "localhost/protofs:1"}}),
        ("secret", {"storageClasses": {"a": CLASS | {"secret": "other/bucket"}}}),
        ("serviceAccount", {"storageClasses": {"a": KEYLESS}}),
        ("serviceAccount", {"storageClasses": {"a": KEYLESS | {"serviceAccount": "protofs-csi-controller"}}}),
        ("metrics.enabled", {"metrics": {"enabled": False, "podMonitor": True}}),
        ("--set-file", {"metrics": {"rules": "protofs.rules.yml"}}),
        ("keepReleasedSeconds", {"node": {"keepReleasedSeconds": None}}),
        ("stateDir", {"shared": SHARED | {"stateDir": None}}),
        ("shared.secret", {"shared": {"nodes": ["a"]}}),
        ("nodes", {"shared": SHARED | {"nodes": list("abcdefgh")}}),
        ("nodes", {"shared": SHARED | {"nodes": ["a", "a"]}}),
        ("nodes", {"shared": SHARED | {"nodes": ["a,b"]}}),
        ("shared.storageClass", {"shared": SHARED, "storageClasses": {"protofs-shared": CLASS}}),
    ]:
        result = helm("template", **values)
        assert result.returncode != 0 and cause in result.stderr, (values, result.stderr)


def check_secrets():
    assert readable_secrets(render()) == []
    assert readable_secrets(render(storageClasses={"a": CLASS}, controller={"enabled": False})) == []
    assert readable_secrets(render(storageClasses={"a": CLASS, "b": CLASS})) == [("Role", ["bucket"])]


def check_text_stays_text():
    url = 's3://bucket/a: "b" #{{ c }}\nd'
    items = render(storageClasses={"no": CLASS | {"url": url, "secret": "007"}})
    made = only(items, "StorageClass")
    assert (made["metadata"]["name"], made["parameters"]["url"]) == ("no", url)
    assert readable_secrets(items) == [("Role", ["007"])]


def check_service_account():
    assert "identity" not in json.dumps(render(storageClasses={"a": CLASS}))
    items = render(storageClasses={"a": KEYLESS | {"serviceAccount": "of-class"}}, volumePods={"serviceAccounts": ["static"]},
                   controller=IMAGES["controller"] | {"serviceAccountAnnotations": {"azure.workload.identity/client-id": "id"}})
    assert only(items, "StorageClass")["parameters"] == KEYLESS | {"serviceAccount": "of-class"}
    assert readable_secrets(items) == []
    for text, kind in [("--pod-identity", "Deployment"), ("identity/use", "Deployment"), ("client-id", "ServiceAccount"),
                       ('["static","of-class","protofs-csi-volume"]', "ValidatingAdmissionPolicy")]:
        assert [item["kind"] for item in items if text in str(item)] == [kind], text


def check_volume_pod():
    """The driver reads the pod's template only when it starts, so a change must replace the driver."""
    resources = {"limits": {"memory": "1Gi"}, "requests": {"cpu": "1", "memory": "1Gi"}}
    before, after = render(), render(volumePods={"resources": resources})
    pod = json.loads(only(after, "ConfigMap")["data"]["volume-pod.json"])
    assert pod["spec"]["containers"][0]["resources"] == resources
    assert only(after, "DaemonSet")["spec"]["template"] != only(before, "DaemonSet")["spec"]["template"]
    assert only(after, "DaemonSet")["spec"]["updateStrategy"] == {"type": "RollingUpdate"}
    assert render(node={"updateStrategy": ""}) == before  # the default of 0.8.0, which --reuse-values keeps
    assert "--keep-released=0" in str(render(node={"keepReleasedSeconds": 0}))


def check_shared():
    """Shared volumes change no other object. Only the members get their secret, and only as a file."""
    nodes = ["007", "a.b", "a-b", "n" * 70 + "1", "n" * 70 + "2"]
    before, after = render(), render(shared=SHARED | {"nodes": nodes})
    assert "shared" not in str(before) and all(item in after for item in before)
    assert readable_secrets(after) == []
    members = [item["spec"] for item in after if "members" in json.dumps(item)]
    pods = [member["template"]["spec"] for member in members]
    addresses = [f"{pod['hostname']}.{pod['subdomain']}:7420" for pod in pods]
    assert len(set(addresses)) == len(nodes) and all(member["updateStrategy"] == {"type": "OnDelete"} for member in members)
    for node, pod, address in zip(nodes, pods, addresses):
        assert re.fullmatch(r"[a-z0-9][a-z0-9-]{0,62}", pod["hostname"]) and f"['{node}']" in str(pod["affinity"])
        assert {"--writers=any", f"--address={address}", f"--peers={','.join(addresses)}"} <= set(pod["containers"][0]["args"])
        assert "members" not in str(pod["containers"]) and pod["automountServiceAccountToken"] is False
        assert [volume["secret"]["defaultMode"] for volume in pod["volumes"] if "secret" in volume] == [0o400]
    assert "http" not in str(render(shared=SHARED, metrics={"enabled": False}))
    assert "Deployment" not in str(render(shared=SHARED, controller={"enabled": False}))


def check_quota():
    """On GKE, a critical pod needs a quota for its priority class."""
    items = render(shared=SHARED)
    [scope] = only(items, "ResourceQuota")["spec"]["scopeSelector"]["matchExpressions"]
    assert set(re.findall(r"priorityClassName\W+([\w-]+)", str(items))) == set(scope["values"])


def check_monitoring():
    """The PodMonitor must label as the scrape configuration does, which the torture test gives to Prometheus."""
    assert "metrics" not in str(render(metrics={"enabled": False}))
    rules, scraping = ((ROOT / "packaging/prometheus" / name).read_text() for name in ("protofs.rules.yml", "kubernetes.yml"))
    items = render(metrics={"podMonitor": True, "rules": rules})
    assert only(items, "PrometheusRule")["spec"] == yaml.safe_load(rules)
    [job] = yaml.safe_load(re.sub(r"\b(source|target)_l", r"\1L", scraping))["scrape_configs"]
    wanted = [rule for rule in job["relabel_configs"] if rule["targetLabel"] != "pod"]  # the operator sets that label
    assert only(items, "PodMonitor")["spec"]["podMetricsEndpoints"][0]["relabelings"] == wanted


if __name__ == "__main__":
    for check in (check_lint, check_version, check_kubernetes, check_refusals, check_secrets, check_text_stays_text,
                  check_service_account, check_volume_pod, check_shared, check_quota, check_monitoring):
        check()
