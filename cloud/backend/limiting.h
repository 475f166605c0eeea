/* The wrapper that limits downloads of blocks and deltas. Manifests and keys are exempt. */
#ifndef PROTOFS_CLOUD_BACKEND_LIMITING_H
#define PROTOFS_CLOUD_BACKEND_LIMITING_H

#include <stdatomic.h>

#include <protofs/block_store.h>

constexpr int LIMITING_SMALL_SIZE =
	1 << 20; /* up to this size, *URGENT puts a download before all others */

/* RATE is in bytes a second; 0 is no limit. Takes ownership of BELOW, even on failure. */
[[nodiscard]] int limiting_new(struct block_store *below, uint64_t rate, struct block_store **ret);
/* STORE is a stack that has this wrapper. */
void limiting_set_rate(struct block_store *store, uint64_t rate);
/* The calling thread's downloads let all others go first, until *URGENT is set. nullptr ends that. */
void limiting_yield(const atomic_bool *urgent);

#endif
