/*
 * WHERE, the argument of most verbs: a store directory, or the mountpoint of a store. One
 * interface, two implementations: the engine itself (where_direct.c), or the files of the mount
 * (where_mount.c). A store directory that is mounted is reached through its mount.
 *
 * All methods return 0 or -errno and say in ERR what happened. One thread at a time.
 */
#ifndef PROTOFS_ADMIN_TARGET_TARGET_H
#define PROTOFS_ADMIN_TARGET_TARGET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/uuid.h"
#include "codec/checksum_file.h"
#include "engine/engine.h"

struct buf;
struct source;
struct target;

enum target_form { TARGET_PAYLOAD, TARGET_JSON, TARGET_FRAME };

struct target_segment {
	struct uuid uuid;
	uint64_t length;
	uint64_t durable; /* bytes from 0 that have reached this disk */
	uint64_t modified_ns;
	char state[16]; /* open, sealed, TARGET_DAMAGED, TARGET_REMOVED */
};

/* Acknowledged bytes from LENGTH on are lost: recovery has found that. */
#define TARGET_DAMAGED "damaged"
/* It went while the segments were listed: the rest is 0. */
#define TARGET_REMOVED "removed"

/* Called for each; a negative return ends the listing with that value. */
typedef int target_segment_fn(void *arg, const struct target_segment *segment);
/* OFFSET of the frame, SIZE of its payload. */
typedef int target_atom_fn(void *arg, uint64_t offset, uint64_t size);

struct target_ops {
	bool mounted; /* a daemon has the store */
	/* Frees WHERE, also when it fails. Nothing that sync has made durable is at stake. */
	int (*close)(struct target *target, struct reterr *err);

	/* Appends an atom; it is durable after sync. */
	int (*put)(struct target *target, struct source *source, struct engine_pointer *ret,
		   struct reterr *err);
	int (*sync)(struct target *target, struct reterr *err);
	/*
	 * What others have written to a mount is made durable on its disk as far as it can be, small
	 * files, too: an error tells of the first that could not. 0 also where this user may not ask
	 * for it. NULL: nobody else writes.
	 */
	int (*settle)(struct target *target, struct reterr *err);

	/* Writes an atom to FD. -ENOENT no atom begins there. */
	int (*cat)(struct target *target, const struct engine_pointer *pointer,
		   enum target_form form, int fd, struct reterr *err);

	/* In no order; in the order of the stream. */
	int (*segments)(struct target *target, target_segment_fn *fn, void *arg,
			struct reterr *err);
	int (*atoms)(struct target *target, const struct uuid *segment, target_atom_fn *fn,
		     void *arg, struct reterr *err);

	/*
	 * Fewer than SIZE bytes only at the end of the segment. FROM_DISK: what caches hold does
	 * not count, the disk is read and verified. -EBADMSG or -EIO damage, -ENOENT it was removed.
	 */
	int (*read)(struct target *target, const struct uuid *segment, void *data, size_t size,
		    uint64_t offset, bool from_disk, size_t *ret, struct reterr *err);
	/* Says which ordinary files have bytes of SEGMENT between FROM and TO: texts, each with a NUL. */
	int (*files)(struct target *target, const struct uuid *segment, uint64_t from, uint64_t to,
		     struct buf *ret);
	/* As tree_lost(). */
	int (*lost)(struct target *target, struct buf *ret);
	/*
	 * The sum of the per-MiB sums of SEGMENT, which has LENGTH bytes, if nothing has to be fetched for it that a clone has only in
	 * the cloud. False: nobody knows it.
	 */
	bool (*sum_known)(struct target *target, const struct uuid *segment, uint64_t length,
			  struct hash *ret);
	/* The sums of what is durable. Released by checksum_file_done. */
	int (*sums)(struct target *target, const struct uuid *segment, struct checksum_file *ret,
		    struct reterr *err);

	/*
	 * The kept roots, FIRST to LAST, without gaps but for those that a repair wrote off; both 0
	 * if there is none. -ENOENT a seq that is not kept.
	 */
	int (*roots)(struct target *target, uint64_t *ret_first, uint64_t *ret_last,
		     struct reterr *err);
	int (*root)(struct target *target, uint64_t seq, struct engine_root *ret,
		    struct reterr *err);
	/*
	 * The newest one, RET->seq 0 if there is none, with its payload. A mount shows that in
	 * space_root only, and not while a newer root waits there for its bytes: after a second it
	 * is left out.
	 */
	int (*root_whole)(struct target *target, struct engine_root *ret, struct reterr *err);

	/*
	 * Publishes WANTED's pointer; if it has a seq, it is that old root again, with its
	 * payload. EXPECTED as in engine_root_publish. -ESTALE the newest root is another one;
	 * -ENODATA no whole atom begins at the pointer. RET is the new root.
	 */
	int (*publish)(struct target *target, uint64_t expected, const struct engine_root *wanted,
		       struct engine_root *ret, struct reterr *err);
	int (*prune)(struct target *target, uint64_t keep_from, bool dry_run, uint64_t *ret_dropped,
		     struct reterr *err);

	/*
	 * Its cloud was found to lack objects of SEGMENT, which a mount uploads again. NULL: nobody uploads. -ENOENT, -EROFS,
	 * -EACCES: nor does this one.
	 */
	int (*note_gaps)(struct target *target, const struct uuid *segment, struct reterr *err);

	int (*status)(struct target *target, bool json, struct buf *ret, struct reterr *err);
	/* The store's own. Of a mount it is told to whoever may read it. */
	int (*uuid)(struct target *target, struct uuid *ret, struct reterr *err);
};

/* Implementations put this first in their own struct. */
struct target {
	const struct target_ops *ops;
	const char *path; /* as the user named it; borrowed, for messages */
};

enum target_access { TARGET_READ, TARGET_WRITE };

/*
 * Opens PATH (borrowed until target_close). Under TARGET_READ nothing is written to a store, not
 * even what recovery would. Returns the exit code. On failure it has logged why.
 */
MUST_CHECK int target_open_for(const char *path, enum target_access access, struct target **ret);
/*
 * The directory of the store that PATH names, mounted or not, to be freed. -EINVAL it is in memory.
 */
MUST_CHECK int target_store(const char *path, char **ret, struct reterr *err);

/* Accepts NULL. Warns of what went wrong. */
void target_close(struct target *target);

/* The newest root, RET->seq 0 if there is none. */
MUST_CHECK int target_root_newest(struct target *target, struct engine_root *ret,
				  struct reterr *err);

/* ---- The implementations --------------------------------------------------------------------- */

MUST_CHECK int target_direct_open(const char *path, enum target_access access, struct reterr *err,
				  struct target **ret);
MUST_CHECK int target_mount_open(const char *mountpoint, struct reterr *err, struct target **ret);

#endif
