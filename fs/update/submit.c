/* Applies an update here, or sends it to the leader; see submit.h. */
#include "fs/update/submit.h"

#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/shared/send.h"
#include "fs/update/acl_guard.h"
#include "fs/update/name_update.h"
#include "tree/hidden.h"
#include "tree/journal/journal.h"

int update_apply(struct fs *fs, struct update_run *run, const struct remote_caller *caller,
		 struct reterr *err)
{
	int r = acl_guard_admit(fs, run->update, err);

	if (r < 0)
		return r;
	tree_journal_begin(run->tree, run->update->author);
	r = name_update_concerns(run->update)
		    ? name_update_apply(&(struct applying){fs, run, caller, err})
		    : tree_apply(run);
	tree_journal_end();
	return r;
}

/* Returns UPDATE with its author, which TEXT then holds. Auxiliary files other than records have none. */
static struct update with_author(const struct fs_request *request, uint64_t id,
				 const struct update *update, struct author_text *text)
{
	struct update authored = *update;
	const bool is_auxiliary = node_is_auxiliary(id) && !name_update_concerns(update) &&
				  update->kind != UPDATE_SET && !tree_holds_names(update->inode);

	if (is_auxiliary || !tree_journal_is_on(fs_state(request->fs, FS_MODULE_TREE)))
		return authored;
	if (request->writeback)
		authors_describe_opener(request->fs->authors, update->inode, text);
	else
		caller_describe(request, text);
	authored.author = author_slice(text);
	return authored;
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
	struct author_text author;
	const struct update authored = with_author(request, id, update, &author);
	struct update_run run = {.tree = fs_state(request->fs, FS_MODULE_TREE),
				 .update = &authored};

	const int r = update_apply(request->fs, &run, &caller, &request->err);
	if (r == 0 && ret)
		*ret = run.result;
	return announce(request, id, r);
}

/* What is stored outside of a request, as a role ends, can no longer be sent. */
int update_submit(struct fs_request *request, uint64_t id, const struct update *update,
		  struct update_result *ret)
{
	struct author_text author;

	if (!request->req || !fs_sends_updates(request->fs, id))
		return update_submit_here(request, id, update, ret);
	const struct update authored = with_author(request, id, update, &author);
	return announce(request, id,
			send_update(request, &authored, ret ? ret : &(struct update_result){}));
}

int update_submit_write(struct fs_request *request, uint64_t handle, int flags,
			const struct update *write)
{
	struct author_text author;

	if (fs_sends_updates(request->fs, request->id)) {
		const struct update authored = with_author(request, request->id, write, &author);
		return send_write(request, handle, flags, &authored);
	}
	if (tree_write_waits(fs_state(request->fs, FS_MODULE_TREE), write->data.size,
			     write->offset))
		request_block_unrepeatable(request);
	return update_submit_here(request, request->id, write, nullptr);
}
