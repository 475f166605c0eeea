/* Decides whether a stop writes a checkpoint, and whether it waits for that. */
#include "daemon/stop/final_upload.h"

#include "daemon/state/lifecycle.h"
#include "fs/fs.h"
#include "status/cloud.h"
#include "status/members.h"
#include "store/remote/cloud.h"
#include "store/store.h"

constexpr int WAIT_MS = 3000;

static bool leads_majority(const struct fs_cluster *cluster)
{
	struct members_status status;

	cluster->status(cluster->arg, &status);
	return status.is_leader && status.majority;
}

static bool will_upload(const struct final_upload *upload)
{
	const struct fs_cloud *cloud = store_cloud_fs(upload->store->cloud);
	struct cloud_status status;

	cloud->status(cloud->arg, &status);
	return upload->timeout_ms > 0 && (status.state == CLOUD_IDLE || status.state == CLOUD_BUSY);
}

void final_checkpoint(struct fs *fs, const struct final_upload *upload,
		      const struct fs_cluster *cluster)
{
	struct store *store = upload->store;

	/* A change of role must not wait. Without bucket and cluster, closing the tree does it. */
	if (lifecycle_state() == LIFECYCLE_DRAINING ||
	    (cluster ? !leads_majority(cluster) : !store->cloud))
		return;
	if (!store->cloud || will_upload(upload))
		fs_prepare_stop(fs, WAIT_MS);
	else if (final_upload_backlog(store) > 0) /* a complete bucket must stay complete */
		fs_prepare_stop(fs, 0);
}
