/* Selects the seeds of a simulation; see seeds.h. */
#include "tests/lib/seeds.h"

#include <stdlib.h>

constexpr int LONG_FACTOR = 5;

bool is_long_run(void)
{
	return getenv("PROTOFS_TEST_LONG");
}

struct seeds seeds_to_run(uint64_t first, uint64_t count)
{
	const char *seed = getenv("SIM_SEED"), *number = getenv("SIM_SEEDS");
	struct seeds seeds = {.first = first, .count = count};

	if (is_long_run())
		seeds.count *= LONG_FACTOR;
	if (seed)
		seeds = (struct seeds){
			.first = strtoull(seed, nullptr, 10), .count = 1, .selected = true};
	if (number)
		seeds.count = strtoull(number, nullptr, 10);
	return seeds;
}
