/*
 * What the files of WHERE as a mountpoint share; private to target_mount*.c. ERR is set by every
 * function that fails.
 */
#ifndef PROTOFS_ADMIN_TARGET_MOUNT_H
#define PROTOFS_ADMIN_TARGET_MOUNT_H

#include <limits.h>

#include "admin/target/target.h"
#include "base/buf.h"

enum { TARGET_MOUNT_CHUNK_SIZE = 1 << 20, TARGET_MOUNT_NAME_SIZE = 64 };

struct mounted {
	struct target target;
	char *mountpoint;
	int top; /* the directory that holds the views, O_PATH */
	char views_path[PATH_MAX];
	uint8_t *chunk; /* CHUNK_SIZE bytes, aligned */
	uint64_t names; /* made so far, each another one */

	/* The segment that was read last, or -1. */
	int segment_fd;
	struct uuid segment;
	bool segment_direct;

	/* Lines of .ctl/roots, for who asks for one root after the other. */
	struct {
		int fd;
		uint64_t asked; /* the root that was read last */
		struct buf lines;
		uint64_t first;      /* the number of the first of LINES */
		uint64_t file_first; /* ... and of the first in the file */
	} roots;
};

static inline struct mounted *target_mount_of(struct target *target)
{
	return (struct mounted *)target;
}

/* ---- where_mount_shared.c ------------------------------------------------------------------- */

/* A name that nobody else has. */
char *target_mount_name(struct mounted *mounted, char name[static TARGET_MOUNT_NAME_SIZE]);

/* An extended attribute of an absolute path, as text; empty where there is none. */
int target_mount_attribute(const char *path, const char *name, char *text, size_t size);

/* WHAT failed with R, which is returned; -ESTALE as -ECANCELED. Where the code hides a reason, .ctl/errors is asked. */
int target_mount_failed(struct mounted *mounted, int r, const char *what, struct reterr *err);
/* -ENOENT */
int target_mount_no_segment(const struct uuid *uuid, struct reterr *err);
/* -ENOENT, saying why there is no atom at POINTER. */
int target_mount_no_atom(struct mounted *mounted, const struct engine_pointer *pointer,
			 struct reterr *err);

/* ---- The methods that are not in where_mount.c ---------------------------------------------- */

MUST_CHECK int target_mount_put(struct target *target, struct source *source,
				struct engine_pointer *ret, struct reterr *err);
MUST_CHECK int target_mount_cat(struct target *target, const struct engine_pointer *pointer,
				enum target_form form, int out, struct reterr *err);
MUST_CHECK int target_mount_atoms(struct target *target, const struct uuid *segment,
				  target_atom_fn *fn, void *arg, struct reterr *err);
MUST_CHECK int target_mount_roots(struct target *target, uint64_t *ret_first, uint64_t *ret_last,
				  struct reterr *err);
MUST_CHECK int target_mount_root(struct target *target, uint64_t seq, struct engine_root *ret,
				 struct reterr *err);
MUST_CHECK int target_mount_root_whole(struct target *target, struct engine_root *ret,
				       struct reterr *err);
MUST_CHECK int target_mount_publish(struct target *target, uint64_t expected,
				    const struct engine_root *wanted, struct engine_root *ret,
				    struct reterr *err);
MUST_CHECK int target_mount_prune(struct target *target, uint64_t keep_from, bool dry_run,
				  uint64_t *ret_dropped, struct reterr *err);

#endif
