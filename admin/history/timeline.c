/*
 * Snapshots are cheap, so each is compared with the next. A recovery point costs many requests, so
 * search() opens only a few in each gap between them:
 *
 * - A version's change time says when it began. The last point before that has the previous version.
 * - For an absent path, the parent's change time takes that role.
 * - A version can also arrive later, by the rename of a parent. That shows as other parents at the
 *   point, and the search then also covers the time up to their last change.
 * - A parent's time leads nowhere if other files keep it busy. After MISSES_MAX points without news,
 *   every other step doubles the distance, or halves what is left.
 */
#include "admin/history/timeline.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "admin/branch/stage.h"
#include "admin/export/selection.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/dir_iter.h"
#include "cloud/manifest/history.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "tree/lsm/inode.h"
#include "tree/snapshot_atoms.h"

enum { MISSES_MAX = 8, OLDEST_TRIES_MAX = 12, PATIENCE_MS = 2000 };

/* ---- The sources ----------------------------------------------------------------------------- */

static void give_up_bucket(struct timeline *timeline, int r, const struct reterr *why)
{
	log_warning("the bucket cannot be read, so versions that no snapshot has are missing: %s",
		    store_why(why, r));
	timeline->limit = 0;
	timeline->oldest_ns = 0;
}

/* Waits only briefly, since the snapshots work offline. */
MUST_CHECK static int read_range(const struct settings *settings, struct history_range *ret,
				 struct reterr *err)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	struct block_store *remote;

	options.retry.deadline_ms = PATIENCE_MS;
	options.s3.connect_timeout_ms = options.s3.stall_timeout_ms = 2 * (uint64_t)PATIENCE_MS;
	int r = cloud_open(settings->cloud, &options, err, &remote);
	if (r < 0)
		return r;
	r = history_range(remote, err, ret);
	block_store_free(remote);
	return r;
}

static void open_bucket(struct timeline *timeline)
{
	const struct subject *subject = timeline->subject;
	struct history_range range = {0};
	struct reterr why = {0};

	int r = locate_bucket(subject->mount.mountpoint, LOCATE_WITH_KEY, subject->settings, &why);
	if (r == 0 && !subject->reads_all)
		r = reterr_set(&why, -EPERM, "other users share this mount, so that needs root");
	if (r == 0)
		r = read_range(subject->settings, &range, &why);
	timeline->oldest_ns = (int64_t)range.oldest_ns;
	timeline->newest_ns = (int64_t)range.newest_ns;
	/* There is no bucket, none that this user can know of, or no point yet. */
	if (r == -ENXIO || (r == -EACCES && !subject->reads_all) || r == -ERANGE)
		timeline->limit = 0;
	else if (r < 0)
		give_up_bucket(timeline, r, &why);
}

static bool fetch(struct timeline *timeline, int64_t at_ns, struct moment *ret)
{
	struct reterr why = {0};

	const int r = moment_fetch(timeline->subject, at_ns, ret, &why);
	if (r < 0) {
		give_up_bucket(timeline, r, &why);
		moment_done(ret);
	}
	return r == 0;
}

/* The oldest point may be expiring, or be damaged. That must not hide the later ones. */
static bool fetch_oldest(struct timeline *timeline, struct moment *ret)
{
	for (int tries = 0; tries < OLDEST_TRIES_MAX; tries++) {
		struct reterr why = {0};
		const int r = moment_fetch(timeline->subject, timeline->oldest_ns, ret, &why);
		if (r == 0)
			return true;
		moment_done(ret);
		if (r == -ETIMEDOUT) {
			give_up_bucket(timeline, r, &why);
			return false;
		}
		if (tries == 0)
			log_warning("the oldest recovery points are left out: %s",
				    store_why(&why, r));
		timeline->oldest_ns +=
			(timeline->newest_ns - timeline->oldest_ns) / MAX(2, 256 >> 2 * tries);
	}
	return fetch(timeline, timeline->oldest_ns, ret);
}

MUST_CHECK static int add_state(struct timeline *timeline, enum moment_source source,
				const char *name, int64_t time_ns)
{
	struct moment state = {.source = source, .time_ns = time_ns};

	(void)snprintf(state.snapshot, sizeof(state.snapshot), "%s", name);
	return ARRAY_APPEND(timeline, states, state);
}

/* Unlike `snapshot list`, snap/ is open to other users. It lists the oldest first. */
int timeline_open(struct timeline *timeline)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {0};
	struct stat st;

	int r = dir_iter_open(target_mount_of(timeline->subject->target)->top, "snap", &it);
	while (dir_iter_next(&it, &r)) {
		if (fstatat(it.fd, it.name, &st, 0) < 0)
			r = errno == ENOENT || errno == ESTALE ? 0 : -errno;
		else if (!stage_is_name(it.name))
			r = add_state(timeline, MOMENT_SNAPSHOT, it.name, moment_ns_of(st.st_mtim));
	}
	if (r == 0 && timeline->limit > 0)
		open_bucket(timeline);
	if (r == 0)
		r = add_state(timeline, MOMENT_PRESENT, "", (int64_t)clock_wall_ns());
	return r < 0 ? r
		     : moment_read(timeline->subject, timeline_present(timeline), MOMENT_SHALLOW);
}

