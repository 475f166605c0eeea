/* What the views of wal/ use of each other. */
#ifndef PROTOFS_FS_WAL_VIEW_WAL_H
#define PROTOFS_FS_WAL_VIEW_WAL_H

#include "base/uuid.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/view.h"

struct wal_checksums;

/* Serves wal/<uuid>. */
extern const struct view view_wal_file;

/* What a listing does first. It only reports a failure. Call request_block() before. */
void wal_commit_writes(struct fs_request *request);

/* checksums.c serves wal/<uuid>.sum: the checksums of a segment's durable bytes, as of the open. */

[[nodiscard]] int wal_checksums_new(struct wal_checksums **ret);
void wal_checksums_free(struct wal_checksums *sums); /* accepts nullptr; none is open */

/* Attributes of the .sum of a segment; ENTRY's id is set. */
void wal_checksums_attr(struct fs_request *request, const struct engine_segment_info *info,
			struct entry *entry);

extern const struct view view_wal_sum;

/* view_point.c serves wal/.point-<ns>: the recovery point of a listing (codec/point_file.h). */

/* Serves a struct leased_point. */
extern const struct view view_wal_point;

#endif
