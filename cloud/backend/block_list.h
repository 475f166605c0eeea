/*
 * Lists the objects of a remote with their keys parsed. FN sees only valid keys with the requested
 * prefix. A segment's objects come in order of their first byte, blocks before deltas.
 */
#ifndef PROTOFS_CLOUD_BACKEND_BLOCK_LIST_H
#define PROTOFS_CLOUD_BACKEND_BLOCK_LIST_H

#include "cloud/backend/block_key.h"

/* Calls the method LIST_ENTRIES, or LIST if STORE has only that. */
[[nodiscard]] int block_list_entries(struct block_store *store, const char *prefix,
				     const char *after, block_store_entry_fn *fn, void *arg,
				     struct reterr *err);
/* The method LIST of a store that has LIST_ENTRIES. */
[[nodiscard]] int block_list_by_entries(struct block_store *store, const char *prefix,
					const char *after, block_store_list_fn *fn, void *arg,
					struct reterr *err);

#define BLOCK_ARCHIVED_ADVICE                                                                      \
	"remove the lifecycle rule that archives objects, restore them, and copy them to a readable storage class"

struct block_object {
	const char *text; /* its key */
	struct block_key key;
	uint64_t size;         /* as the listing says */
	uint64_t from, to;     /* the byte range that it holds of its segment */
	bool archived, tiered; /* as in struct block_entry */
};

/* A negative return ends the listing with that value. */
typedef int block_list_fn(void *arg, const struct block_object *object);

/* The blocks and deltas of SEGMENT, or of all segments if it is nullptr, whose keys are greater than AFTER. */
[[nodiscard]] int block_list_segment(struct block_store *store, const struct uuid *segment,
				     const char *after, block_list_fn *fn, void *arg,
				     struct reterr *err);
[[nodiscard]] int block_list_manifests(struct block_store *store, const char *after,
				       block_list_fn *fn, void *arg, struct reterr *err);
/* The objects of SEGMENT's atom index that end after FROM. */
[[nodiscard]] int block_list_index(struct block_store *store, const struct uuid *segment,
				   uint64_t from, block_list_fn *fn, void *arg, struct reterr *err);

/* Returns 1 if the tiered object KEY is archived, else 0, also if it is gone. STORE must not decode. */
[[nodiscard]] int block_is_archived(struct block_store *store, const char *key, struct reterr *err);

/* Whether the object's position and size are valid for BLOCK_SIZE. */
bool block_object_is_possible(const struct block_object *object, uint64_t block_size);

#endif
