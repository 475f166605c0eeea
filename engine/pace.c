/* Makes bulk work wait for the pacer of the disk. */
#include "engine/pace.h"

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "engine/core.h"

uint64_t engine_pace_ms(struct engine *e, uint64_t size)
{
	return size > 0 && e->disk->ops->pace_ms ? e->disk->ops->pace_ms(e->disk, size) : 0;
}

void engine_pace(struct engine *e, uint64_t size)
{
	const uint64_t delay_ms = engine_pace_ms(e, size);

	if (delay_ms == 0)
		return;
	waiting_begin();
	clock_sleep_ms(delay_ms);
}
