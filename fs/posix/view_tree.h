/* The view of regular files and directories, including the top directory of the mount. */
#ifndef PROTOFS_FS_POSIX_VIEW_TREE_H
#define PROTOFS_FS_POSIX_VIEW_TREE_H

#include "fs/core/view.h"

struct tree;
struct tree_attr;

/* Applies the properties in TREE, which was opened, replaced or replicated. */
void view_tree_reconcile(struct fs *fs, struct tree *tree);
/* As tree_open(), with the options of this mount and role. */
[[nodiscard]] int view_tree_open(struct fs *fs, struct reterr *err, struct tree **ret);

/* Converts ATTR into the entry of node ID. */
void view_tree_entry(const struct tree_attr *attr, uint64_t id, struct entry *ret);

extern const struct view view_tree;

/* The handle of an open directory that has acquired the readdir cache. Other handles are 0. */
constexpr int VIEW_TREE_CACHING = 1;

/* The ctime of a hidden DIRECTORY, or 0 if it is unreadable. Its listing then fails. */
uint64_t view_tree_ctime(struct fs_request *request, uint64_t directory);

/* Returns the node id of the parent of the request's directory. */
[[nodiscard]] int view_tree_parent(struct fs_request *request, uint64_t *ret);

/* copy_file_range(2) from inode FROM of SOURCE, the tree or a snapshot, to the tree's node TO. */
[[nodiscard]] int view_tree_copy(struct fs_request *request, struct tree *source, uint64_t from,
				 uint64_t offset, uint64_t to, uint64_t to_offset, uint64_t size,
				 uint64_t *ret);

/* As tree_getxattr(), for the tree or a snapshot. Also computes EQUALITY_CONTENTS_XATTR. */
[[nodiscard]] int view_tree_getxattr(struct fs_request *request, struct tree *tree, uint64_t inode,
				     const char *name, struct buf *ret);

/* The kernel has forgotten the node ID. */
void view_tree_forget(struct fs *fs, uint64_t id);
/* As unlinked_settle(). Call before a request changes, counts or commits the stored data. */
void view_tree_settle(struct fs *fs);

/*
 * Appends all written data to the log, mapped pages included, without committing it. Call after
 * request_block().
 */
[[nodiscard]] int view_tree_flush(struct fs *fs);

/* FUSE_SYNCFS. It bounds its wait for the remote, or an outage would block the machine's sync(2). */
[[nodiscard]] int view_tree_syncfs(struct fs_request *request);

/* Flushes the tree, and collects its garbage. */
[[nodiscard]] int view_tree_collect(struct fs *fs);
/* As tree_await_collection(). */
void view_tree_await_collection(struct fs_request *request);

/*
 * Whether the metadata log is corrupt. The tree is then read-only, and files may be outdated or
 * missing.
 */
bool view_tree_is_damaged(const struct fs *fs);
/* -EIO if the metadata has not been fetched from the remote yet. That is not corruption. */
[[nodiscard]] int view_tree_check_readable(const struct fs *fs, struct reterr *err);
/* -EIO if the tree is known to lack names that the filesystem has. */
[[nodiscard]] int view_tree_check_complete(struct fs *fs, struct reterr *err);

/* Applies the transactions that have been replicated from the leader since the last call. */
[[nodiscard]] int view_tree_follow(struct fs *fs, struct reterr *err);

/* READDIR for a view whose own names occupy the offsets up to BASE. */
[[nodiscard]] int view_tree_list(struct fs_request *request, uint64_t base, uint64_t offset,
				 struct listing *listing);
/*
 * The same with an optional FILTER, which judges each name before its inode is read.
 * Among the records, FILTER gets keys, and directories are listed as TOP shows them (name_key.h).
 */
enum view_tree_verdict { VIEW_TREE_LIST, VIEW_TREE_LIST_UNCACHED, VIEW_TREE_OMIT };
typedef enum view_tree_verdict view_tree_filter_fn(struct fs *fs, const char *name, uint64_t inode,
						   uint32_t mode);
[[nodiscard]] int view_tree_list_filtered(struct fs_request *request, uint64_t base,
					  uint64_t offset, view_tree_filter_fn *filter,
					  uint64_t top, struct listing *listing);

/* Whether the file ID is deleted, and only the journal keeps it. */
bool view_tree_is_shelved(struct fs_request *request, uint64_t id);

#endif
