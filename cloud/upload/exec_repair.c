/*
 * Executes the repair of a segment: uploads its missing objects again, and replaces corrupt ones. An
 * object is deleted only once its replacement has been read and verified. A crash in between leaves it
 * missing, which the next audit finds.
 */
#include <errno.h>
#include <inttypes.h>

#include "cloud/backend/block_list.h"
#include "cloud/upload/exec.h"
#include "cloud/upload/usage.h"

/* The cache or a peer may have evicted bytes. But each read that fails costs many requests. */
enum { FAILED_READS_MAX = 8 };

enum fault {
	FAULT_NONE,
	FAULT_CORRUPT,
	FAULT_DIFFERS,          /* from the source, and has no checksum of its own */
	FAULT_DIFFERS_VERIFIED, /* from the source, although it matches its own checksum */
};

struct repair {
	struct upload_io *io;
	const struct upload_step *step;
	struct upload_result *result;
	struct segment_ranges lost;
	uint64_t covered;      /* by the objects so far */
	unsigned failed_reads; /* in a row */
	struct reterr left;    /* the first thing that cannot be repaired; code 0: none */
	bool has_copy;         /* as in struct upload_result */
};

static void repair_done(struct repair *m)
{
	segment_ranges_done(&m->lost);
}

static bool is_here(const struct repair *m, const struct upload_step *object)
{
	return m->io->source->ops->here(m->io->source, &object->segment, object->from, object->to);
}

/* ---- Judging an object ---- */

/* The step that uploads KEY. Its range is empty for a block that was never confirmed. */
static struct upload_step step_of(const struct repair *m, const struct block_key *key)
{
	const uint64_t size = m->io->block_size, full = m->step->full;
	struct upload_step step = {.kind = UPLOAD_DELTA,
				   .segment = key->segment,
				   .position = key->position,
				   .from = key->position + key->from,
				   .to = key->position + key->to,
				   .look_first = true};

	if (key->kind == BLOCK_KEY_BLOCK) {
		step.kind = UPLOAD_BLOCK;
		step.last = key->position + size > full;
		step.to = step.last ? full : key->position + size;
	}
	return step;
}

/* Whether OBJECT is confirmed, and has bytes that are neither lost nor in an earlier object. */
static bool is_needed(const struct repair *m, const struct upload_step *object)
{
	const uint64_t size = m->io->block_size;

	return object->position % size == 0 && object->to <= object->position + size &&
	       object->to <= m->step->to && object->to > m->covered &&
	       upload_lost_skip(&m->lost, &object->segment, object->from) < object->to;
}

/* Downloads KEY. Returns its enum fault. -ENOENT. */
static int examine(struct repair *m, const char *key, const struct upload_step *object)
{
	const struct segment_range range = {object->segment, object->from, object->to};
	const size_t size = (size_t)(range.to - range.from);
	struct upload_io *io = m->io;
	struct block_head head;

	int r = block_store_get(io->store, key, io->buffer, (size_t)io->block_size, &head,
				&m->result->err);
	if (r < 0)
		return r == -EBADMSG || r == -EFBIG ? FAULT_CORRUPT : r;
	if (head.size < size)
		return FAULT_CORRUPT;
	const bool here = is_here(m, object);
	if (!here && head.recorded)
		return FAULT_NONE;
	segment_ranges_zero(&m->lost, &range, io->buffer);
	const struct hash theirs = hash_of(io->buffer, size);
	r = upload_read(io->source, &range.segment, range.from, range.to, io->buffer,
			&m->result->err);
	if (r < 0) /* a fault of this disk says nothing about the object */
		return here ? FAULT_NONE : r == -EBADMSG ? FAULT_CORRUPT : r;
	const struct hash mine = hash_of(io->buffer, size);
	if (hash_equal(&mine, &theirs))
		return FAULT_NONE;
	return head.recorded ? FAULT_DIFFERS_VERIFIED : FAULT_DIFFERS;
}

/* Returns the enum fault of the LISTED object, which should be the one that OBJECT uploads. */
static int fault_of(struct repair *m, const struct block_object *listed,
		    const struct upload_step *object)
{
	const bool suspect = object->from < m->step->suspect_to &&
			     object->to > m->step->suspect_from;

	if (!is_needed(m, object))
		return FAULT_NONE;
	if (!block_object_is_possible(listed, m->io->block_size) || listed->to < object->to)
		return FAULT_CORRUPT;
	const int r = suspect ? examine(m, listed->text, object) : FAULT_NONE;
	return r == -ENOENT ? FAULT_NONE : r; /* a block has just replaced this delta */
}

