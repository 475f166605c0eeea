/* The segment lengths that the upload journal of a closed store proves were once durable. */
#ifndef PROTOFS_ADMIN_CHECK_JOURNAL_H
#define PROTOFS_ADMIN_CHECK_JOURNAL_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/uuid.h"
#include "cloud/cloud.h"
#include "engine/engine.h"

struct disk;
struct store_description;

struct fsck_journal {
	struct upload_witnessed *segments; /* by UUID */
	size_t count, capacity;
	struct engine_root root; /* the newest one that an owner has uploaded; seq 0 if unknown */
};

/* Loads the valid prefix of the journal, if any. engine_fsck() reports its corruption. */
[[nodiscard]] int fsck_journal_load(struct disk *disk, const struct store_description *store,
				    struct fsck_journal *ret, struct reterr *err);
void fsck_journal_done(struct fsck_journal *journal); /* accepts a zeroed one */

/* Returns 0 for an unknown segment. */
uint64_t fsck_journal_length(const struct fsck_journal *journal, const struct uuid *segment);

#endif
