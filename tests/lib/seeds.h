/*
 * The seeds that a simulation runs. SIM_SEED=n selects one, SIM_SEEDS=n sets their number, and PROTOFS_TEST_LONG=1 runs
 * five times as many as usual.
 */
#ifndef PROTOFS_TESTS_LIB_SEEDS_H
#define PROTOFS_TESTS_LIB_SEEDS_H

#include <stdint.h>

struct seeds {
	uint64_t first;
	uint64_t count;
	bool selected; /* by SIM_SEED, so they need not reach every state */
};

/* PROTOFS_TEST_LONG is set, as in `./dev torture`. */
bool is_long_run(void);

struct seeds seeds_to_run(uint64_t first, uint64_t count);

#endif
