/* A survey finds the data of the pinned files, and protects it in the parts or in the cache. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/model/remedy.h"
#include "base/text/text_size.h"
#include "engine/retention.h"
#include "fs/cache/pin_list.h"
#include "fs/cache/retainer.h"

constexpr int PINNED_SHARE = 2; /* pins take at most one part in this many of the budget */
constexpr int OTHERS_SHARE =
	4; /* and other files' data in spared parts, one in this many of that */

int retainer_measure(const struct retainer *retainer, const struct buf *pins,
		     const struct fs_request *request, struct footprint *ret, struct reterr *err)
{
	const uint64_t budget = retainer->cloud->cache->budget(retainer->cloud->arg);
	char size[TEXT_SIZE_LENGTH];
	int result = 0;

	*ret = (struct footprint){.block_size = retainer->block_size,
				  .size_max = budget / PINNED_SHARE};
	for (const char *pin = nullptr; (pin = pin_list_next(pins, pin));) {
		struct retainer_walk walk = {
			.retainer = retainer, .request = request, .fn = footprint_add, .arg = ret};
		const int r = retainer_walk_path(&walk, pin);
		if (r == -EFBIG)
			return reterr_set(
				err, r,
				"with '%.200s', the pinned files exceed %s, which is half "
				"of this store's space: unpin some, or give the store more space",
				pin, text_size(ret->size_max, size));
		if (r == -EBADMSG)
			result = remedy_add(err, reterr_set(err, r, "'%.200s' is damaged", pin),
					    REMEDY_CHECK_STORE);
		else if (r < 0)
			return reterr_set(err, r, "cannot list '%.200s': %s", pin, strerror(-r));
	}
	return result;
}

/* Local chunks are pinned too, so that a copy of them is safe from its first moment. */
static int pin_blocks(const struct retainer *retainer, const struct footprint *footprint)
{
	struct block_chunks *blocks = calloc(footprint->count + 1, sizeof(*blocks));

	if (!blocks)
		return -ENOMEM;
	for (size_t i = 0; i < footprint->count; i++) {
		const struct cell *cell = footprint->cells[i];
		blocks[i] =
			(struct block_chunks){cell->needed.segment, cell->position, cell->chunks};
	}
	const int r =
		retainer->cloud->cache->set_pins(retainer->cloud->arg, blocks, footprint->count);
	free(blocks);
	return r;
}

bool retainer_has_cached(const struct retainer *retainer, const struct cell *cell)
{
	for (struct segment_range run = {}; cell_next_run(cell, retainer->block_size, &run);)
		if (retainer->cloud->cache->held(retainer->cloud->arg, &run) < run.to - run.from)
			return false;
	return true;
}

int retainer_cache(const struct retainer *retainer, const struct cell *cell, struct reterr *err)
{
	const struct fs_cloud *cloud = retainer->cloud;
	int r = 0;

	for (struct segment_range run = {};
	     r == 0 && cell_next_run(cell, retainer->block_size, &run);)
		r = cell->local ? cloud->cache->copy(cloud->arg, cell->segment, &run, err)
				: cloud->warm(cloud->arg, &run.segment, run.from, run.to - run.from,
					      err);
	return r;
}

static bool needs_part(const struct retainer *retainer, const struct cell *cell)
{
	return cell->local && !retainer_has_cached(retainer, cell);
}

static bool is_needed(const struct retainer *retainer, const struct footprint *footprint,
		      const struct part_cells *part)
{
	for (size_t i = part->first; i < part->end; i++)
		if (needs_part(retainer, footprint->cells[i]))
			return true;
	return false;
}

/* Returns the size of the spared parts that are uploaded. */
static uint64_t spare_parts(const struct retainer *retainer, const struct footprint *footprint)
{
	const struct fs_cloud *cloud = retainer->cloud;
	const bool evicting = engine_wants_survey(retainer->engine);
	uint64_t slack =
		MIN(footprint->size_max - footprint->size, footprint->size_max / OTHERS_SHARE);
	uint64_t retained = 0;

	for (struct part_cells part = {}; footprint_next_part(footprint, &part);) {
		const struct cell *head = part.head;
		const uint64_t size = head->part.end - head->part.start;
		const uint64_t others = size - MIN(size, part.size);

		if (!is_needed(retainer, footprint, &part))
			continue;
		engine_spare(head->segment, head->part.start);
		const bool moves = evicting && head->part.sealed && others > slack;
		for (size_t i = part.first; i < part.end; i++)
			footprint->cells[i]->moves = moves;
		slack -= moves ? 0 : MIN(slack, others);
		if (cloud->safe_length(cloud->arg, &head->needed.segment) >= head->part.end)
			retained += size;
	}
	return retained;
}

int retainer_survey(struct retainer *retainer, const struct fs_request *request,
		    struct footprint *ret, struct reterr *err)
{
	mutex_assert_held(&retainer->lock);
	engine_require_surveys(retainer->engine, retainer->pins.size > 0);
	engine_survey_begin(retainer->engine);
	const int measured = retainer_measure(retainer, &retainer->pins, request, ret, err);
	if (measured < 0 && measured != -EFBIG && measured != -EBADMSG)
		return measured;
	footprint_sort(ret);

	uint64_t retained = 0;
	int r = -ENOENT; /* a file of the cache was deleted, and the cache has now forgotten it */
	for (unsigned tries = 0; r == -ENOENT && tries < 2; tries++) {
		r = pin_blocks(retainer, ret);
		retained = r == 0 ? spare_parts(retainer, ret) : 0;
		/* A part may go only when the copies of its blocks would survive a crash. */
		if (r == 0)
			r = retainer->cloud->cache->flush_pins(retainer->cloud->arg);
	}
	if (r < 0)
		return reterr_set(err, r, "cannot pin blocks in the cache: %s", strerror(-r));
	engine_survey_end(retainer->engine, retained);
	return measured;
}

int retainer_resurvey(struct retainer *retainer, const struct fs_request *request, bool strict,
		      struct reterr *err)
{
	CLEANUP(footprint_done) struct footprint footprint = {};

	retainer->resurvey = true;
	const int r = retainer_survey(retainer, request, &footprint, err);
	return !strict && (r == -EFBIG || r == -EBADMSG) ? 0 : r;
}
