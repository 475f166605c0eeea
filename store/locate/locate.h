/* Finds what the user names on the command line: a store's directory, a mountpoint or a URL. */
#ifndef PROTOFS_STORE_LOCATE_LOCATE_H
#define PROTOFS_STORE_LOCATE_LOCATE_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"

struct mountinfo;

/* Whether NAME looks like a URL, and is not the path of a store. */
bool locate_is_url(const char *name);

/*
 * The canonical path of NAME, which the caller frees. A URL stands for its store in the state
 * directory, or else for the one that this user has mounted. Creates nothing, and sends no request.
 * -ENOENT there is none; -ENOTUNIQ there are several; -EINVAL not a valid URL.
 */
MUST_CHECK int locate_path(const char *name, char **ret, struct reterr *err);

/* Finds the mount whose mountpoint, store or URL is NAME. -ENOENT there is none. */
MUST_CHECK int locate_mount(const char *name, struct mountinfo *ret, struct reterr *err);

/*
 * Whether the mount's daemon has exited. If it was killed and cannot exit, this aborts its connection,
 * and waits until it has released the store. It accesses the mount, so a frozen daemon blocks it.
 */
bool locate_is_dead(const struct mountinfo *mount);
/* As mountinfo_of(), but -ENOENT for a dead mount at REPLACED. Accesses no other: it may be frozen. */
MUST_CHECK int locate_serving(const char *source, const char *replaced, struct mountinfo *ret);

#endif
