/* Where `protofs mount URL MNT` keeps the local store of a cloud: the XDG state directory. */
#ifndef PROTOFS_STORE_LOCATE_STATE_DIR_H
#define PROTOFS_STORE_LOCATE_STATE_DIR_H

#include "base/reterr.h"

/*
 * The path of the store for the normalized URL: $XDG_STATE_HOME/protofs/NAME, by default in
 * ~/.local/state. $PROTOFS_STATE_DIR/NAME replaces that default, unless the store exists there.
 * The caller frees *RET.
 */
[[nodiscard]] int state_dir_path(const char *url, char **ret, struct reterr *err);
/* The same, and creates the directories above the store with mode 0700. */
[[nodiscard]] int state_dir_store(const char *url, char **ret, struct reterr *err);
/* Links STORE, a canonical path elsewhere, into the state directory. After a failure it is just not listed. */
void state_dir_remember(const char *store);
/* Calls FN with the canonical path of each store there, and of each remembered one that still exists. */
[[nodiscard]] int state_dir_each(void (*fn)(void *arg, const char *store), void *arg);

#endif
