/*
 * The files in which .protofs/data shows the bytes [FROM, TO) of a segment. Integers are
 * little-endian, and names have them as 12 decimal digits, so that they sort by offset.
 *
 * FROM-TO.pack   the bytes, with zeros for lost ones
 *                all lost ranges of the segment (segment_ranges_encode)
 *                16  the segment's UUID
 *                 8  FROM
 *                16  XXH3-128 of all before it
 *
 * FROM-TO.index  8 bytes for each atom, whose payload is a file of its own:
 *                 3  the offset of its frame, minus FROM. The frame ends at the next one, or at TO
 *                 1  its format
 *                 4  the first bytes of the XXH3-128 of the UUID, the u64 offset and the frame
 *                The index of a remnant (base/model/remnant.h) adds the name of the atom's file:
 *                16  a UUID: the origin's for a file in atoms/, its own for a table in .log/
 *                 8  the offset in that segment
 */
#ifndef PROTOFS_CODEC_PACK_FILE_H
#define PROTOFS_CODEC_PACK_FILE_H

#include "base/segment_ranges.h"
#include "engine/engine.h"

/* The bytes of a pack, and the starts of an index's frames, lie in one aligned window. */
constexpr int PACK_WINDOW = 4 << 20;
constexpr int PACK_FILE_SIZE_MAX = PACK_WINDOW + (1 << 20);
constexpr int PACK_ENTRY_SIZE = 8;
constexpr int PACK_ENTRY_SIZE_MAX = 32;
constexpr int PACK_INDEX_SIZE_MAX = 4 * PACK_WINDOW; /* a frame has at least 9 bytes */
constexpr int PACK_NAME_SIZE = 48;

struct pack_name {
	uint64_t from, to;
	bool is_index;
};

/* Whether the piece [FROM, TO) ends within its window, so that a longer one can supersede it. */
static inline bool pack_is_partial(uint64_t from, uint64_t to)
{
	return from / PACK_WINDOW == to / PACK_WINDOW;
}

char *pack_name_format(const struct pack_name *name, char text[static PACK_NAME_SIZE]);
bool pack_name_parse(const char *text, struct pack_name *ret);

size_t pack_trailer_size(size_t lost_count);
/* Completes FILE, which holds the bytes of RANGE. */
[[nodiscard]] int pack_seal(const struct segment_range *range, const struct segment_ranges *lost,
			    struct buf *file);
/* -EBADMSG unless FILE is the pack of RANGE. Adds its lost ranges to LOST. */
[[nodiscard]] int pack_verify(struct slice file, const struct segment_range *range,
			      struct segment_ranges *lost);

struct pack_entry {
	struct engine_frame frame;
	uint32_t checksum;
	struct engine_pointer file;
};

size_t pack_entry_size(const struct uuid *segment);
[[nodiscard]] int pack_entry_append(const struct uuid *segment, const struct pack_entry *entry,
				    uint64_t from, struct buf *index);
/* Decodes the entry at the start of IN, which includes the next one if there is any. -EBADMSG. */
[[nodiscard]] int pack_entry_parse(const struct uuid *segment, struct slice in,
				   const struct pack_name *index, struct pack_entry *ret);
/* Computes the checksum of FRAME, whose payload READ supplies. */
[[nodiscard]] int pack_entry_checksum(const struct uuid *segment, const struct engine_frame *frame,
				      engine_source_fn *read, void *arg, uint32_t *ret);

#endif
