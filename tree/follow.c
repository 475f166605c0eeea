/*
 * A tree whose log another member of a cluster writes. The segments come here piece by piece, in any order.
 *
 * Most of the time the changes behind the last one are applied. The state is read anew if that leads nowhere:
 *
 *  - The newest Head voids a change that is shown here: its writer was lost before a majority had it.
 *  - A change that never came to count has named a segment, and the next writer has given its number to another one.
 *  - What comes next needs a segment that a sweep has removed meanwhile. Replay then begins later.
 *
 * The new state takes the place of the old one when it is whole, that is, as soon as it has all items.
 *
 * A tree without a log of its own gets a new state in the same way, when segments of a backup are copied in.
 */
#include <errno.h>
#include <stdlib.h>

#include "tree/file.h"
#include "tree/replay.h"

/* sweep_lock: applies what has come behind the last change; 1: something has. -ESTALE NEWEST does not lead back to it. */
MUST_CHECK static int go_on(struct tree *tree, const struct head *newest, struct reterr *err)
{
	uint64_t before = tree->seq;
	struct chain chain = {0};

	if (uuid_is_zero(&tree->log_before))
		return -ESTALE;
	int r = chain_find(tree, newest, &tree->log_before, &chain, err);
	if (r == 0 || (r == 1 && chain.count > 1 &&
		       chain.heads[chain.count - 2].before_end < tree->log_before_end))
		r = -ESTALE;
	if (r == 1)
		r = chain_replay(tree, &chain, tree->log_before_end, err);
	free(chain.heads);
	return r < 0 ? r : tree->seq != before;
}

/*
 * The change with which a state that begins with CHAIN has all items. With runs it has them from the beginning. Without, an
 * earlier version may have put all items into the log once more; they were there when some Head said that replay begins
 * with them. The log's very first segment says so itself.
 */
static uint64_t whole_from(const struct chain *chain)
{
	size_t first = chain->count - 1, i = first;
	if (chain->heads[0].replay.offset > 0)
		return 0;
	while (i > 0 && !uuid_equal(&chain->heads[i].replay.segment, &chain->heads[first].uuid))
		i--;
	return chain->heads[i].seq;
}

/* FRESH's state is shown from now on, and FRESH has the old one. */
static void exchange(struct tree *tree, struct tree *fresh)
{
	struct tree old;

	(void)pthread_rwlock_wrlock(&tree->shown);
	(void)pthread_rwlock_wrlock(&tree->items_lock);
	(void)pthread_mutex_lock(&tree->segments_lock);
	old.items = tree->items;
	old.view = tree->view;
	old.snapshots = tree->snapshots;
	old.segments = tree->segments;
	old.segment_count = tree->segment_count;
	tree->items = fresh->items;
	tree->view = fresh->view;
	tree->snapshots = fresh->snapshots;
	tree->snapshot_count = fresh->snapshot_count;
	tree->segments = fresh->segments;
	tree->segment_count = fresh->segment_count;
	tree->segment_capacity = fresh->segment_capacity;
	tree->uuid_last = fresh->uuid_last;
	fresh->items = old.items;
	fresh->view = old.view;
	fresh->snapshots = old.snapshots;
	fresh->segments = old.segments;
	fresh->segment_count = old.segment_count;
	(void)pthread_mutex_unlock(&tree->segments_lock);
	(void)pthread_rwlock_unlock(&tree->items_lock);
	tree->uuid = fresh->uuid;
	atomic_store(&tree->seed, atomic_load(&fresh->seed));
	tree->seq = fresh->seq;
	tree->inode_last = fresh->inode_last;
	tree->log_before = fresh->log_before;
	tree->log_before_end = fresh->log_before_end;
	tree->replay = fresh->replay;
	(void)pthread_rwlock_unlock(&tree->shown);
}

/* sweep_lock: shows what NEWEST leads to, if that is whole; 1. VOID: though it may be less than what is shown now. */
MUST_CHECK static int read_anew(struct tree *tree, const struct head *newest, bool is_void,
				struct reterr *err)
{
	struct chain chain = {0};
	struct tree *fresh = NULL;
	struct view *view = NULL;

