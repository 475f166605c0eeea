/*
 * Reads a segment's copies, a backup or the cloud, and restores sealed parts from them. Each chunk
 * must match the part's table. One that no copy has stays zero, and so fails its checksum.
 *
 * Nothing is given up before every copy has answered: -EAGAIN aborts the repair.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/fetch.h"
#include "engine/fsck/fsck.h"

constexpr int COMPARE_SIZE = 64 << 10;

/* ---- Fetching -------------------------------------------------------------------------------- */

/* Maps the result of a fetch to 1 (fetched), 0 (no copy has it) or -EAGAIN (unreachable). */
static int fetched(struct fsck *f, int r, const struct reterr *why)
{
	if (r == 0 || r == -EBADMSG)
		return r == 0;
	if (r == -ENOMEM)
		return r;
	f->unreachable = *why;
	return -EAGAIN;
}

/* Without a checksum, only copies that verify their own data are read. */
static struct fetch copies_of(const struct fsck *f, const struct uuid *segment,
			      const struct hash *checksum)
{
	const size_t count = checksum ? f->options.copy_count : f->options.copies_verified;
	const size_t skipped = !checksum && f->skips_backups ? f->options.backup_count : 0;

	return (struct fetch){.copies = skipped ? f->options.copies + skipped : f->options.copies,
			      .count = f->options.repair ? count - skipped : 0,
			      .segment = segment,
			      .checksum = checksum,
			      .lost = &f->damage.lost};
}

/* The copies that are no backups. */
static struct fetch bucket_of(const struct fsck *f, const struct uuid *segment)
{
	struct fetch copies = copies_of(f, segment, nullptr);

	if (copies.count > 0 && !f->skips_backups) {
		copies.copies += f->options.backup_count;
		copies.count -= f->options.backup_count;
	}
	return copies;
}

int fsck_read_copies(struct fsck *f, const struct segment_range *range, uint8_t *data,
		     const struct hash *checksum)
{
	const struct fetch copies = copies_of(f, &range->segment, checksum);
	struct reterr why = {};

	return fetched(
		f, fetch_bytes(&copies, data, (size_t)(range->to - range->from), range->from, &why),
		&why);
}

bool fsck_backup_may_be_older(const struct fsck *f, const struct fsck_segment *segment)
{
	const enum engine_class class = segment->record.class;
	/* The engine and the tree choose new UUIDs. Only an intact catalogue tells their atoms from a client's. */
	const bool has_new_uuid = engine_class_is_tree(class) ||
				  (class < ENGINE_CLASS_FOREIGN && !f->catalogue_damaged);

	return f->options.backup_count > 0 && !has_new_uuid;
}

int fsck_needs_backup(struct fsck *f, const struct fsck_segment *segment,
		      const struct segment_range *range)
{
	const struct fetch bucket = bucket_of(f, &range->segment);
	struct reterr why = {};
	uint64_t at = range->from;

	if (!f->options.repair || segment->backup_differs || !fsck_backup_may_be_older(f, segment))
		return 0;
	const int r =
		fetched(f, fetch_range(&bucket, &at, range->to, nullptr, nullptr, &why), &why);
	if (r != 0)
		return r < 0 ? r : 0;
	return !f->options.known || at < fsck_known_length(f, &range->segment);
}

int fsck_read_bucket(struct fsck *f, const struct segment_range *range, uint8_t *data)
{
	const struct fetch copies = bucket_of(f, &range->segment);
	struct reterr why = {};

	if (copies.count == 0)
		return 0;
	return fetched(
		f, fetch_bytes(&copies, data, (size_t)(range->to - range->from), range->from, &why),
		&why);
}

struct stream {
	fsck_bytes_fn *fn;
	void *arg;
	int error; /* of FN */
};

static int pass_piece(void *arg, struct slice bytes)
{
	struct stream *stream = arg;
	return stream->error = stream->fn(stream->arg, bytes.data, bytes.size);
}

int fsck_stream_copies(struct fsck *f, const struct segment_range *range, fsck_bytes_fn *fn,
		       void *arg)
{
	const struct fetch copies = copies_of(f, &range->segment, nullptr);
	struct stream stream = {.fn = fn, .arg = arg};
	struct reterr why = {};
	uint64_t at = range->from;

	int r = at < range->to ? fetch_range(&copies, &at, range->to, pass_piece, &stream, &why)
			       : 0;
	r = stream.error ? stream.error : fetched(f, r, &why);
	return r < 0 ? r : 0;
}

int fsck_copy_differs(struct fsck *f, const struct fsck_segment *segment)
{
	const uint64_t size = segment->length < COMPARE_SIZE ? segment->length : COMPARE_SIZE;
	const struct segment_range range = {segment->record.uuid, segment->length - size,
					    segment->length};
	size_t here = 0;

	if (copies_of(f, &range.segment, nullptr).count == 0)
		return 0;
	uint8_t *local = calloc(1, 2 * (size_t)COMPARE_SIZE);
	if (!local)
		return -ENOMEM;
	uint8_t *copy = local + COMPARE_SIZE;
	/* Neither evicted nor corrupt bytes can be compared. */
	int r = segment_ranges_find(&f->damage.corrupt, &range, nullptr)
			? 0
			: part_list_read(f->disk, &range.segment, range.from, local, (size_t)size,
					 &here);
	segment_ranges_zero(&f->damage.lost, &range, local);
	if (r == 0 && size > 0 && here == size)
		r = fsck_read_copies(f, &range, copy, nullptr);
	const bool differs = r == 1 && memcmp(local, copy, size) != 0;
	free(local);
	return r < 0 ? r : differs;
}

