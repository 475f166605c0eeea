/*
 * The read path. The last bytes come from the write buffer; all others are read in 64 KiB pages and
 * verified against their checksums. Small reads use the page cache, and runs of whole pages go
 * straight to the caller. An isolated small read takes only its 4 KiB blocks. The uploader and
 * replication first try the buffers of recent commits (ship.h).
 *
 * A corrupt page is fetched from a copy and rewritten. If either fails, it is recorded (damage.h).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/invariant.h"
#include "engine/core.h"
#include "engine/part/block_sums.h"
#include "engine/part/list.h"
#include "engine/prefetch.h"
#include "engine/remote/inherited_parts.h"
#include "engine/retention.h"
#include "engine/ship.h"
#include "engine/tier.h"

/*
 * Longer runs bypass the cache, so that a scan does not evict the working set. Remote reads have
 * their own cache, and pay for each call.
 */
constexpr int READ_AROUND_SIZE = 256 << 10;
constexpr int READ_AROUND_REMOTE_SIZE = 2 * PART_PAGE_SIZE;

static_assert((int)ENGINE_PAGE_SIZE == (int)PART_PAGE_SIZE, "engine.h exports the page size");

/* The durable bytes of one part, while they are being read. */
struct source {
	struct engine_segment *segment;
	struct part *part;     /* referenced */
	struct sealed *sealed; /* nullptr: the part's open part, or an absent part */
	bool remote;           /* the bytes come from the reader */
	bool unverified;       /* ... which may leave their verification to the part's table */
	uint64_t readable;     /* length of the part's prefix that this source serves */
	unsigned flags;
};

static int page_checksum(const struct source *source, uint64_t page, struct hash *ret)
{
	if (source->sealed)
		return sealed_page_checksum(source->sealed, page, ret);
	*ret = source->part->open_part->sums->pages[page];
	return 0;
}

static size_t page_size(const struct source *source, uint64_t page)
{
	uint64_t left = source->readable - page * PART_PAGE_SIZE;
	return left < PART_PAGE_SIZE ? (size_t)left : PART_PAGE_SIZE;
}

static int damaged(const struct source *source, uint64_t page, const char *what, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];
	uint64_t from = source->part->start + page * PART_PAGE_SIZE;

	return reterr_set(err, -EBADMSG, "segment %s: bytes %" PRIu64 " to %" PRIu64 " %s",
			  uuid_format(&source->segment->uuid, text), from,
			  from + page_size(source, page), what);
}

/* SIZE bytes from the part's file. */
static int read_local(const struct source *source, uint8_t *data, size_t size, uint64_t first,
		      struct reterr *err)
{
	const struct open_part *open_part = source->part->open_part;
	const uint64_t at = first * PART_PAGE_SIZE;

	int r = source->sealed ? disk_read_full(source->sealed->data, data, size, at)
			       : intent_read(&open_part->logged, open_part->file, data, size, at);
	if (r == -ENODATA)
		return damaged(source, first, "are missing: the part is too short", err);
	if (r < 0) {
		char text[UUID_TEXT_LENGTH + 1];
		return reterr_set(err, r, "segment %s: reading %zu bytes at %" PRIu64 " failed: %s",
				  uuid_format(&source->segment->uuid, text), size,
				  source->part->start + first * PART_PAGE_SIZE, strerror(-r));
	}
	return 0;
}

/* Reads an evicted part: remotely, except for the tail in its marker. */
static int read_remote(const struct source *source, uint8_t *data, size_t size, uint64_t first,
		       struct reterr *err)
{
	const struct sealed *sealed = source->sealed;
	uint64_t at = first * PART_PAGE_SIZE;
	uint64_t local_from = sealed ? sealed->local_from : source->readable;
	size_t away = at >= local_from         ? 0
		      : size < local_from - at ? size
					       : (size_t)(local_from - at);
	int r = 0;

	if (away && source->flags & ENGINE_READ_LOCAL)
		return reterr_set(err, -EREMOTE, "the bytes are not on this disk");
	if (away)
		r = remote_read_part(source->segment, source->flags, source->unverified, data, away,
				     source->part->start + at, err);
	if (r < 0 || away == size)
		return r;
	invariant(sealed);
	r = disk_read_full(sealed->marker, data + away, size - away, at + away - local_from);
	return r < 0 ? damaged(source, first, "cannot be read from the part's eviction marker", err)
		     : 0;
}

