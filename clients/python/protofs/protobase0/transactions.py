"""Makes ProtoBase's transactions raise the error of their storage.

When it saves a nested object, ProtoBase swallows that error and raises ProtoCorruptionException. When it reads a root
object, it raises ProtoUnexpectedException. Both happen outside the root lock, where the storage has no say, and
ProtoBase offers no hook. So the three methods in question are wrapped. The commit guard also learns when a transaction
begins. Transactions of other storages are unaffected.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from proto_db import Database, ObjectTransaction  # type: ignore[import]


def raise_errors_of(storage_class: type[Any]) -> None:
    """Call this once."""
    def wrap(method: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(method)
        def call(transaction: Any, *args: Any, **kwargs: Any) -> Any:
            try:
                return method(transaction, *args, **kwargs)
            except Exception as error:
                if isinstance(transaction.storage, storage_class):
                    guard = transaction.storage.root_context_manager().guard
                    guard.note_raised(error)
                    guard.explain(error)
                raise
        return call

    new_transaction, commit = Database.new_transaction, ObjectTransaction.commit

    @functools.wraps(new_transaction)
    def begin(database: Any) -> Any:
        storage = database.object_space.storage
        if not isinstance(storage, storage_class):
            return new_transaction(database)
        began = storage.root_context_manager().guard.begin_transaction()
        transaction = new_transaction(database)
        transaction._began = began
        return transaction

    @functools.wraps(commit)
    def end(transaction: Any) -> Any:
        if isinstance(transaction.storage, storage_class) and transaction.new_roots.count and hasattr(transaction, "_began"):
            transaction.storage.root_context_manager().guard.begin_commit(transaction._began)
        return commit(transaction)

    Database.new_transaction, ObjectTransaction.commit = begin, end
    for name in ("get_root_object", "set_root_object", "commit"):
        setattr(ObjectTransaction, name, wrap(getattr(ObjectTransaction, name)))
