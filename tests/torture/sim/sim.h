/*
 * The engine on the simulated disk, through every crash of short runs.
 *
 *   main.c    the command line, the seeds, the counts
 *   run.c     one run: its work, its power cuts, what each of them can leave
 *   shrink.c  minimizes a failing run
 *   cloud.c   an uploader, without threads, and a remote that survives power cuts
 */
#ifndef PROTOFS_TESTS_TORTURE_SIM_SIM_H
#define PROTOFS_TESTS_TORTURE_SIM_SIM_H

#include <stdint.h>

#include "tests/lib/model/engine_model.h"
#include "tests/lib/sim/sim_disk.h"

constexpr int SIM_STEPS_MAX = 40;
constexpr int SIM_PROBLEM_SIZE = 1200;

/* The configuration of a run. */
struct sim_world {
	const char *name;
	const char *what; /* its label in the report */
	unsigned weights[MODEL_KINDS];
	unsigned steps_min, steps_max;
	bool cloud;
	bool faults;    /* its disk fails now and then */
	unsigned share; /* of all runs, in percent */
};

struct sim_plan {
	const struct sim_world *world;
	uint64_t seed; /* of the disk and the store's names */
	unsigned count;
	struct engine_model_step steps[SIM_STEPS_MAX];
};

/* One crash of a run. */
struct sim_crash {
	uint64_t cut; /* operations of the disk until the power fails; UINT64_MAX: after the last one */
	bool by_chance; /* CHANCE decides, else CHOICES */
	uint64_t chance;
	struct sim_choices choices;
};

struct sim_failure {
	struct sim_crash crash;
	bool crashed; /* false if the run failed before the cut */
	char problem[SIM_PROBLEM_SIZE];
};

struct sim_counts {
	uint64_t runs, steps, operations, cuts, cuts_whole, states, restarts, faults;
	uint64_t objects, evictions; /* counted by the simulated cloud */
};

/* How many states of a cut are tried at most. */
struct sim_budget {
	unsigned states;  /* with fewer states, the check is exhaustive */
	unsigned sampled; /* else so many */
	unsigned cuts;    /* of a run */
};

void sim_plan_make(struct sim_plan *plan, const struct sim_world *world, uint64_t seed);

/* All cuts of PLAN, as BUDGET allows. False: RET is the first failure. */
bool sim_sweep(const struct sim_plan *plan, const struct sim_budget *budget,
	       struct sim_counts *counts, struct sim_failure *ret);
/* One crash. TRACE_PATH (may be nullptr) gets a line for each call of the disk. */
bool sim_try(const struct sim_plan *plan, const struct sim_crash *crash, const char *trace_path,
	     struct sim_counts *counts, struct sim_failure *ret);

/* Removes steps from PLAN as long as it still fails. */
void sim_shrink(struct sim_plan *plan, const struct sim_budget *budget,
		struct sim_failure *failure);

/* Prints PLAN and FAILURE, and the command that repeats it. */
void sim_report(const struct sim_plan *plan, const struct sim_failure *failure);

#endif
