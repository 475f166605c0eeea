/* Schedules eviction passes, and chooses their candidates. */
#include "cloud/upload/plan/eviction.h"

#include <errno.h>
#include <inttypes.h>

#include "base/thread/backoff.h"

constexpr int IDLE_MS = 1000; /* the longest pause after a search that has sent no request */

enum trouble { TROUBLE_OVER = 1 /* above the limit */, TROUBLE_STUCK = 2 /* an eviction failed */ };

/* An owner's passes delay its manifests. A member polls for uploads, and requests cost money. */
struct pace {
	uint64_t pause_ms, pause_max_ms; /* while the store changes, and while it does not */
	uint64_t pressed_ms, failed_ms;  /* the shortest pause, and the shortest after a failure */
	uint64_t patience_ms;            /* until trouble is reported */
	size_t parts_max;
};

static const struct pace *pace_of(const struct upload_eviction *eviction)
{
	static const struct pace owner = {1000, 1000, 250, 10000, 0, UPLOAD_PARTS_MAX};
	static const struct pace member = {100, 10000, 100, 1000, 10000, 256};

	return eviction->pass.role == EVICT_OWNER ? &owner : &member;
}

void upload_eviction_wanted(struct upload_eviction *eviction)
{
	if (eviction->state == EVICTION_EVICT)
		eviction->again = true;
	else if (eviction->disk_max > 0)
		eviction->state = EVICTION_LIST;
}

void upload_eviction_hasten(struct upload_eviction *eviction)
{
	upload_eviction_wanted(eviction);
	if (eviction->after_ms > eviction->soonest_ms)
		eviction->after_ms = eviction->soonest_ms;
}

/* The usage above which a part that was last used at TIME_NS is evicted. */
static uint64_t threshold_at(const struct evict_pass *pass, uint64_t time_ns)
{
	struct segment_source *source = pass->source;
	const uint64_t demand =
		source->ops->cache_demand ? source->ops->cache_demand(source, time_ns) : 0;
	const uint64_t most = pass->threshold - pass->threshold / 8;

	return pass->threshold - (demand < most ? demand : most);
}

/* Lowers the threshold as far as parts are colder than what the cache holds. */
static void yield_to_cache(struct upload_eviction *eviction)
{
	struct evict_pass *pass = &eviction->pass;
	uint64_t used = pass->used, lowered = pass->threshold;

	for (size_t i = 0; i < eviction->part_count; i++) {
		const struct source_part *part = &eviction->parts[i];
		const uint64_t threshold = threshold_at(pass, part->used_ns);
		if (used <= threshold)
			break;
		used -= part->size < used ? part->size : used;
		lowered = used > threshold ? used : threshold;
	}
	if (lowered < pass->threshold)
		pass->threshold = lowered;
	if (pass->used <= pass->threshold)
		eviction->part_count = 0;
}

void upload_eviction_list(struct upload_eviction *eviction)
{
	struct evict_pass *pass = &eviction->pass;
	struct segment_source *source = pass->source;
	const bool automatic = eviction->disk_max == UPLOAD_DISK_MAX_AUTO;
	const uint64_t limit = automatic ? source->ops->disk_max(source) : eviction->disk_max;

	/* Eviction starts early, because appends block at the limit. */
	pass->threshold = limit - limit / (automatic ? 4 : 8);
	eviction->limit = automatic && pass->role == EVICT_OWNER ? UINT64_MAX : limit;
	eviction->used_before = pass->used;
	/* An eviction makes a session write to the bucket, which an idle one does only if it must. */
	const bool waits = eviction->idle && !automatic && threshold_at(pass, 0) == pass->threshold;
	pass->used = limit > 0 && !waits ? source->ops->disk_used(source) : 0;
	pass->evicted = eviction->part_count = 0;
	pass->requested = pass->unrepaired = pass->has_gap = false;
	pass->why = (struct reterr){};
	eviction->error = 0;
	if (pass->used > threshold_at(pass, 0))
		eviction->part_count =
			source->ops->parts(source, eviction->parts, pace_of(eviction)->parts_max);
	yield_to_cache(eviction);
}

void upload_eviction_evict(struct upload_eviction *eviction)
{
	if (eviction->part_count > 0)
		eviction->error =
			evict_pass_run(&eviction->pass, eviction->parts, eviction->part_count);
}

static bool is_evictable(const struct upload_table *table, const struct source_part *part)
{
	const struct upload_segment *s = upload_table_find(table, &part->segment);
	/*
	 * Every block that overlaps the evicted range must be complete and in a manifest. So must
	 * the part's remainder, since listing it again would need the checksums of the evicted
	 * bytes.
	 */
	bool same = s && s->here && s->number == part->number && s->gaps == GAPS_UNKNOWN;
	return same && !s->lost && s->listed_n > 0 && part->away <= upload_permanent_end(s) &&
	       part->end <= s->listed;
}

