/* Grants, publishes and releases the file locks of a mount; locks.h has the rules. */
#include "fs/shared/locks.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/model/errors.h"
#include "base/thread/backoff.h"
#include "fs/core/core.h"
#include "fs/core/notifier.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/buffers.h"
#include "fs/shared/client.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/refresh.h"
#include "tree/update/locks.h"

constexpr int POLL_MS = 50;      /* how often a waiter checks for an interrupt */
constexpr int WATCH_MAX_MS = 16; /* and at least how often it reads the replica */
constexpr int ASK_MS = 250;      /* and asks the leader, which then may find the holder silent */
constexpr int SUMMARY_SIZE_MAX = TREE_LOCKS_MAX * LOCK_ENCODED_SIZE;

static struct tree *tree_in(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_TREE);
}

/* With the mutex: waits for a change of the table. REQUEST may be nullptr. */
static int await_change(struct lock_table *table, const struct fs_request *request,
			uint64_t wait_ms)
{
	const struct timespec until = cond_deadline(wait_ms);

	if (table->stopped)
		return -ECANCELED;
	if (request && request_interrupted(request))
		return -EINTR;
	(void)cond_timedwait(&table->changed, &table->lock, &until);
	return 0;
}

/* ---- The replica, without the mutex ---------------------------------------------------------- */

/* Returns 1 and sets RET if a lock of another mount excludes WANTED, and otherwise 0 or an error. */
static int find_foreign(struct fs *fs, uint64_t inode, const struct file_lock *wanted,
			struct file_lock *ret)
{
	CLEANUP(lock_set_done) struct lock_set held = {};
	struct file_lock own = *wanted;

	own.owner = client_registration(fs->client);
	const int r = tree_locks_of(tree_in(fs), inode, &held);
	const struct file_lock *conflict = r < 0 ? nullptr : lock_set_conflict(&held, &own);
	if (conflict)
		*ret = *conflict;
	return conflict ? 1 : r;
}

/* The mount's registration, or 0 if the replica shows its end. */
static uint64_t valid_registration(struct fs *fs)
{
	const uint64_t registration = client_registration(fs->client);

	return tree_check_registration(tree_in(fs), registration) == -ERR_UNREGISTERED
		       ? 0
		       : registration;
}

int locks_check_lost(struct fs *fs, struct reterr *err)
{
	if (lock_table_check(fs->locks, 0, nullptr) == 0) /* there is no lock to lose */
		return 0;
	return lock_table_check(fs->locks, valid_registration(fs), err);
}

/* ---- Publishing ------------------------------------------------------------------------------ */

/* Encodes what the tree must have for LOCKS. The open files of a mount share its token. */
static int summarize(const struct lock_set *locks, struct buf *out)
{
	CLEANUP(lock_set_done) struct lock_set summary = {};

	const int r = lock_set_summarize(locks, 0, &summary);
	if (r < 0 || summary.count > TREE_LOCKS_MAX)
		return r < 0 ? r : -ENOLCK;
	for (size_t i = 0; i < summary.count; i++) {
		if (lock_is_token(summary.locks[i].kind))
			summary.locks[i].mode = LOCK_MODE_EXCLUSIVE;
	}
	return lock_set_encode(&summary, out);
}

/* Whether the tree is known to have what LOCKS need, if it has what FILE needs. */
static bool is_published(const struct locked_file *file, const struct lock_set *locks)
{
	CLEANUP(buf_done) struct buf has = {.max = SUMMARY_SIZE_MAX};
	CLEANUP(buf_done) struct buf needs = {.max = SUMMARY_SIZE_MAX};

	return !file->is_stale && summarize(&file->locks, &has) == 0 &&
	       summarize(locks, &needs) == 0 && has.size == needs.size &&
	       (has.size == 0 || memcmp(has.data, needs.data, has.size) == 0);
}

/* With the mutex, which is released meanwhile. Rule 5. */
static int drain(struct fs *fs, struct fs_request *request, struct locked_file *file)
{
	mutex_unlock(&fs->locks->lock);
	const int r = request ? buffers_drain_all(request) : buffers_send(fs, 0);
	mutex_lock(&fs->locks->lock);
	if (r == 0 && !file->is_stale) /* otherwise another close has come between */
		file->is_undrained = false;
	return r;
}

