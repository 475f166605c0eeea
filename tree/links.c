/*
 * The block summaries say where the entries of an inode may be. Runs of earlier versions have none,
 * so the search starts where it usually ends: most files are created soon after their directory.
 */
#include "tree/links.h"

#include <errno.h>

constexpr int NEAR_INODES = 1 << 14;

struct search {
	struct tree_index *index;
	link_fn *fn;
	void *arg;
	uint64_t left;
	struct key found; /* the last result */
};

/* The scan skips blocks, so only lookups can tell whether VERSION and its directory are current. */
static int report_if_current(void *arg, const struct version *version)
{
	struct search *search = arg;
	const struct key key = version->item.key;
	struct item_copy current;
	struct inode directory;

	if (key_compare(key, search->found) == 0)
		return 0;
	int r = index_inode(search->index, key.object, &directory);
	if (r == 0)
		r = index_get(search->index, key, &current);
	if (r != 0)
		return r == -ESTALE || r == -ENOENT ? 0 : r;
	if (load_le64(current.value.data) != load_le64(version->item.value.data))
		return 0;
	search->found = key;
	r = search->fn(search->arg, &(struct item){.key = key, .value = current.value});
	return r < 0 ? r : --search->left == 0;
}

/* Searches the directories with the numbers [FIRST, LAST]. */
[[nodiscard]] static int search_in(struct search *search, const struct link_query *query,
				   uint64_t first, uint64_t last)
{
	const struct selection selection = {.from = key_of(ITEM_NAME, first, 0),
					    .to = key_of(ITEM_NAME, last, ITEM_REST_MAX),
					    .inodes = query->inodes,
					    .inode_count = query->count};

	return search->left > 0 ? index_select(search->index, &selection, report_if_current, search)
				: 0;
}

int links_find(struct tree_index *index, const struct link_query *query, link_fn *fn, void *arg)
{
	struct search search = {.index = index, .fn = fn, .arg = arg, .left = query->links};
	const uint64_t first = query->inodes[0], last = query->inodes[query->count - 1];
	const uint64_t near = first > NEAR_INODES ? first - NEAR_INODES : TREE_TOP;

	if (query->directory)
		return search_in(&search, query, query->directory, query->directory);
	int r = search_in(&search, query, near, last);
	if (r == 0)
		r = search_in(&search, query, TREE_TOP, near - 1);
	return r < 0 ? r : search_in(&search, query, last + 1, TREE_INODE_MAX);
}
