/*
 * The pass "extents". An inode's extent maps follow it in key order, so one scan suffices. Extents
 * of different files may overlap in a segment: copy_file_range() shares them.
 */
#include <inttypes.h>
#include <sys/stat.h>

#include "tree/check/passes.h"

struct extent_scan {
	struct check *check;
	uint64_t number; /* of the current inode; 0 after its first finding, to skip the rest */
	struct inode inode;
	uint64_t stored; /* bytes in its extents so far */
};

/* A segment's length includes evicted bytes and those that a clone has not fetched. */
static bool is_within_segment(struct tree *tree, const struct extent *extent)
{
	struct engine_segment *segment = segment_of_pointer(tree->index, extent->pointer, nullptr);
	struct engine_segment_info info;

	if (!segment)
		return false;
	engine_segment_info(tree->engine, segment, &info);
	return pointer_offset(extent->pointer) + extent_stored(extent) <= info.length;
}

static bool is_within_file(const struct inode *inode, uint64_t chunk, const struct extent *extent)
{
	const uint64_t end = extent->first * (uint64_t)PAGE_SIZE_ + extent_stored(extent);

	if (chunk >= CHUNKS_OF_XATTRS)
		return end <= TREE_XATTR_MAX;
	return S_ISREG(inode->mode) && chunk <= inode->size / CHUNK_SIZE &&
	       end <= inode->size - chunk * CHUNK_SIZE;
}

/* Adds the extents of ITEM to the current inode. Returns what is wrong with them, or nullptr. */
static const char *add_extents(struct extent_scan *scan, const struct item *item)
{
	const uint64_t chunk = key_rest(item->key);
	struct extent_map map;

	/* The map of chunk 0 is embedded in the inode. */
	if (!item_map(item, &map) || (chunk == 0 && key_type(item->key) == ITEM_MAP))
		return "a malformed extent map";
	for (unsigned i = 0; i < map.count; i++) {
		if (!is_within_file(&scan->inode, chunk, &map.extents[i]))
			return "an extent beyond the end of the file";
		if (!is_within_segment(scan->check->tree, &map.extents[i]))
			return "an extent whose segment is missing or too short";
	}
	scan->stored += map_stored(&map);
	return nullptr;
}

static void finish_inode(const struct extent_scan *scan)
{
	if (scan->number != 0 && scan->stored != scan->inode.stored)
		check_report(scan->check, scan->number,
			     "records %" PRIu64 " stored bytes, but its extents hold %" PRIu64,
			     scan->inode.stored, scan->stored);
}

static bool visit_map(void *arg, const struct item *item)
{
	struct extent_scan *scan = arg;

	if (key_type(item->key) == ITEM_INODE) {
		finish_inode(scan);
		const struct check_inode *row = check_find(scan->check, item->key.object);
		const bool valid = row && row->type && inode_parse(item->value, &scan->inode) == 0;
		scan->number = valid ? row->number : 0;
		scan->stored = 0;
	} else if (key_type(item->key) != ITEM_MAP) {
		return true;
	}
	if (scan->number == 0 || scan->number != item->key.object)
		return true;
	const char *fault = add_extents(scan, item);
	if (fault) {
		check_report(scan->check, scan->number, "has %s, in chunk %" PRIu64, fault,
			     key_rest(item->key));
		scan->number = 0;
	}
	return true;
}

int check_extents(struct check *check)
{
	struct extent_scan scan = {.check = check};

	int r = index_all(check->tree->index, visit_map, &scan);
	if (r == 0)
		finish_inode(&scan);
	return r;
}
