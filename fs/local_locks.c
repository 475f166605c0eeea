/* Grants the locks of one mount, and lets its readers and its replay take turns; see local_locks.h. */
#include "fs/local_locks.h"

#include <errno.h>

#include "base/clock.h"
#include "base/cond.h"
#include "fs/core/cluster/followed.h"
#include "fs/core/core.h"
#include "fs/core/reply/database_file.h"
#include "fs/shared/locks.h"

constexpr int HOLD_MAX_MS = 10000;   /* how long the replay waits for readers */
constexpr int JOIN_MS = 100;         /* after that much of it, new readers wait for the replay */
constexpr int TURN_WAIT_MS = 15000;  /* and for how long, unless they asked to wait */
constexpr int COMMIT_WAIT_MS = 2000; /* how long a reader waits for the end of a commit */

/* ---- With the mutex -------------------------------------------------------------------------- */

/* The holders of a broken pin exclude all others, whose reads would fail too. */
static bool is_excluded(const struct followed_file *file, const struct file_lock *wanted)
{
	return wanted->mode != LOCK_MODE_NONE &&
	       (file->pin == PIN_BROKEN || lock_set_conflict(&file->locks, wanted));
}

static int apply(struct fs_request *request, struct followed_file *file,
		 const struct file_lock *wanted, bool holds_replay)
{
	const size_t holds = followed_holds(file);
	const bool is_release = wanted->mode == LOCK_MODE_NONE;
	const bool changes_holding = holds_replay || (is_release && file->holding.count > 0);

	if (!is_release && file->locks.count >= LOCKS_PER_FILE_MAX)
		return reterr_set(&request->err, -ENOLCK,
				  "a file can have %d locks on a cluster member or replica",
				  LOCKS_PER_FILE_MAX);
	if (lock_set_reserve(&file->locks) < 0 ||
	    (changes_holding && lock_set_reserve(&file->holding) < 0))
		return -ENOMEM;
	(void)lock_set_apply(&file->locks, wanted);
	if (changes_holding)
		(void)lock_set_apply(&file->holding, wanted);
	followed_settle(request->fs->followed, file, holds);
	return 0;
}

/* Releases the mutex meanwhile. False: the caller has got EINTR. Otherwise no signal ends REQUEST now. */
static bool keep_caller(struct fs_request *request)
{
	mutex_unlock(&request->fs->followed->lock);
	const bool is_there = interrupt_disarm(&request->wait);
	mutex_lock(&request->fs->followed->lock);
	return is_there;
}

/* Releases the mutex meanwhile. */
static void block(struct fs_request *request, bool waits)
{
	mutex_unlock(&request->fs->followed->lock);
	(waits ? request_wait : request_block)(request);
	mutex_lock(&request->fs->followed->lock);
}

static int await_release(struct fs_request *request, const struct followed_file *file,
			 const struct file_lock *wanted, bool waits)
{
	int r = 0;

	while (r == 0 && is_excluded(file, wanted)) {
		if (!waits)
			return -EAGAIN;
		block(request, true);
		while (r == 0 && is_excluded(file, wanted))
			r = followed_await(request);
		if (r == 0 && !keep_caller(request))
			r = -EINTR;
	}
	return r;
}

/* ---- A shared lock on a follower, with the mutex --------------------------------------------- */

/* Such a caller must not wait for the replay, which waits for the caller. */
static bool holds_replay(struct followed *table, const struct file_lock *wanted)
{
	for (const struct followed_file *file = nullptr; (file = followed_next(table, file));)
		for (size_t i = 0; i < file->holding.count; i++)
			if (file->holding.locks[i].owner == wanted->owner ||
			    (wanted->pid != 0 && file->holding.locks[i].pid == wanted->pid))
				return true;
	return false;
}

static int await_turn(struct fs_request *request, const struct file_lock *wanted, bool waits)
{
	struct followed *table = request->fs->followed;
	const uint64_t deadline_ms = clock_now_ms() + TURN_WAIT_MS;
	int r = 0;

	while (r == 0 && (table->is_replaying ||
			  (table->wanted_ms != 0 && clock_now_ms() > table->wanted_ms + JOIN_MS &&
			   !holds_replay(table, wanted))))
		r = !waits && clock_now_ms() > deadline_ms ? -EAGAIN : followed_await(request);
	return r;
}

/*
 * Holds the replay, pins FILE and grants WANTED. If it AVOIDS_COMMIT, it gives -EBUSY for a database whose
 * writer is in a commit. That only spares the reader an error, since it would find the journal itself.
 */