/* Whether a corrupt page may be fetched from a copy. */
static bool has_copy(const struct source *source)
{
	const struct engine_options *options = &segment_engine(source->segment)->options;

	return (options->reader || options->others) && !source->remote &&
	       (source->flags & ENGINE_READ_HEAL ||
		!(source->flags & (ENGINE_READ_DISK | ENGINE_READ_LOCAL)));
}

/* Fetches a page from READER (may be nullptr), and verifies it against the local checksum WANTED. */
static bool read_copy_of(struct remote_reader *reader, const struct source *source, uint64_t page,
			 uint8_t *data, const struct hash *wanted)
{
	size_t size = page_size(source, page);

	if (!reader || remote_read(reader, source->segment, data, size,
				   source->part->start + page * PART_PAGE_SIZE, nullptr) < 0)
		return false;
	struct hash got = hash_of(data, size);
	return hash_equal(&got, wanted);
}

/* Reports once per part. Not as -EIO, which would make a leader step down needlessly. */
static void report_peer_read(const struct source *source, const struct reterr *why)
{
	struct reterr event;

	atomic_store(&segment_engine(source->segment)->read_other_copy, true);
	if (atomic_exchange(&source->part->copy_reported, true))
		return;
	reterr_set(
		&event, -EBADMSG,
		"%s. The bytes were read from another member. Check the disk, and replace this member: `protofs cluster remove`, and let an empty store join",
		why->text);
	engine_report(segment_engine(source->segment), &event);
}

bool engine_has_asked_others(const struct engine *e)
{
	return atomic_load(&e->read_other_copy);
}

/* Replaces a corrupt page of a sealed part. An open part is written only by its commits. */
static bool rewrite_page(const struct source *source, uint64_t page, const uint8_t *data)
{
	struct engine_segment *segment = source->segment;
	struct disk_file *file;

	if (!source->sealed || !segment_engine(segment)->opened.writable ||
	    part_file_open(segment_engine(segment)->disk, PART_DATA, &segment->uuid,
			   source->part->start, DISK_WRITE, &file) < 0)
		return false;
	/* After a removal, the path may be that of a new segment with this UUID. */
	segment_lock(segment);
	const bool ours = segment->state != SEGMENT_REMOVED;
	segment_unlock(segment);
	const bool written = ours && disk_write_flush(file, data, page_size(source, page),
						      page * PART_PAGE_SIZE) == 0;
	disk_close(file);
	return written;
}

static void record_page(const struct source *source, uint64_t page, bool intact)
{
	const uint64_t from = source->part->start + page * PART_PAGE_SIZE;
	const uint64_t to = from + page_size(source, page);

	/* The checksums of a part with gaps do not prove that a page is intact. */
	if (intact && source->part->open_part && source->part->open_part->gaps.count > 0)
		return;
	if (intact)
		damage_set_intact(source->segment, from, to);
	else if (!source->unverified) /* otherwise read_located() tries again */
		damage_set_corrupt(source->segment, from, to);
}

/* Fetches a locally corrupt page from a peer or the remote. WHY describes the corruption. */
static bool read_copy(const struct source *source, uint64_t page, uint8_t *data,
		      const struct hash *wanted, const struct reterr *why)
{
	struct engine *e = segment_engine(source->segment);
	struct reterr event;

	if (!has_copy(source))
		return false;
	/* Flag the segment first: this may block, and later readers should expect that. */
	atomic_store(&source->segment->asks, true);
	const bool from_peer = read_copy_of(e->options.others, source, page, data, wanted);
	if (!from_peer && !read_copy_of(e->options.reader, source, page, data, wanted))
		return false;
	const bool healed = rewrite_page(source, page, data);
	record_page(source, page, healed);
	if (from_peer && !healed) {
		report_peer_read(source, why);
	} else if (!atomic_exchange(&source->part->copy_reported, true)) {
		reterr_set(&event, healed ? -EBADMSG : -EIO, "%s: they were read from %s%s",
			   why->text, from_peer ? "another member" : "the bucket",
			   healed ? ", and repaired here. Check the disk"
				  : ". Check the disk; `protofs fsck --deep --repair` of the "
				    "unmounted store repairs the local copy");
		engine_report(e, &event);
	}
	return true;
}