/*
 * Replaces the mount's locks in the tree by LOCKS. The caller has made FILE busy, and holds the
 * mutex, which is released meanwhile. REQUEST may be nullptr.
 */
static int publish(struct fs *fs, struct fs_request *request, struct locked_file *file,
		   const struct lock_set *locks, uint64_t *ret_registration, struct reterr *err)
{
	CLEANUP(buf_done) struct buf summary = {.max = SUMMARY_SIZE_MAX};
	const bool was_stale = file->is_stale;

	int r = summarize(locks, &summary);
	if (r < 0)
		return r;
	struct update update = {
		.kind = UPDATE_LOCKS, .inode = file->inode, .data = buf_slice(&summary)};
	const bool releases = was_stale || file->is_undrained ||
			      !lock_set_covers_all(locks, &file->locks);
	file->is_stale = false;
	r = releases ? drain(fs, request, file) : 0;
	if (r == 0) {
		mutex_unlock(&fs->locks->lock);
		r = request ? client_update(request, &update, nullptr)
			    : client_update_alone(fs, &update, nullptr, err);
		mutex_lock(&fs->locks->lock);
	}
	/* After any other error, the outcome is unknown. */
	if (r < 0)
		file->is_stale |= was_stale || (r != -EAGAIN && r != -ENOLCK);
	else
		*ret_registration = update.registration;
	return r;
}

/* With the mutex: publishes FILE if it is stale. */
static int settle(struct fs *fs, struct fs_request *request, struct locked_file *file,
		  struct reterr *err)
{
	uint64_t registration = 0;
	int r = 0;

	while (r == 0 && file->is_busy)
		r = await_change(fs->locks, request, POLL_MS);
	if (r < 0 || !file->is_stale)
		return r;
	file->is_busy = true;
	r = publish(fs, request, file, &file->locks, &registration, err);
	file->is_busy = false;
	if (r == 0)
		file->registration = registration;
	return r;
}

/* ---- Granting, with the mutex ---------------------------------------------------------------- */

/* Rule 1. NEXT is what FILE will have. Under a leader without the setting, locks are only local. */
static int cover(struct fs_request *request, struct locked_file *file, const struct lock_set *next,
		 uint64_t *ret_registration)
{
	struct fs *fs = request->fs;

	*ret_registration = file->registration;
	if (is_published(file, next)) {
		mutex_unlock(&fs->locks->lock);
		const bool is_valid = valid_registration(fs) == *ret_registration;
		mutex_lock(&fs->locks->lock);
		if (is_valid)
			return 0;
	}
	const int r = publish(fs, request, file, next, ret_registration, &request->err);
	if (r != -EROFS)
		return r;
	request->err.code = 0;
	return 0;
}

/* Rule 2. */
static int drop_pages(struct fs_request *request)
{
	mutex_unlock(&request->fs->locks->lock);
	const int r =
		notifier_send(request->fs, &(struct invalidation){.id = request->id}, request);
	mutex_lock(&request->fs->locks->lock);
	return r;
}

/* Rule 3. */
static int keep_caller(struct fs_request *request)
{
	struct lock_table *table = request->fs->locks;

	mutex_unlock(&table->lock);
	const bool is_there = interrupt_disarm(&request->wait);
	mutex_lock(&table->lock);
	return is_there ? 0 : -EINTR;
}

/* The part of an attempt that releases the mutex. */
static int prepare(struct fs_request *request, struct locked_file *file,
		   const struct file_lock *wanted, const struct lock_set *next)
{
	const bool is_release = wanted->mode == LOCK_MODE_NONE;
	const bool is_new = !is_release && !lock_is_token(wanted->kind) &&
			    !lock_set_covers(&file->locks, wanted);
	uint64_t registration = 0;

	int r = file->inode ? cover(request, file, next, &registration) : 0;
	if (r < 0 && (!is_release || r == -ECANCELED))
		return r;
	if (r < 0) { /* rule 4 */
		file->is_stale = file->is_undrained = true;
		request->err.code = 0;
	}
	r = file->inode && is_new ? drop_pages(request) : 0;
	if (r == 0)
		r = keep_caller(request);
	if (r == 0 && !is_release && registration != 0 &&
	    registration <= request->fs->locks->retired)
		r = reterr_set(&request->err, -EIO, "a lock was lost before it could be granted");
	if (r == 0)
		file->registration = registration;
	else
		file->is_stale = file->inode != 0;
	return r;
}

