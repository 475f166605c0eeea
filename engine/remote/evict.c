/*
 * Eviction of sealed parts that the remote holds.
 *
 * The steps, under the SEALING latch, and the state after a crash:
 *   1. set the superblock and catalogue flags         nothing is evicted yet
 *   2. write the marker sealed/<uuid>/<start>.remote  the part is still read locally
 *   3. unlink the part                                the part is local or remote
 *
 * A part that is missing without an eviction marker is therefore corruption. The table and index
 * stay, to verify fetched bytes and to find atoms.
 *
 * Appending, sealing and recovery never wait for the remote. For a segment that can grow they need
 * the tail of its sealed parts: from the last MiB boundary for the next checksum, and a few bytes
 * for a split frame header. The uploader also rereads the last partial block. The marker keeps that
 * tail, from a page boundary, and is otherwise empty. Its size gives its offset, and the table
 * verifies it. When the segment grows, a shorter marker replaces it.
 *
 * In a cluster any segment may grow, since another member may hold more of it. Their tails would
 * fill the disk in the end, so a member also evicts that of a segment which is unlikely to grow. If
 * it does grow, the follower first fetches the tail back into the markers.
 */
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/retention.h"
#include "engine/tier.h"

constexpr int SEAL_LARGE_SIZE = 1 << 20;
constexpr int OLD_SEGMENTS = 4; /* a replica with so many successors is unlikely to grow */
constexpr uint64_t OLD_IDLE_NS =
	(uint64_t)10 * 1000 * 1000 * 1000; /* then its open part may be sealed */

/* The first offset that must stay local in a growing segment sealed up to END. */
static uint64_t needed_from(const struct engine_segment *segment, uint64_t end)
{
	uint64_t mib = end - end % ENGINE_SUM_SIZE;
	uint64_t header = end > INDEX_BIAS ? end - INDEX_BIAS : 0;
	uint64_t block = end - end % segment_engine(segment)->superblock.block_size;
	uint64_t needed = header < mib ? header : mib;

	return block < needed ? block : needed;
}

/* FROM rounded down to a page of PART, and clamped to the part. */
static uint64_t page_below(const struct part *part, uint64_t from)
{
	if (part->end <= from)
		return part->end;
	uint64_t inside = from > part->start ? from - part->start : 0;
	return part->start + inside - inside % PART_PAGE_SIZE;
}

/* Segment locked: the offset from which the marker must keep the bytes of PART. */
static uint64_t kept_from(const struct engine_segment *segment, const struct part *part, bool final)
{
	segment_assert_locked(segment);
	/* A replica may have begun to grow since FINAL was determined. */
	final = final && segment->state == SEGMENT_SEALED;
	uint64_t needed = final ? segment->sealed : needed_from(segment, segment->sealed);
	return page_below(part, needed);
}

/* Segment locked: the offset from which PART is currently local. */
static uint64_t local_from(const struct part *part)
{
	return part->location != ENGINE_LOCAL ? part->end - atomic_load(&part->kept_size)
					      : part->start;
}

static struct part *find_part(struct engine_segment *segment, uint64_t start)
{
	segment_assert_locked(segment);
	for (size_t i = 0; i < segment->part_count; i++)
		if (segment->parts[i]->start == start)
			return segment->parts[i];
	return nullptr;
}

/* Segment locked: 0 if PART may be evicted. */
static int check_part(struct engine_segment *segment, const struct part *part, bool final,
		      struct reterr *err)
{
	segment_assert_locked(segment);
	char text[UUID_TEXT_LENGTH + 1];
	(void)uuid_format(&segment->uuid, text);

	if (segment->state == SEGMENT_REMOVED || !part || part->location == ENGINE_ABSENT ||
	    (part->location != ENGINE_LOCAL && atomic_load(&part->kept_size) == 0))
		return reterr_set(err, -ENOENT, "segment %s: no such part is on this disk", text);
	if (segment_latched(segment, SEGMENT_IMPORTING))
		return reterr_set(err, -EBUSY, "segment %s is still being imported", text);
	if (engine_is_resident(segment))
		return reterr_set(err, -EBUSY, "segment %s holds metadata", text);
	if (part->open_part)
		return reterr_set(err, -EBUSY, "segment %s: the part is not sealed yet", text);
	if (survey_keeps(segment_engine(segment), part))
		return reterr_set(err, -EBUSY, "segment %s: the part may hold pinned files", text);
	if (kept_from(segment, part, final) <= local_from(part))
		return reterr_set(err, -EBUSY,
				  "segment %s: the part is needed to append to its segment", text);
	return 0;
}

