/*
 * From segment ranges to paths. The index has no back references, so two scans of all stored
 * versions collect what is needed, however many snapshots there are:
 *
 *   1. the *hits*: extent maps that point into the ranges;
 *   2. the *links*: directory entries of the inodes that were hit, and of all directories.
 *
 * Each has the lifetime of its version. The paths of a snapshot are then built in memory from
 * the hits and links that were alive at its sequence number.
 */
#include "tree/owners.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/text/utf8.h"
#include "engine/part/class.h"
#include "tree/core.h"
#include "tree/gc/victims.h"
#include "tree/layout.h"

constexpr uint64_t PRESENT =
	UINT64_MAX - 1; /* a read point that only the newest versions include */

/* A hit or a link of INODE, which the read points in [BORN, REPLACED) see. */
struct fact {
	uint64_t inode, born, replaced;
	union {
		struct {
			enum tree_owner_kind kind;
			uint64_t offset;
		} hit;
		struct {
			uint64_t parent;
			size_t name; /* an offset in search.names */
		} link;
	};
};

/* Sorted by inode. */
struct facts {
	struct fact *items;
	size_t count, capacity;
};

struct search {
	struct tree *tree;
	const struct segment_ranges *ranges;
	tree_owner_fn *fn;
	void *arg;
	const char *views; /* the directory of snap/ and wal/; nullptr is the top */

	struct version_key previous; /* of the running scan */
	struct facts hits, links;
	struct buf names;
	struct buf path, text; /* of the current owner */
	int result;
};

[[nodiscard]] static int facts_add(struct facts *facts, const struct fact *fact)
{
	return ARRAY_APPEND(facts, items, *fact);
}

/* The index of the first fact about INODE or a later one. */
static size_t facts_seek(const struct facts *facts, uint64_t inode)
{
	return array_lower_bound(facts->items, facts->count, sizeof(*facts->items), &inode,
				 compare_u64);
}

static bool is_about(const struct facts *facts, size_t index, uint64_t inode)
{
	return index < facts->count && facts->items[index].inode == inode;
}

/* The next fact about INODE that read point AT sees, or nullptr. Start with AFTER nullptr. */
static const struct fact *facts_next(const struct facts *facts, const struct fact *after,
				     uint64_t inode, uint64_t at)
{
	size_t i = after ? (size_t)(after - facts->items) + 1 : facts_seek(facts, inode);

	for (; is_about(facts, i, inode); i++) {
		if (facts->items[i].born <= at && at < facts->items[i].replaced)
			return &facts->items[i];
	}
	return nullptr;
}

/* ---- The scans ------------------------------------------------------------------------------ */

/* Sets the lifetime of RET. False for a tombstone, and for a version that the scan repeats. */
static bool take_version(struct search *search, const struct version *version, struct fact *ret)
{
	const bool newest = key_compare(version->item.key, search->previous.key) != 0;

	ret->born = version->seq;
	ret->replaced = newest ? UINT64_MAX : search->previous.seq;
	if (ret->born >= ret->replaced)
		return false;
	search->previous = (struct version_key){.key = version->item.key, .seq = version->seq};
	return !version->item.tombstone;
}

/* RET is the offset in its chunk of the first byte of EXTENT that lies in the ranges. */
static bool extent_is_hit(const struct search *search, const struct extent *extent, uint64_t *ret)
{
	const uint64_t from = pointer_offset(extent->pointer);
	struct segment_range stored = {.from = from, .to = from + extent_stored(extent)}, overlap;

	(void)segment_of_pointer(search->tree->index, extent->pointer, &stored.segment);
	if (!segment_ranges_find(search->ranges, &stored, &overlap))
		return false;
	*ret = extent->first * (uint64_t)PAGE_SIZE_ + overlap.from - from;
	return true;
}

/* Only the first hit of a file is reported, so a large file need not keep one for each chunk. */
static bool is_shadowed(const struct facts *hits, const struct fact *hit)
{
	const struct fact *last = hits->count ? &hits->items[hits->count - 1] : nullptr;

	return last && last->inode == hit->inode && last->born <= hit->born &&
	       hit->replaced <= last->replaced;
}

static int collect_hit(void *arg, const struct version *version)
{
	struct search *search = arg;
	const uint64_t chunk = key_rest(version->item.key);
	struct fact fact = {.inode = version->item.key.object};
	struct extent_map map;
	uint64_t offset;

	if (!take_version(search, version, &fact) || is_shadowed(&search->hits, &fact) ||
	    !item_map(&version->item, &map))
		return 0;
	for (unsigned i = 0; i < map.count; i++) {
		if (!extent_is_hit(search, &map.extents[i], &offset))
			continue;
		const bool xattr = chunk >= CHUNKS_OF_XATTRS;
		fact.hit.kind = xattr ? TREE_OWNER_XATTR : TREE_OWNER_CONTENTS;
		fact.hit.offset = xattr ? 0 : chunk * CHUNK_SIZE + offset;
		return facts_add(&search->hits, &fact);
	}
	return 0;
}

