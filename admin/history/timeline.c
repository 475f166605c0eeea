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
#include <sys/xattr.h>

#include "admin/branch/stage.h"
#include "admin/export/selection.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/os/dir_iter.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/history.h"
#include "cloud/manifest/timeline.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/locate/relay.h"
#include "store/remote/cloud.h"
#include "tree/lsm/inode.h"
#include "tree/snapshot/snapshot_atoms.h"

constexpr int MISSES_MAX = 8;
constexpr int OLDEST_TRIES_MAX = 12;
constexpr int PATIENCE_MS = 2000;

/* ---- The sources ----------------------------------------------------------------------------- */

static void give_up_bucket(struct timeline *timeline, int r, const struct reterr *why)
{
	log_warning("the bucket cannot be read, so versions that no snapshot has are missing: %s",
		    store_why(why, r));
	timeline->bucket_error = timeline->subject->reads_all ? r : 0;
	timeline->limit = 0;
	timeline->oldest_ns = 0;
}

[[nodiscard]] static int read_lineage(struct block_store *remote, struct lineage *ret,
				      struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest newest = {};
	struct hash hash;
	uint64_t n;

	int r = manifest_find_newest(remote, err, &n);
	if (r == 0)
		r = manifest_get_until(remote, n, err, &newest, &hash, nullptr);
	if (r == 0)
		*ret = timeline_lineage(&newest);
	return r;
}

/* Waits only briefly, since the snapshots work offline. */
[[nodiscard]] static int read_range(const struct settings *settings, struct history_range *ret,
				    struct lineage *ret_lineage, struct reterr *err)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	struct block_store *remote;

	options.retry.deadline_ms = PATIENCE_MS;
	options.s3.connect_timeout_ms = options.s3.stall_timeout_ms = 2 * (uint64_t)PATIENCE_MS;
	int r = cloud_open(settings->cloud, &options, err, &remote);
	if (r < 0)
		return r;
	r = history_range(remote, err, ret);
	if (r == 0)
		r = read_lineage(remote, ret_lineage, err);
	block_store_free(remote);
	return r;
}

/* If another writer has continued the BUCKET, leaves out its points: this store has never had them. */
static void omit_successors(struct timeline *timeline, const struct lineage *bucket)
{
	char text[LINEAGE_TEXT_SIZE];
	struct lineage own;

	const ssize_t size = getxattr(timeline->subject->mount.mountpoint, "user.protofs.lineage",
				      text, sizeof(text));
	if (size <= 0 || lineage_parse((struct slice){(uint8_t *)text, (size_t)size}, &own) < 0 ||
	    !lineage_is_deposed(&own, bucket))
		return;
	const struct uuid *writer = &own.writers[own.count - 1].id;
	if (lineage_ends_with(bucket, writer))
		return; /* a later session of the same store or cluster */
	for (size_t i = 0; i < bucket->count; i++)
		if (uuid_equal(&bucket->writers[i].id, writer))
			timeline->deposed_ns = (int64_t)bucket->writers[i].until_ns;
	timeline->newest_ns = MIN(timeline->newest_ns, timeline->deposed_ns);
	if (timeline->newest_ns < timeline->oldest_ns) {
		timeline->limit = 0;
		timeline->oldest_ns = timeline->newest_ns = 0;
	}
}

static void open_bucket(struct timeline *timeline)
{
	const struct subject *subject = timeline->subject;
	struct history_range range = {};
	struct lineage lineage = {};
	struct reterr why = {};

	int r = locate_bucket(subject->mount.mountpoint, LOCATE_WITH_KEY, subject->settings, &why);
	if (r == 0 && !subject->reads_all)
		r = reterr_set(&why, -EPERM, "other users share this mount, so that needs root");
	if (r == 0) {
		locate_relay(subject->mount.mountpoint, subject->settings);
		r = read_range(subject->settings, &range, &lineage, &why);
	}
	timeline->oldest_ns = (int64_t)range.oldest_ns;
	timeline->newest_ns = (int64_t)range.newest_ns;
	/* There is no bucket, none that this user can know of, or no point yet. */
	if (r == -ENXIO || (r == -EACCES && !subject->reads_all) || r == -ERANGE)
		timeline->limit = 0;
	else if (r < 0)
		give_up_bucket(timeline, r, &why);
	else
		omit_successors(timeline, &lineage);
}

