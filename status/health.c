/* Derives a store's health from its status report, and formats it. */
#include "status/health.h"

#include "base/model/errors.h"

#include <stdio.h>
#include <string.h>

#include "base/text/json_writer.h"
#include "status/metric.h"
#include "status/status.h"

static const char *const state_names[HEALTH_STATES] = {"ok", "degraded", "failed"};

static const struct {
	const char *name; /* in JSON and metrics */
	enum health_state state;
	const char *summary;
} reasons[HEALTH_REASONS] = {
	[HEALTH_DEAD_MOUNT] = {"dead_mount", HEALTH_FAILED,
			       "its daemon is gone, and every access to the mount fails"},
	[HEALTH_NO_LEADER] = {"no_leader", HEALTH_FAILED,
			      "the cluster has no leader: see `protofs cluster status`"},
	[HEALTH_ROLE_CHANGE] = {"role_change", HEALTH_FAILED, "this member is changing its role"},
	[HEALTH_LEARNER] = {"learner", HEALTH_FAILED,
			    "this member is new, and serves stale data until it has caught up"},
	[HEALTH_BEHIND] = {"behind", HEALTH_FAILED,
			   "this member serves stale data until it has caught up"},
	[HEALTH_NO_QUORUM] = {"no_quorum", HEALTH_FAILED,
			      "fsync waits for a majority: see `protofs cluster status`"},
	[HEALTH_OLD_PROGRAM] = {"old_program", HEALTH_FAILED,
				"an earlier command of `protofs run` is still running: kill it"},
	[HEALTH_LOCKS_LOST] = {"locks_lost", HEALTH_FAILED,
			       "processes rely on file locks that have ended: restart them"},
	[HEALTH_STORE_MISSING] =
		{"store_missing", HEALTH_FAILED,
		 "the store was deleted or moved during this mount: move it back, or copy the files out before you unmount"},
	[HEALTH_DAMAGED] = {"damaged", HEALTH_FAILED, "the store is damaged: run `protofs fsck`"},
	[HEALTH_METADATA_UNAVAILABLE] = {"metadata_unavailable", HEALTH_FAILED,
					 "the metadata is not loaded"},
	[HEALTH_READ_ONLY] = {"read_only", HEALTH_FAILED, "nothing can be written"},
	[HEALTH_DISK_FULL] = {"disk_full", HEALTH_FAILED, "the disk is full"},
	[HEALTH_DISK_MAX] = {"disk_max", HEALTH_FAILED,
			     "disk_max is reached, and nothing can be evicted"},
	[HEALTH_CLOUD_BLOCKS_FSYNC] = {"cloud_blocks_fsync", HEALTH_FAILED,
				       "fsync needs the bucket, and uploads fail"},
	[HEALTH_CORRUPT] =
		{"corrupt", HEALTH_DEGRADED,
		 "some data is corrupt: `protofs status -v` names the files and the remedy"},
	[HEALTH_CLOUD_ERROR] = {"cloud_error", HEALTH_DEGRADED, "bucket transfers are failing"},
	[HEALTH_CLOUD_CORRUPT] =
		{"cloud_corrupt", HEALTH_DEGRADED,
		 "the bucket has missing or corrupt objects: run `protofs scrub --cloud` on its owner"},
	[HEALTH_CLOUD_CREDENTIALS] = {"cloud_credentials", HEALTH_DEGRADED,
				      "the bucket's credentials cannot be renewed"},
	[HEALTH_CLOUD_KEY] = {"cloud_key", HEALTH_DEGRADED,
			      "the bucket's key object needs repair: see `protofs key status`"},
	[HEALTH_CLOUD_INCOMPLETE] = {"cloud_incomplete", HEALTH_DEGRADED,
				     "the upload is incomplete: run `protofs flush`"},
	[HEALTH_UPLOAD_PAUSED] =
		{"upload_paused", HEALTH_DEGRADED,
		 "upload=no keeps new data on this disk: `protofs config set MNT upload=yes` resumes the upload"},
	[HEALTH_CLOUD_UNSET] = {"cloud_unset", HEALTH_DEGRADED,
				"some data is only in a bucket, and none is configured"},
	[HEALTH_SETTINGS_MISSING] =
		{"settings_missing", HEALTH_DEGRADED,
		 "nothing is uploaded, because cloud.conf is missing: restore it and mount again, or delete cloud.conf.removed"},
	[HEALTH_STALE] = {"stale", HEALTH_DEGRADED,
			  "this read replica serves stale data until it reaches its bucket"},
	[HEALTH_MEMBER_UNREACHABLE] = {"member_unreachable", HEALTH_DEGRADED,
				       "a member is unreachable"},
	[HEALTH_MEMBER_BEHIND] = {"member_behind", HEALTH_DEGRADED,
				  "a voter is catching up, and does not count for fsync"},
	[HEALTH_SINGLE_COPY] = {"single_copy", HEALTH_DEGRADED,
				"no other member votes, so this one holds the only current copy"},
	[HEALTH_NO_FAILOVER] = {"no_failover", HEALTH_DEGRADED,
				"automatic failover by etcd is unavailable"},
	[HEALTH_CLUSTER_MISMATCH] = {"cluster_mismatch", HEALTH_DEGRADED,
				     "the cluster differs from the options of `cluster start`"},
	[HEALTH_RUN_FAILING] = {"run_failing", HEALTH_DEGRADED,
				"a command of `protofs run` keeps failing: see its log"},
	[HEALTH_RUN_MISSING] =
		{"run_missing", HEALTH_DEGRADED,
		 "a command is not running on any member: start `protofs run` on this leader"},
	[HEALTH_NFS_DOWN] =
		{"nfs_down", HEALTH_DEGRADED,
		 "the NFS export is down here: see the log of `protofs nfs`, and restart it"},
	[HEALTH_REPLICA_DAMAGED] = {"replica_damaged", HEALTH_DEGRADED,
				    "corrupt data had to be read from other members"},
	[HEALTH_METADATA_REMOTE] = {"metadata_remote", HEALTH_DEGRADED,
				    "the metadata is still being copied from the bucket"},
	[HEALTH_METADATA_LARGE] = {"metadata_large", HEALTH_DEGRADED,
				   "the metadata needs more disk space: raise disk_max"},
	[HEALTH_PINS_INCOMPLETE] =
		{"pins_incomplete", HEALTH_DEGRADED,
		 "not all pinned files are kept on this disk: .protofs/.ctl/errors says why"},
	[HEALTH_DISK_FILLING] = {"disk_filling", HEALTH_DEGRADED,
				 "the disk will be full within two days"},
	[HEALTH_NEAR_LIMIT] = {"near_limit", HEALTH_DEGRADED,
			       "the filesystem is approaching a limit"},
	[HEALTH_COPY_INCOMPLETE] =
		{"copy_incomplete", HEALTH_DEGRADED,
		 "a backup is only partly restored: copy it in again, or read .protofs/.ctl/allow-data-loss"},
	[HEALTH_RESTORE_INCOMPLETE] =
		{"restore_incomplete", HEALTH_DEGRADED,
		 "it was restored from an incomplete backup: to accept the loss, run `echo restore > MNT/.protofs/.ctl/allow-data-loss`"},
	[HEALTH_WRITES_LOST] =
		{"writes_lost", HEALTH_DEGRADED,
		 "the disk had lost data, and only what was uploaded is back: check the newest files and the disk, then mount again"},
	[HEALTH_SET_ASIDE] =
		{"set_aside", HEALTH_DEGRADED,
		 "changes that the filesystem may lack were set aside: copy them out, then delete that store or directory"},
	[HEALTH_HIDDEN_FILES] =
		{"hidden_files", HEALTH_DEGRADED,
		 "the mount hides files in its mountpoint: run `protofs umount`, move them away, and mount again"},
};

