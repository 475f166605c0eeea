/*
 * Checks one part: the table, index and (with DEEP) data of a sealed one, or an open one's commits.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "engine/fetch.h"
#include "engine/fsck/fsck.h"
#include "engine/part/block_sums.h"
#include "engine/part/open_part.h"
#include "engine/part/remains.h"
#include "engine/part/scan.h"
#include "engine/part/sealed.h"

/* ---- Chunks ---------------------------------------------------------------------------------- */

struct chunk_check {
	struct fsck *f;
	struct fsck_segment *segment;
	const struct sealed *sealed;
	uint8_t *data;
	struct segment_range chunk;
	struct hash wanted;
	bool local;
	bool trusts_copies; /* WANTED may be damaged: a copy that verifies itself need not match it */
	bool backup_differs; /* in a chunk that it may not replace */
};

static int read_chunk(struct chunk_check *check)
{
	const struct sealed *sealed = check->sealed;
	const size_t size = (size_t)(check->chunk.to - check->chunk.from);
	const struct fetch cloud = {.copies = &check->f->options.reader,
				    .count = 1,
				    .segment = &check->chunk.segment,
				    .lost = &check->f->damage.lost};

	if (!check->local)
		return fetch_bytes(&cloud, check->data, size, check->chunk.from, nullptr);
	return disk_read_full(sealed->data ? sealed->data : sealed->marker, check->data, size,
			      check->chunk.from - sealed->header.start - sealed->local_from);
}

/* Reads the chunk, and returns those of its blocks that match their own checksums, a bit each. */
static unsigned intact_blocks(struct chunk_check *check)
{
	const struct sealed *sealed = check->sealed;
	const uint64_t at = check->chunk.from - sealed->header.start;
	struct block_votes votes;
	size_t got = 0;

	if (!sealed->blocks || check->chunk.to - check->chunk.from < PART_PAGE_SIZE ||
	    disk_read_around(sealed->data, check->data, PART_PAGE_SIZE, at, &got, nullptr) < 0 ||
	    got < PART_PAGE_SIZE ||
	    !block_votes_load(sealed->blocks, at / PART_PAGE_SIZE, check->data, &votes))
		return 0;
	const unsigned intact = block_votes_for(&votes, &check->wanted);
	return intact || sealed->table ? intact : block_votes_agreed(&votes);
}

/*
 * Gives up the blocks of DATA that are not INTACT. They become zeros, as in any copy, and the chunk
 * gets a new checksum. It stays recorded as corrupt until then, so an interrupted repair resumes.
 */
static int lose_blocks(struct chunk_check *check, unsigned intact)
{
	const struct sealed_header *h = &check->sealed->header;
	const struct segment_range *chunk = &check->chunk;
	struct fsck *f = check->f;
	int r = 0;

	for (unsigned i = 0; r == 0 && i < PAGE_BLOCKS; i++) {
		const uint64_t from = chunk->from + (uint64_t)i * DISK_BLOCK_SIZE;
		if (!(intact >> i & 1))
			r = fsck_set_lost(f, &(struct segment_range){h->segment, from,
								     from + DISK_BLOCK_SIZE});
	}
	if (r == 0)
		r = fsck_save_damage(f, nullptr);
	segment_ranges_zero(&f->damage.lost, chunk, check->data);
	const struct hash checksum = hash_of(check->data, PART_PAGE_SIZE);
	if (r == 0)
		r = fsck_rewrite_chunk(f, check->sealed, chunk, check->data);
	if (r == 0 && check->sealed->table)
		r = seal_set_checksum(f->disk, h, (chunk->from - h->start) / PART_PAGE_SIZE,
				      &checksum);
	if (r == 0)
		fsck_set_intact(f, chunk);
	return r;
}

/* Garbage collection will remove the part, so the corrupt bytes are saved unless they are a hole. */
static int lose_chunk(struct chunk_check *check)
{
	const struct sealed *sealed = check->sealed;
	const struct slice bytes = {check->data, (size_t)(check->chunk.to - check->chunk.from)};
	int r = 0;

	if (read_chunk(check) < 0 || !slice_is_zero(bytes))
		r = fsck_keep_bytes(check->f, sealed->data ? sealed->data : sealed->marker,
				    sealed->header.start + sealed->local_from, &check->chunk);
	if (r < 0)
		return r;
	const unsigned intact = intact_blocks(check);
	return intact ? lose_blocks(check, intact) : fsck_set_lost(check->f, &check->chunk);
}

