/*
 * Binary searches over a remote's manifests. Their times ascend within a *span*. A new span begins
 * where the writer's clock went back, and each manifest names the start of its own.
 */
#include "cloud/manifest/history.h"

#include <errno.h>

#include "base/utc.h"
#include "cloud/manifest/dating.h"
#include "cloud/manifest/restore_point.h"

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

/* Zeros may since have replaced bytes of manifest N. Only the newest manifest tells. */
static int read_point(const struct dating *dating, uint64_t n, struct restore_point *ret)
{
	return restore_point_at(dating->store, n, dating->newest.has_lost ? dating->newest.n : 0,
				dating->err, ret);
}

/* Returns the enum state of manifest N, or an error. */
static int probe_state(const struct dating *dating, uint64_t n)
{
	CLEANUP(restore_point_done) struct restore_point point = {0};

	int r = read_point(dating, n, &point);
	if (r == -ENOENT || r == -EBADMSG)
		return STATE_LOST;
	return r < 0 ? r : (int)state_of(&point);
}

/* Moves N back to the start of its run of manifests in STATE: in growing steps, then by bisection. */
static int start_of_run(const struct dating *dating, int state, uint64_t *n)
{
	uint64_t other = dating->first - 1, step = 1;

	while (*n - other > 1) {
		if (step > (*n - other) / 2)
			step = (*n - other) / 2;
		int r = probe_state(dating, *n - step);
		if (r < 0)
			return r;
		if (r == state)
			*n -= step;
		else
			other = *n - step;
		step *= 2;
	}
	return 0;
}

/* Lowers TIME_NS to the earliest time of the manifests from FLOOR on. */
static int lower_to_earliest(const struct dating *dating, uint64_t floor, uint64_t *time_ns)
{
	struct span span = {0};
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

static int find_range(const struct dating *dating, struct history_range *ret)
{
	const struct dated *newest = &dating->newest;
	uint64_t n = newest->n, oldest_ns = newest->time_ns;
	int r;

	if (newest->time_ns == 0)
		return reterr_set(dating->err, -ERANGE,
				  "its manifests predate version 0.3.0 and record no time: only "
				  "the newest state can be restored, without --at");
	for (; n >= dating->first && (r = probe_state(dating, n)) != STATE_LOST; n--) {
		if (r > 0)
			r = start_of_run(dating, r, &n);
		if (r < 0)
			return r;
	}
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
	struct dating dating;

	int r = dating_begin(store, err, &dating);
	return r < 0 ? r : find_range(&dating, ret);
}

/* ---- One point ------------------------------------------------------------------------------ */

static int refuse(const struct dating *dating, uint64_t at_ns)
{
	char at[UTC_TEXT_SIZE], oldest[UTC_TEXT_SIZE];
	struct history_range range = {0};

	int r = find_range(dating, &range);
	if (r < 0)
		return r;
	return reterr_set(
		dating->err, -ERANGE,
		"it has no complete state for %s: that state has expired (see bucket_keep), or was "
		"never uploaded; the earliest time that can be restored is %s",
		utc_format(at_ns, at), utc_format(range.oldest_ns, oldest));
}

/* Spans overlap if the remote cannot tell which clock was wrong. The closest point then wins. */
static int search(const struct dating *dating, uint64_t at_ns, struct dated *ret)
{
	struct span span = {0};
	struct dated found;
	int r;

	*ret = (struct dated){0};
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

int history_find(struct block_store *store, uint64_t at_ns, bool accept, struct reterr *err,
		 struct restore_point *ret)
{
	struct restore_point point;
	struct dating dating;
	struct dated found;

	int r = dating_begin(store, err, &dating);
	if (r == 0)
		r = search(&dating, at_ns, &found);
	if (r != 0)
		return r;
	if (found.time_ns == 0)
		return refuse(&dating, at_ns);
	r = dating_rewind(&dating, &found);
	if (r == 0)
		r = read_point(&dating, found.n, &point);
	if (r != 0)
		return r;
	if (!accept && state_of(&point) == STATE_LOST) {
		restore_point_done(&point);
		return refuse(&dating, at_ns);
	}
	point.time_ns = found.time_ns;
	*ret = point;
	return 0;
}