static size_t run_size(const struct source *source, uint64_t first, uint64_t count)
{
	return (size_t)((count - 1) * PART_PAGE_SIZE) + page_size(source, first + count - 1);
}

static int read_run(const struct source *source, uint64_t first, uint64_t count, uint8_t *data,
		    struct reterr *err)
{
	const size_t size = run_size(source, first, count);

	return source->remote ? read_remote(source, data, size, first, err)
			      : read_local(source, data, size, first, err);
}

/* Whether the failure R of a read concerns the bytes. From a remote, -EIO is an outage. */
static bool is_damage(const struct source *source, int r)
{
	return r == -EBADMSG || (r == -EIO && !source->remote);
}

/* Verifies one page, and records the outcome. R is the result of reading it, and WHY its cause. */
static int check_page(const struct source *source, uint64_t page, uint8_t *data, int r,
		      struct reterr *why)
{
	struct hash wanted = {};

	/* An absent part has no checksums: the reader has verified it. */
	int known = source->part->location == ENGINE_ABSENT ? 0
							    : page_checksum(source, page, &wanted);
	if (known < 0) {
		record_page(source, page, false);
		return reterr_set(why, known, "a page's checksum cannot be read: %s",
				  strerror(-known));
	}
	if (r == 0 && source->part->location != ENGINE_ABSENT) {
		struct hash got = hash_of(data, page_size(source, page));
		if (!hash_equal(&got, &wanted))
			r = damaged(source, page, "do not match their checksum", why);
	}
	if (r < 0 && read_copy(source, page, data, &wanted, why))
		return 0;
	if (r == 0 || is_damage(source, r))
		record_page(source, page, r == 0);
	return r;
}

/* Reads whole pages into DATA and verifies them. */
static int read_pages(const struct source *source, uint64_t first, uint64_t count, uint8_t *data,
		      struct reterr *err)
{
	struct reterr why = {};
	int r = 0;

	const int read = read_run(source, first, count, data, &why);
	/* Go page by page to find the bad ones, which a copy may supply. */
	const bool singly = read < 0 && count > 1 && (is_damage(source, read) || has_copy(source));
	for (uint64_t i = 0; i < count && r == 0; i++) {
		uint8_t *page = data + i * PART_PAGE_SIZE;

		r = singly ? read_run(source, first + i, 1, page, &why) : read;
		r = check_page(source, first + i, page, r, &why);
	}
	if (r < 0 && err)
		*err = why;
	return r;
}

static int load_page(const struct source *source, uint64_t page, const struct page_key *key,
		     const struct page **ret, struct reterr *err)
{
	size_t size = page_size(source, page);
	uint8_t *data = malloc(size);
	if (!data)
		return -ENOMEM;
	int r = read_pages(source, page, 1, data, err);
	if (r < 0) {
		free(data);
		return r;
	}
	return page_cache_add(segment_engine(source->segment)->cache, key, data, size, ret);
}

/* The parts of an inherited segment are replaced, and grow on a replica: a range names its pages. */
static struct page_key key_of(const struct source *source, uint64_t page)
{
	const uint64_t by_range = (uint64_t)1 << 63;
	struct page_key key = {.segment = engine_segment_number(source->segment),
			       .index = (uint32_t)page,
			       .start = source->part->start};

	if (segment_parts_are_copies(source->segment)) {
		key.index += (uint32_t)(key.start / PART_PAGE_SIZE);
		key.start = by_range | key.start % PART_PAGE_SIZE << 32 | page_size(source, page);
	}
	return key;
}

/* Part of one page, through the cache. */
static int read_in_page(const struct source *source, uint64_t offset, uint8_t *data, size_t size,
			struct reterr *err)
{
	struct page_cache *cache = segment_engine(source->segment)->cache;
	uint64_t page = offset / PART_PAGE_SIZE;
	const struct page_key key = key_of(source, page);

