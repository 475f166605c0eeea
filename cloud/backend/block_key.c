/* Parses and formats object keys. Each key has exactly one valid spelling. */
#include "cloud/backend/block_key.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "base/text/decimal.h"

/* Exactly DIGITS digits, of a number up to MAX. */
static bool take_number(const char **text, unsigned digits, uint64_t max, uint64_t *ret)
{
	const char *begin = *text;
	return decimal_take_digits(text, ret) == 0 && *text == begin + digits && *ret <= max;
}

static bool take_range(const char **text, struct block_key *key)
{
	const uint64_t max = BLOCK_STORE_SIZE_MAX;
	return take_number(text, BLOCK_KEY_RANGE_DIGITS, max, &key->from) && text_skip(text, "-") &&
	       take_number(text, BLOCK_KEY_RANGE_DIGITS, max, &key->to) && key->from < key->to;
}

static bool take_key(const char **text, struct block_key *key)
{
	const unsigned digits = BLOCK_KEY_POSITION_DIGITS;
	if (text_skip(text, BLOCK_KEY_SEGMENTS)) {
		if (uuid_take(text, &key->segment) < 0 || !text_skip(text, "/") ||
		    !take_number(text, digits, BLOCK_KEY_POSITION_MAX, &key->position))
			return false;
		key->kind = BLOCK_KEY_BLOCK;
		if (!text_skip(text, "+"))
			return true;
		key->kind = BLOCK_KEY_DELTA;
		return take_range(text, key);
	}
	if (text_skip(text, BLOCK_KEY_INDEXES)) {
		key->kind = BLOCK_KEY_INDEX;
		return uuid_take(text, &key->segment) >= 0 && text_skip(text, "/") &&
		       take_number(text, digits, BLOCK_KEY_POSITION_MAX, &key->position);
	}
	if (text_skip(text, BLOCK_KEY_MANIFESTS)) {
		key->kind = BLOCK_KEY_ROOT;
		return take_number(text, digits, BLOCK_KEY_POSITION_MAX, &key->position);
	}
	if (text_skip(text, BLOCK_KEY_KEYS)) {
		key->kind = BLOCK_KEY_WRAPPED;
		return take_number(text, digits, BLOCK_KEY_POSITION_MAX, &key->position);
	}
	if (text_skip(text, BLOCK_KEY_RECORDS)) {
		key->kind = BLOCK_KEY_RECORD;
		return take_number(text, digits, BLOCK_KEY_POSITION_MAX, &key->position);
	}
	if (text_skip(text, BLOCK_KEY_PROBES)) {
		key->kind = BLOCK_KEY_PROBE;
		return take_number(text, digits, BLOCK_KEY_POSITION_MAX, &key->position);
	}
	key->kind = BLOCK_KEY_OWNER;
	return text_skip(text, "owner");
}

int block_key_parse(const char *text, struct block_key *ret)
{
	struct block_key key = {.kind = BLOCK_KEY_BLOCK};
	if (!take_key(&text, &key) || *text != '\0')
		return -EINVAL;
	if (ret)
		*ret = key;
	return 0;
}

char *block_key_format(const struct block_key *key, char text[static BLOCK_KEY_MAX + 1])
{
	char uuid[UUID_TEXT_LENGTH + 1];
	int length = 0;

	(void)uuid_format(&key->segment, uuid);
	switch (key->kind) {
	case BLOCK_KEY_BLOCK:
		length = snprintf(text, BLOCK_KEY_MAX + 1, BLOCK_KEY_SEGMENTS "%s/%020" PRIu64,
				  uuid, key->position);
		break;
	case BLOCK_KEY_DELTA:
		length = snprintf(text, BLOCK_KEY_MAX + 1,
				  BLOCK_KEY_SEGMENTS "%s/%020" PRIu64 "+%010" PRIu64 "-%010" PRIu64,
				  uuid, key->position, key->from, key->to);
		break;
	case BLOCK_KEY_INDEX:
		length = snprintf(text, BLOCK_KEY_MAX + 1, BLOCK_KEY_INDEXES "%s/%020" PRIu64, uuid,
				  key->position);
		break;
	case BLOCK_KEY_ROOT:
		length = snprintf(text, BLOCK_KEY_MAX + 1, BLOCK_KEY_MANIFESTS "%020" PRIu64,
				  key->position);
		break;
	case BLOCK_KEY_WRAPPED:
		length = snprintf(text, BLOCK_KEY_MAX + 1, BLOCK_KEY_KEYS "%020" PRIu64,
				  key->position);
		break;
	case BLOCK_KEY_RECORD:
		length = snprintf(text, BLOCK_KEY_MAX + 1, BLOCK_KEY_RECORDS "%020" PRIu64,
				  key->position);
		break;
	case BLOCK_KEY_PROBE:
		length = snprintf(text, BLOCK_KEY_MAX + 1, BLOCK_KEY_PROBES "%020" PRIu64,
				  key->position);
		break;
	case BLOCK_KEY_OWNER:
		length = snprintf(text, BLOCK_KEY_MAX + 1, "owner");
		break;
	}
	invariant(length > 0 && length <= BLOCK_KEY_MAX);
	return text;
}

char *block_key_of_block(const struct uuid *segment, uint64_t position,
			 char text[static BLOCK_KEY_MAX + 1])
{
	const struct block_key key = {
		.kind = BLOCK_KEY_BLOCK, .segment = *segment, .position = position};
	return block_key_format(&key, text);
}

char *block_key_of_index(const struct uuid *segment, uint64_t end,
			 char text[static BLOCK_KEY_MAX + 1])
{
	const struct block_key key = {
		.kind = BLOCK_KEY_INDEX, .segment = *segment, .position = end};
	return block_key_format(&key, text);
}

char *block_key_of_manifest(uint64_t n, char text[static BLOCK_KEY_MAX + 1])
{
	return block_key_format(&(struct block_key){.kind = BLOCK_KEY_ROOT, .position = n}, text);
}

int block_check_key(const char *key, struct reterr *err)
{
	if (block_key_parse(key, nullptr) == 0)
		return 0;
	return reterr_set(err, -EINVAL, "invalid block key \"%.100s\"", key);
}

int block_check_size(const char *key, size_t size, struct reterr *err)
{
	if (size <= BLOCK_STORE_OBJECT_MAX)
		return 0;
	return reterr_set(err, -EFBIG, "%.100s: %zu bytes exceed the maximum block size", key,
			  size);
}
