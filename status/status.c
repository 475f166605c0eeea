/* Formats a status report as text, JSON and Prometheus metrics. All three are stable formats. */
#include "status/status.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/text/json_writer.h"
#include "base/text/text_size.h"
#include "base/text/utc.h"
#include "engine/compact.h"
#include "status/health.h"
#include "status/metric.h"

/* The engine's statistics, with `damaged` and `read_only` as users of the mount experience them. */
static struct engine_stats effective_stats(const struct status_report *report)
{
	struct engine_stats stats = report->stats;

	stats.damaged |= report->read_from_peers;
	if (report->metadata_error.code) {
		stats.read_only = true;
		(void)snprintf(stats.read_only_reason, sizeof(stats.read_only_reason), "%s",
			       report->metadata_error.text);
	} else if (report->cloud.state == CLOUD_FOLLOWING && !stats.read_only) {
		stats.read_only = true;
		(void)snprintf(stats.read_only_reason, sizeof(stats.read_only_reason),
			       "it is a read replica, which follows its bucket");
	} else if (report->role == STATUS_FOLLOWER && report->members.needs_remount &&
		   !stats.read_only) {
		stats.read_only = true;
		(void)snprintf(
			stats.read_only_reason, sizeof(stats.read_only_reason),
			"it was mounted before it had the setting writers=any: mount it again");
	} else if (report->role == STATUS_FOLLOWER && !report->members.sends_updates &&
		   !stats.read_only) {
		stats.read_only = true;
		(void)snprintf(stats.read_only_reason, sizeof(stats.read_only_reason),
			       "ordinary files can be changed only on the cluster's leader%s",
			       stats.damaged ? ". This one is DAMAGED: see .protofs/.ctl/errors"
					     : "");
	} else if (stats.clone && !stats.read_only && !stats.damaged) {
		stats.read_only = true;
		(void)snprintf(stats.read_only_reason, sizeof(stats.read_only_reason),
			       "it has released its bucket, or is a clone");
	}
	return stats;
}

void status_count_files(struct status_report *report, const struct engine *e, struct tree *tree)
{
	report->has_usage = !tree_is_damaged(tree) && tree_usage(tree, &report->usage) == 0;
	report->oldest_snapshot_ns = (uint64_t)tree_snapshot_oldest_ns(tree);
	tree_undo_load_status(tree, &report->undo);
	report->atom_bytes = report->has_usage ? tree_other_segments_size(tree) : 0;
	report->dead_atom_bytes = engine_garbage(e) < report->atom_bytes ? engine_garbage(e)
									 : report->atom_bytes;
	report->unnamed_atom_bytes =
		min_u64(engine_unnamed(e), report->atom_bytes - report->dead_atom_bytes);
	if (!report->has_usage || tree_quota(tree, &report->quota) < 0)
		report->quota = (struct tree_quota){};
}

/* ---- Text ------------------------------------------------------------------------------------ */

constexpr int DURATION_TEXT_SIZE = 32;

static const char *duration_format(uint64_t seconds, char text[static DURATION_TEXT_SIZE])
{
	if (seconds < 60)
		(void)snprintf(text, DURATION_TEXT_SIZE, "%" PRIu64 " s", seconds);
	else if (seconds < 3600)
		(void)snprintf(text, DURATION_TEXT_SIZE, "%" PRIu64 " min %" PRIu64 " s",
			       seconds / 60, seconds % 60);
	else if (seconds < 86400)
		(void)snprintf(text, DURATION_TEXT_SIZE, "%" PRIu64 " h %" PRIu64 " min",
			       seconds / 3600, seconds / 60 % 60);
	else
		(void)snprintf(text, DURATION_TEXT_SIZE, "%" PRIu64 " d %" PRIu64 " h",
			       seconds / 86400, seconds / 3600 % 24);
	return text;
}

static uint64_t seconds_since(uint64_t then_ns, uint64_t now_ns)
{
	return now_ns > then_ns ? (now_ns - then_ns) / SECOND_NS : 0; /* the clock may go back */
}

