/*
 * The file `catalogue`: a header block, then records of 128 bytes, appended. Little-endian.
 *
 *   header, 4096 bytes
 *        0    8  magic "protocat"
 *        8    4  version, 1
 *       12    4  size of a record, 128
 *       16   16  store UUID
 *       32    4  base count: the records that were in the file when it was made
 *       36    4  zeros
 *       40    8  generation: random, and the same in its mirror; 0 without one
 *       48 4032  zeros
 *     4080   16  XXH3-128 of bytes 0 to 4079
 *
 *   record in slot i, at 4096 + 128 i
 *        0   16  segment UUID, never zero; all zero in a mark
 *       16    4  number, 1 to 2^25-1; 0 in a mark
 *       20    4  node that created it
 *       24    4  epoch of its owner
 *       28    1  class
 *       29    1  state: 1 open, 2 sealed, 3 removed, 4 forgotten, 5 mark
 *       30    1  flags; 1: inherited, 2: parts may be evicted, 4: the open part has held bytes
 *       31    1  zero
 *       32    8  length of the stream; open: the start of the open part
 *       40    8  start of the open part; sealed: of the last part
 *       48    8  creation, ns since 1970 UTC
 *       56    8  last append, ns
 *       64    8  seq of the newest root when its first byte came, 0 none
 *       72    8  offset of the frame header that follows the last whole frame below length
 *       80    4  i
 *       84    4  group: the slot at which the write began that brought this record
 *       88    8  open, of the tree: a length that was durable, or 0
 *       96   16  zero, reserved
 *      112   16  XXH3-128 of the store UUID and bytes 0 to 111
 *
 * A record is valid if and only if its checksum matches, it is in slot i, group <= i, and its
 * number, UUID and state are possible. Unwritten slots are zero. Reserved bytes are ignored. A
 * segment's last valid record wins; a forgotten one deletes it.
 *
 * Reader: the first invalid slot starts a torn tail, unless it is known to have been acknowledged:
 * a later valid record has a higher group (invariant 1), or the base count includes it (invariant
 * 2). Then it is corrupt, as is any unreadable block. An invalid slot is first looked up in the
 * mirror, which has the same format.
 *
 * Invariants 1 to 4 are in log_file.h; one append is one group. Records below a record's group were
 * durable before it was written, while those within a group may be lost individually. A final mark
 * is overwritten rather than settled, since all that precedes it was flushed.
 *  5. Among live records, numbers and UUIDs correspond one to one.
 */
#include "engine/meta/catalogue_format.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/hash.h"
#include "base/le.h"
#include "engine/meta/checksummed.h"

constexpr int RECORD_SUM_OFFSET = CATALOGUE_RECORD_SIZE - HASH_SIZE;
constexpr int CHUNK_SLOTS = 512;
constexpr int CHUNK_SIZE = CHUNK_SLOTS * CATALOGUE_RECORD_SIZE;

static const char magic[] = "protocat";

/* ---- Codec ---- */

void catalogue_encode_header(const struct catalogue_header *header,
			     uint8_t bytes[static CATALOGUE_HEADER_SIZE])
{
	memset(bytes, 0, CATALOGUE_HEADER_SIZE);
	store_le32(bytes + 8, CATALOGUE_VERSION);
	store_le32(bytes + 12, CATALOGUE_RECORD_SIZE);
	memcpy(bytes + 16, header->store.bytes, sizeof(header->store.bytes));
	store_le32(bytes + 32, header->base_count);
	store_le64(bytes + 40, header->generation);
	checksummed_finish(bytes, CATALOGUE_HEADER_SIZE, magic);
}

int catalogue_decode_header(struct slice in, struct catalogue_header *ret)
{
	int r = checksummed_check(in, CATALOGUE_HEADER_SIZE, magic);
	if (r < 0)
		return r;
	if (load_le32(in.data + 8) != CATALOGUE_VERSION ||
	    load_le32(in.data + 12) != CATALOGUE_RECORD_SIZE)
		return -ENOTSUP;

	memcpy(ret->store.bytes, in.data + 16, sizeof(ret->store.bytes));
	ret->base_count = load_le32(in.data + 32);
	ret->generation = load_le64(in.data + 40);
	return 0;
}

