/*
 * Checkpoints. Items in memory are written to a run, so that a mount need not replay the changes that made them.
 *
 *  1. The table in memory is frozen, and changes go to another one. Replay will begin behind the last change in it.
 *  2. It is merged with the newest runs, as long as these are not larger than what came before, into a new run. So there are
 *     few runs, and each item is written a few times only.
 *  3. When the new run is durable, and all to which its items point, the log goes on in a new segment, whose Head names the
 *     runs that count now. At once it goes on in another one, so that two Heads name them, of which one may be damaged.
 *  4. When that Head is durable, every segment goes that it does not need. It needs its runs, the log behind its replay point,
 *     and every segment into which one of these points.
 *
 * The rule in 4 counts changes, not items: a change that is replayed needs the bytes to which it points, even if a later one
 * has taken its place.
 *
 * If something fails, the frozen table stays, and the next checkpoint goes on with it.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/mutation.h"
#include "tree/core.h"
#include "tree/lsm/run.h"

/* One is due when so much is in memory, or would be replayed. */
enum { ITEMS_SIZE = 32 << 20, LOG_SIZE = 128 << 20 };

bool checkpoint_is_due(const struct tree *tree)
{
	return atomic_load(&tree->items_size) > ITEMS_SIZE || atomic_load(&tree->logged) > LOG_SIZE;
}

/* ---- Freezing ------------------------------------------------------------------------------- */

/* change_lock: what a merge has to keep: the present, and what each snapshot of this moment sees. */
MUST_CHECK static int note_views(struct tree *tree)
{
	uint64_t *views = malloc((tree->snapshot_count + 1) * sizeof(*views));
	if (!views)
		return -ENOMEM;
	views[0] = UINT64_MAX;
	for (size_t i = 0; i < tree->snapshot_count; i++)
		views[i + 1] = tree->snapshots[i];
	free(tree->frozen_views);
	tree->frozen_views = views;
	tree->frozen_view_count = tree->snapshot_count + 1;
	return 0;
}

/* change_lock: changes name segments again from now on, since a mount will not see what named them before. */
static void forget_names(struct tree *tree)
{
	for (uint32_t i = 1; i < segments_count(tree); i++) {
		struct tree_segment *segment = segment_by_number(tree, i);
		if (segment)
			segment->named = uuid_equal(&segment->uuid, &tree->frozen_at.segment);
	}
}

/* change_lock: FRESH takes the place of the table in memory. */
MUST_CHECK static int freeze(struct tree *tree, struct memtable *fresh)
{
	int r = note_views(tree);
	if (r < 0)
		return r;
	tree->frozen_at = (struct replay_point){
		.segment = tree->log ? tree->log->uuid : tree->log_before,
		.offset = tree->log ? tree->log_end : tree->log_before_end,
		.seq = tree->seq,
	};
	forget_names(tree);
	(void)pthread_rwlock_wrlock(&tree->items_lock);
	tree->frozen = tree->items;
	tree->items = fresh;
	atomic_store(&tree->items_size, 0);
	atomic_store(&tree->logged, 0);
	(void)pthread_rwlock_unlock(&tree->items_lock);
	return 0;
}

/* sweep_lock: 1: there is a frozen table; 0: the tree has no log yet. */
MUST_CHECK static int begin(struct tree *tree)
{
	struct memtable *fresh;

	if (tree->frozen)
		return 1;
	int r = memtable_new(&fresh);
	if (r < 0)
		return r;
	(void)pthread_mutex_lock(&tree->change_lock);
	r = log_adopted(tree);
	/* A damaged tree comes here only from tree_accept_loss(). */
	bool has_log = tree->log || !uuid_is_zero(&tree->log_before) || tree_is_damaged(tree);
	if (r == 0 && has_log)
		r = freeze(tree, fresh);
	(void)pthread_mutex_unlock(&tree->change_lock);
	if (r < 0 || !has_log)
		memtable_free(fresh);
	return r < 0 ? r : has_log;
}

/* ---- Merging -------------------------------------------------------------------------------- */

/* sweep_lock: how many of the newest runs are merged with the frozen table. */
static unsigned runs_to_merge(const struct tree *tree, enum merging merging)
{
	const struct view *view = tree->view;
	uint64_t size = memtable_size(tree->frozen) / 2; /* what it takes as a run, about */
	const uint64_t size_max = merging == MERGE_SMALL ? ITEMS_SIZE : UINT64_MAX;
	unsigned count = 0;

	while (count < view->count &&
	       ((view->runs[count]->name.length <= size && size <= size_max) ||
		view->count - count >= HEAD_RUNS_MAX))
		size += view->runs[count++]->name.length;
	return count;
}

