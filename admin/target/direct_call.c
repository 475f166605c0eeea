/* An unmounted store as the host of the operations in fs/call/call.h. The site's argument is the target. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/call.h"
#include "base/fd.h"
#include "base/model/errors.h"
#include "engine/damage.h"
#include "engine/history.h"
#include "fs/scrub/record.h"
#include "store/config/settings.h"
#include "store/lineage.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "tree/hidden.h"
#include "tree/tree.h"

static int get_tree(const struct call_site *site, struct tree **ret, struct reterr *err)
{
	return target_direct_tree(site->arg, ret, err);
}

static int any_tree(const struct call_site *site, struct tree **ret)
{
	return target_direct_any_tree(site->arg, ret);
}

static int collect(const struct call_site *site, struct collection *run, struct call *call)
{
	return target_direct_collect(site->arg, run, call);
}

static int prune(const struct call_site *site, uint64_t keep_from, struct reterr *err)
{
	const int r = engine_root_prune(site->engine, keep_from, false, nullptr, err);

	engine_history_sync(site->engine);
	return r;
}

static int configured(const struct call_site *site, int r, enum layout, struct reterr *err)
{
	struct reterr why = {};
	struct tree *tree = nullptr;

	if (r >= 0)
		r = get_tree(site, &tree, err);
	if (r >= 0)
		r = tree_sync(tree, TREE_SPACE, nullptr, err);
	if (r < 0)
		return r;
	r = target_direct_upload(site->arg, &why);
	if (r == -ERR_UPLOAD_OFF) /* the change waits with all other data */
		return 0;
	return r < 0 ? reterr_set(err, -EIO,
				  "the change is on this disk, but not in the bucket: %s",
				  store_why(&why, r))
		     : 0;
}

/* The store's shared lock excludes writers, and a lock on its directory excludes other scrubs. */
static int record_scrub(const struct call_site *site, const struct call_scrubbed *scrubbed,
			struct reterr *err)
{
	const char *store = site->directory;
	CLEANUP(fd_close) int fd = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct scrub_record record;
	struct stat st;

	if (fd < 0 || fstat(fd, &st) < 0 || flock(fd, LOCK_EX | LOCK_NB) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	if (st.st_uid != geteuid())
		return 0; /* the owner could not read the new files */
	scrub_record_load(store, &record);
	scrub_record_command(&record, site->engine, scrubbed->verified, scrubbed->repaired);
	int r = engine_damage_keep(site->engine, err);
	return r < 0 ? r : scrub_record_save(store, &record, err);
}

int target_direct_call(struct target *target, struct call *call)
{
	static const struct call_host host = {.tree = get_tree,
					      .any_tree = any_tree,
					      .collect = collect,
					      .prune = prune,
					      .configured = configured,
					      .record_scrub = record_scrub};
	const struct store *store = target_direct_store(target);
	const struct call_site site = {
		.host = &host,
		.arg = target,
		.engine = store->engine,
		.directory = store->path,
		.properties = store->properties ? properties_fs(store->properties) : nullptr,
		.cloud = store->cloud ? store_cloud_fs(store->cloud) : nullptr,
		.encrypted = store->settings && store->settings->format.encrypted,
		.lineage = store_lineage,
	};

	return call_run(&site, call);
}
