/* Whether a mount has the setting writers=any. */
#include "fs/core/core.h"
#include "fs/sharing.h"

bool fs_is_shared(const struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	return cluster && fs_sharing_of(cluster)->is_shared(cluster->arg);
}
