/* Counts the disk space of segments; see usage.h. */
#include "engine/space/usage.h"

#include <stdlib.h>

#include "engine/core.h"
#include "engine/resident.h"
#include "engine/tier.h"

void disk_usage_init(struct disk_usage *usage)
{
	mutex_init(&usage->counting, "engine.usage.counting");
	mutex_init(&usage->lock, "engine.usage");
}

void disk_usage_done(struct disk_usage *usage)
{
	mutex_done(&usage->counting);
	mutex_done(&usage->lock);
}

void engine_set_resident(struct engine_segment *segment, bool resident)
{
	const enum residence residence = resident ? RESIDENCE_KEPT : RESIDENCE_EVICTABLE;

	if (atomic_exchange(&segment->residence, residence) != residence)
		disk_usage_touch(segment);
}

bool engine_is_resident(const struct engine_segment *segment)
{
	const enum residence residence = atomic_load(&segment->residence);

	if (atomic_load(&segment->retired))
		return false;
	if (residence != RESIDENCE_BY_CLASS)
		return residence == RESIDENCE_KEPT;
	return segment->class == ENGINE_CLASS_TREE_RUN || segment->class == ENGINE_CLASS_TREE_LOG;
}

/* ---- One segment ----------------------------------------------------------------------------- */

static uint64_t file_size(struct engine *e, const char *path)
{
	struct disk_file *file;
	uint64_t size = 0;

	if (disk_open(e->disk, path, DISK_READ, &file) < 0)
		return 0;
	if (disk_size(file, &size) < 0)
		size = 0;
	disk_close(file);
	return size;
}

static uint64_t sidecar_size(struct engine_segment *segment, const struct part *part,
			     enum part_file kind)
{
	char path[DISK_PATH_MAX];

	part_path(kind, &segment->uuid, part->start, path);
	return file_size(segment_engine(segment), path);
}

/* Estimates the table and index of SIZE bytes of file data, so that a mount need not open them all. */
static uint64_t summary_size(uint64_t size)
{
	constexpr int SHARE = 2500;
	constexpr int HEADERS = 512;

	return HEADERS + size / SHARE;
}

uint64_t part_measure(struct engine_segment *segment, struct part *part)
{
	uint64_t size = atomic_load(&part->sidecar_size);

	if (size || part->location == ENGINE_ABSENT || part->open_part)
		return size;
	const bool remote = part->location != ENGINE_LOCAL;
	if (remote && segment->class == ENGINE_CLASS_TREE_DATA)
		size = summary_size(part->end - part->start);
	else
		size = sidecar_size(segment, part, PART_TABLE) +
		       sidecar_size(segment, part, PART_INDEX);
	if (remote) {
		const uint64_t kept = sidecar_size(segment, part, PART_MARKER);
		atomic_store(&part->kept_size, kept <= part->end - part->start ? kept : 0);
	} else {
		size += sidecar_size(segment, part, PART_BLOCK_SUMS);
	}
	atomic_store(&part->sidecar_size, (unsigned)size);
	return size;
}

/* Adds the part with number AT to BYTES, its data as KIND. False: there is none. */
static bool count_part(struct engine_segment *segment, size_t at, enum usage_kind kind,
		       struct usage_bytes *bytes)
{
	segment_lock(segment);
	struct part *part = at < segment->part_count ? segment->parts[at] : nullptr;
	const bool sealed = part && !part->open_part;
	if (sealed)
		part_ref(part);
	else if (part)
		bytes->of[kind] += open_part_disk_size(part->open_part);
	segment_unlock(segment);
	if (!sealed)
		return part != nullptr;

	const uint64_t sidecars = part_measure(segment, part);
	if (part->location != ENGINE_LOCAL) {
		bytes->of[USAGE_METADATA] += sidecars;
		bytes->of[kind] += atomic_load(&part->kept_size);
	} else {
		bytes->of[kind] += part->end - part->start + sidecars;
	}
	part_unref(part);
	return true;
}

