#include "fs/core/change.h"

#include <errno.h>
#include <stdlib.h>

#include <protofs/request.h>

#include "base/le.h"
#include "fs/core/core.h"
#include "fs/core/flock.h"

/* Then the atoms of a follower go into a new segment. */
#define ATOMS_SEGMENT_SIZE ((uint64_t)1 << 30)

static bool follows(const struct call *call)
{
	return call->fs->options.follows;
}

static int ask(struct call *call, const struct request *request, uint64_t *ret_seq)
{
	const struct fs_cluster *cluster = call->fs->options.cluster;
	const struct remote_caller caller = call_caller(call);
	uint64_t seq;

	if (request->data.size > 0)
		atomic_store(&call->fs->has_asked, true);
	return cluster->ask(cluster->arg, request, &caller, ret_seq ? ret_seq : &seq, &call->err);
}

static struct remote_length end_of(const struct call *call, struct engine_segment *segment)
{
	struct engine_segment_info info;

	engine_segment_info(call->engine, segment, &info);
	return (struct remote_length){info.uuid, info.length};
}

int change_check(struct call *call)
{
	return follows(call) ? 0 : engine_check_writable(call->engine, &call->err);
}

/* ---- Bytes ----------------------------------------------------------------------------------- */

int change_check_segment(struct call *call, struct engine_segment *segment)
{
	const struct request request = {.kind = REQUEST_APPEND, .at = end_of(call, segment)};

	int r = engine_segment_check(call->engine, segment, &call->err);
	if (r < 0 || !follows(call) || request.at.length == 0)
		return r;
	call_block(call);
	return ask(call, &request, NULL);
}

int change_append(struct call *call, struct engine_segment *segment, uint64_t offset,
		  const void *data, size_t size)
{
	/* The engine only reads what an iovec, which has no const, points at. */
	const struct iovec iov = {.iov_base = (void *)(uintptr_t)data, .iov_len = size};

	if (!follows(call))
		return offset == CHANGE_AT_END
			       ? engine_segment_append(call->engine, segment, &iov, 1, NULL)
			       : engine_segment_append_at(call->engine, segment, offset, &iov, 1);
	struct request request = {
		.kind = REQUEST_APPEND, .at = end_of(call, segment), .data = {data, size}};
	if (offset != CHANGE_AT_END)
		request.at.length = offset;
	int r = ask(call, &request, NULL);
	if (r == -ESTALE)
		return reterr_set(
			&call->err, -EPERM,
			"a program on another member of the cluster appends to this segment, too");
	return r;
}

int change_commit(struct call *call, struct engine_segment *segment, uint64_t length)
{
	const struct engine_position position = {.segment = segment, .length = length};
	const struct remote_caller caller = call_caller(call);
	struct request request = {.kind = REQUEST_SYNC};

	if (!follows(call))
		return segment ? engine_commit_for(call->engine, &position, 1, &caller, &call->err)
			       : engine_sync_for(call->engine, &caller, &call->err);
	if (segment)
		request.at = end_of(call, segment);
	if (length < request.at.length)
		request.at.length = length;
	/* Where nothing was written, no writer is needed. */
	if (segment ? request.at.length == 0 : !atomic_load(&call->fs->has_asked))
		return 0;
	return ask(call, &request, NULL);
}

/* ---- Atoms of a follower: a segment of its own, to which it appends as a client would ---------- */

/* With the lock. The segment of the last atom, if that still takes bytes, or a new one. */
static int find_room(struct call *call, struct remote_length *end)
{
	const struct request request = {.kind = REQUEST_APPEND, .at = *end};

	if (end->length > 0 && end->length < ATOMS_SEGMENT_SIZE && ask(call, &request, NULL) == 0)
		return 0;
	call->err.code = 0;
	end->length = 0;
	return uuid_random(&end->segment);
}

static int send_atom(struct call *call, struct remote_length *end, uint8_t format, uint64_t size,
		     engine_source_fn *read, void *arg)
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
		const struct request request = {
			.kind = REQUEST_APPEND, .at = *end, .data = {piece, count}};
		r = read(arg, piece + header, count - header,
			 done + header - ENGINE_FRAME_HEADER_SIZE);
		if (r == 0)
			r = ask(call, &request, NULL);
		end->length += count;
	}
	free(piece);
	return r;
}

int change_append_atom(struct call *call, uint8_t format, uint64_t size, engine_source_fn *read,
		       void *arg, struct engine_pointer *ret)
{
	struct remote_length *end = &call->fs->atoms_end;

	if (!follows(call))
		return engine_append_from(call->engine, ENGINE_CLASS_LOG, format, size, read, arg,
					  ret);
	pthread_mutex_lock(&call->fs->atoms_lock);
	int r = find_room(call, end);
	const struct engine_pointer pointer = {end->segment, end->length};
	if (r == 0)
		r = send_atom(call, end, format, size, read, arg);
	if (r == 0)
		*ret = pointer;
	else
		end->length = 0; /* nothing may follow a part of an atom */
	pthread_mutex_unlock(&call->fs->atoms_lock);
	return r;
}

/* ---- Roots ----------------------------------------------------------------------------------- */

static int publish(struct call *call, const struct flock_base *base, struct flock_base *root,
		   struct slice payload)
{
	const struct remote_caller caller = call_caller(call);
	struct engine_root published = {.seq = 0};
	const struct request request = {
		.kind = REQUEST_PUBLISH,
		.at = {root->pointer.segment, root->pointer.offset},
		.base_seq = base->seq == ENGINE_ROOT_EXPECT_ANY ? REQUEST_BASE_ANY : base->seq,
		.base = {base->pointer.segment, base->pointer.offset},
		.data = payload,
	};

	if (follows(call))
		return ask(call, &request, &root->seq);
	int r = engine_root_publish_for(call->engine, base->seq, &root->pointer, payload.data,
					payload.size, &published, &caller, &call->err);
	root->seq = published.seq;
	return r;
}

int change_publish(struct call *call, uint64_t expected, const struct engine_pointer *pointer,
		   struct slice payload)
{
	struct flock_base base, root = {.pointer = *pointer};
	const bool locked = call->fs->flocks && flock_get_base(call->fs, &base);
	const bool by_lock = locked && expected == ENGINE_ROOT_EXPECT_ANY;

	if (!by_lock)
		base = (struct flock_base){.seq = expected};
	int r = publish(call, &base, &root, payload);
	if (r == 0 && locked)
		flock_set_base(call->fs, &root);
	if (r != -ESTALE || !by_lock)
		return r;
	return reterr_set(
		&call->err, -ENOLCK,
		"another member of the cluster has published a root since space_root.lock was "
		"taken here: take the lock again, and build on that root");
}
