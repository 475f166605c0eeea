/*
 * Object keys. This is the only code that builds or validates them, so no other string ever becomes
 * a path or a URL.
 */
#ifndef PROTOFS_CLOUD_BACKEND_BLOCK_KEY_H
#define PROTOFS_CLOUD_BACKEND_BLOCK_KEY_H

#include <stdint.h>

#include <protofs/block_store.h>

#include "base/uuid.h"

/* Key prefixes: of blocks and deltas, the atom index, manifests, key objects, key records and probes. */
#define BLOCK_KEY_SEGMENTS "wal/"
#define BLOCK_KEY_INDEXES "index/"
#define BLOCK_KEY_MANIFESTS "roots/"
#define BLOCK_KEY_KEYS "keys/"
#define BLOCK_KEY_RECORDS "keylog/"
#define BLOCK_KEY_PROBES "probes/"

enum block_key_kind {
	BLOCK_KEY_BLOCK,   /* wal/<uuid>/<position> */
	BLOCK_KEY_DELTA,   /* wal/<uuid>/<position>+<from>-<to> */
	BLOCK_KEY_ROOT,    /* roots/<n> */
	BLOCK_KEY_OWNER,   /* owner */
	BLOCK_KEY_WRAPPED, /* keys/<n> */
	BLOCK_KEY_RECORD,  /* keylog/<n> */
	BLOCK_KEY_PROBE,   /* probes/<n> */
	BLOCK_KEY_INDEX,   /* index/<uuid>/<end> */
};

constexpr int BLOCK_KEY_POSITION_DIGITS = 20;
constexpr int BLOCK_KEY_RANGE_DIGITS = 10;
constexpr int BLOCK_KEY_DEPTH_MAX = 3; /* components between slashes */

/* The largest valid position or manifest number. */
constexpr uint64_t BLOCK_KEY_POSITION_MAX = (uint64_t)1 << 62;

struct block_key {
	enum block_key_kind kind;
	struct uuid segment;
	uint64_t position; /* offset in the segment, or manifest number */
	/* Of a delta, relative to position: from < to <= BLOCK_STORE_SIZE_MAX. block_key_parse makes them 0 for other kinds. */
	uint64_t from, to;
};

/* -EINVAL unless TEXT is a key in its only spelling. RET may be nullptr. */
[[nodiscard]] int block_key_parse(const char *text, struct block_key *ret);

/*
 * Writes the key and a NUL; returns TEXT. KEY must be one that block_key_parse could have returned.
 */
char *block_key_format(const struct block_key *key, char text[static BLOCK_KEY_MAX + 1]);
char *block_key_of_block(const struct uuid *segment, uint64_t position,
			 char text[static BLOCK_KEY_MAX + 1]);
char *block_key_of_index(const struct uuid *segment, uint64_t end,
			 char text[static BLOCK_KEY_MAX + 1]);
char *block_key_of_manifest(uint64_t n, char text[static BLOCK_KEY_MAX + 1]);

/* Argument checks shared by all backends. -EINVAL KEY is malformed. */
[[nodiscard]] int block_check_key(const char *key, struct reterr *err);
/* -EFBIG SIZE exceeds the largest object. */
[[nodiscard]] int block_check_size(const char *key, size_t size, struct reterr *err);

#endif
