/*
 * Names that lead somewhere in wal/in/ though no listing shows them, so that copying tools can finish there what they
 * began elsewhere:
 *
 *   <uuid>, <uuid>.sum   of a segment that is there. Many tools close a copy, with which it enters, and then set its mode
 *                        and times by its name: that is accepted, and changes nothing
 *   in/                  an empty directory. Whoever copied wal/ as a whole has it, and would make it anew
 */
#ifndef PROTOFS_FS_WAL_ENTERED_H
#define PROTOFS_FS_WAL_ENTERED_H

#include "fs/core/view.h"

/* -ENOENT if NAME is none of them. */
MUST_CHECK int wal_entered_lookup(struct fs_request *request, const char *name, struct entry *ret);

/* Enters their views into the dispatch. */
void wal_entered_start(struct fs *fs);

#endif
