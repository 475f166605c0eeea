/*
 * How to write a view: the code behind one kind of file or directory of the mount.
 *
 * The core finds the view of a request by the bits of the node id, calls one operation of it, and sends the reply. An operation
 * returns its results in its last arguments, and errors as -errno. It never replies itself, and never sees libfuse.
 *
 * The thread that receives requests also runs the operations. Before an operation may wait, for the disk, a lock or anything
 * else, it calls request_block(). Another thread then receives the next requests. From that moment on, a caller that is killed gets
 * EINTR at once; the operation still finishes its work, and its result is dropped.
 *
 * An operation can be NULL. Its comment says what the core answers then.
 */
#ifndef PROTOFS_FS_CORE_VIEW_H
#define PROTOFS_FS_CORE_VIEW_H

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

#include <protofs/remote.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "fs/core/node.h"
#include "fs/fs.h"
#include "fs/fuse/interrupt.h"

struct engine;
struct engine_segment;
struct engine_segment_info;
struct handle_list;

/* ---- A call --------------------------------------------------------------------------------- */

/* One request on its way through a view. Valid until the operation returns. */
struct fs_request {
	struct fs *fs;
	struct engine *engine;
	uint64_t id;       /* the node that the operation is about */
	struct node *node; /* the node with a reference, if it is an allocated one; else NULL */
	uid_t uid;         /* the caller's */
	gid_t gid;
	pid_t pid; /* a thread's id: see request_process() */
	mode_t umask;
	/*
	 * The reason of an error, for .ctl/errors. Set it with reterr_set(&call->err, ...) if the errno does not explain itself,
	 * and pass it to the engine. EIO, EBADMSG and ENOSPC are recorded in any case.
	 */
	struct reterr err;

	/* The core's own. */
	struct fuse_req *req;
	struct interrupt_wait wait;
	bool reply_lost; /* the caller got EINTR, so the kernel does not know the result */
};

/*
 * Call this before the operation may wait, and before it takes locks. This function and the next two differ in which callers a
 * signal interrupts (enum interrupt_mode). If an operation calls several of them, the first one counts.
 */
void request_block(struct fs_request *request);

/*
 * The same for an operation that must not be done twice, such as a write or a rename. A caller that gets EINTR may try again, so
 * only one that is known to be dying gets it.
 */
void request_leave(struct fs_request *request);

/* The same for an operation whose purpose is to wait: any signal to the caller ends it. */
void request_wait(struct fs_request *request);

/* Like request_block(), for a command: Ctrl-C also ends it if the caller handles the signal, as a shell does. */
void request_block_cancellable(struct fs_request *request);

/*
 * Call this when the operation does not need the data of the request any more, and may wait for long. The memory of the request
 * is then used for others.
 */
void request_taken(struct fs_request *request);

/* True if the caller has got EINTR. An operation can then stop early. */
bool request_interrupted(const struct fs_request *request);

/* -EROFS on a follower of a cluster, with a reason that names the writer. */
MUST_CHECK int request_check_writer(struct fs_request *request);

/* Whether the caller is in the group GID. */
bool request_in_group(const struct fs_request *request, gid_t gid);

/* The caller, for waits for the cloud: they end with -EINTR when it is killed. Valid as long as REQUEST. */
struct remote_caller request_caller(struct fs_request *request);

/* The process id of the caller. -ESRCH it has ended, or cannot be seen from here. */
MUST_CHECK int request_process(const struct fs_request *request, pid_t *ret);

/* ---- What operations return ----------------------------------------------------------------- */

/* For how many seconds the kernel may answer by itself. */
#define FS_FOREVER 86400.0 /* for what changes only by requests of the kernel */
#define FS_NEVER 0.0
/* For directories whose times the daemon changes. Each path leads through them, so 0 would cost a request for each. */
#define FS_BRIEFLY 0.02

struct entry {
	uint64_t id; /* 0 with an entry_timeout: there is no such name, and the kernel may remember that */
	double entry_timeout;
	double attr_timeout;
	struct stat attr;      /* begin with attr_file() or attr_directory() */
	struct timespec birth; /* zero if unknown */
	uint32_t generation; /* in the tree and its snapshots: distinguishes files that have had the same id */
};

