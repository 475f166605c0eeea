/* Publishes the locks that processes hold on directories; see directory_locks.h. */
#include "fs/shared/directory_locks.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "fs/core/core.h"
#include "fs/fuse/process.h"
#include "fs/shared/client.h"
#include "fs/shared/grant_table.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/locks.h"

constexpr uint64_t HANDLE = 1; /* no open file has it */

/* Returns 0 if it is not known. */
static uint64_t directory_of(const struct fs_request *request, bool creates)
{
	uint64_t inode = request->id == NODE_TOP ? TREE_TOP : lock_table_inode(request->id);

	if (!creates && inode != 0 &&
	    tree_last_directory(fs_state(request->fs, FS_MODULE_TREE), inode, &inode) < 0)
		return 0;
	return inode;
}

int directory_locks_admit(struct fs_request *request, bool creates)
{
	struct fs *fs = request->fs;
	const uint64_t directory = fs->locks && fs_is_shared(fs) ? directory_of(request, creates)
								 : 0;
	pid_t process;

	if (directory == 0 ||
	    *lock_table_directory_opens(fs->locks, grant_node_id(directory)) == 0 ||
	    !process_has_flock(request->pid, fs->device, grant_node_id(directory)) ||
	    request_process(request, &process) < 0)
		return 0;
	const struct file_lock lock = {.owner = HANDLE,
				       .last = LOCK_END,
				       .handle = HANDLE,
				       .pid = (uint32_t)process,
				       .kind = LOCK_KIND_FLOCK,
				       .mode = LOCK_MODE_EXCLUSIVE};
	request_block_unrepeatable(request);
	const int r = locks_set_on(request, node_of_tree(directory), &lock, false);
	if (r != -EAGAIN)
		return r == -ECANCELED ? client_postpone(request) : r;
	return reterr_set(&request->err, r,
			  "process %d has locked a directory that another member has locked too, "
			  "so it cannot write there: stop the program that `protofs status` names",
			  (int)process);
}

void directory_locks_review(struct fs *fs)
{
	struct holder {
		uint64_t inode;
		pid_t process;
	};
	struct {
		struct holder *of;
		size_t count, capacity;
	} holders = {};

	mutex_lock(&fs->locks->lock);
	for (const struct locked_file *file = nullptr; (file = lock_table_next(fs->locks, file));) {
		const struct file_lock *lock = file->locks.count > 0 ? file->locks.locks : nullptr;
		if (lock && lock->handle == HANDLE &&
		    ARRAY_APPEND(&holders, of, ((struct holder){file->inode, (pid_t)lock->pid})) <
			    0)
			break;
	}
	mutex_unlock(&fs->locks->lock);
	for (const struct holder *held = holders.of; held && held < holders.of + holders.count;
	     held++)
		if (!process_has_flock(held->process, fs->device, grant_node_id(held->inode)))
			locks_forget_handle(fs, node_of_tree(held->inode), HANDLE);
	free(holders.of);
}