/*
 * Segment locked, owns SEALING: sets FLAG in the catalogue. An OPEN record is left alone, since recovery lists
 * all its parts, and the next SEALED record has the flag. Drops the lock.
 */
static int flag_segment(struct engine_segment *segment, enum catalogue_flags flag,
			struct reterr *err)
{
	int r = 0;

	segment_assert_locked(segment);
	if (segment->flags & flag)
		return 0;
	segment->flags |= (uint8_t)flag;
	if (segment->state != SEGMENT_SEALED)
		return 0;
	segment_take(segment, SEGMENT_APPENDING); /* the next part's record comes after this one */
	segment_unlock(segment);
	r = segment_record(segment, CATALOGUE_SEALED, err);
	segment_lock(segment);
	if (r < 0)
		segment->flags &= (uint8_t)~flag;
	segment_release(segment, SEGMENT_APPENDING);
	return r;
}

/* Writes the eviction marker, with the part's bytes from KEPT on. */
static int write_marker(struct engine_segment *segment, const struct part *part, uint64_t kept,
			struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];
	size_t size = (size_t)(part->end - kept), got = 0;
	uint8_t *bytes = malloc(size + 1);

	if (!bytes)
		return -ENOMEM;
	int r = size ? engine_read(e, segment, bytes, size, kept,
				   ENGINE_READ_DISK | ENGINE_READ_FILL, &got, err)
		     : 0;
	if (r < 0 || got != size) {
		free(bytes);
		return r < 0 ? r : -EIO;
	}
	part_path(PART_MARKER, &segment->uuid, part->start, path);
	part_dir(PART_MARKER, &segment->uuid, dir);
	r = disk_replace_file(e->disk, dir, path, bytes, size);
	if (r == -ENOSPC && reserve_release(e)) {
		r = disk_replace_file(e->disk, dir, path, bytes, size);
		reserve_restore(e);
	}
	free(bytes);
	return r < 0 ? reterr_set(err, r, "cannot write %s: %s", path, strerror(-r)) : 0;
}

static int unlink_part(struct engine *e, const struct uuid *segment, uint64_t start,
		       struct reterr *err)
{
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];

	part_path(PART_DATA, segment, start, path);
	part_dir(PART_DATA, segment, dir);
	int r = disk_unlink(e->disk, path);
	if (r < 0)
		return reterr_set(err, r, "cannot remove %s: %s", path, strerror(-r));
	/* If a crash undoes the unlink, the part is simply local again. */
	(void)disk_sync_dir(e->disk, dir);
	part_path(PART_BLOCK_SUMS, segment, start, path);
	(void)disk_unlink(e->disk, path); /* if there is one: only local reads use it */
	return 0;
}

/* Owns SEALING, no lock held. Evicts PART, or resizes the marker of an evicted one. */
static int evict_part(struct engine_segment *segment, struct part *part, uint64_t kept,
		      struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	bool here = part->location == ENGINE_LOCAL;
	struct sealed *sealed;

	/* Fetched bytes can only be verified with an intact table and index. */
	int r = part_acquire_sealed(e, &segment->uuid, part, err, &sealed);
	if (r < 0)
		return r;
	part_release_sealed(e, part, sealed);
	r = write_marker(segment, part, kept, err);
	if (r == 0 && here)
		r = unlink_part(e, &segment->uuid, part->start, err);
	if (r < 0)
		return r;
	atomic_store(&part->kept_size, part->end - kept);
	part_files_evicted(e, part);
	if (here)
		atomic_store(&part->sidecar_size, 0); /* its block checksums are gone */
	disk_usage_touch(segment);
	if (!here)
		return 0;
	segment_lock(segment);
	segment->remote += part->end - part->start;
	change_log_count(segment);
	segment_unlock(segment);
	atomic_fetch_add(&e->counters.parts_evicted, 1);
	return 0;
}

