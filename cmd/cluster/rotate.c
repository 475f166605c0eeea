/* protofs cluster rotate: a running cluster gets a new CA, and every member a new key. */
#include <errno.h>
#include <stdio.h>

#include "cluster/admin/membership.h"
#include "cluster/admin/rotation.h"
#include "cmd/common/args.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/own_ca.h"
#include "process/log.h"

struct rotate_args {
	const char *where;
	bool generates;
	struct own_ca own_ca;
};

static error_t parse_rotate(int key, char *arg, struct argp_state *state)
{
	struct rotate_args *rotate = state->input;

	if (own_ca_parse(key, arg, state, &rotate->own_ca))
		return 0;
	if (key == 'g') {
		rotate->generates = true;
		return 0;
	}
	if (key == ARGP_KEY_END && rotate->generates && rotate->own_ca.key_path)
		argp_error(state, "either --generate or --ca-cert");
	return args_positional(state, key, arg, &rotate->where, 1);
}

static int rotate_ca(struct rotate_args *rotate, struct identity *identity, struct reterr *err)
{
	const struct ca *own = NULL;

	int r = cluster_member_of(rotate->where, identity, err);
	if (r == 0)
		r = own_ca_load(&rotate->own_ca, &own, err);
	if (r < 0)
		return r;
	if (!own && !rotate->generates && !identity_has_file(identity, "ca.key"))
		return reterr_set(err, -EINVAL,
				  "it uses your own CA: give --ca-cert and --ca-key, or --generate "
				  "for a CA whose key every member has");
	return rotation_run(identity, own, err);
}

int cluster_rotate(int argc, char **argv)
{
	static const struct argp_option options[] = {
		OWN_CA_OPTIONS,
		{"generate", 'g', NULL, 0, "Go back from your own CA to a generated one", 0},
		{0},
	};
	static const struct argp argp = {
		.options = options,
		.parser = parse_rotate,
		.args_doc = "WHERE",
		.doc = "Replace the CA of the running cluster of WHERE, and the keys of all members. "
		       "Old certificates and join tokens become worthless.\vAll members must be "
		       "mounted and reachable. If the command is interrupted, the cluster keeps "
		       "running: repeat it. The key of a generated CA is stored on every member, "
		       "and that of your own on none; `join` and `renew` then need it too.",
	};
	char ca[MEMBERSHIP_CA_SIZE] = "";
	struct rotate_args rotate = {0};
	struct reterr err = {0};
	struct identity identity;

	args_parse(&argp, argc, argv, &rotate);
	int r = rotate_ca(&rotate, &identity, &err);
	ca_done(&rotate.own_ca.ca);
	if (r == 0 && log_shows(LOG_LEVEL_WARNING) && membership_ca(&identity, ca))
		(void)printf("all members have new keys, and trust only the CA %s\n", ca);
	return cluster_exit_code("rotate the CA of the cluster of", rotate.where, r, &err);
}
