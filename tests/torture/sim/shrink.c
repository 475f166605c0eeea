/* Minimizes a failing run: removes steps for as long as the remainder still fails. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/torture/sim/sim.h"

constexpr int TRIES = 2; /* the engine's threads make some runs nondeterministic */

static bool fails(const struct sim_plan *plan, const struct sim_budget *budget,
		  struct sim_failure *ret)
{
	struct sim_counts ignored = {};
	for (unsigned i = 0; i < TRIES; i++) {
		if (!sim_sweep(plan, budget, &ignored, ret))
			return true;
	}
	return false;
}

/* Returns PLAN without the COUNT steps that start at AT. */
static struct sim_plan without(const struct sim_plan *plan, unsigned at, unsigned count)
{
	struct sim_plan less = *plan;
	less.count -= count;
	memmove(&less.steps[at], &less.steps[at + count],
		(less.count - at) * sizeof(less.steps[0]));
	return less;
}

/* Whether the plan still fails with some run of SIZE steps removed. */
static bool take_out(struct sim_plan *plan, unsigned size, const struct sim_budget *budget,
		     struct sim_failure *failure)
{
	for (unsigned at = 0; at + size <= plan->count; at += size) {
		struct sim_failure other;
		struct sim_plan less = without(plan, at, size);
		if (!fails(&less, budget, &other))
			continue;
		*plan = less;
		*failure = other;
		return true;
	}
	return false;
}

void sim_shrink(struct sim_plan *plan, const struct sim_budget *budget, struct sim_failure *failure)
{
	unsigned size = plan->count;
	while (size > 0) {
		if (size > plan->count || !take_out(plan, size, budget, failure))
			size /= 2;
	}
}

/* ---- What is printed ---- */

static void print_steps(const struct sim_plan *plan)
{
	for (unsigned i = 0; i < plan->count; i++)
		(void)printf("%s%s:%" PRIu64, i ? "," : "",
			     engine_model_kind_name(plan->steps[i].kind), plan->steps[i].seed);
}

static void print_crash(const struct sim_crash *crash)
{
	if (crash->cut == UINT64_MAX)
		(void)printf(" --cut end");
	else
		(void)printf(" --cut %" PRIu64, crash->cut);
	if (crash->by_chance) {
		(void)printf(" --chance %" PRIu64, crash->chance);
		return;
	}
	(void)printf(" --state ");
	for (unsigned i = 0; i < crash->choices.count; i++)
		(void)printf("%s%u", i ? "." : "", crash->choices.chosen[i]);
	if (crash->choices.count == 0)
		(void)printf("0");
}

void sim_report(const struct sim_plan *plan, const struct sim_failure *failure)
{
	(void)printf("FAILED: %s, after %u steps%s: %s\n  again: sim --world %s --disk %" PRIu64
		     " --steps ",
		     plan->world->what, plan->count,
		     failure->crashed ? " and a power cut" : ", before a power cut",
		     failure->problem, plan->world->name, plan->seed);
	print_steps(plan);
	print_crash(&failure->crash);
	(void)printf("\n");
}
