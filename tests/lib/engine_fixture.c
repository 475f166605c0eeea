#include "tests/lib/engine_fixture.h"

const struct engine_options slow_flusher = {.flush_interval_ms = 60 * 1000};

struct engine *open_engine(struct disk *disk, const struct engine_options *options)
{
	struct reterr err = {};
	struct engine *e = nullptr;

	const int r = engine_open(disk, options, &err, &e);
	ck_assert_msg(r == 0, "engine_open: %d %s", r, err.text);
	return e;
}
