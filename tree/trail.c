/*
 * Finds a trail from the bottom up: first the entries and inodes that were written between the two
 * states, and then, a level at a time, the entries that lead to them. It follows only the paths of the
 * earlier state, because a path that differs in the later one contains a written entry.
 */
#include "tree/trail.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/compare.h"
#include "tree/links.h"

constexpr int KEYS_MAX = 1 << 19; /* in each set: 8 MiB */

struct search {
	struct tree_index *earlier, *later;
	trail_modified_fn *is_modified;
	void *arg;
	struct key_set *trail;
	/* The next level, as {parent, inode}. The parent of a file is unknown, and 0. */
	struct key_set wanted;
	uint64_t wanted_last, file_links;
	uint64_t object; /* whose versions are being scanned */
	bool in_both;    /* both states have it */
};

[[nodiscard]] static int add_key(struct key_set *set, struct key key)
{
	int r = set->count == KEYS_MAX ? -E2BIG : ARRAY_APPEND(set, keys, key);
	return r;
}

static int compare_keys(const void *a, const void *b)
{
	return key_compare(*(const struct key *)a, *(const struct key *)b);
}

static void sort_unique(struct key_set *set)
{
	size_t kept = 1;

	if (set->count == 0)
		return;
	SORT(set->keys, set->count, compare_keys);
	for (size_t i = 1; i < set->count; i++) {
		if (key_compare(set->keys[i], set->keys[kept - 1]) != 0)
			set->keys[kept++] = set->keys[i];
	}
	set->count = kept;
}

[[nodiscard]] static int want_links(struct search *search, uint64_t number)
{
	struct inode inode;

	if (tree_is_root(number) || number == search->wanted_last)
		return 0;
	search->wanted_last = number;
	int r = index_inode(search->earlier, number, &inode);
	if (r < 0 || inode.links == 0)
		return r;
	if (S_ISDIR(inode.mode))
		return add_key(&search->wanted, (struct key){inode.parent, number});
	search->file_links += inode.links;
	return add_key(&search->wanted, (struct key){0, number});
}

static int add_entry(void *arg, const struct item *entry)
{
	struct search *search = arg;

	if (tree_is_hidden(entry->key.object) && entry->key.object != TREE_NAMES)
		return 0;
	int r = add_key(search->trail, entry->key);
	return r < 0 ? r : want_links(search, entry->key.object);
}

[[nodiscard]] static int begin_object(struct search *search, uint64_t object)
{
	struct inode inode;

	int r = index_inode(search->earlier, object, &inode);
	if (r == 0)
		r = index_inode(search->later, object, &inode);
	search->object = object;
	search->in_both = r == 0;
	if (r < 0)
		return r == -ESTALE ? 0 : r;
	r = search->is_modified(search->arg, object);
	return r <= 0 ? r : want_links(search, object);
}

static int note_version(void *arg, const struct version *version)
{
	struct search *search = arg;
	const struct key key = version->item.key;

	if (version->seq > search->later->at)
		return 0;
	int r = key.object == search->object ? 0 : begin_object(search, key.object);
	return r == 0 && search->in_both && key_type(key) == ITEM_NAME
		       ? add_entry(search, &version->item)
		       : r;
}

/* Adds the entries of the wanted inodes, with one search for each parent. */
[[nodiscard]] static int climb(struct search *search)
{
	struct key_set level = search->wanted;
	uint64_t *inodes = calloc(level.count, sizeof(*inodes));
	int r = inodes ? 0 : -ENOMEM;

	search->wanted = (struct key_set){};
	sort_unique(&level);
	for (size_t i = 0; r == 0 && i < level.count;) {
		struct link_query query = {.inodes = inodes, .directory = level.keys[i].object};
		while (i < level.count && level.keys[i].object == query.directory)
			inodes[query.count++] = level.keys[i++].sub;
		query.links = query.directory ? query.count : search->file_links;
		r = links_find(search->earlier, &query, add_entry, search);
	}
	free(inodes);
	free(level.keys);
	return r;
}

int trail_find(struct tree_index *one, struct tree_index *other, trail_modified_fn *fn, void *arg,
	       struct key_set *ret)
{
	struct search search = {.earlier = one->at < other->at ? one : other,
				.later = one->at < other->at ? other : one,
				.is_modified = fn,
				.arg = arg,
				.trail = ret};
	const struct selection written = {
		.from.object = TREE_TOP, .to = KEY_LAST, .after = search.earlier->at};

	*ret = (struct key_set){};
	int r = index_select(search.later, &written, note_version, &search);
	while (r == 0 && search.wanted.count > 0)
		r = climb(&search);
	free(search.wanted.keys);
	sort_unique(ret);
	return r;
}

size_t trail_seek(const struct key_set *trail, uint64_t directory)
{
	return array_lower_bound(trail->keys, trail->count, sizeof(*trail->keys), &directory,
				 compare_u64);
}
