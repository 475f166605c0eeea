/* The open files of a follower or a read replica; followed.h has the rules. */
#include "fs/core/cluster/followed.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/cond.h"
#include "fs/core/core.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/notifier.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/locks.h"

constexpr int POLL_MS = 50; /* how often a waiter checks for an interrupt */

/* ---- The table ------------------------------------------------------------------------------- */

int followed_new(struct followed **ret)
{
	struct followed *table = calloc(1, sizeof(*table));

	if (!table)
		return -ENOMEM;
	mutex_init(&table->lock, "fs.followed");
	cond_init_monotonic(&table->changed);
	*ret = table;
	return 0;
}

struct followed_file *followed_find(struct followed *table, uint64_t id)
{
	return HASH_ENTRY(hash_table_find(&table->files, &id, sizeof(id)), struct followed_file,
			  link);
}

struct followed_file *followed_next(struct followed *table, const struct followed_file *file)
{
	return HASH_ENTRY(hash_table_next(&table->files, file ? &file->link : nullptr),
			  struct followed_file, link);
}

static void remove_file(struct followed *table, struct followed_file *file)
{
	hash_table_remove(&table->files, &file->link);
	lock_set_done(&file->locks);
	lock_set_done(&file->holding);
	free(file);
}

void followed_free(struct followed *table)
{
	if (!table)
		return;
	for (struct followed_file *file = followed_next(table, nullptr), *next; file; file = next) {
		next = followed_next(table, file);
		remove_file(table, file);
	}
	hash_table_done(&table->files);
	pthread_cond_destroy(&table->changed);
	mutex_done(&table->lock);
	free(table);
}

void followed_stop(struct fs *fs, bool stopped)
{
	struct followed *table = fs->followed;

	if (!table)
		return;
	mutex_lock(&table->lock);
	table->is_stopped = stopped;
	pthread_cond_broadcast(&table->changed);
	mutex_unlock(&table->lock);
}

int followed_await(struct fs_request *request)
{
	struct followed *table = request->fs->followed;
	const struct timespec until = cond_deadline(POLL_MS);

	if (table->is_stopped || request_interrupted(request))
		return table->is_stopped ? -ECANCELED : -EINTR;
	if (table->waiters >= LOCK_WAITERS_MAX)
		return reterr_set(&request->err, -ENOLCK,
				  "at most %d processes can wait for file locks", LOCK_WAITERS_MAX);
	table->waiters++;
	(void)cond_timedwait(&table->changed, &table->lock, &until);
	table->waiters--;
	return 0;
}

void followed_settle(struct followed *table, struct followed_file *file, size_t holds)
{
	table->holds = table->holds - holds + followed_holds(file);
	if (file->locks.count == 0 && file->pinners == 0)
		file->pin = PIN_NONE;
	pthread_cond_broadcast(&table->changed);
}

void followed_drop_holds(struct followed *table)
{
	for (struct followed_file *file = nullptr;
	     table->holds > 0 && (file = followed_next(table, file));) {
		table->holds -= file->holding.count;
		file->holding.count = 0;
	}
}

/* ---- Opening and closing --------------------------------------------------------------------- */

static int read_state(struct fs *fs, uint64_t id, struct tree_attr *ret)
{
	return tree_attr(fs_state(fs, FS_MODULE_TREE), node_tree_inode(id), ret);
}

void followed_note_name(struct fs_request *request, uint64_t directory, const char *name,
			uint64_t id)
{
	struct followed *table = request->fs->followed;

	if (!table || !fs_follows(request->fs))
		return;
	struct followed_name *slot = &table->names[id % FOLLOWED_NAMES];
	mutex_lock(&table->lock);
	slot->id = id;
	slot->directory = directory;
	(void)memccpy(slot->name, name, '\0', TREE_NAME_MAX);
	mutex_unlock(&table->lock);
}

int followed_open(struct fs *fs, uint64_t id)
{
	struct followed *table = fs->followed;
	struct tree_attr attr = {};

	if (!table)
		return 0;
	/* A follower's open drops the pages. A size that is too small only drops them again. */
	if (fs_follows(fs) && node_kind(id) == NODE_TREE && read_state(fs, id, &attr) < 0)
		attr.size = 0;
	mutex_lock(&table->lock);
	struct followed_file *file = followed_find(table, id);
	if (!file && (file = malloc(sizeof(*file)))) {
		*file = (struct followed_file){.id = id, .size = attr.size};
		hash_table_insert(&table->files, &file->link, &file->id, sizeof(file->id));
	}
	if (file && table->names[id % FOLLOWED_NAMES].id == id)
		file->found = table->names[id % FOLLOWED_NAMES];
	if (file)
		file->opens++;
	mutex_unlock(&table->lock);
	return file ? 0 : -ENOMEM;
}