static int collect_link(void *arg, const struct version *version)
{
	struct search *search = arg;
	struct fact fact = {
		.link = {.parent = version->item.key.object, .name = search->names.size}};
	struct dir_entry entry;
	char name[TREE_NAME_MAX + 1];

	if (!take_version(search, version, &fact) || !path_entry(&version->item, &entry, name))
		return 0;
	fact.inode = entry.inode;
	if (!S_ISDIR(entry.mode) &&
	    !is_about(&search->hits, facts_seek(&search->hits, fact.inode), fact.inode))
		return 0;
	int r = buf_append(&search->names, name, strlen(name) + 1);
	return r < 0 ? r : facts_add(&search->links, &fact);
}

static int compare_links(const void *a, const void *b)
{
	const struct fact *left = a, *right = b;

	if (left->inode != right->inode)
		return left->inode < right->inode ? -1 : 1;
	return left->link.name < right->link.name ? -1 : left->link.name > right->link.name;
}

[[nodiscard]] static int scan(struct search *search, version_fn *fn)
{
	search->previous = (struct version_key){.seq = UINT64_MAX};
	return index_versions(search->tree->index, fn, search);
}

/* ---- Paths and their text ------------------------------------------------------------------- */

/* Completes OWNER from search.path, and passes it on. END is that of a segment's range. */
[[nodiscard]] static int announce(struct search *search, struct tree_owner *owner, uint64_t end)
{
	struct buf *text = &search->text;
	const bool xattr = owner->kind == TREE_OWNER_XATTR;

	buf_clear(text);
	int r = buf_append(&search->path, "", 1);
	owner->path = (const char *)search->path.data;
	if (r == 0)
		r = buf_append_text(text, xattr ? "an extended attribute of '" : "'");
	if (r == 0)
		r = utf8_append_escaped(text, owner->path);
	if (r < 0)
		return r;
	if (xattr)
		r = buf_append_text(text, "'");
	else if (end == UINT64_MAX)
		r = buf_printf(text, "', from byte %" PRIu64 " on", owner->offset);
	else
		r = buf_printf(text, "', from byte %" PRIu64 " to byte %" PRIu64, owner->offset,
			       end - 1);
	if (r == 0)
		r = buf_append(text, "", 1);
	owner->text = (const char *)text->data;
	return r < 0 ? r : search->fn(search->arg, owner);
}

[[nodiscard]] static int prepend(struct buf *path, const char *name)
{
	const size_t size = strlen(name), rest = path->size;

	int r = buf_append_zeros(path, size + (rest > 0));
	if (r < 0)
		return r;
	if (rest > 0) {
		memmove(path->data + size + 1, path->data, rest);
		path->data[size] = '/';
	}
	memcpy(path->data, name, size); /* NOLINT(bugprone-not-null-terminated-result) */
	return 0;
}

/* Prepends one of the mount's own directories. */
[[nodiscard]] static int prepend_view(struct search *search, const char *view)
{
	int r = prepend(&search->path, view);

	return r < 0 || !search->views ? r : prepend(&search->path, search->views);
}

/* Reports the path that ends in LINK, or the top directory if that is nullptr. */
[[nodiscard]] static int announce_path(struct search *search, const struct fact *hit,
				       const struct fact *link, const char *snapshot, uint64_t at)
{
	struct tree_owner owner = {
		.kind = hit->hit.kind, .snapshot = snapshot, .offset = hit->hit.offset};
	uint64_t top = hit->inode;
	int r = 0;

	buf_clear(&search->path);
	for (size_t depth = 0; r == 0 && link; depth++) {
		if (depth == search->links.count)
			return -ELOOP;
		r = prepend(&search->path, (const char *)search->names.data + link->link.name);
		top = link->link.parent;
		link = facts_next(&search->links, nullptr, top, at);
	}
	/* A deleted directory may have left entries. Snapshots do not show hidden ones. */
	if (r < 0 || (top != TREE_TOP && (!tree_is_hidden(top) || snapshot)))
		return r;
	if (snapshot)
		r = prepend(&search->path, snapshot);
	else if (tree_is_hidden(top))
		r = prepend(&search->path, path_of_hidden(search->tree, top));
	if (r == 0 && snapshot)
		r = prepend_view(search, "snap");
	if (r == 0 && search->path.size == 0)
		r = prepend(&search->path, ".");
	return r < 0 ? r : announce(search, &owner, UINT64_MAX);
}

[[nodiscard]] static int announce_inode(struct search *search, uint64_t inode, const char *snapshot,
					uint64_t at)
{
	const struct fact *hit = facts_next(&search->hits, nullptr, inode, at), *link = nullptr;
	int r = 0;

	if (!hit)
		return 0;
	if (tree_is_root(inode))
		return announce_path(search, hit, nullptr, snapshot, at);
	while (r == 0 && (link = facts_next(&search->links, link, inode, at)))
		r = announce_path(search, hit, link, snapshot, at);
	return r;
}

