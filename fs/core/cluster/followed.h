/*
 * The open files of a mount whose tree can change by replay: a read replica, or a cluster member that
 * began without writers=any. The table keeps the kernel's view of them right, and has their locks, which
 * fs/local_locks.c grants (docs/internals/locks.md). A shared lock on a follower *pins* the file's state:
 *
 *   NONE --a shared lock--> VALID --the file has changed--> BROKEN --the last unlock--> NONE
 *
 * 1. The kernel has dropped a file's pages before it learns of a larger size. It would otherwise show
 *    the zeros behind the old end for a moment.
 * 2. While a file is pinned, only bytes of the pinned state enter its page cache, or reach a lock's holder.
 *
 * Thread-safe. The mutex is a leaf. Without fs.followed, the functions that take a mount do nothing.
 */
#ifndef PROTOFS_FS_CORE_CLUSTER_FOLLOWED_H
#define PROTOFS_FS_CORE_CLUSTER_FOLLOWED_H

#include "base/lock.h"
#include "fs/core/view.h"
#include "tree/tree.h"
#include "tree/update/lock_set.h"

constexpr int FOLLOWED_NAMES = 64;

struct followed_name {
	uint64_t id, directory;
	char name[TREE_NAME_MAX + 1];
};

struct followed_file {
	struct hash_link link;
	uint64_t id;
	unsigned opens;
	uint64_t size;              /* the kernel's pages are right up to here */
	struct followed_name found; /* by which a follower has opened it, if its id is not 0 */
	struct lock_set locks;
	struct lock_set holding; /* those of LOCKS that hold back the replay */
	unsigned pinners;        /* requests that are about to get such a lock */
	enum { PIN_NONE, PIN_VALID, PIN_BROKEN } pin;
	struct tree_attr pinned; /* the state of the present or last pin */
	bool has_pinned_pages;   /* the kernel has no page or size from before that state */
	bool is_renewing;        /* a request is dropping its pages */
};

struct followed {
	struct mutex lock; /* protects the rest, and all files */
	pthread_cond_t changed;
	struct hash_table files;
	struct followed_name names[FOLLOWED_NAMES]; /* recent lookups */
	size_t holds;                               /* the sum of each file's HOLDING and PINNERS */
	uint64_t wanted_ms; /* since when the replay waits for those, or 0 */
	uint64_t replays;   /* how many have ended */
	bool is_replaying;
	unsigned waiters;
	bool is_stopped; /* the role is ending */
};

[[nodiscard]] int followed_new(struct followed **ret);
void followed_free(struct followed *table); /* accepts nullptr */
/* While it is STOPPED, all waits end. The locks stay. */
void followed_stop(struct fs *fs, bool stopped);
/* Call at the end and at the start of a role, while the tree is open and no request is served. */
void followed_end_role(struct fs *fs);
void followed_begin_role(struct fs *fs);

/* A lookup of NAME in the inode DIRECTORY has found the file ID. */
void followed_note_name(struct fs_request *request, uint64_t directory, const char *name,
			uint64_t id);
/* Counts an open of node ID. -ENOMEM. */
[[nodiscard]] int followed_open(struct fs *fs, uint64_t id);
/* Ends that open, and the locks that were taken through the kernel's HANDLE. */
void followed_close(struct fs *fs, uint64_t id, uint64_t handle);
/* A process closes node ID: releases the POSIX locks of OWNER. */
void followed_flush(struct fs *fs, uint64_t id, uint64_t owner);
/* Whether the pin of node ID is broken. A new open then needs direct_io. */
bool followed_is_broken(struct fs *fs, uint64_t id);
/*
 * Shortens the timeouts in the ENTRY of a regular file. The holder of a shared lock must notice that its pin
 * is broken, and that another file, such as a journal, was filled or removed.
 */
void followed_limit_caching(struct fs *fs, struct entry *entry);

/* Call before the kernel learns the SIZE of node ID. May block REQUEST, and fails as notifier_send(). */
[[nodiscard]] int followed_show(struct fs_request *request, uint64_t id, uint64_t size);
/* A read of the request's node has met the end of the file at SIZE. */
void followed_note_end(struct fs_request *request, uint64_t size);
/*
 * Call after reading the request's node through the kernel's HANDLE, for the lock OWNER. IS_CACHED: the
 * result enters the page cache. -EIO: it would break rule 2.
 */
[[nodiscard]] int followed_check_read(struct fs_request *request, uint64_t handle, uint64_t owner,
				      bool is_cached);
/* Pins the present state of the request's FILE, which has a pinner. -EAGAIN: an earlier pin is broken. */
[[nodiscard]] int followed_pin(struct fs_request *request, struct followed_file *file);
/* Returns ERROR, with a broken pin of the request's node as its cause. */
int followed_refuse_broken(struct fs_request *request, int error);

/* The rest requires the mutex. nullptr: node ID is not open. */
struct followed_file *followed_find(struct followed *table, uint64_t id);
/* Waits briefly for a change. -ECANCELED: the role is ending; -EINTR; -ENOLCK: too many wait. */
[[nodiscard]] int followed_await(struct fs_request *request);
/* Subtracts one of its OPENS, and frees FILE after the last. */
void followed_put(struct followed *table, struct followed_file *file);
/* Call after changing the locks or pinners of FILE, which had HOLDS before. Wakes the waiters. */
void followed_settle(struct followed *table, struct followed_file *file, size_t holds);
struct followed_file *followed_next(struct followed *table, const struct followed_file *file);
/* No lock holds back the replay any longer. */
void followed_drop_holds(struct followed *table);

static inline size_t followed_holds(const struct followed_file *file)
{
	return file->holding.count + file->pinners;
}

#endif
