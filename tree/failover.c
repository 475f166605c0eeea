/* The list of the last leaders, in an attribute of TREE_SPACE; see failover.h. */
#include "tree/failover.h"

#include <errno.h>
#include <string.h>

#include "base/le.h"
#include "tree/core.h"

static const char attribute[] = "protofs.leaders";

/* An entry is u64 term, u64 last inherited transaction. The oldest comes first. */
constexpr size_t ENTRY_SIZE = 16;
constexpr size_t LIST_SIZE_MAX = 64 * ENTRY_SIZE;

[[nodiscard]] static int read_list(struct tree *tree, struct buf *ret)
{
	const int r = tree_getxattr(tree, TREE_SPACE, attribute, ret);

	if (r < 0)
		return r == -ENODATA ? 0 : r;
	return ret->size % ENTRY_SIZE == 0 ? 0 : -EBADMSG;
}

int failover_note(struct tree *tree)
{
	CLEANUP(buf_done) struct buf list = {.max = LIST_SIZE_MAX + ENTRY_SIZE};
	uint8_t entry[ENTRY_SIZE];

	store_le64(entry, tree->options.term);
	store_le64(entry + 8, log_last_seq(tree->log));
	int r = read_list(tree, &list);
	if (r == 0)
		r = buf_append(&list, entry, sizeof(entry));
	if (r < 0)
		return r;
	const size_t skip = list.size > LIST_SIZE_MAX ? ENTRY_SIZE : 0;
	const struct slice value = {.data = list.data + skip, .size = list.size - skip};
	if (tree_set_space_xattr(tree, attribute, value) == 0)
		return 0;
	return tree_defer_space_xattr(tree, attribute, value); /* the disk is full */
}

int failover_last_kept(struct tree *former, struct tree *present, uint64_t *ret)
{
	CLEANUP(buf_done) struct buf old = {.max = LIST_SIZE_MAX};
	CLEANUP(buf_done) struct buf new = {.max = LIST_SIZE_MAX};
	size_t common = 0;

	mutex_lock(&present->log->follow_lock);
	const bool has_passed = present->log->seq > former->log->seq;
	mutex_unlock(&present->log->follow_lock);
	const int r = read_list(former, &old);
	if (r < 0)
		return r;
	if (read_list(present, &new) < 0)
		return -EAGAIN;
	if (old.size == 0)
		return -ENODATA;
	const uint8_t *own = old.data + old.size - ENTRY_SIZE;
	if (new.size == 0 || load_le64(new.data + new.size - ENTRY_SIZE) <= load_le64(own))
		return has_passed ? -ENODATA : -EAGAIN;
	while (common < new.size && memcmp(new.data + common, own, ENTRY_SIZE) != 0)
		common += ENTRY_SIZE;
	/* If the cluster lacks even the first transaction of that term, it lacks them all. */
	*ret = load_le64((common < new.size ? new.data + common + ENTRY_SIZE : own) + 8);
	return 0;
}
