"""Roles and temporary credentials, server-side encryption and storage classes: against mocks on loopback, and Ceph."""
import contextlib
import errno
import json
import os

import pytest

from cloud_lib import BLOCK, S3Store, flush, settle
from credentials_server import CredentialsServer
from lib import Store, check, check_eq, check_in, protofs, random_bytes, read, read_text, refused, temporary_dir, wait_for, write
from s3_fault_server import FaultServer
from s3_lib import Probe, block, clean_environment, must, need_server

AGAIN, ACCESS = -errno.EAGAIN, -errno.EACCES
ARN = "arn:aws:iam::123456789012:role/"
ROLE = f"role_arn = {ARN}r\n"


class World:
    """An S3 server, the mock of all providers, and a home directory. The environment has no keys."""

    def __init__(self, s3, mock, home):
        self.s3, self.mock, self.home = s3, mock, home
        self.keys = f"aws_access_key_id = {s3.access_key}\naws_secret_access_key = {s3.secret_key}\n"
        self.env = mock.environment() | {"AWS_ENDPOINT_URL": s3.endpoint, "AWS_CONFIG_FILE": self.file("config", "")}

    def file(self, name, text):
        path = os.path.join(self.home, name)
        write(path, text.encode(), mode=0o700)
        return path

    def probe(self, *options, **env):
        return Probe("s3://bucket/p", "--bare", 1, *options, env=self.env | env, secrets=["HUSH", self.s3.secret_key])

    def lists(self, *options, code=0, says=(), **env):
        """Lists the bucket in a new process, and returns the sessions that were issued for it."""
        before = len(self.mock.issued)
        with self.probe(*options, **env) as probe:
            must(probe.list(), code, says)
        return self.mock.issued[before:]


@contextlib.contextmanager
def world():
    with FaultServer() as s3, CredentialsServer(s3) as mock, temporary_dir() as home:
        s3.make_bucket("bucket")
        yield World(s3, mock, home)
        check_eq(s3.complaints, [], "what a good client does not do")


def column(sessions, name):
    return [session.get(name) for session in sessions]


def health(mnt):
    return json.loads(protofs("status", mnt, "--json").out)["health"]


@pytest.mark.short
def test_a_chain_of_roles_is_assumed_from_its_end():
    with world() as w:
        w.file("config", f"[default]\nrole_arn = {ARN}outer\nsource_profile = middle\nexternal_id = a+b=c\n"
               f"role_session_name = me@here\nduration_seconds = 900\n"
               f"[profile middle]\nrole_arn = {ARN}inner\nsource_profile = keys\n[profile keys]\n{w.keys}")
        inner, outer = w.lists()
        check_eq((inner["RoleArn"], inner["caller"], inner.get("ExternalId")), (ARN + "inner", w.s3.access_key, None), "first")
        check_eq([outer[name] for name in ("RoleArn", "caller", "ExternalId", "RoleSessionName", "DurationSeconds")],
                 [ARN + "outer", inner["key"], "a+b=c", "me@here", "900"], "the second call")
        w.mock.clock_offset_s = 7200
        check_eq(len(w.lists()), 2, "sessions with a clock that is two hours behind")
        w.s3.tokens.clear()
        w.lists(code=ACCESS, says=["role/inner", "403 AccessDenied", "trust policy"])


@pytest.mark.short
def test_a_role_takes_each_credential_source():
    with world() as w:
        for source, kinds in ("EcsContainer", ["container"]), ("Ec2InstanceMetadata", ["instance"]):
            w.file("config", f"[default]\n{ROLE}credential_source = {source}\n")
            first, second = w.lists("--instance-role", 1)
            check_eq(([first["kind"]], second["caller"]), (kinds, first["key"]), source)
        w.file("config", f"[profile p]\n{ROLE}credential_source = Environment\n")
        check_eq(column(w.lists("--profile", "p", **w.s3.environment()), "caller"), [w.s3.access_key], "the caller")


@pytest.mark.short
def test_a_web_identity_comes_from_variables_or_a_profile():
    with world() as w:
        token = w.file("token", w.mock.token + "\r\n")
        session, = w.lists(AWS_WEB_IDENTITY_TOKEN_FILE=token, AWS_ROLE_ARN=ARN + "pod", AWS_ROLE_SESSION_NAME="s1")
        check_eq((session["caller"], session["RoleArn"], session["RoleSessionName"]), ("web", ARN + "pod", "s1"), "the call")
        w.file("config", f"[default]\n{ROLE}web_identity_token_file = {token}\n")
        check_eq(column(w.lists(), "RoleArn"), [ARN + "r"], "the profile's role")
        w.file("token", "\ufeff" + w.mock.token)
        w.lists()
        for encoding in "utf-16", "utf-16-le", "utf-16-be":
            write(token, w.mock.token.encode(encoding))
            w.lists(code=ACCESS, says="UTF-16")
        w.file("token", "HUSH-which-the-server-quotes")
        w.lists(code=ACCESS, says="AccessDenied")
        os.unlink(token)
        w.lists(code=ACCESS, says=token)


