/*
 * A backup: a directory of plain files, which `cp` of a mount makes as well.
 *
 *	roots/current	the root, as the mount shows it: {"transaction_id": ..., "offset": ..., ...},
 *			and "payload", the text with which it was published, in hex; and "segments",
 *			the UUIDs of those that belong to the backup
 *	roots/store	the UUID of the store, which is there before anything of it is
 *	wal/<uuid>	a segment, byte for byte
 *	wal/<uuid>.sum	its sums (codec/checksum_file.h)
 *
 * `protofs backup` writes a segment's sums when what they cover is durable, and an empty .sum before
 * the first byte: where roots/store is, bytes behind the sums are what an interrupted backup has
 * left, and mean nothing. In a copy by hand they are as good as the rest.
 *
 * Segments that are not in the list were removed from the store, or belong to a history that it has
 * been taken back from, or to a backup that was interrupted. Their files stay, and are not restored.
 * Without a root only the list is there; without a list, as in a copy by hand, all files count.
 *
 * When reading, `current` or ProtoDB's `space_root` may take the place of the first, also in
 * space/, and the segments may lie in the directory itself or in space/.
 */
#ifndef PROTOFS_STORE_BACKUP_DIR_H
#define PROTOFS_STORE_BACKUP_DIR_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/layout.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "codec/checksum_file.h"

struct engine_root;

struct backup_dir {
	const char *path;   /* borrowed */
	int top;            /* locked when writing */
	int segments;       /* the directory that holds them */
	bool made;          /* by `protofs backup`, not by hand */
	bool of_mount;      /* a recursive copy of a mount, so other names are ordinary files */
	enum layout layout; /* of the original store, if recorded */
	bool unfinished;    /* no backup to it ever ended well: its last step makes roots/current */
	bool has_list;      /* when reading */
	struct buf list;    /* of struct uuid, sorted */
};

/* For reading. -ENOENT there is no such directory, -EINVAL it is a store itself. */
MUST_CHECK int backup_dir_open(const char *path, struct backup_dir *ret, struct reterr *err);
/*
 * For a backup of STORE: made if it is not there. -ENOTEMPTY it holds something else, -EEXIST the
 * backup of another store or a store's cloud, -EBUSY another process writes one there.
 */
MUST_CHECK int backup_dir_make(const char *path, const struct uuid *store, struct backup_dir *ret,
			       struct reterr *err);
/* Whether PATH holds what `protofs backup` writes, whatever else is there. */
bool backup_dir_is_one(const char *path);
/* Whether PATH looks like what an uploader has left: roots/ holds manifests. */
bool backup_dir_is_bucket(const char *path);
void backup_dir_close(struct backup_dir *dir); /* accepts one that failed to open */

/*
 * RET->seq and the rest may be 0: the pointer is what counts. -ENOENT no root; -EBADMSG it is
 * none.
 */
MUST_CHECK int backup_dir_read_root(const struct backup_dir *dir, struct engine_root *ret,
				    struct reterr *err);
/* The last step of a backup, durable: ROOT, whose seq may be 0, and SEGMENTS, each a struct uuid. */
MUST_CHECK int backup_dir_write_root(const struct backup_dir *dir, const struct engine_root *root,
				     struct slice segments, struct reterr *err);

/* The .sum of a segment. -ENOENT there is none; -EBADMSG it is none. Released by checksum_file_done. */
MUST_CHECK int backup_dir_read_sums(const struct backup_dir *dir, const struct uuid *segment,
				    struct checksum_file *ret, struct reterr *err);
MUST_CHECK int backup_dir_write_sums(const struct backup_dir *dir, const struct uuid *segment,
				     const struct checksum_file *sums, struct reterr *err);

/*
 * The file of a segment. Returns the descriptor, which is for reading or, with WRITE, for both: then
 * it is made if it is not there.
 */
MUST_CHECK int backup_dir_open_segment(const struct backup_dir *dir, const struct uuid *segment,
				       bool write, struct reterr *err);

/* Called for each segment's file; a negative return ends the listing with that value. */
typedef int backup_dir_fn(void *arg, const struct uuid *segment, uint64_t size);
MUST_CHECK int backup_dir_list(const struct backup_dir *dir, backup_dir_fn *fn, void *arg,
			       struct reterr *err);
/* The same for each file of a segment that does not belong to the backup. */
MUST_CHECK int backup_dir_list_others(const struct backup_dir *dir, backup_dir_fn *fn, void *arg,
				      struct reterr *err);
/*
 * The same for each segment whose file is not there, though its .sum speaks of SIZE bytes, or the list
 * of it: then SIZE is 0.
 */
MUST_CHECK int backup_dir_list_missing(const struct backup_dir *dir, backup_dir_fn *fn, void *arg,
				       struct reterr *err);

/*
 * Warns of each file of a copy of space/ that is no segment: the mount keeps it in one that only wal/
 * shows, so that it is not restored. RET is their number.
 */
MUST_CHECK int backup_dir_name_files(const struct backup_dir *dir, size_t *ret, struct reterr *err);

#endif
