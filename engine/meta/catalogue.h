/*
 * The segment catalogue, which lets a store open without reading its parts: an append-only file of
 * checksummed records, in which a segment's last record wins. catalogue_format.c has the format.
 *
 * Threads: put, mark and counts are thread-safe; open, heal, close, create and rebuild are not.
 */
#ifndef PROTOFS_ENGINE_META_CATALOGUE_H
#define PROTOFS_ENGINE_META_CATALOGUE_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/uuid.h"
#include "engine/disk.h"

#define CATALOGUE_PATH "catalogue"
constexpr char CATALOGUE_MIRROR_PATH[] = "catalogue.mirror";

/* Segment numbers are 1..2^25-1: they are a field of the mount's node ids. */
constexpr uint32_t CATALOGUE_NUMBER_MAX = ((uint32_t)1 << 25) - 1;

enum catalogue_state : uint8_t {
	CATALOGUE_OPEN = 1,    /* an open part begins at part_start: scan it after a crash */
	CATALOGUE_SEALED = 2,  /* all its parts are sealed */
	CATALOGUE_REMOVED = 3, /* its files may still exist */
	/* Removed with its files. Not reported at open, and the number is free again. */
	CATALOGUE_FORGOTTEN = 4,
};

enum catalogue_flags : uint8_t {
	CATALOGUE_INHERITED = 1, /* see segment/origin.h, also for the next flag */
	CATALOGUE_REMOTE = 2,    /* parts may be evicted (evict.c) */
	CATALOGUE_BEGUN = 4,     /* OPEN: the open part has held durable bytes (background.c) */
	CATALOGUE_FILELESS = 8,  /* imported, without live auxiliary files */
};

struct catalogue_record {
	struct uuid uuid;
	uint32_t number; /* 1..CATALOGUE_NUMBER_MAX, changed only by engine_renumber() */
	uint32_t node;
	uint32_t epoch;
	uint8_t class; /* enum engine_class */
	enum catalogue_state state;
	uint8_t flags;       /* enum catalogue_flags */
	uint64_t length;     /* sealed: of the stream; open: part_start */
	uint64_t durable;    /* open: a length that was durable, or 0 */
	uint64_t part_start; /* of the open part; sealed: of the last one */
	uint64_t created_ns;
	uint64_t modified_ns;
	uint64_t born_root;
	uint64_t frames_next; /* end of the last complete frame below length */
};

struct catalogue;

/* Makes an empty catalogue, durably. -EEXIST if there is one; the disk's errors. */
[[nodiscard]] int catalogue_create(struct disk *disk, const struct uuid *store);

/*
 * Opens the catalogue, and calls EACH with every segment's last record, REMOVED included, by
 * number. An error of EACH fails the open. A torn tail is truncated, or ignored if READ_ONLY.
 * The mirror stands in for what the file has lost.
 *  -ENOENT   no catalogue
 *  -EBADMSG  corrupt; ERR has the offset. RET is set but read-only, and EACH saw what verifies
 * RET is nullptr after any other failure.
 */
typedef int catalogue_each_fn(void *arg, const struct catalogue_record *record);
[[nodiscard]] int catalogue_open(struct disk *disk, const struct uuid *store, bool read_only,
				 catalogue_each_fn *each, void *arg, struct reterr *err,
				 struct catalogue **ret);

/*
 * Appends RECORD durably, in call order; concurrent callers share a flush. The file is compacted at
 * 4 times its live size, and rewritten after a failed write or flush.
 *  -EIO      the rewrite failed too; until a later call succeeds, a crash may resurrect RECORD
 *  -ENOSPC   the same on a full disk. OPEN records fail first, so open parts can still be sealed
 *  -EINVAL   RECORD is invalid, or its number belongs to another segment
 *  -EROFS    read-only or corrupt
 */
[[nodiscard]] int catalogue_put(struct catalogue *c, const struct catalogue_record *record,
				struct reterr *err);
/*
 * The same for records of one state, which share a flush and the result. More than CATALOGUE_GROUP_MAX
 * rewrite the file.
 */
constexpr int CATALOGUE_GROUP_MAX = 64;
[[nodiscard]] int catalogue_put_all(struct catalogue *c, const struct catalogue_record *records,
				    size_t count, struct reterr *err);

/*
 * Appends a clean-shutdown mark, unless the last record is one. Bit rot in the preceding record
 * then reads as corruption, not as a torn write. Also discards the remains of failed puts. Errors
 * as for catalogue_put.
 */
[[nodiscard]] int catalogue_mark(struct catalogue *c, struct reterr *err);

/* Records in the file and segments in it. */
void catalogue_counts(struct catalogue *c, uint64_t *ret_records, uint64_t *ret_live);

/*
 * Whether the open found a torn tail. Bit rot in the last record looks the same, so a segment's
 * record may then be stale.
 */
[[nodiscard]] bool catalogue_was_torn(const struct catalogue *c);

/* Whether the open needed the mirror. That may lag, so the tail then also counts as torn. */
[[nodiscard]] bool catalogue_was_restored(const struct catalogue *c);

/* Rewrites the catalogue and its mirror unless they agree, and keeps the mirror from then on. */
[[nodiscard]] int catalogue_heal(struct catalogue *c, struct reterr *err);

/*
 * Rewrites the catalogue unless its header counts all records. The loss of its last sectors then
 * reads as corruption, even if that takes the mark too. Best effort. No other call may be running.
 */
void catalogue_checkpoint(struct catalogue *c);

/* Frees C and writes nothing. Accepts nullptr. No other call may be running. */
void catalogue_close(struct catalogue *c);

/*
 * Replaces the catalogue by one of these COUNT records, atomically and durably, for `fsck
 * --repair`. No catalogue of this store may be open. -EINVAL if a uuid or a number occurs twice, or
 * a record breaks a rule of the format.
 */
[[nodiscard]] int catalogue_rebuild(struct disk *disk, const struct uuid *store,
				    const struct catalogue_record *records, size_t count,
				    struct reterr *err);

#endif
