/* A key object, a key record, a recovery key, and the key that a joining member receives. */
#include <stdint.h>
#include <string.h>

#include "base/hash.h"
#include "base/invariant.h"
#include "base/le.h"
#include "base/text/utf8.h"
#include "cloud/keys/key_object.h"
#include "store/config/bucket_format.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void parse_object(struct slice in)
{
	struct key_object object;

	if (key_object_parse(in, &object) < 0)
		return;
	invariant(object.cost >= KEY_COST_MIN && object.cost <= KEY_COST_MAX);
	invariant(in.size == KEY_OBJECT_SIZE && memcmp(object.bytes, in.data, in.size) == 0);
}

/* No mutation would get past the checksum. */
static void parse_with_checksum(const uint8_t *data)
{
	uint8_t bytes[KEY_OBJECT_SIZE];

	memcpy(bytes, data, sizeof(bytes));
	invariant(key_object_set_checksum(bytes) == 0);
	parse_object((struct slice){.data = bytes, .size = KEY_OBJECT_SIZE});
}

static void parse_record(struct slice in)
{
	uint8_t bytes[2 * KEY_RECORD_SIZE_MAX], encoded[KEY_RECORD_SIZE_MAX];
	struct key_record record;

	if (in.size < sizeof(uint64_t) || in.size > sizeof(bytes))
		return;
	memcpy(bytes, in.data, in.size);
	store_le64(bytes, hash64_of(bytes + sizeof(uint64_t), in.size - sizeof(uint64_t)));
	if (key_record_parse((struct slice){.data = bytes, .size = in.size}, &record) < 0)
		return;
	const size_t size = key_record_encode(&record, encoded);
	invariant(size == in.size && memcmp(encoded, bytes, size) == 0);
}

/* The printed form means the same key, and is the only one without capitals or filler. */
static void parse_recovery_key(struct slice secret)
{
	char text[RECOVERY_KEY_TEXT_SIZE];
	const struct slice printed = {.data = (const uint8_t *)text, .size = sizeof(text) - 1};
	struct master_key key, again;

	if (recovery_key_parse(secret, &key) < 0)
		return;
	(void)recovery_key_format(&key, text);
	invariant(recovery_key_parse(printed, &again) == 0);
	invariant(memcmp(key.bytes, again.bytes, sizeof(key.bytes)) == 0);
	invariant(secret.size > printed.size ||
		  strncasecmp(text, (const char *)secret.data, printed.size) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice in = {.data = data, .size = size};
	struct bucket_format format;

	parse_object(in);
	if (size >= KEY_OBJECT_SIZE)
		parse_with_checksum(data);
	parse_record(in);
	parse_recovery_key(utf8_trim(in));
	if (bucket_format_take(&in, &format, nullptr) == 0)
		invariant(in.size == 0 || !memchr(in.data, '\0', in.size));
	return 0;
}
