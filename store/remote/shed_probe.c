/* Probes one segment at a time on its own thread, since the engine's sealer must not wait. */
#include "store/remote/shed_probe.h"

#include <errno.h>

#include "cloud/backend/block_list.h"
#include "engine/age.h"
#include "store/remote/private.h"

constexpr int RETRY_MS = 10000;

static int take_first(void *key, const struct block_object *object)
{
	(void)block_key_format(&object->key, key);
	return -ECANCELED;
}

/* The first object is the oldest, so it was copied if any was. The uploader reports an outage. */
static int ask_bucket(struct block_store *remote, const struct uuid *segment)
{
	char key[BLOCK_KEY_MAX + 1] = "";
	struct block_head head = {};

	int r = block_list_segment(remote, segment, "", take_first, key, nullptr);
	if (key[0])
		r = block_store_head(remote, key, &head, nullptr);
	if (r == -ENOENT || r == -EBADMSG)
		return 0;
	return r < 0 ? -EAGAIN : head.recorded;
}

static uint64_t run_probe(void *arg)
{
	struct store_cloud *cloud = arg;
	struct shed_probe *probe = &cloud->shed_probe;

	mutex_lock(&cloud->engine_lock);
	const struct uuid segment = probe->segment;
	mutex_unlock(&cloud->engine_lock);
	const int verdict = ask_bucket(cloud->remote, &segment);
	if (verdict < 0)
		return RETRY_MS;
	mutex_lock(&cloud->engine_lock);
	if (uuid_equal(&segment, &probe->segment))
		probe->verdict = verdict;
	mutex_unlock(&cloud->engine_lock);
	struct engine *engine = atomic_load(&cloud->engine);
	if (engine)
		engine_shed_resume(engine);
	return PERIODIC_IDLE;
}

int store_cloud_verifies(void *arg, const struct uuid *segment)
{
	struct store_cloud *cloud = arg;
	struct shed_probe *probe = &cloud->shed_probe;
	struct block_store_status status;

	if (!atomic_load(&cloud->connected))
		return -EAGAIN;
	block_store_status(cloud->remote, &status);
	if (status.encoded || status.lacks_checksums)
		return status.encoded;
	mutex_lock(&cloud->engine_lock);
	if (!uuid_equal(segment, &probe->segment)) {
		probe->segment = *segment;
		probe->verdict = -EAGAIN;
		periodic_wake(probe->worker);
	}
	if (!probe->worker && !probe->stopped) /* the next call retries a failure */
		(void)periodic_start("shed probe", run_probe, cloud, 0, &probe->worker);
	const int verdict = probe->verdict;
	mutex_unlock(&cloud->engine_lock);
	return verdict;
}

void shed_probe_stop(struct store_cloud *cloud)
{
	mutex_lock(&cloud->engine_lock);
	struct periodic *worker = cloud->shed_probe.worker;
	cloud->shed_probe.worker = nullptr;
	cloud->shed_probe.stopped = true;
	mutex_unlock(&cloud->engine_lock);
	periodic_stop(&worker);
}