static int copies_have(struct fsck *f, const struct uuid *segment, uint64_t offset)
{
	uint8_t byte;

	return fsck_read_copies(f, &(struct segment_range){*segment, offset, offset + 1}, &byte,
				nullptr);
}

int fsck_copy_continues(struct fsck *f, const struct fsck_segment *segment)
{
	int r = copies_have(f, &segment->record.uuid, segment->length);
	if (r <= 0)
		return r;
	r = fsck_copy_differs(f, segment);
	return r < 0 ? r : !r;
}

/* The copies lack the byte at OFFSET. Lowers *NEXT to the first offset at which one may resume. */
static int find_next_piece(struct fsck *f, const struct uuid *segment, uint64_t offset,
			   uint64_t *next)
{
	const struct fetch copies = copies_of(f, segment, nullptr);

	for (size_t i = 0; i < copies.count; i++) {
		struct remote_reader *copy = copies.copies[i];
		uint64_t at = 0;
		struct reterr why = {};

		int r = copy && copy->ops->optional.next_piece
				? copy->ops->optional.next_piece(copy, segment, offset, &at, &why)
				: 0;
		r = fetched(f, r, &why);
		if (r < 0)
			return r;
		if (at <= offset) /* this copy cannot tell */
			at = offset + DISK_BLOCK_SIZE;
		if (at < *next)
			*next = at;
	}
	return 0;
}

/* Probes piece by piece, and then bisects the last step for a copy that cannot name its pieces. */
int fsck_measure_hole(struct fsck *f, struct segment_range *hole)
{
	const uint64_t known = fsck_known_length(f, &hole->segment);
	const uint64_t end = known < hole->to ? known : hole->to;
	uint64_t lacking = hole->from, found = UINT64_MAX;

	while (lacking + 1 < end && lacking + 1 < found) {
		const bool bisects = found != UINT64_MAX;
		uint64_t at = bisects ? lacking + (found - lacking) / 2 : end - 1;

		int r = bisects ? 0 : find_next_piece(f, &hole->segment, lacking, &at);
		if (r == 0)
			r = copies_have(f, &hole->segment, at);
		if (r < 0)
			return r;
		if (r > 0)
			hole->to = found = at;
		else
			lacking = at;
	}
	return 0;
}

uint64_t fsck_known_length(const struct fsck *f, const struct uuid *segment)
{
	return f->options.known ? f->options.known(f->options.arg, segment) : 0;
}

/* ---- Sealed parts ---------------------------------------------------------------------------- */

struct segment_range fsck_chunk(const struct sealed_header *h, uint64_t page)
{
	const uint64_t from = page * PART_PAGE_SIZE, to = from + PART_PAGE_SIZE;

	return (struct segment_range){h->segment, h->start + from,
				      h->start + (to < h->length ? to : h->length)};
}

int fsck_rewrite_chunk(struct fsck *f, const struct sealed *sealed,
		       const struct segment_range *chunk, const uint8_t *data)
{
	const uint64_t start = sealed->header.start;
	struct disk_file *file;

	int r = part_file_open(f->disk, sealed->data ? PART_DATA : PART_MARKER, &chunk->segment,
			       start, DISK_WRITE, &file);
	if (r < 0)
		return r;
	r = disk_write_flush(file, data, (size_t)(chunk->to - chunk->from),
			     chunk->from - start - sealed->local_from);
	disk_close(file);
	return r;
}

int fsck_make_dir(struct fsck *f, const struct uuid *segment, char dir[static DISK_PATH_MAX])
{
	part_dir(PART_DATA, segment, dir);
	int r = disk_mkdir(f->disk, dir);
	return r == 0 || r == -EEXIST ? disk_sync_dir(f->disk, "segments") : r;
}

struct refill {
	struct fsck *f;
	struct sealed_header header;
	void *table;
	const struct sealed *evicted; /* if set, its marker supplies the last chunks */
	struct disk_file *file;
	uint64_t received, lacking; /* chunks */
};

static void refill_done(struct refill *refill)
{
	disk_close(refill->file);
	free(refill->table);
}

