/* Reverse lookups for corruption reports: from a segment range to inodes, and on to their paths. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "tree/core.h"

enum { OWNERS_MAX = 64, DEPTH_MAX = 1024 };

/* ---- Paths ---------------------------------------------------------------------------------- */

struct found_name {
	uint64_t inode; /* the inode searched for */
	uint64_t parent;
	char name[TREE_NAME_MAX + 1];
	bool found;
};

enum { NAME_HEADER_SIZE = 9 };

/* Returns the inode to which a directory entry refers, or 0 for any other item. */
static uint64_t inode_named(const struct item *item)
{
	if (key_type(item->key) != ITEM_NAME || item->value.size <= NAME_HEADER_SIZE ||
	    item->value.size > NAME_HEADER_SIZE + TREE_NAME_MAX)
		return 0;
	return load_le64(item->value.data);
}

static void copy_name(const struct item *item, char ret[TREE_NAME_MAX + 1])
{
	const size_t size = item->value.size - NAME_HEADER_SIZE;

	memcpy(ret, item->value.data + NAME_HEADER_SIZE, size);
	ret[size] = '\0';
}

static bool match_name(void *arg, const struct item *item)
{
	struct found_name *entry = arg;

	if (inode_named(item) != entry->inode)
		return true;
	copy_name(item, entry->name);
	entry->parent = item->key.object;
	entry->found = true;
	return false;
}

/* A directory records its parent. Finding any other inode takes a scan of all entries. */
MUST_CHECK static int find_entry(struct tree *tree, uint64_t number, struct found_name *ret)
{
	struct inode inode;

	*ret = (struct found_name){.inode = number};
	int r = index_inode(tree->index, number, &inode);
	if (r < 0)
		return r;
	if (S_ISDIR(inode.mode))
		r = index_each(tree->index, key_of(ITEM_NAME, inode.parent, 0), match_name, ret);
	else
		r = index_all(tree->index, match_name, ret);
	return r < 0 ? r : ret->found ? 0 : -ENOENT;
}

int tree_path(struct tree *tree, uint64_t inode, struct buf *ret)
{
	CLEANUP(buf_done) struct buf path = {.max = ret->max}, longer = {.max = ret->max};
	struct found_name entry;
	int r = 0;

	for (int depth = 0; r == 0 && inode != TREE_TOP && depth < DEPTH_MAX; depth++) {
		r = find_entry(tree, inode, &entry);
		if (r < 0)
			return r;
		buf_clear(&longer);
		r = buf_printf(&longer, "%s%s", entry.name, path.size ? "/" : "");
		if (r == 0)
			r = buf_append(&longer, path.data, path.size);
		const struct buf shorter = path;
		path = longer;
		longer = shorter;
		inode = entry.parent;
	}
	return r < 0 ? r : buf_append(ret, path.data, path.size);
}

struct name_visitor {
	tree_name_fn *fn;
	void *arg;
};

static bool visit_name(void *arg, const struct item *item)
{
	const struct name_visitor *visitor = arg;
	const uint64_t inode = inode_named(item);
	char name[TREE_NAME_MAX + 1];

	if (inode == 0)
		return true;
	copy_name(item, name);
	return visitor->fn(visitor->arg, name, inode);
}

int tree_all_names(struct tree *tree, tree_name_fn *fn, void *arg)
{
	struct name_visitor visitor = {.fn = fn, .arg = arg};

	return index_all(tree->index, visit_name, &visitor);
}

/* ---- Owners --------------------------------------------------------------------------------- */

struct owner {
	uint64_t inode, offset;
	bool xattr;
};

struct search {
	uint32_t segment;
	uint64_t from, to;
	struct owner owners[OWNERS_MAX];
	size_t count;
};

static void add_owner(struct search *search, const struct owner *owner)
{
	for (size_t i = 0; i < search->count; i++) {
		if (search->owners[i].inode == owner->inode)
			return;
	}
	search->owners[search->count++] = *owner;
}

static bool match_owner(void *arg, const struct item *item)
{
	struct search *search = arg;
	uint64_t chunk = key_type(item->key) == ITEM_MAP ? key_rest(item->key) : 0;
	struct extent_map map;

	if (!item_map(item, &map))
		return true;
	for (unsigned i = 0; i < map.count; i++) {
		const struct extent *extent = &map.extents[i];
		uint64_t begin = pointer_offset(extent->pointer);
		if (pointer_segment(extent->pointer) != search->segment || begin >= search->to ||
		    begin + extent_stored(extent) <= search->from)
			continue;
		uint64_t before = search->from > begin ? search->from - begin : 0;
		const struct owner owner = {
			.inode = item->key.object,
			.offset =
				chunk * CHUNK_SIZE + extent->first * (uint64_t)PAGE_SIZE_ + before,
			.xattr = chunk >= CHUNKS_OF_XATTRS,
		};
		add_owner(search, &owner);
		break;
	}
	return search->count < OWNERS_MAX;
}

