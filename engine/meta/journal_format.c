/*
 * The file `journal`: a log of small records, in which the uploader keeps its state. Numbers
 * are little-endian.
 *
 *   header, 64 bytes
 *        0    8  magic "protojnl"
 *        8    4  version, 1
 *       12    4  zero
 *       16   16  UUID of the store
 *       32    8  seed: random, of no two files the same
 *       40    8  size of the file when it got its name
 *       48   16  XXH3-128 of bytes 0 to 47
 *
 *   records, from 64 on, each at a multiple of 8
 *        0    4  size of the payload, at most 8 MiB
 *        4    4  kind: 1 record, 2 mark of a clean stop (without payload)
 *        8    8  sequence: 0 in the first record of the file, then one more each
 *       16   16  XXH3-128 of the payload
 *       32    8  XXH3-64 of the seed and bytes 0 to 31
 *       40       payload, then zeros up to a multiple of 8
 *
 * A record is valid if and only if both checksums match, its sequence matches its position, and its
 * kind is known. Only zeros follow the last record.
 *
 * Reader: the first invalid record starts a torn tail, unless it is known to have been
 * acknowledged: it starts within the file's initial size (invariant 2), or a later record's header
 * follows (invariant 1). Then it is corrupt, as is any unreadable block. The seed keeps payloads,
 * stale disk contents and older journals from passing as headers. Space is durable before a record
 * is written to it, so a file that ends within a record has been cut, and is corrupt too.
 *
 * The invariants are in log_file.h; one append is one record.
 */
#include "engine/meta/journal_format.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/le.h"
#include "engine/meta/checksummed.h"

constexpr int RECORD_SUM_OFFSET = JOURNAL_RECORD_HEADER_SIZE - 8;
constexpr int CHUNK_SIZE = 64 << 10;

static const char magic[] = "protojnl";

/* ---- Codec ---- */

void journal_encode_header(const struct journal_header *header,
			   uint8_t bytes[static JOURNAL_HEADER_SIZE])
{
	memset(bytes, 0, JOURNAL_HEADER_SIZE);
	store_le32(bytes + 8, JOURNAL_VERSION);
	memcpy(bytes + 16, header->store.bytes, sizeof(header->store.bytes));
	store_le64(bytes + 32, header->seed);
	store_le64(bytes + 40, header->base_size);
	checksummed_finish(bytes, JOURNAL_HEADER_SIZE, magic);
}

int journal_decode_header(struct slice in, struct journal_header *ret)
{
	int r = checksummed_check(in, JOURNAL_HEADER_SIZE, magic);
	if (r < 0)
		return r;
	if (load_le32(in.data + 8) != JOURNAL_VERSION)
		return -ENOTSUP;
	memcpy(ret->store.bytes, in.data + 16, sizeof(ret->store.bytes));
	ret->seed = load_le64(in.data + 32);
	ret->base_size = load_le64(in.data + 40);
	return 0;
}

static uint64_t record_checksum(const uint8_t *bytes, uint64_t seed)
{
	uint8_t input[8 + RECORD_SUM_OFFSET];
	store_le64(input, seed);
	memcpy(input + 8, bytes, RECORD_SUM_OFFSET);
	return hash64_of(input, sizeof(input));
}

void journal_encode_record(const struct journal_record *record, uint64_t seed,
			   uint8_t bytes[static JOURNAL_RECORD_HEADER_SIZE])
{
	store_le32(bytes, record->size);
	store_le32(bytes + 4, (uint32_t)record->kind);
	store_le64(bytes + 8, record->sequence);
	memcpy(bytes + 16, record->hash.bytes, HASH_SIZE);
	store_le64(bytes + RECORD_SUM_OFFSET, record_checksum(bytes, seed));
}

int journal_decode_record(struct slice in, uint64_t seed, struct journal_record *ret)
{
	struct slice header;
	int r = slice_take(&in, JOURNAL_RECORD_HEADER_SIZE, &header);
	if (r < 0)
		return r;
	uint32_t size = load_le32(header.data);
	enum journal_kind kind = load_le32(header.data + 4);
	/* Cheap checks first: the search for later headers tries every offset. */
	if (size > ENGINE_JOURNAL_RECORD_MAX || (kind != JOURNAL_RECORD && kind != JOURNAL_MARK) ||
	    (kind == JOURNAL_MARK && size != 0))
		return -EBADMSG;
	if (load_le64(header.data + RECORD_SUM_OFFSET) != record_checksum(header.data, seed))
		return -EBADMSG;
	*ret = (struct journal_record){
		.kind = kind, .size = size, .sequence = load_le64(header.data + 8)};
	memcpy(ret->hash.bytes, header.data + 16, HASH_SIZE);
	return 0;
}

/* ---- Reader ---- */

struct reader {
	struct disk_file *file;
	engine_journal_fn *fn;
	void *arg;
	uint8_t *payload; /* of the largest record so far */
	size_t capacity;
	struct journal_scan scan;
};

static void reader_done(struct reader *reader)
{
	free(reader->payload);
}

