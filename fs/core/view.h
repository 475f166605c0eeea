/*
 * The interface of a view: the code behind one kind of file or directory of the mount.
 *
 * The dispatcher selects a view by the node id, calls one of its operations, and sends the reply.
 * An operation returns results through its last arguments, and errors as -errno. It never replies
 * itself, and never uses libfuse.
 *
 * The worker that reads a request also runs the operation. Before an operation may block, it calls
 * request_block() so that another worker reads further requests. From then on a killed caller gets
 * EINTR at once; the operation still completes, and its result is discarded.
 *
 * An operation can be nullptr. Its comment gives the default.
 */
#ifndef PROTOFS_FS_CORE_VIEW_H
#define PROTOFS_FS_CORE_VIEW_H

#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

#include <protofs/remote.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "fs/core/node/node.h"
#include "fs/fs.h"
#include "fs/fuse/interrupt.h"

struct engine;
struct engine_segment;
struct engine_segment_info;
struct handle_list;
struct tree_extents;

/* ---- Requests ------------------------------------------------------------------------------- */

/* What the updates of a request have come to; see shared/client.h. */
struct request_progress {
	bool is_resumable; /* it may be served again in the next role */
	bool has_finished; /* an update of KIND, with RESULT */
	uint64_t kind;
	uint64_t result;
};

/* A request in progress. Valid until the operation returns. */
struct fs_request {
	struct fs *fs;
	struct engine *engine;
	uint64_t id; /* the target node */
	struct node *
		node; /* referenced, if the target or its top (name_key.h) is an allocated node; otherwise nullptr */
	uid_t uid; /* the caller's */
	gid_t gid;
	pid_t pid; /* a thread's id: see request_process() */
	mode_t umask;
	bool writeback; /* a write of pages that a program has changed through a mapping */
	bool is_split;  /* a write of which the kernel may send a second part */
	bool is_cached; /* a write that has passed through the page cache */
	bool datasync;  /* an fdatasync(2) of a directory */
	/*
	 * The cause of an error, for .ctl/errors. Set it with reterr_set() if the errno is not
	 * self-explanatory, and pass it to the engine. EIO, EBADMSG and ENOSPC are always recorded.
	 */
	struct reterr err;

	/* Private to the dispatcher. */
	struct fuse_req *req;
	struct interrupt_wait wait;
	bool reply_lost;  /* the caller got EINTR, so the kernel does not know the result */
	bool uncommitted; /* the change took effect, but the caller got the error of its commit */
	struct request_progress progress;
	uint64_t began_ms,
		replayed; /* the time and fs.replayed at its start, for shared/grants.h */
};

/*
 * Call before the operation may block, and before it takes locks. The variants below differ in which signals
 * interrupt the caller (enum interrupt_mode). Only the first call in an operation counts.
 */
void request_block(struct fs_request *request);

/*
 * For an operation that is not idempotent, such as a write or a rename. A caller may retry after
 * EINTR, so only a caller that is known to be dying is interrupted.
 */
void request_block_unrepeatable(struct fs_request *request);

/* For an operation whose purpose is to wait, such as flock. Any signal interrupts it. */
void request_wait(struct fs_request *request);

/* Like request_block(), for a command: Ctrl-C also ends it if the caller handles the signal, as a shell does. */
void request_block_cancellable(struct fs_request *request);

/*
 * Like request_block_unrepeatable(), and frees the request's buffers. Call before a long wait that no longer
 * needs the data.
 */
void request_drop_buffers(struct fs_request *request);

/* True if the caller has got EINTR. An operation can then stop early. */
bool request_interrupted(const struct fs_request *request);

/* -EROFS on a follower, with a message that names the leader. */
[[nodiscard]] int request_check_leader(struct fs_request *request);

/* Whether the caller is in the group GID. */
bool request_in_group(const struct fs_request *request, gid_t gid);

/*
 * A cancellation handle for remote waits, which end with -EINTR if the caller is killed. Valid as
 * long as REQUEST.
 */
struct remote_caller request_caller(struct fs_request *request);