	if (source->flags & ENGINE_READ_DISK) {
		uint8_t *whole = malloc(PART_PAGE_SIZE);
		int r = whole ? read_pages(source, page, 1, whole, err) : -ENOMEM;
		if (r == 0)
			memcpy(data, whole + offset % PART_PAGE_SIZE, size);
		free(whole);
		return r;
	}
	const struct page *cached = page_cache_find(cache, &key);
	if (!cached) {
		int r = load_page(source, page, &key, &cached, err);
		if (r < 0)
			return r;
	}
	memcpy(data, cached->data + offset % PART_PAGE_SIZE, size);
	page_unpin(cache, cached);
	return 0;
}

/* Whether the part has checksums for its blocks before END. */
static bool has_block_sums(const struct source *source, uint64_t end)
{
	if (end > source->readable - source->readable % PART_PAGE_SIZE)
		return false;
	return source->sealed ? source->sealed->blocks != nullptr
			      : source->part->open_part->sums->blocks != nullptr;
}

/* Whether a read should take only its blocks. Reads near each other gain more from the cache. */
static bool wants_blocks(const struct source *source, uint64_t offset, size_t size)
{
	const struct page_key key = key_of(source, offset / PART_PAGE_SIZE);

	if (source->remote || source->flags & ENGINE_READ_DISK ||
	    !has_block_sums(source, offset + size))
		return false;
	if (source->flags & ENGINE_READ_BLOCKS)
		return size < READ_AROUND_SIZE;
	/* An atom takes two reads: its header, and then its payload. */
	return size <= PART_PAGE_SIZE / 2 &&
	       page_cache_is_isolated(segment_engine(source->segment)->cache, &key,
				      engine_class_is_tree(source->segment->class) ? 0 : 1);
}

/* Reads and verifies the blocks of a range. On false, the caller reads whole pages to find out why. */
static bool read_blocks(const struct source *source, uint64_t offset, uint8_t *data, size_t size)
{
	struct disk_file *file = source->sealed ? source->sealed->data
						: source->part->open_part->file;
	const uint64_t first = offset / DISK_BLOCK_SIZE;
	const size_t skip = (size_t)(offset % DISK_BLOCK_SIZE);
	const size_t count = (skip + size + DISK_BLOCK_SIZE - 1) / DISK_BLOCK_SIZE;
	uint8_t *blocks = malloc(count * DISK_BLOCK_SIZE);
	size_t got = 0;

	bool intact = blocks &&
		      disk_read(file, blocks, count * DISK_BLOCK_SIZE, offset - skip, &got) == 0 &&
		      got == count * DISK_BLOCK_SIZE;
	for (size_t done = 0, some; intact && done < count; done += some) {
		const uint8_t *at = blocks + done * DISK_BLOCK_SIZE;
		some = PAGE_BLOCKS - (size_t)((first + done) % PAGE_BLOCKS);
		some = some < count - done ? some : count - done;
		intact = source->sealed
				 ? block_sums_match_sealed(source->sealed, first + done, some, at)
				 : block_sums_match(source->part->open_part->sums, first + done,
						    some, at);
	}
	if (intact)
		memcpy(data, blocks + skip, size);
	free(blocks);
	return intact;
}

/*
 * A backup finds the edges of a corrupt range by short reads, and then copies up to them by long
 * ones. So in a corrupt page, both must get the intact blocks. Clears ERR if it succeeds.
 */
static bool rescue_blocks(const struct source *source, uint64_t offset, uint8_t *data, size_t size,
			  struct reterr *err)
{
	if (source->remote ||
	    (source->flags & (ENGINE_READ_FILL | ENGINE_READ_DISK)) != ENGINE_READ_FILL ||
	    !has_block_sums(source, offset + size) || !read_blocks(source, offset, data, size))
		return false;
	if (err)
		*err = (struct reterr){};
	return true;
}

/* Bytes [offset, offset + size) of the part, which must be readable. */
static int read_source(const struct source *source, uint64_t offset, uint8_t *data, size_t size,
		       struct reterr *err)
{
	size_t around = source->remote ? READ_AROUND_REMOTE_SIZE : READ_AROUND_SIZE;

