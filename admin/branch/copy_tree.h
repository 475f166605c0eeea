/*
 * Copies a directory of a snapshot, as `cp -a` does. A copy in the same mount shares all file data.
 *
 * Its functions work by path. That is safe only because a snapshot never changes, and because the
 * copy lies in a directory that no other user can enter.
 */
#ifndef PROTOFS_ADMIN_BRANCH_COPY_TREE_H
#define PROTOFS_ADMIN_BRANCH_COPY_TREE_H

#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

struct copy_tree_options {
	bool (*omits)(const char *name); /* optional: selects subdirectories to leave out */
	/* Optional: selects the files to copy, by their paths below the top directory. */
	bool (*selects)(const void *arg, const char *path);
	const void *arg;
	const char *name;       /* optional: copy this entry of FROM, which may have any type */
	const atomic_int *stop; /* optional: nonzero ends the copy with -EINTR */
};

struct copy_tree_result {
	uint64_t files;       /* names of any type, including the top directory */
	uint64_t bytes;       /* of regular files; hard links count once */
	uint64_t quota_bytes; /* what the whole copy takes of a quota, also if it has failed */
	uint64_t other_owner; /* files whose owner or group the caller may not set */
	uint64_t links_out;   /* symbolic links that lead out of the copy */
	/* Paths below FROM, with a leading slash, or "". */
	char link_out[PATH_MAX]; /* the first of those links */
	char failed[PATH_MAX];   /* where the copy failed */
};

/*
 * Copies the directory FROM to the new NAME in the directory TO, with a progress bar. TO must have
 * no default ACL and no set-gid bit, and the umask must leave the owner's bits. An fsync of any
 * directory makes the copy durable. RESULT must be zeroed.
 */
[[nodiscard]] int copy_tree(int from, int to, const char *name,
			    const struct copy_tree_options *options,
			    struct copy_tree_result *result);

/* Fills the empty file TO with the SIZE bytes of FROM, which are more than 0. STOP may be nullptr. */
[[nodiscard]] int copy_tree_data(int from, int to, off_t size, const atomic_int *stop);

/* Empties the directory TO of whole or partial copies, including their read-only directories. */
[[nodiscard]] int copy_tree_clear(int to, const char *kept); /* KEPT is a name in it, or nullptr */

#endif