static struct usage_bytes count_segment(struct engine_segment *segment)
{
	struct usage_bytes bytes = {};
	enum usage_kind kind = USAGE_DATA;

	if (engine_is_resident(segment))
		kind = segment->class == ENGINE_CLASS_TREE_LOG ? USAGE_LOG : USAGE_METADATA;
	(void)segment_load_parts(segment, nullptr); /* a read will return the error */
	for (size_t at = 0; count_part(segment, at, kind, &bytes); at++)
		;
	return bytes;
}

/* ---- Totals ---------------------------------------------------------------------------------- */

static void set_share(struct disk_usage *usage, struct engine_segment *segment,
		      const struct usage_bytes *bytes)
{
	struct usage_bytes *counted = &segment->usage.counted;

	mutex_assert_held(&usage->lock);
	if (counted->of[USAGE_DATA] > 0) {
		LIST_REMOVE(segment, usage.local);
		usage->local_count--;
	}
	if (bytes->of[USAGE_DATA] > 0) {
		LIST_INSERT_HEAD(&usage->local, segment, usage.local);
		usage->local_count++;
	}
	for (size_t kind = 0; kind < USAGE_KINDS; kind++)
		usage->total.of[kind] = usage->total.of[kind] - counted->of[kind] + bytes->of[kind];
	*counted = *bytes;
}

void disk_usage_touch(struct engine_segment *segment)
{
	struct disk_usage *usage = &segment_engine(segment)->usage;

	if (segment_parts_are_copies(segment) && !segment->has_parts)
		return;
	mutex_lock(&usage->lock);
	if (segment->usage.state == USAGE_COUNTED) {
		segment->usage.state = USAGE_STALE;
		LIST_INSERT_HEAD(&usage->stale, segment, usage.stale);
	}
	mutex_unlock(&usage->lock);
}

void disk_usage_forget(struct engine_segment *segment)
{
	struct disk_usage *usage = &segment_engine(segment)->usage;

	mutex_lock(&usage->lock);
	if (segment->usage.state == USAGE_STALE)
		LIST_REMOVE(segment, usage.stale);
	segment->usage.state = USAGE_FORGOTTEN;
	set_share(usage, segment, &(struct usage_bytes){});
	mutex_unlock(&usage->lock);
}

/* Counts the stale segments, and returns with usage.lock held. */
static void count_and_lock(struct disk_usage *usage)
{
	struct engine_segment *segment;

	mutex_lock(&usage->counting);
	mutex_lock(&usage->lock);
	while ((segment = LIST_FIRST(&usage->stale))) {
		LIST_REMOVE(segment, usage.stale);
		segment->usage.state = USAGE_COUNTED;
		mutex_unlock(&usage->lock);
		const struct usage_bytes bytes = count_segment(segment);
		mutex_lock(&usage->lock);
		if (segment->usage.state != USAGE_FORGOTTEN)
			set_share(usage, segment, &bytes);
	}
	mutex_unlock(&usage->counting);
}

struct usage_bytes disk_usage_totals(struct engine *e)
{
	count_and_lock(&e->usage);
	struct usage_bytes total = e->usage.total;
	mutex_unlock(&e->usage.lock);

	total.of[USAGE_METADATA] += root_log_disk_size(e->root_log) + journal_size(e->journal) +
				    2 * file_size(e, CATALOGUE_PATH); /* with its mirror */
	return total;
}

size_t disk_usage_local(struct engine *e, struct engine_segment ***ret)
{
	size_t count = 0;

	count_and_lock(&e->usage);
	struct engine_segment **list = calloc(e->usage.local_count + 1, sizeof(*list));
	for (struct engine_segment *segment = LIST_FIRST(&e->usage.local); list && segment;
	     segment = LIST_NEXT(segment, usage.local))
		list[count++] = segment;
	mutex_unlock(&e->usage.lock);
	*ret = list;
	return count;
}

uint64_t engine_disk_used(struct engine *e)
{
	const struct usage_bytes total = disk_usage_totals(e);

	return total.of[USAGE_DATA] + total.of[USAGE_LOG] + total.of[USAGE_METADATA];
}
