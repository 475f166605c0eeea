/*
 * The record is an extended attribute of TREE_INCOMING: the point's time, the root's number
 * and its offset as u64, and the UUID of its segment.
 *
 * The marks share an attribute of TREE_SPACE: one byte for the restore, and then the format features
 * as u64, unless there are none. Versions up to 0.7.0 cannot read the longer form, and then neither
 * collect atoms nor serve a copy.
 */
#include "fs/pack/record.h"

#include <errno.h>

#include "base/model/format_feature.h"
#include "tree/hidden.h"
#include "tree/tree.h"

static const char attribute[] = "protofs.imported";
static const char mark_attribute[] = "protofs.restore_incomplete";

constexpr int RECORD_SIZE = 40;
constexpr int MARKS_SIZE = 9;

struct marks {
	bool incomplete;
	uint64_t features;
};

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

static int marks_load(struct tree *tree, struct marks *ret)
{
	CLEANUP(buf_done) struct buf value = {.max = MARKS_SIZE};

	*ret = (struct marks){};
	const int r = tree_getxattr(tree, TREE_SPACE, mark_attribute, &value);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	if (value.size != 1 && value.size != MARKS_SIZE)
		return -EBADMSG;
	ret->incomplete = value.data[0] != 0;
	ret->features = value.size == MARKS_SIZE ? load_le64(value.data + 1) : 0;
	return ret->features & ~format_features_marked() ? -ENOTSUP : 0;
}

static int marks_save(struct tree *tree, const struct marks *marks)
{
	uint8_t value[MARKS_SIZE] = {marks->incomplete};

	store_le64(value + 1, marks->features);
	return tree_set_space_xattr(
		tree, mark_attribute,
		(struct slice){.data = value, .size = marks->features ? MARKS_SIZE : 1});
}

int restore_mark_load(struct tree *tree)
{
	struct marks marks;

	const int r = marks_load(tree, &marks);
	return r < 0 ? r : marks.incomplete;
}

int restore_mark_save(struct tree *tree, bool incomplete)
{
	struct marks marks;

	/* A restore must be able to record its loss in a tree whose old marks are among that loss. */
	const int r = marks_load(tree, &marks);
	if (r < 0 && r != -ENOTSUP && r != -EBADMSG && !tree_is_damaged(tree))
		return r;
	marks.incomplete = incomplete;
	return marks_save(tree, &marks);
}

int feature_mark_load(struct tree *tree, uint64_t *ret)
{
	struct marks marks = {};

	const int r = format_features_marked() ? marks_load(tree, &marks) : 0;
	if (r == 0)
		*ret = marks.features;
	return r;
}

int feature_mark_add(struct tree *tree, uint64_t features)
{
	struct marks marks;

	features &= format_features_marked();
	if (features == 0)
		return 0;
	const int r = marks_load(tree, &marks);
	if (r < 0 || (features & ~marks.features) == 0)
		return r;
	marks.features |= features;
	return marks_save(tree, &marks);
}
