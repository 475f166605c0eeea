/* A figure in a status report. One table feeds both JSON and Prometheus, so they agree. */
#ifndef PROTOFS_STATUS_METRIC_H
#define PROTOFS_STATUS_METRIC_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

enum metric_kind {
	GAUGE,
	COUNTER,   /* NAME_total in Prometheus */
	FLAG,      /* a gauge of 0 or 1; a boolean in JSON */
	HISTOGRAM, /* only for metric_head() */
};

struct metric {
	const char *name;
	enum metric_kind kind;
	const char *help;
	uint64_t value;
};

struct json_writer;

/* Writes members of the open map. Errors stick in W. */
void metrics_as_json(const struct metric *metrics, size_t count, struct json_writer *w);

/* For Prometheus, with PREFIX before each name. */
[[nodiscard]] int metrics_as_text(const char *prefix, const struct metric *metrics, size_t count,
				  struct buf *out);
/* Only the lines HELP and TYPE, for a metric that has labels or a fraction. */
[[nodiscard]] int metric_head(const char *prefix, const char *name, enum metric_kind kind,
			      const char *help, struct buf *out);

#endif
