/*
 * Formats the cluster status. The released output calls the leader "writer", and in sync "level".
 */
#include "status/members.h"

#include <inttypes.h>

#include "base/text/json_writer.h"
#include "base/text/text_size.h"
#include "status/cloud.h"
#include "status/metric.h"

const struct member_status *members_leader(const struct members_status *status)
{
	for (unsigned i = 0; i < status->count; i++)
		if (status->leader != 0 && status->members[i].node == status->leader)
			return &status->members[i];
	return nullptr;
}

bool members_is_learner(const struct members_status *status)
{
	for (unsigned i = 0; i < status->count; i++)
		if (status->members[i].node == status->node)
			return !status->members[i].votes;
	return false;
}

/* ---- Text ------------------------------------------------------------------------------------ */

[[nodiscard]] static int text_role(const struct members_status *status, struct buf *out)
{
	const struct member_status *leader = members_leader(status);

	if (status->is_leader)
		return buf_printf(
			out, "cluster    this member writes, term %" PRIu64 "%s\n", status->term,
			status->majority
				? ""
				: "; NO MAJORITY: fsync waits until more members are back");
	if (!leader && status->removed)
		return buf_printf(out,
				  "cluster    this member was REMOVED, term %" PRIu64
				  "; it gets no new data: delete its store, and let an empty one "
				  "join\n",
				  status->term);
	if (!leader)
		return buf_printf(out,
				  "cluster    this member follows, term %" PRIu64
				  "; NO WRITER: none can be elected until more members are back\n",
				  status->term);
	if (leader->node == status->node)
		return buf_printf(out, "cluster    this member begins to write, term %" PRIu64 "\n",
				  status->term);
	return buf_printf(out,
			  "cluster    this member follows node %" PRIu32 ", term %" PRIu64 "%s\n",
			  leader->node, status->term,
			  members_is_learner(status) || status->lagging
				  ? "; STILL FILLS: it shows an earlier state"
				  : "");
}

[[nodiscard]] static int text_state(const struct members_status *status,
				    const struct member_status *member, struct buf *out)
{
	char size[TEXT_SIZE_LENGTH];

	if (member->node == status->leader)
		return buf_append_text(out, "writes");
	if (!status->is_leader && member->node == status->node)
		return buf_append_text(out, status->leader == 0 ? "has no writer"
					    : status->lagging   ? "catches up"
								: "follows");
	if (!status->is_leader && !member->relayed)
		return buf_append_text(out, "not known");
	if (!member->connected)
		return member->heard_ms == UINT64_MAX
			       ? buf_append_text(out, "AWAY")
			       : buf_printf(out, "AWAY for %" PRIu64 " s", member->heard_ms / 1000);
	if (member->in_sync && member->behind == 0)
		return buf_append_text(out, status->is_leader ? "level" : "follows");
	return buf_printf(out, "%s behind", text_size(member->behind, size));
}

[[nodiscard]] static int text_upload(const struct leader_upload *upload, struct buf *out)
{
	char size[TEXT_SIZE_LENGTH];

	return buf_printf(out, "leader     upload %s, behind by %s and %.1f s\n",
			  cloud_state_name(upload->state), text_size(upload->bytes_behind, size),
			  (double)upload->ms_behind / 1000);
}

