/*
 * Only its header says where an atom ends, and reading that may cost a download. Atoms do not
 * overlap, so a first scan finds the last named atom before each range. The second scan reads only
 * the headers of those atoms.
 */
#include "fs/collect/name_damage.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/le.h"
#include "base/text/utf8.h"
#include "engine/compact.h"
#include "engine/damage.h"
#include "fs/collect/name_scan.h"
#include "tree/hidden.h"

struct search {
	struct engine *engine;
	struct tree *tree;
	const struct segment_ranges *ranges;
	tree_owner_fn *fn;
	void *arg;
	uint64_t *nearest; /* for each range, the offset of the last named atom before it */
	bool has_candidates;
};

static int compare_ends(const void *a, const void *b)
{
	const struct segment_range *left = a, *right = b;
	const int order = memcmp(&left->segment, &right->segment, sizeof(left->segment));

	return order ? order : (left->to > right->to) - (left->to < right->to);
}

/* The first range in the segment of ATOM that ends after its start, or nullptr. */
static const struct segment_range *next_range(const struct segment_ranges *ranges,
					      const struct engine_pointer *atom)
{
	struct segment_range rest = {atom->segment, atom->offset, UINT64_MAX}, overlap;

	if (!segment_ranges_find(ranges, &rest, &overlap))
		return nullptr;
	return bsearch(&overlap, ranges->items, ranges->count, sizeof(overlap), compare_ends);
}

/* Whether ATOM cannot be located, because the ranges have taken both tables of its remnant. */
static bool has_lost_its_table(const struct search *search, const struct engine_pointer *atom)
{
	if (!engine_has_remnants(search->engine, &atom->segment))
		return false;
	for (size_t i = 0; i < search->ranges->count; i++) {
		const struct uuid *uuid = &search->ranges->items[i].segment;
		struct engine_segment *remnant =
			uuid_is_remnant_of(uuid, &atom->segment)
				? engine_segment_find_stored(search->engine, uuid)
				: nullptr;
		const int r = remnant ? engine_holder_locate(remnant, atom->offset, &(uint64_t){})
				      : 0;
		if (r == -EBADMSG || r == -EIO)
			return !engine_kept_atom(search->engine, atom);
	}
	return false;
}

static int note_nearest(void *arg, const struct scanned_name *, const struct engine_pointer *named)
{
	struct search *search = arg;
	const struct engine_pointer stored = engine_pointer_stored(search->engine, named),
				    *atom = &stored;
	const struct segment_range *range = next_range(search->ranges, atom);

	search->has_candidates = search->has_candidates || has_lost_its_table(search, atom);
	if (!range)
		return 0;
	uint64_t *nearest = &search->nearest[range - search->ranges->items];
	if (*nearest < atom->offset && atom->offset < range->from)
		*nearest = atom->offset;
	search->has_candidates = true;
	return 0;
}

/* Reads only the header, since a search for the frame would stop at an earlier loss. */
static int is_affected(const struct search *search, const struct engine_pointer *atom)
{
	struct engine_segment *segment = engine_segment_find(search->engine, &atom->segment);
	const struct segment_range *range = next_range(search->ranges, atom);
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];
	size_t got = 0;

	if (!segment || !range || atom->offset < search->nearest[range - search->ranges->items])
		return 0;
	const uint64_t intact = range->from > atom->offset ? range->from - atom->offset : 0;
	if (intact < sizeof(header))
		return 1;
	const int r = engine_read(search->engine, segment, header, sizeof(header), atom->offset, 0,
				  &got, nullptr);
	if (r < 0)
		return r == -EBADMSG ? 0 : r; /* that damage belongs to another report */
	return got < sizeof(header) || load_le64(header) > intact - sizeof(header);
}

static int announce(void *arg, const struct scanned_name *name, const struct engine_pointer *atom)
{
	CLEANUP(buf_done) struct buf text = {.max = TREE_REPORT_MAX};
	const struct search *search = arg;
	char plain[NESTED_PATH_SIZE];

	const struct engine_pointer stored = engine_pointer_stored(search->engine, atom);
	const int r = has_lost_its_table(search, &stored) ? 1 : is_affected(search, &stored);
	if (r <= 0)
		return r;
	if (buf_append_text(&text, "'atoms/in/") < 0 ||
	    utf8_append_escaped(&text, name_scan_text(search->tree, name, plain)) < 0 ||
	    buf_append(&text, "'", sizeof("'")) < 0)
		return -ENOMEM;
	return search->fn(search->arg, &(struct tree_owner){.text = (const char *)text.data});
}

static int find_records(struct engine *e, struct tree *tree, const struct segment_ranges *ranges,
			tree_owner_fn *fn, void *arg)
{
	struct search search = {.engine = e, .tree = tree, .ranges = ranges, .fn = fn, .arg = arg};

	if (ranges->count == 0)
		return 0;
	search.nearest = calloc(ranges->count, sizeof(*search.nearest));
	int r = search.nearest ? name_scan(tree, note_nearest, &search) : -ENOMEM;
	if (r == 0 && search.has_candidates)
		r = name_scan(tree, announce, &search);
	free(search.nearest);
	/* A damaged tree may have no directory of names. Each caller reports that damage. */
	return r == -EIO && tree_is_damaged(tree) ? 0 : r;
}

int name_damage_owners(struct engine *e, struct tree *tree, const struct segment_ranges *ranges,
		       tree_owner_fn *fn, void *arg)
{
	const int r = tree_owners(tree, ranges, fn, arg);

	return r < 0 ? r : find_records(e, tree, ranges, fn, arg);
}

static int print_corrupt(void *arg, const struct tree_owner *owner)
{
	return buf_printf(arg, TREE_DAMAGE_CORRUPT "%s\n", owner->text);
}

static int print_lost(void *arg, const struct tree_owner *owner)
{
	return buf_printf(arg, TREE_DAMAGE_LOST "%s\n", owner->text);
}

int name_damage_list(struct engine *e, struct tree *tree, struct buf *ret)
{
	CLEANUP(segment_ranges_done) struct segment_ranges corrupt = {}, lost = {};

	const size_t before = ret->size;
	int r = tree_damage_list(tree, ret);
	/* A member that is catching up shows no names, and the list already says so. */
	if (r == 0 && (ret->size == before || tree_has_entries(tree, TREE_NAMES) == -EIO))
		return 0;
	if (r == 0)
		r = engine_damage_list_live(e, ENGINE_DAMAGE_CORRUPT, &corrupt);
	if (r == 0)
		r = find_records(e, tree, &corrupt, print_corrupt, ret);
	if (r == 0)
		r = engine_damage_list_live(e, ENGINE_DAMAGE_LOST, &lost);
	return r < 0 ? r : find_records(e, tree, &lost, print_lost, ret);
}