/* How the kernel treats an open file or directory. Zeroed by the core. */
struct opened {
	uint64_t handle; /* for the view: a number, or a pointer that RELEASE frees */
	bool direct_io; /* the kernel caches nothing, and allows no shared mmap. Files of size 0 can be read */
	bool keep_cache;    /* what the kernel has cached is still true */
	bool cache_readdir; /* directories: the kernel may keep the listing */
	bool flushless;     /* the kernel need not send FLUSH when the file is closed */
};

/* Whether open(2) with FLAGS may change the file. O_TRUNC does, also with O_RDONLY. */
static inline bool open_changes(int flags)
{
	return (flags & O_ACCMODE) != O_RDONLY || (flags & O_TRUNC);
}

/* What SETATTR changes, in `valid`. */
enum set_flags {
	SET_MODE = 1 << 0,
	SET_UID = 1 << 1,
	SET_GID = 1 << 2,
	SET_SIZE = 1 << 3,
	SET_ATIME = 1 << 4,
	SET_MTIME = 1 << 5,
};

struct setting {
	unsigned valid;   /* of enum set_flags */
	struct stat attr; /* "now" has been replaced by the time */
};

/* The reply to READDIR; see listing_add(). */
struct listing;

/*
 * Adds NAME. NEXT is the offset with which a later READDIR goes on behind this name: above 0, and the same as long as the
 * directory is open. Returns false if NAME does not fit; the operation then returns 0. ENTRY needs its id and the type in
 * attr.st_mode, and all the rest only if listing_wants_attr().
 */
MUST_CHECK bool listing_add(struct listing *listing, const char *name, const struct entry *entry,
			    uint64_t next);
bool listing_wants_attr(const struct listing *listing);

/* ---- The view ------------------------------------------------------------------------------- */

struct view {
	const char *name; /* for messages */

	/* Every view must have it. HANDLE is that of the open file, or NULL. */
	int (*getattr)(struct fs_request *request, const uint64_t *handle, struct entry *ret);
	/* NULL: EROFS if `read_only`, else EPERM. */
	int (*setattr)(struct fs_request *request, const uint64_t *handle,
		       const struct setting *setting, struct entry *ret);

	/*
	 * ---- Directories. If lookup is NULL: ENOTDIR. If an operation that changes something is NULL: EROFS if
	 * `read_only`, else EPERM.
	 */
	int (*lookup)(struct fs_request *request, const char *name, struct entry *ret);
	int (*opendir)(struct fs_request *request, struct opened *ret); /* NULL: 0, no handle */
	int (*readdir)(struct fs_request *request, uint64_t handle, uint64_t offset,
		       struct listing *listing); /* "." and ".." included, or not */
	void (*releasedir)(struct fs_request *request, uint64_t handle);
	int (*fsyncdir)(struct fs_request *request); /* NULL: commits everything */
	/* Makes and opens a file. FLAGS are open(2)'s. NAME is NULL for O_TMPFILE, if the view has UNNAMED files. */
	int (*create)(struct fs_request *request, const char *name, mode_t mode, int flags,
		      struct entry *ret, struct opened *ret_opened);
	/* MODE has a type: of a file, unless the view has SPECIAL_FILES. */
	int (*mknod)(struct fs_request *request, const char *name, mode_t mode, dev_t device,
		     struct entry *ret);
	int (*mkdir)(struct fs_request *request, const char *name, mode_t mode, struct entry *ret);
	int (*unlink)(struct fs_request *request, const char *name);
	int (*rmdir)(struct fs_request *request, const char *name);
	int (*symlink)(struct fs_request *request, const char *name, const char *target,
		       struct entry *ret);
	/* Another name for the node ID. NULL: no file has two. */
	int (*link)(struct fs_request *request, uint64_t id, const char *name, struct entry *ret);
	/* Within one directory; between two the core answers EXDEV. FLAGS are renameat2(2)'s. */
	int (*rename)(struct fs_request *request, const char *from, const char *to, unsigned flags);
	/* The same, also between directories: TO becomes a name in DIRECTORY. Takes the place of RENAME. */
	int (*move)(struct fs_request *request, const char *from, uint64_t directory,
		    const char *to, unsigned flags);

