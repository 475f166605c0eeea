/* protofs cluster coordinator: shows or changes what elects the leader. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/admin/control_client.h"
#include "cluster/consensus/state.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/etcd_args.h"
#include "cmd/common/args.h"
#include "process/log.h"

struct coordinator_args {
	const char *slots[2]; /* WHERE, and the new coordinator or nullptr */
	struct etcd_settings etcd;
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct coordinator_args *args = state->input;

	if (key == ARGP_KEY_ARG && state->arg_num == 1 && strcmp(arg, "embedded") != 0)
		(void)etcd_args_parse(ETCD_OPTION_URLS, arg, state, &args->etcd);
	if (etcd_args_parse(key, arg, state, &args->etcd))
		return 0;
	return args_positional(state, key, arg, args->slots, key == ARGP_KEY_END ? 1 : 2);
}

/* Other URLs get the password only on request. */
static int keep_user(const struct identity *identity, struct etcd_settings *etcd,
		     struct reterr *err)
{
	struct member_state state;
	const struct etcd_settings *saved = &state.config.etcd;

	if (!etcd->urls[0] || etcd->user[0])
		return 0;
	const int r = state_read(identity->directory, &state, err);
	if (r == 0 && strcmp(saved->urls, etcd->urls) == 0) {
		memcpy(etcd->user, saved->user, sizeof(etcd->user));
		memcpy(etcd->password_file, saved->password_file, sizeof(etcd->password_file));
	}
	return r;
}

static int ask(const struct coordinator_args *args, struct buf *answer, struct reterr *err)
{
	struct control_request request = {.type = args->slots[1] ? CONTROL_SET_COORDINATOR
								 : CONTROL_COORDINATOR,
					  .etcd = args->etcd};
	struct identity identity;
	uint32_t asked;

	int r = cluster_member_of(args->slots[0], &identity, err);
	if (r == 0)
		r = keep_user(&identity, &request.etcd, err);
	if (r == 0)
		r = etcd_args_check(&request.etcd, err);
	if (r == 0)
		r = control_call_any(&identity, &request, &asked, answer, err);
	if (r != -EPIPE)
		return r;
	return reterr_set(err, r, "this member or the leader closed the connection: it has exited");
}

static int coordinator_main(int argc, char **argv)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct coordinator_args args = {};
	struct reterr err = {};

	args_parse(&command_cluster_coordinator, argc, argv, &args);
	int r = ask(&args, &answer, &err);
	if (r == 0 && answer.size > 0)
		(void)fwrite(answer.data, 1, answer.size, stdout);
	else if (r == 0 && log_shows(LOG_LEVEL_WARNING))
		(void)printf("the coordinator is %s\n", args.slots[1]);
	return command_exit_code(args.slots[1] ? "change the coordinator of"
					       : "show the coordinator of",
				 args.slots[0], r, &err);
}

static const struct command_option coordinator_options[] = {ETCD_CLIENT_OPTIONS, {}};

const struct command command_cluster_coordinator = {
	.name = "coordinator",
	.summary = "show the coordinator, or switch to or from etcd",
	.usage = "WHERE [embedded|URLS]",
	.doc = "Show or change how a running cluster elects its leader: with the embedded "
	       "election, or with etcd at the comma-separated URLS.\v"
	       "Writes continue on the same leader. Switching to etcd needs all members. "
	       "Switching to `embedded` needs a majority, and works while etcd is down.",
	.examples = {"cluster coordinator /srv/data https://e1:2379,https://e2:2379",
		     "cluster coordinator /srv/data embedded"},
	.options = coordinator_options,
	.parser = parse,
	.run = coordinator_main,
};
