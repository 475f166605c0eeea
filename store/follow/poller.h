/* The thread of a read replica, which keeps a clone at the newest state of its remote. */
#ifndef PROTOFS_STORE_FOLLOW_POLLER_H
#define PROTOFS_STORE_FOLLOW_POLLER_H

#include "base/reterr.h"

struct block_store;
struct cloud_status;
struct disk;
struct engine;
struct poller;

/* Everything is borrowed until poller_free(). Callbacks run on the thread, with no lock held. */
struct poller_options {
	struct engine *engine; /* see engine/follow.h */
	struct block_store *remote;
	struct disk *released;                                 /* as in struct catch_up */
	const char *path;                                      /* of the clone */
	void (*applied)(void *arg);                            /* after each successful poll */
	void (*report)(void *arg, const struct reterr *event); /* when a failure begins and ends */
	void *arg;
};

/* Waits a few seconds at most for the first poll, which may fail. -ENOMEM; -EAGAIN no thread. */
[[nodiscard]] int poller_start(const struct poller_options *options, struct poller **ret);
/* Accepts nullptr. Stop the block store first, or this waits for a request in progress. */
void poller_free(struct poller *poller);
/* Fills in the state, the lag, the newest manifest and the error. Any thread. */
void poller_status(struct poller *poller, struct cloud_status *ret);

#endif
