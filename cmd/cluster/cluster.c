/* protofs cluster: the dispatch of its actions, and invite, remove and promote. */
#include "cmd/cluster/cluster.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/admin/control_client.h"
#include "cluster/transport/address.h"
#include "cmd/common/args.h"
#include "cmd/cluster/action.h"
#include "process/log.h"

/* ---- invite ----------------------------------------------------------------------------------- */

struct invite_args {
	const char *where;
	uint64_t valid_ms;
};

static error_t parse_invite(int key, char *arg, struct argp_state *state)
{
	enum { MIN_MS = 1000, MAX_MS = 7 * 86400 * 1000 };
	struct invite_args *subcommand = state->input;

	if (key == 'f') {
		subcommand->valid_ms = args_value(state, "--for", VALUE_AGE, arg, MIN_MS, MAX_MS);
		return 0;
	}
	return args_positional(state, key, arg, &subcommand->where, 1);
}

#define RENEW_HINT                                                                                 \
	"\nA member can take the word for a new certificate instead: protofs cluster renew STORE -"

static void print_token(const char *token_text)
{
	struct join_token token;

	(void)puts(token_text);
	if (!log_shows(LOG_LEVEL_WARNING))
		return;
	if (join_token_parse(token_text, &token, NULL) == 0 && address_is_loopback(token.address)) {
		(void)puts(
			"\nOne more store on this machine can join with this word. Type this, and "
			"then the word:\n\n"
			"  protofs cluster join STORE -\n\n"
			"STORE is a new directory. Then mount it." RENEW_HINT);
		log_warning("only this machine can reach %s, so no other one can join; `protofs "
			    "cluster create --help` says how to change that",
			    token.address);
		return;
	}
	(void)puts(
		"\nOne machine can join with this word. Type there, and then the word:\n\n"
		"  protofs cluster join STORE - --listen HOST:7420\n\n"
		"STORE is a new directory, HOST the name of that machine. Then mount the store." RENEW_HINT);
}

static int cluster_invite(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"for", 'f', "TIME", 0, "How long the token is valid (default 1h)", 0},
		{0},
	};
	static const struct argp argp = {
		.options = options,
		.parser = parse_invite,
		.args_doc = "WHERE",
		.doc = "Print a single-use join token with which one machine can join the "
		       "cluster of WHERE, and what to type there.\vThe first line is the "
		       "token; with -q it is the only one. Keep it secret: it grants access "
		       "to all data.",
	};
	CLEANUP(buf_done) struct buf answer = {0};
	struct invite_args subcommand = {.valid_ms = 3600 * 1000};
	struct reterr err = {0};
	struct identity identity;
	uint32_t node;

	args_parse(&argp, argc, argv, &subcommand);
	const struct control_request request = {.type = CONTROL_INVITE,
						.valid_s = (uint32_t)(subcommand.valid_ms / 1000)};
	int r = cluster_member_of(subcommand.where, &identity, &err);
	if (r == 0)
		r = control_call_any(&identity, &request, &node, &answer, &err);
	if (r == 0)
		r = buf_append(&answer, "", 1);
	if (r == 0)
		print_token((const char *)answer.data);
	return cluster_exit_code("invite a machine to the cluster of", subcommand.where, r, &err);
}

/* ---- remove and promote ----------------------------------------------------------------------- */

enum { OPTION_FORCE = 256 };

struct member_args {
	const char *slots[2]; /* WHERE, MEMBER */
	unsigned required;    /* number of mandatory slots */
	uint32_t node;        /* 0: the member at WHERE */
	bool force;
};

static error_t parse_member(int key, char *arg, struct argp_state *state)
{
	struct member_args *subcommand = state->input;

	if (key == OPTION_FORCE) {
		subcommand->force = true;
		return 0;
	}
	if (key == ARGP_KEY_ARG && state->arg_num == 1)
		subcommand->node =
			(uint32_t)args_value(state, "MEMBER", VALUE_COUNT, arg, 1, UINT32_MAX);
	return args_positional(state, key, arg, subcommand->slots,
			       key == ARGP_KEY_END ? subcommand->required : 2);
}

