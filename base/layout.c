/*
 * Encodes the layout in a store's UUID. LAYOUT_STANDARD has a random UUID of version 4.
 * LAYOUT_FILES has version 8 (custom, RFC 9562), followed by the digit 1.
 */
#include "base/layout.h"

#include <errno.h>
#include <string.h>

enum { VERSION_BYTE = 6, FILES_TAG = 0x81 };

int layout_parse(const char *name, enum layout *ret)
{
	if (strcmp(name, "standard") == 0)
		*ret = LAYOUT_STANDARD;
	else if (strcmp(name, "files") == 0)
		*ret = LAYOUT_FILES;
	else
		return -EINVAL;
	return 0;
}

enum layout layout_of(const struct uuid *store)
{
	return store->bytes[VERSION_BYTE] == FILES_TAG ? LAYOUT_FILES : LAYOUT_STANDARD;
}

void layout_encode(enum layout layout, struct uuid *store)
{
	if (layout == LAYOUT_FILES)
		store->bytes[VERSION_BYTE] = FILES_TAG;
}

int layout_new_uuid(enum layout layout, struct uuid *ret)
{
	int r = uuid_random(ret);
	if (r == 0)
		layout_encode(layout, ret);
	return r;
}
