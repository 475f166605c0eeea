/*
 * An ordinary filesystem over the engine's log: files and directories in which any program keeps its data.
 *
 * Each operation appends one small record, a change, to a log, and puts the same items into a sorted table. After a
 * crash the tree is what the first N changes made of it, names and contents, and every change that was acknowledged
 * by tree_sync() is among them. docs/internals/metadata.md has the formats and the reasons.
 *
 * An inode is named by its number, which is never used again. The top directory is TREE_TOP. TREE_SPACE is another one
 * that is always there, and no directory leads to it.
 *
 * Threads: every function may be called from any thread, but for tree_close(). Functions may wait for the disk.
 *
 * Errors are -errno; the engine's own, and those of the system calls that the functions stand for. -EROFS: the store is
 * read-only, or the tree is damaged.
 */
#ifndef PROTOFS_TREE_TREE_H
#define PROTOFS_TREE_TREE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"

struct engine;
struct uuid;
struct tree;

enum {
	TREE_TOP = 1,
	TREE_NAME_MAX = 255,
	TREE_XATTR_MAX = 64 << 10, /* bytes of an extended attribute */
};

/* Inode numbers are below it. */
#define TREE_INODE_MAX ((uint64_t)1 << 45)
/* The directory of the small files of space/. Stores that are older than it have given all low numbers to other files. */
#define TREE_SPACE (TREE_INODE_MAX - 1)

struct tree_attr {
	uint64_t inode;
	uint32_t mode, links, uid, gid, device;
	uint64_t size;
	uint64_t stored; /* bytes of data that are kept */
	int64_t atime_ns, mtime_ns, ctime_ns, birth_ns;
	bool settled; /* false: some of it is in memory only, and STORED a guess */
};

struct tree_options {
	uint32_t uid, gid;  /* of a new tree's top directory */
	bool no_flusher;    /* nothing goes to the log but by a call: for tests */
	uint64_t data_size; /* of a segment of data; 0: a share of the disk. For tests, too */
	/*
	 * Another member of a cluster writes the log, and its segments are copied to this engine. The tree is read-only, and
	 * tree_follow() shows what has come.
	 */
	bool follows;
	/* Other members may have written its segments, and the newest bytes may be lost with one of them. */
	bool member;
	/* Neither a cloud nor another member could mend a damaged log. So tree_close() makes a checkpoint, which waits for nobody. */
	bool only_copy;
	uint64_t term; /* of the member that writes: a later writer has a greater one */
	/* Told of each failure that no caller waits for, from any thread, no lock held. */
	void (*report)(void *arg, const struct reterr *event);
	void *arg;
};

/*
 * Opens the tree of E (borrowed until tree_close), which has one as soon as something is changed in it. -EBADMSG its
 * log is damaged: ERR says where.
 */
MUST_CHECK int tree_open(struct engine *e, const struct tree_options *options, struct reterr *err,
			 struct tree **ret);
/* Its log cannot be read to the end, so what is not there may have been. If no name is left, the top directory gives -EIO. */
bool tree_is_damaged(const struct tree *tree);
/*
 * It counts as damaged only because the cloud did not give its log when it was opened. Nothing need be lost, so an older state must
 * not pass for the newest one: tree_lookup(), tree_list() and tree_snapshots() fail with -EIO. It has no file, and stays so: open
 * another one when the cloud is back.
 */
bool tree_log_is_away(const struct tree *tree);
/* Gives the engine everything that was written, and frees TREE (accepts NULL) also when that fails. */
int tree_close(struct tree *tree, struct reterr *err);

/*
 * Of a tree that FOLLOWS: applies the changes that have come to its log, and returns 0. -EAGAIN nothing new counts yet.
 * Segments may come in pieces and in any order. What is shown is always what the first N changes made of the tree.
 *
 * If another member was elected, it may have voided the last changes that were shown. Their effects are then gone. So
 * after 0, whoever keeps names, attributes or bytes asks for them again, and a file that is open may be -ESTALE.
 *
 * Call it when bytes have come, and right after a segment was removed. One that the writer has removed may be removed here as soon
 * as all bytes have come that the writer had by then. Reads go on meanwhile. Nothing is ever written. Other errors: the log
 * cannot be read or is damaged; what was shown before stays.
 */
MUST_CHECK int tree_follow(struct tree *tree, struct reterr *err);

