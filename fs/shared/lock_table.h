/*
 * The file locks that the processes of one mount hold with writers=any. The table lasts as long as
 * the mount. locks.c changes it, and publishes it in the tree. Its mutex is a leaf.
 */
#ifndef PROTOFS_FS_SHARED_LOCK_TABLE_H
#define PROTOFS_FS_SHARED_LOCK_TABLE_H

#include "base/hash_table.h"
#include "base/lock.h"
#include "base/reterr.h"
#include "tree/update/lock_set.h"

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
};

struct lock_table {
	struct mutex lock; /* protects the rest, and all files */
	pthread_cond_t changed;
	struct hash_table files;
	unsigned waiters;
	uint64_t retired; /* the last registration that the mount has replaced */
	bool stopped;     /* the role is ending */

	uint64_t kept_ms, swept_ms; /* belong to fs/shared/role/lock_keeper.c */
};

/* The inode of node ID, or 0 for a file of a view, whose locks stay on this member. */
uint64_t lock_table_inode(uint64_t id);

[[nodiscard]] int lock_table_new(struct lock_table **ret);
void lock_table_free(struct lock_table *table); /* accepts nullptr */
/* While it is STOPPED, all waits end with -ECANCELED. The locks stay. Accepts nullptr. */
void lock_table_stop(struct lock_table *table, bool stopped);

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
