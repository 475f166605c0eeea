"""S3 and STS through tinyproxy on loopback: the saved setting, its exceptions, and the password."""
import contextlib
import errno
import os
import subprocess

from credentials_server import CredentialsServer
from etcd_server import make_certificate
from lib import check, check_eq, check_in, die_with_parent, need, protofs, read_text, run, temporary_dir, wait_for, write
from s3_fault_server import FaultServer
from s3_lib import Probe, clean_environment, must
from s3_servers import free_ports

# Linux connects this address to 127.0.0.1, but protofs does not exempt it from a proxy.
HOST = "0.0.0.0"
LOGIN = "ada:HUSH"


class World:
    """A proxy that requires a login, an S3 server with TLS, and a credentials file for both."""

    def __init__(self, top, s3, port):
        self.top, self.s3, self.mnt = top, s3, f"{top}/mnt"
        self.proxy, self.proxy_with_login = f"http://127.0.0.1:{port}", f"http://{LOGIN}@127.0.0.1:{port}/"
        self.env = s3.environment() | {"AWS_ENDPOINT_URL": f"https://{HOST}:{s3.port}", "AWS_CA_BUNDLE": f"{top}/ca.pem"}
        self.keys = f"{top}/keys"
        write(self.keys, f"aws_access_key_id = {s3.access_key}\naws_secret_access_key = {s3.secret_key}\n"
                         f"proxy_login = {LOGIN}\n".encode(), mode=0o600)
        os.mkdir(self.mnt)
        s3.make_bucket("bucket")

    def requests(self):
        """The request lines that the proxy has seen."""
        return [line.split("): ")[-1] for line in read_text(f"{self.top}/log").splitlines() if "Request (" in line]

    def uploads_through_proxy(self, *options, **env):
        before, objects = len(self.requests()), set(self.s3.buckets["bucket"])
        said = protofs("mount", "s3://bucket/p", self.mnt, "--store", f"{self.top}/store", *options, env=clean_environment(**env)).err
        write(f"{self.mnt}/file", os.urandom(100))
        said += protofs("config", "get", self.mnt).out + protofs("umount", "--flush", self.mnt).err
        check("HUSH" not in said, said)
        check(set(self.s3.buckets["bucket"]) - objects, "nothing was uploaded")
        return len(self.requests()) > before

    def lists(self, *options, code=0, says=(), **env):
        with Probe("s3://bucket/p", "--bare", 1, *options, env=self.env | env, secrets=["HUSH"]) as probe:
            must(probe.list(), code, says)


@contextlib.contextmanager
def world():
    need("tinyproxy", "openssl")
    with temporary_dir() as top:
        make_certificate(f"{top}/ca")
        make_certificate(f"{top}/s3", f"{top}/ca", HOST)
        port, = free_ports(1)
        write(f"{top}/conf", f"Listen 127.0.0.1\nPort {port}\nBasicAuth {LOGIN.replace(':', ' ')}\n".encode())
        with open(f"{top}/log", "wb") as log, \
                subprocess.Popen(["tinyproxy", "-d", "-c", f"{top}/conf"], stdout=log, preexec_fn=die_with_parent) as proxy:
            try:
                wait_for(lambda: "Accepting connections" in read_text(f"{top}/log"), "the proxy")
                with FaultServer(tls=(f"{top}/s3.pem", f"{top}/s3.key")) as s3:
                    yield World(top, s3, port)
            finally:
                proxy.kill()


def test_a_mount_without_the_environment_uses_the_saved_proxy():
    with world() as w:
        check(w.uploads_through_proxy(**w.env, https_proxy=w.proxy_with_login), "https_proxy is ignored")
        check(w.uploads_through_proxy("-o", f"credentials={w.keys}"), "the proxy was not saved")
        check(not w.uploads_through_proxy("-o", f"credentials={w.keys},proxy_bypass=a.invalid {HOST}"), "proxy_bypass is ignored")
        run(["grep", "-rF", LOGIN, f"{w.top}/store"], ok=1)
        stored = b"".join(entry.data for entry in w.s3.buckets["bucket"].values())
        check(LOGIN.encode() not in stored and w.proxy.encode() not in stored, "the bucket knows the proxy")


def test_no_proxy_is_saved_with_the_proxy():
    with world() as w:
        check(not w.uploads_through_proxy(**w.env, HTTPS_PROXY=w.proxy, no_proxy=f"a.invalid,{HOST}"), "no_proxy is ignored")
        check_in(w.proxy, read_text(f"{w.top}/store/cloud.conf"), "the saved settings")
        check(not w.uploads_through_proxy("--credentials", w.keys), "no_proxy was not saved")


def test_a_proxy_is_not_saved_without_its_exceptions():
    with world() as w:
        check(w.uploads_through_proxy(**w.env, https_proxy=w.proxy_with_login, no_proxy="a.invalid," * 2000), "the proxy is ignored")
        check(w.proxy not in read_text(f"{w.top}/store/cloud.conf"), "the proxy was saved")


def test_sts_uses_the_proxy_and_instance_metadata_does_not():
    with world() as w, CredentialsServer(w.s3) as mock:
        url = mock.url.replace("127.0.0.1", HOST)
        write(f"{w.top}/config", b"[profile p]\nrole_arn = arn:aws:iam::123456789012:role/r\ncredential_source = Ec2InstanceMetadata\n")
        w.lists("--instance-role", 1, "--profile", "p", AWS_CONFIG_FILE=f"{w.top}/config", all_proxy=w.proxy_with_login,
                AWS_EC2_METADATA_SERVICE_ENDPOINT=url, AWS_ENDPOINT_URL_STS=url, PROTOFS_S3_ALLOW_HTTP="1")
        check_eq(len(mock.issued), 2, "sessions")
        check_eq(w.requests(), [f"POST {url}/ HTTP/1.1", f"CONNECT {HOST}:{w.s3.port} HTTP/1.1"], "the proxy's requests")


def test_errors_give_advice_and_never_the_password():
    with world() as w:
        w.lists(https_proxy=w.proxy, code=-errno.EACCES, says="proxy_login")
        w.lists(https_proxy=w.proxy_with_login.replace("HUSH", "HUSH/@"), code=-errno.EACCES, says="proxy_login")
        w.lists(https_proxy=w.proxy_with_login.replace("http", "htp"), code=-errno.EAGAIN, says="htp://127.0.0.1")
        for options, advice in (([f"--proxy={w.proxy_with_login}"], "proxy_login"), (["-o", f"proxy={w.proxy_with_login}"], "proxy_login"),
                                ([f"--proxy={w.proxy}/path"], "HOST:PORT")):
            said = protofs("mount", "s3://bucket/p", w.mnt, *options, env=clean_environment(**w.env), ok=2).err
            check(advice in said and "HUSH" not in said, said)
        # The environment's login belongs to another proxy.
        env = clean_environment(**w.env, https_proxy=w.proxy_with_login.replace("127.0.0.1", "localhost"))
        check_in("407", protofs("clone", "s3://bucket/p", f"{w.top}/clone", "--proxy", w.proxy, env=env, ok=1).err, "the refusal")
