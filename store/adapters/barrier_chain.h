/* The durability barrier of a leader with durability=cloud: first a majority, then the cloud. */
#ifndef PROTOFS_STORE_ADAPTERS_BARRIER_CHAIN_H
#define PROTOFS_STORE_ADAPTERS_BARRIER_CHAIN_H

#include <protofs/remote.h>

struct barrier_chain {
	struct remote_keeper keeper;
	struct remote_keeper *first, *second; /* borrowed. SECOND gets only what FIRST has */
};

void barrier_chain_init(struct barrier_chain *both, struct remote_keeper *first,
			struct remote_keeper *second);

#endif
