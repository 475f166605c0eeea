/* Builds the status report of an unmounted store from its engine and its upload journal. */
#include "store/report.h"

#include <stdio.h>

#include "base/clock.h"
#include "cloud/cloud.h"
#include "engine/format.h"
#include "store/adapters/segments.h"
#include "store/config/effective.h"
#include "store/store.h"

static void add_backlog(struct engine *engine, struct engine_stats *stats,
			struct cloud_status *cloud)
{
	struct store_segments segments;
	struct upload_backlog backlog;
	struct reterr err = {};

	store_segments_init(&segments, engine);
	int r = upload_backlog(&segments.source, &stats->store, stats->block_size, &backlog, &err);
	if (r < 0) {
		(void)reterr_set(&cloud->error, r, "cannot read the upload journal: %s",
				 store_why(&err, r));
		return;
	}
	cloud->bytes_behind = stats->clone ? 0 : backlog.bytes;
	cloud->manifest = backlog.manifest;
	cloud->root_seq = stats->clone ? stats->roots_last : backlog.root_seq;
	cloud->root_behind = cloud->root_seq < stats->roots_last;
	cloud->error = backlog.fenced;
	if (backlog.fenced.code && !stats->clone && !stats->read_only) {
		stats->read_only = true;
		(void)snprintf(stats->read_only_reason, sizeof(stats->read_only_reason),
			       "it no longer owns its bucket");
	}
}

void store_report(struct engine *engine, const struct settings *settings, bool is_member,
		  struct status_report *ret)
{
	*ret = (struct status_report){.now_ns = clock_wall_ns(),
				      .role = STATUS_READER,
				      .format = engine_format_number(engine),
				      .has_cloud = settings->cloud != nullptr};
	engine_stats(engine, &ret->stats);
	/* That the caller opened it read-only says nothing about the store. */
	ret->stats.read_only &= ret->stats.damaged;
	if (!settings->cloud)
		return;
	ret->cloud.state = CLOUD_UNMOUNTED;
	ret->cloud.encrypted = settings->format.encrypted;
	ret->cloud.compressed = settings->format.compressed;
	ret->cloud.durability = option_durability_name(
		effective_durability(settings, &settings->saved.values, is_member));
	ret->cloud.usage.keep_ms = property_ms(
		PROPERTY_BUCKET_KEEP, settings->saved.values.of[PROPERTY_BUCKET_KEEP].value);
	(void)snprintf(ret->cloud.url, sizeof(ret->cloud.url), "%s", settings->cloud);
	/* A member's journal does not know what other leaders have uploaded. */
	if (!is_member)
		add_backlog(engine, &ret->stats, &ret->cloud);
}
