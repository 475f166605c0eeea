/* Offline repairs: rewrites metadata that has a damaged copy, and goes on after a gap in the log. */
#include <errno.h>
#include <string.h>

#include "engine/set_aside.h"
#include "tree/core.h"
#include "tree/loss.h"

int tree_rewrite_damaged(struct tree *tree)
{
	if (tree_is_damaged(tree))
		return 0;
	mutex_lock(&tree->gc->lock);
	int r = checkpoint_if_damaged(tree->gc);
	mutex_unlock(&tree->gc->lock);
	return r;
}

/* Returns the number of the second newest data segment. Pages that awaited writeback are no older. */
static uint32_t recent_data(struct tree *tree)
{
	uint32_t newest = 0, second = 0;

	for (const struct tree_segment *segment = segment_after(tree->index, 0); segment;
	     segment = segment_after(tree->index, segment->number)) {
		if (segment->class == ENGINE_CLASS_TREE_DATA) {
			second = newest;
			newest = segment->number;
		}
	}
	return second;
}

/* Returns the offset from which a segment may hold dropped changes; its length if it holds none. */
static uint64_t dropped_from(const struct tree *tree, const struct engine_segment_info *info,
			     const struct tree_segment *known, uint32_t recent)
{
	if (info->class == ENGINE_CLASS_TREE_RUN)
		return run_set_has(tree->index->run_set, &info->uuid) ? info->length : 0;
	if (!known || log_is_replayed(tree->log, info->class, &info->uuid))
		return 0;
	return info->class == ENGINE_CLASS_TREE_DATA && known->number >= recent ? known->runs_end
										: info->length;
}

[[nodiscard]] static int set_dropped_aside(struct tree *tree, struct reterr *err)
{
	const uint32_t recent = recent_data(tree);
	struct engine_segment_info info = {.number = 0};
	char uuid[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment;
	uint32_t at = 0;

	while ((segment = engine_segment_next(tree->engine, info.number))) {
		engine_segment_info(tree->engine, segment, &info);
		const struct tree_segment *known = segment_by_uuid(tree->index, &info.uuid, &at);
		if (!gc_owns(tree->gc, segment, &info, known))
			continue;
		int r = engine_set_aside(tree->engine, segment,
					 dropped_from(tree, &info, known, recent));
		if (r < 0)
			return reterr_set(
				err, r,
				"cannot copy segment %s to lost+found/: %s. Nothing was discarded; %s, and try again",
				uuid_format(&info.uuid, uuid), strerror(-r),
				r != -ENOSPC && info.remote > 0
					? "check that the bucket is reachable (fsck needs --cloud)"
					: "check the disk and its free space");
	}
	return 0;
}

int tree_accept_loss(struct tree *tree, struct reterr *err)
{
	if (!tree_is_damaged(tree))
		return 0;
	if (tree_log_is_unreachable(tree))
		return reterr_set(
			err, -EREMOTE,
			"--allow-data-loss discards nothing: the metadata log is in the bucket, "
			"and may be intact. Mount the store while the bucket is reachable");
	if (tree->damage.code != -EBADMSG && tree->damage.code != -EIO)
		return reterr_set(err, tree->damage.code, "%s", tree->damage.text);
	int r = engine_check_writable(tree->engine, err);
	if (r == 0)
		r = set_dropped_aside(tree, err);
	if (r < 0)
		return r;
	/* Start a new log over the runs. The old log applies until the new header is durable. */
	tree->log->read_only = false;
	tree->log->previous = (struct uuid){};
	tree->log->previous_end = 0;
	tree_skip_inodes(tree);
	mutex_lock(&tree->gc->lock);
	r = checkpoint(tree->gc, COMPACT_REPAIR, nullptr);
	mutex_unlock(&tree->gc->lock);
	return r < 0 ? reterr_set(err, r, "cannot rewrite the metadata: %s", strerror(-r)) : 1;
}
