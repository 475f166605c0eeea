/*
 * The encoding of an update: the u64 numbers below in their order, then NAME, OTHER_NAME and an unused
 * text, each with a NUL, and then AUTHOR and DATA. The upper half of CALLER is the size of AUTHOR, which is
 * sent only if all members have format 9. An update passes only between members, and is never stored.
 */
#include <errno.h>
#include <string.h>

#include "tree/update/update.h"

/* clang-format off */
enum number {
	KIND, SLOT, REGISTRATION, SEQUENCE, INODE, OTHER, OFFSET, OTHER_OFFSET, SIZE, SNAPSHOT, FLAGS, UMASK,
	WRITE_FLAGS, CALLER, ATTR_MODE, ATTR_UID, ATTR_GID, ATTR_DEVICE, ATTR_SIZE, ATTR_ATIME, ATTR_MTIME, NUMBERS
};
/* clang-format on */

[[nodiscard]] static int append_text(struct buf *out, const char *text, size_t length_max)
{
	const size_t length = text ? strlen(text) : 0;

	return length > length_max ? -ENAMETOOLONG : buf_append(out, text ? text : "", length + 1);
}

int update_encode(const struct update *update, struct buf *out)
{
	const uint64_t numbers[NUMBERS] = {
		[KIND] = update->kind,
		[SLOT] = update->slot,
		[REGISTRATION] = update->registration,
		[SEQUENCE] = update->sequence,
		[INODE] = update->inode,
		[OTHER] = update->other,
		[OFFSET] = update->offset,
		[OTHER_OFFSET] = update->other_offset,
		[SIZE] = update->size,
		[FLAGS] = update->flags,
		[SNAPSHOT] = update->snapshot,
		[WRITE_FLAGS] = update->write_flags,
		[UMASK] = update->umask,
		[CALLER] = (uint64_t)update->author.size << 32 | update->uid,
		[ATTR_MODE] = update->attr.mode,
		[ATTR_UID] = update->attr.uid,
		[ATTR_GID] = update->attr.gid,
		[ATTR_DEVICE] = update->attr.device,
		[ATTR_SIZE] = update->attr.size,
		[ATTR_ATIME] = (uint64_t)update->attr.atime_ns,
		[ATTR_MTIME] = (uint64_t)update->attr.mtime_ns,
	};
	uint8_t bytes[sizeof(numbers)];

	for (size_t i = 0; i < NUMBERS; i++)
		store_le64(bytes + i * sizeof(*numbers), numbers[i]);
	int r = update->data.size > UPDATE_DATA_MAX ? -EFBIG
						    : buf_append(out, bytes, sizeof(bytes));
	if (r == 0)
		r = append_text(out, update->name, TREE_NAME_MAX);
	if (r == 0)
		r = append_text(out, update->other_name, TREE_NAME_MAX);
	if (r == 0)
		r = append_text(out, "", 0);
	if (r == 0)
		r = buf_append(out, update->author.data, update->author.size);
	return r < 0 ? r : buf_append(out, update->data.data, update->data.size);
}

[[nodiscard]] static int take_text(struct slice *in, size_t length_max, const char **ret)
{
	const uint8_t *end = in->size ? memchr(in->data, '\0', in->size) : nullptr;
	struct slice text;

	if (!end || (size_t)(end - in->data) > length_max ||
	    slice_take(in, (size_t)(end - in->data) + 1, &text) < 0)
		return -EBADMSG;
	*ret = (const char *)text.data;
	return 0;
}

int update_decode(struct slice bytes, struct update *ret)
{
	uint64_t numbers[NUMBERS];

	for (size_t i = 0; i < NUMBERS; i++)
		if (slice_take_le64(&bytes, &numbers[i]) < 0)
			return -EBADMSG;
	if (numbers[KIND] >= UPDATE_KINDS || numbers[SLOT] >= UPDATE_SLOTS)
		return -EBADMSG;
	struct update update = {
		.kind = numbers[KIND],
		.slot = (uint32_t)numbers[SLOT],
		.registration = numbers[REGISTRATION],
		.sequence = numbers[SEQUENCE],
		.inode = numbers[INODE],
		.other = numbers[OTHER],
		.offset = numbers[OFFSET],
		.other_offset = numbers[OTHER_OFFSET],
		.size = numbers[SIZE],
		.flags = (uint32_t)numbers[FLAGS],
		.snapshot = numbers[SNAPSHOT],
		.write_flags = (uint32_t)numbers[WRITE_FLAGS],
		.umask = (uint32_t)numbers[UMASK],
		.uid = (uint32_t)numbers[CALLER],
		.attr = {.mode = (uint32_t)numbers[ATTR_MODE],
			 .uid = (uint32_t)numbers[ATTR_UID],
			 .gid = (uint32_t)numbers[ATTR_GID],
			 .device = (uint32_t)numbers[ATTR_DEVICE],
			 .size = numbers[ATTR_SIZE],
			 .atime_ns = (int64_t)numbers[ATTR_ATIME],
			 .mtime_ns = (int64_t)numbers[ATTR_MTIME]},
	};
	if (take_text(&bytes, TREE_NAME_MAX, &update.name) < 0 ||
	    take_text(&bytes, TREE_NAME_MAX, &update.other_name) < 0 ||
	    take_text(&bytes, TREE_NAME_MAX, &(const char *){nullptr}) < 0 ||
	    slice_take(&bytes, numbers[CALLER] >> 32, &update.author) < 0 ||
	    bytes.size > UPDATE_DATA_MAX)
		return -EBADMSG;
	if (update.kind == UPDATE_MAKE && bytes.size > 0 && bytes.data[bytes.size - 1] != '\0')
		return -EBADMSG;
	update.data = bytes;
	*ret = update;
	return 0;
}
