/*
 * Forces the kernel to write back pages that programs have dirtied through shared mappings.
 *
 * FUSE reports neither mappings nor dirty pages, and syncfs(2) does not wait for them. But a writable shared mapping
 * keeps its file open with O_RDWR, and the kernel writes a dirty page back before it invalidates that page. So this
 * module tracks the files that are open with O_RDWR, and invalidates their page cache.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_MAPPINGS_H
#define PROTOFS_FS_CORE_MAPPINGS_H

#include "base/lock.h"
#include "fs/core/view.h"

struct mappings {
	struct mutex lock; /* protects all fields */
	uint64_t *ids; /* one node id for each open file, so bounded by the kernel's file table */
	size_t count, capacity;
	uint64_t failures; /* page writes that have failed */
	int error;         /* of the latest failure */
};

void mappings_init(struct mappings *mappings);
void mappings_done(struct mappings *mappings);

/* Record that the node ID was opened, or released, with the FLAGS of open(2). -ENOMEM. */
[[nodiscard]] int mappings_track(struct mappings *mappings, uint64_t id, int flags);
void mappings_untrack(struct mappings *mappings, uint64_t id, int flags);
/* Untracks all files at the end of a role. */
void mappings_reset(struct mappings *mappings);
bool mappings_is_tracked(struct mappings *mappings, uint64_t id);

/* Records that the write of a mapped page has failed with ERROR. */
void mappings_write_failed(struct mappings *mappings, int error);

/*
 * Returns once the tree has received the dirty pages of all mappings. Other workers serve the writes, so call it after
 * request_block() and without locks. Errors: that of a failed write; -ECANCELED the role is ending; -ENOMEM.
 */
[[nodiscard]] int mappings_write_back(struct fs *fs);
/* The same for the pages of node ID from OFFSET to END, or to the end of the file if END is 0. */
[[nodiscard]] int mappings_write_back_range(struct fs *fs, uint64_t id, uint64_t offset,
					    uint64_t end);
/*
 * As mappings_write_back() at the end of a role. Stores its result in fs.drain_error. SPARES_SHARED: the
 * files for which fs_sends_updates() holds keep their pages.
 */
void mappings_drain(struct fs *fs, bool spares_shared);

#endif
