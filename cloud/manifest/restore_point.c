/* Finds the newest restorable state of a remote, by matching its objects with its manifests. */
#include "cloud/manifest/restore_point.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/backend/block_list.h"
#include "cloud/cloud.h"
#include "cloud/manifest/carried.h"

enum {
	LOOKS_MAX = 3, /* listings of a segment that races with the uploader */
	COMPARE_SIZE = 1 << 20,
};

/* One listing of one segment. Objects come in the order of their first byte, blocks before deltas. */
struct cover {
	struct block_store *store;
	struct reterr *err;
	uint64_t block_size;
	const struct manifest_segment *said;
	bool check_tails;
	struct restore_coverage coverage;
	struct block_key delta; /* the last delta that extended the coverage; to 0: none */
};

/* ---- What overlaps must be equal --------------------------------------------------- */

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
		if (r == 0 && (got[0] != size || got[1] != size ||
			       memcmp(bytes, bytes + COMPARE_SIZE, size) != 0))
			r = reterr_set(
				c->err, -EBADMSG,
				"%s and %s overlap and differ: two owners wrote to this bucket",
				one, two);
		from += size;
	}
	free(bytes);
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

static void take_block(struct cover *c, const struct block_object *block)
{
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
	const uint64_t before = c->coverage.length;
	int r = 0;

	if (!block_object_is_possible(object, c->block_size))
		return reterr_set(c->err, -EBADMSG, "%s has an invalid size of %" PRIu64 " bytes",
				  object->text, object->size);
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

/* Describes the missing object in ERR, and returns 1. */
static int missing(const struct cover *c)
{
	char text[BLOCK_KEY_MAX + 1];
	const uint64_t position = c->coverage.length - c->coverage.length % c->block_size;
	(void)reterr_set(c->err, -EBADMSG,
			 "%s is missing, or its deltas: the manifests record %" PRIu64
			 " bytes of the segment, but the objects end at %" PRIu64,
			 block_key_of_block(&c->said->uuid, position, text), c->said->length,
			 c->coverage.length);
	return 1;
}

/* Fills COVERAGE. Returns 1 if it is less than the listed length. */
static int cover_segment(struct cover *c)
{
	/* A block may replace deltas during the listing. */
	for (unsigned look = 0; look < LOOKS_MAX; look++) {
		c->coverage = (struct restore_coverage){.deltas = UINT64_MAX};
		c->delta = (struct block_key){.to = 0};
		int r = block_list_segment(c->store, &c->said->uuid, "", take_object, c, c->err);
		if (r < 0)
			return r;
		if (c->coverage.length >= c->said->length)
			return 0;
	}
	return missing(c);
}

/* ---- All segments in one listing -------------------------------------------------------------- */

struct walk {
	const struct manifest_chain *chain;
	struct restore_coverage *coverage;
	struct cover cover;
	size_t current; /* index in the chain; its count: none */
};

static void leave(struct walk *w)
{
	if (w->current < w->chain->count)
		w->coverage[w->current] = w->cover.coverage;
}

static void enter(struct walk *w, const struct chain_segment *found)
{
	leave(w);
	w->current = w->chain->count;
	if (!found)
		return;
	w->current = (size_t)(found - w->chain->segments);
	w->cover.said = &found->segment;
	w->cover.coverage = (struct restore_coverage){.deltas = UINT64_MAX};
	w->cover.delta = (struct block_key){.to = 0};
}

static int walk_object(void *arg, const struct block_object *object)
{
	struct walk *w = arg;
	const struct uuid *segment = &object->key.segment;
	if (w->current == w->chain->count || !uuid_equal(&w->cover.said->uuid, segment))
		enter(w, manifest_chain_find(w->chain, segment));
	return w->current < w->chain->count ? take_object(&w->cover, object) : 0;
}

/*
 * Lists all segments at once, which costs one request per thousand objects. Only segments that fall
 * short are listed again. Returns 1 if one stays short and the loss is not allowed.
 */
static int cover_all(struct block_store *store, const struct manifest_chain *chain,
		     bool check_tails, bool accept, struct reterr *err,
		     struct restore_coverage **ret)
{
	struct walk w = {
		.chain = chain,
		.coverage = calloc(chain->count + 1, sizeof(*w.coverage)),
		.cover = {.store = store,
			  .err = err,
			  .block_size = chain->newest.block_size,
			  .check_tails = check_tails},
		.current = chain->count,
	};
	if (!w.coverage)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < chain->count; i++)
		w.coverage[i].deltas = UINT64_MAX;
	int r = chain->count > 0 ? block_list_segment(store, NULL, "", walk_object, &w, err) : 0;
	if (r == 0)
		leave(&w);
	for (size_t i = 0; i < chain->count && r == 0; i++) {
		const struct manifest_segment *said = &chain->segments[i].segment;
		if (w.coverage[i].length >= said->length)
			continue;
		w.cover.said = said;
		r = cover_segment(&w.cover);
		w.coverage[i] = w.cover.coverage;
		if (r > 0 && accept)
			r = 0;
	}
	if (r != 0) {
		free(w.coverage);
		return r;
	}
	*ret = w.coverage;
	return 0;
}

