/* Whether programs can work with a mount: what monitoring asks. */
#include <errno.h>

#include "engine/engine.h"
#include "fs/core/view.h"
#include "fs/fs.h"
#include "fs/posix/view_tree.h"
#include "status/members.h"

/* Of a store on this disk alone, or of the writer. */
static int check_store(const struct fs *fs, struct reterr *err)
{
	struct engine_stats stats;

	engine_stats(fs_engine(fs), &stats);
	if (stats.damaged || view_tree_is_damaged(fs))
		return reterr_set(err, -EBADMSG, "the store is damaged: run `protofs fsck`");
	int r = view_tree_check_readable(fs, err);
	if (r < 0)
		return r;
	if (stats.read_only && !fs_options(fs)->read_only &&
	    fs_options(fs)->role != FS_ROLE_FOLLOWER)
		return reterr_set(err, -EROFS, "nothing can be written: %.400s",
				  stats.read_only_reason);
	if (stats.disk_max_stops)
		return reterr_set(
			err, -ENOSPC,
			"nothing can be written: disk_max is reached, and nothing can leave "
			"for the cloud");
	return 0;
}

int fs_health(const struct fs *fs, struct reterr *err)
{
	const struct fs_cluster *cluster = fs_options(fs)->cluster;
	struct members_status members;

	if (cluster) {
		cluster->status(cluster->arg, &members);
		if (members.writer == 0)
			return reterr_set(
				err, -EAGAIN,
				"the cluster has no writer: see `protofs cluster status`");
		/* Elected as a follower, or the writer no more. */
		if ((members.writer == members.node) != (fs_options(fs)->role == FS_ROLE_LEADER))
			return reterr_set(err, -EAGAIN, "this member is about to change its role");
		if (members_fills(&members))
			return reterr_set(
				err, -EAGAIN,
				"this member is new, and shows an earlier state until it has "
				"copied everything");
		if (members.writes && !members.majority)
			return reterr_set(err, -EAGAIN,
					  "fsync waits for a majority of the cluster: see `protofs "
					  "cluster status`");
	}
	return check_store(fs, err);
}