/* Whether names and attributes may have to come from the cloud, so that a look at them can take long. */
bool tree_may_wait_for_cloud(struct tree *tree);

/* ---- Restored trees ------------------------------------------------------------------------- */

/* Whether this store has a log of its own. Until its first change it has none, and shows what restored segments hold. */
bool tree_has_own_log(const struct tree *tree);

/* Opens a second tree of the same engine, in which only restored segments count. It is read-only, and reports nothing. */
MUST_CHECK int tree_open_restored(struct tree *tree, struct tree **ret);
/*
 * TREE shows from now on what RESTORED shows, which must be closed next. Whoever keeps names, attributes or bytes asks for them
 * again. -EBUSY TREE has a log of its own, or a file was written to.
 */
MUST_CHECK int tree_replace(struct tree *tree, struct tree *restored);

/* ---- Files of earlier versions -------------------------------------------------------------- */

/* Whether the small files of space/ are in TREE_SPACE. Always true if the tree FOLLOWS: the writer adopts them. */
bool tree_has_space(struct tree *tree);

struct engine_segment;
/* A file whose SIZE bytes lie in SEGMENT already, from OFFSET on. */
struct tree_adopted {
	const char *name;
	uint32_t mode, uid, gid;
	int64_t mtime_ns;
	struct engine_segment *segment;
	uint64_t offset, size;
};

/*
 * Makes a file in TREE_SPACE of each of FILES, unless its name is there already, and copies no byte. Then tree_has_space() is
 * true. The files stay in memory until the next change, so a store that is only read is not changed.
 */
MUST_CHECK int tree_adopt(struct tree *tree, const struct tree_adopted *files, size_t count);
/* Gives the log the adopted files without another change. The next tree_sync() makes them durable. */
MUST_CHECK int tree_log_adopted(struct tree *tree);

/* ---- Names and attributes ------------------------------------------------------------------- */

/* -ENOENT, -ENOTDIR, -ENAMETOOLONG. */
MUST_CHECK int tree_lookup(struct tree *tree, uint64_t directory, const char *name,
			   struct tree_attr *ret);
/* The directory's own, if it is the top. */
MUST_CHECK int tree_parent(struct tree *tree, uint64_t directory, uint64_t *ret);
/* -ESTALE there is no such inode any more. */
MUST_CHECK int tree_attr(struct tree *tree, uint64_t inode, struct tree_attr *ret);

enum tree_set {
	TREE_SET_MODE = 1,
	TREE_SET_UID = 2,
	TREE_SET_GID = 4,
	TREE_SET_SIZE = 8,
	TREE_SET_ATIME = 16,
	TREE_SET_MTIME = 32,
	TREE_DROP_SETID = 64, /* the set-id bits go, as for who has no privilege */
};

/* Sets what SET says, of WANTED. */
MUST_CHECK int tree_set(struct tree *tree, uint64_t inode, unsigned set,
			const struct tree_attr *wanted, struct tree_attr *ret);

/*
 * Calls FN for the names of DIRECTORY behind the position AFTER (0: all), until it returns false. Positions stay what
 * they are whatever happens to the directory.
 */
typedef bool tree_list_fn(void *arg, const char *name, uint64_t inode, uint32_t mode,
			  uint64_t position);
MUST_CHECK int tree_list(struct tree *tree, uint64_t directory, uint64_t after, tree_list_fn *fn,
			 void *arg);

struct tree_new {
	uint64_t parent;
	const char *
		name; /* NULL: of a file (O_TMPFILE), which goes if it is released without having got one */
	uint32_t mode, uid, gid, device;
	uint32_t umask;     /* has no effect where the parent has a default ACL */
	const char *target; /* of a symbolic link, else NULL */
};

/* Makes what its mode says, and a name for it. A group and a set-gid bit may come from the parent. -EEXIST. */
MUST_CHECK int tree_make(struct tree *tree, const struct tree_new *wanted, struct tree_attr *ret);
/* Another name for INODE. -EEXIST, -EPERM a directory, -EMLINK. */
MUST_CHECK int tree_link(struct tree *tree, uint64_t inode, uint64_t parent, const char *name,
			 struct tree_attr *ret);