int tree_owners(struct tree *tree, const struct uuid *segment, uint64_t from, uint64_t to,
		struct buf *ret)
{
	struct search search = {.from = from, .to = to};
	int r = 0;

	const struct tree_segment *known = segment_by_uuid(tree->index, segment, &(uint32_t){0});
	search.segment = known ? known->number : 0;
	if (search.segment)
		r = index_all(tree->index, match_owner, &search);
	for (size_t i = 0; r == 0 && i < search.count; i++) {
		const struct owner *owner = &search.owners[i];
		CLEANUP(buf_done) struct buf path = {.max = ret->max};
		int named = tree_path(tree, owner->inode, &path);
		if (named == -ENOENT || named == -ESTALE)
			continue; /* unlinked */
		if (named < 0)
			return named;
		r = owner->xattr
			    ? buf_printf(ret, "an extended attribute of '%.*s'", (int)path.size,
					 (const char *)path.data)
			    : buf_printf(ret, "'%.*s', from byte %" PRIu64 " on", (int)path.size,
					 (const char *)path.data, owner->offset);
		if (r == 0)
			r = buf_append(ret, "", 1);
	}
	return r;
}

static uint64_t stored_length(struct tree *tree, const struct tree_segment *segment)
{
	struct engine_segment *there = segment ? segment->engine : NULL;
	struct engine_segment_info info = {.length = 0};

	if (there)
		engine_segment_info(tree->engine, there, &info);
	return info.length;
}

int tree_owners_of_missing(struct tree *tree, struct buf *ret)
{
	int r = 0;

	for (uint32_t i = 1; r == 0 && i < segments_count(tree->index); i++) {
		const struct tree_segment *segment = segment_by_number(tree->index, i);
		const uint64_t length = stored_length(tree, segment);

		if (segment && length < segment->runs_end)
			r = tree_owners(tree, &segment->uuid, length, UINT64_MAX, ret);
	}
	return r;
}

/* ---- Data lost when a repair truncated a segment --------------------------------------------- */

/* Describes the files whose extents point beyond LENGTH, the end of SEGMENT. */
MUST_CHECK static int name_lost(struct tree *tree, const struct tree_segment *segment,
				uint64_t length, struct buf *ret)
{
	CLEANUP(buf_done) struct buf owners = {.max = 1 << 20};

	int r = tree_owners(tree, &segment->uuid, length, UINT64_MAX, &owners);
	if (r == 0 && owners.size == 0)
		return buf_append_text(
			ret,
			"bytes of a removed file or of a snapshot are lost. Clones and restores lack newer files "
			"until such snapshots are removed, and `protofs gc MNT` has run\n");
	for (size_t at = 0; r == 0 && at < owners.size;
	     at += strlen((const char *)owners.data + at) + 1)
		r = buf_printf(ret,
			       "bytes of a file are lost: %.300s. Remove it, or copy it from a "
			       "backup. Then run `protofs gc MNT`; until then, clones and restores "
			       "lack newer files\n",
			       (const char *)owners.data + at);
	return r;
}

int tree_lost(struct tree *tree, struct buf *ret)
{
	int r = 0;

	if (tree->damage.code == -EBADMSG)
		return buf_printf(ret, "%s\n", tree->damage.text);
	if (log_is_damaged(tree->log))
		return tree->log->state == TREE_UNREACHABLE ? -EIO : tree->damage.code;
	/* A follower opens a run only when it has all referenced data, but drops it if full. */
	if (tree->options.follows && log_is_between_points(tree->log))
		return buf_append_text(ret,
				       "this member is catching up, and has no consistent state of "
				       "the files; `protofs cluster wait MNT` waits for one\n");
	for (uint32_t i = 1; r == 0 && !tree->options.follows && i < segments_count(tree->index);
	     i++) {
		const struct tree_segment *segment = segment_by_number(tree->index, i);
		const uint64_t length = stored_length(tree, segment);

		if (segment && length < segment->runs_end)
			r = name_lost(tree, segment, length, ret);
	}
	return ret->size > 0 ? 0 : r;
}

void owners_report_lost(struct tree *tree)
{
	CLEANUP(buf_done) struct buf lost = {.max = 1 << 20};
	struct reterr event;
	struct slice line;

	(void)!tree_lost(tree, &lost);
	for (struct slice rest = buf_slice(&lost); slice_line(&rest, &line);) {
		(void)reterr_set(&event, -EBADMSG, "%.*s", (int)line.size, (const char *)line.data);
		report_event(tree->log, &event);
	}
}