/* The caller's process id. -ESRCH it has exited, or is in an invisible PID namespace. */
[[nodiscard]] int request_process(const struct fs_request *request, pid_t *ret);

/* ---- Results of operations ------------------------------------------------------------------ */

/* Timeouts of the kernel's caches, in seconds. */
#define FS_FOREVER 86400.0 /* for state that only kernel requests modify */
#define FS_NEVER 0.0
/*
 * For directories whose times the daemon changes. Every path walk checks them, so 0 would be
 * expensive.
 */
#define FS_BRIEFLY 0.02

struct entry {
	uint64_t id; /* 0 with an entry_timeout is a cacheable negative entry */
	double entry_timeout;
	double attr_timeout;
	struct stat attr;      /* begin with attr_file() or attr_directory() */
	struct timespec birth; /* zero if unknown */
	uint32_t generation; /* in the tree and its snapshots: distinguishes files that have had the same id */
	bool is_granted; /* the timeouts come from shared/grants.h */
};

/* How the kernel treats an open file or directory. Zeroed by the core. */
struct opened {
	uint64_t handle; /* for the view: a number, or a pointer that RELEASE frees */
	bool direct_io; /* the kernel caches nothing, and allows no shared mmap. Files of size 0 can be read */
	bool keep_cache; /* the page cache is still valid */
	bool cache_readdir; /* the kernel may cache the listing; see readdir_cache.h if it can change */
	bool flushless;     /* the kernel need not send FLUSH when the file is closed */
	uint64_t ticket; /* with writers=any, takes the place of KEEP_CACHE (cached_pages.h); or 0 */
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
	SET_ATIME_NOW = 1 << 6, /* with SET_ATIME: the caller has asked for the current time */
	SET_MTIME_NOW = 1 << 7,
};

struct setting {
	unsigned valid;   /* of enum set_flags */
	struct stat attr; /* "now" has been replaced by the time */
};

/* The reply to READDIR; see listing_add(). */
struct listing;

/*
 * Adds NAME. NEXT is the offset at which a later READDIR resumes after it: positive, and stable
 * while the directory is open. Returns false if NAME does not fit; the operation then returns 0.
 * Unless listing_wants_attr(), ENTRY needs only its id and the type in attr.st_mode, with the rest
 * zeroed.
 */
[[nodiscard]] bool listing_add(struct listing *listing, const char *name, const struct entry *entry,
			       uint64_t next);
/* The entry for a name of TYPE whose lookup fails, so that it hides no other name. */
struct entry listing_unreadable(mode_t type);
bool listing_wants_attr(const struct listing *listing);
/*
 * From now on, links are listed as regular files. CONVERT may replace the ENTRY of one by that of its file.
 * If it returns false, or is nullptr, the name has no node id, so the kernel looks it up.
 */
typedef bool listing_convert_fn(void *arg, const char *name, struct entry *entry);
void listing_show_links_as_files(struct listing *listing, listing_convert_fn *convert, void *arg);
/* From now on, the names that are added as regular files are left out. */
void listing_omit_files(struct listing *listing);

/* ---- The view ------------------------------------------------------------------------------- */

struct view {
	const char *name; /* for messages */
	/* The directory, such as NODE_WAL, whose mode can keep other users from these nodes. 0: none */
	enum node_fixed within;
	/* Serves the directories of records below this one. Both views get keys for names (name_key.h). */
	const struct view *nested;

	/* Every view must have it. HANDLE is that of the open file, or nullptr. */
	int (*getattr)(struct fs_request *request, const uint64_t *handle, struct entry *ret);
	/*
	 * nullptr: owners, modes and times are ignored, as by view_access_ignore(). A change of the size
	 * fails with EROFS if `read_only`, else EPERM.
	 */
	int (*setattr)(struct fs_request *request, const uint64_t *handle,
		       const struct setting *setting, struct entry *ret);

