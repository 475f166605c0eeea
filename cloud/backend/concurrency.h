/*
 * Finds how many blocks to transfer at once, by hill climbing. Each direction has its own instance.
 * Time is an input. Any thread; the caller enforces the limit.
 *
 * A *sample* is the throughput of about one round of transfers at one limit. After each sample:
 *
 *   state          the sample                             next
 *   STEADY         ends the rest, and reached the limit   TRYING_MORE, at twice the limit
 *                  ends the rest otherwise                TRYING_FEWER, at half the limit
 *   TRYING_MORE    is clearly faster                      keep the limit, and try more
 *                  is not                                 STEADY at the old limit; fewer are tried next
 *   TRYING_FEWER   is clearly slower                      STEADY at the old limit
 *                  is not                                 keep the limit, and try fewer
 *
 * Each failed trial lengthens the rest. After a failed transfer, a very slow one, or an idle period,
 * the search starts again at the minimum.
 */
#ifndef PROTOFS_CLOUD_BACKEND_CONCURRENCY_H
#define PROTOFS_CLOUD_BACKEND_CONCURRENCY_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/lock.h"

struct concurrency_options {
	unsigned min, max;      /* equal: the limit is fixed */
	uint64_t transfer_size; /* the memory that one transfer takes */
	/* Transfers beyond MIN may take a quarter of this. Called without the lock. */
	uint64_t (*memory_available)(void);
};

enum concurrency_state { CONCURRENCY_STEADY, CONCURRENCY_TRYING_MORE, CONCURRENCY_TRYING_FEWER };

/* Covers the transfers that began after it did. */
struct concurrency_sample {
	uint64_t number, began_ms;
	unsigned count;
	uint64_t took_ms, load; /* sums over those transfers */
	bool saturated;         /* the limit was reached */
};

struct concurrency {
	struct concurrency_options options;
	atomic_uint limit; /* written under the lock */

	struct mutex lock; /* guards the rest */
	unsigned in_flight;
	uint64_t load, load_ms; /* IN_FLIGHT, summed over each ms until LOAD_MS */
	struct concurrency_sample sample;
	struct concurrency_search {
		enum concurrency_state state;
		unsigned limit; /* what a trial is compared with */
		double rate;    /* at that limit, in blocks a ms */
		unsigned rest;  /* samples until the next trial */
		unsigned failures;
		bool fewer_next;
	} search;
};

struct concurrency_flight {
	uint64_t sample, began_ms, load;
};

enum concurrency_outcome {
	CONCURRENCY_BLOCK,  /* a full block was transferred */
	CONCURRENCY_OTHER,  /* its duration says nothing about the link */
	CONCURRENCY_FAILED, /* the link or the server may be overloaded */
};

/* R is the result of the block store. */
enum concurrency_outcome concurrency_outcome_of(int r, bool full_block);

void concurrency_init(struct concurrency *c, const struct concurrency_options *options);
void concurrency_done(struct concurrency *c);

unsigned concurrency_limit(const struct concurrency *c);

/* These two enclose each transfer, and may change the limit. The caller holds no lock. */
struct concurrency_flight concurrency_begin(struct concurrency *c, uint64_t now_ms);
void concurrency_end(struct concurrency *c, const struct concurrency_flight *flight,
		     enum concurrency_outcome outcome, uint64_t now_ms);

#endif
