/* Reads and checksums local segments for upload, and loads and replaces the journal. */
#include "cloud/upload/source.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

constexpr int SUMS_AT_ONCE = 256;
constexpr int INHERITED_AT_ONCE = 32768;
constexpr int PROBE_SIZE = 65536;

/* ---- The bytes of segments ------------------------------------------------------------------ */

int upload_read(struct segment_source *source, const struct uuid *segment, uint64_t from,
		uint64_t to, uint8_t *buffer, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	uint64_t at = from;
	while (at < to) {
		size_t got = 0;
		int r = source->ops->read(source, segment, buffer + (at - from), (size_t)(to - at),
					  at, &got, err);
		if (r < 0)
			return r;
		if (got == 0)
			return reterr_set(err, -EIO,
					  "%s: the durable bytes from %" PRIu64
					  " on are missing on this disk",
					  uuid_format(segment, uuid), at);
		at += got;
	}
	return 0;
}

uint64_t upload_first_frame(struct segment_source *source, const struct uuid *segment,
			    uint64_t from, uint64_t to)
{
	uint64_t frame;
	const bool has_frame = source->ops->first_frame(source, segment, from, to, &frame) == 0 &&
			       frame >= from && frame < to;
	return has_frame ? frame - from : BLOCK_NO_FRAME;
}

int upload_put(struct segment_source *source, const struct uuid *segment, uint64_t from,
	       uint64_t to, const uint8_t *bytes, struct block_store *remote, const char *key,
	       struct reterr *err)
{
	return block_store_put(remote, key, bytes, (size_t)(to - from),
			       upload_first_frame(source, segment, from, to), err);
}

/* ---- Lost and absent bytes ---- */

int upload_read_lost(struct segment_source *source, struct segment_ranges *ret)
{
	return source->ops->lost ? source->ops->lost(source, ret) : 0;
}

int upload_equals_but_lost(struct segment_source *source, const struct segment_range *range,
			   const uint8_t *bytes, struct block_store *remote, const char *key,
			   struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};
	const size_t size = (size_t)(range->to - range->from);
	CLEANUP(buf_done) struct buf there = {.max = size};
	size_t got = 0;

	int r = upload_read_lost(source, &lost);
	if (r < 0 || !segment_ranges_find(&lost, range, nullptr))
		return r;
	if (segment_ranges_cover(&lost, range))
		return 1;
	r = buf_reserve(&there, size);
	if (r == 0)
		r = block_store_get_range(remote, key, there.data, size, 0, &got, err);
	if (r < 0)
		return r;
	segment_ranges_zero(&lost, range, there.data);
	return upload_lost_skip(&lost, &range->segment, range->from + got) >= range->to &&
	       memcmp(there.data, bytes, got) == 0;
}

/* HERE overlooks the tail that the marker of an evicted part keeps. */
static bool is_local(struct segment_source *source, const struct uuid *segment, uint64_t offset)
{
	uint8_t byte;
	size_t got = 0;

	return source->ops->here(source, segment, offset, offset + 1) ||
	       (source->ops->read_local &&
		source->ops->read_local(source, segment, &byte, 1, offset, &got, nullptr) == 0 &&
		got == 1);
}

/* Finds where the bytes that are as LOCAL as the first one of RANGE end. */
static uint64_t find_boundary(struct segment_source *source, const struct segment_range *range,
			      bool local)
{
	uint64_t low = range->from, high = range->to - 1;

	if (is_local(source, &range->segment, high) == local)
		return range->to;
	while (high - low > 1) {
		const uint64_t middle = low + (high - low) / 2;
		if (is_local(source, &range->segment, middle) == local)
			low = middle;
		else
			high = middle;
	}
	return high;
}

int upload_find_absent(struct segment_source *source, const struct segment_range *range,
		       struct segment_ranges *ret)
{
	int r = 0;

	for (struct segment_range piece = *range; r == 0 && piece.from < range->to;
	     piece.from = piece.to) {
		const bool local = is_local(source, &piece.segment, piece.from);
		piece.to = range->to - piece.from > PROBE_SIZE ? piece.from + PROBE_SIZE
							       : range->to;
		piece.to = find_boundary(source, &piece, local);
		r = local ? 0 : segment_ranges_add(ret, &piece);
	}
	return r;
}

