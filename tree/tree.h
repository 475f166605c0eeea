/*
 * A POSIX filesystem on the engine's segments, with its metadata in an LSM tree.
 *
 * Each operation appends a transaction to a log, and inserts the same items into an index. After a
 * crash, names and contents reflect a prefix of the transactions, which includes everything that
 * tree_sync() has acknowledged. docs/internals/metadata.md describes the design.
 *
 * Inode numbers are never reused. The top directory, TREE_TOP, and the unnamed directory TREE_SPACE
 * always exist.
 *
 * All functions except tree_close() are thread-safe, and may wait for I/O. They return the -errno
 * of the engine or of the corresponding system call; -EROFS if read-only or damaged.
 */
#ifndef PROTOFS_TREE_TREE_H
#define PROTOFS_TREE_TREE_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/model/majority_room.h"
#include "base/reterr.h"
#include "base/slice.h"

struct clock;
struct engine;
struct uuid;
struct tree;

constexpr int TREE_TOP = 1;
constexpr int TREE_NAME_MAX = 255;
constexpr int TREE_XATTR_MAX = 64 << 10; /* size of an extended attribute's value */

/* Exceeds every inode number. */
constexpr uint64_t TREE_INODE_MAX = (uint64_t)1 << 45;
/* Holds the auxiliary files of space/. The number is high because older stores use the low ones. */
constexpr uint64_t TREE_SPACE = TREE_INODE_MAX - 1;

struct tree_attr {
	uint64_t inode;
	uint32_t mode, links, uid, gid, device;
	uint64_t size;
	uint64_t stored; /* allocated bytes */
	int64_t atime_ns, mtime_ns, ctime_ns, birth_ns;
	bool shelved; /* it is deleted, and only the journal keeps it */
	bool settled; /* false: there are dirty pages, and STORED is an estimate */
};

enum tree_replica {
	TREE_REPLICA_NEW,    /* was never in sync with a leader */
	TREE_REPLICA_BEHIND, /* was in sync earlier */
	TREE_REPLICA_IN_SYNC,
};

struct tree_options {
	uint32_t uid, gid;    /* owner of a new tree's top directory */
	bool no_flusher;      /* start no background threads */
	uint64_t data_size;   /* data segment size, for tests; 0: a share of the disk */
	uint64_t garbage_min; /* scales the thresholds of garbage collection; 0: 64 MiB */
	/* The store is a cluster follower: the tree is read-only, and tree_follow() updates it. */
	bool follows;
	/* The store is a cluster member, so the tail of a segment may be lost in a failover. */
	bool member;
	bool keeps_orphans; /* other members may have them open: see tree_keep_orphans() */
	/* There is no remote or peer, so tree_close() writes a checkpoint without being asked. */
	bool only_copy;
	bool is_snapshot; /* set by tree_snapshot_open(): the tree needs no index of its own */
	uint64_t term;    /* the leader's election term */
	/* With FOLLOWS: shows for good the last state that this member has logged. See failover.h. */
	uint32_t former_leader;
	/* Optional: tells a follower without metadata whether its tree is really empty. */
	enum tree_replica (*replica)(void *arg);
	majority_room_fn *room; /* optional: the followers may have less room than this disk */
	/* Replay even what points to missing data, for tree_missing_ranges(). Write nothing. */
	bool assume_data;
	const struct clock *clock; /* for snapshots; nullptr: the system's */
	/* Receives failures that no caller waits for. Called from any thread. */
	void (*report)(void *arg, const struct reterr *event);
	void *arg;
};

/* Borrows E until tree_close(). An unreadable log yields a read-only tree, and is reported. */
[[nodiscard]] int tree_open(struct engine *e, const struct tree_options *options,
			    struct reterr *err, struct tree **ret);
