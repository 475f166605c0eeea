/* Decides which lost ranges the manifests list. lost_ranges.h has the rules. */
#include "cloud/upload/plan/lost_ranges.h"

#include "cloud/upload/plan/plan.h"

void upload_lost_done(struct upload_lost_ranges *lost)
{
	segment_ranges_done(&lost->local);
	segment_ranges_done(&lost->listed);
	lost->unlisted = false;
}

static bool may_have_objects(const struct upload_plan *plan, const struct segment_range *range)
{
	const struct upload_segment *s = upload_table_find(&plan->table, &range->segment);
	return s && s->gone != GONE_DELETED;
}

static void take(struct upload_plan *plan, struct segment_ranges *to, struct segment_ranges *from)
{
	struct upload_lost_ranges *lost = &plan->lost;

	segment_ranges_done(to);
	*to = *from;
	*from = (struct segment_ranges){};
	lost->unlisted = false;
	for (size_t i = 0; i < lost->local.count && !lost->unlisted; i++)
		lost->unlisted = may_have_objects(plan, &lost->local.items[i]) &&
				 !segment_ranges_cover(&lost->listed, &lost->local.items[i]);
}

void upload_lost_scanned(struct upload_plan *plan, struct segment_ranges *set)
{
	take(plan, &plan->lost.local, set);
}

void upload_lost_listed(struct upload_plan *plan, struct segment_ranges *set)
{
	take(plan, &plan->lost.listed, set);
}

static int add_needed(const struct upload_plan *plan, const struct segment_ranges *set,
		      struct segment_ranges *ret)
{
	int r = 0;

	for (size_t i = 0; i < set->count && r == 0; i++)
		if (may_have_objects(plan, &set->items[i]))
			r = segment_ranges_add(ret, &set->items[i]);
	return r;
}

int upload_lost_list(const struct upload_plan *plan, struct segment_ranges *ret)
{
	const int r = add_needed(plan, &plan->lost.listed, ret);
	return r < 0 ? r : add_needed(plan, &plan->lost.local, ret);
}

bool upload_lost_any(const struct segment_ranges *lost, const struct uuid *segment)
{
	return segment_ranges_find(lost, &(struct segment_range){*segment, 0, UINT64_MAX}, nullptr);
}

uint64_t upload_lost_skip(const struct segment_ranges *lost, const struct uuid *segment,
			  uint64_t offset)
{
	const struct segment_range rest = {*segment, offset, UINT64_MAX};
	struct segment_range first;

	return segment_ranges_find(lost, &rest, &first) && first.from == offset ? first.to : offset;
}
