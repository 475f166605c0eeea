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
#include "fs/core/core.h"
#include "fs/core/notifier.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/buffers.h"
#include "fs/shared/client.h"
#include "fs/shared/grants.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/refresh.h"
#include "tree/update/locks.h"

constexpr int POLL_MS = 50;         /* how often a waiter checks for an interrupt */
constexpr int QUEUED_MS = 1000;     /* and one that stands behind another */
constexpr int ASK_MS = 250;         /* and asks the leader, which then may find the holder silent */
constexpr int CLOSE_MS = 500;       /* within which the RELEASE follows a last close */
constexpr int ANSWER_MS = 1500;     /* after which a holder that has not answered keeps its lock */
constexpr unsigned KEEP_STREAK = 8; /* locks, each within KEEP_MS of the last, begin a kept one */
constexpr int KEEP_MS = 100;
constexpr int KEEP_IDLE_MS = 500;
constexpr int KEEP_PAUSE_MS = 5000; /* after a question */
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

static const struct file_lock whole_file[] = {
	{.last = LOCK_END,
	 .pid = LOCK_PID_KEPT,
	 .kind = LOCK_KIND_RANGE,
	 .mode = LOCK_MODE_EXCLUSIVE},
	{.last = LOCK_END, .kind = LOCK_KIND_FLOCK, .mode = LOCK_MODE_EXCLUSIVE},
};
static const struct file_lock any_token = {
	.last = LOCK_END, .kind = LOCK_KIND_MAPPING, .mode = LOCK_MODE_SHARED};

static bool has_whole_lock(const struct lock_set *locks)
{
	return lock_set_covers(locks, &whole_file[0]) || lock_set_covers(locks, &whole_file[1]);
}

/* Encodes what the tree must have for the LOCKS of FILE. The open files of a mount share its token. */
static int summarize(const struct locked_file *file, const struct lock_set *locks, struct buf *out)
{
	CLEANUP(lock_set_done) struct lock_set summary = {}, kept = {};

	int r = file->keeps ? lock_set_append(&kept, &whole_file[0]) : 0;
	if (r == 0 && file->keeps)
		r = lock_set_append_all(&kept, locks);
	if (r == 0)
		r = lock_set_summarize(file->keeps ? &kept : locks, 0, &summary);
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

	return !file->is_stale && summarize(file, &file->locks, &has) == 0 &&
	       summarize(file, locks, &needs) == 0 && has.size == needs.size &&
	       (has.size == 0 || memcmp(has.data, needs.data, has.size) == 0);
}

static bool has_token_of(const struct locked_file *file, uint32_t process)
{
	for (size_t i = 0; i < file->locks.count; i++)
		if (lock_is_token(file->locks.locks[i].kind) && file->locks.locks[i].pid == process)
			return true;
	return false;
}

static bool has_exclusive(const struct lock_set *locks)
{
	for (size_t i = 0; i < locks->count; i++)
		if (locks->locks[i].mode == LOCK_MODE_EXCLUSIVE)
			return true;
	return false;
}

/*
 * With the mutex, which is released meanwhile. Nothing tells which files are mapped, so this drops the pages
 * of FILE, and of the other files that the holder of its last exclusive lock has opened with O_RDWR.
 */