[[nodiscard]] static int text_disk(const struct engine_stats *stats,
				   const struct status_report *report, struct buf *out)
{
	const struct status_growth *growth = &report->growth;
	char size[TEXT_SIZE_LENGTH], total[TEXT_SIZE_LENGTH];
	double days;

	if (stats->disk_total == 0)
		return 0;
	int r = buf_printf(out, "disk       %s free of %s", text_size(stats->disk_available, size),
			   text_size(stats->disk_total, total));
	if (r < 0)
		return r;
	if (report->disk_max_auto)
		return buf_append_text(
			out, ": uploaded data is evicted before it is full (disk_max=auto)\n");
	if (!status_days_left(stats, growth, &days))
		return buf_append_text(out, growth->interval_ms > 0 ? ": the store does not grow\n"
								    : "\n");
	if (days > 3650)
		return buf_append_text(out, ": full in more than ten years at today's rate\n");
	return buf_printf(out,
			  days < 2 ? ": FULL IN %.1f DAYS at today's rate (%s in %.0f h)\n"
				   : ": full in %.0f days at today's rate (%s in %.0f h)\n",
			  days, text_size(growth->bytes, size),
			  (double)growth->interval_ms / 3600000);
}

[[nodiscard]] static int text_disk_max(const struct engine_stats *stats, struct buf *out)
{
	char used[TEXT_SIZE_LENGTH], max[TEXT_SIZE_LENGTH];
	if (stats->disk_max == 0)
		return 0;
	return buf_printf(out, "disk_max   %s%s taken of %s\n",
			  stats->disk_max_stops
				  ? "REACHED: writes fail with ENOSPC until parts can be evicted; "
				  : "",
			  text_size(stats->disk_used, used), text_size(stats->disk_max, max));
}

[[nodiscard]] static int text_state(const struct engine_stats *stats, uint64_t now_ns,
				    struct buf *out)
{
	char uuid[UUID_TEXT_LENGTH + 1], time[UTC_TEXT_SIZE], since[DURATION_TEXT_SIZE];

	int r = buf_printf(out, "store      %s, node %" PRIu32 "\n",
			   uuid_format(&stats->store, uuid), stats->node);
	if (r < 0)
		return r;
	r = stats->read_only
		    ? buf_printf(out, "state      READ-ONLY: %s\n", stats->read_only_reason)
		    : buf_append_text(out, stats->damaged
						   ? "state      DAMAGED: run `protofs fsck`\n"
						   : "state      read-write\n");
	if (r < 0)
		return r;
	return buf_printf(out, "opened     %s (%s ago)%s\n", utc_format(stats->opened_ns, time),
			  duration_format(seconds_since(stats->opened_ns, now_ns), since),
			  stats->recovered ? ", after a crash: recovered" : "");
}

[[nodiscard]] static int text_engine(const struct engine_stats *stats, uint64_t now_ns,
				     struct buf *out)
{
	char a[TEXT_SIZE_LENGTH], b[TEXT_SIZE_LENGTH], uuid[UUID_TEXT_LENGTH + 1];

	int r = text_state(stats, now_ns, out);
	if (r == 0)
		r = buf_printf(out, "segments   %" PRIu64 ", %s, %" PRIu64 " open parts\n",
			       stats->segments, text_size(stats->bytes_stored, a),
			       stats->open_parts);
	if (r == 0 && stats->bytes_remote)
		r = buf_printf(out, "elsewhere  %s are in the bucket only\n",
			       text_size(stats->bytes_remote, a));
	if (r == 0 && stats->roots_last == 0)
		r = buf_append_text(out, "roots      none\n");
	else if (r == 0)
		r = buf_printf(out, "roots      %" PRIu64 ", kept from %" PRIu64 "\n",
			       stats->roots_last, stats->roots_first);
	if (r == 0 && stats->roots_dropped)
		r = buf_printf(out,
			       "dropped    the root %s/%" PRIu64
			       ": its data was never written (%" PRIu64 " so far)\n",
			       uuid_format(&stats->root_dropped.segment, uuid),
			       stats->root_dropped.offset, stats->roots_dropped);
	if (r == 0)
		r = buf_printf(out, "pending    %s not durable yet\n",
			       text_size(stats->bytes_pending, a));
	if (r == 0)
		r = buf_printf(out,
			       "since then %" PRIu64 " appends of %s, %" PRIu64
			       " commits for %" PRIu64 " waiters, %" PRIu64 " roots\n",
			       stats->appends, text_size(stats->bytes_appended, a), stats->commits,
			       stats->commit_waiters, stats->roots_published);
	if (r == 0)
		r = buf_printf(out, "memory     %s of cache, %s of buffers\n",
			       text_size(stats->cache_bytes, a), text_size(stats->buffer_bytes, b));
	if (r == 0)
		r = buf_printf(out, "commits by %s, blocks of %s\n", stats->disk_path,
			       text_size(stats->block_size, a));
	return r;
}

