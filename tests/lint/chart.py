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
CLASS = {"url": "s3://bucket/volumes", "durability": "local", "secret": "bucket"}


def helm(*command, **values):
    return subprocess.run([sys.argv[1], *command, CHART, "--kube-version=1.34.0", "--values=-"],
                          input=json.dumps(IMAGES | values), capture_output=True, text=True)


def render(**values):
    result = helm("template", **values)
    assert result.returncode == 0, result.stderr
    return [item for item in yaml.safe_load_all(result.stdout) if item]


def readable_secrets(items):
    return [(item["kind"], rule.get("resourceNames")) for item in items for rule in item.get("rules", [])
            if {"secrets", "*"} & set(rule["resources"])]


def check_lint():
    result = helm("lint", "--strict", storageClasses={"protofs": CLASS})
    assert result.returncode == 0, result.stdout + result.stderr


def check_version():
    version = re.search(r"^\tVERSION (\S+)", (ROOT / "CMakeLists.txt").read_text(), re.MULTILINE)[1]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version


def check_refusals():
    for cause, values in [
        ("durability", {"storageClasses": {"a": {"url": CLASS["url"], "secret": "bucket"}}}),
        ("durability", {"storageClasses": {"a": CLASS | {"durability": "quorum"}}}),
        ("reclaimpolicy", {"storageClasses": {"a": CLASS | {"reclaimpolicy": "Retain"}}}),
        ("image.repository", {"image": {}}),
        ("image.tag", {"image": {"repository": "localhost/protofs:1"}}),
        ("secret", {"storageClasses": {"a": CLASS | {"secret": "other/bucket"}}}),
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
    [made] = [item for item in items if item["kind"] == "StorageClass"]
    assert (made["metadata"]["name"], made["parameters"]["url"]) == ("no", url)
    assert readable_secrets(items) == [("Role", ["007"])]


def check_pod_identity():
    assert "identity" not in json.dumps(render())
    identity = {"enabled": True, "serviceAccountAnnotations": {"azure.workload.identity/client-id": "id"}}
    text = json.dumps(render(podIdentity=identity, storageClasses={"a": CLASS | {"url": "az://account/container"}}))
    assert [text.count(part) for part in ('"--pod-identity"', 'identity/use": "true"', 'client-id": "id"')] == [2, 2, 2]


if __name__ == "__main__":
    for check in check_lint, check_version, check_refusals, check_secrets, check_text_stays_text, check_pod_identity:
        check()
