/*
 * space/<uuid>: a client segment, to which clients append raw bytes. Other segments can be opened
 * here for reading, since a root may point into them.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "engine/compact.h"
#include "engine/damage.h"
#include "engine/resident.h"
#include "fs/collect/atoms.h"
#include "fs/core/cluster/change.h"
#include "fs/core/core.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/xattr.h"
#include "fs/posix/view_access.h"
#include "fs/space/space.h"
#include "status/members.h"

/* Python's buffers, and so its writes, have this size. */
constexpr int SEGMENT_BLOCK_SIZE = 1 << 20;

constexpr int SEGMENT_MODE = 0644;

/* Writes of this size let another worker receive requests meanwhile. */
constexpr int SEGMENT_LONG_WRITE = 64 << 10;
constexpr int SEGMENT_COMPARE_SIZE = 64 << 10;

static bool segment_is_writable(const struct engine_segment_info *info)
{
	return info->class == ENGINE_CLASS_FOREIGN && info->state != ENGINE_SEGMENT_DAMAGED &&
	       !uuid_is_remnant(&info->uuid);
}

/* Segments that store files are not listed, so that `rsync --delete` leaves them alone. */
bool space_segment_is_listed(const struct engine_segment_info *info)
{
	bool is_clients = info->class == ENGINE_CLASS_FOREIGN ||
			  info->class == ENGINE_CLASS_RESTORED;
	return is_clients && !info->small_files && !segment_file_holds_tree(info) &&
	       !uuid_is_remnant(&info->uuid);
}

void space_segment_entry(struct fs_request *request, const struct engine_segment_info *info,
			 struct entry *ret)
{
	*ret = (struct entry){.id = node_make(NODE_SEGMENT, info->number, NODE_SUBTYPE_SPACE)};
	segment_file_attr(request, info, SEGMENT_MODE, ret);
	ret->attr.st_blksize = SEGMENT_BLOCK_SIZE;
	/*
	 * Outside a cluster, a client segment grows only through this node, so the kernel may cache
	 * its attributes. An empty segment can disappear without a request.
	 */
	if (info->class == ENGINE_CLASS_FOREIGN && !fs_options(request->fs)->cluster) {
		ret->attr_timeout = FS_FOREVER;
		ret->entry_timeout = info->state == ENGINE_SEGMENT_VOLATILE ? FS_NEVER : FS_FOREVER;
	}
}

/* A compacted segment whose table is unreadable has no known length, and must not look empty. */
static int describe(struct fs_request *request, struct engine_segment *segment,
		    struct engine_segment_info *ret)
{
	engine_segment_info(request->engine, segment, ret);
	if (!engine_is_compacted(segment) || ret->state == ENGINE_SEGMENT_SEALED)
		return 0;
	return ret->state == ENGINE_SEGMENT_REMOVED
		       ? -ENOENT
		       : reterr_set(
				 &request->err, -EIO,
				 "the table of this compacted segment cannot be read: see `protofs status`");
}

static int segment_info(struct fs_request *request, struct engine_segment **ret_segment,
			struct engine_segment_info *ret)
{
	*ret_segment = request_segment(request);
	return *ret_segment ? describe(request, *ret_segment, ret) : -ESTALE;
}

static int segment_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct engine_segment *segment;
	struct engine_segment_info info;
	int r = segment_info(request, &segment, &info);
	if (r == 0)
		space_segment_entry(request, &info, ret);
	return r;
}

/* Extends SEGMENT with zeros to LENGTH, for copying tools that skip holes or preallocate. */
static int segment_grow(struct fs_request *request, struct engine_segment *segment, uint64_t length)
{
	static const uint8_t zeros[SEGMENT_COMPARE_SIZE];
	struct engine_segment_info info;
	int r = 0;

	if (length > ENGINE_FOREIGN_LENGTH_MAX)
		return reterr_set(&request->err, -EFBIG, "a segment holds at most 64 GiB");
	request_block_unrepeatable(request);
	for (;;) {
		engine_segment_info(request->engine, segment, &info);
		uint64_t left = length > info.length ? length - info.length : 0;
		const size_t size = left < sizeof(zeros) ? (size_t)left : sizeof(zeros);
		if (r < 0 || left == 0)
			return r;
		r = request_interrupted(request)
			    ? -EINTR
			    : change_append(request, segment, info.length, zeros, size);
		if (r == -ESTALE) /* a concurrent append */
			r = 0;
	}
}