/* ---- Evaluation ----------------------------------------------------------------------------- */

static void add(struct health *health, enum health_reason reason, const char *cause)
{
	health->reasons[reason].applies = true;
	(void)snprintf(health->reasons[reason].cause, RETERR_TEXT_SIZE, "%s", cause);
	if (reasons[reason].state > health->state)
		health->state = reasons[reason].state;
}

const char *health_space_advice(bool could_evict, bool has_snapshots)
{
	if (could_evict)
		return has_snapshots ? STATUS_EVICTION_ADVICE "; " STATUS_SNAPSHOT_ADVICE
				     : STATUS_EVICTION_ADVICE;
	return has_snapshots ? STATUS_SNAPSHOT_ADVICE : "";
}

static void check_data(const struct status_report *report, struct health *health)
{
	const struct engine_stats *stats = &report->stats;

	if (report->store_missing)
		add(health, HEALTH_STORE_MISSING, "");
	if (stats->damaged)
		add(health, HEALTH_DAMAGED, "");
	if (report->scrub.corrupt_bytes > 0)
		add(health, HEALTH_CORRUPT, "");
	if (report->metadata_error.code)
		add(health, HEALTH_METADATA_UNAVAILABLE, report->metadata_error.text);
	if (stats->segments_remote > 0 && !report->has_cloud)
		add(health, HEALTH_CLOUD_UNSET, "");
	else if (report->settings_missing)
		add(health, HEALTH_SETTINGS_MISSING, "");
	if (report->copy_incomplete.code)
		add(health, HEALTH_COPY_INCOMPLETE, report->copy_incomplete.text);
	if (report->restore_incomplete)
		add(health, HEALTH_RESTORE_INCOMPLETE, "");
	if (report->writes_lost)
		add(health, HEALTH_WRITES_LOST, "");
	if (report->pins_incomplete)
		add(health, HEALTH_PINS_INCOMPLETE, "");
	if (report->read_from_peers)
		add(health, HEALTH_REPLICA_DAMAGED, "");
}

