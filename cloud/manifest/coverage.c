/* Decides which segments to list: first many in one walk, then some by themselves. */
#include "cloud/manifest/coverage.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "cloud/backend/block_wave.h"
#include "cloud/encoding/object.h"
#include "cloud/manifest/segment_cover.h"

constexpr int LOOKS_MAX = 3;   /* listings of a segment that races with the uploader */
constexpr int PAGE_KEYS = 900; /* fit into one page of a listing */
constexpr int SAMPLE_SIZE = 8; /* for each rule of the sample */
constexpr int FEW_MAX = 32;    /* so many segments need no sample */
constexpr int UNLISTED_MAX = 1 << 18;
constexpr int CLASS_TREE_RUN = 7;

/* What a search knows of a segment. The first two end as trusted. */
enum mark {
	MARK_IGNORED,
	MARK_CANDIDATE, /* for the sample */
	MARK_CHOSEN,    /* to be listed by itself */
	MARK_SUSPECT,   /* a listing had a hole, but a block may have replaced deltas meanwhile */
	MARK_CHECKED,
};

struct search {
	const struct manifest_chain *chain;
	const struct coverage_query *query;
	struct segment_cover blank; /* each listing works on a copy */
	uint8_t *marks;
	struct coverage *result;
};

static const struct manifest_segment *entry(const struct search *s, size_t i)
{
	return &s->chain->segments[i].segment;
}

static void record(struct search *s, size_t i, const struct restore_coverage *coverage)
{
	s->result->segments[i] = *coverage;
	s->marks[i] = coverage->has_hole ? MARK_SUSPECT : MARK_CHECKED;
}

static void change_marks(struct search *s, enum mark from, enum mark to)
{
	for (size_t i = 0; i < s->chain->count; i++)
		if (s->marks[i] == from)
			s->marks[i] = (uint8_t)to;
}

/* ---- Many segments in one listing ---- */

struct walk {
	struct search *search;
	struct segment_cover cover;
	uint64_t left;       /* objects until it is cut short */
	struct uuid segment; /* of the last object */
	size_t current;      /* its index in the chain; the chain's count: none */
	size_t unlisted_capacity;
	bool encoded; /* the sizes are as stored */
	bool guessed; /* one in the current segment */
};

static int leave(struct walk *w)
{
	if (w->current == w->search->chain->count)
		return 0;
	const int r = segment_cover_end(&w->cover);
	record(w->search, w->current, &w->cover.coverage);
	if (w->guessed && !w->cover.coverage.has_hole)
		w->search->marks[w->current] = MARK_CANDIDATE;
	return r;
}

static int enter(struct walk *w, const struct uuid *segment)
{
	const struct manifest_chain *chain = w->search->chain;
	const struct chain_segment *found = manifest_chain_find(chain, segment);
	const bool known = found || manifest_chain_is_gone(chain, segment);
	struct coverage *result = w->search->result;

	w->segment = *segment;
	w->current = found ? (size_t)(found - chain->segments) : chain->count;
	w->guessed = false;
	if (found)
		segment_cover_begin(&w->cover, &found->segment);
	if (uuid_is_ordered(segment))
		result->omitted = known ? 0 : result->omitted + 1;
	if (known || result->unlisted_count == UNLISTED_MAX)
		return 0;
	if (array_reserve(&result->unlisted, &w->unlisted_capacity, result->unlisted_count + 1,
			  sizeof(*segment)) < 0)
		return reterr_set(w->cover.err, -ENOMEM, "out of memory for a list of segments");
	result->unlisted[result->unlisted_count++] = *segment;
	return 0;
}

/* The codec would fetch the header of each short block. The manifest tells what to expect there. */
static int take_encoded(struct walk *w, struct block_object object)
{
	const uint64_t length = w->cover.said->length, stored_size = object.size;

	object.size = object_implied_size(&object.key, stored_size);
	w->guessed |= object.size == 0;
	if (object.size == 0 && object.key.kind == BLOCK_KEY_BLOCK && object.from < length &&
	    length - object.from < w->cover.block_size && stored_size > OBJECT_PREFIX_SIZE)
		object.size = length - object.from;
	object.to = object.from + object.size;
	return segment_cover_take(&w->cover, &object);
}

static int walk_object(void *arg, const struct block_object *object)
{
	struct walk *w = arg;

	if (--w->left == 0)
		return -ERANGE;
	if (!uuid_equal(&w->segment, &object->key.segment)) {
		int r = leave(w);
		if (r == 0)
			r = enter(w, &object->key.segment);
		if (r < 0)
			return r;
	}
	if (w->current == w->search->chain->count)
		return 0;
	return w->encoded ? take_encoded(w, *object) : segment_cover_take(&w->cover, object);
}

