/* Infers the class of a segment whose record is lost, or was never copied. */
#ifndef PROTOFS_ENGINE_PART_CLASS_H
#define PROTOFS_ENGINE_PART_CLASS_H

#include "base/le.h"
#include "engine/engine.h"

/* The formats with which the file tree's segments begin. */
constexpr int CLASS_FORMAT_DATA = 0x82;
constexpr int CLASS_FORMAT_RUN = 0x83;
constexpr int CLASS_FORMAT_LOG = 0x85;

/*
 * HEADER holds the segment's first bytes, or zeros if they are unavailable. ENGINE_CLASS_RESTORED
 * means that the segment may belong to the tree, which treats an imported segment in the same way.
 */
static inline enum engine_class class_by_first_frame(
	const struct uuid *segment, const uint8_t header[static ENGINE_FRAME_HEADER_SIZE])
{
	const uint64_t size = load_le64(header);
	const uint8_t format = header[ENGINE_FRAME_HEADER_SIZE - 1];

	if (!uuid_is_ordered(segment))
		return format == ENGINE_FORMAT_SMALL_FILE ? ENGINE_CLASS_META
							  : ENGINE_CLASS_FOREIGN;
	if (size == 0 || size > ENGINE_FRAME_PAYLOAD_MAX)
		return ENGINE_CLASS_RESTORED;
	switch (format) {
	case CLASS_FORMAT_LOG:
		return ENGINE_CLASS_TREE_LOG;
	case CLASS_FORMAT_DATA:
		return ENGINE_CLASS_TREE_DATA;
	case CLASS_FORMAT_RUN:
		return ENGINE_CLASS_TREE_RUN;
	default:
		return format < ENGINE_FORMAT_OURS_MIN ? ENGINE_CLASS_FOREIGN
						       : ENGINE_CLASS_RESTORED;
	}
}

/*
 * The random UUID of a segment of ENGINE_CLASS_LOG ends in a hash of its other bytes. Unlike the
 * class, this mark survives every copy. Old segments may lack it.
 */
void class_mark_log(struct uuid *uuid);
bool class_is_marked_log(const struct uuid *uuid);

#endif