[[nodiscard]] static int text_usage(const struct status_report *report, struct buf *out)
{
	const struct tree_usage *usage = &report->usage;
	char a[TEXT_SIZE_LENGTH], b[TEXT_SIZE_LENGTH];
	char held[TEXT_SIZE_LENGTH + 16] = "";
	int r = 0;

	if (usage->only_snapshots >= 1 << 20)
		(void)snprintf(held, sizeof(held), " (%s of that)",
			       text_size(usage->only_snapshots, a));
	if (report->has_usage)
		r = buf_printf(out,
			       "files      %" PRIu64 ", %s live\nsnapshots  %" PRIu64
			       "%s\ngarbage    %s\n",
			       usage->files, text_size(usage->live, a), usage->snapshots, held,
			       text_size(usage->garbage + report->dead_atom_bytes, b));
	if (r == 0 && report->quota.limit > 0)
		r = buf_printf(out, "quota      %s used of %s\n", text_size(report->quota.used, a),
			       text_size(report->quota.limit, b));
	if (r == 0 && report->pinned_bytes > 0)
		r = buf_printf(out, "pinned     %s, until the copies in progress end\n",
			       text_size(report->pinned_bytes, a));
	return r;
}

int status_as_text(const struct status_report *report, struct buf *out)
{
	const struct engine_stats stats = effective_stats(report);
	struct health health;

	health_evaluate(report, &health);
	int r = buf_append_text(out, "health     ");
	if (r == 0)
		r = health_as_text(&health, true, out);
	if (r == 0)
		r = text_engine(&stats, report->now_ns, out);
	if (r == 0)
		r = text_usage(report, out);
	if (r == 0)
		r = undo_as_text(&report->undo, out);
	if (r == 0)
		r = text_disk(&stats, report, out);
	if (r == 0)
		r = text_disk_max(&stats, out);
	if (r == 0 && report->has_cloud)
		r = cloud_status_as_summary(&report->cloud, out);
	if (r == 0 && report->has_cloud)
		r = usage_as_text(&report->cloud.usage, out);
	if (r == 0 && report->has_members)
		r = members_status_as_text(&report->members, out);
	if (r == 0)
		r = locks_as_text(&report->locks, out);
	if (r == 0)
		r = export_as_text(&report->export, out);
	if (r == 0)
		r = scrub_as_text(&report->scrub, out);
	if (r == 0)
		r = buf_printf(out, "errors     %" PRIu64 "%s\n", stats.errors,
			       stats.errors > 0 ? " (see .protofs/.ctl/errors)" : "");
	return r;
}

/* ---- JSON and metrics ------------------------------------------------------------------------ */

constexpr int NUMBERS = 31;

