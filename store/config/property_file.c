/* The file is two sets of properties, followed by the XXH3-128 of their text in hexadecimal. */
#include "store/config/property_file.h"

#include <errno.h>
#include <string.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/io.h"

constexpr int FILE_SIZE_MAX = 16 << 10;

static const char *checksum(const uint8_t *data, size_t size,
			    char text[static HASH_TEXT_LENGTH + 1])
{
	const struct hash hash = hash_of(data, size);

	return hash_format(&hash, text);
}

int property_file_load(const char *store, struct property_file *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = FILE_SIZE_MAX};
	struct property_file file = {.exists = true};
	char sum[HASH_TEXT_LENGTH + 1];

	*ret = (struct property_file){};
	const int r = io_load(store, PROPERTY_FILE, &text, nullptr);
	if (r < 0)
		return r;
	struct slice rest = buf_slice(&text);
	if (property_set_take(&rest, &file.values) < 0 ||
	    property_set_take(&rest, &file.lines) < 0 || rest.size < HASH_TEXT_LENGTH ||
	    memcmp(rest.data, checksum(text.data, text.size - rest.size, sum), HASH_TEXT_LENGTH) !=
		    0)
		return -EBADMSG;
	*ret = file;
	return 0;
}

int property_file_save(const char *store, const struct property_file *file, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = FILE_SIZE_MAX};
	char sum[HASH_TEXT_LENGTH + 1];

	int r = property_set_print(&file->values, &text);
	if (r == 0)
		r = property_set_print(&file->lines, &text);
	if (r == 0)
		r = buf_printf(&text, "%s\n", checksum(text.data, text.size, sum));
	return r < 0 ? reterr_set(err, r, "out of memory")
		     : io_save(store, PROPERTY_FILE, text.data, text.size, err);
}

void property_file_take_lines(struct property_file *file, const struct property_set *lines,
			      uint64_t time_ms, bool saved_since)
{
	struct property_set seen = *lines;

	for (enum property_id id = 0; file->exists && id < PROPERTY_COUNT; id++) {
		const struct property *before = &file->lines.of[id], *now = &lines->of[id];
		struct property *stored = &file->values.of[id];
		/* Deleting a stale line only tidies up. */
		const bool edited =
			now->stamp ? !before->stamp || strcmp(before->value, now->value) != 0
				   : *before->value && strcmp(before->value, stored->value) == 0;

		if (!edited || (saved_since && stored->stamp > time_ms))
			continue;
		if (!property_shortens(id, now->value, &file->values))
			property_change(stored, now->value, time_ms);
		else if (now->stamp)
			seen.of[id] = *before;
	}
	property_set_fill(&file->values, lines);
	file->lines = seen;
}