/* Includes the store's UUID, so that a record of another store never verifies. */
static struct hash record_checksum(const uint8_t *bytes, const struct uuid *store)
{
	uint8_t input[sizeof(store->bytes) + RECORD_SUM_OFFSET];
	memcpy(input, store->bytes, sizeof(store->bytes));
	memcpy(input + sizeof(store->bytes), bytes, RECORD_SUM_OFFSET);
	return hash_of(input, sizeof(input));
}

void catalogue_encode(const struct catalogue_entry *entry, const struct uuid *store,
		      uint8_t bytes[static CATALOGUE_RECORD_SIZE])
{
	const struct catalogue_record *record = &entry->record;

	memset(bytes, 0, CATALOGUE_RECORD_SIZE);
	memcpy(bytes, record->uuid.bytes, sizeof(record->uuid.bytes));
	store_le32(bytes + 16, record->number);
	store_le32(bytes + 20, record->node);
	store_le32(bytes + 24, record->epoch);
	bytes[28] = record->class;
	bytes[29] = record->state;
	bytes[30] = record->flags;
	store_le64(bytes + 32, record->length);
	store_le64(bytes + 40, record->part_start);
	store_le64(bytes + 88, record->durable);
	store_le64(bytes + 48, record->created_ns);
	store_le64(bytes + 56, record->modified_ns);
	store_le64(bytes + 64, record->born_root);
	store_le64(bytes + 72, record->frames_next);
	store_le32(bytes + 80, entry->slot);
	store_le32(bytes + 84, entry->group);

	struct hash sum = record_checksum(bytes, store);
	memcpy(bytes + RECORD_SUM_OFFSET, sum.bytes, HASH_SIZE);
}

static bool is_mark(const struct catalogue_record *record)
{
	return record->state == CATALOGUE_MARK && record->number == 0 &&
	       uuid_is_zero(&record->uuid);
}

int catalogue_decode(struct slice in, const struct uuid *store, struct catalogue_entry *ret)
{
	struct slice bytes;
	int r = slice_take(&in, CATALOGUE_RECORD_SIZE, &bytes);
	if (r < 0)
		return r;
	if (slice_is_zero(bytes))
		return -ENOENT;
	struct hash sum = record_checksum(bytes.data, store);
	if (memcmp(sum.bytes, bytes.data + RECORD_SUM_OFFSET, HASH_SIZE) != 0)
		return -EBADMSG;

	const uint8_t *p = bytes.data;
	struct catalogue_entry entry = {
		.record =
			{
				.number = load_le32(p + 16),
				.node = load_le32(p + 20),
				.epoch = load_le32(p + 24),
				.class = p[28],
				.state = p[29],
				.flags = p[30],
				.length = load_le64(p + 32),
				.part_start = load_le64(p + 40),
				.durable = load_le64(p + 88),
				.created_ns = load_le64(p + 48),
				.modified_ns = load_le64(p + 56),
				.born_root = load_le64(p + 64),
				.frames_next = load_le64(p + 72),
			},
		.slot = load_le32(p + 80),
		.group = load_le32(p + 84),
	};
	memcpy(entry.record.uuid.bytes, p, sizeof(entry.record.uuid.bytes));
	if (entry.group > entry.slot)
		return -EBADMSG;
	if (!is_mark(&entry.record) && catalogue_check(&entry.record, nullptr) < 0)
		return -EBADMSG;
	*ret = entry;
	return 0;
}

int catalogue_check(const struct catalogue_record *record, struct reterr *err)
{
	if (uuid_is_zero(&record->uuid))
		return reterr_set(err, -EINVAL, "a segment's UUID must not be zero");
	if (record->number == 0 || record->number > CATALOGUE_NUMBER_MAX)
		return reterr_set(err, -EINVAL, "%" PRIu32 " is not a valid segment number",
				  record->number);
	if (record->state < CATALOGUE_OPEN || record->state > CATALOGUE_FORGOTTEN)
		return reterr_set(err, -EINVAL, "%u is not a valid segment state", record->state);
	return 0;
}

/* ---- Reader ---- */

