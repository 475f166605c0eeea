/*
 * The message codec. Numbers are little-endian u64, a UUID has 16 bytes, and a segment 40:
 *
 *   0  16    UUID
 *  16  u64   creation time
 *  24  u32   id of the member that created it
 *  28  u8    class
 *  29  u8    1 for a client segment
 *  30  u16   0
 *  32  u64   length; in BYTES, the offset of the data
 */
#include "cluster/consensus/message.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "base/le.h"

constexpr int SEGMENT_SIZE = 40;
constexpr int ROOT_SIZE = 48;

enum field {
	FLAGS = 1,
	TERM = 2,
	CONFIG = 4, /* its term and its number */
	NUMBER = 8,
	RANGE = 16,
	UUID = 32,
	SEGMENT = 64,
	TAIL = 128,
	TIME = 256, /* omitted if 0; before a tail, MESSAGE_TIMED announces it */
};

static const uint16_t fields_of[MESSAGE_TYPES] = {
	[MESSAGE_HELLO] = RANGE | UUID | TAIL,
	[MESSAGE_VOTE] = FLAGS | TERM | CONFIG,
	[MESSAGE_VOTED] = FLAGS | TERM | NUMBER | TIME,
	[MESSAGE_LEAD] = TERM | TIME,
	[MESSAGE_INVENTORY] = FLAGS | TERM | CONFIG | RANGE | TIME | TAIL,
	[MESSAGE_REFUSED] = TERM,
	[MESSAGE_GET] = RANGE | UUID,
	[MESSAGE_BYTES] = NUMBER | SEGMENT | TAIL,
	[MESSAGE_GET_ROOTS] = RANGE,
	[MESSAGE_ROOTS] = NUMBER | TAIL,
	[MESSAGE_TRUNCATE] = NUMBER,
	[MESSAGE_DELETE] = UUID,
	[MESSAGE_FLUSH] = NUMBER,
	[MESSAGE_IN_SYNC] = TERM | NUMBER | TAIL,
	[MESSAGE_ACK] = NUMBER | TIME,
	[MESSAGE_PING] = TIME,
	[MESSAGE_TIMEOUT_NOW] = TIME,
	[MESSAGE_COMMIT] = FLAGS | TIME | TAIL,
	[MESSAGE_SPACE] = NUMBER | TIME,
	[MESSAGE_DIVERGED] = 0,
	[MESSAGE_PART] = NUMBER | RANGE | SEGMENT | TAIL,
	[MESSAGE_GET_PART] = RANGE | UUID,
	[MESSAGE_READ] = NUMBER | SEGMENT,
	[MESSAGE_READ_BYTES] = TAIL,
	[MESSAGE_MACHINES] = TAIL,
	[MESSAGE_LOST] = SEGMENT | TAIL,
	[MESSAGE_INHERITED] = NUMBER | TAIL,
	[MESSAGE_PRUNE] = RANGE,
	[MESSAGE_ASK_LEASE] = NUMBER,
	[MESSAGE_LEASE] = RANGE,
};

/* ---- Segments -------------------------------------------------------------------------------- */

static void write_segment(const struct source_segment *segment, uint8_t *out)
{
	memcpy(out, segment->uuid.bytes, sizeof(segment->uuid.bytes));
	store_le64(out + 16, segment->created_ns);
	store_le32(out + 24, segment->node);
	out[28] = segment->class;
	out[29] = segment->foreign;
	store_le16(out + 30, 0);
	store_le64(out + 32, segment->length);
}

static int read_segment(const uint8_t *in, struct source_segment *ret)
{
	if (in[29] > 1 || load_le16(in + 30) != 0)
		return -EBADMSG;
	*ret = (struct source_segment){.created_ns = load_le64(in + 16),
				       .node = load_le32(in + 24),
				       .class = in[28],
				       .foreign = in[29] == 1,
				       .length = load_le64(in + 32)};
	memcpy(ret->uuid.bytes, in, sizeof(ret->uuid.bytes));
	return 0;
}

/* ---- Heads ----------------------------------------------------------------------------------- */

/* Collects the integer fields of M in wire order, and returns their count. */
static size_t numbers_of(struct message *m, uint64_t *ret[static 8])
{
	uint16_t fields = fields_of[m->type];
	size_t count = 0;

	if (fields & FLAGS)
		ret[count++] = &m->flags;
	if (fields & TERM)
		ret[count++] = &m->term;
	if (fields & CONFIG) {
		ret[count++] = &m->config_term;
		ret[count++] = &m->config_number;
	}
	if (fields & NUMBER)
		ret[count++] = &m->number;
	if (fields & RANGE) {
		ret[count++] = &m->from;
		ret[count++] = &m->to;
	}
	return count;
}

size_t message_write(const struct message *message, uint8_t ret[static MESSAGE_HEAD_MAX])
{
	struct message copy = *message;
	uint64_t *numbers[8];
	uint16_t fields = fields_of[message->type];
	size_t count = numbers_of(&copy, numbers), size = 0;

	if (fields & TIME && copy.time_ms != 0) {
		numbers[count++] = &copy.time_ms;
		copy.flags |= fields & TAIL ? MESSAGE_TIMED : 0;
	}
	for (size_t i = 0; i < count; i++, size += 8)
		store_le64(ret + size, *numbers[i]);
	if (fields & UUID) {
		memcpy(ret + size, message->uuid.bytes, sizeof(message->uuid.bytes));
		size += sizeof(message->uuid.bytes);
	}
	if (fields & SEGMENT) {
		write_segment(&message->segment, ret + size);
		size += SEGMENT_SIZE;
	}
	return size;
}

