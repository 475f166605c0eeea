/* Encodes and recognizes the UUIDs of remnants. */
#include "base/model/remnant.h"

#include "base/hash.h"
#include "base/le.h"

constexpr int VERSION = 8;
constexpr int VERSION_OFFSET = 6;
constexpr int LOOSE = 8;
constexpr int MARK_OFFSET = 12;

constexpr uint64_t KEY_MASK = ~((uint64_t)0xff << 8 * VERSION_OFFSET);

static uint32_t mark_of(const struct uuid *uuid)
{
	const struct hash hash = hash_of(uuid->bytes, MARK_OFFSET);

	return load_le32(hash.bytes);
}

uint64_t remnant_key(const struct uuid *remnant)
{
	return load_le64(remnant->bytes) & KEY_MASK;
}

uint64_t remnant_key_of_origin(const struct uuid *origin)
{
	const struct hash hash = hash_of(origin->bytes, sizeof(origin->bytes));

	return load_le64(hash.bytes) & KEY_MASK;
}

int remnant_uuid(const struct uuid *origin, bool loose, struct uuid *ret)
{
	const int r = uuid_random(ret);
	if (r < 0)
		return r;
	const int random = ret->bytes[VERSION_OFFSET] % LOOSE;
	store_le64(ret->bytes, remnant_key_of_origin(origin));
	ret->bytes[VERSION_OFFSET] = (uint8_t)(VERSION << 4 | (loose ? LOOSE : 0) | random);
	store_le32(ret->bytes + MARK_OFFSET, mark_of(ret));
	return 0;
}

bool uuid_is_remnant(const struct uuid *uuid)
{
	return uuid->bytes[VERSION_OFFSET] >> 4 == VERSION &&
	       load_le32(uuid->bytes + MARK_OFFSET) == mark_of(uuid);
}

bool uuid_is_loose_remnant(const struct uuid *uuid)
{
	return uuid_is_remnant(uuid) && uuid->bytes[VERSION_OFFSET] & LOOSE;
}

bool uuid_is_remnant_of(const struct uuid *uuid, const struct uuid *origin)
{
	return uuid_is_remnant(uuid) && remnant_key(uuid) == remnant_key_of_origin(origin);
}
