"""Logins of the providers' CLIs, pasted credentials, and warnings of an expiry. The CLIs are stand-ins in a home of their own."""
import errno
import json
import os
import select
import shutil
import subprocess
import sys
import time

import pytest

from dialects import DIALECTS, TOKEN, bucket_troubles, mock_bucket, mounted
from lib import PROTOFS, protofs, read_text, refused, wait_for, write
from s3_lib import Probe, block, clean_environment, must

# The program, the file that its login leaves, the advice, and what the stand-in records.
CLIS = {
    "s3": ("aws", ".aws/config", "aws sso login --profile a $b", "configure|export-credentials|--format|process|--profile=a $b|true|"),
    "az": ("az", ".azure/azureProfile.json", "az login", "account|get-access-token|--resource|https://storage.azure.com/|--output|json||"),
    "gs": ("gcloud", ".config/gcloud/credentials.db", "gcloud auth login", "config|config-helper|--min-expiry=20m|--format=json|false|"),
}
STAND_IN = """#!/bin/sh
echo "$(printf '%s|' "$@" "$AWS_EC2_METADATA_DISABLED$CLOUDSDK_CORE_CHECK_GCE_METADATA")" >>"$HOME/calls"
case ${0##*/} in # each logs what it prints, unless it is told otherwise
aws) log=${AWS_CLI_HISTORY_FILE:-$HOME/log} ;;
az) [ "$AZURE_LOGGING_ENABLE_LOG_FILE" = false ] || log=$HOME/log ;;
gcloud) [ "$CLOUDSDK_CORE_DISABLE_FILE_LOGGING" = true ] || log=$HOME/log ;;
esac
[ -z "$log" ] || { /bin/cat "$HOME/answer" >"$log" && echo "$log" >>"$HOME/logs"; }
echo confidential >&2
exec /bin/cat "$HOME/answer"
"""


def utc(seconds):
    return time.strftime("%FT%TZ", time.gmtime(seconds))


def private(path, text, mode=0o600):
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_suffix(".new")
    new.touch(mode)
    new.write_text(text)
    return new.rename(path)


class Cli:
    def __init__(self, dialect, server, home):
        self.dialect, self.server, self.home = dialect, server, home
        program, self.trace, self.advice, self.call = CLIS[dialect]
        private(home / "bin" / program, STAND_IN, 0o700)
        private(home / "calls", "")
        server.env |= {"HOME": str(home), "PATH": f"{home}/bin", "AZURE_CONFIG_DIR": "", "CLOUDSDK_CONFIG": "",
                       "AWS_EC2_METADATA_DISABLED": ""}

    def log_in(self, life_s=3600):
        private(self.home / self.trace, '[profile "a $b"]\nsso_session = work\n')
        self.server.env |= {"AWS_PROFILE": "a $b", "AWS_CONFIG_FILE": f"{self.home}/.aws/config"}
        end = int(time.time()) + life_s
        private(self.home / "answer", json.dumps({
            "s3": {"Version": 1, "AccessKeyId": self.server.access_key, "SecretAccessKey": self.server.secret_key, "Expiration": utc(end)},
            "az": {"accessToken": TOKEN * 600, "expiresOn": time.strftime("%F %T.000000", time.localtime(end))}
            | ({"expires_on": end} if life_s > 60 else {}),  # older versions lack it
            "gs": {"credential": {"access_token": TOKEN, "token_expiry": utc(end)}}}[self.dialect]))

    def calls(self):
        return read_text(self.home / "calls").splitlines()

    def client(self, *options):
        return Probe(self.server.url, *options, env=self.server.env, secrets=["confidential"])


@pytest.fixture(params=DIALECTS)
def cli(request, tmp_path):
    with mock_bucket(request.param) as server:
        yield Cli(request.param, server, tmp_path)


def test_a_mount_asks_the_cli_once_and_says_that_the_login_ends(cli, tmp_path):
    cli.log_in()
    (cli.home / "bin/fusermount3").symlink_to(shutil.which("fusermount3"))  # PATH must not lead to a real CLI
    with mounted(cli.server, tmp_path / "mnt") as said:
        protofs("flush", tmp_path / "mnt")
        assert f"`{cli.advice}`" in said and "unattended" in said and not bucket_troubles(tmp_path / "mnt")
    assert cli.calls() == [cli.call]


