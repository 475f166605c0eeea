"""ProtoBase on protofs: every commit is durable when it returns.

    from proto_db import ObjectSpace
    from protofs import Storage

    space = ObjectSpace(Storage("/srv/data"))  # where a store is mounted

``Storage`` needs the package proto_db, in version 2 or 0.1.0, and ``BlockProvider`` the latter. All else does not.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from .cloud import CloudObject, objects
from .errors import Conflict, CursorError, ProtofsError
from .feed import Change, changes
from .mount import Mount
from .records import get, put

if TYPE_CHECKING:
    from .protobase0.provider import BlockProvider as BlockProvider  # noqa: F401  # `import *` would fail with ProtoBase 2
    from .storage import Storage

__version__ = "0.8.0"
__all__ = ["Change", "CloudObject", "Conflict", "CursorError", "Mount", "ProtofsError", "Storage", "changes", "get", "objects", "put"]

_REPOSITORY = "github.com/gamarino/ProtoDB"
# By the beginning of ProtoBase's version: the modules of the classes that need it.
_MODULES = {"2.": {"Storage": ".storage"}, "0.1.": {"Storage": ".protobase0.storage", "BlockProvider": ".protobase0.provider"}}


def __getattr__(name: str) -> Any:
    """Imports the classes that need proto_db on first use."""
    if name not in ("BlockProvider", "Storage"):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    try:
        installed = str(getattr(importlib.import_module("proto_db"), "__version__", "without a version"))
    except ModuleNotFoundError as error:
        raise ImportError(f"protofs.{name} needs ProtoBase, and the module {error.name} is not installed; "
                          f"ProtoBase is at {_REPOSITORY}") from error
    wanted = "ProtoBase 2 or 0.1.0" if name == "Storage" else "ProtoBase 0.1.0"
    mismatch = f"protofs.{name} {__version__} needs {wanted}, but ProtoBase {installed} is installed"
    for version, modules in _MODULES.items():
        if installed.startswith(version) and name in modules:
            try:
                return getattr(importlib.import_module(modules[name], __name__), name)
            except ImportError as error:
                raise ImportError(f"{mismatch} in an unknown revision: {error}") from error
    raise ImportError(mismatch)
