/* The activity counters of a mount: their histogram, their rates and their formats. */
#include "status/activity.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/text/decimal.h"
#include "base/text/json_writer.h"
#include "status/metric.h"

/* ---- The histogram ---------------------------------------------------------------------------- */

constexpr int STEPS = 4;
constexpr int LAST = ACTIVITY_BUCKETS - 1;

/* The shortest latency in BUCKET: 0, 1, ... 8, 10, 12, 14, 16, 20, ... */
static uint64_t bucket_start_us(size_t bucket)
{
	return bucket < STEPS ? bucket : (uint64_t)(STEPS + bucket % STEPS) << (bucket / STEPS - 1);
}

size_t activity_bucket(uint64_t latency_us)
{
	size_t doublings = 0;

	if (latency_us >= bucket_start_us(LAST))
		return LAST;
	while (latency_us >> doublings >= (uint64_t)2 * STEPS)
		doublings++;
	return doublings * STEPS + (size_t)(latency_us >> doublings);
}

static uint64_t sum(const uint64_t *counts, size_t buckets)
{
	uint64_t total = 0;

	for (size_t i = 0; i < buckets; i++)
		total += counts[i];
	return total;
}

/* Assumes that the latencies within a bucket are spread evenly. */
static double percentile_s(const uint64_t counts[static ACTIVITY_BUCKETS], unsigned percent)
{
	uint64_t rank = (sum(counts, ACTIVITY_BUCKETS) * percent + 99) / 100;
	size_t i = 0;

	if (rank == 0)
		return 0;
	for (; i < LAST && rank > counts[i]; i++)
		rank -= counts[i];
	const double start_us = (double)bucket_start_us(i);
	if (i == LAST)
		return start_us / 1e6;
	const double width_us = (double)bucket_start_us(i + 1) - start_us;
	return (start_us + width_us * ((double)rank - 0.5) / (double)counts[i]) / 1e6;
}

/* ---- Rates ------------------------------------------------------------------------------------ */

/* A counter that has decreased has restarted at 0. */
static uint64_t increase(uint64_t before, uint64_t after)
{
	return after >= before ? after - before : after;
}

struct activity_rates activity_rates(const struct activity *before, const struct activity *after)
{
	uint64_t fsyncs[ACTIVITY_BUCKETS];

	if (after->time_ms <= before->time_ms)
		return (struct activity_rates){};
	const double seconds = (double)(after->time_ms - before->time_ms) / 1000;
	for (size_t i = 0; i < ACTIVITY_BUCKETS; i++)
		fsyncs[i] = increase(before->fsyncs[i], after->fsyncs[i]);
	return (struct activity_rates){
		.read = (double)increase(before->bytes_read, after->bytes_read) / seconds,
		.write = (double)increase(before->bytes_written, after->bytes_written) / seconds,
		.upload = (double)increase(before->bytes_uploaded, after->bytes_uploaded) / seconds,
		.download = (double)increase(before->bytes_downloaded, after->bytes_downloaded) /
			    seconds,
		.fsyncs = (double)sum(fsyncs, ACTIVITY_BUCKETS) / seconds,
		.fsync_p50_s = percentile_s(fsyncs, 50),
		.fsync_p99_s = percentile_s(fsyncs, 99),
	};
}

void activity_rates_as_json(const struct activity_rates *rates, struct json_writer *w)
{
	json_name_double(w, "read", rates->read, 0);
	json_name_double(w, "write", rates->write, 0);
	json_name_double(w, "upload", rates->upload, 0);
	json_name_double(w, "download", rates->download, 0);
	json_name_double(w, "fsyncs", rates->fsyncs, 3);
	if (rates->fsyncs > 0) {
		json_name_double(w, "fsync_p50_seconds", rates->fsync_p50_s, 6);
		json_name_double(w, "fsync_p99_seconds", rates->fsync_p99_s, 6);
	} else {
		json_name_string(w, "fsync_p50_seconds", nullptr);
		json_name_string(w, "fsync_p99_seconds", nullptr);
	}
}

/* ---- JSON and metrics ------------------------------------------------------------------------- */

constexpr int NUMBERS = 3;