static unsigned trouble_of(const struct upload_eviction *eviction)
{
	const bool over = eviction->pass.used > eviction->limit &&
			  (!eviction->uploading || (eviction->reported & TROUBLE_OVER));

	return (over ? TROUBLE_OVER : 0U) | (eviction->pass.why.code ? TROUBLE_STUCK : 0U);
}

/* Ends a search, with or without a pass, and sets the time of the next one. */
static void rest(struct upload_eviction *eviction, uint64_t now_ms)
{
	const struct evict_pass *pass = &eviction->pass;
	const struct pace *pace = pace_of(eviction);
	const bool failed = eviction->error < 0 || (pass->role == EVICT_OWNER && pass->unrepaired);
	const bool progress = !failed && pass->evicted > 0;

	if (progress || (!failed && pass->used != eviction->used_before))
		eviction->pause_ms = 0;
	eviction->pause_ms = backoff_next(eviction->pause_ms, pace->pause_ms,
					  pass->requested ? pace->pause_max_ms : IDLE_MS);
	eviction->after_ms = (progress ? eviction->listed_ms : now_ms) + eviction->pause_ms;
	eviction->soonest_ms = now_ms + (failed ? pace->failed_ms : pace->pressed_ms);
	if (failed && eviction->after_ms < eviction->soonest_ms)
		eviction->after_ms = eviction->soonest_ms;
	if (!trouble_of(eviction))
		eviction->trouble_ms = 0;
	else if (progress || eviction->trouble_ms == 0)
		eviction->trouble_ms = now_ms;
	eviction->state = eviction->again ? EVICTION_LIST : EVICTION_IDLE;
}

/* Removes the hottest candidates from FIRST on, up to half of the space. */
static void retain_hot(struct upload_eviction *eviction, size_t first)
{
	while (eviction->part_count > first) {
		const uint64_t size = eviction->parts[eviction->part_count - 1].size;
		if (eviction->retained + size > eviction->pass.threshold / 2)
			break;
		eviction->retained += size;
		eviction->part_count--;
	}
}

void upload_eviction_listed(struct upload_eviction *eviction, const struct upload_table *table,
			    bool unreachable, uint64_t now_ms)
{
	size_t kept = 0, colder = SIZE_MAX; /* candidates before the first part that is none */
	/* While above the limit, search again for parts that are sealed later. */
	eviction->again = eviction->part_count > 0 || eviction->pass.used > eviction->limit ||
			  eviction->disk_max == UPLOAD_DISK_MAX_AUTO || eviction->shared;
	eviction->listed_ms = now_ms;
	for (size_t i = 0; !unreachable && i < eviction->part_count; i++)
		if (!table || is_evictable(table, &eviction->parts[i]))
			eviction->parts[kept++] = eviction->parts[i];
		else if (colder == SIZE_MAX)
			colder = kept;
	eviction->part_count = kept;
	for (struct source_part *part = eviction->parts; table && kept-- > 0; part++)
		part->ends_in_deltas =
			upload_keeps_deltas(upload_table_find(table, &part->segment));
	eviction->retained = 0;
	if (eviction->uploading)
		retain_hot(eviction, colder);
	if (eviction->part_count > 0 || trouble_of(eviction) != (eviction->reported & TROUBLE_OVER))
		eviction->state = EVICTION_EVICT;
	else
		rest(eviction, now_ms);
}

static void describe(const struct upload_eviction *eviction, struct reterr *ret)
{
	const struct evict_pass *pass = &eviction->pass;

	if (pass->role != EVICT_OWNER)
		(void)reterr_set(ret, -ENOSPC,
				 "nothing can be evicted: segments use %" PRIu64
				 " bytes of disk, and disk_max allows %" PRIu64 ": %s",
				 pass->used, eviction->limit,
				 pass->why.code
					 ? pass->why.text
					 : "they hold metadata, or are not in the bucket yet; see "
					   "`protofs status` on the leader");
	else if (eviction->reported & TROUBLE_OVER)
		(void)reterr_set(
			ret, -ENOSPC,
			"the store uses %" PRIu64 " bytes of disk, more than disk_max (%" PRIu64
			"): the remaining parts are still open or not known to be in the "
			"bucket%s%s",
			pass->used, eviction->limit, pass->why.code ? "; " : "", pass->why.text);
	else
		*ret = pass->why;
}

bool upload_eviction_done(struct upload_eviction *eviction, uint64_t now_ms, struct reterr *ret)
{
	const unsigned before = eviction->reported;

	rest(eviction, now_ms);
	const bool lasts = now_ms >= eviction->trouble_ms + pace_of(eviction)->patience_ms;
	eviction->reported = lasts ? trouble_of(eviction) : 0;
	if (!(eviction->reported & ~before) || eviction->error == -ECANCELED)
		return false;
	describe(eviction, ret);
	return true;
}

void upload_eviction_failed(struct upload_eviction *eviction)
{
	if (eviction->state == EVICTION_EVICT)
		eviction->state = eviction->again ? EVICTION_LIST : EVICTION_IDLE;
}
