/* Brings the root log of a clone or a restored store to the roots of a recovery point. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "engine/core.h"

struct roots {
	struct engine_root *items;
	size_t count, capacity;
};

static void roots_done(struct roots *roots)
{
	free(roots->items);
}

static int add_root(struct roots *roots, struct engine_root root)
{
	return ARRAY_APPEND(roots, items, root);
}

int engine_history_check_root(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find(e, &root->pointer.segment);
	struct engine_segment_info info = {.length = UINT64_MAX};
	char text[UUID_TEXT_LENGTH + 1];

	(void)uuid_format(&root->pointer.segment, text);
	if (!segment)
		return reterr_set(err, -EINVAL,
				  "the root points into segment %s, which does not exist", text);
	if (!engine_is_compacted(segment)) /* its length may need a download */
		engine_segment_info(e, segment, &info);
	if (root->pointer.offset >= info.length)
		return reterr_set(err, -EINVAL,
				  "the root points at byte %" PRIu64
				  " of segment %s, whose length is %" PRIu64,
				  root->pointer.offset, text, info.length);
	if (root->seq == 0 || root->seq >= (uint64_t)1 << 62 ||
	    root->payload_size > ENGINE_ROOT_PAYLOAD_MAX)
		return reterr_set(err, -EINVAL, "%" PRIu64 " is not a valid root number",
				  root->seq);
	return 0;
}

/* The first root that is neither pruned nor in a batch. */
static uint64_t first_needed(struct engine *e, const struct root_history *history, uint64_t newest)
{
	struct engine_segment_info info = {};
	struct root_batch batch;
	uint64_t first = history->first;

	while (first > 0 && batch_next(e, &info, &batch))
		root_batch_raise_end(&info.uuid, info.length, newest, &first);
	return first;
}

/* Logs the roots after LAST. If the log needs none of its present roots, it begins anew. */
static int extend_log(struct engine *e, const struct root_history *history,
		      const struct engine_root *newest, uint64_t last, struct reterr *err)
{
	CLEANUP(roots_done) struct roots roots = {};
	const uint64_t needed = first_needed(e, history, newest->seq);
	struct slice records = buf_slice(&history->records);
	struct root_entry entry;
	size_t done = 0;
	int r = 0;

	while (r == 0 && root_entry_take(&records, &entry))
		if (entry.seq >= needed && entry.seq > last)
			r = add_root(&roots, root_of_entry(&entry));
	if (r < 0 || add_root(&roots, *newest) < 0)
		return reterr_set(err, -ENOMEM, "out of memory for the roots");
	if (last == 0 || needed > last + 1) {
		while (done < roots.count && roots.items[done].seq == roots.items[0].seq + done)
			done++;
		r = roots_begin(e, roots.items, done, err);
	} else if (last - engine_logged_first(e) > ROOT_HISTORY_ROOTS_MAX) {
		/* Bounds the log of a replica, in which even a skipped root takes a record. */
		r = root_log_trim(e->root_log, needed > 0 ? needed : last, err);
	}
	for (; r == 0 && done < roots.count; done++)
		r = roots_skip_to(e, &roots.items[done], err);
	return r;
}

int engine_history_adopt(struct engine *e, const struct root_history *history,
			 const struct engine_root *newest, struct reterr *err)
{
	uint64_t first, last;

	if (!root_history_is_valid(history, newest->seq))
		return reterr_set(err, -EINVAL, "the list of earlier roots is invalid");
	engine_root_range(e, &first, &last);
	int r = engine_check_running(e, err);
	if (r == 0 && newest->seq > last)
		r = engine_history_check_root(e, newest, err);
	if (r == 0 && newest->seq > last)
		r = extend_log(e, history, newest, last, err);
	if (r < 0)
		return r;
	/* A writer that records no history may have freed the atoms of the roots in the batches. */
	const uint64_t keep_from = history->first > 0 ? history->first : engine_logged_first(e);
	engine_root_range(e, &first, &last);
	if (keep_from > first)
		r = roots_prune(e, keep_from, false, nullptr, err);
	engine_changed(e);
	return r;
}
