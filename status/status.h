/*
 * The state of a store as text for people, as JSON and for Prometheus: .ctl/status,
 * .ctl/stats.json, .ctl/metrics and `protofs status`.
 */
#ifndef PROTOFS_STATUS_STATUS_H
#define PROTOFS_STATUS_STATUS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "engine/engine.h"
#include "status/cloud.h"
#include "status/members.h"

enum { STATUS_TEXT_MAX = 64 << 10 };

/* How fast the store grows. A zeroed one: not known. */
struct status_growth {
	uint64_t bytes;
	uint64_t interval_ms; /* in which it grew by them */
};

/* In how many days what is free will be used up. False: not known, or it does not grow. */
bool status_days_left(const struct engine_stats *stats, const struct status_growth *growth,
		      double *ret_days);

/* What the store is expected to do. */
enum status_role {
	STATUS_WRITER, /* mounted read-write, alone or as the leader */
	STATUS_FOLLOWER,
	STATUS_READER, /* mounted with `ro`, or not mounted */
};

/* A snapshot of everything that is reported about a store. */
struct status_report {
	uint64_t now_ns; /* wall clock */
	enum status_role role;
	struct engine_stats stats;
	struct status_growth growth;
	bool disk_full;               /* writes or commits fail with ENOSPC */
	bool read_from_peers;         /* other members had to supply data that is corrupt here */
	struct reterr metadata_error; /* why the file metadata is not loaded; code 0: it is */
	bool has_cloud, has_members;  /* whether the next two fields are valid */
	struct cloud_status cloud;
	struct members_status members;
};

/* Each appends to OUT. -ENOMEM; -EFBIG. */
MUST_CHECK int status_as_text(const struct status_report *report, struct buf *out);
MUST_CHECK int status_as_json(const struct status_report *report, struct buf *out);
MUST_CHECK int status_as_metrics(const struct status_report *report, struct buf *out);

/*
 * What a daemon remembers to know today's rate: bytes appended, sampled at most once an hour,
 * whenever somebody asks. Not thread-safe. A zeroed one is empty; begin it with a sample of 0
 * bytes.
 */
enum { STATUS_SAMPLES_MAX = 25 };

struct status_history {
	struct status_sample {
		uint64_t time_ms;
		uint64_t bytes;
	} samples[STATUS_SAMPLES_MAX]; /* a ring: sample n is at n % MAX */
	uint64_t count;                /* taken so far */
};

/* BYTES are those appended so far, at NOW_MS of the monotonic clock. */
void status_sample(struct status_history *history, uint64_t now_ms, uint64_t bytes);

/*
 * The growth from the youngest sample that is at least a day old, or else from the oldest one,
 * until now. Not known within the first minute.
 */
struct status_growth status_growth(const struct status_history *history, uint64_t now_ms,
				   uint64_t bytes);

#endif