	/*
	 * ---- Directories. If lookup is nullptr: ENOTDIR. If an operation that changes something is nullptr: EROFS if
	 * `read_only`, else EPERM.
	 */
	int (*lookup)(struct fs_request *request, const char *name, struct entry *ret);
	int (*opendir)(struct fs_request *request, struct opened *ret); /* nullptr: 0, no handle */
	int (*readdir)(struct fs_request *request, uint64_t handle, uint64_t offset,
		       struct listing *listing); /* "." and ".." included, or not */
	void (*releasedir)(struct fs_request *request, uint64_t handle);
	int (*fsyncdir)(struct fs_request *request); /* nullptr: commits everything */
	/*
	 * Creates and opens a file with the FLAGS of open(2). NAME is nullptr for O_TMPFILE, if the
	 * view sets `unnamed`.
	 */
	int (*create)(struct fs_request *request, const char *name, mode_t mode, int flags,
		      struct entry *ret, struct opened *ret_opened);
	/* MODE includes the type, which is S_IFREG unless the view sets `special_files`. */
	int (*mknod)(struct fs_request *request, const char *name, mode_t mode, dev_t device,
		     struct entry *ret);
	int (*mkdir)(struct fs_request *request, const char *name, mode_t mode, struct entry *ret);
	int (*unlink)(struct fs_request *request, const char *name);
	int (*rmdir)(struct fs_request *request, const char *name);
	int (*symlink)(struct fs_request *request, const char *name, const char *target,
		       struct entry *ret);
	/* Creates a hard link to node ID. nullptr: not supported. */
	int (*link)(struct fs_request *request, uint64_t id, const char *name, struct entry *ret);
	/* Within one directory and its `nested` ones; otherwise the core answers EXDEV. FLAGS are renameat2(2)'s. */
	int (*rename)(struct fs_request *request, const char *from, const char *to, unsigned flags);
	/*
	 * Replaces `rename` in views that can rename across directories. TO is a name in DIRECTORY.
	 */
	int (*move)(struct fs_request *request, const char *from, uint64_t directory,
		    const char *to, unsigned flags);

	/* ---- Files */
	int (*open)(struct fs_request *request, int flags, struct opened *ret);
	/*
	 * Fills DATA, or lets RET point to a constant: RELEASE can come before the reply has returned. RET's size is less than
	 * SIZE only at the end of the file. FLAGS are those of the open file, whose O_DIRECT can change.
	 */
	int (*read)(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
		    uint64_t offset, struct slice *ret);
	/* For allocated nodes and ordinary files: whether READ may have to wait for the cloud. nullptr: never. */
	bool (*is_remote)(struct fs_request *request);
	/* Writes all of it or nothing. nullptr: EROFS. */
	int (*write)(struct fs_request *request, uint64_t handle, int flags, const void *data,
		     size_t size, uint64_t offset);
	int (*flush)(struct fs_request *request, uint64_t handle); /* nullptr: 0 */
	int (*fsync)(struct fs_request *request, uint64_t handle); /* nullptr: commits everything */
	/*
	 * May be nullptr. The uid, gid and pid of REQUEST are 0. Must not commit, because RELEASE is
	 * asynchronous. If an update makes REQUEST resumable, the view must leave the file open, and
	 * is called again in the next role.
	 */
	void (*release)(struct fs_request *request, uint64_t handle, int flags);
	/*
	 * After a role change, returns whether a file or directory opened with FLAGS keeps its
	 * handle. REQUEST is as for `release`. nullptr: it does if the view has nothing to release.
	 */
	bool (*resume)(struct fs_request *request, int flags);
	int (*allocate)(struct fs_request *request, int mode, uint64_t offset,
			uint64_t size); /* fallocate(2). nullptr: EOPNOTSUPP */
	/* SEEK_DATA and SEEK_HOLE. nullptr: EINVAL, and tools read all of it */
	int (*seek)(struct fs_request *request, uint64_t offset, int whence, uint64_t *ret);
	/* As tree_extents(), for fs/warm.h. nullptr: ENOTTY */
	int (*extents)(struct fs_request *request, uint64_t offset, struct tree_extents *ret);
	/*
	 * copy_file_range(2) to the node TO, which is a file of the tree. RET: how many bytes. nullptr or EXDEV: the kernel reads and
	 * writes.
	 */
	int (*copy)(struct fs_request *request, uint64_t offset, uint64_t to, uint64_t to_offset,
		    uint64_t size, uint64_t *ret);
	/* Symbolic links. RET must hold the whole target. nullptr: EINVAL */
	int (*readlink)(struct fs_request *request, struct buf *ret);

