/* Finds the newest restorable state of a remote, by matching its objects with its manifests. */
#include "cloud/manifest/restore_point.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/backend/block_list.h"
#include "cloud/cloud.h"
#include "cloud/manifest/carried.h"
#include "cloud/manifest/rebuild.h"

enum {
	LOOKS_MAX = 3, /* listings of a segment that races with the uploader */
	COMPARE_SIZE = 1 << 20,
};

/* One listing of one segment. Objects come in the order of their first byte, blocks before deltas. */
struct cover {
	struct block_store *store;
	struct reterr *err;
	uint64_t block_size;
	const struct segment_ranges *lost; /* these need no object */
	bool check_tails;
	struct segment_ranges missing; /* the holes of all segments so far */

	const struct manifest_segment *said;
	struct restore_coverage coverage;
	struct block_key delta; /* the last delta that extended the coverage; to 0: none */
	uint64_t hidden;        /* readers find an invalid block, not the deltas below this byte */
	struct reterr cause;    /* of its first hole */
};

/* ---- What overlaps must be equal --------------------------------------------------- */

/* Returns 1 if KEY fails its own checksum, else 0. */
static int is_corrupt(struct cover *c, const char *key)
{
	struct block_head head;
	void *bytes = malloc((size_t)c->block_size);
	int r = bytes ? block_store_get(c->store, key, bytes, (size_t)c->block_size, &head, c->err)
		      : reterr_set(c->err, -ENOMEM, "cannot compare deltas: out of memory");
	free(bytes);
	return r == -EBADMSG ? 1 : r;
}

/* Only two intact objects can conflict. Reads reject a corrupt one. */
static int judge_difference(struct cover *c, const char *one, const char *two)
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