static void pass(struct repair *m, uint64_t to)
{
	if (to > m->covered)
		m->covered = to;
}

/* ---- Repairing ---- */

static void report_left(struct repair *m, const struct upload_step *object)
{
	const struct segment_range range = {object->segment, object->from, object->to};
	struct segment_source *source = m->io->source;
	char uuid[UUID_TEXT_LENGTH + 1];

	m->failed_reads++;
	if (source->ops->note_missing)
		source->ops->note_missing(source, &range);
	if (m->left.code == 0)
		(void)reterr_set(
			&m->left, -EBADMSG,
			"segment %s: the bucket has lost its bytes %" PRIu64 " to %" PRIu64
			", which this disk does not have either: only a copy of the bucket or a "
			"backup can have them. " UPLOAD_NOWHERE_ADVICE,
			uuid_format(&range.segment, uuid), range.from, range.to);
}

/* Reads OBJECT into the buffer. Returns 1, or 0 if no copy of it is left. */
static int read_copy(struct repair *m, const struct upload_step *object)
{
	struct upload_result read = {.r = -EBADMSG};

	if (m->failed_reads < FAILED_READS_MAX || is_here(m, object))
		upload_read_object(m->io, object, &read);
	if (read.r == -EBADMSG || (read.r == -EIO && read.local)) {
		report_left(m, object);
		return 0;
	}
	m->failed_reads = 0;
	read.bytes = m->result->bytes;
	*m->result = read;
	return read.r < 0 ? read.r : 1;
}

/* A remote that refuses deletions must not pause the other uploads. Returns 1, or 0 if it does. */
static int delete_bad(struct repair *m, const char *key)
{
	struct reterr *err = &m->result->err;
	struct block_head stored = {.size = 0};

	/* Only the ledger needs the size. */
	(void)!block_store_head(upload_usage_stored(m->io->store), key, &stored, NULL);
	const int r = upload_usage_delete(m->io->store, &key, &stored.size, 1, err);
	if (r != -EACCES)
		return r < 0 ? r : 1;
	m->has_copy = true;
	if (m->left.code == 0)
		(void)reterr_set(
			&m->left, -EBADMSG,
			"%s is corrupt, and cannot be replaced: %.200s; delete it, and run "
			"`protofs scrub --cloud`",
			key, err->text);
	return 0;
}

/* Uploads OBJECT, in place of the key BAD unless that is NULL. */
static int upload_again(struct repair *m, const struct upload_step *object, const char *bad)
{
	pass(m, object->to);
	int r = read_copy(m, object);
	if (r > 0 && m->io->pace && !m->io->pace(m->io->pace_arg, object->to - object->from))
		r = -ECANCELED;
	if (r > 0 && bad)
		r = delete_bad(m, bad);
	if (r <= 0)
		return r;
	upload_send_object(m->io, object, m->result);
	return m->result->r;
}

/* Uploads the bytes up to TO: as blocks where the remote had blocks, otherwise as deltas. */
static int fill_gap(struct repair *m, uint64_t to)
{
	const uint64_t size = m->io->block_size;
	const struct uuid *segment = &m->step->segment;
	uint64_t from;
	int r = 0;

	while (r == 0 && (from = upload_lost_skip(&m->lost, segment, m->covered)) < to) {
		struct block_key key = {.kind = BLOCK_KEY_BLOCK,
					.segment = *segment,
					.position = from - from % size};
		if (from >= m->step->full) {
			key.kind = BLOCK_KEY_DELTA;
			key.from = from - key.position;
			key.to = to - key.position < size ? to - key.position : size;
		}
		const struct upload_step object = step_of(m, &key);
		r = upload_again(m, &object, NULL);
	}
	return r;
}

/* Whether KEY, which has FAULT, may be replaced. One that may not is reported. */
static bool may_replace(struct repair *m, const char *key, const struct upload_step *object,
			enum fault fault)
{
	struct upload_io *io = m->io;
	struct reterr why = {0};

	if ((fault == FAULT_CORRUPT && !is_here(m, object)) ||
	    upload_may_overrule(io->source, &m->step->listed, object->to,
				fault == FAULT_DIFFERS_VERIFIED, io->buffer, (size_t)io->block_size,
				&why) == 0)
		return true;
	m->has_copy = true;
	if (m->left.code == 0)
		(void)reterr_set(&m->left, -EBADMSG, "%s %s; %.300s", key,
				 fault == FAULT_CORRUPT ? "is corrupt"
							: "differs from this store's data",
				 why.text);
	return false;
}