MUST_CHECK static int write_version(struct run_writer *writer, struct filter *filter,
				    struct moves *moves, struct version *version)
{
	uint8_t value[INODE_SIZE_MAX];
	bool mark;
	int r = 0;

	if (!filter_keeps(filter, version, &mark))
		return 0;
	if (mark)
		r = run_write(writer,
			      &(struct version){.item = {.key = version->item.key, .gone = true},
						.seq = filter->gone_seq});
	if (r == 0 && moves)
		r = move_item(moves, &version->item, value);
	return r < 0 ? r : run_write(writer, version);
}

MUST_CHECK static int write_merged(struct tree *tree, struct merge *merge, bool all,
				   struct moves *moves, struct run **ret)
{
	struct run_writer writer;
	struct version version;
	struct filter filter;

	int r = filter_start(&filter, tree->frozen_views, tree->frozen_view_count, all);
	if (r < 0)
		return r;
	r = run_write_start(&writer, tree);
	if (r == 0)
		r = merge_start(merge);
	while (r == 0 && (r = merge_next(merge, &version)) == 1)
		r = write_version(&writer, &filter, moves, &version);
	if (r == 0)
		r = run_write_end(&writer, ret);
	run_write_done(&writer);
	filter_done(&filter);
	return r;
}

/* sweep_lock: the frozen table and the newest COUNT runs as one run; NULL if nothing is left of them. */
MUST_CHECK static int merge_runs(struct tree *tree, unsigned count, struct moves *moves,
				 struct run **ret)
{
	const struct place first = {.seq = UINT64_MAX};
	struct memtable_source frozen;
	struct run_source runs[HEAD_RUNS_MAX];
	struct merge merge = {.sources = {&frozen.source}, .count = 1};
	unsigned started = 0;
	int r = 0;

	*ret = NULL;
	memtable_source_start(&frozen, tree->frozen, (struct key){0});
	for (; r == 0 && started < count; started++) {
		r = run_source_start(&runs[started], tree->engine, NULL, tree->view->runs[started],
				     &first);
		merge.sources[merge.count++] = &runs[started].source;
	}
	if (r == 0)
		r = write_merged(tree, &merge, count == tree->view->count, moves, ret);
	while (started > 0)
		run_source_done(&runs[--started]);
	return r;
}

/* ---- The new Head --------------------------------------------------------------------------- */

/* change_lock: VIEW and what is in memory are everything from now on. VIEW gets the old one. */
static void show(struct tree *tree, struct view **view, struct memtable **ret_frozen)
{
	struct view *old = tree->view;

	(void)pthread_rwlock_wrlock(&tree->items_lock);
	tree->view = *view;
	*ret_frozen = tree->frozen;
	tree->frozen = NULL;
	(void)pthread_rwlock_unlock(&tree->items_lock);
	tree->replay = tree->frozen_at;
	*view = old;
}

/* sweep_lock: RUN (may be NULL) takes the place of the frozen table and of the newest COUNT runs. Its Head is durable. */
MUST_CHECK static int publish(struct tree *tree, struct run *run, unsigned count)
{
	struct memtable *frozen = NULL;
	struct view *view;

	int r = log_commit(tree, true, NULL, NULL); /* with the bytes that RUN points to */
	if (r == 0)
		r = view_new(run, tree->view, count, &view);
	if (r < 0)
		return r;
	(void)pthread_mutex_lock(&tree->change_lock);
	r = log_commit_here(tree);
	if (r == 0) {
		show(tree, &view, &frozen);
		r = log_turn(tree);
	}
	/* A disk that has no room for the second Head must get its space back all the same. */
	const bool flushes = r == 0 && !mutated(MUTATE_TREE_HEAD_NOT_FLUSHED);
	int second = flushes ? log_commit_here(tree) : 0;
	if (flushes && second == 0)
		second = log_turn(tree);
	(void)pthread_mutex_unlock(&tree->change_lock);
	memtable_free(frozen);
	view_put(view);
	if (flushes)
		r = log_commit(tree, true, NULL, NULL);
	if (r == 0)
		tree_tell(
			tree, second, "the second record of a checkpoint cannot be written",
			"Nothing is lost, but damage to the first one could hide all files. `echo 1 > MNT/.ctl/sweep` writes both anew");
	return r;
}

/* ---- Removing ------------------------------------------------------------------------------- */