static bool fetch(struct timeline *timeline, int64_t at_ns, struct moment *ret)
{
	struct reterr why = {};

	if (timeline->deposed_ns)
		at_ns = MIN(at_ns, timeline->deposed_ns);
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
		struct reterr why = {};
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

[[nodiscard]] static int add_state(struct timeline *timeline, enum moment_source source,
				   const char *name, int64_t time_ns)
{
	struct moment state = {.source = source, .time_ns = time_ns};

	(void)snprintf(state.snapshot, sizeof(state.snapshot), "%s", name);
	if (timeline->count > 0 && source == MOMENT_SNAPSHOT)
		timeline->states[timeline->count - 1].next_ns = time_ns;
	return ARRAY_APPEND(timeline, states, state);
}

/* Unlike `snapshot list`, snap/ can be open to other users. It lists the oldest first. */
int timeline_open(struct timeline *timeline, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct stat st;

	int r = dir_iter_open(target_mount_of(timeline->subject->target)->top, "snap", &it);
	if (r == -EACCES)
		return reterr_set(
			err, r,
			"the snapshots are closed to this user: run this as root or the mount's owner, who can also open them with -o private_views=no");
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

const struct moment *timeline_snapshot(const struct timeline *timeline, const char *name)
{
	for (size_t i = 0; i + 1 < timeline->count; i++)
		if (strcmp(timeline->states[i].snapshot, name) == 0)
			return &timeline->states[i];
	return nullptr;
}

/* Searches the first COUNT snapshots. After a wrong clock, their times need not rise. */
static const struct moment *snapshot_at(const struct timeline *timeline, size_t count,
					int64_t at_ns)
{
	const struct moment *best = nullptr;

	for (const struct moment *state = timeline->states; state < timeline->states + count;
	     state++)
		if (state->time_ns <= at_ns && (!best || state->time_ns >= best->time_ns))
			best = state;
	return best;
}

const struct moment *timeline_snapshot_at(const struct timeline *timeline, int64_t at_ns)
{
	return snapshot_at(timeline, timeline->count - 1, at_ns);
}

/* Returns the time of the first snapshot within the whole second AT_NS, or else AT_NS. A rescue comes last. */
static int64_t exact_time(const struct timeline *timeline, int64_t at_ns)
{
	int64_t found_ns = at_ns;

	for (size_t i = 0; i + 1 < timeline->count; i++) {
		const struct moment *state = &timeline->states[i];
		if (state->time_ns - state->time_ns % SECOND_NS != at_ns)
			continue;
		if (!moment_names_rescue(state->snapshot))
			return state->time_ns;
		found_ns = found_ns == at_ns ? state->time_ns : found_ns;
	}
	return found_ns;
}

static bool state_at(struct timeline *timeline, size_t snapshots, int64_t at_ns, struct moment *ret)
{
	const struct moment *best = snapshot_at(timeline, snapshots, at_ns);

	if (timeline->limit > 0 && at_ns >= timeline->oldest_ns &&
	    (!best || best->time_ns < at_ns) && fetch(timeline, at_ns, ret) &&
	    (!best || ret->time_ns > best->time_ns))
		return true;
	moment_done(ret);
	if (best) {
		*ret = (struct moment){.source = MOMENT_SNAPSHOT,
				       .time_ns = best->time_ns,
				       .next_ns = best->next_ns};
		memcpy(ret->snapshot, best->snapshot, sizeof(ret->snapshot));
	}
	return best != nullptr;
}

bool timeline_at(struct timeline *timeline, int64_t at_ns, struct moment *ret)
{
	return state_at(timeline, timeline->count - 1, exact_time(timeline, at_ns), ret);
}

struct gathering {
	struct timeline timeline;
	int result;
};

static bool add_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct gathering *gathering = arg;

	if (!stage_is_name(snapshot->name))
		gathering->result = add_state(&gathering->timeline, MOMENT_SNAPSHOT, snapshot->name,
					      snapshot->time_ns);
	return gathering->result == 0;
}

int timeline_at_in_tree(struct tree *tree, int64_t at_ns, struct moment *ret)
{
	struct gathering gathering = {};

	int r = tree_snapshots(tree, add_snapshot, &gathering);
	if (r == 0)
		r = gathering.result;
	if (r == 0)
		r = add_state(&gathering.timeline, MOMENT_PRESENT, "", 0);
	if (r == 0)
		r = timeline_at(&gathering.timeline, at_ns, ret);
	timeline_close(&gathering.timeline);
	return r;
}

/* ---- Comparing ------------------------------------------------------------------------------- */

struct filter {
	const struct subject *subject;
	struct inventory *changes;
	int result;
};

static bool is_in_subject(const struct subject *subject, const char *path)
{
	return !strstr(path, STAGE_PREFIX) &&
	       (!selection_is_below(path, LAYOUT_DIRECTORY) || inventory_is_record(path)) &&
	       subject_covers(subject, path);
}

static void add_if_in_subject(void *arg, char change, const char *listed)
{
	struct filter *filter = arg;
	const bool is_directory = listed[strlen(listed) - 1] == '/';
	const struct inventory_entry entry = {.change = change,
					      .attr.mode = is_directory ? S_IFDIR : 0};
	char path[PATH_MAX];

	const bool fits = snprintf(path, sizeof(path), "%.*s", (int)strlen(listed) - is_directory,
				   listed) < PATH_MAX;
	if (filter->result == 0 && is_in_subject(filter->subject, path))
		filter->result = fits ? inventory_add(filter->changes, entry, path) : -ENAMETOOLONG;
}

[[nodiscard]] static int read_both(const struct subject *subject, struct moment *a,
				   struct moment *b)
{
	const int r = moment_read(subject, a, MOMENT_WHOLE);
	return r < 0 ? r : moment_read(subject, b, MOMENT_WHOLE);
}

static bool has_copies(const struct timeline *timeline, const struct moment *a,
		       const struct moment *b)
{
	return timeline->reports_copies && moment_has_copies(timeline->subject, a, b);
}

/* As inventory_compare(), for states that have been read whole. */
[[nodiscard]] static int compare_read(const struct timeline *timeline, struct moment *older,
				      struct moment *newer, struct inventory *changes)
{
	struct comparison comparison = {.subject = timeline->subject, .from = older, .to = newer};

	const int r = comparison_run(&comparison, changes);
	return r == 0 ? has_copies(timeline, older, newer) : r;
}

/* The same for any states. The daemon compares directories of snapshots without listing them. */
[[nodiscard]] static int compare(const struct timeline *timeline, struct moment *older,
				 struct moment *newer, struct inventory *changes)
{
	const struct subject *subject = timeline->subject;
	struct filter filter = {.subject = subject, .changes = changes};

	int r = moment_read(subject, older, MOMENT_SHALLOW);
	if (r == 0 && subject->reads_all && older->depth == MOMENT_SHALLOW &&
	    newer->source != MOMENT_BUCKET) {
		r = target_snapshot_diff(subject->target, older->snapshot,
					 *newer->snapshot ? newer->snapshot : nullptr,
					 add_if_in_subject, &filter, &(struct reterr){});
		if (r == 0)
			return filter.result < 0
				       ? filter.result
				       : changes->count > 0 || has_copies(timeline, older, newer);
		r = 0; /* a listing works on a full disk too, or finds the cause */
	}
	if (r == 0)
		r = read_both(subject, older, newer);
	return r < 0 ? r : compare_read(timeline, older, newer, changes);
}

static bool differ(const struct timeline *timeline, struct moment *a, struct moment *b)
{
	return compare_read(timeline, a, b, nullptr) != 0;
}

/* Whether nothing can have come and gone between the two either. */
static bool is_quiet(const struct timeline *timeline, struct moment *older, struct moment *newer)
{
	return !differ(timeline, older, newer) && older->parents == newer->parents &&
	       (older->changed_ns == newer->changed_ns ||
		newer->changed_ns + CLOCK_TICK_MAX_NS < older->time_ns);
}

[[nodiscard]] static int report(struct timeline *timeline, struct moment *older,
				struct moment *newer)
{
	CLEANUP(inventory_done) struct inventory changes = {};

	const int r = compare_read(timeline, older, newer, &changes);
	if (r <= 0)
		return r;
	timeline->limit -= timeline->limit > 0;
	return timeline->fn(timeline->arg, older, newer, &changes);
}

/* ---- Searching ------------------------------------------------------------------------------- */

/* Reports the changes from OLDER to NEWER, with those of the points after LOW_NS and up to HIGH_NS. */
[[nodiscard]] static int search(struct timeline *timeline, struct moment *older,
				struct moment *newer, int64_t low_ns, int64_t high_ns)
{
	CLEANUP(moment_done) struct moment kept = {};
	int64_t first_ns = 0; /* where the misses began */
	unsigned misses = 0;
	int r = 0;

	while (r == 0 && timeline->limit > 0 && !is_quiet(timeline, older, newer)) {
		struct moment point = {};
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
		const bool is_news = differ(timeline, &point, newer) ||
				     point.parents != newer->parents;
		if (point.time_ns <= low_ns || (is_news && is_quiet(timeline, older, &point))) {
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
[[nodiscard]] static int cross(struct timeline *timeline, struct moment *older,
			       struct moment *newer, struct inventory *changes)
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

[[nodiscard]] static int step_back(struct timeline *timeline, struct run *run, struct moment *older)
{
	CLEANUP(inventory_done) struct inventory changes = {};

	int r = moment_read(timeline->subject, older, MOMENT_SHALLOW);
	if (r == -EACCES && !timeline->warned)
		log_warning(
			"this user may not read the path in some snapshots, which are left out");
	timeline->warned |= r == -EACCES;
	if (r < 0)
		return r == -EACCES || r == -ESTALE ? 0 : r;
	r = compare(timeline, older, run->oldest, &changes);
	if (r > 0) {
		r = cross(timeline, run->oldest, run->newest, nullptr);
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
	CLEANUP(moment_done) struct moment first = {};
	struct run run = {timeline_present(timeline), timeline_present(timeline)};
	size_t earlier = 0; /* the snapshots before the first one after SINCE_NS */
	int r = 0;

	since_ns = exact_time(timeline, since_ns);
	while (earlier + 1 < timeline->count && timeline->states[earlier].time_ns <= since_ns)
		earlier++;
	for (size_t i = timeline->count - 1; r == 0 && i > earlier; i--)
		r = step_back(timeline, &run, &timeline->states[i - 1]);
	if (r == 0 && (state_at(timeline, earlier, since_ns, &first) ||
		       (timeline->limit > 0 && timeline->oldest_ns < run.oldest->time_ns &&
			fetch_oldest(timeline, &first) && first.time_ns < run.oldest->time_ns)))
		r = step_back(timeline, &run, &first);
	return r != 0 ? r : cross(timeline, run.oldest, run.newest, nullptr);
}
