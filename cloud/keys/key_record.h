/*
 * A key record says which key object is current, and which ones are retired. The bucket holds it
 * encrypted, so a holder of the master key can authenticate a key object without its passphrase.
 * Nothing here does I/O.
 */
#ifndef PROTOFS_CLOUD_KEYS_KEY_RECORD_H
#define PROTOFS_CLOUD_KEYS_KEY_RECORD_H

#include "cloud/keys/key_object.h"

constexpr int KEY_RETIRED_MAX = 64; /* older objects are forgotten, and then count as unknown */
constexpr int KEY_RECORD_SIZE_MAX = 24 + KEY_OBJECT_SIZE + KEY_RETIRED_MAX * KEY_CHECKSUM_SIZE;

enum key_record_state {
	KEY_RECORD_NONE,    /* no key object is known */
	KEY_RECORD_CURRENT, /* OBJECT belongs in the bucket */
	/* A passphrase that cannot be verified may have replaced OBJECT, so it is never uploaded. */
	KEY_RECORD_IN_DOUBT,
};

struct key_record {
	enum key_record_state state;
	uint64_t generation; /* grows with each passphrase; 0: only OBJECT is known */
	struct key_object object;
	size_t retired_count;
	uint8_t retired[KEY_RETIRED_MAX][KEY_CHECKSUM_SIZE]; /* oldest first */
};

enum key_verdict { KEY_CURRENT, KEY_RETIRED, KEY_FORGED, KEY_UNKNOWN };

enum key_verdict key_record_judge(const struct key_record *record, const struct key_object *object);
/* Whether A is known to be later than B. */
bool key_record_supersedes(const struct key_record *a, const struct key_record *b);

/* A record of generation 0. */
struct key_record key_record_of(const struct key_object *object);
void key_record_retire(struct key_record *record, const struct key_object *object);
/* Begins the next generation: retires the current object, and makes OBJECT current. */
void key_record_advance(struct key_record *record, const struct key_object *object);

/* Returns the size. RECORD must have an object. */
size_t key_record_encode(const struct key_record *record,
			 uint8_t bytes[static KEY_RECORD_SIZE_MAX]);
/* -EBADMSG. */
[[nodiscard]] int key_record_parse(struct slice in, struct key_record *ret);

#endif
