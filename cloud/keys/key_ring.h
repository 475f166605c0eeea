/* The key objects of a bucket, keys/<n>. REMOTE may be opened with or without a key. */
#ifndef PROTOFS_CLOUD_KEYS_KEY_RING_H
#define PROTOFS_CLOUD_KEYS_KEY_RING_H

#include <protofs/block_store.h>

#include "cloud/keys/key_object.h"

/* Bounds the work that a bucket can demand: each object costs a run of scrypt. */
enum { KEY_RING_MAX = 16 };

/* The objects that wrap one master key, oldest first. */
struct key_ring {
	struct key_ring_entry {
		uint64_t number;
		uint64_t modified_ns; /* by the bucket's clock */
		struct key_object object;
	} entries[KEY_RING_MAX];
	size_t count;
	size_t unusable;      /* damaged, or of a newer format */
	uint64_t number_last; /* of any object; 0: there is none */
};

/* -E2BIG more than KEY_RING_MAX objects; or REMOTE's errors. */
MUST_CHECK int key_ring_read(struct block_store *remote, const struct key_id *id,
			     struct key_ring *ret, struct reterr *err);

/*
 * Adds OBJECT, reads it back, and then deletes the others of its key. After a failure, the old
 * passphrase or both work.
 */
MUST_CHECK int key_ring_replace(struct block_store *remote, const struct key_object *object,
				struct reterr *err);

/*
 * A wrapper that puts OBJECT before its first manifest, and before manifest 1, unless the bucket has
 * an object for that key. So a passphrase opens every bucket that has a recovery point. Takes
 * ownership of BELOW, even on failure.
 */
MUST_CHECK int key_ring_keeper_new(struct block_store *below, const struct key_object *object,
				   struct block_store **ret);

#endif
