/*
 * The files of .ctl/ behind `protofs snapshot`. Opening one may scan all metadata, so they are not
 * listed. The arguments are in the name, because a read-only mount accepts no writes.
 *
 *    snapshot-list           the output of tree_snapshot_list()
 *    snapshot-names          the output of tree_snapshot_names()
 *    snapshot-diff-FROM-TO   the output of tree_snapshot_diff()
 */
#ifndef PROTOFS_FS_CTL_SNAPSHOTS_H
#define PROTOFS_FS_CTL_SNAPSHOTS_H

#include "fs/core/view.h"

/* -ENOENT for any other name. */
MUST_CHECK int ctl_snapshots_lookup(struct fs_request *request, const char *name,
				    struct entry *ret);

#endif
