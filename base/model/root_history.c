/* Encodes and decodes records of roots, and the UUIDs of root batches. */
#include "base/model/root_history.h"

#include <errno.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/hex.h"
#include "base/le.h"
#include "base/text/json_writer.h"

constexpr int HEADER_SIZE = 48;
constexpr int RECORDS_SIZE_MAX = ROOT_HISTORY_ROOTS_MAX * (HEADER_SIZE + ROOT_ENTRY_PAYLOAD_MAX);

bool root_entry_take(struct slice *in, struct root_entry *ret)
{
	struct slice rest = *in, header, payload;

	if (slice_take(&rest, HEADER_SIZE, &header) < 0)
		return false;
	const uint32_t size = load_le32(header.data + 44);
	if (size > ROOT_ENTRY_PAYLOAD_MAX || slice_take(&rest, size, &payload) < 0)
		return false;
	*ret = (struct root_entry){
		.seq = load_le64(header.data),
		.offset = load_le64(header.data + 24),
		.time_ns = load_le64(header.data + 32),
		.node = load_le32(header.data + 40),
		.payload = payload,
	};
	memcpy(ret->segment.bytes, header.data + 8, sizeof(ret->segment.bytes));
	*in = rest;
	return true;
}

static int append(struct root_history *history, struct slice bytes)
{
	history->records.max = RECORDS_SIZE_MAX;
	return bytes.size > 0 ? buf_append(&history->records, bytes.data, bytes.size) : 0;
}

int root_history_add(struct root_history *history, const struct root_entry *entry)
{
	uint8_t header[HEADER_SIZE];

	store_le64(header, entry->seq);
	memcpy(header + 8, entry->segment.bytes, sizeof(entry->segment.bytes));
	store_le64(header + 24, entry->offset);
	store_le64(header + 32, entry->time_ns);
	store_le32(header + 40, entry->node);
	store_le32(header + 44, (uint32_t)entry->payload.size);
	const int r = append(history, (struct slice){header, sizeof(header)});
	return r < 0 ? r : append(history, entry->payload);
}

int root_history_copy(const struct root_history *history, struct root_history *ret)
{
	*ret = (struct root_history){.first = history->first};
	return append(ret, buf_slice(&history->records));
}

int root_history_prepend(struct root_history *history, struct slice older, uint64_t newest)
{
	CLEANUP(root_history_done) struct root_history joined = {};
	struct slice known = buf_slice(&history->records);
	struct root_entry entry;
	const uint64_t end = root_entry_take(&known, &entry) ? entry.seq : newest;
	int r = 0;

	while (r == 0 && root_entry_take(&older, &entry) && entry.seq < end)
		if (entry.seq >= history->first && newest - entry.seq <= ROOT_HISTORY_ROOTS_MAX)
			r = root_history_add(&joined, &entry);
	if (r < 0 || joined.records.size == 0)
		return r;
	r = append(&joined, buf_slice(&history->records));
	if (r < 0)
		return r;
	buf_done(&history->records);
	history->records = joined.records;
	joined.records = (struct buf){};
	return 0;
}

void root_history_done(struct root_history *history)
{
	buf_done(&history->records);
	*history = (struct root_history){};
}

void root_history_members(struct json_writer *w, const struct root_history *history)
{
	const struct buf *records = &history->records;

	if (history->first > 0)
		json_name_uint(w, "first_root", history->first);
	if (records->size == 0)
		return;
	char *hex = malloc(2 * records->size + 1);
	if (hex)
		json_name_string(w, "earlier_roots", hex_format(records->data, records->size, hex));
	else
		w->error = -ENOMEM;
	free(hex);
}

int root_history_parse(struct root_history *history, struct slice hex)
{
	struct buf *records = &history->records;

	if (records->size > 0 || hex.size == 0 || hex.size / 2 > RECORDS_SIZE_MAX)
		return -EINVAL;
	records->max = RECORDS_SIZE_MAX;
	const int r = buf_append_zeros(records, hex.size / 2);
	return r < 0 ? r
		     : hex_parse((const char *)hex.data, hex.size, records->data, records->size);
}

bool root_history_is_valid(const struct root_history *history, uint64_t newest)
{
	struct slice rest = buf_slice(&history->records);
	struct root_entry entry;

	for (uint64_t next = history->first; root_entry_take(&rest, &entry); next = entry.seq + 1)
		if (next == 0 || entry.seq < next || entry.seq >= newest ||
		    newest - entry.seq > ROOT_HISTORY_ROOTS_MAX)
			return false;
	return rest.size == 0 && history->first <= newest;
}

bool root_history_continues(const struct root_history *history, const struct root_entry *newest,
			    uint64_t seq, uint64_t time_ns)
{
	struct root_entry entry;

	for (struct slice rest = buf_slice(&history->records); root_entry_take(&rest, &entry);)
		if (entry.seq == seq)
			return entry.time_ns == time_ns;
	if (newest->seq == seq)
		return newest->time_ns == time_ns;
	return newest->seq > seq && newest->time_ns >= time_ns;
}

/* ---- The UUID of a batch: see docs/internals/formats.md --------------------------------------- */

constexpr int FIRST_BYTES = 5;
constexpr int VERSION = 8;
constexpr int MARK_OFFSET = 12;

static uint32_t mark_of(const struct uuid *uuid)
{
	return (uint32_t)(hash64_of(uuid->bytes, MARK_OFFSET) >> 32);
}

int root_batch_uuid(const struct root_batch *batch, struct uuid *ret)
{
	const int r = batch->first >> 8 * FIRST_BYTES ? -ERANGE : uuid_random(ret);
	if (r < 0)
		return r;
	for (unsigned i = 0; i < FIRST_BYTES; i++)
		ret->bytes[i] = (uint8_t)(batch->first >> 8 * (FIRST_BYTES - 1 - i));
	ret->bytes[6] = (uint8_t)(VERSION << 4 | batch->length >> 16);
	ret->bytes[7] = (uint8_t)(batch->length >> 8);
	ret->bytes[9] = (uint8_t)batch->length;
	store_le16(ret->bytes + 10, batch->fingerprint);
	store_le32(ret->bytes + MARK_OFFSET, mark_of(ret));
	return 0;
}

bool uuid_is_root_batch(const struct uuid *uuid)
{
	return uuid->bytes[6] >> 4 == VERSION &&
	       load_le32(uuid->bytes + MARK_OFFSET) == mark_of(uuid);
}

bool root_batch_parse(const struct uuid *uuid, struct root_batch *ret)
{
	const uint8_t *bytes = uuid->bytes;

	if (!uuid_is_root_batch(uuid))
		return false;
	*ret = (struct root_batch){
		.length = (uint32_t)((bytes[6] & 15) << 16 | bytes[7] << 8 | bytes[9]),
		.fingerprint = load_le16(bytes + 10),
	};
	for (unsigned i = 0; i < FIRST_BYTES; i++)
		ret->first = ret->first << 8 | bytes[i];
	return true;
}

void root_batch_raise_end(const struct uuid *uuid, uint64_t length, uint64_t newest, uint64_t *end)
{
	struct root_batch batch;

	if (!root_batch_parse(uuid, &batch) || batch.length != length)
		return;
	const uint64_t next = root_batch_end(batch.first);
	if (next <= newest && next > *end)
		*end = next;
}
