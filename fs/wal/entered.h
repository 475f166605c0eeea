/*
 * Unlisted names in wal/in/ that copying tools need in order to finish:
 *
 *   <uuid>, <uuid>.sum   an existing segment. Many tools set mode and times by name after the close
 *                        that imported it. These calls succeed and have no effect
 *   in/                  an empty directory, which a recursive copy of wal/ contains
 */
#ifndef PROTOFS_FS_WAL_ENTERED_H
#define PROTOFS_FS_WAL_ENTERED_H

#include "fs/core/view.h"

/* -ENOENT if NAME is none of them. */
MUST_CHECK int wal_entered_lookup(struct fs_request *request, const char *name, struct entry *ret);

/* Registers their views. */
void wal_entered_start(struct fs *fs);

#endif
