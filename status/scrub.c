/* Formats known damage and the state of the scrub. */
#include "status/scrub.h"

#include <inttypes.h>

#include "base/clock.h"
#include "base/text/text_size.h"
#include "base/text/utc.h"
#include "status/metric.h"

constexpr int FIGURES = 11;
constexpr int OVERDUE_S = 24 * 3600;

[[nodiscard]] static int text_last(const struct scrub_status *status, struct buf *out)
{
	const struct scrub_result *last = &status->last;
	char time[UTC_TEXT_SIZE], a[TEXT_SIZE_LENGTH], b[TEXT_SIZE_LENGTH], c[TEXT_SIZE_LENGTH];

	if (status->ended_ns == 0)
		return buf_append_text(out, "scrub      none yet");
	int r = buf_printf(out, "scrub      %s: %s verified, %s repaired, %s corrupt",
			   utc_format(status->ended_ns, time), text_size(last->verified, a),
			   text_size(last->repaired, b), text_size(last->corrupt, c));
	if (r == 0 && last->skipped)
		r = buf_printf(out, ", %s SKIPPED", text_size(last->skipped, a));
	if (r == 0 && last->bad_blocks)
		r = buf_printf(out, ", %" PRIu64 " bad blocks in the bucket", last->bad_blocks);
	return r;
}

int scrub_as_text(const struct scrub_status *status, struct buf *out)
{
	char time[UTC_TEXT_SIZE], a[TEXT_SIZE_LENGTH], b[TEXT_SIZE_LENGTH];
	const bool overdue = status->due_ns &&
			     status->due_ns / SECOND_NS + OVERDUE_S < clock_wall_ns() / SECOND_NS;

	int r = text_last(status, out);
	if (r == 0 && status->in_progress)
		r = buf_printf(out, "; in progress, at %s", text_size(status->progress_bytes, a));
	if (r == 0 && status->due_ns && (overdue || !status->in_progress))
		r = buf_printf(out, "; %s %.10s", overdue ? "OVERDUE since" : "next on",
			       utc_format(status->due_ns, time));
	if (r == 0 && (status->corrupt_bytes || status->lost_bytes))
		r = buf_printf(out, "\ndamage     %s corrupt, %s lost (see `protofs status -v`)",
			       text_size(status->corrupt_bytes, a),
			       text_size(status->lost_bytes, b));
	return r < 0 ? r : buf_append_text(out, "\n");
}

struct figures {
	struct metric of[FIGURES];
};

static struct figures figures_of(const struct scrub_status *status)
{
	const struct scrub_result *last = &status->last;

	return (struct figures){{
		{"corrupt_bytes", GAUGE, "Bytes known to be corrupt or missing, and not repaired.",
		 status->corrupt_bytes},
		{"lost_bytes", GAUGE, "Bytes that a repair has given up, until they are collected.",
		 status->lost_bytes},
		{"scrub_timestamp_seconds", GAUGE, "When the last scrub ended, or 0.",
		 status->ended_ns / SECOND_NS},
		{"scrub_due_timestamp_seconds", GAUGE,
		 "When the next or running scrub is due, or 0 if none is scheduled.",
		 status->due_ns / SECOND_NS},
		{"scrub_verified_bytes", GAUGE, "Bytes that the last scrub found intact.",
		 last->verified},
		{"scrub_repaired_bytes", GAUGE, "Bytes that the last scrub restored from a copy.",
		 last->repaired},
		{"scrub_corrupt_bytes", GAUGE, "Bytes that the last scrub could not repair.",
		 last->corrupt},
		{"scrub_skipped_bytes", GAUGE, "Bytes that the last scrub could not check.",
		 last->skipped},
		{"scrub_bad_blocks", GAUGE,
		 "Blocks that the last scrub found corrupt in the bucket.", last->bad_blocks},
		{"scrub_in_progress", FLAG, "1 while a background scrub is unfinished.",
		 status->in_progress},
		{"scrub_progress_bytes", GAUGE, "Bytes that the unfinished scrub has verified.",
		 status->progress_bytes},
	}};
}

void scrub_as_json(const struct scrub_status *status, struct json_writer *w)
{
	const struct figures figures = figures_of(status);

	metrics_as_json(figures.of, FIGURES, w);
}

int scrub_as_metrics(const struct scrub_status *status, struct buf *out)
{
	const struct figures figures = figures_of(status);

	return metrics_as_text("protofs_", figures.of, FIGURES, out);
}
