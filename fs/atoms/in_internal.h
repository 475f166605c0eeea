/* Shared by the files that implement atoms/in and atoms/by-name. Each NAME is a key (name_key.h). */
#ifndef PROTOFS_FS_ATOMS_IN_INTERNAL_H
#define PROTOFS_FS_ATOMS_IN_INTERNAL_H

#include "fs/atoms/aliases.h"
#include "fs/atoms/drafters.h"
#include "fs/atoms/names.h"
#include "fs/core/node/name_key.h"
#include "fs/update/payload.h"

constexpr int RECORDS_RECENT = 8192;
constexpr int IN_REPEATED_MAX = 256;

struct atoms_in {
	struct aliases *in_aliases, *copy_aliases, *by_name_aliases;
	/* Of the two top directories, until the unmount. `rsync -a` sets both. */
	atomic_uint mode;
	atomic_uint_least64_t mtime_ns;

	_Atomic(struct node *) recent[RECORDS_RECENT]; /* each holds a reference */
	atomic_size_t lookups;
	/* Hashes of the names whose rename the kernel is repeating (in_rename.c). */
	atomic_uint_least64_t repeated[IN_REPEATED_MAX];
	struct drafters drafters;
	struct periodic *sweeper; /* nullptr if this role cannot change the tree */
	uint64_t sweep_pause_ms;  /* belongs to that thread */
};

static inline struct atoms_in *in_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_ATOMS_IN);
}

/* ---- The directories (in.c, by_name.c) ------------------------------------------------------ */

extern const struct view view_in, view_by_name;

/* Call without locks after a change, so that atoms/in and atoms/by-name show it. Returns R. */
int in_await_aliases(struct fs_request *request, int r);
/* The same for an operation on a directory, which the kernel has locked. */
int in_await_other_tops(struct fs_request *request, int r);
/* Whether the kernel may cache listings and records, because only its own requests change them. */
bool in_may_cache(const struct fs_request *request);

/* ---- Spool files (spool.c) --------------------------------------------------------------------- */

extern const struct view view_spool;

/* As view.create, for O_TMPFILE. */
[[nodiscard]] int spool_create(struct fs_request *request, mode_t mode, struct entry *ret,
			       struct opened *ret_opened);
/* Between two roles, if NODE is a spool file: whether it outlasts the first, within BUDGET bytes of memory. */
bool spool_suspend(struct node *node, uint64_t *budget);

/* ---- Renaming (in_convert.c, in_rename.c) --------------------------------------------------- */

/*
 * Gives the atom of FROM the format that TO selects, if its payload is valid in that format. Returns 1 if
 * it has replaced the link. If REUSE, FROM gets the atom of TO instead, if they are equal.
 */
[[nodiscard]] int in_convert(struct fs_request *request, const char *from, const char *to,
			     bool reuse);

int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags);
/* Whether atoms/by-name must not cache NAME, because it is being renamed. */
bool in_rename_is_repeated(const struct fs *fs, const char *name);

#endif