/* A segment never shrinks. Owners and modes, which copying tools set, are ignored. */
static int segment_setattr(struct fs_request *request, const uint64_t *handle,
			   const struct setting *setting, struct entry *ret)
{
	struct engine_segment *segment;
	struct engine_segment_info info;
	int r = segment_info(request, &segment, &info);
	if (r < 0)
		return r;
	if ((setting->valid & SET_SIZE) && !segment_is_writable(&info))
		return -EROFS;
	if ((setting->valid & SET_SIZE) && (uint64_t)setting->attr.st_size < info.length)
		return reterr_set(&request->err, -EPERM, "segments are append-only");
	r = view_access_ignore(request, NODE_SPACE, setting,
			       segment_file_mode(request, &info, SEGMENT_MODE));
	if (r == 0 && (setting->valid & SET_SIZE))
		r = segment_grow(request, segment, (uint64_t)setting->attr.st_size);
	if (r < 0)
		return r;
	const struct timespec *time = &setting->attr.st_mtim;
	if ((setting->valid & SET_MTIME) && segment_is_writable(&info))
		engine_segment_set_time(request->engine, segment,
					time->tv_sec < 0 ? 0
							 : (uint64_t)time->tv_sec * SECOND_NS +
								   (uint64_t)time->tv_nsec);
	return segment_getattr(request, handle, ret);
}

int space_segment_lookup(struct fs_request *request, const struct uuid *uuid, struct entry *ret)
{
	struct engine_segment_info info;
	struct engine_segment *segment = engine_segment_find(request->engine, uuid);

	const int r = segment ? describe(request, segment, &info) : -ENOENT;
	if (r == 0)
		space_segment_entry(request, &info, ret);
	return r;
}

/* File handles. Any other value points to a struct rewrite, and is writable too. */
constexpr int HANDLE_READER = 0;
constexpr int HANDLE_WRITER = 1;

/*
 * A segment opened with O_TRUNC keeps its bytes, on the assumption that it is being copied again.
 * The writes must repeat the existing bytes, and may extend them.
 */
struct rewrite {
	atomic_uint references; /* a killed caller's file is closed while its write still runs */
	uint64_t length;
	atomic_uint_least64_t written; /* bytes from 0 */
};

static struct rewrite *rewrite_of(uint64_t handle)
{
	return handle > HANDLE_WRITER ? (struct rewrite *)(uintptr_t)handle : nullptr;
}

static struct rewrite *rewrite_ref(struct rewrite *rewrite)
{
	if (rewrite)
		rewrite->references++;
	return rewrite;
}

static void rewrite_unref(struct rewrite **rewrite)
{
	if (*rewrite && --(*rewrite)->references == 0)
		free(*rewrite);
}

static int rewrite_new(uint64_t length, uint64_t *ret)
{
	struct rewrite *rewrite = calloc(1, sizeof(*rewrite));
	if (!rewrite)
		return -ENOMEM;
	rewrite->references = 1;
	rewrite->length = length;
	*ret = (uintptr_t)rewrite;
	return 0;
}

/* Fails if the rewrite is short, since the client would take the segment for truncated. */
static int rewrite_check(struct fs_request *request, const struct rewrite *rewrite)
{
	uint64_t written = rewrite ? atomic_load(&rewrite->written) : 0;

	if (!rewrite || written >= rewrite->length)
		return 0;
	return reterr_set(&request->err, -EPERM,
			  "segments are append-only: cannot replace %" PRIu64
			  " bytes with %" PRIu64,
			  rewrite->length, written);
}

