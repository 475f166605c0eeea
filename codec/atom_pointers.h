/*
 * Finds the pointers in an atom: each map, at any depth, with a UUID as "transaction_id" and an "offset",
 * each {"@ref": [SEGMENT, OFFSET, ...]} of ProtoBase 2, and each UUID/OFFSET in its text. An application's
 * data may resemble any of them by accident.
 *
 * The member "needs_collector" of an atom is no pointer. It has the nil UUID, and as its offset the version
 * of ProtoBase's format. A collector before 0.9.0 does not know "@ref", and stops at this missing atom.
 */
#ifndef PROTOFS_CODEC_ATOM_POINTERS_H
#define PROTOFS_CODEC_ATOM_POINTERS_H

#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "engine/engine.h"

constexpr size_t ATOM_POINTERS_PAYLOAD_MAX = (size_t)2 << 30;
constexpr uint64_t ATOM_POINTERS_BAD_OFFSET =
	UINT64_MAX; /* stands for one that is no natural number */
constexpr int ATOM_POINTERS_DEPTH_MAX = 1 << 20;
constexpr uint64_t ATOM_POINTERS_PROTOBASE_FORMAT = 9; /* the newest whose pointers are known */

/* From the most certain to the least. */
enum atom_pointer_kind {
	ATOM_POINTER_BARE,      /* "@ref", or a map with no other member than "className" */
	ATOM_POINTER_ANNOTATED, /* a map with other members */
	/*
	 * A map that ProtoBase reads as plain data. The atoms of 0.1.0 begin with the key "className", and refer
	 * to others only by direct members that have that key too. Those of version 2 have "oid", and use only "@ref".
	 */
	ATOM_POINTER_DATA,
	ATOM_POINTER_MENTION, /* within text */
};

/* A negative return ends the search with that value. */
typedef int atom_pointer_fn(void *arg, enum atom_pointer_kind kind,
			    const struct engine_pointer *pointer);

/*
 * Calls FN for each pointer in PAYLOAD, whose FORMAT is JSON or MessagePack.
 * -EBADMSG the payload is malformed; -EFBIG nested too deeply; -ENOTSUP it needs a newer collector; -ENOMEM.
 */
[[nodiscard]] int atom_pointers(uint8_t format, struct slice payload, atom_pointer_fn *fn,
				void *arg, struct reterr *err);

/*
 * The format in which a payload that begins with the byte FIRST could be a map or an array, and so
 * hold a pointer. Raw if there is none.
 */
uint8_t atom_pointers_guess_format(uint8_t first);

/* Whether a payload that begins with START could be text, also in UTF-16. */
bool atom_pointers_is_text(struct slice start);

/* The guesses for one UUID depend on at most this many bytes before its end, and after its start. */
constexpr int ATOM_POINTERS_GUESS_SPAN = 1024;

/*
 * Calls FN for the mentions in TEXT: each UUID/OFFSET. If TEXT has a brace or a quote, any other UUID
 * may belong to a malformed or quoted reference, and is tried with 0 and with each number near it.
 * It removes the NULs from TEXT, and so reads UTF-16 too.
 */
[[nodiscard]] int atom_pointers_guess(struct buf *text, atom_pointer_fn *fn, void *arg);

static inline bool pointer_equal(const struct engine_pointer *a, const struct engine_pointer *b)
{
	return a->offset == b->offset && uuid_equal(&a->segment, &b->segment);
}

#endif