@pytest.mark.short
def test_a_process_gets_its_arguments_and_keeps_its_secrets():
    with world() as w:
        answer = json.dumps({"Version": 1, "AccessKeyId": w.s3.access_key, "SecretAccessKey": w.s3.secret_key})
        program = w.file("get keys", f"#!/bin/sh\necho HUSH >&2\n[ \"$1\" = 'HUSH $HOME' ] || exit 3\necho '{answer}'\n")
        w.file("config", f'[default]\ncredential_process = "{program}" "HUSH $HOME"\n')
        check_eq(w.lists(), [], "sessions")
        w.file("config", f'[default]\ncredential_process = "{program}" HUSH\n')
        w.lists(code=ACCESS, says=["get keys", "status 3"])
        check_eq(w.mock.arrived, 0, "requests to the container's endpoint, which is later in the order")


def test_a_command_and_its_daemon_fetch_once():
    with world() as w:
        w.file("config", f"[default]\n{ROLE}source_profile = keys\n[profile keys]\n{w.keys}")
        os.mkdir(f"{w.home}/mnt")
        for command, sessions in ("mount s3://bucket/p mnt --store s --claim", 1), ("umount mnt", 1), ("clone s3://bucket/p new --full", 2):
            protofs(*command.split(), cwd=w.home, env=clean_environment(**w.env))
            check_eq(len(w.mock.issued), sessions, f"the sessions after {command}")


def test_a_relative_process_still_runs_after_the_daemon_has_detached():
    with world() as w:
        answer = json.dumps({"Version": 1, "AccessKeyId": w.s3.access_key, "SecretAccessKey": w.s3.secret_key, "Expiration": "%s"})
        w.file("keys", f"#!/bin/sh\necho >>{w.home}/runs\nprintf '{answer}' \"$(date -u -d '4 seconds' +%FT%TZ)\"\n")
        w.file("config", "[default]\ncredential_process = ./keys\n")
        mnt = f"{w.home}/mnt"
        os.mkdir(mnt)
        protofs("mount", "s3://bucket/p", mnt, "--store", "store", cwd=w.home, env=clean_environment(**w.env))
        try:
            write(f"{mnt}/file", b"data")
            flush(mnt)
            runs = len(read(f"{w.home}/runs"))
            wait_for(lambda: len(read(f"{w.home}/runs")) > runs, "a renewal")
        finally:
            protofs("umount", mnt)


def test_a_process_gets_a_path_where_mount_has_removed_it():
    with world() as w:
        w.file("config", f"[default]\ncredential_process = sh -c 'printenv PATH >{w.home}/path'\n")
        env = {name: value for name, value in clean_environment(**w.env).items() if name != "PATH"}
        refused("clone", "s3://bucket/p", f"{w.home}/clone", env=env, says=["credential_process"])
        check_in("/usr/local/bin", read_text(f"{w.home}/path"), "its PATH")


def test_an_sts_may_have_a_path():
    with world() as w:
        w.file("config", f"[default]\n{ROLE}source_profile = default\n{w.keys}")
        for w.mock.sts_path in "/sts/tenant-1", "/sts/":
            check_eq(len(w.lists(AWS_ENDPOINT_URL_STS=w.mock.url + w.mock.sts_path)), 1, "sessions")


def test_a_remount_uses_the_sts_of_the_first_mount():
    with world() as w, CredentialsServer(w.s3) as other:
        def mount(name, **env):
            said = protofs("mount", f"s3://bucket/{name}", mnt, "--store", f"{w.home}/{name}", env=base | env).err
            protofs("umount", "--flush", mnt)
            return said

        mnt = f"{w.home}/mnt"
        os.mkdir(mnt)
        base = clean_environment(
            AWS_CONFIG_FILE=w.file("config", f"[default]\nendpoint_url = {other.url}\n"),  # stands for AWS's STS
            AWS_ENDPOINT_URL_S3=w.s3.endpoint, AWS_EC2_METADATA_DISABLED="true",
            AWS_WEB_IDENTITY_TOKEN_FILE=w.file("token", w.mock.token), AWS_ROLE_ARN=ARN + "r")
        for variable, value in (("AWS_ENDPOINT_URL", w.mock.url), ("AWS_ENDPOINT_URL_STS", w.mock.url),
                                ("AWS_CONFIG_FILE", w.file("first", f"[default]\nendpoint_url = {w.mock.url}\n"))):
            check("ignored" not in mount(variable, **{variable: value}), "the first mount is warned")
            mount(variable)
            check_eq(other.arrived, 0, f"requests to the other STS without {variable}")
        check_in("is ignored", mount(variable, AWS_ENDPOINT_URL_STS=other.url), "the warning")
        w.file(f"{variable}/cloud.conf", read_text(f"{w.home}/{variable}/cloud.conf").replace(f"{w.mock.url}/", other.url))
        mount(variable)
        check(other.arrived, "an edit of cloud.conf has no effect")
        mount("keys", **w.s3.environment())
        check("sts_endpoint" not in read_text(f"{w.home}/keys/cloud.conf"), "an STS is saved without a role")


