/*
 * The reserved names of the top directory, and .protofs/.
 *
 *                      LAYOUT_STANDARD                     LAYOUT_FILES
 *   top directory      the views, and .protofs             .protofs
 *   .protofs/          a symlink to each view              the views
 *
 * LAYOUT_RECORDS is LAYOUT_FILES with a symlink atoms in the top directory.
 *
 * The views of LAYOUT_STANDARD are directories, not symlinks: `rsync -a --delete MNT/wal DIR` would
 * replace its backup by a link.
 *
 * Reserved names can always be looked up, but only .protofs and its data/ are listed, so that a
 * recursive copy of the mount has each atom once, and nothing that was deleted. They are listed while
 * the store has an atom, a root or a file in space/.
 *
 * The symlink atoms is listed with them. A shell's * omits .protofs, so in such a copy the link dangles,
 * and `protofs restore` refuses that. It is not listed beside .git, or git would add it.
 */
#ifndef PROTOFS_FS_POSIX_VIEW_TOP_H
#define PROTOFS_FS_POSIX_VIEW_TOP_H

#include "base/model/layout.h"
#include "fs/core/view.h"

struct tree;

constexpr int TOP_POSITIONS = 16; /* readdir offsets of reserved names; those of files follow */

/* Returns the fixed node id of NAME in the top directory, 0 if NAME is not reserved, or -errno. */
[[nodiscard]] int top_find(struct fs_request *request, const char *name);
/* Lists the reserved names after OFFSET. Sets RET_FULL if the reply buffer has filled up. */
[[nodiscard]] int top_list(struct fs_request *request, uint64_t offset, struct listing *listing,
			   bool *ret_full);
/*
 * A tool that restores a copy unlinks and creates the symlink atoms, which changes nothing. ID is a
 * result of top_find(). Both fail for any other reserved name.
 */
[[nodiscard]] int top_unlink(struct fs_request *request, int id);
[[nodiscard]] int top_symlink(struct fs_request *request, int id, const char *target,
			      struct entry *ret);
/* Call when a tool restores a point file. */
void top_expect_link(struct fs_request *request);
/* Looks up the reserved node ID. -ENOENT the caller has unlinked it. */
[[nodiscard]] int top_lookup(struct fs_request *request, int id, struct entry *ret);
/* Call before a name is created in a view, since that can make the reserved names appear. */
void top_expect_views(struct fs *fs);
/* Advances the times in the top directory's ENTRY to their appearance. */
void top_set_time(const struct fs *fs, struct entry *entry);
/* The number of reserved directories in the latest listing, for the link count. */
unsigned top_count(const struct fs *fs);
/* The node id of the directory that holds the views. */
uint64_t top_views_parent(const struct fs *fs);

/*
 * -EEXIST if LAYOUT hides a name in the top directory of TREE. Only a tree that was restored from a
 * store of the other layout can have one.
 */
[[nodiscard]] int top_check_layout(struct tree *tree, enum layout layout, struct reterr *err);
enum layout top_layout(const struct fs *fs);
/* Makes the kernel forget where the views were. The rules of fs_invalidate_entry() apply. */
void top_layout_changed(struct fs *fs);

#endif
