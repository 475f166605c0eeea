/*
 * A point is taken after the previous one and its session's claim were stored, and before its own
 * manifest is. A stamp outside those bounds comes from a wrong clock, and the remote's time replaces it.
 */
#include "cloud/manifest/dating.h"

#include <errno.h>

#include "base/clock.h"

constexpr uint64_t RESOLUTION_NS = UINT64_C(1000) * 1000 * 1000; /* of S3's times */
constexpr uint64_t TOLERANCE_NS = 10 * RESOLUTION_NS;

constexpr int WITNESSES_MAX = 8;
constexpr int SKIPPED_MAX = 1024;

static bool is_after(uint64_t a_ns, uint64_t b_ns)
{
	return b_ns > 0 && a_ns > b_ns && a_ns - b_ns > TOLERANCE_NS;
}

static bool clocks_agree(const struct dated *m)
{
	return m->stamp_ns > 0 && m->stored_ns > 0 && !is_after(m->stamp_ns, m->stored_ns) &&
	       !is_after(m->stored_ns, m->stamp_ns);
}

/* Reads the first valid manifest from N on, and takes its stamp for its time. */
static int read_from(const struct dating *dating, uint64_t n, struct dated *ret)
{
	struct manifest manifest;
	struct block_head head;
	struct hash hash;
	int r;

	*ret = (struct dated){};
	while ((r = manifest_get(dating->store, n, dating->err, &manifest, &hash, &head)) ==
		       -ENOENT ||
	       (r == -EBADMSG && n < dating->newest.n)) {
		const uint64_t missing = n;
		r = manifest_find_next(dating->store, missing, dating->err, &n);
		if (r < 0)
			return r;
		if (n <= missing)
			return reterr_set(dating->err, -ENOENT,
					  "its manifests were deleted meanwhile");
	}
	if (r < 0)
		return r;
	*ret = (struct dated){.n = n,
			      .time_ns = manifest.point_ns,
			      .stamp_ns = manifest.point_ns,
			      .stored_ns = head.modified_ns == dating->reset_ns ? 0
										: head.modified_ns,
			      .epoch = manifest.epoch,
			      .clock_step = manifest.clock_step,
			      .pruned = manifest.pruned,
			      .is_full = manifest.since == 0 ||
					 (manifest.slice > 0 && manifest.base == manifest.slice),
			      .is_claim = manifest.is_claim,
			      .has_root = manifest.root.seq > 0,
			      .has_lost = manifest.lost.count > 0};
	manifest_done(&manifest);
	return 0;
}

/* Moves M to the first manifest with its stamp and at least EPOCH: in growing steps, then by bisection. */
static int first_alike(const struct dating *dating, uint64_t epoch, struct dated *m)
{
	uint64_t other = dating->first - 1;

	for (uint64_t step = 1; m->n > other + 1; step *= 2) {
		struct dated probe;
		if (step > (m->n - other) / 2)
			step = (m->n - other) / 2;
		int r = read_from(dating, m->n - step, &probe);
		if (r < 0)
			return r;
		if (probe.n < m->n && probe.stamp_ns == m->stamp_ns && probe.epoch >= epoch)
			*m = probe;
		else
			other = m->n - step;
	}
	return 0;
}

/* Returns 1 if the stamp of M is wrong, else 0. */
static int is_misdated(const struct dating *dating, struct dated m)
{
	struct dated before;

	if (dating->proof == DATING_NOTHING || m.stamp_ns == 0 || m.stored_ns == 0)
		return 0;
	int r = is_after(m.stored_ns, m.stamp_ns) ? first_alike(dating, 0, &m) : 0;
	if (r < 0)
		return r;
	if (is_after(m.stamp_ns, m.stored_ns))
		return 1;
	if (dating->proof != DATING_AHEAD_OR_BEHIND || clocks_agree(&m) || m.n <= dating->witness)
		return 0;
	r = read_from(dating, m.n - 1, &before);
	if (r == 0)
		r = first_alike(dating, before.epoch, &before);
	return r < 0 ? r : before.n < m.n && is_after(before.stored_ns, m.stamp_ns);
}

