/* Compares the segments of an unmounted store with what its upload journal says was uploaded. */
#include "cloud/upload/source.h"

static uint64_t bytes_missing(struct upload_plan *plan, const struct source_segment *segment)
{
	const struct upload_segment *known = upload_table_find(&plan->table, &segment->uuid);
	const uint64_t uploaded = known ? upload_safe(known) : 0;

	return !upload_is_needed(segment) || segment->durable < uploaded
		       ? 0
		       : segment->durable - uploaded;
}

int upload_backlog(struct segment_source *source, const struct uuid *store, uint64_t block_size,
		   struct upload_backlog *ret, struct reterr *err)
{
	CLEANUP(upload_plan_done) struct upload_plan plan = {};
	struct source_segment segment;

	int r = upload_open_journal(source, store, block_size, &plan, true, err);
	if (r < 0)
		return r;
	*ret = (struct upload_backlog){.manifest = plan.chain.n,
				       .root_seq = plan.chain.root.seq,
				       .fenced = plan.journal.fence};
	for (uint32_t after = 0; source->ops->next(source, after, &segment); after = segment.number)
		ret->bytes += bytes_missing(&plan, &segment);
	return 0;
}
