/*
 * Who has what this disk may have lost: the cloud of a store, and a backup. How much there was, the uploader's journal tells, which is read
 * once, and the sums of the backup.
 */
#ifndef PROTOFS_ADMIN_CHECK_COPIES_H
#define PROTOFS_ADMIN_CHECK_COPIES_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/remote.h>

#include "admin/check/journal.h"
#include "base/attr.h"
#include "base/reterr.h"
#include "store/config/settings.h"
#include "store/store.h"

struct fsck_backup;
struct store_cloud;

struct fsck_copies {
	struct remote_reader *readers[3]; /* in the order in which they are asked */
	size_t count;
	size_t verified; /* the first so many verify what they give */

	struct store_geometry geometry;
	struct fsck_journal journal;
	struct fsck_backup *backup;
	struct store_cloud *cloud;
	struct settings settings; /* of CLOUD */
};

/*
 * For the STORE in the directory PATH, which this process has locked; with REPAIR also the readers, and BACKUP (NULL: none). Speaks
 * to no cloud yet. RET stays where it is until fsck_copies_done, which is due after an error, too. -EINVAL the backup, or what the store
 * remembers of its cloud, is no good.
 */
MUST_CHECK int fsck_copies_open(const struct store *store, const char *path, bool repair,
				const char *backup, struct fsck_copies *ret, struct reterr *err);
void fsck_copies_done(struct fsck_copies *copies); /* accepts a zeroed one */

/* How many bytes of SEGMENT were here once; 0: nobody knows. */
uint64_t fsck_copies_known(struct fsck_copies *copies, const struct uuid *segment);

#endif
