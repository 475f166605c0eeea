"""The fault server with Azure's names, for the errors that Azurite cannot produce. It checks no signature."""
import itertools
from typing import Any

from s3_fault_server import Answer, Connection, FaultServer, Refused

CODES = {400: (400, "Md5Mismatch"), 404: (404, "BlobNotFound"), 412: (409, "BlobAlreadyExists"), 416: (416, "InvalidRange")}


class AzureConnection(Connection):
    request: Any

    def authorize(self) -> None:
        pass

    def list_blobs(self) -> Answer:
        params, objects = self.request.params, dict(self.server.buckets[self.request.bucket])
        start = params.get("marker") or params.get("startFrom", "")
        keys = (key for key in sorted(objects) if key.startswith(params.get("prefix", "")) and key >= start)
        blobs = "".join(f"<Blob><Name>{key}</Name><Properties><Content-Length>{len(objects[key].data)}</Content-Length></Properties></Blob>"
                        for key in itertools.islice(keys, int(params["maxresults"])))
        page = f"<Blobs>{blobs}</Blobs><NextMarker>{next(keys, '')}</NextMarker>"
        return Answer(200, f"<EnumerationResults>{page}</EnumerationResults>".encode())

    def perform(self) -> Any:
        if self.request.kind == "LIST":
            return self.list_blobs()
        headers = {name.replace("x-ms-", "x-amz-"): value for name, value in self.request.headers.items()}
        self.request = self.request._replace(headers=headers, query="")
        try:
            answer = super().perform()
        except Refused as refusal:
            status, code = CODES[refusal.answer.status]
            raise Refused(status, code, headers={"x-ms-error-code": code}) from None
        answer.headers = {name.replace("x-amz-", "x-ms-"): value for name, value in answer.headers.items()}
        return answer


class AzureMock(FaultServer):
    def __init__(self) -> None:
        super().__init__(secret_key="Y29uZmlkZW50aWFs")
        self.connection_type = AzureConnection

    def environment(self, **more: str) -> dict[str, str]:
        return {"AZURE_STORAGE_KEY": self.secret_key, "AZURE_STORAGE_ENDPOINT": self.endpoint} | more
