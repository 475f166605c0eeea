/*
 * The superblock: a store's identity, format number and flags. superblock.c has the format.
 * `protofs.conf` is a text rendering that ends with a spare copy.
 */
#ifndef PROTOFS_ENGINE_META_SUPERBLOCK_H
#define PROTOFS_ENGINE_META_SUPERBLOCK_H

#include <stddef.h>
#include <stdint.h>

#include "base/model/format.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "engine/disk/path.h"

#define SUPERBLOCK_CONF_PATH "protofs.conf"

constexpr int SUPERBLOCK_COPY_COUNT = 2;
constexpr int SUPERBLOCK_CONF_SIZE_MAX = 4096;
constexpr int SUPERBLOCK_SEED_SIZE = 16;
constexpr int SUPERBLOCK_KEY_ID_SIZE = 16;

/* What the store is, or has been. The file has three words for them; see superblock.c. */
enum superblock_flag : uint64_t {
	SUPERBLOCK_INHERITS = 1, /* it started as a clone */
	SUPERBLOCK_FILES =
		2, /* mounts list the views in the top directory only once these hold data */
	SUPERBLOCK_FIXED = 4,  /* a clone of a chosen state, which neither follows nor takes over */
	SUPERBLOCK_REPAIR = 8, /* a released store that is the owner only for a repair */
	SUPERBLOCK_FORMER_OWNER =
		16, /* a clone that was once the owner, although its lineage does not name it */
	SUPERBLOCK_UPLOADS =
		32, /* it has had an upload journal. Unless it is a clone, a missing one was lost */
	SUPERBLOCK_CLONE = 1 << 16,                 /* not taken over, and so read-only */
	SUPERBLOCK_REMOTE = UINT64_C(1) << 32,      /* parts may be evicted */
	SUPERBLOCK_COMPRESSED = UINT64_C(16) << 32, /* of the bucket, like the next */
	SUPERBLOCK_ENCRYPTED = UINT64_C(32) << 32,
	SUPERBLOCK_LOST = UINT64_C(64) << 32,       /* segments have had lost ranges */
	SUPERBLOCK_FORMAT_8 = UINT64_C(8192) << 32, /* stands in for that number */
};

struct superblock {
	uint32_t format;
	uint64_t flags;
	struct uuid store;
	uint64_t block_size;
	uint32_t node;
	uint8_t seed[SUPERBLOCK_SEED_SIZE]; /* random, and unused */
	uint64_t created_ns;
	uint8_t key_id[SUPERBLOCK_KEY_ID_SIZE]; /* with SUPERBLOCK_ENCRYPTED */
	struct disk_identity
		identity; /* of the directory in which the store was made or taken over */

	/* Not stored; set by superblock_read, ignored by superblock_write. */
	unsigned bad_copies; /* 2: protofs.conf stood in. superblock_write repairs them */
};

/*
 * Fills RET for a new store on DISK: the current format, a random UUID and seed, DISK's identity.
 * The errors of getrandom(2) and of the disk.
 */
[[nodiscard]] int superblock_init(struct disk *disk, uint64_t block_size, uint32_t node,
				  uint64_t created_ns, struct superblock *ret);

/*
 * Replaces the file, both copies, atomically and durably, then protofs.conf. A crash leaves the old
 * file or the new one. Returns 0 or the disk's error; ERR names the file.
 */
[[nodiscard]] int superblock_write(struct disk *disk, const struct superblock *sb,
				   struct reterr *err);

/* Rewrites protofs.conf unless it renders SB. */
[[nodiscard]] int superblock_update_conf(struct disk *disk, const struct superblock *sb);

/*
 * Reads the first copy that verifies, or else that in protofs.conf.
 * -ENOENT  not a store
 * -EBADMSG neither copy verifies; -EIO if one of them is unreadable
 * -ENOTSUP a newer format; RET is set
 */
[[nodiscard]] int superblock_read(struct disk *disk, struct superblock *ret, struct reterr *err);

/*
 * 0 if the file exists, or -ENOENT. Called before locking, to leave no lock file in a directory
 * that is not a store.
 */
[[nodiscard]] int superblock_exists(struct disk *disk, struct reterr *err);

/*
 * The codec of one copy. superblock_decode: 0, -ENODATA short, -EBADMSG, or -ENOTSUP with RET set.
 */
void superblock_encode(const struct superblock *sb, uint8_t bytes[static SUPERBLOCK_COPY_SIZE]);
[[nodiscard]] int superblock_decode(struct slice in, struct superblock *ret, struct reterr *err);
/* The same for the copy in the TEXT of protofs.conf. It has no seed, so RET gets a new one. */
[[nodiscard]] int superblock_decode_conf(struct slice text, struct superblock *ret,
					 struct reterr *err);

#endif
