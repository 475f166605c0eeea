"""Google Cloud Storage's XML API, as its documentation describes it: the fault server with Google's names and rules."""
import hashlib
import re
from typing import Any

import s3_wire
from s3_fault_server import Answer, Connection, FaultServer, Refused

SIGNATURE = re.compile(r"GOOG4-HMAC-SHA256 Credential=(.+)/(\d{8})/auto/storage/goog4_request, SignedHeaders=(.+), Signature=(.+)")


class GoogleConnection(Connection):
    request: Any

    def authorize(self) -> None:
        request, headers = self.request, self.request.headers
        if any(name.startswith("x-amz-") for name in headers):
            raise Refused(400, "ExcessHeaderValues", "x-amz and x-goog headers cannot be mixed")
        if headers.get("authorization") in {f"Bearer {token}" for token in self.server.bearers}:
            return
        match = SIGNATURE.fullmatch(headers.get("authorization", ""))
        if not match:
            raise Refused(401, "AuthenticationRequired", "no valid token or signature")
        signed, digest = match[3].split(";"), hashlib.sha256(request.body).hexdigest()
        payload = "UNSIGNED-PAYLOAD" if headers.get("x-goog-content-sha256") == "UNSIGNED-PAYLOAD" else digest
        wanted = s3_wire.signature(self.server.secret_key, (match[2], "auto", "storage"), headers["x-goog-date"], request.method,
                                   request.path, request.query, headers, signed, payload, vendor="GOOG4")
        if (match[1], match[4]) != (self.server.access_key, wanted) or any(n.startswith("x-goog-") for n in headers.keys() - signed):
            raise Refused(403, "SignatureDoesNotMatch", "the signature differs")

    def perform(self) -> Any:
        if self.request.method == "POST":
            raise Refused(400, "NotImplemented", "no batch deletion")
        for name in self.request.params.keys() & {"lifecycle", "versioning"}:
            return Answer(200, f"<{name.title()}Configuration/>".encode())
        if self.request.method == "DELETE" and self.request.key not in self.server.buckets[self.request.bucket]:
            raise Refused(404, "NoSuchKey")
        headers = {name.replace("x-goog-", "x-amz-"): value for name, value in self.request.headers.items() if name != "if-none-match"}
        if headers.get("x-amz-if-generation-match") == "0":
            headers["if-none-match"] = "*"
        if headers.get("x-amz-hash", "").startswith("crc32c="):
            headers["x-amz-checksum-crc32c"] = headers["x-amz-hash"].removeprefix("crc32c=")
        self.request = self.request._replace(headers=headers)
        answer = super().perform()
        answer.headers = {name.replace("x-amz-", "x-goog-"): value for name, value in answer.headers.items()}
        return answer


class GoogleMock(FaultServer):
    def __init__(self) -> None:
        super().__init__(secret_key="confidential/secret+")
        self.connection_type = GoogleConnection
        self.bearers: list[str] = []  # the valid access tokens

    def environment(self, **more: str) -> dict[str, str]:
        return {"GS_ACCESS_KEY_ID": self.access_key, "GS_SECRET_ACCESS_KEY": self.secret_key, "STORAGE_EMULATOR_HOST": self.endpoint} | more