static int write_back(struct fs *fs, struct fs_request *request, struct locked_file *file)
{
	struct {
		uint64_t *ids;
		size_t count, capacity;
	} mapped = {};
	int r = 0;

	if (!file->has_writer)
		return 0;
	file->has_writer = false;
	for (struct locked_file *other = nullptr; (other = lock_table_next(fs->locks, other));) {
		if (r == 0 && (other == file || has_token_of(other, file->writer)))
			r = ARRAY_APPEND(&mapped, ids, other->key);
	}
	mutex_unlock(&fs->locks->lock);
	for (size_t i = 0; r == 0 && i < mapped.count; i++) {
		const uint64_t id = revoked_current_id(&fs->revoked, mapped.ids[i]);
		if (mappings_is_tracked(&fs->mappings, id))
			r = notifier_send(fs, &(struct invalidation){.id = id}, request);
	}
	free(mapped.ids);
	mutex_lock(&fs->locks->lock);
	file->has_writer |= r < 0;
	return r;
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

/* Whether the RELEASE that ends a lock may be on its way. */
static bool is_closing(const struct locked_file *file)
{
	return file->closed_ms != 0 && clock_now_ms() < file->closed_ms + CLOSE_MS;
}

static bool is_refusal(int r)
{
	return r == -EAGAIN || r == -EINPROGRESS || r == -ENOLCK;
}

/*
 * Replaces the mount's locks in the tree by LOCKS. The caller has made FILE busy, and holds the
 * mutex, which is released meanwhile. REQUEST may be nullptr.
 */
static int publish(struct fs *fs, struct fs_request *request, struct locked_file *file,
		   const struct lock_set *locks, uint32_t flags, uint64_t *ret_registration,
		   struct reterr *err)
{
	CLEANUP(buf_done) struct buf summary = {.max = SUMMARY_SIZE_MAX};
	const bool was_stale = file->is_stale;

	int r = summarize(file, locks, &summary);
	if (r < 0)
		return r;
	const bool answers = file->is_asked && !is_closing(file);
	struct update update = {.kind = UPDATE_LOCKS,
				.inode = file->inode,
				.flags = flags | (answers ? TREE_LOCKS_ANSWER : 0),
				.data = buf_slice(&summary)};
	const bool releases = was_stale || file->is_undrained ||
			      !lock_set_covers_all(locks, &file->locks);
	file->is_stale = false;
	file->is_asked &= !answers;
	r = releases ? write_back(fs, request, file) : 0;
	file->has_writer |= has_exclusive(locks);
	if (r == 0 && releases)
		r = drain(fs, request, file);
	if (r == 0) {
		mutex_unlock(&fs->locks->lock);
		r = request ? client_update(request, &update, nullptr)
			    : client_update_alone(fs, &update, nullptr, err);
		mutex_lock(&fs->locks->lock);
	}
	/* After any other error, the outcome is unknown. */
	file->is_stale |= r < 0 && (was_stale || answers || !is_refusal(r));
	file->is_asked |= r < 0 && answers;
	if (r == 0)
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
	r = publish(fs, request, file, &file->locks, 0, &registration, err);
	file->is_busy = false;
	if (r == 0)
		file->registration = registration;
	return r;
}

/* ---- Granting, with the mutex ---------------------------------------------------------------- */

/* Rule 1. NEXT is what FILE will have. Under a leader without the setting, locks are only local. */
static int cover(struct fs_request *request, struct locked_file *file, const struct lock_set *next,
		 uint32_t flags, uint64_t *ret_registration)
{
	struct fs *fs = request->fs;

	*ret_registration = file->registration;
	if (is_published(file, next)) {
		mutex_unlock(&fs->locks->lock);
		const bool is_valid = valid_registration(fs) == *ret_registration;
		mutex_lock(&fs->locks->lock);
		if (is_valid)
			return file->keeps && !lock_set_covers_all(next, &file->locks)
				       ? drain(fs, request, file)
				       : 0;
	}
	const int r = publish(fs, request, file, next, flags, ret_registration, &request->err);
	if (r != -EROFS)
		return r;
	request->err.code = 0;
	return 0;
}

/* Rule 6. Another member's lock, or a failure, only ends the streak. */
static void try_to_keep(struct fs_request *request, struct locked_file *file)
{
	struct fs *fs = request->fs;
	const uint64_t now_ms = clock_now_ms();
	struct file_lock held;

	file->streak = now_ms <= file->used_ms + KEEP_MS ? file->streak + 1 : 1;
	file->used_ms = now_ms;
	if (file->keeps || file->streak < KEEP_STREAK ||
	    !lock_set_covers(&file->locks, &any_token) ||
	    (file->asked_ms != 0 && now_ms < file->asked_ms + KEEP_PAUSE_MS))
		return;
	file->streak = 0;
	mutex_unlock(&fs->locks->lock);
	const bool is_free = fs_is_shared(fs) && tree_locks_can_ask(tree_in(fs)) &&
			     find_foreign(fs, file->inode, &whole_file[0], &held) == 0;
	mutex_lock(&fs->locks->lock);
	if (!is_free || file->is_asked)
		return;
	uint64_t registration = 0;
	file->keeps = true;
	if (publish(fs, request, file, &file->locks, 0, &registration, &request->err) == 0) {
		file->registration = registration;
		return;
	}
	file->keeps = false;
	request->err.code = 0;
}

/* Rule 2. */
static int await_pages(struct fs_request *request)
{
	mutex_unlock(&request->fs->locks->lock);
	const int r = grants_await_pages(request);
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
		   const struct file_lock *wanted, const struct lock_set *next, uint32_t flags)
{
	const bool is_release = wanted->mode == LOCK_MODE_NONE;
	const bool is_new = !is_release && !lock_is_token(wanted->kind);
	uint64_t registration = 0;

	int r = file->inode ? cover(request, file, next, flags, &registration) : 0;
	if (r < 0 && (!is_release || r == -ECANCELED))
		return r;
	if (r < 0) { /* rule 4 */
		file->is_stale = file->is_undrained = true;
		request->err.code = 0;
	}
	r = file->inode && is_new ? await_pages(request) : 0;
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
		   const struct file_lock *wanted, uint32_t flags)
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
	r = prepare(request, file, wanted, &next, flags);
	if (r == 0)
		(void)lock_set_apply(&file->locks, wanted);
	if (r == 0 && wanted->mode == LOCK_MODE_EXCLUSIVE) {
		file->has_writer = true;
		file->writer = wanted->pid;
	}
	if (r == 0 && file->inode && wanted->kind == LOCK_KIND_RANGE &&
	    wanted->mode == LOCK_MODE_NONE)
		try_to_keep(request, file);
	file->is_busy = false;
	pthread_cond_broadcast(&request->fs->locks->changed);
	return r;
}

