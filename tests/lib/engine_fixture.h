/* Opens engines for tests in which that must succeed. A failure ends the test with the engine's message. */
#ifndef PROTOFS_TESTS_LIB_ENGINE_FIXTURE_H
#define PROTOFS_TESTS_LIB_ENGINE_FIXTURE_H

#include <check.h>

#include "engine/engine.h"

#define OK(call) ck_assert_int_eq(call, 0)

/* The flusher runs once a minute, so the test decides what is committed. */
extern const struct engine_options slow_flusher;

/* OPTIONS may be nullptr. */
struct engine *open_engine(struct disk *disk, const struct engine_options *options);

#endif
