/* Writes tables of metrics as JSON members or in the Prometheus text format. */
#include "status/metric.h"

#include <inttypes.h>

#include "base/text/json_writer.h"

void metrics_as_json(const struct metric *metrics, size_t count, struct json_writer *w)
{
	for (const struct metric *m = metrics; m < metrics + count; m++) {
		if (m->kind == FLAG)
			json_name_bool(w, m->name, m->value != 0);
		else
			json_name_uint(w, m->name, m->value);
	}
}

static const char *suffix_of(enum metric_kind kind)
{
	return kind == COUNTER ? "_total" : "";
}

int metric_head(const char *prefix, const char *name, enum metric_kind kind, const char *help,
		struct buf *out)
{
	static const char *const types[] = {
		[GAUGE] = "gauge", [COUNTER] = "counter", [FLAG] = "gauge", [HISTOGRAM] = "histogram"};
	const char *suffix = suffix_of(kind);

	return buf_printf(out, "# HELP %s%s%s %s\n# TYPE %s%s%s %s\n", prefix, name, suffix, help,
			  prefix, name, suffix, types[kind]);
}

int metrics_as_text(const char *prefix, const struct metric *metrics, size_t count, struct buf *out)
{
	int r = 0;

	for (const struct metric *m = metrics; r == 0 && m < metrics + count; m++) {
		r = metric_head(prefix, m->name, m->kind, m->help, out);
		if (r == 0)
			r = buf_printf(out, "%s%s%s %" PRIu64 "\n", prefix, m->name,
				       suffix_of(m->kind), m->value);
	}
	return r;
}
