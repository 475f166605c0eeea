/* Chooses which unflushed changes survive a simulated power cut: at random, or by enumeration. */
#include "base/invariant.h"
#include "tests/lib/sim/sim_disk_internal.h"

unsigned sim_fate_decide(struct sim_fate *fate, unsigned ways)
{
	struct sim_choices *choices = fate->choices;

	invariant(ways > 0 && ways <= UINT16_MAX);
	if (ways == 1)
		return 0;
	if (choices->count == SIM_DECISIONS_MAX) {
		choices->too_many = true;
		return 0;
	}
	unsigned at = choices->count++;
	choices->ways[at] = (uint16_t)ways;
	invariant(choices->chosen[at] < ways);
	return choices->chosen[at];
}

/* Choices after the one that changes are reset, because they may now decide something else. */
bool sim_choices_next(struct sim_choices *choices)
{
	for (unsigned at = choices->count; at-- > 0; choices->chosen[at] = 0) {
		if (choices->chosen[at] + 1 < choices->ways[at]) {
			choices->chosen[at]++;
			return true;
		}
	}
	return false;
}

uint64_t sim_choices_states(const struct sim_choices *choices)
{
	uint64_t states = 1;

	for (unsigned i = 0; i < choices->count; i++) {
		if (choices->too_many || states > UINT64_MAX / choices->ways[i])
			return UINT64_MAX;
		states *= choices->ways[i];
	}
	return choices->too_many ? UINT64_MAX : states;
}
