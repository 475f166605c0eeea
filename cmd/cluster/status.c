/* protofs cluster status: members, leader, replication lag and advice. The output is stable. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/json_writer.h"
#include "cluster/admin/membership.h"
#include "cluster/consensus/message.h"
#include "cluster/consensus/state.h"
#include "cluster/coordinator/etcd_client.h"
#include "cmd/cluster/action.h"
#include "cmd/cluster/cluster.h"
#include "cmd/cluster/survey.h"
#include "cmd/common/args.h"
#include "codec/text.h"
#include "process/log.h"
#include "store/locate/locate.h"

constexpr int JSON_SIZE_MAX = 64 << 10;
constexpr int STATE_SIZE = 80;
constexpr int WHOLE_STATE_SIZE = 120;

struct status_args {
	const char *where;
	bool json;
	struct identity identity;
	struct etcd_settings etcd; /* the coordinator, as the local store names it */
	struct survey survey;
	bool answers[MEMBERS_MAX]; /* replied to the version query; indexed like the survey */
	struct cluster_version versions[MEMBERS_MAX];
	enum cluster_writers writers[MEMBERS_MAX];
	struct locks_status locks;
};

static const struct command_option status_options[] = {
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(status_args, json)},
	{},
};

/* ---- JSON ------------------------------------------------------------------------------------- */

static int write_member(struct json_writer *w, const struct status_args *subcommand, unsigned at)
{
	const struct cluster_member_status *member = &subcommand->survey.status.members[at];
	const struct cluster_version *version = &subcommand->versions[at];
	char store[UUID_TEXT_LENGTH + 1];

	json_open(w, JSON_MAP);
	json_name_uint(w, "node", member->member.node);
	json_name_string(w, "address", member->member.address);
	json_name_string(w, "store", uuid_format(&member->member.store, store));
	json_name_bool(w, "votes", member->member.votes);
	if (subcommand->survey.complete) {
		json_name_bool(w, "connected", member->connected);
		json_name_bool(w, "level", member->in_sync);
		json_name_uint(w, "behind", member->behind);
		if (member->heard_ms != UINT64_MAX)
			json_name_uint(w, "heard_ms", member->heard_ms);
		if (member->delay_ms != 0)
			json_name_uint(w, "delay_ms", member->delay_ms);
	}
	if (version->protocol != 0) {
		json_name_string(w, "version", version->program);
		json_name_uint(w, "protocol", version->protocol);
	}
	if (subcommand->writers[at] != CLUSTER_WRITERS_LEADER)
		json_name_bool(w, "needs_remount",
			       subcommand->writers[at] == CLUSTER_WRITERS_PENDING);
	return json_close(w, JSON_MAP);
}

static int write_json(struct json_writer *w, const struct status_args *subcommand)
{
	const struct cluster_status *status = &subcommand->survey.status;
	char cluster[UUID_TEXT_LENGTH + 1], ca[MEMBERSHIP_CA_SIZE];

	json_open(w, JSON_MAP);
	json_name_string(w, "cluster", uuid_format(&subcommand->identity.cluster, cluster));
	if (membership_ca(&subcommand->identity, ca))
		json_name_string(w, "authority", ca);
	json_name_uint(w, "node", subcommand->identity.node);
	json_name_bool(w, "mounted", subcommand->survey.mounted);
	json_name_uint(w, "writer", status->leader);
	json_name_uint(w, "term", status->term);
	json_name_bool(w, "majority", status->majority);
	json_key(w, "members");
	int r = json_open(w, JSON_ARRAY);
	for (unsigned i = 0; r == 0 && i < status->count; i++)
		r = write_member(w, subcommand, i);
	r = json_close(w, JSON_ARRAY);
	locks_as_json(&subcommand->locks, w);
	return r < 0 ? r : json_close(w, JSON_MAP);
}

static int print_json(const struct status_args *subcommand, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = JSON_SIZE_MAX};
	struct json_writer w = {.out = &text, .style = JSON_INDENT_2};

	int r = write_json(&w, subcommand);
	if (r < 0)
		return reterr_set(err, r, "out of memory");
	(void)fwrite(text.data, 1, text.size, stdout);
	(void)putchar('\n');
	return 0;
}

/* ---- Text ------------------------------------------------------------------------------------- */