def test_no_log_of_the_cli_keeps_the_token(cli):
    cli.log_in()
    private(cli.home / "logs", "")
    cli.server.env |= {"AWS_CLI_HISTORY_FILE": f"{cli.home}/history", "AZURE_LOGGING_ENABLE_LOG_FILE": "true"}
    with cli.client() as probe:
        must(probe.list())
    assert cli.calls() and not [log for log in read_text(cli.home / "logs").splitlines() if os.path.exists(os.path.dirname(log))]


def test_a_login_is_renewed_and_its_end_is_explained(cli):
    cli.log_in(life_s=3)
    with cli.client() as probe:
        must(probe.list())
        wait_for(lambda: len(cli.calls()) > 1, "a renewal without a request")
    for spoil, says in [(lambda: private(cli.home / "answer", "confidential"), "no usable credentials"),
                        ((cli.home / "answer").unlink, f"status 1: run `{cli.advice}`"),
                        (lambda: cli.server.env.update(PATH="/nonexistent"), "PATH")]:
        spoil()
        with cli.client() as probe:
            must(probe.list(), -errno.EACCES, says)


@pytest.mark.parametrize("cli, program, says", [
    ("s3", "exit 2", "version 2.9"),
    ("s3", "exit 252", "version 2.9"),
    ("az", "exit 1", "instance_role"),
    ("gs", "exit 1", "instance_role"),
], indirect=["cli"])
def test_a_failure_of_the_cli_gets_the_right_advice(cli, program, says):
    cli.log_in()
    private(cli.home / "bin" / CLIS[cli.dialect][0], f"#!/bin/sh\n{program}\n", 0o700)
    refused("owner", cli.server.url, env=clean_environment(**cli.server.env), says=[says])


@pytest.mark.parametrize("cli", ["s3"], indirect=True)
def test_aws_opens_no_prompt(cli):
    cli.log_in()
    private(cli.home / "bin/aws", '#!/bin/sh\n[ "$AWS_CLI_AUTO_PROMPT" = off ] && /bin/cat "$HOME/answer"\n', 0o700)
    protofs("owner", cli.server.url, env=clean_environment(**cli.server.env, AWS_CLI_AUTO_PROMPT="on"))


@pytest.mark.parametrize("cli", ["s3"], indirect=True)
def test_a_403_for_a_missing_key_renews_nothing(cli):
    cli.log_in()
    cli.server.fault("status", method="HEAD", status=403, code="AccessDenied", times=None)
    with cli.client() as probe:
        must(probe.head(block(0)), -errno.ENOENT)
    assert len(cli.calls()) == 1


@pytest.mark.parametrize("cli", ["s3"], indirect=True)
def test_a_flush_uses_a_new_login_at_once(cli):
    def retry_seconds():
        return json.loads(protofs("status", mnt, "--json").out)["cloud"]["retry_seconds"]

    mnt = cli.home / "mnt"
    cli.log_in(life_s=3)
    (cli.home / "bin/fusermount3").symlink_to(shutil.which("fusermount3"))
    with mounted(cli.server, mnt):
        (cli.home / "answer").unlink()
        cli.server.fault("status", status=403, code="InvalidToken", times=None)
        write(mnt / "file", b"data")
        with subprocess.Popen([PROTOFS, "flush", mnt], stderr=subprocess.PIPE, text=True) as first:
            assert "the upload is stalled" in first.stderr.readline()
            first.kill()
        cli.log_in()
        cli.server.clear()
        pause_end = time.monotonic() + retry_seconds()
        assert "stalled" not in protofs("flush", mnt).err
        assert time.monotonic() < pause_end - 1


def test_the_cli_is_the_last_choice(cli):
    server = cli.server
    refused("owner", server.url, env=clean_environment(**server.env), says=["there are no"])
    cli.log_in()
    protofs("owner", server.url, env=clean_environment(**server.env | server.environment()))
    path = private(cli.home / "file", f"sso_session = work\nHOME = {cli.home}\n")
    refused("owner", server.url, "--credentials", path, env=clean_environment(**server.env), says=["credentials"])
    if cli.dialect != "s3":
        protofs("owner", server.url, "--instance-role", env=clean_environment(**server.env))
    assert cli.calls() == []


