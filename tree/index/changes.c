/*
 * Scans what has changed since a transaction. A search of the block summaries finds the next changed
 * key. An ordinary scan, which also sees the older versions, goes on from there while changes are dense.
 */
#include "tree/index/index.h"

constexpr int UNCHANGED_MAX = 256; /* keys in a row; passing them costs as much as a new search */

struct changes {
	struct selection rest;
	version_fn *fn;
	void *arg;
	bool more;          /* the last scan has stopped at REST.FROM */
	struct key key;     /* whose versions are being scanned */
	unsigned unchanged; /* keys in a row, up to and including KEY */
	uint64_t deleted;   /* the last inode that has a new tombstone */
};

static int stop_here(void *arg, const struct version *version)
{
	struct changes *changes = arg;

	changes->rest.from = version->item.key;
	changes->more = true;
	return 1;
}

static int visit_if_changed(void *arg, const struct version *version)
{
	struct changes *changes = arg;
	const struct key key = version->item.key;
	const bool is_new = version->seq > changes->rest.after;

	if (is_new && version->item.tombstone && key_type(key) == ITEM_INODE)
		changes->deleted = key.object;
	if (key_compare(key, changes->key) != 0) {
		changes->key = key;
		changes->unchanged =
			is_new || key.object == changes->deleted ? 0 : changes->unchanged + 1;
	}
	if (changes->unchanged > UNCHANGED_MAX)
		return stop_here(changes, version);
	return changes->unchanged > 0 ? 0 : changes->fn(changes->arg, version);
}

int index_changes(struct tree_index *index, uint64_t after, version_fn *fn, void *arg)
{
	return index_changes_from(index, (struct key){}, after, fn, arg);
}

int index_changes_from(struct tree_index *index, struct key from, uint64_t after, version_fn *fn,
		       void *arg)
{
	struct changes changes = {.rest = {.from = from, .to = KEY_LAST, .after = after},
				  .fn = fn,
				  .arg = arg,
				  .deleted = UINT64_MAX};
	int r;

	do {
		changes.more = false;
		r = index_select(index, &changes.rest, stop_here, &changes);
		if (r < 0 || !changes.more)
			return r;
		changes.more = false;
		changes.key.object = UINT64_MAX;
		r = index_versions_from(index, changes.rest.from, visit_if_changed, &changes);
	} while (r == 0 && changes.more);
	return r;
}
