/*
 * Encodes the layout in a store's UUID. LAYOUT_STANDARD has a random UUID of version 4.
 * The others have version 8 (custom, RFC 9562), followed by the digit 1.
 */
#include "base/model/layout.h"

#include <errno.h>
#include <string.h>

constexpr int VERSION_BYTE = 6;
constexpr int FILES_TAG = 0x81;

static const struct {
	const char *name, *reserved[7];
} layouts[] = {
	/* A file of an early version may be named .protofs, and keeps that name. */
	[LAYOUT_STANDARD] = {"standard", {"space", "wal", "atoms", "roots", ".ctl", "snap"}},
	[LAYOUT_FILES] = {"files", {LAYOUT_DIRECTORY}},
	[LAYOUT_RECORDS] = {"records", {LAYOUT_DIRECTORY, "atoms"}},
};

const char *layout_name(enum layout layout)
{
	return layouts[layout].name;
}

const char *layout_reserved(enum layout layout, unsigned index)
{
	return layouts[layout].reserved[index];
}

int layout_parse(const char *name, enum layout *ret)
{
	for (size_t i = 0; i < ARRAY_SIZE(layouts); i++) {
		if (strcmp(name, layouts[i].name) == 0) {
			*ret = (enum layout)i;
			return 0;
		}
	}
	return -EINVAL;
}

enum layout layout_of(const struct uuid *store)
{
	return store->bytes[VERSION_BYTE] == FILES_TAG ? LAYOUT_FILES : LAYOUT_STANDARD;
}

void layout_encode(enum layout layout, struct uuid *store)
{
	if (layout != LAYOUT_STANDARD)
		store->bytes[VERSION_BYTE] = FILES_TAG;
}

int layout_new_uuid(enum layout layout, struct uuid *ret)
{
	int r = uuid_random(ret);
	if (r == 0)
		layout_encode(layout, ret);
	return r;
}
