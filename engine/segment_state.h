/*
 * What a segment is, what its open part is, and who may change them.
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
 * The last part of a segment takes bytes while it is open. Its own state, where that is the segment's WAL:
 *
 *      NONE --> OPEN <--> POISONED
 *       ^        |            |
 *       +--------+            +----> FAILED
 *
 * | state    | what holds                                                                          |
 * |----------|-------------------------------------------------------------------------------------|
 * | NONE     | there is no WAL                                                                     |
 * | OPEN     | bytes are accepted and committed                                                    |
 * | POISONED | a write failed: nothing is written here any more, and nothing accepted. Whoever     |
 * |          | commits next moves what is not durable to a new part, which takes this one's place. |
 * |          | Without room for that the part stays POISONED, and the next committer tries again   |
 * | FAILED   | the disk failed again, or nobody knows whether the segment was removed: for good,   |
 * |          | nothing is accepted and nothing becomes durable                                     |
 *
 * What the catalogue knows as SEALED is read from the disk when somebody needs it, and in this order:
 *
 * | loaded  | what holds                                                                           |
 * |---------|--------------------------------------------------------------------------------------|
 * | NOTHING | PARTS is empty, and FRAMES_END says where whole frames end                           |
 * | PARTS   | PARTS is complete (segment_load_parts). An inherited segment begins here             |
 * | FRAMES  | FRAMES is valid, too (segment_load_frames), as an append needs it. NEW begins here   |
 *
 * No lock is held while a thread waits for the disk. Whoever needs a part of the segment to itself
 * meanwhile takes a claim under the segment's lock, and gives it back when it is done. One thread at
 * a time has a claim:
 *
 * | claim      | its owner alone                                                                   |
 * |------------|-----------------------------------------------------------------------------------|
 * | APPENDING  | moves the end of the stream: accepts bytes, begins and ends parts, records that   |
 * | GROWING    | appends next. It keeps this while it waits for room on the disk and has given     |
 * |            | APPENDING back, so that sealing and eviction may work on its segment              |
 * | COMMITTING | writes accepted bytes to the open part, or replaces a poisoned one                |
 * | SEALING    | turns ended parts into sealed ones, and gives up the files of sealed ones         |
 * | IMPORTING  | copies the whole segment in; until it is whole it does not become SEALED          |
 * | RESTORING  | appends bytes that this disk had lost; no limit of the store's size keeps it out  |
 *
 * Removal takes APPENDING, COMMITTING and SEALING, and keeps them until the files are gone. Claims
 * of several segments are taken in the order of the segments' numbers.
 *
 * All functions here are called with the segment's lock held, or while only one thread knows it.
 */
#ifndef PROTOFS_ENGINE_SEGMENT_STATE_H
#define PROTOFS_ENGINE_SEGMENT_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/sleeper.h"
#include "engine/engine.h"

struct engine_segment;
struct wal;

enum segment_state {
	SEGMENT_NEW,
	SEGMENT_FOUND,
	SEGMENT_EMPTIED,
	SEGMENT_OPEN,
	SEGMENT_SEALED,
	SEGMENT_DAMAGED,
	SEGMENT_REMOVED,
};

enum open_part_state {
	OPEN_PART_NONE,
	OPEN_PART_OPEN,
	OPEN_PART_POISONED,
	OPEN_PART_FAILED,
};

enum segment_loaded {
	LOADED_NOTHING,
	LOADED_PARTS,
	LOADED_FRAMES,
};

enum segment_claim {
	SEGMENT_APPENDING = 1,
	SEGMENT_GROWING = 2,
	SEGMENT_COMMITTING = 4,
	SEGMENT_SEALING = 8,
	SEGMENT_IMPORTING = 16,
	SEGMENT_RESTORING = 32,
};

/*
 * Moves SEGMENT to STATE, whose conditions must hold already. DAMAGED stays until the segment is
 * removed, and REMOVED for ever: whoever finishes other work meanwhile changes neither.
 */
void segment_enter(struct engine_segment *segment, enum segment_state state);
/* What the users of engine.h are told. */
enum engine_segment_state segment_public_state(const struct engine_segment *segment);

/* WAL is the open part from now on; NULL: there is none. FAILED stays. */
void segment_set_wal(struct engine_segment *segment, struct wal *wal);
/*
 * A write to the open part failed with RESULT: POISONED, or FAILED where the part before had just failed, too. A full disk
 * is not a failing one: -ENOSPC never leads to FAILED.
 */
void segment_poison(struct engine_segment *segment, int result);
void segment_fail(struct engine_segment *segment);

/* Whether somebody has one of CLAIMS. */
bool segment_claimed(const struct engine_segment *segment, unsigned claims);
/* Waits for a change of the segment. Drops the lock meanwhile. */
void segment_wait(struct engine_segment *segment);
/* Waits until nobody has one of CLAIMS. Drops the lock meanwhile. */
void segment_await(struct engine_segment *segment, unsigned claims);
/* The same, and takes them. The caller has none of them. */
void segment_take(struct engine_segment *segment, unsigned claims);
/* Gives CLAIMS back, which the caller has, and wakes those who wait. */
void segment_give(struct engine_segment *segment, unsigned claims);

/*
 * Somebody else is COMMITTING: sleeps until LENGTH bytes are durable, or until there is another reason to look again. Drops the lock
 * meanwhile. A caller that can begin a commit then must do so, since others may sleep until its end.
 */
void segment_await_commit(struct engine_segment *segment, uint64_t length);
/*
 * Gives COMMITTING back after a commit that has succeeded. Returns whom to wake when the lock is dropped: one that leads the next
 * commit, and those whose bytes are durable.
 */
MUST_CHECK struct sleeper *segment_end_commit(struct engine_segment *segment);

#endif
