/*
 * The directory `rootlog/`. Numbers are little-endian.
 *
 *   rootlog/<first>   records from seq <first> (20 digits) on; record n lies at (n - first) * 1024
 *   rootlog/kept      which records are pruned
 *   rootlog/spare     zeros, to become the next file; no content
 *
 * A record, 1024 bytes, four to a block of the disk:
 *
 *   offset size
 *        0    4  magic "PfRt"
 *        4    4  version, 1
 *        8    8  seq
 *       16    8  time of publication, ns since 1970 UTC; never below the previous record's
 *       24   16  pointer: segment UUID
 *       40    8  pointer: offset
 *       48    4  node
 *       52    4  epoch
 *       56    4  flags; 1: lost, see below
 *       60    4  barriers, 0 to 16
 *       64    4  size of the payload, 0 to 512
 *       68    4  zero
 *       72   16  the hash of the record before (its bytes 112 to 127), zeros for seq 1
 *       88   16  of a lost record: what stands for its hash in the chain; else zeros
 *      104    8  zeros
 *      112   16  XXH3-128 of the 1024 bytes with this field zero
 *      128  384  16 times {segment UUID, u64 length}: must be durable, or the record means nothing
 *      512  512  payload, then zeros
 *
 * `kept`, 64 bytes:
 *        0    8  magic "rootkept"
 *        8    4  version: 1, or 2 while roots are cut, see below
 *       12    4  zero
 *       16    8  first seq that is kept; 1, or not above the next field
 *       24    8  acknowledged: the last seq when this file was written, all up to it durable
 *       32    8  roots below this seq are pruned from the root batches too; may be 0
 *       40    8  the time of the acknowledged root, or 0 if unknown
 *       48   16  XXH3-128 of bytes 0 to 47
 *
 * Record n is in the file with the greatest first <= n; overlapping slots of older files are
 * ignored. It is valid if and only if its magic, version, counts and hash are right and its seq is
 * n. Unwritten and dropped slots are zero.
 *
 * Reader: find the last valid record in the newest file; if it has none, the record before its
 * first must be valid. An invalid slot after that is a torn publication. An invalid slot before a
 * valid record or up to `acknowledged` is corrupt, as is a gap between files. If the last record's
 * barrier is not met, `kept` acknowledges its predecessor, and its slot is then zeroed durably.
 *
 * A lost record is a placeholder with only a seq and a time. It replaces an unreadable record, or
 * fills the gap before a root restored from the remote (root_log_put_after_gap). It carries the
 * hash that its successor expects, which keeps the chain intact. Open zeroes unacknowledged
 * placeholders that no real record follows. If a backup or the bucket has the root, the placeholder
 * also gets its pointer and payload, and reads return those.
 *
 * While `kept` has version 2, records and files above `acknowledged` are void (truncate.c).
 *
 * Invariants:
 *  1. Record n + 1 is submitted only after the flush of n, so only the last slot can be torn.
 *  2. After a failed write or flush, the process never rewrites that slot. It continues at the same
 *     seq in a new file, whose name is durable before its first record. A crash before that may
 *     resurrect the record, like any write in flight.
 *  3. A block is rewritten with its older records unchanged, so a torn write cannot harm them.
 *  4. Seqs are dense and records are hash-chained, so a swap or omission is detected.
 *  5. `kept` is durable before files are unlinked, oldest first. The last record is never pruned.
 *  6. A file is all zero when it gets its name.
 *  7. Before its first publication, a process rewrites the last record's block and flushes file and
 *     directory: after a failed flush, that record may exist only in the page cache.
 */
#include "engine/rootlog/format.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/invariant.h"
#include "base/le.h"
#include "base/text/decimal.h"
#include "engine/meta/checksummed.h"

constexpr int MAGIC = 0x74526650; /* "PfRt" */
constexpr int FLAGS_OFFSET = 56;
constexpr int FLAG_LOST = 1;
constexpr int PREVIOUS_OFFSET = 72;
constexpr int STANDS_FOR_OFFSET = 88;
constexpr int SUM_OFFSET = 112;
constexpr int BARRIER_OFFSET = 128;
constexpr int BARRIER_SIZE = 24;
constexpr int PAYLOAD_OFFSET = 512;
constexpr int KEPT_VERSION_CUT = 2;

static const char kept_magic[] = "rootkept";

static struct hash record_checksum(const uint8_t *bytes)
{
	uint8_t copy[ROOT_LOG_RECORD_SIZE];
	memcpy(copy, bytes, sizeof(copy));
	memset(copy + SUM_OFFSET, 0, HASH_SIZE);
	return hash_of(copy, sizeof(copy));
}

struct hash root_log_encode(const struct root_record *record, const struct hash *previous,
			    uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	const struct engine_root *root = &record->root;
	invariant(record->barrier_count <= ENGINE_ROOT_BARRIER_MAX);
	invariant(root->payload_size <= ENGINE_ROOT_PAYLOAD_MAX);

	memset(bytes, 0, ROOT_LOG_RECORD_SIZE);
	store_le32(bytes, MAGIC);
	store_le32(bytes + 4, ROOT_LOG_VERSION);
	store_le64(bytes + 8, root->seq);
	store_le64(bytes + 16, root->time_ns);
	memcpy(bytes + 24, root->pointer.segment.bytes, sizeof(root->pointer.segment.bytes));
	store_le64(bytes + 40, root->pointer.offset);
	store_le32(bytes + 48, root->node);
	store_le32(bytes + 52, record->epoch);
	store_le32(bytes + 60, record->barrier_count);
	store_le32(bytes + 64, root->payload_size);
	memcpy(bytes + PREVIOUS_OFFSET, previous->bytes, HASH_SIZE);
	for (unsigned i = 0; i < record->barrier_count; i++) {
		uint8_t *at = bytes + BARRIER_OFFSET + i * BARRIER_SIZE;
		memcpy(at, record->barrier[i].segment.bytes, sizeof(struct uuid));
		store_le64(at + sizeof(struct uuid), record->barrier[i].length);
	}
	memcpy(bytes + PAYLOAD_OFFSET, root->payload, root->payload_size);

	struct hash self = record_checksum(bytes);
	memcpy(bytes + SUM_OFFSET, self.bytes, HASH_SIZE);
	return self;
}