static int read_header(struct reader *reader, const struct uuid *store, bool *ret_good,
		       struct reterr *err)
{
	uint8_t bytes[JOURNAL_HEADER_SIZE];
	size_t got;
	int r = disk_read_around(reader->file, bytes, sizeof(bytes), 0, &got, nullptr);
	if (r < 0)
		return r;
	r = journal_decode_header((struct slice){.data = bytes, .size = got}, &reader->scan.header);
	if (r == -ENOTSUP)
		return reterr_set(err, r, "%s has an unsupported format version", JOURNAL_PATH);
	*ret_good = r == 0 && uuid_equal(&reader->scan.header.store, store);
	return 0;
}

/* 1: the record at END is valid, and its payload in memory; 0: it is not; or the disk's error. */
static int read_record(struct reader *reader, struct journal_record *ret)
{
	struct journal_scan *scan = &reader->scan;
	uint8_t bytes[JOURNAL_RECORD_HEADER_SIZE];
	size_t got;

	int r = disk_read_around(reader->file, bytes, sizeof(bytes), scan->end, &got, nullptr);
	if (r < 0)
		return r;
	r = journal_decode_record((struct slice){.data = bytes, .size = got}, scan->header.seed,
				  ret);
	if (r == -ENODATA)
		scan->damaged = !slice_is_zero((struct slice){.data = bytes, .size = got});
	if (r < 0 || ret->sequence != scan->sequence)
		return 0;
	scan->damaged = journal_record_span(ret->size) > scan->size - scan->end;
	if (scan->damaged)
		return 0;
	r = array_reserve(&reader->payload, &reader->capacity, ret->size, 1);
	if (r == 0 && ret->size)
		r = disk_read_around(reader->file, reader->payload, ret->size,
				     scan->end + JOURNAL_RECORD_HEADER_SIZE, &got, nullptr);
	if (r < 0)
		return r;
	if (ret->size && got < ret->size)
		return 0;
	struct hash hash = hash_of(reader->payload, ret->size);
	return hash_equal(&hash, &ret->hash);
}

static int read_records(struct reader *reader)
{
	struct journal_scan *scan = &reader->scan;

	for (;;) {
		struct journal_record record;
		int r = read_record(reader, &record);
		if (r <= 0)
			return r;
		if (record.kind == JOURNAL_RECORD && reader->fn) {
			r = reader->fn(reader->arg, reader->payload, record.size);
			if (r < 0)
				return r;
		}
		scan->last_at = scan->end;
		scan->last_is_mark = record.kind == JOURNAL_MARK;
		scan->records += record.kind == JOURNAL_RECORD;
		scan->sequence++;
		scan->end += journal_record_span(record.size);
	}
}

/* Classifies BYTES past the last valid record: zeros, a torn tail, or a later header. */
static void classify_tail(struct journal_scan *scan, struct slice bytes)
{
	for (; bytes.size >= JOURNAL_ALIGN;
	     bytes.data += JOURNAL_ALIGN, bytes.size -= JOURNAL_ALIGN) {
		struct journal_record record;
		if (load_le64(bytes.data) == 0)
			continue; /* no header begins with zeros: a kind is not 0 */
		scan->torn = true;
		if (journal_decode_record(bytes, scan->header.seed, &record) == 0 &&
		    record.sequence > scan->sequence)
			scan->damaged = true;
	}
	scan->torn |= !slice_is_zero(bytes); /* the file may end between two words */
}

static int scan_tail(struct reader *reader)
{
	struct journal_scan *scan = &reader->scan;
	uint8_t *chunk = malloc(CHUNK_SIZE);
	int r = chunk ? 0 : -ENOMEM;

	/* Pieces overlap, so that every header lies whole in one of them. */
	for (uint64_t at = scan->end; r == 0 && at < scan->size && !scan->damaged;
	     at += CHUNK_SIZE - JOURNAL_RECORD_HEADER_SIZE) {
		size_t got;
		r = disk_read_around(reader->file, chunk, CHUNK_SIZE, at, &got, &scan->damaged);
		if (r == 0)
			classify_tail(scan, (struct slice){.data = chunk, .size = got});
	}
	free(chunk);
	return r;
}

int journal_scan(struct disk_file *file, const struct uuid *store, engine_journal_fn *fn, void *arg,
		 struct reterr *err, struct journal_scan *ret)
{
	CLEANUP(reader_done) struct reader reader = {.file = file, .fn = fn, .arg = arg};
	struct journal_scan *scan = &reader.scan;
	bool good = false;

	int r = disk_size(file, &scan->size);
	if (r == 0)
		r = read_header(&reader, store, &good, err);
	if (r < 0)
		return r;
	scan->end = JOURNAL_HEADER_SIZE;
	if (good) {
		r = read_records(&reader);
		if (r == 0)
			r = scan_tail(&reader);
		if (r < 0)
			return r;
	}
	scan->damaged |= !good || scan->end < scan->header.base_size;
	if (scan->damaged)
		(void)reterr_set(err, -EBADMSG, "%s: damage at byte %" PRIu64 ": %s", JOURNAL_PATH,
				 good ? scan->end : 0,
				 good ? "an acknowledged record is corrupt"
				      : "the header is corrupt, or belongs to another store");
	*ret = *scan;
	return 0;
}
