/* The directory roots/ (view_roots.c), its entries (view_root.c), and their pruning. */
#ifndef PROTOFS_FS_ROOTS_VIEW_ROOTS_H
#define PROTOFS_FS_ROOTS_VIEW_ROOTS_H

#include "fs/core/view.h"

struct engine_root;

extern const struct view view_root, view_roots_by_time;

/*
 * The node id of roots/current. It differs for each SEQ, since the kernel caches symlink targets.
 */
uint64_t root_current_id(uint64_t seq);

/* The id of the link to the values of the root's atom, roots/SEQ.d. */
uint64_t root_values_id(uint64_t seq);

/* Sets the mtime of roots/ or by-time/ in ATTR. */
void roots_set_time(struct fs_request *request, struct stat *attr);

/* ID is that of ROOT's file or of a link: by time, roots/current, roots/<seq>.d. */
[[nodiscard]] int root_entry(struct fs_request *request, uint64_t id,
			     const struct engine_root *root, struct entry *ret);

/* Lists the roots after seq AFTER, named as in roots/ or by-time/, at readdir offset seq + BASE. */
[[nodiscard]] int root_list(struct fs_request *request, bool by_time, uint64_t after, uint64_t base,
			    struct listing *listing, bool *ret_full);

/* prune.c: drops old roots of a mounted store, for .ctl/prune. */

/*
 * TEXT is the seq of the oldest root to keep, or "keep N". The newest root is always kept. -EINVAL
 * for other text or a future seq. Call request_block() first.
 */
[[nodiscard]] int root_prune(struct fs_request *request, const char *text);
/* As engine_root_prune(), and drops the roots' names from the kernel's cache. */
[[nodiscard]] int root_prune_before(struct fs_request *request, uint64_t keep_from);

#endif