def test_a_container_sends_its_token():
    with world() as w:
        check_eq(column(w.lists(), "kind"), ["container"], "sessions")
        w.lists(AWS_CONTAINER_AUTHORIZATION_TOKEN="old", AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=w.file("token", w.mock.token))
        w.lists(AWS_CONTAINER_AUTHORIZATION_TOKEN="old", code=ACCESS, says="401")
        w.lists(AWS_CONTAINER_AUTHORIZATION_TOKEN="HUSH\r\nHUSH", code=ACCESS, says="line break")
        for reply, code, says in (((200, "HUSH"), ACCESS, "not JSON"), ((200, " " * 70000), ACCESS, "64 KiB"),
                                  ((404, "HUSH"), ACCESS, "404"), ((503, ""), AGAIN, "503")):
            w.mock.reply = reply
            w.lists(code=code, says=says)


def test_the_instance_is_asked_only_with_the_option():
    with world() as w, Store(init=False) as store:
        env = clean_environment(**w.env | {"AWS_CONTAINER_CREDENTIALS_FULL_URI": ""})
        for config in f"[default]\n{ROLE}credential_source = Ec2InstanceMetadata\n", "":
            w.file("config", config)
            refused("clone", "s3://bucket/p", store.dir, env=env, says=["instance_role"])
        check_eq(w.mock.arrived, 0, "requests without the option")
        protofs("init", store, "--cloud", "s3://bucket/p", "--instance-role", env=env)
        with store.mount(env=env) as mnt:
            write(mnt / "file", b"data")
            flush(mnt)
        check_eq(set(column(w.mock.issued, "kind")), {"instance"}, "sessions")


def test_a_refused_session_is_renewed_within_the_request():
    with world() as w, w.probe() as probe:
        must(probe.put(block(0), b"one"))
        w.s3.expired.add("session-0")
        must(probe.put(block(1), b"two"))
        check_eq(len(w.mock.issued), 2, "sessions")


def test_a_failed_renewal_shows_in_health_until_one_succeeds():
    with world() as w, Store(init=False) as store:
        env = clean_environment(**w.env)
        w.mock.life_s = 4
        protofs("init", store, "--cloud", "s3://bucket/p", env=env)
        with store.mount(env=env) as mnt:
            write(mnt / "file", b"data")
            flush(mnt)
            w.mock.reply = 500, "HUSH"
            found = wait_for(lambda: [r for r in health(mnt)["reasons"] if r["reason"] == "cloud_credentials"], "the reason")
            check_in("credentials endpoint returned HTTP 500", found[0]["cause"], "the cause")
            w.mock.reply, w.mock.life_s = None, 3600
            wait_for(lambda: "cloud_credentials" not in column(health(mnt)["reasons"], "reason"), "a renewal")
            write(mnt / "file", b"more")
            flush(mnt)
            check("HUSH" not in mnt.output(), "a secret is in the log")


def test_unreadable_classes_and_unknown_encryption_are_refused():
    with Store(init=False) as store:
        for option, says in (("--storage-class=GLACIER", "GLACIER_IR"), ("--storage-class=deep_archive", "restored"),
                             ("--sse=kms", "aws:kms")):
            refused("init", store, "--cloud", f"file://{store.base}/bucket", option, code=2, says=[says])


def test_rgw_grants_a_role_and_stores_with_kms_in_a_class():
    server = need_server("rgw")
    server.sts = True
    with server, CredentialsServer(None) as mock, temporary_dir() as home:
        arn = server.add_role("writer")
        server.add_storage_class("STANDARD_IA")
        write(f"{home}/config", (f"[default]\nrole_arn = {arn}\nsource_profile = default\naws_access_key_id = "
                                 f"{server.access_key}\naws_secret_access_key = {server.secret_key}\n").encode())
        env = clean_environment(**mock.environment() | {
            "AWS_CONFIG_FILE": f"{home}/config", "AWS_ENDPOINT_URL": server.endpoint_tls,
            "AWS_ENDPOINT_URL_STS": server.endpoint_tls, "AWS_CA_BUNDLE": server.ca})
        data = random_bytes(3 * BLOCK)
        with S3Store(server, "--sse-kms-key", server.kms_key, "--storage-class", "STANDARD_IA", init=False) as store:
            store.env = env
            protofs("init", store, *store.init_args, env=env)
            with store.mount() as mnt:
                write(mnt / "file", data)
                settle(mnt)
            with contextlib.closing(server.client(tls=True)) as client:
                heads = {e.key: client.request("HEAD", f"/{store.bucket}/{e.key}").headers for e in client.list(store.bucket)}
            for key, head in heads.items():
                check_eq(head.get("x-amz-server-side-encryption-aws-kms-key-id"), server.kms_key, f"the key of {key}")
                check_eq(head.get("x-amz-storage-class") == "STANDARD_IA", "/wal/" in key and "+" not in key, f"class of {key}")
            with store.clone() as other, other.mount() as there:
                check_eq(read(there / "file"), data, "the clone's file")
            write(f"{home}/config", read(f"{home}/config").replace(b"writer", b"absent"))
            refused("clone", store.url, f"{home}/clone", env=env, says=["assuming", "absent"])
