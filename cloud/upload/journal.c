/* Encodes and decodes the uploader's journal records. */
#include "cloud/upload/journal.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "base/le.h"
#include "cloud/backend/block_key.h"
#include "cloud/manifest/manifest.h"

enum item { ITEM_CHAIN = 1, ITEM_SEGMENT = 2, ITEM_MANIFEST = 3, ITEM_FENCED = 4, ITEM_LOST = 5 };

constexpr int RECORD_MAGIC = 0x314a5550; /* "PUJ1" */
constexpr int ITEM_HEADER_SIZE = 8;
constexpr int SUM_SIZE = 8;
constexpr int SEGMENT_SIZE = 112;

/* The last number is TAIL_COUNT, or LOST_AT for a lost segment, which gets no more deltas. */
constexpr int FLAG_ENDED = 1;
constexpr int FLAG_SUMMED = 2;
constexpr int FLAG_LOST = 4;
constexpr int FLAG_GONE = 8;     /* a manifest lists it as gone */
constexpr int FLAG_DELETED = 16; /* ... and all its objects are deleted */
constexpr int FLAG_DATED = 32;   /* ... and the place of SUM holds GONE_N */
constexpr int FLAG_STAYS = 64;
constexpr int NUMBER_SIZE = 6;

/* Up to format 8, a fence with this text precedes removed segments. It is ignored. */
static const char newer_text[] = "a newer protofs has uploaded this store: use a newer protofs";

/* ---- Writing -------------------------------------------------------------------------------- */

/* The put functions write into memory that was reserved, and so cannot fail. */
static void put_bytes(struct buf *buf, const void *data, size_t size)
{
	int r = buf_append(buf, data, size);
	invariant(r == 0);
}

/* The lowest SIZE bytes of VALUE, little-endian. */
static void put_number(struct buf *buf, uint64_t value, size_t size)
{
	uint8_t bytes[8];
	store_le64(bytes, value);
	put_bytes(buf, bytes, size);
}

/* Appends VALUE, and reserves MORE bytes after it. */
static int append_number(struct buf *buf, uint64_t value, size_t size, size_t more)
{
	int r = buf_reserve(buf, size + more);
	if (r == 0)
		put_number(buf, value, size);
	return r;
}

/* The header is the kind and the size, 4 bytes each. Memory for the whole item is taken here. */
static int begin_item(struct buf *buf, enum item item, size_t size)
{
	return append_number(buf, (uint64_t)size << 32 | item, ITEM_HEADER_SIZE, size);
}

int upload_record_begin(struct buf *record)
{
	record->max = SOURCE_RECORD_MAX;
	buf_clear(record);
	return append_number(record, RECORD_MAGIC, 4, 0);
}

int upload_record_end(struct buf *record)
{
	return append_number(record, hash64_of(record->data, record->size), SUM_SIZE, 0);
}

static void put_root(struct buf *buf, const struct source_root *root)
{
	put_number(buf, root->seq, 8);
	put_bytes(buf, root->segment.bytes, sizeof(root->segment.bytes));
	put_number(buf, root->offset, 8);
	put_number(buf, root->time_ns, 8);
	put_number(buf, root->node, 4);
	put_number(buf, root->payload_size, 4);
	put_bytes(buf, root->payload, root->payload_size);
}

/* Further fields precede their chain as "manifest 0". */
static int record_extension(struct buf *record, const struct upload_chain *chain)
{
	const struct manifest_archive *archive = &chain->archive;
	const uint64_t values[] = {chain->point_ns,      chain->pruned,     chain->claim.n,
				   chain->claim.session, chain->clock_step, chain->base,
				   chain->slice,         archive->from,     archive->to,
				   archive->segments,    archive->bytes};
	uint8_t bytes[sizeof(values) + sizeof(archive->last.bytes) + 8];

	for (size_t i = 0; i < ARRAY_SIZE(values); i++)
		store_le64(bytes + 8 * i, values[i]);
	memcpy(bytes + sizeof(values), archive->last.bytes, sizeof(archive->last.bytes));
	store_le64(bytes + sizeof(bytes) - 8, chain->first_root);
	return upload_record_manifest(record, 0, (struct slice){bytes, sizeof(bytes)});
}

