/*
 * Continuous replay on a follower, which receives segments in pieces and in any order.
 *
 * Normally new transactions are applied incrementally. The state is rebuilt instead if
 *
 *  - the newest log header rolls back an applied transaction, which never reached a majority;
 *  - a new leader has reused a segment number that an uncommitted transaction had declared;
 *  - the next transaction points into a segment that garbage collection has removed.
 *
 * The rebuilt state replaces the old one once it is complete. Static functions hold follow_lock,
 * and return 1 if the visible state has changed.
 */
#include <errno.h>
#include <stdlib.h>

#include "tree/log/log.h"
#include "tree/log/replay.h"

/* Applies new transactions. -ESTALE: the chain from NEWEST does not contain the last applied one. */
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
 * Returns the sequence number from which a replay of CHAIN has all items; 0 if there are runs.
 * Without runs, an earlier version may have rewritten all items into the log. That copy is complete
 * at the first header that names it as the replay point, as a log's first header does.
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

/* Rebuilds the state from NEWEST. Only if the log has DIVERGED may the result be older. */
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

/* The whole log was rolled back: the first leader failed before a majority had any of it. */
MUST_CHECK static int reset_to_empty(struct tree_log *log)
{
	struct tree_log *blank;

	int r = log_new(log->engine, log->options, &blank);
	if (r == 0)
		log_swap(log, blank);
	log_free(blank);
	return r < 0 ? r : 1;
}

/* Compaction can replace the runs without advancing the replay point. */
static bool has_runs_of(const struct tree_log *log, const struct log_header *newest)
{
	if (log->index->run_set->count != newest->run_count)
		return false;
	for (unsigned i = 0; i < newest->run_count; i++)
		if (!uuid_equal(&log->index->run_set->runs[i]->name.uuid, &newest->runs[i].uuid))
			return false;
	return true;
}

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
	if (r == -EBADMSG) /* real corruption will fail again */
		return reload(log, &newest, false, err);
	/* Switch to newer runs: they empty the memtable, and the leader removes the old ones. */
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
				  why.code ? why.text : "the metadata log cannot be read");
	return any ? 0 : -EAGAIN;
}
