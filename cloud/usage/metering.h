/*
 * The wrapper that books each put in a ledger, and sums the traffic of a day. It lies below
 * the codec, so it sees stored sizes. The uploader opens the ledger, and books the rest.
 */
#ifndef PROTOFS_CLOUD_USAGE_METERING_H
#define PROTOFS_CLOUD_USAGE_METERING_H

#include "base/lock.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/usage/ledger.h"
#include "cloud/usage/traffic.h"

struct metering {
	struct block_wrapper wrapper;
	struct mutex lock; /* guards the rest; a leaf */
	struct ledger ledger;
	bool uploaded;
	struct traffic traffic;
	struct traffic_sum booked; /* the backend's counters, as far as TRAFFIC has them */
};

/* Takes ownership of BELOW, even on failure. -ENOMEM. */
[[nodiscard]] int metering_new(struct block_store *below, struct block_store **ret);
/* This wrapper in the stack STORE, or nullptr. */
struct metering *metering_find(struct block_store *store);

/* Bytes as stored. */
struct metering_status {
	bool counted; /* LIVE and HISTORY are known */
	uint64_t live, history;
	struct traffic_sum day;
};

/* Of the stack STORE. Does not block. */
struct metering_status metering_status(struct block_store *store);
/* Continue the traffic of earlier sessions in DIRECTORY. Load before the first request. */
void metering_load(struct block_store *store, const char *directory);
void metering_save(struct block_store *store, const char *directory); /* if anything was uploaded */

#endif
