/*
 * Keeps the remote's atom index (manifest/atom_index.h) up with the manifests. A *pass* over the table
 * runs on one transfer thread: some minutes after a segment has grown, and for a flush or a stop.
 *
 * No commit waits for it, nothing is journaled, and a failure only postpones it. The census (usage.h)
 * tells how far each segment is indexed.
 *
 * All functions need the uploader's lock.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_INDEXER_H
#define PROTOFS_CLOUD_UPLOAD_INDEXER_H

#include <stddef.h>
#include <stdint.h>

#include "base/uuid.h"

constexpr int INDEXER_STALE_MAX = 256; /* the next census finds any others */

struct uploader;

struct upload_indexer {
	bool surveyed; /* the table says what the remote has */
	bool running;
	bool failed;                          /* the last pass */
	uint64_t passes;                      /* that have ended */
	uint64_t due_ms;                      /* of the next pass; UINT64_MAX: there is no work */
	struct uuid stale[INDEXER_STALE_MAX]; /* their index has outlived the bytes */
	size_t stale_count;
};

/* A census begins. Returns whether it must list the index. */
bool indexer_survey_begin(struct uploader *uploader);
/* The census has listed KEY, of any kind. */
void indexer_survey_key(struct uploader *uploader, const char *key);
/* Unless COMPLETE, the index is taken to be current until the next census. */
void indexer_survey_end(struct uploader *uploader, bool complete);

/* A manifest was confirmed. */
void indexer_follow(struct uploader *uploader);
/* Whether a pass is running, or about to start. */
bool indexer_is_busy(const struct uploader *uploader);
/* Starts any pending work now. Returns whether there is something to wait for. */
bool indexer_hurry(struct uploader *uploader);
/* Runs a pass if one is due, and then returns true. Temporarily releases the lock. */
bool indexer_run(struct uploader *uploader);

#endif