static int compare_range(struct cover *c, const struct block_key *a, const struct block_key *b,
			 uint64_t from, uint64_t to)
{
	char one[BLOCK_KEY_MAX + 1], two[BLOCK_KEY_MAX + 1];
	uint8_t *bytes = malloc(2 * (size_t)COMPARE_SIZE);
	int r = bytes ? 0 : reterr_set(c->err, -ENOMEM, "cannot compare deltas: out of memory");
	(void)block_key_format(a, one);
	(void)block_key_format(b, two);
	while (r == 0 && from < to) {
		size_t size = to - from < COMPARE_SIZE ? (size_t)(to - from) : COMPARE_SIZE;
		size_t got[2] = {0};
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

static int check_overlap(struct cover *c, const struct block_key *key)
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
static int check_under_block(struct cover *c, const struct block_key *key)
{
	const struct block_key block = {
		.kind = BLOCK_KEY_BLOCK, .segment = key->segment, .position = key->position};
	uint64_t covered = c->coverage.blocks - key->position;
	if (key->position + c->block_size <= c->said->length || key->from >= covered)
		return 0;
	return compare_range(c, &block, key, key->from, key->to < covered ? key->to : covered);
}

/* ---- Covering ------------------------------------------------------------------------------- */

static int check_head(struct cover *c, const char *text, uint64_t size)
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

static int refuse_ranges(int r, struct reterr *err)
{
	return reterr_set(err, r, "cannot list the lost ranges: %s",
			  r == -E2BIG ? "there are too many" : "out of memory");
}

static void pass_lost_blocks(struct cover *c)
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
static int pass_hole(struct cover *c, uint64_t to)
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
	int r = segment_ranges_add(&c->missing, &hole);
	return r < 0 ? refuse_ranges(r, c->err) : 0;
}

/* An invalid object counts as absent. */
static void skip_invalid(struct cover *c, const struct block_object *object)
{
	if (object->key.kind == BLOCK_KEY_BLOCK && object->from % c->block_size == 0)
		c->hidden = object->from + c->block_size;
	if (c->cause.code == 0)
		(void)reterr_set(&c->cause, -EBADMSG, "%s has an invalid size of %" PRIu64 " bytes",
				 object->text, object->size);
}

static void take_block(struct cover *c, const struct block_object *block)
{
	if (block->from > c->coverage.blocks)
		pass_lost_blocks(c);
	if (block->from == c->coverage.blocks)
		c->coverage.blocks = block->to;
	if (block->from <= c->coverage.length && block->to > c->coverage.length)
		c->coverage.length = block->to;
}

static int take_delta(struct cover *c, const struct block_object *delta)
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

static int take_object(void *arg, const struct block_object *object)
{
	struct cover *c = arg;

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

static void begin_segment(struct cover *c, const struct manifest_segment *said)
{
	c->said = said;
	c->coverage = (struct restore_coverage){.deltas = UINT64_MAX};
	c->delta = (struct block_key){.to = 0};
	c->hidden = 0;
	c->cause.code = 0;
}

static int end_segment(struct cover *c)
{
	pass_lost_blocks(c);
	return pass_hole(c, c->said->length);
}

/* Lists one segment by itself. Returns 1 if it has a hole. */
static int cover_segment(struct cover *c, const struct manifest_segment *said)
{
	const struct segment_range all = {said->uuid, 0, UINT64_MAX};

	/* A block may replace deltas during the listing. */
	for (unsigned look = 0; look < LOOKS_MAX; look++) {
		begin_segment(c, said);
		int r = segment_ranges_remove(&c->missing, &all);
		if (r == 0)
			r = block_list_segment(c->store, &said->uuid, "", take_object, c, c->err);
		if (r == 0)
			r = end_segment(c);
		if (r < 0)
			return r;
		if (!c->coverage.has_hole)
			return 0;
	}
	return 1;
}

/* ---- All segments in one listing -------------------------------------------------------------- */

struct walk {
	const struct manifest_chain *chain;
	struct restore_coverage *coverage;
	struct cover cover;
	struct uuid segment; /* of the last object */
	size_t current;      /* its index in the chain; the chain's count: none */
	uint64_t omitted;    /* as in struct restore_point, like DAMAGE */
	struct reterr damage;
};

static void walk_done(struct walk *w)
{
	free(w->coverage);
	segment_ranges_done(&w->cover.missing);
}

/* A segment with a hole gets no coverage, and so is listed again. */
static int leave(struct walk *w)
{
	if (w->current == w->chain->count)
		return 0;
	int r = end_segment(&w->cover);
	if (r == 0 && !w->cover.coverage.has_hole)
		w->coverage[w->current] = w->cover.coverage;
	return r;
}

static void enter(struct walk *w, const struct uuid *segment)
{
	const struct chain_segment *found = manifest_chain_find(w->chain, segment);

	w->segment = *segment;
	w->current = found ? (size_t)(found - w->chain->segments) : w->chain->count;
	if (found)
		begin_segment(&w->cover, &found->segment);
	if (uuid_is_ordered(segment))
		w->omitted = found || manifest_chain_is_gone(w->chain, segment) ? 0
										: w->omitted + 1;
}

static int walk_object(void *arg, const struct block_object *object)
{
	struct walk *w = arg;

	if (!uuid_equal(&w->segment, &object->key.segment)) {
		int r = leave(w);
		if (r < 0)
			return r;
		enter(w, &object->key.segment);
	}
	return w->current < w->chain->count ? take_object(&w->cover, object) : 0;
}

/*
 * Lists all segments at once, which costs one request per thousand objects. Only segments that fall
 * short are listed again.
 */
static int cover_all(struct block_store *store, const struct manifest_chain *chain,
		     bool check_tails, bool allow_holes, struct reterr *err, struct walk *w)
{
	*w = (struct walk){
		.chain = chain,
		.coverage = calloc(chain->count + 1, sizeof(*w->coverage)),
		.cover = {.store = store,
			  .err = err,
			  .block_size = chain->newest.block_size,
			  .lost = &chain->newest.lost,
			  .check_tails = check_tails},
		.current = chain->count,
	};
	if (!w->coverage)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < chain->count; i++)
		w->coverage[i].deltas = UINT64_MAX;
	int r = chain->count > 0 || check_tails
			? block_list_segment(store, NULL, "", walk_object, w, err)
			: 0;
	if (r == 0)
		r = leave(w);
	for (size_t i = 0; i < chain->count && r >= 0; i++) {
		const struct manifest_segment *said = &chain->segments[i].segment;
		if (w->coverage[i].length >= said->length)
			continue;
		r = cover_segment(&w->cover, said);
		w->coverage[i] = w->cover.coverage;
		if (r > 0 && !allow_holes)
			return reterr_set(err, -EBADMSG, "%s", w->cover.cause.text);
		if (r > 0 && w->damage.code == 0)
			w->damage = w->cover.cause;
	}
	return r < 0 ? r : 0;
}

int restore_cover(struct block_store *store, const struct manifest_chain *chain, bool allow_holes,
		  struct reterr *err, struct restore_coverage **ret)
{
	CLEANUP(walk_done) struct walk w = {0};

	int r = cover_all(store, chain, false, allow_holes, err, &w);
	if (r < 0)
		return r;
	*ret = w.coverage;
	w.coverage = NULL;
	return 0;
}

/* ---- Restore points ---- */

static int compare_uuid(const void *uuid, const void *segment)
{
	return memcmp(uuid, &((const struct restore_segment *)segment)->uuid, sizeof(struct uuid));
}

struct restore_segment *restore_point_segment(const struct restore_point *point,
					      const struct uuid *uuid)
{
	return bsearch(uuid, point->segments, point->segment_count, sizeof(*point->segments),
		       compare_uuid);
}

int restore_point_lose(struct restore_point *point, const struct segment_range *range,
		       struct reterr *err)
{
	struct restore_segment *segment = restore_point_segment(point, &range->segment);
	struct segment_range all = *range, known;
	int r = 0;

	if (!segment || all.from >= segment->length)
		return 0;
	if (all.to > segment->length)
		all.to = segment->length;
	if (all.from < segment->length_manifest)
		segment->summed = false;
	struct segment_range rest = all;
	for (; r == 0 && segment_ranges_find(&point->lost, &rest, &known); rest.from = known.to)
		r = segment_ranges_add(
			&point->missing,
			&(struct segment_range){rest.segment, rest.from, known.from});
	if (r == 0)
		r = segment_ranges_add(&point->missing, &rest);
	if (r == 0)
		r = segment_ranges_add(&point->lost, &all);
	return r < 0 ? refuse_ranges(r, err) : 0;
}

static int fill_lost(const struct walk *w, struct restore_point *point, struct reterr *err)
{
	const struct segment_ranges *recorded = w->cover.lost, *missing = &w->cover.missing;
	int r = 0;

	for (size_t i = 0; r == 0 && i < recorded->count; i++)
		r = restore_point_lose(point, &recorded->items[i], err);
	segment_ranges_done(&point->missing);
	for (size_t i = 0; r == 0 && i < missing->count; i++)
		r = restore_point_lose(point, &missing->items[i], err);
	for (size_t i = 0; i < point->segment_count && !w->chain->has_metadata; i++) {
		const struct restore_segment *segment = &point->segments[i];
		point->unverifiable +=
			segment->length - (segment->summed ? segment->length_manifest : 0);
	}
	if (!w->chain->has_metadata)
		point->unverifiable -= segment_ranges_bytes(&point->lost);
	return r;
}

static int fill(const struct walk *w, struct reterr *err, struct restore_point *ret)
{
	const struct manifest_chain *chain = w->chain;
	struct restore_segment *segments = calloc(chain->count + 1, sizeof(*segments));
	if (!segments)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < chain->count; i++) {
		const struct manifest_segment *said = &chain->segments[i].segment;
		segments[i] = (struct restore_segment){
			.uuid = said->uuid,
			.class = said->class,
			.ended = said->ended,
			/* Ignore what another owner uploaded past the segment's end. */
			.length = said->ended ? said->length : w->coverage[i].length,
			.length_manifest = said->length,
			.unlisted = chain->segments[i].n == 0,
			.summed = said->summed,
			.sum = said->sum,
		};
	}
	*ret = (struct restore_point){
		.manifest = chain->newest.n,
		.time_ns = chain->newest.point_ns,
		.owner = chain->newest.owner,
		.position = manifest_position(&chain->newest, &chain->hash),
		.block_size = chain->newest.block_size,
		.policy = chain->newest.policy,
		.root = chain->newest.root,
		.segments = segments,
		.segment_count = chain->count,
		.damage = w->damage,
		.gap = chain->gap,
		.omitted = w->omitted,
	};
	memcpy(ret->owner_name, chain->newest.host, sizeof(chain->newest.host));
	return fill_lost(w, ret, err);
}

