/* The uploader's journal of a store whose engine is not open: how much of each segment was once on this disk. */
#ifndef PROTOFS_ADMIN_CHECK_JOURNAL_H
#define PROTOFS_ADMIN_CHECK_JOURNAL_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/uuid.h"

struct disk;
struct store_geometry;
struct upload_lost;

struct fsck_journal {
	struct fsck_journal_segment {
		struct uuid segment;
		uint64_t length;
	} * segments; /* by UUID */
	size_t count, capacity;
};

/* Without one, or of a damaged one that says nothing before its damage, RET is empty. */
MUST_CHECK int fsck_journal_load(struct disk *disk, const struct store_geometry *store,
				 struct fsck_journal *ret, struct reterr *err);
void fsck_journal_done(struct fsck_journal *journal); /* accepts a zeroed one */

/* 0: it knows nothing of SEGMENT. */
uint64_t fsck_journal_length(const struct fsck_journal *journal, const struct uuid *segment);

/* Notes in the journal what is lost for good: it tells of that no more, and nothing of these segments is uploaded. */
MUST_CHECK int fsck_journal_give_up(struct disk *disk, const struct store_geometry *store,
				    const struct upload_lost *lost, size_t count,
				    struct reterr *err);

#endif
