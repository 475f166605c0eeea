/* Requests about file locks. The kernel sends those of fcntl(2) only with writers=any. */
#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>

#include "fs/core/cluster/flock.h"
#include "fs/core/cluster/lock_table.h"
#include "fs/core/cluster/locks.h"
#include "fs/core/reply/reply.h"
#include "fs/database_guard.h"
#include "fs/dispatch.h"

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

void dispatch_getlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, struct flock *lock)
{
	const struct file_lock wanted = range_of(info, lock);
	struct fs_request request;
	struct file_lock held;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	int r = database_guard_admit_reader(&request, &wanted);
	if (r == 0)
		r = locks_test(&request, &wanted, &held);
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
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;

	int r = database_guard_admit_reader(&request, &wanted);
	if (r == 0)
		r = locks_set(&request, &wanted, waits && wanted.mode != LOCK_MODE_NONE);
	if (r == 0)
		database_guard_note_lock(&request, &wanted);
	reply_error(&request, r);
}

/* ---- flock(2) -------------------------------------------------------------------------------- */

/* As in Linux, an upgrade that must wait releases the shared lock. Two would otherwise deadlock. */
static int flock_everywhere(struct fs_request *request, const struct fuse_file_info *info, int op)
{
	struct file_lock wanted = {.owner = info->lock_owner,
				   .last = LOCK_END,
				   .handle = info->fh,
				   .kind = LOCK_KIND_FLOCK,
				   .mode = op & LOCK_EX   ? LOCK_MODE_EXCLUSIVE
					   : op & LOCK_SH ? LOCK_MODE_SHARED
							  : LOCK_MODE_NONE};
	pid_t process;

	if (wanted.mode != LOCK_MODE_NONE && request_process(request, &process) == 0)
		wanted.pid = (uint32_t)process;
	if (!(op & (LOCK_NB | LOCK_UN)))
		request_wait(request);
	int r = locks_set(request, &wanted, false);
	if (r != -EAGAIN || (op & LOCK_NB))
		return r;
	struct file_lock none = wanted;
	none.mode = LOCK_MODE_NONE;
	r = locks_set(request, &none, false);
	return r < 0 ? r : locks_set(request, &wanted, true);
}

void dispatch_flock(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info, int op)
{
	struct fs_request request;
	const struct view *view;
	if (!dispatch_begin(&request, req, id, &view))
		return;
	if (request.fs->locks && lock_table_inode(id) != 0) {
		reply_error(&request, flock_everywhere(&request, info, op));
		return;
	}
	int r = flock_apply(&request, info->lock_owner, op);
	reply_error(&request, r);
	if (r == 0 && request.reply_lost)
		flock_release(request.fs, id, info->lock_owner);
}