/* The same for a file without a name. Another one that has this name loses it, as by a rename. */
MUST_CHECK int tree_link_over(struct tree *tree, uint64_t inode, uint64_t parent, const char *name);
/* -ENOENT, -EISDIR; -ENOTDIR, -ENOTEMPTY for tree_rmdir(). What is open stays until tree_release(). */
MUST_CHECK int tree_unlink(struct tree *tree, uint64_t parent, const char *name);
MUST_CHECK int tree_rmdir(struct tree *tree, uint64_t parent, const char *name);
/* FLAGS are renameat2(2)'s. */
MUST_CHECK int tree_rename(struct tree *tree, uint64_t from_parent, const char *from,
			   uint64_t to_parent, const char *to, unsigned flags);
/* Appends the target of a symbolic link. -EINVAL INODE is none. */
MUST_CHECK int tree_readlink(struct tree *tree, uint64_t inode, struct buf *ret);

/* ---- Contents ------------------------------------------------------------------------------- */

/*
 * Whether a read of INODE changes its access time. As Linux does by default (relatime), it does if nobody has read since the
 * last change, or for a day.
 */
bool tree_access_counts(struct tree *tree, uint64_t inode);
/* It was read now. Makes nobody write to the disk: a crash may take that back. */
void tree_accessed(struct tree *tree, uint64_t inode);

/* INODE stays, even without a name, until it was released as often as it was held. */
MUST_CHECK int tree_hold(struct tree *tree, uint64_t inode);
void tree_release(struct tree *tree, uint64_t inode);

/* Fewer than SIZE bytes only at the end. */
MUST_CHECK int tree_read(struct tree *tree, uint64_t inode, void *data, size_t size,
			 uint64_t offset, size_t *ret);

enum tree_write {
	TREE_KEEP_SETID = 1 /* the writer may write to a set-id program */
};

/* All or nothing. In memory until tree_sync(), or for about a second. -EFBIG, -ENOSPC. */
MUST_CHECK int tree_write(struct tree *tree, uint64_t inode, const void *data, size_t size,
			  uint64_t offset, unsigned flags);
/*
 * copy_file_range(2): bytes of FROM become bytes of TO, without being copied if they are whole pages at whole pages. RET is how many
 * were copied: perhaps not all, and 0 only at the end of FROM.
 */
MUST_CHECK int tree_copy(struct tree *tree, uint64_t from, uint64_t from_offset, uint64_t to,
			 uint64_t to_offset, uint64_t size, unsigned flags, uint64_t *ret);
/* Whether tree_write() of SIZE bytes is likely to wait for the disk now. */
bool tree_write_waits(const struct tree *tree, size_t size);
/* What fallocate(2) does with MODE. */
MUST_CHECK int tree_allocate(struct tree *tree, uint64_t inode, int mode, uint64_t offset,
			     uint64_t size);
/* SEEK_DATA and SEEK_HOLE. -ENXIO. */
MUST_CHECK int tree_seek(struct tree *tree, uint64_t inode, uint64_t offset, int whence,
			 uint64_t *ret);

/* Whether a write of 1 MiB would fail for lack of space. Collects no garbage. */
bool tree_is_full(struct tree *tree);

/* Writes that have been acknowledged but are not in the log yet. */
struct tree_dirty {
	uint64_t files;  /* 0 if and only if the log has every write */
	uint64_t bytes;  /* in whole pages */
	uint64_t age_ms; /* of the oldest write */
};

/* Takes constant time, and never waits for I/O. Call it before asking the engine what is pending. */
void tree_dirty(struct tree *tree, struct tree_dirty *ret);

/* The engine has everything that was written, in memory or on disk. */
MUST_CHECK int tree_flush(struct tree *tree);

struct remote_caller;
/*
 * All of INODE, its names and everything that was changed before it are durable on return, at the level that the engine
 * keeps. CALLER as in engine_commit_for().
 */
MUST_CHECK int tree_sync(struct tree *tree, uint64_t inode, const struct remote_caller *caller,
			 struct reterr *err);
/* The same for all files that have a name in DIRECTORY. */
MUST_CHECK int tree_sync_files(struct tree *tree, uint64_t directory,
			       const struct remote_caller *caller, struct reterr *err);

/*
 * Writes items that are in memory to the disk in order, so that a mount need not make them again, if they are many, or ALWAYS.
 * The tree does it by itself; others go on meanwhile.
 */