/* Results as for fsck_read_copies(). */
static int fetch_chunk(struct chunk_check *check)
{
	const int found = fsck_read_copies(check->f, &check->chunk, check->data, &check->wanted);

	return found == 0 && check->trusts_copies
		       ? fsck_read_copies(check->f, &check->chunk, check->data, nullptr)
		       : found;
}

/* Without its record, a corrupt chunk of a part that has no table would get a new checksum. */
static int record_chunk(struct chunk_check *check)
{
	check->segment->damaged = true;
	fsck_set_corrupt(check->f, &check->chunk);
	fsck_damaged_range(check->f, &check->chunk);
	if (check->sealed->table ||
	    segment_ranges_find(&check->f->damage.corrupt, &check->chunk, nullptr))
		return 0;
	return -E2BIG;
}

/* Overwrites the chunk with DATA, which a copy has supplied. */
static int restore_chunk(struct chunk_check *check)
{
	const struct segment_range *chunk = &check->chunk;
	char text[UUID_TEXT_LENGTH + 1];
	struct fsck *f = check->f;

	const int r = fsck_rewrite_chunk(f, check->sealed, chunk, check->data);
	(void)uuid_format(&chunk->segment, text);
	if (r == 0) {
		fsck_set_intact(f, chunk);
		fsck_fixed(f,
			   "segment %s: bytes %" PRIu64 " to %" PRIu64 " were restored from a copy",
			   text, chunk->from, chunk->to);
		return 0;
	}
	f->result.unmended++;
	fsck_damage(f, "segment %s: a copy has them, but they cannot be written here: %s", text,
		    strerror(-r));
	return record_chunk(check);
}

/* Whether DATA, which a copy has supplied, matches a checksum that remains, or this disk. */
static bool is_confirmed(struct chunk_check *check)
{
	const size_t size = (size_t)(check->chunk.to - check->chunk.from);
	const uint64_t page = (check->chunk.from - check->sealed->header.start) / PART_PAGE_SIZE;
	const struct hash copy = hash_of(check->data, size);
	struct block_votes votes;

	if (hash_equal(&copy, &check->wanted))
		return true;
	if (size == PART_PAGE_SIZE &&
	    block_votes_load(check->sealed->blocks, page, check->data, &votes) &&
	    block_votes_for(&votes, &copy))
		return true;
	if (read_chunk(check) < 0)
		return false;
	const struct hash local = hash_of(check->data, size);
	return hash_equal(&copy, &local);
}

/* Replaces DATA, which may be of an older segment, with the bucket's. Results as for fetch_chunk(). */
static int fetch_from_bucket(struct chunk_check *check, uint64_t end)
{
	const struct segment_range range = {check->chunk.segment, check->chunk.from, end};
	const int found = fsck_read_bucket(check->f, &range, check->data);

	check->backup_differs |= found == 0;
	return found;
}

/* Restores a corrupt local chunk from a copy, or else records it. */
static int repair_chunk(struct chunk_check *check)
{
	struct fsck *f = check->f;

	int found = fetch_chunk(check);
	if (found > 0 && check->trusts_copies && fsck_backup_may_be_older(f, check->segment) &&
	    !is_confirmed(check))
		found = fetch_from_bucket(check, check->chunk.to);
	if (found < 0 && f->options.allow_data_loss)
		return found;
	f->unreachable = (struct reterr){}; /* the chunk is left as it is */
	if (found == 0 && f->options.allow_data_loss && f->pass == FSCK_PASS_REPAIR)
		return lose_chunk(check);
	return found > 0 ? restore_chunk(check) : record_chunk(check);
}

static void report_chunk(const struct chunk_check *check, const char *fault)
{
	const struct segment_range *chunk = &check->chunk;
	char text[UUID_TEXT_LENGTH + 1];

	fsck_damage(check->f, "segment %s: bytes %" PRIu64 " to %" PRIu64 " %s%s",
		    uuid_format(&chunk->segment, text), chunk->from, chunk->to, fault,
		    check->local ? "" : " in the bucket");
	check->f->result.pages_damaged += check->local;
}

static int check_chunk(struct chunk_check *check)
{
	const struct segment_range *chunk = &check->chunk;
	const size_t size = (size_t)(chunk->to - chunk->from);
	struct fsck *f = check->f;

	const bool read = read_chunk(check) == 0;
	if (read) {
		const struct hash got = hash_of(check->data, size);
		if (hash_equal(&got, &check->wanted)) {
			f->result.bytes_verified += size;
			fsck_set_intact(f, chunk);
			return 0;
		}
	}
	report_chunk(check, read ? "do not match their checksum" : "cannot be read");
	return check->local ? repair_chunk(check) : 0;
}

