/* A connection that stays open between requests. */
#ifndef PROTOFS_CLUSTER_RUNTIME_POOLED_LINK_H
#define PROTOFS_CLUSTER_RUNTIME_POOLED_LINK_H

#include "base/clock.h"
#include "cluster/link.h"

/* The thread that set TAKEN owns the other fields. */
struct pooled_link {
	bool taken;        /* under LOCK of the cluster */
	struct link *link; /* nullptr: not connected */
	uint64_t key;      /* what it was opened for: a member, or the term of a leader */
	uint64_t used_ms;
};

static inline void pooled_link_close(struct pooled_link *pooled)
{
	if (pooled->link)
		pooled->link->ops->free(pooled->link);
	pooled->link = nullptr;
}

/* Closes a connection that has another KEY, or that the server may soon close as idle. */
static inline void pooled_link_prepare(struct pooled_link *pooled, uint64_t key)
{
	if (pooled->key != key || clock_now_ms() > pooled->used_ms + LINK_SILENCE_MS / 2)
		pooled_link_close(pooled);
	pooled->key = key;
}

/* Under LOCK. nullptr if all COUNT links of POOL are taken. */
static inline struct pooled_link *pooled_link_take(struct pooled_link *pool, unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		if (!pool[i].taken) {
			pool[i].taken = true;
			return &pool[i];
		}
	}
	return nullptr;
}

#endif
