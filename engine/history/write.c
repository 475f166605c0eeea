/*
 * Keeps the root batches in step with the root log. A pass compares the two, so it needs no state
 * on disk. A batch is written as an import, which a crash leaves either complete or absent.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/le.h"
#include "engine/core.h"
#include "engine/damage.h"

constexpr int STEP_CHANGES_MAX = 8;     /* before the sealer returns to its parts */
constexpr int FREE_SPACE_MIN = 8 << 20; /* on a full disk, an import would wait for the uploader */

struct pass {
	struct engine *engine;
	size_t changes_left;
	uint64_t first, last; /* the retained roots */
	uint64_t *ends;       /* of the batches that stay */
	size_t count, capacity;
	struct reterr err;
};

void batch_writer_init(struct batch_writer *writer)
{
	mutex_init(&writer->lock, "engine.batch_writer");
	(void)pthread_cond_init(&writer->changed, nullptr);
	atomic_init(&writer->due, true);
}

void batch_writer_done(struct batch_writer *writer)
{
	(void)pthread_cond_destroy(&writer->changed);
	mutex_done(&writer->lock);
}

/* Of the batch that ends at END. 0 if the log lacks its last root. */
static uint16_t fingerprint(struct engine *e, uint64_t end)
{
	struct engine_root root;
	uint8_t time[8];

	if (engine_logged_root(e, end - 1, &root) < 0)
		return 0;
	store_le64(time, root.time_ns);
	return (uint16_t)hash64_of(time, sizeof(time));
}

/*
 * Besides pruning, a failover or take-over makes a batch obsolete if the successor lacks its last
 * roots, and so reuses their numbers. A batch with lost bytes is replaced if the log has its roots.
 */
static bool is_obsolete(const struct pass *pass, const struct engine_segment_info *info,
			const struct root_batch *batch)
{
	struct engine *e = pass->engine;
	struct segment_range all = {info->uuid, 0, info->length}, lost;
	const uint64_t end = root_batch_end(batch->first), logged = engine_logged_first(e);

	if (end <= pass->first || end > pass->last)
		return true;
	if (batch->first < logged && pass->first < logged)
		return false; /* it may be the only copy */
	const uint16_t expected = fingerprint(e, end);
	return (expected != 0 && expected != batch->fingerprint) || info->length != batch->length ||
	       engine_damage_find(e, ENGINE_DAMAGE_LOST, &all, &lost);
}

static int remove_obsolete(struct pass *pass)
{
	struct engine_segment_info info = {};
	struct engine_segment *segment;
	struct root_batch batch;
	int r = 0;

	while (r == 0 && pass->changes_left > 0 &&
	       (segment = batch_next(pass->engine, &info, &batch))) {
		if (is_obsolete(pass, &info, &batch)) {
			pass->changes_left--;
			r = engine_segment_remove(pass->engine, segment);
			continue;
		}
		r = ARRAY_APPEND(pass, ends, root_batch_end(batch.first));
	}
	return r;
}

static int read_frame(void *frame, void *data, size_t size, uint64_t offset)
{
	return buf_read(frame, data, size, offset) == size ? 0 : -EIO;
}

static int write_batch(struct pass *pass, uint64_t first)
{
	CLEANUP(root_history_done) struct root_history roots = {};
	CLEANUP(buf_done) struct buf frame = {.max = APPEND_PIECE_MAX};
	struct engine *e = pass->engine;
	const uint64_t end = root_batch_end(first);
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];
	struct uuid uuid;
	uint64_t total = 0;

	if (engine_disk_available(e, &total) < FREE_SPACE_MIN && total > 0)
		return -ENOSPC;
	int r = engine_history_read(e, first, end, &roots);
	if (r < 0 || roots.records.size == 0)
		return r;
	frame_header_store(header, roots.records.size, ROOT_BATCH_FORMAT);
	r = buf_append(&frame, header, sizeof(header));
	if (r == 0)
		r = buf_append(&frame, roots.records.data, roots.records.size);
	const struct root_batch batch = {first, (uint32_t)frame.size, fingerprint(e, end)};
	if (r == 0)
		r = root_batch_uuid(&batch, &uuid);
	pass->changes_left--;
	return r < 0 ? r : engine_import_from(e, &uuid, frame.size, read_frame, &frame, &pass->err);
}

static int write_missing(struct pass *pass)
{
	uint64_t first = engine_logged_first(pass->engine);
	size_t next = 0;
	int r = 0;

	SORT(pass->ends, pass->count, compare_u64);
	while (r == 0 && pass->changes_left > 0 && root_batch_end(first) <= pass->last) {
		const uint64_t end = root_batch_end(first);
		while (next < pass->count && pass->ends[next] < end)
			next++;
		if (next == pass->count || pass->ends[next] != end)
			r = write_batch(pass, first);
		first = end;
	}
	return r;
}

/* Owns WRITING. Returns whether it stopped at STEP_CHANGES_MAX. */
static bool run_pass(struct engine *e)
{
	struct batch_writer *writer = &e->batch_writer;
	struct pass pass = {.engine = e, .changes_left = STEP_CHANGES_MAX};
	struct reterr event;

	engine_root_range(e, &pass.first, &pass.last);
	/* A store without a root may be in the middle of a restore. */
	if (pass.last == 0 || engine_check_writable(e, nullptr) < 0 ||
	    !atomic_exchange(&writer->due, false))
		return false;
	int r = remove_obsolete(&pass);
	if (r == 0)
		r = write_missing(&pass);
	free(pass.ends);
	if (r < 0 && r != -EROFS && !writer->failed) {
		(void)reterr_set(&event, r,
				 "cannot update the root batches, so uploads and backups may lack "
				 "earlier roots until a retry succeeds: %s",
				 pass.err.code ? pass.err.text : strerror(-r));
		engine_report(e, &event);
	}
	writer->failed = r < 0;
	if (r < 0 || pass.changes_left == 0)
		atomic_store(&writer->due, true);
	return r == 0 && pass.changes_left == 0;
}

static bool run_latched(struct engine *e)
{
	struct batch_writer *writer = &e->batch_writer;

	mutex_lock(&writer->lock);
	while (writer->writing)
		cond_wait(&writer->changed, &writer->lock);
	writer->writing = true;
	mutex_unlock(&writer->lock);

	const bool more = run_pass(e);

	mutex_lock(&writer->lock);
	writer->writing = false;
	(void)pthread_cond_broadcast(&writer->changed);
	mutex_unlock(&writer->lock);
	return more;
}

void batch_writer_wake(struct engine *e)
{
	atomic_store(&e->batch_writer.due, true);
	if (atomic_load(&e->batch_writer.started))
		background_seal(e);
}

bool batch_writer_step(struct engine *e)
{
	return atomic_load(&e->batch_writer.started) && run_latched(e);
}

void engine_history_start(struct engine *e)
{
	atomic_store(&e->batch_writer.started, true);
	batch_writer_wake(e);
}

void engine_history_sync(struct engine *e)
{
	for (bool more = true; more;)
		more = run_latched(e);
}
