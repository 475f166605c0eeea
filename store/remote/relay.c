/*
 * Serves the commands that read the bucket through the mount (cloud/backend/relay.h).
 *
 * They get connections of their own, which open on first use. The mount's backend would retry for a
 * minute, and would report a damaged old recovery point as a failure of the mount.
 */
#include "cloud/backend/relay.h"

#include <errno.h>
#include <unistd.h>

#include "base/model/backend.h"
#include "base/thread/waiting.h"
#include "store/config/settings.h"
#include "store/remote/private.h"

static int open_connection(const struct settings *settings, bool brief, struct reterr *err,
			   struct block_store **ret)
{
	struct cloud_options options = store_cloud_backend_options(settings);

	if (settings->format.unusable.code)
		return reterr_set(err, settings->format.unusable.code, "%s",
				  settings->format.unusable.text);
	if (brief)
		options.s3.connect_timeout_ms = options.s3.stall_timeout_ms = RELAY_BRIEF_MS;
	return cloud_open_bare(settings->cloud, &options, err, ret);
}

static int connection_for(struct store_cloud *cloud, const struct relay_request *request,
			  struct reterr *err, struct block_store **ret)
{
	const struct settings *settings = cloud->options.settings;
	const char *directory = backend_url_directory(settings->cloud);
	const bool brief = request->flags & RELAY_BRIEF;
	struct block_store **connection = &cloud->relay.connections[brief];
	int r = 0;

	/* An open directory would go on answering after its disk was detached. */
	if (directory && request->method == RELAY_OPEN && access(directory, F_OK) < 0)
		return reterr_set(err, -errno, "cannot open the directory %s: %s", directory,
				  strerror(errno));
	mutex_lock(&cloud->connecting);
	if (cloud->relay.stopped)
		r = reterr_set(err, -ECANCELED, "the daemon is stopping");
	else if (!*connection)
		r = open_connection(settings, brief, err, connection);
	if (r == 0)
		*ret = request->flags & RELAY_DECODED ? *connection : codec_stored(*connection);
	mutex_unlock(&cloud->connecting);
	return r;
}

int store_cloud_relay(void *arg, const char *name, struct buf *out)
{
	struct relay_request request;
	struct block_store *store = nullptr;
	struct reterr why = {};

	int r = relay_parse_request(name, &request);
	if (r < 0 || !out)
		return r;
	waiting_begin();
	r = connection_for(arg, &request, &why, &store);
	why.code = r;
	return r < 0 ? relay_refuse(&why, out) : relay_serve(store, &request, out);
}

void store_cloud_relay_stop(struct store_cloud *cloud)
{
	mutex_lock(&cloud->connecting);
	cloud->relay.stopped = true;
	mutex_unlock(&cloud->connecting);
	for (size_t i = 0; i < ARRAY_SIZE(cloud->relay.connections); i++)
		if (cloud->relay.connections[i])
			block_store_stop(cloud->relay.connections[i]);
}

void store_cloud_relay_done(struct store_cloud *cloud)
{
	for (size_t i = 0; i < ARRAY_SIZE(cloud->relay.connections); i++)
		block_store_free(cloud->relay.connections[i]);
}
