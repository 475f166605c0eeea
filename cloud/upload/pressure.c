/* The uploader's side of the write throttle. */
#include "cloud/upload/pressure.h"

#include "cloud/upload/uploader.h"

enum { PRESSED_MS = 2000 };

static enum upload_activity activity_of(const struct upload_plan *plan)
{
	if (plan->backoff.state == UPLOADER_FENCED || upload_in_backoff(&plan->backoff))
		return ACTIVITY_FAILING;
	const bool sends = plan->transfers_out > 0 || plan->draft.state == DRAFT_SAVED ||
			   (plan->serial_out && plan->phase != PHASE_RUN);
	return sends ? ACTIVITY_WORKING : ACTIVITY_NONE;
}

struct upload_pressure uploader_pressure(struct uploader *u)
{
	const struct upload_table *table = &u->plan.table;

	mutex_lock(&u->lock);
	struct upload_pressure pressure = {.activity = activity_of(&u->plan),
					   .uploaded = u->plan.bytes_uploaded};
	for (size_t i = 0; u->plan.phase != PHASE_RECOVER && i < table->active_count; i++) {
		const struct upload_segment *s = &table->segments[table->active[i]];
		const uint64_t covered = upload_covered(s);
		if (!s->here || s->inherited || s->lost || s->broken || s->needed <= covered)
			continue;
		/* Runs are charged to disk_max as metadata, whether they are uploaded or not. */
		if (s->class != SOURCE_CLASS_TREE_RUN)
			pressure.backlog +=
				(s->needed - covered) * (s->class == SOURCE_CLASS_TREE_LOG ? 2 : 1);
	}
	mutex_unlock(&u->lock);
	return pressure;
}

void uploader_press(struct uploader *u)
{
	mutex_lock(&u->lock);
	const uint64_t now_ms = uploader_now_ms(u);
	if (now_ms >= u->pressed_until_ms)
		(void)pthread_cond_signal(&u->planner_work);
	u->pressed_until_ms = now_ms + PRESSED_MS;
	mutex_unlock(&u->lock);
}
