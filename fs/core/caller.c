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

static struct author_caller author_of(const struct fs_request *request)
{
	return (struct author_caller){request->pid, caller_user(request),
				      !request->req || protocol_may_execute(workers_request())};
}

void caller_describe(const struct fs_request *request, struct author_text *ret)
{
	const struct author_caller caller = author_of(request);

	authors_describe(request->fs->authors, &caller, ret);
}

void caller_note_open(const struct fs_request *request, uint64_t inode)
{
	const struct author_caller caller = author_of(request);

	if (request->req && tree_journal_is_on(fs_state(request->fs, FS_MODULE_TREE)))
		authors_note_opener(request->fs->authors, &caller, inode);
}

void caller_as_reader(const struct fs_request *request, struct journal_reader *ret)
{
	const struct fs_options *options = &request->fs->options;
	gid_t gid = request->gid;

	ret->uid = caller_user(request);
	if (ret->uid == CALLER_UNKNOWN)
		(void)process_ids(request->pid, &ret->uid, &gid);
	ret->sees_all = ret->uid == 0 || ret->uid == request->fs->uid || !options->allow_other;
	ret->has_stored_ids = !options->idmap && !options->force_owner;
	ret->groups[0] = gid;
	ret->group_count = 1;
	if (!ret->sees_all)
		ret->group_count +=
			process_groups(request->pid, ret->groups + 1, JOURNAL_GROUPS_MAX - 1);
}
