/* Converts the results of operations into FUSE replies, and records errors in .ctl/errors. */
#include "fs/core/reply/reply.h"
#include "fs/core/cluster/followed.h"

#include <errno.h>
#include <string.h>

#include "base/hash.h"
#include "base/le.h"
#include "engine/engine.h"
#include "engine/resident.h"
#include "fs/core/caller.h"
#include "fs/core/errors.h"
#include "fs/core/reply/open_table.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/cached_pages.h"
#include "fs/shared/client.h"
#include "fs/shared/grants.h"
#include "fs/shared/locks.h"
#include "status/health.h"
#include "tree/tree.h"

/* These errors are recorded even if the operation gave no cause. */
static bool error_is_grave(int error)
{
	return error == EIO || error == EBADMSG || error == ENOSPC || error == ENOMEM;
}

static const char *advice_for(const struct fs *fs, int error)
{
	int64_t unused;

	if (error != ENOSPC)
		return "";
	return health_space_advice(fs->options.cloud && !engine_evicts(fs->engine),
				   tree_snapshot_count(fs_state(fs, FS_MODULE_TREE), &unused) > 0);
}

/* Applications see corruption as EIO. The details are in .ctl/errors. */
static int error_shown(int error)
{
	return error == EBADMSG ? EIO : error;
}

void reply_explain(struct fs_request *request, int result, struct reterr *ret)
{
	const char *advice = advice_for(request->fs, -result);

	if (*advice)
		(void)reterr_set(ret, result, "%s; %s", strerror(-result), advice);
	else if (result == -EROFS && engine_check_writable(request->engine, ret) == 0)
		tree_explain_damage(fs_state(request->fs, FS_MODULE_TREE), ret);
}

static void error_record(struct fs_request *request, int error)
{
	struct reterr *event = &request->err;
	const char *advice = advice_for(request->fs, error);

	if (event->code == 0 && error_is_grave(error))
		reterr_set(event, -error, "a request for node %#llx failed: %s%s%s",
			   (unsigned long long)request->id, strerror(error), *advice ? "; " : "",
			   advice);
	if (event->code != 0)
		fs_report(request->fs, event);
	/* The reason was reported once, when the engine or the tree turned read-only. */
	else
		reply_explain(request, -error, event);
	if (event->code == 0)
		return;
	event->code = -error_shown(error);
	error_ring_note_caller(request->fs->errors, request->pid, caller_user(request), event);
}

static void request_done(struct fs_request *request)
{
	if (request->node)
		node_unref(request->fs->nodes, request->node, 1);
	request->node = nullptr;
}

/* Takes the right to reply. Returns false if an interrupt has already answered the request. */
static bool request_take_reply(struct fs_request *request)
{
	workers_observe_waits();
	request->reply_lost = !interrupt_take_reply(&request->wait);
	if (request->reply_lost)
		request_done(request);
	else
		workers_unblock();
	return !request->reply_lost;
}

bool reply_pass_on(struct fs_request *request)
{
	const bool is_pending = request_take_reply(request);

	request_done(request);
	return is_pending;
}

/*
 * Returns whether the reply, sent with result R, was delivered. ENOENT means that the kernel
 * abandoned the request.
 */
static bool reply_arrived(struct fs_request *request, int r)
{
	if (r < 0 && r != -ENOENT) {
		struct reterr event;
		reterr_set(&event, r, "a reply for node %#llx did not reach the kernel: %s",
			   (unsigned long long)request->id, strerror(-r));
		fs_report(request->fs, &event);
	}
	request_done(request);
	return r == 0;
}

/*
 * Queues a request whose wait was cancelled by a role change, to be served again in the next role.
 * Returns false if it has been answered instead.
 */
static bool postpone(struct fs_request *request)
{
	if (!request_take_reply(request))
		return false;
	if (workers_postpone() < 0) {
		(void)reply_arrived(request, fuse_reply_err(request->req, ECANCELED));
		return false;
	}
	fuse_reply_none(request->req);
	request_done(request);
	return true;
}

void reply_error(struct fs_request *request, int result)
{
	if (result < 0)
		programs_before_error(&request->fs->programs, -result);
	const bool postpones = result == -ECANCELED && request->fs->opens &&
			       workers_can_postpone(request->progress.is_resumable);
	if (postpones && postpone(request))
		return;
	if (request->progress.is_resumable)
		client_forget(request->fs->client, protocol_unique(workers_request()));
	if (postpones)
		return;
	/* An interrupted caller is not worth recording. */
	if (result < 0 && result != -EINTR)
		error_record(request, -result);
	if (request_take_reply(request))
		(void)reply_arrived(request, fuse_reply_err(request->req, error_shown(-result)));
}

/*
 * The generation makes a file handle from an earlier mount stale if its node id has been reused
 * since.
 */
