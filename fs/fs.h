/*
 * The FUSE frontend, as daemon/ uses it. protofs(1) describes the paths of the mount.
 *
 * One thread calls fs_new, fs_mount, fs_run, fs_unmount and fs_free. Views append until fs_unmount,
 * so the engine is closed afterwards. To replace the engine under the mount, call fs_finish,
 * fs_suspend and fs_resume between two runs; requests wait in the kernel meanwhile.
 *
 * Any thread may call fs_stop, fs_replicated and fs_report, except while the filesystem is
 * suspended. Errors are -errno.
 */
#ifndef PROTOFS_FS_FS_H
#define PROTOFS_FS_FS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/model/bucket_check.h"
#include "base/model/layout.h"
#include "base/model/majority_room.h"
#include "base/reterr.h"

struct buf;
struct call_server;
struct cloud_status;
struct engine;
struct forwarded_call;
struct fs;
struct hash;
struct members_status;
struct remote_caller;
struct request;
struct run_lease;
struct run_table;
struct tree;
struct uuid;

constexpr uint64_t FS_BLOB_SIZE_MAX_DEFAULT = (uint64_t)2 << 30;
/* The kernel's entry and attribute timeout on a leader, which may be deposed at any time. */
constexpr int FS_MEMBER_CACHE_MS = 1000;

/* The filesystem's access to the remote. Thread-safe; only SUM, FLUSH and CHECK_OWNER block. */
struct fs_cloud {
	void (*status)(void *arg, struct cloud_status *ret);
	/* The uploaded length of SEGMENT, and the newest uploaded root. */
	uint64_t (*safe_length)(void *arg, const struct uuid *segment);
	uint64_t (*safe_root)(void *arg);
	/* Whether SEGMENT was ever uploaded. If so, its UUID cannot be reused. */
	bool (*knows)(void *arg, const struct uuid *segment);
	/*
	 * The hash of the per-MiB checksums of a cloned SEGMENT of LENGTH bytes. False if it is
	 * unknown without fetching the data. May be nullptr.
	 */
	bool (*sum)(void *arg, const struct uuid *segment, uint64_t length, struct hash *ret);
	/*
	 * Waits until all data that was durable at the call is uploaded. -EINTR: CALLER was
	 * interrupted; -EROFS: the upload has stopped for good; -ECANCELED after STOP.
	 */
	int (*flush)(void *arg, const struct remote_caller *caller, struct reterr *err);
	/* Ends the backoffs after a failure, whose cause the user may have removed. May be nullptr. */
	void (*end_backoff)(void *arg);
	/* Repairs the objects of SEGMENT or, if it is nullptr, starts an audit. -ENOENT: never uploaded; -EROFS. */
	int (*note_gaps)(void *arg, const struct uuid *segment, struct reterr *err);
	/* As uploader_scrub(). Without an uploader, it skips the segment. */
	int (*scrub)(void *arg, const struct uuid *segment, uint64_t *offset, struct reterr *err);
	/* As cloud_check(), with the key objects. The uploader repairs what it finds. */
	int (*check)(void *arg, bool deep, check_found_fn *found, check_progress_fn *progress,
		     void *observer, struct cloud_check_result *ret, struct reterr *err);
	/* Confirms that an empty remote may be filled. -ENOENT: no such question; -EROFS. */
	int (*accept_empty)(void *arg, struct reterr *err);
	/* Fetches SIZE bytes within one block onto the cache's disk. May be nullptr. */
	int (*warm)(void *arg, const struct uuid *segment, uint64_t offset, uint64_t size,
		    struct reterr *err);
	/*
	 * Fills OUT with the reply to NAME, a request of cloud/backend/relay.h; without OUT, only checks
	 * NAME. -ENOENT: it is no request. May be nullptr.
	 */
	int (*relay)(void *arg, const char *name, struct buf *out);
	const struct fs_cache_backend *cache; /* may be nullptr; needs WARM */
	void (*check_owner)(void *arg);       /* as uploader_check_owner(); may be nullptr */
	/* Cancels current and future waits for the remote, so that requests can finish. */
	void (*stop)(void *arg);
	void *arg;
};