@pytest.mark.parametrize("dialect, text", [
    ("s3", "\n export\tAWS_ACCESS_KEY_ID={0.access_key}\nexport AWS_SECRET_ACCESS_KEY='{0.secret_key}'\nexport AWS_REGION=eu-west-1"),
    ("gs", '\r\n {{"type": "authorized_user", "refresh_token": "r", "token_uri": "{0.metadata.url}"}}'),
    ("az", "\nDefaultEndpointsProtocol=https;AccountName=account;AccountKey={0.secret_key}\n"),
    ("az", '"BlobEndpoint={0.endpoint};SharedAccessSignature=sv=1&sig=x"'),
    ("az", "{0.endpoint}/bucket?sv=1&sig=x"),
], ids=["exports", "json", "connection string", "quoted", "sas url"])
def test_pasted_credentials(dialect, text, tmp_path):
    with mock_bucket(dialect) as server:
        server.region = "eu-west-1"
        with Probe(server.url, "--credentials", private(tmp_path / "file", text.format(server)), env=server.env) as probe:
            must(probe.list())
        assert server.count() == 1


def expiry_metric(mnt):
    return json.loads(protofs("status", mnt, "--json").out)["cloud"]["credentials_expiry_timestamp_seconds"]


def test_a_sas_warns_until_its_file_has_a_new_one(tmp_path):
    end, mnt = int(time.time()) + 3600, tmp_path / "mnt"
    path = private(tmp_path / "sas", f"ske={utc(end).replace(':', '%3A')}&se=2099-01-01T00:00Z&sig=confidential")
    warning = time.strftime("the SAS expires at %F %T UTC", time.gmtime(end))
    with mock_bucket("az") as server, mounted(server, mnt, "--credentials", path) as said:
        protofs("flush", mnt)
        assert warning in said and warning in bucket_troubles(mnt) and expiry_metric(mnt) == end
        private(path, "se=2100-01-01&sig=confidential")
        wait_for(lambda: not bucket_troubles(mnt), "good health")
        assert expiry_metric(mnt) == 4102444800


def test_a_session_in_the_environment_warns(tmp_path):
    end, mnt = int(time.time()) + 3600, tmp_path / "mnt"
    with mock_bucket("s3") as server:
        server.tokens[server.access_key] = server.secret_key, TOKEN
        server.env |= server.environment(AWS_SESSION_TOKEN=TOKEN, AWS_CREDENTIAL_EXPIRATION=utc(end))
        with mounted(server, mnt) as said:
            assert "AWS_SESSION_TOKEN expires" in said and "mount again" in bucket_troubles(mnt) and expiry_metric(mnt) == end


def test_a_session_in_a_file_warns_until_it_is_replaced(tmp_path):
    def export(token, end):
        server.tokens[token] = server.secret_key, TOKEN
        return private(tmp_path / "file", f"export AWS_ACCESS_KEY_ID={token}\nexport AWS_SECRET_ACCESS_KEY={server.secret_key}\n"
                                          f"export AWS_SESSION_TOKEN={TOKEN}\nexport AWS_CREDENTIAL_EXPIRATION={utc(end)}\n")

    soon, mnt = int(time.time()) + 3600, tmp_path / "mnt"
    with mock_bucket("s3") as server, mounted(server, mnt, "--credentials", export("FIRST", soon)) as said:
        protofs("flush", mnt)
        assert "the session token expires" in said and "write a new one" in bucket_troubles(mnt) and expiry_metric(mnt) == soon
        export("SECOND", 4102444800)
        wait_for(lambda: not bucket_troubles(mnt), "good health")
        assert expiry_metric(mnt) == 4102444800


def test_a_pasted_session_without_an_expiry_warns(tmp_path):
    with mock_bucket("s3") as server:
        server.tokens[server.access_key] = server.secret_key, TOKEN
        path = private(tmp_path / "file", f"export AWS_ACCESS_KEY_ID={server.access_key}\n"
                                          f"export AWS_SECRET_ACCESS_KEY={server.secret_key}\nexport AWS_SESSION_TOKEN={TOKEN}\n")
        with mounted(server, tmp_path / "mnt", "--credentials", path) as said:
            protofs("flush", tmp_path / "mnt")
            assert "expires at an unknown time" in said and "write a new one" in said and not bucket_troubles(tmp_path / "mnt")


