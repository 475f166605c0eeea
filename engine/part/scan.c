/*
 * Recovers the committed length of an open part from its commit table (format.h).
 *
 *  1. Slots are read in order. A slot is valid if either copy of its entry is, it starts where its
 *     predecessor ends and below the limit, and its data match the checksum.
 *  2. The first invalid slot ends the part.
 *  3. An entry is submitted only after its predecessor's flush. So if any later slot holds an entry,
 *     the invalid one was acknowledged and is corrupt. Otherwise it is a torn commit.
 *  4. A file that is too short for its tables, with bytes that no entry covers, is corrupt.
 *  5. An unreadable block is corruption if it may have been acknowledged: an entry's data, or a
 *     slot that neither copy shows as unwritten. Data past the end is not read.
 *  6. Once an entry has announced the intent log (intent.h), a slot's record is a third copy of its
 *     entry, and counts for all rules. Its own data is tried last: a killed process may still be
 *     overwriting a record that has had its checkpoint.
 *  7. A record may be the only copy, so an unreadable cell of the first invalid slot is corruption.
 */
#include "engine/part/scan.h"

#include <errno.h>
#include <stdlib.h>

#include "base/slice.h"

constexpr int SLOTS_PER_READ = 1024;
constexpr int PIECE_SIZE = 1 << 20;       /* read and delivered at once */
constexpr int DATA_MAX = 16 << 20;        /* an entry up to here is read once */
constexpr int RECORD = PART_TABLE_COPIES; /* the copy of an entry in the intent log */

struct tables {
	uint8_t *copy[PART_TABLE_COPIES]; /* SLOTS_PER_READ entries each */
	/* Aligned; DATA_MAX plus a block at each end. Only the pages in use take memory. */
	uint8_t *data;
	uint32_t first; /* slot of the first entry in COPY */
	uint64_t tag;
	uint8_t records[INTENT_CELLS][PART_ENTRY_SIZE]; /* the start of each slot's cell, or zeros */
	/* The first entry that find_later() has seen beyond the valid bytes; slot 0: none. */
	uint32_t later_slot;
	uint64_t later_offset;
};

static void tables_done(struct tables *tables)
{
	free(tables->copy[0]);
	free(tables->copy[1]);
	free(tables->data);
}

/* A file that ends early reads as zeros there: never written. */
static int read_padded(struct disk_file *file, uint8_t *data, size_t size, uint64_t offset,
		       bool *ret_refused)
{
	size_t got;
	int r = disk_read_around(file, data, size, offset, &got, ret_refused);
	if (r < 0)
		return r;
	memset(data + got, 0, size - got);
	return 0;
}

/*
 * The same, but stops with -EIO at the first unreadable block: retrying many bad sectors can take
 * hours.
 */
static int read_all(struct disk_file *file, uint8_t *data, size_t size, uint64_t offset)
{
	size_t got;
	int r = disk_read(file, data, size, offset, &got);
	if (r == 0)
		memset(data + got, 0, size - got);
	if (r != -EIO)
		return r;
	r = 0;
	for (size_t done = 0; r == 0 && done < size; done += DISK_BLOCK_SIZE) {
		bool unreadable = false;
		r = read_padded(file, data + done, DISK_BLOCK_SIZE, offset + done, &unreadable);
		if (unreadable)
			r = -EIO;
	}
	return r;
}

static int tables_load(const struct part_scan *scan, struct tables *tables, uint32_t first)
{
	uint64_t at = (uint64_t)first * PART_ENTRY_SIZE;
	size_t size = (size_t)SLOTS_PER_READ * PART_ENTRY_SIZE;

	if (size > scan->geometry.table_size - at)
		size = (size_t)(scan->geometry.table_size - at);
	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++) {
		int r = read_padded(scan->file, tables->copy[copy], size,
				    part_table_offset(&scan->geometry, copy) + at, nullptr);
		if (r < 0)
			return r;
	}
	tables->first = first;
	return 0;
}

static int records_load(struct part_scan *scan, struct tables *tables)
{
	int r = 0;

	for (uint32_t i = 0; r == 0 && !scan->has_intent && i < INTENT_CELLS; i++)
		r = read_padded(scan->file, tables->records[i], PART_ENTRY_SIZE,
				intent_cell_offset(&scan->geometry, i), nullptr);
	scan->has_intent = true;
	return r;
}

static const uint8_t *slot_bytes(const struct tables *tables, unsigned copy, uint32_t slot)
{
	if (copy == RECORD)
		return tables->records[slot % INTENT_CELLS];
	return tables->copy[copy] + (size_t)(slot - tables->first) * PART_ENTRY_SIZE;
}

