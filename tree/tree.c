/* A tree from its opening to its end, and what makes it durable. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/mutation.h"
#include "tree/file.h"
#include "tree/lsm/run.h"

void tree_report(struct tree *tree, const struct reterr *event)
{
	if (tree->options.report)
		tree->options.report(tree->options.arg, event);
}

void tree_tell(struct tree *tree, int r, const char *what, const char *then)
{
	struct reterr event;

	if (r >= 0)
		return;
	reterr_set(&event, r, "%s: %s. %s", what, strerror(-r), then);
	tree_report(tree, &event);
}

/* ---- Opening -------------------------------------------------------------------------------- */

static void init_locks(struct tree *tree)
{
	pthread_rwlockattr_t attr;

	(void)pthread_mutex_init(&tree->change_lock, NULL);
	(void)pthread_mutex_init(&tree->data_lock, NULL);
	(void)pthread_mutex_init(&tree->segments_lock, NULL);
	(void)pthread_mutex_init(&tree->sweep_lock, NULL);
	(void)pthread_mutex_init(&tree->flush_lock, NULL);
	(void)pthread_rwlock_init(&tree->items_lock, NULL);
	/* Readers that never pause would keep a follower from going on. */
	(void)pthread_rwlockattr_init(&attr);
	(void)pthread_rwlockattr_setkind_np(&attr, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
	(void)pthread_rwlock_init(&tree->shown, &attr);
	(void)pthread_rwlockattr_destroy(&attr);
}

void tree_free(struct tree *tree)
{
	if (!tree)
		return;
	memtable_free(tree->items);
	memtable_free(tree->frozen);
	view_put(tree->view);
	block_cache_free(tree->blocks);
	free(tree->snapshots);
	free(tree->frozen_views);
	buf_done(&tree->adopted);
	for (size_t i = 0; i < ARRAY_SIZE(tree->span_buffers); i++)
		free(atomic_load(&tree->span_buffers[i]));
	atimes_free(tree->atimes);
	files_free(tree->files);
	segments_free(tree);
	(void)pthread_mutex_destroy(&tree->change_lock);
	(void)pthread_mutex_destroy(&tree->data_lock);
	(void)pthread_mutex_destroy(&tree->segments_lock);
	(void)pthread_mutex_destroy(&tree->sweep_lock);
	(void)pthread_mutex_destroy(&tree->flush_lock);
	(void)pthread_rwlock_destroy(&tree->items_lock);
	(void)pthread_rwlock_destroy(&tree->shown);
	free(tree);
}

int tree_blank(struct engine *e, const struct tree_options *options, struct tree **ret)
{
	struct tree *tree = calloc(1, sizeof(*tree));
	uint64_t seed;

	if (!tree)
		return -ENOMEM;
	tree->present = tree;
	tree->at = UINT64_MAX;
	tree->engine = e;
	tree->options = *options;
	tree->opened_ns = tree_now_ns();
	tree->inode_last = TREE_TOP;
	tree->adopted.max = SIZE_MAX;
	init_locks(tree);
	int r = memtable_new(&tree->items);
	if (r == 0)
		r = view_new(NULL, NULL, 0, &tree->view);
	if (r == 0)
		r = block_cache_new(&tree->blocks);
	if (r == 0)
		r = files_new(&tree->files);
	if (r == 0)
		r = atimes_new(&tree->atimes);
	if (r == 0)
		r = uuid_random(&tree->uuid);
	if (r < 0) {
		tree_free(tree);
		return r;
	}
	memcpy(&seed, tree->uuid.bytes, sizeof(seed));
	atomic_store(&tree->seed, seed);
	*ret = tree;
	return 0;
}

struct orphans {
	uint64_t inodes[256];
	size_t count;
};

static bool note_orphan(void *arg, const struct item *item)
{
	struct orphans *orphans = arg;
	orphans->inodes[orphans->count++] = key_rest(item->key);
	return orphans->count < ARRAY_SIZE(orphans->inodes);
}

/* Files without a name that were open when the last mount ended. */
MUST_CHECK static int remove_orphans(struct tree *tree)
{
	struct change change;

	for (;;) {
		struct orphans orphans = {.count = 0};
		int r = items_each(tree, key_of(ITEM_ORPHAN, 0, 0), note_orphan, &orphans);
		if (r < 0 || orphans.count == 0)
			return r;
		r = change_begin(tree, &change);
		if (r < 0)
			return r;
		for (size_t i = 0; r == 0 && i < orphans.count; i++) {
			r = change_drop(&change, key_of(ITEM_INODE, orphans.inodes[i], 0));
			if (r == 0)
				r = change_drop(&change, key_of(ITEM_ORPHAN, 0, orphans.inodes[i]));
		}
		r = change_end(&change, r);
		if (r < 0)
			return r;
	}
}

/* Of a tree whose log gave the error R. */
static enum tree_state state_after(struct tree *tree, int r)
{
	if (r != -EBADMSG && log_may_be_remote(tree))
		return TREE_AWAY;
	if (tree->options.follows) /* it goes on when more is copied */
		return TREE_OLDER;
	return directory_is_empty(tree, TREE_TOP) == 1 ? TREE_NAMELESS : TREE_OLDER;
}

/* A tree that cannot be read is shown as far as it goes, and takes no change. */
static void turn_read_only(struct tree *tree, int r, const char *why)
{
	tree->read_only = true;
	tree->state = state_after(tree, r);
	reterr_set(
		&tree->damage, r, "%s: %s",
		tree->state == TREE_AWAY
			? "no file can be read until the cloud gives their names"
			: "the files of this store are read-only, and may be older than they were, or missing",
		why);
	tree_report(tree, &tree->damage);
}

/* What the log says. A follower shows nothing until enough of it has come. */
MUST_CHECK static int tree_read_log(struct tree *tree, struct reterr *err)
{
	if (!tree->options.follows)
		return log_replay(tree, err);
	tree->read_only = true;
	int r = tree_follow(tree, err);
	return r == -EAGAIN ? 0 : r;
}

MUST_CHECK static int tree_fill(struct tree *tree)
{
	struct reterr why = {0};
	int r = tree_read_log(tree, &why);

	if (r == -ENOMEM)
		return r;
	if (r < 0)
		turn_read_only(tree, r, why.code ? why.text : "its log cannot be read");
	if (tree->restored || engine_check_writable(tree->engine, NULL) < 0)
		tree->read_only = true;
	if (tree->read_only)
		return 0;
	if (segments_count(tree) > 1)
		log_note_ended(tree, 1);
	owners_tell_missing(tree);
	(void)count_needed(tree);
	r = tree_has_own_log(tree) ? remove_orphans(tree) : 0;
	if (r < 0 || tree->options.no_flusher)
		return r;
	return flusher_start(tree, &tree->flusher);
}

bool tree_is_damaged(const struct tree *tree)
{
	return tree->state != TREE_WHOLE;
}

bool tree_log_is_away(const struct tree *tree)
{
	return tree->state == TREE_AWAY;
}

/* A copy that is kept by `rsync --delete` would be emptied just when it is needed. */
int tree_check_names(const struct tree *tree, uint64_t directory)
{
	if (tree->state == TREE_NAMELESS && directory == TREE_TOP)
		return -EIO;
	return tree->state == TREE_AWAY ? -EIO : 0;
}

bool tree_has_own_log(const struct tree *tree)
{
	return atomic_load(&tree->own_log);
}

/*
 * The last writer may have given numbers to files that are lost with it, and programs on other members may still have those open.
 * So each writer begins behind a gap, and in a range of its term's own, in case that nothing is left of the last one.
 */
static void skip_inodes(struct tree *tree)
{
	const uint64_t gap = (uint64_t)1 << 24, end = TREE_INODE_MAX / 2;

	if (tree->inode_last < end)
		tree->inode_last += gap;
	if (tree->options.term < end / gap && tree->inode_last < tree->options.term * gap)
		tree->inode_last = tree->options.term * gap;
}

/*
 * A member that comes back may have changes that never reached this writer, and shows them until a Head says where the log ends.
 * If that fails here, the first change says it.
 */
static void begin_as_writer(struct tree *tree)
{
	(void)pthread_mutex_lock(&tree->change_lock);
	skip_inodes(tree);
	int r = !tree->read_only && !tree->log && tree_has_own_log(tree) ? log_turn(tree) : 0;
	(void)pthread_mutex_unlock(&tree->change_lock);
	tree_tell(tree, r, "this writer cannot begin its log of files",
		  "Until a file is changed, other members may show changes that do not count");
}

/* A part of the log may have come before the cloud went away. Nobody is to read or hold a file of that older state. */
MUST_CHECK static int forget_files(struct tree **tree)
{
	struct tree *blank;

	int r = tree_blank((*tree)->engine, &(*tree)->options, &blank);
	if (r < 0)
		return r;
	blank->state = TREE_AWAY;
	blank->damage = (*tree)->damage;
	blank->read_only = true;
	atomic_store(&blank->own_log, tree_has_own_log(*tree));
	tree_free(*tree);
	*tree = blank;
	return 0;
}

int tree_open(struct engine *e, const struct tree_options *options, struct reterr *err,
	      struct tree **ret)
{
	struct tree *tree = NULL;
	int r = tree_blank(e, options, &tree);
	if (r == 0)
		r = tree_fill(tree);
	if (r == 0 && tree_log_is_away(tree))
		r = forget_files(&tree);
	if (r == 0 && options->member && !options->follows)
		begin_as_writer(tree);
	if (r < 0) {
		tree_free(tree);
		return reterr_set(err, r, "the tree of files cannot be opened: %s", strerror(-r));
	}
	*ret = tree;
	return 0;
}

int tree_accept_loss(struct tree *tree, struct reterr *err)
{
	struct engine_stats stats;

	if (!tree_is_damaged(tree))
		return 0;
	if (tree_log_is_away(tree))
		return reterr_set(
			err, -EREMOTE,
			"--accept gives nothing up: the log of its files is in its cloud, and need not be damaged. Mount it while the cloud is there");
	if (tree->damage.code != -EBADMSG && tree->damage.code != -EIO)
		return reterr_set(err, tree->damage.code, "%s", tree->damage.text);
	engine_stats(tree->engine, &stats);
	if (stats.bytes_remote > 0)
		return reterr_set(err, -EREMOTE,
				  "what cannot be read here may be in its cloud: clone the cloud");
	int r = engine_check_writable(tree->engine, err);
	if (r < 0)
		return r;
	/* A new log begins, whose first Head names one run with all that is shown. Until that Head is durable, the old log counts. */
	tree->read_only = false;
	tree->log_before = (struct uuid){0};
	tree->log_before_end = 0;
	skip_inodes(tree);
	r = tree_sweep(tree, true);
	return r < 0 ? reterr_set(err, r, "the names of its files cannot be written anew: %s",
				  strerror(-r))
		     : 1;
}

int tree_open_restored(struct tree *tree, struct tree **ret)
{
	const struct tree_options options = {.uid = tree->options.uid, .gid = tree->options.gid};
	struct tree *restored;

	int r = tree_blank(tree->engine, &options, &restored);
	if (r < 0)
		return r;
	restored->restored = true;
	r = tree_fill(restored);
	if (r < 0) {
		tree_free(restored);
		return r;
	}
	/* If it takes TREE's place, a file that it adopts must not be taken for one that somebody has open. */
	(void)pthread_mutex_lock(&tree->change_lock);
	if (restored->inode_last < tree->inode_last)
		restored->inode_last = tree->inode_last;
	(void)pthread_mutex_unlock(&tree->change_lock);
	*ret = restored;
	return 0;
}

/* ---- Making it durable ---------------------------------------------------------------------- */

/* Everything that is in the log by now, with the data to which it points. */
MUST_CHECK static int commit(struct tree *tree, const struct remote_caller *caller,
			     struct reterr *err)
{
	return mutated(MUTATE_FILE_FSYNC_NOT_COMMITTED) ? 0 : log_commit(tree, false, caller, err);
}

int tree_sync(struct tree *tree, uint64_t inode, const struct remote_caller *caller,
	      struct reterr *err)
{
	int r = data_flush_inode(tree, inode);
	return r < 0 ? r : commit(tree, caller, err);
}

struct names {
	uint64_t inodes[256];
	size_t count;
	uint64_t position; /* of the last one */
};

static bool note_inode(void *arg, const char *name, uint64_t inode, uint32_t mode,
		       uint64_t position)
{
	struct names *names = arg;
	(void)name;
	(void)mode;
	names->inodes[names->count++] = inode;
	names->position = position;
	return names->count < ARRAY_SIZE(names->inodes);
}

int tree_sync_files(struct tree *tree, uint64_t directory, const struct remote_caller *caller,
		    struct reterr *err)
{
	struct names names = {.count = 0};
	int r;

	do {
		names.count = 0;
		r = tree_list(tree, directory, names.position, note_inode, &names);
		for (size_t i = 0; r == 0 && i < names.count; i++)
			r = data_flush_inode(tree, names.inodes[i]);
	} while (r == 0 && names.count > 0);
	return r < 0 ? r : commit(tree, caller, err);
}

int tree_flush(struct tree *tree)
{
	int r = data_flush_all(tree, false);

	atimes_settle(tree);
	return r;
}

/* After it, no name depends on a page of the log. If this mount has logged nothing, or the disk is nearly full, there is none. */
MUST_CHECK static int last_checkpoint(struct tree *tree)
{
	if (!tree->options.only_copy || !tree->log || atomic_load(&tree->logged) == 0 ||
	    engine_check_writable(tree->engine, NULL) < 0 ||
	    room_look(tree, 2 * atomic_load(&tree->items_size)) < 0)
		return 0;
	(void)pthread_mutex_lock(&tree->sweep_lock);
	int r = log_commit(tree, true, NULL, NULL); /* the daemon may be killed during the rest */
	if (r == 0)
		r = checkpoint(tree, MERGE_SMALL, NULL);
	(void)pthread_mutex_unlock(&tree->sweep_lock);
	return r;
}

int tree_close(struct tree *tree, struct reterr *err)
{
	if (!tree)
		return 0;
	flusher_stop(tree->flusher);
	int r = tree->read_only ? 0 : tree_flush(tree);
	if (r < 0)
		reterr_set(err, r, "files that were written could not be kept: %s", strerror(-r));
	else
		tree_tell(tree, last_checkpoint(tree), "names of files cannot be written in order",
			  "The next mount reads them from the log");
	tree_free(tree);
	return r;
}
