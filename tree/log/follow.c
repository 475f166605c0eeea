/*
 * A tree whose log another member of a cluster writes. The segments come here piece by piece, in any order.
 *
 * Most of the time the changes behind the last one are applied. The state is read anew if that leads nowhere:
 *
 *  - The newest Head voids a change that is shown here: its writer was lost before a majority had it.
 *  - A change that never came to count has named a segment, and the next writer has given its number to another one.
 *  - What comes next needs a segment that a sweep has removed meanwhile. Replay then begins later.
 *
 * The new state takes the place of the old one when it is whole, that is, as soon as it has all items.
 *
 * A tree without a log of its own gets a new state in the same way, when segments of a backup are copied in.
 */
#include <errno.h>
#include <stdlib.h>

#include "tree/log/log.h"
#include "tree/log/replay.h"

/* follow_lock: applies what has come behind the last change; 1: something has. -ESTALE NEWEST does not lead back to it. */
MUST_CHECK static int catch_up(struct tree_log *log, const struct log_header *newest,
			       struct reterr *err)
{
	uint64_t before = log->seq;
	struct chain chain = {0};

	if (uuid_is_zero(&log->previous))
		return -ESTALE;
	int r = chain_find(log, newest, &log->previous, &chain, err);
	if (r == 0 || (r == 1 && chain.count > 1 &&
		       chain.headers[chain.count - 2].previous_end < log->previous_end))
		r = -ESTALE;
	if (r == 1)
		r = chain_replay(log, &chain, log->previous_end, err);
	free(chain.headers);
	return r < 0 ? r : log->seq != before;
}

/*
 * The change with which a state that begins with CHAIN has all items. With runs it has them from the beginning. Without, an
 * earlier version may have put all items into the log once more; they were there when some Head said that replay begins
 * with them. The log's very first segment says so itself.
 */
static uint64_t complete_from(const struct chain *chain)
{
	size_t first = chain->count - 1, i = first;
	if (chain->headers[0].replay.offset > 0)
		return 0;
	while (i > 0 && !uuid_equal(&chain->headers[i].replay.segment, &chain->headers[first].uuid))
		i--;
	return chain->headers[i].seq;
}

void log_swap(struct tree_log *log, struct tree_log *fresh)
{
	(void)pthread_rwlock_wrlock(&log->apply_lock);
	index_swap(log->index, fresh->index);
	log->uuid = fresh->uuid;
	log->seq = fresh->seq;
	log->inode_last = fresh->inode_last;
	log->previous = fresh->previous;
	log->previous_end = fresh->previous_end;
	log->replay = fresh->replay;
	(void)pthread_rwlock_unlock(&log->apply_lock);
}

/* follow_lock: shows what NEWEST leads to, if that is whole; 1. VOID: though it may be less than what is shown now. */
MUST_CHECK static int reload(struct tree_log *log, const struct log_header *newest, bool diverged,
			     struct reterr *err)
{
	struct chain chain = {0};
	struct tree_log *fresh = NULL;
	struct run_set *set = NULL;

	int r = chain_find(log, newest, &newest->replay.segment, &chain, err);
	if (r == 1)
		r = header_open_runs(log, newest, &set, err);
	if (r == 1) {
		r = log_new(log->engine, log->options, &fresh);
		if (r == 0)
			r = replay_begin(fresh, newest, &chain, set);
		else
			run_set_put(set);
		if (r == 0)
			r = chain_replay(fresh, &chain, newest->replay.offset, err);
		bool whole = r == 0 && fresh->seq >= complete_from(&chain);
		if (whole && (diverged || fresh->seq >= log->seq)) {
			log_swap(log, fresh);
			r = 1;
		}
	}
	free(chain.headers);
	log_free(fresh);
	return r;
}

/* follow_lock: the whole log is gone, since the first writer was lost before a majority had any of it; 1. */
MUST_CHECK static int reset_to_empty(struct tree_log *log)
{
	struct tree_log *blank;

	int r = log_new(log->engine, log->options, &blank);
	if (r == 0)
		log_swap(log, blank);
	log_free(blank);
	return r < 0 ? r : 1;
}

/* follow_lock. A merge changes the runs even if it finds no change to add. */
static bool has_runs_of(const struct tree_log *log, const struct log_header *newest)
{
	if (log->index->run_set->count != newest->run_count)
		return false;
	for (unsigned i = 0; i < newest->run_count; i++)
		if (!uuid_equal(&log->index->run_set->runs[i]->name.uuid, &newest->runs[i].uuid))
			return false;
	return true;
}

/* follow_lock: 1: something new is shown; 0: nothing. */
MUST_CHECK static int follow(struct tree_log *log, struct reterr *err)
{
	struct log_header newest;

	int r = header_newest(log, NULL, &newest, err);
	if (r == 0 && log->seq > 0 && !engine_segment_find(log->engine, &log->previous))
		return reset_to_empty(log);
	if (r <= 0)
		return r;
	r = catch_up(log, &newest, err);
	if (r == -ESTALE)
		return reload(log, &newest, true, err);
	if (r == -EBADMSG) /* real damage is met again */
		return reload(log, &newest, false, err);
	/* Newer runs take the place of what is in memory, and of older runs, which the writer removes. */
	if (r == 0 && (newest.replay.seq > log->replay.seq || !has_runs_of(log, &newest)))
		return reload(log, &newest, false, err);
	return r;
}

int log_follow(struct tree_log *log, struct reterr *err)
{
	struct reterr why = {0};
	bool any = false;
	int r;

	if (!log->options->follows || log->state == TREE_UNREACHABLE)
		return -EINVAL;
	(void)pthread_mutex_lock(&log->follow_lock);
	while ((r = follow(log, &why)) == 1)
		any = true;
	(void)pthread_mutex_unlock(&log->follow_lock);
	if (r < 0)
		return reterr_set(err, r, "%s",
				  why.code ? why.text : "the log of files cannot be read");
	return any ? 0 : -EAGAIN;
}
