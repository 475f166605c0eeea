/* Searches of the directory entries: from an inode to one of its paths, and every name. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "tree/core.h"
#include "tree/layout.h"
#include "tree/links.h"

constexpr int DEPTH_MAX = 1024;
constexpr int NAME_HEADER_SIZE = 9;

bool path_entry(const struct item *item, struct dir_entry *ret, char ret_name[TREE_NAME_MAX + 1])
{
	if (key_type(item->key) != ITEM_NAME || item->value.size <= NAME_HEADER_SIZE ||
	    item->value.size > NAME_HEADER_SIZE + TREE_NAME_MAX)
		return false;
	const size_t size = item->value.size - NAME_HEADER_SIZE;
	*ret = (struct dir_entry){
		.hash = key_rest(item->key),
		.inode = load_le64(item->value.data),
		.mode = (uint32_t)item->value.data[8] << 12,
	};
	memcpy(ret_name, item->value.data + NAME_HEADER_SIZE, size);
	ret_name[size] = '\0';
	return ret->inode != 0;
}

void tree_set_layout(struct tree *tree, enum layout layout)
{
	atomic_store(&tree->layout, 1 + (unsigned)layout);
}

enum layout tree_layout(struct tree *tree)
{
	const unsigned set = atomic_load(&tree->layout);
	struct engine_stats stats;

	if (set)
		return (enum layout)(set - 1);
	engine_stats(tree->engine, &stats);
	return layout_of(&stats.store);
}

int tree_check_layout(struct tree *tree, enum layout layout, const char **ret_name)
{
	struct tree_attr attr;

	for (unsigned i = 0; (*ret_name = layout_reserved(layout, i)); i++) {
		const int r = tree_lookup(tree, TREE_TOP, *ret_name, &attr);
		if (r != -ENOENT)
			return r == 0 ? -EEXIST : r;
	}
	return 0;
}

const char *path_of_hidden(struct tree *tree, uint64_t root)
{
	if (root == TREE_INCOMING)
		return LAYOUT_DIRECTORY "/data";
	const char *path = root == TREE_NAMES ? LAYOUT_DIRECTORY "/atoms/in"
					      : LAYOUT_DIRECTORY "/space";
	return tree_layout(tree) != LAYOUT_STANDARD ? path : strchr(path, '/') + 1;
}

[[nodiscard]] static int find_entry(struct tree *tree, uint64_t number, struct found_link *ret)
{
	struct inode inode;

	if (tree_is_hidden(number)) {
		ret->directory = TREE_TOP;
		(void)memccpy(ret->name, path_of_hidden(tree, number), '\0', sizeof(ret->name));
		return 0;
	}
	const int r = index_inode(tree->index, number, &inode);
	return r < 0 ? r : links_find_one(tree->index, number, &inode, ret);
}

int tree_path(struct tree *tree, uint64_t inode, struct buf *ret)
{
	CLEANUP(buf_done) struct buf path = {.max = ret->max}, longer = {.max = ret->max};
	struct found_link entry;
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
		inode = entry.directory;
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
	struct dir_entry entry;
	char name[TREE_NAME_MAX + 1];

	return !path_entry(item, &entry, name) || visitor->fn(visitor->arg, name, entry.inode);
}

int tree_all_names(struct tree *tree, tree_name_fn *fn, void *arg)
{
	struct name_visitor visitor = {.fn = fn, .arg = arg};

	return index_all(tree->index, visit_name, &visitor);
}
