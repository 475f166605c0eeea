/* Describes a mount as the site of a call, or forwards the call. fs/ctl/call_host.c has the rest. */
#include "fs/core/request_call.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <protofs/request.h>

#include "base/clock.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"
#include "tree/update/update.h"

constexpr int REPLAY_WAIT_MS = 15000; /* a shared lock can hold the replay back for 10 s */
constexpr int REPLAY_POLL_MS = 5;

bool request_forwards_calls(const struct fs_request *request)
{
	const struct fs_options *options = fs_options(request->fs);

	return options->role == FS_ROLE_FOLLOWER && options->cluster && options->cluster->call;
}

static bool pass_progress(void *arg, const struct forwarded_progress *progress)
{
	const struct call *call = arg;

	if (call->progress)
		call->progress(call->arg, &(struct call_progress){progress->phase, progress->done,
								  progress->total});
	return true;
}

/* Lets the caller's next command see the change. The call has succeeded even if this member lags. */
static void await_replay(struct fs_request *request, uint64_t position)
{
	const uint64_t until_ms = clock_now_ms() + REPLAY_WAIT_MS;

	while (tree_position(fs_state(request->fs, FS_MODULE_TREE)) < position &&
	       clock_now_ms() < until_ms && !request_interrupted(request) &&
	       !workers_are_stopping(request->fs->workers))
		clock_sleep_ms(REPLAY_POLL_MS);
}

[[nodiscard]] static int forward(struct fs_request *request, const struct call_site *site,
				 struct call *call)
{
	const struct fs_cluster *cluster = fs_options(request->fs)->cluster;
	const struct call_row *row = call_row(call->id);
	struct forwarded_call sent = {.report = pass_progress, .arg = call};

	/* The leader would change its own cloud.conf. */
	if (call->id == CALL_CONFIG_SET && site->properties &&
	    site->properties->is_of_machine(call->input))
		return request_check_leader(request);
	static_assert(sizeof(sent.input) > FS_PROPERTIES_TEXT_MAX,
		      "the leader refuses a cut input");
	(void)snprintf(sent.name, sizeof(sent.name), "%s", row->name);
	(void)snprintf(sent.input, sizeof(sent.input), "%s", call->input ? call->input : "");
	if (row->params_size > 0)
		memcpy(sent.params, call->params, row->params_size);
	const int r = cluster->call(cluster->arg, &sent, site->caller, call->err);
	if (r < 0)
		return r;
	call->ran = sent.ran;
	if (row->params_size > 0)
		memcpy(call->params, sent.params, row->params_size);
	await_replay(request, sent.position);
	return sent.error.text[0] ? reterr_set(call->err, sent.error.code, "%s", sent.error.text)
				  : sent.error.code;
}

int request_call(struct fs_request *request, struct call *call)
{
	const struct fs_options *options = fs_options(request->fs);
	const enum call_interrupt interrupt = call_row(call->id)->interrupt;
	const struct remote_caller caller = request_caller(request);
	const struct call_site site = {
		.host = request->fs->call_host,
		.arg = request,
		.engine = request->engine,
		.directory = options->lineage ? options->store
					      : nullptr, /* otherwise it is in memory */
		.properties = options->properties,
		.cloud = options->cloud,
		.caller = &caller,
		.encrypted = options->encrypted,
		.lineage = options->lineage,
	};

	if (request->req) { /* fs_ctl_text() and a follower's call have no FUSE request */
		if (interrupt == CALL_REPEATABLE)
			request_block(request);
		else if (interrupt == CALL_CANCELLABLE)
			request_block_cancellable(request);
		else
			request_block_unrepeatable(request);
	}
	call->err = &request->err;
	if (call_row(call->id)->permission == CALL_IF_LEADER && request_forwards_calls(request))
		return forward(request, &site, call);
	return call_run(&site, call);
}