/* Replay was incomplete, so files may be missing. If none is left, the top directory gives -EIO. */
bool tree_is_damaged(const struct tree *tree);
/* Why the tree was opened read-only. The code is 0 if its log could be replayed. */
void tree_explain_damage(const struct tree *tree, struct reterr *ret);
/*
 * The tree is damaged only in that the remote with its log was unreachable. tree_lookup(),
 * tree_list() and tree_snapshots() fail with -EIO rather than serve stale data. This is permanent:
 * open a new tree once the remote is back.
 */
bool tree_log_is_unreachable(const struct tree *tree);
/* Writes back all dirty files, and frees TREE even if that fails. Accepts nullptr. */
int tree_close(struct tree *tree, struct reterr *err);

/*
 * On a follower, applies newly replicated transactions; -EAGAIN if there are none. Segments may
 * arrive in pieces and in any order, yet the tree always reflects a prefix of the log.
 *
 * A failover can roll back transactions that were visible. After a return of 0, invalidate cached
 * names, attributes and data; open files may have become -ESTALE.
 *
 * Call it when data has arrived, and right after removing a segment. A segment that the leader
 * removed may be removed here once everything that the leader had by then has arrived. Reads may
 * run concurrently, and nothing is written. After any other error the previous state remains.
 */
[[nodiscard]] int tree_follow(struct tree *tree, struct reterr *err);

/* Whether a lookup may have to fetch metadata from the remote. */
bool tree_may_wait_for_cloud(struct tree *tree);
/* Where a tree that accepts changes has its metadata. Lock-free. */
enum tree_residence {
	TREE_LOCAL,
	TREE_LOCALIZING, /* some is only in the remote, until it has been copied */
	TREE_OVERSIZED,  /* local, but so large that the store may exceed disk_max */
};
enum tree_residence tree_residence(struct tree *tree);

/* ---- Restored trees ------------------------------------------------------------------------- */

/* False until the store's first transaction. Until then the tree reflects restored segments. */
bool tree_has_own_log(const struct tree *tree);

/* ---- Adopting auxiliary files ---------------------------------------------------------------- */

/* Whether the import is known to be complete. Always true on a follower: the leader imports. */
bool tree_has_space(struct tree *tree);

struct engine_segment;
/* A file whose contents are already stored in SEGMENT at OFFSET. */
struct tree_adopted {
	const char *name;
	uint32_t mode, uid, gid;
	int64_t mtime_ns;
	struct engine_segment *segment;
	uint64_t offset, size;
};

/*
 * Creates those of FILES that are missing in TREE_SPACE, without copying data, unless the import is
 * complete. Logging waits for the next transaction, so a store that is only read is unchanged.
 */
[[nodiscard]] int tree_adopt(struct tree *tree, const struct tree_adopted *files, size_t count);
/* Logs the imported files now. The next tree_sync() makes them durable. */
[[nodiscard]] int tree_log_adopted(struct tree *tree);

/* ---- Names and attributes ------------------------------------------------------------------- */

/* -ENOENT, -ENOTDIR, -ENAMETOOLONG. */
[[nodiscard]] int tree_lookup(struct tree *tree, uint64_t directory, const char *name,
			      struct tree_attr *ret);
/* The top directory is its own parent. */
[[nodiscard]] int tree_parent(struct tree *tree, uint64_t directory, uint64_t *ret);
/* The directory in which INODE has last got a name, or 0 if that was before format 9. */
[[nodiscard]] int tree_last_directory(struct tree *tree, uint64_t inode, uint64_t *ret);
/* -ESTALE: the inode no longer exists. */
[[nodiscard]] int tree_attr(struct tree *tree, uint64_t inode, struct tree_attr *ret);

enum tree_set {
	TREE_SET_MODE = 1,
	TREE_SET_UID = 2,
	TREE_SET_GID = 4,
	TREE_SET_SIZE = 8,
	TREE_SET_ATIME = 16,
	TREE_SET_MTIME = 32,
	TREE_DROP_SETID = 64, /* clear set-id bits and capabilities */
};

