/*
 * A mount whose cloud did not give the names of its files asks for them again, until it has them.
 *
 * A tree whose log is away has nothing but an empty top directory, which nobody holds. So a tree that is opened anew can take its
 * place while requests are served. Those that have begun with the old one may use it until the role ends.
 */
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/sleeper.h"
#include "fs/core/core.h"
#include "fs/posix/view_tree.h"
#include "fs/space/space.h"
#include "tree/tree.h"

/* The pause doubles. A cloud that refuses for days is asked, and paid, four times a minute. */
enum { PAUSE_MIN_MS = 500, PAUSE_MAX_MS = 15000 };

struct cloud_back {
	struct fs *fs;
	pthread_t thread;
	bool running;          /* the thread has not been joined */
	struct sleeper end;    /* woken when the role ends */
	struct tree *replaced; /* the tree whose log was away; NULL: it is still shown */
};

static bool open_tree_anew(struct cloud_back *back)
{
	struct fs *fs = back->fs;
	struct tree *tree;

	if (!tree_log_is_away(fs_state(fs, FS_MODULE_TREE)))
		return true;
	if (view_tree_open(fs, NULL, &tree) < 0)
		return false;
	/* A bucket that is being copied back looks damaged, and an older state must not pass for the newest one. */
	if (tree_is_damaged(tree)) {
		(void)!tree_close(tree, NULL); /* it took no change */
		return false;
	}
	back->replaced = atomic_exchange(&fs->states[FS_MODULE_TREE], tree);
	/* The next root waits until the small files of this tree are wherever an fsync wants them. */
	struct space *space = fs_state(fs, FS_MODULE_SPACE);
	atomic_fetch_add(&space->changes, 1);
	return true;
}

/* The tree and the import report each failure. No backup is restored meanwhile: the new tree might miss its segments. */
static bool ask_again(struct cloud_back *back)
{
	struct space *space = fs_state(back->fs, FS_MODULE_SPACE);

	(void)pthread_mutex_lock(&space->importing);
	const bool done = open_tree_anew(back) && space_import(space, NULL) == 0 &&
			  !space_is_away(space);
	(void)pthread_mutex_unlock(&space->importing);
	return done;
}

static void *ask_until_back(void *arg)
{
	static const struct reterr news = {
		.text = "the cloud answers again, and the names of the files have been read"};
	struct cloud_back *back = arg;
	const struct fs_options *options = fs_options(back->fs);
	uint64_t pause_ms = PAUSE_MIN_MS;

	do {
		if (sleeper_sleep_for(&back->end, pause_ms))
			return NULL;
		pause_ms = 2 * pause_ms < PAUSE_MAX_MS ? 2 * pause_ms : PAUSE_MAX_MS;
	} while (!ask_again(back));
	if (options->log)
		options->log(options->log_arg, &news);
	sleeper_sleep(&back->end);
	return NULL;
}

static int cloud_back_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	(void)err;
	/* The small files are away, too, whenever the tree is. */
	if (!fs_options(fs)->cloud || !space_is_away(fs_state(fs, FS_MODULE_SPACE)))
		return 0;
	struct cloud_back *back = calloc(1, sizeof(*back));
	if (!back)
		return -ENOMEM;
	back->fs = fs;
	sleeper_init(&back->end);
	*ret_state = back;
	int r = -pthread_create(&back->thread, NULL, ask_until_back, back);
	back->running = r == 0;
	return r;
}

static int cloud_back_finish(struct fs *fs, void *state, struct reterr *err)
{
	struct cloud_back *back = state;

	(void)fs;
	(void)err;
	if (!back->running)
		return 0;
	sleepers_wake(&back->end);
	(void)pthread_join(back->thread, NULL);
	back->running = false;
	return 0;
}

static void cloud_back_stop(struct fs *fs, void *state)
{
	struct cloud_back *back = state;

	(void)fs;
	(void)!tree_close(back->replaced, NULL); /* it took no change */
	sleeper_done(&back->end);
	free(back);
}

const struct module module_cloud_back = {
	.start = cloud_back_start, .finish = cloud_back_finish, .stop = cloud_back_stop};