/* The filesystem's access to its cluster. */
struct fs_cluster {
	void (*status)(void *arg, struct members_status *ret); /* any thread; does not block */
	/* The length of SEGMENT that is durable on a quorum; always 0 on a follower. */
	uint64_t (*safe_length)(void *arg, const struct uuid *segment);
	/* As cluster_forward, cluster_lock and cluster_unlock of cluster/cluster.h. */
	int (*ask)(void *arg, const struct request *forwarded, const struct remote_caller *caller,
		   uint64_t *ret_seq, struct reterr *err);
	int (*lock)(void *arg, bool wait, const struct remote_caller *caller);
	void (*unlock)(void *arg);
	/* As cluster_call and cluster_serve_calls. Both are nullptr if calls are not forwarded. */
	int (*call)(void *arg, struct forwarded_call *call, const struct remote_caller *caller,
		    struct reterr *err);
	void (*serve_calls)(void *arg, const struct call_server *server);
	/* As cluster_commit_point; returns at once with durability=local. */
	int (*commit_point)(void *arg, const struct remote_caller *caller, struct reterr *err);
	uint64_t (*confirm)(void *arg); /* as cluster_confirm */
	uint32_t (*yield)(void *arg);   /* as cluster_yield */
	/* As cluster_visible_root and cluster_await_root; with durability=local all are visible. */
	uint64_t (*visible_root)(void *arg);
	void (*await_root)(void *arg);
	/* As cluster_admit_change. */
	int (*admit_change)(void *arg, const struct remote_caller *caller, struct reterr *err);
	majority_room_fn *room; /* as cluster_room */
	/* A follower has replayed into TREE. Called by one thread; may block. */
	void (*followed)(void *arg, struct tree *tree);
	/* Cancels current and future waits for a quorum or for the leader. */
	void (*stop)(void *arg);
	void *arg;
};

constexpr int FS_PROPERTIES_TEXT_MAX = 1024;

struct fs_schedule {
	int64_t interval_ms; /* 0: no snapshots are made or deleted automatically */
	int64_t keep_ms;
	uint64_t scrub_interval_ms; /* 0: no background scrub */
	bool scrub_bucket;
	bool undo; /* undo snapshots are taken, whatever INTERVAL_MS is */
	int64_t undo_keep_ms;
	bool collect_atoms;
};

/* The settings that are stored in the tree. Thread-safe; only the first three may block. */
struct fs_properties {
	/* Applies those of TREE. If WRITES, also stores those that it lacks. -EIO it is unreachable. */
	int (*reconcile)(void *arg, struct tree *tree, bool writes, struct reterr *err);
	/* Appends the text of .ctl/config. */
	int (*describe)(void *arg, struct tree *tree, struct buf *out, struct reterr *err);
	/* Stores and applies the lines "NAME=VALUE". 0: the caller syncs TREE; 1: no need. -EINVAL. */
	int (*change)(void *arg, struct tree *tree, const char *text, struct reterr *err);
	/* Whether CHANGE would apply such TEXT only to this machine. */
	bool (*is_of_machine)(const char *text);
	/* Appends a line "NAME=VALUE" for each of those that a file copy carries. */
	int (*print_copied)(void *arg, struct buf *out);
	struct fs_schedule (*schedule)(void *arg);
	enum layout (*layout)(void *arg);
	void *arg;
};

/* What the engine was opened for. Every role but the first can be followed by fs_resume(). */
enum fs_role {
	FS_ROLE_STANDALONE,
	FS_ROLE_DISK_FULL, /* read-only until recovery can finish; cached as on a follower */
	FS_ROLE_LEADER,
	/* Forwards atoms and roots, and refuses other changes. The kernel caches for at most 20 ms. */
	FS_ROLE_FOLLOWER,
	FS_ROLE_REPLICA, /* a read-only clone that follows its remote; cached as on a follower */
	FS_ROLES,
};

