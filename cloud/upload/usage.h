/*
 * The uploader's part in the ledger (cloud/usage/ledger.h): it opens it once the remote is verified,
 * runs the census on a transfer thread, and reports deletions and what has become history. No upload
 * waits for any of it. If the store has no metering wrapper, nothing is booked.
 *
 * The census also feeds the audit (audit.h), for which it is repeated daily, and the sweep (sweep.h).
 * A flush waits for a session's first census only until the remote proves to be large. Of such a
 * remote, a clean stop saves the results (census_file.h), and the next session lists when that is due.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_USAGE_H
#define PROTOFS_CLOUD_UPLOAD_USAGE_H

#include <protofs/block_store.h>

#include "cloud/upload/census_file.h"
#include "cloud/upload/plan/step.h"
#include "cloud/upload/sweep.h"

struct uploader;

struct upload_census {
	enum {
		CENSUS_UNVERIFIED, /* the ledger is closed */
		CENSUS_DUE,        /* from AFTER_MS on */
		CENSUS_RUNNING,
		CENSUS_OVER,
	} state;
	uint64_t number; /* grows when the ledger is closed, which cancels a running census */
	uint64_t after_ms, pause_ms;
	char cursor[BLOCK_KEY_MAX + 1]; /* a retry continues after this key */
	uint64_t listed;                /* keys up to CURSOR */
	enum {
		AWAITED_NOT,
		AWAITED_IF_SMALL,
		AWAITED_WHOLE
	} awaited; /* this attempt, by flushes */
	bool lists_index;
	bool again; /* an audit was requested while it ran */
};

/* What outlasts a census. */
struct upload_usage {
	struct upload_sweep sweep;
	struct census_summary saved; /* by the last session */
	struct buf saved_ledger;     /* likewise; empty once a ledger was opened */
	uint64_t counted_ns;         /* as in SAVED */
	bool large;
	bool requested; /* an audit, before the remote was verified */
};

/* ---- While no thread runs ---- */

void upload_usage_load(struct uploader *uploader);
void upload_usage_save(struct uploader *uploader);
void upload_usage_done(struct upload_usage *usage);

/* ---- With the uploader's lock ---- */

/* The plan has taken the RESULT of a serial STEP. Temporarily releases the lock. */
void upload_usage_follow(struct uploader *uploader, const struct upload_step *step,
			 const struct upload_result *result);
/* Runs the census if it is due, and then returns true. Temporarily releases the lock. */
bool upload_usage_count(struct uploader *uploader);
/* Starts an audit now, for which flushes wait. */
void upload_usage_audit(struct uploader *uploader);
/* The earlier of WAKE_MS and the next census or pass of the indexer. */
uint64_t upload_usage_wake_ms(const struct uploader *uploader, uint64_t now_ms, uint64_t wake_ms);

/* ---- Without it ---- */

/* The layer of STORE whose listings have the stored sizes that the next two functions need. */
struct block_store *upload_usage_stored(struct block_store *store);
/* As block_store_delete_all(). COUNT may be 0. */
[[nodiscard]] int upload_usage_delete(struct block_store *store, const char *const *keys,
				      const uint64_t *sizes, size_t count, struct reterr *err);
/* As ledger_keep_claim(). */
void upload_usage_keep_claim(struct block_store *store, uint64_t n, uint64_t size);

#endif
