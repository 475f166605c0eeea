/*
 * Walks over the objects of a place. Each key is parsed here, and FN never sees a key that it has not asked for. Otherwise these
 * behave as the method LIST of a block store: a segment's objects come in the order of their first bytes, blocks before deltas.
 */
#ifndef PROTOFS_CLOUD_BACKEND_BLOCK_LIST_H
#define PROTOFS_CLOUD_BACKEND_BLOCK_LIST_H

#include "cloud/backend/block_key.h"

struct block_object {
	const char *text; /* its key */
	struct block_key key;
	uint64_t size;     /* as the listing says */
	uint64_t from, to; /* a block or a delta of that size holds these bytes of its segment */
};

/* A negative return ends the listing with that value. */
typedef int block_list_fn(void *arg, const struct block_object *object);

/* The blocks and deltas of SEGMENT, or of all segments if it is NULL, whose keys are greater than AFTER. */
MUST_CHECK int block_list_segment(struct block_store *store, const struct uuid *segment,
				  const char *after, block_list_fn *fn, void *arg,
				  struct reterr *err);
MUST_CHECK int block_list_manifests(struct block_store *store, const char *after, block_list_fn *fn,
				    void *arg, struct reterr *err);

/* Whether a store with blocks of BLOCK_SIZE can have put a block or a delta of this position and size. */
bool block_object_is_possible(const struct block_object *object, uint64_t block_size);

#endif
