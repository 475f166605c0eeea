/* Formats the usage of a bucket. */
#include "status/usage.h"

#include <inttypes.h>

#include "base/text/json_writer.h"
#include "base/text/text_size.h"
#include "status/metric.h"

int usage_as_text(const struct bucket_usage *usage, struct buf *out)
{
	char live[TEXT_SIZE_LENGTH], history[TEXT_SIZE_LENGTH], per_day[TEXT_SIZE_LENGTH];

	int r = usage->live.known ? buf_printf(out, "bucket     %s live, %s of history; ",
					       text_size(usage->live.bytes, live),
					       text_size(usage->history.bytes, history))
				  : buf_append_text(out, "bucket     size unknown; ");
	if (r < 0)
		return r;
	return usage->per_day.known
		       ? buf_printf(out, "uploads %s in the last 24 hours, in %" PRIu64 " PUTs\n",
				    text_size(usage->per_day.bytes, per_day), usage->puts)
		       : buf_append_text(out, "upload rate unknown\n");
}

constexpr int FIGURES = 6;

struct figures {
	struct metric metrics[FIGURES];
	bool known[FIGURES];
};

static struct figures figures_of(const struct bucket_usage *usage)
{
	return (struct figures){
		.metrics = {{"live_bytes", GAUGE,
			     "Stored bytes in the bucket, without its history.", usage->live.bytes},
			    {"history_bytes", GAUGE, "Stored bytes that only bucket_keep retains.",
			     usage->history.bytes},
			    {"daily_upload_bytes", GAUGE,
			     "Stored bytes uploaded in the last 24 hours.", usage->per_day.bytes},
			    {"daily_download_bytes", GAUGE,
			     "Bytes downloaded in the last 24 hours.", usage->downloaded},
			    {"daily_puts", GAUGE, "PUT requests in the last 24 hours.",
			     usage->puts},
			    {"daily_requests", GAUGE, "All requests in the last 24 hours.",
			     usage->requests}},
		.known = {usage->live.known, usage->history.known, usage->per_day.known,
			  usage->per_day.known, usage->per_day.known, usage->per_day.known},
	};
}

void usage_as_json(const struct bucket_usage *usage, struct json_writer *w)
{
	const struct figures figures = figures_of(usage);

	json_name_uint(w, "keep_seconds", usage->keep_ms / 1000);
	for (size_t i = 0; i < FIGURES; i++) {
		if (figures.known[i]) {
			metrics_as_json(&figures.metrics[i], 1, w);
		} else {
			json_key(w, figures.metrics[i].name);
			json_text(w, "null");
		}
	}
}

int usage_as_metrics(const struct bucket_usage *usage, const char *prefix, struct buf *out)
{
	const struct figures figures = figures_of(usage);
	int r = 0;

	for (size_t i = 0; i < FIGURES && r == 0; i++) {
		const struct metric *m = &figures.metrics[i];
		r = figures.known[i] ? metrics_as_text(prefix, m, 1, out)
				     : metric_head(prefix, m->name, m->kind, m->help, out);
	}
	return r;
}
