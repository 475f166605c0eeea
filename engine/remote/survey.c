/* Touches parts, and spares them from eviction; see engine/retention.h. */
#include "engine/remote/survey.h"

#include "engine/core.h"
#include "engine/resident.h"
#include "engine/retention.h"

/* Less than a writer waits for room. A command on an unmounted store makes no surveys. */
constexpr int PATIENCE_MS = 20000;

static void mark(struct engine_segment *segment, uint64_t offset, bool spare)
{
	const struct engine *e = segment_engine(segment);

	segment_lock(segment);
	struct part *part = offset < segment->length ? segment_part_at(segment, offset) : nullptr;
	segment_unlock(segment);
	if (!part)
		return;
	atomic_store(&part->used_ns, e->clock->wall_ns(e->clock));
	if (spare)
		atomic_store(&part->spared_by, atomic_load(&e->surveys.begun));
	part_unref(part);
}

void engine_touch(struct engine_segment *segment, uint64_t offset)
{
	mark(segment, offset, false);
}

void engine_spare(struct engine_segment *segment, uint64_t offset)
{
	mark(segment, offset, true);
}

void engine_require_surveys(struct engine *e, bool required)
{
	atomic_store(&e->surveys.required, required);
}

bool engine_wants_survey(const struct engine *e)
{
	return atomic_load(&e->surveys.due_ms) != 0;
}

void engine_survey_begin(struct engine *e)
{
	atomic_fetch_add(&e->surveys.begun, 1);
}

void engine_survey_end(struct engine *e, uint64_t retained)
{
	atomic_store(&e->surveys.retained, retained);
	atomic_store(&e->surveys.ended, atomic_load(&e->surveys.begun));
	atomic_store(&e->surveys.due_ms, 0);
	atomic_store(&e->surveys.overdue, false);
}

uint64_t engine_retained(const struct engine *e)
{
	return atomic_load(&e->surveys.retained);
}

void survey_request(struct engine *e)
{
	if (!atomic_load(&e->surveys.required))
		return;
	const uint64_t now_ms = e->clock->now_ms(e->clock);
	unsigned long long due_ms = 0;
	const bool first =
		atomic_compare_exchange_strong(&e->surveys.due_ms, &due_ms, now_ms + PATIENCE_MS);

	atomic_store(&e->surveys.overdue,
		     !first && now_ms >= due_ms && engine_disk_charged(e) > engine_disk_max(e));
}

bool survey_keeps(const struct engine *e, const struct part *part)
{
	if (!atomic_load(&e->surveys.required))
		return false;
	const uint64_t ended = atomic_load(&e->surveys.ended);
	const uint64_t spared_by = atomic_load(&part->spared_by);

	return (spared_by > 0 && spared_by >= ended) ||
	       (part->sealed_after >= ended && !atomic_load(&e->surveys.overdue));
}
