/*
 * A backup directory. It consists of plain files, laid out like a copy of a mount's views.
 *
 *   roots/current   the recovery point (codec/point_file.h), plus "point_time", "store", "lineage",
 *                   "bookmark" and "encrypted". An old backup has only the root, "segments"
 *                   and "point_time"
 *   roots/spare     a copy of it
 *   roots/encrypted empty. A backup is plaintext and holds no key, but notes that its store encrypts
 *                   its bucket, so that a restored store does not upload plaintext by mistake
 *   roots/store     the UUID of the store that was copied last; created first
 *   wal/<uuid>      a segment, byte for byte
 *   wal/<uuid>.sum  its checksums (codec/checksum_file.h)
 *   before-loss-*   earlier states (see backup_preserve())
 *
 * `protofs backup` creates an empty .sum before a segment's first byte, and updates it once the
 * data is durable. So if roots/store exists, bytes beyond the checksums stem from an interrupted
 * backup and are ignored. In a manual copy they are restored.
 *
 * Unlisted segments stem from an interrupted backup. They are not restored, and the next backup
 * deletes them. A manual copy has point files instead of a list (codec/point_file.h); without any,
 * all its segments count.
 *
 * A reader also accepts the root as `current`, `space_root` or `space/space_root`, the segments in
 * space/ or in the directory itself, and a copy of a mount that has its views in .protofs/.
 */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_DIR_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_DIR_H

#include <errno.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/model/layout.h"
#include "base/model/lineage.h"
#include "base/os/file_owner.h"
#include "base/reterr.h"
#include "base/uuid.h"
#include "codec/checksum_file.h"
#include "codec/point_file.h"

#define BACKUP_DIR_PRESERVED "before-loss-"
constexpr int BACKUP_DIR_PRESERVED_SIZE = sizeof(BACKUP_DIR_PRESERVED) + 20;

/* Where a recovery point comes from. */
struct backup_origin {
	struct uuid store;
	struct lineage lineage;
	uint64_t bookmark; /* one that the store has (base/model/bookmark.h), or 0 */
};

struct backup_dir {
	const char *path;   /* borrowed */
	int top;            /* locked: shared for reading, exclusive for writing */
	int segments;       /* the directory of the segment files */
	bool made;          /* by `protofs backup`, not by hand */
	bool of_mount;      /* a recursive copy of a mount, so other names are ordinary files */
	bool in_space;      /* SEGMENTS is space/, which holds no ordinary files */
	enum layout layout; /* of the original store, if recorded */
	bool unfinished;    /* no backup has completed: roots/current is missing */
	uint64_t time_ns;   /* of the backup; 0 if not recorded */
	bool of_follower;   /* as in struct point_file */
	bool encrypted;     /* when writing, the caller may set it */
	bool has_store;     /* STORE is known */
	struct uuid store;
	struct lineage lineage; /* has only STORE in an older backup, and is empty in a manual copy */
	uint64_t bookmark;      /* left in STORE; 0: none */
	/* The subdirectory in which the state is set aside, or "". A commit leaves it unchanged. */
	char preserved[BACKUP_DIR_PRESERVED_SIZE];
	bool has_list;   /* LIST is known */
	struct buf list; /* of struct uuid, sorted */
	/* Sorted by UUID. Time 0: the copy records none, or backup_dir_choose_point() is due. */
	struct point_file point;
	const char *record;   /* the file that has the root and LIST: roots/current or its spare */
	struct reterr damage; /* if set, what is wrong with roots/current */
};

/* Whether the error R of a read means a damaged file, rather than a problem of this process. */
static inline bool backup_dir_is_damage(int r)
{
	return r == -EIO || r == -EBADMSG || r == -EUCLEAN || r == -ENODATA;
}

/*
 * For reading. Waits for a running backup. -ENOENT there is no such directory; -EINVAL it is a store;
 * -ERR_WRONG_BACKUP_KIND see portable_copy.h; -EBUSY the wait has timed out.
 */
[[nodiscard]] int backup_dir_open(const char *path, struct backup_dir *ret, struct reterr *err);
/*
 * Opens or creates PATH for writing the data of USER. Waits for all other commands that use it.
 * -ENOTEMPTY it has unrelated files; -EEXIST it is a bucket; -EBUSY the wait has timed out.
 */
[[nodiscard]] int backup_dir_make(const char *path, struct file_owner user, struct backup_dir *ret,
				  struct reterr *err);
/* Marks a new DIR as a backup of STORE. Call it before any segment is written. */
[[nodiscard]] int backup_dir_begin(struct backup_dir *dir, const struct uuid *store,
				   struct reterr *err);
/* Whether PATH is the directory of a bucket, with manifests in roots/. */
[[nodiscard]] int backup_dir_is_bucket(const char *path, bool *ret, struct reterr *err);
/* The field ENCRYPTED of the backup at PATH. */
[[nodiscard]] int backup_dir_is_encrypted(const char *path, bool *ret, struct reterr *err);
void backup_dir_close(struct backup_dir *dir); /* accepts one that failed to open */

/* Only RET->pointer is always set. -ENOENT there is no root; -EBADMSG it is malformed. */
[[nodiscard]] int backup_dir_read_root(const struct backup_dir *dir, struct engine_root *ret,
				       struct reterr *err);
