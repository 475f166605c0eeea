/*
 * The store's record of damaged bytes. The installed library does not export it.
 *
 *               a read, a scrub or fsck              a repair that allows data loss
 *     intact  ------------------------->  CORRUPT  ---------------------------------->  LOST
 *             <-------------------------
 *               restored from a copy
 *
 * CORRUPT  The bytes failed their checksum, or are missing, and no copy has replaced them. This
 *          only records a finding about this store: reads still try the disk and the copies.
 * LOST     The bytes are given up for good. They count in the segment's length, and reading them
 *          fails with -EBADMSG. A copy of the segment has zeros, old bytes or nothing in their
 *          place, so it must record the range *before* it stores any byte from there on.
 *
 * An engine that uploads or leads a cluster gains lost ranges only in bytes that it does not
 * have yet. The ranges of a segment end when it is deleted.
 */
#ifndef PROTOFS_ENGINE_DAMAGE_H
#define PROTOFS_ENGINE_DAMAGE_H

#include "base/segment_ranges.h"
#include "engine/engine.h"

/* A flag of engine_read, for copies of a segment: lost bytes read as zeros, as in engine_sums. */
constexpr int ENGINE_READ_FILL = 1 << 17;

enum engine_damage {
	ENGINE_DAMAGE_CORRUPT = 1,
	ENGINE_DAMAGE_LOST = 2,
	ENGINE_DAMAGE_ANY = ENGINE_DAMAGE_CORRUPT | ENGINE_DAMAGE_LOST,
};

/* These four do no I/O, and may be called under any lock. */

/* Adds the ranges of KINDS to RET. */
[[nodiscard]] int engine_damage_list(struct engine *e, enum engine_damage kinds,
				     struct segment_ranges *ret);
/* As segment_ranges_find(). Takes no lock while the store has no damage. */
bool engine_damage_find(struct engine *e, enum engine_damage kinds,
			const struct segment_range *range, struct segment_range *ret);
uint64_t engine_damage_bytes(struct engine *e, enum engine_damage kinds);
/* Grows with each change of the ranges. */
uint64_t engine_damage_changes(const struct engine *e);

/* As engine_damage_list(), without removed segments that a copy in progress still pins. No I/O. */
[[nodiscard]] int engine_damage_list_live(struct engine *e, enum engine_damage kinds,
					  struct segment_ranges *ret);
/* Saves the CORRUPT ranges despite the option read_only. One process at a time. */
[[nodiscard]] int engine_damage_keep(struct engine *e, struct reterr *err);

/*
 * Records as CORRUPT that the bucket lacks RANGE, as far as this disk lacks it too. Reads record
 * their own findings. The record is saved in the background.
 */
void engine_damage_note(struct engine *e, const struct segment_range *range);

/*
 * Durably records RANGES as LOST, also on a follower or a clone. Their segments need not exist
 * yet: record the ranges first, then import, inherit or replicate the bytes. With the option
 * read_only, only memory changes, which serves a dry run. Does no I/O if nothing is new.
 */
[[nodiscard]] int engine_damage_lose(struct engine *e, const struct segment_ranges *ranges,
				     struct reterr *err);
/*
 * Durably drops the ranges of a UUID that no segment has, as after a failed import. -EEXIST there
 * is such a segment.
 */
[[nodiscard]] int engine_damage_forget(struct engine *e, const struct uuid *segment,
				       struct reterr *err);

/* Whether a table of SEGMENT was unusable since the open, so that a copy must verify itself. */
bool engine_table_has_failed(const struct engine_segment *segment);

/* Bytes, which engine_scrub() adds to. */
struct engine_scrubbed {
	uint64_t verified, repaired, corrupt;
	uint64_t end; /* set to the end of the last chunk, which may lie beyond TO */
};

/*
 * Verifies the checksum chunks that overlap [FROM, TO) on the disk, and with REMOTE also those that
 * only the bucket has. Skips lost ones. Restores a corrupt chunk from a peer or the bucket if it
 * can, and updates the CORRUPT ranges both ways. At the start of a part, it also verifies and
 * rebuilds its table. Corruption is not an error. -ENOENT the segment was removed; or an error of
 * an unreachable bucket.
 */
[[nodiscard]] int engine_scrub(struct engine *e, struct engine_segment *segment, uint64_t from,
			       uint64_t to, bool remote, struct engine_scrubbed *result,
			       struct reterr *err);
/* Returns how far from FROM on a local scrub would find only evicted bytes, none of them corrupt. */
uint64_t engine_scrub_skip(struct engine_segment *segment, uint64_t from);

#endif
