/* Executes one run, and checks the states that each of its power cuts can leave. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "tests/lib/sim/sim_disk_internal.h"
#include "tests/torture/sim/cloud.h"
#include "tests/torture/sim/sim.h"

constexpr int THOROUGH_EVERY =
	8; /* states: the store is also written to, and loses power while it recovers */
constexpr int DISK_MAX_EVERY = 2; /* runs: parts are evicted */

/* The state of a run at its power cut. */
struct run {
	struct engine_model *model;
	struct disk *disk;
	struct sim_cloud *cloud; /* nullptr: none */
	uint64_t operations;
};

void sim_plan_make(struct sim_plan *plan, const struct sim_world *world, uint64_t seed)
{
	struct sim_random random = {.state = seed};
	unsigned more = world->steps_max - world->steps_min + 1;

	*plan = (struct sim_plan){.world = world, .seed = sim_random_next(&random)};
	plan->count = world->steps_min + (unsigned)sim_random_below(&random, more);
	engine_model_plan(sim_random_next(&random), world->weights, plan->steps, plan->count);
}

static void run_done(struct run *run)
{
	engine_model_free(run->model);
	disk_free(run->disk);
	sim_cloud_free(run->cloud);
}

static bool failed(const struct engine_model *model, const struct sim_crash *crash, bool crashed,
		   struct sim_failure *ret)
{
	const char *problem = engine_model_problem(model);

	if (!problem)
		return false;
	*ret = (struct sim_failure){.crash = *crash, .crashed = crashed};
	(void)snprintf(ret->problem, sizeof(ret->problem), "%s", problem);
	return true;
}

/* Executes the steps up to the cut. The caller releases RUN, also on failure. */
static bool run_work(const struct sim_plan *plan, const struct sim_crash *crash, FILE *trace,
		     struct run *run, struct sim_failure *ret)
{
	unsigned flags = plan->world->faults ? ENGINE_MODEL_GO_ON : 0;

	*run = (struct run){.model = engine_model_new(plan->seed),
			    .disk = sim_disk_new(plan->seed)};
	int r = engine_model_format(run->model, run->disk);
	invariant(r == 0);
	if (plan->world->cloud) {
		run->cloud = sim_cloud_new(plan->seed, plan->seed % DISK_MAX_EVERY);
		sim_cloud_join(run->cloud, run->model);
	}
	sim_disk_set_trace(run->disk, trace);
	uint64_t before = sim_disk_operations(run->disk);
	if (crash->cut != UINT64_MAX)
		sim_disk_cut_after(run->disk, crash->cut);
	if (plan->seed & 4)
		flags |= ENGINE_MODEL_CLOSE;
	r = engine_model_do(run->model, run->disk, plan->steps, plan->count, flags);
	sim_disk_set_trace(run->disk, nullptr);
	run->operations = sim_disk_operations(run->disk) - before;
	if (failed(run->model, crash, false, ret))
		return false;
	if (r < 0 && !sim_disk_is_off(run->disk) && !plan->world->faults) {
		*ret = (struct sim_failure){.crash = *crash};
		(void)snprintf(ret->problem, sizeof(ret->problem), "error %d with the power on", r);
		return false;
	}
	return true;
}

/* ---- After the crash ---- */

static struct run run_clone(const struct run *run, struct disk *disk)
{
	struct run copy = {.model = engine_model_clone(run->model), .disk = disk};
	if (run->cloud) {
		copy.cloud = sim_cloud_clone(run->cloud);
		sim_cloud_join(copy.cloud, copy.model);
	}
	return copy;
}

static struct disk *crash_disk(struct disk *disk, struct sim_crash *crash)
{
	return crash->by_chance ? sim_disk_crash(disk, crash->chance)
				: sim_disk_crash_as(disk, &crash->choices);
}

/* Cuts the power again during recovery. The same invariants must hold afterwards. */
static bool try_second_cut(const struct run *run, struct sim_crash *crash, unsigned number,
			   struct sim_failure *ret)
{
	struct run copy = run_clone(run, crash_disk(run->disk, crash));
	struct disk *first = copy.disk;

	sim_disk_cut_after(first, number / THOROUGH_EVERY % 16);
	(void)engine_model_open_only(copy.model, first);
	copy.disk = sim_disk_crash(first, number);
	engine_model_check(copy.model, copy.disk);
	bool good = !failed(copy.model, crash, true, ret);
	disk_free(first);
	run_done(&copy);
	return good;
}

