/* Follows a segment's objects in the order of their first byte, blocks before deltas. */
#include "cloud/manifest/segment_cover.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

constexpr int COMPARE_SIZE = 1 << 20;

/* ---- What overlaps must be equal --------------------------------------------------- */

/* Returns 1 if KEY fails its own checksum, else 0. */
static int is_corrupt(struct segment_cover *c, const char *key)
{
	struct block_head head;
	void *bytes = malloc((size_t)c->block_size);
	int r = bytes ? block_store_get(c->store, key, bytes, (size_t)c->block_size, &head, c->err)
		      : reterr_set(c->err, -ENOMEM, "cannot compare deltas: out of memory");
	free(bytes);
	return r == -EBADMSG ? 1 : r;
}

/* Only two intact objects can conflict. Reads reject a corrupt one. */
static int judge_difference(struct segment_cover *c, const char *one, const char *two)
{
	int r = is_corrupt(c, one);
	if (r == 0)
		r = is_corrupt(c, two);
	if (r != 0)
		return r < 0 ? r : 0;
	return reterr_set(c->err, -EBADMSG,
			  "%s and %s overlap and differ: two owners wrote to this bucket", one,
			  two);
}

static int compare_range(struct segment_cover *c, const struct block_key *a,
			 const struct block_key *b, uint64_t from, uint64_t to)
{
	char one[BLOCK_KEY_MAX + 1], two[BLOCK_KEY_MAX + 1];
	uint8_t *bytes = malloc(2 * (size_t)COMPARE_SIZE);
	int r = bytes ? 0 : reterr_set(c->err, -ENOMEM, "cannot compare deltas: out of memory");
	(void)block_key_format(a, one);
	(void)block_key_format(b, two);
	while (r == 0 && from < to) {
		size_t size = to - from < COMPARE_SIZE ? (size_t)(to - from) : COMPARE_SIZE;
		size_t got[2] = {};
		r = block_store_get_range(c->store, one, bytes, size, from - a->from, &got[0],
					  c->err);
		if (r == 0)
			r = block_store_get_range(c->store, two, bytes + COMPARE_SIZE, size,
						  from - b->from, &got[1], c->err);
		const struct segment_range range = {a->segment, a->position + from,
						    a->position + from + size};
		segment_ranges_zero(c->lost, &range, bytes);
		segment_ranges_zero(c->lost, &range, bytes + COMPARE_SIZE);
		if (r == 0 && (got[0] != size || got[1] != size ||
			       memcmp(bytes, bytes + COMPARE_SIZE, size) != 0))
			r = -EBADMSG;
		from += size;
	}
	free(bytes);
	if (r == -EBADMSG)
		r = judge_difference(c, one, two);
	/* A block replaced them meanwhile. */
	return r == -ENOENT ? 0 : r;
}

static int check_overlap(struct segment_cover *c, const struct block_key *key)
{
	const struct block_key *last = &c->delta;
	if (last->to == 0 || last->position != key->position || key->from >= last->to)
		return 0;
	return compare_range(c, last, key, key->from, key->to < last->to ? key->to : last->to);
}

/*
 * A block that no manifest fully lists may come from a fenced owner, so compare it with the deltas
 * below it. Under a listed block, leftover deltas are ignored.
 */
static int check_under_block(struct segment_cover *c, const struct block_key *key)
{
	const struct block_key block = {
		.kind = BLOCK_KEY_BLOCK, .segment = key->segment, .position = key->position};
	uint64_t covered = c->coverage.blocks - key->position;
	if (key->position + c->block_size <= c->said->length || key->from >= covered)
		return 0;
	return compare_range(c, &block, key, key->from, key->to < covered ? key->to : covered);
}

/* ---- Covering ------------------------------------------------------------------------------- */

static int check_head(struct segment_cover *c, const char *text, uint64_t size)
{
	struct block_head head;
	int r = block_store_head(c->store, text, &head, c->err);
	if (r == -ENOENT)
		return 0; /* a delta that its block has replaced */
	if (r == 0 && head.size != size)
		return reterr_set(c->err, -EBADMSG,
				  "%s has %" PRIu64 " bytes, but is listed with %" PRIu64, text,
				  head.size, size);
	return r;
}

int segment_cover_refuse_ranges(int r, struct reterr *err)
{
	return reterr_set(err, r, "cannot list the lost ranges: %s",
			  r == -E2BIG ? "there are too many" : "out of memory");
}