static void check_store(const struct status_report *report, struct health *health)
{
	const struct engine_stats *stats = &report->stats;
	char limit[RETERR_TEXT_SIZE];
	const bool evicts = stats->disk_max > 0 || report->disk_max_auto;
	const char *advice =
		health_space_advice(report->has_cloud && !evicts, report->snapshots > 0);
	double days;

	check_data(report, health);
	if (report->role == STATUS_READER || stats->clone)
		return;
	if (report->fenced && report->role == STATUS_WRITER)
		add(health, HEALTH_OLD_PROGRAM, "");
	if (limits_find_near(report, limit))
		add(health, HEALTH_NEAR_LIMIT, limit);
	if (stats->read_only)
		add(health, HEALTH_READ_ONLY, stats->read_only_reason);
	if (report->metadata_remote)
		add(health, HEALTH_METADATA_REMOTE, "");
	if (report->metadata_large)
		add(health, HEALTH_METADATA_LARGE, "");
	if (stats->disk_max_stops)
		add(health, HEALTH_DISK_MAX, "");
	if (report->disk_full)
		add(health, HEALTH_DISK_FULL,
		    report->members_full.code ? report->members_full.text : advice);
	else if (!evicts && status_days_left(stats, &report->growth, &days) && days < 2)
		add(health, HEALTH_DISK_FILLING, advice);
}

static void check_cloud(const struct status_report *report, struct health *health)
{
	const struct cloud_status *cloud = &report->cloud;
	const struct reterr *error = cloud_status_error(cloud);
	const bool stalled = cloud_state_is_stalled(cloud->state);
	const char *cause = error ? error->text : "";

	if (cloud->corrupt.code)
		add(health, HEALTH_CLOUD_CORRUPT, cloud->corrupt.text);
	if (cloud->remote.key_error.code)
		add(health, HEALTH_CLOUD_KEY, cloud->remote.key_error.text);
	if (cloud->remote.renewal_error.code)
		add(health, HEALTH_CLOUD_CREDENTIALS, cloud->remote.renewal_error.text);
	if (cloud->stale)
		add(health, HEALTH_STALE, cause);
	else if (cloud->error.code == -ERR_UPLOAD_OFF)
		add(health, HEALTH_UPLOAD_PAUSED, "");
	else if (stalled && strcmp(cloud->durability, "cloud") == 0)
		add(health, HEALTH_CLOUD_BLOCKS_FSYNC, cause);
	else if (stalled || error)
		add(health, HEALTH_CLOUD_ERROR, cause);
	else if (cloud->state == CLOUD_UNMOUNTED && (cloud->bytes_behind > 0 || cloud->root_behind))
		add(health, report->is_set_aside.code ? HEALTH_SET_ASIDE : HEALTH_CLOUD_INCOMPLETE,
		    report->is_set_aside.text);
}

/* The leader of a pair commits alone while its partner is a learner. */
static bool goes_on_alone(const struct members_status *cluster)
{
	unsigned voters = 0;

	for (unsigned i = 0; i < cluster->count; i++)
		voters += cluster->members[i].votes;
	return cluster->etcd && cluster->count > 1 && voters == 1;
}

/* A follower can still serve, so what its leader reports only degrades it. */
static void check_leader_view(const struct members_status *cluster, struct health *health)
{
	const struct leader_upload *upload = &cluster->upload;

	for (unsigned i = 0; i < cluster->count; i++)
		if (cluster->members[i].relayed && !cluster->members[i].connected)
			add(health, HEALTH_MEMBER_UNREACHABLE, cluster->members[i].address);
	if (upload->is_known && (cloud_state_is_stalled(upload->state) || upload->error.code))
		add(health, HEALTH_CLOUD_ERROR, upload->error.text);
}

