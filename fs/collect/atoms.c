/*
 * Removes the segments that no kept root and no name reaches, while clients go on. A pointer is an
 * address, so atoms cannot be moved, and a segment is kept or removed whole. README.md has the rules.
 */
#include "fs/collect/atoms.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/root_history.h"
#include "engine/part/class.h"
#include "engine/portable.h"
#include "fs/collect/mark.h"
#include "fs/collect/naming.h"
#include "protofs/remote.h"
#include "tree/dependency.h"
#include "tree/hidden.h"

#define GRACE_NS ((uint64_t)COLLECT_GRACE_MINUTES * 60 * 1000000000)
enum { FREEZE_WAIT_MS = 30000 };

struct sweep {
	struct collection *run;
	struct marks marks;
	struct engine_root oldest; /* zero if there is no root */
	uint64_t began_ns;
	bool has_writers; /* a local client has a segment open */
	struct engine_segment_info *victims;
	size_t count, capacity;
	struct reterr *err;
};

/* ---- Names ----------------------------------------------------------------------------------- */

static int watch_names(struct collection *run, struct reterr *err)
{
	int r = naming_watch(run->naming);
	return r < 0 ? reterr_set(err, r, "another collection is running") : 0;
}

/* Otherwise a crash could bring back a name that the scan did not see, without its atom. */
static int commit_unlinks(struct collection *run, struct reterr *err)
{
	const struct remote_caller caller = {.gone = run->cancelled, .arg = run->arg};

	if (!engine_is_portable(run->engine))
		return 0;
	int r = tree_drop_held_back(run->tree);
	if (r == 0)
		r = tree_sync(run->tree, TREE_NAMES, run->cancelled ? &caller : NULL, NULL);
	if (r == 0 || r == -ENOSPC) /* a full disk needs the removals more */
		return 0;
	return reterr_set(err, r, "cannot commit the names in atoms/in: %s", strerror(-r));
}

/* After a success, MARKS stay complete for the names until naming_thaw(). */
static int freeze_names(struct marks *marks, struct reterr *err)
{
	int r = naming_freeze(marks->run->naming, FREEZE_WAIT_MS);
	if (r < 0)
		return reterr_set(err, r, "writes to atoms/in are still in progress; run it again");
	r = marks_update_names(marks, err);
	if (r < 0)
		naming_thaw(marks->run->naming);
	return r;
}

int collect_unless_named(struct collection *run, struct engine_segment *segment,
			 int (*removal)(struct engine *e, struct engine_segment *segment),
			 struct reterr *err)
{
	CLEANUP(marks_done) struct marks marks = {.run = run};

	if (!engine_is_portable(run->engine))
		return removal(run->engine, segment);
	int r = watch_names(run, err);
	if (r < 0)
		return r;
	r = marks_scan_names(&marks, err);
	if (r == 0)
		r = commit_unlinks(run, err);
	if (r == 0)
		r = marks_update_names(&marks, err);
	if (r == 0)
		r = freeze_names(&marks, err);
	if (r == 0)
		r = marks_reach(&marks, engine_segment_number(segment))
			    ? 1
			    : removal(run->engine, segment);
	naming_unwatch(run->naming);
	return r;
}

/* ---- The sweep ------------------------------------------------------------------------------- */

/* An imported segment has lost its class, so it may belong to the file tree. */
static bool holds_only_atoms(const struct engine_segment_info *info)
{
	if (uuid_is_root_batch(&info->uuid))
		return false;
	if (info->class == ENGINE_CLASS_RESTORED)
		return !info->small_files && !uuid_is_ordered(&info->uuid);
	return info->class == ENGINE_CLASS_FOREIGN || info->class == ENGINE_CLASS_LOG;
}

/* Earlier repairs of the catalogue gave the tree's segments the class of a client's. */
static bool may_hold_files(struct engine *e, struct engine_segment *segment,
			   const struct engine_segment_info *info)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {0};
	size_t got;

	return uuid_is_ordered(&info->uuid) &&
	       (engine_read(e, segment, header, sizeof(header), 0, 0, &got, NULL) < 0 ||
		class_by_first_frame(&info->uuid, header) != ENGINE_CLASS_FOREIGN);
}

/* Whether the segment may hold atoms that a client has yet to publish. */
static bool is_in_use(const struct sweep *sweep, const struct engine_segment_info *info)
{
	const struct engine_root *oldest = &sweep->oldest;

	if (info->writers > 0)
		return true;
	if (oldest->seq == 0 && engine_is_portable(sweep->run->engine))
		return info->created_ns >= sweep->began_ns || info->modified_ns >= sweep->began_ns;
	/* Copying tools set modified_ns back. A clone lacks born_root, but has the creation time. */
	const uint64_t written_ns = info->modified_ns > info->created_ns ? info->modified_ns
									 : info->created_ns;
	return info->born_root >= oldest->seq || written_ns > oldest->time_ns;
}

static void defer(struct sweep *sweep, const struct engine_segment_info *info)
{
	sweep->run->result.deferred_segments++;
	sweep->run->result.deferred_bytes += info->length;
}

