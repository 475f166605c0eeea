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

#include "fs/posix/view_tree.h"
#include "fs/update/name_update.h"

/* -ENOENT. */
[[nodiscard]] int names_lookup(struct fs_request *request, const char *name, struct entry *ret);
/* -ENOENT; -EINVAL if NAME is not a symlink to an atom. */
[[nodiscard]] int names_resolve(struct fs_request *request, const char *name,
				struct engine_pointer *ret);
/* The same, and sets RET_LINK to the inode of that symlink. */
[[nodiscard]] int names_resolve_link(struct fs_request *request, const char *name,
				     uint64_t *ret_link, struct engine_pointer *ret);
/* As view_tree_list_filtered(), for the request's directory. FILTER gets keys. */
[[nodiscard]] int names_list(struct fs_request *request, uint64_t base, uint64_t offset,
			     view_tree_filter_fn *filter, struct listing *listing);
/* When a name last changed, or 0 if that is unknown. */
uint64_t names_modified_ns(struct fs_request *request);

/* Whether the updates of REQUEST are sent. Each is then durable, with its atom, when it returns. */
bool names_are_sent(const struct fs_request *request);
/* -EROFS: this member cannot change names. */
[[nodiscard]] int names_check_writer(struct fs_request *request);
/* Those of .protofs/data/atoms/in. */
struct aliases *names_copy_aliases(const struct fs *fs);
/* Drops the cached listings of the directory of NAME. The functions below call it themselves. */
void names_changed(const struct fs *fs, const char *name);
/* Call when a staged file has come to hide NAME, which the other tops may have cached. -ENOMEM. */
[[nodiscard]] int names_shadow(struct fs_request *request, const char *name);
/* Submits an UPDATE_NAME_ATOMS with FLAGS. The caller sees to the kernel's caches. */
[[nodiscard]] int names_submit(struct fs_request *request, const struct name_entry *entries,
			       size_t count, unsigned flags, struct update_result *ret);
/* Creates NAME, or replaces it atomically. -ENOENT: the atom has been collected. */
[[nodiscard]] int names_put(struct fs_request *request, const char *name,
			    const struct named_atom *atom);
/* The same, but -EEXIST if NAME holds other than EXPECTED (name_update.h). */
[[nodiscard]] int names_put_if(struct fs_request *request, const char *name,
			       const struct named_atom *atom, uint64_t expected);
/* As names_put_if(), but a path walk that has found the old link can still read it (unlinked.h). */
[[nodiscard]] int names_replace(struct fs_request *request, const char *name,
				const struct named_atom *atom, uint64_t expected);
/* For a restore: as names_put(), but the atom may arrive later, and open files lose NAME. */
[[nodiscard]] int names_symlink(struct fs_request *request, const char *name,
				const struct engine_pointer *pointer, struct entry *ret);
/* For a restore: creates an empty placeholder file. -EEXIST. */
[[nodiscard]] int names_reserve(struct fs_request *request, const char *name, mode_t mode,
				int flags, struct entry *ret, struct opened *ret_opened);
[[nodiscard]] int names_unlink(struct fs_request *request, const char *name);
/* The same, after the atom MOVED has got another name. It may be nullptr. */
[[nodiscard]] int names_unlink_moved(struct fs_request *request, const char *name,
				     const struct engine_pointer *moved);
[[nodiscard]] int names_rename(struct fs_request *request, const char *from, const char *to,
			       unsigned flags);
/* For a restore: as names_rename() without an exchange, and open files follow. */
[[nodiscard]] int names_move(struct fs_request *request, const char *from, const char *to,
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

#endif
