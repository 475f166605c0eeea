/*
 * An owner gives up its bucket. A released store is a clone that has kept its data, so no program
 * and no earlier version writes to it.
 *
 *      store    bucket
 *   1. owner    held       it uploads everything, and checks that the bucket ends with its manifest
 *   2. clone    held       after a crash, this store alone may finish the release, or claim
 *   3. clone    released   any clone may claim, which passes through 2 to 1 (replica_claim)
 */
#ifndef PROTOFS_STORE_ATTACH_RELEASE_H
#define PROTOFS_STORE_ATTACH_RELEASE_H

#include "base/attr.h"
#include "base/reterr.h"

struct settings;
struct store;

/* After store_cloud_claim(): -ENOTSUP the server could let two claims succeed. */
MUST_CHECK int release_check_server(const struct store *store, struct reterr *err);

/* For an open STORE that has no writer left. -EBUSY its bucket lacks something; -EUSERS it is fenced. */
MUST_CHECK int release_check_uploaded(const struct store *store, struct reterr *err);

/*
 * Steps 2 and 3, for a locked STORE without an engine. It is a clone, or has passed that check and was
 * closed without an error. One brief attempt, which may be repeated after any result. A clone that does
 * not hold the bucket has nothing to do. -EUSERS the store is deposed; as attach_explain().
 */
MUST_CHECK int release_closed(const struct store *store, const char *path,
			      const struct settings *settings, struct reterr *err);

/* All steps, for the unmounted store at PATH. */
MUST_CHECK int release_store(const char *path, const struct settings *settings, struct reterr *err);

/*
 * The way back to step 1, in one attempt that may be repeated. It never creates a filesystem or replaces
 * the store. -EUSERS another store holds the bucket; -ESTALE only a mount can claim; as attach_explain().
 */
MUST_CHECK int release_claim_store(const char *path, const struct settings *settings,
				   struct reterr *err);

/* Deletes the upload journal of a locked clone. A crash in step 2 can leave one. */
MUST_CHECK int release_drop_journal(const struct store *store, struct reterr *err);

#endif