static uint64_t generation_of(const struct fs *fs, const struct entry *entry)
{
	const uint64_t id = entry->id;
	enum node_kind kind = node_kind(id);
	uint32_t generation = entry->generation; /* the kernel keeps 32 bits */

	if (kind == NODE_ALLOCATED && id >= NODE_FIXED_MAX) {
		generation ^= (uint32_t)hash64_of(&fs->started_ns, sizeof(fs->started_ns));
	} else if (kind >= NODE_SEGMENT && kind <= NODE_ATOM_FRAME) {
		const struct engine_segment *segment =
			engine_segment_at(fs->engine, node_number(id));
		if (segment)
			generation = load_le32(engine_segment_uuid(segment)->bytes);
	}
	return generation;
}

/*
 * Without a grant, the kernel sees changes by other members only when its caches expire. A leader can be
 * deposed at any time.
 */
static double timeout_of(const struct fs *fs, uint64_t id, const struct entry *entry,
			 double timeout)
{
	if (entry->is_granted || grants_cover(fs, id))
		return entry->is_granted ? timeout : FS_NEVER;
	const double most = fs_only_reads(fs) || fs_is_shared(fs) ? FS_BRIEFLY
								  : FS_MEMBER_CACHE_MS / 1000.0;

	return fs->options.role != FS_ROLE_STANDALONE && timeout > most ? most : timeout;
}

/* All attributes that reach the kernel pass here, and it checks permissions against them. */
static struct stat attr_shown(const struct fs *fs, const struct entry *entry)
{
	struct stat attr = entry->attr;

	if (fs->options.force_owner) {
		attr.st_uid = fs->uid;
		attr.st_gid = fs->gid;
	}
	return attr;
}

/* Whether each path walk must ask for the name of ENTRY again. */
static bool must_revalidate(const struct fs *fs, const struct entry *entry)
{
	/* The holder of a shared lock must find a journal that has just appeared. */
	if (entry->id == 0 && fs_follows(fs))
		return true;
	if (!fs->options.cluster || entry->is_granted)
		return false;
	/* An auxiliary file can be renamed to a name that other members replace. */
	if (node_is_auxiliary(entry->id) && !S_ISLNK(entry->attr.st_mode))
		return true;
	/* Only the names of the views cannot change. An id of 0 is a name that does not exist. */
	return (entry->id == 0 || entry->id >= NODE_FIXED_MAX) && fs_is_shared(fs);
}

struct fuse_entry_param entry_param(const struct fs *fs, const struct entry *entry)
{
	return (struct fuse_entry_param){
		.ino = entry->id,
		.generation = generation_of(fs, entry),
		.attr = attr_shown(fs, entry),
		.attr_timeout = timeout_of(fs, entry->id, entry, entry->attr_timeout),
		.entry_timeout = must_revalidate(fs, entry)
					 ? FS_NEVER
					 : timeout_of(fs, entry->id, entry, entry->entry_timeout),
	};
}

/*
 * Takes the kernel's reference to an allocated node. This precedes the reply, which FORGET may
 * follow at once.
 */
static struct node *entry_ref(struct fs_request *request, const struct entry *entry)
{
	if (entry->id == 0 || node_kind(entry->id) != NODE_ALLOCATED)
		return nullptr;
	return node_get_for_kernel(request->fs->nodes, entry->id);
}

static bool entry_arrived(struct fs_request *request, struct node *node, int r)
{
	struct fs *fs = request->fs;
	bool arrived = reply_arrived(request, r);
	if (!arrived && node)
		node_unref(fs->nodes, node, 1);
	return arrived;
}

bool reply_entry(struct fs_request *request, const struct entry *entry)
{
	if (!request_take_reply(request))
		return false;
	struct fuse_entry_param param = entry_param(request->fs, entry);
	struct node *node = entry_ref(request, entry);
	return entry_arrived(request, node, fuse_reply_entry(request->req, &param));
}

void reply_attr(struct fs_request *request, const struct entry *entry)
{
	const double timeout = timeout_of(request->fs, request->id, entry, entry->attr_timeout);
	const struct stat attr = attr_shown(request->fs, entry);

	if (protocol_is_statx(workers_request())) {
		const struct protocol_statx reply = protocol_statx_of(&attr, entry->birth, timeout);
		(void)reply_data(request, &reply, sizeof(reply));
	} else if (request_take_reply(request)) {
		(void)reply_arrived(request, fuse_reply_attr(request->req, &attr, timeout));
	}
}

/*
 * With writers=any, the kernel must report each close, which releases POSIX locks. It does not report
 * mmap(2), so a file that could be mapped for writing gets the mapping token, or else direct_io.
 * A standby keeps the page cache: it will wait for the lock of the token's holder, and then map the file.
 */
