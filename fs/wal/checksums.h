/* wal/<uuid>.sum: the checksums of a segment's durable bytes, as of the open. */
#ifndef PROTOFS_FS_WAL_CHECKSUMS_H
#define PROTOFS_FS_WAL_CHECKSUMS_H

#include "fs/core/files/segment_file.h"

struct wal_checksums;
MUST_CHECK int wal_checksums_new(struct wal_checksums **ret);
void wal_checksums_free(struct wal_checksums *sums); /* accepts NULL; none is open */

/* Attributes of the .sum of a segment; ENTRY's id is set. */
void wal_checksums_attr(struct fs_request *request, const struct engine_segment_info *info,
			struct entry *entry);

extern const struct view view_wal_sum;

#endif
