/*
 * Binary searches over a remote's manifests. Their times ascend within a *span*. A new span begins
 * where the writer's clock went back, and each manifest names the start of its own.
 */
#include "cloud/manifest/history.h"

#include <errno.h>

#include "base/text/utc.h"
#include "cloud/manifest/cache.h"
#include "cloud/manifest/coverage.h"
#include "cloud/manifest/dating.h"
#include "cloud/manifest/segment_cover.h"

/* Beyond so many manifests, a search takes steps that grow by FAR_GROWTH instead of doubling. */
constexpr int NEAR_MAX = 128;
constexpr int FAR_GROWTH = 16;
constexpr int RUN_DISTANCE = 64;

struct span {
	uint64_t first;
	struct dated last;
};

/* Moves a zeroed SPAN to the newest one, and any other to the one before. Returns 0 below FLOOR, else 1. */
static int span_previous(const struct dating *dating, uint64_t floor, struct span *span)
{
	const uint64_t last = span->first ? span->first - 1 : dating->newest.n;

	if (last < floor)
		return 0;
	int r = dating_get(dating, last, &span->last);
	if (r < 0)
		return r;
	const uint64_t step = span->last.clock_step;
	span->first = step > floor && step <= last ? step : floor;
	span->last.n = last; /* even if that one is missing */
	return 1;
}

/* Finds the last manifest of SPAN whose time is not after AT_NS. RET has no time if there is none. */
static int last_until(const struct dating *dating, const struct span *span, uint64_t at_ns,
		      struct dated *ret)
{
	uint64_t high = span->last.n;

	*ret = (struct dated){.n = span->first - 1};
	while (ret->n < high) {
		const uint64_t middle = high - (high - ret->n) / 2;
		struct dated probe;
		int r = dating_get(dating, middle, &probe);
		if (r < 0)
			return r;
		if (probe.n <= high && probe.time_ns <= at_ns)
			*ret = probe;
		else
			high = middle - 1;
	}
	return 0;
}

/* ---- States ---- */

/*
 * Segments only grow. So a state needs no check of the segments that it shares with a later state
 * whose objects are there.
 */
struct history {
	struct dating dating;
	struct manifest_cache cache;
	struct manifest_chain newest; /* zeroed if it is unreadable */
	struct manifest_chain intact; /* the last state that has passed a probe */
	enum coverage_scope scope;    /* of the probes */
};

static void history_done(struct history *h)
{
	manifest_cache_done(&h->cache);
	manifest_chain_done(&h->newest);
	manifest_chain_done(&h->intact);
}

static int history_begin(struct history *h, struct block_store *store, struct reterr *err)
{
	int r = dating_begin(store, err, &h->dating);
	if (r < 0)
		return r;
	r = manifest_chain_read_cached(store, &h->cache, h->dating.newest.n, err, &h->newest);
	return r == -EBADMSG || r == -ENOENT || r == -E2BIG ? 0 : r;
}

static bool has_bytes(const struct manifest_chain *chain, const struct manifest_segment *segment)
{
	const struct chain_segment *found = manifest_chain_find(chain, &segment->uuid);
	return found && found->segment.length >= segment->length;
}

static bool may_have_expired(void *arg, const struct manifest_segment *segment)
{
	const struct history *h = arg;
	return !has_bytes(&h->newest, segment) && !has_bytes(&h->intact, segment);
}

/* Zeros may since have replaced bytes of manifest N. Only the newest manifest tells. */
static int read_chain(struct history *h, uint64_t n, struct manifest_chain *ret)
{
	const struct dating *dating = &h->dating;
	const struct cached_manifest *newest;

	int r = manifest_chain_read_cached(dating->store, &h->cache, n, dating->err, ret);
	if (r < 0 || !dating->newest.has_lost)
		return r;
	r = manifest_cache_get(&h->cache, dating->store, dating->newest.n, dating->newest.n,
			       dating->err, &newest);
	if (r < 0)
		return r;
	r = segment_ranges_add_all(&ret->newest.lost, &newest->manifest.lost);
	return r < 0 ? segment_cover_refuse_ranges(r, dating->err) : 0;
}