static void describe(const struct status_args *subcommand, unsigned at,
		     char state[static STATE_SIZE])
{
	const struct cluster_member_status *member = &subcommand->survey.status.members[at];
	char behind[TEXT_SIZE_LENGTH];

	if (subcommand->survey.reach[at] == REACH_FOREIGN)
		(void)snprintf(state, STATE_SIZE, "has another authority");
	else if (subcommand->survey.reach[at] == REACH_BLANK)
		(void)snprintf(state, STATE_SIZE, "is blank, and waits to join");
	else if (member->member.node == subcommand->survey.status.leader)
		(void)snprintf(state, STATE_SIZE,
			       subcommand->writers[at] == CLUSTER_WRITERS_ANY ? "leads" : "writes");
	else if (!subcommand->survey.complete && subcommand->survey.status.leader != 0)
		(void)snprintf(state, STATE_SIZE, "not known: the writer does not answer");
	else if (!subcommand->survey.complete)
		(void)snprintf(state, STATE_SIZE, "not known while nobody writes");
	else if (!member->connected && member->heard_ms == UINT64_MAX)
		(void)snprintf(state, STATE_SIZE, "away");
	else if (!member->connected)
		(void)snprintf(state, STATE_SIZE, "away for %" PRIu64 " s",
			       member->heard_ms / 1000);
	else if (!member->in_sync || member->behind > 0)
		(void)snprintf(state, STATE_SIZE, "%s, %s behind",
			       member->in_sync ? "keeps up" : "copies",
			       text_size(member->behind, behind));
	else
		(void)snprintf(state, STATE_SIZE, "has everything");
}

/* Prints the last column, after SPACES of padding. */
static void print_version(const struct cluster_version *version, int spaces)
{
	(void)printf("%*sversion %s, protocol %" PRIu32, spaces, "", version->program,
		     version->protocol);
}

/* Whether a member is down although its peers have not noticed yet. */
static bool is_silent(const struct status_args *subcommand, unsigned at)
{
	const struct cluster_status *status = &subcommand->survey.status;

	return !subcommand->answers[at] && subcommand->survey.reach[at] != REACH_FOREIGN &&
	       (status->members[at].connected || status->members[at].member.node == status->leader);
}

static void print_members(const struct status_args *subcommand)
{
	const struct cluster_status *status = &subcommand->survey.status;
	char state[STATE_SIZE], states[MEMBERS_MAX][WHOLE_STATE_SIZE];
	int width = 0, state_width = 0;

	for (unsigned i = 0; i < status->count; i++) {
		const struct member *member = &status->members[i].member;
		int length = (int)strlen(member->address);
		width = length > width ? length : width;
		describe(subcommand, i, state);
		length = snprintf(states[i], sizeof(states[i]), "%s%s%s", state,
				  member->votes ? "" : ", does not vote yet",
				  member->node == subcommand->identity.node ? " (this one)" : "");
		state_width = length > state_width ? length : state_width;
	}
	for (unsigned i = 0; i < status->count; i++) {
		const struct member *member = &status->members[i].member;
		(void)printf("%-3" PRIu32 " %-*s  %s", member->node, width, member->address,
			     states[i]);
		const int spaces = state_width - (int)strlen(states[i]) + 2;
		if (subcommand->answers[i])
			print_version(&subcommand->versions[i], spaces);
		else if (is_silent(subcommand, i))
			(void)printf("%*sbut does not answer now", spaces, "");
		if (subcommand->writers[i] == CLUSTER_WRITERS_ANY)
			(void)printf(", writers=any");
		(void)putchar('\n');
	}
}

static int print_locks(const struct status_args *subcommand, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = JSON_SIZE_MAX};

	const int r = locks_as_text(&subcommand->locks, &text);
	if (r < 0)
		return reterr_set(err, r, "out of memory");
	if (text.size > 0)
		(void)printf("\n%.*s", (int)text.size, (const char *)text.data);
	return 0;
}

static void print_delays(const struct cluster_status *status)
{
	for (unsigned i = 0; i < status->count; i++)
		if (status->members[i].delay_ms != 0)
			(void)printf("\nMember %" PRIu32
				     " has delayed the changes of all members by "
				     "%" PRIu32 " ms in the last minute: check its disk, its load "
				     "and its network.\n",
				     status->members[i].member.node, status->members[i].delay_ms);
}

