/* Assembles a tree from its components, and opens, syncs and closes it. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tree/dependency.h"
#include "tree/failover.h"
#include "tree/journal/note.h"
#include "tree/update/registration.h"

/* ---- Opening -------------------------------------------------------------------------------- */

void tree_free(struct tree *tree)
{
	if (!tree)
		return;
	tree_journal_free(tree->journal);
	atimes_free(tree->atimes);
	gc_free(tree->gc);
	files_free(tree->files);
	log_free(tree->log);
	mutex_done(&tree->aging.lock);
	senders_done(&tree->senders);
	rwlock_done(&tree->snapshot_gate);
	free(tree);
}

int tree_blank(struct engine *e, const struct tree_options *options, struct tree **ret)
{
	struct tree *tree = calloc(1, sizeof(*tree));

	if (!tree)
		return -ENOMEM;
	rwlock_init(&tree->snapshot_gate, "tree.snapshot_gate");
	mutex_init(&tree->aging.lock, "tree.aging");
	senders_init(&tree->senders);
	tree->engine = e;
	tree->options = *options;
	atomic_init(&tree->keeps_orphans, options->keeps_orphans);
	if (!options->clock)
		tree->options.clock = clock_system();
	int r = log_new(e, &tree->options, &tree->log);
	if (r == 0)
		r = files_new(tree->log, &tree->files);
	if (r == 0)
		r = gc_new(tree->files, &tree->gc);
	if (r == 0)
		r = atimes_new(&tree->atimes);
	if (r == 0 && !options->is_snapshot)
		r = tree_journal_new(&tree->journal);
	if (r < 0) {
		tree_free(tree);
		return r;
	}
	tree->index = tree->log->index;
	*ret = tree;
	return 0;
}

/* Classifies a tree whose replay failed with R. */
static enum tree_state state_after(struct tree *tree, int r)
{
	if (r != -EBADMSG && log_may_be_remote(tree->log))
		return TREE_UNREACHABLE;
	if (tree->options.follows) /* replay resumes when more has been replicated */
		return TREE_PARTIAL;
	return directory_is_empty(tree->index, TREE_TOP) == 1 ? TREE_NAMELESS : TREE_PARTIAL;
}

/* After a failed replay, the tree serves what it could read and refuses changes. */
static void turn_read_only(struct tree *tree, int r, const char *why)
{
	tree->log->read_only = true;
	tree->log->state = state_after(tree, r);
	reterr_set(
		&tree->damage, r, "%s: %s",
		tree->log->state == TREE_UNREACHABLE
			? "no file can be read until the metadata has been fetched from the bucket"
			: "the files of this store are read-only, and may be older than they were, "
			  "or missing",
		why);
	report_event(tree->log, &tree->damage);
}

/* Replays the log. A follower stays empty until it has received a complete state. */
[[nodiscard]] static int tree_read_log(struct tree *tree, struct reterr *err)
{
	if (!tree->options.follows)
		return log_replay(tree->log, err);
	tree->log->read_only = true;
	int r = tree_follow(tree, err);
	return r == -EAGAIN ? 0 : r;
}

/*
 * A returning member may have transactions that this leader never received, and shows them until a
 * log header marks the valid end. If writing the header fails, the first transaction retries.
 */
static void begin_as_leader(struct tree *tree)
{
	mutex_lock(&tree->log->lock);
	tree_skip_inodes(tree);
	int r = !tree->log->segment && tree_has_own_log(tree) ? log_rotate(tree->log) : 0;
	mutex_unlock(&tree->log->lock);
	report_failure(
		tree->log, r, "the leader cannot start its metadata log",
		"Until a file is changed, other members may show changes that were rolled back");
	if (tree->options.term != 0)
		report_failure(tree->log, failover_note(tree), "the leader cannot log its election",
			       "Its predecessor may not notice changes that were rolled back");
}

[[nodiscard]] static int tree_fill(struct tree *tree)
{
	struct reterr why = {};
	int r = tree_read_log(tree, &why);

	if (r == -ENOMEM)
		return r;
	if (r < 0)
		turn_read_only(tree, r, why.code ? why.text : "its log cannot be read");
	if (tree->options.assume_data || engine_check_writable(tree->engine, nullptr) < 0)
		tree->log->read_only = true;
	if (tree->log->read_only)
		return 0;
	log_mark_resident(tree->log);
	if (segments_count(tree->index) > 1)
		log_note_ended(tree->log, 1);
	owners_report_lost(tree);
	(void)gc_count_live(tree->gc);
	if (tree->options.member)
		begin_as_leader(tree);
	r = tree_has_own_log(tree) && !tree->options.keeps_orphans ? tree_remove_orphans(tree) : 0;
	if (r == -EROFS) { /* the uploader has fenced the store since the check above */
		tree->log->read_only = true;
		return 0;
	}
	promises_recount(tree->gc, false);
	if (tree->options.room)
		quota_attach(tree->gc); /* which also admits atoms */
	if (r < 0 || tree->options.no_flusher)
		return r;
	return flusher_start(tree, &tree->flusher);
}