/* Verifies the chunks that are recorded as corrupt and, in a deep check, all others. */
static int check_chunks(struct fsck *f, struct fsck_segment *segment, const struct sealed *sealed)
{
	const bool all = f->options.deep && f->pass == FSCK_PASS_CHECK;
	struct chunk_check check = {.f = f, .segment = segment, .sealed = sealed};

	if (!all && f->damage.corrupt.count == 0)
		return 0;
	check.data = malloc(PART_PAGE_SIZE);
	int r = check.data ? 0 : -ENOMEM;
	for (uint64_t i = 0; i < sealed->header.page_count && r == 0; i++) {
		check.chunk = fsck_chunk(&sealed->header, i);
		check.local = i * PART_PAGE_SIZE >= sealed->local_from;
		const uint64_t size = check.chunk.to - check.chunk.from;
		if (all)
			fsck_progress(f, size);
		if (all ? segment_ranges_cover(&f->damage.lost, &check.chunk)
			: !check.local ||
				    !segment_ranges_find(&f->damage.corrupt, &check.chunk, nullptr))
			continue;
		if (!check.local && !f->options.reader) {
			f->result.bytes_unverified += size;
			continue;
		}
		r = sealed_page_checksum(sealed, i, &check.wanted);
		if (r == 0)
			r = check_chunk(&check);
	}
	free(check.data);
	return r;
}

/* ---- A sealed part without a valid table ----------------------------------------------------- */

struct untabled {
	struct chunk_check check;
	struct sealed part; /* has neither table nor index */
	struct remains_page *pages;
	uint8_t *local;      /* a chunk as this disk has it */
	uint64_t known;      /* fsck_known_length() */
	bool copies_ended;   /* they lack a chunk beyond KNOWN */
	uint64_t unverified; /* bytes that neither a checksum nor a copy covers */
};

static void untabled_done(struct untabled *u)
{
	disk_close(u->part.data);
	disk_close(u->part.blocks);
	free(u->check.data);
	free(u->pages);
	free(u->local);
}

static int read_local(struct untabled *u, const struct segment_range *chunk)
{
	const int r = disk_read_full(u->part.data, u->local, (size_t)(chunk->to - chunk->from),
				     chunk->from - u->part.header.start);
	if (r == 0)
		segment_ranges_zero(&u->check.f->damage.lost, chunk, u->local);
	return r;
}

/* Zeros stand in for the part before, so a MiB that begins there verifies nothing. */
static int survey(struct untabled *u)
{
	const struct sealed_header *h = &u->part.header;
	struct part_checksums *sums = nullptr;
	uint8_t *head = calloc(1, ENGINE_SUM_SIZE);

	int r = head ? part_checksums_new(h->start, h->length, head, &sums) : -ENOMEM;
	free(head);
	if (r == 0)
		r = remains_survey(u->check.f->disk, &h->segment, u->part.data, sums, &u->pages);
	part_checksums_free(sums);
	return r;
}

/* A copy that differs from an intact chunk is of another segment with this UUID. */
static int probe_copies(struct untabled *u)
{
	const struct sealed_header *h = &u->part.header;
	uint32_t intact = h->page_count, doubtful = 0;

	for (uint32_t i = h->page_count; i-- > 0;)
		if (u->pages[i].verdict == PAGE_INTACT)
			intact = i;
		else
			doubtful++;
	u->check.trusts_copies = true;
	if (doubtful == 0 || intact == h->page_count)
		return 0;
	const struct segment_range chunk = fsck_chunk(h, intact);
	int r = fsck_read_copies(u->check.f, &chunk, u->check.data, nullptr);
	if (r <= 0)
		return r;
	r = read_local(u, &chunk);
	u->check.trusts_copies = memcmp(u->local, u->check.data, chunk.to - chunk.from) == 0;
	return r;
}

/* Fetches as much of the chunk as the copies have, and sets RET_END to where that ends. */
static int fetch_prefix(struct untabled *u, uint64_t *ret_end)
{
	struct segment_range range = u->check.chunk;

	int r = u->copies_ended ? 0 : fetch_chunk(&u->check);
	u->copies_ended |= r == 0 && range.to > u->known;
	if (r == 0 && u->check.trusts_copies && range.from < u->known && u->known < range.to) {
		range.to = u->known;
		r = fsck_read_copies(u->check.f, &range, u->check.data, nullptr);
	}
	*ret_end = r > 0 ? range.to : range.from;
	return r < 0 ? r : 0;
}