static int segment_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct engine_segment *segment;
	struct engine_segment_info info;
	int r = segment_info(request, &segment, &info);
	if (r < 0)
		return r;
	if (!open_changes(flags)) {
		segment_file_open(&info, ret);
		ret->direct_io |= engine_damage_find(
			request->engine, ENGINE_DAMAGE_LOST,
			&(struct segment_range){info.uuid, 0, UINT64_MAX}, nullptr);
		return 0;
	}
	if (!segment_is_writable(&info) || engine_is_compacted(segment))
		return -EROFS;
	r = change_check_segment(request, segment);
	if (r < 0)
		return r;
	ret->handle = HANDLE_WRITER;
	if ((flags & O_TRUNC) && info.length > 0)
		r = rewrite_new(info.length, &ret->handle);
	if (r < 0)
		return r;
	engine_writer_add(request->engine, segment);
	ret->direct_io = true;
	return 0;
}

/* Clients read far ahead, so a read ends short before lost bytes. That needs direct_io. */
static int segment_read(struct fs_request *request, uint64_t, int flags, void *data, size_t size,
			uint64_t offset, struct slice *ret)
{
	struct engine_segment *segment = request_segment(request);

	if (!segment)
		return -ESTALE;
	struct segment_range lost = {*engine_segment_uuid(segment), offset, offset + size};
	if (engine_damage_find(request->engine, ENGINE_DAMAGE_LOST, &lost, &lost) &&
	    lost.from > offset)
		size = (size_t)(lost.from - offset);
	const int r = segment_file_read(request, segment, flags, ENGINE_READ_GAPS, data, size,
					offset, ret);
	/* The node of an original may have been opened without direct_io. */
	const bool may_end_short = engine_is_compacted(segment) &&
				   engine_segment_number(segment) == node_number(request->id);
	return may_end_short && ret->size > 0 ? 0 : r;
}

/* The remote keeps the objects of a removed segment, so its UUID cannot be reused. */
static int check_name(struct fs_request *request, const struct uuid *uuid)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	char text[UUID_TEXT_LENGTH + 1];

	if (!cloud || engine_segment_find(request->engine, uuid) || !cloud->knows(cloud->arg, uuid))
		return 0;
	return reterr_set(
		&request->err, -EEXIST,
		".protofs/space/%s was removed here, but its bytes are in the bucket, where "
		"nothing is overwritten: a new segment needs a new UUID",
		uuid_format(uuid, text));
}

int space_segment_create(struct fs_request *request, const struct uuid *uuid, int flags,
			 struct entry *ret, struct opened *ret_opened)
{
	struct engine_segment *segment;
	struct engine_segment_info info;
	int r = check_name(request, uuid);
	if (r < 0)
		return r;
	r = engine_segment_create(request->engine, uuid, &segment);
	if (r < 0 && r != -EEXIST)
		return r;
	if (r == -EEXIST && (flags & O_EXCL))
		return r;
	engine_segment_info(request->engine, segment, &info);
	space_segment_entry(request, &info, ret);
	if (!ret_opened)
		return 0;

	uint64_t directory = request->id;
	request->id = ret->id;
	r = segment_open(request, flags, ret_opened);
	request->id = directory;
	return r;
}

/* Verifies that an overwrite repeats the existing bytes. */
static int check_repeated(struct fs_request *request, struct engine_segment *segment,
			  const uint8_t *data, size_t size, uint64_t offset)
{
	uint8_t *there = malloc(SEGMENT_COMPARE_SIZE);
	int r = there ? 0 : -ENOMEM;

	for (size_t done = 0, count = 0; r == 0 && done < size; done += count) {
		size_t piece = size - done < SEGMENT_COMPARE_SIZE ? size - done
								  : SEGMENT_COMPARE_SIZE;
		r = engine_read(request->engine, segment, there, piece, offset + done, 0, &count,
				&request->err);
		if (r == 0 && count == 0)
			r = -EIO;
		if (r == 0 && memcmp(there, data + done, count) != 0)
			r = reterr_set(&request->err, -EPERM,
				       "segments are append-only: the write of %zu bytes at offset "
				       "%" PRIu64 " differs from the existing data",
				       count, offset + done);
	}
	free(there);
	return r;
}

