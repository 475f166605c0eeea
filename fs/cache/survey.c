/* A survey finds the data of the pinned files, and protects it in the parts or in the cache. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/model/remedy.h"
#include "base/text/text_size.h"
#include "engine/retention.h"
#include "fs/cache/keeper.h"
#include "fs/cache/pin_list.h"

enum {
	PINNED_SHARE = 2, /* pins take at most one part in this many of the budget */
	OTHERS_SHARE = 4, /* and other files' data in spared parts, one in this many of that */
};

int keeper_measure(const struct keeper *keeper, const struct buf *pins,
		   const struct fs_request *request, struct footprint *ret, struct reterr *err)
{
	const uint64_t budget = keeper->cloud->cache->budget(keeper->cloud->arg);
	char size[TEXT_SIZE_LENGTH];
	int result = 0;

	*ret = (struct footprint){.block_size = keeper->block_size,
				  .size_max = budget / PINNED_SHARE};
	for (const char *pin = NULL; (pin = pin_list_next(pins, pin));) {
		struct keeper_walk walk = {
			.keeper = keeper, .request = request, .fn = footprint_add, .arg = ret};
		const int r = keeper_walk_path(&walk, pin);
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
static int pin_blocks(const struct keeper *keeper, const struct footprint *footprint)
{
	struct block_chunks *blocks = calloc(footprint->count + 1, sizeof(*blocks));

	if (!blocks)
		return -ENOMEM;
	for (size_t i = 0; i < footprint->count; i++) {
		const struct cell *cell = footprint->cells[i];
		blocks[i] =
			(struct block_chunks){cell->needed.segment, cell->position, cell->chunks};
	}
	const int r = keeper->cloud->cache->set_pins(keeper->cloud->arg, blocks, footprint->count);
	free(blocks);
	return r;
}

bool keeper_has_cached(const struct keeper *keeper, const struct cell *cell)
{
	for (struct segment_range run = {0}; cell_next_run(cell, keeper->block_size, &run);)
		if (keeper->cloud->cache->held(keeper->cloud->arg, &run) < run.to - run.from)
			return false;
	return true;
}

int keeper_cache(const struct keeper *keeper, const struct cell *cell, struct reterr *err)
{
	const struct fs_cloud *cloud = keeper->cloud;
	int r = 0;

	for (struct segment_range run = {0};
	     r == 0 && cell_next_run(cell, keeper->block_size, &run);)
		r = cell->local ? cloud->cache->copy(cloud->arg, cell->segment, &run, err)
				: cloud->warm(cloud->arg, &run.segment, run.from, run.to - run.from,
					      err);
	return r;
}

static bool needs_part(const struct keeper *keeper, const struct cell *cell)
{
	return cell->local && !keeper_has_cached(keeper, cell);
}

static bool is_needed(const struct keeper *keeper, const struct footprint *footprint,
		      const struct part_cells *part)
{
	for (size_t i = part->first; i < part->end; i++)
		if (needs_part(keeper, footprint->cells[i]))
			return true;
	return false;
}

/* Returns the size of the spared parts that are uploaded. */
static uint64_t spare_parts(const struct keeper *keeper, const struct footprint *footprint)
{
	const struct fs_cloud *cloud = keeper->cloud;
	const bool evicting = engine_wants_survey(keeper->engine);
	uint64_t slack =
		MIN(footprint->size_max - footprint->size, footprint->size_max / OTHERS_SHARE);
	uint64_t retained = 0;

	for (struct part_cells part = {0}; footprint_next_part(footprint, &part);) {
		const struct cell *head = part.head;
		const uint64_t size = head->part.end - head->part.start;
		const uint64_t others = size - MIN(size, part.size);

		if (!is_needed(keeper, footprint, &part))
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

int keeper_survey(struct keeper *keeper, const struct fs_request *request, struct footprint *ret,
		  struct reterr *err)
{
	mutex_assert_held(&keeper->lock);
	engine_require_surveys(keeper->engine, keeper->pins.size > 0);
	engine_survey_begin(keeper->engine);
	const int measured = keeper_measure(keeper, &keeper->pins, request, ret, err);
	if (measured < 0 && measured != -EFBIG && measured != -EBADMSG)
		return measured;
	footprint_sort(ret);

	int r = pin_blocks(keeper, ret);
	const uint64_t retained = r == 0 ? spare_parts(keeper, ret) : 0;
	/* A part may go only when the copies of its blocks would survive a crash. */
	if (r == 0)
		r = keeper->cloud->cache->flush_pins(keeper->cloud->arg);
	if (r < 0)
		return reterr_set(err, r, "cannot pin blocks in the cache: %s", strerror(-r));
	engine_survey_end(keeper->engine, retained);
	return measured;
}

int keeper_resurvey(struct keeper *keeper, const struct fs_request *request, bool strict,
		    struct reterr *err)
{
	CLEANUP(footprint_done) struct footprint footprint = {0};

	keeper->resurvey = true;
	const int r = keeper_survey(keeper, request, &footprint, err);
	return !strict && (r == -EFBIG || r == -EBADMSG) ? 0 : r;
}
