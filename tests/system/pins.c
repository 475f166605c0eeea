/* A consumer that hangs with its pin: its point stays readable until a writer needs the space. */
#include "tests/system/world.h"

void pin_renew(struct daemon *d)
{
	if (d->pin && engine_point_is_broken(d->pin))
		pin_release(d);
	if (!d->pin)
		require(engine_point_take(d->engine, ENGINE_PIN_BREAKABLE, &d->pin), "pinning",
			nullptr);
}

/* Inherited segments are skipped: they take no space here, and the bucket does not know the pin. */
static bool next_local(const struct daemon *d, struct engine_position *at)
{
	while (engine_point_next(d->pin, at->segment ? engine_segment_number(at->segment) : 0,
				 at)) {
		struct engine_segment_info info;
		engine_segment_info(d->engine, at->segment, &info);
		if (!info.inherited)
			return true;
	}
	return false;
}

bool pin_holds_space(const struct daemon *d)
{
	struct engine_position at = {};

	while (d->pin && next_local(d, &at))
		if (!engine_segment_find(d->engine, engine_segment_uuid(at.segment)))
			return !engine_point_is_broken(d->pin);
	return false;
}

void pin_release(struct daemon *d)
{
	struct engine_position at = {};
	uint8_t byte;
	size_t size;

	while (d->pin && next_local(d, &at)) {
		int r = engine_read(d->engine, at.segment, &byte, 1, at.length - 1, 0, &size,
				    nullptr);
		if (!engine_point_is_broken(d->pin))
			require(r, "reading a pinned segment", nullptr);
	}
	engine_point_release(d->pin);
	d->pin = nullptr;
}
