/*
 * Chooses what a manifest lists beside its round's changes. Pure.
 *
 *    nothing      most manifests
 *    a run        every UPLOAD_RUN_EVERY manifests: all that changed after an earlier run
 *    a full list  now and then. Earlier manifests can then be pruned, and tombstones dropped
 *    a slice      one part of a full list that is too long for one manifest (manifest.h)
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_LISTS_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_LISTS_H

#include "cloud/upload/journal.h"

struct upload_plan;

/* 0: there is none. */
uint64_t upload_newest_run(const struct upload_chain *chain);

/*
 * Sets SINCE and SLICE of the draft, which lists CHANGES segments. ALL: no other has changed.
 * WHOLE: it closes a round that has missed nothing. -E2BIG too many runs.
 */
[[nodiscard]] int upload_choose_list(struct upload_plan *plan, size_t changes, bool all,
				     bool whole);
/*
 * How many segments that await deletion a full list can repeat. The journal has the others, and a
 * new owner finds them as unlisted.
 */
uint64_t upload_waiting_max(const struct upload_plan *plan, uint64_t changes);

#endif