/* Segment locked: takes SEALING, once no thread is about to record a sealed segment's state. */
static void take_sealing(struct engine_segment *segment)
{
	segment_assert_locked(segment);
	while (segment_latched(segment, SEGMENT_SEALING) ||
	       (segment->state == SEGMENT_SEALED && segment_latched(segment, SEGMENT_APPENDING)))
		segment_wait(segment);
	segment_take(segment, SEGMENT_SEALING);
}

static bool is_old_replica(const struct engine_segment *segment)
{
	const struct engine *e = segment_engine(segment);

	return e->options.member == ENGINE_FOLLOWER &&
	       engine_segment_number(segment) + OLD_SEGMENTS <= engine_number_last(e);
}

/* Whether the segment's tail may be evicted too. */
static bool is_final(struct engine *e, struct engine_segment *segment)
{
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	return info.final || is_old_replica(segment) ||
	       (e->options.member == ENGINE_WRITER &&
		engine_segment_number(segment) <= e->opened.number_last);
}

int engine_evict(struct engine *e, struct engine_segment *segment, uint64_t start, uint64_t away,
		 struct reterr *err)
{
	int r = engine_check_running(e, err);
	if (r == 0)
		r = segment_load_parts(segment, err);
	if (r == 0)
		r = superblock_require(e, SUPERBLOCK_REMOTE, err);
	if (r < 0)
		return r;

