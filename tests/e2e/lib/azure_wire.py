"""A client of Azure Blob Storage with the methods of s3_wire.S3. It uses an account SAS, so it needs no signer of requests."""
import base64
import hmac
import urllib.parse
import xml.etree.ElementTree as ElementTree
from typing import Any

from s3_wire import S3, Entry, quote

VERSION = "2023-11-03"


def account_sas(account: str, key: str, permissions: str = "rwdlc") -> str:
    fields = {"sp": permissions, "ss": "b", "srt": "sco", "st": "", "se": "2099-01-01T00:00:00Z", "sip": "", "spr": "",
              "sv": VERSION, "ses": ""}
    signature = hmac.digest(base64.b64decode(key), "\n".join([account, *fields.values(), ""]).encode(), "sha256")
    fields["sig"] = base64.b64encode(signature).decode()
    return urllib.parse.urlencode({name: value for name, value in fields.items() if value})


class Azure(S3):
    def request(self, method: str, path: str, query: str = "", headers: dict[str, str] | None = None, body: bytes = b"") -> Any:
        parts = [query, "restype=container" if path.count("/") == 1 else "", account_sas(self.access_key, self.secret_key)]
        blob = {"x-ms-blob-type": "BlockBlob"} if method == "PUT" and not any(parts[:2]) else {}
        return self.send(method, f"/{self.access_key}{quote(path, '/')}?{'&'.join(filter(None, parts))}",
                         {"x-ms-version": VERSION, "connection": "close"} | blob | (headers or {}), body)

    def must(self, method: str, path: str, *args: Any, want: tuple[int, ...] = (200,), **kwargs: Any) -> Any:
        """Azure has other statuses for success, and 404 for the deletion of a missing blob."""
        return super().must(method, path, *args, want=(*want, *((202, 404) if method == "DELETE" else (201,))), **kwargs)

    def list(self, bucket: str, prefix: str = "") -> list[Entry]:
        page = ElementTree.fromstring(self.must("GET", f"/{bucket}", f"comp=list&prefix={quote(prefix)}").body)
        assert not page.findtext("NextMarker"), "more than 5000 blobs"
        return [Entry(blob.findtext("Name"), int(blob.findtext("*/Content-Length", "")), blob.findtext("*/Etag"))
                for blob in page.iter("Blob")]