static void numbers_of(const struct engine_stats *s, struct metric ret[static NUMBERS])
{
	const struct metric numbers[NUMBERS] = {
		{"block_size", GAUGE, "Block size in bytes.", s->block_size},
		{"segments", GAUGE, "Segments in the store.", s->segments},
		{"open_parts", GAUGE, "Parts that are not sealed.", s->open_parts},
		{"bytes_stored", GAUGE, "Bytes of all segments.", s->bytes_stored},
		{"bytes_pending", GAUGE, "Bytes accepted and not yet durable.", s->bytes_pending},
		{"appends", COUNTER, "Appends.", s->appends},
		{"bytes_appended", COUNTER, "Bytes appended.", s->bytes_appended},
		{"commits", COUNTER, "Group commits that reached the disk.", s->commits},
		{"commit_waiters", COUNTER, "Requests served by group commits.", s->commit_waiters},
		{"roots_published", COUNTER, "Roots published.", s->roots_published},
		{"roots_dropped", COUNTER, "Roots whose bytes were never written.",
		 s->roots_dropped},
		{"roots_first", GAUGE, "The oldest kept root.", s->roots_first},
		{"roots_last", GAUGE, "The newest root.", s->roots_last},
		{"parts_sealed", COUNTER, "Parts sealed.", s->parts_sealed},
		{"parts_poisoned", COUNTER, "Parts abandoned after a disk error.",
		 s->parts_poisoned},
		{"cache_hits", COUNTER, "Read cache hits.", s->cache_hits},
		{"cache_misses", COUNTER, "Read cache misses.", s->cache_misses},
		{"cache_bytes", GAUGE, "Cache size in bytes.", s->cache_bytes},
		{"buffer_bytes", GAUGE, "Memory used by write buffers, in bytes.", s->buffer_bytes},
		{"errors", COUNTER, "Errors.", s->errors},
		{"disk_total_bytes", GAUGE, "Disk size in bytes.", s->disk_total},
		{"disk_available_bytes", GAUGE, "Free disk space in bytes.", s->disk_available},
		{"read_only", FLAG, "1 if the store is read-only.", s->read_only},
		{"damaged", FLAG, "1 if the store is damaged and needs fsck.", s->damaged},
		{"clone", FLAG, "1 for a clone that has not taken over.", s->clone},
		{"copied", FLAG, "1 if the store was copied or moved.", s->copied},
		{"bytes_remote", GAUGE, "Bytes that are in the bucket only.", s->bytes_remote},
		{"parts_evicted", COUNTER, "Parts evicted after their upload.", s->parts_evicted},
		{"disk_used_bytes", GAUGE, "Bytes counted against disk_max, or 0 if it is not set.",
		 s->disk_used},
		{"disk_max_bytes", GAUGE, "Bytes that disk_max allows for segments.", s->disk_max},
		{"disk_max_stops", FLAG,
		 "1 while writes fail with ENOSPC because disk_max is reached.", s->disk_max_stops},
	};
	memcpy(ret, numbers, sizeof(numbers));
}

constexpr int USAGE_NUMBERS = 11;

/* Returns how many of the numbers, from the first on, are known. */
static size_t usage_of(const struct status_report *report, struct metric ret[static USAGE_NUMBERS])
{
	const struct tree_usage *usage = &report->usage;
	const struct metric numbers[USAGE_NUMBERS] = {
		{"pinned_bytes", GAUGE, "Removed data that a copy still reads.",
		 report->pinned_bytes},
		{"files", GAUGE, "Files, directories and other inodes.", usage->files},
		{"snapshots", GAUGE, "Snapshots.", usage->snapshots},
		{"live_bytes", GAUGE, "Data that files and snapshots use.", usage->live},
		{"garbage_bytes", GAUGE, "Data that no file or snapshot uses.", usage->garbage},
		{"snapshot_bytes", GAUGE, "Live data that only snapshots use.",
		 usage->only_snapshots},
		{"atom_bytes", GAUGE, "Segments that hold atoms.", report->atom_bytes},
		{"dead_atom_bytes", GAUGE, "Unreachable atoms that the last collection left.",
		 report->dead_atom_bytes},
		{"unnamed_atom_bytes", GAUGE,
		 "Atoms of replaced or removed records, as an estimate.",
		 report->unnamed_atom_bytes},
		{"quota_bytes", GAUGE, "The quota, or 0 if none applies.", report->quota.limit},
		{"quota_used_bytes", GAUGE, "Bytes counted against the quota.", report->quota.used},
	};
	memcpy(ret, numbers, sizeof(numbers));
	return report->has_usage ? USAGE_NUMBERS : 1;
}