static void release(struct followed *table, struct followed_file *file,
		    bool (*drop)(struct lock_set *set, uint64_t value), uint64_t value)
{
	const size_t holds = followed_holds(file);

	(void)drop(&file->holding, value);
	if (drop(&file->locks, value))
		followed_settle(table, file, holds);
}

void followed_put(struct followed *table, struct followed_file *file)
{
	if (--file->opens == 0)
		remove_file(table, file);
}

void followed_close(struct fs *fs, uint64_t id, uint64_t handle)
{
	struct followed *table = fs->followed;

	if (!table)
		return;
	mutex_lock(&table->lock);
	struct followed_file *file = followed_find(table, id);
	release(table, file, lock_set_drop_handle, handle);
	followed_put(table, file);
	mutex_unlock(&table->lock);
}

void followed_flush(struct fs *fs, uint64_t id, uint64_t owner)
{
	struct followed *table = fs->followed;

	if (!table)
		return;
	mutex_lock(&table->lock);
	struct followed_file *file = followed_find(table, id);
	if (file)
		release(table, file, lock_set_drop_owner, owner);
	mutex_unlock(&table->lock);
}

/* ---- Pins ------------------------------------------------------------------------------------ */

/* Each change advances the ctime. But a file that was only removed or replaced keeps its contents. */
static bool is_same_state(const struct tree_attr *a, const struct tree_attr *b)
{
	return a->size == b->size && a->mtime_ns == b->mtime_ns &&
	       (a->ctime_ns == b->ctime_ns || a->links != b->links);
}

/* With the mutex. NOW was read while FILE had this pin. */
static void check_pin(struct followed_file *file, const struct tree_attr *now)
{
	if (file->pin == PIN_VALID && !is_same_state(&file->pinned, now))
		file->pin = PIN_BROKEN;
}

/* With the mutex, which is released meanwhile. Returns the file of node ID, or nullptr. */
static struct followed_file *find_checked(struct fs *fs, uint64_t id, int *ret_error)
{
	struct followed *table = fs->followed;
	struct followed_file *file = followed_find(table, id);

	*ret_error = 0;
	if (!file || file->pin != PIN_VALID)
		return file;
	const struct tree_attr pinned = file->pinned;
	struct tree_attr now;
	mutex_unlock(&table->lock);
	*ret_error = read_state(fs, id, &now);
	mutex_lock(&table->lock);
	file = followed_find(table, id);
	if (file && *ret_error == 0 && file->pinned.ctime_ns == pinned.ctime_ns)
		check_pin(file, &now);
	return file;
}

bool followed_is_broken(struct fs *fs, uint64_t id)
{
	struct followed *table = fs->followed;
	int r;

	if (!table)
		return false;
	mutex_lock(&table->lock);
	const struct followed_file *file = find_checked(fs, id, &r);
	const bool is_broken = file && file->pin == PIN_BROKEN;
	mutex_unlock(&table->lock);
	return is_broken;
}

void followed_limit_caching(struct fs *fs, struct entry *entry)
{
	if (!fs->followed)
		return;
	if ((entry->attr.st_size == 0 && fs_follows(fs)) || followed_is_broken(fs, entry->id))
		entry->attr_timeout = FS_NEVER;
	mutex_lock(&fs->followed->lock);
	if (fs->followed->holds > 0)
		entry->entry_timeout = FS_NEVER;
	mutex_unlock(&fs->followed->lock);
}

int followed_refuse_broken(struct fs_request *request, int error)
{
	return reterr_set(
		&request->err, error,
		"inode %" PRIu64 " has changed under a shared lock that was taken on a "
		"follower or replica. Release that lock and try again, or read a snapshot",
		inode_number_of(request->id));
}

int followed_check_read(struct fs_request *request, uint64_t handle, uint64_t owner, bool is_cached)
{
	struct followed *table = request->fs->followed;
	bool is_refused = false;
	int r;

	if (!table)
		return 0;
	mutex_lock(&table->lock);
	const struct followed_file *file = find_checked(request->fs, request->id, &r);
	for (size_t i = 0; file && file->pin == PIN_BROKEN && i < file->locks.count; i++)
		is_refused |= is_cached || file->locks.locks[i].handle == handle ||
			      file->locks.locks[i].owner == owner;
	mutex_unlock(&table->lock);
	return is_refused ? followed_refuse_broken(request, -EIO) : r;
}