/* Appends DATA, or all of it that is not there yet. */
static int segment_take(struct fs_request *request, struct engine_segment *segment, bool anywhere,
			const uint8_t *data, size_t size, uint64_t offset)
{
	struct engine_segment_info info;

	engine_segment_info(request->engine, segment, &info);
	if (!anywhere && offset > info.length) {
		int r = segment_grow(request, segment, offset);
		if (r < 0)
			return r;
	} else if (!anywhere && offset < info.length) {
		uint64_t known = info.length - offset;
		size_t repeated = known < size ? (size_t)known : size;
		int r = check_repeated(request, segment, data, repeated, offset);
		if (r < 0 || repeated == size)
			return r;
		data += repeated;
		size -= repeated;
		offset += repeated;
	}
	/*
	 * The kernel serializes writes to a file, but that of a killed process may still be
	 * running.
	 */
	int r = change_append(request, segment, anywhere ? CHANGE_AT_END : offset, data, size);
	return r == -ESTALE ? -EPERM : r;
}

static int segment_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
			 size_t size, uint64_t offset)
{
	CLEANUP(rewrite_unref) struct rewrite *rewrite = rewrite_ref(rewrite_of(handle));
	struct engine_segment *segment;
	struct engine_segment_info info;
	int r = segment_info(request, &segment, &info);
	if (r < 0)
		return r;
	bool anywhere = flags & O_APPEND;
	/* Appending to a segment that is not open creates a part file, and may block. */
	bool synchronous = fs_writes_synchronously(request->fs, flags);
	bool publishes = space_holds_root(request);
	if (synchronous || size >= SEGMENT_LONG_WRITE || info.state != ENGINE_SEGMENT_OPEN ||
	    publishes || engine_disk_max(request->engine) > 0 ||
	    fs_options(request->fs)->role == FS_ROLE_FOLLOWER ||
	    (!anywhere && offset < info.length))
		request_block_unrepeatable(request);
	r = publishes ? space_commit_files(request) : 0;
	if (r == 0)
		r = segment_take(request, segment, anywhere, data, size, offset);
	if (r == 0 && rewrite)
		atomic_store(&rewrite->written, anywhere ? UINT64_MAX : offset + size);
	/* The kernel sends no FSYNC after a direct write. */
	if (r < 0 || !synchronous)
		return r;
	if (fs_commits_elsewhere(request->fs))
		request_drop_buffers(request);
	return change_commit(request, segment, UINT64_MAX);
}

static int segment_flush(struct fs_request *request, uint64_t handle)
{
	const struct engine_segment *segment = request_segment(request);
	const struct rewrite *rewrite = rewrite_of(handle);
	if (segment && handle != HANDLE_READER)
		space_held_closing(request, engine_segment_uuid(segment));
	/* A shell closes one descriptor of the file before its command writes to another one. */
	if (rewrite && atomic_load(&rewrite->written) == 0)
		return -EPERM;
	return rewrite_check(request, rewrite);
}

/* A segment that was created under another leader accepts no more appends. */
static bool segment_resume(struct fs_request *, int flags)
{
	return !open_changes(flags);
}

static void segment_release(struct fs_request *request, uint64_t handle, int)
{
	struct engine_segment *segment =
		engine_segment_at(request->engine, node_number(request->id));
	struct rewrite *rewrite = rewrite_of(handle);
	struct engine_segment_info info;
	if (rewrite && atomic_load(&rewrite->written) == 0 && rewrite_check(request, rewrite) < 0)
		fs_report(request->fs, &request->err);
	rewrite_unref(&rewrite);
	if (!segment || handle == HANDLE_READER)
		return;
	engine_writer_drop(request->engine, segment);
	engine_segment_info(request->engine, segment, &info);
	if (info.writers == 0)
		space_held_closed(space_of(request), &info.uuid);
}

static int refuse_unlink(struct fs_request *request, const struct engine_segment_info *info)
{
	char text[UUID_TEXT_LENGTH + 1];

	if (!info->small_files && !segment_file_holds_tree(info))
		return -EPERM;
	return reterr_set(&request->err, -EPERM,
			  ".protofs/space/%s stores files and cannot be removed: remove the files "
			  "instead",
			  uuid_format(&info->uuid, text));
}