	if (wants_blocks(source, offset, size) && read_blocks(source, offset, data, size))
		return 0;
	while (size) {
		uint64_t page = offset / PART_PAGE_SIZE;
		size_t inside = (size_t)(offset % PART_PAGE_SIZE);
		size_t piece = page_size(source, page) - inside;
		int r;

		if (piece > size)
			piece = size;
		if (inside == 0 && size >= around) {
			piece = size - size % PART_PAGE_SIZE;
			r = read_pages(source, page, piece / PART_PAGE_SIZE, data, err);
		} else {
			r = read_in_page(source, offset, data, piece, err);
			if (r == -EBADMSG && rescue_blocks(source, offset, data, piece, err))
				r = 0;
		}
		if (r < 0)
			return r;
		offset += piece;
		data += piece;
		size -= piece;
	}
	return 0;
}

/*
 * Segment locked: locates OFFSET. Buffered bytes are copied at once and counted in RET_COPIED; otherwise SOURCE
 * is filled, with a reference to its part.
 */
static int locate(struct engine_segment *segment, uint64_t offset, uint8_t *data, size_t size,
		  unsigned flags, struct source *source, size_t *ret_copied)
{
	segment_assert_locked(segment);
	*ret_copied = 0;
	struct part *part = segment_part_at(segment, offset);
	if (!part)
		return -EBADMSG;
	uint64_t end = part->open_part && part->open_part == segment->open_part ? segment->length
										: part->end;
	uint64_t at = offset - part->start;

	*source = (struct source){
		.segment = segment, .part = part, .readable = end - part->start, .flags = flags};
	if (!part->open_part)
		return 0;
	const size_t piece = end - offset < size ? (size_t)(end - offset) : size;
	if (at < (flags & ENGINE_READ_DISK ? part->open_part->buffered
					   : open_part_memory_start(part->open_part)) ||
	    (flags & ENGINE_READ_RECENT && at < part->open_part->buffered &&
	     !open_part_memory_is_intact(part->open_part, piece, at))) {
		/* Whole pages only: the last one is still in memory. */
		source->readable = part->open_part->buffered;
		return 0;
	}
	open_part_copy(part->open_part, data, piece, at);
	part_unref(part);
	*ret_copied = piece;
	return 0;
}

/* Reads from a peer or the remote, relying on their checksums. WHY says what is wrong here. */
static bool read_elsewhere(const struct source *source, uint64_t offset, uint8_t *data, size_t size,
			   const struct reterr *why)
{
	struct engine *e = segment_engine(source->segment);
	struct reterr event;

	if (!has_copy(source))
		return false;
	atomic_store(&source->segment->asks, true);
	atomic_store(&source->segment->table_failed, true);
	if (e->options.others &&
	    remote_read(e->options.others, source->segment, data, size, offset, nullptr) == 0) {
		report_peer_read(source, why);
		return true;
	}
	if (!e->options.reader ||
	    remote_read(e->options.reader, source->segment, data, size, offset, nullptr) < 0)
		return false;
	if (!atomic_exchange(&source->part->copy_reported, true)) {
		reterr_set(&event, -EBADMSG,
			   "%s. The bytes were read from the bucket. Check the disk", why->text);
		engine_report(e, &event);
	}
	return true;
}

/* Reads from a part that locate() has referenced. No lock held. */
static int read_located(struct engine *e, struct source *source, uint64_t offset, uint8_t *data,
			size_t size, struct reterr *err)
{
	struct part *part = source->part;
	int r = 0;

	if (!part->open_part && part->location != ENGINE_ABSENT) {
		struct reterr why = {};
		r = part_acquire_sealed(e, &source->segment->uuid, part, &why, &source->sealed);
		if ((r == -EBADMSG || r == -EIO) && segment_parts_are_copies(source->segment)) {
			r = inherited_parts_bypass(source->segment, &source->part, &why);
			part = source->part;
		} else if (r == -EBADMSG || r == -EIO) {
			damage_set_corrupt(source->segment, part->start, part->end);
			if (read_elsewhere(source, offset, data, size, &why))
				return 0;
		}
		if (r < 0)
			return why.code ? reterr_set(err, r, "%s", why.text) : r;
	}
	source->remote = part->location == ENGINE_ABSENT ||
			 (source->sealed && !source->sealed->data);
	source->unverified = source->remote && part->location != ENGINE_ABSENT &&
			     e->options.reader && e->options.reader->ops->read_unverified;
	r = read_source(source, offset - part->start, data, size, err);
	if (r == -EBADMSG && source->unverified) { /* the reader retries, and names a bad object */
		source->unverified = false;
		r = read_source(source, offset - part->start, data, size, err);
	}
	if (source->sealed)
		part_release_sealed(e, part, source->sealed);
	/* A scrub must not reorder eviction either. */
	if (!part->open_part && !(source->flags & (ENGINE_READ_UNTOUCHED | ENGINE_READ_DISK)))
		atomic_store_explicit(&part->used_ns, e->clock->wall_ns(e->clock),
				      memory_order_relaxed);
	return r;
}

