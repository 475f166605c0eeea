/* Parses and formats atom pointers and times. */
#include "codec/text.h"

#include <errno.h>
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/text/decimal.h"
#include "engine/engine.h"

int text_parse_time(const char *text, uint64_t *ret_ns)
{
	struct tm utc = {};
	uint64_t part_ns = 0;
	const char *at = strptime(text, "%Y-%m-%dT%H:%M:%S", &utc);

	if (!at)
		return -EINVAL;
	if (*at == '.') {
		at++;
		for (uint64_t unit = 100000000; *at >= '0' && *at <= '9' && unit; unit /= 10)
			part_ns += (uint64_t)(*at++ - '0') * unit;
	}
	if (strcmp(at, "Z") != 0)
		return -EINVAL;
	time_t seconds = timegm(&utc);
	if (seconds < 0)
		return -ERANGE;
	*ret_ns = (uint64_t)seconds * SECOND_NS + part_ns;
	return 0;
}

/* Skips through the last "atoms/" of a path, or each "../" of a link. */
static const char *skip_path(const char *text)
{
	static const char atoms[] = "atoms/";
	const char *found;

	while (strncmp(text, "../", 3) == 0)
		text += 3;
	while ((found = strstr(text, atoms)))
		text = found + strlen(atoms);
	return text;
}

int text_parse_pointer(const char *text, struct engine_pointer *ret)
{
	struct engine_pointer pointer;
	char name[UUID_TEXT_LENGTH + 1];

	text = skip_path(text);
	const size_t length = strcspn(text, "/");
	if (length > UUID_TEXT_LENGTH || text[length] != '/')
		return -EINVAL;
	memcpy(name, text, length);
	name[length] = '\0';
	int r = uuid_parse_typed(name, &pointer.segment);
	if (r < 0)
		return r;
	text += length + 1;
	r = decimal_take_digits(&text, &pointer.offset);
	if (r < 0)
		return r;
	if (*text && strcmp(text, ".json") != 0 && strcmp(text, ".frame") != 0)
		return -EINVAL;
	*ret = pointer;
	return 0;
}

char *text_pointer(const struct engine_pointer *pointer, char text[static TEXT_POINTER_LENGTH])
{
	char uuid[UUID_TEXT_LENGTH + 1];
	(void)snprintf(text, TEXT_POINTER_LENGTH, "%s/%" PRIu64,
		       uuid_format(&pointer->segment, uuid), pointer->offset);
	return text;
}
