/*
 * SEEK_DATA and SEEK_HOLE. If a file may be mapped, the kernel can have dirty pages where the tree
 * has a hole, and a tool that skips holes would copy zeros. So the pages of a hole are written back
 * before it is reported. All other pages stay cached.
 */
#include <errno.h>
#include <unistd.h>

#include "fs/posix/tree_node.h"
#include "fs/shared/buffers.h"

/* Bounds on the work of an open. */
constexpr int OPEN_HOLES_MAX = 1024;
constexpr int OPEN_STORED_MAX = 1 << 30;

[[nodiscard]] static int seek(struct fs_request *request, uint64_t offset, int whence,
			      uint64_t *ret)
{
	const int r = buffers_drain(request, inode_of(request->id));

	return r < 0 ? r : tree_seek(tree_of(request), inode_of(request->id), offset, whence, ret);
}

static bool may_be_mapped(struct fs_request *request)
{
	return (!fs_only_reads(request->fs) || tree_node_is_shared(request)) &&
	       mappings_is_tracked(&request->fs->mappings, request->id);
}

/* Writes back the pages from OFFSET to the next data. RET_END is where that begins, or 0 if nowhere. */
[[nodiscard]] static int write_back_hole(struct fs_request *request, uint64_t offset,
					 uint64_t *ret_end)
{
	*ret_end = 0;
	int r = seek(request, offset, SEEK_DATA, ret_end);
	if (r == -ENXIO || (r == 0 && *ret_end > offset))
		r = mappings_write_back_range(request->fs, request->id, offset, *ret_end);
	return r;
}

[[nodiscard]] static int seek_mapped_hole(struct fs_request *request, uint64_t offset,
					  uint64_t *ret)
{
	uint64_t end;

	int r = seek(request, offset, SEEK_HOLE, ret);
	if (r < 0)
		return r;
	/* If the writeback fills the whole hole, the next one is the candidate. */
	do {
		r = write_back_hole(request, *ret, &end);
		if (r == 0)
			r = seek(request, *ret, SEEK_HOLE, ret);
	} while (r == 0 && end > 0 && *ret > end);
	return r == -ENXIO ? 0 : r; /* RET is the end of the file */
}

int tree_node_seek(struct fs_request *request, uint64_t offset, int whence, uint64_t *ret)
{
	uint64_t end;

	request_block(request);
	if (!may_be_mapped(request))
		return seek(request, offset, whence, ret);
	if (whence == SEEK_HOLE)
		return seek_mapped_hole(request, offset, ret);
	int r = write_back_hole(request, offset, &end);
	return r < 0 ? r : seek(request, offset, whence, ret);
}

void tree_node_settle_holes(struct fs_request *request)
{
	struct tree_attr attr;
	uint64_t offset = 0;

	if (!may_be_mapped(request) ||
	    tree_attr(tree_for_metadata(request), inode_of(request->id), &attr) < 0 ||
	    attr.stored >= attr.size || attr.stored > OPEN_STORED_MAX)
		return;
	request_block(request);
	for (unsigned i = 0; i < OPEN_HOLES_MAX; i++)
		if (seek(request, offset, SEEK_HOLE, &offset) < 0 ||
		    write_back_hole(request, offset, &offset) < 0 || offset == 0)
			return;
}
