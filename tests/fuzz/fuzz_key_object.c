/* A key object, a recovery key, and the key that a joining member receives. */
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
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

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice in = {.data = data, .size = size};
	const struct slice secret = key_secret_trim(in);
	char text[RECOVERY_KEY_TEXT_SIZE];
	struct bucket_format format;
	struct master_key key;

	parse_object(in);
	if (size >= KEY_OBJECT_SIZE)
		parse_with_checksum(data);
	if (recovery_key_parse(secret, &key) == 0)
		invariant(memcmp(recovery_key_format(&key, text), secret.data, secret.size) == 0);
	if (bucket_format_take(&in, &format, NULL) == 0)
		invariant(in.size == 0 || !memchr(in.data, '\0', in.size));
	return 0;
}
