/*
 * With writers=any, the kernel caches names and attributes under a *grant*, which ends before the read lease.
 * Another member's change revokes the grants that it touches (docs/internals/writers.md).
 *
 *  G1  The attributes are invalidated before the change is acknowledged. That never blocks.
 *  G2  Names and pages are invalidated by *jobs*, which can block. No other member waits for those.
 *  G3  Instead, the attributes of that directory or file are a *gate*: their reply waits for the jobs.
 *      The kernel asks for them before it uses a name in that directory, or reads that file.
 *  G4  Nothing is granted that a change has touched since its request began, or whose gate is shut.
 *
 * The functions do nothing without fs.grants. Thread-safe.
 */
#ifndef PROTOFS_FS_SHARED_GRANTS_H
#define PROTOFS_FS_SHARED_GRANTS_H

#include "fs/core/view.h"

/* Whether only a grant lets the kernel cache node ID. */
bool grants_cover(const struct fs *fs, uint64_t id);

/*
 * Call last before the reply with ENTRY, which gets its timeouts. NAME is its name in the request's
 * directory, or nullptr for a reply with attributes alone.
 */
void grants_give(const struct fs_request *request, const char *name, struct entry *entry);
/* G3, after the attributes of node ID were read. Blocks REQUEST if it must. -EINTR, -ECANCELED. */
[[nodiscard]] int grants_await_gate(struct fs_request *request, uint64_t id);
/* Whether a job has yet to drop pages of node ID. */
bool grants_has_stale_pages(struct fs *fs, uint64_t id);
/* Waits until no open file has pages from before the present state. Fails as the gate does. */
[[nodiscard]] int grants_await_pages(struct fs_request *request);
/* The kernel's pages of INODE have all changes of other members up to this position. */
uint64_t grants_position_of(struct fs *fs, uint64_t inode);

/* The request has renamed FROM, and the kernel will give its timeout to TO in the directory TO_ID. */
void grants_rename(struct fs_request *request, const char *from, uint64_t to_id, const char *to,
		   bool exchanges);
/* Whether the kernel may still find node ID by a name from which another member has moved it. */
bool grants_has_moved(const struct fs_request *request, uint64_t id);
/* The kernel has forgotten node ID. */
void grants_forget(struct fs *fs, uint64_t id);

/* Count the opens of the regular file ID, whose pages and size then follow the tree. -ENOMEM. */
[[nodiscard]] int grants_open(struct fs *fs, uint64_t id);
void grants_close(struct fs *fs, uint64_t id);
/* Drops the pages of INODE soon, if it is open. IF_CONTENDED: only if another member has just changed it. */
void grants_doubt_pages(struct fs *fs, uint64_t inode, bool if_contended);

#endif