/* Drops the pages of node ID, and raises the kernel's size to the present one. Without that, reads still ask for it. */
static int send_state(struct fs_request *request, uint64_t id, uint64_t *ret_size)
{
	struct fs *fs = request->fs;
	struct invalidation what = {.id = id};
	struct tree_attr attr;
	size_t count = 0;

	int r = read_state(fs, id, &attr);
	if (r < 0)
		return r;
	if (attr.size > 0 &&
	    tree_read(fs_state(fs, FS_MODULE_TREE), attr.inode, &what.last, 1, attr.size - 1,
		      &count) == 0 &&
	    count == 1 && !followed_is_broken(fs, id))
		what.end = attr.size;
	r = notifier_send(fs, &what, nullptr);
	if (r < 0)
		return r;
	*ret_size = attr.size;
	return 0;
}

/*
 * With the mutex, which is released meanwhile. Returns once the kernel's pages are right up to SIZE and,
 * if FOR_PIN, of the pinned state. Callers take turns, so that no older byte is stored after that.
 */
static int renew_pages(struct fs_request *request, struct followed_file *file, uint64_t size,
		       bool for_pin)
{
	struct followed *table = request->fs->followed;
	int r = 0;

	while (r == 0 && file->is_renewing)
		r = followed_await(request);
	if (r < 0 || (size <= file->size && (!for_pin || file->has_pinned_pages)))
		return r;
	file->is_renewing = true;
	mutex_unlock(&table->lock);
	r = send_state(request, file->id, &size);
	mutex_lock(&table->lock);
	file->is_renewing = false;
	pthread_cond_broadcast(&table->changed);
	if (r == 0) {
		file->size = size;
		file->has_pinned_pages |= for_pin;
	}
	return r;
}

int followed_pin(struct fs_request *request, struct followed_file *file)
{
	struct followed *table = request->fs->followed;
	struct tree_attr now;

	int r = read_state(request->fs, file->id, &now);
	if (r < 0)
		return r;
	mutex_lock(&table->lock);
	check_pin(file, &now);
	if (file->pin == PIN_NONE) {
		file->has_pinned_pages &= is_same_state(&file->pinned, &now);
		file->pinned = now;
		file->pin = PIN_VALID;
	}
	r = file->pin == PIN_BROKEN ? -EAGAIN : renew_pages(request, file, now.size, true);
	mutex_unlock(&table->lock);
	return r;
}

/* A former leader can no longer exclude the writers, and its last changes may be rolled back. */
void followed_end_role(struct fs *fs)
{
	if (!fs->followed)
		return;
	followed_drop_holds(fs->followed);
	for (struct followed_file *file = nullptr; (file = followed_next(fs->followed, file));) {
		const struct file_lock reader[] = {
			{.last = LOCK_END, .kind = LOCK_KIND_RANGE, .mode = LOCK_MODE_SHARED},
			{.last = LOCK_END, .kind = LOCK_KIND_FLOCK, .mode = LOCK_MODE_SHARED}};
		const bool has_only_readers = file->locks.count > 0 &&
					      !lock_set_conflict(&file->locks, &reader[0]) &&
					      !lock_set_conflict(&file->locks, &reader[1]);
		file->has_pinned_pages = false;
		if (has_only_readers && file->pin == PIN_NONE && node_kind(file->id) == NODE_TREE)
			file->pin = read_state(fs, file->id, &file->pinned) < 0 ? PIN_BROKEN
										: PIN_VALID;
	}
}

/* On a leader, the lock of an unchanged file excludes the writers by itself. */
void followed_begin_role(struct fs *fs)
{
	if (!fs->followed || fs_follows(fs))
		return;
	for (struct followed_file *file = nullptr; (file = followed_next(fs->followed, file));) {
		struct tree_attr now;
		if (file->pin == PIN_VALID)
			file->pin = read_state(fs, file->id, &now) == 0 &&
						    is_same_state(&file->pinned, &now)
					    ? PIN_NONE
					    : PIN_BROKEN;
	}
}

/* ---- Sizes ----------------------------------------------------------------------------------- */

void followed_note_end(struct fs_request *request, uint64_t size)
{
	struct followed *table = request->fs->followed;

	if (!table)
		return;
	mutex_lock(&table->lock);
	struct followed_file *file = followed_find(table, request->id);
	if (file)
		file->size = min_u64(file->size, size);
	mutex_unlock(&table->lock);
}

int followed_show(struct fs_request *request, uint64_t id, uint64_t size)
{
	struct followed *table = request->fs->followed;
	int r = 0;

	if (!table || !fs_follows(request->fs))
		return 0;
	mutex_lock(&table->lock);
	struct followed_file *file = followed_find(table, id);
	if (file && size > file->size) {
		file->opens++;
		mutex_unlock(&table->lock);
		request_block(request);
		mutex_lock(&table->lock);
		r = renew_pages(request, file, size, false);
		followed_put(table, file);
	} else if (file) {
		file->size = size;
	}
	mutex_unlock(&table->lock);
	return r;
}
