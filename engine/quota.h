/* Lets the tree apply its quota to appends of atoms. Replication, recovery and imports bypass it. */
#ifndef PROTOFS_ENGINE_QUOTA_H
#define PROTOFS_ENGINE_QUOTA_H

#include "engine/engine.h"

/* The appending thread calls both, and holds no lock of a segment. */
struct engine_quota {
	int (*begin)(void *arg, uint64_t size); /* may block; the append returns its error */
	void (*end)(void *arg, uint64_t size);  /* up to SIZE bytes have been appended */
	void *arg;
};

/* Borrows QUOTA. nullptr removes it, and waits for its running calls. */
void engine_set_quota(struct engine *e, const struct engine_quota *quota);

#endif