uint64_t count_needed(struct tree *tree)
{
	const struct view *view = tree->view;
	uint64_t sum = 0, size = 0;

	for (uint32_t i = 1; i < segments_count(tree); i++) {
		struct tree_segment *segment = segment_by_number(tree, i);
		if (segment) {
			segment->needed = 0;
			segment->runs_end = 0;
		}
	}
	for (unsigned i = 0; i < view->count; i++) {
		const struct run *run = view->runs[i];
		size += 2 * run->name.length; /* with its second copy */
		for (size_t j = 0; j < run->need_count; j++) {
			const struct run_need *need = &run->needs[j];
			struct tree_segment *segment = segment_by_number(tree, need->number);
			segment->needed += need->bytes;
			if (need->end > segment->runs_end)
				segment->runs_end = need->end;
			sum += need->bytes;
		}
	}
	atomic_store(&tree->runs_size, size);
	atomic_store(&tree->needed, sum + size);
	return sum + size;
}

static bool is_run_of(const struct view *view, const struct uuid *uuid)
{
	for (unsigned i = 0; i < view->count; i++) {
		if (uuid_equal(&view->runs[i]->name.uuid, uuid))
			return true;
	}
	return false;
}

/* change_lock, after count_needed(): whether a mount would need the segment, of which the tree knows KNOWN; NULL: nothing. */
static bool is_needed(const struct tree *tree, const struct engine_segment_info *info,
		      const struct tree_segment *known)
{
	if (info->inherited)
		return true;
	if (info->class == ENGINE_CLASS_TREE_RUN)
		return is_run_of(tree->view, &info->uuid);
	if (log_is_replayed(tree, info->class, &info->uuid))
		return true;
	if (!known)
		return false;
	if (known == tree->data)
		return true;
	if (atomic_load(&known->placed) > 0 && !mutated(MUTATE_TREE_REMOVES_PLACED))
		return true;
	if (known->needed > 0 && !mutated(MUTATE_TREE_REMOVES_RUNS_NEEDS))
		return true;
	return known->pointed > tree->replay.seq && !mutated(MUTATE_TREE_REMOVES_POINTED);
}

/* Whether the segment may go, of which the tree knows KNOWN. Nobody reads it from then on. */
static bool let_go(struct tree *tree, const struct engine_segment_info *info,
		   struct tree_segment *known)
{
	(void)pthread_mutex_lock(&tree->change_lock);
	bool needed = is_needed(tree, info, known);
	(void)pthread_mutex_unlock(&tree->change_lock);
	if (needed) /* mostly, and then no writer has to wait */
		return false;
	/* A segment of data that somebody has just begun is tree->data when he gives this lock back. */
	(void)pthread_mutex_lock(&tree->data_lock);
	(void)pthread_mutex_lock(&tree->change_lock);
	needed = is_needed(tree, info, known);
	if (!needed && known)
		known->engine = NULL;
	(void)pthread_mutex_unlock(&tree->change_lock);
	(void)pthread_mutex_unlock(&tree->data_lock);
	return !needed;
}

/* sweep_lock */
static void remove_unneeded(struct tree *tree)
{
	struct engine_segment_info info;
	struct engine_segment *segment;
	uint32_t number = 0, at = 0;

	(void)count_needed(tree);
	while ((segment = engine_segment_next(tree->engine, number))) {
		number = engine_segment_number(segment);
		engine_segment_info(tree->engine, segment, &info);
		/* Small files of an earlier version are the tree's once it has adopted them. */
		bool ours = engine_class_is_tree(info.class) ||
			    (info.class == ENGINE_CLASS_META && tree_has_space(tree));
		/* If it stays, the next checkpoint removes it. */
		if (ours && let_go(tree, &info, segment_by_uuid(tree, &info.uuid, &at)))
			(void)!engine_segment_remove(tree->engine, segment);
	}
}

/* ---- All of it ------------------------------------------------------------------------------ */

int checkpoint(struct tree *tree, enum merging merging, struct moves *moves)
{
	struct run *run = NULL;

	int r = begin(tree);
	if (r <= 0)
		return r;
	unsigned count = merging == MERGE_ALL ? tree->view->count : runs_to_merge(tree, merging);
	r = engine_require_runs(tree->engine, NULL);
	if (r == 0)
		r = merge_runs(tree, count, moves, &run);
	if (r == 0)
		r = publish(tree, run, count);
	if (r == 0)
		remove_unneeded(tree);
	/* A run that came to nothing takes space, and the disk may be full. */
	else if (run && !is_run_of(tree->view, &run->name.uuid))
		(void)!engine_segment_remove(tree->engine, run->segment);
	run_put(run);
	return r;
}

int tree_checkpoint(struct tree *tree, bool always)
{
	if (tree->read_only)
		return -EROFS;
	(void)pthread_mutex_lock(&tree->sweep_lock);
	int r = always || checkpoint_is_due(tree) ? checkpoint(tree, MERGE_NEWEST, NULL) : 0;
	(void)pthread_mutex_unlock(&tree->sweep_lock);
	return r;
}
