/*
 * The operations that a command asks of a store. Each has one row in table.c, and one function that runs
 * in the daemon if the store is mounted, and in the command if it is not.
 *
 *    command -- target_call() --+-- unmounted ---------------------------+--> call_run()
 *                               +-- an ioctl (wire.h) ---+               |
 *    mkdir snap/NAME, .ctl/gc, attributes, ... ----------+-- request_call()
 *
 * A follower's request_call() forwards the rows with CALL_IF_LEADER to that of the leader.
 *
 * docs/internals/recipes.md says how to add one.
 */
#ifndef PROTOFS_FS_CALL_CALL_H
#define PROTOFS_FS_CALL_CALL_H

#include "base/buf.h"
#include "base/model/bucket_check.h"
#include "fs/collect/collect.h"
#include "fs/fs.h"

/* ---- Operations and their parameters --------------------------------------------------------- */

/*
 * The struct of parameters holds the arguments and receives the results. It passes between versions, so
 * it has no pointers, grows only at its end, and a new field that is 0 means the former behaviour.
 */
enum call_id {
	CALL_SNAPSHOT_CREATE, /* call_snapshot; input: the name */
	CALL_SNAPSHOT_DELETE, /* input: the name */
	CALL_SNAPSHOT_LIST,   /* call_list; output: as tree_snapshot_list() */
	CALL_SNAPSHOT_FREED,  /* input and output: as tree_snapshot_freed() */
	CALL_SNAPSHOT_DIFF,   /* call_diff; output: as tree_snapshot_diff() */
	CALL_GC,              /* call_gc; progress: as collect_progress() */
	CALL_PRUNE,           /* call_prune */
	CALL_CONFIG_GET,      /* output: as fs_properties.describe */
	CALL_CONFIG_SET,      /* input: as fs_properties.change */
	CALL_CONTROL,         /* input: the name of a file of .ctl/, a blank, and its command */
	CALL_FEATURES,        /* call_features */
	CALL_SCRUB_STEP,      /* struct scrub_step, which also receives the step's error */
	CALL_SCRUB_BUCKET,    /* call_bucket; progress and findings. -ENOTTY there is no bucket */
	CALL_SCRUB_RECORD,    /* call_scrubbed */
	CALL_BOOKMARK_ADD,    /* call_bookmark */
	CALL_BOOKMARK_FIND,   /* call_bookmark */
	CALL_CHANGES,         /* see changes.h */
	CALL_JOURNAL,         /* see journal.h */
	CALL_CALLER,          /* likewise */
	CALL_IDENTITY,        /* call_identity. This and the following are in inspect.h */
	CALL_SEGMENTS,        /* call_listing; output: struct call_segment for each */
	CALL_ATOMS,           /* call_listing; output: struct call_atom for each */
	CALL_HASH,            /* call_hash */
	CALL_ROOT_RANGE,      /* call_root_range */
	CALL_ROOTS,           /* call_roots; output: struct call_root for each */
	CALL_NEWEST_ROOT, /* struct engine_root, with its payload. Its seq is 0 if there is none */
	CALL_LOST,        /* output: as tree_damage_list() */
	CALLS,
};

struct call_snapshot {
	uint64_t undo; /* with the property undo=yes, make an undo snapshot */
};

struct call_list {
	uint64_t with_sizes; /* they take a scan of all metadata */
};

struct call_diff {
	uint64_t from, to;
};

constexpr int CALL_GC_ATOMS = 1 << 0;
constexpr int CALL_GC_COMPACT = 1 << 1;
constexpr int CALL_GC_ALL = 1 << 2;
constexpr int CALL_GC_DRY_RUN = 1 << 3;
constexpr int CALL_GC_FORCE = 1 << 4;
constexpr int CALL_GC_KNOWN = (1 << 5) - 1;

struct call_gc {
	uint64_t flags;
	struct collect_result result;
};

uint64_t call_gc_flags(const struct collect_options *options);
struct collect_options call_gc_options(uint64_t flags);

struct call_prune {
	uint64_t keep_from; /* the oldest root that stays. The newest always does */
};

struct call_features {
	uint64_t portable, undo;
	uint64_t reserved;
};

struct call_bucket {
	uint64_t deep;
	struct cloud_check_result counts;
};

struct call_scrubbed {
	uint64_t verified, repaired; /* bytes */
};

struct call_bookmark {
	uint64_t bookmark; /* the one to find, or the one whose series a new one continues */
	uint64_t result;   /* whether it was found, or the new one */
};

/* ---- A call ---------------------------------------------------------------------------------- */

struct call_progress {
	uint64_t phase, done, total; /* TOTAL is 0 if unknown */
};

/* The caller sets the fields that its operation uses, and zeroes the rest. */
struct call {
	enum call_id id;
	void *params;
	const char *input;
	struct buf *output;
	struct reterr *err; /* call_run() needs it, and leaves it unset if the errno says it all */