/* -EBADMSG DIR should have a copy of its record, and that is missing, unreadable or different. */
[[nodiscard]] int backup_dir_check_spare(const struct backup_dir *dir, struct reterr *err);
/* Commits a backup durably. */
[[nodiscard]] int backup_dir_commit(struct backup_dir *dir, const struct point_file *point,
				    const struct backup_origin *origin, struct reterr *err);
/* Whether SEGMENT belongs to the backup. Without a list, every segment does. */
bool backup_dir_lists(const struct backup_dir *dir, const struct uuid *segment);
/* Deletes the files of SEGMENT. */
[[nodiscard]] int backup_dir_drop(const struct backup_dir *dir, const struct uuid *segment);
/* Deletes the files of the segments that the committed backup does not list. */
[[nodiscard]] int backup_dir_drop_others(struct backup_dir *dir, struct reterr *err);

/*
 * The times of the oldest recovery point, and of the newest that is not after AT_NS; 0 if there is
 * none. A backup has one point, and a manual copy has one for each point file.
 */
[[nodiscard]] int backup_dir_points(const struct backup_dir *dir, uint64_t at_ns,
				    uint64_t *ret_oldest_ns, uint64_t *ret_newest_ns,
				    struct reterr *err);
/*
 * Sets DIR's point to the newest that is not after AT_NS (0: the newest), if it has any. -ERANGE
 * none is that old; -EBADMSG its file is damaged.
 */
[[nodiscard]] int backup_dir_choose_point(struct backup_dir *dir, uint64_t at_ns,
					  struct reterr *err);
/* The entry of SEGMENT in that point, or nullptr. */
const struct point_segment *backup_dir_find(const struct backup_dir *dir,
					    const struct uuid *segment);

/* -ENOENT the .sum is missing; -EBADMSG it is malformed. Release RET with checksum_file_done(). */
[[nodiscard]] int backup_dir_read_checksums(const struct backup_dir *dir,
					    const struct uuid *segment, struct checksum_file *ret,
					    struct reterr *err);
[[nodiscard]] int backup_dir_write_checksums(const struct backup_dir *dir,
					     const struct uuid *segment,
					     const struct checksum_file *sums, struct reterr *err);

/* Returns a descriptor of the segment's file. WRITE opens it read-write, and creates it. */
[[nodiscard]] int backup_dir_open_segment(const struct backup_dir *dir, const struct uuid *segment,
					  bool write, struct reterr *err);
/* Reads and verifies the bytes of LINE from such a descriptor. -ENODATA it is short; -EBADMSG. */
[[nodiscard]] int backup_dir_read_line(int fd, const struct checksum_file *sums, size_t line,
				       void *data);

/* Called for each segment's file; a negative return ends the listing with that value. */
typedef int backup_dir_fn(void *arg, const struct uuid *segment, uint64_t size);
backup_dir_fn backup_dir_count; /* increments the uint64_t at ARG */
[[nodiscard]] int backup_dir_list(const struct backup_dir *dir, backup_dir_fn *fn, void *arg,
				  struct reterr *err);
/* The same for each file of a segment that does not belong to the backup. */
[[nodiscard]] int backup_dir_list_others(const struct backup_dir *dir, backup_dir_fn *fn, void *arg,
					 struct reterr *err);
/* The same for each segment whose file is missing. SIZE is from its .sum, or 0 without one. */
[[nodiscard]] int backup_dir_list_missing(const struct backup_dir *dir, backup_dir_fn *fn,
					  void *arg, struct reterr *err);

/*
 * Warns of each auxiliary file in a copy of space/ alone, and counts them in RET. They are not
 * restored, since the segments that store them appear only in wal/.
 */
[[nodiscard]] int backup_dir_name_files(const struct backup_dir *dir, size_t *ret,
					struct reterr *err);

/* backup_record.c: the files in roots/ of a backup. Only backup_dir.c calls these two. */

/* Fills DIR from them. A damaged file is not an error: see DIR->damage. */
[[nodiscard]] int backup_record_read(struct backup_dir *dir, struct reterr *err);
/* Whether `protofs backup` has written to the directory TOP. */
bool backup_record_exists(int top);

/*
 * backup_preserve.c: sets a backup's state aside, as a backup of its own in a subdirectory. That consists of hard links,
 * or of copies on a disk without them.
 * A run does so before it replaces data of which the backup may have the only copy:
 *
 * - The store has lost a range. Garbage collection may have moved those bytes, so that their only good
 *   copy is in a segment that this run would delete.
 * - The store is a fork: it lacks changes that the backup has.
 *
 * Until the next commit, readers take the segments from that subdirectory. So the run may replace a
 * segment that the previous point needs.
 */

/* Whether the store's ranges LOST need it. Ask before any segment is copied. */
bool backup_gains_loss(const struct backup_dir *dir, const struct segment_ranges *lost);

/* Does so durably, and sets DIR->preserved. Does nothing if that is set. */
[[nodiscard]] int backup_preserve(struct backup_dir *dir, struct reterr *err);
/* Sets DIR->preserved if an unfinished run has set the present state aside. */
[[nodiscard]] int backup_find_preserved(struct backup_dir *dir, struct reterr *err);

#endif