static int load_slot(const struct tables *tables, unsigned copy, uint32_t slot,
		     struct part_entry *ret)
{
	return part_entry_load(slot_bytes(tables, copy, slot), tables->tag, (uint64_t)slot + 1,
			       ret);
}

/* Rule 5: one copy of SLOT is unreadable, and the other is inconclusive. */
static bool is_unreadable(const struct tables *tables, uint32_t slot)
{
	bool unreadable = false;

	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++) {
		struct part_entry entry;
		if (load_slot(tables, copy, slot, &entry) != -EBADMSG)
			return false;
		unreadable |= disk_is_refused(slot_bytes(tables, copy, slot), PART_ENTRY_SIZE);
	}
	return unreadable;
}

/* The offset of ENTRY's first byte in tables->data, which starts at a block boundary. */
static size_t skew_of(const struct part_entry *entry)
{
	return (size_t)(entry->position % DISK_BLOCK_SIZE);
}

/*
 * Reads up to PIECE_SIZE of ENTRY's blocks from POSITION. RET is the entry's share of DATA. -EIO if
 * unreadable.
 */
static int read_piece(struct part_scan *scan, const struct part_entry *entry, uint64_t position,
		      uint8_t *data, struct slice *ret)
{
	size_t skew = skew_of(entry);
	uint64_t at = entry->position - skew + position;
	uint64_t left = skew + entry->length - position;
	size_t bytes = left < PIECE_SIZE ? (size_t)left : PIECE_SIZE;
	size_t blocks = (bytes + DISK_BLOCK_SIZE - 1) / DISK_BLOCK_SIZE * DISK_BLOCK_SIZE;

	size_t skip = position == 0 ? skew : 0;
	*ret = (struct slice){.data = data + skip, .size = bytes - skip};
	return read_all(scan->file, data, blocks, at);
}

/* All of an entry stays in memory, unless it is larger than any that we write. */
static uint8_t *piece_memory(const struct tables *tables, const struct part_entry *entry,
			     uint64_t position)
{
	return tables->data + (entry->length <= DATA_MAX ? position : 0);
}

/* Whether the data of ENTRY match. 0, -EBADMSG, -EIO some of them cannot be read, or the disk's error. */
static int check_data(struct part_scan *scan, struct tables *tables, const struct part_entry *entry,
		      struct hash_stream *stream)
{
	uint64_t end = skew_of(entry) + entry->length;

	hash_stream_reset(stream);
	for (uint64_t position = 0; position < end; position += PIECE_SIZE) {
		struct slice piece;
		int r = read_piece(scan, entry, position, piece_memory(tables, entry, position),
				   &piece);
		if (r < 0)
			return r;
		hash_stream_update(stream, piece.data, piece.size);
	}
	struct hash sum = hash_stream_sum(stream);
	return hash_equal(&sum, &entry->hash) ? 0 : -EBADMSG;
}

/* An entry that was checked and is still in memory. */
static int deliver_kept(struct part_scan *scan, const struct part_entry *entry, const uint8_t *data)
{
	int r = 0;

	for (uint64_t done = 0; r == 0 && done < entry->length; done += PIECE_SIZE) {
		uint64_t left = entry->length - done;
		r = scan->bytes(scan->arg, data + done,
				left < PIECE_SIZE ? (size_t)left : PIECE_SIZE);
	}
	return r;
}

/* Only called for data that have just been checked. */
static int deliver(struct part_scan *scan, struct tables *tables, const struct part_entry *entry)
{
	size_t skew = skew_of(entry);
	int r = 0;

	if (!scan->bytes)
		return 0;
	if (entry->length <= DATA_MAX)
		return deliver_kept(scan, entry, tables->data + skew);
	for (uint64_t at = 0; r == 0 && at < skew + entry->length; at += PIECE_SIZE) {
		struct slice piece;
		r = read_piece(scan, entry, at, tables->data, &piece);
		if (r == 0)
			r = scan->bytes(scan->arg, piece.data, piece.size);
	}
	return r;
}

/* Whether the scan has reached the start of the next part. */
static bool has_ended(const struct part_scan *scan)
{
	return scan->limit != UINT64_MAX && scan->start + scan->length >= scan->limit;
}

static bool fits(const struct part_scan *scan, const struct part_entry *entry)
{
	return entry->offset == scan->start + scan->length && entry->offset < scan->limit &&
	       entry->length <= scan->geometry.data_size - scan->length &&
	       entry->epoch >= scan->epoch;
}

static uint64_t record_position(const struct part_scan *scan, uint32_t slot)
{
	return intent_cell_offset(&scan->geometry, slot) + PART_ENTRY_SIZE;
}