	/* Optional. Another thread may call PROGRESS and FOUND, but only until the call returns. */
	void (*progress)(void *arg, const struct call_progress *progress);
	check_found_fn *found;
	void (*drain)(void *arg); /* may empty OUTPUT */
	void *arg;

	bool ran; /* result: the function was reached, so an error is not a refusal of the mount */
};

/* ---- Where it runs --------------------------------------------------------------------------- */

struct call_caller;
struct call_site;
struct journal_reader;
struct update;

/* What a daemon and a command do differently: a daemon has kernel caches, other clients and peers. */
struct call_host {
	/* The tree, borrowed for the call. */
	int (*tree)(const struct call_site *site, struct tree **ret, struct reterr *err);
	/* The same, even if it is damaged or behind. */
	int (*any_tree)(const struct call_site *site, struct tree **ret);
	/* Completes RUN with the tree and the names, and passes it to call_collect(). */
	int (*collect)(const struct call_site *site, struct collection *run, struct call *call);
	/* As engine_root_prune(). */
	int (*prune)(const struct call_site *site, uint64_t keep_from, struct reterr *err);
	/*
	 * Follows fs_properties.change, which has returned R while the layout was BEFORE. Makes a
	 * change durable, and uploads it. Returns the call's result.
	 */
	int (*configured)(const struct call_site *site, int r, enum layout before,
			  struct reterr *err);
	int (*record_scrub)(const struct call_site *site, const struct call_scrubbed *scrubbed,
			    struct reterr *err);

	/* The rest is nullptr in a command. */
	bool (*is_cancelled)(const struct call_site *site);
	int (*control)(const struct call_site *site, const char *input); /* as CALL_CONTROL */
	/* Applies UPDATE or has the leader apply it, commits it, and updates the kernel's caches. */
	int (*submit)(const struct call_site *site, const struct update *update);
	void (*commit)(const struct call_site *site); /* makes buffered writes durable, if it can */
	/* As engine_root_range(), without the roots that a cluster has not committed. */
	void (*root_range)(const struct call_site *site, uint64_t *ret_first, uint64_t *ret_last);
	/* Who is asking: for the journal, and as CALL_CALLER. */
	void (*reader)(const struct call_site *site, struct journal_reader *ret);
	int (*caller)(const struct call_site *site, struct call_caller *params, struct buf *output);
};

struct call_site {
	const struct call_host *host;
	void *arg; /* the host's */
	struct engine *engine;
	const char *directory;                  /* of the store; nullptr if it has none */
	const struct fs_properties *properties; /* may be nullptr */
	const struct fs_cloud *cloud;           /* likewise */
	const struct remote_caller *caller;     /* likewise; for waits */
	bool encrypted;                         /* as in struct fs_options */
	/* Likewise. It is set if DIRECTORY is. */
	int (*lineage)(const char *store, struct engine *engine, struct lineage *ret,
		       struct reterr *err);
};

/* ---- The table ------------------------------------------------------------------------------- */

/* Who may ask a mount. */
enum call_permission {
	/* A query (wire.h): any user who can open this for reading. */
	CALL_IF_READS_TOP,     /* the top directory */
	CALL_IF_READS_WAL,     /* wal/ */
	CALL_IF_READS_SEGMENT, /* wal/UUID. The parameters begin with that UUID */
	CALL_IF_READS_ATOMS,   /* atoms/UUID/. Likewise */
	CALL_IF_READS_ROOTS,   /* roots/ */

	/* Through .ctl/call. Each includes the conditions before it. */
	CALL_BY_OWNER,    /* or root; in every role, also on a read-only mount */
	CALL_IF_WRITABLE, /* the mount is not read-only; it may be a follower */
	CALL_IF_WRITER,   /* the store accepts changes, or writers=any sends them to the leader */
	/*
	 * The store accepts changes, or its leader does. The function must be idempotent, and have no
	 * output or findings. Its parameters are all uint64_t, and its input is short.
	 */
	CALL_IF_LEADER,
};

enum call_interrupt {
	CALL_REPEATABLE,  /* it changes nothing, and is repeated after a role change */
	CALL_CANCELLABLE, /* Ctrl-C ends the wait, also if the command handles it */
	CALL_AWAITED,     /* only a killed command does not learn the result */
};

struct call_row {
	const char *name; /* passes between versions */
	enum call_permission permission;
	enum call_interrupt interrupt;
	size_t params_size;
	int (*run)(const struct call_site *site, struct call *call);
};

const struct call_row *call_row(enum call_id id);
/* CALLS if no row has that name. */
enum call_id call_find(const char *name);

/* Runs the function of CALL's row. The caller has checked the permission. Returns 0 or -errno. */
[[nodiscard]] int call_run(const struct call_site *site, struct call *call);
/* For call_host.collect: collect_run(), with the progress of CALL. */
[[nodiscard]] int call_collect(struct collection *run, struct call *call, struct reterr *err);

#endif
