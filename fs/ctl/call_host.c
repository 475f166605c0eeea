/* A mount as the host of the operations in fs/call/call.h. */
#include "fs/core/cluster/visible_roots.h"
#include "fs/ctl/call.h"

#include <errno.h>

#include "base/model/errors.h"
#include "fs/call/journal.h"
#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/core/run_host.h"
#include "fs/ctl/files.h"
#include "fs/ctl/scrub.h"
#include "fs/fuse/process.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/view_top.h"
#include "fs/roots/view_roots.h"
#include "fs/shared/bucket_sync.h"
#include "fs/shared/buffers.h"
#include "fs/shared/client.h"
#include "fs/shared/refresh.h"
#include "fs/update/submit.h"
#include "fs/wal/view_wal.h"

static struct fs *fs_of(const struct call_site *site)
{
	return ((const struct fs_request *)site->arg)->fs;
}

static int tree(const struct call_site *site, struct tree **ret, struct reterr *)
{
	struct fs *fs = fs_of(site);
	struct fs_request *request = site->arg;

	/* As in snap/, a call answers without a lease. The follower thread reports a failed replay. */
	if (request->req && fs_is_shared(fs) && refresh_has_lease(fs) &&
	    refresh_replay(request) < 0)
		request->err.code = 0;
	*ret = fs_state(fs, FS_MODULE_TREE);
	return 0;
}

static int any_tree(const struct call_site *site, struct tree **ret)
{
	*ret = fs_state(fs_of(site), FS_MODULE_TREE);
	return 0;
}

static int collect(const struct call_site *site, struct collection *run, struct call *call)
{
	return ctl_gc_run(ctl_gc_of(fs_of(site)), site->arg, run, call);
}

static int prune(const struct call_site *site, uint64_t keep_from, struct reterr *err)
{
	(void)err; /* it is the request's */
	return root_prune_before(site->arg, keep_from);
}

static int configured(const struct call_site *site, int r, enum layout before, struct reterr *err)
{
	if (top_layout(fs_of(site)) != before)
		top_layout_changed(fs_of(site));
	if (r > 0) /* only settings of this machine, which must not wait for the upload */
		return 0;
	scrubber_wake(ctl_scrubber_of(fs_of(site)));
	if (r == 0) /* a higher durability also covers the earlier writes */
		r = ctl_sync_all(site->arg);
	if (r == 0 && site->cloud)
		r = site->cloud->flush(site->cloud->arg, site->caller, err);
	return r == -ERR_UPLOAD_OFF ? 0 : r; /* the change waits with all other data */
}

static int record_scrub(const struct call_site *site, const struct call_scrubbed *scrubbed,
			struct reterr *err)
{
	return scrubber_note_command(ctl_scrubber_of(fs_of(site)), scrubbed->verified,
				     scrubbed->repaired, err);
}

bool ctl_call_is_cancelled(const struct fs_request *request)
{
	return request_interrupted(request) || fs_is_stopping(request->fs) ||
	       workers_are_stopping(request->fs->workers);
}

static bool is_cancelled(const struct call_site *site)
{
	return ctl_call_is_cancelled(site->arg);
}

static int control(const struct call_site *site, const char *input)
{
	return ctl_run_forwarded(site->arg, input);
}

/* Adds to the tree what programs have written to buffers and mappings. */
static int write_back(struct fs_request *request)
{
	int r = buffers_send(request->fs, 0);

	if (r == 0)
		r = mappings_write_back(request->fs);
	return r == -ECANCELED ? client_postpone(request) : r;
}

static void commit(const struct call_site *site)
{
	wal_commit_writes(site->arg);
}

static void root_range(const struct call_site *site, uint64_t *ret_first, uint64_t *ret_last)
{
	visible_root_range(site->arg, ret_first, ret_last);
}

static int submit(const struct call_site *site, const struct update *update)
{
	struct fs_request *request = site->arg;
	struct fs *fs = request->fs;
	const bool is_sent = fs_sends_updates(fs, NODE_TOP);
	const bool takes_snapshot = update->kind == UPDATE_SNAPSHOT;

	int r = is_sent ? 0 : engine_check_writable(site->engine, &request->err);
	if (r == 0 && takes_snapshot)
		r = write_back(request);
	if (r == 0)
		r = update_submit(request, NODE_TOP, update, nullptr);
	if (r < 0)
		return r;
	/* The kernel knows of a mkdir or rmdir in snap/, and holds the lock. */
	if ((takes_snapshot || update->kind == UPDATE_DELETE_SNAPSHOT) &&
	    request->id != NODE_SNAPS) {
		fs_invalidate_entry(fs, NODE_SNAPS, update->name);
		fs_invalidate_attr(fs, NODE_SNAPS);
	}
	return is_sent ? bucket_sync_wait(request)
		       : tree_sync(fs_state(fs, FS_MODULE_TREE), TREE_TOP, site->caller,
				   &request->err);
}

static void reader(const struct call_site *site, struct journal_reader *ret)
{
	caller_as_reader(site->arg, ret);
}

static int caller(const struct call_site *site, struct call_caller *params, struct buf *output)
{
	struct author_process process;
	struct author_text author;
	pid_t parent;

	params->lives = params->pid <= INT32_MAX &&
			process_describe((pid_t)params->pid, &process, &parent) == 0 &&
			process.start == params->start;
	caller_describe(site->arg, &author);
	return buf_append(output, author.bytes, author.size);
}

const struct call_host ctl_call_host = {
	.tree = tree,
	.any_tree = any_tree,
	.collect = collect,
	.prune = prune,
	.configured = configured,
	.record_scrub = record_scrub,
	.is_cancelled = is_cancelled,
	.control = control,
	.submit = submit,
	.commit = commit,
	.root_range = root_range,
	.reader = reader,
	.caller = caller,
};