	int r = chain_find(tree, newest, &newest->replay.segment, &chain, err);
	if (r == 1)
		r = head_view(tree, newest, &view, err);
	if (r == 1) {
		r = tree_blank(tree->engine, &tree->options, &fresh);
		if (r == 0)
			r = tree_begin_at(fresh, newest, &chain, view);
		else
			view_put(view);
		if (r == 0)
			r = chain_replay(fresh, &chain, newest->replay.offset, err);
		bool whole = r == 0 && fresh->seq >= whole_from(&chain);
		if (whole && (is_void || fresh->seq >= tree->seq)) {
			exchange(tree, fresh);
			r = 1;
		}
	}
	free(chain.heads);
	tree_free(fresh);
	return r;
}

/* sweep_lock: the whole log is gone, since the first writer was lost before a majority had any of it; 1. */
MUST_CHECK static int show_nothing(struct tree *tree)
{
	struct tree *blank;

	int r = tree_blank(tree->engine, &tree->options, &blank);
	if (r < 0)
		return r;
	exchange(tree, blank);
	tree_free(blank);
	return 1;
}

/* sweep_lock. A merge changes the runs even if it finds no change to add. */
static bool shows_runs_of(const struct tree *tree, const struct head *newest)
{
	if (tree->view->count != newest->run_count)
		return false;
	for (unsigned i = 0; i < newest->run_count; i++)
		if (!uuid_equal(&tree->view->runs[i]->name.uuid, &newest->runs[i].uuid))
			return false;
	return true;
}

/* sweep_lock: 1: something new is shown; 0: nothing. */
MUST_CHECK static int follow(struct tree *tree, struct reterr *err)
{
	struct head newest;

	int r = head_newest(tree, NULL, &newest, err);
	if (r == 0 && tree->seq > 0 && !engine_segment_find(tree->engine, &tree->log_before))
		return show_nothing(tree);
	if (r <= 0)
		return r;
	r = go_on(tree, &newest, err);
	if (r == -ESTALE)
		return read_anew(tree, &newest, true, err);
	if (r == -EBADMSG) /* real damage is met again */
		return read_anew(tree, &newest, false, err);
	/* Newer runs take the place of what is in memory, and of older runs, which the writer removes. */
	if (r == 0 && (newest.replay.seq > tree->replay.seq || !shows_runs_of(tree, &newest)))
		return read_anew(tree, &newest, false, err);
	return r;
}

int tree_follow(struct tree *tree, struct reterr *err)
{
	struct reterr why = {0};
	bool any = false;
	int r;

	if (!tree->options.follows || tree_log_is_away(tree))
		return -EINVAL;
	(void)pthread_mutex_lock(&tree->sweep_lock);
	while ((r = follow(tree, &why)) == 1)
		any = true;
	(void)pthread_mutex_unlock(&tree->sweep_lock);
	if (r < 0)
		return reterr_set(err, r, "%s",
				  why.code ? why.text : "the log of files cannot be read");
	return any ? 0 : -EAGAIN;
}

/* ---- A tree that is being restored ---------------------------------------------------------- */

/* change_lock: readers that have found a segment of OLD may use it until TREE is closed. */
static void retire_segments(struct tree *tree, struct tree *old)
{
	for (size_t i = 0; i < old->segment_count; i++) {
		struct tree_segment *segment = old->segments[i];
		if (!segment)
			continue;
		segment->next_retired = tree->retired;
		tree->retired = segment;
	}
	old->segment_count = 0;
}

/* sweep_lock, change_lock */
static void take_restored(struct tree *tree, struct tree *restored)
{
	const struct buf adopted = tree->adopted;

	exchange(tree, restored);
	retire_segments(tree, restored);
	tree->adopted = restored->adopted;
	tree->adopted_count = restored->adopted_count;
	restored->adopted = adopted;
	atomic_store(&tree->items_size, atomic_load(&restored->items_size));
	atomic_store(&tree->logged, atomic_load(&restored->logged));
	atomic_store(&tree->changed, atomic_load(&restored->changed));
	log_note_ended(tree, 1);
	(void)count_needed(tree);
}

int tree_replace(struct tree *tree, struct tree *restored)
{
	(void)pthread_mutex_lock(&tree->sweep_lock);
	(void)pthread_mutex_lock(&tree->change_lock);
	bool busy = tree->read_only || tree_has_own_log(tree) || files_size(tree->files) > 0;
	bool same = uuid_equal(&tree->uuid, &restored->uuid) && tree->seq == restored->seq &&
		    tree->adopted_count == 0;
	if (!busy && !same)
		take_restored(tree, restored);
	(void)pthread_mutex_unlock(&tree->change_lock);
	(void)pthread_mutex_unlock(&tree->sweep_lock);
	return busy ? -EBUSY : 0;
}
