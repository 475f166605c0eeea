/* The key objects of a bucket, keys/<n>. REMOTE may be opened with or without a key. */
#ifndef PROTOFS_CLOUD_KEYS_KEY_RING_H
#define PROTOFS_CLOUD_KEYS_KEY_RING_H

#include <protofs/block_store.h>

#include "cloud/keys/key_object.h"

/* These bound the work that a bucket can demand. */
constexpr int KEY_RING_MAX = 16;      /* objects of one key: each costs a run of scrypt */
constexpr int KEY_RING_READ_MAX = 64; /* objects that are fetched */

/* The objects that wrap one master key, oldest first. */
struct key_ring {
	struct key_ring_entry {
		uint64_t number;
		uint64_t modified_ns; /* by the bucket's clock */
		struct key_object object;
	} entries[KEY_RING_MAX];
	size_t count;
	size_t unusable; /* damaged, or of a newer format */
	uint64_t damaged[KEY_RING_READ_MAX];
	size_t damaged_count;
	bool truncated;       /* the bucket has more objects than the bounds allow */
	uint64_t number_last; /* of any object; 0: there is none */
};

[[nodiscard]] int key_ring_read(struct block_store *remote, const struct key_id *id,
				struct key_ring *ret, struct reterr *err);

bool key_ring_has(const struct key_ring *ring, const struct key_object *object);

/* Puts OBJECT after the last one of RING, and reads it back. -EAGAIN that number was taken. */
[[nodiscard]] int key_ring_add(struct block_store *remote, const struct key_ring *ring,
			       const struct key_object *object, struct reterr *err);
[[nodiscard]] int key_ring_delete(struct block_store *remote, uint64_t number, struct reterr *err);

#endif
