/* A mounted store from its opening to its end: the life of the daemon. */
#ifndef PROTOFS_DAEMON_SERVE_H
#define PROTOFS_DAEMON_SERVE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "engine/engine.h"

struct daemon;
struct fs;
struct fs_cluster;
struct http;
struct options;
struct store;

struct serve {
	const char *store;      /* absolute, or "mem:" */
	const char *mountpoint; /* absolute */
	const char *hidden;     /* what it covers, by hidden_describe() */
	const struct options *options;
	struct daemon *daemon; /* whose command waits; NULL in the foreground */
	struct http *http;     /* while it is mounted, if options->http */
	struct fs *kept;       /* the mount of an earlier engine; NULL: there is none */
	bool needs_room;       /* a full disk keeps the present engine read-only */
	/* Of a member of a cluster: */
	const struct fs_cluster *cluster; /* NULL: it is none */
	bool follows;                     /* its present role */
};

/*
 * Opens the store, mounts it, serves until it is unmounted or SIGTERM, SIGINT or SIGHUP comes, and
 * closes it. If a full disk keeps it read-only, opens it anew under the same mount when there is room. Has logged what went wrong;
 * returns the exit code.
 */
MUST_CHECK int serve_run(struct serve *serve);

/* ---- Its parts, for member.c, which opens a store once for each role ------------------------------- */

/* Once, before there are threads: signals wait from here on until something is mounted. The exit code. */
MUST_CHECK int serve_begin(const struct serve *serve);

struct engine_options serve_engine_options(const struct serve *serve);

/* Calls OPEN, again and again while another daemon is about to let the store go. The errors of OPEN. */
typedef int serve_open_fn(const struct serve *serve, struct store *ret, struct reterr *err);
MUST_CHECK int serve_open(const struct serve *serve, serve_open_fn *open, struct store *ret,
			  struct reterr *err);

/*
 * Mounts STORE, whose engine is open, or goes on with the mount that was KEPT, and serves until the mount or the role ends. The
 * exit code; -errno: not all that the filesystem has accepted could be kept.
 */
MUST_CHECK int serve_engine(struct serve *serve, struct store *store, struct reterr *err);
/* Ends the mount that was kept, if there is one, and logs the events that were kept. */
void serve_end(struct serve *serve);

/* For the engine's callback, and others like it: .ctl/errors, or the log. */
void serve_report(void *arg, const struct reterr *event);
/* The next few events wait for .ctl/errors, until serve_engine() or serve_end(). */
void serve_keep_events(void);

/*
 * Ends the role. The mount is kept for the next one, unless a signal asks for the end of all. Any thread; returns at once.
 */
void serve_change(void);
/* The role that follows is the one that was wanted. */
void serve_unchanged(void);
/* Waits while nothing is served. False: a signal asks for the end. */
MUST_CHECK bool serve_pause(uint64_t wait_ms);
/* Another member's changes have reached the engine. Any thread; returns at once. */
void serve_copied(void);

#endif
