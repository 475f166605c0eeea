/* Applies an update here, or sends it to the leader; see submit.h. */
#include "fs/update/submit.h"

#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/fuse/load.h"
#include "fs/shared/send.h"
#include "fs/update/acl_guard.h"
#include "fs/update/name_update.h"
#include "tree/hidden.h"

int update_apply(struct fs *fs, struct update_run *run, const struct remote_caller *caller,
		 struct reterr *err)
{
	const int r = acl_guard_admit(fs, run->update, err);

	if (r < 0)
		return r;
	return name_update_concerns(run->update)
		       ? name_update_apply(&(struct applying){fs, run, caller, err})
		       : tree_apply(run);
}

struct author {
	const struct fs_request *request;
	uint64_t id;
	char program[LOAD_NAME_SIZE];
};

/* Auxiliary files other than records are not rescued. A branch removes only its own copies. */
static const char *program_to_rescue_for(void *arg)
{
	struct author *author = arg;
	const struct fs_request *request = author->request;

	if ((node_is_auxiliary(author->id) && !tree_holds_names(node_tree_inode(author->id))) ||
	    bulk_has(&request->fs->bulk, request->pid, caller_user(request)))
		return nullptr;
	return load_program_name(request->fs->meter.load, request->pid, author->program);
}

/* Tells the modules if the request's own node has changed. Returns R. */
static int announce(const struct fs_request *request, uint64_t id, int r)
{
	for (size_t i = 0; r == 0 && id == request->id && i < FS_MODULES; i++)
		if (request->fs->modules[i]->changed)
			request->fs->modules[i]->changed(request);
	return r;
}

int update_submit_here(struct fs_request *request, uint64_t id, const struct update *update,
		       struct update_result *ret)
{
	const struct remote_caller caller = request_caller(request);
	struct update_run run = {.tree = fs_state(request->fs, FS_MODULE_TREE),
				 .update = update,
				 .program = program_to_rescue_for,
				 .arg = &(struct author){.request = request, .id = id}};

	const int r = update_apply(request->fs, &run, &caller, &request->err);
	if (r == 0 && ret)
		*ret = run.result;
	return announce(request, id, r);
}

/* What is stored outside of a request, as a role ends, can no longer be sent. */
int update_submit(struct fs_request *request, uint64_t id, const struct update *update,
		  struct update_result *ret)
{
	if (!request->req || !fs_sends_updates(request->fs, id))
		return update_submit_here(request, id, update, ret);
	return announce(request, id,
			send_update(request, update, ret ? ret : &(struct update_result){}));
}

int update_submit_write(struct fs_request *request, uint64_t handle, int flags,
			const struct update *write)
{
	if (fs_sends_updates(request->fs, request->id))
		return send_write(request, handle, flags, write);
	if (tree_write_waits(fs_state(request->fs, FS_MODULE_TREE), write->data.size,
			     write->offset))
		request_block_unrepeatable(request);
	return update_submit_here(request, request->id, write, nullptr);
}