/* ---- Checksums ---- */

void upload_tails_done(struct upload_tails *tails)
{
	for (size_t i = 0; i < UPLOAD_TAILS_MAX; i++)
		hash_stream_free(tails->items[i].stream);
	*tails = (struct upload_tails){};
}

static struct upload_tail *tail_of(struct segment_source *source, struct upload_tails *tails,
				   const struct uuid *segment)
{
	struct source_segment found;
	/* A retired segment is readable but not found, and starts anew each time. */
	const uint32_t number = source->ops->find(source, segment, &found) ? found.number : 0;

	for (size_t i = 0; number > 0 && i < UPLOAD_TAILS_MAX; i++)
		if (tails->items[i].number == number)
			return &tails->items[i];
	struct upload_tail *tail = &tails->items[tails->next++ % UPLOAD_TAILS_MAX];
	tail->number = number;
	tail->to = 0;
	return tail;
}

/* XXH3-128 of the incomplete MiB of SEGMENT that ends at TO. */
static int sum_tail(struct segment_source *source, struct upload_tail *tail,
		    const struct uuid *segment, uint64_t to, uint8_t *buffer, size_t size,
		    struct hash *ret, struct reterr *err)
{
	const uint64_t from = to - to % SOURCE_SUM_SIZE;

	int r = tail->stream ? 0 : hash_stream_new(&tail->stream);
	if (r < 0)
		return r;
	if (tail->to <= from || tail->to > to) {
		hash_stream_reset(tail->stream);
		tail->to = from;
	}
	while (tail->to < to) {
		const uint64_t end = to - tail->to < size ? to : tail->to + size;
		r = upload_read(source, segment, tail->to, end, buffer, err);
		if (r < 0)
			return r;
		hash_stream_update(tail->stream, buffer, (size_t)(end - tail->to));
		tail->to = end;
	}
	*ret = hash_stream_sum(tail->stream);
	return 0;
}

/* Feeds STREAM with the checksums of the whole MiB below WHOLE. */
static int feed_sums(struct segment_source *source, const struct uuid *segment, uint64_t whole,
		     struct hash_stream *stream)
{
	struct hash sums[SUMS_AT_ONCE];
	int r = 0;
	for (uint64_t at = 0; r == 0 && at < whole;) {
		size_t got = 0;
		r = source->ops->sums(source, segment, at, whole, sums, SUMS_AT_ONCE, &got);
		if (r == 0 && got == 0)
			r = -EIO;
		if (r == 0)
			hash_stream_update(stream, sums, got * HASH_SIZE);
		at += got * SOURCE_SUM_SIZE;
	}
	return r;
}

int upload_sum(struct segment_source *source, struct upload_tails *tails,
	       const struct uuid *segment, uint64_t length, uint8_t *buffer, size_t size,
	       struct hash *ret, struct reterr *err)
{
	struct hash_stream *stream;
	uint64_t whole = length - length % SOURCE_SUM_SIZE;
	int r = hash_stream_new(&stream);
	if (r < 0)
		return r;
	hash_stream_reset(stream);
	r = feed_sums(source, segment, whole, stream);
	if (r == 0 && whole < length) { /* the last one is short */
		struct hash last;
		r = sum_tail(source, tail_of(source, tails, segment), segment, length, buffer, size,
			     &last, err);
		if (r == 0)
			hash_stream_update(stream, &last, sizeof(last));
	}
	if (r == 0)
		*ret = hash_stream_sum(stream);
	hash_stream_free(stream);
	return r < 0 && err && err->code == 0
		       ? reterr_set(err, r, "cannot compute the checksum of a segment: %s",
				    strerror(-r))
		       : r;
}

