/* Formats sizes with binary prefixes. */
#include "base/text/text_size.h"

#include <stdio.h>

#include "base/attr.h"

char *text_size(uint64_t bytes, char text[static TEXT_SIZE_LENGTH])
{
	static const char *const units[] = {"KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
	if (bytes < 1024) {
		(void)snprintf(text, TEXT_SIZE_LENGTH, "%u B", (unsigned)bytes);
		return text;
	}
	double value = (double)bytes / 1024;
	size_t unit = 0;
	while (value >= 1023.95 && unit + 1 < ARRAY_SIZE(units)) {
		value /= 1024;
		unit++;
	}
	(void)snprintf(text, TEXT_SIZE_LENGTH, "%.1f %s", value, units[unit]);
	return text;
}
