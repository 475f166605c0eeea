/* Tells the rules of `protofs run` the state of the mount; see run_host.h. */
#include "fs/core/run_host.h"

#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"
#include "status/members.h"
#include "tree/tree.h"

/* The cluster knows of a deposition before the role ends. */
static enum programs_standing standing(void *arg)
{
	const struct fs *fs = arg;
	const struct fs_cluster *cluster = fs->options.cluster;
	struct members_status status;

	if (fs->options.read_only || fs_only_reads(fs))
		return PROGRAMS_FOLLOWER;
	if (!cluster)
		return PROGRAMS_LEADER;
	cluster->status(cluster->arg, &status);
	if (!status.is_leader || status.fenced[0])
		return PROGRAMS_FOLLOWER;
	return status.majority ? PROGRAMS_LEADER : PROGRAMS_LEADER_WITHOUT_QUORUM;
}

static bool is_stopping(void *fs)
{
	return fs_is_stopping(fs);
}

static bool is_full(void *arg)
{
	struct fs *fs = arg;

	return fs->options.cluster &&
	       (engine_disk_is_full(fs->engine) || tree_is_full(fs_state(fs, FS_MODULE_TREE)));
}

/* Such a leader is about to step down. */
static bool has_failed(void *arg)
{
	const struct fs *fs = arg;
	struct engine_stats stats;

	if (!fs->options.cluster)
		return false;
	engine_stats(fs->engine, &stats);
	return stats.read_only;
}

void run_host_init(struct fs *fs, const char *mountpoint)
{
	const struct programs_host host = {.mountpoint = mountpoint,
					   .standing = standing,
					   .is_stopping = is_stopping,
					   .is_full = is_full,
					   .has_failed = has_failed,
					   .arg = fs};

	programs_init(&fs->programs, &host);
}

bool fs_is_stopping(const struct fs *fs)
{
	return workers_are_stopping(fs->workers);
}

bool fs_is_fenced(struct fs *fs)
{
	return programs_is_fenced(&fs->programs);
}

bool fs_leads(struct fs *fs)
{
	return programs_host_leads(&fs->programs);
}

struct run_table *fs_supervisors(struct fs *fs)
{
	return &fs->programs.supervisors;
}

void fs_set_lease(struct fs *fs, struct run_lease *lease)
{
	fs->programs.lease = lease;
}
