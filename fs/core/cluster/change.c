/* Applies appends, commits and root publications to the engine, or forwards them to the leader. */
#include "fs/core/cluster/change.h"

#include <errno.h>
#include <stdlib.h>

#include <protofs/request.h>

#include "base/clock.h"
#include "base/le.h"
#include "engine/part/class.h"
#include "fs/core/cluster/flock.h"
#include "fs/core/core.h"
#include "fs/shared/client.h"
#include "fs/shared/refresh.h"

/* At this size, a follower starts a new segment for its atoms. */
constexpr uint64_t ATOMS_SEGMENT_SIZE = 1 << 30;
/* With writers=any also at this age, since a collection spares a segment that is still growing. */
constexpr int ATOMS_SEGMENT_AGE_MS = 3600 * 1000;
constexpr int APPEND_TRIES_MAX = 8;
constexpr int APPEND_PAUSE_MS = 100;

static bool follows(const struct fs_request *request)
{
	return request->fs->options.role == FS_ROLE_FOLLOWER;
}

static int forward(struct fs_request *request, const struct request *forwarded, uint64_t *ret_seq)
{
	const struct fs_cluster *cluster = request->fs->options.cluster;
	const struct remote_caller caller = request_caller(request);
	uint64_t seq;

	if (forwarded->data.size > 0)
		atomic_store(&request->fs->has_forwarded, true);
	return cluster->ask(cluster->arg, forwarded, &caller, ret_seq ? ret_seq : &seq,
			    &request->err);
}

static struct remote_length end_of(const struct fs_request *request, struct engine_segment *segment)
{
	struct engine_segment_info info;

	engine_segment_info(request->engine, segment, &info);
	return (struct remote_length){info.uuid, info.length};
}

int change_check(struct fs_request *request)
{
	return follows(request) ? 0 : engine_check_writable(request->engine, &request->err);
}

/* ---- Bytes ----------------------------------------------------------------------------------- */

int change_check_segment(struct fs_request *request, struct engine_segment *segment)
{
	const struct request forwarded = {.kind = REQUEST_APPEND, .at = end_of(request, segment)};

	int r = engine_segment_check(request->engine, segment, &request->err);
	if (r < 0 || !follows(request) || forwarded.at.length == 0)
		return r;
	request_block(request);
	return forward(request, &forwarded, nullptr);
}

int change_append(struct fs_request *request, struct engine_segment *segment, uint64_t offset,
		  const void *data, size_t size)
{
	/* The engine only reads what an iovec, which has no const, points at. */
	const struct iovec iov = {.iov_base = (void *)(uintptr_t)data, .iov_len = size};

	if (!follows(request))
		return offset == CHANGE_AT_END
			       ? engine_segment_append(request->engine, segment, &iov, 1, nullptr)
			       : engine_segment_append_at(request->engine, segment, offset, &iov,
							  1);
	struct request forwarded = {
		.kind = REQUEST_APPEND, .at = end_of(request, segment), .data = {data, size}};
	if (offset != CHANGE_AT_END)
		forwarded.at.length = offset;
	int r = forward(request, &forwarded, nullptr);
	if (r == -ESTALE)
		return reterr_set(&request->err, -EPERM,
				  "a program on another member of the cluster is also appending to "
				  "this segment");
	return r;
}

int change_commit(struct fs_request *request, struct engine_segment *segment, uint64_t length)
{
	const struct engine_position position = {.segment = segment, .length = length};
	const struct remote_caller caller = request_caller(request);
	struct request forwarded = {.kind = REQUEST_SYNC};

	if (!follows(request))
		return segment ? engine_commit_for(request->engine, &position, 1, &caller,
						   &request->err)
			       : engine_sync_for(request->engine, &caller, &request->err);
	if (segment)
		forwarded.at = end_of(request, segment);
	if (length < forwarded.at.length)
		forwarded.at.length = length;
	/* With nothing to commit, succeed even if there is no leader. */
	if (segment ? forwarded.at.length == 0 : !atomic_load(&request->fs->has_forwarded))
		return 0;
	return forward(request, &forwarded, nullptr);
}

/* ---- Atoms on a follower, which appends them to a client segment of its own ----------------- */

/*
 * atoms_lock held. Keeps the current segment if it still accepts appends, or else starts a new one.
 */
static int choose_segment(struct fs_request *request, struct remote_length *end)
{
	const struct request forwarded = {.kind = REQUEST_APPEND, .at = *end};
	struct fs *fs = request->fs;
	const bool is_old = fs->client &&
			    clock_now_ms() - fs->atoms_began_ms > ATOMS_SEGMENT_AGE_MS;

	if (end->length > 0 && end->length < ATOMS_SEGMENT_SIZE && !is_old &&
	    forward(request, &forwarded, nullptr) == 0)
		return 0;
	request->err.code = 0;
	end->length = 0;
	fs->atoms_began_ms = clock_now_ms();
	const int r = uuid_random(&end->segment);
	if (fs->client) /* a collection then treats its records as the leader's */
		class_mark_log(&end->segment);
	return r;
}

