/* The parts of the view wal/ that wal/in/ reuses. */
#ifndef PROTOFS_FS_WAL_VIEW_WAL_H
#define PROTOFS_FS_WAL_VIEW_WAL_H

#include "base/uuid.h"
#include "fs/core/view.h"
#include "fs/wal/checksums.h"

/* Serves wal/<uuid>. */
extern const struct view view_wal_file;

/* Parses "<uuid>" (NODE_SUBTYPE_WAL) or "<uuid>.sum" (NODE_SUBTYPE_SUM). -ENOENT otherwise. */
MUST_CHECK int wal_name_parse(const char *name, struct uuid *ret_uuid,
			      enum node_subtype *ret_subtype);

#endif
