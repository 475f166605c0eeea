/* Binary searches over a remote's manifests, whose times never decrease. */
#include "cloud/manifest/history.h"

#include <errno.h>

#include "base/utc.h"
#include "cloud/manifest/restore_point.h"

struct found {
	uint64_t n; /* 0: none */
	uint64_t time_ns;
};

/* Finds the first manifest from N on, since some may have expired. */
static int first_from(struct block_store *store, uint64_t n, struct reterr *err, struct found *ret)
{
	struct manifest manifest;
	struct hash hash;

	*ret = (struct found){0};
	int r = manifest_get(store, n, err, &manifest, &hash, NULL);
	if (r == -ENOENT) {
		r = manifest_find_next(store, n, err, &n);
		if (r < 0 || n == 0)
			return r;
		r = manifest_get(store, n, err, &manifest, &hash, NULL);
	}
	if (r < 0)
		return r;
	*ret = (struct found){.n = n, .time_ns = manifest.point_ns};
	manifest_done(&manifest);
	return 0;
}

/* Finds the last manifest up to HIGH whose time is not after AT_NS. */
static int last_until(struct block_store *store, uint64_t at_ns, uint64_t high, struct reterr *err,
		      struct found *ret)
{
	*ret = (struct found){0};
	while (ret->n < high) {
		const uint64_t middle = high - (high - ret->n) / 2;
		struct found probe;
		int r = first_from(store, middle, err, &probe);
		if (r < 0)
			return r;
		if (probe.n > 0 && probe.time_ns <= at_ns)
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

	for (size_t i = 0; i < point->segment_count; i++) {
		if (point->segments[i].lost)
			return STATE_LOST;
		if (uuid_is_ordered(&point->segments[i].uuid))
			state = STATE_WITH_FILES;
	}
	return point->time_ns ? state : STATE_LOST;
}

/* Returns the enum state of manifest N, or an error. */
static int probe_state(struct block_store *store, uint64_t n, struct reterr *err)
{
	CLEANUP(restore_point_done) struct restore_point point = {0};

	int r = restore_point_at(store, n, err, &point);
	if (r == -ENOENT || r == -EBADMSG)
		return STATE_LOST;
	return r < 0 ? r : (int)state_of(&point);
}

/* Moves N back to the start of its run of manifests in STATE: in growing steps, then by bisection. */
static int start_of_run(struct block_store *store, int state, struct reterr *err, uint64_t *n)
{
	uint64_t other = 0, step = 1;

	while (*n - other > 1) {
		if (step > (*n - other) / 2)
			step = (*n - other) / 2;
		int r = probe_state(store, *n - step, err);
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

int history_range(struct block_store *store, struct reterr *err, struct history_range *ret)
{
	struct found oldest, newest;
	uint64_t n;

	int r = manifest_find_newest(store, err, &n);
	if (r == 0)
		r = first_from(store, n, err, &newest);
	if (r != 0)
		return r;
	if (newest.time_ns == 0)
		return reterr_set(
			err, -ERANGE,
			"its manifests record no time, which uploads do since version 0.3.0: "
			"only the newest state can be restored, without --at");
	for (; n > 0 && (r = probe_state(store, n, err)) != STATE_LOST; n--) {
		if (r > 0)
			r = start_of_run(store, r, err, &n);
		if (r < 0)
			return r;
	}
	if (n == newest.n)
		return reterr_set(
			err, -EBADMSG,
			"its newest state is incomplete; `protofs clone` names what is missing");
	r = first_from(store, n + 1, err, &oldest);
	if (r == 0)
		*ret = (struct history_range){.oldest_ns = oldest.time_ns,
					      .newest_ns = newest.time_ns};
	return r;
}

/* ---- One point ------------------------------------------------------------------------------ */

static int refuse(struct block_store *store, uint64_t at_ns, struct reterr *err)
{
	char at[UTC_TEXT_SIZE], oldest[UTC_TEXT_SIZE];
	struct history_range range = {0};

	int r = history_range(store, err, &range);
	return r < 0 ? r
		     : reterr_set(
			       err, -ERANGE,
			       "it has no whole state of %s; the earliest time that can be restored is %s",
			       utc_format(at_ns, at), utc_format(range.oldest_ns, oldest));
}

int history_find(struct block_store *store, uint64_t at_ns, bool accept, struct reterr *err,
		 struct restore_point *ret)
{
	struct restore_point point;
	struct found found;
	uint64_t newest;

	int r = manifest_find_newest(store, err, &newest);
	if (r == 0)
		r = last_until(store, at_ns, newest, err, &found);
	if (r != 0)
		return r;
	if (found.time_ns == 0)
		return refuse(store, at_ns, err);
	/* Progress manifests repeat a point's time and add later bytes, so use the first with that time. */
	r = last_until(store, found.time_ns - 1, found.n, err, &found);
	if (r == 0)
		r = first_from(store, found.n + 1, err, &found);
	if (r == 0)
		r = found.n ? restore_point_at(store, found.n, err, &point)
			    : reterr_set(err, -ENOENT, "its manifests were deleted meanwhile");
	if (r != 0)
		return r;
	if (!accept && state_of(&point) == STATE_LOST) {
		restore_point_done(&point);
		return refuse(store, at_ns, err);
	}
	*ret = point;
	return 0;
}
