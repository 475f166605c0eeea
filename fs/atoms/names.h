/*
 * The stored names of records: symlinks to ../<uuid>/<offset> in a hidden directory of
 * the tree. Each depends on its atom (tree/dependency.h), and keeps it from `gc --atoms`.
 *
 * They can lie in directories (tree/records/nested.h). Each NAME here is a key (fs/core/node/name_key.h).
 *
 * The functions that change names submit updates. They may block, and fail as update_submit(). Without
 * writers=any they return -EROFS on a follower.
 */
#ifndef PROTOFS_FS_ATOMS_NAMES_H
#define PROTOFS_FS_ATOMS_NAMES_H

#include "fs/atoms/aliases.h"
#include "fs/posix/view_tree.h"
#include "fs/update/name_update.h"
#include "fs/update/payload.h"

/* The node id by which view_tree knows a link, or a directory of them. */
uint64_t names_tree_id(uint64_t directory);

/* -ENOENT. */
[[nodiscard]] int names_lookup(struct fs_request *request, const char *name, struct entry *ret);
/* -ENOENT; -EINVAL if NAME is not a symlink to an atom. */
[[nodiscard]] int names_resolve(struct fs_request *request, const char *name,
				struct engine_pointer *ret);
/* As view_tree_list_filtered(), for the request's directory. FILTER gets keys. */
[[nodiscard]] int names_list(struct fs_request *request, uint64_t base, uint64_t offset,
			     view_tree_filter_fn *filter, struct listing *listing);
/* When a name last changed, or 0 if that is unknown. */
uint64_t names_modified_ns(struct fs_request *request);

/* Whether the updates of REQUEST are sent. Each is then durable, with its atom, when it returns. */
bool names_are_sent(const struct fs_request *request);
/* -EROFS: this member cannot change names. */
[[nodiscard]] int names_check_writer(struct fs_request *request);
/* Those of .protofs/data/records. */
struct aliases *names_copy_aliases(const struct fs *fs);
/* Drops the cached listings of the directory of NAME. The functions below call it themselves. */
void names_changed(const struct fs *fs, const char *name);
/* The same for the attributes of the inode LINK. Does not block. */
void names_attr_changed(struct fs *fs, uint64_t link);
/* Raises an inotify event for NAME in atoms/by-name, if it can. Call without locks; waits up to a second. */
void names_raise_event(struct fs *fs, uint64_t directory, const char *name);

/* A change of one name, for the other directories that show it. */
struct names_change {
	const char *name;
	struct alias *in, *by_name, *copy;
};

struct names_version {
	struct names_change change;
	uint64_t link; /* the node id of the earlier one, or 0 */
	bool is_pinned;
};

/* These enclose an update that may replace the link of NAME. Call the second also after an error. */
[[nodiscard]] int names_version_begin(struct fs_request *request, const char *name,
				      struct names_version *ret);
void names_version_end(struct fs_request *request, const struct names_version *version);

/* Whether NAME can be written. */
[[nodiscard]] int names_allow(struct fs_request *request, const char *name);
/* As change_append_atom(). If the append can publish a root, commits the auxiliary files first. */
[[nodiscard]] int names_append(struct fs_request *request, const struct content *content,
			       struct engine_pointer *ret);
/* With writers=any, a failover or a collection can take an atom before it has its name. R may mean that. */
bool names_may_append_again(struct fs_request *request, int r, unsigned tries);
/* Submits an UPDATE_NAME_ATOMS with FLAGS. The caller sees to the kernel's caches. */
[[nodiscard]] int names_submit(struct fs_request *request, const struct name_entry *entries,
			       size_t count, unsigned flags, struct update_result *ret);
/* Creates NAME, or replaces it atomically. -ENOENT: the atom has been collected. */
[[nodiscard]] int names_put(struct fs_request *request, const char *name,
			    const struct named_atom *atom);
/* The same, but -EEXIST if NAME holds other than EXPECTED (name_update.h). */
[[nodiscard]] int names_put_if(struct fs_request *request, const char *name,
			       const struct named_atom *atom, uint64_t expected);
/* The same, but the programs that are writing NAME keep that name. */
[[nodiscard]] int names_put_version(struct fs_request *request, const char *name,
				    const struct named_atom *atom, uint64_t expected);
/* The outcome of such an update that an earlier role has sent, or 1 if it had no effect. */
[[nodiscard]] int names_resume(struct fs_request *request);
/* For a restore: as names_put(), but the atom may be missing, and open files lose NAME. */
[[nodiscard]] int names_restore(struct fs_request *request, const char *name,
				const struct named_atom *atom);
[[nodiscard]] int names_unlink(struct fs_request *request, const char *name);
[[nodiscard]] int names_rename(struct fs_request *request, const char *from, const char *to,
			       unsigned flags);
/* If REPLACES, it takes the place of a record. -EPERM: the filesystem cannot have directories. */
[[nodiscard]] int names_mkdir(struct fs_request *request, const char *name, mode_t mode,
			      bool replaces, struct entry *ret);
/* As the operations of struct view, for a directory of records. */
int names_rmdir(struct fs_request *request, const char *name);
int names_directory_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret);
int names_directory_setattr(struct fs_request *request, const uint64_t *handle,
			    const struct setting *setting, struct entry *ret);
/* Makes all names and their atoms durable. */
[[nodiscard]] int names_commit(struct fs_request *request);
/* The same, as the fsync of a record or a directory in any role. */
[[nodiscard]] int names_sync(struct fs_request *request);

#endif
