/*
 * The retained roots of a filesystem, in the form that buckets and backups hold.
 *
 * Every ROOT_BATCH_ROOTS roots are copied into a small segment, a *root batch*, which is uploaded,
 * replicated and backed up like any other. A recovery point itself lists only the roots after the
 * last batch, so its size does not depend on the length of the history. Both use these records, in
 * ascending order:
 *
 *    0  u64  seq
 *    8  16   pointer: UUID of the segment
 *   24  u64  pointer: offset
 *   32  u64  time of publication
 *   40  u32  member id
 *   44  u32  size of the payload, at most 512
 *   48       payload
 */
#ifndef PROTOFS_BASE_MODEL_ROOT_HISTORY_H
#define PROTOFS_BASE_MODEL_ROOT_HISTORY_H

#include "base/buf.h"
#include "base/uuid.h"

struct json_writer;

constexpr int ROOT_BATCH_ROOTS = 1024;
constexpr int ROOT_HISTORY_ROOTS_MAX = 4 * ROOT_BATCH_ROOTS; /* batches may lag */
constexpr int ROOT_ENTRY_PAYLOAD_MAX = 512;

struct root_entry {
	uint64_t seq;
	struct uuid segment;
	uint64_t offset;
	uint64_t time_ns;
	uint32_t node;
	struct slice payload;
};

/* Takes a record from IN, into which the payload then points. False if none is left, or it is invalid. */
bool root_entry_take(struct slice *in, struct root_entry *ret);

/* The roots before the newest one of a recovery point. Zeroed: they are not recorded. */
struct root_history {
	uint64_t first;     /* the oldest retained root */
	struct buf records; /* of the roots that no batch has */
};

/* These return -ENOMEM, or -EFBIG beyond the size of ROOT_HISTORY_ROOTS_MAX records. */
[[nodiscard]] int root_history_add(struct root_history *history, const struct root_entry *entry);
[[nodiscard]] int root_history_copy(const struct root_history *history, struct root_history *ret);
/* Puts those records of OLDER in front that HISTORY retains and lacks. NEWEST is its point's root. */
[[nodiscard]] int root_history_prepend(struct root_history *history, struct slice older,
				       uint64_t newest);
void root_history_done(struct root_history *history);

/* Writes the members "first_root" and "earlier_roots" into an open map, unless they are empty. */
void root_history_members(struct json_writer *w, const struct root_history *history);
/* Parses the value of "earlier_roots". -EINVAL; -ENOMEM. */
[[nodiscard]] int root_history_parse(struct root_history *history, struct slice hex);
/* Whether the records are whole and in order, and lie between FIRST and the root NEWEST. */
bool root_history_is_valid(const struct root_history *history, uint64_t newest);

/*
 * Whether HISTORY and its NEWEST root descend from the root SEQ of TIME_NS. After a loss, another root may
 * have taken that number.
 */
bool root_history_continues(const struct root_history *history, const struct root_entry *newest,
			    uint64_t seq, uint64_t time_ns);

/* What the UUID of a root batch says, so that a list of segments is also an index of the roots. */
struct root_batch {
	uint64_t first;       /* its oldest root */
	uint32_t length;      /* of the complete segment */
	uint16_t fingerprint; /* tells it from a batch of other roots with the same numbers */
};

/* The first root after the batch to which root SEQ belongs. */
static inline uint64_t root_batch_end(uint64_t seq)
{
	return (seq / ROOT_BATCH_ROOTS + 1) * ROOT_BATCH_ROOTS;
}

/* -ERANGE FIRST exceeds 40 bits; the errors of uuid_random(). */
[[nodiscard]] int root_batch_uuid(const struct root_batch *batch, struct uuid *ret);
/* False if UUID names another kind of segment. */
bool root_batch_parse(const struct uuid *uuid, struct root_batch *ret);
bool uuid_is_root_batch(const struct uuid *uuid);
/* If the segment is a complete batch of roots before NEWEST, raises *END to the root after it. */
void root_batch_raise_end(const struct uuid *uuid, uint64_t length, uint64_t newest, uint64_t *end);

#endif
