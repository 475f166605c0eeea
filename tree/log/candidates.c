/* Keeps the sorted lists of log segments; see candidates.h. */
#include "tree/log/candidates.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"

void candidates_init(struct candidates *candidates)
{
	*candidates = (struct candidates){.number_last = 0};
	mutex_init(&candidates->lock, "tree.candidates");
}

void candidates_done(struct candidates *candidates)
{
	free(candidates->own.uuids);
	free(candidates->restored.uuids);
	mutex_done(&candidates->lock);
}

static size_t count_below(const struct candidate_list *list, const struct uuid *uuid)
{
	return array_lower_bound(list->uuids, list->count, sizeof(*list->uuids), uuid,
				 compare_uuids);
}

/* Drops removed segments, and leaves half of the array free, so that this is rare. */
[[nodiscard]] static int make_room(struct candidate_list *list, struct engine *e)
{
	size_t kept = 0;

	for (size_t i = 0; i < list->count; i++)
		if (engine_segment_find(e, &list->uuids[i]))
			list->uuids[kept++] = list->uuids[i];
	list->count = kept;
	return array_reserve(&list->uuids, &list->capacity, 2 * kept + 1, sizeof(*list->uuids));
}

[[nodiscard]] static int insert(struct candidate_list *list, struct engine *e,
				const struct uuid *uuid)
{
	const int r = list->count == list->capacity ? make_room(list, e) : 0;
	if (r < 0)
		return r;
	const size_t at = count_below(list, uuid);
	if (at < list->count && uuid_equal(&list->uuids[at], uuid))
		return 0;
	memmove(&list->uuids[at + 1], &list->uuids[at], (list->count++ - at) * sizeof(*uuid));
	list->uuids[at] = *uuid;
	return 0;
}

[[nodiscard]] static int add_new(struct candidates *candidates, struct engine *e)
{
	struct engine_segment_info info;
	struct engine_segment *segment;

	while ((segment = engine_segment_next(e, candidates->number_last))) {
		int r = 0;
		engine_segment_info(e, segment, &info);
		if (may_be_log(&info, false))
			r = insert(&candidates->own, e, &info.uuid);
		else if (may_be_log(&info, true))
			r = insert(&candidates->restored, e, &info.uuid);
		if (r < 0)
			return r;
		candidates->number_last = engine_segment_number(segment);
		candidates->visited++;
	}
	return 0;
}

int candidates_before(struct candidates *candidates, struct engine *e, bool restored,
		      const struct uuid *below, struct engine_segment **ret)
{
	const struct candidate_list *list = restored ? &candidates->restored : &candidates->own;
	struct engine_segment_info info;

	mutex_lock(&candidates->lock);
	int r = add_new(candidates, e);
	for (size_t i = below ? count_below(list, below) : list->count; r == 0 && i > 0; i--) {
		candidates->visited++;
		*ret = engine_segment_find(e, &list->uuids[i - 1]);
		if (!*ret)
			continue;
		engine_segment_info(e, *ret, &info);
		r = may_be_log(&info, restored); /* the UUID may have been reused */
	}
	mutex_unlock(&candidates->lock);
	return r;
}