/* A corrupt newest manifest keeps its number, since only the next one fences its writer. */
static int move_to_gap(struct block_store *store, struct restore_point *point, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head = {0};

	int r = block_store_head(store, block_key_of_manifest(point->gap, key), &head, err);
	if (r < 0 && r != -EBADMSG)
		return r;
	point->manifest = point->position.n = point->gap;
	point->position.hash = head.hash;
	point->position.epoch++; /* it may have been a claim */
	return 0;
}

/* The root must point into listed bytes. */
static int check_root(const struct restore_point *point, struct reterr *err)
{
	const struct source_root *root = &point->root;
	const struct restore_segment *segment = restore_point_segment(point, &root->segment);
	char uuid[UUID_TEXT_LENGTH + 1];

	if (root->seq == 0 || (segment && root->offset < segment->length_manifest))
		return 0;
	return reterr_set(err, -EBADMSG,
			  "manifest %" PRIu64 " has root %s/%" PRIu64
			  ", which is outside the recorded segments",
			  point->manifest, uuid_format(&root->segment, uuid), root->offset);
}

int restore_point_refuse(const char *why, struct reterr *err)
{
	return reterr_set(
		err, -EBADMSG,
		"%.210s; run `protofs fsck --cloud --repair` on the store that owns the bucket. If it "
		"is gone, `protofs clone URL NEW --take-over --allow-data-loss` recovers the rest, as "
		"does `protofs restore URL NEW --allow-data-loss`",
		why);
}

