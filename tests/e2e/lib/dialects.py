"""A mock bucket in each dialect, with an environment that has no credentials and names only mocks on loopback."""
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from azure_mock import AzureMock
from credentials_server import CredentialsServer
from google_mock import GoogleMock
from lib import protofs
from s3_fault_server import FaultServer
from s3_lib import clean_environment
from token_service import token_service

DIALECTS = {"s3": (FaultServer, "s3://bucket/p"), "gs": (GoogleMock, "gs://bucket/p"), "az": (AzureMock, "az://account/bucket/p")}
TOKEN = "confidential-token"


@contextlib.contextmanager
def mock_bucket(dialect: str) -> Iterator[Any]:
    """The server also has .url, .env and .metadata, which is the mock of its metadata service."""
    kind, url = DIALECTS[dialect]
    with kind() as server, CredentialsServer(server) if dialect == "s3" else token_service(TOKEN) as server.metadata:
        server.make_bucket("bucket")
        server.url, server.bearers = url, [TOKEN]
        server.env = dict.fromkeys(["AWS_ENDPOINT_URL", "STORAGE_EMULATOR_HOST", "AZURE_STORAGE_ENDPOINT"], server.endpoint)
        if dialect == "s3":
            server.env |= server.metadata.environment() | {"AWS_CONTAINER_CREDENTIALS_FULL_URI": ""}
        else:
            server.env |= dict.fromkeys(["GCE_METADATA_HOST", "AZURE_POD_IDENTITY_AUTHORITY_HOST"], server.metadata.url)
        yield server


@contextlib.contextmanager
def mounted(server: Any, mnt: Path, *options: object) -> Iterator[str]:
    """Yields what the mount has said."""
    mnt.mkdir(exist_ok=True)
    said = protofs("mount", server.url, mnt, "--store", f"{mnt}.store", *options, env=clean_environment(**server.env)).err
    try:
        yield said
    finally:
        protofs("umount", mnt)


def bucket_troubles(mnt: Path) -> str:
    """The health reasons that concern the bucket, with their causes."""
    reasons = json.loads(protofs("status", mnt, "--json").out)["health"]["reasons"]
    return "".join(str(reason) for reason in reasons if reason["reason"].startswith("cloud_"))
