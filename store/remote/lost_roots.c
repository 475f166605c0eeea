/*
 * The root log is extended to the newest root of each of these, if that root continues it:
 *  1. the store's own state in the bucket;
 *  2. the backup, which may have roots that were not uploaded;
 *  3. the upload journal. It has no earlier roots, but the bucket takes only higher numbers.
 */
#include "store/remote/lost_roots.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

#include "engine/history.h"
#include "process/log.h"
#include "store/store.h"

static bool get(const struct root_copy *copy, uint64_t seq, struct root_entry *ret)
{
	for (struct slice rest = buf_slice(&copy->history.records); root_entry_take(&rest, ret);)
		if (ret->seq >= seq)
			return ret->seq == seq;
	*ret = entry_of_root(&copy->newest);
	return ret->seq == seq;
}

static bool find_in(const struct root_copy *copy, uint64_t seq, const struct engine_root *later,
		    struct engine_root *ret)
{
	struct root_entry entry, proof;

	if (!get(copy, seq, &entry) || !get(copy, later->seq, &proof) ||
	    proof.time_ns != later->time_ns || proof.offset != later->pointer.offset ||
	    !uuid_equal(&proof.segment, &later->pointer.segment))
		return false;
	*ret = root_of_entry(&entry);
	return true;
}

bool lost_roots_find(const struct root_copies *copies, uint64_t seq,
		     const struct engine_root *later, struct engine_root *ret)
{
	return find_in(&copies->own, seq, later, ret) || find_in(&copies->other, seq, later, ret) ||
	       find_in(&copies->backup, seq, later, ret);
}

/* Adds what the copies have of the roots from FROM until NEWEST to HISTORY. Returns their number. */
static int collect(const struct root_copies *copies, uint64_t from,
		   const struct engine_root *newest, struct root_history *history)
{
	struct engine_root *found = calloc(ROOT_HISTORY_ROOTS_MAX + 1, sizeof(*found));
	int count = 0, r = 0;

	if (!found)
		return -ENOMEM;
	found[0] = *newest;
	for (uint64_t seq = newest->seq - 1;
	     seq >= from && newest->seq - seq <= ROOT_HISTORY_ROOTS_MAX; seq--)
		if (lost_roots_find(copies, seq, &found[count], &found[count + 1]))
			count++;
	for (int i = count; r == 0 && i > 0; i--) {
		const struct root_entry entry = entry_of_root(&found[i]);
		r = root_history_add(history, &entry);
	}
	free(found);
	return r < 0 ? r : count;
}

static void report(struct root_repair *repair, const char *source, uint64_t seq, uint64_t missing)
{
	if (!repair) {
		log_warning("the roots up to %" PRIu64
			    ", which this disk had lost, were restored from the bucket",
			    seq);
	} else if (missing == 0) {
		log_error("'%s': the roots up to %" PRIu64 " %s restored from the %s", repair->path,
			  seq, repair->is_dry ? "would be" : "are", source);
	} else {
		repair->lost_history = true;
		log_error("'%s': root %" PRIu64 " %s restored from the %s, but no copy has %" PRIu64
			  " of the roots before it",
			  repair->path, seq, repair->is_dry ? "would be" : "is", source, missing);
	}
}

/* Extends the log to the newest root of COPY, which is named SOURCE. */
static int extend(struct engine *engine, const struct root_copies *copies,
		  const struct root_copy *copy, const char *source, struct root_repair *repair,
		  struct reterr *err)
{
	CLEANUP(root_history_done) struct root_history history = {.first = copy->history.first};
	const uint64_t seq = copy->newest.seq;
	const uint64_t batched = repair && repair->batches_end <= seq ? repair->batches_end : 0;
	struct reterr why = {};
	uint64_t first, last;

	engine_root_range(engine, &first, &last);
	if (seq <= last)
		return 0;
	const uint64_t from = MAX(MAX(last + 1, history.first), batched);
	const int found = collect(copies, from, &copy->newest, &history);
	if (found < 0)
		return reterr_set(err, found, "out of memory for the roots");
	if (found > 0 && history.first == 0)
		history.first = 1;
	const int r = engine_history_adopt(engine, &history, &copy->newest, &why);
	if (r == 0)
		report(repair, source, seq, seq - MIN(seq, from + (uint64_t)found));
	else if (repair &&
		 (r == -EROFS || r == -EINVAL)) /* the store is still damaged, or a copy */
		log_error("'%s': root %" PRIu64 " cannot be restored from the %s: %s", repair->path,
			  seq, source, why.text);
	else
		return reterr_set(err, r, "%s", store_why(&why, r));
	return 0;
}

static bool continues(const struct root_copy *copy, const struct engine_root *root)
{
	const struct root_entry newest = entry_of_root(&copy->newest);

	return root_history_continues(&copy->history, &newest, root->seq, root->time_ns);
}

/* A root that was set after a loss stays, although a copy has higher numbers. */
static bool continues_log(const struct root_copy *copy, struct engine *engine)
{
	struct engine_root here;

	return engine_root_current(engine, &here) < 0 || continues(copy, &here);
}

int lost_roots_restore(struct engine *engine, const struct root_copies *copies,
		       struct root_repair *repair, struct reterr *err)
{
	const struct root_copy journal = {copies->journal, {.first = 1}};
	int r = 0;

	if (continues_log(&copies->own, engine))
		r = extend(engine, copies, &copies->own, "bucket", repair, err);
	if (r == 0 && repair && !repair->is_clone && continues_log(&copies->backup, engine) &&
	    continues(&copies->backup, &copies->journal))
		r = extend(engine, copies, &copies->backup, "backup", repair, err);
	if (r < 0 || !engine_segment_find(engine, &journal.newest.pointer.segment))
		return r;
	/* Only a repair accepts a root whose atom is gone. */
	return repair ? extend(engine, copies, &journal, "upload journal", repair, err)
		      : engine_restore_root(engine, &journal.newest, err);
}
