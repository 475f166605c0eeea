/* Reads the upload journal without an engine. */
#include "admin/check/journal.h"

#include <errno.h>
#include <stdlib.h>

#include <protofs/segment_source.h>

#include "base/array.h"
#include "base/compare.h"
#include "store/adapters/journal.h"
#include "store/adapters/segments.h"
#include "store/store.h"

static int note(void *arg, const struct upload_witnessed *segment)
{
	struct fsck_journal *journal = arg;

	return ARRAY_APPEND(journal, segments, *segment);
}

/* Sorts, and keeps the greatest length of each segment: an in-flight manifest can repeat one. */
static void merge(struct fsck_journal *journal)
{
	struct upload_witnessed *all = journal->segments;
	size_t kept = 0;

	SORT(all, journal->count, compare_uuids);
	for (size_t i = 0; i < journal->count; i++) {
		if (kept == 0 || !uuid_equal(&all[kept - 1].uuid, &all[i].uuid))
			all[kept++] = all[i];
		else if (all[kept - 1].length < all[i].length)
			all[kept - 1].length = all[i].length;
	}
	journal->count = kept;
}

int fsck_journal_load(struct disk *disk, const struct store_description *store,
		      struct fsck_journal *ret, struct reterr *err)
{
	CLEANUP(store_journal_done) struct store_journal source = {};
	struct fsck_journal journal = {};
	struct source_root root = {};

	int r = store_journal_init(&source, disk, &store->uuid, true);
	if (r == 0)
		r = upload_witness(&source.source, &store->uuid, store->block_size, note, &journal,
				   &root, err);
	if (r < 0 && r != -EBADMSG) {
		fsck_journal_done(&journal);
		return r;
	}
	merge(&journal);
	/* In other roles, the journal may be stale. */
	if ((store->role != STORE_OWNER && store->role != STORE_RELEASED) ||
	    store_segments_root(&root, &journal.root, nullptr) < 0)
		journal.root = (struct engine_root){};
	*ret = journal;
	return 0;
}

void fsck_journal_done(struct fsck_journal *journal)
{
	free(journal->segments);
	*journal = (struct fsck_journal){};
}

uint64_t fsck_journal_length(const struct fsck_journal *journal, const struct uuid *segment)
{
	const struct upload_witnessed *found =
		SEARCH(segment, journal->segments, journal->count, compare_uuids);
	return found ? found->length : 0;
}
