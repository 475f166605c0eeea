/* Finds out what kind of source the user has named; see origin_args.h. */
#include "cmd/common/origin_args.h"

#include <errno.h>
#include <string.h>

#include "admin/history/timeline.h"
#include "base/text/utc.h"
#include "codec/time_spec.h"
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
		backlog_find(args->settings.cloud, &args->backlogs);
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
		args->origin.snapshot ? "" : ". With --at, an earlier state is read instead");
}

static int refuse_too_old(struct reterr *err)
{
	return reterr_set(
		err, -ERANGE,
		"no snapshot is that old, and there is no bucket; `protofs snapshot list` shows the snapshots");
}

/* Whether the snapshots compete with the recovery points. */
static bool searches_snapshots(const struct origin_args *args)
{
	return args->origin.at_ns && !args->origin.snapshot;
}

/* Chooses as `protofs revert --at` does. If that finds nothing, the bucket explains why. */
static int choose_past_of_mount(struct origin_args *args, struct reterr *err)
{
	CLEANUP(subject_close) struct subject subject = {.settings = &args->settings};
	CLEANUP(timeline_close) struct timeline timeline = {.subject = &subject, .limit = 1};
	CLEANUP(moment_done) struct moment found = {};

	int r = subject_open(&subject, args->at.mount.mountpoint, err);
	if (r < 0)
		return r;
	subject_drop_files(&subject);
	r = timeline_open(&timeline, err);
	if (r < 0)
		return timeline_explain(r, err);
	args->origin.kind = EXPORT_BUCKET;
	if (!timeline_at(&timeline, (int64_t)args->origin.at_ns, &found))
		return args->settings.cloud ? 0 : refuse_too_old(err);
	if (timeline.bucket_error == -EBADMSG)
		return 0; /* an export rescues what is left of that point */
	if (timeline.bucket_error && found.time_ns < (int64_t)args->origin.at_ns)
		return reterr_set(
			err, -EIO,
			"the bucket may have a later state than the snapshot '%.100s'. To read that snapshot, use --at '%s'",
			found.snapshot,
			time_spec_format((uint64_t)found.time_ns, 9, (char[TIME_SPEC_SIZE]){}));
	args->origin.at_ns = (uint64_t)found.time_ns;
	if (found.source == MOMENT_SNAPSHOT) {
		args->origin.kind = EXPORT_BACKUP; /* which a mount can be read as */
		memcpy(args->snapshot, found.snapshot, sizeof(args->snapshot));
	}
	return 0;
}

/* The same for an unmounted store. If it cannot be read, its bucket may still have the state. */
static int choose_past_of_store(struct origin_args *args, struct reterr *err)
{
	const struct export_origin present = {
		.kind = EXPORT_STORE, .path = args->origin.path, .settings = &args->settings};
	CLEANUP(moment_done) struct moment found = {};
	struct export_source source = {};
	struct reterr why = {};

	int r = export_source_open(&present, &source, &why);
	if (r == 0)
		r = timeline_at_in_tree(source.present, (int64_t)args->origin.at_ns, &found);
	export_source_close(&source);
	if (r <= 0 && !args->settings.cloud)
		return r < 0 ? reterr_set(err, r, "%s", store_why(&why, r)) : refuse_too_old(err);
	if (r < 0)
		log_warning("the store's snapshots are left out: %s", store_why(&why, r));
	if (r <= 0)
		return 0;
	if (args->settings.cloud && found.time_ns < (int64_t)args->origin.at_ns) {
		source = (struct export_source){};
		r = export_source_open(&args->origin, &source, &why);
		const bool is_newer = (int64_t)source.time_ns > found.time_ns;
		export_source_close(&source);
		if (r < 0 && r != -ERANGE)
			return reterr_set(err, r, "%s", store_why(&why, r));
		if (is_newer)
			return 0;
	}
	args->origin.kind = EXPORT_STORE;
	args->origin.at_ns = (uint64_t)found.time_ns;
	memcpy(args->snapshot, found.snapshot, sizeof(args->snapshot));
	return 0;
}

/* The past of a store lies in its snapshots, and in its bucket, for which it has the settings and the key. */
static int choose_store(struct origin_args *args, struct reterr *err)
{
	if (args->keys.encrypt)
		return reterr_set(
			err, -EINVAL,
			"a store needs no passphrase; if it has lost its key, name its bucket's URL");
	if (searches_snapshots(args) && args->at.mount.mountpoint &&
	    !locate_is_dead(&args->at.mount))
		return choose_past_of_mount(args, err);
	int r = store_resolve_settings(args->origin.path, &args->settings, err);
	if (r < 0)
		return r;
	args->origin.kind = args->origin.at_ns ? EXPORT_BUCKET : EXPORT_STORE;
	if (!args->origin.at_ns)
		return refuse_mounted(args, err);
	if (searches_snapshots(args))
		return choose_past_of_store(args, err);
	if (!args->settings.cloud)
		return reterr_set(err, -EINVAL,
				  "--at with --snapshot needs a bucket, and this store has none");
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

int origin_args_open(struct origin_args *args, struct export_source *source, struct reterr *err)
{
	struct export_origin origin = args->origin;

	if (!*args->snapshot) {
		const int r = export_source_open(&origin, source, err);
		args->backlog = backlog_warn(&args->backlogs,
					     source->from ? &source->from->lineage : nullptr);
		return r;
	}
	origin.snapshot = args->snapshot;
	origin.at_ns = 0;
	if (origin.kind == EXPORT_BACKUP)
		origin.path = args->at.mount.mountpoint;
	const int r = export_source_open(&origin, source, err);
	source->time_ns = args->origin.at_ns;
	return r;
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
	backlog_done(&args->backlogs);
}
