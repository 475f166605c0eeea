/*
 * The thread behind the property collect_atoms. It also saves the count of replaced records.
 *
 * Its runs are those of `protofs gc --atoms --compact`, but never force, prune, or delete a snapshot,
 * and they keep the atoms of the change feed.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/thread/periodic.h"
#include "engine/compact.h"
#include "fs/call/call.h"
#include "fs/core/core.h"
#include "fs/ctl/files.h"
#include "tree/journal/journal.h"
#include "tree/tree.h"

constexpr int POLL_MS = 1000;
constexpr int SAVE_MS = 60000;
constexpr int PAUSE_MIN_MS = 3600000; /* between two runs */
constexpr int PAUSE_MAX_MS = 24 * PAUSE_MIN_MS;
constexpr int DEAD_MIN = 64 << 20;
constexpr int DEAD_SHARE = 4; /* a compaction leaves less than a fifth */

struct auto_gc {
	struct fs *fs;
	struct periodic *worker;

	/* Only the worker uses these. */
	uint64_t save_at_ms, run_at_ms, pause_ms;
	int error;         /* of the last run */
	bool has_reported; /* since the last run that succeeded */
};

/* Only a victim of the journal keeps a replaced record for a program that still has it open. */
static bool is_allowed(struct fs *fs, struct tree *tree)
{
	const struct fs_properties *properties = fs->options.properties;
	const struct fs_schedule schedule = properties->schedule(properties->arg);

	if (!schedule.collect_atoms || !schedule.undo)
		return false;
	return tree_journal_is_on(tree) && tree_has_own_log(tree) && !tree_is_damaged(tree) &&
	       engine_check_writable(fs->engine, nullptr) != -EROFS;
}

static bool is_due(struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	const uint64_t dead = engine_unnamed(fs->engine) + engine_garbage(fs->engine);

	return dead > DEAD_MIN && is_allowed(fs, tree) &&
	       dead > tree_other_segments_size(tree) / DEAD_SHARE;
}

/* -EBUSY mostly passes: a transaction or another collection was running. */
static void note_result(struct auto_gc *gc, int r, struct reterr *err)
{
	if (r < 0 && r != -ECANCELED && !gc->has_reported && (r != -EBUSY || gc->error == -EBUSY)) {
		reterr_wrap(err, "collect_atoms has failed, and retries each hour: ");
		fs_report(gc->fs, err);
		gc->has_reported = true;
	}
	if (r == 0)
		gc->has_reported = false;
	gc->error = r;
}

static void collect(struct auto_gc *gc)
{
	struct fs_request request = {.fs = gc->fs, .engine = gc->fs->engine};
	struct collection run = {.engine = gc->fs->engine,
				 .options = {.atoms = true, .compact = true, .automatic = true}};
	const struct collect_result *result = &run.result;

	const int r = ctl_gc_run(ctl_gc_of(gc->fs), &request, &run, &(struct call){.id = CALL_GC});
	note_result(gc, r, &request.err);
	/* Snapshots may hold the counted atoms for months, and each run reads all live ones. */
	const bool was_futile =
		r == 0 &&
		result->removed_bytes + result->compacted_bytes + result->deferred_bytes == 0;
	gc->pause_ms = was_futile ? min_u64(2 * gc->pause_ms, PAUSE_MAX_MS) : PAUSE_MIN_MS;
	gc->run_at_ms = clock_now_ms() + gc->pause_ms;
}

static uint64_t tick(void *arg)
{
	struct auto_gc *gc = arg;

	if (clock_now_ms() >= gc->run_at_ms && !fs_is_stopping(gc->fs) && is_due(gc->fs)) {
		collect(gc);
		gc->save_at_ms = 0;
	}
	if (clock_now_ms() >= gc->save_at_ms) {
		engine_unnamed_save(gc->fs->engine);
		gc->save_at_ms = clock_now_ms() + SAVE_MS;
	}
	return POLL_MS;
}

static int module_auto_gc_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct auto_gc *gc = malloc(sizeof(*gc));
	int r = gc ? 0 : -ENOMEM;

	if (gc)
		*gc = (struct auto_gc){.fs = fs, .pause_ms = PAUSE_MIN_MS};
	if (gc && fs->options.properties && !fs->options.read_only && !fs_only_reads(fs))
		r = periodic_start("auto-gc", tick, gc, POLL_MS, &gc->worker);
	if (r < 0) {
		free(gc);
		return reterr_set(err, r, "cannot start the collector of atoms: %s", strerror(-r));
	}
	*ret_state = gc;
	return 0;
}

static int module_auto_gc_finish(struct fs *, void *state, struct reterr *)
{
	struct auto_gc *gc = state;

	periodic_stop(&gc->worker);
	return 0;
}

static void module_auto_gc_stop(struct fs *, void *state)
{
	free(state);
}

const struct module module_auto_gc = {.start = module_auto_gc_start,
				      .finish = module_auto_gc_finish,
				      .stop = module_auto_gc_stop};
