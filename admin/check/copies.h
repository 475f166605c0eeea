/*
 * The copies of a store's data, its cloud and a backup, and the segment lengths that the upload
 * journal and the backup's checksums prove.
 */
#ifndef PROTOFS_ADMIN_CHECK_COPIES_H
#define PROTOFS_ADMIN_CHECK_COPIES_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/remote.h>

#include "admin/check/journal.h"
#include "base/reterr.h"
#include "cloud/cloud.h"
#include "store/config/settings.h"
#include "store/store.h"

struct engine_inherited;
struct fsck_backup;
struct store_cloud;

struct fsck_copies {
	struct remote_reader *readers[3]; /* in the order of preference */
	size_t count;
	size_t verified; /* number of leading readers that verify their data */

	struct store_description description;
	struct fsck_journal journal;
	struct fsck_backup *backup;
	struct store_cloud *cloud;

	/* For fsck_copies_confirmed(): the bucket's state, empty if it is unusable, and the last result. */
	bool has_point;
	struct restore_point point;
	struct segment_range confirmed;
};

/*
 * Prepares the copies of the locked STORE in directory PATH, without contacting the cloud. The
 * cloud gets a reader only with REPAIR. BACKUP may be nullptr. RET must not move, and needs
 * fsck_copies_done() even after an error. -EINVAL invalid backup or cloud settings.
 */
[[nodiscard]] int fsck_copies_open(struct store *store, bool repair, const char *backup,
				   struct fsck_copies *ret, struct reterr *err);
void fsck_copies_done(struct fsck_copies *copies); /* accepts a zeroed one */

/* The length that SEGMENT once had; 0 if unknown. */
uint64_t fsck_copies_known(struct fsck_copies *copies, const struct uuid *segment);
/*
 * How many bytes of SEGMENT in the backup match the checksum in the manifests of STORE's bucket. Reads
 * them all. 0 if it cannot tell.
 */
uint64_t fsck_copies_confirmed(struct fsck_copies *copies, const struct store *store,
			       const struct uuid *segment);

/*
 * Lists the segments that the store on DISK, in directory PATH, has in its bucket. The caller frees
 * RET. -ESTALE the bucket holds another state; the errors of restore_point_find_holes().
 */
[[nodiscard]] int fsck_copies_list_bucket(struct fsck_copies *copies, const struct store *store,
					  struct engine_inherited **ret, size_t *ret_count,
					  struct reterr *err);

#endif
