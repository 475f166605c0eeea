/*
 * Segment checksums from the manifests, loaded on first use. An inherited segment is immutable, so
 * a backup of it can be verified without downloading it.
 */
#ifndef PROTOFS_STORE_REMOTE_CHECKSUMS_H
#define PROTOFS_STORE_REMOTE_CHECKSUMS_H

#include <stdint.h>

#include "base/hash.h"
#include "base/lock.h"
#include "base/uuid.h"

struct block_store;
struct manifest_chain;

struct cloud_checksums {
	struct mutex lock;            /* a leaf lock; guards the rest */
	struct manifest_chain *chain; /* nullptr: not loaded yet */
	uint64_t generation;          /* in which CHAIN was read */
	uint64_t retry_ms;            /* earliest next attempt after a failed load */
};

void cloud_checksums_init(struct cloud_checksums *checksums);
void cloud_checksums_done(struct cloud_checksums *checksums);

/*
 * The hash of the per-MiB checksums of SEGMENT at LENGTH bytes. False if it is unknown. The first
 * call waits for REMOTE, as does the first miss of a later GENERATION. Any thread.
 */
bool cloud_checksums_find(struct cloud_checksums *checksums, struct block_store *remote,
			  uint64_t generation, const struct uuid *segment, uint64_t length,
			  struct hash *ret);

#endif
