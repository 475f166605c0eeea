/* The ioctls of fs/warm.h and fs/core/bulk.h. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "engine/engine.h"
#include "fs/core/reply/reply.h"
#include "fs/dispatch.h"
#include "fs/warm.h"
#include "status/cloud.h"
#include "tree/tree.h"

enum {
	CHUNKS_MAX = 4096, /* of a file, in one request */
	/* With its margins, an extent touches up to 3 blocks; long ones more, but they are fewer. */
	CHUNK_BLOCKS_MAX = 3 * TREE_EXTENTS_MAX,
};

_Static_assert((int)WARM_BLOCKS_MAX >= (int)CHUNK_BLOCKS_MAX, "one chunk fits into a reply");

/* Adds the remote blocks of EXTENT. False if LIST is full. */
static bool add_extent(struct fs_request *request, const struct tree_extent *extent,
		       uint64_t block_size, struct warm_list *list)
{
	struct engine_segment_info info;

	engine_segment_info(request->engine, extent->segment, &info);
	/* The engine reads whole pages, which are aligned with blocks only in inherited segments. */
	const uint64_t margin = info.inherited ? 0 : ENGINE_PAGE_SIZE;
	const uint64_t from = extent->offset > margin ? extent->offset - margin : 0;
	const uint64_t end = extent->offset + extent->size;
	const uint64_t to = end + margin < info.length ? end + margin : info.length;

	if (engine_is_here(extent->segment, extent->offset, end))
		return true;
	for (uint64_t at = from - from % block_size; at < to; at += block_size) {
		const struct warm_block *last = list->count ? &list->blocks[list->count - 1] : NULL;
		const uint64_t size = info.length - at < block_size ? info.length - at : block_size;
		if ((last && last->position == at && uuid_equal(&last->segment, &info.uuid)) ||
		    engine_is_here(extent->segment, at, at + size))
			continue;
		if (list->count == WARM_BLOCKS_MAX)
			return false;
		list->blocks[list->count++] = (struct warm_block){
			.segment = info.uuid, .position = at, .size = size, .offset = list->offset};
	}
	return true;
}

static int list_blocks(struct fs_request *request, const struct view *view, struct warm_list *list)
{
	struct engine_stats stats;

	engine_stats(request->engine, &stats);
	for (unsigned n = 0; n < CHUNKS_MAX && list->offset < list->end; n++) {
		struct tree_extents extents;
		const int r = view->extents(request, list->offset, &extents);
		if (r < 0)
			return r;
		for (size_t i = 0; i < extents.count; i++)
			if (!add_extent(request, &extents.items[i], stats.block_size, list))
				return n > 0 ? 0 : -EOVERFLOW;
		list->offset = extents.next;
	}
	return 0;
}

static void serve_list(struct fs_request *request, const struct view *view, const void *in)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	struct cloud_status status = {0};
	struct warm_list list;

	memcpy(&list, in, sizeof(list));
	request_block(request);
	if (cloud)
		cloud->status(cloud->arg, &status);
	list.cache_size = status.cache_size_max;
	list.count = 0;
	if (!cloud)
		list.offset = list.end;
	const int r = list.end > INT64_MAX ? -EINVAL : list_blocks(request, view, &list);
	if (r < 0)
		reply_error(request, r);
	else
		reply_ioctl(request, &list, sizeof(list));
}

static void serve_fetch(struct fs_request *request, const struct view *view, const void *in)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	struct reterr err = {0};
	struct warm_fetch fetch;

	memcpy(&fetch, in, sizeof(fetch));
	request_block(request);
	struct warm_list list = {.offset = fetch.block.offset, .end = fetch.block.offset + 1};
	int r = !cloud || !cloud->warm || list.offset > INT64_MAX
			? -EINVAL
			: list_blocks(request, view, &list);
	for (size_t i = 0; r == 0 && i < list.count; i++) {
		const struct warm_block *block = &list.blocks[i];
		if (block->position == fetch.block.position &&
		    uuid_equal(&block->segment, &fetch.block.segment))
			r = cloud->warm(cloud->arg, &block->segment, block->position, &err);
	}
	fetch.result = r;
	(void)snprintf(fetch.why, sizeof(fetch.why), "%.399s", r < 0 ? err.text : "");
	reply_ioctl(request, &fetch, sizeof(fetch));
}

static void serve_bulk(fuse_req_t req, fuse_ino_t id, const struct fuse_file_info *info)
{
	const struct fuse_ctx *caller = fuse_req_ctx(req);
	struct fs *fs = fuse_req_userdata(req);

	const int r = bulk_begin(&fs->bulk,
				 &(struct bulk_thread){caller->pid, caller->uid, id, info->fh});
	if (r < 0)
		(void)fuse_reply_err(req, -r);
	else
		(void)fuse_reply_ioctl(req, 0, NULL, 0);
}

static void serve_check(struct fs_request *request, const void *in)
{
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);
	struct bulk_need need;

	memcpy(&need, in, sizeof(need));
	request_block(request);
	int r = tree_check_quota(tree, need.quota_bytes);
	if (r == 0)
		r = tree_check_margin(tree, need.disk_bytes);
	if (r < 0)
		reply_error(request, r);
	else
		reply_ioctl(request, &need, 0);
}

void dispatch_ioctl(fuse_req_t req, fuse_ino_t id, unsigned command, void *arg,
		    struct fuse_file_info *info, unsigned flags, const void *in, size_t in_size,
		    size_t out_size)
{
	struct fs_request request;
	const struct view *view;

	(void)arg;
	if (command == BULK_BEGIN && flags & FUSE_IOCTL_DIR) {
		serve_bulk(req, id, info);
		return;
	}
	if (command == BULK_CHECK && flags & FUSE_IOCTL_DIR && in_size == _IOC_SIZE(command)) {
		if (dispatch_begin(&request, req, id, &view))
			serve_check(&request, in);
		return;
	}
	if ((command != WARM_LIST && command != WARM_FETCH) || flags & FUSE_IOCTL_DIR ||
	    in_size != _IOC_SIZE(command) || out_size != in_size) {
		(void)fuse_reply_err(req, ENOTTY);
		return;
	}
	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;
	if (!view->extents)
		reply_error(&request, -ENOTTY);
	else if (command == WARM_LIST)
		serve_list(&request, view, in);
	else
		serve_fetch(&request, view, in);
}
