/*
 * Raises inotify events for records that BATCH_PUT has stored, of which the kernel knows nothing. Setting a
 * time through the mount raises one, but costs more than storing a record. So only a few records get an
 * event each. If there are more, each of their directories gets one.
 */
#ifndef PROTOFS_ADMIN_RECORDS_EVENTS_H
#define PROTOFS_ADMIN_RECORDS_EVENTS_H

#include <time.h>

#include "base/hash_table.h"

constexpr int RECORDS_EVENTS_MAX = 100;

/* The changes that have had no event yet. Starts zeroed. */
struct records_events {
	size_t count; /* of records; FIRST is complete only up to RECORDS_EVENTS_MAX */
	struct records_event {
		char *path;
		struct timespec mtime;
	} first[RECORDS_EVENTS_MAX];
	struct hash_table directories;
};

/* TOP is atoms/by-name, and PATH lies below it. MTIME is the time that the record must have, or UTIME_NOW. */
void records_events_add(struct records_events *events, int top, const char *path,
			struct timespec mtime);
/* Raises the events, and leaves EVENTS empty. */
void records_events_raise(struct records_events *events, int top);

#endif
