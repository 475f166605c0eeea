/* The ioctls of fs/call/wire.h, fs/warm.h, fs/atoms/batch.h and in.h, fs/cache/ioctl.h and fs/core/bulk.h. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "engine/engine.h"
#include "fs/atoms/batch.h"
#include "fs/atoms/in.h"
#include "fs/cache/retainer.h"
#include "fs/core/reply/reply.h"
#include "fs/ctl/call.h"
#include "fs/dispatch.h"
#include "fs/posix/view_top.h"
#include "fs/warm.h"
#include "status/cloud.h"
#include "tree/tree.h"

constexpr int CHUNKS_MAX = 4096; /* of a file, in one request */
/* With its margins, an extent touches up to 3 blocks; long ones more, but they are fewer. */
constexpr int CHUNK_BLOCKS_MAX = 3 * TREE_EXTENTS_MAX;

static_assert((int)WARM_BLOCKS_MAX >= (int)CHUNK_BLOCKS_MAX, "one chunk fits into a reply");

struct block_listing {
	struct engine *engine;
	uint64_t block_size;
	struct warm_list *list;
};

/* A located_fn that adds the remote blocks. -EOVERFLOW: the list is full. */
static int add_blocks(void *arg, const struct located *located)
{
	const struct block_listing *listing = arg;
	const uint64_t from = located->pages.from, block_size = listing->block_size;
	struct warm_list *list = listing->list;
	struct engine_segment_info info;

	if (located->local)
		return 0;
	engine_segment_info(listing->engine, located->segment, &info);
	for (uint64_t at = from - from % block_size; at < located->pages.to; at += block_size) {
		const struct warm_block *last = list->count ? &list->blocks[list->count - 1]
							    : nullptr;
		const uint64_t size = info.length - at < block_size ? info.length - at : block_size;
		const uint64_t slices = footprint_chunks_of(block_size, at, &located->pages);
		if (last && last->position == at && uuid_equal(&last->segment, &info.uuid)) {
			list->slices[list->count - 1] |= slices;
			continue;
		}
		if (list->count == WARM_BLOCKS_MAX)
			return -EOVERFLOW;
		list->slices[list->count] = slices;
		list->blocks[list->count++] = (struct warm_block){
			.segment = info.uuid, .position = at, .size = size, .offset = list->offset};
	}
	return 0;
}

static int list_blocks(struct fs_request *request, const struct view *view, struct warm_list *list)
{
	struct engine_stats stats;

	engine_stats(request->engine, &stats);
	struct block_listing listing = {request->engine, stats.block_size, list};
	list->slice_size = footprint_chunk_size(stats.block_size);
	for (unsigned n = 0; n < CHUNKS_MAX && list->offset < list->end; n++) {
		struct tree_extents extents;
		int r = view->extents(request, list->offset, &extents);
		for (size_t i = 0; r == 0 && i < extents.count; i++)
			r = locate_extent(&extents.items[i], add_blocks, &listing);
		if (r < 0)
			return r == -EOVERFLOW && n > 0 ? 0 : r;
		list->offset = extents.next;
	}
	return 0;
}

static void serve_list(struct fs_request *request, const struct view *view, const void *in)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	struct cloud_status status = {};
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

static int warm_slices(const struct fs_cloud *cloud, const struct warm_block *block,
		       uint64_t slices, uint64_t slice_size, struct reterr *err)
{
	int r = 0;

	for (uint64_t first = 0, end = 0; r == 0 && first * slice_size < block->size;
	     first = ++end) {
		while (end < FOOTPRINT_CHUNKS_MAX && slices >> end & 1)
			end++;
		if (end > first)
			r = cloud->warm(cloud->arg, &block->segment,
					block->position + first * slice_size,
					(end - first) * slice_size, err);
	}
	return r;
}

static void serve_fetch(struct fs_request *request, const struct view *view, const void *in)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	struct reterr err = {};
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
			r = warm_slices(cloud, block, fetch.slices, list.slice_size, &err);
	}
	fetch.result = r;
	(void)snprintf(fetch.cause, sizeof(fetch.cause), "%s", r < 0 ? err.text : "");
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
		(void)fuse_reply_ioctl(req, 0, nullptr, 0);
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

static void serve_cache(struct fs_request *request, const void *in)
{
	struct cache_call call;

	memcpy(&call, in, sizeof(call));
	retainer_serve(request, &call);
	reply_ioctl(request, &call, sizeof(call));
}

