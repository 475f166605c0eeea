/* protofs cluster rotate: a running cluster gets a new CA, and every member a new key. */
#include <errno.h>
#include <stdio.h>

#include "cluster/admin/membership.h"
#include "cluster/admin/rotation.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/own_ca.h"
#include "cmd/common/args.h"
#include "process/log.h"

struct rotate_args {
	const char *where;
	bool generates;
	struct own_ca own_ca;
};

static void check_arguments(struct argp_state *state)
{
	const struct rotate_args *rotate = state->input;

	own_ca_check(state, &rotate->own_ca);
	if (rotate->generates && rotate->own_ca.key_path)
		argp_error(state, "--generate and --ca-cert are mutually exclusive");
}

static int rotate_ca(struct rotate_args *rotate, struct identity *identity, struct reterr *err)
{
	const struct ca *own = nullptr;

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

static int rotate_main(int argc, char **argv)
{
	char ca[MEMBERSHIP_CA_SIZE] = "";
	struct rotate_args rotate = {};
	struct reterr err = {};
	struct identity identity;

	args_parse(&command_cluster_rotate, argc, argv, &rotate);
	int r = rotate_ca(&rotate, &identity, &err);
	ca_done(&rotate.own_ca.ca);
	if (r == 0 && log_shows(LOG_LEVEL_WARNING) && membership_ca(&identity, ca))
		(void)printf("all members have new keys, and trust only the CA %s\n", ca);
	return command_exit_code("rotate the CA of the cluster of", rotate.where, r, &err);
}

static const struct command_option rotate_options[] = {
	OWN_CA_OPTIONS(rotate_args),
	{"generate", 'g', nullptr, 0, "Go back from your own CA to a generated one",
	 FIELD(rotate_args, generates)},
	{},
};

const struct command command_cluster_rotate = {
	.name = "rotate",
	.summary = "replace the CA and all keys of a running cluster",
	.usage = "WHERE",
	.doc = "Replace the CA of a running cluster, and the keys of all members. This revokes "
	       "old certificates and join tokens.\v"
	       "All members must be mounted and reachable. If the command is interrupted, the "
	       "cluster keeps running: run it again. Every member stores the key of a "
	       "generated CA. The key of your own CA is not stored, so `join` and `renew` then "
	       "need --ca-cert and --ca-key too.",
	.examples = {"cluster rotate /srv/data",
		     "cluster rotate /srv/data --ca-cert ca.pem --ca-key ca.key"},
	.options = rotate_options,
	.arguments = FIELD(rotate_args, where),
	.check = check_arguments,
	.run = rotate_main,
};
