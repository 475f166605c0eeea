/* protofs cluster: the dispatch of its actions, and invite, remove and promote. */
#include "cmd/cluster/cluster.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "cluster/admin/control_client.h"
#include "cluster/transport/address.h"
#include "cmd/cluster/action.h"
#include "cmd/common/args.h"
#include "process/log.h"

/* ---- invite ----------------------------------------------------------------------------------- */

constexpr int VALID_MIN_MS = 1000;
constexpr int VALID_MAX_MS = 7 * 86400 * 1000;

struct invite_args {
	const char *where;
	uint64_t valid_ms;
};

#define RENEW_HINT                                                                                 \
	"\nAn existing member can use the token to renew its certificate: protofs cluster renew STORE -"

static void print_token(const char *token_text)
{
	struct join_token token;

	(void)puts(token_text);
	if (!log_shows(LOG_LEVEL_WARNING))
		return;
	if (join_token_parse(token_text, &token, nullptr) == 0 &&
	    address_is_loopback(token.address)) {
		(void)puts("\n"
			   "One more store on this machine can join with this token. Run this "
			   "command, and paste the token:\n\n"
			   "  protofs cluster join STORE -\n\n"
			   "STORE is a new directory. Then mount it." RENEW_HINT);
		log_warning(
			"only this machine can reach %s, so no other machine can join; change the "
			"address with `protofs cluster move`",
			token.address);
		return;
	}
	(void)puts("\n"
		   "One machine can join with this token. Run this command there, and paste "
		   "the token:\n\n"
		   "  protofs cluster join STORE - --listen HOST:7420\n\n"
		   "STORE is a new directory, HOST the name of that machine. Then mount the "
		   "store." RENEW_HINT);
}

static int invite_main(int argc, char **argv)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct invite_args subcommand = {.valid_ms = 3600 * 1000};
	struct reterr err = {};
	struct identity identity;
	uint32_t node;

	args_parse(&command_cluster_invite, argc, argv, &subcommand);
	const struct control_request request = {.type = CONTROL_INVITE,
						.valid_s = (uint32_t)(subcommand.valid_ms / 1000)};
	int r = cluster_member_of(subcommand.where, &identity, &err);
	if (r == 0)
		r = control_call_any(&identity, &request, &node, &answer, &err);
	if (r == 0)
		r = buf_append(&answer, "", 1);
	if (r == 0)
		print_token((const char *)answer.data);
	return command_exit_code("invite a machine to the cluster of", subcommand.where, r, &err);
}

static const struct command_option invite_options[] = {
	{"for", 'f', "TIME", 0, "How long the token is valid (default 1h)",
	 NUMBER_FIELD(invite_args, valid_ms, VALUE_AGE, VALID_MIN_MS, VALID_MAX_MS)},
	{},
};

const struct command command_cluster_invite = {
	.name = "invite",
	.summary = "print a join token for a new member",
	.usage = "WHERE",
	.doc = "Print a single-use join token for the cluster, and instructions for using "
	       "it.\v"
	       "The first line is the token; -q prints nothing else. Keep it secret: it grants "
	       "access to all data.",
	.examples = {"cluster invite /srv/data --for 10min"},
	.options = invite_options,
	.arguments = FIELD(invite_args, where),
	.run = invite_main,
};

/* ---- remove and promote ----------------------------------------------------------------------- */

struct member_args {
	const char *slots[2]; /* WHERE, MEMBER */
	uint32_t node;        /* 0: the member at WHERE */
	bool force;
};

static void check_arguments(struct argp_state *state)
{
	struct member_args *args = state->input;

	if (args->slots[1])
		args->node = (uint32_t)args_value(state, "MEMBER", VALUE_COUNT, args->slots[1], 1,
						  UINT32_MAX);
}

static int ask_about(struct member_args *subcommand, enum control_type type, struct reterr *err)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct identity identity;
	uint32_t asked;

	int r = cluster_member_of(subcommand->slots[0], &identity, err);
	if (r < 0)
		return r;
	if (subcommand->node == 0)
		subcommand->node = identity.node;
	const struct control_request request = {.type = type, .node = subcommand->node};
	r = control_call_any(&identity, &request, &asked, &answer, err);
	if (r == 0 && answer.size > 0)
		log_warning("%.*s", (int)answer.size, (const char *)answer.data);
	return r;
}

