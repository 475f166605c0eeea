/* protofs cluster move: tells an unmounted member its new address, or those of the others. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/membership.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/common/args.h"
#include "store/store.h"

struct move_args {
	const char *store;
	const char *listen, *address;
	unsigned count;
	struct moved_member others[MEMBERS_MAX];
};

static void parse_other(char *arg, struct argp_state *state)
{
	struct move_args *move = state->input;
	char *equals = strchr(arg, '=');

	if (!equals || move->count == MEMBERS_MAX) {
		argp_error(state, "expected MEMBER=HOST:PORT, once for each member, not '%s'", arg);
		return;
	}
	*equals = '\0';
	move->others[move->count++] = (struct moved_member){
		.node = (uint32_t)args_value(state, "MEMBER", VALUE_COUNT, arg, 1, UINT32_MAX),
		.address = equals + 1};
}

static error_t parse_move(int key, char *arg, struct argp_state *state)
{
	struct move_args *move = state->input;

	if (key == ARGP_KEY_END && move->store && !move->listen && !move->address && !move->count)
		argp_error(state, "--listen, --address or MEMBER=HOST:PORT is missing");
	if (key == ARGP_KEY_ARG && state->arg_num > 0)
		parse_other(arg, state);
	else
		return args_positional(state, key, arg, &move->store, 1);
	return 0;
}

/* The store is locked. */
static int move_member(const struct move_args *move, struct identity *identity, struct reterr *err)
{
	const char *address = move->address;
	int r = 0;

	/* The same list can be given on every machine. */
	for (unsigned i = 0; !address && i < move->count; i++)
		if (move->others[i].node == identity->node)
			address = move->others[i].address;
	if (move->listen || address)
		r = membership_set_addresses(move->listen ? move->listen : identity->listen,
					     address, identity, err);
	return r < 0 ? r : membership_set_members(identity, move->others, move->count, err);
}

static int move_main(int argc, char **argv)
{
	struct move_args move = {};
	struct reterr err = {};
	struct identity identity;
	CLEANUP(location_done) struct location at = {};
	struct store store;

	args_parse(&command_cluster_move, argc, argv, &move);
	int r = cluster_lock_member(move.store, &identity, &at, &store, &err);
	if (r == 0) {
		r = move_member(&move, &identity, &err);
		store_abandon(&store);
	}
	if (r == 0)
		(void)printf("'%s' is member %" PRIu32 ", and listens at %s. Mount it\n",
			     move.store, identity.node, identity.listen);
	return command_exit_code("move", move.store, r, &err);
}

static const struct command_option move_options[] = {
	{"listen", 'l', "HOST:PORT", 0, "The new address to listen on", FIELD(move_args, listen)},
	{"address", 'a', "HOST:PORT", 0, "The new address to advertise, if it differs",
	 FIELD(move_args, address)},
	{},
};

const struct command command_cluster_move = {
	.name = "move",
	.summary = "change the addresses of members",
	.usage = "STORE [MEMBER=HOST:PORT...]",
	.doc = "Change the address of the member STORE, which must not be mounted. It keeps "
	       "its data, and tells the others once it is mounted.\vIf other members have "
	       "moved at the same time, also list their numbers and new addresses. The "
	       "same list can be given on every machine.",
	.examples = {"cluster move /srv/store --listen d:7420",
		     "cluster move /srv/store --listen d:7420 2=e:7420 3=f:7420"},
	.options = move_options,
	.parser = parse_move,
	.run = move_main,
};
