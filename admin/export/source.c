/* Opens the source of an export, as much of it as is left. Nothing in it is written. */
#include "admin/export/source.h"

#include <errno.h>
#include <unistd.h>

#include "admin/restore/restore_loss.h"
#include "fs/fs.h"
#include "process/log.h"
#include "store/upgrade/upgrade.h"
#include "tree/loss.h"
#include "tree/snapshot/snapshot_atoms.h"

static bool has_damaged_segment(struct engine *e)
{
	struct engine_segment_info info = {.number = 0};

	for (struct engine_segment *segment; (segment = engine_segment_next(e, info.number));) {
		engine_segment_info(e, segment, &info);
		if (info.state == ENGINE_SEGMENT_DAMAGED)
			return true;
	}
	return false;
}

static int open_store(const struct export_origin *origin, struct export_source *source,
		      struct reterr *err)
{
	struct engine_stats stats;

	const int r =
		store_begin(origin->path, origin->settings, STORE_FOR_READ, err, &source->store);
	if (r < 0)
		return r;
	source->engine = source->store.engine;
	engine_stats(source->engine, &stats);
	source->layout = layout_of(&stats.store);
	source->may_follow = source->store.opened.role == STORE_MEMBER;
	source->damaged = stats.damaged || stats.catalogue_damaged ||
			  has_damaged_segment(source->engine);
	return 0;
}

static int open_copy(const struct export_origin *origin, struct export_source *source,
		     struct reterr *err)
{
	const struct restore_options options = {.on_demand = true, .at_ns = origin->at_ns};

	int r = origin->kind == EXPORT_BUCKET
			? restore_from_bucket_remains(origin->settings, &options, err,
						      &source->from)
			: restore_from_backup(origin->path, &options, err, &source->from);
	if (r == 0)
		r = restore_from_view(source->from, &source->engine, err);
	if (r < 0)
		return r;
	source->layout = source->from->layout;
	source->may_follow = source->from->of_follower;
	source->time_ns = source->from->time_ns;
	source->damaged = source->from->incomplete;
	return 0;
}

static void note_event(void *arg, const struct reterr *event)
{
	struct export_source *source = arg;

	source->event = *event;
	source->lacks_changes |= event->code == -ENODATA && !source->may_follow;
}

static void log_loss(void *, const char *line)
{
	log_error("%s", line);
}

static int replay(struct export_source *source, bool assume_data, struct reterr *err)
{
	const struct tree_options options = {.uid = geteuid(),
					     .gid = getegid(),
					     .no_flusher = true,
					     .member = source->may_follow && !source->from,
					     .assume_data = assume_data,
					     .report = note_event,
					     .arg = source};

	(void)tree_close(source->present, nullptr); /* it was only read */
	source->present = nullptr;
	source->event = (struct reterr){};
	int r = tree_open(source->engine, &options, err, &source->present);
	if (r == 0 && tree_log_is_unreachable(source->present))
		return reterr_set(err, -EIO, "%s", store_why(&source->event, -EIO));
	if (r == 0 &&
	    !tree_has_space(source->present)) /* after a failure, the listing of space/ fails */
		(void)upgrade_space(&(struct fs_upgrade){.engine = source->engine,
							 .tree = source->present,
							 .uid = geteuid(),
							 .gid = getegid(),
							 .report = note_event,
							 .arg = source});
	return r;
}

/*
 * Replay stops before a change whose data is missing. That is right after a crash, and on a follower,
 * which receives segments in any order. After damage it would hide all later files, so replay goes
 * on, and the reads of that data fail.
 */
static int open_present(struct export_source *source, struct reterr *err)
{
	int r = replay(source, source->damaged, err);
	while (restore_from_update_view(source->from))
		r = replay(source, source->damaged, err);
	if (r < 0)
		return r;
	if (source->event.code)
		log_warning("%s", source->event.text);
	if (!tree_is_damaged(source->present) && !source->lacks_changes)
		return 0;
	r = source->damaged ? 0 : replay(source, true, err);
	source->damaged = true;
	if (r == 0 && tree_describe_loss(source->present, log_loss, nullptr) < 0)
		log_error("cannot list all affected files");
	return r;
}

static int open_snapshot(struct export_source *source, const char *name, struct reterr *err)
{
	struct tree_snapshot snapshot;

	int r = tree_snapshot_find(source->present, name, &snapshot);
	if (r == -ENOENT && tree_snapshots_newest(source->present, &snapshot, 1) == 1)
		return reterr_set(err, r, "it has no snapshot '%s'; the newest is '%s'", name,
				  snapshot.name);
	if (r == -ENOENT)
		return reterr_set(err, r, "it has no snapshots");
	if (r == 0)
		r = tree_snapshot_open(source->present, &snapshot, &source->tree);
	return r < 0 ? reterr_set(err, r, "cannot open the snapshot: %s", strerror(-r)) : 0;
}

int export_source_open(const struct export_origin *origin, struct export_source *source,
		       struct reterr *err)
{
	int r = origin->kind == EXPORT_STORE ? open_store(origin, source, err)
					     : open_copy(origin, source, err);
	if (r == 0)
		r = open_present(source, err);
	if (r < 0)
		return r;
	source->tree = source->present;
	return origin->snapshot ? open_snapshot(source, origin->snapshot, err) : 0;
}

void export_source_conclude(struct export_source *source)
{
	if (!source->from)
		return;
	source->damaged |= source->from->incomplete;
	source->damaged |= restore_loss_is_partial(source->present);
	if (restore_loss_name_unverified(source->from, source->present) < 0)
		log_warning("cannot list all files that no checksum verifies");
}

void export_source_close(struct export_source *source)
{
	if (source->tree != source->present)
		(void)tree_close(source->tree, nullptr);
	(void)tree_close(source->present, nullptr);
	if (source->from)
		source->from->ops->close(source->from);
	store_abandon(&source->store);
}

int export_source_root(struct export_source *source, struct engine_root *ret)
{
	struct reterr why = {};

	*ret = (struct engine_root){};
	if (source->tree != source->present)
		return tree_snapshot_root(source->tree, ret);
	return source->from ? source->from->ops->root(source->from, ret, &why)
			    : engine_root_current(source->engine, ret);
}
