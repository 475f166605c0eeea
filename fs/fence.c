/* Checks a caller's working directory for the option fence_programs; see dispatch.h. */
#include "fs/dispatch.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "fs/core/core.h"
#include "fs/fuse/process.h"

int fence_check_options(const struct fs_options *options, struct reterr *err)
{
	/* A user needs no capability to inspect that user's own processes. */
	const bool serves_others = options->allow_other || geteuid() == 0;

	if (!options->fence_programs || !serves_others || process_sees_all())
		return 0;
	return reterr_set(
		err, -EPERM,
		"fence_programs has to see the working directories of programs, and needs CAP_SYS_PTRACE for that. "
		"Mount as root. With systemd, add CapabilityBoundingSet=CAP_SYS_PTRACE by `systemctl edit`");
}

static bool is_ordinary(uint64_t id)
{
	return id == NODE_TOP || (node_kind(id) == NODE_TREE && !node_is_auxiliary(id));
}

static void report_unseen(struct fs *fs, int r)
{
	struct reterr event;

	if (atomic_exchange(&fs->fence_missed, true))
		return;
	(void)reterr_set(
		&event, r,
		"fence_programs cannot see the working directory of a program (%s), and lets it "
		"change files. If protofs runs in a container, share the host's PID namespace",
		strerror(-r));
	fs_report(fs, &event);
}

/* ID is the node id of a working directory on DEVICE, which may be the mount of an earlier daemon. */
static bool is_stale(const struct fs_request *request, dev_t device, uint64_t id)
{
	if (node_kind(id) != NODE_TREE)
		return false;
	return device == request->fs->device ? revoked_has(&request->fs->revoked, id)
					     : process_directory_is_dead(request->pid, device);
}

int fence_check(struct fs_request *request)
{
	uint64_t id;
	dev_t device;

	if (!request->fs->options.fence_programs || !is_ordinary(request->id))
		return 0;
	int r = process_directory(request->pid, &device, &id);
	if (r < 0)
		report_unseen(request->fs, r);
	if (r < 0 || !is_stale(request, device, id))
		return 0;
	return reterr_set(
		&request->err, -ESTALE,
		"process %d entered its working directory before the last failover or remount, so "
		"fence_programs blocks its writes: restart it, or in a shell, run cd \"$PWD\"",
		(int)request->pid);
}
