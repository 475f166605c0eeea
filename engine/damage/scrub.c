/* Walks the checksum chunks of a segment, to verify them or to record that the bucket lacks them. */
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/tier.h"

constexpr int SCRUB_READ_SIZE = 16 * PART_PAGE_SIZE;

/* Whole chunks of one part. */
struct chunks {
	uint64_t from, to;
	bool remote;
};

/*
 * The chunks that overlap [FROM, TO) in the part that holds FROM, up to SIZE_MAX bytes. False
 * beyond the durable bytes.
 */
static bool chunks_at(struct engine_segment *segment, uint64_t from, uint64_t to, uint64_t size_max,
		      struct chunks *ret)
{
	segment_lock(segment);
	struct part *part = segment_part_at(segment, from);
	const uint64_t start = part ? part->start : 0;
	const bool ended = part && (!part->open_part || part->open_part != segment->open_part);
	const uint64_t end = ended && part->end < segment->durable ? part->end : segment->durable;
	ret->remote = part && part->location != ENGINE_LOCAL;
	segment_unlock(segment);
	part_unref(part);
	if (from >= to || from >= end)
		return false;

	ret->from = from - (from - start) % PART_PAGE_SIZE;
	const uint64_t wanted = to - ret->from < size_max ? to - ret->from : size_max;
	ret->to = ret->from + (wanted + PART_PAGE_SIZE - 1) / PART_PAGE_SIZE * PART_PAGE_SIZE;
	if (ret->to > end)
		ret->to = end;
	return true;
}

void engine_damage_note(struct engine *e, const struct segment_range *range)
{
	struct engine_segment *segment = engine_segment_find_stored(e, &range->segment);
	struct chunks chunks;

	if (!segment || segment_load_parts(segment, nullptr) < 0)
		return; /* a read records the failure */
	if (segment_parts_are_copies(segment) && !segment->has_parts) {
		damage_set_corrupt(segment, range->from, range->to);
		return;
	}
	for (uint64_t at = range->from; chunks_at(segment, at, range->to, SCRUB_READ_SIZE, &chunks);
	     at = chunks.to)
		if (chunks.remote)
			damage_set_corrupt(segment, chunks.from, chunks.to);
}

int engine_damage_list_live(struct engine *e, enum engine_damage kinds, struct segment_ranges *ret)
{
	CLEANUP(segment_ranges_done) struct segment_ranges all = {};

	int r = engine_damage_list(e, kinds, &all);
	for (size_t i = 0; r == 0 && i < all.count; i++)
		if (engine_segment_find_stored(e, &all.items[i].segment))
			r = segment_ranges_add(ret, &all.items[i]);
	return r;
}

/* The offset from which the evicted PART is in its marker. Its start, if a read must find out. */
static uint64_t marker_start(struct engine_segment *segment, struct part *part)
{
	struct sealed *sealed;

	if (part_acquire_sealed(segment_engine(segment), &segment->uuid, part, nullptr, &sealed) <
	    0)
		return part->start;
	const uint64_t start = part->start + sealed->local_from;
	part_release_sealed(segment_engine(segment), part, sealed);
	return start;
}

uint64_t engine_scrub_skip(struct engine_segment *segment, uint64_t from)
{
	struct segment_range corrupt;

	segment_lock(segment);
	struct part *part = segment_part_at(segment, from);
	uint64_t to = part && part->location == ENGINE_ABSENT ? part->end : from;
	segment_unlock(segment);
	if (part && part->location == ENGINE_EVICTED)
		to = marker_start(segment, part);
	part_unref(part);
	if (to <= from)
		return from;
	return damage_find(segment, ENGINE_DAMAGE_CORRUPT, from, to, &corrupt) ? corrupt.from : to;
}

struct scrub {
	struct engine_segment *segment;
	uint8_t *buffer; /* SCRUB_READ_SIZE */
	bool remote;
	struct engine_scrubbed *result;
	struct reterr why; /* of the last failed read */
};

/* The read itself records what it finds. */
static int read_chunks(struct scrub *scrub, const struct chunks *chunks, unsigned flags)
{
	size_t got;

	return engine_read(segment_engine(scrub->segment), scrub->segment, scrub->buffer,
			   (size_t)(chunks->to - chunks->from), chunks->from,
			   ENGINE_READ_DISK | ENGINE_READ_FILL | flags, &got, &scrub->why);
}

static bool is_corrupt(const struct scrub *scrub, const struct chunks *chunks)
{
	return damage_find(scrub->segment, ENGINE_DAMAGE_CORRUPT, chunks->from, chunks->to,
			   nullptr);
}

/* -EIO of a remote read is an outage. */
static bool is_damage(const struct chunks *chunks, int r)
{
	return r == -EBADMSG || (r == -EIO && !chunks->remote);
}

static int scrub_chunk(struct scrub *scrub, const struct chunks *chunk)
{
	const uint64_t size = chunk->to - chunk->from;
	/* An object that was missing may have been put back. */
	const bool fetch = scrub->remote || is_corrupt(scrub, chunk);

	int r = read_chunks(scrub, chunk, fetch ? 0 : ENGINE_READ_LOCAL);
	if (r == 0)
		scrub->result->verified += size;
	if (!is_damage(chunk, r))
		return r == -EREMOTE ? 0 : r;
	if (!chunk->remote)
		r = read_chunks(scrub, chunk, ENGINE_READ_HEAL);
	if (r < 0 || is_corrupt(scrub, chunk))
		scrub->result->corrupt += size;
	else
		scrub->result->repaired += size;
	return 0;
}

static int scrub_chunks(struct scrub *scrub, const struct chunks *chunks)
{
	struct chunks one;
	int r = 0;

	scrub->result->repaired += damage_heal_table(scrub->segment, chunks->from);
	/* The marker of an evicted part may hold some of its chunks. */
	if (scrub->remote || !chunks->remote) {
		r = read_chunks(scrub, chunks, 0);
		if (r == 0)
			scrub->result->verified += chunks->to - chunks->from;
		if (!is_damage(chunks, r))
			return r;
	} else if (segment_parts_are_copies(scrub->segment) && !is_corrupt(scrub, chunks)) {
		return 0;
	}
	r = 0;
	for (uint64_t at = chunks->from;
	     r == 0 && chunks_at(scrub->segment, at, chunks->to, PART_PAGE_SIZE, &one); at = one.to)
		r = scrub_chunk(scrub, &one);
	return r;
}

int engine_scrub(struct engine *, struct engine_segment *segment, uint64_t from, uint64_t to,
		 bool remote, struct engine_scrubbed *result, struct reterr *err)
{
	struct scrub scrub = {.segment = segment,
			      .buffer = aligned_alloc(DISK_BLOCK_SIZE, SCRUB_READ_SIZE),
			      .remote = remote,
			      .result = result};
	struct chunks chunks;
	int r = scrub.buffer ? 0 : -ENOMEM;

	(void)segment_load_parts(segment, nullptr); /* a read returns the error */
	for (; r == 0 && chunks_at(segment, from, to, SCRUB_READ_SIZE, &chunks); from = chunks.to)
		r = scrub_chunks(&scrub, &chunks);
	result->end = from;
	free(scrub.buffer);
	if (r < 0)
		return reterr_set(err, r, "%s",
				  scrub.why.code == r ? scrub.why.text : strerror(-r));
	return 0;
}
