/*
 * A mark in a store's directory: the store may have changed since it was last known to continue its
 * remote. If it is a rolled-back snapshot, it is then a fork, which only its journal can tell. So a
 * truncated journal excuses no difference from the remote while the mark exists.
 */
#ifndef PROTOFS_CLOUD_ATTACH_UNCHECKED_H
#define PROTOFS_CLOUD_ATTACH_UNCHECKED_H

#include <stdbool.h>

/* Before the first write of a session. Best effort: a full disk must not prevent the mount that relieves it. */
void unchecked_set(const char *store);
/* Once the remote has accepted the session's claim. A mark that survives only makes a later check stricter. */
void unchecked_clear(const char *store);
/* Also true if that is unknown. */
bool unchecked_is_set(const char *store);

#endif