/* Compares a chunk that no checksum covers with the copies, and prefers their bytes. */
static int compare_chunk(struct untabled *u)
{
	struct chunk_check *check = &u->check;
	const struct segment_range *chunk = &check->chunk;
	uint64_t end;

	int r = fetch_prefix(u, &end);
	if (r == 0)
		r = read_local(u, chunk);
	if (r < 0)
		return r;
	if (fsck_backup_may_be_older(check->f, check->segment) &&
	    memcmp(check->data, u->local, end - chunk->from) != 0) {
		r = fetch_from_bucket(check, end);
		if (r < 0)
			return r;
		end = r ? end : chunk->from;
	}
	const size_t fetched = (size_t)(end - chunk->from), rest = (size_t)(chunk->to - end);
	u->unverified += rest;
	fsck_unverified_range(check->f, &(struct segment_range){chunk->segment, end, chunk->to});
	if (memcmp(check->data, u->local, fetched) == 0) {
		check->f->result.bytes_verified += fetched;
		fsck_set_intact(check->f, chunk);
		return 0;
	}
	memcpy(check->data + fetched, u->local + fetched, rest);
	report_chunk(check, "differ from a copy, and have no checksum here");
	r = fsck_keep_bytes(check->f, u->part.data, u->part.header.start, chunk);
	return r < 0 ? r : restore_chunk(check);
}

/* The part is about to be read for its new checksums, which a bad sector would prevent. */
static int blank_chunk(struct chunk_check *check)
{
	const int r = fsck_save_damage(check->f, nullptr);

	memset(check->data, 0, PART_PAGE_SIZE);
	return r < 0 ? r : fsck_rewrite_chunk(check->f, check->sealed, &check->chunk, check->data);
}

static int check_untabled_chunk(struct untabled *u, const struct remains_page *page)
{
	struct chunk_check *check = &u->check;
	const struct segment_range *chunk = &check->chunk;
	struct fsck *f = check->f;
	int r = 0;

	check->wanted = page->checksum;
	if (page->verdict == PAGE_INTACT) {
		f->result.bytes_verified += chunk->to - chunk->from;
		fsck_set_intact(f, chunk);
		return 0;
	}
	const bool lost = segment_ranges_cover(&f->damage.lost, chunk);
	if (page->verdict == PAGE_UNKNOWN)
		return f->options.repair && !lost ? compare_chunk(u) : 0;
	if (!lost) {
		report_chunk(check, "do not match their checksum");
		r = repair_chunk(check);
	}
	if (r == 0 && f->options.repair && segment_ranges_cover(&f->damage.lost, chunk))
		r = blank_chunk(check);
	return r;
}

static void report_differing_backup(struct fsck *f, const struct segment_range *part)
{
	char path[DISK_PATH_MAX];

	part_path(PART_DATA, &part->segment, part->from, path);
	fsck_damage(
		f,
		"%s: the backup differs, but may be of an older segment with this UUID. If the backup is right, move this file out of the store, and repeat the repair with --allow-data-loss",
		path);
}

/* Verifies RANGE, a part, by the checksums that remain, and then by the copies. */
static int check_untabled(struct fsck *f, struct fsck_segment *segment,
			  const struct segment_range *range)
{
	const uint64_t length = range->to - range->from;
	struct untabled u = {
		.check = {.f = f, .segment = segment, .sealed = &u.part, .local = true},
		.part.header = {.segment = range->segment,
				.start = range->from,
				.length = length,
				.page_count =
					(uint32_t)((length + PART_PAGE_SIZE - 1) / PART_PAGE_SIZE)},
		.known = fsck_known_length(f, &range->segment),
	};

	u.check.data = malloc(PART_PAGE_SIZE);
	u.local = malloc(PART_PAGE_SIZE);
	int r = u.check.data && u.local ? 0 : -ENOMEM;
	if (r == 0)
		r = part_file_open(f->disk, PART_DATA, &range->segment, range->from, DISK_READ,
				   &u.part.data);
	(void)part_file_open(f->disk, PART_BLOCK_SUMS, &range->segment, range->from, DISK_READ,
			     &u.part.blocks);
	if (r == 0)
		r = survey(&u);
	if (r == 0)
		r = probe_copies(&u);
	for (uint32_t i = 0; r == 0 && i < u.part.header.page_count; i++) {
		u.check.chunk = fsck_chunk(&u.part.header, i);
		r = check_untabled_chunk(&u, &u.pages[i]);
	}
	if (r == 0 && u.check.backup_differs)
		report_differing_backup(f, range);
	if (r == 0 && u.unverified > 0) {
		fsck_unverified(f, range, u.unverified);
		segment->undecided |= !f->options.allow_data_loss;
	}
	untabled_done(&u);
	return r;
}

