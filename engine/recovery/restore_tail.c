/*
 * Restores the lost tail of a segment from the cloud when a store is opened. Recovery drops a torn
 * tail as unacknowledged, but a root or the upload journal can prove that it was durable. The tail
 * is then appended again, in a new part that is sealed.
 *
 * A crash leaves a prefix of the tail, and the next open restores the rest.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core.h"
#include "engine/fetch.h"

constexpr int COMPARE_SIZE = 64 << 10;

void segment_set_emptied(struct engine_segment *segment)
{
	segment_unlist_open(segment);
	segment_lock(segment);
	segment_enter(segment, SEGMENT_EMPTIED);
	segment_unlock(segment);
}

/*
 * Compares SIZE local bytes at FROM with the cloud. -EBADMSG they differ, for example because the
 * segment was removed and its UUID reused.
 */
static int compare(struct engine_segment *segment, uint64_t from, size_t size, uint8_t *buffer,
		   struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	size_t got = 0;

	int r = engine_read(e, segment, buffer, size, from, ENGINE_READ_FILL, &got, err);
	if (r == 0 && got != size)
		r = -EIO;
	if (r == 0)
		r = remote_read(e->options.reader, segment, buffer + size, size, from, err);
	if (r == 0 && memcmp(buffer, buffer + size, size) != 0)
		r = reterr_set(err, -EBADMSG, "the bytes from %" PRIu64 " on differ in the bucket",
			       from);
	return r;
}

/* Verifies that the cloud has the same segment. To bound the cost, only both ends are compared. */
static int compare_ends(struct engine_segment *segment, uint64_t here, uint64_t length,
			struct reterr *err)
{
	size_t size = here < COMPARE_SIZE ? (size_t)here : COMPARE_SIZE;

	if (length > ENGINE_FOREIGN_LENGTH_MAX)
		return reterr_set(err, -EBADMSG, "the length exceeds the limit of a segment");
	if (size == 0)
		return 0;
	uint8_t *buffer = malloc(2 * size);
	int r = buffer ? compare(segment, 0, size, buffer, err)
		       : reterr_set(err, -ENOMEM, "out of memory");
	if (r == 0 && here > size)
		r = compare(segment, here - size, size, buffer, err);
	free(buffer);
	return r;
}

int restore_tail_probe(struct engine_segment *segment, uint64_t length, struct reterr *err)
{
	const struct fetch cloud = {.copies = &segment_engine(segment)->options.reader,
				    .count = 1,
				    .segment = &segment->uuid};
	uint64_t at = segment->durable;

	int r = compare_ends(segment, at, length, err);
	return r < 0 ? r : fetch_range(&cloud, &at, length, nullptr, nullptr, err);
}

/* Commits and seals the restored tail. On a full disk, sealing is deferred. */
static int commit_and_seal(struct engine_segment *segment, uint64_t length, struct reterr *err)
{
	const struct engine_position position = {.segment = segment, .length = length};

	int r = commit_positions(segment_engine(segment), &position, 1, err);
	if (r < 0)
		return r;
	r = engine_seal(segment_engine(segment), segment, err);
	return r == -ENOSPC ? 0 : r;
}

struct tail {
	struct engine_segment *segment;
	int error; /* of the last append */
};

static int append_piece(void *arg, struct slice bytes)
{
	struct tail *tail = arg;
	return tail->error = segment_append_owned(tail->segment, bytes.data, bytes.size);
}

/* Appends what the cloud has of [FROM, TO), up to RET_AT. -EBADMSG the cloud lacks the rest. */
static int append_tail(struct engine_segment *segment, uint64_t from, uint64_t to, uint64_t *ret_at,
		       struct reterr *err)
{
	const struct fetch cloud = {.copies = &segment_engine(segment)->options.reader,
				    .count = 1,
				    .segment = &segment->uuid};
	struct tail tail = {.segment = segment};
	struct reterr failure = {};
	uint64_t at = from;

	int r = fetch_range(&cloud, &at, to, append_piece, &tail, err);
	int written = tail.error;
	if (written == 0 && at > from)
		written = commit_and_seal(segment, at, &failure);
	/* A local failure takes precedence: it says nothing about the cloud. */
	if (written < 0)
		return reterr_set(err, written, "they cannot be written: %s",
				  failure.code ? failure.text : strerror(-written));
	*ret_at = at;
	return r;
}