/* Copies the attributes selected by SET from WANTED. */
[[nodiscard]] int tree_set(struct tree *tree, uint64_t inode, unsigned set,
			   const struct tree_attr *wanted, struct tree_attr *ret);

/*
 * Calls FN for the entries after position AFTER (0: all) until it returns false. Positions remain
 * valid however the directory changes.
 */
typedef bool tree_list_fn(void *arg, const char *name, uint64_t inode, uint32_t mode,
			  uint64_t position);
[[nodiscard]] int tree_list(struct tree *tree, uint64_t directory, uint64_t after, tree_list_fn *fn,
			    void *arg);

struct tree_new {
	uint64_t parent;
	const char *name; /* nullptr for O_TMPFILE */
	uint32_t mode, uid, gid, device;
	uint32_t umask;          /* ignored if the parent has a default ACL */
	const char *target;      /* of a symbolic link, else nullptr */
	const int64_t *mtime_ns; /* nullptr: now */
	bool replaces;           /* it takes the place of a file that has NAME, atomically */
};

/* Creates a file of any type. It may inherit its group and set-gid bit. -EEXIST. */
[[nodiscard]] int tree_make(struct tree *tree, const struct tree_new *wanted,
			    struct tree_attr *ret);
/* Adds a hard link. -EEXIST, -EMLINK; -EPERM for a directory. */
[[nodiscard]] int tree_link(struct tree *tree, uint64_t inode, uint64_t parent, const char *name,
			    struct tree_attr *ret);
/* Likewise, and atomically replaces an existing entry for another file. */
[[nodiscard]] int tree_link_over(struct tree *tree, uint64_t inode, uint64_t parent,
				 const char *name);
/* As unlink(2) and rmdir(2). An open inode survives until its last tree_release(). */
[[nodiscard]] int tree_unlink(struct tree *tree, uint64_t parent, const char *name);
[[nodiscard]] int tree_rmdir(struct tree *tree, uint64_t parent, const char *name);
/* FLAGS are those of renameat2(2). */
[[nodiscard]] int tree_rename(struct tree *tree, uint64_t from_parent, const char *from,
			      uint64_t to_parent, const char *to, unsigned flags);
/* Appends the target to RET. -EINVAL: INODE is not a symbolic link. */
[[nodiscard]] int tree_readlink(struct tree *tree, uint64_t inode, struct buf *ret);

/* ---- Contents ------------------------------------------------------------------------------- */

/* The clock that stamps changes. By a finer one, later changes would look older. */
int64_t tree_now_ns(const struct tree *tree);
/* Whether a read updates the access time: unless STRICT, once after a change and once a day. */
bool tree_access_counts(struct tree *tree, uint64_t inode, bool strict);
/* Sets the access time lazily. A crash may lose it. */
void tree_accessed(struct tree *tree, uint64_t inode);

/* Open and close. Closing writes back a file that was truncated to zero while it was open. */
[[nodiscard]] int tree_hold(struct tree *tree, uint64_t inode);
void tree_release(struct tree *tree, uint64_t inode);

/* Reads SIZE bytes of an open file. Fails if it has fewer, or they are not on this disk. */
[[nodiscard]] int tree_peek(struct tree *tree, uint64_t inode, void *data, size_t size,
			    uint64_t offset);
/* The count is short only at the end of the file. */
[[nodiscard]] int tree_read(struct tree *tree, uint64_t inode, void *data, size_t size,
			    uint64_t offset, size_t *ret);

enum tree_write {
	TREE_KEEP_SETID = 1, /* the caller is privileged */
	TREE_WRITEBACK =
		2, /* the kernel has already accepted the bytes, so they may exceed the quota */
};

/* Writes all or nothing. Durable after tree_sync() or the flush interval. -EFBIG, -ENOSPC. */
[[nodiscard]] int tree_write(struct tree *tree, uint64_t inode, const void *data, size_t size,
			     uint64_t offset, unsigned flags);
