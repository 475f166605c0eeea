/*
 * Saves the commit record, and tells readers which roots are committed. The recorder's thread also
 * measures the free space, since both can hang with the disk and so must run outside LOCK.
 */
#include "cluster/services/services.h"

#include <errno.h>
#include <string.h>
#include <sys/statvfs.h>

#include "cluster/consensus/promise.h"
#include "cluster/format/commit_file.h"
#include "cluster/format/timeout_file.h"
#include "cluster/runtime/events.h"
#include "cluster/runtime/wake.h"

constexpr int FLUSH_MS = 1000;
constexpr int POLL_MS = 100;
constexpr int AWAIT_MS = 5000;
constexpr int TIMEOUT_RETRY_MS = 10000;

/* ---- Saving ---------------------------------------------------------------------------------- */

/* Under the recorder's lock. */
static bool differs_from_saved(const struct recorder *recorder, const struct commit_record *record)
{
	mutex_assert_held(&recorder->lock);
	CLEANUP(buf_done) struct buf saved = {.max = COMMIT_RECORD_SIZE_MAX};
	CLEANUP(buf_done) struct buf current = {.max = COMMIT_RECORD_SIZE_MAX};

	return commit_record_write(&recorder->saved, &saved) < 0 ||
	       commit_record_write(record, &current) < 0 || saved.size != current.size ||
	       memcmp(saved.data, current.data, saved.size) != 0;
}

void recorder_save(struct cluster *cluster, bool flush)
{
	struct recorder *recorder = &cluster->recorder;
	struct reterr err = {};
	int r = 0;

	mutex_lock(&recorder->lock);
	mutex_lock(&cluster->lock);
	core_update_commit(&cluster->core);
	const struct commit_record record = cluster->core.commit;
	mutex_unlock(&cluster->lock);
	flush |= record.diverged;
	if (differs_from_saved(recorder, &record) || (flush && recorder->dirty)) {
		r = commit_file_write(&cluster->identity, &record, flush, &err);
		if (r == 0) {
			recorder->saved = record;
			recorder->dirty = !flush;
		}
		if (r == 0 && flush) {
			mutex_lock(&cluster->lock);
			core_commit_flushed(&cluster->core, &record);
			mutex_unlock(&cluster->lock);
		}
	}
	mutex_unlock(&recorder->lock);
	if (r < 0)
		cluster_report(cluster, &err);
}

/* A failure is not fatal, because a member with a full disk must still vote. */
static void save_timeout(struct cluster *cluster)
{
	struct reterr err = {};

	const int r = timeout_file_write(&cluster->identity, cluster->core.election_ms, &err);
	cluster->recorder.timeout_due_ms = r < 0 ? clock_now_ms() + TIMEOUT_RETRY_MS : UINT64_MAX;
	if (r < 0)
		cluster_report(cluster, &err);
}

/* A longer timeout is saved before its first promise, and a shorter one after the old promises have ended. */
static void load_timeout(struct cluster *cluster)
{
	struct core *core = &cluster->core;
	const uint64_t saved_ms = timeout_file_read(&cluster->identity, CORE_ELECTION_MS);

	promise_assume(core, saved_ms);
	cluster->recorder.timeout_due_ms = core->election_ms < saved_ms ? core->now_ms + saved_ms
									: UINT64_MAX;
	if (core->election_ms > saved_ms)
		save_timeout(cluster);
}

static uint64_t measure_space(const struct cluster *cluster)
{
	struct statvfs space;

	if (statvfs(cluster->identity.directory, &space) < 0 || space.f_blocks == 0)
		return CORE_SPACE_UNKNOWN;
	return (uint64_t)space.f_bavail * space.f_frsize;
}

void *recorder_run(void *arg)
{
	struct cluster *cluster = arg;
	uint64_t flushed_ms = clock_now_ms();

	mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		mutex_unlock(&cluster->lock);
		const bool flush = clock_now_ms() >= flushed_ms + FLUSH_MS;
		recorder_save(cluster, flush);
		if (flush)
			flushed_ms = clock_now_ms();
		if (clock_now_ms() >= cluster->recorder.timeout_due_ms)
			save_timeout(cluster);
		const uint64_t space = measure_space(cluster);
		mutex_lock(&cluster->lock);
		cluster->core.space = space;
		if (!cluster->closing)
			wait_until(&cluster->recorder.thread.wake, &cluster->lock,
				   clock_now_ms() + CORE_PING_MS);
	}
	mutex_unlock(&cluster->lock);
	recorder_save(cluster, true);
	return nullptr;
}

int recorder_load(struct cluster *cluster, struct reterr *err)
{
	struct core *core = &cluster->core;

	int r = commit_file_read(&cluster->identity, &core->commit, err);
	if (r > 0 && core->state.config.count > 1)
		return reterr_set(err, -ESTALE,
				  "its files were restored from a copy, so it may lack data that "
				  "it has acknowledged: remove it with `protofs cluster remove`, "
				  "and let an empty store join. If the other members are lost too, "
				  "`protofs cluster create --leave` creates a new cluster from it");
	if (r < 0)
		return r;
	if (r == 0)
		cluster->recorder.saved = core->commit;
	load_timeout(cluster);
	return 0;
}

/* ---- Readers --------------------------------------------------------------------------------- */

uint64_t cluster_visible_root(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	const uint64_t seq = core_visible_root(&cluster->core);
	mutex_unlock(&cluster->lock);
	return seq;
}

uint64_t recorder_await_root(struct cluster *cluster)
{
	struct core *core = &cluster->core;
	const uint64_t until_ms = clock_now_ms() + AWAIT_MS;
	struct source_root root = {.seq = 0};

	mutex_assert_held(&cluster->lock);
	if (cluster->source)
		cluster->source->ops->root(cluster->source, &root);
	if (core->phase == CORE_LEADER && core_visible_root(core) < root.seq) {
		core_want_root(core);
		cluster_wake_clients(cluster);
	}
	while (core->phase == CORE_LEADER && core_visible_root(core) < root.seq &&
	       cluster->attached && !cluster->barrier_stopped && clock_now_ms() < until_ms)
		wait_until(&cluster->progress, &cluster->lock, clock_now_ms() + POLL_MS);
	const uint64_t visible = core_visible_root(core);
	return visible < root.seq ? visible : root.seq;
}

void cluster_await_root(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	(void)recorder_await_root(cluster);
	mutex_unlock(&cluster->lock);
}
