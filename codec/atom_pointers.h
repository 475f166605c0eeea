/*
 * Finds the pointers in an atom. A pointer is a map, at any depth, with a UUID as "transaction_id"
 * and an "offset". It may have other members.
 */
#ifndef PROTOFS_CODEC_ATOM_POINTERS_H
#define PROTOFS_CODEC_ATOM_POINTERS_H

#include "base/reterr.h"
#include "base/slice.h"
#include "engine/engine.h"

#define ATOM_POINTERS_PAYLOAD_MAX ((size_t)256 << 20)

/* A negative return ends the search with that value. */
typedef int atom_pointer_fn(void *arg, const struct engine_pointer *pointer);

/*
 * Calls FN for each pointer in PAYLOAD, whose FORMAT is JSON or MessagePack.
 * -EBADMSG the payload or an offset is malformed; -EFBIG nested too deeply; -ENOMEM.
 */
MUST_CHECK int atom_pointers(uint8_t format, struct slice payload, atom_pointer_fn *fn, void *arg,
			     struct reterr *err);

/*
 * The format in which a payload that begins with the byte FIRST could be a map or an array, and so
 * hold a pointer. Raw if there is none.
 */
uint8_t atom_pointers_guess_format(uint8_t first);

#endif
