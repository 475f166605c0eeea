/* The mark in the UUID of a segment of atoms. */
#include "engine/part/class.h"

constexpr int MARK_OFFSET = 12;

void class_mark_log(struct uuid *uuid)
{
	store_le32(uuid->bytes + MARK_OFFSET, (uint32_t)hash64_of(uuid->bytes, MARK_OFFSET));
}

bool class_is_marked_log(const struct uuid *uuid)
{
	return load_le32(uuid->bytes + MARK_OFFSET) ==
	       (uint32_t)hash64_of(uuid->bytes, MARK_OFFSET);
}