/* NUMBER identifies the state. */
static bool try_state(const struct run *run, struct sim_crash *crash, unsigned number,
		      struct sim_counts *counts, struct sim_failure *ret)
{
	struct run copy = run_clone(run, crash_disk(run->disk, crash));
	bool thorough = number % THOROUGH_EVERY == 0;

	counts->states++;
	counts->restarts++;
	if (thorough) {
		engine_model_check(copy.model, copy.disk);
		if (!engine_model_problem(copy.model))
			engine_model_go_on(copy.model, copy.disk, true);
		counts->restarts += 2;
		if (copy.cloud && !engine_model_problem(copy.model))
			sim_cloud_settle(copy.cloud, copy.disk);
	} else {
		engine_model_glance(copy.model, copy.disk);
	}
	bool good = !failed(copy.model, crash, true, ret);
	run_done(&copy);
	if (!good || !thorough)
		return good;
	counts->restarts++;
	return try_second_cut(run, crash, number, ret);
}

static bool try_by_chance(const struct run *run, struct sim_crash *crash, unsigned samples,
			  struct sim_counts *counts, struct sim_failure *ret)
{
	crash->by_chance = true;
	for (unsigned i = 0; i < samples; i++) {
		crash->chance =
			(crash->cut == UINT64_MAX ? 0 : crash->cut % 1000) * samples + i + 1;
		if (!try_state(run, crash, (unsigned)crash->chance, counts, ret))
			return false;
	}
	return true;
}

/* Checks all crash states of one cut, or a sample if there are too many. */
static bool try_states(const struct run *run, struct sim_crash *crash,
		       const struct sim_budget *budget, struct sim_counts *counts,
		       struct sim_failure *ret)
{
	unsigned number = (unsigned)(crash->cut % THOROUGH_EVERY);

	crash->by_chance = false;
	crash->choices = (struct sim_choices){.count = 0};
	for (unsigned i = 0; i == 0 || sim_choices_next(&crash->choices); i++) {
		if (i == 1 && sim_choices_states(&crash->choices) > budget->states)
			return try_by_chance(run, crash, budget->sampled, counts, ret);
		if (i > 4 * budget->states) /* the estimate was wrong */
			return true;
		if (!try_state(run, crash, number + i, counts, ret))
			return false;
	}
	counts->cuts_whole++;
	return true;
}

/* ---- All of them ---- */

static void count_run(const struct run *run, struct sim_counts *counts)
{
	uint64_t objects = 0, evictions = 0;
	if (run->cloud)
		sim_cloud_counts(run->cloud, &objects, &evictions);
	counts->objects += objects;
	counts->evictions += evictions;
	counts->faults += sim_disk_failures(run->disk);
	counts->operations += run->operations;
}

static bool try_cut(const struct sim_plan *plan, uint64_t cut, const struct sim_budget *budget,
		    struct sim_counts *counts, uint64_t *ret_operations, struct sim_failure *ret)
{
	struct sim_crash crash = {.cut = cut};
	struct run run;

	bool good = run_work(plan, &crash, nullptr, &run, ret);
	counts->cuts++;
	count_run(&run, counts);
	*ret_operations = run.operations;
	good = good && try_states(&run, &crash, budget, counts, ret);
	run_done(&run);
	return good;
}

bool sim_sweep(const struct sim_plan *plan, const struct sim_budget *budget,
	       struct sim_counts *counts, struct sim_failure *ret)
{
	struct sim_random random = {.state = plan->seed};
	uint64_t total = 0, ignored;

	counts->runs++;
	counts->steps += plan->count;
	if (!try_cut(plan, UINT64_MAX, budget, counts, &total, ret))
		return false;
	if (total <= budget->cuts) {
		for (uint64_t cut = 0; cut < total; cut++) {
			if (!try_cut(plan, cut, budget, counts, &ignored, ret))
				return false;
		}
		return true;
	}
	for (unsigned i = 0; i < budget->cuts; i++) {
		uint64_t cut = sim_random_below(&random, total);
		if (!try_cut(plan, cut, budget, counts, &ignored, ret))
			return false;
	}
	return true;
}

bool sim_try(const struct sim_plan *plan, const struct sim_crash *crash, const char *trace_path,
	     struct sim_counts *counts, struct sim_failure *ret)
{
	struct sim_crash one = *crash;
	FILE *trace = trace_path ? fopen(trace_path, "w") : nullptr;
	struct run run;

	bool good = run_work(plan, &one, trace, &run, ret);
	if (trace)
		(void)fclose(trace);
	good = good && try_state(&run, &one, 0, counts, ret);
	run_done(&run);
	return good;
}