static void json_usage(struct json_writer *w, const struct status_report *report)
{
	struct metric numbers[USAGE_NUMBERS];
	const size_t known = usage_of(report, numbers);

	metrics_as_json(numbers, known, w);
	for (size_t i = known; i < USAGE_NUMBERS; i++)
		json_name_string(w, numbers[i].name, nullptr);
}

static int json_identity(struct json_writer *w, const struct engine_stats *stats, uint64_t now_ns)
{
	char time[UTC_TEXT_SIZE];

	json_name_uuid(w, "store", &stats->store);
	json_name_uint(w, "node", stats->node);
	json_name_string(w, "disk_path", stats->disk_path);
	json_name_string(w, "opened", utc_format(stats->opened_ns, time));
	json_name_uint(w, "open_seconds", seconds_since(stats->opened_ns, now_ns));
	return json_name_bool(w, "recovered", stats->recovered);
}

int status_as_json(const struct status_report *report, struct buf *out)
{
	const struct engine_stats stats = effective_stats(report);
	struct health health;
	struct json_writer w = {.out = out, .style = JSON_INDENT_2};
	struct metric numbers[NUMBERS];
	double days;

	health_evaluate(report, &health);
	numbers_of(&stats, numbers);
	json_open(&w, JSON_MAP);
	json_identity(&w, &stats, report->now_ns);
	json_name_string(&w, "version", report->version);
	json_name_uint(&w, "oldest_snapshot_seconds", report->oldest_snapshot_ns / SECOND_NS);
	json_name_uint(&w, "format", report->format);
	json_name_bool(&w, "portable", true);
	json_name_string(&w, "records_directory", report->records_directory);
	metrics_as_json(numbers, NUMBERS, &w);
	json_usage(&w, report);
	undo_as_json(&report->undo, &w);
	scrub_as_json(&report->scrub, &w);
	activity_as_json(&report->activity, &w);
	json_name_string(&w, "read_only_reason", stats.read_only_reason);
	if (!report->disk_max_auto && status_days_left(&stats, &report->growth, &days)) {
		json_name_double(&w, "disk_full_days", days, 1);
	} else {
		json_key(&w, "disk_full_days");
		json_text(&w, "null");
	}
	health_as_json(&health, &w);
	export_as_json(&report->export, &w);
	locks_as_json(&report->locks, &w);
	int r = cloud_status_as_json(report->has_cloud ? &report->cloud : nullptr, &w);
	if (r == 0)
		r = members_status_as_json(report->has_members ? &report->members : nullptr, &w);
	if (r == 0)
		r = json_close(&w, JSON_MAP);
	return r < 0 ? r : buf_append_text(out, "\n");
}

int status_as_metrics(const struct status_report *report, struct buf *out)
{
	const struct engine_stats stats = effective_stats(report);
	struct health health;
	struct metric numbers[NUMBERS], usage[USAGE_NUMBERS];
	double days;

	health_evaluate(report, &health);
	numbers_of(&stats, numbers);
	int r = metrics_as_text("protofs_", numbers, NUMBERS, out);
	if (r == 0)
		r = metrics_as_text("protofs_", usage, usage_of(report, usage), out);
	if (r == 0)
		r = undo_as_metrics(&report->undo, out);
	if (r == 0)
		r = scrub_as_metrics(&report->scrub, out);
	if (r == 0)
		r = activity_as_metrics(&report->activity, out);
	if (r == 0 && !report->disk_max_auto && status_days_left(&stats, &report->growth, &days))
		r = buf_printf(out,
			       "# HELP protofs_disk_full_days Days until the disk is full at "
			       "today's rate.\n# TYPE protofs_disk_full_days gauge\n"
			       "protofs_disk_full_days %.1f\n",
			       days);
	if (r == 0 && report->has_cloud)
		r = cloud_status_as_metrics(&report->cloud, out);
	if (r == 0 && report->has_members)
		r = members_status_as_metrics(&report->members, out);
	if (r == 0)
		r = export_as_metrics(&report->export, out);
	return r < 0 ? r : health_as_metrics(&health, out);
}
