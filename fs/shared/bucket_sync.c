/* Waits until the bucket has the earlier updates; see bucket_sync.h. */
#include "fs/shared/bucket_sync.h"

#include <errno.h>
#include <stdlib.h>

#include "base/cond.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/client.h"
#include "fs/sharing.h"

constexpr int POLL_MS = 100; /* for a killed caller */

struct bucket_sync {
	struct mutex lock; /* protects the rest */
	pthread_cond_t ended;
	bool is_running;
	uint64_t begun, succeeded; /* the numbers of the last such updates */
};

int bucket_sync_new(struct bucket_sync **ret)
{
	struct bucket_sync *sync = calloc(1, sizeof(*sync));

	if (!sync)
		return -ENOMEM;
	mutex_init(&sync->lock, "fs.bucket_sync");
	cond_init_monotonic(&sync->ended);
	*ret = sync;
	return 0;
}

void bucket_sync_free(struct bucket_sync *sync)
{
	if (!sync)
		return;
	pthread_cond_destroy(&sync->ended);
	mutex_done(&sync->lock);
	free(sync);
}

bool bucket_sync_is_needed(const struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	return fs->client && fs_sharing_of(cluster)->syncs_to_bucket(cluster->arg);
}

/* Releases the lock meanwhile. It outlasts a killed caller, or each of those would occupy the leader. */
static int send_sync(struct fs_request *request, struct bucket_sync *sync)
{
	struct update update = {.kind = UPDATE_SYNC};

	sync->is_running = true;
	sync->begun++;
	mutex_unlock(&sync->lock);
	const int r = client_update_alone(request->fs, &update, nullptr, &request->err);
	mutex_lock(&sync->lock);
	sync->is_running = false;
	if (r == 0)
		sync->succeeded = sync->begun;
	(void)pthread_cond_broadcast(&sync->ended);
	return r;
}

int bucket_sync_wait(struct fs_request *request)
{
	struct bucket_sync *sync = request->fs->bucket_sync;
	int r = 0;

	if (!bucket_sync_is_needed(request->fs))
		return 0;
	workers_wait_long();
	request_block_unrepeatable(request);
	mutex_lock(&sync->lock);
	const uint64_t wanted = sync->begun + 1; /* one that is running may have begun too early */
	while (r == 0 && sync->succeeded < wanted) {
		const struct timespec until = cond_deadline(POLL_MS);
		if (request_interrupted(request))
			r = -EINTR;
		else if (sync->is_running)
			(void)cond_timedwait(&sync->ended, &sync->lock, &until);
		else
			r = send_sync(request, sync);
	}
	mutex_unlock(&sync->lock);
	return r == -ECANCELED ? client_postpone(request) : r;
}