/* Lists up to LIMIT objects. AFTER lies between two segments. */
static int walk(struct search *s, const char *after, uint64_t limit)
{
	struct block_store *stored = codec_stored(s->blank.store);
	struct walk w = {.search = s,
			 .cover = s->blank,
			 .left = limit + 1,
			 .current = s->chain->count,
			 .encoded = stored != s->blank.store};
	struct reterr why = {};

	w.cover.err = &why;
	int r = block_list_segment(stored, nullptr, after, walk_object, &w, &why);
	if (r == 0)
		r = leave(&w);
	if (r < 0 && w.left > 0 && s->blank.err)
		*s->blank.err = why;
	if (r < 0 || after[0] != '\0')
		return w.left > 0 ? r : 0;
	change_marks(s, MARK_IGNORED, MARK_SUSPECT); /* they have no object */
	s->result->saw_all = s->result->unlisted_count < UNLISTED_MAX;
	return 0;
}

static bool is_large(const struct manifest_chain *chain)
{
	uint64_t objects = 0;

	for (size_t i = 0; i < chain->count && objects <= COVERAGE_SMALL_MAX; i++)
		objects += chain->segments[i].segment.length / chain->newest.block_size + 1;
	return objects > COVERAGE_SMALL_MAX;
}

/* Unless the remote is small, looks only at what follows the tree's newest segment. */
static int walk_bounded(struct search *s)
{
	char after[BLOCK_KEY_MAX + 1];
	size_t i = s->chain->count;

	const int r = is_large(s->chain) ? 0 : walk(s, "", COVERAGE_SMALL_MAX);
	if (r < 0 || s->result->saw_all)
		return r;
	s->result->omitted = s->result->unlisted_count = 0;
	while (i > 0 && !uuid_is_ordered(&entry(s, i - 1)->uuid))
		i--;
	if (i == 0 || !s->query->check_tails)
		return 0;
	return walk(s, block_key_of_block(&entry(s, i - 1)->uuid, BLOCK_KEY_POSITION_MAX, after),
		    PAGE_KEYS);
}

/* ---- The sample ---- */

static bool is_open(const struct manifest_segment *segment)
{
	return !segment->ended;
}

static bool is_metadata(const struct manifest_segment *segment)
{
	return segment->class == SOURCE_CLASS_TREE_LOG || segment->class == CLASS_TREE_RUN;
}

/* Within one manifest, the tree's segments sort by age. */
static void choose_newest(struct search *s, bool (*matches)(const struct manifest_segment *segment))
{
	const struct chain_segment *all = s->chain->segments;

	for (unsigned chosen = 0; chosen < SAMPLE_SIZE; chosen++) {
		const struct chain_segment *best = nullptr;
		for (size_t i = 0; i < s->chain->count; i++)
			if (s->marks[i] == MARK_CANDIDATE && matches(&all[i].segment) &&
			    (!best || all[i].n >= best->n))
				best = &all[i];
		if (best)
			s->marks[best - all] = MARK_CHOSEN;
	}
}

static size_t count_candidates(const struct search *s)
{
	size_t count = 0;

	for (size_t i = 0; i < s->chain->count; i++)
		count += s->marks[i] == MARK_CANDIDATE;
	return count;
}

static void choose_sample(struct search *s)
{
	if (count_candidates(s) <= FEW_MAX) {
		change_marks(s, MARK_CANDIDATE, MARK_CHOSEN);
		return;
	}
	choose_newest(s, is_metadata);
	choose_newest(s, is_open);

	const size_t last = count_candidates(s) - 1;
	bool has_oldest = false;
	for (size_t i = 0, rank = 0, spread = 0; i < s->chain->count; i++) {
		if (s->marks[i] != MARK_CANDIDATE)
			continue;
		const bool is_next = rank++ == spread * last / (SAMPLE_SIZE - 1);
		const bool is_oldest = !has_oldest && uuid_is_ordered(&entry(s, i)->uuid);
		if (is_next || is_oldest)
			s->marks[i] = MARK_CHOSEN;
		spread += is_next;
		has_oldest |= is_oldest;
	}
}

