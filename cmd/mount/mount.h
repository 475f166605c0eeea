/* The steps of `protofs mount`, which `protofs cluster start` takes too. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_H
#define PROTOFS_CMD_MOUNT_MOUNT_H

#include <argp.h>
#include <stdbool.h>

#include "base/layout.h"
#include "cluster/admin/expected.h"
#include "cmd/common/key_args.h"
#include "store/config/options.h"
#include "store/store.h"

struct etcd_settings;
struct secret;

struct mount {
	const char *slots[2];           /* STORE and MNT as they were given */
	char *store;                    /* absolute, without symlinks; "mem:" */
	struct store_description found; /* the store, once it exists and before any claim */
	char *mountpoint;
	bool foreground;
	bool only_checks; /* --check-options */
	bool is_helper;   /* called by mount(8) */
	bool damaged;     /* the option repair has neither repaired nor replaced the store */
	uint64_t began_ms;
	struct options options;
	struct key_args keys;
	enum layout layout;          /* options.layout, or the default */
	const struct secret *secret; /* with which blank peers can join; borrowed, or NULL */
	const struct etcd_settings *registry; /* where they find this member; likewise */
	struct expected expected;             /* of its cluster, or zero */
};

/* For a parser's default case: -f, -o, the flags of option_table, KEY_OPTIONS, LAYOUT_OPTION, STORE and MNT. */
error_t mount_parse(struct mount *mount, int key, char *arg, struct argp_state *state);
/* Sets `mountpoint`. -EBUSY: a live mount is there. */
MUST_CHECK int mount_find_mountpoint(struct mount *mount, struct reterr *err);
/* -EINVAL: one of the canonical paths STORE and `mountpoint` contains the other. */
MUST_CHECK int mount_check_apart(const struct mount *mount, const char *store, struct reterr *err);
/* Checks, mounts and, in the foreground, serves. Returns the exit code. */
int mount_run(struct mount *mount);
void mount_done(struct mount *mount);

#endif