/* ---- The range ------------------------------------------------------------------------------ */

/* A state without files has no segment that garbage collection replaces, so it outlives later ones. */
enum state { STATE_LOST, STATE_WITHOUT_FILES, STATE_WITH_FILES };

static enum state state_of(const struct restore_point *point)
{
	enum state state = STATE_WITHOUT_FILES;

	for (size_t i = 0; i < point->segment_count; i++)
		if (uuid_is_ordered(&point->segments[i].uuid))
			state = STATE_WITH_FILES;
	return point->time_ns && point->missing.count == 0 ? state : STATE_LOST;
}

/* Returns the enum state of manifest N, or an error. */
static int probe_state(struct history *h, uint64_t n)
{
	const struct coverage_query query = {.scope = n == h->dating.newest.n ? COVERAGE_BOUNDED
									      : h->scope,
					     .wants = may_have_expired,
					     .arg = h};
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {};
	CLEANUP(restore_point_done) struct restore_point point = {};

	int r = read_chain(h, n, &chain);
	if (r == 0)
		r = restore_point_of(h->dating.store, &chain, &query, h->dating.err, &point);
	if (r < 0)
		return r == -ENOENT || r == -EBADMSG || r == -EINPROGRESS ? STATE_LOST : r;
	if (point.missing.count == 0) {
		const struct manifest_chain before = h->intact;
		h->intact = chain;
		chain = before;
	}
	return (int)state_of(&point);
}

/* A run's state takes the fewest requests. Guesses the first run from N on, by a later state's last one. */
static uint64_t guess_run(const struct history *h, uint64_t n)
{
	const unsigned count = h->intact.run_count;
	const uint64_t run = count > 0 ? h->intact.runs[count - 1].n : 0;

	return run > n ? n + (run - n) % RUN_DISTANCE : n;
}

/*
 * Moves N back to the start of its run of manifests in STATE: in growing steps, then by bisection.
 * Pruning follows expiry closely, so a long run usually starts near the first manifest.
 */
static int start_of_run(struct history *h, int state, uint64_t *n)
{
	uint64_t other = h->dating.first - 1;

	for (uint64_t step = 1; *n - other > 1;) {
		const uint64_t left = *n - other;
		uint64_t probe = *n - (step < left / 2 ? step : left / 2);
		if (step >= left / 2 && left > NEAR_MAX && other < h->dating.first)
			probe = other + left / FAR_GROWTH;
		if (*n - probe >= RUN_DISTANCE)
			probe = guess_run(h, probe);
		int r = probe_state(h, probe);
		if (r < 0)
			return r;
		if (r == state)
			*n = probe;
		else
			other = probe;
		if (step < NEAR_MAX)
			step *= 2;
		else
			step = step < left / FAR_GROWTH ? step * FAR_GROWTH : left;
	}
	return 0;
}

/* Finds the manifest before the newest run of states that pass their probes. */
static int find_last_lost(struct history *h, enum coverage_scope scope, uint64_t *ret)
{
	uint64_t n = h->dating.newest.n;
	int r;

	h->scope = scope;
	for (; n >= h->dating.first && (r = probe_state(h, n)) != STATE_LOST; n--) {
		if (r > 0)
			r = start_of_run(h, r, &n);
		if (r < 0)
			return r;
	}
	manifest_chain_done(&h->intact);
	*ret = n;
	return 0;
}

/* The same. Samples guide the search, but its answer is checked in full. */
static int find_boundary(struct history *h, uint64_t *ret)
{
	int r = find_last_lost(h, COVERAGE_WANTED_SAMPLE, ret);
	if (r < 0 || *ret + 1 >= h->dating.newest.n)
		return r;
	h->scope = COVERAGE_WANTED;
	r = probe_state(h, *ret + 1);
	if (r == STATE_LOST)
		return find_last_lost(h, COVERAGE_WANTED, ret);
	return r < 0 ? r : 0;
}