static void numbers_of(const struct activity *activity, struct metric ret[static NUMBERS])
{
	const struct metric numbers[NUMBERS] = {
		{"bytes_read", COUNTER, "Bytes that the kernel has read.", activity->bytes_read},
		{"bytes_written", COUNTER, "Bytes that the kernel has written.",
		 activity->bytes_written},
		{"fsyncs", COUNTER, "Number of fsync calls.",
		 sum(activity->fsyncs, ACTIVITY_BUCKETS)},
	};
	memcpy(ret, numbers, sizeof(numbers));
}

void activity_as_json(const struct activity *activity, struct json_writer *w)
{
	struct metric numbers[NUMBERS];

	numbers_of(activity, numbers);
	metrics_as_json(numbers, NUMBERS, w);
}

/* Prometheus stores a series per bucket, so it gets only the powers of two from 64 us on. */
int activity_as_metrics(const struct activity *activity, struct buf *out)
{
	const uint64_t count = sum(activity->fsyncs, ACTIVITY_BUCKETS);
	struct metric numbers[NUMBERS];

	numbers_of(activity, numbers);
	int r = metrics_as_text("protofs_", numbers, NUMBERS, out);
	if (r == 0)
		r = metric_head("protofs_", "fsync_seconds", HISTOGRAM, "Latency of fsync.", out);
	for (size_t i = activity_bucket(64); r == 0 && i <= LAST; i += STEPS)
		r = buf_printf(out, "protofs_fsync_seconds_bucket{le=\"%.6f\"} %" PRIu64 "\n",
			       (double)bucket_start_us(i) / 1e6, sum(activity->fsyncs, i));
	if (r < 0)
		return r;
	return buf_printf(out,
			  "protofs_fsync_seconds_bucket{le=\"+Inf\"} %" PRIu64 "\n"
			  "protofs_fsync_seconds_sum %.6f\n"
			  "protofs_fsync_seconds_count %" PRIu64 "\n",
			  count, (double)activity->fsync_us / 1e6, count);
}

/* ---- .ctl/counters ---------------------------------------------------------------------------- */

static const struct {
	const char *name;
	size_t offset;
} fields[] = {
	{"mounted_ns", offsetof(struct activity, mounted_ns)},
	{"time_ms", offsetof(struct activity, time_ms)},
	{"bytes_read", offsetof(struct activity, bytes_read)},
	{"bytes_written", offsetof(struct activity, bytes_written)},
	{"bytes_uploaded", offsetof(struct activity, bytes_uploaded)},
	{"bytes_downloaded", offsetof(struct activity, bytes_downloaded)},
	{"fsync_us", offsetof(struct activity, fsync_us)},
};

/* A bucket is named by its start, so that versions with different buckets understand each other. */
static const char bucket_prefix[] = "fsyncs_from_us_";

int activity_as_text(const struct activity *activity, struct buf *out)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(fields); i++) {
		uint64_t value;
		memcpy(&value, (const char *)activity + fields[i].offset, sizeof(value));
		r = buf_printf(out, "%s %" PRIu64 "\n", fields[i].name, value);
	}
	for (size_t i = 0; r == 0 && i < ACTIVITY_BUCKETS; i++)
		if (activity->fsyncs[i] > 0)
			r = buf_printf(out, "%s%" PRIu64 " %" PRIu64 "\n", bucket_prefix,
				       bucket_start_us(i), activity->fsyncs[i]);
	return r;
}

static void set_counter(struct activity *activity, const char *name, size_t length, uint64_t value)
{
	uint64_t start_us;

	for (size_t i = 0; i < ARRAY_SIZE(fields); i++)
		if (strlen(fields[i].name) == length && memcmp(name, fields[i].name, length) == 0)
			memcpy((char *)activity + fields[i].offset, &value, sizeof(value));
	if (strncmp(name, bucket_prefix, strlen(bucket_prefix)) != 0)
		return;
	name += strlen(bucket_prefix);
	if (decimal_take(&name, &start_us) == 0)
		activity->fsyncs[activity_bucket(start_us)] += value;
}

int activity_parse(const char *text, struct activity *ret)
{
	struct activity activity = {};

	while (*text) {
		const char *name = text;
		const size_t length = strcspn(name, " \n");
		uint64_t value;
		if (name[length] != ' ')
			return -EBADMSG;
		text += length + 1;
		if (decimal_take(&text, &value) < 0 || *text != '\n')
			return -EBADMSG;
		text++;
		set_counter(&activity, name, length, value);
	}
	if (activity.mounted_ns == 0)
		return -EBADMSG;
	*ret = activity;
	return 0;
}