static int correct(const struct dating *dating, struct dated *m)
{
	int r = is_misdated(dating, *m);
	if (r > 0)
		m->time_ns = m->stored_ns;
	return r < 0 ? r : 0;
}

int dating_get(const struct dating *dating, uint64_t n, struct dated *ret)
{
	int r = read_from(dating, n, ret);
	return r < 0 ? r : correct(dating, ret);
}

/* In an old bucket, all later points can share a stamp from the future, so a wrong one identifies none. */
int dating_rewind(const struct dating *dating, struct dated *dated)
{
	return dated->time_ns == dated->stamp_ns ? first_alike(dating, 0, dated) : 0;
}

/*
 * History begins with a full manifest, since any other needs an earlier one. Pruning leaves claims
 * behind, so one counts only if no gap separates it from the next manifest that is not a claim.
 */
static int find_first(struct dating *dating)
{
	const struct dated *newest = &dating->newest;
	uint64_t n = newest->pruned > 0 && newest->pruned <= newest->n ? newest->pruned : 1;
	uint64_t full = 0;
	struct dated m;

	for (unsigned i = 0; i < SKIPPED_MAX; i += !m.is_claim, n = m.n + 1) {
		int r = read_from(dating, n, &m);
		if (r < 0)
			return r;
		if (m.n > n || full == 0)
			full = m.is_full ? m.n : 0;
		if (m.n >= newest->n || (full > 0 && !m.is_claim))
			break;
	}
	dating->first = full ? full : m.n;
	return 0;
}

/*
 * An archive or a migration may give all objects one time. That shows in points which were taken
 * seconds apart, and yet stored at the same instant as the manifest before them.
 */
static int find_reset(struct dating *dating)
{
	struct dated first, m;
	uint64_t earliest_ns = 0;

	int r = read_from(dating, dating->first, &first);
	m = first;
	while (r == 0 && m.n < dating->newest.n) {
		const uint64_t n = m.n + 1 + (m.n - dating->first) / WITNESSES_MAX;
		r = read_from(dating, n < dating->newest.n ? n : dating->newest.n, &m);
		if (r < 0 || m.stored_ns != first.stored_ns)
			break;
		if (m.epoch != first.epoch) { /* another session, perhaps with another clock */
			first = m;
			earliest_ns = 0;
		} else if (earliest_ns == 0 && m.stamp_ns != first.stamp_ns) {
			earliest_ns = m.stamp_ns;
		}
		if (earliest_ns > 0 && m.stamp_ns > earliest_ns + RESOLUTION_NS) {
			dating->reset_ns = first.stored_ns;
			return read_from(dating, dating->newest.n, &dating->newest);
		}
	}
	return r;
}

/*
 * The remote's clock needs a second one that agrees. If an early manifest has that, the later ones
 * are no copies either. A copy's times are only too late, so they still expose a clock that was ahead.
 */
static int find_proof(struct dating *dating)
{
	const struct dated *newest = &dating->newest;
	struct dated m = {.n = dating->first - 1};

	for (unsigned i = 0; i < WITNESSES_MAX && m.n < newest->n; i++) {
		int r = read_from(dating, m.n + 1, &m);
		if (r < 0)
			return r;
		if (clocks_agree(&m)) {
			dating->proof = DATING_AHEAD_OR_BEHIND;
			dating->witness = m.n;
			return 0;
		}
	}
	if (clocks_agree(newest) || is_after(newest->stamp_ns, clock_wall_ns()))
		dating->proof = DATING_AHEAD;
	return 0;
}

int dating_begin(struct block_store *store, struct reterr *err, struct dating *ret)
{
	uint64_t n;

	*ret = (struct dating){.store = store, .err = err, .proof = DATING_NOTHING};
	int r = manifest_find_newest(store, err, &n);
	if (r == 0)
		r = read_from(ret, n, &ret->newest);
	if (r == 0)
		r = find_first(ret);
	if (r == 0)
		r = find_reset(ret);
	if (r == 0)
		r = find_proof(ret);
	return r < 0 ? r : correct(ret, &ret->newest);
}
