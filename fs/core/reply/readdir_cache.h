/*
 * Makes the kernel's readdir cache (FOPEN_CACHE_DIR) safe for directories that change.
 *
 * The kernel has one cache for all handles of a directory. It appends each entry of a reply that
 * continues the cache, and uses the cache once an empty reply has completed it. It compares the
 * cache with the directory's version only if the cache is complete and the reader is at offset 0.
 * So it loses names in three ways:
 *
 * a. A cache that was begun before a change is completed after it. A listing that started in between
 *    continues in the outdated part.
 * b. A new handle seeks, as an NFS server does, and reads an outdated cache.
 * c. A reader resumes after a removed name, whose offset is not in the cache. If the last page is
 *    exactly full, the kernel reports the end of the directory instead of sending READDIR.
 *
 * The daemon cannot reset the cache, but it can drop the pages. A reader enters a cache through
 * page 0, and resets the cache if a page is missing. Only a READDIR at offset 0 creates page 0, and
 * such a request proves that the cache is incomplete. Call a cache *usable* if it is complete and has
 * page 0. These rules ensure that a usable cache equals the directory, and has room in its last page:
 *
 * 1. One handle of a directory at a time uses the cache, so the kernel processes each reply before it
 *    sends the next request. Other handles read from the daemon.
 * 2. Before the empty reply, the pages are dropped if the directory has changed since page 0 was
 *    created (a), or if the last page is full (c).
 * 3. Before a change is acknowledged, the pages of a complete cache are dropped (b).
 *
 *   state      the kernel's cache        READDIR at 0   empty reply                change
 *   EMPTY      has no page 0             FILLING
 *   FILLING    is not usable             FILLING        COMPLETE, or drop: EMPTY   OUTDATED
 *   OUTDATED   is not usable                            drop: EMPTY
 *   COMPLETE   is correct, if usable     FILLING                                   drop: EMPTY
 *
 * Reclaim only removes pages, which keeps each row true. The table of directories is bounded, and a
 * directory that is not in it is EMPTY.
 *
 * Thread-safe; the mutex is a leaf. ID is the node id of a directory.
 */
#ifndef PROTOFS_FS_CORE_REPLY_READDIR_CACHE_H
#define PROTOFS_FS_CORE_REPLY_READDIR_CACHE_H

#include <stdint.h>

#include "base/slice.h"

constexpr int READDIR_CACHE_SLOTS = 65521; /* a prime, because ids often have a constant stride */
/*
 * A cached listing does not renew the kernel's entries. Once those have expired, one
 * READDIRPLUS is cheaper than a LOOKUP for each name.
 */
constexpr int READDIR_CACHE_AGE_MAX_MS = 3600 * 1000;

struct readdir_cache;

/* Drops the kernel's pages of ID. It may be called with the mutex held, if no reader can have locked a page. */
typedef void readdir_cache_drop_fn(void *arg, uint64_t id);

[[nodiscard]] int readdir_cache_new(readdir_cache_drop_fn *drop, void *arg,
				    struct readdir_cache **ret);
void readdir_cache_free(struct readdir_cache *cache); /* accepts nullptr */

/* Returns whether a new handle may use the cache. If so, call readdir_cache_release() when it is closed. */
bool readdir_cache_acquire(struct readdir_cache *cache, uint64_t id, uint64_t now_ms);
void readdir_cache_release(struct readdir_cache *cache, uint64_t id);
/* Whether the kernel may serve that handle without a READDIR. */
bool readdir_cache_is_complete(struct readdir_cache *cache, uint64_t id);

/* A READDIR or READDIRPLUS of that handle. */
struct readdir_cache_read {
	uint64_t id;
	uint64_t offset; /* the kernel's */
	bool plus;
	uint64_t serial; /* set by readdir_cache_begin() */
};

/* Call before the request reads the directory or blocks. */
void readdir_cache_begin(struct readdir_cache *cache, struct readdir_cache_read *read);
/* Call before REPLY is sent. A request that fails needs no call. */
void readdir_cache_reply(struct readdir_cache *cache, const struct readdir_cache_read *read,
			 struct slice reply);

/* Call after an entry of ID has changed, ".." included, and before the reply. */
void readdir_cache_changed(struct readdir_cache *cache, uint64_t id);

#endif