/* Whether COPY of SLOT is valid, all but its data. */
static bool candidate(const struct part_scan *scan, const struct tables *tables, unsigned copy,
		      uint32_t slot, struct part_entry *ret)
{
	if (load_slot(tables, copy, slot, ret) < 0 || !fits(scan, ret))
		return false;
	ret->position = copy == RECORD ? record_position(scan, slot) : scan->length;
	return copy != RECORD || ret->length <= intent_cell_size(&scan->geometry) - PART_ENTRY_SIZE;
}

/* Records that ENTRY was acknowledged but its data is lost. */
static void note_lost(struct part_scan *scan, const struct part_entry *entry)
{
	uint64_t end = entry->offset - scan->start + entry->length;

	scan->damaged = true;
	if (end > scan->later_end && end <= scan->geometry.data_size)
		scan->later_end = end;
}

static bool same_data(const struct part_entry *a, const struct part_entry *b)
{
	return a->position == b->position && a->length == b->length &&
	       hash_equal(&a->hash, &b->hash);
}

/* 1: a valid slot, delivered; 0: not valid; negative: the disk's error. */
static int take_slot(struct part_scan *scan, struct tables *tables, uint32_t slot,
		     struct hash_stream *stream)
{
	constexpr int IN_CELL = RECORD + 1; /* the record's entry is first tried on the data area */
	struct part_entry entry[IN_CELL + 1] = {};
	bool usable[IN_CELL + 1];
	const struct part_entry *unreadable = nullptr;

	for (unsigned copy = 0; copy <= RECORD; copy++)
		usable[copy] = candidate(scan, tables, copy, slot, &entry[copy]);
	usable[IN_CELL] = usable[RECORD];
	entry[IN_CELL] = entry[RECORD];
	entry[RECORD].position = scan->length;

	for (unsigned copy = 0; copy <= IN_CELL; copy++) {
		if (!usable[copy] || (unreadable && same_data(unreadable, &entry[copy])))
			continue;
		int r = entry[copy].intent ? records_load(scan, tables) : 0;
		if (r < 0)
			return r;
		r = check_data(scan, tables, &entry[copy], stream);
		if (r == -EIO)
			unreadable = &entry[copy];
		if (r == -EBADMSG || r == -EIO)
			continue;
		if (r == 0)
			r = deliver(scan, tables, &entry[copy]);
		if (r < 0)
			return r;
		scan->last_from = scan->length;
		scan->length += entry[copy].length;
		scan->epoch = entry[copy].epoch;
		scan->entries++;
		scan->copy_damaged =
			!usable[RECORD] &&
			(!usable[0] || !usable[1] || !hash_equal(&entry[0].hash, &entry[1].hash));
		scan->unplaced |= copy == IN_CELL;
		if (usable[RECORD])
			scan->logged.extents[scan->logged.count++] = (struct intent_extent){
				scan->last_from, scan->length, entry[copy].position};
		return 1;
	}
	if (unreadable) {
		scan->unreadable = true;
		note_lost(scan, unreadable);
	}
	return 0;
}

/* The first slot from SLOT on that was ever written in either copy of the table; most of a small part's tables are holes. */
static uint32_t next_written(const struct part_scan *scan, uint32_t slot)
{
	const struct part_geometry *g = &scan->geometry;
	uint64_t at = (uint64_t)slot * PART_ENTRY_SIZE, next = g->table_size;

	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++) {
		uint64_t table = part_table_offset(g, copy);
		uint64_t found = disk_next_data(scan->file, table + at);
		if (found < table + next)
			next = found - table;
	}
	return (uint32_t)(next / PART_ENTRY_SIZE);
}

static void note_later(struct part_scan *scan, struct tables *tables, unsigned copy, uint32_t slot)
{
	struct part_entry entry;

	if (load_slot(tables, copy, slot, &entry) < 0 || entry.offset >= scan->limit ||
	    entry.offset < scan->start)
		return;
	note_lost(scan, &entry);
	if ((tables->later_slot == 0 || slot < tables->later_slot) &&
	    entry.offset > scan->start + scan->length &&
	    entry.offset - scan->start < scan->geometry.data_size) {
		tables->later_slot = slot;
		tables->later_offset = entry.offset;
	}
}

/* Rule 3: does any slot from SLOT on hold an entry of this part? */
static int find_later(struct part_scan *scan, struct tables *tables, uint32_t slot)
{
	for (uint32_t i = slot; scan->has_intent && i < scan->geometry.entries_max; i++)
		note_later(scan, tables, RECORD, i);
	for (; slot < scan->geometry.entries_max; slot++) {
		if (slot - tables->first >= SLOTS_PER_READ) {
			slot = next_written(scan, slot);
			if (slot >= scan->geometry.entries_max)
				break;
			int r = tables_load(scan, tables, slot);
			if (r < 0)
				return r;
		}
		for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++)
			note_later(scan, tables, copy, slot);
	}
	return 0;
}

