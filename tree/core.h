/* The components of a tree, and what its operations share. The components do not include this. */
#ifndef PROTOFS_TREE_CORE_H
#define PROTOFS_TREE_CORE_H

#include <protofs/clock.h>

#include "base/lock.h"
#include "tree/gc/collector.h"
#include "tree/log/xattr_item.h"

constexpr int AGING_HOURS = 24;

/* See aging.h. */
struct aging {
	atomic_bool runs;
	struct mutex lock; /* protects the rest; a leaf */
	int64_t ns;
	uint64_t at_ms; /* when it had that value, by the monotonic clock */
	uint64_t start_ms;
	int64_t hourly_ns[AGING_HOURS + 1]; /* a ring: its last value before each hour since then */
};

/* The members that have sent updates to this leader; see update/registration.h. */
struct senders {
	struct mutex sticky_lock; /* serializes the updates of names in sticky directories */
	struct mutex lock;        /* protects the list; a leaf */
	pthread_cond_t finished;
	struct sender *first;
};

struct tree {
	struct engine *engine;
	struct tree_options options;
	struct reterr damage;     /* why the log is not TREE_INTACT; immutable after open */
	struct tree_index *index; /* owned by LOG */
	struct tree_log *log;
	struct file_table *files;
	struct collector *gc;
	struct atimes *atimes;
	struct flusher *flusher;
	atomic_bool keeps_orphans;    /* see tree_keep_orphans() */
	atomic_uint layout;           /* 1 + enum layout, or 0 until it is set */
	struct rwlock snapshot_gate;  /* see snapshot.c */
	struct tree_journal *journal; /* nullptr in a snapshot */
	struct aging aging;
	struct senders senders;
};

/* Further flags of tree_write() and tree_set(), for updates. */
constexpr int WRITE_LOGGED = 1 << 16; /* in one transaction, before the call returns */
constexpr int WRITE_AT_END = 1 << 17; /* the offset is only an estimate of the end */
constexpr int SET_COMPLETES =
	1 << 16; /* even a mere truncation ends with a transaction that does */

static inline uint64_t tree_now_ms(const struct tree *tree)
{
	return tree->options.clock->now_ms(tree->options.clock);
}

static inline int64_t tree_wall_ns(const struct tree *tree)
{
	return (int64_t)tree->options.clock->wall_ns(tree->options.clock);
}

/* tree.c. Creates an empty tree without reading the log. */
[[nodiscard]] int tree_blank(struct engine *e, const struct tree_options *options,
			     struct tree **ret);
void tree_free(struct tree *tree);        /* accepts nullptr */
void tree_skip_inodes(struct tree *tree); /* whose numbers lost transactions may have used */

/* orphans.c. Deletes the unlinked files that were still open when the last mount ended. */
[[nodiscard]] int tree_remove_orphans(struct tree *tree);

/* snapshot.c. Call it without locks, after a write has dirtied its pages and before it returns. */
void snapshot_pass_gate(struct tree *tree);
/* Opens a read-only tree that reads the index of TREE as of transaction AT. */
[[nodiscard]] int tree_open_past(struct tree *tree, uint64_t at, struct tree **ret);
/* snapshot_atoms.c. Adds the newest root, if there is one, to the transaction of a snapshot. */
[[nodiscard]] int snapshot_put_root(struct tree *tree, struct transaction *txn);

/* records/feed.c. As feed_head_get(), but -EIO if the tree may show an older state than the present. */
[[nodiscard]] int feed_read_head(struct tree *tree, uint64_t feed, struct feed_head *ret);
/* Repeats feed_trim_some() without a lock. Returns 1 if STEPS_MAX transactions were too few. */
[[nodiscard]] int feed_trim_paced(struct tree *tree, struct feed_trim *trim, uint64_t steps_max);

/* dirent.c */
struct dir_entry {
	uint64_t hash; /* its slot: the last part of its key */
	uint64_t inode;
	uint32_t mode; /* only the file type */
};

/* TXN may be nullptr. Returns -ENOENT or -ENAMETOOLONG if there is no such entry. */
[[nodiscard]] int dirent_find(struct tree_index *index, struct transaction *txn, uint64_t directory,
			      const char *name, struct dir_entry *ret);
/* NAME must not exist. Sets the hint of INODE, which the caller then puts. */
[[nodiscard]] int dirent_add(struct transaction *txn, uint64_t directory, const char *name,
			     uint64_t number, struct inode *inode);
[[nodiscard]] int dirent_remove(struct transaction *txn, uint64_t directory,
				const struct dir_entry *found);