int upload_record_chain(struct buf *record, const struct upload_chain *chain)
{
	size_t size = 16 + 8 + 8 + 16 + 8 + 48 + chain->root.payload_size + 4 +
		      (size_t)chain->run_count * 32;
	int r = record_extension(record, chain);
	if (r == 0)
		r = begin_item(record, ITEM_CHAIN, size);
	if (r < 0)
		return r;
	put_bytes(record, chain->owner.bytes, sizeof(chain->owner.bytes));
	put_number(record, chain->block_size, 8);
	put_number(record, chain->n, 8);
	put_bytes(record, chain->hash.bytes, HASH_SIZE);
	put_number(record, chain->epoch, 8);
	put_root(record, &chain->root);
	put_number(record, chain->run_count, 4);
	for (unsigned i = 0; i < chain->run_count; i++) {
		put_number(record, chain->runs[i].n, 8);
		put_number(record, chain->runs[i].entries, 8);
		put_bytes(record, chain->runs[i].hash.bytes, HASH_SIZE);
	}
	return 0;
}

int upload_record_lost(struct buf *record, const struct segment_ranges *lost)
{
	if (lost->count == 0)
		return 0;
	int r = begin_item(record, ITEM_LOST, 4 + lost->count * SEGMENT_RANGE_ENCODED_SIZE);
	return r < 0 ? r : segment_ranges_encode(lost, record);
}

static bool is_dated(const struct upload_segment *s)
{
	return s->gone != GONE_NOT && s->gone_n != s->listed_n;
}

static uint8_t flags_of(const struct upload_segment *s)
{
	return (uint8_t)((s->listed_ended ? FLAG_ENDED : 0) | (s->summed ? FLAG_SUMMED : 0) |
			 (s->lost ? FLAG_LOST : 0) | (s->gone != GONE_NOT ? FLAG_GONE : 0) |
			 (s->gone == GONE_DELETED ? FLAG_DELETED : 0) |
			 (is_dated(s) ? FLAG_DATED : 0) | (s->stays ? FLAG_STAYS : 0));
}

int upload_record_segment(struct buf *record, const struct upload_segment *s)
{
	/* A deletion in flight may not complete before a crash. */
	uint64_t trash = s->trash < s->trash_sent ? s->trash : s->trash_sent;
	const uint64_t values[] = {s->full,      s->tail_at, s->tail_to, s->intent_from,
				   s->intent_to, trash,      s->listed,  s->listed_n};
	int r = begin_item(record, ITEM_SEGMENT, SEGMENT_SIZE);
	if (r < 0)
		return r;
	put_bytes(record, s->uuid.bytes, sizeof(s->uuid.bytes));
	for (size_t i = 0; i < ARRAY_SIZE(values); i++)
		put_number(record, values[i], 8);
	struct hash sum = s->sum;
	if (is_dated(s))
		store_le64(sum.bytes, s->gone_n);
	put_bytes(record, sum.bytes, HASH_SIZE);
	put_number(record, s->class, 1);
	put_number(record, flags_of(s), 1);
	put_number(record, s->lost ? s->lost_at : s->tail_count, NUMBER_SIZE);
	put_number(record, s->created_ns, 8);
	return 0;
}

int upload_record_note(struct buf *record, struct upload_segment *s)
{
	int r = upload_record_segment(record, s);
	if (r == 0) {
		s->saved_next = s->full;
		s->unsaved = false;
		s->recorded = true;
	}
	return r;
}

int upload_record_manifest(struct buf *record, uint64_t n, struct slice text)
{
	int r = begin_item(record, ITEM_MANIFEST, 8 + text.size);
	if (r == 0)
		put_number(record, n, 8);
	return r < 0 ? r : buf_append(record, text.data, text.size);
}

int upload_record_fenced(struct buf *record, const char *why, const struct hash *remote)
{
	size_t size = strlen(why) + 1;
	int r = begin_item(record, ITEM_FENCED, size + HASH_SIZE);
	if (r == 0)
		put_bytes(record, why, size);
	return r < 0 ? r : buf_append(record, remote->bytes, HASH_SIZE);
}

/* ---- Reading -------------------------------------------------------------------------------- */

static int take_bytes(struct slice *in, void *ret, size_t size)
{
	struct slice bytes;
	int r = slice_take(in, size, &bytes);
	if (r == 0 && size > 0)
		memcpy(ret, bytes.data, size);
	return r;
}

static int take_le64s(struct slice *in, uint64_t *const *values, size_t count)
{
	int r = 0;
	for (size_t i = 0; i < count && r == 0; i++)
		r = slice_take_le64(in, values[i]);
	return r;
}