/* Lowers TIME_NS to the earliest time of the manifests from FLOOR on. */
static int lower_to_earliest(const struct dating *dating, uint64_t floor, uint64_t *time_ns)
{
	struct span span = {};
	struct dated first;
	int r;

	while ((r = span_previous(dating, floor, &span)) > 0) {
		r = dating_get(dating, span.first, &first);
		if (r < 0)
			return r;
		if (first.time_ns < *time_ns)
			*time_ns = first.time_ns;
	}
	return r;
}

static int find_range(struct history *h, struct history_range *ret)
{
	const struct dating *dating = &h->dating;
	const struct dated *newest = &dating->newest;
	uint64_t n = newest->n, oldest_ns = newest->time_ns;

	if (newest->time_ns == 0 && !newest->has_root)
		return reterr_set(dating->err, -ERANGE,
				  "it has no recovery point yet: nothing was written to it, or its "
				  "first upload has not finished");
	if (newest->time_ns == 0)
		return reterr_set(dating->err, -ERANGE,
				  "its manifests are of an early format and record no time: only "
				  "the newest state can be restored, without --at");
	int r = find_boundary(h, &n);
	if (r < 0)
		return r;
	if (n == newest->n)
		return reterr_set(
			dating->err, -EBADMSG,
			"its newest state is incomplete; `protofs clone` names what is missing");
	r = lower_to_earliest(dating, n + 1, &oldest_ns);
	if (r == 0)
		*ret = (struct history_range){.oldest_ns = oldest_ns, .newest_ns = newest->time_ns};
	return r;
}

int history_range(struct block_store *store, struct reterr *err, struct history_range *ret)
{
	CLEANUP(history_done) struct history h = {};

	int r = history_begin(&h, store, err);
	return r < 0 ? r : find_range(&h, ret);
}

/* ---- One point ------------------------------------------------------------------------------ */

static int refuse(struct history *h, uint64_t at_ns)
{
	char at[UTC_TEXT_SIZE], oldest[UTC_TEXT_SIZE];
	struct history_range range = {};

	int r = find_range(h, &range);
	if (r < 0)
		return r;
	return reterr_set(
		h->dating.err, -ERANGE,
		"it has no complete state for %s: that state has expired (see bucket_keep), or was "
		"never uploaded; the earliest time that can be restored is %s",
		utc_format(at_ns, at), utc_format(range.oldest_ns, oldest));
}

/* Spans overlap if the remote cannot tell which clock was wrong. The closest point then wins. */
static int search(const struct dating *dating, uint64_t at_ns, struct dated *ret)
{
	struct span span = {};
	struct dated found;
	int r;

	*ret = (struct dated){};
	while ((r = span_previous(dating, dating->first, &span)) > 0) {
		if (ret->time_ns > 0 && span.last.time_ns < at_ns)
			continue;
		r = last_until(dating, &span, at_ns, &found);
		if (r < 0)
			return r;
		if (found.time_ns > ret->time_ns)
			*ret = found;
	}
	return r;
}

int history_find(struct block_store *store, uint64_t at_ns, unsigned flags, struct reterr *err,
		 struct restore_point *ret)
{
	CLEANUP(history_done) struct history h = {};
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {};
	const bool accept = flags & RESTORE_ACCEPT;
	const struct coverage_query query = {
		.scope = flags & RESTORE_BOUNDED ? COVERAGE_BOUNDED : COVERAGE_ALL,
		.holes = accept ? COVERAGE_EVERY_HOLE : COVERAGE_FIRST_HOLE,
		.wants = may_have_expired,
		.arg = &h};
	struct restore_point point;
	struct dated found;

	int r = history_begin(&h, store, err);
	if (r == 0)
		r = search(&h.dating, at_ns, &found);
	if (r != 0)
		return r;
	if (found.time_ns == 0)
		return refuse(&h, at_ns);
	r = dating_rewind(&h.dating, &found);
	if (r == 0)
		r = read_chain(&h, found.n, &chain);
	if (r == 0)
		r = restore_point_of(store, &chain, &query, err, &point);
	if (r != 0)
		return r;
	if (!accept && state_of(&point) == STATE_LOST) {
		restore_point_done(&point);
		return refuse(&h, at_ns);
	}
	point.time_ns = found.time_ns;
	*ret = point;
	return 0;
}
