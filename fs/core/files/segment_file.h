/*
 * A segment shown as a file: the code shared by space/<uuid> and wal/<uuid>.
 *
 * The kernel may cache only a `final` segment, because others can grow by another path. A client
 * segment is never final: its client may append to it after it was sealed.
 */
#ifndef PROTOFS_FS_CORE_FILES_SEGMENT_FILE_H
#define PROTOFS_FS_CORE_FILES_SEGMENT_FILE_H

#include "engine/engine.h"
#include "fs/core/view.h"

/*
 * Whether the segment holds data of the tree, or is a root batch. A restored copy has lost its class,
 * but only the tree uses ordered UUIDs.
 */
bool segment_file_holds_tree(const struct engine_segment_info *info);
/* Whether garbage collection may remove the segment unknown to the kernel. */
bool segment_file_is_collectable(const struct engine_segment_info *info);

/*
 * Whether the kernel may cache the bytes before END. If the engine is reopened under the mount, it
 * may lose bytes that are not durable, and a client can then append others in their place. The engine
 * never continues a segment of its own atoms.
 */
bool segment_file_is_stable(const struct engine_segment_info *info, uint64_t end);

/* How long the kernel may cache a name of the segment. */
double segment_file_entry_timeout(const struct engine_segment_info *info);

/*
 * Returns MODE, restricted to the owner if the segment holds files, which have modes of their own.
 * A restored segment is judged by its first frame, if that is on the local disk. May call
 * request_block().
 */
mode_t segment_file_mode(struct fs_request *request, const struct engine_segment_info *info,
			 mode_t mode);

/*
 * Fills the attributes and timeouts of ENTRY, whose id must be set. MODE is as for
 * segment_file_mode().
 */
void segment_file_attr(struct fs_request *request, const struct engine_segment_info *info,
		       mode_t mode, struct entry *entry);

/* Opens for reading only. */
void segment_file_open(const struct engine_segment_info *info, struct opened *ret);

/*
 * Reads at most SIZE bytes at OFFSET; O_DIRECT in FLAGS reads and verifies on the disk. READ_FLAGS go
 * to engine_read(). After an error, RET has the bytes before it.
 */
[[nodiscard]] int segment_file_read(struct fs_request *request, struct engine_segment *segment,
				    int flags, unsigned read_flags, void *data, size_t size,
				    uint64_t offset, struct slice *ret);

/* view.read for the segment of the request's node. */

/* view.fsync for any node that shows bytes of a segment. */
int segment_file_fsync(struct fs_request *request, uint64_t handle);

/* view.getxattr for the segment of the request's node. */
int segment_file_getxattr(struct fs_request *request, const char *name, struct buf *ret);

#endif
