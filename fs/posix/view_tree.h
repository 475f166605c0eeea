/* The files and directories of the tree, the mount's top directory among them. */
#ifndef PROTOFS_FS_POSIX_VIEW_TREE_H
#define PROTOFS_FS_POSIX_VIEW_TREE_H

#include "fs/core/view.h"

struct tree;
struct tree_attr;

/* As tree_open(), with the options of this mount and role. */
MUST_CHECK int view_tree_open(struct fs *fs, struct reterr *err, struct tree **ret);

/* What the kernel is told of a file with ATTR that has the node ID. */
void view_tree_entry(const struct tree_attr *attr, uint64_t id, struct entry *ret);

extern const struct view view_tree;

/* The node of the directory that has the directory of REQUEST. 0: it is gone. */
MUST_CHECK int view_tree_parent(struct fs_request *request, uint64_t *ret);

/* The kernel has forgotten the node ID. */
void view_tree_forget(struct fs *fs, uint64_t id);

/* What programs have written to files goes to the engine's log; nothing is durable yet. */
MUST_CHECK int view_tree_flush(struct fs *fs);

/* The same, and then tree_collect(). */
MUST_CHECK int view_tree_sweep(struct fs *fs);
/* As tree_await_collection(). */
void view_tree_await_sweep(struct fs_request *request);

/* Whether the log of files could not be read to its end, so that the files are old or missing, and take no change. */
bool view_tree_is_damaged(const struct fs *fs);
/* -EIO: no file can be read, as the cloud has not given their log yet. That is no damage. */
MUST_CHECK int view_tree_check_readable(const struct fs *fs, struct reterr *err);

/* Shows what has been copied since from the member that writes. */
MUST_CHECK int view_tree_follow(struct fs *fs, struct reterr *err);

/* READDIR for a view whose own names occupy the offsets up to BASE. */
MUST_CHECK int view_tree_list(struct fs_request *request, uint64_t base, uint64_t offset,
			      struct listing *listing);
/* As tree_lost(): the text of .ctl/lost. */
MUST_CHECK int view_tree_lost(struct fs_request *request, struct buf *ret);

#endif
