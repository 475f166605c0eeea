/*
 * A segment's origin, and what follows from it. It does not say where the bytes are: locate.h does.
 *
 *   origin      the segment                                       flags in the catalogue
 *   OWN         was written here, or copied from a leader         REMOTE, once a part was evicted
 *   INHERITED   was found in the bucket, or given up to a later   INHERITED
 *               owner
 *   SHED        was wholly evicted, and then lost its tables      INHERITED and REMOTE
 *
 * No segment becomes OWN again while the engine is open. Only the owner of SEALING changes the origin.
 */
#ifndef PROTOFS_ENGINE_SEGMENT_ORIGIN_H
#define PROTOFS_ENGINE_SEGMENT_ORIGIN_H

#include "engine/engine.h"

enum segment_origin { ORIGIN_OWN, ORIGIN_INHERITED, ORIGIN_SHED };

enum segment_origin origin_of_flags(unsigned flags);
/* Segment locked: its CATALOGUE_INHERITED and CATALOGUE_REMOTE. */
unsigned origin_flags(const struct engine_segment *segment);
/* Owns SEALING, no lock held: durably changes the origin of a sealed segment to INHERITED. */
[[nodiscard]] int origin_record_inherited(struct engine_segment *segment);

/* Whether its origin permits appends. Otherwise the bucket has all of it, and sets its length. */
bool segment_may_grow(const struct engine_segment *segment);
/*
 * Whether its parts are mere copies of the bucket's bytes. The catalogue does not record them, and
 * one that is missing or has a bad table is absent, not corrupt.
 */
bool segment_parts_are_copies(const struct engine_segment *segment);
/* Whether such copies belong on this disk. Those of a shed segment were given up for space. */
bool segment_wants_copies(const struct engine_segment *segment);

#endif
