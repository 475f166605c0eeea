/* The status report of a store, behind `protofs status` and .ctl/{status,stats.json,metrics}. */
#ifndef PROTOFS_STATUS_STATUS_H
#define PROTOFS_STATUS_STATUS_H

#include <stdint.h>

#include "base/buf.h"
#include "engine/engine.h"
#include "status/activity.h"
#include "status/cloud.h"
#include "status/export.h"
#include "status/locks.h"
#include "status/members.h"
#include "status/scrub.h"
#include "status/undo.h"
#include "tree/tree.h"

constexpr int STATUS_TEXT_MAX = 64 << 10;

/* The growth rate of a store. Zero if unknown. */
struct status_growth {
	uint64_t bytes;
	uint64_t interval_ms;
};

/* Estimates the days until the disk is full. False if the rate is zero or unknown. */
bool status_days_left(const struct engine_stats *stats, const struct status_growth *growth,
		      double *ret_days);

/* For a full disk of a store that has a bucket, but does not evict. */
#define STATUS_EVICTION_ADVICE "mount with disk_max=auto to evict data that is in the bucket"
#define STATUS_SNAPSHOT_ADVICE                                                                     \
	"snapshots keep deleted data: see `protofs snapshot delete --dry-run`"

/* What the store is expected to do. */
enum status_role {
	STATUS_WRITER, /* mounted read-write, alone or as the leader */
	STATUS_FOLLOWER,
	STATUS_READER, /* mounted with `ro`, or not mounted */
};

/* A snapshot of everything that is reported about a store. */
struct status_report {
	uint64_t now_ns;             /* wall clock */
	const char *version;         /* of the daemon; nullptr unless mounted */
	uint64_t oldest_snapshot_ns; /* 0: none */
	enum status_role role;
	struct engine_stats stats;
	struct status_growth growth;
	uint32_t format;            /* base/model/format.h */
	bool disk_full;             /* writes or commits fail with ENOSPC */
	bool disk_max_auto;         /* eviction keeps the disk from filling up */
	bool fenced;                /* a program of an earlier role or daemon still exists */
	bool read_from_peers;       /* other members had to supply data that is corrupt here */
	bool metadata_remote;       /* a writer has some metadata only in the cloud */
	bool pins_incomplete;       /* some pinned files may need the bucket */
	bool metadata_large;        /* it takes more than its share of disk_max */
	bool store_missing;         /* the directory of a mounted store is gone */
	bool settings_missing;      /* it has no bucket because its cloud.conf is gone */
	bool writes_lost;           /* the bucket replaced lost bytes, and no peer has later ones */
	bool restore_incomplete;    /* `restore` has lost data, which is not acknowledged */
	struct reterr members_full; /* the followers that cause DISK_FULL; code 0: none */
	struct reterr copy_incomplete; /* what a copy into .protofs/data lacks; code 0: nothing */
	struct reterr metadata_error;  /* why the file metadata is not loaded; code 0: it is */
	struct reterr run_failing;     /* a command of `protofs run`; code 0: none */
	struct reterr run_missing;     /* likewise, one whose supervisor only other members have */
	struct reterr lost_locks;      /* the processes that hold void locks; code 0: none */
	struct reterr dead_mount;      /* how to replace a mount without a daemon; code 0: none */
	struct reterr set_aside;       /* how to see a predecessor's unsent changes; code 0: none */
	struct reterr is_set_aside;    /* the same, if this store is such a predecessor */
	struct reterr hidden_files;    /* what lies beneath the mount; code 0: nothing */
	uint64_t snapshots, segment_number, damaged_ranges; /* for limits.c; zero unless mounted */
	struct export_status export;
	struct scrub_status scrub;
	struct tree_undo_status undo;
	bool has_cloud, has_members; /* whether the next two fields are valid */
	struct cloud_status cloud;
	struct members_status members;
	struct locks_status locks;
	const char *records_directory; /* relative to the mountpoint; nullptr unless mounted */
	uint64_t pinned_bytes;         /* of removed segments that a copy in progress still reads */
	bool has_usage;                /* whether the next two fields are valid */
	struct tree_usage usage;
	uint64_t atom_bytes;
	uint64_t dead_atom_bytes;    /* of those, by the last `protofs gc --atoms` */
	uint64_t unnamed_atom_bytes; /* of the others, those of replaced or removed records */
	struct tree_quota quota;     /* zero if there is none, or if the usage is unknown */
	struct activity activity;    /* zero unless the store is mounted */
};

/* Adds TREE's usage to REPORT, unless its metadata is damaged or remote. May read the disk. */
void status_count_files(struct status_report *report, const struct engine *e, struct tree *tree);

/* Each appends to OUT. -ENOMEM; -EFBIG. */
[[nodiscard]] int status_as_text(const struct status_report *report, struct buf *out);
[[nodiscard]] int status_as_json(const struct status_report *report, struct buf *out);
[[nodiscard]] int status_as_metrics(const struct status_report *report, struct buf *out);

/* Samples of the store's size, taken on status requests, at most hourly. Not thread-safe. */
constexpr int STATUS_SAMPLES_MAX = 25;

struct status_history {
	struct status_sample {
		uint64_t time_ms;
		uint64_t bytes;
	} samples[STATUS_SAMPLES_MAX]; /* a ring: sample n is at n % MAX */
	uint64_t count;                /* taken so far */
};

/* BYTES is the store's size at NOW_MS of the monotonic clock. */
void status_sample(struct status_history *history, uint64_t now_ms, uint64_t bytes);

/* Growth since the newest day-old sample, or else the oldest. Unknown for the first hour. */
struct status_growth status_growth(const struct status_history *history, uint64_t now_ms,
				   uint64_t bytes);

#endif