	/* ---- Extended attributes. nullptr: ENODATA, and an empty list. The core checks the sizes. */
	int (*getxattr)(struct fs_request *request, const char *name, struct buf *ret);
	/* Appends each name with its NUL. */
	int (*listxattr)(struct fs_request *request, struct buf *ret);
	/*
	 * nullptr: ENOTSUP, except that user.protofs.* is accepted and ignored. FLAGS are those of
	 * setxattr(2).
	 */
	int (*setxattr)(struct fs_request *request, const char *name, const void *value,
			size_t size, int flags);
	int (*removexattr)(struct fs_request *request, const char *name);

	/* Supports FIFOs, sockets and devices. */
	bool special_files;
	bool unnamed;
	/*
	 * `create`, `mknod` and `mkdir` get the unmasked mode, and apply the request's umask
	 * themselves.
	 */
	bool masks;
	/* If a changing operation is nullptr, the answer is EROFS instead of EPERM. */
	bool read_only;
	/*
	 * Modifications reach the view on followers too. It forwards them (change.h), or calls
	 * request_check_leader().
	 */
	bool any_member;
	/* They do so with writers=any, as updates. */
	bool sends_updates;
	/* Whether writes to this node leave the store unchanged, and so are allowed in every role. */
	bool (*stores_nothing)(const struct fs_request *request);
};

/* ---- Services for views --------------------------------------------------------------------- */

/* A view.resume for handles that do not depend on the role. */
bool view_always_resumes(struct fs_request *request, int flags);

const struct fs_options *fs_options(const struct fs *fs);
/* The present MS_* flags of the mount. */
unsigned long fs_mount_flags(const struct fs *fs);
/* Whether a file with the open FLAGS commits each write. With direct_io, the kernel sends no fsync. */
bool fs_writes_synchronously(const struct fs *fs, int flags);
/* Whether a commit may also wait for the remote or for a quorum. */
bool fs_commits_elsewhere(const struct fs *fs);
/* Whether another store's changes arrive in the engine: from a leader, or from the remote. */
bool fs_follows(const struct fs *fs);
struct engine *fs_engine(const struct fs *fs);
struct node_table *fs_nodes(const struct fs *fs);
struct handle_list *fs_texts(const struct fs *fs);

/*
 * The mode of a computed file, also of one that refuses writes. A copy inherits it, and the next
 * copy must be able to overwrite that one.
 */
constexpr int ATTR_FILE_MODE = 0644;

/*
 * These set all of ATTR: id, type, mode, owner, times, sizes and link count. A directory's link count is 2 + SUBDIRECTORIES.
 */
void attr_file(const struct fs *fs, struct stat *attr, uint64_t id, mode_t mode, uint64_t size,
	       uint64_t mtime_ns);
void attr_directory(const struct fs *fs, struct stat *attr, uint64_t id, mode_t mode,
		    unsigned subdirectories);
/* A time in ns, from 1677 to 2262. As an int64_t, a time before 1970 is negative. */
uint64_t attr_ns_of(const struct timespec *time);
struct timespec attr_timespec_of(int64_t ns);
/* Sets the time at which something in a directory was last added or removed. 0 has no effect. */
void attr_set_time(struct stat *attr, uint64_t mtime_ns);
/* The same, unless ATTR has changed later. */
void attr_advance_time(struct stat *attr, uint64_t mtime_ns);
void attr_symlink(const struct fs *fs, struct stat *attr, uint64_t id, size_t target_length,
		  uint64_t mtime_ns);
/* The time of mounting, shown by nodes that have no time of their own. */
uint64_t fs_started_ns(const struct fs *fs);