static int choose_victims(struct sweep *sweep)
{
	struct engine *e = sweep->run->engine;
	struct engine_segment_info info = {0};
	struct engine_segment *segment;

	atomic_store(&sweep->run->done, 0);
	atomic_store(&sweep->run->phase, COLLECT_REMOVING);
	while ((segment = engine_segment_next(e, info.number))) {
		engine_segment_info(e, segment, &info);
		if (!holds_only_atoms(&info))
			continue;
		sweep->has_writers |= info.writers > 0;
		if (info.length == 0 || marks_reach(&sweep->marks, info.number) ||
		    may_hold_files(e, segment, &info))
			continue;
		if (is_in_use(sweep, &info)) {
			defer(sweep, &info);
			continue;
		}
		int r = array_reserve((void *)&sweep->victims, &sweep->capacity, sweep->count + 1,
				      sizeof(info));
		if (r < 0)
			return r;
		sweep->victims[sweep->count++] = info;
		atomic_fetch_add(&sweep->run->total, info.length);
	}
	return 0;
}

/* Without a root, any client's segment may be waiting for the first one, as may a recent atom. */
static int check_rootless(const struct sweep *sweep)
{
	for (size_t i = 0; i < sweep->count; i++)
		if (sweep->victims[i].class != ENGINE_CLASS_LOG ||
		    sweep->victims[i].modified_ns + GRACE_NS > sweep->began_ns)
			return reterr_set(
				sweep->err, -EBUSY,
				"there is no root, and some atoms without a name were written by a client, "
				"by a restore or in the last %d minutes. If no root is going to need them, "
				"run it again with --force",
				COLLECT_GRACE_MINUTES);
	return 0;
}

/* A transaction that began before the oldest kept root may still publish pointers to the victims. */
static int check_grace(const struct sweep *sweep)
{
	const struct collection *run = sweep->run;
	const bool has_clients = sweep->has_writers || run->member;

	if (sweep->count == 0 || run->options.dry_run || run->options.force)
		return 0;
	if (sweep->oldest.seq == 0)
		return check_rootless(sweep);
	if (!has_clients || sweep->oldest.time_ns + GRACE_NS <= clock_wall_ns())
		return 0;
	return reterr_set(
		sweep->err, -EBUSY,
		"clients may be running, and the oldest kept root is less than %d minutes old, so "
		"an open transaction may need older atoms. Run it again later, or with --force if "
		"no open transaction began before that root",
		COLLECT_GRACE_MINUTES);
}

static int is_reached(void *arg, const struct engine_segment *segment)
{
	struct sweep *sweep = arg;

	int r = marks_update_roots(&sweep->marks, sweep->err);
	return r < 0 ? r : marks_reach(&sweep->marks, engine_segment_number(segment));
}

static int remove_victim(struct sweep *sweep, const struct engine_segment_info *info)
{
	struct collection *run = sweep->run;

	if (run->cancelled && run->cancelled(run->arg))
		return -ECANCELED;
	/* Catch up first, so that new roots and names are held up only for a moment. */
	int r = marks_update_roots(&sweep->marks, sweep->err);
	if (r == 0)
		r = marks_update_names(&sweep->marks, sweep->err);
	struct engine_segment *segment = engine_segment_at(run->engine, info->number);
	atomic_fetch_add(&run->done, info->length);
	if (r < 0 || !segment || marks_reach(&sweep->marks, info->number))
		return r;
	if (!run->options.dry_run) {
		r = freeze_names(&sweep->marks, sweep->err);
		if (r < 0)
			return r;
		r = engine_segment_remove_unreached(run->engine, segment, info->length, is_reached,
						    sweep);
		naming_thaw(run->naming);
		if (r > 0)
			defer(sweep, info);
		if (r != 0)
			return r < 0 ? r : 0;
		if (run->removed)
			run->removed(run->arg, info);
	}
	run->result.removed_segments++;
	run->result.removed_bytes += info->length;
	return 0;
}

int collect_atoms(struct collection *run, struct reterr *err)
{
	struct sweep sweep = {
		.run = run, .marks = {.run = run}, .began_ns = clock_wall_ns(), .err = err};
	struct engine_root newest;
	uint64_t first, last;

	engine_root_range(run->engine, &first, &last);
	sweep.marks.next_root = first ? first : 1;
	int r = engine_root_current(run->engine, &newest); /* fails if that one is corrupt */
	if (r == 0)
		r = engine_root_since(run->engine, 0, &sweep.oldest);
	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "cannot read the roots: %s", strerror(-r));
	r = watch_names(run, err);
	if (r < 0)
		return r;
	r = marks_update_roots(&sweep.marks, err);
	if (r == 0)
		r = marks_scan_names(&sweep.marks, err);
	if (r == 0)
		r = choose_victims(&sweep);
	if (r == 0)
		r = check_grace(&sweep);
	if (r == 0 && sweep.count > 0 && !run->options.dry_run)
		r = commit_unlinks(run, err);
	for (size_t i = 0; r == 0 && i < sweep.count; i++)
		r = remove_victim(&sweep, &sweep.victims[i]);
	/* New atoms would keep the engine's current segment alive for every later run. */
	if (r == 0 && !run->options.dry_run)
		engine_roll(run->engine, ENGINE_CLASS_LOG);
	naming_unwatch(run->naming);
	free(sweep.victims);
	marks_done(&sweep.marks);
	return r;
}
