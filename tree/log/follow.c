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
#include <string.h>

#include "engine/follow.h"
#include "tree/log/log.h"
#include "tree/log/replay.h"

/* A chain may end short of SEGMENT, at a header whose runs contain everything before it. */
static bool reaches(const struct chain *chain, const struct uuid *segment)
{
	return uuid_equal(&chain->headers[chain->count - 1].uuid, segment);
}

/* Applies new transactions. -ESTALE: the chain from NEWEST does not contain the last applied one. */
[[nodiscard]] static int catch_up(struct tree_log *log, const struct log_header *newest,
				  struct reterr *err)
{
	uint64_t before = log->seq;
	struct chain chain = {};

	if (uuid_is_zero(&log->previous))
		return -ESTALE;
	int r = chain_find(log, newest, &log->previous, &chain, err);
	if (r == 1 && !reaches(&chain, &log->previous))
		r = 0;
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
	feed_before_swap(&log->feed, log->index, fresh->index);
	rwlock_wrlock(&log->apply_lock);
	index_swap(log->index, fresh->index);
	log->swaps++;
	log->uuid = fresh->uuid;
	log->seq = fresh->seq;
	log_set_totals(log, log_totals(fresh));
	log_set_census(log, log_census(fresh));
	log->inode_last = fresh->inode_last;
	log->previous = fresh->previous;
	log->previous_end = fresh->previous_end;
	log->replay = fresh->replay;
	log->is_held_back = fresh->is_held_back;
	rwlock_unlock(&log->apply_lock);
	log_mark_resident(log);
	feed_wake(&log->feed);
}

/*
 * Rebuilds the state from NEWEST. Only if the log has DIVERGED may the result be older.
 * -EINPROGRESS: segments that NEWEST needs have not arrived.
 */
[[nodiscard]] static int reload(struct tree_log *log, const struct log_header *newest,
				bool diverged, struct reterr *err)
{
	struct chain chain = {};
	struct tree_log *fresh = nullptr;
	struct run_set *set = nullptr;

	int r = chain_find(log, newest, &newest->replay.segment, &chain, err);
	if (r == 1)
		r = header_open_runs(log, newest, &set, err);
	if (r == 0)
		r = -EINPROGRESS;
	if (r == 1) {
		r = log_new(log->engine, log->options, &fresh);
		if (r == 0)
			r = replay_begin(fresh, newest, &chain, set);
		else
			run_set_put(set);
		const uint64_t from =
			reaches(&chain, &newest->replay.segment) ? newest->replay.offset : 0;
		if (r == 0)
			r = chain_replay(fresh, &chain, from, err);
		bool whole = r == 0 && fresh->seq >= complete_from(&chain);
		if (whole && (diverged || fresh->seq >= log->seq)) {
			const bool differs = diverged || fresh->seq != log->seq;
			log_swap(log, fresh);
			if (differs)
				log_tell_replaced(log);
			atomic_store(&log->whole, true);
			r = 1;
		}
	}
	free(chain.headers);
	log_free(fresh);
	return r;
}