static void report_restored(struct engine_segment *segment, uint64_t from, uint64_t to)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	(void)reterr_set(&event, 0,
			 "segment %s: %" PRIu64 " bytes from byte %" PRIu64
			 " on, which this disk had lost, were restored from the bucket. "
			 "Any writes to it since its last upload are lost",
			 uuid_format(&segment->uuid, text), to - from, from);
	engine_report(segment_engine(segment), &event);
	atomic_store(&segment_engine(segment)->restored_tail, true);
}

bool engine_has_restored_tail(const struct engine *e)
{
	return atomic_load(&e->restored_tail);
}

/* Marks the segment as corrupt, so that its prefix is not taken for the whole. */
static void set_short(struct engine_segment *segment)
{
	segment_lock(segment);
	segment_enter(segment, SEGMENT_DAMAGED);
	segment_unlock(segment);
}

/* Advice for an error R other than corruption. */
static const char *remedy(int r)
{
	return r == -ENOSPC ? "free space on the disk" : "mount it again when that is fixed";
}

/* Reports an unrecoverable tail. The engine turns read-only, unless it was opened for repair. */
static int refuse(struct engine_segment *segment, uint64_t from, uint64_t to, int r,
		  const struct reterr *why, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr reason;

	(void)reterr_set(&reason, r,
			 "segment %s: bytes %" PRIu64 " to %" PRIu64
			 " are missing on this disk, but were uploaded or being uploaded, and "
			 "cannot be restored: %s; %s",
			 uuid_format(&segment->uuid, text), from, to, why->text,
			 r == -EBADMSG ? "`protofs fsck --repair` discards them" : remedy(r));
	if (err)
		*err = reason;
	if (r == -EBADMSG && e->options.repair) {
		engine_report(e, &reason);
		return r;
	}
	set_short(segment);
	if (r == -EBADMSG)
		engine_note_damage(e, &reason);
	else
		engine_turn_read_only(e, &reason);
	return r;
}

int engine_restore_tail(struct engine *e, const struct uuid *uuid, uint64_t length,
			struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_stored(e, uuid);
	struct engine_segment_info info;
	struct reterr why = {};

	if (!segment)
		return 0;
	engine_segment_info(e, segment, &info);
	if (!segment_may_grow(segment) || info.durable >= length)
		return 0;
	int r = engine_check_running(e, err);
	if (r < 0) {
		set_short(segment);
		return r;
	}

	uint64_t at = info.durable;
	r = compare_ends(segment, at, length, &why);
	segment_lock(segment);
	segment_take(segment, SEGMENT_RESTORING);
	segment_unlock(segment);
	if (r == 0)
		r = append_tail(segment, at, length, &at, &why);
	segment_lock(segment);
	segment_release(segment, SEGMENT_RESTORING);
	segment_unlock(segment);
	if (at > info.durable)
		report_restored(segment, info.durable, at);
	return r < 0 ? refuse(segment, at, length, r, &why, err) : 0;
}

int engine_restore_root(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	struct reterr event, why = {};

	int r = engine_check_writable(e, err);
	if (r == 0)
		r = roots_put_back(e, root, &why);
	else
		return r;
	if (r == 1)
		(void)reterr_set(&event, 0,
				 "root %" PRIu64
				 ", which this disk had lost, was restored from the bucket",
				 root->seq);
	if (r == 1)
		engine_report(e, &event);
	if (r >= 0)
		return 0;
	(void)reterr_set(&event, r,
			 "root %" PRIu64 " is missing on this disk, but is in the bucket, and "
			 "cannot be written again: %s; %s",
			 root->seq, why.code ? why.text : strerror(-r), remedy(r));
	engine_turn_read_only(e, &event);
	return reterr_set(err, r, "%s", event.text);
}

int engine_tails_restored(struct engine *e, struct reterr *err)
{
	struct engine_segment *segment;
	int r = 0;

	if (engine_is_read_only(e))
		return 0;
	for (uint32_t number = 0; r == 0 && (segment = engine_segment_next(e, number));
	     number = engine_segment_number(segment)) {
		segment_lock(segment);
		bool empty = segment->state == SEGMENT_EMPTIED;
		segment_unlock(segment);
		if (empty)
			r = segment_remove(segment);
	}
	return r < 0 ? reterr_set(err, r, "an empty segment cannot be removed: %s", strerror(-r))
		     : 0;
}
