/* Finds out what kind of source the user has named; see origin_args.h. */
#include "cmd/common/origin_args.h"

#include <errno.h>

#include "base/text/utc.h"
#include "process/log.h"
#include "store/locate/relay.h"
#include "store/remote/cloud.h"

/* A backlog does not change an earlier state. */
static bool wants_newest(const struct origin_args *args)
{
	return !args->origin.at_ns && !args->origin.snapshot;
}

static int choose_bucket(struct origin_args *args, struct reterr *err)
{
	args->origin.kind = EXPORT_BUCKET;
	if (wants_newest(args))
		args->backlog = backlog_warn(args->settings.cloud);
	return key_args_unlock(&args->keys, &args->settings, err);
}

/* The daemon holds the store's lock, and collects the segments that an export would read. */
static int refuse_mounted(const struct origin_args *args, struct reterr *err)
{
	const struct mountinfo *mount = &args->at.mount;

	if (!mount->mountpoint || locate_is_dead(mount))
		return 0;
	return reterr_set(
		err, -EBUSY, "it is mounted: use `cp -a` or tar on '%s%s%s', or unmount it%s",
		mount->mountpoint, args->origin.snapshot ? "/" LAYOUT_DIRECTORY "/snap/" : "",
		args->origin.snapshot ? args->origin.snapshot : "",
		args->settings.cloud ? ". With --at, its bucket is read instead" : "");
}

/* The past of a store lies in its bucket, for which the store has the settings and the key. */
static int choose_store(struct origin_args *args, struct reterr *err)
{
	int r = store_resolve_settings(args->origin.path, &args->settings, err);
	if (r < 0)
		return r;
	args->origin.kind = args->origin.at_ns ? EXPORT_BUCKET : EXPORT_STORE;
	if (args->origin.at_ns && !args->settings.cloud)
		return reterr_set(
			err, -EINVAL,
			"--at needs a bucket, and this store has none: use a snapshot or a backup");
	if (args->keys.encrypt)
		return reterr_set(
			err, -EINVAL,
			"a store needs no passphrase; if it has lost its key, name its bucket's URL");
	if (!args->origin.at_ns)
		return refuse_mounted(args, err);
	locate_relay(args->name, &args->settings);
	return 0;
}

int origin_args_choose(struct origin_args *args, struct reterr *err)
{
	args->origin.settings = &args->settings;
	if (locate_is_url(args->name)) {
		const int r = locate_bucket(args->name, LOCATE_WITH_KEY, &args->settings, err);
		return r < 0 ? r : choose_bucket(args, err);
	}
	int r = locate(args->name, &args->at, err);
	if (r < 0)
		return r;
	const bool is_store = location_is_filesystem(&args->at);
	args->origin.path = is_store ? args->at.store : args->at.path;
	if (is_store)
		return choose_store(args, err);
	args->origin.kind = EXPORT_BACKUP;
	r = restore_find_bucket(args->origin.path, &args->settings, err);
	return r < 0 || !args->settings.cloud ? r : choose_bucket(args, err);
}

void origin_args_warn_of_lag(const struct origin_args *args, const struct export_source *source)
{
	char time[UTC_TEXT_SIZE];

	if (source->from && source->from->may_lag && wants_newest(args) &&
	    args->backlog == BACKLOG_UNKNOWN)
		log_warning(
			"this is the state of %s. If the bucket's owner has changes that it has not uploaded, export its store to get them",
			source->time_ns ? utc_format(source->time_ns, time) : "the last upload");
}

void origin_args_done(struct origin_args *args)
{
	settings_done(&args->settings);
	location_done(&args->at);
}