	bool final = is_final(e, segment); /* never reverts */
	segment_lock(segment);
	take_sealing(segment);
	struct part *part = find_part(segment, start);
	r = check_part(segment, part, final, err);
	uint64_t kept = 0;
	if (r == 0) {
		/* Since the caller looked the segment may have grown, or ended. */
		uint64_t wanted = page_below(part, away);
		kept = kept_from(segment, part, final);
		kept = wanted < kept ? wanted : kept;
		if (kept <= local_from(part))
			r = -EBUSY;
	}
	if (r == 0) {
		part_ref(part);
		if (!segment_parts_are_copies(segment))
			r = flag_segment(segment, CATALOGUE_REMOTE, err);
		segment_unlock(segment);
		if (r == 0)
			r = evict_part(segment, part, kept, err);
		part_unref(part);
		segment_lock(segment);
	}
	segment_release(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	if (r == 0)
		shed_note_evicted(segment);
	return r;
}

int engine_segment_fileless(struct engine *e, struct engine_segment *segment, struct reterr *err)
{
	int r = engine_check_writable(e, err);
	if (r < 0)
		return r;
	segment_lock(segment);
	invariant(segment->class == ENGINE_CLASS_RESTORED || segment->state == SEGMENT_REMOVED);
	take_sealing(segment);
	r = flag_segment(segment, CATALOGUE_FILELESS, err);
	segment_release(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	return r;
}

/* ---- Eviction candidates --------------------------------------------------------------------- */

constexpr uint64_t USED_LAST = (uint64_t)1
			       << 63; /* sorts a part behind all others, but still by its use */

/* Inserts into PARTS, sorted by used_ns, keeping the COUNT least recently used. */
static size_t insert_part(struct engine_part *parts, size_t n, size_t count,
			  const struct engine_part *part)
{
	size_t at = n;

	while (at > 0 && parts[at - 1].used_ns > part->used_ns)
		at--;
	if (at == count)
		return n;
	size_t kept = n < count ? n : count - 1;
	memmove(&parts[at + 1], &parts[at], (kept - at) * sizeof(*parts));
	parts[at] = *part;
	return kept + 1;
}

/* Segment locked: segments that may hold small files are evicted last. */
static uint64_t last_use(const struct engine_segment *segment, const struct part *part)
{
	segment_assert_locked(segment);
	bool by_mounts = segment_has_files(segment) || segment->class == ENGINE_CLASS_TREE_RUN ||
			 segment->class == ENGINE_CLASS_TREE_LOG;
	return atomic_load(&part->used_ns) | (by_mounts ? USED_LAST : 0);
}

/* Segment locked: false if PART, which may be nullptr, is no candidate. */
static bool describe_part(struct engine_segment *segment, const struct part *part, bool final,
			  struct engine_part *ret)
{
	if (!part || check_part(segment, part, final, nullptr) < 0)
		return false;
	const uint64_t away = kept_from(segment, part, final);
	*ret = (struct engine_part){.segment = segment,
				    .start = part->start,
				    .end = part->end,
				    .away = away,
				    .size = away - local_from(part),
				    .used_ns = last_use(segment, part)};
	return true;
}

bool engine_part_evictable(struct engine_segment *segment, uint64_t start, struct engine_part *ret)
{
	const bool final = is_final(segment_engine(segment), segment);

	segment_lock(segment);
	const bool evictable = describe_part(segment, find_part(segment, start), final, ret);
	segment_unlock(segment);
	return evictable;
}

static int compare_numbers(const void *a, const void *b)
{
	const struct engine_segment *const *x = a, *const *y = b;

	const uint32_t left = engine_segment_number(*x), right = engine_segment_number(*y);
	return (left > right) - (left < right);
}

size_t engine_parts(struct engine *e, struct engine_part *parts, size_t count)
{
	struct engine_segment **local;
	const size_t local_count = disk_usage_local(e, &local);
	size_t n = 0;

	survey_request(e);
	if (local)
		qsort(local, local_count, sizeof(*local), compare_numbers);
	for (size_t at = 0; local && at < local_count; at++) {
		struct engine_segment *segment = local[at];
		bool final = is_final(e, segment);
		segment_lock(segment);
		for (size_t i = 0; i < segment->part_count; i++) {
			struct engine_part found;
			if (describe_part(segment, segment->parts[i], final, &found))
				n = insert_part(parts, n, count, &found);
		}
		segment_unlock(segment);
	}
	free(local);
	for (size_t i = 0; i < n; i++)
		if (parts[i].used_ns & USED_LAST)
			parts[i].used_ns = UINT64_MAX;
	return n;
}

/* Segment locked: how much of the open part would be evictable if it were sealed now. */
static uint64_t open_surplus(const struct engine_segment *segment)
{
	const struct open_part *open_part =
		segment->open_state == OPEN_PART_FAILED ? nullptr : segment->open_part;
	uint64_t needed = open_part ? needed_from(segment, segment->durable) : 0;

	segment_assert_locked(segment);
	return open_part && needed > open_part->start ? needed - open_part->start : 0;
}

int engine_seal_large(struct engine *e, struct reterr *err)
{
	struct engine_segment **list;
	size_t count = segment_open_list(e, &list);
	if (!list)
		return -ENOMEM;
	int result = 0;

	for (size_t i = 0; i < count; i++) {
		segment_lock(list[i]);
		/* Each part leaves a table and index, so evicting a small one gains nothing. */
		bool large = open_surplus(list[i]) >= SEAL_LARGE_SIZE;
		large |= is_old_replica(list[i]) &&
			 list[i]->modified_ns + OLD_IDLE_NS < e->clock->wall_ns(e->clock);
		segment_unlock(list[i]);
		int r = large ? engine_seal(e, list[i], result == 0 ? err : nullptr) : 0;
		if (r < 0 && result == 0)
			result = r;
	}
	free(list);
	return result;
}

/* ---- Replicas that grow after all ------------------------------------------------------------ */

/* The part with number AT, referenced; nullptr if there is none. */
static struct part *part_at(struct engine_segment *segment, size_t at)
{
	segment_lock(segment);
	struct part *part = at < segment->part_count ? segment->parts[at] : nullptr;
	if (part)
		part_ref(part);
	segment_unlock(segment);
	return part;
}

static uint64_t part_local_from(struct engine_segment *segment, struct part *part)
{
	(void)part_measure(segment, part);
	return local_from(part);
}

int segment_restore_markers(struct engine_segment *segment, struct reterr *err)
{
	int r = 0;

	segment_lock(segment);
	size_t at = segment->part_count;
	/* The tail before an unsealed part is local. */
	const bool may_lack = segment->flags & CATALOGUE_REMOTE && at > 0 &&
			      !segment->parts[at - 1]->open_part &&
			      segment_engine(segment)->options.member != ENGINE_WRITER;
	if (may_lack)
		segment_take(segment, SEGMENT_SEALING); /* an eviction may be under way */
	const uint64_t needed = needed_from(segment, segment->sealed);
	segment_unlock(segment);
	if (!may_lack)
		return 0;
	for (bool more = true; more && r == 0 && at-- > 0;) {
		struct part *part = part_at(segment, at);
		more = part && part->end > needed;
		if (more && part_local_from(segment, part) > page_below(part, needed))
			r = evict_part(segment, part, page_below(part, needed), err);
		part_unref(part);
	}
	segment_lock(segment);
	segment_release(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	return r;
}