@pytest.mark.parametrize("day, says", [("2001-01-01", "expired"), ("2099-01-01", "expires")])
def test_the_probe_names_the_end_of_a_sas_even_if_it_fails(day, says):
    with mock_bucket("az") as server:
        env = clean_environment(**server.env, AZURE_STORAGE_SAS_TOKEN=f"se={day}&sig=x")
        server.fault("status", status=403, code="AuthenticationFailed", times=None)
        refused("probe", server.url, env=env, says=[f"the SAS {says} at {day}"])


@pytest.mark.parametrize("cli", ["az"], indirect=True)
def test_a_hanging_cli_fails_a_mount_after_one_attempt(cli):
    cli.log_in()
    private(cli.home / "bin/az", '#!/bin/sh\necho >>"$HOME/calls"\nexec /usr/bin/tail -f /dev/null\n', 0o700)
    (cli.home / "bin/fusermount3").symlink_to(shutil.which("fusermount3"))
    (cli.home / "mnt").mkdir()
    refused("mount", cli.server.url, cli.home / "mnt", "--store", cli.home / "store", env=clean_environment(**cli.server.env),
            says=["az did not finish in time", "by hand"])
    assert len(cli.calls()) == 1


@pytest.mark.parametrize("cli", ["az"], indirect=True)
def test_the_children_of_a_cli_die_with_protofs(cli):
    cli.log_in()
    # More than this pipe holds is written first, so protofs is waiting for the CLI by then.
    private(cli.home / "bin/az", f"""#!{sys.executable}
import fcntl, os, signal
os.write(1, b" " * min(65536, 1 + fcntl.fcntl(1, fcntl.F_SETPIPE_SZ, 4096)))
if os.fork() == 0:
    print(os.getpid(), file=open("{cli.home}/calls", "w"), flush=True)
signal.pause()
""", 0o700)
    with subprocess.Popen([PROTOFS, "owner", cli.server.url], env=clean_environment(**cli.server.env)) as command:
        wait_for(cli.calls, "the CLI's child")
        with open(os.pidfd_open(int(cli.calls()[0])), "rb", buffering=0) as child:
            command.kill()
            wait_for(lambda: select.select([child], [], [], 0)[0], "the child's end")


@pytest.mark.parametrize("secret", ["sv=1&sig=confidential", "AccountName=a;AccountKey=x/confidential", '{"private_key": "confidential"}'])
def test_a_secret_in_place_of_a_path_is_not_quoted(secret):
    with mock_bucket("az") as server:
        for options, env in [(["--credentials", secret], {}), ([], {"PROTOFS_CREDENTIALS_FILE": secret})]:
            done = subprocess.run([PROTOFS, "owner", server.url, *options], env=clean_environment(**server.env | env),
                                  capture_output=True, text=True, check=False)
            assert done.returncode and "in place of a path" in done.stderr and "confidential" not in done.stderr


def test_the_assignments_of_each_shell(tmp_path):
    with mock_bucket("s3") as server:
        for text in ["export EMPTY= {}={} {}='{}' # why", 'export {}={};\nexport {}="{}";', "export {}={};export {}={}",
                     "export {}=\u201c{}\u201d\n{} = \u2018{}\u2019", 'SET {}={}\r\nset "{}={}"', '$Env:{}="{}"; $env:{} = "{}"']:
            path = private(tmp_path / "file",
                           text.format("AWS_ACCESS_KEY_ID", server.access_key, "AWS_SECRET_ACCESS_KEY", server.secret_key))
            protofs("owner", server.url, "--credentials", path, env=clean_environment(**server.env))
        for text in ['\nexport A="x', "\nexport A=x y", "\nset -x A b=="]:
            refused("owner", server.url, "--credentials", private(path, text), env=clean_environment(**server.env), code=2, says=["line 2"])


def test_another_profile_is_suggested(tmp_path):
    keys = private(tmp_path / "keys", "[work]\naws_access_key_id = K\naws_secret_access_key = S\n[empty]\nregion = r\n")
    config = private(tmp_path / "config", "[profile work]\nsso_session = s\n[sso-session s]\nsso_start_url = u\n")
    with mock_bucket("s3") as server:
        for options, env in [(["--credentials", keys], {}), ([], {"AWS_SHARED_CREDENTIALS_FILE": str(keys)}),
                             ([], {"AWS_CONFIG_FILE": str(config)})]:
            refused("owner", server.url, *options, env=clean_environment(**server.env | env), says=["try --profile work"])
