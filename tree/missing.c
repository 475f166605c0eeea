/* Finds the bytes that the metadata references, and that the store lacks. */
#include <errno.h>
#include <string.h>

#include "tree/core.h"
#include "tree/log/replay.h"
#include "tree/loss.h"
#include "tree/owners.h"

/* Adds what segment UUID lacks of LENGTH bytes. */
[[nodiscard]] static int require(struct tree *tree, const struct uuid *uuid, uint64_t length,
				 struct segment_ranges *ret)
{
	struct engine_segment *segment = engine_segment_find(tree->engine, uuid);
	struct engine_segment_info info = {.length = 0};

	if (segment)
		engine_segment_info(tree->engine, segment, &info);
	const struct segment_range range = {.segment = *uuid, .from = info.length, .to = length};
	return range.from < range.to ? segment_ranges_add(ret, &range) : 0;
}

[[nodiscard]] static int require_runs(struct tree *tree, const struct log_header *header,
				      struct segment_ranges *ret)
{
	int r = 0;

	for (unsigned i = 0; r == 0 && i < header->run_count; i++) {
		const struct run_handle *run = &header->runs[i];
		const struct uuid twin = run_twin(&run->uuid);
		r = require(tree, &run->uuid, run->length, ret);
		/* The runs of earlier versions have no second segment. */
		if (r == 0 && engine_segment_find(tree->engine, &twin))
			r = require(tree, &twin, run->length, ret);
	}
	return r;
}

/* Follows the chain back to the replay point. After an unreadable header, takes the next older. */
[[nodiscard]] static int require_log(struct tree *tree, const struct log_header *newest,
				     struct segment_ranges *ret)
{
	struct log_header header = *newest;
	struct uuid wanted = newest->uuid;
	int r = 1;

	while (r == 1 && memcmp(&header.uuid, &newest->replay.segment, sizeof(wanted)) > 0) {
		const struct uuid below = header.uuid;
		if (memcmp(&header.uuid, &wanted, sizeof(wanted)) <= 0) {
			wanted = header.previous;
			r = require(tree, &wanted, header.previous_end, ret);
		}
		if (r < 0 || uuid_equal(&wanted, &newest->replay.segment))
			break;
		r = header_readable(tree->log, &below, &header);
	}
	return r < 0 ? r : 0;
}

int tree_missing(struct tree *tree, struct segment_ranges *ret)
{
	struct log_header newest;

	if (tree_log_is_unreachable(tree))
		return -EREMOTE;
	int r = header_readable(tree->log, nullptr, &newest);
	if (r <= 0)
		return r;
	r = require_runs(tree, &newest, ret);
	if (r == 0)
		r = require_log(tree, &newest, ret);
	return r < 0 ? r : tree_missing_ranges(tree, ret);
}
