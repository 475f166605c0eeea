/*
 * protofs-fs: the FUSE frontend. A store, seen as files.
 *
 * cmd/ mounts a store with this header. The manual (docs/reference/protofs.1.scd, THE MOUNT) describes the paths.
 *
 * Life of a mount: fs_new, fs_mount, fs_run (blocks), fs_unmount, fs_free; then the caller closes
 * the engine, which commits what is left. fs_unmount must come first: views append until then.
 *
 * A member of a cluster opens its engine anew for each role, and stays mounted. Between two runs: fs_finish, fs_suspend, the
 * other engine, fs_resume. Requests wait in the kernel meanwhile.
 *
 * Threads: one thread calls these in that order. fs_stop, fs_copied and fs_report may be called from any
 * thread from fs_new to fs_free, unless it is suspended; fs_stop also from a signal handler.
 *
 * Errors are -errno.
 */
#ifndef PROTOFS_FS_FS_H
#define PROTOFS_FS_FS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/attr.h"
#include "base/reterr.h"

struct buf;
struct cloud_status;
struct engine;
struct fs;
struct hash;
struct members_status;
struct remote_caller;
struct request;
struct uuid;

#define FS_BLOB_SIZE_MAX_DEFAULT ((uint64_t)2 << 30)
/* For how long the kernel keeps names and attributes on the writer of a cluster, which may be a follower at any time. */
#define FS_MEMBER_CACHE_MS 1000

/*
 * What the mount shows of a store's cloud and asks it for. Any thread; only FLUSH waits. All are
 * set.
 */
struct fs_cloud {
	void (*status)(void *arg, struct cloud_status *ret);
	/* How many bytes of SEGMENT from 0, and which root at most, are there. */
	uint64_t (*safe_length)(void *arg, const struct uuid *segment);
	uint64_t (*safe_root)(void *arg);
	/* Whether SEGMENT has or had bytes there: if it is gone here, none can be made under its name. */
	bool (*knows)(void *arg, const struct uuid *segment);
	/*
	 * The sum of the per-MiB sums of SEGMENT, which came with a clone and has LENGTH bytes. False: nobody knows it without
	 * fetching them. May take as long as the place does. May be NULL.
	 */
	bool (*sum)(void *arg, const struct uuid *segment, uint64_t length, struct hash *ret);
	/*
	 * Returns when all that was durable at the call is there. -EINTR CALLER is gone; -EROFS it never
	 * will be; -ECANCELED after STOP.
	 */
	int (*flush)(void *arg, const struct remote_caller *caller, struct reterr *err);
	/* A check has found that it lacks objects of SEGMENT: they go there again. -ENOENT nothing of it did; -EROFS. */
	int (*note_gaps)(void *arg, const struct uuid *segment, struct reterr *err);
	/* It is empty, and is to be filled anew. -ENOENT it has not asked that; -EROFS nothing is uploaded. */
	int (*accept_empty)(void *arg, struct reterr *err);
	/*
	 * Every wait for the cloud, running or to come, ends: the mount does, and finishes the
	 * requests that are under way.
	 */
	void (*stop)(void *arg);
	void *arg;
};

/* What the mount shows of the cluster to which its store belongs. */
struct fs_cluster {
	void (*status)(void *arg, struct members_status *ret); /* any thread; at once */
	/* How many bytes of SEGMENT a majority has. Only the writer knows: the others say 0. */
	uint64_t (*safe_length)(void *arg, const struct uuid *segment);
	/* As cluster_ask, cluster_lock and cluster_unlock of cluster/cluster.h. */
	int (*ask)(void *arg, const struct request *forwarded, const struct remote_caller *caller,
		   uint64_t *ret_seq, struct reterr *err);
	int (*lock)(void *arg, bool wait, const struct remote_caller *caller);
	void (*unlock)(void *arg);
	/* Every wait for a majority or the writer ends, as those for a cloud: see struct fs_cloud. */
	void (*stop)(void *arg);
	void *arg;
};

/* What the engine was opened for. Every role but the first can be followed by fs_resume(). */
enum fs_role {
	FS_ROLE_STANDALONE,
	FS_ROLE_DISK_FULL, /* read-only until recovery can finish; cached as on a follower */
	FS_ROLE_LEADER,
	/* Forwards atoms and roots, and refuses other changes. The kernel caches for at most 20 ms. */
	FS_ROLE_FOLLOWER,
	FS_ROLES,
};

struct fs_options {
	/* All strings are borrowed until fs_free. */
	const char *mountpoint; /* an existing directory */
	const char *store;      /* what `mount` shows as the source */
	/*
	 * More options for FUSE as one comma-separated string, e.g. "noexec,sync", each of which
	 * fs_takes_option(); may be NULL.
	 */
	const char *fuse_options;

