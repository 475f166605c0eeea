/*
 * The steps of a restore: import the segments, check that they form whole files, publish the root.
 * A check takes the same steps, but drops the bytes, and examines a view of the source.
 */
#include "admin/restore/restore.h"

#include <errno.h>
#include <stdlib.h>

#include "admin/restore/restore_loss.h"
#include "engine/damage.h"
#include "engine/resident.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct restore {
	struct restore_from *from;
	struct engine *engine; /* nullptr while a check reads the segments */
	struct store_cloud *cloud;
	struct restore_result result;
	struct engine_root root;
	uint64_t newest_seq; /* of the source; ROOT is an older one if that is lost */
	uint64_t total;
	uint64_t lost_bytes;        /* that ENGINE knows of */
	const struct uuid *segment; /* being read */
	struct reterr read_error;
	struct reterr *err;
};

/* ---- Segments ------------------------------------------------------------------------------- */

static int add_size(void *arg, const struct uuid *, uint64_t size)
{
	struct restore *restore = arg;
	restore->total += size;
	return 0;
}

/* The engine learns of a lost range before it stores the zeros. */
static int read_piece(void *arg, void *data, size_t size, uint64_t offset)
{
	struct restore *restore = arg;
	const struct segment_range range = {*restore->segment, offset, offset + size};
	const struct segment_ranges *lost = &restore->from->lost;

	const int r = restore_from_read(restore->from, &range, data, &restore->read_error);
	progress_add(size);
	if (r < 0 || !restore->engine || segment_ranges_bytes(lost) == restore->lost_bytes)
		return r;
	restore->lost_bytes = segment_ranges_bytes(lost);
	return engine_damage_lose(restore->engine, lost, &restore->read_error);
}

static int read_and_drop(struct restore *restore, uint64_t size)
{
	uint8_t *data = malloc(ENGINE_SUM_SIZE);
	int r = data ? 0 : -ENOMEM;

	for (uint64_t at = 0; r == 0 && at < size; at += ENGINE_SUM_SIZE)
		r = read_piece(restore, data,
			       size - at < ENGINE_SUM_SIZE ? (size_t)(size - at) : ENGINE_SUM_SIZE,
			       at);
	free(data);
	return r;
}

/* At disk_max, an append fails during an outage of the bucket. A flush outlasts it. */
static int import(struct restore *restore, uint64_t size, struct reterr *err)
{
	const struct segment_times times =
		point_details_times(&restore->from->details, restore->segment);
	struct engine *e = restore->engine;
	const uint64_t limit = restore->cloud ? engine_disk_max(e) : 0;

	int r = limit > 0 && engine_disk_charged(e) > limit
			? store_cloud_flush_all(restore->cloud, err)
			: 0;
	if (r == 0)
		r = engine_import_dated(e, &times, size, read_piece, restore, err);
	return r;
}

static int read_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	struct restore *restore = arg;
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr cause = {};
	int r;

	if (size == 0)
		return 0;
	restore->segment = segment;
	if (size > ENGINE_FOREIGN_LENGTH_MAX)
		r = reterr_set(&cause, -EFBIG, "it is larger than 64 GiB");
	else if (restore->engine)
		r = import(restore, size, &cause);
	else
		r = read_and_drop(restore, size);
	if (r == 0)
		r = restore_from_note_unverified(restore->from,
						 &(struct segment_range){*segment, 0, size},
						 &restore->result.unverified, &cause);
	if (r < 0)
		return reterr_set(
			restore->err, r, "segment %s: %s", uuid_format(segment, uuid),
			store_why(restore->read_error.code ? &restore->read_error : &cause, r));
	restore->result.segments++;
	restore->result.has_atoms |= !uuid_is_ordered(segment);
	restore->result.bytes += size;
	return 0;
}

