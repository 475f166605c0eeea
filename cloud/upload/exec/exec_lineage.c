/*
 * Carries the lineage between the store's file and the manifests. The serial steps keep it in
 * plan->lineage. A store without a directory records none of its own.
 */
#include <errno.h>

#include "base/clock.h"
#include "base/model/bookmark.h"
#include "cloud/attach/checked.h"
#include "cloud/manifest/timeline.h"
#include "cloud/upload/exec/exec.h"

static const struct uuid *writer_of(const struct upload_plan *plan)
{
	return upload_is_member(plan) ? &plan->member.cluster : &plan->store;
}

static int load(const struct upload_io *io, struct upload_plan *plan, struct upload_result *ret)
{
	if (!io->directory || plan->lineage.count > 0)
		return 0;
	const int r = lineage_load_intact(io->directory, &plan->lineage, &ret->err);
	ret->local = r < 0;
	return r;
}

/* A full disk must not stop the upload that relieves it. Each later manifest tries again. */
static void save(const struct upload_io *io, struct upload_plan *plan)
{
	plan->lineage_saved = !io->directory ||
			      lineage_record(io->directory, &plan->lineage, nullptr) == 0;
}

int upload_lineage_recover(const struct upload_io *io, struct upload_plan *plan,
			   struct upload_result *ret)
{
	const struct lineage found = timeline_lineage_for(&plan->chain_read, writer_of(plan));

	const int r = load(io, plan, ret);
	if (r < 0)
		return r;
	lineage_merge(&plan->lineage, &found);
	save(io, plan);
	return 0;
}

/* Replaces a lost file. A manifest that is lost too is for the audit to repair. */
static int fetch(const struct upload_io *io, struct upload_plan *plan, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest last = {};
	struct reterr why = {};
	struct hash hash;

	const int r = manifest_get(io->store, plan->chain.n, &why, &last, &hash, nullptr);
	if (r == 0 && hash_equal(&hash, &plan->chain.hash))
		plan->lineage = last.lineage;
	if (r == 0 || r == -ENOENT || r == -EBADMSG)
		return 0;
	*err = why;
	return r;
}

/* LAST_NS may come from a clock that is ahead. */
static uint64_t now_after(uint64_t last_ns)
{
	const uint64_t now_ns = clock_wall_ns();

	return now_ns > last_ns ? now_ns : last_ns + 1;
}

int upload_lineage_draft(const struct upload_io *io, struct upload_plan *plan,
			 struct upload_result *ret)
{
	struct manifest *draft = &plan->draft.manifest;

	int r = load(io, plan, ret);
	if (r == 0 && io->directory && plan->lineage.count == 0 && plan->chain.n > 0)
		r = fetch(io, plan, &ret->err);
	if (r < 0 || (!io->directory && plan->lineage.count == 0))
		return r;
	draft->lineage = plan->lineage;
	if (!lineage_ends_with(&draft->lineage, writer_of(plan)))
		lineage_advance(&draft->lineage, writer_of(plan), 0);
	lineage_name(&draft->lineage);
	if (io->directory)
		bookmark_hand_on(io->directory, draft->point_ns, &draft->lineage);
	if (draft->n == 1)
		draft->lineage.filled_ns = now_after(plan->lineage.filled_ns);
	if (draft->is_claim)
		draft->lineage.claimed_ns = now_after(plan->lineage.claimed_ns);
	return 0;
}

void upload_lineage_confirm(const struct upload_io *io, struct upload_plan *plan)
{
	const struct manifest *draft = &plan->draft.manifest;

	if (draft->is_claim && io->directory && !upload_is_member(plan))
		checked_set(io->directory);
	if (draft->lineage.count == 0 || (plan->lineage_saved && !draft->is_claim))
		return;
	plan->lineage = draft->lineage;
	save(io, plan);
}
