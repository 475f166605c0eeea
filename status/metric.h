/* The numbers of a status. JSON and Prometheus get them from one table, and so say the same. */
#ifndef PROTOFS_STATUS_METRIC_H
#define PROTOFS_STATUS_METRIC_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"

enum metric_kind {
	GAUGE,
	COUNTER, /* Prometheus has it as NAME_total */
	FLAG,    /* a gauge of 0 or 1, which JSON has as false or true */
};

struct metric {
	const char *name;
	enum metric_kind kind;
	const char *help;
	uint64_t value;
};

struct json_writer;

/* As members of the map that is open. W keeps an error. */
void metrics_as_json(const struct metric *metrics, size_t count, struct json_writer *w);

/* For Prometheus, with PREFIX before each name. */
MUST_CHECK int metrics_as_text(const char *prefix, const struct metric *metrics, size_t count,
			       struct buf *out);
/* Only the lines HELP and TYPE, for a metric that has labels or a fraction. */
MUST_CHECK int metric_head(const char *prefix, const char *name, enum metric_kind kind,
			   const char *help, struct buf *out);

#endif
