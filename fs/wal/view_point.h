/* wal/.point-<ns>: the recovery point of a listing (codec/point_file.h). */
#ifndef PROTOFS_FS_WAL_VIEW_POINT_H
#define PROTOFS_FS_WAL_VIEW_POINT_H

#include "fs/core/view.h"

/* Serves a struct leased_point. */
extern const struct view view_wal_point;

#endif
