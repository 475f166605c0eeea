/*
 * .ctl/roots lists the retained roots, oldest first, as roots/<seq> shows them. Lines are padded to
 * CTL_ROOTS_LINE_SIZE bytes, which allows seeks and bulk reads; roots/ costs three requests per
 * root. A blank line is a root that a repair discarded, or that was pruned after open().
 */
#ifndef PROTOFS_FS_CTL_ROOTS_H
#define PROTOFS_FS_CTL_ROOTS_H

#include "fs/core/view.h"

enum { CTL_ROOTS_LINE_SIZE = 256 };

/* The file's open and read handlers. */
int ctl_roots_open(struct fs_request *request, int flags, struct opened *ret);
int ctl_roots_read(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
		   uint64_t offset, struct slice *ret);

#endif
