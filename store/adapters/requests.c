/* Executes forwarded appends, syncs and root updates on the leader's engine. */
#include "store/adapters/requests.h"

#include <errno.h>

#include "engine/engine.h"
#include "fs/fs.h"

static int lost(const struct request *request, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	return reterr_set(
		err, -EIO,
		"the leader lacks bytes of .protofs/space/%s that were not synced before the last "
		"failover, or has removed them: open a new segment",
		uuid_format(&request->at.segment, text));
}

static int begin_segment(const struct store_requests *store, const struct request *request,
			 struct engine_segment **ret, struct reterr *err)
{
	const struct uuid *uuid = &request->at.segment;
	char text[UUID_TEXT_LENGTH + 1];

	if (request->at.length > 0)
		return lost(request, err);
	if (store->cloud && store->cloud->knows(store->cloud->arg, uuid))
		return reterr_set(
			err, -EEXIST,
			".protofs/space/%s was removed, and a new segment needs a new UUID",
			uuid_format(uuid, text));
	int r = engine_segment_create(store->engine, uuid, ret);
	return r == -EEXIST ? 0 : r;
}

static int append(const struct store_requests *store, const struct request *request,
		  struct reterr *err)
{
	const struct iovec iov = {.iov_base = (void *)(uintptr_t)request->data.data,
				  .iov_len = request->data.size};
	struct engine_segment *segment = engine_segment_find(store->engine, &request->at.segment);

	int r = segment ? 0 : begin_segment(store, request, &segment, err);
	if (r < 0)
		return r;
	r = engine_segment_check(store->engine, segment, err);
	if (r == 0 && iov.iov_len > 0)
		r = engine_segment_append_at(store->engine, segment, request->at.length, &iov, 1);
	engine_segment_forget(store->engine, segment); /* drops the segment if it is empty */
	return r;
}

static int commit(struct engine *engine, const struct request *request,
		  const struct remote_caller *caller, struct reterr *err)
{
	const struct engine_position position = {engine_segment_find(engine, &request->at.segment),
						 request->at.length};

	if (uuid_is_zero(&request->at.segment))
		return engine_sync_for(engine, caller, err);
	int r = position.segment ? engine_commit_for(engine, &position, 1, caller, err) : -EINVAL;
	return r == -EINVAL ? lost(request, err) : r;
}

static int check_base(struct engine *engine, const struct request *request)
{
	struct engine_root root;

	if (uuid_is_zero(&request->base.segment))
		return 0;
	int r = engine_root_current(engine, &root);
	if (r == -ENOENT ||
	    (r == 0 && (!uuid_equal(&root.pointer.segment, &request->base.segment) ||
			root.pointer.offset != request->base.length)))
		return -ESTALE;
	return r;
}

static int publish(struct engine *engine, const struct request *request,
		   const struct remote_caller *caller, uint64_t *ret_seq, struct reterr *err)
{
	const struct engine_pointer pointer = {request->at.segment, request->at.length};
	const bool any = request->base_seq == REQUEST_BASE_ANY;
	struct engine_root root = {.seq = 0};

	int r = any ? 0 : check_base(engine, request);
	if (r == 0)
		r = engine_root_publish_for(
			engine, any ? ENGINE_ROOT_EXPECT_ANY : request->base_seq, &pointer,
			request->data.data, request->data.size, &root, caller, err);
	*ret_seq = root.seq;
	return r;
}

static int serve(struct request_server *server, const struct request *request,
		 const struct remote_caller *caller, uint64_t *ret_seq, struct reterr *err)
{
	const struct store_requests *store = (struct store_requests *)server;

	if (request->kind == REQUEST_APPEND)
		return append(store, request, err);
	if (request->kind == REQUEST_SYNC)
		return commit(store->engine, request, caller, err);
	return publish(store->engine, request, caller, ret_seq, err);
}

void store_requests_init(struct store_requests *ret, struct engine *engine,
			 const struct fs_cloud *cloud)
{
	*ret = (struct store_requests){.server.serve = serve, .engine = engine, .cloud = cloud};
}
