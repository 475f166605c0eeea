/*
 * The UUID of a *remnant*: a segment with the live atoms of a compacted one, its *origin*
 * (engine/compact.h). The UUID tells both facts, so a list of segments needs no other field.
 *
 *    0  8     the key: the first bytes of the XXH3-128 of the origin, except for byte 6
 *    6  u8    0x80, plus 8 if file copies show its atoms as files, plus three random bits
 *    8  4     as in a random UUID
 *   12  u32   the first bytes of the XXH3-128 of [0, 12)
 */
#ifndef PROTOFS_BASE_MODEL_REMNANT_H
#define PROTOFS_BASE_MODEL_REMNANT_H

#include "base/uuid.h"

[[nodiscard]] int remnant_uuid(const struct uuid *origin, bool loose, struct uuid *ret);
bool uuid_is_remnant(const struct uuid *uuid);
bool uuid_is_loose_remnant(const struct uuid *uuid);
/* The key in the UUID of REMNANT, and the key that the remnants of ORIGIN have. */
uint64_t remnant_key(const struct uuid *remnant);
uint64_t remnant_key_of_origin(const struct uuid *origin);
/* Compares only the keys. The remnant's table has the whole UUID of its origin. */
bool uuid_is_remnant_of(const struct uuid *uuid, const struct uuid *origin);

#endif