	/* ---- Files */
	int (*open)(struct fs_request *request, int flags, struct opened *ret);
	/*
	 * Fills DATA, or lets RET point to bytes that stay valid until RELEASE. RET's size is less than SIZE only at the end of
	 * the file. FLAGS are those of the open file, whose O_DIRECT can change.
	 */
	int (*read)(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
		    uint64_t offset, struct slice *ret);
	/* For allocated nodes and ordinary files: whether READ may have to wait for the cloud. NULL: never. */
	bool (*is_remote)(struct fs_request *request);
	/* Writes all of it or nothing. NULL: EROFS. */
	int (*write)(struct fs_request *request, uint64_t handle, int flags, const void *data,
		     size_t size, uint64_t offset);
	int (*flush)(struct fs_request *request, uint64_t handle); /* NULL: 0 */
	int (*fsync)(struct fs_request *request, uint64_t handle); /* NULL: commits everything */
	/* NULL: 0. REQUEST has no caller: uid, gid and pid are 0. Must not commit, since nobody waits for it. */
	void (*release)(struct fs_request *request, uint64_t handle, int flags);
	/*
	 * A member of a cluster has another role, and the view has started anew: whether a file or directory that was opened with
	 * FLAGS goes on with its handle. REQUEST is as for RELEASE. NULL: it does if the view has nothing to release.
	 */
	bool (*resume)(struct fs_request *request, int flags);
	int (*allocate)(struct fs_request *request, int mode, uint64_t offset,
			uint64_t size); /* fallocate(2). NULL: EOPNOTSUPP */
	/* SEEK_DATA and SEEK_HOLE. NULL: EINVAL, and tools read all of it */
	int (*seek)(struct fs_request *request, uint64_t offset, int whence, uint64_t *ret);
	/*
	 * copy_file_range(2) to the node TO, which may be of another view. RET: how many bytes. NULL or EXDEV: the kernel reads and
	 * writes.
	 */
	int (*copy)(struct fs_request *request, uint64_t offset, uint64_t to, uint64_t to_offset,
		    uint64_t size, uint64_t *ret);
	/* Symbolic links. RET must hold the whole target. NULL: EINVAL */
	int (*readlink)(struct fs_request *request, struct buf *ret);

	/* ---- Extended attributes. NULL: ENODATA, and an empty list. The core checks the sizes. */
	int (*getxattr)(struct fs_request *request, const char *name, struct buf *ret);
	/* Appends each name with its NUL. */
	int (*listxattr)(struct fs_request *request, struct buf *ret);
	/* NULL: ENOTSUP, but for our own, which are accepted and change nothing. FLAGS are setxattr(2)'s. */
	int (*setxattr)(struct fs_request *request, const char *name, const void *value,
			size_t size, int flags);
	int (*removexattr)(struct fs_request *request, const char *name);

	/* It has pipes, sockets and devices. */
	bool special_files;
	bool unnamed;
	/* CREATE, MKNOD and MKDIR get the mode as the program gave it, and see to call.umask themselves. */
	bool masks;
	/* If a changing operation is NULL, the answer is EROFS instead of EPERM. */
	bool read_only;
	/* Also a follower of a cluster is asked for changes. It makes them by change.h, or says request_check_writer(). */
	bool any_member;
};

/* ---- What the core offers ------------------------------------------------------------------- */

const struct fs_options *fs_options(const struct fs *fs);
/* Whether a commit may wait for the cloud, or for other members: what is durable here is not enough then. */
bool fs_commits_elsewhere(const struct fs *fs);
struct engine *fs_engine(const struct fs *fs);
struct node_table *fs_nodes(const struct fs *fs);
struct handle_list *fs_texts(const struct fs *fs);

/*
 * These set all of ATTR: id, type, mode, owner, times, sizes and link count. A directory's link count is 2 + SUBDIRECTORIES.
 */
void attr_file(const struct fs *fs, struct stat *attr, uint64_t id, mode_t mode, uint64_t size,
	       uint64_t mtime_ns);
void attr_directory(const struct fs *fs, struct stat *attr, uint64_t id, mode_t mode,
		    unsigned subdirectories);
