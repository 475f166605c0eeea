/*
 * Stores that a new clone has replaced. Each lies beside its replacement, as STORE.deposed-TIME or
 * STORE.replaced-ID, until the user deletes or moves it. The changes that a failover has dropped
 * (dropped.h) are reported likewise.
 */
#ifndef PROTOFS_STORE_SET_ASIDE_H
#define PROTOFS_STORE_SET_ASIDE_H

#include "base/reterr.h"

#define SET_ASIDE_DEPOSED ".deposed-"
#define SET_ASIDE_REPLACED ".replaced-"
#define SET_ASIDE_DROPPED "set-aside" /* a directory in the store */

/* Call before STORE is set aside. IS_UPLOADED: the bucket is known to have all its changes. */
[[nodiscard]] int set_aside_mark(const char *store, bool is_uploaded);

/*
 * Whether STORE holds dropped changes, or a predecessor may have changes that the bucket lacks. If so,
 * RET, which may be nullptr, says how to get them. Lists the parent of STORE, which is canonical. Any thread.
 */
bool set_aside_find(const char *store, struct reterr *ret);
/* If STORE, which is canonical, was set aside itself, sets RET to that command. */
void set_aside_describe(const char *store, struct reterr *ret);

#endif