static int take_root(struct slice *in, struct source_root *root)
{
	int r = slice_take_le64(in, &root->seq);
	if (r == 0)
		r = take_bytes(in, root->segment.bytes, sizeof(root->segment.bytes));
	if (r == 0)
		r = take_le64s(in, (uint64_t *const[]){&root->offset, &root->time_ns}, 2);
	if (r == 0)
		r = slice_take_le32(in, &root->node);
	if (r == 0)
		r = slice_take_le32(in, &root->payload_size);
	if (r == 0 && root->payload_size > SOURCE_ROOT_PAYLOAD_MAX)
		return -EBADMSG;
	return r < 0 ? r : take_bytes(in, root->payload, root->payload_size);
}

static int take_chain(struct slice *in, struct upload_chain *chain)
{
	uint32_t runs = 0;
	int r = take_bytes(in, chain->owner.bytes, sizeof(chain->owner.bytes));
	if (r == 0)
		r = take_le64s(in, (uint64_t *const[]){&chain->block_size, &chain->n}, 2);
	if (r == 0)
		r = take_bytes(in, chain->hash.bytes, HASH_SIZE);
	if (r == 0)
		r = slice_take_le64(in, &chain->epoch);
	if (r == 0)
		r = take_root(in, &chain->root);
	if (r == 0)
		r = slice_take_le32(in, &runs);
	if (r == 0 && runs > MANIFEST_RUNS_MAX)
		return -EBADMSG;
	chain->run_count = runs;
	for (unsigned i = 0; i < runs && r == 0; i++) {
		struct manifest_run *run = &chain->runs[i];
		r = take_le64s(in, (uint64_t *const[]){&run->n, &run->entries}, 2);
		if (r == 0)
			r = take_bytes(in, run->hash.bytes, HASH_SIZE);
	}
	return r == 0 && chain->n > BLOCK_KEY_POSITION_MAX ? -EBADMSG : r;
}

/* Rejects values that would break the table's arithmetic. */
static bool possible(const struct upload_segment *s)
{
	const uint64_t max = BLOCK_KEY_POSITION_MAX;
	return s->full <= max && s->tail_at <= max && s->tail_to <= max && s->intent_to <= max &&
	       (s->intent_to == 0 || s->intent_from < s->intent_to) && s->listed <= max &&
	       (s->trash <= max || s->trash == UPLOAD_NONE);
}

static int take_segment(struct slice *in, struct upload_segment *s)
{
	uint8_t last[8] = {};
	uint64_t *const values[] = {&s->full,      &s->tail_at, &s->tail_to, &s->intent_from,
				    &s->intent_to, &s->trash,   &s->listed,  &s->listed_n};
	int r = take_bytes(in, s->uuid.bytes, sizeof(s->uuid.bytes));
	if (r == 0)
		r = take_le64s(in, values, ARRAY_SIZE(values));
	if (r == 0)
		r = take_bytes(in, s->sum.bytes, HASH_SIZE);
	if (r == 0)
		r = take_bytes(in, last, sizeof(last));
	s->created_ns = UPLOAD_NONE;
	if (r == 0 && in->size > 0)
		r = slice_take_le64(in, &s->created_ns);
	if (r < 0)
		return r;
	s->class = last[0];
	s->listed_ended = last[1] & FLAG_ENDED;
	s->summed = last[1] & FLAG_SUMMED;
	s->lost = last[1] & FLAG_LOST;
	s->stays = last[1] & FLAG_STAYS;
	if (last[1] & FLAG_GONE) {
		s->gone = last[1] & FLAG_DELETED ? GONE_DELETED : GONE_LISTED;
		s->gone_n = last[1] & FLAG_DATED ? load_le64(s->sum.bytes) : s->listed_n;
	}
	uint64_t *number = s->lost ? &s->lost_at : &s->tail_count;
	for (unsigned i = 0; i < NUMBER_SIZE; i++)
		*number |= (uint64_t)last[2 + i] << 8 * i;
	return possible(s) ? 0 : -EBADMSG;
}

static int take_lists(struct slice in, struct upload_chain *chain)
{
	struct manifest_archive *archive = &chain->archive;
	uint64_t *const values[] = {&chain->base, &chain->slice,      &archive->from,
				    &archive->to, &archive->segments, &archive->bytes};

	int r = take_le64s(&in, values, ARRAY_SIZE(values));
	if (r == 0)
		r = take_bytes(&in, archive->last.bytes, sizeof(archive->last.bytes));
	/* A record may end here. */
	return r < 0 || in.size == 0 ? r : slice_take_le64(&in, &chain->first_root);
}