void timeline_close(struct timeline *timeline)
{
	for (size_t i = 0; i < timeline->count; i++)
		moment_done(&timeline->states[i]);
	free(timeline->states);
}

bool timeline_at(struct timeline *timeline, int64_t at_ns, struct moment *ret)
{
	const struct moment *best = NULL;

	for (size_t i = 0; i + 1 < timeline->count; i++)
		if (timeline->states[i].time_ns <= at_ns)
			best = &timeline->states[i];
	if (timeline->limit > 0 && at_ns >= timeline->oldest_ns && fetch(timeline, at_ns, ret) &&
	    (!best || ret->time_ns > best->time_ns))
		return true;
	moment_done(ret);
	if (best) {
		*ret = (struct moment){.source = MOMENT_SNAPSHOT, .time_ns = best->time_ns};
		memcpy(ret->snapshot, best->snapshot, sizeof(ret->snapshot));
	}
	return best != NULL;
}

/* ---- Comparing ------------------------------------------------------------------------------- */

struct filter {
	const struct subject *subject;
	struct inventory *changes;
	int result;
};

static void add_if_below(void *arg, char change, const char *path)
{
	struct filter *filter = arg;
	const struct subject *subject = filter->subject;
	char below[PATH_MAX];

	if (subject->of_records ? !selection_is_below(path, TREE_RECORDS_PATH)
				: selection_is_below(path, LAYOUT_DIRECTORY))
		return;
	path += subject->of_records ? sizeof(TREE_RECORDS_PATH) : 0;
	if (filter->result < 0 || (*subject->path && !selection_is_below(path, subject->path)) ||
	    strstr(path, STAGE_PREFIX))
		return;
	const bool is_directory = path[strlen(path) - 1] == '/';
	path += strlen(subject->path);
	filter->result = snprintf(below, sizeof(below), "%s%.*s", *subject->path ? "" : "/",
				  (int)strlen(path) - is_directory, path) < PATH_MAX
				 ? inventory_add(filter->changes,
						 (struct inventory_entry){
							 .change = change,
							 .mode = is_directory ? S_IFDIR : 0},
						 below)
				 : -ENAMETOOLONG;
}

MUST_CHECK static int read_both(const struct subject *subject, struct moment *a, struct moment *b)
{
	const int r = moment_read(subject, a, MOMENT_WHOLE);
	return r < 0 ? r : moment_read(subject, b, MOMENT_WHOLE);
}

/* As inventory_compare(). The daemon compares directories of snapshots without listing them. */
MUST_CHECK static int compare(const struct subject *subject, struct moment *older,
			      struct moment *newer, struct inventory *changes)
{
	struct filter filter = {.subject = subject, .changes = changes};

	int r = moment_read(subject, older, MOMENT_SHALLOW);
	if (r == 0 && subject->reads_all && older->depth == MOMENT_SHALLOW &&
	    newer->source != MOMENT_BUCKET) {
		r = target_snapshot_diff(subject->target, older->snapshot,
					 *newer->snapshot ? newer->snapshot : NULL, add_if_below,
					 &filter, &(struct reterr){0});
		if (r == 0)
			return filter.result < 0 ? filter.result : changes->count > 0;
		r = 0; /* a listing works on a full disk too, or finds the cause */
	}
	if (r == 0)
		r = read_both(subject, older, newer);
	return r < 0 ? r : inventory_compare(&older->files, &newer->files, changes);
}

static bool differ(const struct moment *a, const struct moment *b)
{
	return inventory_compare(&a->files, &b->files, NULL) != 0;
}

/* Whether nothing can have come and gone between the two either. */
static bool is_quiet(const struct moment *older, const struct moment *newer)
{
	return !differ(older, newer) && older->parents == newer->parents &&
	       (older->changed_ns == newer->changed_ns ||
		newer->changed_ns + CLOCK_TICK_MAX_NS < older->time_ns);
}

MUST_CHECK static int report(struct timeline *timeline, struct moment *older,
			     const struct moment *newer)
{
	CLEANUP(inventory_done) struct inventory changes = {0};

	const int r = inventory_compare(&older->files, &newer->files, &changes);
	if (r <= 0)
		return r;
	timeline->limit -= timeline->limit > 0;
	return timeline->fn(timeline->arg, older, newer, &changes);
}

/* ---- Searching ------------------------------------------------------------------------------- */

