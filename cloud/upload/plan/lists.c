/* Decides when manifests have runs, full lists and slices. lists.h describes them. */
#include "cloud/upload/plan/lists.h"

#include <errno.h>

#include "base/array.h"
#include "base/compare.h"
#include "cloud/upload/plan/plan.h"

/* From this many runs on, as many are merged as one list can hold. */
constexpr int RUNS_CROWDED = MANIFEST_RUNS_MAX / 2;

/* How many runs are older than manifest N. */
static unsigned runs_before(const struct upload_chain *chain, uint64_t n)
{
	return (unsigned)array_lower_bound(chain->runs, chain->run_count, sizeof(*chain->runs), &n,
					   compare_u64);
}

uint64_t upload_newest_run(const struct upload_chain *chain)
{
	return chain->run_count > 0 ? chain->runs[chain->run_count - 1].n : 0;
}

/* ---- Full lists ---- */

/* The segments that the manifests have listed. A full list omits the SPENT ones. */
struct listed {
	uint64_t live, waiting, spent;
};

static struct listed count_listed(const struct upload_table *table)
{
	struct listed listed = {};
	for (size_t i = 0; i < table->count; i++) {
		const struct upload_segment *s = &table->segments[i];
		if (s->listed_n == 0)
			continue;
		listed.live += s->gone == GONE_NOT;
		listed.waiting += upload_awaits_deletion(s->gone);
		listed.spent += upload_is_spent(s->gone);
	}
	return listed;
}

uint64_t upload_waiting_max(const struct upload_plan *plan, uint64_t changes)
{
	const uint64_t needed = changes + count_listed(&plan->table).live;
	return needed < MANIFEST_SEGMENTS_MAX ? MANIFEST_SEGMENTS_MAX - needed : 0;
}

static bool full_fits(const struct listed *listed, uint64_t changes)
{
	const uint64_t usual = 2 * (uint64_t)UPLOAD_ARCHIVE_ABOVE;
	const uint64_t waiting = listed->waiting < usual ? listed->waiting : usual;

	return changes + listed->live + waiting <= MANIFEST_SEGMENTS_MAX;
}

/* A full list must free at least as many manifests and table entries as it has entries. */
static bool full_pays(const struct upload_chain *chain, const struct listed *listed,
		      uint64_t changes)
{
	const uint64_t freed = chain->n + 1 - chain->runs[0].n + listed->spent;
	const uint64_t needed = changes + listed->live;

	return freed >= UPLOAD_FULL_EVERY && freed >= needed &&
	       (freed >= needed + listed->waiting || freed >= MANIFEST_SEGMENTS_MAX);
}

/* Whether tombstones or runs grow towards their limits, which only a full list ends. */
static bool full_is_urgent(const struct upload_chain *chain, const struct listed *listed)
{
	const uint64_t room = UPLOAD_SEGMENTS_MAX - listed->live - listed->waiting;

	return chain->run_count > RUNS_CROWDED || listed->spent >= listed->live ||
	       listed->spent > room / 2;
}

/* ---- Runs ---- */

/*
 * Chooses how many runs stay; the new list replaces the others. As in size-tiered compaction, a run
 * is merged only with newer ones of at least half its size, so each segment is rewritten O(log n)
 * times. A run's size counts only entries that are not superseded. -E2BIG too many runs.
 */
static int choose_runs(const struct upload_plan *plan, size_t changes, bool all)
{
	const struct upload_chain *chain = &plan->chain;
	uint64_t live[MANIFEST_RUNS_MAX + 1] = {};
	for (size_t i = 0; i < plan->table.count; i++) {
		const struct upload_segment *s = &plan->table.segments[i];
		if (s->listed_n > 0 && !(all && upload_is_change(plan, s)))
			live[runs_before(chain, s->listed_n)]++;
	}
	const bool crowded = chain->run_count >= RUNS_CROWDED;
	unsigned kept = chain->run_count;
	uint64_t entries = changes + live[kept];
	while (kept > 0) {
		uint64_t older = live[kept - 1];
		if ((older > 2 * entries && !crowded) || older + entries > MANIFEST_SEGMENTS_MAX)
			break;
		entries += older;
		kept--;
	}
	return kept < MANIFEST_RUNS_MAX ? (int)kept : -E2BIG;
}

static bool run_due(const struct upload_plan *plan)
{
	const struct upload_chain *chain = &plan->chain;
	if (chain->run_count == MANIFEST_RUNS_MAX)
		return true;
	return chain->n + 1 - chain->runs[chain->run_count - 1].n >= UPLOAD_RUN_EVERY ||
	       plan->since_run >= MANIFEST_SEGMENTS_MAX / 2;
}

/* ---- The choice ---- */

/* Whether the draft begins to replace a broken chain. */
static bool restarts_chain(const struct upload_plan *plan, bool whole)
{
	if (plan->audit.chain != CHAIN_PARTLY_READ)
		return plan->audit.chain == CHAIN_BROKEN || plan->chain.run_count == 0;
	/* An outdated entry may name a segment whose objects are deleted. */
	for (size_t i = 0; i < plan->table.active_count && whole; i++) {
		const struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		whole = !upload_removal_unlisted(s) || upload_marks_gone(plan, s);
	}
	return whole;
}

/* Makes the draft a full list or its first slice, if one is due. */
static bool begin_full(struct upload_plan *plan, size_t changes)
{
	const struct upload_chain *chain = &plan->chain;
	const struct listed listed = count_listed(&plan->table);
	const bool fits = full_fits(&listed, changes);
	struct upload_draft *draft = &plan->draft;

	if (!draft->restarts) {
		const bool due = full_pays(chain, &listed, changes) ||
				 (!fits && full_is_urgent(chain, &listed));
		if (!due || plan->audit.chain == CHAIN_PARTLY_READ ||
		    (!fits && chain->run_count == MANIFEST_RUNS_MAX))
			return false;
	}
	if (fits)
		draft->manifest.since = 0;
	else
		draft->manifest.slice = draft->manifest.n;
	return true;
}

int upload_choose_list(struct upload_plan *plan, size_t changes, bool all, bool whole)
{
	const struct upload_chain *chain = &plan->chain;
	struct manifest *draft = &plan->draft.manifest;

	draft->since = chain->n;
	plan->draft.restarts = restarts_chain(plan, whole);
	if (!plan->draft.restarts && (chain->slice > 0 || !run_due(plan))) {
		draft->slice = chain->slice;
		return 0;
	}
	if (begin_full(plan, changes))
		return 0;
	int kept = choose_runs(plan, changes, all);
	if (kept == 0 && plan->audit.chain == CHAIN_PARTLY_READ)
		kept = 1;
	draft->since = kept > 0 ? chain->runs[kept - 1].n : 0;
	if (kept > 0)
		draft->since_hash = chain->runs[kept - 1].hash;
	return kept < 0 ? kept : 0;
}
