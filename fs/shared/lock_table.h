/*
 * The file locks that the processes of one mount hold with writers=any. The table lasts as long as
 * the mount. locks.c changes it, and publishes it in the tree. Its mutex is a leaf.
 */
#ifndef PROTOFS_FS_SHARED_LOCK_TABLE_H
#define PROTOFS_FS_SHARED_LOCK_TABLE_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "base/hash_table.h"
#include "base/lock.h"
#include "base/reterr.h"
#include "tree/update/lock_set.h"
#include "tree/watch.h"

/* A request that waits for WANTED. It lives on the stack of its thread. */
struct lock_waiter {
	TAILQ_ENTRY(lock_waiter) link;
	const struct file_lock *wanted;
	pthread_cond_t turn; /* it is the first of its kind */
};

struct locked_file {
	struct hash_link link;
	uint64_t key;   /* one of its node ids */
	uint64_t inode; /* see lock_table_inode() */
	struct lock_set locks;
	uint64_t registration; /* under which LOCKS were granted; 0: they are only local */
	bool is_stale;         /* the tree may have other locks of this mount than LOCKS */
	bool is_undrained;     /* writes under a released lock may still be in buffers */
	bool is_busy;          /* a thread is publishing. Only a close changes LOCKS meanwhile */
	unsigned users;
	TAILQ_HEAD(, lock_waiter) waiters; /* in order of arrival */
	bool has_writer; /* since the last writeback, the process WRITER has had an exclusive lock */
	uint32_t writer;

	bool keeps;        /* the tree has a lock on the whole file in place of the ranges */
	uint64_t used_ms;  /* when a range was last locked */
	unsigned streak;   /* of such locks that followed each other closely */
	uint64_t asked_ms; /* when another member has last asked */

	bool is_asked;                     /* and that has had no answer yet */
	uint64_t closed_ms, closed_handle; /* a close that may be the last of a holder; or 0 */
	unsigned touches, answers; /* how often the tree's item has changed; with an answer */
	uint32_t answerer;         /* of the last one */
};

struct lock_table {
	struct mutex lock; /* protects the rest, and all files */
	pthread_cond_t changed;
	struct hash_table files;
	unsigned waiters;
	uint64_t retired; /* the last registration that the mount has replaced */
	bool stopped;     /* the role is ending */

	uint32_t signal;                  /* by which questions name this member */
	struct periodic *keeper;          /* or nullptr */
	atomic_uint directory_opens[256]; /* needs no lock */

	uint64_t kept_ms, swept_ms; /* belong to fs/shared/role/lock_keeper.c */
};

/* The inode of node ID, or 0 for a file of a view, whose locks stay on this member. */
uint64_t lock_table_inode(uint64_t id);

[[nodiscard]] int lock_table_new(struct lock_table **ret);
void lock_table_free(struct lock_table *table); /* accepts nullptr */
/* While it is STOPPED, all waits end with -ECANCELED. The locks stay. Accepts nullptr. */
void lock_table_stop(struct lock_table *table, bool stopped);

/* For the tree's watcher: notes a TOUCH of locks, and wakes whoever must act on it. */
void lock_table_note(struct lock_table *table, const struct tree_touch *touch);
/* Counts the opens of the directory ID, together with those of some others. */
atomic_uint *lock_table_directory_opens(struct lock_table *table, uint64_t id);

/*
 * Call before the mount replaces its REGISTRATION, whose locks are void by then. -EIO: a process
 * still believes that it holds one, or its writes are buffered, so the mount must not change anything.
 */
[[nodiscard]] int lock_table_retire(struct lock_table *table, uint64_t registration,
				    struct reterr *err);
/* The same test alone, for the locks of all registrations but VALID. */
[[nodiscard]] int lock_table_check(struct lock_table *table, uint64_t valid, struct reterr *err);

/* The rest requires the mutex. These return the file of node ID with one more user, or nullptr. */
struct locked_file *lock_table_find(struct lock_table *table, uint64_t id);
struct locked_file *lock_table_add(struct lock_table *table, uint64_t id);
/* Frees FILE if nothing is left of it, and wakes the waiters. */
void lock_table_put(struct lock_table *table, struct locked_file *file);
/* Iterates, starting and ending with nullptr. */
struct locked_file *lock_table_next(struct lock_table *table, const struct locked_file *file);

#endif
