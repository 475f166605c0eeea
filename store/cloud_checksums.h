/*
 * Segment checksums from the manifests, loaded on first use. An inherited segment is immutable, so
 * a backup of it can be verified without downloading it.
 */
#ifndef PROTOFS_STORE_CLOUD_CHECKSUMS_H
#define PROTOFS_STORE_CLOUD_CHECKSUMS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/hash.h"
#include "base/uuid.h"

struct block_store;
struct manifest_chain;

struct cloud_sums {
	pthread_mutex_t lock;         /* a leaf lock; guards the rest */
	struct manifest_chain *chain; /* NULL: not loaded yet */
	uint64_t retry_ms;            /* earliest next attempt after a failed load */
};

void cloud_sums_init(struct cloud_sums *sums);
void cloud_sums_done(struct cloud_sums *sums);

/*
 * The hash of the per-MiB checksums of SEGMENT at LENGTH bytes. False if it is unknown. The first
 * call waits for REMOTE. Any thread.
 */
bool cloud_sums_find(struct cloud_sums *sums, struct block_store *place, const struct uuid *segment,
		     uint64_t length, struct hash *ret);

#endif