static int repair_object(void *arg, const struct block_object *listed)
{
	struct repair *m = arg;
	const struct upload_step object = step_of(m, &listed->key);

	int r = fill_gap(m, listed->from < m->step->to ? listed->from : m->step->to);
	if (r == 0)
		r = fault_of(m, listed, &object);
	if (r > 0 && !may_replace(m, listed->text, &object, (enum fault)r))
		r = 0;
	if (r > 0)
		r = upload_again(m, &object, listed->text);
	else if (r == 0 && block_object_is_possible(listed, m->io->block_size))
		pass(m, listed->to);
	m->result->r = r;
	return r;
}

void upload_repair(struct upload_io *io, const struct upload_step *step, struct upload_result *ret)
{
	CLEANUP(repair_done) struct repair m = {.io = io, .step = step, .result = ret};
	struct reterr err = {0};

	if (!upload_has_buffer(io, ret))
		return;
	int r = upload_read_lost(io->source, &m.lost);
	if (r == 0)
		r = block_list_segment(io->store, &step->segment, "", repair_object, &m, &err);
	if (r < 0 && ret->r == 0)
		ret->err = err;
	ret->r = r < 0 ? r : fill_gap(&m, step->to);
	ret->has_copy = m.has_copy || ret->r < 0;
	if (ret->r == 0 && m.left.code) {
		ret->r = m.left.code;
		ret->err = m.left;
		ret->local = true;
	}
}

/* ---- Before the first upload of a session ---- */

static int compare_delta(void *arg, const struct block_object *listed)
{
	struct repair *m = arg;
	const struct upload_step object = step_of(m, &listed->key);

	const int r = object.kind == UPLOAD_DELTA ? fault_of(m, listed, &object) : FAULT_NONE;
	if (r != FAULT_DIFFERS_VERIFIED)
		return r < 0 ? r : 0;
	m->result->local = true;
	return reterr_set(&m->result->err, -EBADMSG,
			  "the local data contradicts the intact object %s, " UPLOAD_STOPPED_ADVICE,
			  listed->text);
}

void upload_check_segment(struct upload_io *io, const struct manifest_segment *listed,
			  struct upload_result *ret)
{
	const uint64_t position = listed->length - listed->length % io->block_size;
	const struct upload_step tail = {
		.to = listed->length, .suspect_from = position, .suspect_to = listed->length};
	CLEANUP(repair_done) struct repair m = {.io = io, .step = &tail, .result = ret};
	char key[BLOCK_KEY_MAX + 1];

	int r = upload_check_listed(io->source, listed, io->buffer, (size_t)io->block_size,
				    &ret->err);
	const bool undecided = r == 0 && position < listed->length;
	if (undecided)
		r = upload_read_lost(io->source, &m.lost);
	ret->local = r < 0;
	if (undecided && r == 0)
		r = block_list_segment(io->store, &listed->uuid,
				       block_key_of_block(&listed->uuid, position, key),
				       compare_delta, &m, &ret->err);
	ret->r = r < 0 ? r : 0;
}

/* ---- Scrubbing ---- */

/* Missing deltas are left to the audit, which knows when they are superseded. */
static int scrub_delta(void *arg, const struct block_object *listed)
{
	struct repair *m = arg;
	const struct upload_step object = step_of(m, &listed->key);

	m->result->r = fault_of(m, listed, &object);
	pass(m, listed->to);
	return m->result->r != 0 ? -ERANGE : 0;
}

int upload_scrub(struct upload_io *io, const struct upload_step *step, struct reterr *err)
{
	const struct block_key key = {
		.kind = BLOCK_KEY_BLOCK, .segment = step->segment, .position = step->suspect_from};
	struct upload_result result = {.r = 0};
	CLEANUP(repair_done) struct repair m = {.io = io, .step = step, .result = &result};
	const struct upload_step block = step_of(&m, &key);
	char text[BLOCK_KEY_MAX + 1];

	if (!upload_has_buffer(io, &result) || upload_read_lost(io->source, &m.lost) < 0)
		return upload_explain(err, -ENOMEM);
	(void)block_key_format(&key, text);
	if (key.position < step->full && is_needed(&m, &block))
		result.r = examine(&m, text, &block);
	/* Until the sweep, a short last block may be a wrong guess for deltas. */
	const bool lacks_last = result.r == -ENOENT && block.last;
	if (key.position >= step->full || lacks_last) {
		result.r = 0;
		const int r =
			block_list_segment(io->store, &key.segment, text, scrub_delta, &m, err);
		if (result.r == 0)
			return r < 0 ? r : lacks_last && m.covered < block.to;
	}
	if (result.r == -ENOENT)
		return 1;
	return result.r < 0 ? reterr_set(err, result.r, "%s", result.err.text) : result.r > 0;
}
