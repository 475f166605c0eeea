/* Two recovery points take turns at pinning; see follow_grace.h. */
#include "fs/core/follow_grace.h"

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "engine/follow.h"

constexpr int GRACE_MS = 1000;

/* Pins all present and future segments. Returns nullptr without memory. */
static struct engine_point *pin(struct engine *e)
{
	struct engine_point *point;

	if (engine_point_take(e, ENGINE_PIN_BREAKABLE, &point) < 0)
		return nullptr;
	engine_point_pin_up_to(point, UINT32_MAX);
	return point;
}

void follow_grace_begin(struct follow_grace *grace, struct engine *e)
{
	*grace = (struct follow_grace){.removals = engine_segments_removed(e)};
	grace->held = pin(e);
}

uint64_t follow_grace_renew(struct follow_grace *grace, struct engine *e, uint64_t removals)
{
	const uint64_t now_ms = clock_now_ms();

	if (grace->next && now_ms >= grace->until_ms) {
		engine_point_release(grace->held);
		grace->held = grace->next;
		grace->next = nullptr;
	}
	if (!grace->next && removals != grace->removals) {
		grace->next = pin(e);
		grace->until_ms = now_ms + GRACE_MS;
		grace->removals = removals;
	}
	return grace->next ? grace->until_ms - now_ms : PERIODIC_IDLE;
}

void follow_grace_end(struct follow_grace *grace)
{
	engine_point_release(grace->held);
	engine_point_release(grace->next);
	*grace = (struct follow_grace){};
}
