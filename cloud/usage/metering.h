/*
 * The wrapper that books each put in a ledger, and measures the rate of the upload. It lies below
 * the codec, so it sees stored sizes. The uploader opens the ledger, and books the rest.
 */
#ifndef PROTOFS_CLOUD_USAGE_METERING_H
#define PROTOFS_CLOUD_USAGE_METERING_H

#include "base/lock.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/usage/ledger.h"
#include "cloud/usage/rate.h"

struct metering {
	struct block_wrapper wrapper;
	struct mutex lock; /* guards the rest; a leaf */
	struct ledger ledger;
	struct rate rate; /* by the system's clock */
};

/* Takes ownership of BELOW, even on failure. -ENOMEM. */
MUST_CHECK int metering_new(struct block_store *below, struct block_store **ret);
/* This wrapper in the stack STORE, or NULL. */
struct metering *metering_find(struct block_store *store);

/* Bytes as stored. */
struct metering_status {
	bool counted; /* LIVE and HISTORY are known */
	bool timed;   /* PER_DAY is known */
	uint64_t live, history, per_day;
};

/* Of the stack STORE. Does not block. */
struct metering_status metering_status(struct block_store *store);

#endif