void space_segment_invalidate(struct fs *fs, const struct engine_segment_info *info)
{
	char name[UUID_TEXT_LENGTH + 1], sum_name[UUID_TEXT_LENGTH + 5];

	uuid_format(&info->uuid, name);
	snprintf(sum_name, sizeof(sum_name), "%s.sum", name);
	/* The kernel may have cached it under another spelling of its UUID. */
	fs_invalidate_data(fs, node_make(NODE_SEGMENT, info->number, NODE_SUBTYPE_SPACE));
	fs_invalidate_entry(fs, NODE_WAL, name);
	fs_invalidate_entry(fs, NODE_WAL, sum_name);
	fs_invalidate_entry(fs, NODE_ATOMS, name);
}

/*
 * Gives every electable member the whole segment, in case a failover undoes its removal. The wait
 * is bounded, because on full disks only the removal lets replication continue.
 */
static void prepare_removal(const struct fs_cluster *cluster)
{
	constexpr int WAIT_MS = 5000;
	uint64_t until_ms = clock_now_ms() + WAIT_MS;
	const struct remote_caller timer = {.gone = waiting_is_past, .arg = &until_ms};
	struct members_status status;

	if (!cluster)
		return;
	cluster->status(cluster->arg, &status);
	if (status.majority)
		(void)cluster->commit_point(cluster->arg, &timer, nullptr);
}

static int commit_removal(struct fs_request *request)
{
	const struct fs_cluster *cluster = fs_options(request->fs)->cluster;
	const struct remote_caller caller = request_caller(request);

	return cluster ? cluster->commit_point(cluster->arg, &caller, &request->err) : 0;
}

static int remove_unneeded(struct fs_request *request, struct engine_segment *segment)
{
	const struct remote_caller caller = request_caller(request);
	struct collection run = {.engine = request->engine,
				 .tree = fs_state(request->fs, FS_MODULE_TREE),
				 .naming = &request->fs->naming,
				 .cancelled = caller.gone,
				 .arg = caller.arg};
	const bool unprotected = fs_options(request->fs)->noprotect;

	int r = collect_unless_named(
		&run, segment, unprotected ? engine_segment_remove : engine_segment_remove_unneeded,
		&request->err);
	if (r > 0)
		return reterr_set(
			&request->err, -EPERM,
			"a snapshot or a name in .protofs/atoms/in needs this segment: remove the name, and the snapshots whose records or root reach it");
	if (r == -EPERM)
		return reterr_set(
			&request->err, r,
			"a published root may need this segment; `-o noprotect` allows its "
			"removal");
	return r;
}

int space_segment_unlink(struct fs_request *request, const struct uuid *uuid)
{
	struct engine_segment_info info;
	struct engine_segment *segment = engine_segment_find(request->engine, uuid);
	if (!segment)
		return -ENOENT;
	engine_segment_info(request->engine, segment, &info);
	if (info.state == ENGINE_SEGMENT_VOLATILE) {
		engine_segment_forget(request->engine, segment);
		engine_segment_info(request->engine, segment, &info);
		/* Otherwise it is open for writing, or has just been written to. */
		return info.state == ENGINE_SEGMENT_REMOVED ? 0 : -EBUSY;
	}
	if (!space_segment_is_listed(&info))
		return refuse_unlink(request, &info);
	if (engine_is_compacted(segment))
		return reterr_set(
			&request->err, -EPERM,
			"this segment is compacted: `protofs gc --atoms` removes it once it is unreachable");
	int r = request_check_leader(request);
	if (r < 0)
		return r;

	request_block_unrepeatable(request);
	prepare_removal(fs_options(request->fs)->cluster);
	r = remove_unneeded(request, segment);
	if (r < 0)
		return r;
	space_segment_invalidate(request->fs, &info);
	return commit_removal(request);
}

const struct view view_space_segment = {
	.name = ".protofs/space/<uuid>",
	.getattr = segment_getattr,
	.setattr = segment_setattr,
	.open = segment_open,
	.read = segment_read,
	.write = segment_write,
	.flush = segment_flush,
	.fsync = segment_file_fsync,
	.release = segment_release,
	.resume = segment_resume,
	.getxattr = segment_file_getxattr,
	.listxattr = xattr_segment_list,
	.any_member = true,
};
