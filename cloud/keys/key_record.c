/*
 * A key record:
 *
 *   offset size
 *        0    8  XXH3-64 of all that follows
 *        8    8  generation
 *       16    8  flags: 1 in doubt, which only a store's copy can be
 *       24  128  the current key object
 *      152  16n  the checksums of retired key objects, oldest first
 */
#include "cloud/keys/key_record.h"

#include <errno.h>
#include <string.h>

#include "base/hash.h"
#include "base/invariant.h"
#include "base/le.h"

constexpr int AT_GENERATION = 8;
constexpr int AT_FLAGS = 16;
constexpr int AT_OBJECT = 24;
constexpr int AT_RETIRED = AT_OBJECT + KEY_OBJECT_SIZE;
constexpr int FLAG_IN_DOUBT = 1;

static bool is_retired(const struct key_record *record, const struct key_object *object)
{
	for (size_t i = 0; i < record->retired_count; i++)
		if (memcmp(record->retired[i], key_object_checksum(object), KEY_CHECKSUM_SIZE) == 0)
			return true;
	return false;
}

enum key_verdict key_record_judge(const struct key_record *record, const struct key_object *object)
{
	if (record->state == KEY_RECORD_NONE)
		return KEY_UNKNOWN;
	if (key_object_equal(&record->object, object))
		return KEY_CURRENT;
	if (is_retired(record, object))
		return KEY_RETIRED;
	return key_object_same_salt(&record->object, object) ? KEY_FORGED : KEY_UNKNOWN;
}

bool key_record_supersedes(const struct key_record *a, const struct key_record *b)
{
	if (a->state == KEY_RECORD_NONE || key_record_judge(b, &a->object) == KEY_RETIRED)
		return false;
	if (b->state == KEY_RECORD_NONE || key_record_judge(a, &b->object) == KEY_RETIRED)
		return true;
	return a->generation > b->generation;
}

struct key_record key_record_of(const struct key_object *object)
{
	return (struct key_record){.state = KEY_RECORD_CURRENT, .object = *object};
}

void key_record_retire(struct key_record *record, const struct key_object *object)
{
	if (is_retired(record, object))
		return;
	if (record->retired_count == KEY_RETIRED_MAX) {
		record->retired_count--;
		memmove(record->retired, record->retired + 1,
			record->retired_count * KEY_CHECKSUM_SIZE);
	}
	memcpy(record->retired[record->retired_count++], key_object_checksum(object),
	       KEY_CHECKSUM_SIZE);
}

void key_record_advance(struct key_record *record, const struct key_object *object)
{
	if (record->state != KEY_RECORD_NONE)
		key_record_retire(record, &record->object);
	record->state = KEY_RECORD_CURRENT;
	record->object = *object;
	record->generation++;
}

size_t key_record_encode(const struct key_record *record, uint8_t bytes[static KEY_RECORD_SIZE_MAX])
{
	const size_t size = AT_RETIRED + record->retired_count * KEY_CHECKSUM_SIZE;

	invariant(record->state != KEY_RECORD_NONE && record->retired_count <= KEY_RETIRED_MAX);
	store_le64(bytes + AT_GENERATION, record->generation);
	store_le64(bytes + AT_FLAGS, record->state == KEY_RECORD_IN_DOUBT ? FLAG_IN_DOUBT : 0);
	memcpy(bytes + AT_OBJECT, record->object.bytes, KEY_OBJECT_SIZE);
	memcpy(bytes + AT_RETIRED, record->retired, size - AT_RETIRED);
	store_le64(bytes, hash64_of(bytes + AT_GENERATION, size - AT_GENERATION));
	return size;
}

int key_record_parse(struct slice in, struct key_record *ret)
{
	struct slice rest = in, head, object;
	struct key_record record = {};

	if (slice_take(&rest, AT_OBJECT, &head) < 0 ||
	    slice_take(&rest, KEY_OBJECT_SIZE, &object) < 0 || rest.size > sizeof(record.retired) ||
	    rest.size % KEY_CHECKSUM_SIZE != 0)
		return -EBADMSG;
	const uint64_t flags = load_le64(head.data + AT_FLAGS);
	if (load_le64(head.data) != hash64_of(in.data + AT_GENERATION, in.size - AT_GENERATION) ||
	    flags > FLAG_IN_DOUBT || key_object_parse(object, &record.object) < 0)
		return -EBADMSG;
	record.state = flags == FLAG_IN_DOUBT ? KEY_RECORD_IN_DOUBT : KEY_RECORD_CURRENT;
	record.generation = load_le64(head.data + AT_GENERATION);
	record.retired_count = rest.size / KEY_CHECKSUM_SIZE;
	memcpy(record.retired, in.data + AT_RETIRED, rest.size);
	*ret = record;
	return 0;
}
