/* The state of a mount, shared by the core and the dispatcher. Views include view.h instead. */
#ifndef PROTOFS_FS_CORE_CORE_H
#define PROTOFS_FS_CORE_CORE_H

#include <stdatomic.h>
#include <sys/types.h>

#include "base/lock.h"
#include "fs/collect/naming.h"
#include "fs/core/bulk.h"
#include "fs/core/change_time.h"
#include "fs/core/draft_state.h"
#include "fs/core/follow_grace.h"
#include "fs/core/mappings.h"
#include "fs/core/meter.h"
#include "fs/core/node/revoked.h"
#include "fs/core/node/unlinked.h"
#include "fs/core/run_host.h"
#include "fs/core/syncers.h"
#include "fs/core/view.h"
#include "fs/fs.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/version.h"

/* The largest READ and WRITE. */
constexpr int FS_SCRATCH_SIZE = 1 << 20;
constexpr int FS_REFUSED_MOVES = 1024;

struct workers;
struct bucket_sync;
struct buffers;
struct client;
struct incomplete;
struct moves;
struct cached_pages;
struct grants;
struct overwrites;
struct notifier;
struct error_ring;
struct flock_table;
struct followed;
struct lock_table;
struct orphans;
struct periodic;
struct interrupt_watch;

struct fs {
	/* ---- Per role. A standalone mount has a single role, unless its disk was full. */
	struct fs_options options; /* defaults filled in; immutable */
	struct engine *engine;     /* nullptr between two roles */
	bool had_role[FS_ROLES]; /* earlier in this mount; the kernel may still cache their data */

	/* Dispatch tables. Immutable once the modules have started, so read without locks. */
	const struct view *kinds[NODE_KINDS];
	const struct view *subtypes[NODE_SUBTYPES];
	const struct view *incoming; /* NODE_INCOMING */
	struct node fixed[NODE_FIXED_MAX];
	const struct call_host *call_host;
	_Atomic(void *) states[FS_MODULES]; /* reload.c replaces that of the tree */

	struct periodic *follower;     /* nullptr unless fs_follows() */
	struct orphans *orphans;       /* nullptr outside of clusters */
	struct periodic *sender;       /* of BUFFERS */
	struct overwrites *overwrites; /* nullptr unless it leads, and has a CLIENT */
	bool serves_updates;           /* see update_server.h */
	atomic_bool has_own_changes;   /* it has accepted some that are no updates */
	struct follow_grace grace;
	atomic_bool is_replay_stuck; /* the last replay of that thread has met corruption */
	_Atomic(uint64_t) replayed;  /* fs_sharing.arrivals before a request's replay (refresh.c) */

	/* Forwarding to the leader (change.c). */
	atomic_bool has_forwarded; /* data has been forwarded in this role */
	struct mutex atoms_lock;
	struct remote_length atoms_end; /* where the next atom goes; under ATOMS_LOCK */
	uint64_t atoms_began_ms;        /* when that segment did; likewise */

	struct tree *placeholder; /* the role began with this empty tree (reload.c), or nullptr */
	atomic_bool lacks_properties; /* they were unreachable; reload.c retries */
	struct unlinked unlinked;
	struct mappings mappings;
	int drain_error; /* result of mappings_drain() */

	/* ---- Per mount */
	const struct module *const *modules;             /* FS_MODULES of them */
	void (*wrap_ops)(struct fuse_lowlevel_ops *ops); /* adapts dispatch_ops; may be nullptr */
	uint64_t started_ns;
	uint64_t errors_before; /* errors that engines had counted before their role began */
	uid_t uid;              /* of all files */
	gid_t gid;

	struct node_table *nodes;
	struct handle_list *texts;
	struct error_ring *errors;
	struct workers *workers;
	struct notifier *notifier;
	struct interrupt_watch *watch;
	struct mount_flags *mount_flags;
	struct bulk bulk;
	struct authors *authors;
	struct readdir_cache *readdir_cache;
	struct flock_table *flocks;
	struct lock_table *locks;  /* nullptr unless the mount began with writers=any */
	struct followed *followed; /* nullptr with LOCKS, and on a mount that never follows */
	struct handle_list *opens; /* the open-file table; nullptr if the role cannot change */
	atomic_uint_least64_t open_serial; /* see open_table.c */
	struct client *client;             /* nullptr unless the mount began with writers=any */
	struct buffers *buffers;           /* likewise */
	struct moves *moves;               /* likewise */
	struct cached_pages *cached_pages; /* likewise */
	struct grants *grants;             /* likewise */
	struct incomplete *incomplete;     /* likewise */
	struct bucket_sync *bucket_sync;   /* likewise */
	struct meter meter;
	struct syncers syncers;
	struct change_times change_times;
	struct revoked revoked;
	struct programs programs;
	struct naming naming;
	struct mutex names_lock; /* serializes the updates of stored names (name_update.c) */
	struct draft_table drafts;
	struct handle_list *calls;                             /* the open files of .ctl/call */
	atomic_uint_least64_t refused_moves[FS_REFUSED_MOVES]; /* see dispatch_dir.c */
	atomic_bool fence_missed; /* a caller could not be seen, and that was reported */

	struct fuse_session *session; /* from fs_mount on */
	bool mounted; /* used only by the thread that calls fs_mount, fs_run and fs_unmount */
	bool aborted; /* likewise; session_abort() has ended the connection */
	atomic_bool initialized; /* libfuse has processed an INIT */
	/* From Linux 6.6 on, a write with direct_io drops the pages that other descriptors have cached. */
	atomic_bool direct_writes_drop_pages;
	dev_t device; /* of the mount, from fs_mount on; 0: unknown */
};

extern const struct module *const fs_modules[FS_MODULES];

/* Whether the engine is read-only in this role, but may be writable in a later one. */
bool fs_only_reads(const struct fs *fs);

/* Whether this is a cluster member with writers=any. That can change at any time. */
bool fs_is_shared(const struct fs *fs);

/*
 * Whether the changes of node ID are updates (shared/client.h). It is then an ordinary file or
 * directory, or a stored name or a directory of those.
 */
bool fs_sends_updates(const struct fs *fs, uint64_t id);
/* Likewise for a directory of another view, whose changes are those of records or snapshots. */
bool fs_sends_entries(const struct fs *fs, uint64_t id);
/* As request_check_leader(), for a change that a follower can send as an update. */
[[nodiscard]] int request_check_sender(struct fs_request *request);

/* Until the reply, a long wait of this thread (base/thread/waiting.h) blocks REQUEST. */
void request_observe_waits(struct fs_request *request);

/* The operations that libfuse calls; dispatch*.c. */
extern const struct fuse_lowlevel_ops dispatch_ops;

/* Negotiates capabilities at INIT; session.c. */
void session_init(void *userdata, struct fuse_conn_info *conn);
/* Applies the settings that must follow INIT. */
void session_ready(void *fs);
/* Drops the cached listing of directory ID. Unlike fs_invalidate_data(), it also acts while the workers stop. */
void session_drop_listing(void *fs, uint64_t id);
/* Detaches the mount, if there is one. */
void session_end(struct fs *fs);
/* Aborts the FUSE connection, which fails all pending requests. */
void session_abort(void *fs);

/* The view that serves ID, or nullptr if ID is stale. For an allocated id, NODE is its node. */
const struct view *fs_view_of(struct fs *fs, uint64_t id, const struct node *node);

#endif
