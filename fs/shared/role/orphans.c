/*
 * An open sends nothing to the leader, so the leader asks, in rounds:
 *
 *  1. It lists the orphans that it has closed, commits the log, and begins a round. From then on,
 *     no lookup on any member finds them.
 *  2. A follower learns of the round, and waits for GAP_MS, in which a program that has already
 *     looked a file up opens it. It then reports the orphans that it has open.
 *  3. Once the members have reported (cluster/sharing.h), the leader deletes the other orphans.
 */
#include "fs/shared/role/orphans.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/thread/periodic.h"
#include "fs/core/core.h"
#include "fs/posix/view_tree.h"
#include "fs/sharing.h"
#include "tree/tree.h"

constexpr int GAP_MS = 1000;
constexpr int POLL_MS = 100;         /* for the reports */
constexpr int ORPHANS_MAX = 1 << 17; /* in a round, and in a report */

struct orphans {
	struct fs *fs;
	struct periodic *worker;
	atomic_bool stops;
	/* The rest belongs to WORKER. */
	uint64_t *inodes; /* ORPHANS_MAX of them, once they are needed */
	size_t count;
	uint64_t round;    /* that is in progress, as far as this member knows; 0: none */
	uint64_t reported; /* a follower's last round */
	uint64_t ended;    /* counts the rounds that have ended or failed, and the idle checks */
	bool has_kept;     /* the leader may have orphans from before writers=leader */
};

static bool is_stopping(void *arg)
{
	return atomic_load(&((struct orphans *)arg)->stops);
}

static struct tree *tree_in(const struct orphans *self)
{
	return fs_state(self->fs, FS_MODULE_TREE);
}

static int list(struct orphans *self, enum orphan_kind kind)
{
	self->count = 0;
	if (!self->inodes)
		self->inodes = calloc(ORPHANS_MAX, sizeof(*self->inodes));
	if (!self->inodes)
		return -ENOMEM;
	return tree_list_orphans(tree_in(self), kind, ORPHANS_MAX, self->inodes, &self->count);
}

/* Writes that lack space wait for the rounds, as long as there are any. */
static void note_rounds(struct orphans *self, bool has_ended)
{
	self->ended += has_ended;
	tree_note_orphan_round(tree_in(self), fs_is_shared(self->fs) ? self->ended + 1 : 0);
}

/* The end of a role, and a store that has turned read-only, are reported elsewhere. */
static void report_failure(const struct orphans *self, int r, const char *what)
{
	struct reterr event;

	if (r == 0 || r == -EROFS || r == -ECANCELED || r == -EINTR)
		return;
	(void)reterr_set(&event, r, "%s, so their space is not freed yet: %s", what, strerror(-r));
	fs_report(self->fs, &event);
}

/* ---- The follower ---------------------------------------------------------------------------- */

/* Under a lease, a replay shows all orphans of the round. */
static uint64_t follow(void *arg)
{
	struct orphans *self = arg;
	const struct fs_cluster *cluster = self->fs->options.cluster;
	const struct remote_caller caller = {.gone = is_stopping, .arg = self};
	uint64_t round = self->round == self->reported ? 0 : self->round;

	note_rounds(self, false); /* a follower does not learn of their ends */
	if (!fs_is_shared(self->fs) || !fs_sharing_of(cluster)->has_lease(cluster->arg))
		return GAP_MS;
	self->count = 0;
	if (round != 0) {
		int r = tree_follow(tree_in(self), nullptr);
		if (r == 0 || r == -EAGAIN)
			r = list(self, ORPHANS_OPEN);
		report_failure(self, r, "the removed files that are open here cannot be listed");
		if (r < 0)
			return GAP_MS;
	}
	/* After a failure, the next run repeats the report. */
	if (fs_sharing_of(cluster)->report_holds(cluster->arg, round, self->inodes, self->count,
						 &caller, &self->round) == 0 &&
	    round != 0)
		self->reported = round;
	return GAP_MS;
}

/* ---- The leader ------------------------------------------------------------------------------ */

static int free_listed(struct orphans *self)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < self->count && !is_stopping(self); i++)
		r = tree_free_orphan(tree_in(self), self->inodes[i]);
	return r;
}

static int begin_round(struct orphans *self)
{
	const struct fs_cluster *cluster = self->fs->options.cluster;
	const struct remote_caller caller = {.gone = is_stopping, .arg = self};

	int r = list(self, ORPHANS_CLOSED);
	if (r < 0 || self->count == 0)
		return r;
	r = tree_sync(tree_in(self), TREE_TOP, &caller, nullptr);
	if (r == 0)
		self->round = fs_sharing_of(cluster)->ask_for_holds(cluster->arg);
	return r;
}

static int end_round(struct orphans *self)
{
	const struct fs_cluster *cluster = self->fs->options.cluster;

	const int r = fs_sharing_of(cluster)->omit_held(cluster->arg, self->inodes, &self->count);
	if (r == -EAGAIN)
		return 0;
	self->round = 0;
	return r < 0 ? r : free_listed(self);
}

static int free_unshared(struct orphans *self)
{
	self->round = 0;
	int r = list(self, ORPHANS_CLOSED);
	if (r == 0)
		r = free_listed(self);
	self->has_kept = r < 0 || self->count > 0;
	return r;
}

static uint64_t lead(void *arg)
{
	struct orphans *self = arg;
	int r = 0;

	if (view_tree_check_readable(self->fs, nullptr) < 0)
		return GAP_MS;
	if (fs_is_shared(self->fs)) {
		self->has_kept = true;
		r = self->round != 0 ? end_round(self) : begin_round(self);
	} else if (self->has_kept) {
		r = free_unshared(self);
	}
	report_failure(self, r, "removed files cannot be deleted");
	note_rounds(self, self->round == 0);
	return self->round != 0 ? POLL_MS : GAP_MS;
}

/* ---- The thread ------------------------------------------------------------------------------ */

int orphans_start(struct fs *fs, struct orphans **ret)
{
	struct orphans *self = calloc(1, sizeof(*self));

	if (!self)
		return -ENOMEM;
	self->fs = fs;
	self->has_kept = true;
	note_rounds(self, false);
	const int r = periodic_start("orphans", fs_follows(fs) ? follow : lead, self, GAP_MS,
				     &self->worker);
	if (r < 0) {
		free(self);
		return r;
	}
	*ret = self;
	return 0;
}

void orphans_stop(struct orphans **orphans)
{
	struct orphans *self = *orphans;

	if (!self)
		return;
	atomic_store(&self->stops, true);
	periodic_stop(&self->worker);
	tree_note_orphan_round(tree_in(self), 0);
	free(self->inodes);
	free(self);
	*orphans = nullptr;
}