/* copy_file_range(2); clones aligned pages. RET may be short, and is 0 only at the end of FROM. */
[[nodiscard]] int tree_copy(struct tree *tree, uint64_t from, uint64_t from_offset, uint64_t to,
			    uint64_t to_offset, uint64_t size, unsigned flags, uint64_t *ret);
/* Whether tree_write() of SIZE bytes at OFFSET is likely to wait for the disk now. */
bool tree_write_waits(const struct tree *tree, size_t size, uint64_t offset);
/* fallocate(2). Other writes cannot take the space that it grants. */
[[nodiscard]] int tree_allocate(struct tree *tree, uint64_t inode, int mode, uint64_t offset,
				uint64_t size);

constexpr int TREE_EXTENTS_MAX = 64;

struct tree_extents {
	struct tree_extent {
		struct engine_segment *segment;
		uint64_t offset, size; /* in the segment */
	} items[TREE_EXTENTS_MAX];
	size_t count;
	uint64_t next; /* the file offset of the next chunk */
};

/* Where the logged data of the file's chunk at OFFSET lies. A hint, since the data may move. */
[[nodiscard]] int tree_extents(struct tree *tree, uint64_t inode, uint64_t offset,
			       struct tree_extents *ret);
/* SEEK_DATA and SEEK_HOLE. -ENXIO. */
[[nodiscard]] int tree_seek(struct tree *tree, uint64_t inode, uint64_t offset, int whence,
			    uint64_t *ret);

/* Whether the next creation checks the disk, and so may wait for the collector. */
bool tree_make_waits(const struct tree *tree);
/* Whether a write of 1 MiB would fail for lack of space. Collects no garbage. */
bool tree_is_full(struct tree *tree);
/* If the followers of a leader lack that space, RET names them. Otherwise it stays as it is. */
void tree_explain_full(struct tree *tree, struct reterr *ret);

/* Writes that have been acknowledged but are not in the log yet. */
struct tree_dirty {
	uint64_t files;  /* 0 if and only if the log has every write */
	uint64_t bytes;  /* in whole pages */
	uint64_t age_ms; /* of the oldest write */
};

/* Takes constant time, and never waits for I/O. Call it before asking the engine what is pending. */
void tree_dirty(struct tree *tree, struct tree_dirty *ret);

/* Writes back all dirty files to the engine, without waiting for durability. */
[[nodiscard]] int tree_flush(struct tree *tree);

struct remote_caller;
/* fsync(2): makes INODE and all earlier transactions durable. For CALLER see engine_commit_for(). */
[[nodiscard]] int tree_sync(struct tree *tree, uint64_t inode, const struct remote_caller *caller,
			    struct reterr *err);
/* Likewise for at least all closed files, also if their tree_release() is still to come. */
[[nodiscard]] int tree_sync_closed(struct tree *tree, const struct remote_caller *caller,
				   struct reterr *err);
/* Likewise for all files in DIRECTORY. */
[[nodiscard]] int tree_sync_files(struct tree *tree, uint64_t directory,
				  const struct remote_caller *caller, struct reterr *err);

/* Writes the memtable to a run if that is due, or if ALWAYS. Also runs in the background. */
[[nodiscard]] int tree_checkpoint(struct tree *tree, bool always);

/*
 * Has the collector thread write back and checkpoint what this mount has changed, while commits can
 * still reach a bucket or a majority. Waits for that until CALLER aborts. Failures are reported.
 */
void tree_prepare_stop(struct tree *tree, const struct remote_caller *caller);

/* Collects garbage if that is worthwhile, or if ALWAYS. Also runs in the background. */
[[nodiscard]] int tree_collect(struct tree *tree, bool always);
/* Rewrites every segment that has a dead byte, and no damaged live one. -EBUSY some have stayed. */
[[nodiscard]] int tree_collect_all(struct tree *tree);

struct tree_usage {
	uint64_t files, snapshots;
	uint64_t live; /* data and metadata of files and snapshots; shared bytes count once */
	uint64_t only_snapshots; /* the part of LIVE that deleting all snapshots would free */
	uint64_t garbage;        /* the rest of the tree's segments */
	uint64_t promised;       /* granted by tree_allocate(), and not written yet */
};