int tree_follow(struct tree *tree, struct reterr *err)
{
	return log_follow(tree->log, err);
}

bool tree_may_wait_for_cloud(struct tree *tree)
{
	return index_is_remote(tree->index);
}

bool tree_is_damaged(const struct tree *tree)
{
	return tree->log->state != TREE_INTACT;
}

void tree_explain_damage(const struct tree *tree, struct reterr *ret)
{
	*ret = tree->damage;
}

bool tree_log_is_unreachable(const struct tree *tree)
{
	return tree->log->state == TREE_UNREACHABLE;
}

bool tree_has_own_log(const struct tree *tree)
{
	return atomic_load(&tree->log->owned);
}

/*
 * Programs on other members may still hold inode numbers that were lost with the old leader. A new
 * leader therefore skips a gap, and starts in a range for its term in case no log survived.
 */
void tree_skip_inodes(struct tree *tree)
{
	const uint64_t gap = (uint64_t)1 << 24, end = TREE_NESTED_COUNT / 2;

	if (tree->log->inode_last < end)
		tree->log->inode_last += gap;
	if (tree->options.term < end / gap && tree->log->inode_last < tree->options.term * gap)
		tree->log->inode_last = tree->options.term * gap;
}

/* Discards what was replayed before the remote became unreachable, because it is stale. */
[[nodiscard]] static int forget_files(struct tree **tree)
{
	struct tree *blank;

	int r = tree_blank((*tree)->engine, &(*tree)->options, &blank);
	if (r < 0)
		return r;
	blank->log->state = TREE_UNREACHABLE;
	blank->damage = (*tree)->damage;
	blank->log->read_only = true;
	atomic_store(&blank->log->owned, tree_has_own_log(*tree));
	tree_free(*tree);
	*tree = blank;
	return 0;
}

int tree_open(struct engine *e, const struct tree_options *options, struct reterr *err,
	      struct tree **ret)
{
	struct tree *tree = nullptr;
	int r = tree_blank(e, options, &tree);
	if (r == 0)
		r = tree_fill(tree);
	if (r == 0 && tree_log_is_unreachable(tree))
		r = forget_files(&tree);
	if (r == 0 && tree_has_own_log(tree))
		report_failure(tree->log, tree_drop_held_back(tree),
			       "the names whose atoms were lost in a crash cannot be dropped",
			       "They stay hidden, and the next change of a file drops them");
	if (r == 0 && tree->flusher)
		flusher_localize(tree->flusher);
	if (r < 0) {
		tree_free(tree);
		return reterr_set(err, r, "cannot open the file metadata: %s", strerror(-r));
	}
	*ret = tree;
	return 0;
}

/* ---- Syncing and closing --------------------------------------------------------------------- */

[[nodiscard]] static int commit(struct tree *tree, const struct remote_caller *caller,
				struct reterr *err)
{
	return log_commit(tree->log, false, caller, err);
}

int tree_depend_on(struct tree *tree, const struct engine_position *atoms,
		   const struct remote_caller *caller, struct reterr *err)
{
	return dependency_add(tree->log, atoms, caller, err);
}

int tree_drop_held_back(struct tree *tree)
{
	return dependency_drop_held_back(tree->log);
}

int tree_sync(struct tree *tree, uint64_t inode, const struct remote_caller *caller,
	      struct reterr *err)
{
	int r = writeback_inode(tree->files, inode);
	return r < 0 ? r : commit(tree, caller, err);
}

int tree_sync_closed(struct tree *tree, const struct remote_caller *caller, struct reterr *err)
{
	struct bulk_files bulk;

	/* If one file fails, the others still become durable. */
	const int written = writeback_but_bulk(tree->files, &bulk);
	int r = commit(tree, caller, err);
	if (r == 0)
		r = writeback_idle_bulk(tree->files, &bulk);
	if (r > 0)
		r = commit(tree, caller, err);
	return r < 0 ? r : written;
}

struct names {
	uint64_t inodes[256];
	size_t count;
	uint64_t position; /* of the last entry */
};

static bool note_inode(void *arg, const char *, uint64_t inode, uint32_t, uint64_t position)
{
	struct names *names = arg;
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
			r = writeback_inode(tree->files, names.inodes[i]);
	} while (r == 0 && names.count > 0);
	return r < 0 ? r : commit(tree, caller, err);
}

int tree_flush(struct tree *tree)
{
	int r = writeback_all(tree->files, false);

	atimes_flush(tree);
	return r;
}

int tree_close(struct tree *tree, struct reterr *err)
{
	if (!tree)
		return 0;
	atomic_store(&tree->gc->stopping, true);
	quota_detach(tree->gc);
	flusher_stop(tree->flusher);
	int r = tree->log->read_only ? 0 : tree_flush(tree);
	if (r < 0)
		reterr_set(err, r, "writeback failed: %s", strerror(-r));
	else if (tree->options.only_copy || atomic_load(&tree->gc->stop_wanted))
		last_checkpoint(tree);
	tree_free(tree);
	return r;
}
