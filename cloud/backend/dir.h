/* Internals of the file:// backend, shared by dir.c and dir_list.c. */
#ifndef PROTOFS_CLOUD_BACKEND_DIR_H
#define PROTOFS_CLOUD_BACKEND_DIR_H

#include <stdatomic.h>

#include <protofs/block_store.h>

struct dir_store {
	struct block_store base;
	/*
	 * Set by open or, for an awaited directory, by the first call that finds it. The number
	 * never changes; dup3() replaces its file when PATH names another directory.
	 */
	atomic_int dir_fd;
	char *path;
	bool awaited;             /* it is known to hold objects */
	atomic_bool failed;       /* if AWAITED, the next call must reopen the directory */
	atomic_ulong temporaries; /* counter for temporary file names */
	atomic_bool stopped;
	atomic_bool has_xattrs; /* false until the directory is open */
	bool named_only;        /* set before the first use */
};

static inline struct dir_store *block_dir_of(struct block_store *base)
{
	return (struct dir_store *)base;
}

/* Checks that a call may start. -ECANCELED; -EINVAL malformed KEY; -EIO not mounted yet. */
[[nodiscard]] int block_dir_admit(struct dir_store *store, const char *key, struct reterr *err);

/* Opens the directory NAME of PARENT_FD for reading, no symlink: a descriptor or -errno. */
[[nodiscard]] int block_dir_enter(int parent_fd, const char *name);

[[nodiscard]] int block_dir_list(struct block_store *base, const char *prefix, const char *after,
				 block_store_list_fn *fn, void *arg, struct reterr *err);
[[nodiscard]] int block_dir_has_foreign(struct block_store *base, struct reterr *err);

/* As on a filesystem without O_TMPFILE, for tests. Called before anything else. */
void block_store_dir_use_names(struct block_store *base);

#endif
