"""A bucket in a directory, on a mock S3 server or on a real one. A version is a set of objects that can take its place."""
import contextlib
import glob
import os
import tempfile
from abc import ABC, abstractmethod
from typing import Any, Generic, TypeVar

from lib import read, write
from s3_fault_server import FaultServer, Object
from s3_lib import new_bucket

Version = TypeVar("Version")
PREFIX = "data/"


class Bucket(ABC, Generic[Version]):
    url: str
    env: dict[str, str] = {}

    @abstractmethod
    def keys(self, prefix: str = "") -> list[str]:
        """Sorted."""

    @abstractmethod
    def get(self, key: str) -> bytes:
        """Empty if the owner has just deleted the object."""

    @abstractmethod
    def overwrite(self, key: str, data: bytes) -> None:
        """Keeps the object's metadata, and so its old checksums."""

    @abstractmethod
    def delete(self, key: str) -> None: ...

    @abstractmethod
    def copy(self, keys: list[str]) -> Version: ...

    @abstractmethod
    def swap(self, version: Version | None) -> Version | None:
        """Returns the previous version. None stands for an unreachable bucket."""

    def close(self) -> None:
        pass

    def manifests(self) -> list[int]:
        return [int(os.path.basename(key)) for key in self.keys("roots/")]


class DirectoryBucket(Bucket[str]):
    def __init__(self, base: str) -> None:
        self.base, self.path, self.url = base, f"{base}/bucket", f"file://{base}/bucket"
        os.mkdir(self.path)

    def keys(self, prefix: str = "") -> list[str]:
        return sorted(key for key in glob.glob(f"{prefix}**", root_dir=self.path, recursive=True) if os.path.isfile(f"{self.path}/{key}"))

    def get(self, key: str) -> bytes:
        with contextlib.suppress(FileNotFoundError):
            return bytes(read(f"{self.path}/{key}"))
        return b""

    def overwrite(self, key: str, data: bytes) -> None:
        write(f"{self.path}/{key}", data)

    def delete(self, key: str) -> None:
        os.unlink(f"{self.path}/{key}")

    def copy(self, keys: list[str]) -> str:
        version = tempfile.mkdtemp(prefix="bucket-", dir=self.base)
        for key in keys:
            os.makedirs(os.path.dirname(f"{version}/{key}"), exist_ok=True)
            os.link(f"{self.path}/{key}", f"{version}/{key}")
        return version

    def swap(self, version: str | None) -> str | None:
        previous = self.copy([]) if os.path.isdir(self.path) else None
        if previous:
            os.rename(self.path, previous)
        else:
            os.unlink(self.path)
        if version:
            os.rename(version, self.path)
        else:
            write(self.path, b"")  # every request fails with ENOTDIR
        return previous


class MockBucket(Bucket[dict[str, Object]]):
    def __init__(self) -> None:
        self.server = FaultServer().start()
        self.server.make_bucket("bucket")
        self.url, self.env = f"s3://bucket/{PREFIX[:-1]}", self.server.environment()
        self.buckets: dict[str, dict[str, Object]] = self.server.buckets

    def close(self) -> None:
        self.server.stop()

    def keys(self, prefix: str = "") -> list[str]:
        return [key.removeprefix(PREFIX) for key in sorted(self.buckets.get("bucket", ())) if key.startswith(PREFIX + prefix)]

    def get(self, key: str) -> bytes:
        found = self.buckets["bucket"].get(PREFIX + key)
        return bytes(found.data) if found else b""

    def overwrite(self, key: str, data: bytes) -> None:
        self.server.put("bucket", PREFIX + key, data, self.buckets["bucket"][PREFIX + key].headers)

    def delete(self, key: str) -> None:
        self.buckets["bucket"].pop(PREFIX + key, None)

    def copy(self, keys: list[str]) -> dict[str, Object]:
        return {PREFIX + key: found for key in keys if (found := self.buckets["bucket"].get(PREFIX + key))}

    def swap(self, version: dict[str, Object] | None) -> dict[str, Object] | None:
        previous = self.buckets.pop("bucket", None)
        if version is not None:
            self.buckets["bucket"] = version
        return previous


class RealBucket(Bucket[dict[str, Object]]):
    def __init__(self, server: Any) -> None:
        self.client, self.name, self.exists = server.client(), new_bucket(server), True
        self.url, self.env = f"{server.url_start}{self.name}/{PREFIX[:-1]}", server.environment()

    def close(self) -> None:
        self.swap(None)
        self.client.close()

    def keys(self, prefix: str = "") -> list[str]:
        return [entry.key.removeprefix(PREFIX) for entry in self.client.list(self.name, PREFIX + prefix)] if self.exists else []

    def get(self, key: str) -> bytes:
        return b"".join(found.data for found in self.copy([key]).values())

    def overwrite(self, key: str, data: bytes) -> None:
        self.client.put(self.name, PREFIX + key, data, self.copy([key])[key].headers)

    def delete(self, key: str) -> None:
        self.client.delete(self.name, PREFIX + key)

    def copy(self, keys: list[str]) -> dict[str, Object]:
        replies = {key: self.client.must("GET", f"/{self.name}/{PREFIX}{key}", want=(200, 404)) for key in keys}
        return {key: Object(reply.body, {name: value for name, value in reply.headers.items() if "-meta-" in name})
                for key, reply in replies.items() if reply.status == 200}

    def swap(self, version: dict[str, Object] | None) -> dict[str, Object] | None:
        previous = self._remove() if self.exists else None
        self.exists = version is not None
        if version is not None:
            self.client.make_bucket(self.name)
            for key, found in version.items():
                self.client.put(self.name, PREFIX + key, found.data, found.headers)
        return previous

    def _remove(self) -> dict[str, Object]:
        """A request that was in flight can add an object meanwhile."""
        removed: dict[str, Object] = {}
        while True:
            for key in self.keys():
                removed |= self.copy([key])
                self.delete(key)
            if self.client.must("DELETE", f"/{self.name}", want=(204, 409)).status != 409:
                return removed
