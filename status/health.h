/*
 * The health of a store. health_evaluate() alone decides it, for `protofs status`, the files in
 * .ctl/, the metrics, the status page and /healthz.
 */
#ifndef PROTOFS_STATUS_HEALTH_H
#define PROTOFS_STATUS_HEALTH_H

#include "base/buf.h"
#include "base/reterr.h"

struct json_writer;
struct status_report;

enum health_state {
	HEALTH_OK,
	HEALTH_DEGRADED, /* fsync succeeds, but redundancy is reduced or an operator has to act */
	HEALTH_FAILED,   /* fsync fails or blocks, or reads do not return the current data */
	HEALTH_STATES,
};

/* Those that fail a store come first. health.c has the name, state and summary of each. */
enum health_reason {
	HEALTH_DEAD_MOUNT,
	HEALTH_NO_LEADER,
	HEALTH_ROLE_CHANGE,
	HEALTH_LEARNER,
	HEALTH_BEHIND,
	HEALTH_NO_QUORUM,
	HEALTH_OLD_PROGRAM,
	HEALTH_LOCKS_LOST,
	HEALTH_STORE_MISSING,
	HEALTH_DAMAGED,
	HEALTH_METADATA_UNAVAILABLE,
	HEALTH_READ_ONLY,
	HEALTH_DISK_FULL,
	HEALTH_DISK_MAX,
	HEALTH_CLOUD_BLOCKS_FSYNC,
	HEALTH_CORRUPT,
	HEALTH_CLOUD_ERROR,
	HEALTH_CLOUD_CORRUPT,
	HEALTH_CLOUD_CREDENTIALS,
	HEALTH_CLOUD_KEY,
	HEALTH_CLOUD_INCOMPLETE,
	HEALTH_UPLOAD_PAUSED,
	HEALTH_CLOUD_UNSET,
	HEALTH_SETTINGS_MISSING,
	HEALTH_STALE,
	HEALTH_MEMBER_UNREACHABLE,
	HEALTH_MEMBER_BEHIND,
	HEALTH_SINGLE_COPY,
	HEALTH_NO_FAILOVER,
	HEALTH_CLUSTER_MISMATCH,
	HEALTH_RUN_FAILING,
	HEALTH_RUN_MISSING,
	HEALTH_NFS_DOWN,
	HEALTH_REPLICA_DAMAGED,
	HEALTH_METADATA_REMOTE,
	HEALTH_METADATA_LARGE,
	HEALTH_PINS_INCOMPLETE,
	HEALTH_DISK_FILLING,
	HEALTH_NEAR_LIMIT,
	HEALTH_COPY_INCOMPLETE,
	HEALTH_RESTORE_INCOMPLETE,
	HEALTH_WRITES_LOST,
	HEALTH_SET_ASIDE,
	HEALTH_HIDDEN_FILES,
	HEALTH_REASONS,
};

struct health {
	enum health_state state; /* the worst of the reasons that apply */
	struct {
		bool applies;
		char cause[RETERR_TEXT_SIZE]; /* may be empty; may name files, buckets and hosts */
	} reasons[HEALTH_REASONS];
};

void health_evaluate(const struct status_report *report, struct health *ret);

/* Appends one line: "ok", or the state and its reasons, optionally with their CAUSES. */
[[nodiscard]] int health_as_text(const struct health *health, bool causes, struct buf *out);
/* Writes the member "health" of the open map. */
void health_as_json(const struct health *health, struct json_writer *w);
[[nodiscard]] int health_as_metrics(const struct health *health, struct buf *out);

/* What may help on a full disk; "" if there is nothing to say. */
const char *health_space_advice(bool could_evict, bool has_snapshots);

/* limits.c: the fixed limits that a store can grow towards. Health warns from three quarters of each. */

/* If a limit is near, says which is nearest, and what to do. */
bool limits_find_near(const struct status_report *report, char ret[static RETERR_TEXT_SIZE]);

#endif
