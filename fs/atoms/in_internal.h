/* Shared by the files that implement atoms/in. */
#ifndef PROTOFS_FS_ATOMS_IN_INTERNAL_H
#define PROTOFS_FS_ATOMS_IN_INTERNAL_H

#include "base/lock.h"
#include "base/waiting.h"
#include "fs/atoms/names.h"
#include "fs/staging/staging.h"

struct atoms_in {
	struct staging *staging;
	/*
	 * Serializes the changes that span the staged and the stored names. It nests inside a file's
	 * content_lock, and is held across calls of the tree.
	 */
	struct mutex lock;
	atomic_bool has_warned; /* of names that are not stored */
};

static inline struct atoms_in *in_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_ATOMS_IN);
}

static inline void in_lock(const struct fs *fs)
{
	waiting_lock(&in_of(fs)->lock);
}

static inline void in_unlock(const struct fs *fs)
{
	mutex_unlock(&in_of(fs)->lock);
	names_changed(fs);
}

/* ---- What a name implies (in_name.c) -------------------------------------------------------- */

/* Whether NAME is a temporary name of rsync. RET is the final name in either case. */
bool in_name_is_temporary(const char *name, char ret[static STAGING_NAME_SIZE]);
/* The format that the suffix of the final name selects. */
uint8_t in_name_format(const char *name);
/*
 * Validates a payload in that format, which must not be raw. Errors as format_check(). WHY then
 * says that NAME is an atom of the format FALLBACK.
 */
MUST_CHECK int in_name_check(const char *name, uint64_t size, engine_source_fn *read, void *arg,
			     uint8_t fallback, struct reterr *why);
/* Whether a link of this name belongs in the tree rather than in memory. */
bool in_name_is_durable(const struct fs *fs, const char *name);

/* Call when NAME has become a link. Logs a warning for the first name that is not stored. */
void in_name_warn(struct fs *fs, const char *name);

/* ---- Links in memory (in_link.c) ------------------------------------------------------------ */

/* Points the name of FILE at ATOM. -ENOMEM, -ENOSPC. */
MUST_CHECK int in_link_show(struct fs *fs, struct staging_file *file,
			    const struct named_atom *atom);
/* The same for NAME, which is a link already. */
MUST_CHECK int in_link_replace(struct fs *fs, const char *name, const struct named_atom *atom);
/* Returns false if NODE is not such a link. */
bool in_link_describe(struct node *node, struct named_atom *ret);

/* ---- Staged files (in_file.c) --------------------------------------------------------------- */

extern const struct view view_in_file;

/* Returns false unless the present content of FILE is an atom. The caller holds content_lock. */
bool in_file_describe(struct staging_file *file, struct named_atom *ret);
/* As change_append_atom(). If the append can publish a root, commits the auxiliary files first. */
MUST_CHECK int in_append(struct fs_request *request, uint8_t format, uint64_t size,
			 engine_source_fn *read, void *arg, struct engine_pointer *ret);
/* Appends files whose inherited descriptor was closed successfully, but whose RELEASE never came. */
MUST_CHECK int in_file_finish_all(struct fs *fs, struct reterr *err);

/* ---- Renaming (in_convert.c, in_rename.c) --------------------------------------------------- */

/*
 * Gives the atom of FROM the format that TO selects, if its payload is valid in that format. FILE
 * is staging_find_file() of FROM, with content_lock. Returns 1 if the kernel may have cached the
 * link that was replaced.
 */
MUST_CHECK int in_convert(struct fs_request *request, const char *from, const char *to,
			  struct staging_file *file);

int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags);

#endif
