/* The steps of `protofs mount`, which `protofs cluster start` takes too. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_H
#define PROTOFS_CMD_MOUNT_MOUNT_H

#include <argp.h>

#include "base/model/layout.h"
#include "cluster/admin/expected.h"
#include <limits.h>

#include "cmd/common/key_args.h"
#include "store/attach/acquire.h"
#include "store/attach/create.h"
#include "store/config/options.h"
#include "store/store.h"

struct etcd_settings;
struct secret;

struct mount {
	const char *slots[2];           /* STORE and MNT as they were given */
	char expanded[2][PATH_MAX];     /* holds each of those that began with "~" */
	char *store;                    /* absolute, without symlinks; "mem:" */
	struct store_description found; /* the store, once it exists and before any claim */
	char *mountpoint;
	bool foreground;
	bool only_checks; /* --check-options */
	bool is_create;   /* `protofs create`, which makes the store itself, and clones none */
	bool has_layout;  /* LAYOUT is chosen, though options.layout is nullptr */
	bool is_helper;   /* called by mount(8) */
	bool damaged;     /* the option repair has neither repaired nor replaced the store */
	uint64_t began_ms;
	struct options options;
	struct key_args keys;
	enum layout layout;          /* options.layout, or the default */
	const struct secret *secret; /* with which blank peers can join; borrowed, or nullptr */
	const struct etcd_settings *registry; /* where they find this member; likewise */
	struct expected expected;             /* of its cluster, or zero */
};

/* For a parser's default case: -f, -o, the flags of option_table, KEY_OPTIONS, LAYOUT_OPTION, STORE and MNT. */
error_t mount_parse(struct mount *mount, int key, char *arg, struct argp_state *state);
/* For a parser that takes other arguments, at ARGP_KEY_END. */
void mount_end_options(struct mount *mount, struct argp_state *state);
/* What the options ask of a new filesystem. */
struct store_recipe mount_recipe(struct mount *mount);
/* The checks of the options that need neither the store nor the bucket. -EINVAL. */
[[nodiscard]] int mount_check_combination(const struct mount *mount, struct reterr *err);
/* Sets `mountpoint`. -EBUSY: a live mount is there. */
[[nodiscard]] int mount_find_mountpoint(struct mount *mount, struct reterr *err);
/* -EINVAL: one of the canonical paths STORE and `mountpoint` contains the other. */
[[nodiscard]] int mount_check_apart(const struct mount *mount, const char *store,
				    struct reterr *err);
/* Checks, mounts and, in the foreground, serves. Returns the exit code. */
int mount_run(struct mount *mount);
void mount_done(struct mount *mount);

/* mount_boot.c: the options `guard` and `restart` of an unattended mount, and their defaults. */

/*
 * Turns both options on for a mountpoint of fstab, and guards it. Call it first, so that a mount that
 * fails leaves the guard, too. -EINVAL: `restart` cannot work.
 */
[[nodiscard]] int mount_boot_prepare(struct mount *mount, struct reterr *err);

/*
 * Makes a restart continue the first mount: a property that was set since then outranks its option.
 * Every mount calls it once its settings are resolved. -ENOMEM.
 */
[[nodiscard]] int mount_boot_resume(struct mount *mount);

/* Warns if the mount needs the network, and its line in fstab does not say so. */
void mount_boot_warn(const struct mount *mount);

/* mount_url.c: finds or creates the local store for `protofs mount URL MNT`. */

/* Sets `store`, which may not exist yet, and the option `cloud`. -EINVAL options conflict. */
[[nodiscard]] int mount_url_locate(struct mount *mount, struct reterr *err);

/* Creates the store if there is none: a new one for an empty cloud, else a clone. The process must be single-threaded. */
[[nodiscard]] int mount_url_prepare(struct mount *mount, struct reterr *err);
/* After mount_claim_choose(): makes a clone that will not become the owner a read replica. */
void mount_url_choose_replica(struct mount *mount);

/* How MOUNT acquires its bucket. A replacement of its store is cloned with SETTINGS. */
struct acquire mount_url_acquire(const struct mount *mount, struct settings *settings);
/* As realpath(3), but the last component need not exist. */
[[nodiscard]] int mount_url_resolve_store(const char *path, char **ret, struct reterr *err);

/* mount_claim.c: with the option `claim`, waits before the mount until the bucket names this store. */

/*
 * Once the settings are resolved: sets `options.claim` if claim=always demands a claim. The holder needs none,
 * and so mounts offline. -EINVAL another option needs a claim.
 */
[[nodiscard]] int mount_claim_choose(struct mount *mount, struct reterr *err);

/* For a filesystem without claim=always: -EINVAL an option needs `claim`, which was not given. */
[[nodiscard]] int mount_claim_check_absent(const struct options *options, struct reterr *err);

/* Once `store` is set: -EINVAL the claim's options conflict with others, or with the store. */
[[nodiscard]] int mount_claim_check(const struct mount *mount, struct reterr *err);

/*
 * Repeats STEP while the bucket is held or unreachable, until claim_timeout. Returns its last result:
 * -ERR_BUCKET_HELD another store holds the bucket. The process must be single-threaded.
 */
typedef int mount_claim_fn(struct mount *mount, struct reterr *err);
[[nodiscard]] int mount_claim_await(struct mount *mount, mount_claim_fn *step, struct reterr *err);

/* The option `repair`, before anything else reads the store. The later steps judge damage that remains. */
[[nodiscard]] int mount_claim_repair(struct mount *mount, struct reterr *err);

/* The last such step, for a store that exists. The daemon then has the bucket confirm its session. */
[[nodiscard]] int mount_claim_try(struct mount *mount, struct reterr *err);

/* With take_over instead: replaces an unused clone that cannot catch up, as a claim would. */
[[nodiscard]] int mount_claim_prepare_take_over(struct mount *mount, struct reterr *err);

/* mount_privileges.c: device nodes and set-id programs, which work only if root asks for them. */

/* Adds dev and suid to the options for FUSE where they apply, and warns where they cannot. */
[[nodiscard]] int mount_privileges_apply(struct mount *mount);

/* mount_unused.c: warns of options that are accepted, but cannot have an effect on this mount. */

/* Unless MOUNT is a remount, its store and settings must be resolved. */
void mount_unused_warn(const struct mount *mount);

#endif