/*
 * Scans only a small tree. In a large one, the bytes are estimates from the last census.
 * -EREMOTE: a small tree of an earlier version, whose scan would have to wait for the bucket.
 */
[[nodiscard]] int tree_usage(struct tree *tree, struct tree_usage *ret);
/* The bytes of the segments that are not the tree's, and so hold atoms. */
uint64_t tree_other_segments_size(struct tree *tree);
/* Whether the tree's metadata names SEGMENT as its data, log or run. Does no I/O. */
bool tree_names_segment(struct tree *tree, struct engine_segment *segment);

struct tree_estimate {
	uint64_t live, garbage;
	uint64_t freed, copied;
	uint64_t download; /* the evicted bytes of the segments from which it copies */
	uint64_t blocked_segments,
		blocked; /* segments with damaged live bytes, and their garbage */
};

/* Computes what tree_collect() with ALWAYS, or tree_collect_all(), would do. Writes nothing. */
[[nodiscard]] int tree_estimate(struct tree *tree, bool all, struct tree_estimate *ret);

struct tree_progress {
	bool running;
	uint64_t copied, total;      /* bytes, of the current or last collection */
	uint64_t collections, freed; /* since the open */
};

/* Takes no lock. */
void tree_progress(struct tree *tree, struct tree_progress *ret);
/* Waits for one attempt at a running or due checkpoint or collection, unless CALLER aborts. */
void tree_await_collection(struct tree *tree, const struct remote_caller *caller);

/* Calls FN for each name in each directory, until FN returns false. */
typedef bool tree_name_fn(void *arg, const char *name, uint64_t inode);
[[nodiscard]] int tree_all_names(struct tree *tree, tree_name_fn *fn, void *arg);

/* ---- The quota ------------------------------------------------------------------------------- */

/*
 * Beyond LIMIT bytes (0: none), calls that allocate data fail with -EDQUOT, and so do the engine's
 * appends of atoms. The first such call scans the inodes. One caller at a time; nothing is stored.
 */
void tree_set_quota(struct tree *tree, uint64_t limit);

struct tree_quota {
	uint64_t limit, used; /* USED may exceed LIMIT */
};

/* -ENODATA: there is no quota. -EREMOTE: counting would have to wait for the cloud. */
[[nodiscard]] int tree_quota(struct tree *tree, struct tree_quota *ret);
/* -EDQUOT unless SIZE more bytes fit now. Reserves nothing, and also works on a follower. */
[[nodiscard]] int tree_check_quota(struct tree *tree, uint64_t size);
/*
 * For a long job that undoes itself on an error: -ENOSPC unless the disk has SIZE bytes, and a
 * margin for other writers. May collect garbage, and reserves nothing. Undo snapshots count towards
 * the margin, but none is deleted: the job may be reading one.
 */
[[nodiscard]] int tree_check_margin(struct tree *tree, uint64_t size);

/* ---- Corruption ------------------------------------------------------------------------------ */

/* Appends one relative path of INODE, without a NUL. May scan all entries. -ENOENT: unlinked. */
[[nodiscard]] int tree_path(struct tree *tree, uint64_t inode, struct buf *ret);
/*
 * Describes, a line each, losses that checksums do not reveal: an incomplete log, a follower without
 * a whole state, or files whose data a repair has truncated. An error means "unknown".
 */
[[nodiscard]] int tree_lost(struct tree *tree, struct buf *ret);
/*
 * Makes the visible state of a damaged tree permanent, and moves the rest to lost+found/.
 * Returns 1, or 0 if the tree is intact. Needs exclusive use of TREE, which must be closed next.
 */
[[nodiscard]] int tree_accept_loss(struct tree *tree, struct reterr *err);

/* ---- Snapshots ------------------------------------------------------------------------------ */

