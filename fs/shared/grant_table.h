/* The records behind grants.h, and what a transaction does to them. The table lasts as long as the mount. */
#ifndef PROTOFS_FS_SHARED_GRANT_TABLE_H
#define PROTOFS_FS_SHARED_GRANT_TABLE_H

#include <sys/queue.h>

#include "base/hash_table.h"
#include "fs/core/view.h"
#include "tree/watch.h"

/* The kernel counts a timeout from when its caller runs again. That must happen within this time. */
constexpr int GRANT_MARGIN_MS = 500;
constexpr int GRANT_MS_MAX = 1500; /* with that margin */
constexpr int GRANT_SLOTS = 1 << 14;
/* A directory in which another member removes names gets no grants for them for so long. */
constexpr int GRANT_PAUSE_MS = 60000;

/* Jobs are numbered by their queue, and end in that order. */
struct granted_node {
	struct hash_link link;
	TAILQ_ENTRY(granted_node) by_age, untold, stale;
	uint64_t inode;
	uint64_t used_ms;
	uint64_t until_ms; /* the end of the grant of its attributes */
	uint64_t named_ms; /* since then the kernel may be about to learn of it; 0: it has forgotten it */
	bool is_untold; /* that grant is revoked, and the kernel does not know it yet */

	uint64_t name_job,
		name_job_ms; /* its gate is shut until that job has ended, or that time */
	uint64_t shut_ms;    /* and in any case until then */
	uint64_t move_job, move_job_ms; /* the same for the name from which it was moved */

	uint64_t id; /* by which it is open */
	unsigned opens;
	uint64_t page_job;
	bool is_stale;                    /* that job has not begun */
	uint64_t position, next_position; /* of its pages; and once the running job has ended */
};

/* A name that the kernel has got. That of a directory outlasts its grant, as the kernel's entry does. */
struct granted_name {
	struct hash_link link;
	TAILQ_ENTRY(granted_name) queue;
	struct name_place {
		uint64_t directory, key;
	} place;
	uint64_t target;
	uint64_t used_ms, until_ms;
	bool is_directory, is_old;

	uint64_t job;     /* once it is one */
	uint64_t move_ms; /* until then, that tries to move the kernel's entry to the new name; or 0 */
	char name[];      /* empty: the job only moves it */
};

TAILQ_HEAD(granted_nodes, granted_node);
TAILQ_HEAD(granted_names, granted_name);

struct grants {
	struct tree_watcher watcher;
	struct mutex telling; /* held while the kernel is told of UNTOLD */
	atomic_int walker;    /* the thread that moves an entry, and passes all gates; or 0 */

	struct mutex lock; /* protects the rest */
	pthread_cond_t progress;
	uint32_t node; /* this member */
	bool is_stopped;
	struct periodic *name_worker, *page_worker;

	struct hash_table nodes, names;
	struct granted_nodes by_age, untold, stale;
	struct granted_names new_names, old_names, name_jobs;
	size_t old_count, job_count;
	uint64_t names_queued, names_done, pages_queued, pages_done;

	size_t opens;
	uint64_t until_ms;   /* the end of the last grant */
	uint64_t unreplayed; /* as many arrivals were acknowledged without a replay */
	uint64_t position;   /* of the last transaction */
	uint64_t all_changed_ms, all_paused_ms;
	struct grant_slot {
		uint64_t changed_ms; /* by another member */
		uint64_t paused_ms;  /* until then, its names get no grants */
	} slots[GRANT_SLOTS];        /* which inodes share */
};

/* -ENOMEM. grant_table_free() accepts nullptr. */
[[nodiscard]] int grant_table_new(struct fs *fs, struct grants **ret);
void grant_table_free(struct grants *grants);
/* G1: returns once the kernel knows of all revoked attributes. */
void grant_table_tell(struct fs *fs);

static inline uint64_t grant_node_id(uint64_t inode)
{
	return inode == TREE_TOP ? NODE_TOP : node_of_tree(inode);
}

/* ---- With the mutex. A record is valid until that is released. -------------------------------- */

struct granted_node *grant_table_find(struct grants *grants, uint64_t inode);
/* Finds or adds it, and keeps it for as long as a grant can last. nullptr: the table is full. */
struct granted_node *grant_table_use(struct grants *grants, uint64_t inode, bool beyond_limit);
struct granted_name *grant_table_find_name(struct grants *grants, struct name_place place);
/* Replaces any record of that PLACE by one without a grant. nullptr: the table is full. */
struct granted_name *grant_table_put_name(struct grants *grants, struct name_place place,
					  const char *name, uint64_t target, bool is_directory);
void grant_table_remove_name(struct grants *grants, struct granted_name *name);
/* Removes the records that have expired. */
void grant_table_expire(struct grants *grants);

/* When another member has last changed INODE, at the latest. */
uint64_t grant_table_changed_ms(const struct grants *grants, uint64_t inode);
/* Makes a job of NAME. MOVES: its target is a directory that has another name now. */
void grant_table_revoke_name(struct grants *grants, struct granted_name *name, bool moves);
/* Appends JOB, which is in no list. */
void grant_table_queue_name(struct grants *grants, struct granted_name *job);
/* Its pages are right only up to POSITION. */
void grant_table_revoke_pages(struct grants *grants, struct granted_node *node, uint64_t position);
/* For unknown changes. Dropping an unchanged name would detach the mounts below it, so the names expire. */
void grant_table_revoke_all(struct grants *grants);

#endif