/* The leader cannot distinguish a dead machine from a partition or a full disk. */
static void advise_absent(const struct status_args *subcommand, uint32_t node)
{
	if (node != subcommand->identity.node)
		(void)printf(
			"\nMember %" PRIu32
			" is away: mount its store. If it is mounted, see its .protofs/.ctl/errors. If the "
			"machine is permanently lost, run `protofs cluster remove %s %" PRIu32
			"`, and invite another one.\n",
			node, subcommand->where, node);
}

static bool has_foreign(const struct survey *survey)
{
	for (unsigned i = 0; i < survey->status.count; i++)
		if (survey->reach[i] == REACH_FOREIGN)
			return true;
	return false;
}

static void advise_blank(uint32_t node)
{
	(void)printf("\nMember %" PRIu32
		     " has lost its store. The blank peer at its address replaces it, once it "
		     "finds a member and the cluster has a leader. Its log says what it waits "
		     "for.\n",
		     node);
}

/* If the cluster needs etcd for an election and etcd takes no write, says so and returns true. */
static bool advise_etcd_down(const struct status_args *subcommand)
{
	struct reterr err = {};

	if (!subcommand->etcd.urls[0] || etcd_probe(&subcommand->etcd, &err) == 0)
		return false;
	(void)printf("\n"
		     "No leader responds, and none can be elected while etcd is unreachable or "
		     "refuses writes (%s). Repair etcd, or run `protofs cluster promote %s`, "
		     "which needs a majority but no etcd.\n",
		     err.text, subcommand->where);
	return true;
}

static void advise_no_leader(const struct status_args *subcommand, unsigned voters)
{
	char id[UUID_TEXT_LENGTH + 1];

	if (survey_voters(&subcommand->survey, REACH_ANSWERS) > voters / 2) {
		if (!advise_etcd_down(subcommand))
			(void)printf(
				"\n"
				"The cluster cannot accept writes, but a majority is mounted, and will "
				"elect a leader within twice its election_timeout. If it does not, see "
				".protofs/.ctl/errors of each member.\n");
	} else if (subcommand->etcd.urls[0] && voters == 2) {
		(void)printf(
			"\n"
			"The cluster cannot accept writes. Unless etcd lets one member continue "
			"alone within seconds, both have to be connected: mount the store of the "
			"one that is away. If it is permanently lost, run `protofs cluster "
			"promote MNT --force` on the other. The missing member may hold newer "
			"commits, which are then lost.\n");
	} else {
		(void)printf(
			"\n"
			"The cluster cannot accept writes. %u of the %u voters must be connected: "
			"mount the stores of those that are away. If they are permanently lost, "
			"stop this one, and run its `protofs cluster start` with `--recover %s`, "
			"or else `protofs cluster create STORE --leave`. They may hold newer "
			"commits, which are then lost.\n",
			voters / 2 + 1, voters, uuid_format(&subcommand->identity.cluster, id));
	}
}

static void advise_too_few(const struct status_args *subcommand, unsigned voters)
{
	const unsigned needed = subcommand->etcd.urls[0] ? 2 : 3; /* to tolerate one failure */
	const char *const word = needed == 2 ? "two" : "three";

	if (subcommand->survey.status.count < needed)
		(void)printf(
			"\n"
			"If a member fails, writes stop, because there are fewer than %s voters. "
			"Add one with `protofs cluster invite %s`\n",
			word, subcommand->where);
	else if (voters < needed)
		(void)printf(
			"\n"
			"If a member fails, writes stop, until %s members have caught up and are "
			"voters.\n",
			word);
}

static bool is_older(const struct status_args *subcommand, unsigned at)
{
	return subcommand->answers[at] && subcommand->versions[at].protocol < MESSAGE_VERSION;
}

static void advise_upgrade(const struct status_args *subcommand)
{
	const struct cluster_status *status = &subcommand->survey.status;
	bool is_held = false;

	for (unsigned i = 0; i < status->count; i++)
		is_held |= !subcommand->answers[i] || is_older(subcommand, i);
	if (is_held && status->format == FORMAT_PREVIOUS)
		(void)printf(
			"\nThe cluster keeps format %u until every member is mounted with this version.\n",
			FORMAT_PREVIOUS);
}