constexpr int TREE_SNAPSHOTS_MAX = 1 << 15;

struct tree_snapshot {
	uint64_t number; /* never reused */
	int64_t time_ns;
	int64_t stamp_ns; /* by the retention clock (aging.h); TIME_NS if none is stored */
	char name[TREE_NAME_MAX + 1];
	bool scheduled; /* made by the schedule, which may also delete it */
	bool undo;      /* scheduled, and deleted when space is short: see undo.h */
	bool rescue;    /* undo, and taken by format 8 just before a deletion */
};

constexpr int SNAPSHOT_DATED_SIZE = 48;
/* Writes the name of an automatic snapshot: a short PREFIX, and the date in UTC. -EOVERFLOW. */
[[nodiscard]] int tree_snapshot_date(const char *prefix, int64_t seconds,
				     char ret[static SNAPSHOT_DATED_SIZE]);

/* Snapshots all files as of one instant. -EEXIST, -ENAMETOOLONG, -ENOSPC, -EMLINK. */
[[nodiscard]] int tree_snapshot_make(struct tree *tree, const char *name,
				     struct tree_snapshot *ret);
/* -ENOENT. */
[[nodiscard]] int tree_snapshot_remove(struct tree *tree, const char *name);
/* The same pair for the schedule. To the second, a snapshot that a user made does not exist. */
[[nodiscard]] int tree_snapshot_make_scheduled(struct tree *tree, const char *name,
					       struct tree_snapshot *ret);
[[nodiscard]] int tree_snapshot_remove_scheduled(struct tree *tree, const char *name);
/* 1 if a file, record or root differs from snapshot NUMBER (0: from nothing) by more than access times. */
[[nodiscard]] int tree_changed_since(struct tree *tree, uint64_t number);
/* Both take constant time. -ENOENT. */
[[nodiscard]] int tree_snapshot_find(struct tree *tree, const char *name,
				     struct tree_snapshot *ret);
size_t tree_snapshot_count(struct tree *tree, int64_t *ret_newest_ns);
int64_t tree_snapshot_oldest_ns(struct tree *tree); /* 0: there is none */
/* Copies at most MAX snapshots, newest first, and returns how many. Does no I/O. */
size_t tree_snapshots_newest(struct tree *tree, struct tree_snapshot *ret, size_t max);
/* Calls FN for each snapshot, oldest first, until it returns false. */
typedef bool tree_snapshot_fn(void *arg, const struct tree_snapshot *snapshot);
[[nodiscard]] int tree_snapshots(struct tree *tree, tree_snapshot_fn *fn, void *arg);
/* Likewise for those with a number above AFTER. */
[[nodiscard]] int tree_snapshots_after(struct tree *tree, uint64_t after, tree_snapshot_fn *fn,
				       void *arg);
/* Opens a snapshot as a read-only tree with the same inode numbers. Close it before TREE. */
[[nodiscard]] int tree_snapshot_open(struct tree *tree, const struct tree_snapshot *snapshot,
				     struct tree **ret);
/* -ESTALE: SNAPSHOT was removed. A read from it is valid only if this returns 0 afterwards. */
[[nodiscard]] int tree_snapshot_check(struct tree *tree, const struct tree_snapshot *snapshot);
/* As tree_copy(), where FROM is in SOURCE: TREE or one of its snapshots. -ESTALE: that was removed. */
[[nodiscard]] int tree_copy_from(struct tree *tree, struct tree *source, uint64_t from,
				 uint64_t from_offset, uint64_t to, uint64_t to_offset,
				 uint64_t size, unsigned flags, uint64_t *ret);

constexpr int TREE_REPORT_MAX = 1 << 30; /* limit on the output of the next three functions */
/*
 * Appends "NUMBER TIME_NS EXCLUSIVE SCHEDULED NAME" and a NUL for each snapshot, oldest first.
 * EXCLUSIVE counts the data bytes to which nothing else refers. SCHEDULED is 2 for undo. Scans all metadata.
 */
