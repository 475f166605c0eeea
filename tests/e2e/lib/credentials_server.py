"""
A mock on loopback of STS, a container's credentials endpoint and EC2's metadata service (IMDSv2).

It issues sessions that a FaultServer accepts, and checks the signatures of AssumeRole. environment() points all three
endpoint variables at it, so that no test can reach a real one.
"""
import email.utils
import hashlib
import http.server
import json
import re
import threading
import time
import urllib.parse

import s3_wire

ROLES = "/latest/meta-data/iam/security-credentials/"


class CredentialsServer:
    def __init__(self, s3):
        self.s3 = s3
        self.life_s = 3600
        self.token = "HUSH-token+/="  # the web identity, and the container's authorization
        self.reply = None             # (status, body) in place of any answer
        self.errors = []              # the statuses of the next answers
        self.clock_offset_s = 0
        self.sts_path = "/"
        self.arrived = 0
        self.issued = []              # {"kind", "key", "caller" and the form's fields} of each session
        mock = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def answer(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                mock.arrived += 1
                status, text = mock.reply or mock.route(self.command, self.path, self.headers, body)
                self.send_response_only(status)
                self.send_header("Date", email.utils.formatdate(mock.now(), usegmt=True))
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text.encode())

            do_GET = do_PUT = do_POST = answer

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.handle_error = lambda *_: None  # a client may hang up
        self.url = f"http://127.0.0.1:{self._server.server_port}"

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()

    def environment(self):
        return {"AWS_ENDPOINT_URL_STS": self.url, "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url,
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{self.url}/container?id=HUSH-path",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN": self.token}

    def now(self):
        return time.time() + self.clock_offset_s

    def issue(self, kind, **details):
        key = f"session-{len(self.issued)}"
        secret, token = f"HUSH-secret-{key}", f"HUSH-{key}-" + "t" * 3500
        self.s3.tokens[key] = secret, token
        self.issued.append({"kind": kind, "key": key} | details)
        return {"AccessKeyId": key, "SecretAccessKey": secret, "SessionToken" if "caller" in details else "Token": token,
                "Expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(self.now() + self.life_s))}

    def route(self, method, path, headers, body):
        if self.errors:
            return self.errors.pop(0), ""
        if (method, path) == ("POST", self.sts_path):
            return self.sts({name.lower(): value for name, value in headers.items()}, body)
        if path == "/container?id=HUSH-path":
            return (200, json.dumps(self.issue("container"))) if headers["Authorization"] == self.token else (401, "")
        if (method, path) == ("PUT", "/latest/api/token") and headers["X-aws-ec2-metadata-token-ttl-seconds"]:
            return 200, "HUSH-imds"
        if headers["X-aws-ec2-metadata-token"] != "HUSH-imds":
            return 401, ""
        if path == ROLES + "the-role":
            return 200, json.dumps({"Code": "Success"} | self.issue("instance"))
        return (200, "the-role") if path == ROLES else (404, "")

    def caller(self, headers, body):
        """The access key that signed the request, or None."""
        key, scope, signed, signature = re.search(
            r"Credential=([^/]+)/(\S+)/aws4_request, *SignedHeaders=(\S+), *Signature=(\w+)", headers["authorization"]).groups()
        secret, token = self.s3.tokens.get(key, ("", None))
        date = headers["x-amz-date"]
        want = s3_wire.signature(secret, scope.split("/"), date, "POST", self.sts_path, "", headers, signed.split(";"),
                                 hashlib.sha256(body).hexdigest())
        fresh = date > time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(self.now() - 900))
        good = want == signature and scope.endswith("/sts") and headers.get("x-amz-security-token") == token
        return key if good and fresh else None

    def sts(self, headers, body):
        form = dict(urllib.parse.parse_qsl(body.decode()))
        action, token = form["Action"], form.pop("WebIdentityToken", None)
        caller = self.caller(headers, body) if action == "AssumeRole" else token == self.token and "web"
        if not caller:
            return 403, (f"<ErrorResponse><Error><Code>AccessDenied</Code><Message>not with {token}</Message></Error>"
                         "</ErrorResponse>")
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in self.issue(action, caller=caller, **form).items())
        return 200, f"<{action}Response><{action}Result><Credentials>{fields}</Credentials></{action}Result></{action}Response>"
