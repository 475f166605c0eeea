"""
Says which identity botocore would use. Reads a JSON list of {"env", "profile"}, and prints a list of answers.

Nothing is sent: a stub takes the place of every client, and the instance metadata service is disabled.
"""
import json
import os
import sys
from typing import Any

import botocore.exceptions
import botocore.session

Json = dict[str, Any]


class Sts:
    """Records the keys of the first call, and the parameters of all."""

    def __init__(self) -> None:
        self.keys: list[str | None] = []
        self.roles: list[Json] = []

    def create_client(self, *_: Any, **args: Any) -> "Sts":
        if not self.roles:
            self.keys = [args.get(f"aws_{name}") for name in ("access_key_id", "secret_access_key", "session_token")]
        return self

    def assume_role(self, **role: Any) -> Json:
        self.roles.append(role)
        return {"Credentials": {"AccessKeyId": "k", "SecretAccessKey": "s", "SessionToken": "t",
                                "Expiration": "2999-01-01T00:00:00Z"}}

    assume_role_with_web_identity = assume_role


def identity(env: dict[str, str], profile: str | None) -> Json:
    os.environ.clear()
    os.environ.update(env, AWS_EC2_METADATA_DISABLED="true", BOTO_CONFIG="/nonexistent")
    sts = Sts()
    session = botocore.session.Session(profile=profile, include_builtin_handlers=False)
    session.create_client = sts.create_client
    try:
        found = session.get_credentials()
        if not found:
            return {"error": "no credentials"}
        keys = found.get_frozen_credentials()[:3]
        return {"keys": sts.keys or keys, "roles": sts.roles, "region": session.get_config_variable("region")}
    except botocore.exceptions.BotoCoreError as error:
        return {"error": str(error)}


if __name__ == "__main__":
    json.dump([identity(**case) for case in json.load(sys.stdin)], sys.stdout)
