/*
 * Replicates a sealed part without its bytes. The follower *adopts* the part: it stores the sender's
 * table and index and eviction marker, if any, as if it had copied the part and evicted it. Every
 * later read is thus verified against checksums that the sender took from its own bytes.
 *
 * The steps, and the state after a crash:
 *   1. seal the segment's open part, and record it as OPEN   recovery finds no new part
 *   2. flush marker, index and a temporary table             the same; the files are ignored
 *   3. rename the table (commit point)                       recovery finds an evicted part
 *   4. record the segment as SEALED
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "engine/core.h"
#include "engine/tier.h"

enum { FILE_TABLE, FILE_INDEX, FILE_MARKER, FILES };

/* ---- The sender ------------------------------------------------------------------------------ */

/* The sealed part that holds OFFSET, referenced; nullptr if there is none. */
static struct part *sealed_part_at(struct engine_segment *segment, uint64_t offset)
{
	if (segment_load_parts(segment, nullptr) < 0)
		return nullptr;
	segment_lock(segment);
	struct part *part = offset < segment->sealed ? segment_part_at(segment, offset) : nullptr;
	segment_unlock(segment);
	if (!part || (!part->open_part && part->location != ENGINE_ABSENT))
		return part;
	part_unref(part);
	return nullptr;
}

static int append_file(struct buf *to, struct disk_file *file)
{
	uint64_t size = 0;

	int r = disk_size(file, &size);
	if (r == 0)
		r = size > to->max ? -EFBIG : buf_reserve(to, (size_t)size);
	if (r == 0)
		r = disk_read_full(file, to->data + to->size, (size_t)size, 0);
	if (r == 0)
		to->size += (size_t)size;
	return r;
}

/* Whether MARKER holds the last pages of the part that TABLE describes. */
static bool is_tail(const struct sealed_header *header, struct slice table, struct slice marker)
{
	if (marker.size > header->length ||
	    (marker.size > 0 && (header->length - marker.size) % PART_PAGE_SIZE != 0))
		return false;
	uint64_t page = (header->length - marker.size) / PART_PAGE_SIZE;
	for (size_t at = 0; at < marker.size; at += PART_PAGE_SIZE, page++) {
		const size_t left = marker.size - at;
		const struct hash sum =
			hash_of(marker.data + at, left < PART_PAGE_SIZE ? left : PART_PAGE_SIZE);
		if (memcmp(sum.bytes, table.data + SEALED_HEADER_SIZE + page * HASH_SIZE,
			   HASH_SIZE) != 0)
			return false;
	}
	return true;
}

/* Splits SUMMARY into its files, and verifies them. */
static int split(struct slice summary, struct sealed_header *ret, struct slice files[static FILES])
{
	constexpr int PAGE_COUNT_AT = 48;
	constexpr int MIB_COUNT_AT = 52;
	struct slice *table = &files[FILE_TABLE], *index = &files[FILE_INDEX];

	if (summary.size < SEALED_HEADER_SIZE)
		return -EBADMSG;
	const uint64_t sums = (uint64_t)load_le32(summary.data + PAGE_COUNT_AT) +
			      load_le32(summary.data + MIB_COUNT_AT);
	const uint64_t size = SEALED_HEADER_SIZE + (sums + 1) * HASH_SIZE;
	if (size > SEALED_TABLE_SIZE_MAX || slice_take(&summary, (size_t)size, table) < 0 ||
	    sealed_header_load(table->data, table->size, ret) < 0 ||
	    ret->index_size > summary.size ||
	    slice_take(&summary, (size_t)ret->index_size, index) < 0)
		return -EBADMSG;
	const struct hash sum = hash_of(index->data, index->size);
	files[FILE_MARKER] = summary;
	return hash_equal(&sum, &ret->index_hash) && is_tail(ret, *table, summary) ? 0 : -EBADMSG;
}

int engine_summarize(struct engine_segment *segment, uint64_t start, struct buf *ret,
		     struct reterr *err)
{
	struct part *part = sealed_part_at(segment, start);
	struct sealed_header header;
	struct slice files[FILES];
	struct sealed *sealed = nullptr;

