/* The pass "inodes": validates each inode by itself, and builds the inode table. */
#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/compare.h"
#include "tree/check/passes.h"

struct check_inode *check_find(const struct check *check, uint64_t number)
{
	return SEARCH(&number, check->inodes, check->inode_count, compare_u64);
}

static bool is_valid(uint64_t number, const struct inode *inode)
{
	const uint32_t mode = inode->mode;

	if (tree_is_root(number))
		return S_ISDIR(mode);
	return inode->size <= FILE_SIZE_MAX &&
	       (S_ISREG(mode) || S_ISDIR(mode) || S_ISLNK(mode) || S_ISCHR(mode) || S_ISBLK(mode) ||
		S_ISFIFO(mode) || S_ISSOCK(mode));
}

[[nodiscard]] static int check_symlink(struct check *check, uint64_t number, uint64_t size)
{
	struct item_copy target;

	int r = index_get(check->tree->index, key_of(ITEM_TARGET, number, 0), &target);
	if (r < 0 && r != -ENOENT)
		return r;
	if (r < 0 || target.value.size != size)
		check_report(check, number, "is a symlink without a target of %" PRIu64 " bytes",
			     size);
	return 0;
}

/* Appends a row to the inode table. INODE is nullptr if the item does not decode. */
[[nodiscard]] static int add_inode(struct check *check, uint64_t number, const struct inode *inode)
{
	int r = array_reserve(&check->inodes, &check->inode_capacity, check->inode_count + 1,
			      sizeof(*check->inodes));
	if (r < 0)
		return r;
	struct check_inode *row = &check->inodes[check->inode_count++];
	*row = (struct check_inode){.number = number};
	if (!inode || !is_valid(number, inode)) {
		check_report(check, number, "is malformed");
		return 0;
	}
	row->type = (uint16_t)(inode->mode & S_IFMT);
	row->links = inode->links;
	return S_ISLNK(inode->mode) ? check_symlink(check, number, inode->size) : 0;
}

[[nodiscard]] static int add_root(struct check *check, uint64_t number)
{
	struct inode inode;

	int r = index_inode(check->tree->index, number, &inode);
	return r == 0 || r == -EBADMSG ? add_inode(check, number, r == 0 ? &inode : nullptr) : r;
}

static bool visit_inode(void *arg, const struct item *item)
{
	struct check *check = arg;
	const uint64_t number = item->key.object;
	struct inode inode;

	if (key_type(item->key) != ITEM_INODE)
		return true;
	if (number == 0 || number > TREE_SPACE || key_rest(item->key) != 0)
		check_report(check, number, "has an invalid key");
	else if (!tree_is_root(number))
		check->error = add_inode(check, number,
					 inode_parse(item->value, &inode) == 0 ? &inode : nullptr);
	return check->error == 0;
}

int check_inodes(struct check *check)
{
	/* The roots have the lowest and the highest numbers, so the table comes out sorted. */
	check->inode_count = 0;
	int r = add_root(check, TREE_TOP);
	if (r == 0)
		r = index_all(check->tree->index, visit_inode, check);
	for (uint64_t root = TREE_HIDDEN_MIN; r == 0 && tree_is_hidden(root); root++)
		r = add_root(check, root);
	return r;
}
