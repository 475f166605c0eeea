/* What the files of the core share. Views include view.h instead. */
#ifndef PROTOFS_FS_CORE_CORE_H
#define PROTOFS_FS_CORE_CORE_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/types.h>

#include "fs/core/mappings.h"
#include "fs/core/revoked.h"
#include "fs/core/unlinked.h"
#include "fs/core/view.h"
#include "fs/fs.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/version.h"

/* The largest READ and WRITE. */
enum { FS_SCRATCH_SIZE = 1 << 20 };

struct workers;
struct error_ring;
struct flock_table;
struct follower;
struct interrupt_watch;

struct fs {
	/* ---- Of one role. A mount outside of clusters has only one, unless its disk was full. */
	struct fs_options options; /* defaults filled in; immutable */
	struct engine *engine;     /* NULL between two roles */
	bool had_role[FS_ROLES]; /* earlier in this mount; the kernel may still cache their data */

	/* The dispatch: filled when the modules start, immutable from then on, so read without locks. */
	const struct view *kinds[NODE_KINDS];
	const struct view *subtypes[NODE_SUBTYPES];
	struct node fixed[NODE_FIXED_MAX];
	_Atomic(void *) states[FS_MODULES]; /* reload.c replaces that of the tree */

	struct follower *follower; /* NULL: this mount does not follow */

	/* Of a follower: change.c. */
	atomic_bool has_asked; /* the writer to take bytes */
	pthread_mutex_t atoms_lock;
	struct remote_length atoms_end; /* where the next atom goes; under ATOMS_LOCK */

	struct tree *placeholder;  /* the role began with this empty tree (reload.c), or NULL */
	atomic_bool tree_replaced; /* by that of restored segments, in this mount */
	struct unlinked unlinked;
	struct mappings mappings;
	int drain_error; /* result of mappings_drain() */

	/* ---- Of the mount */
	const struct module *const *modules; /* FS_MODULES of them */
	uint64_t started_ns;
	uint64_t errors_before; /* that the engines had met when they came here */
	uid_t uid;              /* of all files */
	gid_t gid;

	struct node_table *nodes;
	struct handle_list *texts;
	struct error_ring *errors;
	struct workers *workers;
	struct interrupt_watch *watch;
	struct atime_mode *atime_mode;
	struct flock_table *flocks; /* NULL outside of clusters: the kernel keeps the locks */
	struct handle_list *opens;  /* NULL if no other engine can follow the first one */
	struct revoked revoked;
	atomic_bool fence_missed; /* a caller could not be seen, and that was reported */

	struct fuse_session *session; /* from fs_mount on */
	struct protocol protocol;
	bool mounted; /* the thread of fs_mount, fs_run and fs_unmount */
	bool aborted; /* the same: we have ended the connection ourselves */
	dev_t device; /* of the mount, from fs_mount on; 0: unknown */
};

extern const struct module *const fs_modules[FS_MODULES];

/* In this role the engine takes no changes of programs, and in a later one it may. */
bool fs_only_reads(const struct fs *fs);

/* The operations that libfuse calls; dispatch*.c. */
extern const struct fuse_lowlevel_ops dispatch_ops;

/* The choices of INIT; session.c. */
void session_init(void *userdata, struct fuse_conn_info *conn);
/* What can be set only after INIT. */
void session_ready(void *fs);
/* Detaches the mount, if there is one. */
void session_end(struct fs *fs);
/* Ends the connection to the kernel, whatever waits there. */
void session_abort(void *fs);

/*
 * The view that serves ID; for allocated ids by NODE, which is then not NULL. NULL: nothing has
 * that id.
 */
const struct view *fs_view_of(const struct fs *fs, uint64_t id, const struct node *node);

#endif