/* The segment to which a computed node id belongs. nullptr: it was removed, and the answer is ENOENT. */
struct engine_segment *request_segment(const struct fs_request *request);
/* Describes that segment. -ESTALE it was removed. */
[[nodiscard]] int request_segment_info(const struct fs_request *request,
				       struct engine_segment_info *ret);
/* Whether some bytes of SEGMENT are only in the cloud. SEGMENT can be nullptr. */
bool request_is_remote(const struct fs_request *request, struct engine_segment *segment);

/*
 * Invalidate a cached name, or the page cache of a file. Both block in the kernel, so call them
 * after request_block(), without locks, and never for a directory that the current request
 * involves.
 */
void fs_invalidate_entry(struct fs *fs, uint64_t parent, const char *name);
void fs_invalidate_data(struct fs *fs, uint64_t id);
/* Invalidates cached attributes. Does not block. */
void fs_invalidate_attr(struct fs *fs, uint64_t id);

/* The text of .ctl/errors: some lines for each event, the newest last. -ENOMEM, -EFBIG. To add an event, see fs_report(). */
[[nodiscard]] int fs_errors_text(struct fs *fs, struct buf *out);
/* How many errors there were since the store was opened. */
uint64_t fs_errors_total(struct fs *fs);

/* ---- Modules: the state of a group of views ------------------------------------------------- */

enum fs_module {
	FS_MODULE_TOP,
	FS_MODULE_TREE,
	FS_MODULE_SNAP,
	FS_MODULE_KEPT,
	FS_MODULE_SPACE,
	FS_MODULE_WAL,
	FS_MODULE_ATOMS,
	FS_MODULE_ATOMS_IN,
	FS_MODULE_VALUES,
	FS_MODULE_ROOTS,
	FS_MODULE_COPY,
	FS_MODULE_CACHE,
	FS_MODULE_CTL,
	FS_MODULE_AUTO_GC,
	FS_MODULES,
};

struct module {
	/*
	 * Registers the module's views (fs_set_view, fs_add_fixed), and makes its state, which fs_state() then returns. Called
	 * before the mount, and on a member of a cluster for each role.
	 */
	int (*start)(struct fs *fs, struct reterr *err, void **ret_state);
	/*
	 * Called after the last request, to pass buffered data to the engine. Idempotent. Can be
	 * nullptr.
	 */
	int (*finish)(struct fs *fs, void *state, struct reterr *err);
	/*
	 * Called after all modules have finished. Frees STATE, which is not nullptr. Nodes that are left are freed afterwards, and
	 * must not use STATE then. Can be nullptr.
	 */
	void (*stop)(struct fs *fs, void *state);
	/*
	 * Called instead of `stop` between two roles. STATE drops its references to the engine and
	 * to other modules, and the next `start` finds it in RET_STATE. Can be nullptr.
	 */
	void (*suspend)(struct fs *fs, void *state);
	/* Called after REQUEST has modified a file or directory of the tree. Can be nullptr. */
	void (*changed)(const struct fs_request *request);
	/* Called by an fsync of the mountpoint, to commit what the module buffers. Can be nullptr. */
	int (*sync)(struct fs_request *request);
};

/* fs/modules.c lists them. */
extern const struct module module_top, module_tree, module_snap, module_kept, module_space,
	module_wal, module_atoms, module_atoms_in, module_values, module_roots, module_copy,
	module_cache, module_ctl, module_auto_gc;

void *fs_state(const struct fs *fs, enum fs_module module);

/* VIEW serves all computed node ids of KIND. */
void fs_set_view(struct fs *fs, enum node_kind kind, const struct view *view);
void fs_set_subtype(struct fs *fs, enum node_subtype subtype, const struct view *view);

/* VIEW serves the fixed directory ID. */
void fs_add_fixed(struct fs *fs, enum node_fixed id, const struct view *view);

/*
 * Fills RET with a cacheable entry for node ID of another view. For example, atoms/ looks up atoms/in
 * this way.
 */
[[nodiscard]] int fs_entry_of(struct fs_request *request, uint64_t id, struct entry *ret);

#endif
