/*
 * A write moves from the tree's dirty pages to the engine's buffers, to the disk and to the cloud.
 * The stages are sampled in that order, so a moving byte may be counted twice but is never missed.
 */
#include "fs/ctl/files.h"

#include "base/clock.h"
#include "engine/damage.h"
#include "engine/format.h"
#include "engine/resident.h"
#include "fs/cache/retainer.h"
#include "fs/copy/copy.h"
#include "fs/core/core.h"
#include "fs/core/view.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/client.h"
#include "fs/shared/locks.h"
#include "process/run/run_table.h"
#include "tree/tree.h"

/* The uploader sees only durable bytes. The cloud also lacks those that are still in memory. */
static void add_buffered(struct cloud_status *cloud, uint64_t bytes, const struct tree_dirty *dirty)
{
	if (cloud_status_only_reads(cloud) || (bytes == 0 && dirty->files == 0))
		return;
	cloud->bytes_behind += bytes;
	if (dirty->age_ms > cloud->ms_behind)
		cloud->ms_behind = dirty->age_ms;
	if (cloud->state == CLOUD_IDLE)
		cloud->state = CLOUD_BUSY;
}

static enum status_role role_of(const struct fs_options *options)
{
	if (options->role == FS_ROLE_FOLLOWER)
		return STATUS_FOLLOWER;
	return options->read_only ? STATUS_READER : STATUS_WRITER;
}

static size_t count_ranges(struct engine *engine, enum engine_damage kind)
{
	CLEANUP(segment_ranges_done) struct segment_ranges ranges = {};

	(void)engine_damage_list(engine, kind, &ranges); /* the next report tries again */
	return ranges.count;
}

static void add_limits(struct engine *engine, struct tree *tree, struct status_report *report)
{
	const size_t corrupt = count_ranges(engine, ENGINE_DAMAGE_CORRUPT);
	const size_t lost = count_ranges(engine, ENGINE_DAMAGE_LOST);
	int64_t newest_ns;

	report->snapshots = tree_snapshot_count(tree, &newest_ns);
	report->segment_number = engine_number_last(engine);
	report->damaged_ranges = corrupt > lost ? corrupt : lost;
}

static const char *records_directory(const struct fs *fs)
{
	return top_layout(fs) == LAYOUT_FILES ? ".protofs/atoms/by-name" : "atoms/by-name";
}

void ctl_report(struct fs *fs, struct status_report *ret)
{
	const struct fs_options *options = fs_options(fs);
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	struct engine *engine = fs_engine(fs);
	struct tree_dirty dirty;

	*ret = (struct status_report){
		.now_ns = clock_wall_ns(),
		.version = PROTOFS_VERSION,
		.role = role_of(options),
		.format = engine_format_number(engine),
		.records_directory = records_directory(fs),
		.disk_full = engine_disk_is_full(engine) || tree_is_full(tree),
		.disk_max_auto = engine_limit_is_auto(engine),
		.fenced = fs_is_fenced(fs),
		.read_from_peers = engine_has_asked_others(engine),
		.writes_lost = !options->cluster && engine_has_restored_tail(engine),
		.metadata_remote = tree_residence(tree) == TREE_LOCALIZING,
		.metadata_large = tree_residence(tree) == TREE_OVERSIZED,
		.pins_incomplete = retainer_pins_fail(fs),
		.pinned_bytes = engine_pinned_size(engine),
		.settings_missing = !options->cloud && options->settings_missing &&
				    options->settings_missing(options->store),
		.restore_incomplete = copy_restore_is_incomplete(fs),
		.has_cloud = options->cloud != nullptr,
		.has_members = options->cluster != nullptr,
	};
	if (ret->disk_full)
		tree_explain_full(tree, &ret->members_full);
	run_table_problems(fs_supervisors(fs), clock_now_ms(), &ret->run_failing,
			   &ret->run_missing);
	programs_export(&fs->programs, &ret->export);
	copy_problem(fs, &ret->copy_incomplete);
	if (options->surroundings)
		options->surroundings(options->surroundings_arg, ret);
	add_limits(engine, tree, ret);
	tree_dirty(tree, &dirty);
	engine_stats(engine, &ret->stats);
	ret->stats.bytes_pending += dirty.bytes;
	ret->stats.errors = fs_errors_total(fs); /* the engine counts only its own */
	ret->stats.damaged |= view_tree_is_damaged(fs);
	(void)view_tree_check_readable(fs, &ret->metadata_error);
	if (options->cloud) {
		options->cloud->status(options->cloud->arg, &ret->cloud);
		add_buffered(&ret->cloud, ret->stats.bytes_pending, &dirty);
	}
	if (options->cluster) {
		options->cluster->status(options->cluster->arg, &ret->members);
		ret->members.fences = options->fence_programs;
		ret->members.updates = fs->client ? client_count_updates(fs->client) : 0;
	}
	if (fs->locks && !tree_may_wait_for_cloud(tree))
		(void)locks_check_lost(fs, &ret->lost_locks);
}

void ctl_report_upload(struct fs *fs, struct leader_upload *ret)
{
	const struct fs_cloud *cloud = fs_options(fs)->cloud;
	struct cloud_status status;
	struct engine_stats stats;
	struct tree_dirty dirty;

	*ret = (struct leader_upload){};
	if (!cloud)
		return;
	tree_dirty(fs_state(fs, FS_MODULE_TREE), &dirty);
	engine_stats(fs_engine(fs), &stats);
	cloud->status(cloud->arg, &status);
	add_buffered(&status, stats.bytes_pending + dirty.bytes, &dirty);
	const struct reterr *error = cloud_status_error(&status);
	*ret = (struct leader_upload){.is_known = !cloud_status_only_reads(&status),
				      .state = (uint8_t)status.state,
				      .bytes_behind = status.bytes_behind,
				      .ms_behind = status.ms_behind,
				      .retry_ms = status.retry_ms,
				      .error = error ? *error : (struct reterr){}};
}
