/* What a mount does before and after it sends an update; see send.h. */
#include "fs/shared/send.h"

#include <fcntl.h>
#include <stdio.h>

#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/shared/bucket_sync.h"
#include "fs/shared/buffers.h"
#include "fs/shared/client.h"
#include "fs/shared/grants.h"
#include "fs/shared/incomplete.h"
#include "fs/shared/locks.h"

static_assert((int)FS_SCRATCH_SIZE <= (int)UPDATE_DATA_MAX, "a write is one update");

static struct tree *tree_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_TREE);
}

static bool removes_name(enum update_kind kind)
{
	return kind == UPDATE_UNLINK || kind == UPDATE_RMDIR || kind == UPDATE_RENAME;
}

/* The leader cannot repeat the kernel's check if the ids are mapped. */
static uint32_t uid_for_sticky_bit(const struct fs_request *request)
{
	const uid_t uid = caller_user(request);

	return uid == CALLER_UNKNOWN || request->fs->options.force_owner ? 0 : uid;
}

/* The update itself reports a name that cannot be found. */
static int check_name(struct fs_request *request, uint64_t directory, const char *name)
{
	struct tree_attr attr;

	return tree_lookup(tree_of(request), directory, name, &attr) < 0
		       ? 0
		       : incomplete_check(request, attr.inode);
}

/* An update that an earlier role has sent may have taken effect, so only its reply can fail it. */
static int check_complete(struct fs_request *request, const struct update *update)
{
	if (incomplete_count(request->fs->incomplete) == 0 || client_resumes(request, update->kind))
		return 0;
	if (update->kind != UPDATE_RENAME)
		return update->kind == UPDATE_LINK ? incomplete_check(request, update->other) : 0;
	const int r = check_name(request, update->inode, update->name);
	return r == 0 && update->flags & RENAME_EXCHANGE
		       ? check_name(request, update->other, update->other_name)
		       : r;
}

/* A new name may publish any file. A removal may release a lock file, or commit a transaction. */
static int send_earlier_writes(struct fs_request *request, const struct update *update)
{
	if (update->kind != UPDATE_LINK && !removes_name(update->kind))
		return update->inode ? buffers_drain(request, update->inode) : 0;
	const int r = buffers_drain_all(request);
	return r < 0 ? r : check_complete(request, update);
}

int send_update(struct fs_request *request, const struct update *update, struct update_result *ret)
{
	const enum update_kind kind = update->kind;
	struct update sent = *update;

	sent.uid = uid_for_sticky_bit(request);
	int r = kind == UPDATE_SET ? buffers_carry(request, &sent) : BUFFERS_BYPASSED;
	if (r == BUFFERS_BYPASSED && (r = send_earlier_writes(request, &sent)) == 0)
		r = client_update(request, &sent, &ret->count);
	if (r < 0)
		return r;
	if (kind == UPDATE_SET && sent.flags & TREE_SET_SIZE)
		(void)incomplete_remove(request->fs->incomplete, sent.inode, sent.attr.size);
	ret->has_replaced = true; /* the receipt does not tell */
	const uint64_t shown = kind == UPDATE_MAKE   ? ret->count
			       : kind == UPDATE_LINK ? sent.other
			       : kind == UPDATE_SET  ? sent.inode
						     : 0;
	return shown ? tree_attr(tree_of(request), shown, &ret->attr) : 0;
}

static int send_page(struct fs_request *request, const struct update *write)
{
	struct update sent = *write;

	sent.other = grants_position_of(request->fs, write->inode);
	const int r = locks_check_mapper(request);
	return r < 0 ? r : send_update(request, &sent, &(struct update_result){});
}

/* The kernel follows a synchronous write that has passed its cache with an fsync. */
int send_write(struct fs_request *request, uint64_t handle, int flags, const struct update *write)
{
	struct update sent = *write;

	if (request->writeback)
		return send_page(request, write);
	sent.kind = flags & O_APPEND ? UPDATE_APPEND : UPDATE_WRITE;
	const bool syncs = fs_writes_synchronously(request->fs, flags) &&
			   !(request->is_cached && flags & O_APPEND);
	int r = flags & O_DIRECT || syncs ? buffers_bypass(request, handle)
					  : buffers_write(request, handle, &sent);
	if (r == BUFFERS_BYPASSED) {
		r = client_update(request, &sent, nullptr);
		if (flags & O_APPEND)
			grants_doubt_pages(request->fs, sent.inode, true);
	}
	if (!request->is_cached && !request->fs->direct_writes_drop_pages)
		grants_doubt_pages(request->fs, sent.inode, false);
	return r == 0 && syncs ? bucket_sync_wait(request) : r;
}