struct lineage;
struct status_report;

struct fs_upgrade {
	struct engine *engine;
	struct tree *tree;
	uint32_t uid, gid; /* of the files */
	bool has_bucket;
	bool accepts_loss;                                     /* unreadable records are left out */
	void (*report)(void *arg, const struct reterr *event); /* each of those */
	void *arg;
};

struct fs_options {
	/* All strings are borrowed until fs_free. */
	const char *mountpoint; /* an existing directory */
	const char *store;      /* its directory */
	const char *source;     /* what `mount` shows; nullptr: the store */
	/* Further FUSE options, such as "noexec,sync", that pass fs_takes_option(); or nullptr. */
	const char *fuse_options;
	unsigned long atime_flags; /* MS_NOATIME, MS_STRICTATIME, MS_NODIRATIME */
	/*
	 * Optional: brings auxiliary files of an earlier format into a tree that has none, in memory at first.
	 * -EBADMSG they are corrupt; -EREMOTE the bucket has not delivered them.
	 */
	int (*upgrade)(const struct fs_upgrade *upgrade);
	/* Optional: the lineage of STORE, for backups. May block on the disk. */
	int (*lineage)(const char *store, struct engine *engine, struct lineage *ret,
		       struct reterr *err);

	bool read_only;      /* every path answers EROFS to changes */
	bool encrypted;      /* the store encrypts its bucket, or would if it had one */
	bool noprotect;      /* segments that a kept root may need can be unlinked */
	bool fence_programs; /* fences processes after a step-down; see dispatch.h */
	bool fence_root;     /* only the holder of space_root.lock may publish through space/ */
	bool allow_other;
	bool private_views; /* only the owner may enter the views */
	bool idmap;         /* allows id-mapped mounts; see core/caller.h. Needs ALLOW_OTHER */
	bool force_owner;   /* every file shows UID and GID */
	bool debug;         /* every request on stderr */

	bool uid_set, gid_set; /* if false, the daemon's */
	uid_t uid;
	gid_t gid;

	/* Threads that wait for requests; 0: one per two CPUs, at most 4, and spares under load. */
	unsigned receivers;
	unsigned spin_us;         /* a receiver polls this long during a burst before it sleeps */
	uint64_t blob_size_max;   /* of an atom written through atoms/in; 0 is the default */
	uint64_t read_ahead_size; /* bytes; 0 is up to 8 MiB */
	uint32_t read_size_max;   /* of one request; 0: what the kernel wants */

	/* Optional. Whether STORE has lost the file that names its bucket. Any thread. */
	bool (*settings_missing)(const char *store);
	const struct fs_cloud *cloud;     /* borrowed until fs_free; nullptr: the store has none */
	const struct fs_cluster *cluster; /* the same; nullptr: the store belongs to none */
	const struct fs_properties *properties; /* the same; may be nullptr */
	enum fs_role role;

	/* Adds to REPORT what lies outside the store. Any thread; may block. May be nullptr. */
	void (*surroundings)(void *arg, struct status_report *report);
	void *surroundings_arg;
	/* Called for each entry of .ctl/errors, on any thread, with no lock held. May be nullptr. */
	void (*log)(void *arg, const struct reterr *event);
	void *log_arg;
	/* Called as fs_run() ends, while commits still wait for the bucket or a majority. May be nullptr. */
	void (*ending)(void *arg, struct fs *fs);
	void *ending_arg;
};

/* For fs_options.ending: starts the checkpoint of a stop, and waits for it at most WAIT_MS. */
void fs_prepare_stop(struct fs *fs, uint64_t wait_ms);

/* Whether the libfuse that is installed knows OPTION: "noexec", "context=x". */
bool fs_takes_option(const char *option);

