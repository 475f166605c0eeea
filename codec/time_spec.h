/*
 * Times as people type them. Case does not matter.
 *
 *	relative	now, 10 minutes ago, an hour ago, 1h30min, -2d, 1.5 days ago
 *	absolute	[DATE] [CLOCK] [ZONE], in the local time zone by default
 *	  DATE		today, yesterday, 2026-01-31, 2026/01/31, 31 Jan 2026, January 31, 2026
 *	  CLOCK		14:00, 14:00:59.5, 2pm, 2:30 pm, noon; midnight by default
 *	  ZONE		Z, UTC, GMT, +01, +0100, -05:00
 *	Unix time	@1769868000, @1769868000.5
 *
 * A spelling with two common readings is refused: a local time that a DST change repeats,
 * 01/02/2026, the unit "m", a bare number, "yesterday" alone, and zone names such as CST.
 */
#ifndef PROTOFS_CODEC_TIME_SPEC_H
#define PROTOFS_CODEC_TIME_SPEC_H

#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"

/* -EINVAL, and ERR says what to write instead. */
MUST_CHECK int time_spec_parse(const char *text, uint64_t now_ns, uint64_t *ret_ns,
			       struct reterr *err);

#endif