static int read_lost(const struct segment_range *lost, uint8_t *data, unsigned flags, size_t *ret,
		     struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	if (!(flags & ENGINE_READ_FILL))
		return reterr_set(err, -EBADMSG,
				  "segment %s: bytes %" PRIu64 " to %" PRIu64 " are lost",
				  uuid_format(&lost->segment, text), lost->from, lost->to);
	*ret = (size_t)(lost->to - lost->from);
	memset(data, 0, *ret);
	return 0;
}

/* Segment locked: finds the first corrupt commit in RANGE that recovery has passed. */
static struct part *find_gap(struct engine_segment *segment, const struct segment_range *range,
			     struct segment_range *ret)
{
	segment_assert_locked(segment);
	for (size_t i = 0; segment->state == SEGMENT_DAMAGED && i < segment->part_count; i++) {
		struct part *part = segment->parts[i];
		if (part->open_part && segment_ranges_find(&part->open_part->gaps, range, ret))
			return part;
	}
	return nullptr;
}

/* Drops the reference to SOURCE's part. */
static int read_gap(const struct source *source, const struct segment_range *gap, uint8_t *data,
		    size_t *ret, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr why;

	(void)reterr_set(&why, -EBADMSG,
			 "segment %s: bytes %" PRIu64 " to %" PRIu64 " are in a corrupt commit",
			 uuid_format(&gap->segment, text), gap->from, gap->to);
	*ret = (size_t)(gap->to - gap->from);
	const bool read = read_elsewhere(source, gap->from, data, *ret, &why);
	part_unref(source->part);
	return read ? 0 : reterr_set(err, why.code, "%s", why.text);
}

static int read_once(struct engine *e, struct engine_segment *segment, uint64_t offset,
		     uint8_t *data, size_t size, unsigned flags, size_t *ret, struct reterr *err)
{
	struct segment_range lost, gap;
	struct source source = {.segment = segment, .flags = flags};
	size_t piece;

	segment_lock(segment);
	if (segment->state == SEGMENT_REMOVED) {
		segment_unlock(segment);
		return reterr_set(err, -ENOENT, "the segment was removed");
	}
	uint64_t length = segment->length;
	int r = 0;
	*ret = 0;
	if (offset >= length) {
		segment_unlock(segment);
		return 0;
	}
	if (size > length - offset)
		size = (size_t)(length - offset);
	if (damage_find(segment, ENGINE_DAMAGE_LOST, offset, offset + size, &lost)) {
		if (lost.from == offset) {
			segment_unlock(segment);
			return read_lost(&lost, data, flags, ret, err);
		}
		size = (size_t)(lost.from - offset);
	}
	source.part = find_gap(segment,
			       &(struct segment_range){segment->uuid, offset, offset + size}, &gap);
	if (source.part && gap.from == offset) {
		part_ref(source.part);
		segment_unlock(segment);
		return read_gap(&source, &gap, data, ret, err);
	}
	if (source.part)
		size = (size_t)(gap.from - offset);
	r = locate(segment, offset, data, size, flags, &source, &piece);
	segment_unlock(segment);
	if (r < 0) {
		char text[UUID_TEXT_LENGTH + 1];
		damage_set_corrupt(segment, offset, offset + size);
		return reterr_set(err, r,
				  "segment %s: the part that holds byte %" PRIu64 " is missing",
				  uuid_format(&segment->uuid, text), offset);
	}
	*ret = piece;
	if (piece)
		return 0;

	piece = size;
	if (piece > source.part->start + source.readable - offset)
		piece = (size_t)(source.part->start + source.readable - offset);
	if (flags & ENGINE_READ_RECENT && source.part->location == ENGINE_LOCAL)
		*ret = recent_read(e->recent, engine_segment_number(segment), offset, data, piece);
	if (*ret == 0) {
		r = read_located(e, &source, offset, data, piece, err);
		*ret = piece;
	}
	part_unref(source.part);
	return r;
}

