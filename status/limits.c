/* Compares a status report with the limits. docs/reference/limits.md lists them. */
#include "status/health.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/segment_ranges.h"
#include "engine/age.h"
#include "status/status.h"

constexpr int NEAR_PERCENT = 75;

struct limit {
	uint64_t used, max; /* MAX 0: it does not apply */
	const char *what, *remedy;
};

static uint64_t percent_of(const struct limit *limit)
{
	return limit->max > 0 ? 100 * limit->used / limit->max : 0;
}

bool limits_find_near(const struct status_report *report, char ret[static RETERR_TEXT_SIZE])
{
	const struct limit limits[] = {
		{report->cloud.segments, report->cloud.segments_max, "segments in the bucket",
		 "delete snapshots and run `protofs gc`, or move data to another filesystem"},
		{report->snapshots, TREE_SNAPSHOTS_MAX, "snapshots",
		 "delete some, or let the schedule keep fewer"},
		{report->segment_number, ENGINE_NUMBER_MAX, "segment numbers",
		 "unmount and mount again, which frees the unused ones"},
		{report->damaged_ranges, SEGMENT_RANGES_MAX, "corrupt or lost ranges",
		 "restore or delete the files that `protofs status -v` names, and run `protofs gc`"},
	};
	const struct limit *nearest = &limits[0];

	for (size_t i = 1; i < ARRAY_SIZE(limits); i++)
		if (percent_of(&limits[i]) > percent_of(nearest))
			nearest = &limits[i];
	if (percent_of(nearest) < NEAR_PERCENT)
		return false;
	(void)snprintf(ret, RETERR_TEXT_SIZE, "%" PRIu64 " of %" PRIu64 " %s: %s", nearest->used,
		       nearest->max, nearest->what, nearest->remedy);
	return true;
}