MUST_CHECK int tree_checkpoint(struct tree *tree, bool always);

/*
 * Gives back space that nothing needs any more, if that is much, or ALWAYS. The tree does it by itself; others go on
 * meanwhile.
 */
MUST_CHECK int tree_sweep(struct tree *tree, bool always);
/* Waits for the checkpoint or sweep that runs or is due, or until CALLER is gone. One that fails is not waited for again. */
void tree_await_sweep(struct tree *tree, const struct remote_caller *caller);

/* Calls FN for each name in each directory, until FN returns false. */
typedef bool tree_name_fn(void *arg, const char *name, uint64_t inode);
MUST_CHECK int tree_all_names(struct tree *tree, tree_name_fn *fn, void *arg);

/* ---- Damage --------------------------------------------------------------------------------- */

/* Appends a path of INODE from the top directory, without a NUL. -ENOENT it has no name. Looks through all names. */
MUST_CHECK int tree_path(struct tree *tree, uint64_t inode, struct buf *ret);
/*
 * Says which files have bytes of SEGMENT between FROM and TO, for people: appends "'PATH', from byte N on" and a NUL for each, 64 at
 * most.
 */
MUST_CHECK int tree_owners(struct tree *tree, const struct uuid *segment, uint64_t from,
			   uint64_t to, struct buf *ret);
/*
 * Appends lines for people about what no checksum shows: a log that cannot be read to its end, or files with bytes that a repair
 * has cut off. It names up to 64 files for each segment, and as many as RET has room for. An error means that nobody knows: the
 * disk or the cloud does not give the log, for example.
 */
MUST_CHECK int tree_lost(struct tree *tree, struct buf *ret);
/*
 * What a damaged tree shows is all that it has from now on; 1. 0: it is not damaged. The rest of its log is removed, with the data
 * that only this rest needs. Nobody else may use TREE, and it must be closed next.
 */
MUST_CHECK int tree_accept_loss(struct tree *tree, struct reterr *err);

/* ---- Snapshots ------------------------------------------------------------------------------ */

struct tree_snapshot {
	uint64_t number; /* never used again */
	int64_t time_ns;
	char name[TREE_NAME_MAX + 1];
};

/* Keeps the present state of all files, with what was written to them, under NAME. -EEXIST, -ENAMETOOLONG, -ENOSPC. */
MUST_CHECK int tree_snapshot_make(struct tree *tree, const char *name, struct tree_snapshot *ret);
/* Gives it up. -ENOENT. */
MUST_CHECK int tree_snapshot_remove(struct tree *tree, const char *name);
/* Calls FN for each, the oldest first, until it returns false. */
typedef bool tree_snapshot_fn(void *arg, const struct tree_snapshot *snapshot);
MUST_CHECK int tree_snapshots(struct tree *tree, tree_snapshot_fn *fn, void *arg);
/*
 * The tree as it was then, for all functions that only read. It is read-only, and must be closed before TREE. The inodes have the
 * numbers that they have in TREE.
 */
MUST_CHECK int tree_snapshot_open(struct tree *tree, const struct tree_snapshot *snapshot,
				  struct tree **ret);
/* -ESTALE: TREE has SNAPSHOT no more. What was read from a snapshot's tree is right only if this returns 0 afterwards. */
MUST_CHECK int tree_snapshot_check(struct tree *tree, const struct tree_snapshot *snapshot);

/* ---- Extended attributes -------------------------------------------------------------------- */

enum tree_xattr {
	TREE_XATTR_DROP_SETGID =
		1 << 8 /* if it is an ACL: who sets it may not give away the group's rights */
};

/*
 * -ENODATA, -E2BIG, -EEXIST; FLAGS are setxattr(2)'s, and those above. ACLs and modes follow each other. -EACCES a default ACL
 * of what is no directory; -EINVAL an ACL that is none.
 */
MUST_CHECK int tree_getxattr(struct tree *tree, uint64_t inode, const char *name, struct buf *ret);
MUST_CHECK int tree_setxattr(struct tree *tree, uint64_t inode, const char *name, const void *value,
			     size_t size, int flags);
MUST_CHECK int tree_removexattr(struct tree *tree, uint64_t inode, const char *name);
/* Appends each name with its NUL. */
MUST_CHECK int tree_listxattr(struct tree *tree, uint64_t inode, struct buf *ret);

#endif