int upload_check_listed(struct segment_source *source, const struct manifest_segment *listed,
			uint8_t *buffer, size_t size, struct reterr *err)
{
	CLEANUP(upload_tails_done) struct upload_tails tails = {};
	char uuid[UUID_TEXT_LENGTH + 1];
	struct hash sum;

	if (!listed->summed || listed->length == 0 ||
	    upload_sum(source, &tails, &listed->uuid, listed->length, buffer, size, &sum, nullptr) <
		    0)
		return 0;
	if (hash_equal(&sum, &listed->sum))
		return 1;
	return reterr_set(
		err, -EBADMSG,
		"segment %s: the local data contradicts the manifest's checksum, " UPLOAD_STOPPED_ADVICE,
		uuid_format(&listed->uuid, uuid));
}

/* ---- The journal ---------------------------------------------------------------------------- */

struct load {
	struct upload_plan *plan;
	struct reterr *err;
};

static int load_record(void *arg, const void *record, size_t size)
{
	struct load *load = arg;
	return upload_plan_load(load->plan, (struct slice){.data = record, .size = size},
				load->err);
}

/* Journals the next inherited segments above *AFTER that are not remembered. Returns their number. */
static int remember_some(struct segment_source *source, struct upload_plan *plan, uint32_t *after,
			 struct reterr *err)
{
	CLEANUP(buf_done) struct buf record = {};
	struct source_segment segment;
	struct upload_segment *s;
	int count = 0;

	int r = upload_record_begin(&record);
	while (r == 0 && count < INHERITED_AT_ONCE && source->ops->next(source, *after, &segment)) {
		*after = segment.number;
		if (!segment.inherited || upload_table_find(&plan->remembered, &segment.uuid))
			continue;
		r = upload_table_add(&plan->remembered, &segment.uuid, &s);
		if (r < 0)
			return r;
		s->listed = segment.durable;
		r = upload_record_segment(&record, s);
		count++;
	}
	if (r == 0)
		r = upload_record_end(&record);
	if (r == 0 && count > 0)
		r = source->ops->journal_append(source, record.data, record.size, err);
	return r < 0 ? r : count;
}

/*
 * If a take-over is interrupted, the next mount can write before RECOVER has checked it. This record
 * distinguishes a segment that the store has collected by then from one that it never had.
 */
static int remember_inherited(struct segment_source *source, struct upload_plan *plan,
			      struct reterr *err)
{
	uint32_t after = 0;
	int r = plan->take_over && !plan->journal.has_chain;

	while (r > 0)
		r = remember_some(source, plan, &after, err);
	return r;
}

int upload_replay_journal(struct segment_source *source, struct upload_plan *plan,
			  struct reterr *err)
{
	struct load load = {.plan = plan, .err = err};
	int r = source->ops->journal_load(source, load_record, &load, err);
	return r < 0 ? r : upload_plan_loaded(plan, err);
}

int upload_load_journal(struct segment_source *source, struct upload_plan *plan, struct reterr *err)
{
	int r = upload_replay_journal(source, plan, err);
	return r < 0 ? r : remember_inherited(source, plan, err);
}

int upload_open_journal(struct segment_source *source, const struct uuid *store,
			uint64_t block_size, struct upload_plan *plan, bool trust_truncated,
			struct reterr *err)
{
	const struct upload_plan_options options = {.store = *store,
						    .block_size = block_size,
						    .conditional = true,
						    .trust_truncated = trust_truncated};

	int r = upload_plan_init(plan, &options);
	return r < 0 ? reterr_set(err, r, "out of memory for the uploader's journal")
		     : upload_load_journal(source, plan, err);
}

int upload_replace_journal(struct segment_source *source, const struct upload_plan *plan,
			   struct reterr *err)
{
	const size_t count = plan->journal.record_count;
	const void **records = calloc(count, sizeof(*records));
	size_t *sizes = calloc(count, sizeof(*sizes));
	int r = -ENOMEM;
	if (records && sizes) {
		for (size_t i = 0; i < count; i++) {
			records[i] = plan->journal.records[i].data;
			sizes[i] = plan->journal.records[i].size;
		}
		r = source->ops->journal_replace(source, records, sizes, count, err);
	}
	free((void *)records);
	free(sizes);
	return r;
}

bool upload_is_from_remote(struct segment_source *source)
{
	struct source_segment segment;

	for (uint32_t after = 0; source->ops->next(source, after, &segment); after = segment.number)
		if (segment.inherited)
			return true;
	return false;
}