[[nodiscard]] int tree_snapshot_list(struct tree *tree, struct buf *ret);
/* The file data that deleting the snapshots for which CHOOSE is true would free. It gets the oldest first. */
[[nodiscard]] int tree_snapshots_exclusive(struct tree *tree, tree_snapshot_fn *choose, void *arg,
					   uint64_t *ret);
/*
 * Appends that size, with records, and a NUL for SET, which is "FIRST-LAST.N.N...". From number FIRST
 * on, N snapshots are alternately chosen and skipped. -ESTALE: the last one chosen is not LAST; -EINVAL.
 */
[[nodiscard]] int tree_snapshot_freed(struct tree *tree, const char *set, struct buf *ret);
/* As tree_snapshot_list(), without a scan: EXCLUSIVE is 0. */
[[nodiscard]] int tree_snapshot_names(struct tree *tree, struct buf *ret);
/*
 * Compares the snapshots with the numbers FROM and TO, where 0 is the present. Appends '+', '-' or
 * 'M', the path and a NUL for each difference. A directory's path ends in '/'. DRAIN, unless nullptr,
 * is called after each, and may empty RET. -ESTALE.
 */
[[nodiscard]] int tree_snapshot_diff(struct tree *tree, uint64_t from, uint64_t to,
				     void (*drain)(void *arg), void *arg, struct buf *ret);
/*
 * Atomically and durably returns all files outside TREE_SPACE to their state in SNAPSHOT. Needs
 * exclusive use of a TREE without background threads or open files. After an error, close it.
 */
[[nodiscard]] int tree_rollback(struct tree *tree, const struct tree_snapshot *snapshot);

/* ---- Extended attributes -------------------------------------------------------------------- */

enum tree_xattr {
	TREE_XATTR_DROP_SETGID = 1 << 8 /* an ACL is set from outside the group */
};

/*
 * As the system calls; FLAGS may include enum tree_xattr. An access ACL and the mode are kept
 * consistent. -EACCES: a default ACL on a non-directory. -EINVAL: a malformed ACL.
 */
[[nodiscard]] int tree_getxattr(struct tree *tree, uint64_t inode, const char *name,
				struct buf *ret);
[[nodiscard]] int tree_setxattr(struct tree *tree, uint64_t inode, const char *name,
				const void *value, size_t size, int flags);
[[nodiscard]] int tree_removexattr(struct tree *tree, uint64_t inode, const char *name);
/* Sets an attribute of TREE_SPACE, of up to 1 KiB, without completing tree_adopt(). */
[[nodiscard]] int tree_set_space_xattr(struct tree *tree, const char *name, struct slice value);
/* Likewise, but logging waits for the next transaction. */
[[nodiscard]] int tree_defer_space_xattr(struct tree *tree, const char *name, struct slice value);
/* Appends each name with its NUL. */
[[nodiscard]] int tree_listxattr(struct tree *tree, uint64_t inode, struct buf *ret);

/* ---- Orphans: inodes without a name ---------------------------------------------------------- */

/* If KEEPS, each last unlink leaves an orphan, which only tree_free_orphan() deletes. */
void tree_keep_orphans(struct tree *tree, bool keeps);
/*
 * NUMBER grows whenever a round of those deletions has ended. Unless it is 0, as at first, a write that
 * lacks space waits for such a round.
 */
void tree_note_orphan_round(struct tree *tree, uint64_t number);

enum orphan_kind { ORPHANS_OPEN, ORPHANS_CLOSED }; /* as tree_hold() has counted on this tree */
/* Lists at most MAX orphans of KIND, in ascending order. */
[[nodiscard]] int tree_list_orphans(struct tree *tree, enum orphan_kind kind, size_t max,
				    uint64_t *ret_inodes, size_t *ret_count);
/* Deletes INODE, unless it has a name, is open here, or is gone. */
[[nodiscard]] int tree_free_orphan(struct tree *tree, uint64_t inode);

#endif