static int ask_about(struct member_args *subcommand, enum control_type type, struct reterr *err)
{
	CLEANUP(buf_done) struct buf answer = {0};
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

static int cluster_remove_member(int argc, char **argv)
{
	static const struct argp argp = {
		.parser = parse_member,
		.args_doc = "WHERE MEMBER",
		.doc = "Remove the member with the number MEMBER from the cluster of WHERE, "
		       "permanently. `protofs cluster status` shows the numbers.\vIts store "
		       "stays as it is, and can join no cluster again: delete it.",
	};
	struct member_args subcommand = {.required = 2};
	struct reterr err = {0};

	args_parse(&argp, argc, argv, &subcommand);
	int r = ask_about(&subcommand, CONTROL_REMOVE, &err);
	if (r == 0)
		log_info("member %" PRIu32 " is removed", subcommand.node);
	return cluster_exit_code("remove a member from the cluster of", subcommand.slots[0], r,
				 &err);
}

static int cluster_promote_member(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"force", OPTION_FORCE, NULL, 0,
		 "The other of two voters is permanently lost: remove it and lead alone. What it "
		 "has committed alone is lost",
		 0},
		{0},
	};
	static const struct argp argp = {
		.options = options,
		.parser = parse_member,
		.args_doc = "WHERE [MEMBER]",
		.doc = "Make the member WHERE the leader of its cluster, or the one with the "
		       "number MEMBER.\vThe current leader stops writing, replicates all "
		       "data, including unsynced writes, and stays mounted as a follower. "
		       "Files that are open there cannot be written any more, so first stop "
		       "the programs that write. The command returns when the new leader "
		       "accepts writes.",
	};
	struct member_args subcommand = {.required = 1};
	struct reterr err = {0};

	args_parse(&argp, argc, argv, &subcommand);
	if (subcommand.force)
		log_warning(
			"--force gives up the other voter: commits that only it holds are lost");
	int r = ask_about(&subcommand, subcommand.force ? CONTROL_FORCE : CONTROL_PROMOTE, &err);
	if (r == -EPIPE)
		(void)reterr_set(
			&err, r,
			"this member or the leader closed the connection: it has exited, or "
			"its version of protofs is too old for this. `protofs cluster status` "
			"shows the leader");
	if (r == 0 && log_shows(LOG_LEVEL_WARNING))
		(void)printf("member %" PRIu32 " is the writer\n", subcommand.node);
	return cluster_exit_code("transfer leadership in the cluster of", subcommand.slots[0], r,
				 &err);
}

/* ---- Dispatch -------------------------------------------------------------------------------- */

static const struct {
	const char *name;
	subcommand_fn *run;
} actions[] = {
	{"start", cluster_start},
	{"create", cluster_create},
	{"invite", cluster_invite},
	{"join", cluster_join},
	{"wait", cluster_wait},
	{"status", cluster_show_status},
	{"promote", cluster_promote_member},
	{"remove", cluster_remove_member},
	{"move", cluster_move},
	{"rotate", cluster_rotate},
	{"renew", cluster_renew},
	{"coordinator", cluster_coordinator},
};

/* Reached only for --help and usage errors. */
static error_t parse_cluster(int key, char *arg, struct argp_state *state)
{
	switch (key) {
	case ARGP_KEY_ARG:
		argp_error(
			state,
			"start, create, invite, join, wait, status, promote, remove, move, rotate, renew or coordinator, not '%s'",
			arg);
		return 0;
	case ARGP_KEY_END:
		argp_error(
			state,
			"start, create, invite, join, wait, status, promote, remove, move, rotate, renew or coordinator is missing");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

int subcommand_cluster(int argc, char **argv)
{
	static const struct argp argp = {
		.parser = parse_cluster,
		.args_doc =
			"start STORE MNT\ncreate STORE\ninvite WHERE\njoin STORE TOKEN\nwait WHERE\nstatus "
			"WHERE\npromote WHERE [MEMBER]\nremove WHERE MEMBER\nmove STORE\nrotate WHERE\nrenew STORE "
			"TOKEN\ncoordinator WHERE [embedded|URLS]",
		.doc = "Replicate a store across several machines. `protofs cluster ACTION "
		       "--help` says more of each action.\vstart runs a member, and founds or joins its cluster as needed; create makes STORE the first "
		       "member of a new cluster; invite prints a join token for another "
		       "machine; wait returns when a member has caught up; status shows the "
		       "members; promote makes one of them the leader; remove removes one; "
		       "move changes addresses; rotate replaces the CA; renew gives one a new certificate; coordinator switches to etcd and back.",
	};
	char name[64];

	for (size_t i = 0; argc > 1 && i < ARRAY_SIZE(actions); i++)
		if (strcmp(argv[1], actions[i].name) == 0) {
			(void)snprintf(name, sizeof(name), "%s %s", argv[0], argv[1]);
			argv[1] = name;
			return actions[i].run(argc - 1, argv + 1);
		}
	args_parse(&argp, argc, argv, NULL);
	return EXIT_CODE_USAGE;
}
