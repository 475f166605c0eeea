/* Requests about file locks. The kernel sends those of fcntl(2) only to a cluster member or a read replica. */
#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>

#include "base/hash.h"
#include "fs/atoms/record.h"
#include "fs/core/cluster/flock.h"
#include "fs/core/reply/reply.h"
#include "fs/database_guard.h"
#include "fs/dispatch.h"
#include "fs/local_locks.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/locks.h"

/* Refuses a lock that the leader's or owner's programs would not see, unless a pin gives it a meaning. */
static int check_meaning(struct fs_request *request, const struct file_lock *wanted)
{
	const struct fs *fs = request->fs;
	const enum node_kind kind = node_kind(request->id);

	if (wanted->mode == LOCK_MODE_NONE || !fs_follows(fs) || (fs->locks && fs_is_shared(fs)) ||
	    kind == NODE_SNAP || kind == NODE_SNAP_ATOMS || request->id < NODE_FIXED_MAX)
		return 0;
	if (fs->locks || (wanted->mode == LOCK_MODE_EXCLUSIVE && fs_is_shared(fs)))
		return reterr_set(
			&request->err, -ENOLCK,
			"the setting writers has changed since this follower was mounted: "
			"mount it again, so that it can lock files");
	if (wanted->mode == LOCK_MODE_SHARED)
		return 0;
	return reterr_set(&request->err, -ENOLCK,
			  "an exclusive lock here would not exclude other machines: %s",
			  fs->options.cluster ? "take it on the leader, or set writers=any"
					      : "take it on the bucket's owner");
}

static int set_lock(struct fs_request *request, const struct file_lock *wanted, bool waits)
{
	return (request->fs->locks ? locks_set : local_locks_set)(request, wanted, waits);
}

/* ---- fcntl(2) -------------------------------------------------------------------------------- */

/* The kernel has checked the range, and made it absolute. */
static struct file_lock range_of(const struct fuse_file_info *info, const struct flock *lock)
{
	const uint64_t first = (uint64_t)lock->l_start;

	return (struct file_lock){
		.owner = info->lock_owner,
		.first = first,
		.last = lock->l_len == 0 ? LOCK_END : first + (uint64_t)lock->l_len - 1,
		.handle = info->fh,
		.pid = (uint32_t)lock->l_pid,
		.kind = LOCK_KIND_RANGE,
		.mode = lock->l_type == F_WRLCK   ? LOCK_MODE_EXCLUSIVE
			: lock->l_type == F_RDLCK ? LOCK_MODE_SHARED
						  : LOCK_MODE_NONE,
	};
}

static struct flock flock_of(const struct file_lock *lock)
{
	if (lock->mode == LOCK_MODE_NONE)
		return (struct flock){.l_type = F_UNLCK};
	return (struct flock){
		.l_type = lock->mode == LOCK_MODE_EXCLUSIVE ? F_WRLCK : F_RDLCK,
		.l_start = (off_t)lock->first,
		.l_len = lock->last == LOCK_END ? 0 : (off_t)(lock->last - lock->first + 1),
		.l_pid = (pid_t)lock->pid,
	};
}

/*
 * A stale file can still be locked, which harms nobody. SQLite would take an error for contention, and
 * wait instead of meeting the error of its next read.
 */
static int begin_range(struct fs_request *request, fuse_req_t req, fuse_ino_t id,
		       const struct file_lock *wanted, bool is_test)
{
	if (!dispatch_begin_any(request, req, id))
		return request->fs->locks ? -ESTALE : 0;
	const int r = is_test ? 0 : check_meaning(request, wanted);
	return r < 0 ? r : database_guard_admit_reader(request, wanted);
}

void dispatch_getlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, struct flock *lock)
{
	const struct file_lock wanted = range_of(info, lock);
	struct fs_request request;
	struct file_lock held;

	int r = begin_range(&request, req, id, &wanted, true);
	if (r == 0 && request.fs->locks)
		r = locks_test(&request, &wanted, &held);
	else if (r == 0)
		local_locks_test(&request, &wanted, &held);
	if (r < 0) {
		reply_error(&request, r);
		return;
	}
	const struct flock reply = flock_of(&held);
	reply_lock(&request, &reply);
}

void dispatch_setlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, struct flock *lock,
		    int waits)
{
	const struct file_lock wanted = range_of(info, lock);
	struct fs_request request;

	int r = begin_range(&request, req, id, &wanted, false);
	if (r == 0)
		r = set_lock(&request, &wanted, waits && wanted.mode != LOCK_MODE_NONE);
	if (r == 0 && request.fs->locks)
		database_guard_note_lock(&request, &wanted);
	reply_error(&request, r);
}

/* ---- flock(2) -------------------------------------------------------------------------------- */

static struct file_lock whole_file(const struct fuse_file_info *info, int op)
{
	return (struct file_lock){.owner = info->lock_owner,
				  .last = LOCK_END,
				  .handle = info->fh,
				  .kind = LOCK_KIND_FLOCK,
				  .mode = op & LOCK_EX   ? LOCK_MODE_EXCLUSIVE
					  : op & LOCK_SH ? LOCK_MODE_SHARED
							 : LOCK_MODE_NONE};
}

/* As in Linux, an upgrade that must wait releases the shared lock. Two would otherwise deadlock. */
static int set_flock(struct fs_request *request, struct file_lock wanted, bool waits)
{
	pid_t process;

	if (wanted.mode != LOCK_MODE_NONE && request_process(request, &process) == 0)
		wanted.pid = (uint32_t)process;
	if (!request->fs->locks && wanted.mode != LOCK_MODE_EXCLUSIVE)
		return set_lock(request, &wanted, waits);
	if (waits && request->fs->locks && !locks_has_owner(request, &wanted))
		return set_lock(request, &wanted, true);
	if (waits && request->fs->locks)
		request_wait(request);
	int r = set_lock(request, &wanted, false);
	if (r != -EAGAIN || !waits)
		return r;
	struct file_lock none = wanted;
	none.mode = LOCK_MODE_NONE;
	r = set_lock(request, &none, false);
	return r < 0 ? r : set_lock(request, &wanted, true);
}

uint64_t dispatch_flock_owner(const struct fuse_file_info *info)
{
	const uint64_t parts[] = {info->lock_owner, info->fh};

	return hash64_of(parts, sizeof(parts));
}

void dispatch_flock(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, int op)
{
	const struct file_lock wanted = whole_file(info, op);
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	const struct fs *fs = request.fs;
	const bool is_in_table = fs->locks ? lock_table_inode(id) == 0
					   : !fs->followed || node_kind(id) != NODE_TREE;
	int r = check_meaning(&request, &wanted);
	if (r == 0 && !is_in_table)
		r = set_flock(&request, wanted, !(op & (LOCK_NB | LOCK_UN)));
	else if (r == 0 && record_is_named(&request))
		r = record_flock(&request, dispatch_flock_owner(info), op);
	else if (r == 0)
		r = flock_apply(&request, (struct flock_key){.node = id},
				dispatch_flock_owner(info), op);
	reply_error(&request, r);
	if (r == 0 && is_in_table && request.reply_lost)
		flock_release(request.fs, dispatch_flock_owner(info));
}