/*
 * Replays the metadata and starts all views. E is borrowed. -EINVAL: bad options; -EBADMSG, -EIO:
 * the replay failed; -ENOMEM.
 */
[[nodiscard]] int fs_new(struct engine *e, const struct fs_options *options, struct reterr *err,
			 struct fs **ret);

/*
 * Mounts. -ENOENT, -ENOTDIR, -EACCES of the mountpoint; -ENODEV no /dev/fuse; -EPERM. ERR says what
 * to do.
 */
[[nodiscard]] int fs_mount(struct fs *fs, struct reterr *err);

/* Serves until an unmount or fs_stop, and finishes requests in progress. -errno of /dev/fuse. */
[[nodiscard]] int fs_run(struct fs *fs, struct reterr *err);

/* Makes fs_run return, once the programs of `protofs run` have stopped. Async-signal-safe; a second call changes nothing. */
void fs_stop(struct fs *fs);

/* After fs_run: passes unsynced writes to the engine. On an error some are lost. Idempotent. */
int fs_finish(struct fs *fs, struct reterr *err);

/* Detaches the mount if it is still there; open files get ENOTCONN. Then as fs_finish. */
int fs_unmount(struct fs *fs, struct reterr *err);

/* After fs_finish: releases the engine, remote and cluster. Not in FS_ROLE_STANDALONE. */
void fs_suspend(struct fs *fs);
/*
 * Continues with E in options->role; the mount options must be unchanged. core/reply/open_table.h says
 * which files stay open. Fails as fs_new, and then stays suspended.
 */
[[nodiscard]] int fs_resume(struct fs *fs, struct engine *e, const struct fs_options *options,
			    struct reterr *err);

/* Whether the metadata is missing because the remote was unreachable when the role began. */
bool fs_lacks_metadata(const struct fs *fs);
/* Tries once to load it, and reports a failure. May run beside fs_run and fs_finish. */
bool fs_reload_metadata(struct fs *fs);

/* Accepts nullptr and a filesystem that was never mounted. */
void fs_free(struct fs *fs);

/* Notifies a follower or a replica that replicated changes have reached its engine. Does not block. */
void fs_replicated(struct fs *fs);

/* Appends the contents of .ctl/NAME. Any thread. -ENOENT; -ENOMEM; -EFBIG. */
[[nodiscard]] int fs_ctl_text(struct fs *fs, const char *name, struct buf *out);
/* Evaluates the health of the mount (status/health.h). Callable like fs_ctl_text(). */
struct health;
void fs_health(struct fs *fs, struct health *ret);

/* The stored owner, group and mode of the top directory. */
struct stat;
[[nodiscard]] int fs_top_owner(struct fs *fs, struct stat *ret);

/* Samples the counters of status/activity.h. Likewise. */
struct activity;
void fs_activity(struct fs *fs, struct activity *ret);
/* Writes what the status page shows, as members of the open map. Likewise. */
struct json_writer;
[[nodiscard]] int fs_overview(struct fs *fs, struct json_writer *w);

/* Whether it has not failed, is in sync, and is not stopping. Any thread, as is the next. */
bool fs_is_ready(struct fs *fs);
/* Whether this mount accepts changes to files, has its quorum, and is not stopping. */
bool fs_leads(struct fs *fs);

/* Whether a program of an earlier role still exists (process/run/programs.h). No role becomes fenced later. */
bool fs_is_fenced(struct fs *fs);
/* What the supervisors of `protofs run` have reported. Lives as long as FS. */
struct run_table *fs_supervisors(struct fs *fs);
/* Call before fs_run, which borrows LEASE. nullptr: programs start without one. */
void fs_set_lease(struct fs *fs, struct run_lease *lease);

/* Adds EVENT to what .ctl/errors shows: for the engine's report callback. */
void fs_report(struct fs *fs, const struct reterr *event);

#endif