/* A record may end after the point's time, or after the clock step. */
static int take_extension(struct slice in, struct upload_chain *chain)
{
	int r = slice_take_le64(&in, &chain->point_ns);
	if (r == 0 && in.size == 0)
		return 0;
	if (r == 0)
		r = take_le64s(&in,
			       (uint64_t *const[]){&chain->pruned, &chain->claim.n,
						   &chain->claim.session, &chain->clock_step},
			       4);
	if (r == 0 && in.size > 0)
		r = take_lists(in, chain);
	return r < 0 ? -EBADMSG : 0;
}

static int visit_chain(struct slice in, struct upload_chain *chain,
		       const struct upload_record_visitor *visitor)
{
	int r = take_chain(&in, chain);
	if (r < 0 || in.size > 0 || chain->claim.n > chain->n || chain->base > chain->n ||
	    chain->slice > chain->n || !manifest_archive_is_valid(&chain->archive, chain->n) ||
	    chain->pruned > BLOCK_KEY_POSITION_MAX)
		return -EBADMSG;
	return visitor->chain(visitor->arg, chain);
}

static int visit_segment(struct slice in, const struct upload_record_visitor *visitor)
{
	struct upload_segment segment = {.trash_sent = UPLOAD_NONE};
	int r = take_segment(&in, &segment);
	if (r < 0 || in.size > 0)
		return -EBADMSG;
	return visitor->segment(visitor->arg, &segment);
}

/* Older records have the text alone. */
static int visit_fenced(struct slice in, const struct upload_record_visitor *visitor)
{
	const uint8_t *end = in.size > 0 ? memchr(in.data, 0, in.size) : nullptr;
	struct slice why = {.data = in.data, .size = end ? (size_t)(end - in.data) : in.size};
	struct hash remote = {{}};

	if (end && in.size - why.size != 1 + HASH_SIZE)
		return -EBADMSG;
	if (why.size == sizeof(newer_text) - 1 && memcmp(why.data, newer_text, why.size) == 0)
		return 0;
	if (end)
		memcpy(remote.bytes, end + 1, HASH_SIZE);
	return visitor->fenced(visitor->arg, why, &remote);
}

static int visit_lost(struct slice in, const struct upload_record_visitor *visitor)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	int r = segment_ranges_decode(&in, &lost);
	if (r < 0 || in.size > 0)
		return r == -ENOMEM ? r : -EBADMSG;
	if (visitor->lost)
		visitor->lost(visitor->arg, &lost);
	return 0;
}

static int visit(uint32_t item, struct slice in, struct upload_chain *chain,
		 const struct upload_record_visitor *visitor)
{
	uint64_t n;
	switch (item) {
	case ITEM_CHAIN:
		return visit_chain(in, chain, visitor);
	case ITEM_SEGMENT:
		return visit_segment(in, visitor);
	case ITEM_MANIFEST:
		if (slice_take_le64(&in, &n) < 0 || in.size > MANIFEST_SIZE_MAX)
			return -EBADMSG;
		if (n == 0)
			return take_extension(in, chain);
		return visitor->manifest(visitor->arg, n, in);
	case ITEM_LOST:
		return visit_lost(in, visitor);
	case ITEM_FENCED:
		return visit_fenced(in, visitor);
	default:
		return -EBADMSG; /* written by a newer version: skipping it is unsafe */
	}
}

int upload_record_read(struct slice record, const struct upload_record_visitor *visitor)
{
	struct slice body;
	struct upload_chain chain = {.n = 0};
	uint32_t magic, item, size;
	if (record.size < SUM_SIZE || slice_take(&record, record.size - SUM_SIZE, &body) < 0 ||
	    load_le64(record.data) != hash64_of(body.data, body.size))
		return -EBADMSG;
	if (slice_take_le32(&body, &magic) < 0 || magic != RECORD_MAGIC)
		return -EBADMSG;
	while (body.size > 0) {
		struct slice in;
		if (slice_take_le32(&body, &item) < 0 || slice_take_le32(&body, &size) < 0 ||
		    slice_take(&body, size, &in) < 0)
			return -EBADMSG;
		int r = visit(item, in, &chain, visitor);
		if (r < 0)
			return r;
	}
	return 0;
}