static int pin_and_apply(struct fs_request *request, struct followed_file *file,
			 const struct file_lock *wanted, bool avoids_commit)
{
	struct followed *table = request->fs->followed;
	const struct followed_name found = file->found;
	const bool checks = avoids_commit && found.id != 0 && file->holding.count == 0;

	file->pinners++;
	table->holds++;
	mutex_unlock(&table->lock);
	int r = checks && database_has_hot_journal(fs_state(request->fs, FS_MODULE_TREE),
						   found.directory, found.name)
			? -EBUSY
			: followed_pin(request, file);
	mutex_lock(&table->lock);
	if (r == 0)
		r = keep_caller(request) ? apply(request, file, wanted, true) : -EINTR;
	file->pinners--;
	followed_settle(table, file, followed_holds(file) + 1);
	return r;
}

static int share(struct fs_request *request, struct followed_file *file,
		 const struct file_lock *wanted, bool waits)
{
	struct followed *table = request->fs->followed;
	const uint64_t deadline_ms = clock_now_ms() + COMMIT_WAIT_MS;

	for (;;) {
		int r = await_release(request, file, wanted, waits);
		if (r == 0) {
			block(request, waits);
			r = await_turn(request, wanted, waits);
		}
		const uint64_t replays = table->replays;
		if (r == 0)
			r = pin_and_apply(request, file, wanted,
					  !waits || clock_now_ms() < deadline_ms);
		if (r == -EAGAIN && waits)
			continue; /* the pin has turned out to be broken */
		if (r != -EBUSY)
			return r;
		for (r = 0; r == 0 && table->replays == replays && clock_now_ms() < deadline_ms;)
			r = followed_await(request);
		if (r < 0 || (!waits && clock_now_ms() >= deadline_ms))
			return r < 0 ? r : -EAGAIN;
	}
}

/* ---- Without it ------------------------------------------------------------------------------ */

int local_locks_set(struct fs_request *request, const struct file_lock *wanted, bool waits)
{
	struct followed *table = request->fs->followed;
	const bool has_state = node_kind(request->id) == NODE_TREE &&
			       !revoked_has(&request->fs->revoked, request->id);
	int r;

	mutex_lock(&table->lock);
	struct followed_file *file = followed_find(table, request->id);
	if (!file) {
		mutex_unlock(&table->lock);
		return -EBADF;
	}
	file->opens++; /* an interrupted caller may close it */
	if (!has_state)
		file->pin = PIN_NONE;
	if (wanted->mode == LOCK_MODE_SHARED && fs_follows(request->fs) && has_state) {
		r = share(request, file, wanted, waits);
	} else {
		r = await_release(request, file, wanted, waits);
		if (r == 0)
			r = apply(request, file, wanted, false);
	}
	if (r == -EAGAIN && file->pin == PIN_BROKEN)
		r = followed_refuse_broken(request, r);
	followed_put(table, file);
	mutex_unlock(&table->lock);
	return r;
}

void local_locks_test(struct fs_request *request, const struct file_lock *wanted,
		      struct file_lock *ret)
{
	struct followed *table = request->fs->followed;

	mutex_lock(&table->lock);
	const struct followed_file *file = followed_find(table, request->id);
	const struct file_lock *held = file ? lock_set_conflict(&file->locks, wanted) : nullptr;
	*ret = held ? *held : (struct file_lock){.mode = LOCK_MODE_NONE};
	mutex_unlock(&table->lock);
}

void local_locks_begin_replay(struct fs *fs)
{
	struct followed *table = fs->followed;

	if (!table)
		return;
	const struct timespec until = cond_deadline(HOLD_MAX_MS);
	mutex_lock(&table->lock);
	table->wanted_ms = clock_now_ms();
	for (int r = 0; r == 0 && table->holds > 0 && !table->is_stopped;)
		r = cond_timedwait(&table->changed, &table->lock, &until);
	followed_drop_holds(table);
	table->wanted_ms = 0;
	table->is_replaying = true;
	mutex_unlock(&table->lock);
}

void local_locks_end_replay(struct fs *fs)
{
	struct followed *table = fs->followed;

	if (!table)
		return;
	mutex_lock(&table->lock);
	table->is_replaying = false;
	table->replays++;
	pthread_cond_broadcast(&table->changed);
	mutex_unlock(&table->lock);
}
