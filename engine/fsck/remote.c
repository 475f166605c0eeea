/*
 * Repairs evicted and inherited bytes that the bucket has lost. If a backup or the block cache has
 * them, their part or segment becomes local again, so that the next upload restores the bucket.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/fsck/fsck.h"
#include "engine/part/inherited_list.h"

/* The first bytes of RANGE that the bucket lacks. */
static bool find_missing(const struct fsck *f, const struct segment_range *range,
			 struct segment_range *ret)
{
	if (f->options.missing)
		return segment_ranges_find(f->options.missing, range, ret);
	const uint64_t gone = f->options.gone ? f->options.gone(f->options.arg, &range->segment)
					      : UINT64_MAX;
	*ret = (struct segment_range){range->segment, gone > range->from ? gone : range->from,
				      range->to};
	return ret->from < ret->to;
}

struct search {
	struct fsck *f;
	const struct sealed *sealed; /* nullptr: an inherited segment */
	uint8_t *page;
	uint64_t available, lacking; /* missing bytes that a copy has, and that none has */
};

static bool may_lose(const struct fsck *f)
{
	return f->options.allow_data_loss || f->options.gone;
}

/* Looks for the first chunk of MISSING, and reduces MISSING to what it has covered. */
static int search_chunk(struct search *search, const struct segment_range *remote,
			struct segment_range *missing)
{
	const uint64_t page = (missing->from - remote->from) / PART_PAGE_SIZE;
	const uint64_t start = remote->from + page * PART_PAGE_SIZE;
	struct fsck *f = search->f;
	struct hash checksum;

	/* A chunk that has a checksum can only be read whole. */
	if (search->sealed)
		*missing = (struct segment_range){remote->segment, start, remote->to};
	if (missing->to > start + PART_PAGE_SIZE)
		missing->to = start + PART_PAGE_SIZE;
	if (segment_ranges_cover(&f->damage.lost, missing))
		return 0;
	int r = search->sealed ? sealed_page_checksum(search->sealed, page, &checksum) : 0;
	if (r == 0)
		r = fsck_read_copies(f, missing, search->page,
				     search->sealed ? &checksum : nullptr);
	if (r < 0)
		return r;
	*(r ? &search->available : &search->lacking) += missing->to - missing->from;
	if (r == 0 && may_lose(f))
		return fsck_set_lost(f, missing);
	fsck_set_corrupt(f, missing);
	return 0;
}

/* Returns 1 if REMOTE should become local. */
static int search_copies(struct fsck *f, const struct sealed *sealed,
			 const struct segment_range *remote)
{
	struct search search = {.f = f, .sealed = sealed};
	struct segment_range rest = *remote, missing;
	char text[UUID_TEXT_LENGTH + 1];

	if (!f->options.repair || f->pass != FSCK_PASS_CHECK)
		return 0;
	if (f->options.missing)
		fsck_set_intact(f, remote);
	if (!find_missing(f, &rest, &missing))
		return 0;
	search.page = malloc(PART_PAGE_SIZE);
	int r = search.page ? 0 : -ENOMEM;
	for (; r == 0 && find_missing(f, &rest, &missing); rest.from = missing.to)
		r = search_chunk(&search, remote, &missing);
	free(search.page);
	if (r < 0)
		return r;
	if (search.lacking == 0)
		return search.available > 0;
	fsck_damage(f, "segment %s: the bucket has lost the only copy of %" PRIu64 " bytes",
		    uuid_format(&remote->segment, text), search.lacking);
	f->result.unmended += !may_lose(f);
	return may_lose(f) && search.available > 0;
}

int fsck_check_evicted(struct fsck *f, const struct sealed *sealed)
{
	const struct sealed_header *h = &sealed->header;

	int r = search_copies(
		f, sealed,
		&(struct segment_range){h->segment, h->start, h->start + sealed->local_from});
	if (r > 0)
		r = fsck_unevict(f, sealed);
	return r < 0 ? r : 0;
}

struct inherited_check {
	struct fsck *f;
	struct fsck_segment *segment;
	struct segment_ranges remote; /* what no usable local part holds */
	bool wanted;                  /* the segment should become local */
};

