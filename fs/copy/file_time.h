/*
 * The time of a record's file in a copy. rsync skips a file whose size and second are unchanged, so
 * two versions of a record must never show the same second, whatever times programs have given them.
 *
 * Time is cut into periods of two seconds. A file shows the even second that begins the period in which
 * its link last changed. If that period may not be over, the version is *recent*, and shows the odd
 * second before it. If another copy has used that second for other versions, it shows an earlier
 * second that follows from its pointer. Only that last case sets a time back, as `rsync -u` would notice.
 */
#ifndef PROTOFS_FS_COPY_FILE_TIME_H
#define PROTOFS_FS_COPY_FILE_TIME_H

#include "base/clock.h"
#include "base/hash.h"
#include "engine/engine.h"

struct file_times {
	uint64_t recent_s; /* even; versions from then on are recent */
	bool owns_second;  /* the one before RECENT_S */
};

static inline uint64_t file_time_period(int64_t time_ns)
{
	return time_ns > 0 ? (uint64_t)time_ns / SECOND_NS / 2 * 2 : 0;
}

/* A change is visible a moment after its time. */
static inline uint64_t file_time_recent_at(int64_t now_ns)
{
	return file_time_period(now_ns - SECOND_NS);
}

static inline bool file_time_is_recent(const struct file_times *times, int64_t changed_ns)
{
	return file_time_period(changed_ns) >= times->recent_s;
}

/* In seconds, and never 0. */
static inline uint64_t file_time_of(const struct file_times *times, int64_t changed_ns,
				    const struct engine_pointer *atom)
{
	constexpr uint64_t CHOICES = 1 << 24;

	const bool is_recent = file_time_is_recent(times, changed_ns);
	const uint64_t earlier = times->owns_second ? 0
						    : 1 + hash64_of(atom, sizeof(*atom)) % CHOICES;
	const uint64_t back = is_recent ? 1 + 2 * earlier : 0;
	const uint64_t from = is_recent && times->owns_second ? times->recent_s
							      : file_time_period(changed_ns);

	return from > back ? from - back : 1 + back; /* the latter for a clock near 1970 */
}

#endif