/* FILE is not busy, and has no conflicting lock. */
static int attempt(struct fs_request *request, struct locked_file *file,
		   const struct file_lock *wanted)
{
	CLEANUP(lock_set_done) struct lock_set next = {};

	int r = lock_set_append_all(&next, &file->locks);
	if (r == 0)
		r = lock_set_reserve(&next);
	if (r == 0)
		r = lock_set_reserve(&file->locks);
	if (r < 0 || (!lock_set_apply(&next, wanted) && wanted->mode == LOCK_MODE_NONE))
		return r;
	if (next.count > LOCKS_PER_FILE_MAX)
		return -ENOLCK;
	file->is_busy = true;
	r = prepare(request, file, wanted, &next);
	file->is_busy = false;
	if (r == 0)
		(void)lock_set_apply(&file->locks, wanted);
	pthread_cond_broadcast(&request->fs->locks->changed);
	return r;
}

/* Waits until the replica shows no conflict, or until it is time to ask the leader anyway. */
static int watch_replica(struct fs_request *request, uint64_t inode, const struct file_lock *wanted)
{
	struct lock_table *table = request->fs->locks;
	const uint64_t ask_ms = clock_now_ms() + ASK_MS;
	struct file_lock held;
	uint64_t pause_ms = 0;
	int r;

	do {
		pause_ms = backoff_next(pause_ms, 1, WATCH_MAX_MS);
		r = await_change(table, request, pause_ms);
		if (r < 0)
			return r;
		mutex_unlock(&table->lock);
		r = refresh_tree(request);
		if (r == 0)
			r = find_foreign(request->fs, inode, wanted, &held);
		mutex_lock(&table->lock);
	} while (r == 1 && clock_now_ms() < ask_ms);
	return r < 0 ? r : 0;
}

static int await_release(struct fs_request *request, const struct locked_file *file,
			 const struct file_lock *wanted, bool is_local)
{
	struct lock_table *table = request->fs->locks;

	if (table->waiters >= LOCK_WAITERS_MAX)
		return -ENOLCK;
	table->waiters++;
	const int r = is_local ? await_change(table, request, POLL_MS)
			       : watch_replica(request, file->inode, wanted);
	table->waiters--;
	return r;
}

static int acquire(struct fs_request *request, struct locked_file *file,
		   const struct file_lock *wanted, bool waits)
{
	int r = 0;

	while (r == 0) {
		if (file->is_busy) {
			r = await_change(request->fs->locks, request, POLL_MS);
			continue;
		}
		const bool is_local = lock_set_conflict(&file->locks, wanted) != nullptr;
		r = is_local ? -EAGAIN : attempt(request, file, wanted);
		if (r != -EAGAIN || !waits)
			return r;
		r = await_release(request, file, wanted, is_local);
	}
	return r;
}

/* ---- Requests -------------------------------------------------------------------------------- */

static int set_on(struct fs_request *request, uint64_t id, const struct file_lock *wanted,
		  bool waits)
{
	struct lock_table *table = request->fs->locks;

	if (waits)
		request_wait(request);
	else
		request_block(request);
	int r = wanted->mode != LOCK_MODE_NONE && lock_table_inode(id) ? refresh_tree(request) : 0;
	if (r < 0)
		return r;
	mutex_lock(&table->lock);
	struct locked_file *file = lock_table_add(table, id);
	r = file ? acquire(request, file, wanted, waits) : -ENOMEM;
	/* The release of a lost lock can be published only now that it is gone. */
	if (r == 0 && wanted->mode == LOCK_MODE_NONE && file->is_stale) {
		(void)settle(request->fs, request, file, nullptr); /* rule 4 */
		request->err.code = 0;
	}
	if (file)
		lock_table_put(table, file);
	mutex_unlock(&table->lock);
	return r;
}