int members_status_as_text(const struct members_status *status, struct buf *out)
{
	int r = text_role(status, out);

	for (unsigned i = 0; r == 0 && i < status->count; i++) {
		const struct member_status *member = &status->members[i];
		r = buf_printf(out, "%-10s %" PRIu32 "  %s  ", i == 0 ? "members" : "",
			       member->node, member->address);
		if (r == 0)
			r = text_state(status, member, out);
		if (r == 0 && member->delay_ms != 0)
			r = buf_printf(out, ", has DELAYED changes by %" PRIu32 " ms",
				       member->delay_ms);
		if (r == 0 && !member->votes)
			r = buf_append_text(out, ", does not vote yet");
		if (r == 0 && member->node == status->node)
			r = buf_append_text(out, " (this one)");
		if (r == 0)
			r = buf_append_text(out, "\n");
	}
	if (r == 0 && status->upload.is_known)
		r = text_upload(&status->upload, out);
	if (r == 0 && status->etcd)
		r = buf_printf(out, "etcd       %s%s\n",
			       status->no_failover[0] ? "NO FAILOVER: "
						      : "coordinates the failover",
			       status->no_failover);
	if (r == 0 && status->fences)
		r = buf_append_text(out, "fence      fence_programs is on\n");
	return r;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static int json_member(const struct members_status *status, const struct member_status *member,
		       struct json_writer *w)
{
	json_open(w, JSON_MAP);
	json_name_uint(w, "node", member->node);
	json_name_string(w, "address", member->address);
	json_name_bool(w, "votes", member->votes);
	json_name_bool(w, "connected", member->connected);
	json_name_bool(w, "level", member->in_sync);
	json_name_uint(w, "bytes_behind", member->behind);
	json_name_bool(w, "known", status->is_leader || member->relayed); /* the last three */
	if (member->delay_ms != 0)
		json_name_uint(w, "delay_ms", member->delay_ms);
	return json_close(w, JSON_MAP);
}

/* Its members have the names that they have in the leader's "cloud". */
static int json_upload(const struct leader_upload *upload, struct json_writer *w)
{
	json_key(w, "upload");
	if (!upload->is_known)
		return json_text(w, "null");
	json_open(w, JSON_MAP);
	json_name_string(w, "state", cloud_state_name(upload->state));
	json_name_uint(w, "bytes_behind", upload->bytes_behind);
	json_name_double(w, "seconds_behind", (double)upload->ms_behind / 1000, 3);
	json_name_double(w, "retry_seconds", (double)upload->retry_ms / 1000, 3);
	cloud_error_as_json(upload->error.code ? &upload->error : nullptr, w);
	return json_close(w, JSON_MAP);
}

int members_status_as_json(const struct members_status *status, struct json_writer *w)
{
	json_key(w, "cluster");
	if (!status)
		return json_text(w, "null");
	json_open(w, JSON_MAP);
	json_name_string(w, "role", status->is_leader ? "writer" : "follower");
	json_name_uint(w, "node", status->node);
	json_name_uint(w, "term", status->term);
	json_name_uint(w, "writer", status->leader);
	json_name_bool(w, "majority", status->majority);
	json_name_uint(w, "list", status->config_number);
	json_name_string(w, "coordinator", status->etcd ? "etcd" : "embedded");
	json_name_bool(w, "fence_programs", status->fences);
	json_name_uint(w, "updates", status->updates);
	json_upload(&status->upload, w);
	json_key(w, "members");
	json_open(w, JSON_ARRAY);
	for (unsigned i = 0; i < status->count; i++)
		json_member(status, &status->members[i], w);
	int r = json_close(w, JSON_ARRAY);
	return r < 0 ? r : json_close(w, JSON_MAP);
}

/* ---- Prometheus ----------------------------------------------------------------------------- */

static const char metric_prefix[] = "protofs_cluster_";

static uint64_t value_behind(const struct member_status *member)
{
	return member->behind;
}

static uint64_t value_connected(const struct member_status *member)
{
	return member->connected;
}

static uint64_t value_in_sync(const struct member_status *member)
{
	return member->in_sync;
}

/* Per-member metrics, which only the leader knows. */
[[nodiscard]] static int metrics_members(const struct members_status *status, struct buf *out)
{
	static const struct {
		const char *name, *help;
		uint64_t (*value)(const struct member_status *member);
	} metrics[] = {
		{"member_bytes_behind", "Replication lag of the member in bytes.", value_behind},
		{"member_connected", "1 if the leader is connected to the member.",
		 value_connected},
		{"member_level", "1 if the member is in sync.", value_in_sync},
	};
	int r = 0;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(metrics); i++) {
		r = metric_head(metric_prefix, metrics[i].name, GAUGE, metrics[i].help, out);
		for (unsigned j = 0; r == 0 && j < status->count; j++)
			r = buf_printf(out,
				       "protofs_cluster_%s{node=\"%" PRIu32 "\"} %" PRIu64 "\n",
				       metrics[i].name, status->members[j].node,
				       metrics[i].value(&status->members[j]));
	}
	return r;
}

int members_status_as_metrics(const struct members_status *status, struct buf *out)
{
	const struct metric metrics[] = {
		{"writes", GAUGE, "1 if this member is the leader.", status->is_leader},
		{"term", GAUGE, "Current election term.", status->term},
		{"writer", GAUGE, "Member ID of the leader, or 0 if there is none.",
		 status->leader},
		{"majority", GAUGE, "1 if the leader is connected to a majority.",
		 status->majority},
		{"members", GAUGE, "Number of members.", status->count},
		{"updates", COUNTER,
		 "Requests that this mount has sent to the leader, with writers=any.",
		 status->updates},
	};
	int r = metrics_as_text(metric_prefix, metrics, ARRAY_SIZE(metrics), out);
	return r < 0 || !status->is_leader ? r : metrics_members(status, out);
}