/* ---- Parts ----------------------------------------------------------------------------------- */

static int short_part(struct fsck *f, const struct sealed *sealed, struct reterr *finding)
{
	const struct sealed_header *h = &sealed->header;
	const uint64_t size = h->length - sealed->missing;
	struct segment_range missing = fsck_chunk(h, size / PART_PAGE_SIZE);
	char path[DISK_PATH_MAX];

	missing.to = h->start + h->length;
	if (!f->options.repair)
		fsck_damaged_range(f, &missing);
	part_path(PART_DATA, &h->segment, h->start, path);
	return reterr_set(finding, -EBADMSG,
			  "%s: holds %" PRIu64 " of the sealed part's %" PRIu64 " bytes", path,
			  size, h->length);
}

int fsck_check_unindexed(struct fsck *f, struct fsck_segment *segment, uint64_t start, uint64_t end)
{
	const struct segment_range range = {segment->record.uuid, start, end};
	const bool wanted = f->options.deep || f->options.repair ||
			    segment_ranges_find(&f->damage.corrupt, &range, nullptr);
	struct sealed *sealed;

	if (sealed_open_unindexed(f->disk, &range.segment, start, &sealed) < 0)
		return wanted && start < end ? check_untabled(f, segment, &range) : 0;
	const int r = sealed->missing ? 0 : check_chunks(f, segment, sealed);
	sealed_close(sealed);
	return r;
}

int fsck_check_sealed(struct fsck *f, struct fsck_segment *segment, uint64_t start,
		      uint64_t *ret_end, struct reterr *finding)
{
	struct sealed *sealed;

	int r = sealed_open(f->disk, &segment->record.uuid, start, true, finding, &sealed);
	if (r == -ENOENT)
		return 0;
	if (r < 0)
		return fsck_classify_error(f->disk, &segment->record.uuid, start, r);
	r = sealed->missing ? short_part(f, sealed, finding) : check_chunks(f, segment, sealed);
	if (r == 0 && !sealed->data)
		r = fsck_check_evicted(f, sealed);
	if (r == 0) {
		f->result.parts++;
		f->result.parts_remote += sealed->data == nullptr;
		f->result.bytes_remote += sealed->local_from;
		f->result.frames += sealed->header.frame_count;
		*ret_end = start + sealed->header.length;
	}
	sealed_close(sealed);
	return r < 0 ? r : 1;
}

/*
 * Measures the unacknowledged data after the last commit. It need not have a table entry, but it
 * lies within OPEN_PART_PENDING_MAX.
 */
static int torn_bytes(const struct part_scan *scan, uint64_t *ret)
{
	constexpr int PIECE = 64 << 10;
	uint8_t *piece = malloc(PIECE);
	const uint64_t end = min_u64(scan->length + OPEN_PART_PENDING_MAX,
				     scan->has_intent ? intent_start(&scan->geometry)
						      : scan->geometry.data_size);
	int r = piece ? 0 : -ENOMEM;

	*ret = 0;
	for (uint64_t at = scan->length; r == 0 && at < end; at += PIECE) {
		size_t want = end - at < PIECE ? (size_t)(end - at) : PIECE, got;
		r = disk_read_around(scan->file, piece, want, at, &got, nullptr);
		if (r < 0 || got == 0)
			break;
		if (piece[0] == 0 && memcmp(piece, piece + 1, got - 1) == 0)
			continue; /* all zeros, the common case */
		while (got && piece[got - 1] == 0)
			got--;
		if (got)
			*ret = at + got - scan->length;
	}
	free(piece);
	return r;
}

struct open_check {
	struct fsck *f;
	struct fsck_segment *segment;
	unsigned faults;        /* gaps, and a failed replay */
	uint64_t verified_from; /* the end of the last gap */
};

