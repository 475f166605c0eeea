/* What the uploader's journal knows of a store's segments that its disk may have lost. */
#ifndef PROTOFS_STORE_CLOUD_WITNESS_H
#define PROTOFS_STORE_CLOUD_WITNESS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"

struct engine;
struct store_cloud;

/*
 * For an engine that was opened with `witnesses`, before anybody appends: what a torn tail has lost comes
 * back from the cloud, which nobody speaks to if nothing is missing. What cannot be had leaves ENGINE
 * read-only, and is no error: engine_stats has the reason. Nor is a damaged journal.
 */
MUST_CHECK int cloud_witness_restore(struct engine *engine, struct reterr *err);

/*
 * Before that, for an engine with a CLOUD: where a repair has cut the journal, the cloud is asked what it has. While it
 * cannot be, ENGINE is read-only: what is appended behind a lost tail keeps it from coming back.
 */
MUST_CHECK int cloud_witness_learn(struct engine *engine, struct store_cloud *cloud,
				   struct reterr *err);

#endif