[[nodiscard]] static int announce_files(struct search *search, const char *snapshot, uint64_t at)
{
	const struct facts *hits = &search->hits;
	int r = 0;

	for (size_t i = 0; r == 0 && i < hits->count;
	     i = facts_seek(hits, hits->items[i].inode + 1))
		r = announce_inode(search, hits->items[i].inode, snapshot, at);
	return r;
}

static bool announce_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct search *search = arg;

	search->result = announce_files(search, snapshot->name, snapshot->number);
	return search->result == 0;
}

[[nodiscard]] static int find_files(struct search *search)
{
	int r = scan(search, collect_hit);
	if (r < 0 || search->hits.count == 0)
		return r;
	r = scan(search, collect_link);
	if (r < 0)
		return r;
	SORT(search->links.items, search->links.count, compare_links);
	r = announce_files(search, nullptr, PRESENT);
	if (r == 0)
		r = tree_snapshots(search->tree, announce_snapshot, search);
	return r < 0 ? r : search->result;
}

/* ---- Segments of atoms ---------------------------------------------------------------------- */

/* Without its first frame, SEGMENT counts as the tree's: an obsolete log must not fail a restore. */
static bool begins_with_atom(struct tree *tree, struct engine_segment *segment)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {};
	size_t got;

	if (!segment || tree_names_segment(tree, segment))
		return false;
	const int r =
		engine_read(tree->engine, segment, header, sizeof(header), 0, 0, &got, nullptr);
	return r == 0 && got == sizeof(header) &&
	       class_by_first_frame(engine_segment_uuid(segment), header) == ENGINE_CLASS_FOREIGN;
}

static bool holds_atoms(struct tree *tree, const struct uuid *uuid)
{
	struct engine *e = tree->engine;
	struct engine_segment *segment = engine_segment_find_readable(e, uuid);
	struct engine_segment_info info = {.class = ENGINE_CLASS_RESTORED};

	if (segment)
		engine_segment_info(e, segment, &info);
	/* An import does not keep the class. The tree orders its UUIDs, and a client may. */
	if (info.class == ENGINE_CLASS_RESTORED)
		return !uuid_is_ordered(uuid) || begins_with_atom(tree, segment);
	return !engine_class_is_tree(info.class);
}

[[nodiscard]] static int announce_segment(struct search *search, const struct segment_range *range)
{
	struct tree_owner owner = {.kind = TREE_OWNER_SEGMENT, .offset = range->from};
	char uuid[UUID_TEXT_LENGTH + 1];

	buf_clear(&search->path);
	int r = prepend(&search->path, uuid_format(&range->segment, uuid));
	if (r == 0)
		r = prepend_view(search, "wal");
	return r < 0 ? r : announce(search, &owner, range->to);
}

int tree_owners(struct tree *tree, const struct segment_ranges *ranges, tree_owner_fn *fn,
		void *arg)
{
	struct search search = {
		.tree = tree,
		.ranges = ranges,
		.fn = fn,
		.arg = arg,
		.names.max = TREE_REPORT_MAX,
		.path.max = TREE_REPORT_MAX,
		.text.max = TREE_REPORT_MAX,
	};

	if (ranges->count == 0)
		return 0;
	search.views = tree_layout(tree) != LAYOUT_STANDARD ? LAYOUT_DIRECTORY : nullptr;
	int r = find_files(&search);
	for (size_t i = 0; r == 0 && i < ranges->count; i++) {
		if (holds_atoms(tree, &ranges->items[i].segment))
			r = announce_segment(&search, &ranges->items[i]);
	}
	free(search.hits.items);
	free(search.links.items);
	buf_done(&search.names);
	buf_done(&search.path);
	buf_done(&search.text);
	return r;
}

static enum victim_choice choose_hit(void *arg, const struct victim *victim)
{
	return facts_next(arg, nullptr, victim->inode, PRESENT) ? VICTIM_GOES : VICTIM_STAYS;
}

int tree_owners_drop_victims(struct tree *tree, const struct segment_ranges *ranges)
{
	struct search search = {.tree = tree, .ranges = ranges};
	struct victim_scan victims = {.choose = choose_hit, .arg = &search.hits};

	int r = ranges->count > 0 ? scan(&search, collect_hit) : 0;
	if (r == 0 && search.hits.count > 0)
		r = victims_scan(tree->gc, &victims);
	free(search.hits.items);
	return r < 0 ? r : victims.dropped > 0;
}

struct printer {
	const char *prefix;
	char end;
	struct buf *out;
};

static int print_owner(void *arg, const struct tree_owner *owner)
{
	const struct printer *printer = arg;

	return buf_printf(printer->out, "%s%s%c", printer->prefix, owner->text, printer->end);
}

int tree_owners_print(struct tree *tree, const struct segment_ranges *ranges, const char *prefix,
		      char end, struct buf *ret)
{
	struct printer printer = {.prefix = prefix, .end = end, .out = ret};

	return tree_owners(tree, ranges, print_owner, &printer);
}
