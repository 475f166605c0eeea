/* The main loop of the daemon, shared by standalone.c and member.c. Main thread only. */
#ifndef PROTOFS_DAEMON_SERVE_H
#define PROTOFS_DAEMON_SERVE_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/model/layout.h"
#include "base/reterr.h"
#include "cluster/admin/expected.h"
#include "daemon/guard/guard.h"
#include "daemon/stop/final_upload.h"
#include "engine/engine.h"
#include "fs/fs.h"

struct daemon;
struct etcd_settings;
struct http;
struct options;
struct placement;
struct secret;
struct store;
struct timeline;

struct serve {
	const char *store;                 /* absolute, or "mem:" */
	const char *mountpoint;            /* absolute */
	const char *url;                   /* the source in the mount table; nullptr: the store */
	char hidden[HIDDEN_TEXT_LENGTH];   /* files that the mount hides */
	atomic_bool hides;                 /* HIDDEN is set; other threads may then read it */
	char reserved[HIDDEN_TEXT_LENGTH]; /* those whose names the layout reserves, or "" */
	atomic_bool has_set_aside;         /* set_aside_find() has been true */
	struct options *options;           /* only new_bucket_apply() changes them */
	bool is_created; /* by this command, so files in the mountpoint are older than the store */
	enum layout layout;                   /* if IS_CREATED */
	const struct secret *secret;          /* with which blank peers can join, or nullptr */
	const struct etcd_settings *registry; /* where they find this member, or nullptr */
	struct expected expected;             /* by `cluster start`, or zero */
	struct daemon *daemon;                /* nullptr in the foreground */
	struct http *http;                    /* while it is mounted, if options->http */
	struct timeline *timeline;            /* for the status page, if there is one */
	struct fs *fs;                    /* outlives each engine; nullptr before the first one */
	enum fs_role role;                /* of the current engine */
	const struct fs_cluster *cluster; /* nullptr for a standalone store */
	struct placement *placement;      /* likewise */
	struct final_upload upload;
};

/* Call once, before any thread starts. Blocks the stop signals. Returns the exit code. */
[[nodiscard]] int serve_begin(const struct serve *serve);

struct engine_options serve_engine_options(const struct serve *serve);

/* Calls OPEN, retrying on -EBUSY while another daemon is closing the store. */
typedef int serve_open_fn(const struct serve *serve, struct store *ret, struct reterr *err);
[[nodiscard]] int serve_open(const struct serve *serve, serve_open_fn *open, struct store *ret,
			     struct reterr *err);
/* Calls engine_renumber(). Only before the mount, because node ids contain segment numbers. */
void serve_renumber(const struct serve *serve, struct store *store);

/*
 * Calls RUN_ROLE each time the daemon enters LIFECYCLE_OPENING, and unmounts at the end. RUN_ROLE
 * opens an engine, sets serve->role and calls serve_engine(). Returns its last result.
 */
[[nodiscard]] int serve_loop(struct serve *serve, int (*run_role)(void *arg), void *arg);

/*
 * Serves the open engine of STORE, in a new or the existing mount, until the mount or the role
 * ends. Returns the exit code, or -errno if accepted writes could not be passed to the engine.
 */
[[nodiscard]] int serve_engine(struct serve *serve, struct store *store, struct reterr *err);

/* standalone.c: the daemon of a store outside a cluster. */

/* Opens and serves the store until an unmount or a signal. Logs errors; returns the exit code. */
[[nodiscard]] int standalone_run(struct serve *serve);

/* member.c: the daemon of a cluster member. */

/* Opens and serves the store until an unmount or a signal. Logs errors; returns the exit code. */
[[nodiscard]] int member_run(struct serve *serve);

#endif