static void check_cluster(const struct status_report *report, struct health *health)
{
	const struct members_status *cluster = &report->members;

	if (cluster->leader == 0)
		add(health, HEALTH_NO_LEADER,
		    cluster->removed ? "this member was removed from the cluster" : "");
	else if ((cluster->leader == cluster->node) == (report->role == STATUS_FOLLOWER))
		add(health, HEALTH_ROLE_CHANGE, "");
	if (members_is_learner(cluster))
		add(health, HEALTH_LEARNER, "");
	else if (cluster->lagging && cluster->leader != 0 && cluster->leader != cluster->node)
		add(health, HEALTH_BEHIND, "");
	if (report->lost_locks.code)
		add(health, HEALTH_LOCKS_LOST, report->lost_locks.text);
	if (cluster->fenced[0])
		add(health, HEALTH_READ_ONLY, cluster->fenced);
	if (cluster->mismatch.code)
		add(health, HEALTH_CLUSTER_MISMATCH, cluster->mismatch.text);
	if (cluster->no_failover[0])
		add(health, HEALTH_NO_FAILOVER, cluster->no_failover);
	if (!cluster->is_leader) {
		check_leader_view(cluster, health);
		return;
	}
	if (!cluster->majority)
		add(health, HEALTH_NO_QUORUM, "");
	if (goes_on_alone(cluster))
		add(health, HEALTH_SINGLE_COPY, "");
	for (unsigned i = 0; i < cluster->count; i++) {
		const struct member_status *member = &cluster->members[i];
		if (member->node == cluster->node)
			continue;
		if (!member->connected)
			add(health, HEALTH_MEMBER_UNREACHABLE, member->address);
		else if (member->votes && !member->in_sync)
			add(health, HEALTH_MEMBER_BEHIND, member->address);
	}
}

void health_evaluate(const struct status_report *report, struct health *ret)
{
	*ret = (struct health){.state = HEALTH_OK};
	check_store(report, ret);
	if (report->dead_mount.code)
		add(ret, HEALTH_DEAD_MOUNT, report->dead_mount.text);
	if (report->set_aside.code)
		add(ret, HEALTH_SET_ASIDE, report->set_aside.text);
	if (report->hidden_files.code)
		add(ret, HEALTH_HIDDEN_FILES, report->hidden_files.text);
	if (report->run_failing.code)
		add(ret, HEALTH_RUN_FAILING, report->run_failing.text);
	if (report->run_missing.code)
		add(ret, HEALTH_RUN_MISSING, report->run_missing.text);
	if (report->export.state == EXPORT_DOWN)
		add(ret, HEALTH_NFS_DOWN, report->export.path);
	if (report->has_cloud)
		check_cloud(report, ret);
	if (report->has_members)
		check_cluster(report, ret);
}

/* ---- Output --------------------------------------------------------------------------------- */

int health_as_text(const struct health *health, bool causes, struct buf *out)
{
	const char *separator = ": ";
	int r = buf_append_text(out, state_names[health->state]);

	for (size_t i = 0; r == 0 && i < HEALTH_REASONS; i++) {
		if (!health->reasons[i].applies)
			continue;
		r = buf_printf(out, "%s%s", separator, reasons[i].summary);
		if (r == 0 && causes && health->reasons[i].cause[0])
			r = buf_printf(out, " (%s)", health->reasons[i].cause);
		separator = "; ";
	}
	return r < 0 ? r : buf_append_text(out, "\n");
}

void health_as_json(const struct health *health, struct json_writer *w)
{
	json_key(w, "health");
	json_open(w, JSON_MAP);
	json_name_string(w, "state", state_names[health->state]);
	json_key(w, "reasons");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < HEALTH_REASONS; i++) {
		if (!health->reasons[i].applies)
			continue;
		json_open(w, JSON_MAP);
		json_name_string(w, "reason", reasons[i].name);
		json_name_string(w, "text", reasons[i].summary);
		json_name_string(w, "cause", health->reasons[i].cause);
		json_close(w, JSON_MAP);
	}
	json_close(w, JSON_ARRAY);
	json_close(w, JSON_MAP);
}

int health_as_metrics(const struct health *health, struct buf *out)
{
	int r = metric_head("protofs_", "health", GAUGE, "1 for the current health state.", out);

	for (size_t i = 0; r == 0 && i < HEALTH_STATES; i++)
		r = buf_printf(out, "protofs_health{state=\"%s\"} %d\n", state_names[i],
			       health->state == i);
	if (r == 0)
		r = metric_head("protofs_", "health_reason", GAUGE,
				"1 for each reason that applies.", out);
	for (size_t i = 0; r == 0 && i < HEALTH_REASONS; i++)
		r = buf_printf(out, "protofs_health_reason{reason=\"%s\"} %d\n", reasons[i].name,
			       health->reasons[i].applies);
	return r;
}
