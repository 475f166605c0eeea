/* The input is a name, a newline, and that file of .protofs/data. What parses lies within its range. */
#include <stdint.h>

#include "base/invariant.h"
#include "base/model/remnant.h"
#include "codec/pack_file.h"
#include "codec/point_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_index(const struct uuid *segment, struct slice file, const struct pack_name *name)
{
	struct pack_entry entry;
	struct slice skipped;

	while (pack_entry_parse(segment, file, name, &entry) == 0) {
		invariant(entry.frame.offset >= name->from && entry.frame.size < name->to);
		invariant(entry.frame.offset + ENGINE_FRAME_HEADER_SIZE + entry.frame.size <=
			  name->to);
		invariant(slice_take(&file, pack_entry_size(segment), &skipped) == 0);
	}
}

static void check_pack(struct slice file, const struct pack_name *name)
{
	const struct segment_range range = {.from = name->from, .to = name->to};
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	invariant(name->to - name->from <= PACK_WINDOW);
	if (pack_verify(file, &range, &lost) == 0)
		invariant(file.size >= name->to - name->from + pack_trailer_size(lost.count));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(point_file_done) struct point_file point = {};
	struct slice file = {.data = data, .size = size}, line;
	char text[PACK_NAME_SIZE] = {};
	struct pack_name name;
	struct uuid segment = {};

	if (!slice_line(&file, &line) || line.size >= sizeof(text))
		return 0;
	if (size % 2)
		invariant(remnant_uuid(&(struct uuid){}, true, &segment) == 0);
	memcpy(text, line.data, line.size);
	if (!pack_name_parse(text, &name))
		(void)point_file_parse_checked(file, &point);
	else if (name.is_index)
		check_index(&segment, file, &name);
	else
		check_pack(file, &name);
	return 0;
}
