/*
 * A whole segment as a file: what space/<uuid> and wal/<uuid> have in common.
 *
 * The kernel may keep all of a segment that is `final`. A foreign one never is: a client may go on with a sealed one, and
 * what grows beside an inode must not be in the page cache.
 */
#ifndef PROTOFS_FS_CORE_SEGMENT_FILE_H
#define PROTOFS_FS_CORE_SEGMENT_FILE_H

#include "engine/engine.h"
#include "fs/core/view.h"

/*
 * Whether files of the tree are in it (tree/tree.h): a segment of theirs, or a copy that came back, which has lost its
 * class. Only theirs have ordered UUIDs.
 */
bool segment_file_is_trees(const struct engine_segment_info *info);
/* A sweep of the tree may remove it without telling the kernel. */
bool segment_file_may_go(const struct engine_segment_info *info);

/* Of a name that leads to it. */
double segment_file_entry_timeout(const struct engine_segment_info *info);

/*
 * MODE, for the owner only if the segment holds small files: these have modes of their own. Of one that was
 * copied in, and that a compaction has copied since, its first bytes tell, as long as they are on this disk. May
 * request_block().
 */
mode_t segment_file_mode(struct fs_request *request, const struct engine_segment_info *info,
			 mode_t mode);

/*
 * Attributes and timeouts; the id is the call's or ENTRY's own, set by the caller before. MODE as in
 * segment_file_mode().
 */
void segment_file_attr(struct fs_request *request, const struct engine_segment_info *info,
		       mode_t mode, struct entry *entry);

/* Opens for reading only. */
void segment_file_open(const struct engine_segment_info *info, struct opened *ret);

/* Reads at most SIZE bytes at OFFSET; O_DIRECT in FLAGS reads and verifies on the disk. */
MUST_CHECK int segment_file_read(struct fs_request *request, struct engine_segment *segment,
				 int flags, void *data, size_t size, uint64_t offset,
				 struct slice *ret);

/* struct view's read, of the segment that the call's id names. */
int segment_file_view_read(struct fs_request *request, uint64_t handle, int flags, void *data,
			   size_t size, uint64_t offset, struct slice *ret);

/* struct view's fsync of whatever shows bytes of the segment that the call's id names: sync(1) takes any name. */
int segment_file_fsync(struct fs_request *request, uint64_t handle);

/* struct view's getxattr of it. */
int segment_file_getxattr(struct fs_request *request, const char *name, struct buf *ret);

#endif