static int read_all(struct restore *restore)
{
	struct restore_from *from = restore->from;
	struct reterr why = {};

	int r = from->ops->root(from, &restore->root, &why);
	if (r < 0 && r != -ENOENT)
		return reterr_set(restore->err, r, "%s", store_why(&why, r));
	restore->result.has_root = r == 0;
	restore->newest_seq = restore->root.seq;
	r = from->ops->list(from, add_size, restore, restore->err);
	progress_begin(restore->engine ? "restoring" : "verifying", restore->total);
	if (r == 0)
		r = from->ops->list(from, read_segment, restore, restore->err);
	progress_end();
	return r;
}

/* ---- Losses --------------------------------------------------------------------------------- */

static int refuse_loss(const char *why, struct reterr *err)
{
	return reterr_set(err, -ENODATA, "%s; --allow-data-loss restores what exists", why);
}

/* Names what is lost, and chooses the root. If the result is incomplete, WHY has a summary. */
static int find_losses(struct restore *restore, struct reterr *why)
{
	struct restore_result *result = &restore->result;

	int r = restore_loss_name(restore->from, restore->engine, why);
	if (r < 0)
		return reterr_set(restore->err, r, "%s", why->text);
	result->incomplete = r > 0;
	r = result->has_root ? restore_loss_choose_root(restore->from, restore->engine,
							&restore->root, restore->err)
			     : 0;
	if (r < 0)
		return r;
	result->has_root = r > 0;
	if (!result->incomplete)
		(void)reterr_set(why, -ENODATA, "the copy is incomplete");
	result->incomplete |= restore->from->incomplete;
	return 0;
}

static int accept_losses(struct restore *restore)
{
	struct reterr why = {};

	const int r = find_losses(restore, &why);
	if (r < 0)
		return r;
	if (restore->result.incomplete && !restore->from->options.accept)
		return refuse_loss(why.text, restore->err);
	if (restore->result.incomplete)
		log_warning("%s", why.text);
	return restore->result.incomplete || restore->lost_bytes > 0
		       ? restore_loss_accept(restore->engine, restore->err)
		       : 0;
}

/* ---- The whole ------------------------------------------------------------------------------ */

/* Without its history, the root becomes number 1. */
static int publish_root(const struct restore *restore)
{
	const struct engine_root *root = &restore->root;
	struct reterr cause = {};
	const struct root_history *history = &restore->from->details.history;
	int r;

	if (history->first > 0 && root->seq == restore->newest_seq &&
	    root_history_is_valid(history, root->seq))
		r = engine_history_adopt(restore->engine, history, root, &cause);
	else
		r = engine_root_publish(restore->engine, ENGINE_ROOT_EXPECT_ANY, &root->pointer,
					root->payload, root->payload_size, nullptr, &cause);
	return r < 0 ? reterr_set(restore->err, r, "its root: %s", store_why(&cause, r)) : 0;
}

int restore_run(struct restore_from *from, struct engine *e, struct store_cloud *cloud,
		struct restore_result *ret, struct reterr *err)
{
	struct restore restore = {.from = from, .engine = e, .cloud = cloud, .err = err};

	int r = read_all(&restore);
	if (r == 0)
		r = restore_from_populate(from, e, true, err);
	if (r == 0)
		r = accept_losses(&restore);
	if (r == 0 && restore.result.incomplete)
		r = restore_loss_mark(e, err);
	if (r == 0 && restore.result.has_root)
		r = publish_root(&restore);
	if (r == 0)
		*ret = restore.result;
	return r;
}

int restore_check(struct restore_from *from, struct restore_result *ret, struct reterr *err)
{
	struct restore restore = {.from = from, .err = err};
	struct reterr why = {};

	int r = read_all(&restore);
	if (r == 0)
		r = restore_from_view(from, &restore.engine, err);
	if (r == 0)
		r = find_losses(&restore, &why);
	if (r < 0)
		return r;
	if (restore.result.incomplete)
		log_error("%s", why.text);
	*ret = restore.result;
	return 0;
}