static void report_commit(struct fsck *f, const struct uuid *segment, uint64_t at, bool unreadable)
{
	char text[UUID_TEXT_LENGTH + 1];

	fsck_damage(f, "segment %s: damage at byte %" PRIu64 ": %s", uuid_format(segment, text), at,
		    unreadable ? "the disk cannot read what follows"
			       : "acknowledged bytes do not match their checksum");
}

static void note_verified(struct open_check *check, const struct part_scan *scan)
{
	const struct segment_range range = {scan->segment, check->verified_from,
					    scan->start + scan->length};

	check->f->result.bytes_verified += range.to - range.from;
	fsck_set_intact(check->f, &range);
}

static int note_gap(void *arg, const struct part_scan *scan, const struct part_gap *gap)
{
	const struct segment_range range = {scan->segment, gap->from, gap->to};
	struct open_check *check = arg;

	note_verified(check, scan);
	check->verified_from = gap->to;
	check->faults++;
	report_commit(check->f, &scan->segment, gap->from, gap->unreadable);
	fsck_set_corrupt(check->f, &range);
	fsck_damaged_range(check->f, &range);
	/* The repair would give these bytes up for good, although the backup may have them. */
	const int r = gap->checksum || check->f->options.allow_data_loss
			      ? 0
			      : fsck_needs_backup(check->f, check->segment, &range);
	if (r > 0)
		fsck_unconfirmed(check->f, check->segment, &range);
	return r < 0 ? r : 0;
}

/*
 * A repair compares the data area with the copies, so that area must have all commits. If it has a
 * bad sector, the part needs a new file.
 */
static int replay_logged(struct open_check *check, const struct part_scan *scan)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct disk_file *file;

	int r = part_file_open(check->f->disk, PART_DATA, &scan->segment, scan->start, DISK_WRITE,
			       &file);
	if (r < 0)
		return r;
	r = intent_replay(&scan->logged, file, scan->length);
	if (r == 0)
		r = disk_flush(file);
	disk_close(file);
	if (r == -EIO && check->faults++ == 0)
		fsck_damage(check->f, "segment %s: the part at byte %" PRIu64 " cannot be written",
			    uuid_format(&scan->segment, text), scan->start);
	return r == -EIO ? 0 : r;
}

static int check_commits(struct fsck *f, struct fsck_segment *segment, struct part_scan *scan)
{
	struct open_check check = {.f = f, .segment = segment, .verified_from = scan->start};
	char text[UUID_TEXT_LENGTH + 1];
	uint64_t size = 0;

	scan->gap = note_gap;
	scan->arg = &check;
	int r = part_scan(scan);
	scan->arg = nullptr;
	if (r == 0 && f->options.repair && scan->logged.count > 0)
		r = replay_logged(&check, scan);
	if (r == 0)
		r = disk_size(scan->file, &size);
	if (r < 0)
		return r;
	scan->copy_damaged |= scan->length > 0 &&
			      size < part_table_offset(&f->geometry, PART_TABLE_COPIES);
	note_verified(&check, scan);
	fsck_progress(f, scan->length);
	f->result.parts++;
	segment->length = scan->start + scan->length;
	segment->open_start = scan->start;
	segment->torn_end = scan->torn_end;
	if (scan->copy_damaged)
		fsck_damage(f,
			    "segment %s: a copy of the commit table of the part at byte %" PRIu64
			    " is damaged; the other one is used",
			    uuid_format(&scan->segment, text), scan->start);
	if (scan->damaged) { /* no entry says where it ends */
		report_commit(f, &scan->segment, segment->length, scan->unreadable);
		segment->torn = f->geometry.data_size - scan->length;
		segment->end_damaged |= scan->limit == UINT64_MAX;
		fsck_need(segment, segment->length + 1);
	} else if (segment->length < scan->limit) {
		r = torn_bytes(scan, &segment->torn);
	}
	if (r < 0 || (check.faults == 0 && !scan->copy_damaged))
		return r;
	segment->damaged = true;
	return f->pass == FSCK_PASS_REPAIR ? fsck_rebuild_open(f, segment, scan) : 0;
}

int fsck_check_open(struct fsck *f, struct fsck_segment *segment, uint64_t start, uint64_t limit)
{
	struct part_scan scan = {.geometry = f->geometry,
				 .segment = segment->record.uuid,
				 .start = start,
				 .limit = limit};

	int r = part_file_open(f->disk, PART_DATA, &segment->record.uuid, start,
			       DISK_READ | DISK_READ_ONCE, &scan.file);
	if (r == 0)
		r = check_commits(f, segment, &scan);
	disk_close(scan.file);
	return r;
}
