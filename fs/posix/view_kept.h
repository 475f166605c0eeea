/*
 * .protofs/kept/, through which `protofs undo` and `protofs history` reach the victims of the journal. It
 * cannot be listed. The name N leads to the inode or the copy of entry N, if the caller may see that entry.
 * A rename out of it gives that inode a name, under the kernel's checks of the destination.
 */
#ifndef PROTOFS_FS_POSIX_VIEW_KEPT_H
#define PROTOFS_FS_POSIX_VIEW_KEPT_H

#include "fs/core/view.h"

extern const struct view view_kept;

#endif