/* ---- Waiting, with the mutex ------------------------------------------------------------------ */

/*
 * Returns 0 once the replica shows no conflict, or after an answer from another member than its holder.
 * -EAGAIN: at UNTIL_MS, or the holder has given an answer since there were *ANSWERS, if that is not nullptr.
 */
static int watch_replica(struct fs_request *request, const struct locked_file *file,
			 const struct file_lock *wanted, const unsigned *answers, uint64_t until_ms)
{
	struct lock_table *table = request->fs->locks;
	struct file_lock held = {};

	for (;;) {
		const unsigned touches = file->touches;
		const bool is_answered = answers && *answers != file->answers;
		const uint32_t answerer = file->answerer;
		mutex_unlock(&table->lock);
		int r = refresh_tree(request);
		if (r == 0)
			r = find_foreign(request->fs, file->inode, wanted, &held);
		mutex_lock(&table->lock);
		if (r != 1)
			return r;
		if (is_answered &&
		    (held.pid == LOCK_PID_KEPT ||
		     tree_locks_signal_of(registration_node(held.owner)) != answerer))
			return 0;
		if (is_answered || clock_now_ms() >= until_ms)
			return -EAGAIN;
		r = touches == file->touches ? await_change(table, request, POLL_MS) : 0;
		if (r < 0)
			return r;
	}
}

static bool is_like(const struct file_lock *a, const struct file_lock *b)
{
	return a->kind == b->kind && a->mode == b->mode && a->first == b->first &&
	       a->last == b->last;
}

static bool has_owner(const struct locked_file *file, const struct file_lock *lock)
{
	for (size_t i = 0; i < file->locks.count; i++)
		if (file->locks.locks[i].owner == lock->owner &&
		    file->locks.locks[i].kind == lock->kind)
			return true;
	return false;
}

static struct lock_waiter *first_like(const struct locked_file *file,
				      const struct file_lock *wanted)
{
	struct lock_waiter *waiter = TAILQ_FIRST(&file->waiters);

	while (waiter && !is_like(waiter->wanted, wanted))
		waiter = TAILQ_NEXT(waiter, link);
	return waiter;
}

/* Of the waiters for the same lock, only the first tries. One that holds a lock may be in its way. */
static int await_turn(struct fs_request *request, struct locked_file *file,
		      struct lock_waiter *waiter)
{
	struct lock_table *table = request->fs->locks;

	while (first_like(file, waiter->wanted) != waiter && !has_owner(file, waiter->wanted)) {
		const struct timespec until = cond_deadline(QUEUED_MS);
		if (table->stopped || request_interrupted(request))
			return table->stopped ? -ECANCELED : -EINTR;
		(void)cond_timedwait(&waiter->turn, &table->lock, &until);
	}
	return 0;
}

/* -EAGAIN: a conflict, which RET_IS_LOCAL places. -EINPROGRESS: its holder was asked. */
static int attempt_once(struct fs_request *request, struct locked_file *file,
			const struct file_lock *wanted, uint32_t flags, bool *ret_is_local)
{
	int r = 0;

	while (r == 0 && file->is_busy)
		r = await_change(request->fs->locks, request, POLL_MS);
	*ret_is_local = lock_set_conflict(&file->locks, wanted) != nullptr;
	return r < 0 ? r : *ret_is_local ? -EAGAIN : attempt(request, file, wanted, flags);
}

