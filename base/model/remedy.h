/*
 * The advice for repairs and for the ownership of a bucket. The layer that finds a problem names its
 * remedy. A layer that knows the store's role can then choose the wording.
 */
#ifndef PROTOFS_BASE_MODEL_REMEDY_H
#define PROTOFS_BASE_MODEL_REMEDY_H

#include "base/reterr.h"

enum remedy {
	REMEDY_NONE,
	/* Repairs */
	REMEDY_CHECK_STORE,
	REMEDY_REPAIR_STORE,
	REMEDY_LIST_LOSS,
	REMEDY_CHECK_BUCKET,
	REMEDY_REPAIR_BUCKET,
	REMEDY_REPAIR_IF_LASTING,
	REMEDY_REPAIR_KEY,
	REMEDY_UPLOAD_AGAIN,
	REMEDY_UPLOAD_AGAIN_DEEP,
	REMEDY_FIND_COPY, /* neither the disk nor the bucket has the bytes */
	REMEDY_SALVAGE,   /* a reader without a store finds the bucket incomplete */
	/* Ownership */
	REMEDY_IDENTIFY,
	REMEDY_REFILL,
	REMEDY_ROLL_FORWARD,
	REMEDY_COMPARE, /* the histories of store and bucket have diverged */
	REMEDY_TAKE_BACK,
	REMEDIES,
};

enum remedy_role {
	REMEDY_OWNER,
	REMEDY_CLAIMANT, /* an owner with claim=always */
	REMEDY_RELEASED,
	REMEDY_CLONE,
	REMEDY_MEMBER,
	REMEDY_ROLES,
};

const char *remedy_text(enum remedy remedy, enum remedy_role role);

/* Ends the text of ERR, which may be nullptr, with REMEDY, in place of an earlier one. */
void remedy_set(struct reterr *err, enum remedy remedy, enum remedy_role role);

/* The same for an owner. Returns CODE, as in `return remedy_add(err, reterr_set(err, ...), ...)`. */
static inline int remedy_add(struct reterr *err, int code, enum remedy remedy)
{
	remedy_set(err, remedy, REMEDY_OWNER);
	return code;
}

/* Words the remedy of ERR for ROLE, if it has one. */
void remedy_adapt(struct reterr *err, enum remedy_role role);

#endif
