/*
 * .ctl/roots: all roots that are kept, the oldest first, each as roots/<seq> shows it, in a line of
 * CTL_ROOTS_LINE_SIZE bytes with spaces before its newline. So a reader finds any of them by its number, and a hundred
 * thousand take some hundred reads, where a file for each takes three requests a root. A line of spaces is a
 * root that a repair has written off, or that was dropped since the file was opened.
 */
#ifndef PROTOFS_FS_CTL_ROOTS_H
#define PROTOFS_FS_CTL_ROOTS_H

#include "fs/core/view.h"

enum { CTL_ROOTS_LINE_SIZE = 256 };

/* For the file's open(), read() and release(). */
int ctl_roots_open(struct fs_request *request, int flags, struct opened *ret);
int ctl_roots_read(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
		   uint64_t offset, struct slice *ret);

#endif