static int take_time(struct slice *payload, struct message *m)
{
	const bool has_tail = fields_of[m->type] & TAIL;

	if (has_tail ? !(m->flags & MESSAGE_TIMED) : payload->size == 0)
		return 0;
	if (has_tail)
		m->flags &= ~(uint64_t)MESSAGE_TIMED;
	return slice_take_le64(payload, &m->time_ms) < 0 || m->time_ms == 0 ? -EBADMSG : 0;
}

int message_read(uint8_t type, struct slice payload, struct message *ret)
{
	uint64_t *numbers[8];
	struct message m = {.type = type};
	struct slice bytes;

	if (type == 0 || type >= MESSAGE_TYPES)
		return -EBADMSG;
	uint16_t fields = fields_of[type];
	size_t count = numbers_of(&m, numbers);
	for (size_t i = 0; i < count; i++)
		if (slice_take_le64(&payload, numbers[i]) < 0)
			return -EBADMSG;
	if (fields & TIME && take_time(&payload, &m) < 0)
		return -EBADMSG;
	if (fields & UUID) {
		if (slice_take(&payload, sizeof(m.uuid.bytes), &bytes) < 0)
			return -EBADMSG;
		memcpy(m.uuid.bytes, bytes.data, sizeof(m.uuid.bytes));
	}
	if (fields & SEGMENT && message_take_segment(&payload, &m.segment) < 0)
		return -EBADMSG;
	if (!(fields & TAIL) && payload.size > 0)
		return -EBADMSG;
	m.tail = payload;
	*ret = m;
	return 0;
}

/* ---- Tails ----------------------------------------------------------------------------------- */

int message_add_root_digest(struct buf *tail, const struct message_root_digest *root)
{
	uint8_t bytes[8 + HASH_SIZE];

	store_le64(bytes, root->seq);
	memcpy(bytes + 8, root->digest.bytes, HASH_SIZE);
	return buf_append(tail, bytes, sizeof(bytes));
}

int message_take_root_digest(struct slice *tail, struct message_root_digest *ret)
{
	struct slice bytes;

	if (slice_take(tail, 8 + HASH_SIZE, &bytes) < 0)
		return -EBADMSG;
	ret->seq = load_le64(bytes.data);
	memcpy(ret->digest.bytes, bytes.data + 8, HASH_SIZE);
	return 0;
}

int message_add_segment(struct buf *tail, const struct source_segment *segment)
{
	uint8_t bytes[SEGMENT_SIZE];

	write_segment(segment, bytes);
	return buf_append(tail, bytes, sizeof(bytes));
}

int message_take_segment(struct slice *tail, struct source_segment *ret)
{
	struct slice bytes;

	return slice_take(tail, SEGMENT_SIZE, &bytes) < 0 ? -EBADMSG
							  : read_segment(bytes.data, ret);
}

int message_add_root(struct buf *tail, const struct source_root *root)
{
	uint8_t bytes[ROOT_SIZE];

	invariant(root->payload_size <= SOURCE_ROOT_PAYLOAD_MAX);
	store_le64(bytes, root->seq);
	memcpy(bytes + 8, root->segment.bytes, sizeof(root->segment.bytes));
	store_le64(bytes + 24, root->offset);
	store_le64(bytes + 32, root->time_ns);
	store_le32(bytes + 40, root->node);
	store_le32(bytes + 44, root->payload_size);
	int r = buf_append(tail, bytes, sizeof(bytes));
	return r < 0 ? r : buf_append(tail, root->payload, root->payload_size);
}

int message_take_root(struct slice *tail, struct source_root *ret)
{
	struct slice bytes, payload;

	if (slice_take(tail, ROOT_SIZE, &bytes) < 0)
		return -EBADMSG;
	struct source_root root = {.seq = load_le64(bytes.data),
				   .offset = load_le64(bytes.data + 24),
				   .time_ns = load_le64(bytes.data + 32),
				   .node = load_le32(bytes.data + 40),
				   .payload_size = load_le32(bytes.data + 44)};
	memcpy(root.segment.bytes, bytes.data + 8, sizeof(root.segment.bytes));
	if (root.seq == 0 || root.payload_size > SOURCE_ROOT_PAYLOAD_MAX ||
	    slice_take(tail, root.payload_size, &payload) < 0)
		return -EBADMSG;
	memcpy(root.payload, payload.data, payload.size);
	*ret = root;
	return 0;
}

int message_root_digest(const struct source_root *root, struct message_root_digest *ret)
{
	CLEANUP(buf_done) struct buf bytes = {.max = ROOT_SIZE + SOURCE_ROOT_PAYLOAD_MAX};

	int r = message_add_root(&bytes, root);
	if (r < 0)
		return r;
	*ret = (struct message_root_digest){.seq = root->seq,
					    .digest = hash_of(bytes.data, bytes.size)};
	return 0;
}
