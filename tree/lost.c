/* Describes what the tree has lost. */
#include <errno.h>

#include "base/model/remedy.h"
#include "engine/damage.h"
#include "tree/core.h"
#include "tree/owners.h"

/* Lines that the open passes to the log. */
constexpr int REPORTED_MAX = 64;
constexpr int REPORTED_SIZE_MAX = 1 << 20;

static uint64_t stored_length(struct tree *tree, const struct tree_segment *segment)
{
	struct engine_segment *there = segment->engine;
	struct engine_segment_info info = {.length = 0};

	if (there)
		engine_segment_info(tree->engine, there, &info);
	return info.length;
}

int tree_missing_ranges(struct tree *tree, struct segment_ranges *ret)
{
	int r = 0;

	mutex_lock(&tree->log->lock);
	for (const struct tree_segment *segment = segment_after(tree->index, 0); r == 0 && segment;
	     segment = segment_after(tree->index, segment->number)) {
		const uint64_t length = stored_length(tree, segment);

		if (length < segment->runs_end)
			r = segment_ranges_add(ret, &(struct segment_range){segment->uuid, length,
									    segment->runs_end});
	}
	mutex_unlock(&tree->log->lock);
	return r;
}

int tree_drop_damaged_victims(struct tree *tree)
{
	CLEANUP(segment_ranges_done) struct segment_ranges ranges = {};

	int r = engine_damage_list_live(tree->engine, ENGINE_DAMAGE_ANY, &ranges);
	if (r == 0)
		r = tree_missing_ranges(tree, &ranges);
	return r < 0 ? r : tree_owners_drop_victims(tree, &ranges);
}

static int print_truncated(void *arg, const struct tree_owner *owner)
{
	return buf_printf(
		arg,
		"bytes of a file are lost: %s. Remove %s. Then run `protofs gc MNT`; until then, "
		"clones and restores lack newer files\n",
		owner->text, owner->snapshot ? "that snapshot" : "it, or copy it from a backup");
}

/* Describes the files whose extents point beyond the end of a segment. */
[[nodiscard]] static int name_truncated(struct tree *tree, struct buf *ret)
{
	CLEANUP(segment_ranges_done) struct segment_ranges missing = {};
	const size_t before = ret->size;

	int r = tree_missing_ranges(tree, &missing);
	if (r == 0)
		r = tree_owners(tree, &missing, print_truncated, ret);
	if (r < 0 || missing.count == 0 || ret->size > before)
		return r;
	return buf_append_text(
		ret, "bytes of a removed file are lost. Clones and restores lack newer files "
		     "until `protofs gc MNT` has run\n");
}

int tree_lost(struct tree *tree, struct buf *ret)
{
	if (tree->damage.code == -EBADMSG ||
	    (tree->damage.code == -EIO && tree->log->state != TREE_UNREACHABLE))
		return buf_printf(ret, "%s\n", tree->damage.text);
	if (log_is_damaged(tree->log))
		return tree->log->state == TREE_UNREACHABLE ? -EIO : tree->damage.code;
	if (tree->log->passed_damage)
		return buf_printf(
			ret,
			"the end of a data segment is damaged, so reading some files fails; %s\n",
			remedy_text(REMEDY_LIST_LOSS, REMEDY_OWNER));
	/* A follower opens a run only when it has all referenced data, but drops it if full. */
	if (tree->options.follows && log_is_between_points(tree->log))
		return buf_append_text(ret,
				       "this member is catching up, and has no consistent state of "
				       "the files; `protofs cluster wait MNT` waits for one\n");
	return tree->options.follows ? 0 : name_truncated(tree, ret);
}

int tree_damage_list(struct tree *tree, struct buf *ret)
{
	CLEANUP(segment_ranges_done) struct segment_ranges corrupt = {}, lost = {};

	int r = tree_lost(tree, ret);
	const size_t before = ret->size;
	if (r == 0)
		r = engine_damage_list_live(tree->engine, ENGINE_DAMAGE_CORRUPT, &corrupt);
	if (r == 0)
		r = tree_owners_print(tree, &corrupt, TREE_DAMAGE_CORRUPT, '\n', ret);
	if (r == 0 && corrupt.count > 0 && ret->size == before && !tree_is_damaged(tree))
		r = buf_append_text(ret, TREE_DAMAGE_CORRUPT
				    "only metadata or deleted data; run `protofs gc MNT`\n");
	if (r == 0)
		r = engine_damage_list_live(tree->engine, ENGINE_DAMAGE_LOST, &lost);
	return r < 0 ? r : tree_owners_print(tree, &lost, TREE_DAMAGE_LOST, '\n', ret);
}

void owners_report_lost(struct tree *tree)
{
	CLEANUP(buf_done) struct buf lost = {.max = REPORTED_SIZE_MAX};
	struct reterr event;
	struct slice line;
	unsigned count = 0;

	(void)tree_lost(tree, &lost);
	for (struct slice rest = buf_slice(&lost);
	     count <= REPORTED_MAX && slice_line(&rest, &line); count++) {
		if (count == REPORTED_MAX)
			(void)reterr_set(
				&event, -EBADMSG,
				"more files have lost bytes; .protofs/.ctl/lost lists them all");
		else
			(void)reterr_set(&event, -EBADMSG, "%.*s", (int)line.size,
					 (const char *)line.data);
		report_event(tree->log, &event);
	}
}
