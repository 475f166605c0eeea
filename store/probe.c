/* The probe lists the manifests, and reads one if the store has never uploaded. */
#include "store/probe.h"

#include <errno.h>
#include <string.h>

#include "cloud/backend/block_list.h"
#include "cloud/manifest/chain.h"
#include "process/child.h"
#include "process/log.h"
#include "store/cloud.h"
#include "store/config/settings.h"
#include "store/store.h"

enum { TIMEOUT_S = 3, RETRY_DEADLINE_MS = 500 };

static int take_first(void *arg, const struct block_object *manifest)
{
	uint64_t *first = arg;

	*first = manifest->key.position;
	return -EEXIST; /* ends the listing */
}

/* OWNER is the store that has to own any manifest; NULL: any store may. */
static int inspect(struct block_store *remote, const char *url, const struct uuid *owner,
		   struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest manifest = {0};
	struct hash hash;
	uint64_t first = 0;

	int r = block_list_manifests(remote, "", take_first, &first, err);
	if (first == 0)
		return r;
	if (!owner)
		return 0;
	r = manifest_get(remote, first, err, &manifest, &hash, NULL);
	if (r == 0 && !uuid_equal(&manifest.owner, owner))
		log_warning("'%s' already holds another store, uploaded from host %s, so this one "
			    "cannot upload there. To use that store here, run `protofs clone %s "
			    "STORE`; otherwise choose an empty prefix",
			    url, manifest.host, url);
	return r;
}

/* R is the result of cloud_open(). The first mount creates a missing directory. */
static bool is_missing_directory(const struct settings *settings, int r)
{
	return r == -ENOENT && strncmp(settings->cloud, "file:", 5) == 0;
}

struct probe {
	struct store_geometry store;
	const struct settings *settings;
	enum probe_purpose purpose;
};

static int warn_of_problems(void *arg, struct reterr *err)
{
	const struct probe *probe = arg;
	const struct store_geometry *store = &probe->store;
	const struct settings *settings = probe->settings;
	const enum probe_purpose purpose = probe->purpose;
	struct cloud_options options = store_cloud_backend_options(settings);
	const bool expects_empty = !store->in_cloud && purpose != PROBE_MOUNT_SHARED;
	struct block_store *remote;

	options.retry.deadline_ms = RETRY_DEADLINE_MS;
	options.await = store->in_cloud;
	int r = cloud_open(settings->cloud, &options, err, &remote);
	if (r < 0 && (purpose != PROBE_INIT || is_missing_directory(settings, r)))
		return 0;
	if (r == 0) {
		r = inspect(remote, settings->cloud, expects_empty ? &store->uuid : NULL, err);
		block_store_free(remote);
	}
	if (r < 0)
		log_warning(
			"cannot access the bucket '%s': %s. Nothing is uploaded%s until that is "
			"fixed",
			settings->cloud, store_why(err, r),
			settings->durability == DURABILITY_CLOUD ? ", and fsync blocks," : "");
	return 0;
}

int probe_has_store(const struct settings *settings, struct reterr *err)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	struct block_store *remote;
	uint64_t first = 0;

	options.retry.deadline_ms = RETRY_DEADLINE_MS;
	int r = cloud_open(settings->cloud, &options, err, &remote);
	if (r < 0)
		return is_missing_directory(settings, r) ? 0 : r;
	r = block_list_manifests(remote, "", take_first, &first, err);
	block_store_free(remote);
	return first != 0 ? 1 : r;
}

void probe_cloud(const char *path, const struct settings *settings, enum probe_purpose purpose)
{
	struct probe probe = {.settings = settings, .purpose = purpose};
	struct reterr err = {0};

	if (!settings->cloud || settings->format.unusable.code ||
	    (!store_is_memory(path) && store_geometry_at(path, &probe.store) < 0))
		return;
	int r = child_call(warn_of_problems, &probe, TIMEOUT_S, &err);
	if (r == -ETIME)
		log_warning("the bucket '%s' did not answer within %d s: see `protofs status`",
			    settings->cloud, TIMEOUT_S);
	else if (r < 0)
		log_warning("cannot check the bucket '%s': %s", settings->cloud, err.text);
}

/* 1 if the newest manifest is another store's. */
static int has_other_owner(void *arg, struct reterr *err)
{
	const struct probe *probe = arg;
	struct cloud_options options = store_cloud_backend_options(probe->settings);
	CLEANUP(manifest_done) struct manifest manifest = {0};
	struct block_store *remote;
	struct hash hash;
	uint64_t newest = 0;

	options.retry.deadline_ms = RETRY_DEADLINE_MS;
	int r = cloud_open(probe->settings->cloud, &options, err, &remote);
	if (r < 0)
		return r;
	r = manifest_find_newest(remote, err, &newest);
	if (r == 0)
		r = manifest_get(remote, newest, err, &manifest, &hash, NULL);
	block_store_free(remote);
	return r < 0 ? r : !uuid_equal(&manifest.owner, &probe->store.uuid);
}

bool probe_is_taken(const char *path, const struct settings *settings)
{
	struct probe probe = {.settings = settings};
	struct reterr err = {0};

	return !settings->format.unusable.code && store_geometry_at(path, &probe.store) == 0 &&
	       child_call(has_other_owner, &probe, TIMEOUT_S, &err) > 0;
}