/* The kernel does not wait for the RELEASE that ends a flock or a token, so their holder is asked. */
static int acquire_now(struct fs_request *request, struct locked_file *file,
		       const struct file_lock *wanted)
{
	const bool asks = wanted->kind == LOCK_KIND_FLOCK || lock_is_token(wanted->kind);
	uint64_t until_ms = 0;
	bool is_local;

	for (;;) {
		const unsigned answers = file->answers;
		int r = attempt_once(request, file, wanted, asks ? TREE_LOCKS_ASK : 0, &is_local);
		const bool may_end = r == -EAGAIN && is_local && asks && is_closing(file) &&
				     lock_set_conflict(&file->locks, wanted)->handle ==
					     file->closed_handle;
		if (r != -EINPROGRESS && !may_end)
			return r;
		until_ms = until_ms ? until_ms : clock_now_ms() + ANSWER_MS;
		if (clock_now_ms() >= until_ms)
			return -EAGAIN;
		r = may_end ? await_change(request->fs->locks, request, POLL_MS)
			    : watch_replica(request, file, wanted, &answers, until_ms);
		if (r < 0)
			return r;
	}
}

static int await_release(struct fs_request *request, struct locked_file *file,
			 const struct file_lock *wanted, bool is_local)
{
	const int r =
		is_local ? await_change(request->fs->locks, request, POLL_MS)
			 : watch_replica(request, file, wanted, nullptr, clock_now_ms() + ASK_MS);

	return r == -EAGAIN ? 0 : r;
}

static int acquire_waiting(struct fs_request *request, struct locked_file *file,
			   const struct file_lock *wanted)
{
	struct lock_table *table = request->fs->locks;
	struct lock_waiter waiter = {.wanted = wanted};
	bool is_local = false;
	int r;

	if (table->waiters >= LOCK_WAITERS_MAX) {
		r = acquire_now(request, file, wanted);
		return r == -EAGAIN ? -ENOLCK : r;
	}
	table->waiters++;
	cond_init_monotonic(&waiter.turn);
	TAILQ_INSERT_TAIL(&file->waiters, &waiter, link);
	do {
		r = await_turn(request, file, &waiter);
		if (r == 0)
			r = attempt_once(request, file, wanted, 0, &is_local);
	} while ((r == -EAGAIN || r == -EINPROGRESS) &&
		 (r = await_release(request, file, wanted, is_local)) == 0);
	TAILQ_REMOVE(&file->waiters, &waiter, link);
	pthread_cond_destroy(&waiter.turn);
	table->waiters--;
	struct lock_waiter *next = first_like(file, wanted);
	if (next)
		pthread_cond_signal(&next->turn);
	return r;
}

/* ---- Requests -------------------------------------------------------------------------------- */

int locks_set_on(struct fs_request *request, uint64_t id, const struct file_lock *wanted,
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
	r = !file ? -ENOMEM : (waits ? acquire_waiting : acquire_now)(request, file, wanted);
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
	const int r = locks_set_on(request, request->id, wanted, waits);

	if (r != -ENOLCK)
		return r;
	return reterr_set(&request->err, r,
			  "with writers=any, a file can have %d locked ranges, and a member %d "
			  "waiting processes",
			  TREE_LOCKS_MAX, LOCK_WAITERS_MAX);
}

bool locks_has_owner(struct fs_request *request, const struct file_lock *lock)
{
	struct lock_table *table = request->fs->locks;

	mutex_lock(&table->lock);
	struct locked_file *file = lock_table_find(table, request->id);
	const bool has = file && has_owner(file, lock);
	if (file)
		lock_table_put(table, file);
	mutex_unlock(&table->lock);
	return has;
}

/* The leader sees the same conflict, unless it can end the holder's registration. */
static int ask_leader(struct fs_request *request, uint64_t inode, const struct file_lock *wanted)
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
	return client_update(request, &update, nullptr);
}

