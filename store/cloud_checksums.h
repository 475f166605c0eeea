/*
 * What the manifests of a place say of its segments' sums. A segment that came with a clone never changes, so that nobody has to
 * fetch it to know whether a copy of it is right. They are read once, when the first one is asked for.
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
	pthread_mutex_t lock;         /* a leaf */
	struct manifest_chain *chain; /* lock; NULL: not read yet */
	uint64_t retry_ms;            /* lock; not before, when the place did not answer */
};

void cloud_sums_init(struct cloud_sums *sums);
void cloud_sums_done(struct cloud_sums *sums);

/*
 * The sum of the per-MiB sums of SEGMENT, which has LENGTH bytes. False: nobody says. Takes as long as PLACE does, the first
 * time. Any thread.
 */
bool cloud_sums_find(struct cloud_sums *sums, struct block_store *place, const struct uuid *segment,
		     uint64_t length, struct hash *ret);

#endif
