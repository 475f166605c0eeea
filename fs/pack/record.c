/*
 * The record is an extended attribute of TREE_INCOMING: the point's time, the root's number
 * and its offset as u64, and the UUID of its segment.
 *
 * The mark of a restore is the first byte of an attribute of TREE_SPACE.
 */
#include "fs/pack/record.h"

#include <errno.h>

#include "tree/hidden.h"
#include "tree/tree.h"

static const char attribute[] = "protofs.imported";
static const char mark_attribute[] = "protofs.restore_incomplete";

constexpr int RECORD_SIZE = 40;
constexpr int MARK_SIZE_MAX = 9;

int import_record_load(struct tree *tree, struct import_record *ret)
{
	CLEANUP(buf_done) struct buf value = {.max = RECORD_SIZE};

	*ret = (struct import_record){};
	int r = tree_getxattr(tree, TREE_INCOMING, attribute, &value);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	if (value.size != RECORD_SIZE)
		return -EBADMSG;
	ret->point_ns = load_le64(value.data);
	ret->root_seq = load_le64(value.data + 8);
	ret->root.offset = load_le64(value.data + 16);
	memcpy(ret->root.segment.bytes, value.data + 24, sizeof(struct uuid));
	return 0;
}

int import_record_save(struct tree *tree, const struct import_record *record)
{
	uint8_t value[RECORD_SIZE];

	store_le64(value, record->point_ns);
	store_le64(value + 8, record->root_seq);
	store_le64(value + 16, record->root.offset);
	memcpy(value + 24, record->root.segment.bytes, sizeof(struct uuid));
	return tree_setxattr(tree, TREE_INCOMING, attribute, value, sizeof(value), 0);
}

int restore_mark_load(struct tree *tree)
{
	CLEANUP(buf_done) struct buf value = {.max = MARK_SIZE_MAX};

	const int r = tree_getxattr(tree, TREE_SPACE, mark_attribute, &value);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	return value.size > 0 ? value.data[0] != 0 : -EBADMSG;
}

int restore_mark_save(struct tree *tree, bool incomplete)
{
	const uint8_t value = incomplete;

	return tree_set_space_xattr(tree, mark_attribute,
				    (struct slice){.data = &value, .size = 1});
}
