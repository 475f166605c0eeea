/*
 * Whether the objects of a segment hold its bytes, and whether a bad one may be replaced. Audit,
 * repair, eviction, scrub and fsck choose only the ranges, the depth and their authority.
 */
#ifndef PROTOFS_CLOUD_VERIFY_VERIFY_H
#define PROTOFS_CLOUD_VERIFY_VERIFY_H

#include "cloud/backend/block_list.h"
#include "cloud/manifest/manifest.h"

enum verify_fault {
	FAULT_NONE,
	FAULT_CORRUPT,    /* no reader accepts the object */
	FAULT_UNSUMMED,   /* it differs from the store, and has lost its own checksum */
	FAULT_DIFFERS,    /* from the store, which may be at fault, since the object is intact */
	FAULT_UNCOMPARED, /* the store cannot read its own bytes */
	VERIFY_FAULTS
};

/* ---- walk.c. Pure ---- */

/* Follows the listing of one segment. */
struct verify_walk {
	struct uuid segment;
	uint64_t block_size;
	const struct segment_ranges *lost; /* these need no object */
	uint64_t covered;                  /* by the objects so far */
};

/* The first byte that still needs an object. */
uint64_t verify_next(const struct verify_walk *walk);
void verify_pass(struct verify_walk *walk, uint64_t to);
/* Passes OBJECT if it is valid and holds the next byte. Returns whether it did. */
bool verify_extend(struct verify_walk *walk, const struct block_object *object);
/* Whether OBJECT has a possible size and, if it is a block, is full or reaches byte LENGTH. */
bool verify_size(const struct verify_walk *walk, const struct block_object *object,
		 uint64_t length);

/* In these two, the segment has blocks up to byte FULL, and deltas from there on. */

/* The key for the next byte, where the bytes up to TO are missing. */
struct block_key verify_next_key(const struct verify_walk *walk, uint64_t full, uint64_t to);
/* Finds the bytes that KEY should hold. False if there are none, or all are lost. */
bool verify_range(const struct verify_walk *walk, uint64_t full, const struct block_key *key,
		  struct segment_range *ret);

/* ---- object.c ---- */

/* At any depth, an object without a checksum is compared with what the store reads. */
enum verify_depth {
	VERIFY_SIZE,      /* a HEAD */
	VERIFY_CHECKSUM,  /* ... whose checksum must be that of the bytes on this disk */
	VERIFY_EVICTABLE, /* ... and only an earlier eviction excuses the comparison */
	VERIFY_BYTES, /* one GET; evicted bytes must match the store's checksums of whole MiBs */
	VERIFY_ALL,   /* ... and the store reads the other evicted bytes, to verify them too */
};

enum verify_authority { VERIFY_UPLOADER, VERIFY_OFFLINE_OWNER, VERIFY_NON_OWNER };

enum verify_copy {
	COPY_LOCAL,
	COPY_FETCHED, /* from the cache, a peer, or the very object */
	COPY_BACKUP,  /* which matches the manifest's checksum */
	VERIFY_COPIES
};

/* A repair may have given corrupt local bytes new checksums, so the manifest's checksum decides. */
enum verify_rule { RULE_KEEP, RULE_IF_CONFIRMED, RULE_UNLESS_CONTRADICTED, RULE_REPLACE };

struct verify {
	struct verify_walk walk;
	struct segment_source *source;
	struct block_store *store;
	uint8_t *buffer; /* a block; both functions overwrite it */
	enum verify_depth depth;
	enum verify_authority authority;
	bool leaves_disk; /* corrupt local bytes are left to a scrub of the disk, which counts them */
	bool yields;      /* to reads, under the download limit */
};

/* Returns the fault of KEY, which should hold RANGE, or the remote's error. ERR explains UNCOMPARED. */
[[nodiscard]] int verify_object(const struct verify *v, const char *key,
				const struct segment_range *range, struct reterr *err);
enum verify_rule verify_rule(enum verify_authority authority, enum verify_fault fault,
			     enum verify_copy copy);
/* Applies that rule to an object that ends at TO, in the segment LISTED. -EPERM it must stay. */
[[nodiscard]] int verify_may_replace(const struct verify *v, enum verify_fault fault,
				     enum verify_copy copy, const struct manifest_segment *listed,
				     uint64_t to, struct reterr *err);

constexpr char VERIFY_ONLY_COPY[] =
	"it is kept, since its data is not on this disk: it may be the only copy";

#endif
