/* Decides on the privileges of callers; see caller.h. */
#include "fs/core/caller.h"

#include "fs/core/core.h"
#include "fs/fuse/process.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/worker_pool.h"

uid_t caller_user(const struct fs_request *request)
{
	return request->fs->options.idmap ? CALLER_UNKNOWN : request->uid;
}

int caller_identify(struct fs_request *request)
{
	return request->uid == CALLER_UNKNOWN
		       ? process_ids(request->pid, &request->uid, &request->gid)
		       : 0;
}

bool caller_is_owner(const struct fs_request *request)
{
	return request->uid == 0 || request->uid == request->fs->uid;
}

bool caller_keeps_setid(const struct fs_request *request)
{
	return request->uid == CALLER_UNKNOWN ? protocol_keeps_setid(workers_request())
					      : request->uid == 0;
}

bool caller_in_group(const struct fs_request *request, gid_t gid)
{
	const struct fs *fs = request->fs;

	return request->uid != CALLER_UNKNOWN &&
	       request_in_group(request, fs->options.force_owner ? fs->gid : gid);
}

/* Otherwise root's copies would silently lack these attributes. */
bool caller_lists_trusted(const struct fs_request *request)
{
	uid_t uid = request->uid;
	gid_t gid;

	return (uid != CALLER_UNKNOWN || process_ids(request->pid, &uid, &gid) == 0) && uid == 0;
}
