/* The table of a mount's locked files, and the test for lost locks; see lock_table.h. */
#include "fs/shared/lock_table.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/attr.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/thread/periodic.h"
#include "fs/core/node/node.h"

int lock_table_new(struct lock_table **ret)
{
	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	mutex_init(&(*ret)->lock, "fs.locks");
	cond_init_monotonic(&(*ret)->changed);
	return 0;
}

static void remove_file(struct lock_table *table, struct locked_file *file)
{
	hash_table_remove(&table->files, &file->link);
	lock_set_done(&file->locks);
	free(file);
}

void lock_table_free(struct lock_table *table)
{
	if (!table)
		return;
	for (struct locked_file *file = lock_table_next(table, nullptr), *next; file; file = next) {
		next = lock_table_next(table, file);
		remove_file(table, file);
	}
	hash_table_done(&table->files);
	pthread_cond_destroy(&table->changed);
	mutex_done(&table->lock);
	free(table);
}

void lock_table_stop(struct lock_table *table, bool stopped)
{
	if (!table)
		return;
	mutex_lock(&table->lock);
	table->stopped = stopped;
	pthread_cond_broadcast(&table->changed);
	for (struct locked_file *file = nullptr; (file = lock_table_next(table, file));) {
		for (struct lock_waiter *waiter = TAILQ_FIRST(&file->waiters); waiter;
		     waiter = TAILQ_NEXT(waiter, link))
			pthread_cond_signal(&waiter->turn);
	}
	mutex_unlock(&table->lock);
}

atomic_uint *lock_table_directory_opens(struct lock_table *table, uint64_t id)
{
	return &table->directory_opens[node_tree_inode(id) % ARRAY_SIZE(table->directory_opens)];
}

/* ---- Files ----------------------------------------------------------------------------------- */

/* Auxiliary files change only on the leader, so their locks stay local too. */
uint64_t lock_table_inode(uint64_t id)
{
	const bool is_file = node_kind(id) == NODE_TREE && !node_is_auxiliary(id);

	return is_file || node_kind(id) == NODE_NESTED ? node_tree_inode(id) : 0;
}

/* An inode can have several node ids (core/node/revoked.h). */
static uint64_t key_of(uint64_t id)
{
	return lock_table_inode(id) ? node_of_tree(lock_table_inode(id)) : id;
}

struct locked_file *lock_table_find(struct lock_table *table, uint64_t id)
{
	const uint64_t key = key_of(id);
	struct locked_file *file = HASH_ENTRY(hash_table_find(&table->files, &key, sizeof(key)),
					      struct locked_file, link);

	if (file)
		file->users++;
	return file;
}

struct locked_file *lock_table_add(struct lock_table *table, uint64_t id)
{
	struct locked_file *file = lock_table_find(table, id);

	if (!file && (file = malloc(sizeof(*file)))) {
		*file = (struct locked_file){
			.key = key_of(id), .inode = lock_table_inode(id), .users = 1};
		TAILQ_INIT(&file->waiters);
		hash_table_insert(&table->files, &file->link, &file->key, sizeof(file->key));
	}
	return file;
}

void lock_table_put(struct lock_table *table, struct locked_file *file)
{
	if (--file->users == 0 && file->locks.count == 0 && !file->is_stale && !file->keeps)
		remove_file(table, file);
	pthread_cond_broadcast(&table->changed);
}

struct locked_file *lock_table_next(struct lock_table *table, const struct locked_file *file)
{
	return HASH_ENTRY(hash_table_next(&table->files, file ? &file->link : nullptr),
			  struct locked_file, link);
}

void lock_table_note(struct lock_table *table, const struct tree_touch *touch)
{
	mutex_lock(&table->lock);
	struct locked_file *file = lock_table_find(table, node_of_tree(touch->inode));
	if (file && touch->kind == TOUCH_QUESTION && touch->key == table->signal) {
		file->asked_ms = clock_now_ms();
		file->is_asked = true;
		file->is_stale |= file->keeps;
		file->keeps = false;
		periodic_wake(table->keeper);
	}
	if (file && touch->kind == TOUCH_ANSWER && touch->key != table->signal) {
		file->answers++;
		file->answerer = (uint32_t)touch->key;
	}
	if (file) {
		file->touches++;
		lock_table_put(table, file);
	}
	mutex_unlock(&table->lock);
}

/* ---- Lost locks ------------------------------------------------------------------------------ */

constexpr int PIDS_SHOWN_MAX = 5;

struct holders {
	uint32_t pids[PIDS_SHOWN_MAX];
	size_t count;
};

static void add_holder(struct holders *holders, uint32_t pid)
{
	for (size_t i = 0; i < holders->count; i++) {
		if (holders->pids[i] == pid)
			return;
	}
	if (holders->count < PIDS_SHOWN_MAX)
		holders->pids[holders->count++] = pid;
}

static int check_lost(struct lock_table *table, uint64_t valid, struct reterr *err)
{
	struct holders holders = {.count = 0};
	char pids[PIDS_SHOWN_MAX * sizeof(", 4294967295")];
	size_t size = 0;
	bool is_undrained = false;

	for (const struct locked_file *file = nullptr; (file = lock_table_next(table, file));) {
		const bool is_lost = file->registration != 0 && file->registration != valid;
		is_undrained |= is_lost && file->is_undrained;
		for (size_t i = 0; is_lost && i < file->locks.count; i++)
			add_holder(&holders, file->locks.locks[i].pid);
	}
	if (holders.count == 0 && is_undrained)
		return reterr_set(err, -EIO,
				  "this member has lost its file locks, and discards what was "
				  "written under them");
	if (holders.count == 0)
		return 0;
	for (size_t i = 0; i < holders.count; i++)
		size += (size_t)snprintf(pids + size, sizeof(pids) - size, "%s%" PRIu32,
					 i > 0 ? ", " : "", holders.pids[i]);
	return reterr_set(err, -EIO,
			  "this member has lost its file locks, and refuses changes until their "
			  "files are closed. Restart %s %s, or those that have inherited the files",
			  holders.count > 1 ? "the processes" : "process", pids);
}

int lock_table_check(struct lock_table *table, uint64_t valid, struct reterr *err)
{
	mutex_lock(&table->lock);
	const int r = check_lost(table, valid, err);
	mutex_unlock(&table->lock);
	return r;
}

int lock_table_retire(struct lock_table *table, uint64_t registration, struct reterr *err)
{
	mutex_lock(&table->lock);
	const int r = check_lost(table, 0, err);
	if (r == 0 && registration != 0)
		table->retired = registration;
	mutex_unlock(&table->lock);
	return r;
}
