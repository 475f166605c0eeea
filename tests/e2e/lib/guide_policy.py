"""Applies the manual's IAM policy to users of Ceph."""
import json
import re
from collections.abc import Collection
from typing import Any

from cloud_lib import PREFIX
from lib import CHECKOUT, read_text


def grant_as_in_the_guide(store: Any, user: str, without: Collection[str] = ()) -> tuple[dict[str, str], list[Any]]:
    """Returns the environment of a new user, and the statements of the manual's IAM policy for it."""
    text, = re.findall(r"```json\n(.*?)```", read_text(f"{CHECKOUT}/docs/guide/providers.md"), re.S)
    statements = json.loads(text.replace("my-bucket", store.bucket).replace("data/", f"{PREFIX}/"))["Statement"]
    for statement in statements:
        statement["Principal"] = {"AWS": [f"arn:aws:iam:::user/{user}"]}
        statement["Action"] = [action for action in statement["Action"] if action not in without]
    store.server.add_user(user, f"{user}-access", f"{user}-secret")
    return store.env | {"AWS_ACCESS_KEY_ID": f"{user}-access", "AWS_SECRET_ACCESS_KEY": f"{user}-secret"}, statements