	buf_clear(ret);
	int r = part && part->start == start
			? part_acquire_sealed(segment_engine(segment), &segment->uuid, part, err,
					      &sealed)
			: -ENOENT;
	if (r == 0) {
		r = append_file(ret, sealed->table);
		if (r == 0)
			r = append_file(ret, sealed->index);
		if (r == 0 && sealed->marker)
			r = append_file(ret, sealed->marker);
		part_release_sealed(segment_engine(segment), part, sealed);
	}
	part_unref(part);
	/* The files were verified when they were opened, which may be long ago. */
	return r < 0 ? r : split(buf_slice(ret), &header, files);
}

/* ---- The follower ---------------------------------------------------------------------------- */

/* Writes the files in parallel. */
static int flush_files(struct disk *disk, char paths[FILES][DISK_PATH_MAX],
		       const struct slice contents[FILES])
{
	struct disk_job jobs[FILES] = {};
	struct iovec iov[FILES];
	int r = 0;

	for (unsigned i = 0; i < FILES && r == 0; i++) {
		iov[i] = (struct iovec){.iov_base = (void *)(uintptr_t)contents[i].data,
					.iov_len = contents[i].size};
		jobs[i].writes[0] = (struct disk_write){.iov = &iov[i], .iov_count = 1};
		jobs[i].write_count = contents[i].size > 0;
		r = disk_open(disk, paths[i], DISK_WRITE | DISK_CREATE | DISK_REPLACE,
			      &jobs[i].file);
	}
	if (r == 0)
		r = disk_commit(disk, jobs, FILES);
	for (unsigned i = 0; i < FILES; i++)
		disk_close(jobs[i].file);
	return r;
}

/* Makes the segment's directory for FILE, durably. Recovery expects both of an open segment. */
static int make_dir(struct disk *disk, enum part_file file, const struct uuid *segment)
{
	char dir[DISK_PATH_MAX];

	part_dir(file, segment, dir);
	const int r = disk_mkdir(disk, dir);
	if (r < 0 && r != -EEXIST)
		return r;
	return disk_sync_dir(disk, file == PART_DATA ? "segments" : "sealed");
}

/* Step 2. TEMPORARY is the table's name until the commit point. */
static int write_files(struct disk *disk, const struct sealed_header *header,
		       const struct slice contents[static FILES],
		       char temporary[static DISK_PATH_MAX])
{
	char paths[FILES][DISK_PATH_MAX], path[DISK_PATH_MAX];

	part_path(PART_MARKER, &header->segment, header->start, paths[FILE_MARKER]);
	part_path(PART_INDEX, &header->segment, header->start, paths[FILE_INDEX]);
	part_path(PART_TABLE, &header->segment, header->start, path);
	(void)snprintf(paths[FILE_TABLE], DISK_PATH_MAX, "%.200s.tmp", path);
	memcpy(temporary, paths[FILE_TABLE], DISK_PATH_MAX);

	int r = make_dir(disk, PART_DATA, &header->segment);
	if (r == 0)
		r = make_dir(disk, PART_TABLE, &header->segment);
	if (r < 0)
		return r;
	/* A part that never held a byte would pass for the local copy. Its unlink may be recent. */
	part_path(PART_DATA, &header->segment, header->start, path);
	r = disk_unlink(disk, path);
	part_dir(PART_DATA, &header->segment, path);
	if (r == 0 || r == -ENOENT)
		r = disk_sync_dir(disk, path);
	if (r == 0)
		r = flush_files(disk, paths, contents);
	part_dir(PART_TABLE, &header->segment, path);
	return r < 0 ? r : disk_sync_dir(disk, path);
}

