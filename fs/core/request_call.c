/* Describes a mount as the site of a call. fs/ctl/call_host.c has the rest. */
#include "fs/core/request_call.h"

#include "fs/core/core.h"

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

	if (request->req) { /* fs_ctl_text() has no FUSE request */
		if (interrupt == CALL_REPEATABLE)
			request_block(request);
		else if (interrupt == CALL_CANCELLABLE)
			request_block_cancellable(request);
		else
			request_block_unrepeatable(request);
	}
	call->err = &request->err;
	return call_run(&site, call);
}