static void serve_batch(fuse_req_t req, fuse_ino_t id, unsigned command,
			struct fuse_file_info *info, const void *in)
{
	const bool changes = command == BATCH_PUT;
	struct fs_request request;
	const struct view *view;
	struct batch_call call;

	if (!(changes ? dispatch_begin_change : dispatch_begin_open)(&request, req, id, info,
								     &view))
		return;
	memcpy(&call, in, sizeof(call));
	int r = changes ? dispatch_may_change(&request, view) : 0;
	if (r == 0 && changes)
		top_expect_views(request.fs);
	if (r == 0)
		r = batch_serve(&request, command, &call);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_ioctl(&request, &call, sizeof(call));
}

static void serve_put(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, const void *in)
{
	struct fs_request request;
	const struct view *view;
	struct in_put call;

	if (!dispatch_begin_change(&request, req, id, info, &view))
		return;
	memcpy(&call, in, sizeof(call));
	const int r = spool_put(&request, &call);
	if (r < 0)
		reply_error(&request, r);
	else
		reply_ioctl(&request, &call, sizeof(call));
}

static int may_change_store(struct fs_request *request, enum call_permission permission)
{
	const struct view store = {.name = "the store",
				   .sends_updates = permission == CALL_IF_WRITER};

	return dispatch_may_change(request, &store);
}

static void serve_call(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, const void *in)
{
	struct fs_request request;
	const struct view *view;
	struct call_frame frame;

	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;
	memcpy(&frame, in, sizeof(frame));
	const int r = view == &view_ctl_call
			      ? ctl_call_serve(&request, info->fh, may_change_store, &frame)
			      : -ENOTTY;
	if (r < 0)
		reply_error(&request, r);
	else
		reply_ioctl(&request, &frame, sizeof(frame));
}

static void serve_query(struct fs_request *request, const void *in)
{
	struct call_query query;

	memcpy(&query, in, sizeof(query));
	ctl_call_query(request, &query);
	reply_ioctl(request, &query, offsetof(struct call_query, output) + query.size);
}

static bool is_batch(unsigned command)
{
	return command == BATCH_PUT || command == BATCH_GET || command == BATCH_STAT;
}

static void serve_warm(fuse_req_t req, fuse_ino_t id, unsigned command, struct fuse_file_info *info,
		       const void *in)
{
	struct fs_request request;
	const struct view *view;

	if (!dispatch_begin_open(&request, req, id, info, &view))
		return;
	if (!view->extents)
		reply_error(&request, -ENOTTY);
	else if (command == WARM_LIST)
		serve_list(&request, view, in);
	else
		serve_fetch(&request, view, in);
}

void dispatch_ioctl(fuse_req_t req, fuse_ino_t id, unsigned command, void *,
		    struct fuse_file_info *info, unsigned flags, const void *in, size_t in_size,
		    size_t out_size)
{
	const bool is_whole = in_size == _IOC_SIZE(command) && out_size == in_size;
	struct fs_request request;
	const struct view *view;

	if (command == CALL_FRAME && !(flags & FUSE_IOCTL_DIR) && is_whole) {
		serve_call(req, id, info, in);
		return;
	}
	if (command == CALL_QUERY && is_whole) {
		if (dispatch_begin(&request, req, id, &view))
			serve_query(&request, in);
		return;
	}
	if (command == BULK_BEGIN && flags & FUSE_IOCTL_DIR) {
		serve_bulk(req, id, info);
		return;
	}
	if (command == BULK_CHECK && flags & FUSE_IOCTL_DIR && in_size == _IOC_SIZE(command)) {
		if (dispatch_begin(&request, req, id, &view))
			serve_check(&request, in);
		return;
	}
	if (is_batch(command) && batch_serves(id) && is_whole) {
		serve_batch(req, id, command, info, in);
		return;
	}
	if (command == IN_PUT && !(flags & FUSE_IOCTL_DIR) && is_whole) {
		serve_put(req, id, info, in);
		return;
	}
	if (command == CACHE_CALL && is_whole) {
		if (dispatch_begin(&request, req, id, &view))
			serve_cache(&request, in);
		return;
	}
	if ((command == WARM_LIST || command == WARM_FETCH) && !(flags & FUSE_IOCTL_DIR) &&
	    is_whole)
		serve_warm(req, id, command, info, in);
	else
		(void)fuse_reply_err(req, ENOTTY);
}