struct scanner {
	struct disk_file *file;
	uint64_t file_slots;
	const struct catalogue_mirror *mirror;
	const struct uuid *store;
	catalogue_visit_fn *visit;
	void *arg;
	bool header_damaged;
	bool end_found;
	bool unreadable; /* a block could not be read */
	uint64_t unreadable_at;
	uint64_t acknowledged; /* slots below it were acknowledged once */
	struct catalogue_scan scan;
};

static void note_unreadable(struct scanner *s, uint64_t offset, struct slice bytes)
{
	if (s->unreadable || !disk_is_refused(bytes.data, bytes.size))
		return;
	s->scan.restored = s->mirror != nullptr;
	s->unreadable = !s->mirror;
	s->unreadable_at = offset;
}

/* First pass: visits slots up to the first invalid one, then only seeks proof of corruption. */
static int first_pass(struct scanner *s, uint64_t slot, struct slice bytes)
{
	struct catalogue_entry entry;
	int r = catalogue_decode(bytes, s->store, &entry);
	bool valid = r == 0 && entry.slot == slot;

	if (valid && entry.group > s->acknowledged)
		s->acknowledged = entry.group;
	if (!valid && !s->end_found) {
		s->end_found = true;
		s->scan.end = slot;
	}
	if (!valid && r != -ENOENT) {
		s->scan.torn = true;
		note_unreadable(s, catalogue_slot_offset(slot), bytes);
	}
	if (!valid)
		return 0;
	if (s->end_found) {
		s->scan.torn = true;
		return 0;
	}
	if (entry.group > s->scan.settled)
		s->scan.settled = entry.group;
	s->scan.last_is_mark = is_mark(&entry.record);
	return s->scan.last_is_mark ? 0 : s->visit(s->arg, &entry.record);
}

/* Second pass, in a corrupt file only: visits the valid records after the corruption. */
static int second_pass(struct scanner *s, uint64_t slot, struct slice bytes)
{
	struct catalogue_entry entry;
	if (slot < s->scan.end || catalogue_decode(bytes, s->store, &entry) < 0 ||
	    entry.slot != slot || is_mark(&entry.record))
		return 0;
	return s->visit(s->arg, &entry.record);
}

/* Reads COUNT slots from FIRST on. Those from LIMIT on are zero. */
static int read_slots(struct disk_file *file, uint64_t limit, uint64_t first, size_t count,
		      uint8_t *bytes)
{
	size_t got;

	memset(bytes, 0, count * CATALOGUE_RECORD_SIZE);
	if (first >= limit)
		return 0;
	const size_t size =
		(limit - first < count ? (size_t)(limit - first) : count) * CATALOGUE_RECORD_SIZE;
	int r = disk_read_around(file, bytes, size, catalogue_slot_offset(first), &got, nullptr);
	return r == 0 && got < size ? -EIO : r; /* the file shrank under us */
}

/* Replaces BYTES by MIRRORED if they are invalid. -ESTALE they are another record. */
static int consult_mirror(struct scanner *s, uint64_t slot, const uint8_t *mirrored,
			  struct slice *bytes)
{
	struct catalogue_entry entry;

	if (!s->mirror || slot >= s->mirror->end || memcmp(bytes->data, mirrored, bytes->size) == 0)
		return 0;
	if (catalogue_decode(*bytes, s->store, &entry) == 0 && entry.slot == slot &&
	    !is_mark(&entry.record))
		return -ESTALE;
	bytes->data = mirrored;
	s->scan.restored = true;
	return 0;
}

static int for_each_slot(struct scanner *s, uint64_t from,
			 int (*inspect)(struct scanner *s, uint64_t slot, struct slice bytes))
{
	CLEANUP(buf_done) struct buf chunks = {.max = 2 * (size_t)CHUNK_SIZE};
	int r = buf_append_zeros(&chunks, chunks.max);

	for (uint64_t first = from; r >= 0 && first < s->scan.slots; first += CHUNK_SLOTS) {
		r = read_slots(s->file, s->file_slots, first, CHUNK_SLOTS, chunks.data);
		if (r == 0 && s->mirror)
			r = read_slots(s->mirror->file, s->mirror->end, first, CHUNK_SLOTS,
				       chunks.data + CHUNK_SIZE);
		for (size_t i = 0; r >= 0 && i < CHUNK_SLOTS && first + i < s->scan.slots; i++) {
			struct slice bytes = {.data = chunks.data + i * CATALOGUE_RECORD_SIZE,
					      .size = CATALOGUE_RECORD_SIZE};
			r = consult_mirror(s, first + i, bytes.data + CHUNK_SIZE, &bytes);
			if (r == 0)
				r = inspect(s, first + i, bytes);
		}
	}
	return r < 0 ? r : 0;
}

