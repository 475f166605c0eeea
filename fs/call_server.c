/*
 * Runs a follower's call as a request without a kernel behind it. The follower's kernel has checked the
 * user. A second thread reports the progress, and interrupts the request once the follower stops waiting.
 */
#include "fs/call_server.h"

#include <errno.h>
#include <string.h>

#include "base/thread/periodic.h"
#include "engine/engine.h"
#include "fs/core/reply/reply.h"
#include "fs/core/request_call.h"
#include "fs/ctl/call.h"
#include "fs/ctl/files.h"
#include "fs/dispatch.h"
#include "fs/sharing.h"
#include "tree/update/update.h"

constexpr int REPORT_MS = 200;

struct served {
	struct fs_request request;
	struct forwarded_call *call;
	_Atomic(uint64_t) phase, done, total; /* a report may mix two moments */
};

static void note_progress(void *arg, const struct call_progress *progress)
{
	struct served *served = arg;

	served->phase = progress->phase;
	served->done = progress->done;
	served->total = progress->total;
}

static uint64_t report(void *arg)
{
	struct served *served = arg;
	const struct forwarded_progress progress = {served->phase, served->done, served->total};

	if (served->call->report(served->call->arg, &progress))
		return REPORT_MS;
	atomic_store(&served->request.wait.state, INTERRUPT_ANSWERED);
	engine_caller_left(served->request.engine);
	return PERIODIC_IDLE;
}

/* The follower waits until it has replayed the position, which must therefore be on its way. */
static uint64_t commit_position(struct fs_request *request)
{
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);
	struct remote_keeper *majority = fs_sharing_of(request->fs->options.cluster)->majority;
	const struct remote_caller caller = request_caller(request);
	const uint64_t position = tree_position(tree);

	return tree_replicate(tree, majority, &caller, &(struct reterr){}) == 0 ? position : 0;
}

[[nodiscard]] static int run(struct served *served)
{
	static const struct view store = {.name = "the store"};
	struct forwarded_call *sent = served->call;
	struct fs_request *request = &served->request;
	struct call call = {.params = sent->params,
			    .input = sent->input,
			    .progress = note_progress,
			    .arg = served};

	static_assert(sizeof(sent->params) == CALL_PARAMS_MAX, "the parameters of any row");
	if (ctl_call_find(sent->name, (const uint8_t *)sent->params, &call.id) < 0 ||
	    call_row(call.id)->permission != CALL_IF_LEADER)
		return reterr_set(
			&request->err, -EROFS,
			"the leader has an older version of protofs, which lacks this command: upgrade it");
	int r = dispatch_may_write(request, &store);
	if (r == 0)
		r = request_call(request, &call);
	sent->ran = call.ran;
	if (r == 0)
		sent->position = commit_position(request);
	return r;
}

static int serve(void *arg, struct forwarded_call *call)
{
	struct fs *fs = arg;
	/* A request that counts as armed blocks without telling libfuse. */
	struct served served = {.request = {.fs = fs,
					    .engine = fs->engine,
					    .id = NODE_CTL,
					    .uid = fs->uid,
					    .gid = fs->gid,
					    .wait.state = INTERRUPT_WAITING},
				.call = call};
	struct periodic *reporter = nullptr;

	int r = periodic_start("forwarded", report, &served, REPORT_MS, &reporter);
	if (r == 0)
		r = run(&served);
	periodic_stop(&reporter);
	if (r < 0 && served.request.err.code)
		call->error = served.request.err;
	else if (r < 0)
		reply_explain(&served.request, r, &call->error);
	return r;
}

static void describe_upload(void *arg, struct leader_upload *ret)
{
	ctl_report_upload(arg, ret);
}

static void set_server(struct fs *fs, const struct call_server *server)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	if (fs->options.role == FS_ROLE_LEADER && cluster && cluster->serve_calls)
		cluster->serve_calls(cluster->arg, server);
}

void call_server_start(struct fs *fs)
{
	set_server(fs, &(struct call_server){serve, describe_upload, fs});
}

void call_server_stop(struct fs *fs)
{
	set_server(fs, nullptr);
}