int restore_cover(struct block_store *store, const struct manifest_chain *chain, bool check_tails,
		  struct reterr *err, struct restore_coverage **ret)
{
	int r = cover_all(store, chain, check_tails, false, err, ret);
	return r > 0 ? -EBADMSG : r;
}

/* ---- Restore points ---- */

static int fill(const struct manifest_chain *chain, const struct restore_coverage *coverage,
		struct reterr *err, struct restore_point *ret)
{
	struct restore_segment *segments = calloc(chain->count + 1, sizeof(*segments));
	if (!segments)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < chain->count; i++) {
		const struct manifest_segment *said = &chain->segments[i].segment;
		uint64_t there = coverage[i].length;
		uint64_t lost = there < said->length ? said->length - there : 0;
		segments[i] = (struct restore_segment){
			.uuid = said->uuid,
			.class = said->class,
			.ended = said->ended,
			/* Ignore what another owner uploaded past the segment's end. */
			.length = said->ended && !lost ? said->length : there,
			.length_manifest = said->length - lost,
			.lost = lost,
			.summed = said->summed && !lost,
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
	};
	for (size_t i = 0; i < chain->count && !chain->has_metadata; i++)
		ret->unverifiable +=
			segments[i].length - (segments[i].summed ? segments[i].length_manifest : 0);
	memcpy(ret->owner_name, chain->newest.host, sizeof(chain->newest.host));
	return 0;
}

/* The root must point into listed bytes. */
static int check_root(const struct restore_point *point, struct reterr *err)
{
	const struct source_root *root = &point->root;
	char uuid[UUID_TEXT_LENGTH + 1];
	if (root->seq == 0)
		return 0;
	for (size_t i = 0; i < point->segment_count; i++)
		if (uuid_equal(&point->segments[i].uuid, &root->segment) &&
		    root->offset < point->segments[i].length_manifest + point->segments[i].lost)
			return 0;
	return reterr_set(err, -EBADMSG,
			  "manifest %" PRIu64 " has root %s/%" PRIu64
			  ", which is outside the recorded segments",
			  point->manifest, uuid_format(&root->segment, uuid), root->offset);
}

/* Appends repair advice. MISSING_OBJECT: the chain itself is intact. */
static void add_advice(struct reterr *err, bool missing_object)
{
	const struct reterr why = *err;
	(void)reterr_set(
		err, why.code,
		"%.280s; run `protofs fsck --cloud --repair` on the store that owns the bucket%s",
		why.text,
		missing_object ? "; if that store is gone, `protofs clone URL STORE "
				 "--allow-data-loss` recovers what is left, as does `protofs "
				 "restore DIR STORE --allow-data-loss` from a copy"
			       : "");
}

/* N is the manifest, or 0 for the newest one and the objects uploaded after it. */
static int find(struct block_store *store, uint64_t n, bool check_tails, bool accept,
		struct reterr *err, struct restore_point *ret)
{
	struct manifest_chain chain = {.count = 0};
	struct restore_coverage *coverage = NULL;
	struct restore_point point = {.manifest = 0};
	int r = n ? manifest_chain_read_at(store, n, err, &chain)
		  : manifest_chain_read(store, err, &chain);
	if (r == 0 && !accept)
		r = carried_compare(store, &chain.newest, err);
	if (r == 0)
		r = cover_all(store, &chain, check_tails, accept, err, &coverage);
	bool missing_object = r > 0;
	if (missing_object)
		r = -EBADMSG;
	for (size_t i = 0; r == 0 && n > 0 && i < chain.count; i++)
		if (coverage[i].length > chain.segments[i].segment.length)
			coverage[i].length = chain.segments[i].segment.length;
	if (r == 0)
		r = fill(&chain, coverage, err, &point);
	if (r == 0)
		r = check_root(&point, err);
	free(coverage);
	manifest_chain_done(&chain);
	if (r == -EBADMSG && err && n == 0)
		add_advice(err, missing_object);
	if (r < 0) {
		restore_point_done(&point);
		return r;
	}
	*ret = point;
	return 0;
}

int restore_point_find(struct block_store *store, bool check_tails, struct reterr *err,
		       struct restore_point *ret)
{
	return find(store, 0, check_tails, false, err, ret);
}

int restore_point_find_left(struct block_store *store, struct reterr *err,
			    struct restore_point *ret)
{
	return find(store, 0, true, true, err, ret);
}

int restore_point_at(struct block_store *store, uint64_t n, struct reterr *err,
		     struct restore_point *ret)
{
	return find(store, n, false, true, err, ret);
}

void restore_point_done(struct restore_point *point)
{
	free(point->segments);
	point->segments = NULL;
	point->segment_count = 0;
}