static void pass_lost_blocks(struct segment_cover *c)
{
	struct segment_range lost = {c->said->uuid, c->coverage.blocks, c->said->length};

	if (!segment_ranges_find(c->lost, &lost, &lost) || lost.from > c->coverage.blocks)
		return;
	if (!c->said->ended || lost.to < c->said->length)
		lost.to -= lost.to % c->block_size;
	if (lost.to > c->coverage.blocks)
		c->coverage.blocks = lost.to;
}

/* No further object begins before TO, so the listed bytes up to there are lost or missing. */
static int pass_hole(struct segment_cover *c, uint64_t to)
{
	char text[BLOCK_KEY_MAX + 1];
	const struct segment_range hole = {c->said->uuid, c->coverage.length,
					   to < c->said->length ? to : c->said->length};

	if (hole.to > hole.from)
		c->coverage.length = hole.to;
	if (segment_ranges_cover(c->lost, &hole))
		return 0;
	c->coverage.has_hole = true;
	if (c->cause.code == 0)
		(void)reterr_set(&c->cause, -EBADMSG,
				 "%s is missing, or its deltas: no object has bytes %" PRIu64
				 " to %" PRIu64,
				 block_key_of_block(&hole.segment,
						    hole.from - hole.from % c->block_size, text),
				 hole.from, hole.to);
	int r = c->missing ? segment_ranges_add(c->missing, &hole) : 0;
	return r < 0 ? segment_cover_refuse_ranges(r, c->err) : 0;
}

/* An invalid object counts as absent. */
static void skip_invalid(struct segment_cover *c, const struct block_object *object)
{
	if (object->key.kind == BLOCK_KEY_BLOCK && object->from % c->block_size == 0)
		c->hidden = object->from + c->block_size;
	if (c->cause.code == 0)
		(void)reterr_set(&c->cause, -EBADMSG, "%s has an invalid size of %" PRIu64 " bytes",
				 object->text, object->size);
}

static void take_block(struct segment_cover *c, const struct block_object *block)
{
	if (block->from > c->coverage.blocks)
		pass_lost_blocks(c);
	if (block->from == c->coverage.blocks)
		c->coverage.blocks = block->to;
	if (block->from <= c->coverage.length && block->to > c->coverage.length)
		c->coverage.length = block->to;
}

static int take_delta(struct segment_cover *c, const struct block_object *delta)
{
	const struct block_key *key = &delta->key;
	if (key->position < c->coverage.deltas)
		c->coverage.deltas = key->position;
	int r = key->position < c->coverage.blocks ? check_under_block(c, key) : 0;
	/* A block that covers the delta takes precedence. */
	if (r < 0 || delta->to <= c->coverage.blocks)
		return r;
	r = check_overlap(c, key);
	if (r < 0)
		return r;
	if (delta->from > c->coverage.length || delta->to <= c->coverage.length)
		return 0;
	c->coverage.length = delta->to;
	c->delta = *key;
	return 0;
}

int segment_cover_take(void *cover, const struct block_object *object)
{
	struct segment_cover *c = cover;

	if (object->from < c->hidden || !block_object_is_possible(object, c->block_size)) {
		skip_invalid(c, object);
		return 0;
	}
	int r = pass_hole(c, object->from);
	if (r < 0)
		return r;
	const uint64_t before = c->coverage.length;
	if (object->key.kind == BLOCK_KEY_BLOCK)
		take_block(c, object);
	else
		r = take_delta(c, object);
	/* An unlisted object counts only if HEAD and listing agree, and never past the end. */
	if (r == 0 && c->check_tails && !c->said->ended && c->coverage.length > before &&
	    c->coverage.length > c->said->length)
		r = check_head(c, object->text, object->size);
	return r;
}

void segment_cover_begin(struct segment_cover *c, const struct manifest_segment *said)
{
	c->said = said;
	c->coverage = (struct restore_coverage){.deltas = UINT64_MAX};
	c->delta = (struct block_key){.to = 0};
	c->hidden = 0;
	c->cause.code = 0;
}

int segment_cover_end(struct segment_cover *c)
{
	pass_lost_blocks(c);
	return pass_hole(c, c->said->length);
}

int segment_cover_list(struct segment_cover *c, const struct manifest_segment *said, unsigned looks)
{
	const struct segment_range all = {said->uuid, 0, UINT64_MAX};

	/* A block may replace deltas during the listing. */
	for (unsigned look = 0; look < looks; look++) {
		segment_cover_begin(c, said);
		int r = c->missing ? segment_ranges_remove(c->missing, &all) : 0;
		if (r == 0)
			r = block_list_segment(c->store, &said->uuid, "", segment_cover_take, c,
					       c->err);
		if (r == 0)
			r = segment_cover_end(c);
		if (r < 0)
			return r;
		if (!c->coverage.has_hole)
			return 0;
	}
	return 1;
}