static int refill_chunk(struct refill *refill, uint64_t page, uint8_t *data)
{
	const struct segment_range chunk = fsck_chunk(&refill->header, page);
	const size_t size = (size_t)(chunk.to - chunk.from);
	const struct sealed *evicted = refill->evicted;
	const uint64_t at = page * PART_PAGE_SIZE;
	struct fsck *f = refill->f;
	struct hash wanted;
	int r = 1;

	if (segment_ranges_cover(&f->damage.lost, &chunk))
		return 0;
	memcpy(wanted.bytes, (uint8_t *)refill->table + SEALED_HEADER_SIZE + page * HASH_SIZE,
	       HASH_SIZE);
	if (!evicted || at < evicted->local_from ||
	    disk_read_full(evicted->marker, data, size, at - evicted->local_from) < 0)
		r = fsck_read_copies(f, &chunk, data, &wanted);
	if (r < 0)
		return r;
	if (r == 0) {
		refill->lacking++;
		fsck_set_corrupt(f, &chunk);
		return 0;
	}
	refill->received++;
	fsck_set_intact(f, &chunk);
	return disk_write(refill->file, data, size, at);
}

/* Fetches the chunks beyond the first HAVE bytes, and gives the file its full size. */
static int refill_file(struct refill *refill, uint64_t have)
{
	uint8_t *data = malloc(PART_PAGE_SIZE);
	int r = data ? 0 : -ENOMEM;

	for (uint64_t i = have / PART_PAGE_SIZE; i < refill->header.page_count && r == 0; i++)
		r = refill_chunk(refill, i, data);
	free(data);
	/* Once the file has its size, only the record shows its holes to a shallow check. */
	if (r == 0)
		r = fsck_save_damage(refill->f, nullptr);
	if (r == 0)
		r = disk_truncate(refill->file, refill->header.length);
	return r < 0 ? r : disk_flush(refill->file);
}

/* A part takes precedence over its marker, so it appears only when it is complete. */
static int refill_missing(struct refill *refill)
{
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];
	struct disk *disk = refill->f->disk;

	part_path(PART_DATA, &refill->header.segment, refill->header.start, path);
	int r = disk_open(disk, FSCK_NEW_PART_PATH, DISK_WRITE | DISK_CREATE | DISK_REPLACE,
			  &refill->file);
	if (r == 0)
		r = refill_file(refill, 0);
	if (r == 0)
		r = fsck_make_dir(refill->f, &refill->header.segment, dir);
	if (r == 0)
		r = disk_rename(disk, FSCK_NEW_PART_PATH, path);
	if (r < 0)
		(void)disk_unlink(disk, FSCK_NEW_PART_PATH);
	return r < 0 ? r : disk_sync_dir(disk, dir);
}

static int refill_part(struct fsck *f, const struct uuid *segment, uint64_t start,
		       const struct sealed *evicted)
{
	CLEANUP(refill_done) struct refill refill = {.f = f, .evicted = evicted};
	char text[UUID_TEXT_LENGTH + 1];
	uint64_t have = 0;

	if (!f->options.repair ||
	    sealed_load_table(f->disk, segment, start, nullptr, &refill.header, &refill.table) < 0)
		return 0;
	int r = part_file_open(f->disk, PART_DATA, segment, start, DISK_WRITE, &refill.file);
	if (r == 0)
		r = disk_size(refill.file, &have);
	if (r == 0 && have >= refill.header.length)
		return 0;
	if (r == 0 || r == -ENOENT)
		r = r == 0 ? refill_file(&refill, have) : refill_missing(&refill);
	if (r < 0)
		return r;
	f->result.problems++;
	fsck_fixed(
		f, "segment %s: the part at byte %" PRIu64 ", which was missing or too short, %s%s",
		uuid_format(segment, text), start,
		refill.received ? "was restored from a copy" : "is readable again",
		refill.lacking ? ", except for chunks that no copy has: reading them fails" : "");
	return 1;
}

int fsck_fill_sealed(struct fsck *f, const struct uuid *segment, uint64_t start)
{
	return refill_part(f, segment, start, nullptr);
}

int fsck_unevict(struct fsck *f, const struct sealed *sealed)
{
	return refill_part(f, &sealed->header.segment, sealed->header.start, sealed);
}

static int refetch_without_tail(struct fsck *f, const struct uuid *segment, uint64_t start)
{
	struct disk_file *marker;
	uint64_t size = 0;

	int r = part_file_open(f->disk, PART_MARKER, segment, start, DISK_READ, &marker);
	if (r < 0)
		return r;
	r = disk_size(marker, &size);
	disk_close(marker);
	return r < 0 || size > 0 ? r : fsck_fill_sealed(f, segment, start);
}

int fsck_fetch_tails(struct fsck *f, const struct uuid *segment)
{
	constexpr int SUMMED_SIZE = 1 << 20;
	uint64_t open_start = UINT64_MAX;
	struct part_list list;

	if (f->options.copies_verified == 0)
		return 0;
	int r = part_list_load(f->disk, segment, &list);
	if (r < 0)
		return r;
	for (size_t i = list.count; i-- > 1 && r >= 0;) {
		const struct part_found *part = &list.items[i], *before = part - 1;
		if (part->data && !part->table)
			open_start = part->start;
		if (open_start - part->start < SUMMED_SIZE && part_is_remote(before))
			r = refetch_without_tail(f, segment, before->start);
	}
	part_list_done(&list);
	return r < 0 ? r : 0;
}
