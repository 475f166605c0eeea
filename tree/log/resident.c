/* What a mount reads, the runs and the log from the replay point on, stays on the local disk. */
#include "engine/resident.h"

#include "engine/locate.h"
#include "tree/log/log.h"

void log_mark_resident(struct tree_log *log)
{
	const struct run_set *set = log->index->run_set;

	for (unsigned i = 0; i < set->count; i++) {
		struct engine_segment *spare = run_spare(log->engine, set->runs[i]);
		engine_set_resident(set->runs[i]->segment, true);
		if (spare)
			engine_set_resident(spare, true);
	}
	for (const struct tree_segment *segment = segment_after(log->index, 0); segment;
	     segment = segment_after(log->index, segment->number)) {
		if (segment->engine)
			engine_set_resident(segment->engine,
					    log_is_replayed(log, segment->class, &segment->uuid));
	}
}

bool log_is_remote(struct tree_log *log)
{
	struct engine_segment_info info = {.remote = 0};

	for (const struct tree_segment *segment = segment_after(log->index, 0);
	     info.remote == 0 && segment; segment = segment_after(log->index, segment->number)) {
		if (segment->engine && log_is_replayed(log, segment->class, &segment->uuid))
			engine_segment_info(log->engine, segment->engine, &info);
	}
	return info.remote > 0;
}

bool log_is_untouched(struct tree_log *log)
{
	mutex_lock(&log->lock);
	const struct uuid last = log->segment ? log->segment->uuid : log->previous;
	mutex_unlock(&log->lock);
	const struct engine_segment *segment = engine_segment_find(log->engine, &last);
	return segment && !engine_is_own(segment);
}