static void choose(struct search *s)
{
	const struct coverage_query *query = s->query;

	for (size_t i = 0; query->wants && i < s->chain->count; i++)
		if (s->marks[i] < MARK_CHOSEN && query->wants(query->arg, entry(s, i)))
			s->marks[i] = query->scope == COVERAGE_WANTED_SAMPLE ? MARK_CANDIDATE
									     : MARK_CHOSEN;
	if (query->scope == COVERAGE_BOUNDED)
		change_marks(s, MARK_IGNORED, MARK_CANDIDATE);
	if (query->scope == COVERAGE_ALL)
		change_marks(s, MARK_CANDIDATE, MARK_CHOSEN);
	choose_sample(s);
}

/* ---- Segments by themselves ---- */

struct batch {
	struct search *search;
	size_t count, indexes[BLOCK_WAVE_MAX];
};

static int list_chosen(void *arg, size_t index, struct reterr *err)
{
	const struct batch *batch = arg;
	struct search *s = batch->search;
	const size_t i = batch->indexes[index];
	struct segment_cover cover = s->blank;

	if (s->marks[i] != MARK_CHOSEN)
		return 0;
	cover.err = err;
	const int r = segment_cover_list(&cover, entry(s, i), 1);
	record(s, i, &cover.coverage);
	return r;
}

static int list_suspect(struct search *s, size_t i)
{
	struct segment_cover cover = s->blank;

	cover.missing = &s->result->missing;
	const int r = segment_cover_list(&cover, entry(s, i), LOOKS_MAX);
	s->result->segments[i] = cover.coverage;
	s->marks[i] = MARK_CHECKED;
	if (r > 0 && s->result->damage.code == 0)
		s->result->damage = cover.cause;
	return r < 0 ? r : 0;
}

static bool is_over(const struct search *s)
{
	return s->query->holes == COVERAGE_FIRST_HOLE && s->result->damage.code != 0;
}

static int list_marked(struct search *s)
{
	const size_t width = block_wave_width(s->blank.store);
	int r = 0;

	for (size_t next = 0; r == 0 && next < s->chain->count && !is_over(s);) {
		struct batch batch = {.search = s};
		for (; next < s->chain->count && batch.count < width; next++)
			if (s->marks[next] == MARK_CHOSEN || s->marks[next] == MARK_SUSPECT)
				batch.indexes[batch.count++] = next;
		r = block_wave(batch.count, list_chosen, &batch, s->blank.err);
		for (size_t i = 0; r == 0 && i < batch.count && !is_over(s); i++)
			if (s->marks[batch.indexes[i]] == MARK_SUSPECT)
				r = list_suspect(s, batch.indexes[i]);
	}
	return r;
}

/* ---- The search ---- */

static int run(struct search *s)
{
	int r = s->query->scope == COVERAGE_ALL       ? walk(s, "", UINT64_MAX - 1)
		: s->query->scope == COVERAGE_BOUNDED ? walk_bounded(s)
						      : 0;
	if (r < 0)
		return r;
	choose(s);
	r = list_marked(s);
	for (size_t i = 0; i < s->chain->count; i++) {
		if (s->marks[i] == MARK_CHECKED)
			continue;
		s->result->segments[i] = (struct restore_coverage){
			.length = entry(s, i)->length, .deltas = UINT64_MAX, .trusted = true};
		s->result->trusted++;
	}
	return r;
}

static int find_once(struct block_store *store, const struct manifest_chain *chain,
		     const struct coverage_query *query, struct reterr *err, struct coverage *ret)
{
	struct search s = {.chain = chain,
			   .query = query,
			   .blank = {.store = store,
				     .err = err,
				     .block_size = chain->newest.block_size,
				     .lost = &chain->newest.lost,
				     .check_tails = query->check_tails},
			   .marks = calloc(chain->count + 1, sizeof(*s.marks)),
			   .result = ret};

	*ret = (struct coverage){.segments = calloc(chain->count + 1, sizeof(*ret->segments))};
	const int r = s.marks && ret->segments
			      ? run(&s)
			      : reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	free(s.marks);
	return r;
}

int coverage_find(struct block_store *store, const struct manifest_chain *chain,
		  const struct coverage_query *query, struct reterr *err, struct coverage *ret)
{
	struct coverage_query all = *query;

	const int r = find_once(store, chain, query, err, ret);
	if (r < 0 || query->holes != COVERAGE_EVERY_HOLE || ret->damage.code == 0 ||
	    ret->trusted == 0)
		return r;
	coverage_done(ret);
	all.scope = COVERAGE_ALL;
	return find_once(store, chain, &all, err, ret);
}

void coverage_done(struct coverage *coverage)
{
	free(coverage->segments);
	free(coverage->unlisted);
	segment_ranges_done(&coverage->missing);
	*coverage = (struct coverage){};
}
