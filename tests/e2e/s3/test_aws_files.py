"""AWS's files and variables give protofs the identity and region that they give botocore. CASES sets how many are generated."""
import contextlib
import json
import os
import pwd
import random
import subprocess

import pytest

import credentials_server
from lib import check, check_eq, have, run, temporary_dir, write
from s3_fault_server import FaultServer
from s3_lib import S3_PROBE, clean_environment, must

CASES = int(os.environ.get("CASES") or 150)
DEBIANS_PYTHON = "/usr/bin/python3"  # which has python3-botocore, whatever runs this test
ORACLE = os.path.join(os.path.dirname(__file__), "botocore_identity.py")
ARN = "arn:aws:iam::123456789012:role/"
PRINT_KEYS = """printf '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "s"}'"""


class Home:
    """Generated files and variables. Each value is unique, and so shows where it was taken from."""

    def __init__(self, path, rng, token):
        self.path, self.rng, self.token = path, rng, token
        self.names = ["default", *rng.sample(["work", "Work", "two words", "a.b/c@d", "x[1]"], 2)]
        self.profile = rng.choice(self.names[1:]) if self.chance(0.15) else None
        self.env = {"HOME": path, "PATH": os.defpath} | self.variables()
        self.files = {}
        os.makedirs(f"{path}/.aws")
        headers = [f'profile "{name}"' if " " in name or self.chance(0.2) else f"profile {name}" for name in self.names]
        self.add_file("config", "AWS_CONFIG_FILE", [*headers, *self.names[:2]], 0.8)
        self.add_file("credentials", "AWS_SHARED_CREDENTIALS_FILE", [*self.names, headers[1]], 0.5)

    def chance(self, probability):
        return self.rng.random() < probability

    def unique(self, prefix):
        return f"{prefix}-{self.rng.randrange(10**6)}"

    def some(self, *rows):
        return {name: value for probability, name, value in rows if self.chance(probability)}

    def keys(self):
        return self.some((0.9, "aws_access_key_id", self.unique("key")), (0.9, "aws_secret_access_key", self.unique("s#;=%/+")),
                         (0.3, "aws_session_token", self.unique("new")), (0.2, "aws_security_token", self.unique("old")))

    def variables(self):
        env = self.some((0.4, self.rng.choice(["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]), self.rng.choice(self.names[1:])),
                        (0.2, "AWS_DEFAULT_REGION", self.unique("eu")), (0.2, "AWS_ROLE_SESSION_NAME", self.unique("named")))
        if self.chance(0.2):
            env |= {name.upper(): value for name, value in self.keys().items()}
        if self.chance(0.2):
            env |= {"AWS_WEB_IDENTITY_TOKEN_FILE": self.token, "AWS_ROLE_ARN": self.unique(ARN)}
        return env

    def settings(self):
        if self.chance(0.1):
            return {}
        command = PRINT_KEYS + self.rng.choice([" ", "\n      "]) + self.unique("process")
        found = self.some((0.5, "region", self.unique("eu")), (0.2, "credential_process", command),
                          (0.2, "ec2", "\n      region = nested"), (0.2, "cli_pager", ""))
        if self.chance(0.7):
            found |= self.keys()
        if self.chance(0.25):
            source = self.rng.choice([*({"source_profile": name} for name in self.names),
                                      {"credential_source": "Environment"}, {"web_identity_token_file": self.token}])
            found |= source | self.some((1, "role_arn", self.unique(ARN)), (0.3, "external_id", self.unique("id")),
                                        (0.3, "role_session_name", self.unique("named")))
        return found

    def section(self, header):
        choice = self.rng.choice
        indent = choice(["", "", "  ", "\t"])
        lines = [indent + choice([name, name.upper(), name.title()]) + choice([" = ", "=", ": ", "\xa0=\xa0"]) + value +
                 choice(["\n", " \n", "\n\n", "\n# region = none\n", "\n  ; [default]\n"]) for name, value in self.settings().items()]
        self.rng.shuffle(lines)
        return f"[{header}]{choice(['', ' ', ' # mine'])}\n" + "".join(lines)

    def add_file(self, name, variable, headers, probability):
        headers = [header for header in headers if self.chance(probability)] + ["DEFAULT"] * self.chance(0.15)
        self.rng.shuffle(headers)
        path = f"{self.path}/.aws/{name}"
        self.files[path] = "".join(map(self.section, headers)).replace("\n", self.rng.choice(["\n", "\n", "\r\n", "\r"]))
        write(path, self.files[path].encode())
        if self.chance(0.3):
            self.env[variable] = self.rng.choice(["", self.path, *(f"{home}/.aws/{name}" for home in ("~", "$HOME", "${HOME}"))])

    def add_marks(self):
        """botocore refuses a byte-order mark. For protofs it changes nothing."""
        for path, text in self.files.items():
            if self.chance(0.3):
                write(path, text.encode("utf-8-sig"))


def role_of(call):
    session = call["RoleSessionName"]
    return call["RoleArn"], call.get("ExternalId"), session if session.startswith("named") else None


def list_bucket(s3, mock, env, *options, wrapper=()):
    fixed = {"AWS_ENDPOINT_URL": s3.endpoint, "AWS_ENDPOINT_URL_STS": mock.url, "AWS_EC2_METADATA_DISABLED": "true"}
    done = run([*wrapper, S3_PROBE, "--bare", 1, *options, "s3://bucket", "list", "-"], env=clean_environment(**env | fixed), ok=(0, 1))
    return json.loads(done.out)


def compare(s3, mock, home, want):
    """The servers accept only the keys that botocore chose."""
    key, secret, token = want.get("keys", [None] * 3)
    s3.forget()
    s3.tokens, s3.region, mock.issued = {key: (secret, token)}, want.get("region") or "us-east-1", []
    home.add_marks()
    got = list_bucket(s3, mock, home.env, *(["--profile", home.profile] if home.profile else []))
    what = f"botocore: {want}\nprotofs: {got}\nprofile {home.profile}, {home.env}\n{home.files}"
    if "error" in want:
        check_eq(got["command"], "open", f"the call that fails\n{what}")
        return
    check_eq([seen.status for seen in s3.log()], [200], f"the answers of S3\n{what}")
    check_eq([*map(role_of, mock.issued)], [*map(role_of, want["roles"])], f"the roles\n{what}")


@contextlib.contextmanager
def servers():
    with FaultServer() as s3, credentials_server.CredentialsServer(s3) as mock, temporary_dir() as top:
        s3.make_bucket("bucket")
        write(f"{top}/token", mock.token.encode())
        yield s3, mock, top


def test_generated_files_mean_what_they_mean_to_botocore():
    if not have(DEBIANS_PYTHON) or run([DEBIANS_PYTHON, "-c", "import botocore"], ok=None).code != 0:
        pytest.skip("not installed: python3-botocore")
    with servers() as (s3, mock, top):
        homes = [Home(f"{top}/{n}", random.Random(n), f"{top}/token") for n in range(CASES)]
        cases = json.dumps([{"env": home.env, "profile": home.profile} for home in homes])
        answers = json.loads(subprocess.check_output([DEBIANS_PYTHON, "-B", "-Xutf8", ORACLE], input=cases.encode()))
        check(sum("error" in answer for answer in answers) < CASES / 2, "most cases have no identity")
        for home, want in zip(homes, answers, strict=True):
            compare(s3, mock, home, want)


@pytest.mark.short
def test_a_closed_home_and_a_large_config_do_not_block_a_web_identity():
    with servers() as (s3, mock, top):
        env = {"AWS_WEB_IDENTITY_TOKEN_FILE": f"{top}/token", "AWS_ROLE_ARN": ARN + "r"}
        as_user = ["setpriv", "--bounding-set", "-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
        os.mkdir(f"{top}/closed", 0)
        must(list_bucket(s3, mock, env | {"HOME": f"{top}/closed"}, wrapper=as_user))
        os.rmdir(f"{top}/closed")
        write(f"{top}/large", "".join(f"[profile p{n}]\noutput = json\n" for n in range(20000)).encode())
        path = "~daemon/" + os.path.relpath(f"{top}/large", os.path.realpath(pwd.getpwnam("daemon").pw_dir))
        must(list_bucket(s3, mock, env | {"AWS_CONFIG_FILE": path, "AWS_PROFILE": "p19999"}))
