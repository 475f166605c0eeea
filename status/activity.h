/*
 * What a mount has done since it began, and the rates between two such samples. The status page,
 * `protofs stats` and the metrics all derive from these counters.
 */
#ifndef PROTOFS_STATUS_ACTIVITY_H
#define PROTOFS_STATUS_ACTIVITY_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

struct json_writer;

/* Four buckets per power of two, from 1 us to 2^26 us (67 s), and one for longer times. */
constexpr int ACTIVITY_BUCKETS = 101;

struct activity {
	uint64_t mounted_ns; /* identifies the mount */
	uint64_t time_ms;    /* of this sample, on the monotonic clock */
	uint64_t bytes_read, bytes_written;
	uint64_t bytes_uploaded, bytes_downloaded; /* these restart at 0 with each role */
	uint64_t fsync_us;                         /* the sum of all latencies */
	uint64_t fsyncs[ACTIVITY_BUCKETS];         /* by activity_bucket() */
};

size_t activity_bucket(uint64_t latency_us);

struct activity_rates {
	double read, write, upload, download; /* bytes a second */
	double fsyncs;                        /* a second */
	double fsync_p50_s, fsync_p99_s;      /* within 25 %; valid only if FSYNCS is not 0 */
};

struct activity_rates activity_rates(const struct activity *before, const struct activity *after);

/* These two write members of the open map. */
void activity_rates_as_json(const struct activity_rates *rates, struct json_writer *w);
void activity_as_json(const struct activity *activity, struct json_writer *w);
[[nodiscard]] int activity_as_metrics(const struct activity *activity, struct buf *out);

/* .ctl/counters: a line "NAME NUMBER" for each counter. */
[[nodiscard]] int activity_as_text(const struct activity *activity, struct buf *out);
/* Skips names that a later version has added. -EBADMSG. */
[[nodiscard]] int activity_parse(const char *text, struct activity *ret);

#endif
