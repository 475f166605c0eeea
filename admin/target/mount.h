/* Private to mount*.c, the target for a mounted store. Every failing function sets ERR. */
#ifndef PROTOFS_ADMIN_TARGET_MOUNT_H
#define PROTOFS_ADMIN_TARGET_MOUNT_H

#include <limits.h>

#include "admin/target/target.h"
#include "base/buf.h"
#include "tree/records/nested.h"

constexpr int TARGET_MOUNT_CHUNK_SIZE = 1 << 20;
constexpr int TARGET_MOUNT_NAME_SIZE = 64;

struct mounted {
	struct target target;
	char *mountpoint;
	int top; /* the directory that holds the views, O_PATH */
	char views_path[PATH_MAX];
	char snapshot[NAME_MAX + 1]; /* whose records are read; empty for the present */
	uint8_t *chunk;              /* CHUNK_SIZE bytes, aligned */
	uint64_t names;              /* counter for temporary names */

	/* The file of the last put, or -1. Its fsync commits its segment, and fails after a failover. */
	struct {
		int fd;
		struct uuid segment;
		struct reterr failure; /* of any such fsync */
	} put;

	/* The segment that was read last, or -1. */
	int segment_fd;
	struct uuid segment;
	bool segment_direct;
};

static inline struct mounted *target_mount_of(struct target *target)
{
	return (struct mounted *)target;
}

/* ---- mount_shared.c -------------------------------------------------------------------------- */

/* Generates a unique temporary name. */
char *target_mount_name(struct mounted *mounted, char name[static TARGET_MOUNT_NAME_SIZE]);

constexpr int TARGET_MOUNT_ATOMS_PATH_SIZE = NAME_MAX + NESTED_PATH_SIZE + 64;
/* The path atoms/DIRECTORY/NAME below TOP, in SNAPSHOT if that is set. NAME may be empty. */
const char *target_mount_atoms_path(const struct mounted *mounted, const char *directory,
				    const char *name,
				    char ret[static TARGET_MOUNT_ATOMS_PATH_SIZE]);

/* Reads an extended attribute as text, which is empty if absent or private. Returns 0 or -errno. */
int target_mount_attribute(const char *path, const char *name, char *text, size_t size);

/* The cause of the failure R, a -errno: that of this thread's last request. May be empty. */
void target_mount_cause(struct mounted *mounted, int r, char *text, size_t size);
/*
 * Sets ERR for the failure R of WHAT, with that cause. Returns R, or -ECANCELED for
 * -ESTALE.
 */
int target_mount_failed(struct mounted *mounted, int r, const char *what, struct reterr *err);
/* -ENOENT, saying why there is no atom at POINTER. */
int target_mount_no_atom(struct mounted *mounted, const struct engine_pointer *pointer,
			 struct reterr *err);

/* ---- mount_atoms.c and mount_roots.c --------------------------------------------------------- */

struct in_put;
/* Validates SOURCE, writes it to the spool file FD (fs/atoms/in.h), and makes CALL. -EEXIST leaves ERR alone. */
[[nodiscard]] int target_mount_spool(struct mounted *mounted, int fd, struct source *source,
				     struct in_put *call, struct reterr *err);

[[nodiscard]] int target_mount_put(struct target *target, struct source *source,
				   struct engine_pointer *ret, struct reterr *err);
[[nodiscard]] int target_mount_sync(struct target *target, struct reterr *err);
[[nodiscard]] int target_mount_resolve(struct target *target, const char *name,
				       struct engine_pointer *ret, struct reterr *err);
[[nodiscard]] int target_mount_cat(struct target *target, const struct engine_pointer *pointer,
				   enum target_form form, int out, struct reterr *err);
[[nodiscard]] int target_mount_publish(struct target *target, uint64_t expected,
				       const struct engine_root *wanted, struct engine_root *ret,
				       struct reterr *err);

#endif
