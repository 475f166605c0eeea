/* Remembers the last read that found a corrupt object in the cloud, for the store's health. */
#ifndef PROTOFS_STORE_REMOTE_CORRUPTION_H
#define PROTOFS_STORE_REMOTE_CORRUPTION_H

#include <stdint.h>

#include "base/lock.h"
#include "base/reterr.h"
#include "base/uuid.h"

struct corruption {
	struct mutex lock;   /* of all below; a leaf */
	struct reterr error; /* code 0: none */
	struct uuid segment;
	uint64_t offset;
};

void corruption_init(struct corruption *corruption);
void corruption_done(struct corruption *corruption);

/* Takes the result R of a read. The record ends when the same bytes can be read. ERR may be nullptr. */
void corruption_note(struct corruption *corruption, const struct uuid *segment, uint64_t offset,
		     uint64_t size, int r, const struct reterr *err);
/* Returns the segment that RET is about. */
struct uuid corruption_get(struct corruption *corruption, struct reterr *ret);

#endif
