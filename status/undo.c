/* Formats the status of the undo snapshots as text, JSON and metrics. */
#include "status/undo.h"

#include <string.h>

#include "base/clock.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"
#include "status/metric.h"

constexpr int NUMBERS = 3;

static void numbers_of(const struct tree_undo_status *status, struct metric ret[static NUMBERS])
{
	const struct metric numbers[NUMBERS] = {
		{"undo_deleted", COUNTER,
		 "How often undo snapshots or kept files were deleted to free space.",
		 status->dropped},
		{"undo_deleted_seconds", GAUGE, "When that last happened, or 0.",
		 (uint64_t)status->dropped_ns / SECOND_NS},
		{"undo_deleted_until_seconds", GAUGE, "When the newest of them was saved, or 0.",
		 (uint64_t)status->dropped_until_ns / SECOND_NS},
	};
	memcpy(ret, numbers, sizeof(numbers));
}

int undo_as_text(const struct tree_undo_status *status, struct buf *out)
{
	char when[UTC_TEXT_SIZE], until[UTC_TEXT_SIZE];

	if (status->dropped_ns == 0)
		return 0;
	return buf_printf(
		out,
		"undo       versions from up to %.19sZ were deleted to free space, last at %.19sZ\n",
		utc_format((uint64_t)status->dropped_until_ns, until),
		utc_format((uint64_t)status->dropped_ns, when));
}

void undo_as_json(const struct tree_undo_status *status, struct json_writer *w)
{
	struct metric numbers[NUMBERS];

	numbers_of(status, numbers);
	metrics_as_json(numbers, NUMBERS, w);
}

int undo_as_metrics(const struct tree_undo_status *status, struct buf *out)
{
	struct metric numbers[NUMBERS];

	numbers_of(status, numbers);
	return metrics_as_text("protofs_", numbers, NUMBERS, out);
}
