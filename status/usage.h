/* What a bucket holds, and its traffic in the last 24 hours. Only the mount that uploads knows. */
#ifndef PROTOFS_STATUS_USAGE_H
#define PROTOFS_STATUS_USAGE_H

#include <stdint.h>

#include "base/buf.h"

struct json_writer;

struct usage_figure {
	bool known;
	uint64_t bytes; /* as stored: after compression and encryption */
};

struct bucket_usage {
	struct usage_figure live, history, per_day;
	uint64_t downloaded, puts, requests; /* in the same day as PER_DAY */
	uint64_t keep_ms;                    /* bucket_keep, which every store knows */
};

[[nodiscard]] int usage_as_text(const struct bucket_usage *usage, struct buf *out);
/* Writes members of the open map. An unknown figure is null. */
void usage_as_json(const struct bucket_usage *usage, struct json_writer *w);
/* An unknown figure has no sample. */
[[nodiscard]] int usage_as_metrics(const struct bucket_usage *usage, const char *prefix,
				   struct buf *out);

#endif