/* As find_foreign(), for a lock that the leader confirms, and that is not merely kept. */
static int find_confirmed(struct fs_request *request, uint64_t inode,
			  const struct file_lock *wanted, struct file_lock *ret)
{
	struct lock_table *table = request->fs->locks;
	const uint64_t until_ms = clock_now_ms() + ANSWER_MS;
	int r;

	while ((r = find_foreign(request->fs, inode, wanted, ret)) == 1) {
		mutex_lock(&table->lock);
		struct locked_file *file = lock_table_add(table, request->id);
		const unsigned answers = file ? file->answers : 0;
		mutex_unlock(&table->lock);
		if (!file)
			return -ENOMEM;
		r = ask_leader(request, inode, wanted);
		mutex_lock(&table->lock);
		const bool is_open = r == -EINPROGRESS ||
				     (r == -EAGAIN && ret->pid == LOCK_PID_KEPT);
		if (r == -EINPROGRESS)
			r = watch_replica(request, file, wanted, &answers, until_ms);
		lock_table_put(table, file);
		mutex_unlock(&table->lock);
		if ((r < 0 && r != -EAGAIN) || !is_open || clock_now_ms() >= until_ms)
			break;
	}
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
		r = find_confirmed(request, inode, wanted, ret);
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
	const int r = locks_set_on(request, id, &token, false);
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

	const int r = locks_set_on(request, id, &lock, waits);
	if (r != -ENOLCK)
		return r;
	return reterr_set(&request->err, r,
			  "with writers=any, %d records of one directory can be locked at a time",
			  TREE_LOCKS_MAX);
}

bool locks_is_taken(struct fs *fs, uint64_t id)
{
	CLEANUP(lock_set_done) struct lock_set held = {};

	if (tree_locks_of(tree_in(fs), lock_table_inode(id), &held) < 0)
		return false;
	(void)lock_set_drop_owner(&held, client_registration(fs->client));
	for (size_t i = 0; i < held.count; i++)
		if (held.locks[i].pid != LOCK_PID_KEPT &&
		    has_whole_lock(&(struct lock_set){.locks = &held.locks[i], .count = 1}))
			return true;
	return false;
}

int locks_check_mapper(struct fs_request *request)
{
	struct lock_table *table = request->fs->locks;

	if (lock_table_inode(request->id) == 0)
		return 0;
	mutex_lock(&table->lock);
	struct locked_file *file = lock_table_find(table, request->id);
	const bool may =
		file && (lock_set_covers(&file->locks, &any_token) || has_whole_lock(&file->locks));
	if (file)
		lock_table_put(table, file);
	mutex_unlock(&table->lock);
	return may || (locks_token_holder(request) == 0 &&
		       !locks_is_taken(request->fs, request->id))
		       ? 0
		       : reterr_set(
				 &request->err, -EIO,
				 "a mapped page was not stored, since another member may have mapped "
				 "that file too: lock the whole file before you change it");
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

	for (size_t i = 0; inode != 0 && r == 0 && i < ARRAY_SIZE(probes); i++)
		r = find_confirmed(request, inode, &probes[i], &held);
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
		if (file->keeps && !lock_set_covers(&file->locks, &any_token)) {
			file->keeps = false;
			file->is_stale = true;
		}
		if (drop == lock_set_drop_handle && value == file->closed_handle)
			file->closed_ms = 0;
		file->is_stale |= is_changed || (file->is_asked && !is_closing(file));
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

static void note_close(struct lock_table *table, uint64_t id, uint64_t handle)
{
	mutex_lock(&table->lock);
	struct locked_file *file = lock_table_find(table, id);
	for (size_t i = 0; file && i < file->locks.count; i++) {
		const struct file_lock *lock = &file->locks.locks[i];
		if (lock->handle == handle && lock->kind != LOCK_KIND_RANGE) {
			file->closed_ms = clock_now_ms();
			file->closed_handle = handle;
		}
	}
	if (file)
		lock_table_put(table, file);
	mutex_unlock(&table->lock);
}

int locks_close(struct fs_request *request, uint64_t owner, uint64_t handle)
{
	note_close(request->fs->locks, request->id, handle);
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

int locks_settle_all(struct fs *fs, bool *ret_owes_answer)
{
	struct {
		uint64_t *ids;
		size_t count, capacity;
	} stale = {};
	int result = 0;

	mutex_lock(&fs->locks->lock);
	for (struct locked_file *file = nullptr; (file = lock_table_next(fs->locks, file));) {
		const bool is_idle = file->keeps && clock_now_ms() >= file->used_ms + KEEP_IDLE_MS;
		file->keeps &= !is_idle;
		file->is_stale |= is_idle || (file->is_asked && !is_closing(file));
		*ret_owes_answer |= file->is_asked;
		if (result == 0 && file->is_stale && (!file->is_busy || file->is_asked))
			result = ARRAY_APPEND(&stale, ids, file->key);
	}
	mutex_unlock(&fs->locks->lock);
	for (size_t i = 0; i < stale.count; i++) {
		const int r = settle_node(fs, nullptr, stale.ids[i], nullptr);
		if (result == 0)
			result = r;
	}
	free(stale.ids);
	return result;
}