/* A time in ns, from 1677 to 2262. As an int64_t, a time before 1970 is negative. */
uint64_t attr_ns_of(const struct timespec *time);
/* Sets the time at which something in a directory was last added or removed. 0 has no effect. */
void attr_set_time(struct stat *attr, uint64_t mtime_ns);
void attr_symlink(const struct fs *fs, struct stat *attr, uint64_t id, size_t target_length,
		  uint64_t mtime_ns);
/* When this mount began. It is the time of directories and files that have no other. */
uint64_t fs_started_ns(const struct fs *fs);

/* The segment to which a computed node id belongs. NULL: it was removed, and the answer is ENOENT. */
struct engine_segment *request_segment(const struct fs_request *request);
/* What the engine says of that segment. -ESTALE it was removed. */
MUST_CHECK int request_segment_info(const struct fs_request *request,
				    struct engine_segment_info *ret);
/* Whether some bytes of SEGMENT are only in the cloud. SEGMENT can be NULL. */
bool request_is_remote(const struct fs_request *request, struct engine_segment *segment);

/*
 * These make the kernel forget a name, or the cached data of a file. They wait for the kernel. So call them after request_block(),
 * without locks, and not for a directory that is part of the current request.
 */
void fs_forget_entry(struct fs *fs, uint64_t parent, const char *name);
void fs_forget_data(struct fs *fs, uint64_t id);
/* The same for its attributes. Does not wait. */
void fs_forget_attr(struct fs *fs, uint64_t id);

/* The text of .ctl/errors: some lines for each event, the newest last. -ENOMEM, -EFBIG. To add an event, see fs_report(). */
MUST_CHECK int fs_errors_text(struct fs *fs, struct buf *out);
/* How many errors there were since the store was opened. */
uint64_t fs_errors_total(struct fs *fs);

/* ---- Modules: the state of a group of views ------------------------------------------------- */

enum fs_module {
	FS_MODULE_TOP,
	FS_MODULE_TREE,
	FS_MODULE_SNAP,
	FS_MODULE_SPACE,
	FS_MODULE_WAL,
	FS_MODULE_WAL_IN,
	FS_MODULE_ATOMS,
	FS_MODULE_ATOMS_IN,
	FS_MODULE_VALUES,
	FS_MODULE_ROOTS,
	FS_MODULE_CTL,
	FS_MODULES,
};

struct module {
	/*
	 * Registers the module's views (fs_set_view, fs_add_fixed), and makes its state, which fs_state() then returns. Called
	 * before the mount, and on a member of a cluster for each role.
	 */
	int (*start)(struct fs *fs, struct reterr *err, void **ret_state);
	/*
	 * Called after the last request. Gives the engine what is only in memory. If that fails, ERR says why. A second call does
	 * nothing. Can be NULL.
	 */
	int (*finish)(struct fs *fs, void *state, struct reterr *err);
	/*
	 * Called after all modules have finished. Frees STATE, which is not NULL. Nodes that are left are freed afterwards, and
	 * must not use STATE then. Can be NULL.
	 */
	void (*stop)(struct fs *fs, void *state);
	/*
	 * Between two roles it is called in the place of STOP. STATE lets go of the engine and of other modules, and the next START
	 * finds it in RET_STATE. Can be NULL.
	 */
	void (*suspend)(struct fs *fs, void *state);
	/* Called after REQUEST has modified a file or directory of the tree. Can be NULL. */
	void (*changed)(const struct fs_request *request);
	/* Called by an fsync of the mountpoint, to commit what the module buffers. Can be NULL. */
	int (*sync)(struct fs_request *request);
};

/* fs/modules.c lists them. */
extern const struct module module_top, module_tree, module_snap, module_space, module_wal,
	module_wal_in, module_atoms, module_atoms_in, module_values, module_roots, module_ctl;

void *fs_state(const struct fs *fs, enum fs_module module);

/* VIEW serves all computed node ids of KIND. */
void fs_set_view(struct fs *fs, enum node_kind kind, const struct view *view);
void fs_set_subtype(struct fs *fs, enum node_subtype subtype, const struct view *view);

/* VIEW serves the fixed directory ID. */
void fs_add_fixed(struct fs *fs, enum node_fixed id, const struct view *view);

/* Fills RET with the attributes of a node of another view, and lets the kernel remember its name: wal/ shows wal/in so. */
MUST_CHECK int fs_entry_of(struct fs_request *request, uint64_t id, struct entry *ret);

#endif