static int send_atom(struct fs_request *request, struct remote_length *end, uint8_t format,
		     uint64_t size, engine_source_fn *read, void *arg)
{
	const uint64_t all = ENGINE_FRAME_HEADER_SIZE + size;
	const size_t piece_max = all < REQUEST_DATA_MAX ? (size_t)all : REQUEST_DATA_MAX;
	uint8_t *piece = malloc(piece_max);
	int r = 0;

	if (!piece)
		return -ENOMEM;
	store_le64(piece, size);
	piece[ENGINE_FRAME_HEADER_SIZE - 1] = format;
	for (uint64_t done = 0; r == 0 && done < all; done += piece_max) {
		const size_t count = all - done < piece_max ? (size_t)(all - done) : piece_max;
		const size_t header = done == 0 ? ENGINE_FRAME_HEADER_SIZE : 0;
		const struct request forwarded = {
			.kind = REQUEST_APPEND, .at = *end, .data = {piece, count}};
		r = read(arg, piece + header, count - header,
			 done + header - ENGINE_FRAME_HEADER_SIZE);
		if (r == 0)
			r = forward(request, &forwarded, nullptr);
		end->length += count;
	}
	free(piece);
	return r;
}

/* Streaming costs a large buffer and a look at the free space, so a small atom goes in one piece. */
int change_append_here(struct engine *engine, uint8_t format, uint64_t size, engine_source_fn *read,
		       void *arg, struct engine_pointer *ret)
{
	uint8_t payload[16 << 10];

	if (size > sizeof(payload))
		return engine_append_from(engine, ENGINE_CLASS_LOG, format, size, read, arg, ret);
	const struct iovec iov = {.iov_base = payload, .iov_len = (size_t)size};
	int r = read(arg, payload, iov.iov_len, 0);
	return r < 0 ? r : engine_append(engine, ENGINE_CLASS_LOG, format, &iov, 1, ret);
}

static int forward_atom(struct fs_request *request, uint8_t format, uint64_t size,
			engine_source_fn *read, void *arg, struct engine_pointer *ret)
{
	struct remote_length *end = &request->fs->atoms_end;

	mutex_lock(&request->fs->atoms_lock);
	int r = choose_segment(request, end);
	const struct engine_pointer pointer = {end->segment, end->length};
	if (r == 0)
		r = send_atom(request, end, format, size, read, arg);
	if (r == 0)
		*ret = pointer;
	else
		end->length = 0; /* nothing may follow a partial atom */
	mutex_unlock(&request->fs->atoms_lock);
	return r;
}

/* With writers=any, an atom outlasts a failover. What an attempt has left behind is garbage. */
int change_append_atom(struct fs_request *request, uint8_t format, uint64_t size,
		       engine_source_fn *read, void *arg, struct engine_pointer *ret)
{
	const bool retries = request->fs->client && request->req && fs_is_shared(request->fs);

	if (!follows(request))
		return change_append_here(request->engine, format, size, read, arg, ret);
	for (unsigned tries = 1;; tries++) {
		int r = retries ? refresh_lease(request) : 0;
		if (r == 0)
			r = forward_atom(request, format, size, read, arg, ret);
		if (r == 0 || !retries || r == -EINTR || r == -ENOSPC || r == -EDQUOT ||
		    tries == APPEND_TRIES_MAX)
			return r;
		if (r == -ECANCELED)
			return client_postpone(request);
		request->err.code = 0;
		clock_sleep_ms(APPEND_PAUSE_MS);
	}
}

/* ---- Roots ----------------------------------------------------------------------------------- */

static int publish(struct fs_request *request, const struct flock_base *base,
		   struct flock_base *root, struct slice payload)
{
	const struct remote_caller caller = request_caller(request);
	struct engine_root published = {.seq = 0};
	const struct request forwarded = {
		.kind = REQUEST_PUBLISH,
		.at = {root->pointer.segment, root->pointer.offset},
		.base_seq = base->seq == ENGINE_ROOT_EXPECT_ANY ? REQUEST_BASE_ANY : base->seq,
		.base = {base->pointer.segment, base->pointer.offset},
		.data = payload,
	};

	if (follows(request))
		return forward(request, &forwarded, &root->seq);
	int r = engine_root_publish_for(request->engine, base->seq, &root->pointer, payload.data,
					payload.size, &published, &caller, &request->err);
	root->seq = published.seq;
	const struct fs_cluster *cluster = request->fs->options.cluster;
	if (r == -ESTALE && cluster)
		cluster->await_root(cluster->arg); /* a retry must see the root that has won */
	return r;
}

int change_await_root(struct fs_request *request)
{
	const struct request forwarded = {.kind = REQUEST_SYNC, .at.length = REQUEST_SYNC_ROOT};
	const struct fs_cluster *cluster = request->fs->options.cluster;

	if (!cluster)
		return 0;
	request_block(request);
	if (follows(request))
		return forward(request, &forwarded, nullptr);
	const struct remote_caller caller = request_caller(request);
	/* While it may accept changes, no other member can have been elected. */
	const int r = cluster->admit_change(cluster->arg, &caller, &request->err);
	if (r == 0)
		cluster->await_root(cluster->arg);
	return r;
}

int change_publish(struct fs_request *request, uint64_t expected,
		   const struct engine_pointer *pointer, struct slice payload)
{
	struct flock_base base, root = {.pointer = *pointer};
	const bool locked = request->fs->options.cluster && flock_get_base(request->fs, &base);
	const bool by_lock = locked && expected == ENGINE_ROOT_EXPECT_ANY;

	if (!by_lock)
		base = (struct flock_base){.seq = expected};
	int r = publish(request, &base, &root, payload);
	if (r == 0 && locked)
		flock_set_base(request->fs, &root);
	if (r != -ESTALE || !by_lock)
		return r;
	return reterr_set(
		&request->err, -ENOLCK,
		"another member of the cluster has published a root since space_root.lock was "
		"taken here: take the lock again, and build on that root");
}
