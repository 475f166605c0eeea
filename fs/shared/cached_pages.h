/*
 * With writers=any, decides whether an open may keep the pages that the kernel has cached.
 *
 * Once an open has dropped a file's pages, none is older than the version that this open saw. They are
 * thus current for as long as the file has that version. The kernel drops them after the reply, so
 * only the RELEASE proves it. This mount's writes can be lost after they have entered the cache, so
 * nothing is kept during or after an open for writing.
 *
 * Files share the slots of a fixed table; a collision only drops pages. Thread-safe, without locks.
 */
#ifndef PROTOFS_FS_SHARED_CACHED_PAGES_H
#define PROTOFS_FS_SHARED_CACHED_PAGES_H

#include <stdint.h>

struct cached_pages;

[[nodiscard]] int cached_pages_new(struct cached_pages **ret);
void cached_pages_free(struct cached_pages *pages); /* accepts nullptr */

/* The ticket of a reader of node ID. Its VERSION must never recur. 0: it has to drop the pages. */
uint64_t cached_pages_ticket(const struct cached_pages *pages, uint64_t id, uint64_t version);
bool cached_pages_are_current(const struct cached_pages *pages, uint64_t id, uint64_t ticket);
/* At the RELEASE of that reader. */
void cached_pages_confirm(struct cached_pages *pages, uint64_t id, uint64_t ticket);

void cached_pages_add_writer(struct cached_pages *pages, uint64_t id);
void cached_pages_remove_writer(struct cached_pages *pages, uint64_t id);
/* Between two roles: voids all tickets, since versions may recur. */
void cached_pages_next_role(struct cached_pages *pages);

#endif