/* Returns 1, 0 or an error. */
[[nodiscard]] int directory_is_empty(struct tree_index *index, uint64_t directory);
/* -EIO: too little of the log was readable to answer for DIRECTORY. */
[[nodiscard]] int tree_check_names(const struct tree *tree, uint64_t directory);

/* directory.c */
struct inode inode_new(const struct transaction *txn, const struct tree_new *wanted,
		       const struct inode *parent);
/* tree_make() within TXN, whose CREATED is then the number of RET. */
[[nodiscard]] int make_in(struct tree *tree, struct transaction *txn, const struct tree_new *wanted,
			  struct inode *ret);
/* Likewise for tree_unlink() or tree_rmdir(), by the type in MODE. */
[[nodiscard]] int remove_in(struct tree *tree, struct transaction *txn, uint64_t directory,
			    const char *name, uint32_t mode);
/*
 * Decrements the link count. At zero the inode is deleted, unless it may be open or becomes a victim.
 * NAME in DIRECTORY was that link, or is nullptr.
 */
[[nodiscard]] int drop_link(struct tree *tree, struct transaction *txn, uint64_t number,
			    uint64_t directory, const char *name);

/* nested.c: rules 2 to 4 of nested.h. The caller puts LINK, which has moved into DIRECTORY. */
[[nodiscard]] int nested_put_path(struct transaction *txn, uint64_t number, uint64_t parent,
				  const char *name);
[[nodiscard]] int nested_move_link(struct transaction *txn, uint64_t number, struct inode *link,
				   uint64_t directory);
[[nodiscard]] int nested_touch_top(struct transaction *txn);

/* xattr.c. A function that is passed INODE updates it, and the caller puts it. */
constexpr char XATTR_CAPABILITY[] =
	"security.capability"; /* removed together with the set-id bits */
/* After a chmod: copies the new permission bits into the access ACL. */
[[nodiscard]] int acl_follow_mode(struct transaction *txn, uint64_t number, struct inode *inode);
/* Applies the default ACL of PARENT to a new inode, or UMASK if there is none. */
[[nodiscard]] int acl_inherit(struct transaction *txn, uint64_t parent, uint32_t umask,
			      uint64_t number, struct inode *inode);

/* atime.c */
[[nodiscard]] int atimes_new(struct atimes **ret);
void atimes_free(struct atimes *atimes); /* accepts nullptr */
/* Logs pending access times, but only if the log has grown since. Failed ones stay pending. */
void atimes_flush(struct tree *tree);
/* Returns a pending access time. Call it before reading the inode, to which the time may move. */
bool atimes_get(struct tree *tree, uint64_t inode, int64_t *ret);
/* Discards a pending access time that a transaction overwrites. Requires log.lock. */
void atimes_forget(struct tree *tree, uint64_t inode);

/* attr.c */
/* Call it without locks between the steps of a change that writes many items. */
void pace_long_change(struct tree *tree);
/* As tree_allocate(), but continues after an interim receipt with PROGRESS, unless that is 0. */
[[nodiscard]] int allocate_from(struct tree *tree, uint64_t number, int mode, uint64_t offset,
				uint64_t size, uint64_t progress);
/* Calls STEP under file.lock, in a loop of fetches, and again while it returns 1. */
typedef int file_step_fn(struct tree *tree, struct file *file, void *arg);
[[nodiscard]] int change_in_steps(struct tree *tree, struct file *file, file_step_fn *step,
				  void *arg);
void attr_of(uint64_t number, const struct inode *inode, struct tree_attr *ret);
/* After a change of contents: clears capabilities, and the set-id bits if MODE has any. */
[[nodiscard]] int drop_privileges(struct tree *tree, struct file *file, uint32_t mode);
/* paths.c. Decodes a directory entry. False for any other item. */
bool path_entry(const struct item *item, struct dir_entry *ret, char ret_name[TREE_NAME_MAX + 1]);
/* The path under which a mount shows the hidden directory ROOT. */
const char *path_of_hidden(struct tree *tree, uint64_t root);
/* lost.c. Reports each line of tree_lost(). */
void owners_report_lost(struct tree *tree);
/* background.c */
void last_checkpoint(struct tree *tree); /* that of a stop; reports its failure */
[[nodiscard]] int flusher_start(struct tree *tree, struct flusher **ret);
void flusher_request_compaction(struct flusher *flusher);
/* A file is about to be written, which may make work due at once. Accepts nullptr. */
void flusher_note_use(struct flusher *flusher);
/* Starts to copy remote metadata to the local disk, and waits a while if there is little of it. */
void flusher_localize(struct flusher *flusher);
void flusher_stop(struct flusher *flusher); /* accepts nullptr */

#endif
