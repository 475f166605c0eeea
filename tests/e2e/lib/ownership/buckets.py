"""A bucket in a directory or on a mock S3 server. Both keep a shelf of named versions, which can take its place."""
import contextlib
import glob
import os

from lib import read, run, write
from s3_fault_server import FaultServer


def link_objects(source, target):
    """A flush does not wait for deletions, so the owner may still finish one in SOURCE."""
    for key in glob.glob("*/*", root_dir=source):
        os.makedirs(os.path.dirname(f"{target}/{key}"), exist_ok=True)
        with contextlib.suppress(FileNotFoundError):
            os.link(f"{source}/{key}", f"{target}/{key}")


class DirectoryBucket:
    def __init__(self, base):
        self.base, self.path, self.url, self.env = base, f"{base}/bucket", f"file://{base}/bucket", {}
        os.mkdir(self.path)

    def close(self):
        pass

    def keys(self, folder):
        return set(glob.glob(f"{folder}/*", root_dir=self.path))

    def objects_of_all_versions(self):
        return {path: read(path) for path in glob.glob(f"{self.path}*/**", recursive=True) if os.path.isfile(path)}

    def copy(self, name):
        run(["cp", "-a", self.path, f"{self.base}/{name}"])

    def replace(self, name, bucket):
        """Shelves the present version as NAME, and puts the model's BUCKET in its place."""
        old, new = f"{self.base}/{name}", f"{self.base}/{bucket.name}"
        os.rename(self.path, old)
        if not bucket.reachable:
            write(new, b"")  # every request fails with ENOTDIR
        elif not bucket.timeline:
            os.mkdir(new)
        if bucket.remains:
            link_objects(f"{old}/wal", f"{new}/wal")
        os.rename(new, self.path)


class S3Bucket:
    def __init__(self):
        self.server = FaultServer().start()
        self.server.make_bucket("bucket")
        self.url, self.env, self.versions = "s3://bucket/data", self.server.environment(), self.server.buckets

    def close(self):
        self.server.stop()

    def keys(self, folder):
        return {key for key in list(self.versions.get("bucket", {})) if key.startswith(f"data/{folder}/")}

    def objects_of_all_versions(self):
        return {f"{name}/{key}": bytes(found.data) for name, objects in self.versions.items() for key, found in list(objects.items())}

    def copy(self, name):
        self.versions[name] = dict(self.versions["bucket"])

    def replace(self, name, bucket):
        old = self.versions[name] = self.versions.get("bucket", {})
        if not bucket.reachable:
            del self.versions["bucket"]
        elif bucket.remains:
            self.versions["bucket"] = {key: found for key, found in list(old.items()) if "/wal/" in key}
        else:
            self.versions["bucket"] = self.versions.pop(bucket.name, {})