int locks_set(struct fs_request *request, const struct file_lock *wanted, bool waits)
{
	const int r = set_on(request, request->id, wanted, waits);

	if (r != -ENOLCK)
		return r;
	return reterr_set(&request->err, r,
			  "with writers=any, a file can have %d locked ranges, and a member %d "
			  "waiting processes",
			  TREE_LOCKS_MAX, LOCK_WAITERS_MAX);
}

/* The leader sees the same conflict, unless it can end the holder's registration. */
static int confirm_conflict(struct fs_request *request, uint64_t inode,
			    const struct file_lock *wanted)
{
	CLEANUP(buf_done) struct buf bytes = {.max = LOCK_ENCODED_SIZE};
	struct file_lock lock = *wanted;

	int r = lock_set_encode(&(struct lock_set){.locks = &lock, .count = 1}, &bytes);
	if (r < 0)
		return r;
	struct update update = {.kind = UPDATE_LOCKS,
				.inode = inode,
				.flags = TREE_LOCKS_TEST,
				.data = buf_slice(&bytes)};
	r = client_update(request, &update, nullptr);
	return r == -EAGAIN ? 1 : r;
}

int locks_test(struct fs_request *request, const struct file_lock *wanted, struct file_lock *ret)
{
	struct lock_table *table = request->fs->locks;
	const uint64_t inode = lock_table_inode(request->id);

	mutex_lock(&table->lock);
	struct locked_file *file = lock_table_find(table, request->id);
	const struct file_lock *local = file ? lock_set_conflict(&file->locks, wanted) : nullptr;
	*ret = local ? *local : (struct file_lock){.mode = LOCK_MODE_NONE};
	if (file)
		lock_table_put(table, file);
	mutex_unlock(&table->lock);
	if (ret->mode != LOCK_MODE_NONE || inode == 0)
		return 0;

	int r = refresh_tree(request);
	if (r == 0)
		r = find_foreign(request->fs, inode, wanted, ret);
	if (r == 1)
		r = confirm_conflict(request, inode, wanted);
	ret->pid = 0;
	if (r == 0)
		ret->mode = LOCK_MODE_NONE;
	return r < 0 ? r : 0;
}

static uint32_t pid_of(const struct fs_request *request)
{
	pid_t process;

	return request_process(request, &process) == 0 ? (uint32_t)process : 0;
}

int locks_take_token(struct fs_request *request, uint64_t id, uint64_t handle)
{
	if (lock_table_inode(id) == 0)
		return 0;
	const struct file_lock token = {.owner = handle,
					.last = LOCK_END,
					.handle = handle,
					.pid = pid_of(request),
					.kind = LOCK_KIND_MAPPING,
					.mode = LOCK_MODE_SHARED};
	const int r = set_on(request, id, &token, false);
	return r == -ECANCELED ? client_postpone(request) : r;
}

int locks_set_name(struct fs_request *request, uint64_t id, uint64_t name_hash, uint64_t owner,
		   bool is_exclusive, bool waits)
{
	const struct file_lock lock = {.owner = owner,
				       .first = name_hash & LOCK_END,
				       .last = name_hash & LOCK_END,
				       .handle = owner,
				       .pid = pid_of(request),
				       .kind = LOCK_KIND_NAME,
				       .mode = is_exclusive ? LOCK_MODE_EXCLUSIVE
							    : LOCK_MODE_SHARED};

	const int r = set_on(request, id, &lock, waits);
	if (r != -ENOLCK)
		return r;
	return reterr_set(&request->err, r,
			  "with writers=any, %d records of one directory can be locked at a time",
			  TREE_LOCKS_MAX);
}

uint32_t locks_token_holder(struct fs_request *request)
{
	const struct file_lock token = {
		.last = LOCK_END, .kind = LOCK_KIND_MAPPING, .mode = LOCK_MODE_EXCLUSIVE};
	const uint64_t inode = lock_table_inode(request->id);
	struct file_lock held;

	return inode && find_foreign(request->fs, inode, &token, &held) == 1
		       ? registration_node(held.owner)
		       : 0;
}

