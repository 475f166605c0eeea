"""Makes ProtoBase's transactions raise the error of their storage.

When it saves a nested object, ProtoBase swallows that error and raises ProtoCorruptionException. When it reads a root
object, it raises ProtoUnexpectedException. Both happen outside the root lock, where the storage has no say, and
ProtoBase offers no hook. So the three methods in question are wrapped. Transactions of other storages are unaffected.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from proto_db import ObjectTransaction  # type: ignore[import]


def raise_errors_of(storage_class: type[Any]) -> None:
    """Call this once."""
    def wrap(method: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(method)
        def call(transaction: Any, *args: Any, **kwargs: Any) -> Any:
            try:
                return method(transaction, *args, **kwargs)
            except Exception as error:
                if isinstance(transaction.storage, storage_class):
                    transaction.storage.root_context_manager().guard.explain(error)
                raise
        return call

    for name in ("get_root_object", "set_root_object", "commit"):
        setattr(ObjectTransaction, name, wrap(getattr(ObjectTransaction, name)))
