/* wal/: its names and files, for wal/in/. */
#ifndef PROTOFS_FS_WAL_VIEW_WAL_H
#define PROTOFS_FS_WAL_VIEW_WAL_H

#include "base/uuid.h"
#include "fs/core/view.h"
#include "fs/wal/checksums.h"

/* wal/<uuid>; wal_sum.h has view_wal_sum. */
extern const struct view view_wal_file;

/* What a name in wal/ means, NODE_SUBTYPE_WAL or NODE_SUBTYPE_SUM: -ENOENT if it is of no form that is there. */
MUST_CHECK int wal_name_parse(const char *name, struct uuid *ret_uuid,
			      enum node_subtype *ret_subtype);

#endif