static int scan_header(struct scanner *s, struct reterr *err)
{
	CLEANUP(buf_done) struct buf block = {.max = CATALOGUE_HEADER_SIZE};
	int r = buf_append_zeros(&block, CATALOGUE_HEADER_SIZE);
	if (r < 0)
		return r;
	size_t size = 0;
	if (s->file)
		r = disk_read_around(s->file, block.data, CATALOGUE_HEADER_SIZE, 0, &size, nullptr);
	if (r < 0)
		return r;
	note_unreadable(s, 0, (struct slice){.data = block.data, .size = size});

	struct catalogue_header header = {.base_count = 0};
	r = catalogue_decode_header((struct slice){.data = block.data, .size = size}, &header);
	if (r == -ENOTSUP)
		return reterr_set(err, r, "%s has an unsupported format version", CATALOGUE_PATH);
	s->scan.base_count = header.base_count;
	s->header_damaged = r < 0 || !uuid_equal(&header.store, s->store);
	s->scan.generation = header.generation;
	if (!s->mirror)
		return 0;
	if (!s->header_damaged && header.generation != s->mirror->generation)
		return -ESTALE;
	s->scan.restored = s->header_damaged;
	s->header_damaged = false;
	return 0;
}

int catalogue_scan(struct disk_file *file, const struct catalogue_mirror *mirror,
		   const struct uuid *store, catalogue_visit_fn *visit, void *arg,
		   struct reterr *err, struct catalogue_scan *ret)
{
	struct scanner s = {
		.file = file, .mirror = mirror, .store = store, .visit = visit, .arg = arg};
	uint64_t size = 0;
	int r = file ? disk_size(file, &size) : 0;
	if (r < 0)
		return r;
	r = scan_header(&s, err);
	if (r < 0)
		return r;

	if (size > CATALOGUE_HEADER_SIZE)
		s.scan.slots = (size - CATALOGUE_HEADER_SIZE) / CATALOGUE_RECORD_SIZE;
	if (s.scan.slots > CATALOGUE_SLOT_MAX)
		s.scan.slots = CATALOGUE_SLOT_MAX;
	/* A partial last slot counts as torn, so that nothing is appended after it. */
	s.scan.torn = size > catalogue_slot_offset(s.scan.slots);
	s.file_slots = s.scan.slots;
	const uint64_t mirrored = mirror ? mirror->end : 0;
	if (s.scan.slots < mirrored)
		s.scan.slots = mirrored;
	s.acknowledged = s.scan.base_count > mirrored ? s.scan.base_count : mirrored;
	s.scan.settled = s.scan.base_count;

	r = for_each_slot(&s, 0, first_pass);
	if (r < 0)
		return r;
	if (!s.end_found)
		s.scan.end = s.scan.slots;

	bool lost = s.scan.end < s.acknowledged;
	s.scan.damaged = s.header_damaged || lost || s.unreadable;
	if (lost || s.unreadable) {
		r = for_each_slot(&s, s.scan.end, second_pass);
		if (r < 0)
			return r;
	}
	if (s.unreadable) {
		(void)reterr_set(err, -EBADMSG,
				 "%s: the disk cannot read the block at byte %" PRIu64,
				 CATALOGUE_PATH, s.unreadable_at);
	} else if (lost) {
		(void)reterr_set(err, -EBADMSG,
				 "%s: the record at byte %" PRIu64
				 " is corrupt, although later records are valid",
				 CATALOGUE_PATH, catalogue_slot_offset(s.scan.end));
	} else if (s.header_damaged) {
		(void)reterr_set(err, -EBADMSG,
				 "%s: the header at byte 0 is corrupt, or belongs to another store",
				 CATALOGUE_PATH);
	}
	*ret = s.scan;
	return 0;
}
