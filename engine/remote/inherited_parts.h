/*
 * The parts of an inherited segment. They cover it without gaps, and each is in one of these states:
 *
 *            download              eviction               shedding
 *    BARE  ------------>  LOCAL  ------------>  EVICTED  ---------->  BARE, with CATALOGUE_REMOTE
 *          <------------
 *           bad table
 *
 * Only the first state is downloaded, so a download never undoes an eviction. The segment stays
 * inherited for the catalogue, the uploader and peers. Versions before 0.5.0 ignore its files.
 *
 * The list changes under the segment's lock, while no other thread owns SEALING.
 */
#ifndef PROTOFS_ENGINE_REMOTE_INHERITED_PARTS_H
#define PROTOFS_ENGINE_REMOTE_INHERITED_PARTS_H

#include "engine/core.h"

/* At open: replaces the one bare part by those that the disk has. */
MUST_CHECK int inherited_parts_load(struct engine_segment *segment);
/* The size of its bare parts. Takes the lock. */
uint64_t inherited_parts_bare_size(struct engine_segment *segment);
/* Owns SEALING: BARE is now a sealed part up to END. -ENOMEM. */
MUST_CHECK int inherited_parts_add(struct engine_segment *segment, struct part *bare, uint64_t end);
/* Exchanges the reference to *PART, whose files are unusable, for one to a bare part. -ENOMEM. */
MUST_CHECK int inherited_parts_bypass(struct engine_segment *segment, struct part **part,
				      const struct reterr *why);
/* Owns SEALING: durably deletes all its files, which leaves one bare part. */
MUST_CHECK int inherited_parts_drop(struct engine_segment *segment);

#endif