static int check_remote(struct inherited_check *check, const struct segment_range *range)
{
	if (range->from == range->to)
		return 0;
	const int r = search_copies(check->f, nullptr, range);
	check->wanted |= r > 0;
	return r < 0 ? r : segment_ranges_add(&check->remote, range);
}

/* Verifies PART like one that was written here. The repair seals it again. */
static int adopt_part(struct inherited_check *check, const struct segment_range *part)
{
	char text[UUID_TEXT_LENGTH + 1];

	fsck_damage(check->f, "segment %s: the part at byte %" PRIu64 " has no valid table",
		    uuid_format(&part->segment, text), part->from);
	check->wanted = true;
	check->segment->bad_tables++;
	return fsck_check_unindexed(check->f, check->segment, part->from, part->to);
}

/* REST has no valid part. But one with a bad table may hold the last copy of what the bucket lacks. */
static int check_gap(struct inherited_check *check, struct segment_range rest)
{
	CLEANUP(part_list_done) struct part_list list = {};
	struct fsck *f = check->f;
	struct segment_range missing;
	int r = 0;

	if (f->options.repair && f->pass == FSCK_PASS_CHECK && find_missing(f, &rest, &missing))
		r = part_list_load(f->disk, &rest.segment, &list);
	for (size_t i = 0; r == 0 && i < list.count && list.items[i].start < rest.to; i++) {
		const uint64_t start = list.items[i].start;
		uint64_t size = 0;

		if (start >= rest.from && list.items[i].data)
			r = part_file_size(f->disk, &rest.segment, start, &size);
		const struct segment_range part = {rest.segment, start, start + size};
		if (size == 0 || size > f->geometry.data_size || part.to > rest.to ||
		    !find_missing(f, &part, &missing))
			continue;
		r = check_remote(check, &(struct segment_range){rest.segment, rest.from, start});
		if (r == 0)
			r = adopt_part(check, &part);
		rest.from = part.to;
	}
	return r < 0 ? r : check_remote(check, &rest);
}

static int check_range(void *arg, enum engine_location location, uint64_t start, uint64_t end)
{
	struct inherited_check *check = arg;
	const struct segment_range range = {check->segment->record.uuid, start, end};
	struct reterr finding = {};

	int r = location == ENGINE_LOCAL
			? fsck_check_sealed(check->f, check->segment, start, &end, &finding)
			: 0;
	if (r > 0)
		return 0;
	/* A bad table alone is no finding: a mount downloads its part again. */
	return r == 0 || r == -EBADMSG ? check_gap(check, range) : r;
}

/* Returns 1 if the copies had all remote ranges. Until then, the new parts are ignored. */
static int fill_ranges(const struct inherited_check *check)
{
	for (size_t i = 0; i < check->remote.count; i++) {
		const struct segment_range *range = &check->remote.items[i];

		check->segment->length = range->from;
		int r = inherited_list_clear(check->f->disk, &range->segment, range->from,
					     range->to);
		if (r == 0)
			r = fsck_fill(check->f, check->segment, range->to);
		if (r < 0 || check->segment->length < range->to)
			return r;
	}
	return 1;
}

int fsck_check_inherited(struct fsck *f, struct fsck_segment *segment)
{
	struct catalogue_record *record = &segment->record;
	struct inherited_check check = {.f = f, .segment = segment};
	uint64_t remote = 0;

	segment->length = record->length;
	int r = inherited_list_walk(f->disk, &record->uuid, record->length, check_range, &check,
				    nullptr);
	f->result.segments_undecided += segment->undecided;
	if (r == 0 && check.wanted && !segment->undecided)
		r = fill_ranges(&check);
	for (size_t i = 0; i < check.remote.count; i++)
		remote += check.remote.items[i].to - check.remote.items[i].from;
	segment_ranges_done(&check.remote);
	segment->length = record->length;
	segment->filled = r > 0;
	if (segment->filled) {
		record->flags &= (uint8_t)~CATALOGUE_INHERITED;
		record->epoch++; /* not an interrupted import */
		return 0;
	}
	f->result.unmended += segment->bad_tables;
	segment->bad_tables = 0; /* recovery seals no part of an inherited segment */
	f->result.segments_remote += remote > 0;
	f->result.bytes_remote += remote;
	/* The others have no local checksums: the bucket's reader verifies them. */
	f->result.bytes_unverified += f->options.deep ? remote : 0;
	return r;
}
