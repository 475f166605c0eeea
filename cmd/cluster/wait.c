/* protofs cluster wait, and `join --mount`: waits until a member is an in-sync voter. */
#include <errno.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/io.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/survey.h"
#include "cmd/common/args.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/locate/locate.h"

constexpr int POLL_MS = 200;
constexpr int SILENT_MS = 5000;
constexpr int MOUNT_MS = 30000;

enum stage { STAGE_NO_LEADER, STAGE_UNREACHED, STAGE_CATCHING_UP, STAGE_DONE };

static const char *const stage_texts[] = {
	[STAGE_NO_LEADER] = "its cluster has no reachable leader",
	[STAGE_UNREACHED] = "the leader cannot reach it: check its address, and the firewall",
	[STAGE_CATCHING_UP] = "it is still catching up",
};

struct catch_up {
	enum stage stage;
	uint64_t behind, copied; /* bytes */
	uint64_t since_ms;       /* when the stage began */
	bool notified;           /* a warning was logged in this stage */
};

/* The member must itself have received the configuration that makes it a voter. */
static enum stage stage_of(const struct survey *survey, uint32_t node, uint64_t *ret_behind)
{
	const struct cluster_status *status = &survey->status;

	for (unsigned i = 0; survey->complete && i < status->count; i++) {
		const struct cluster_member_status *member = &status->members[i];
		if (member->member.node != node)
			continue;
		if (!member->connected)
			return STAGE_UNREACHED;
		*ret_behind = member->behind;
		return member->in_sync && member->member.votes &&
				       survey->own_config == status->config_number
			       ? STAGE_DONE
			       : STAGE_CATCHING_UP;
	}
	return STAGE_NO_LEADER;
}

/* The leader reports only the remaining lag, which grows with new writes. */
static void show(struct catch_up *catch_up, enum stage stage, uint64_t behind)
{
	if (stage != catch_up->stage) {
		catch_up->since_ms = clock_now_ms();
		catch_up->notified = false;
	}
	catch_up->copied += catch_up->behind > behind ? catch_up->behind - behind : 0;
	catch_up->behind = behind;
	catch_up->stage = stage;
	if (stage == STAGE_CATCHING_UP) {
		progress_total(catch_up->copied + behind);
		progress_at(catch_up->copied);
	} else if (stage != STAGE_DONE && !catch_up->notified &&
		   clock_now_ms() - catch_up->since_ms >= SILENT_MS) {
		catch_up->notified = true;
		log_warning(
			"the member is not replicating, because %s. See `protofs cluster status`",
			stage_texts[stage]);
	}
}

static int look(const struct identity *identity, struct catch_up *catch_up, struct reterr *err)
{
	struct survey survey = {};
	uint64_t behind = catch_up->behind;

	int r = survey_make(identity, &survey, err);
	if (r == -ECONNREFUSED || (r == 0 && !survey.mounted))
		return reterr_set(err, -ENOTCONN,
				  "its store is not mounted, so it does not replicate: mount it");
	if (r < 0)
		return r;
	const enum stage stage = stage_of(&survey, identity->node, &behind);
	show(catch_up, stage, behind);
	return 0;
}

int cluster_await(const char *where, uint64_t timeout_ms, struct reterr *err)
{
	const uint64_t began_ms = clock_now_ms();
	struct catch_up catch_up = {.since_ms = began_ms};
	struct identity identity;

	int r = cluster_member_of(where, &identity, err);
	if (r < 0)
		return r;
	progress_begin("copying", 0);
	while ((r = look(&identity, &catch_up, err)) == 0 && catch_up.stage != STAGE_DONE) {
		if (clock_now_ms() - began_ms >= timeout_ms) {
			r = reterr_set(err, -ETIMEDOUT, "timed out: %s",
				       stage_texts[catch_up.stage]);
			break;
		}
		clock_sleep_ms(POLL_MS);
	}
	progress_end();
	if (r == 0 && log_shows(LOG_LEVEL_WARNING))
		(void)printf("'%s' has everything, and votes\n", where);
	return r;
}

/* Whether PATH is missing or an empty directory, as MNT is until `cluster start` mounts it. */
static bool is_vacant(const char *path)
{
	CLEANUP(location_done) struct location at = {};

	if (locate_is_url(path))
		return false;
	const int r = locate(path, &at, nullptr);
	return r < 0 ? r == -ENOENT : !at.mount.mountpoint && io_dir_is_empty(at.path) > 0;
}

/* Subtracts the time that it takes from *TIMEOUT_MS. Without a timeout, a typo must still fail. */
static int await_mount(const char *where, uint64_t *timeout_ms, struct reterr *err)
{
	const uint64_t began_ms = clock_now_ms();
	const uint64_t limit_ms = *timeout_ms == UINT64_MAX ? MOUNT_MS : *timeout_ms;
	uint64_t waited_ms = 0;

	while (is_vacant(where)) {
		if (waited_ms >= limit_ms)
			return reterr_set(
				err, -ETIMEDOUT,
				"timed out: nothing is mounted there. If `protofs cluster start` "
				"runs, its log says what it waits for; --timeout waits longer");
		if (waited_ms == 0)
			log_warning("waiting until '%s' is mounted", where);
		clock_sleep_ms(POLL_MS);
		waited_ms = clock_now_ms() - began_ms;
	}
	if (*timeout_ms != UINT64_MAX)
		*timeout_ms -= waited_ms < *timeout_ms ? waited_ms : *timeout_ms;
	return 0;
}

struct wait_args {
	const char *where;
	uint64_t timeout_ms;
};

static int wait_main(int argc, char **argv)
{
	struct wait_args subcommand = {.timeout_ms = UINT64_MAX};
	struct reterr err = {};
	char top[PATH_MAX];

	args_parse(&command_cluster_wait, argc, argv, &subcommand);
	subcommand.where = locate_top(subcommand.where, top);
	int r = await_mount(subcommand.where, &subcommand.timeout_ms, &err);
	if (r == 0)
		r = cluster_await(subcommand.where, subcommand.timeout_ms, &err);
	return command_exit_code("wait for", subcommand.where, r, &err);
}

static const struct command_option wait_options[] = {
	{"timeout", 't', "TIME", 0, "Give up after this time, with exit code 1",
	 NUMBER_FIELD(wait_args, timeout_ms, VALUE_TIMEOUT, 0, UINT64_MAX)},
	{},
};

const struct command command_cluster_wait = {
	.name = "wait",
	.summary = "wait until a member has caught up",
	.usage = "WHERE",
	.doc = "Wait until the member WHERE has caught up and is a voter.\v"
	       "If WHERE is missing or empty, first wait for it to be mounted (30 s without "
	       "--timeout). The member keeps catching up if you interrupt the command.",
	.examples = {"cluster wait /srv/data --timeout 10min"},
	.options = wait_options,
	.arguments = FIELD(wait_args, where),
	.run = wait_main,
};
