/* The state of a store's uploader, backend and block cache, as plain data. store/ fills it. */
#ifndef PROTOFS_STATUS_CLOUD_H
#define PROTOFS_STATUS_CLOUD_H

#include <stdint.h>

#include <protofs/block_store.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "status/usage.h"

struct json_writer;

constexpr int CLOUD_URL_SIZE = 256;

/* The values pass between members. */
enum cloud_state {
	CLOUD_IDLE,      /* everything is uploaded */
	CLOUD_BUSY,      /* uploading */
	CLOUD_WAITING,   /* the remote is unreachable; retried with backoff */
	CLOUD_PAUSED,    /* the remote refuses requests; retried periodically */
	CLOUD_FENCED,    /* another store owns the remote */
	CLOUD_FAILED,    /* local or remote data is corrupt */
	CLOUD_READING,   /* nothing is uploaded: the mount is read-only */
	CLOUD_UNMOUNTED, /* nothing is uploaded: the store is not mounted */
	CLOUD_FOLLOWING, /* nothing is uploaded: the mount is a read replica */
	CLOUD_STATES,
};

/* The download of inherited data. */
enum cloud_download {
	CLOUD_DOWNLOAD_IDLE,
	CLOUD_DOWNLOAD_RUNNING,
	CLOUD_DOWNLOAD_NO_ROOM,
	CLOUD_DOWNLOAD_RETRYING,
};

struct cloud_status {
	char url[CLOUD_URL_SIZE];
	const char *durability; /* what fsync waits for: "local", "quorum" or "cloud" */
	enum cloud_state state;
	bool encrypted, compressed;

	uint64_t bytes_behind; /* written but not yet uploaded */
	/* Age of the oldest of them. On a read replica: since it last had the newest manifest. */
	uint64_t ms_behind;
	bool stale; /* a read replica fails to follow, or has not caught up yet */
	struct reterr
		corrupt; /* what a read or the audit has found wrong in the bucket; code 0: nothing */
	uint64_t bytes_uploaded, blocks_uploaded, deltas_uploaded, manifests; /* since the mount */
	uint64_t manifest; /* number of the newest; 0 none */
	uint64_t root_seq; /* the newest uploaded root; 0 none */
	bool root_behind;  /* CLOUD_UNMOUNTED only: the store has a newer root */
	uint64_t in_flight;
	uint64_t segments, segments_max;          /* that the uploader keeps in memory */
	uint64_t segments_removed, bytes_removed; /* awaiting deletion from the remote */
	uint64_t retry_ms;                        /* until the next attempt; 0: none is planned */
	struct reterr error;                      /* code 0: none */
	bool conditional;                         /* the remote supports conditional writes */

	uint64_t audit_ns; /* when the last audit ended; 0: none since the mount */
	/* Segments with missing or corrupt objects, plus one for a broken chain: then, and now. */
	uint64_t audit_problems, unrepaired;

	struct block_store_status remote;
	struct bucket_usage usage;

	enum cloud_download download;
	uint64_t download_pending, downloaded; /* bytes; the latter since the mount */

	uint64_t cache_hits, cache_misses, cache_evictions, cache_damaged; /* since the mount */
	uint64_t cache_blocks, cache_bytes, cache_size_max, cache_read_ahead, cache_from_peers;
};

/*
 * Turns the state into CLOUD_WAITING if the backend's requests hang or are all being retried, long
 * before the uploader sees them fail. NOW_MS is from the monotonic clock.
 */
void cloud_status_detect_outage(struct cloud_status *status, uint64_t now_ms);

/* As in JSON. */
const char *cloud_state_name(enum cloud_state state);
/* Whether the upload makes no progress in that state. */
bool cloud_state_is_stalled(enum cloud_state state);

/* Whether it is the cloud of a mount that uploads nothing. */
bool cloud_status_only_reads(const struct cloud_status *status);

/* The uploader's current error, or else the backend's. nullptr if there is none. */
const struct reterr *cloud_status_error(const struct cloud_status *status);

/* Each appends to OUT or W. -ENOMEM; -EFBIG. */
[[nodiscard]] int cloud_status_as_text(const struct cloud_status *status, struct buf *out);
/* The cloud's lines in .ctl/status. */
[[nodiscard]] int cloud_status_as_summary(const struct cloud_status *status, struct buf *out);
/* Writes the member "cloud" of the open map; null if STATUS is nullptr. */
[[nodiscard]] int cloud_status_as_json(const struct cloud_status *status, struct json_writer *w);
[[nodiscard]] int cloud_status_as_metrics(const struct cloud_status *status, struct buf *out);
/* Writes the member "error" of the open map; null if ERROR is nullptr. */
int cloud_error_as_json(const struct reterr *error, struct json_writer *w);
/* The line in .ctl/errors for the current error, if there is one. */
[[nodiscard]] int cloud_status_as_error(const struct cloud_status *status, struct buf *out);

#endif
