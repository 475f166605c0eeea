/*
 * The superblock: a store's identity, format version and feature bits. superblock.c has the format.
 * `protofs.conf` is a text rendering that ends with a spare copy.
 */
#ifndef PROTOFS_ENGINE_META_SUPERBLOCK_H
#define PROTOFS_ENGINE_META_SUPERBLOCK_H

#include <stddef.h>
#include <stdint.h>

#include "base/model/format_feature.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "engine/disk/path.h"

#define SUPERBLOCK_CONF_PATH "protofs.conf"

constexpr int SUPERBLOCK_COPY_COUNT = 2;
constexpr int SUPERBLOCK_CONF_SIZE_MAX = 4096;
constexpr int SUPERBLOCK_SEED_SIZE = 16;
constexpr int SUPERBLOCK_KEY_ID_SIZE = 16;
constexpr int SUPERBLOCK_VERSION =
	1; /* the one that this program writes, and the newest that it reads */

/* The feature bits that this program knows. */
constexpr uint64_t SUPERBLOCK_COMPAT_INHERITS = 1; /* started as a clone; permanent */
/* Mounts list the views in the top directory only once these hold data. */
constexpr uint64_t SUPERBLOCK_COMPAT_FILES = 2;
/* A clone of a chosen state, which neither follows its remote nor takes it over. */
constexpr uint64_t SUPERBLOCK_COMPAT_FIXED = 4;
/* A released store that is the owner only for a repair. */
constexpr uint64_t SUPERBLOCK_COMPAT_REPAIR = 8;
/* A clone that was once the owner, although its lineage does not name it. Permanent. */
constexpr uint64_t SUPERBLOCK_COMPAT_FORMER_OWNER = 16;
/* It has written an upload journal. Unless it is a clone, a missing one was lost. */
constexpr uint64_t SUPERBLOCK_COMPAT_UPLOADS = 32;
constexpr uint64_t SUPERBLOCK_RO_COMPAT_CLONE = 1; /* a clone, not taken over */
constexpr uint64_t SUPERBLOCK_RO_COMPAT_KNOWN = SUPERBLOCK_RO_COMPAT_CLONE;
/* The incompat bits are in base/model/format_feature.h. */

struct superblock {
	uint32_t version;
	uint64_t compat;    /* unknown bits: ignored */
	uint64_t ro_compat; /* unknown bits: the store may be read, not written */
	uint64_t incompat;  /* unknown bits: the store is refused */
	struct uuid store;
	uint64_t block_size;
	uint32_t node;
	uint8_t seed[SUPERBLOCK_SEED_SIZE]; /* random; older versions seed hash tables with it */
	uint64_t created_ns;
	uint8_t key_id[SUPERBLOCK_KEY_ID_SIZE]; /* with FEATURE_ENCRYPTED */
	struct disk_identity
		identity; /* of the directory in which the store was made or taken over */

	/* Not stored; set by superblock_read, ignored by superblock_write. */
	bool read_only;      /* an unknown ro_compat bit is set */
	unsigned bad_copies; /* 2: protofs.conf stood in. superblock_write repairs them */
};

/*
 * Fills RET for a new store on DISK: the current version, a random UUID and seed, DISK's identity.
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
 * -ENOTSUP a newer version or unknown incompat bits; RET is set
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
