/* Moves removed segments out of the table, and back for their deletion. archive.h has the rules. */
#include "cloud/upload/plan/archive.h"

#include <string.h>

#include "cloud/upload/plan/plan.h"

static bool is_included(const struct upload_plan *plan, const struct manifest_archive *archive,
			const struct upload_segment *s)
{
	return s->gone == GONE_LISTED && s->gone_n > archive->from && s->gone_n <= archive->to &&
	       uuid_is_ordered(&s->uuid) && !s->stays && !s->lost &&
	       !upload_lost_any(&plan->lost.listed, &s->uuid);
}

void upload_archive_extend(struct upload_plan *plan)
{
	const struct upload_removals *removals = &plan->removals;
	struct upload_chain *chain = &plan->chain;
	struct manifest_archive archive = chain->archive;

	if (removals->waiting - removals->due <= UPLOAD_ARCHIVE_ABOVE ||
	    chain->n <= archive.to + UPLOAD_RUN_EVERY)
		return;
	if (chain->slice > 0) /* the first slice has told readers what the list omits */
		return;
	if (archive.to == 0)
		archive.from = chain->pruned > removals->old_n ? chain->pruned - 1
							       : removals->old_n;
	/* After a failover, the latest ones may come back with the new leader. */
	archive.to = chain->n - UPLOAD_RUN_EVERY;
	for (size_t i = 0; i < plan->table.count; i++) {
		struct upload_segment *s = &plan->table.segments[i];
		if (!is_included(plan, &archive, s))
			continue;
		archive.segments++;
		archive.bytes += upload_covered(s);
		if (memcmp(&s->uuid, &archive.last, sizeof(s->uuid)) > 0)
			archive.last = s->uuid;
		upload_set_gone(plan, s, GONE_ARCHIVED);
	}
	if (archive.segments > chain->archive.segments)
		chain->archive = archive;
}

void upload_archive_apply(struct upload_plan *plan)
{
	plan->removals.recalled_to = plan->removals.recalled = 0;
	for (size_t i = 0; i < plan->table.count; i++)
		if (is_included(plan, &plan->chain.archive, &plan->table.segments[i]))
			upload_set_gone(plan, &plan->table.segments[i], GONE_ARCHIVED);
}

uint64_t upload_archive_count(const struct upload_plan *plan)
{
	const uint64_t all = plan->chain.archive.segments, recalled = plan->removals.recalled;
	return all > recalled ? all - recalled : 0;
}

/* ---- Recalls ---- */

bool upload_recall_due(const struct upload_plan *plan)
{
	return plan->chain.archive.to > 0 && plan->chain.archive.from < plan->removals.old_n;
}

void upload_recall_ask(const struct upload_plan *plan, struct upload_step *step)
{
	const struct manifest_archive *archive = &plan->chain.archive;

	step->removal = REMOVAL_RECALL;
	step->from = archive->from;
	step->to = archive->to < plan->removals.old_n ? archive->to : plan->removals.old_n;
	if (step->to - step->from > UPLOAD_RECALL_MANIFESTS)
		step->to = step->from + UPLOAD_RECALL_MANIFESTS;
}

int upload_recall_take(struct upload_plan *plan, const struct upload_expired *expired)
{
	struct upload_removals *removals = &plan->removals;

	removals->cursor = removals->recalled = 0;
	for (size_t i = 0; i < expired->count; i++) {
		struct upload_segment *s = upload_table_find(&plan->table, &expired->segments[i]);
		if (s && (s->gone != GONE_ARCHIVED || s->gone_n > expired->to))
			continue;
		if (!s) {
			const int r = upload_table_add(&plan->table, &expired->segments[i], &s);
			if (r < 0)
				return r;
			s->known = true;
			s->gone_n = expired->to;
		}
		upload_set_gone(plan, s, GONE_DUE);
		removals->recalled++;
	}
	removals->recalled_to = expired->to;
	return 0;
}

void upload_recall_finish(struct upload_plan *plan)
{
	struct upload_removals *removals = &plan->removals;
	struct manifest_archive *archive = &plan->chain.archive;
	const uint64_t left = upload_archive_count(plan);

	if (removals->recalled_to == 0 || removals->due > 0)
		return;
	/* The manifests do not record the size of a removed segment. */
	archive->bytes = left > 0 ? archive->bytes / archive->segments * left : 0;
	archive->segments = left;
	archive->from = removals->recalled_to;
	removals->recalled_to = removals->recalled = 0;
	if (archive->from < archive->to)
		return;
	*archive = (struct manifest_archive){};
	plan->journal.compact = true; /* an idle store has no manifest to journal this with */
}
