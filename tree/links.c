/*
 * The block summaries say where the entries of an inode may be. Runs of earlier versions have none,
 * so the search starts where it usually ends: most files are created soon after their directory.
 */
#include "tree/links.h"

#include <errno.h>
#include <sys/stat.h>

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

struct single {
	uint64_t inode;
	struct found_link *link;
};

static int take_link(void *arg, const struct item *entry)
{
	constexpr int HEADER_SIZE = 9;
	struct found_link *link = ((struct single *)arg)->link;

	link->directory = entry->key.object;
	link->slot = key_rest(entry->key);
	*(char *)mempcpy(link->name, entry->value.data + HEADER_SIZE,
			 entry->value.size - HEADER_SIZE) = '\0';
	return 0;
}

static bool take_if_single(void *arg, const struct item *entry)
{
	return load_le64(entry->value.data) != ((struct single *)arg)->inode ||
	       take_link(arg, entry) != 0;
}

int links_find_one(struct tree_index *index, uint64_t number, const struct inode *inode,
		   struct found_link *ret)
{
	const uint64_t first = (uint64_t)(inode->flags >> INODE_HINT_SHIFT) << INODE_SLOT_SHIFT;
	const uint64_t last = first + (UINT64_C(1) << INODE_SLOT_SHIFT) - 1;
	const struct link_query query = {.inodes = &number,
					 .count = 1,
					 .directory = S_ISDIR(inode->mode) ? inode->parent : 0,
					 .links = 1};
	struct single single = {number, ret};

	ret->directory = 0;
	int r = inode->parent ? index_range(index, key_of(ITEM_NAME, inode->parent, first),
					    key_of(ITEM_NAME, inode->parent, last), take_if_single,
					    &single)
			      : 0;
	if (r == 0 && ret->directory == 0)
		r = links_find(index, &query, take_link, &single);
	return r < 0 ? r : ret->directory ? 0 : -ENOENT;
}