/* What is wrong, and what to do about it. */
static void advise(const struct status_args *subcommand)
{
	const struct cluster_status *status = &subcommand->survey.status;
	unsigned voters = 0;

	for (unsigned i = 0; i < status->count; i++)
		voters += status->members[i].member.votes;
	advise_upgrade(subcommand);
	if (!subcommand->survey.mounted)
		(void)printf("\n"
			     "This member's store is not mounted, so it does not replicate: mount "
			     "it.\n");
	if (has_foreign(&subcommand->survey))
		(void)printf(
			"\n"
			"Members with different CAs reject each other, and writes need a majority "
			"with the same CA. Renew each member that has the old CA with a join "
			"token from the member that ran --new-authority: see `protofs cluster "
			"renew --help`.\n");
	else if (!status->majority)
		advise_no_leader(subcommand, voters);
	else if (!subcommand->survey.complete && !advise_etcd_down(subcommand))
		(void)printf(
			"\n"
			"The leader is unreachable from here. If the other members cannot reach "
			"it either, they elect a new one within twice their election_timeout.\n");
	for (unsigned i = 0; i < status->count; i++) {
		const enum reach reach = subcommand->survey.reach[i];
		if (reach == REACH_BLANK)
			advise_blank(status->members[i].member.node);
		else if (is_older(subcommand, i) && status->format == FORMAT_CURRENT)
			(void)printf("\nMember %" PRIu32
				     " runs an older protofs, and is refused: upgrade it.\n",
				     status->members[i].member.node);
		else if (subcommand->survey.complete && !status->members[i].connected &&
			 reach != REACH_FOREIGN)
			advise_absent(subcommand, status->members[i].member.node);
		if (subcommand->writers[i] == CLUSTER_WRITERS_PENDING)
			(void)printf(
				"\nMember %" PRIu32
				" was mounted before it had the setting writers=any, so its locks "
				"exclude no other member. Unmount and mount it.\n",
				status->members[i].member.node);
		else if (subcommand->writers[i] == CLUSTER_WRITERS_ANY && !status->majority &&
			 status->members[i].member.node == subcommand->identity.node)
			(void)printf(
				"\nWith writers=any, reads wait for a leader too. Snapshots and `protofs backup` still work.\n");
	}
	if (status->majority)
		advise_too_few(subcommand, voters);
}

static int status_main(int argc, char **argv)
{
	struct status_args subcommand = {};
	struct member_state state;
	struct reterr err = {};
	char top[PATH_MAX];

	args_parse(&command_cluster_status, argc, argv, &subcommand);
	subcommand.where = locate_top(subcommand.where, top);
	int r = cluster_member_of(subcommand.where, &subcommand.identity, &err);
	if (r == 0)
		r = survey_make(&subcommand.identity, &subcommand.survey, &err);
	for (unsigned i = 0; r == 0 && i < subcommand.survey.status.count; i++)
		subcommand.answers[i] = survey_member(&subcommand.identity, &subcommand.survey, i,
						      &subcommand.versions[i],
						      &subcommand.writers[i]);
	if (r == 0 && subcommand.survey.mounted)
		survey_locks(subcommand.where, &subcommand.locks);
	if (r == 0 && subcommand.json) {
		r = print_json(&subcommand, &err);
	} else if (r == 0) {
		print_members(&subcommand);
		r = print_locks(&subcommand, &err);
		print_delays(&subcommand.survey.status);
		if (state_read(subcommand.identity.directory, &state, nullptr) == 0)
			subcommand.etcd = state.config.etcd;
		if (log_shows(LOG_LEVEL_WARNING))
			advise(&subcommand);
	}
	return command_exit_code("show the cluster of", subcommand.where, r, &err);
}

const struct command command_cluster_status = {
	.name = "status",
	.summary = "show the leader and each member's lag",
	.usage = "WHERE",
	.doc = "Show the cluster's leader, each member's replication lag and version, and how "
	       "to fix any problems. With writers=any, also show who holds which file lock, and who delays the others.",
	.examples = {"cluster status /srv/data"},
	.options = status_options,
	.arguments = FIELD(status_args, where),
	.run = status_main,
};
