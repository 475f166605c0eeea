/* protofs cluster renew: a member gets a new certificate, and keeps its data. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/membership.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/own_ca.h"
#include "cmd/cluster/survey.h"
#include "cmd/common/args.h"
#include "store/store.h"

struct renewal {
	const char *slots[2]; /* STORE, TOKEN */
	char token_text[CLUSTER_TOKEN_SIZE];
	bool new_ca;
	struct own_ca own_ca;
	struct identity identity;
};

static error_t parse_renew(int key, char *arg, struct argp_state *state)
{
	struct renewal *renewal = state->input;

	if (key == ARGP_KEY_END)
		own_ca_check(state, &renewal->own_ca);
	if (key == ARGP_KEY_END && renewal->new_ca && renewal->own_ca.key_path)
		argp_error(state,
			   "--ca-cert needs a TOKEN: `protofs cluster rotate` installs a CA");
	if (key == ARGP_KEY_END && renewal->slots[0] &&
	    renewal->new_ca == (renewal->slots[1] != nullptr))
		argp_error(
			state,
			"specify either --new-authority (on the first member) or a TOKEN (on the others)");
	if (key == ARGP_KEY_ARG && state->arg_num == 1)
		cluster_hide_token(arg, renewal->token_text);
	return args_positional(state, key, arg, renewal->slots, key == ARGP_KEY_END ? 1 : 2);
}

/* A CA rotation must keep the quorum, and this member must know every member that will renew. */
static int check_others(const struct identity *identity, struct reterr *err)
{
	struct member_state state;
	struct survey survey;

	if (survey_make(identity, &survey, nullptr) < 0)
		return 0; /* no reachable member is running */
	for (unsigned i = 0; i < survey.status.count; i++) {
		const uint32_t node = survey.status.members[i].member.node;
		if (node != identity->node && survey.reach[i] != REACH_ANSWERS)
			return reterr_set(
				err, -EAGAIN,
				survey.reach[i] == REACH_FOREIGN
					? "member %" PRIu32
					  " already has a new CA: renew with a join token from that member"
					: "member %" PRIu32
					  " is unreachable, so the others might lose their majority. Mount this "
					  "member again and first mount or remove the unreachable one, or unmount "
					  "all members",
				node);
	}
	int r = state_read(identity->directory, &state, err);
	if (r == 0 && config_number_membership(state.config.number) <
			      config_number_membership(survey.status.config_number))
		return reterr_set(
			err, -EAGAIN,
			"the membership has changed since it was last mounted: mount it until "
			"it is in sync");
	return r;
}

static int renew_first(const struct renewal *renewal, struct reterr *err)
{
	char ca[MEMBERSHIP_CA_SIZE] = "";

	int r = check_others(&renewal->identity, err);
	if (r == 0)
		r = membership_renew(&renewal->identity, nullptr, nullptr, err);
	if (r < 0)
		return r;
	(void)membership_ca(&renewal->identity, ca);
	(void)printf("'%s' has the new authority %s. Mount it. Then, for each of the other "
		     "members:\n\n"
		     "  here:   protofs cluster invite MOUNTPOINT\n"
		     "  there:  unmount, run `protofs cluster renew STORE -`, paste the token, "
		     "and mount again\n",
		     renewal->slots[0], ca);
	return 0;
}

static int renew_with_token(struct renewal *renewal, struct reterr *err)
{
	char before[MEMBERSHIP_CA_SIZE] = "", now[MEMBERSHIP_CA_SIZE] = "";
	struct join_token token;
	const struct ca *ca = nullptr;

	(void)membership_ca(&renewal->identity, before);
	int r = cluster_take_token(renewal->token_text, &token, err);
	if (r == 0)
		r = own_ca_load(&renewal->own_ca, &ca, err);
	if (r == 0)
		r = membership_renew(&renewal->identity, &token, ca, err);
	ca_done(&renewal->own_ca.ca);
	if (r < 0)
		return r;
	(void)membership_ca(&renewal->identity, now);
	(void)printf("'%s' has a new certificate, from the authority %s, %s. Mount it\n",
		     renewal->slots[0], now,
		     strcmp(before, now) == 0 ? "the same as before"
					      : "which replaces its previous one");
	return 0;
}

static int lock_and_renew(struct renewal *renewal, struct reterr *err)
{
	CLEANUP(location_done) struct location at = {};
	struct store store;

	int r = cluster_lock_member(renewal->slots[0], &renewal->identity, &at, &store, err);
	if (r < 0)
		return r;
	r = renewal->new_ca ? renew_first(renewal, err) : renew_with_token(renewal, err);
	store_abandon(&store);
	return r;
}

static int renew_main(int argc, char **argv)
{
	struct renewal renewal = {};
	struct reterr err = {};

	args_parse(&command_cluster_renew, argc, argv, &renewal);
	int r = lock_and_renew(&renewal, &err);
	return command_exit_code("renew the certificate of", renewal.slots[0], r, &err);
}

static const struct command_option renew_options[] = {
	{"new-authority", 0, nullptr, 0,
	 "Create a new CA, instead of asking another member. Use this on one "
	 "member only",
	 FIELD(renewal, new_ca)},
	OWN_CA_OPTIONS(renewal),
	{},
};

const struct command command_cluster_renew = {
	.name = "renew",
	.summary = "give an unmounted member a new certificate",
	.usage = "STORE --new-authority\nSTORE TOKEN",
	.doc = "Give the unmounted member STORE a new key and certificate. It keeps its "
	       "data.\v"
	       "To replace a compromised CA without using it again, renew one member with "
	       "--new-authority, and mount it. Then renew each other member with a TOKEN from "
	       "`protofs cluster invite` on the first; '-' reads it from standard input. For "
	       "the shortest outage, renew the leader second of three members, or third of "
	       "five. For a routine change, use `protofs cluster rotate`.",
	.examples = {"cluster renew /srv/store -", "cluster renew /srv/store --new-authority"},
	.options = renew_options,
	.parser = parse_renew,
	.run = renew_main,
};
