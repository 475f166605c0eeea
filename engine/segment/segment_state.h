/*
 * The state machines of a segment and of its open part, and the latches that guard them.
 *
 *                 first part               its last part is sealed
 *      NEW ----------------------> OPEN ----------------------------> SEALED
 *                                  ^  ^ <-----------------------------
 *                       recovered  |  |         its next part
 *      FOUND ----------------------+  |
 *                                  |  |
 *      recovered without a byte    v  |  its bytes were brought back
 *                                 EMPTIED
 *
 *      each of them --> DAMAGED --> REMOVED
 *
 * | state   | what holds                                                     | catalogue says     |
 * |---------|----------------------------------------------------------------|--------------------|
 * | NEW     | no byte and no part                                            | nothing (1)        |
 * | FOUND   | the engine opens; length is where the last part began          | OPEN               |
 * | EMPTIED | as NEW, but its UUID is kept for bytes that may come back      | OPEN               |
 * | OPEN    | its last part takes bytes, or waits to be sealed               | OPEN               |
 * | SEALED  | all its parts are sealed; sealed, durable and length are equal | SEALED             |
 * | DAMAGED | what still verifies can be read; the store is read-only        | OPEN or SEALED     |
 * | REMOVED | no part; its files may be left                                 | REMOVED or nothing |
 *
 * (1) Or OPEN, if its first part could not be made.
 *
 * The last part of a segment takes bytes while it is open. Its own state, where that is the segment's open part:
 *
 *      NONE --> OPEN <--> POISONED
 *       ^        |            |
 *       +--------+            +----> FAILED
 *
 *   NONE      there is no open part
 *   OPEN      bytes are accepted and committed
 *   POISONED  a write failed, so the part accepts and writes nothing. The next commit moves the
 *             pending bytes to a new part; on a full disk, a later commit retries
 *   FAILED    the disk failed again, or a removal has an unknown outcome; permanent
 *
 * A SEALED segment is loaded lazily, in these stages:
 *
 *   NOTHING   PARTS is empty, and FRAMES_END is the end of the complete frames
 *   PARTS     PARTS is complete (segment_load_parts). Inherited segments start here
 *   FRAMES    FRAMES is valid too (segment_load_frames), as appends require. NEW starts here
 *
 * No lock is held across I/O. Instead, a thread takes a latch: an exclusive flag that is set and
 * cleared under the segment's lock. Only its owner may:
 *
 *   APPENDING   move the end of the stream: accept bytes, and start, end and record parts
 *   GROWING     append next. Kept while an appender waits for space without APPENDING, so
 *               that sealing and eviction may work on its segment
 *   COMMITTING  write accepted bytes to the open part, or replace a poisoned part
 *   SEALING     seal ended parts and evict sealed ones
 *   IMPORTING   import the segment, which does not become SEALED until it is complete
 *   RESTORING   append bytes that this disk had lost, exempt from disk_max
 *   RECORDING   write a catalogue record while appends go on. Later records wait for it
 *
 * Removal holds APPENDING, COMMITTING and SEALING until the files are gone. Latches on several
 * segments are taken in order of segment number.
 *
 * All functions here need the segment's lock, unless the segment is not yet shared.
 */
#ifndef PROTOFS_ENGINE_SEGMENT_SEGMENT_STATE_H
#define PROTOFS_ENGINE_SEGMENT_SEGMENT_STATE_H

#include <stdint.h>

#include "base/sleeper.h"
#include "engine/engine.h"

struct engine_segment;
struct open_part;

enum segment_state {
	SEGMENT_REMOVED,
	SEGMENT_NEW,
	SEGMENT_FOUND,
	SEGMENT_EMPTIED,
	SEGMENT_OPEN,
	SEGMENT_SEALED,
	SEGMENT_DAMAGED,
};

enum open_part_state {
	OPEN_PART_NONE,
	OPEN_PART_OPEN,
	OPEN_PART_POISONED,
	OPEN_PART_FAILED,
};

enum segment_loaded {
	LOADED_FRAMES,
	LOADED_PARTS,
	LOADED_NOTHING,
};

enum segment_latch {
	SEGMENT_APPENDING = 1,
	SEGMENT_GROWING = 2,
	SEGMENT_COMMITTING = 4,
	SEGMENT_SEALING = 8,
	SEGMENT_IMPORTING = 16,
	SEGMENT_RESTORING = 32,
	SEGMENT_RECORDING = 64,
};

/*
 * Moves SEGMENT to STATE, whose conditions must already hold. Transitions out of REMOVED, or out of
 * DAMAGED except to REMOVED, are ignored.
 */
void segment_enter(struct engine_segment *segment, enum segment_state state);
/* SEGMENT takes no more atoms, so it is final once it is sealed. */
void segment_set_full(struct engine_segment *segment);
/* The state as engine.h exposes it. */
enum engine_segment_state segment_public_state(const struct engine_segment *segment);

/* OPEN_PART is the open part from now on; nullptr: there is none. FAILED stays. */
void segment_set_open_part(struct engine_segment *segment, struct open_part *open_part);
/*
 * Handles a failed write: POISONED, or FAILED if the previous part just failed too. -ENOSPC never
 * leads to FAILED.
 */
void segment_poison(struct engine_segment *segment, int result);
void segment_fail(struct engine_segment *segment);

/* Whether any of LATCHES is held. */
bool segment_latched(const struct engine_segment *segment, unsigned latches);
/* Waits for a change of the segment. Drops the lock meanwhile. */
void segment_wait(struct engine_segment *segment);
/* Waits until all of LATCHES are free. Drops the lock meanwhile. */
void segment_await(struct engine_segment *segment, unsigned latches);
/* The same, and takes them. The caller has none of them. */
void segment_take(struct engine_segment *segment, unsigned latches);
/* Releases LATCHES and wakes the waiters. */
void segment_release(struct engine_segment *segment, unsigned latches);

/*
 * While another thread is COMMITTING, sleeps until LENGTH bytes are durable or the state changes.
 * Drops the lock. A caller that can then lead a commit must do so, since other waiters depend on
 * it.
 */
void segment_await_commit(struct engine_segment *segment, uint64_t length);
/*
 * Releases COMMITTING after a successful commit. Returns the threads to wake after unlocking: the
 * satisfied waiters and the next group leader.
 */
[[nodiscard]] struct sleeper *segment_end_commit(struct engine_segment *segment);

#endif
