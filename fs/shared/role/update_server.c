/* Runs an update, and commits the log before the reply; see update_server.h. */
#include "fs/shared/role/update_server.h"

#include <errno.h>
#include <string.h>

#include "base/model/errors.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/shared/role/invalidator.h"
#include "fs/shared/role/overwrites.h"
#include "fs/sharing.h"
#include "tree/hidden.h"
#include "tree/update/locks.h"

constexpr int LEASE_WAIT_MS = 1000;

struct admission {
	struct fs *fs;
	bool is_own;
	const struct remote_caller *caller;
};

/* Whether a follower may need UPDATE to store a write that it has already accepted. */
static bool completes_write(const struct update *update)
{
	const enum update_kind kind = update->kind;

	return kind == UPDATE_WRITE || (kind == UPDATE_SET && update->data.size > 0) ||
	       kind == UPDATE_REGISTER || kind == UPDATE_SYNC;
}

/* A mount without a client keeps writes and locks to itself, so no other mount may write beside it. */
static int admit(void *arg, const struct update *update, struct reterr *err)
{
	const struct admission *admission = arg;

	if (!admission->is_own && !fs_is_shared(admission->fs) && !completes_write(update))
		return reterr_set(err, -EROFS,
				  "only the leader changes files, with writers=leader");
	if (!admission->fs->client)
		return reterr_set(err, -EROFS,
				  "the leader was mounted before writers=any was set: mount it "
				  "again, so that the other members can change files");
	return 0;
}

/* With writers=leader again, a follower can no longer release its locks. */
static bool is_silent(void *arg, uint32_t node)
{
	const struct admission *admission = arg;
	const struct fs_cluster *cluster = admission->fs->options.cluster;

	return !fs_is_shared(admission->fs) ||
	       fs_sharing_of(cluster)->is_silent(cluster->arg, node);
}

static int apply(void *arg, struct update_run *run, struct reterr *err)
{
	const struct admission *admission = arg;

	return overwrites_apply(admission->fs, run, admission->caller, err);
}

/*
 * An error may commit nothing, so only the lease shows that no other leader has changed its cause.
 * It rests on the log like any reply, and waits for the same commit.
 */
static int serve(void *arg, const struct update_request *request,
		 const struct remote_caller *caller, struct update_reply *ret)
{
	struct fs *fs = arg;
	const struct fs_cluster *cluster = fs->options.cluster;
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	struct admission admission = {fs, request->is_own, caller};
	const struct update_sender sender = {.node = request->node,
					     .admit = admit,
					     .is_silent = is_silent,
					     .apply = apply,
					     .arg = &admission};
	struct reterr uncommitted = {};
	struct update update;

	if (fs_sharing_of(cluster)->await_lease(cluster->arg, caller, LEASE_WAIT_MS) < 0)
		return -ERR_NOT_LEADER;
	int r = update_decode(request->bytes, &update);
	if (r == 0)
		r = tree_update(tree, &sender, &update, &ret->result, &ret->error);
	if (r == -EROFS && ret->error.code == 0)
		(void)engine_check_writable(fs->engine, &ret->error);
	if (r == -ENOSPC && ret->error.code == 0)
		tree_explain_full(tree, &ret->error);
	const uint64_t position = tree_position(tree);
	int committed =
		tree_replicate(tree, fs_sharing_of(cluster)->majority, caller, &uncommitted);
	invalidator_settle(fs);
	if (committed == 0 && r == 0 && update.kind == UPDATE_SYNC)
		committed = engine_sync_for(fs->engine, caller, &uncommitted);
	if (committed < 0) {
		ret->error = uncommitted;
		return committed;
	}
	ret->position = position;
	return r;
}

/* The programs of a leader without a client pass over the locks in the tree, so those are lost. */
static void end_registrations(struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	struct reterr event;

	int r = tree_end_registrations(tree);
	if (r == 0)
		r = tree_locks_sweep(tree);
	if (r == 0 || r == -EROFS || tree_is_damaged(tree))
		return;
	(void)reterr_set(&event, r, "the file locks of other members cannot be ended: %s",
			 strerror(-r));
	fs_report(fs, &event);
}

int update_server_start(struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	if (fs->options.role != FS_ROLE_LEADER)
		return 0;
	const int r = fs->client ? overwrites_new(&fs->overwrites) : 0;
	if (r < 0)
		return r;
	if (!fs->client)
		end_registrations(fs);
	fs->serves_updates = true;
	fs_sharing_of(cluster)->serve_updates(cluster->arg, serve, fs);
	return 0;
}

void update_server_stop(struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	if (fs->serves_updates)
		fs_sharing_of(cluster)->serve_updates(cluster->arg, nullptr, nullptr);
	fs->serves_updates = false;
	overwrites_free(fs->overwrites);
	fs->overwrites = nullptr;
}
