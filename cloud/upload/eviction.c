#include "cloud/upload/eviction.h"

#include "base/mutation.h"

void upload_room_wanted(struct upload_room *room)
{
	if (room->state == ROOM_GIVE)
		room->again = true;
	else if (room->disk_max > 0)
		room->state = ROOM_LOOK;
}

static bool may_go(const struct upload_table *table, const struct source_part *part)
{
	const struct upload_segment *s = upload_table_find(table, &part->segment);
	/*
	 * Every block that overlaps what leaves is whole or final, and in a manifest. So is the rest, which stays: whoever
	 * lists its bytes again needs the sums of those before.
	 */
	bool same = s && s->here && s->number == part->number;
	bool there = same && !s->lost && s->listed_n > 0 && part->away <= s->full &&
		     part->end <= s->listed;
	return there || mutated(MUTATE_EVICT_UNLISTED);
}

void upload_room_listed(struct upload_room *room, const struct upload_table *table, bool away,
			uint64_t now_ms)
{
	size_t kept = 0;
	/* What is sealed later is looked for again, while there is too much. */
	room->again = room->part_count > 0 || room->over;
	room->after_ms = now_ms + UPLOAD_EVICT_MS;
	if (away)
		room->part_count = 0;
	for (size_t i = 0; i < room->part_count; i++)
		if (may_go(table, &room->parts[i]))
			room->parts[kept++] = room->parts[i];
	room->part_count = kept;
	if (kept > 0 || room->over != room->over_told)
		room->state = ROOM_GIVE;
	else
		room->state = room->again ? ROOM_LOOK : ROOM_ENOUGH;
}

bool upload_room_given(struct upload_room *room, uint64_t now_ms)
{
	const bool news = (room->over && !room->over_told) || (room->stuck && !room->stuck_told);
	upload_room_failed(room);
	if (room->slowly)
		room->after_ms = now_ms + UPLOAD_EVICT_SLOW_MS;
	room->over_told = room->over;
	room->stuck_told = room->stuck;
	return news;
}

void upload_room_failed(struct upload_room *room)
{
	if (room->state == ROOM_GIVE)
		room->state = room->again ? ROOM_LOOK : ROOM_ENOUGH;
}
