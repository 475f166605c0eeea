/*
 * Executes the repair of a segment: uploads its missing objects again, and replaces corrupt ones. An
 * object is deleted only once its replacement has been read and verified. A crash in between leaves it
 * missing, which the next audit finds.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/model/remedy.h"
#include "cloud/upload/exec/exec.h"
#include "cloud/upload/usage.h"
#include "cloud/verify/verify.h"

/* The cache or a peer may have evicted bytes. But each read that fails costs many requests. */
constexpr int FAILED_READS_MAX = 8;

struct repair {
	struct upload_io *io;
	const struct upload_step *step;
	struct upload_result *result;
	struct segment_ranges lost;
	struct verify verify;
	unsigned failed_reads; /* in a row */
	struct reterr left;    /* the first thing that cannot be repaired; code 0: none */
	bool has_copy;         /* as in struct upload_result */
};

/* IO has its buffer. */
static int repair_begin(struct repair *m)
{
	m->verify = (struct verify){.walk = {m->step->segment, m->io->block_size, &m->lost, 0},
				    .source = m->io->source,
				    .store = m->io->store,
				    .buffer = m->io->buffer,
				    .depth = VERIFY_BYTES,
				    .authority = VERIFY_UPLOADER};
	return upload_read_lost(m->io->source, &m->lost);
}

static void repair_done(struct repair *m)
{
	segment_ranges_done(&m->lost);
}

static bool is_here(const struct repair *m, const struct segment_range *range)
{
	return m->io->source->ops->here(m->io->source, &range->segment, range->from, range->to);
}

/* ---- Judging an object ---- */

/* Whether KEY is confirmed, and has bytes that are neither lost nor in an earlier object. */
static bool is_needed(const struct repair *m, const struct block_key *key,
		      struct segment_range *ret)
{
	/* fsck restores the deltas that end a segment as a short last block. */
	const uint64_t blocks_end = m->step->keeps_deltas ? m->step->to : m->step->full;

	return verify_range(&m->verify.walk, blocks_end, key, ret) && ret->to <= m->step->to &&
	       ret->to > m->verify.walk.covered;
}

static int examine(struct repair *m, const char *key, const struct segment_range *range)
{
	const int r = verify_object(&m->verify, key, range, &m->result->err);
	if (r != FAULT_UNCOMPARED)
		return r;
	/* A fault of this disk says nothing about the object. */
	return is_here(m, range) ? FAULT_NONE : m->result->err.code;
}

/* Returns the enum verify_fault of the LISTED object. Downloads it only if it is suspect. */
static int fault_of(struct repair *m, const struct block_object *listed)
{
	struct segment_range range;

	if (!is_needed(m, &listed->key, &range))
		return FAULT_NONE;
	if (!verify_size(&m->verify.walk, listed, range.to))
		return FAULT_CORRUPT;
	const bool suspect = range.from < m->step->suspect_to && range.to > m->step->suspect_from;
	const int r = suspect ? examine(m, listed->text, &range) : FAULT_NONE;
	return r == -ENOENT ? FAULT_NONE : r; /* a block has just replaced this delta */
}

/* ---- Repairing ---- */

static void report_left(struct repair *m, const struct segment_range *range)
{
	struct segment_source *source = m->io->source;
	char uuid[UUID_TEXT_LENGTH + 1];

	m->failed_reads++;
	if (source->ops->note_missing)
		source->ops->note_missing(source, range);
	if (m->left.code == 0)
		(void)remedy_add(
			&m->left,
			reterr_set(
				&m->left, -EBADMSG,
				"segment %s: the bucket has lost its bytes %" PRIu64 " to %" PRIu64
				", which this disk does not have either: only a copy of the bucket or a "
				"backup can have them",
				uuid_format(&range->segment, uuid), range->from, range->to),
			REMEDY_FIND_COPY);
}

