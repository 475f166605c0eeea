/* Formats the status of the undo snapshots as text, JSON and metrics. */
#include "status/undo.h"

#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"
#include "status/metric.h"

constexpr int NUMBERS = 5;

static uint64_t resume_seconds(const struct tree_undo_status *status)
{
	return (status->resume_in_ms + 999) / 1000;
}

static void numbers_of(const struct tree_undo_status *status, struct metric ret[static NUMBERS])
{
	const struct metric numbers[NUMBERS] = {
		{"rescues_suspended_seconds", GAUGE,
		 "Time until snapshots are taken before deletions again, or 0.",
		 resume_seconds(status)},
		{"rescues_refused_seconds", GAUGE,
		 "When a program that had used up its allowance last destroyed work under a second old, or 0.",
		 (uint64_t)status->refused_ns / SECOND_NS},
		{"undo_deleted", COUNTER, "Undo snapshots that were deleted to free space.",
		 status->dropped},
		{"undo_deleted_seconds", GAUGE, "When that last happened, or 0.",
		 (uint64_t)status->dropped_ns / SECOND_NS},
		{"undo_deleted_until_seconds", GAUGE, "When the newest of them was taken, or 0.",
		 (uint64_t)status->dropped_until_ns / SECOND_NS},
	};
	memcpy(ret, numbers, sizeof(numbers));
}

int undo_as_text(const struct tree_undo_status *status, struct buf *out)
{
	char when[UTC_TEXT_SIZE], until[UTC_TEXT_SIZE];
	int r = 0;

	if (status->rescues == TREE_RESCUES_SUSPENDED)
		r = buf_printf(
			out,
			"rescues    SUSPENDED for %" PRIu64
			" s: deletions are not saved, because they kept taking too much space\n",
			resume_seconds(status));
	else if (status->rescues == TREE_RESCUES_FAILING)
		r = buf_printf(out, "rescues    FAILING: the last deletion was not saved: %s\n",
			       strerror(-status->error));
	if (r == 0 && status->dropped_ns != 0)
		r = buf_printf(
			out,
			"undo       snapshots from up to %.19sZ were deleted to free space, last at %.19sZ\n",
			utc_format((uint64_t)status->dropped_until_ns, until),
			utc_format((uint64_t)status->dropped_ns, when));
	return r;
}

void undo_as_json(const struct tree_undo_status *status, struct json_writer *w)
{
	static const char *const names[] = {[TREE_RESCUES_OFF] = "off",
					    [TREE_RESCUES_ON] = "on",
					    [TREE_RESCUES_SUSPENDED] = "suspended",
					    [TREE_RESCUES_FAILING] = "failing"};
	struct metric numbers[NUMBERS];

	json_name_string(w, "rescues", names[status->rescues]);
	numbers_of(status, numbers);
	metrics_as_json(numbers, NUMBERS, w);
}

int undo_as_metrics(const struct tree_undo_status *status, struct buf *out)
{
	struct metric numbers[NUMBERS];

	numbers_of(status, numbers);
	return metrics_as_text("protofs_", numbers, NUMBERS, out);
}
