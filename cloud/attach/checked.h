/*
 * A mark in a store's directory: the remote has accepted the claim of the last session that could write.
 * Without the mark, the store may be a rolled-back snapshot with changes of its own. Only the journal can
 * tell such a fork, so a truncated journal then excuses no difference from the remote.
 *
 * The absence of the mark is the safe state, and a full disk can reach it.
 */
#ifndef PROTOFS_CLOUD_ATTACH_CHECKED_H
#define PROTOFS_CLOUD_ATTACH_CHECKED_H

#include "base/reterr.h"

/* Before the first write of a session. After an error, the session must not write. */
[[nodiscard]] int checked_clear(const char *store, struct reterr *err);
/* Once the remote has accepted the session's claim. A failure only makes a later check stricter. */
void checked_set(const char *store);
/* False if that is unknown. */
bool checked_is_set(const char *store);

#endif