/* Reads OBJECT into the buffer. Returns 1, or 0 if no copy of it is left. */
static int read_copy(struct repair *m, const struct upload_step *object)
{
	const struct segment_range range = {object->segment, object->from, object->to};
	struct upload_result read = {.r = -EBADMSG};

	if (m->failed_reads < FAILED_READS_MAX || is_here(m, &range))
		upload_read_object(m->io, object, &read);
	if (read.r == -EBADMSG || (read.r == -EIO && read.local)) {
		report_left(m, &range);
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
	(void)block_store_head(upload_usage_stored(m->io->store), key, &stored, nullptr);
	const int r = upload_usage_delete(m->io->store, &key, &stored.size, 1, err);
	if (r != -EACCES)
		return r < 0 ? r : 1;
	m->has_copy = true;
	if (m->left.code == 0)
		(void)reterr_set(&m->left, -EBADMSG,
				 "%s is corrupt, and cannot be replaced: %s; delete it, and run "
				 "`protofs scrub --cloud`",
				 key, err->text);
	return 0;
}

/* Whether KEY, which has FAULT, may be replaced. One that may not is reported. */
static bool may_replace(struct repair *m, const char *key, const struct segment_range *range,
			enum verify_fault fault)
{
	const enum verify_copy copy = is_here(m, range) ? COPY_LOCAL : COPY_FETCHED;
	struct reterr why = {};

	if (verify_may_replace(&m->verify, fault, copy, &m->step->listed, range->to, &why) == 0)
		return true;
	m->has_copy = true;
	if (m->left.code == 0)
		(void)reterr_set(&m->left, -EBADMSG, "%s %s; %s", key,
				 fault == FAULT_CORRUPT ? "is corrupt"
							: "differs from this store's data",
				 why.text);
	return false;
}

/* Uploads KEY, which has FAULT or else is missing. */
static int upload_again(struct repair *m, const struct block_key *key, enum verify_fault fault)
{
	const bool block = key->kind == BLOCK_KEY_BLOCK;
	char text[BLOCK_KEY_MAX + 1];
	struct segment_range range;

	(void)is_needed(m, key, &range);
	const struct upload_step object = {.kind = block ? UPLOAD_BLOCK : UPLOAD_DELTA,
					   .segment = key->segment,
					   .position = key->position,
					   .from = range.from,
					   .to = range.to,
					   .last = block &&
						   range.to - range.from < m->io->block_size,
					   .look_first = true};
	verify_pass(&m->verify.walk, range.to);
	if (fault != FAULT_NONE && !may_replace(m, block_key_format(key, text), &range, fault))
		return 0;
	int r = read_copy(m, &object);
	if (r > 0 && m->io->pace && !m->io->pace(m->io->pace_arg, range.to - range.from))
		r = -ECANCELED;
	if (r > 0 && fault != FAULT_NONE)
		r = delete_bad(m, text);
	if (r <= 0)
		return r;
	upload_send_object(m->io, &object, m->result);
	return m->result->r;
}

static int fill_gap(struct repair *m, uint64_t to)
{
	int r = 0;

	while (r == 0 && verify_next(&m->verify.walk) < to) {
		const struct block_key key = verify_next_key(&m->verify.walk, m->step->full, to);
		r = upload_again(m, &key, FAULT_NONE);
	}
	return r;
}

static int repair_object(void *arg, const struct block_object *listed)
{
	struct repair *m = arg;
	struct segment_source *source = m->io->source;
	struct source_segment segment;

	/* Such a delta awaits its deletion, so it cannot stand in for a missing block. */
	if (listed->key.kind == BLOCK_KEY_DELTA && listed->from < m->step->full &&
	    source->ops->find(source, &m->step->segment, &segment) && !segment.inherited)
		return 0;
	int r = fill_gap(m, listed->from < m->step->to ? listed->from : m->step->to);
	if (r == 0)
		r = fault_of(m, listed);
	if (r > 0)
		r = upload_again(m, &listed->key, (enum verify_fault)r);
	else if (r == 0)
		(void)verify_extend(&m->verify.walk, listed);
	m->result->r = r;
	return r;
}

void upload_repair(struct upload_io *io, const struct upload_step *step, struct upload_result *ret)
{
	CLEANUP(repair_done) struct repair m = {.io = io, .step = step, .result = ret};
	struct reterr err = {};

	if (!upload_has_buffer(io, ret))
		return;
	int r = repair_begin(&m);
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

	const int r = listed->key.kind == BLOCK_KEY_DELTA ? fault_of(m, listed) : FAULT_NONE;
	if (r != FAULT_DIFFERS)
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
	const struct upload_step tail = {.segment = listed->uuid,
					 .to = listed->length,
					 .suspect_from = position,
					 .suspect_to = listed->length};
	CLEANUP(repair_done) struct repair m = {.io = io, .step = &tail, .result = ret};
	char key[BLOCK_KEY_MAX + 1];

	int r = upload_check_listed(io->source, listed, io->buffer, (size_t)io->block_size,
				    &ret->err);
	const bool undecided = r == 0 && position < listed->length;
	if (undecided)
		r = repair_begin(&m);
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

	m->result->r = fault_of(m, listed);
	verify_pass(&m->verify.walk, listed->to);
	return m->result->r != 0 ? -ERANGE : 0;
}

int upload_scrub(struct upload_io *io, const struct upload_step *step, struct reterr *err)
{
	const struct block_key key = {
		.kind = BLOCK_KEY_BLOCK, .segment = step->segment, .position = step->suspect_from};
	struct upload_result result = {.r = 0};
	CLEANUP(repair_done) struct repair m = {.io = io, .step = step, .result = &result};
	struct segment_range block;
	char text[BLOCK_KEY_MAX + 1];

	if (!upload_has_buffer(io, &result) || repair_begin(&m) < 0)
		return upload_explain(err, -ENOMEM);
	(void)block_key_format(&key, text);
	m.verify.yields = true;
	const bool in_tail = key.position >= step->full, needed = is_needed(&m, &key, &block);
	if (needed)
		result.r = examine(&m, text, &block);
	const bool absent = !needed || result.r == -ENOENT;
	/* Until the sweep, a short last block may be a wrong guess for deltas. */
	const bool lacks_last = !in_tail && needed && absent &&
				block.to - block.from < io->block_size;
	if ((in_tail && absent) || lacks_last) {
		result.r = 0;
		const int r =
			block_list_segment(io->store, &key.segment, text, scrub_delta, &m, err);
		if (result.r == 0)
			return r < 0 ? r : lacks_last && m.verify.walk.covered < block.to;
	}
	if (result.r == -ENOENT)
		return 1;
	return result.r < 0 ? reterr_set(err, result.r, "%s", result.err.text) : result.r > 0;
}