/* The whole log was rolled back: the first leader failed before a majority had any of it. */
[[nodiscard]] static int reset_to_empty(struct tree_log *log)
{
	struct tree_log *blank;

	int r = log_new(log->engine, log->options, &blank);
	if (r == 0) {
		atomic_store(&log->whole, false);
		log_swap(log, blank);
		log_tell_replaced(log);
	}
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

/*
 * Whether a member that is catching up got this segment without its bytes. A later checkpoint is then
 * on its way, and this segment and the older ones are not worth a download.
 */
static bool is_superseded(struct tree_log *log, const struct log_header *header)
{
	const struct tree_options *options = log->options;
	struct engine_segment_info info;

	engine_segment_info(log->engine, header->segment, &info);
	return info.remote > 0 && options->replica &&
	       options->replica(options->arg) != TREE_REPLICA_IN_SYNC;
}

[[nodiscard]] static int follow_header(struct tree_log *log, const struct log_header *header,
				       struct reterr *err)
{
	/* A checkpoint ahead of the visible state saves the replay of all that it contains. */
	const bool lags = !uuid_is_zero(&log->previous) && header->run_count > 0 &&
			  header->replay.seq > log->seq;
	int r = lags ? reload(log, header, false, nullptr) : 0;
	if (r == 1 || (r == -EINPROGRESS && is_superseded(log, header)))
		return r;
	r = catch_up(log, header, err);
	if (r == -ESTALE)
		return reload(log, header, true, err);
	if (r == -EBADMSG) /* real corruption will fail again */
		return reload(log, header, false, err);
	/* Switch to newer runs: they empty the memtable, and the leader removes the old ones. */
	if (r == 0 && (header->replay.seq > log->replay.seq || !has_runs_of(log, header)))
		return reload(log, header, false, err);
	return r;
}

/* As header_newest(), but a former leader's tree skips the headers of other members. */
[[nodiscard]] static int header_to_follow(struct tree_log *log, struct log_header *ret,
					  struct reterr *err)
{
	struct engine_segment_info info;

	int r = header_newest(log, nullptr, ret, err);
	while (r == 1 && log->options->former_leader) {
		engine_segment_info(log->engine, ret->segment, &info);
		if (info.node == log->options->former_leader)
			break;
		r = header_newest(log, &info.uuid, ret, err);
	}
	return r;
}

/* -EINPROGRESS: nothing has changed, and the newest header lacks segments. */
[[nodiscard]] static int follow(struct tree_log *log, struct reterr *err)
{
	struct log_header newest;
	bool fell_back = false;

	int r = header_to_follow(log, &newest, err);
	if (r == 0 && log->seq > 0 && !engine_segment_find(log->engine, &log->previous))
		return reset_to_empty(log);
	if (r <= 0)
		return r;
	/* A lagging follower gets newer headers long before their data, so try older ones too. */
	while ((r = follow_header(log, &newest, err)) == -EINPROGRESS) {
		const struct uuid below = newest.uuid;
		if (is_superseded(log, &newest))
			return r;
		r = header_newest(log, &below, &newest, err);
		if (r <= 0 || memcmp(&newest.uuid, &log->previous, sizeof(below)) < 0)
			return r < 0 ? r : -EINPROGRESS;
		fell_back = true;
	}
	return r == 0 && fell_back ? -EINPROGRESS : r;
}

/* A member that is behind drops its state instead, since it may need the space. */
static bool may_keep_pin(const struct tree_log *log)
{
	const struct tree_options *options = log->options;

	return log->shown && !engine_point_is_broken(log->shown) && options->replica &&
	       options->replica(options->arg) == TREE_REPLICA_IN_SYNC;
}

/* Returns a pin without the segments that were removed since log.shown was taken, or nullptr. */
static struct engine_point *take_next_pin(struct tree_log *log, uint64_t removals)
{
	struct engine_point *next;

	if (!log->options->member || (log->shown && log->shown_removals == removals))
		return nullptr;
	return engine_point_take(log->engine, ENGINE_PIN_BREAKABLE, &next) < 0 ? nullptr : next;
}

/*
 * Replays all that has arrived. Files stay readable between the leader's deletions and the switch to
 * their replacement, because
 *
 *  - during the replay, the pins include the segments that arrive, which it may adopt;
 *  - the old pin is given up only by a replay that has reached the newest header.
 *
 * The caller releases RET_SPARE.
 */
[[nodiscard]] static int follow_pinned(struct tree_log *log, struct engine_point **ret_spare,
				       struct reterr *err)
{
	const uint64_t removals = engine_segments_removed(log->engine), seq = log->seq;
	uint32_t last = log->shown ? log->shown->last : 0;
	struct engine_point *next = take_next_pin(log, removals);
	bool any = false;
	int r;

	engine_point_pin_up_to(log->shown, UINT32_MAX);
	engine_point_pin_up_to(next, UINT32_MAX);
	while ((r = follow(log, err)) == 1)
		any = true;
	const bool renews = next && (r == 0 || !may_keep_pin(log));
	*ret_spare = renews ? log->shown : next;
	if (renews) {
		log->shown = next;
		log->shown_removals = removals;
	}
	if (renews || any || log->seq != seq)
		last = engine_number_last(log->engine);
	engine_point_pin_up_to(log->shown, last);
	return r < 0 && r != -EINPROGRESS ? r : any;
}

int log_follow(struct tree_log *log, struct reterr *err)
{
	struct reterr why = {};
	struct engine_point *spare;

	if (!log->options->follows || log->state == TREE_UNREACHABLE)
		return -EINVAL;
	if (log->options->former_leader && atomic_load(&log->whole))
		return -EAGAIN;
	mutex_lock(&log->follow_lock);
	const int r = follow_pinned(log, &spare, &why);
	mutex_unlock(&log->follow_lock);
	engine_point_release(spare);
	if (r < 0)
		return reterr_set(err, r, "%s",
				  why.code ? why.text : "the metadata log cannot be read");
	return r > 0 ? 0 : -EAGAIN;
}

static bool has_tree_segments(struct engine *engine)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment;

	while ((segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, segment, &info);
		if (engine_class_is_tree(info.class))
			return true;
	}
	return false;
}

int log_check_whole(struct tree_log *log)
{
	const struct tree_options *options = log->options;

	if (!options->follows || !options->replica || atomic_load(&log->whole))
		return 0;
	const enum tree_replica replica = options->replica(options->arg);
	if (replica != TREE_REPLICA_IN_SYNC)
		return replica == TREE_REPLICA_NEW || has_tree_segments(log->engine) ? -EIO : 0;
	int r = log_follow(log, nullptr); /* the data may have arrived only just now */
	if (r < 0 && r != -EAGAIN)
		return -EIO;
	atomic_store(&log->whole, true);
	return 0;
}

/* Whether the store still has the log, the runs and their data of the visible state. */
static bool has_shown_state(const struct tree_log *log)
{
	const struct run_set *set = log->index->run_set;
	bool has = uuid_is_zero(&log->previous) || engine_segment_find(log->engine, &log->previous);

	for (unsigned i = 0; has && i < set->count; i++)
		has = engine_segment_find(log->engine,
					  engine_segment_uuid(set->runs[i]->segment)) &&
		      run_has_referenced_data(log, set->runs[i]);
	return has;
}

bool log_is_between_points(struct tree_log *log)
{
	const struct tree_options *options = log->options;

	if (options->replica && options->replica(options->arg) == TREE_REPLICA_IN_SYNC)
		return false;
	mutex_lock(&log->follow_lock);
	const bool has = has_shown_state(log);
	mutex_unlock(&log->follow_lock);
	return !has || log_check_whole(log) < 0;
}