	bool read_only;      /* every path answers EROFS to changes */
	bool noprotect;      /* segments that a kept root may need can be unlinked */
	bool fence_programs; /* programs that outlive the writer change no file: fence.h */
	bool fence_root;     /* only the holder of space_root.lock may publish through space/ */
	bool allow_other;
	bool private_views; /* only the owner may enter the views */
	bool debug;         /* every request on stderr */

	bool uid_set, gid_set; /* else the caller's */
	uid_t uid;
	gid_t gid;

	/* Threads that wait for requests; 0: one for two processors, 4 at most. */
	unsigned receivers;
	unsigned spin_us; /* how long a receiver polls in a burst of requests before it sleeps; 0 never */
	uint64_t blob_size_max;   /* of an atom written through atoms/in; 0 is the default */
	uint64_t read_ahead_size; /* bytes; 0 is 8 MiB */
	uint32_t read_size_max;   /* of one request; 0: what the kernel wants */

	bool appends_wait;                /* an append may wait for room on the disk */
	const struct fs_cloud *cloud;     /* borrowed until fs_free; NULL: the store has none */
	const struct fs_cluster *cluster; /* the same; NULL: the store belongs to none */
	enum fs_role role;

	/*
	 * Told of each error that reaches .ctl/errors, from any thread, no lock held. May be NULL.
	 */
	void (*log)(void *arg, const struct reterr *event);
	void *log_arg;
};

/* Whether the libfuse that is installed knows OPTION: "noexec", "context=x". */
bool fs_takes_option(const char *option);

/*
 * Replays what space/ holds and prepares all views. E is borrowed. -EINVAL bad options; -EBADMSG,
 * -EIO what is stored cannot be replayed; -ENOMEM.
 */
MUST_CHECK int fs_new(struct engine *e, const struct fs_options *options, struct reterr *err,
		      struct fs **ret);

/*
 * Mounts. -ENOENT, -ENOTDIR, -EACCES of the mountpoint; -ENODEV no /dev/fuse; -EPERM. ERR says what
 * to do.
 */
MUST_CHECK int fs_mount(struct fs *fs, struct reterr *err);

/*
 * Serves until the filesystem is unmounted or fs_stop was called. Requests that are under way are
 * finished. 0, or
 * -errno of a failed device.
 */
MUST_CHECK int fs_run(struct fs *fs, struct reterr *err);

/* Makes fs_run return. Async-signal-safe; a second call changes nothing. */
void fs_stop(struct fs *fs);

/*
 * After fs_run: gives the engine what was accepted and nobody has synced. -errno: some of that is lost, and ERR says why. May be
 * called again.
 */
int fs_finish(struct fs *fs, struct reterr *err);

/* Detaches the mount if it is still there; open files get ENOTCONN. Then as fs_finish. */
int fs_unmount(struct fs *fs, struct reterr *err);

/*
 * Of a member of a cluster or a provisional mount, after fs_finish: lets go of the engine, the cloud and the cluster. Then
 * fs_resume or fs_free.
 */
void fs_suspend(struct fs *fs);
/*
 * Goes on with E, in the role that OPTIONS say; what they say of the mount is as before. Files stay open as fs/core/open_table.h says. The
 * errors of fs_new, after which it is still suspended.
 */
MUST_CHECK int fs_resume(struct fs *fs, struct engine *e, const struct fs_options *options,
			 struct reterr *err);

/* Whether the metadata is missing because the remote was unreachable when the role began. */
bool fs_lacks_metadata(const struct fs *fs);
/* Tries once to load it, and reports a failure. May run beside fs_run and fs_finish. */
bool fs_reload_metadata(struct fs *fs);

/* Accepts NULL and a filesystem that was never mounted. */
void fs_free(struct fs *fs);

/* With `follows`: the engine has got bytes, roots or removals. Soon the mount shows them. Returns at once. */
void fs_copied(struct fs *fs);

/* Appends what .ctl/NAME says now, one of its texts. Any thread from fs_new to fs_free. -ENOENT; -ENOMEM; -EFBIG. */
MUST_CHECK int fs_ctl_text(struct fs *fs, const char *name, struct buf *out);
/* Evaluates the health of the mount (status/health.h). Callable like fs_ctl_text(). */
struct health;
void fs_health(struct fs *fs, struct health *ret);

/* Adds EVENT to what .ctl/errors shows: for the engine's report callback. */
void fs_report(struct fs *fs, const struct reterr *event);

#endif