void root_log_encode_lost(const struct engine_root *root, const struct hash *previous,
			  const struct hash *stands_for, uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	const struct root_record record = {.root = *root};
	(void)root_log_encode(&record, previous, bytes);
	store_le32(bytes + FLAGS_OFFSET, FLAG_LOST);
	memcpy(bytes + STANDS_FOR_OFFSET, stands_for->bytes, HASH_SIZE);
	struct hash sum = record_checksum(bytes);
	memcpy(bytes + SUM_OFFSET, sum.bytes, HASH_SIZE);
}

int root_log_decode(struct slice in, struct root_log_entry *ret)
{
	struct slice bytes;
	int r = slice_take(&in, ROOT_LOG_RECORD_SIZE, &bytes);
	if (r < 0)
		return r;
	const uint8_t *p = bytes.data;
	if (load_le32(p) != MAGIC)
		return slice_is_zero(bytes) ? -ENOENT : -EBADMSG;

	uint32_t barrier_count = load_le32(p + 60);
	uint32_t payload_size = load_le32(p + 64);
	uint64_t seq = load_le64(p + 8);
	struct hash self = record_checksum(p);
	if (memcmp(self.bytes, p + SUM_OFFSET, HASH_SIZE) != 0 ||
	    load_le32(p + 4) != ROOT_LOG_VERSION || seq == 0 || seq > ROOT_LOG_SEQ_MAX ||
	    barrier_count > ENGINE_ROOT_BARRIER_MAX || payload_size > ENGINE_ROOT_PAYLOAD_MAX)
		return -EBADMSG;

	struct engine_root *root = &ret->record.root;
	*ret = (struct root_log_entry){.self = self};
	ret->lost = (load_le32(p + FLAGS_OFFSET) & FLAG_LOST) != 0;
	if (ret->lost)
		memcpy(ret->self.bytes, p + STANDS_FOR_OFFSET, HASH_SIZE);
	ret->record.epoch = load_le32(p + 52);
	ret->record.barrier_count = barrier_count;
	root->seq = seq;
	root->time_ns = load_le64(p + 16);
	memcpy(root->pointer.segment.bytes, p + 24, sizeof(root->pointer.segment.bytes));
	root->pointer.offset = load_le64(p + 40);
	root->node = load_le32(p + 48);
	root->payload_size = payload_size;
	memcpy(ret->previous.bytes, p + PREVIOUS_OFFSET, HASH_SIZE);
	for (unsigned i = 0; i < barrier_count; i++) {
		const uint8_t *at = p + BARRIER_OFFSET + i * BARRIER_SIZE;
		memcpy(ret->record.barrier[i].segment.bytes, at, sizeof(struct uuid));
		ret->record.barrier[i].length = load_le64(at + sizeof(struct uuid));
	}
	memcpy(root->payload, p + PAYLOAD_OFFSET, payload_size);
	return 0;
}

void root_log_encode_kept(const struct root_log_kept *kept,
			  uint8_t bytes[static ROOT_LOG_KEPT_SIZE])
{
	memset(bytes, 0, ROOT_LOG_KEPT_SIZE);
	store_le32(bytes + 8, kept->cut ? KEPT_VERSION_CUT : ROOT_LOG_VERSION);
	store_le64(bytes + 16, kept->first);
	store_le64(bytes + 24, kept->acknowledged);
	store_le64(bytes + 32, kept->pruned);
	store_le64(bytes + 40, kept->acknowledged_ns);
	checksummed_finish(bytes, ROOT_LOG_KEPT_SIZE, kept_magic);
}

int root_log_decode_kept(struct slice in, struct root_log_kept *ret)
{
	int r = checksummed_check(in, ROOT_LOG_KEPT_SIZE, kept_magic);
	if (r < 0)
		return r;
	const uint8_t *p = in.data;
	uint32_t version = load_le32(p + 8);
	if (version != ROOT_LOG_VERSION && version != KEPT_VERSION_CUT)
		return -EBADMSG;

	struct root_log_kept kept = {
		.first = load_le64(p + 16),
		.acknowledged = load_le64(p + 24),
		.pruned = load_le64(p + 32),
		.acknowledged_ns = load_le64(p + 40),
		.cut = version == KEPT_VERSION_CUT,
	};
	/* The last record is never pruned, so the first kept one was acknowledged. */
	bool possible = kept.first == 1 || kept.first <= kept.acknowledged;
	if (kept.first == 0 || !possible || kept.acknowledged > ROOT_LOG_SEQ_MAX)
		return -EBADMSG;
	*ret = kept;
	return 0;
}

char *root_log_path(uint64_t first, char path[static ROOT_LOG_PATH_SIZE])
{
	(void)snprintf(path, ROOT_LOG_PATH_SIZE, ROOT_LOG_DIR "/%020" PRIu64, first);
	return path;
}

int root_log_parse_name(const char *name, uint64_t *ret)
{
	uint64_t value;

	if (strlen(name) != ROOT_LOG_NAME_LENGTH || decimal_parse_digits(name, &value) < 0)
		return -EINVAL;
	if (value == 0 || value > ROOT_LOG_SEQ_MAX)
		return -EINVAL;
	*ret = value;
	return 0;
}
