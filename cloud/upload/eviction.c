/* Schedules an owner's eviction passes, and chooses their candidates. */
#include "cloud/upload/eviction.h"

void upload_eviction_wanted(struct upload_eviction *eviction)
{
	if (eviction->state == EVICTION_EVICT)
		eviction->again = true;
	else if (eviction->disk_max > 0)
		eviction->state = EVICTION_LIST;
}

void upload_eviction_hasten(struct upload_eviction *eviction, uint64_t at_ms)
{
	upload_eviction_wanted(eviction);
	if (!eviction->slowly && eviction->after_ms > at_ms)
		eviction->after_ms = at_ms;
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
	return same && !s->lost && s->listed_n > 0 && part->away <= s->full &&
	       part->end <= s->listed;
}

void upload_eviction_listed(struct upload_eviction *eviction, const struct upload_table *table,
			    bool unreachable, uint64_t now_ms)
{
	size_t kept = 0;
	/* While above the limit, search again for parts that are sealed later. */
	eviction->again = eviction->part_count > 0 || eviction->over ||
			  eviction->disk_max == UPLOAD_DISK_MAX_AUTO;
	eviction->after_ms = now_ms + UPLOAD_EVICT_MS;
	eviction->over &= !eviction->uploading || eviction->over_reported;
	if (unreachable)
		eviction->part_count = 0;
	for (size_t i = 0; i < eviction->part_count; i++)
		if (is_evictable(table, &eviction->parts[i]))
			eviction->parts[kept++] = eviction->parts[i];
	eviction->part_count = kept;
	if (kept > 0 || eviction->over != eviction->over_reported)
		eviction->state = EVICTION_EVICT;
	else
		eviction->state = eviction->again ? EVICTION_LIST : EVICTION_IDLE;
}

bool upload_eviction_done(struct upload_eviction *eviction, uint64_t now_ms)
{
	const bool news = (eviction->over && !eviction->over_reported) ||
			  (eviction->stuck && !eviction->stuck_reported);
	upload_eviction_failed(eviction);
	if (eviction->slowly)
		eviction->after_ms = now_ms + UPLOAD_EVICT_SLOW_MS;
	eviction->over_reported = eviction->over;
	eviction->stuck_reported = eviction->stuck;
	return news;
}

void upload_eviction_failed(struct upload_eviction *eviction)
{
	if (eviction->state == EVICTION_EVICT)
		eviction->state = eviction->again ? EVICTION_LIST : EVICTION_IDLE;
}
