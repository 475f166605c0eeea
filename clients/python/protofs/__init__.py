"""ProtoBase on protofs: every commit is durable when it returns.

    from proto_db import ObjectSpace
    from protofs import Storage

    space = ObjectSpace(Storage("/srv/data"))  # where a store is mounted

``Storage`` and ``BlockProvider`` need the package proto_db; all else does not.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from .cloud import CloudObject, objects
from .errors import CursorError, ProtofsError
from .feed import Change, changes
from .mount import Mount

if TYPE_CHECKING:
    from .provider import BlockProvider
    from .storage import Storage

__version__ = "0.8.0"
__all__ = ["BlockProvider", "Change", "CloudObject", "CursorError", "Mount", "ProtofsError", "Storage", "changes", "objects"]


_NEED_PROTO_DB = {"BlockProvider": ".provider", "Storage": ".storage"}


def __getattr__(name: str) -> Any:
    """Imports the classes that need proto_db on first use."""
    if name not in _NEED_PROTO_DB:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    try:
        module = importlib.import_module(_NEED_PROTO_DB[name], __name__)
    except ModuleNotFoundError as error:
        raise ImportError(f"protofs.{name} needs ProtoBase, and the module {error.name} is not installed; "
                          "ProtoBase is at github.com/gamarino/ProtoDB") from error
    return getattr(module, name)
