/*
 * Which parts may leave this disk, when it has to have room. Pure, and knows nothing of the plan.
 *
 *   ENOUGH  nobody knows of too much
 *   LOOK    the source is asked for parts, from AFTER_MS on
 *   GIVE    those in PARTS are given up, if the place still has them. Then LOOK, if there was anything to go, or ENOUGH
 */
#ifndef PROTOFS_CLOUD_UPLOAD_EVICTION_H
#define PROTOFS_CLOUD_UPLOAD_EVICTION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "cloud/upload/table.h"

enum {
	UPLOAD_PARTS_MAX = 1024,
	UPLOAD_EVICT_MS = 1000, /* between looks for parts that may go */
	UPLOAD_EVICT_SLOW_MS = 10000,
};

enum upload_room_state { ROOM_ENOUGH, ROOM_LOOK, ROOM_GIVE };

struct upload_room {
	uint64_t disk_max; /* 0: there is no limit, and the state stays ENOUGH */
	enum upload_room_state state;
	bool again; /* of GIVE: LOOK follows */
	uint64_t after_ms;
	bool slowly; /* the place lacks what is in a part, or does not say */
	bool over;   /* the store takes more than disk_max, and nothing more can go */
	bool over_told;
	bool stuck; /* a part should have gone, and cannot */
	bool stuck_told;
	struct source_part parts[UPLOAD_PARTS_MAX];
	size_t part_count;
};

/* More is in the place than before, or more is here. */
void upload_room_wanted(struct upload_room *room);
/* The source told of PARTS: those stay in the list that may go. AWAY: the place answers nobody. */
void upload_room_listed(struct upload_room *room, const struct upload_table *table, bool away,
			uint64_t now_ms);
/* That is done. True: WHY is news. */
bool upload_room_given(struct upload_room *room, uint64_t now_ms);
/* That, or the list, failed. */
void upload_room_failed(struct upload_room *room);

#endif