int locks_find_user(struct fs_request *request, uint32_t *ret)
{
	static const struct file_lock probes[] = {
		{.last = LOCK_END, .kind = LOCK_KIND_MAPPING, .mode = LOCK_MODE_EXCLUSIVE},
		{.last = LOCK_END, .kind = LOCK_KIND_FLOCK, .mode = LOCK_MODE_SHARED},
		{.last = LOCK_END, .kind = LOCK_KIND_RANGE, .mode = LOCK_MODE_SHARED},
	};
	const uint64_t inode = lock_table_inode(request->id);
	struct file_lock held = {};
	int r = 0;

	for (size_t i = 0; inode != 0 && r == 0 && i < ARRAY_SIZE(probes); i++) {
		r = find_foreign(request->fs, inode, &probes[i], &held);
		if (r == 1)
			r = confirm_conflict(request, inode, &probes[i]);
	}
	if (r >= 0)
		*ret = r == 1 ? registration_node(held.owner) : 0;
	return r < 0 ? r : 0;
}

/* ---- Closing --------------------------------------------------------------------------------- */

/* Applies DROP to the locks of node ID. Returns whether that file is stale. */
static bool release(struct lock_table *table, uint64_t id,
		    bool (*drop)(struct lock_set *set, uint64_t value), uint64_t value)
{
	CLEANUP(lock_set_done) struct lock_set before = {};
	bool is_stale = false;

	mutex_lock(&table->lock);
	struct locked_file *file = lock_table_find(table, id);
	if (file) {
		const bool is_copied = lock_set_append_all(&before, &file->locks) == 0;
		const bool is_changed =
			drop(&file->locks, value) && file->inode != 0 &&
			(file->is_busy || !is_copied || !is_published(file, &before));
		file->is_stale |= is_changed;
		file->is_undrained |= is_changed;
		is_stale = file->is_stale;
		lock_table_put(table, file);
	}
	mutex_unlock(&table->lock);
	return is_stale;
}

static int settle_node(struct fs *fs, struct fs_request *request, uint64_t id, struct reterr *err)
{
	mutex_lock(&fs->locks->lock);
	struct locked_file *file = lock_table_find(fs->locks, id);
	const int r = file ? settle(fs, request, file, err) : 0;
	if (file)
		lock_table_put(fs->locks, file);
	mutex_unlock(&fs->locks->lock);
	return r;
}

int locks_close(struct fs_request *request, uint64_t owner)
{
	if (!release(request->fs->locks, request->id, lock_set_drop_owner, owner))
		return 0;
	const struct reterr before = request->err;
	request_block(request);
	const int r = settle_node(request->fs, request, request->id, nullptr);
	request->err = before; /* rule 4 */
	return r == -ECANCELED && client_postpone(request) < 0 && request->progress.is_resumable
		       ? r
		       : 0;
}

void locks_forget_handle(struct fs *fs, uint64_t id, uint64_t handle)
{
	(void)release(fs->locks, id, lock_set_drop_handle, handle);
}

void locks_settle(struct fs *fs, uint64_t id)
{
	mutex_lock(&fs->locks->lock);
	struct locked_file *file = lock_table_find(fs->locks, id);
	const bool is_stale = file && file->is_stale;
	if (file)
		lock_table_put(fs->locks, file);
	mutex_unlock(&fs->locks->lock);
	if (!is_stale)
		return;
	workers_block();
	(void)settle_node(fs, nullptr, id, nullptr); /* rule 4 */
}

int locks_settle_all(struct fs *fs, struct reterr *err)
{
	struct {
		uint64_t *ids;
		size_t count, capacity;
	} stale = {};
	int result = 0;

	mutex_lock(&fs->locks->lock);
	for (const struct locked_file *file = nullptr; (file = lock_table_next(fs->locks, file));) {
		if (result == 0 && file->is_stale && !file->is_busy)
			result = ARRAY_APPEND(&stale, ids, file->key);
	}
	mutex_unlock(&fs->locks->lock);
	for (size_t i = 0; i < stale.count; i++) {
		const int r = settle_node(fs, nullptr, stale.ids[i], result < 0 ? nullptr : err);
		if (result == 0)
			result = r;
	}
	free(stale.ids);
	return result;
}