/* Judges the invalid *SLOT. Returns 1 if it was passed as a gap, and the scan goes on at *SLOT. */
static int pass_invalid(struct part_scan *scan, struct tables *tables, uint32_t *slot)
{
	struct part_entry entry = {};
	const bool has_entry = candidate(scan, tables, 0, *slot, &entry) ||
			       candidate(scan, tables, 1, *slot, &entry) ||
			       candidate(scan, tables, RECORD, *slot, &entry);
	const bool cell_unreadable =
		!has_entry && disk_is_refused(slot_bytes(tables, RECORD, *slot), PART_ENTRY_SIZE);

	if ((is_unreadable(tables, *slot) || cell_unreadable) && !has_ended(scan)) {
		scan->damaged = scan->unreadable = true;
		scan->later_end = scan->geometry.data_size; /* unknown */
	}
	scan->torn_end = has_entry ? entry.offset + entry.length : 0;
	tables->later_slot = 0;
	int r = find_later(scan, tables, *slot + 1);
	if (r < 0 || !scan->gap || !scan->damaged || !(has_entry || tables->later_slot))
		return r;

	const bool is_record = scan->has_intent && tables->later_slot == *slot + 1;
	const struct part_gap gap = {
		.from = scan->start + scan->length,
		.to = has_entry ? entry.offset + entry.length : tables->later_offset,
		.position = has_entry   ? entry.position
			    : is_record ? record_position(scan, *slot)
					: scan->length,
		.checksum = has_entry ? &entry.hash : nullptr,
		.unreadable = scan->unreadable,
	};
	r = scan->gap(scan->arg, scan, &gap);
	*slot = has_entry ? *slot + 1 : tables->later_slot;
	scan->length = gap.to - scan->start;
	scan->damaged = scan->unreadable = false;
	scan->later_end = 0;
	return r < 0 ? r : 1;
}

static int scan_slots(struct part_scan *scan, struct tables *tables, struct hash_stream *stream)
{
	bool acknowledged_copy_damaged = false;
	int r = 1;

	for (uint32_t slot = 0; r > 0 && slot < scan->geometry.entries_max;) {
		const bool loaded = slot > 0 && slot >= tables->first &&
				    slot - tables->first < SLOTS_PER_READ;
		const bool before = scan->copy_damaged;

		r = loaded ? 0 : tables_load(scan, tables, slot);
		if (r == 0)
			r = take_slot(scan, tables, slot, stream);
		if (r == 0) {
			r = pass_invalid(scan, tables, &slot);
			continue;
		}
		/* A bad copy is a torn write in the last entry, and corruption in an earlier one. */
		acknowledged_copy_damaged |= before;
		slot++;
	}
	scan->copy_damaged = acknowledged_copy_damaged;
	return r < 0 ? r : 0;
}

/*
 * Rule 4. The file gets its full size durably before any data, so a shorter file with uncovered
 * bytes has lost its tables.
 */
static int check_cut(struct part_scan *scan)
{
	uint8_t bytes[DISK_SECTOR_SIZE];
	uint64_t size;

	int r = disk_size(scan->file, &size);
	if (r < 0 ||
	    size >= scan->geometry.data_size + PART_TABLE_COPIES * scan->geometry.table_size)
		return r;
	r = read_padded(scan->file, bytes, sizeof(bytes), scan->length, nullptr);
	if (r < 0)
		return r;
	for (size_t i = 0; i < sizeof(bytes); i++)
		scan->damaged |= bytes[i] != 0;
	return 0;
}

int part_scan(struct part_scan *scan)
{
	struct tables tables = {.tag = part_tag(&scan->segment, scan->start)};
	size_t table_bytes = (size_t)SLOTS_PER_READ * PART_ENTRY_SIZE;
	size_t data_max = scan->geometry.data_size < DATA_MAX ? (size_t)scan->geometry.data_size
							      : DATA_MAX;
	struct hash_stream *stream = nullptr;

	scan->length = 0;
	scan->entries = 0;
	scan->epoch = 0;
	scan->later_end = 0;
	scan->last_from = 0;
	scan->damaged = scan->unreadable = scan->copy_damaged = scan->has_intent = false;
	scan->logged.count = 0;
	scan->unplaced = false;

	tables.copy[0] = malloc(table_bytes);
	tables.copy[1] = malloc(table_bytes);
	tables.data = aligned_alloc(DISK_BLOCK_SIZE, data_max + 2 * DISK_BLOCK_SIZE);
	int r = -ENOMEM;
	if (tables.copy[0] && tables.copy[1] && tables.data && hash_stream_new(&stream) >= 0) {
		r = scan_slots(scan, &tables, stream);
		hash_stream_free(stream);
	}
	tables_done(&tables);
	return r == 0 && !scan->damaged && !has_ended(scan) ? check_cut(scan) : r;
}