/* Reports the changes from OLDER to NEWER, with those of the points after LOW_NS and up to HIGH_NS. */
MUST_CHECK static int search(struct timeline *timeline, struct moment *older,
			     const struct moment *newer, int64_t low_ns, int64_t high_ns)
{
	CLEANUP(moment_done) struct moment kept = {0};
	int64_t first_ns = 0; /* where the misses began */
	unsigned misses = 0;
	int r = 0;

	while (r == 0 && timeline->limit > 0 && !is_quiet(older, newer)) {
		struct moment point = {0};
		const int64_t began_ns = newer->changed_ns + CLOCK_TICK_MAX_NS;
		const int64_t moved_ns = MAX(began_ns, newer->parents_ns + CLOCK_TICK_MAX_NS);
		const int64_t last_ns = older->parents == newer->parents ? began_ns : moved_ns;
		if (last_ns > older->time_ns) /* false after a rollback, which restores old times */
			high_ns = MIN(high_ns, last_ns);
		int64_t at_ns = began_ns > low_ns ? MIN(high_ns, began_ns) : high_ns;
		if (misses++ == 0)
			first_ns = at_ns;
		if (misses > MISSES_MAX && misses % 2)
			at_ns -= MIN(llabs(first_ns - at_ns), (at_ns - low_ns) / 2);
		if (high_ns <= low_ns || !fetch(timeline, at_ns, &point))
			break;
		const bool is_news = differ(&point, newer) || point.parents != newer->parents;
		if (point.time_ns <= low_ns || (is_news && is_quiet(older, &point))) {
			low_ns = at_ns;
			moment_done(&point);
			continue;
		}
		if (is_news) {
			r = search(timeline, &point, newer, at_ns, high_ns);
			misses = 0;
		}
		moment_done(&kept);
		kept = point;
		newer = &kept;
		high_ns = kept.time_ns - 1;
	}
	return r != 0 ? r : report(timeline, older, newer);
}

/* Reports CHANGES, which may be none, or the finer steps that the bucket has between the two states. */
MUST_CHECK static int cross(struct timeline *timeline, struct moment *older, struct moment *newer,
			    const struct inventory *changes)
{
	const int64_t low_ns = MAX(older->time_ns, timeline->oldest_ns - 1);
	const int64_t high_ns = MIN(newer->time_ns - 1, timeline->newest_ns);

	if (timeline->limit == 0 || high_ns <= low_ns)
		return changes ? timeline->fn(timeline->arg, older, newer, changes) : 0;
	const int r = read_both(timeline->subject, older, newer);
	return r < 0 ? r : search(timeline, older, newer, low_ns, high_ns);
}

/* Consecutive states with the same version. The bucket is searched once for all of them. */
struct run {
	struct moment *newest, *oldest;
};

MUST_CHECK static int step_back(struct timeline *timeline, struct run *run, struct moment *older)
{
	CLEANUP(inventory_done) struct inventory changes = {0};

	int r = moment_read(timeline->subject, older, MOMENT_SHALLOW);
	if (r == -EACCES && !timeline->warned)
		log_warning(
			"this user may not read the path in some snapshots, which are left out");
	timeline->warned |= r == -EACCES;
	if (r < 0)
		return r == -EACCES || r == -ESTALE ? 0 : r;
	r = compare(timeline->subject, older, run->oldest, &changes);
	if (r > 0) {
		r = cross(timeline, run->oldest, run->newest, NULL);
		if (r == 0)
			r = cross(timeline, older, run->oldest, &changes);
		moment_done(run->newest);
		run->newest = older;
	}
	if (run->oldest != run->newest)
		moment_done(run->oldest);
	run->oldest = older;
	timeline->reached_ns = older->time_ns;
	return r;
}

int timeline_walk(struct timeline *timeline, int64_t since_ns)
{
	CLEANUP(moment_done) struct moment first = {0};
	struct run run = {timeline_present(timeline), timeline_present(timeline)};
	int r = 0;

	for (size_t i = timeline->count - 1;
	     r == 0 && i > 0 && timeline->states[i - 1].time_ns > since_ns; i--)
		r = step_back(timeline, &run, &timeline->states[i - 1]);
	if (r == 0 && (timeline_at(timeline, since_ns, &first) ||
		       (timeline->limit > 0 && timeline->oldest_ns < run.oldest->time_ns &&
			fetch_oldest(timeline, &first) && first.time_ns < run.oldest->time_ns)))
		r = step_back(timeline, &run, &first);
	return r != 0 ? r : cross(timeline, run.oldest, run.newest, NULL);
}

const char *timeline_advice(const struct timeline *timeline)
{
	if (timeline->subject->of_records && target_snapshot_omits_names(timeline->subject->target))
		return "; records keep their names only after `protofs config set MNT portable=yes`";
	if (timeline->count > 1)
		return "";
	return target_snapshot_has_undo(timeline->subject->target)
		       ? "; there is no snapshot yet, since they are taken every five minutes"
		       : "; `protofs config set MNT undo=yes` takes snapshots from now on";
}

int timeline_explain(int r, struct reterr *err)
{
	if (r >= 0 || err->code)
		return r;
	if (r == -ESTALE)
		return reterr_set(
			err, r,
			"a snapshot was deleted, or the member changed its role: try again");
	if (r == -E2BIG)
		return reterr_set(
			err, r,
			"it has too many files: name its subdirectories, or use `protofs snapshot`");
	return reterr_set(err, r, "%s", strerror(-r));
}