bool engine_is_recent(struct engine_segment *segment, uint64_t offset)
{
	return recent_has(segment_engine(segment)->recent, engine_segment_number(segment), offset);
}

/* The end of a segment truncated by corruption is an error, so that a copy cannot look complete. */
static int check_end(struct engine_segment *segment, uint64_t offset, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	segment_lock(segment);
	bool missing = segment->state == SEGMENT_DAMAGED && offset >= segment->length;
	segment_unlock(segment);
	if (!missing)
		return 0;
	return reterr_set(err, -EIO,
			  "segment %s: damaged: bytes from %" PRIu64 " on are unavailable",
			  uuid_format(&segment->uuid, text), offset);
}

static void segment_set_all_corrupt(struct engine_segment *segment)
{
	segment_lock(segment);
	const uint64_t length = segment->length;
	segment_unlock(segment);
	damage_set_corrupt(segment, 0, length);
}

static int read_stored(struct engine *e, struct engine_segment *segment, void *data, size_t size,
		       uint64_t offset, unsigned flags, size_t *ret, struct reterr *err)
{
	uint8_t *to = data;

	*ret = 0;
	int r = segment_load_parts(segment, err);
	if (r == -EBADMSG)
		segment_set_all_corrupt(segment);
	while (r == 0 && *ret < size) {
		size_t piece = 0;
		r = read_once(e, segment, offset + *ret, to + *ret, size - *ret, flags, &piece,
			      err);
		if (r < 0 || piece == 0)
			break;
		*ret += piece;
	}
	return r == 0 && *ret == 0 && size > 0 ? check_end(segment, offset, err) : r;
}

int engine_read(struct engine *e, struct engine_segment *segment, void *data, size_t size,
		uint64_t offset, unsigned flags, size_t *ret, struct reterr *err)
{
	if (!compacted_of(segment)) {
		const int r = read_stored(e, segment, data, size, offset, flags, ret, err);
		if (r == 0 || !compacted_of(segment))
			return r;
	}
	return compacted_read(compacted_of(segment), data, size, offset, flags, ret, err);
}

/* FROM and TO are offsets in the part. */
static void read_ahead_source(const struct source *source, uint64_t from, uint64_t to)
{
	struct disk_file *file = source->sealed ? source->sealed->data
						: source->part->open_part->file;
	const uint64_t unit = has_block_sums(source, to) ? DISK_BLOCK_SIZE : PART_PAGE_SIZE;

	from -= from % unit;
	to = (to + unit - 1) / unit * unit;
	if (file) /* otherwise the part is evicted */
		disk_read_ahead(file, from, (to < source->readable ? to : source->readable) - from);
}

void engine_read_ahead(struct engine_segment *segment, uint64_t from, uint64_t to)
{
	struct engine *e = segment_engine(segment);

	while (from < to && segment_load_parts(segment, nullptr) == 0) {
		struct source source;
		size_t buffered;
		uint8_t byte;

		segment_lock(segment);
		const bool found = segment->state != SEGMENT_REMOVED && from < segment->length &&
				   locate(segment, from, &byte, 1, 0, &source, &buffered) == 0 &&
				   buffered == 0;
		segment_unlock(segment);
		if (!found)
			return;
		struct part *part = source.part;
		if (part->open_part ||
		    (part->location != ENGINE_ABSENT &&
		     part_acquire_sealed(e, &segment->uuid, part, nullptr, &source.sealed) == 0))
			read_ahead_source(&source, from - part->start, to - part->start);
		if (source.sealed)
			part_release_sealed(e, part, source.sealed);
		from = part->start + source.readable;
		part_unref(part);
	}
}