/* Owns APPENDING and SEALING. Adds the part, whose files exist, to the segment in memory. */
static int add_part(struct engine_segment *segment, const struct sealed *sealed, struct reterr *err)
{
	const struct sealed_header *header = &sealed->header;
	const uint64_t end = header->start + header->length;
	struct frame_scan frames = {};
	struct part *part;

	segment_lock(segment);
	const uint64_t last = segment->loaded == LOADED_FRAMES ? frame_scan_end(&segment->frames)
							       : segment->frames_end;
	segment_unlock(segment);
	/* The bytes of a split frame header may be remote, so that state is loaded when needed. */
	const bool split_header = !header->frames_bad && header->frames_next < end;
	int r = split_header ? 0 : segment_frames_behind(segment, sealed, last, &frames, err);
	if (r < 0)
		return r;
	r = part_new(header->start, end, nullptr, &part);
	if (r < 0)
		return r;
	part->location = ENGINE_EVICTED;
	atomic_store(&part->kept_size, header->length - sealed->local_from);
	segment_lock(segment);
	r = segment_push_part(segment, part);
	if (r == 0) {
		segment->length = segment->durable = segment->sealed = end;
		segment->remote += header->length;
		segment->frames = frames;
		segment->frames_end = split_header ? header->frames_next : frame_scan_end(&frames);
		segment->loaded = split_header ? LOADED_PARTS : LOADED_FRAMES;
		segment->epoch_raised = true;
		segment_enter(segment, SEGMENT_OPEN);
	}
	segment_unlock(segment);
	if (r < 0)
		part_unref(part);
	return r;
}

/*
 * Step 3. After a failure the table may exist, and would shadow a part with the same start. So the
 * engine stops writing, and the next open decides.
 */
static int commit_part(struct engine_segment *segment, uint64_t start, const char *temporary,
		       struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];
	struct sealed *sealed = nullptr;
	struct reterr reason;

	part_path(PART_TABLE, &segment->uuid, start, path);
	part_dir(PART_TABLE, &segment->uuid, dir);
	int r = disk_rename(e->disk, temporary, path);
	if (r == -ENOSPC)
		return r;
	if (r == 0)
		r = disk_sync_dir(e->disk, dir);
	if (r == 0)
		r = sealed_open(e->disk, &segment->uuid, start, true, err, &sealed);
	if (r == 0)
		r = add_part(segment, sealed, err);
	sealed_close(sealed);
	if (r == 0)
		return 0;
	(void)reterr_set(&reason, -EIO, "cannot write %s: %s; mount the store again", path,
			 strerror(-r));
	engine_turn_read_only(e, &reason);
	return r;
}

int segment_adopt_part(struct engine_segment *segment, struct slice summary, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	char temporary[DISK_PATH_MAX];
	struct sealed_header header;
	struct slice files[FILES];

	segment_lock(segment);
	const uint64_t start = segment->length;
	segment_unlock(segment);
	if (split(summary, &header, files) < 0 || header.start != start ||
	    !uuid_equal(&header.segment, &segment->uuid) || header.length == 0 ||
	    header.length > e->geometry.data_size)
		return reterr_set(err, -EBADMSG,
				  "the summary of its part at byte %" PRIu64 " is invalid", start);
	int r = superblock_require(e, SUPERBLOCK_REMOTE, err);
	if (r == 0)
		r = segment_load_parts(segment, err);
	if (r == 0)
		r = engine_seal(e, segment, err);
	if (r < 0)
		return r;

	segment_lock(segment);
	segment_take(segment, SEGMENT_APPENDING | SEGMENT_SEALING);
	segment->flags |= CATALOGUE_REMOTE;
	segment_unlock(segment);
	r = segment_prepare_part(segment, err);
	if (r == 0)
		r = segment_record(segment, CATALOGUE_OPEN, err);
	if (r == 0)
		r = write_files(e->disk, &header, files, temporary);
	if (r == 0)
		r = commit_part(segment, start, temporary, err);
	if (r == 0)
		segment_list_open(segment);
	segment_lock(segment);
	segment_release(segment, SEGMENT_APPENDING | SEGMENT_SEALING);
	segment_unlock(segment);
	return r < 0 ? r : segment_seal_ended(segment, true, err);
}
