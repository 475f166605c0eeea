/*
 * Times as people type them, and as date(1), ls, stat and git print them. Case does not matter.
 *
 *	relative	now, 10 minutes ago, an hour ago, 1h30min, -2d, 1.5 days ago
 *	absolute	[WEEKDAY] [DATE] [CLOCK] [ZONE], in the local time zone by default
 *	  DATE		today, yesterday, 2026-01-31, 2026/01/31, 31 Jan 2026, January 31, 2026
 *			Jan 31, 31 Jan: the year follows CLOCK or ZONE, or is the latest possible
 *	  CLOCK		14:00, 14:00:59.5, 2pm, 2:30 pm, noon; midnight by default
 *	  ZONE		Z, UTC, GMT, +01, +0100, -05:00, or the local abbreviation at that time
 *	recent		01-31 14:00, in the last six months
 *	snapshot name	undo-2026-01-31T14-00-59Z, with any prefix
 *	Unix time	@1769868000, @1769868000.5; also without the @, if it has passed
 *
 * A spelling with two common readings is refused: a local time that a DST change repeats,
 * 01/02/2026, the unit "m", another bare number, "yesterday" alone, and other zones' abbreviations.
 */
#ifndef PROTOFS_CODEC_TIME_SPEC_H
#define PROTOFS_CODEC_TIME_SPEC_H

#include <stdint.h>

#include "base/reterr.h"

/* -EINVAL, and ERR says what to write instead. */
[[nodiscard]] int time_spec_parse(const char *text, uint64_t now_ns, uint64_t *ret_ns,
				  struct reterr *err);

/* Whether TEXT is the name of a dated snapshot. Its time may lie just before that snapshot. */
bool time_spec_is_name(const char *text);

constexpr int TIME_SPEC_SIZE = 48;

/*
 * Writes local time as "2026-01-31 14:00:59", with DIGITS (0 to 9) truncated decimals, and returns
 * TEXT. The UTC offset follows only if a DST change repeats that time, so time_spec_parse() reads it.
 */
char *time_spec_format(uint64_t time_ns, unsigned digits, char text[static TIME_SPEC_SIZE]);

#endif
