/*
 * Answers the questions of other members, gives up kept locks, and publishes the releases that have failed.
 * It ends the registration of a daemon that has died on this member. The leader also deletes void locks.
 */
#include "fs/shared/role/lock_keeper.h"

#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/client.h"
#include "fs/shared/directory_locks.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/locks.h"
#include "status/members.h"
#include "tree/update/locks.h"

constexpr int ROUND_MS = 1000;
constexpr int ANSWER_POLL_MS = 20;
constexpr int SWEEP_MS = 10000;

/* The end of a role, a read-only store and lost locks are reported elsewhere. */
static void report_failure(struct fs *fs, int r, const char *what)
{
	struct reterr event;

	if (r == 0 || r == -ECANCELED || r == -EROFS || locks_check_lost(fs, nullptr) < 0)
		return;
	(void)reterr_set(&event, r, "%s: %s", what, strerror(-r));
	fs_report(fs, &event);
}

static bool is_not_of(void *arg, uint64_t, const struct file_lock *lock)
{
	uint32_t *node = arg;

	if (registration_node(lock->owner) == *node)
		*node = 0;
	return *node != 0;
}

/* A member that has restarted is not silent, so only its new registration frees its old locks. */
static int end_predecessor(struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;
	struct update nothing = {.kind = UPDATE_NOTHING};
	struct members_status status;

	if (client_registration(fs->client) != 0)
		return 0;
	cluster->status(cluster->arg, &status);
	const int r = tree_locks_each(fs_state(fs, FS_MODULE_TREE), is_not_of, &status.node);
	return r < 0 || status.node != 0 ? r : client_update_alone(fs, &nothing, nullptr, nullptr);
}

static bool is_due(uint64_t *last_ms, uint64_t period_ms)
{
	if (clock_now_ms() < *last_ms + period_ms)
		return false;
	*last_ms = clock_now_ms();
	return true;
}

static uint64_t keep(void *arg)
{
	struct fs *fs = arg;
	bool owes_answer = false;

	if (view_tree_check_readable(fs, nullptr) < 0)
		return ROUND_MS;
	int r = is_due(&fs->locks->kept_ms, ROUND_MS) ? end_predecessor(fs) : 0;
	directory_locks_review(fs);
	if (r == 0)
		r = locks_settle_all(fs, &owes_answer);
	report_failure(fs, r, "the other members may still see locks that were released here");
	if (!fs_only_reads(fs) && is_due(&fs->locks->swept_ms, SWEEP_MS))
		report_failure(fs, tree_locks_sweep(fs_state(fs, FS_MODULE_TREE)),
			       "the locks of failed members cannot be deleted");
	return r == 0 && owes_answer ? ANSWER_POLL_MS : ROUND_MS;
}

int lock_keeper_start(struct fs *fs, uint32_t node)
{
	struct periodic *keeper = nullptr;

	const int r = periodic_start("locks", keep, fs, 0, &keeper);
	mutex_lock(&fs->locks->lock);
	fs->locks->signal = tree_locks_signal_of(node);
	fs->locks->keeper = keeper;
	mutex_unlock(&fs->locks->lock);
	return r;
}

void lock_keeper_stop(struct fs *fs)
{
	if (!fs->locks)
		return;
	mutex_lock(&fs->locks->lock);
	struct periodic *keeper = fs->locks->keeper;
	fs->locks->keeper = nullptr;
	mutex_unlock(&fs->locks->lock);
	periodic_stop(&keeper);
}
