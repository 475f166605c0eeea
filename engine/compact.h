/*
 * Compaction frees single atoms, and keeps the pointers of all others valid.
 *
 * It copies the live frames of a segment into a *remnant*, a new segment with a table of their old
 * offsets, and then removes the original. Uploads, replication and backups see one ordinary addition
 * and one removal.
 *
 * A segment that has a remnant is *compacted*. For it, engine_segment_find() returns a handle that
 * stores nothing, and reads from its *holders*: the remnants, and the original while that exists.
 *
 *  1. All holders agree on the byte at an offset, so any of them may serve it. A crash, a failover or
 *     a copy that mixes two days can leave several; the next compaction leaves one.
 *  2. A holder is removed only after a durable remnant has all of its live atoms.
 *  3. An incomplete remnant is ignored.
 *  4. A byte that no holder has is *freed*. Reading it fails with -ENOENT.
 *  5. After the removal of the original, reads through its handle go to the compacted segment.
 *  6. On a follower, a pointer also reaches retired segments. A removal arrives before the mount has
 *     switched to the names that no longer need the segment.
 */
#ifndef PROTOFS_ENGINE_COMPACT_H
#define PROTOFS_ENGINE_COMPACT_H

#include "base/model/remnant.h"
#include "engine/engine.h"

/*
 * For engine_read(): freed bytes read as 0xff, in which no client finds a valid frame. The first five
 * bytes of a gap hold its size, so that the atoms in a copy of the stream can still be listed.
 */
constexpr int ENGINE_READ_GAPS = 1 << 25;

/* ---- Compacted segments --------------------------------------------------------------------- */

/* These five do no I/O. */
bool engine_is_compacted(const struct engine_segment *segment);
bool engine_has_remnants(struct engine *e, const struct uuid *origin);
/* Like engine_segment_at(), but the number of a removed original leads to the compacted segment. */
struct engine_segment *engine_segment_follow(struct engine *e, uint32_t number);
/* Like engine_segment_find() and engine_segment_follow(), only for reading atoms: see rule 6. */
struct engine_segment *engine_segment_find_atoms(struct engine *e, const struct uuid *uuid);
struct engine_segment *engine_segment_follow_atoms(struct engine *e, uint32_t number);

/*
 * Iterates over the segments that pointers name, from *CURSOR = 0: a compacted segment stands for its
 * holders. Returns 1, or 0 at the end. One that is compacted meanwhile may appear twice.
 */
[[nodiscard]] int engine_segment_next_addressed(struct engine *e, uint32_t *cursor,
						struct engine_segment **ret, struct reterr *err);
/* Whether POINTER's segment is compacted, and has that atom. */
bool engine_kept_atom(struct engine *e, const struct engine_pointer *pointer);
/* Where the byte at POINTER is stored. Returns POINTER itself if no remnant is known to have it. */
struct engine_pointer engine_pointer_stored(struct engine *e, const struct engine_pointer *pointer);

/* ---- Holders -------------------------------------------------------------------------------- */

struct engine_holders {
	struct engine_segment **items; /* by number */
	size_t count, capacity;
};

/* Fills the zeroed RET with the holders of ORIGIN, complete or not, and the RETIRED ones if asked. */
[[nodiscard]] int engine_holders(struct engine *e, const struct uuid *origin, bool retired,
				 struct engine_holders *ret);
void engine_holders_done(struct engine_holders *holders);

/* The size of the tables of a complete remnant; otherwise 0. */
uint64_t engine_holder_overhead(struct engine_segment *segment);

/*
 * The next four accept any stored segment; all but a remnant are their own origin. They fail as
 * engine_read(), or with -ENODATA if the table of a remnant has not arrived.
 */
[[nodiscard]] int engine_holder_origin(struct engine_segment *segment, struct uuid *ret);
/* Translates an offset of the origin to one of SEGMENT, and back. -ENOENT there is none. */
[[nodiscard]] int engine_holder_locate(struct engine_segment *segment, uint64_t offset,
				       uint64_t *ret);
[[nodiscard]] int engine_holder_address(struct engine_segment *segment, uint64_t stored,
					struct engine_pointer *ret);
/* Like engine_frames(), with the offsets of the origin. */
[[nodiscard]] int engine_holder_frames(struct engine_segment *segment, uint64_t from,
				       struct engine_frame *frames, size_t count, size_t *ret);

/* ---- Compacting ----------------------------------------------------------------------------- */

/* A set of the bytes of one segment. A zeroed one is empty. */
struct engine_extents {
	struct engine_extent {
		uint64_t from, to;
	} * items;
	size_t count, capacity;
	size_t merged; /* the first ones are sorted, and neither overlap nor touch */
};

[[nodiscard]] int engine_extents_add(struct engine_extents *set, uint64_t from, uint64_t to);
/* Merges all extents, and returns their bytes. */
uint64_t engine_extents_merge(struct engine_extents *set);
void engine_extents_done(struct engine_extents *set);

/* The length of a remnant with the bytes LIVE. */
uint64_t engine_remnant_size(struct engine_extents *live);
/*
 * Extends LIVE to whole frames, and copies it into a new, locally durable remnant of the first LENGTH
 * bytes of SEGMENT. PROGRESS gets the size of each copied piece, and stops the copy with an error.
 * -EBUSY the segment has grown.
 */
[[nodiscard]] int engine_remnant_write(struct engine_segment *segment, uint64_t length,
				       struct engine_extents *live,
				       int (*progress)(void *arg, uint64_t size), void *arg,
				       struct engine_segment **ret, struct reterr *err);
/*
 * Like engine_segment_remove_unreached(), for the holders of the compacted SEGMENT with numbers up to
 * LAST.
 */
[[nodiscard]] int engine_holders_remove(struct engine_segment *segment, uint32_t last,
					uint64_t length, engine_reached_fn *reached, void *arg);

/* The bytes of dead atoms that the last collection left. They are saved, if possible, when SAVE is set. */
uint64_t engine_garbage(const struct engine *e);
void engine_garbage_set(struct engine *e, uint64_t size, bool save);

/* Whether engine_frame_size_at() finds ATOM without the remote. */
bool engine_atom_is_local(struct engine *e, const struct engine_pointer *atom);

/* The bytes of the atoms that have lost a name, and that no collection has freed or found dead since. */
uint64_t engine_unnamed(const struct engine *e);
/* Counts ATOM, unless only the remote knows its size. */
void engine_unnamed_add(struct engine *e, const struct engine_pointer *atom);
/* For the one collector. SIZE is at most an earlier result of engine_unnamed(). */
void engine_unnamed_subtract(struct engine *e, uint64_t size);
/* Saves the count if it has changed, as engine_close() does. One caller at a time. */
void engine_unnamed_save(struct engine *e);

#endif