static int prepare_for_locks(struct fs_request *request, uint64_t id, int flags,
			     struct protocol_open *file)
{
	file->flushless = false;
	if ((flags & O_ACCMODE) != O_RDWR || file->direct_io)
		return 0;
	const int r = locks_take_token(request, id, file->handle);
	if (r == -ECANCELED) {
		(void)open_table_remove(request->fs, &file->handle);
		return r;
	}
	const bool is_standby = r == -EAGAIN && locks_is_taken(request->fs, id);
	file->direct_io = r < 0 && !is_standby;
	request->err.code = 0;
	return 0;
}

/*
 * Each close ends POSIX locks. In .ctl/, and in a view that cannot be written, they may last until RELEASE.
 * Every process of `protofs run` inherits .ctl/run, and must be able to exit while the daemon is frozen.
 */
static bool close_ends_locks(uint64_t id, int flags)
{
	const bool is_control = id >= NODE_FIXED_FREE && id < NODE_VIEWS;

	return node_kind(id) == NODE_TREE || (open_changes(flags) && !is_control);
}

/* Returns false if the request has ended without an open file. */
static bool open_finish(struct fs_request *request, uint64_t id, const struct opened *opened,
			int flags, struct protocol_open *ret)
{
	/* The page cache may hold data that was lost with an earlier leader. */
	const bool keeps = !fs_only_reads(request->fs) && !request->fs->had_role[FS_ROLE_LEADER];

	*ret = (struct protocol_open){
		.handle = opened->handle,
		.direct_io = opened->direct_io || followed_is_broken(request->fs, id),
		.keep_cache = opened->ticket ? cached_pages_are_current(request->fs->cached_pages,
									id, opened->ticket)
					     : opened->keep_cache && keeps,
		.cache_readdir = opened->cache_readdir && keeps,
		.flushless = opened->flushless &&
			     !(open_changes(flags) && fs_is_shared(request->fs)),
	};
	int r = open_table_add(request->fs, id, flags, opened->ticket, &ret->handle);
	if (r == 0 && request->fs->locks)
		r = prepare_for_locks(request, id, flags, ret);
	/* The open has taken effect, so it cannot fail. */
	if (r == 0 && !(flags & O_DIRECTORY) && grants_await_gate(request, id) < 0)
		ret->keep_cache = false;
	if (r == 0 && request->fs->followed && ret->flushless && close_ends_locks(id, flags)) {
		open_table_flush_only_locks(ret->handle);
		ret->flushless = false;
	}
	if (r < 0) {
		reply_error(request, r);
		return false;
	}
	if (request_take_reply(request))
		return true;
	(void)open_table_remove(request->fs, &ret->handle);
	return false;
}

bool reply_open(struct fs_request *request, const struct opened *opened, int flags)
{
	struct protocol_open info;

	if (!open_finish(request, request->id, opened, flags, &info))
		return false;
	if (reply_arrived(request, protocol_reply_open(request->req, &info)))
		return true;
	(void)open_table_remove(request->fs, &info.handle);
	return false;
}

bool reply_create(struct fs_request *request, const char *name, struct entry *entry,
		  const struct opened *opened, int flags)
{
	struct protocol_open info;

	if (!open_finish(request, entry->id, opened, flags, &info))
		return false;
	if (name)
		grants_give(request, name, entry);
	struct fuse_entry_param param = entry_param(request->fs, entry);
	struct node *node = entry_ref(request, entry);
	if (entry_arrived(request, node, protocol_reply_create(request->req, &param, &info)))
		return true;
	(void)open_table_remove(request->fs, &info.handle);
	return false;
}

bool reply_data(struct fs_request *request, const void *data, size_t size)
{
	return request_take_reply(request) &&
	       reply_arrived(request, fuse_reply_buf(request->req, data, size));
}

void reply_written(struct fs_request *request, size_t size)
{
	if (request_take_reply(request))
		(void)reply_arrived(request, fuse_reply_write(request->req, size));
}

void reply_offset(struct fs_request *request, uint64_t offset)
{
	if (request_take_reply(request))
		(void)reply_arrived(request, fuse_reply_lseek(request->req, (off_t)offset));
}

void reply_lock(struct fs_request *request, const struct flock *lock)
{
	if (request_take_reply(request))
		(void)reply_arrived(request, fuse_reply_lock(request->req, lock));
}

void reply_ioctl(struct fs_request *request, const void *data, size_t size)
{
	if (request_take_reply(request))
		(void)reply_arrived(request, fuse_reply_ioctl(request->req, 0, data, size));
}

void reply_statfs(struct fs_request *request, const struct statvfs *statfs)
{
	if (request_take_reply(request))
		(void)reply_arrived(request, fuse_reply_statfs(request->req, statfs));
}

void reply_xattr(struct fs_request *request, const struct buf *value, size_t size)
{
	if (size > 0 && value->size > size) {
		reply_error(request, -ERANGE);
		return;
	}
	if (!request_take_reply(request))
		return;
	int r = size == 0 ? fuse_reply_xattr(request->req, value->size)
			  : fuse_reply_buf(request->req, (const char *)value->data, value->size);
	(void)reply_arrived(request, r);
}