/* The damage that a search accepts. Each includes the ones before. */
enum tolerance { TOLERATE_NOTHING, TOLERATE_OBJECTS, TOLERATE_MANIFESTS };

/* N is the chain's manifest, or 0 to include the objects that were uploaded after it. */
static int find(struct block_store *store, const struct manifest_chain *chain, uint64_t n,
		bool check_tails, enum tolerance tolerance, struct reterr *err,
		struct restore_point *ret)
{
	struct walk w;
	struct restore_point point = {.manifest = 0};

	int r = cover_all(store, chain, check_tails, tolerance > TOLERATE_NOTHING, err, &w);
	for (size_t i = 0; r == 0 && n > 0 && i < chain->count; i++)
		w.coverage[i].length = chain->segments[i].segment.length;
	if (r == 0)
		r = fill(&w, err, &point);
	walk_done(&w);
	if (r == 0 && point.gap > point.manifest)
		r = move_to_gap(store, &point, err);
	if (r == 0 && tolerance < TOLERATE_MANIFESTS)
		r = check_root(&point, err);
	if (r < 0) {
		restore_point_done(&point);
		return r;
	}
	*ret = point;
	return 0;
}

static int find_newest(struct block_store *store, bool check_tails, enum tolerance tolerance,
		       struct reterr *err, struct restore_point *ret)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	struct reterr why = {0};

	int r = manifest_chain_read(store, &why, &chain);
	if (r == 0)
		r = carried_compare(store, &chain.newest, &why);
	if (r == 0)
		r = find(store, &chain, 0, check_tails, tolerance, &why, ret);
	if (r < 0 && err)
		*err = why;
	return r == -EBADMSG ? restore_point_refuse(why.text, err) : r;
}

int restore_point_find(struct block_store *store, bool check_tails, struct reterr *err,
		       struct restore_point *ret)
{
	return find_newest(store, check_tails, TOLERATE_NOTHING, err, ret);
}

int restore_point_find_holes(struct block_store *store, bool check_tails, struct reterr *err,
			     struct restore_point *ret)
{
	return find_newest(store, check_tails, TOLERATE_OBJECTS, err, ret);
}

int restore_point_find_left(struct block_store *store, struct reterr *err,
			    struct restore_point *ret)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};

	int r = rebuild_chain(store, err, &chain);
	return r < 0 ? r : find(store, &chain, 0, false, TOLERATE_MANIFESTS, err, ret);
}

int restore_point_at(struct block_store *store, uint64_t n, uint64_t newest, struct reterr *err,
		     struct restore_point *ret)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	CLEANUP(manifest_done) struct manifest later = {0};
	struct hash hash;

	int r = manifest_chain_read_at(store, n, err, &chain);
	if (r == 0 && newest > n)
		r = manifest_get(store, newest, err, &later, &hash, NULL);
	if (r < 0)
		return r;
	r = segment_ranges_add_all(&chain.newest.lost, &later.lost);
	return r < 0 ? refuse_ranges(r, err)
		     : find(store, &chain, n, false, TOLERATE_OBJECTS, err, ret);
}

void restore_point_done(struct restore_point *point)
{
	free(point->segments);
	point->segments = NULL;
	point->segment_count = 0;
	segment_ranges_done(&point->lost);
	segment_ranges_done(&point->missing);
}
