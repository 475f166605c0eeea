/* Generation, parsing and formatting of UUIDs. */
#include "base/uuid.h"

#include <ctype.h>
#include <errno.h>
#include <sys/random.h>

#include "base/hex.h"

int uuid_random(struct uuid *ret)
{
	struct uuid uuid;
	if (getrandom(uuid.bytes, sizeof(uuid.bytes), 0) != (ssize_t)sizeof(uuid.bytes))
		return errno ? -errno : -EIO;
	uuid.bytes[6] = (uint8_t)((uuid.bytes[6] & 0x0f) | 0x40);
	uuid.bytes[8] = (uint8_t)((uuid.bytes[8] & 0x3f) | 0x80);
	*ret = uuid;
	return 0;
}

int uuid_after(const struct uuid *last, uint64_t now_ms, struct uuid *ret)
{
	struct uuid uuid;
	uint64_t last_ms = 0;

	int r = uuid_random(&uuid);
	if (r < 0)
		return r;
	for (unsigned i = 0; i < 6; i++)
		last_ms = last_ms << 8 | last->bytes[i];
	if (now_ms <= last_ms)
		now_ms = last_ms + 1;
	for (unsigned i = 0; i < 6; i++)
		uuid.bytes[i] = (uint8_t)(now_ms >> (40 - 8 * i));
	uuid.bytes[6] = (uint8_t)((uuid.bytes[6] & 0x0f) | 0x70);
	*ret = uuid;
	return 0;
}

static bool is_dash(unsigned position)
{
	return position == 8 || position == 13 || position == 18 || position == 23;
}

int uuid_take(const char **text, struct uuid *ret)
{
	struct uuid uuid = {{}};
	unsigned digits = 0;

	for (unsigned i = 0; i < UUID_TEXT_LENGTH; i++) {
		if (is_dash(i)) {
			if ((*text)[i] != '-')
				return -EINVAL;
			continue;
		}
		int value = hex_digit((*text)[i]); /* stops at a NUL: it is no digit */
		if (value < 0)
			return -EINVAL;
		uint8_t *byte = &uuid.bytes[digits / 2];
		*byte = (uint8_t)(*byte << 4 | value);
		digits++;
	}
	*text += UUID_TEXT_LENGTH;
	*ret = uuid;
	return 0;
}

int uuid_parse(const char *text, struct uuid *ret)
{
	struct uuid uuid;

	if (uuid_take(&text, &uuid) < 0 || *text != '\0')
		return -EINVAL;
	*ret = uuid;
	return 0;
}

int uuid_parse_typed(const char *text, struct uuid *ret)
{
	char plain[UUID_TEXT_LENGTH + 1];
	const bool dashes = strchr(text, '-') != nullptr;
	unsigned length = 0;

	for (; *text && length < UUID_TEXT_LENGTH; length++) {
		bool missing = !dashes && is_dash(length);
		plain[length] = missing ? '-' : (char)tolower((unsigned char)*text++);
	}
	plain[length] = '\0';
	return *text ? -EINVAL : uuid_parse(plain, ret);
}

char *uuid_format(const struct uuid *uuid, char text[static UUID_TEXT_LENGTH + 1])
{
	static const char hex[] = "0123456789abcdef";
	unsigned digits = 0;

	for (unsigned i = 0; i < UUID_TEXT_LENGTH; i++) {
		if (is_dash(i)) {
			text[i] = '-';
			continue;
		}
		uint8_t byte = uuid->bytes[digits / 2];
		text[i] = hex[digits % 2 ? byte & 15 : byte >> 4];
		digits++;
	}
	text[UUID_TEXT_LENGTH] = '\0';
	return text;
}
