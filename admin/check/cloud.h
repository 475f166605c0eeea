/*
 * What a store's cloud holds of it, compared with what is here: `protofs fsck --cloud`, `protofs
 * scrub --cloud`.
 */
#ifndef PROTOFS_ADMIN_CHECK_CLOUD_H
#define PROTOFS_ADMIN_CHECK_CLOUD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"

struct block_store;
struct segment_source;
struct store;
struct uuid;
struct target;

struct cloud_fsck {
	const char *store; /* the directory */
	bool deep;         /* get every object, and compare its bytes */
	bool repair;       /* put what is missing */
	bool json;
	/* Told of bytes from FROM on that are neither there nor on this disk, and nobody of anything else. May be NULL. */
	void (*gone)(void *arg, const struct uuid *segment, uint64_t from);
	void *gone_arg;
	/* Set here. */
	struct target *target; /* that is told of what its cloud lacks; NULL: nobody is */
	uint64_t told;         /* segments that it uploads again */
	uint64_t bytes_gone;   /* that are neither there nor on this disk */
	uint64_t renewed;      /* chains of manifests that were mended */
	bool in_cloud; /* something of a store without a journal was put there, or may have been */
	bool clone;    /* the store is one that has not taken over */
};

/*
 * Of STORE, whose disk is open, and whose engine is opened here, once. Logs what it finds, prints a summary, and sets RET_LEFT to the problems that are left. -EINVAL the
 * store has no cloud; -EBUSY somebody has it.
 */
MUST_CHECK int cloud_fsck(struct cloud_fsck *fsck, struct store *store, uint64_t *ret_left,
			  struct reterr *err);

/*
 * The same for a store that is WHERE, perhaps mounted and in use: what is here is read through it.
 * Without repair.
 */
MUST_CHECK int cloud_fsck_target(struct cloud_fsck *fsck, struct target *target, uint64_t *ret_left,
				 struct reterr *err);

#endif