static int remove_main(int argc, char **argv)
{
	struct member_args subcommand = {};
	struct reterr err = {};

	args_parse(&command_cluster_remove, argc, argv, &subcommand);
	int r = ask_about(&subcommand, CONTROL_REMOVE, &err);
	if (r == 0)
		log_info("member %" PRIu32 " is removed", subcommand.node);
	return command_exit_code("remove a member from the cluster of", subcommand.slots[0], r,
				 &err);
}

const struct command command_cluster_remove = {
	.name = "remove",
	.summary = "remove a member permanently",
	.usage = "WHERE MEMBER",
	.doc = "Permanently remove member number MEMBER from the cluster. `protofs cluster "
	       "status` shows the numbers.\v"
	       "The member's store cannot rejoin, and can be deleted.",
	.examples = {"cluster remove /srv/data 3"},
	.arguments = FIELD(member_args, slots[0]),
	.check = check_arguments,
	.run = remove_main,
};

static int promote_main(int argc, char **argv)
{
	struct member_args subcommand = {};
	struct reterr err = {};

	args_parse(&command_cluster_promote, argc, argv, &subcommand);
	if (subcommand.force)
		log_warning("--force removes the other voter: commits that only it holds are lost");
	int r = ask_about(&subcommand, subcommand.force ? CONTROL_FORCE : CONTROL_PROMOTE, &err);
	if (r == -EPIPE)
		(void)reterr_set(&err, r,
				 "this member or the leader closed the connection: it has exited. "
				 "`protofs cluster status` "
				 "shows the leader");
	if (r == 0 && log_shows(LOG_LEVEL_WARNING))
		(void)printf("member %" PRIu32 " is the writer\n", subcommand.node);
	return command_exit_code("transfer leadership in the cluster of", subcommand.slots[0], r,
				 &err);
}

static const struct command_option promote_options[] = {
	{"force", 0, nullptr, 0,
	 "With two voters: remove the other, permanently lost one. Commits that "
	 "only it holds are lost",
	 FIELD(member_args, force)},
	{},
};

const struct command command_cluster_promote = {
	.name = "promote",
	.summary = "transfer leadership to a member",
	.usage = "WHERE [MEMBER]",
	.doc = "Transfer leadership to the member WHERE, or to member number MEMBER.\v"
	       "The current leader replicates all data, including unsynced writes, and stays "
	       "mounted as a follower. Its open files can no longer be written, so first stop "
	       "the programs that write. The command returns when the new leader accepts "
	       "writes.",
	.examples = {"cluster promote /srv/data", "cluster promote /srv/data 2"},
	.options = promote_options,
	.arguments = FIELD(member_args, slots[0]),
	.check = check_arguments,
	.run = promote_main,
};

/* ---- Dispatch -------------------------------------------------------------------------------- */

static const struct command *const actions[] = {
	&command_cluster_start,
	&command_cluster_create,
	&command_cluster_invite,
	&command_cluster_join,
	&command_cluster_wait,
	&command_cluster_status,
	&command_cluster_promote,
	&command_cluster_remove,
	&command_cluster_move,
	&command_cluster_rotate,
	&command_cluster_renew,
	&command_cluster_coordinator,
	nullptr,
};

/* Reached only for --help and usage errors. */
static error_t parse_cluster(int key, char *, struct argp_state *state)
{
	if (key != ARGP_KEY_ARGS && key != ARGP_KEY_NO_ARGS)
		return ARGP_ERR_UNKNOWN;
	(void)args_action(state, &command_cluster);
	return 0;
}

static int cluster_main(int argc, char **argv)
{
	const int action = command_take_action(&command_cluster, argv + 1, (size_t)argc - 1);
	char name[64];

	if (action < 0) {
		args_parse(&command_cluster, argc, argv, nullptr);
		return EXIT_CODE_USAGE;
	}
	(void)snprintf(name, sizeof(name), "%s %s", argv[0], argv[1]);
	argv[1] = name;
	return actions[action]->run(argc - 1, argv + 1);
}

const struct command command_cluster = {
	.name = "cluster",
	.summary = "replicate a store across several machines",
	.doc = "Replicate a store across several machines.\v"
	       "See `protofs cluster ACTION --help` for the options of an action.",
	.examples = {("cluster start /srv/store /srv/data \\\n"
		      "        --peers a,b,c --secret-file /etc/protofs/secret"),
		     "cluster status /srv/data"},
	.actions = actions,
	.parser = parse_cluster,
	.run = cluster_main,
};
