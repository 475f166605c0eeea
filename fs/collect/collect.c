/* Runs the phases of a collection. Atoms go first, because removing them needs no free space. */
#include "fs/collect/collect.h"

#include <string.h>

#include "fs/collect/atoms.h"
#include "fs/pack/import.h"
#include "fs/pack/record.h"
#include "tree/journal/journal.h"
#include "tree/snapshot/undo.h"
#include "tree/tree.h"

static int purge(struct tree *tree)
{
	int r = tree_feed_purge(tree);

	if (r == 0)
		r = tree_journal_forget(tree, false);
	return r < 0 ? r : tree_collect_all(tree);
}

static int collect_files(struct collection *run)
{
	/* A restored store stays as it is until its first change. */
	const bool postpones = !tree_has_own_log(run->tree);
	const bool dry_run = run->options.dry_run || postpones;
	struct tree_progress before, after;
	struct tree_estimate estimate = {};

	tree_progress(run->tree, &before);
	int r = dry_run            ? 0
		: run->options.all ? purge(run->tree)
				   : tree_collect_on_request(run->tree);
	tree_progress(run->tree, &after);
	if (r == 0)
		r = tree_estimate(run->tree, run->options.all && dry_run, &estimate);
	if (r < 0) /* a partial restore looks damaged */
		return postpones && tree_is_damaged(run->tree) ? 0 : r;
	run->result.live_bytes = estimate.live;
	run->result.blocked_segments = estimate.blocked_segments;
	run->result.blocked_bytes = estimate.blocked;
	if (postpones) {
		run->result.postponed_bytes = estimate.freed;
		return 0;
	}
	run->result.freed_bytes = dry_run ? estimate.freed : after.freed - before.freed;
	run->result.copied_bytes = dry_run ? estimate.copied : after.copied;
	run->result.download_bytes = dry_run ? estimate.download : 0;
	return 0;
}

/* -EINPROGRESS atoms may look unreachable only because a restore lacks their names or their root. */
static int check_restored(struct tree *tree, struct reterr *err)
{
	const int r = restore_mark_load(tree);

	if (r != 0)
		return r < 0 ? r : -EINPROGRESS;
	return import_check_complete(tree, err);
}

int collect_run(struct collection *run, struct reterr *err)
{
	int r = run->options.dry_run ? 0 : engine_check_writable(run->engine, err);
	if (r == 0 && run->options.atoms && !tree_is_damaged(run->tree))
		r = check_restored(run->tree, err);
	if (r == -EINPROGRESS)
		return reterr_set(
			err, -EBUSY,
			"a backup is only partly restored, so its root and names may be missing: see `protofs status`");
	if (r == 0 && run->options.atoms && !run->options.dry_run)
		r = tree_undo_release_atoms(run->tree, run->options.automatic);
	if (r == 0 && run->options.atoms)
		r = collect_atoms(run, err);
	if (r < 0)
		return err->code ? r : reterr_set(err, r, "%s", strerror(-r));
	if (run->options.automatic)
		return 0;
	atomic_store(&run->phase, COLLECT_FILES);
	r = collect_files(run);
	if (r == -EROFS && run->member)
		return reterr_set(err, r, "in a cluster, run this on the leader");
	if (r == -EBUSY)
		return reterr_set(
			err, r,
			"some segments with deleted data are still in use. Run this again while no program writes");
	return r < 0 ? reterr_set(err, r, "%s. No file has changed; see `protofs status`",
				  strerror(-r))
		     : 0;
}

struct collect_progress collect_progress(const struct collection *run)
{
	const uint64_t phase = run->options.atoms ? atomic_load(&run->phase) : COLLECT_FILES;
	struct tree_progress files;

	if (phase != COLLECT_FILES)
		return (struct collect_progress){phase, atomic_load(&run->done),
						 atomic_load(&run->total)};
	tree_progress(run->tree, &files);
	return files.running ? (struct collect_progress){phase, files.copied, files.total}
			     : (struct collect_progress){.phase = phase};
}
