/*
 * Restarts a store repeatedly on a failing disk. In each run, up to three kinds of calls fail with EIO or ENOSPC, once
 * or from the Nth call on. Between runs the disk recovers, sometimes after a power failure. tests/lib/model/engine_model.h
 * has the invariants; tests/crash/test_crash_faults.c tries single faults exhaustively.
 *
 *	disks SEED COUNT SECONDS     COUNT trials from SEED on, or for so many seconds, whichever is longer
 *	disks SEED                   one of them; with a trace of the disk in disks.trace
 *
 * Prints a line "NAME COUNT" for each count. Exit code 1, and how to repeat it, at the first trial that breaks a rule.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/invariant.h"
#include "tests/lib/model/engine_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/sim/sim_disk_internal.h"

constexpr int LIVES_MAX = 4;
constexpr int FAULTS_MAX = 3;
constexpr int STEPS_MAX = 60;
constexpr int NTH_MAX = 400;

struct counts {
	unsigned long long trials;
	unsigned long long lives;
	unsigned long long power_cuts;
	unsigned long long failed[2]; /* calls: EIO, ENOSPC */
	unsigned long long errors;    /* returned to the engine's caller */
};

struct trial {
	struct sim_random random;
	struct disk *disk;
	struct engine_model *model;
	struct counts *counts;
};

static uint64_t below(struct trial *trial, uint64_t bound)
{
	return sim_random_below(&trial->random, bound);
}

static bool chance(struct trial *trial, unsigned percent)
{
	return sim_random_chance(&trial->random, percent);
}

/* Whether a call of this kind can fail with ENOSPC. */
static bool can_be_full(enum sim_kind kind)
{
	return kind == SIM_CREATE || kind == SIM_WRITE || kind == SIM_RESERVE || kind == SIM_MKDIR;
}

/* Favours small numbers, because a session has few renames and many writes. */
static uint64_t random_nth(struct trial *trial)
{
	uint64_t bound = 2;
	while (bound < NTH_MAX && chance(trial, 75))
		bound *= 2;
	return 1 + below(trial, bound);
}

static int set_faults(struct trial *trial)
{
	bool full = chance(trial, 30);
	uint64_t count = below(trial, FAULTS_MAX + 1);

	for (uint64_t i = 0; i < count; i++) {
		enum sim_kind kind = (enum sim_kind)below(trial, SIM_KINDS);
		if (kind == SIM_LOCK)
			continue;
		bool no_space = full && can_be_full(kind);
		sim_disk_fail(trial->disk, kind, random_nth(trial), no_space ? -ENOSPC : -EIO,
			      chance(trial, 30));
	}
	return full ? -ENOSPC : -EIO;
}

static void clear_faults(struct disk *disk)
{
	for (enum sim_kind kind = 0; kind < SIM_KINDS; kind++)
		sim_disk_fail(disk, kind, 0, 0, false);
}

static void cut_power(struct trial *trial)
{
	struct disk *left = sim_disk_crash(trial->disk, sim_random_next(&trial->random));
	disk_free(trial->disk);
	trial->disk = left;
	trial->counts->power_cuts++;
}

/* Runs one session. Returns true if it ended in a power cut. */
static bool live(struct trial *trial)
{
	uint64_t before = sim_disk_failures(trial->disk);
	int code = set_faults(trial);
	unsigned steps = 1 + (unsigned)below(trial, STEPS_MAX);
	unsigned flags = ENGINE_MODEL_GO_ON | (chance(trial, 50) ? ENGINE_MODEL_CLOSE : 0);

	(void)engine_model_run(trial->model, trial->disk, steps, flags);
	clear_faults(trial->disk);
	trial->counts->failed[code == -ENOSPC] += sim_disk_failures(trial->disk) - before;
	trial->counts->lives++;
	bool cut = chance(trial, 40);
	if (cut)
		cut_power(trial);
	return cut;
}

static bool run_trial(uint64_t seed, FILE *trace, struct counts *counts)
{
	struct trial trial = {.random = {.state = seed * 2654435761U + 1}, .counts = counts};
	trial.model = engine_model_new(seed);
	trial.disk = sim_disk_new(seed);
	bool cut = false;

	int r = engine_model_format(trial.model, trial.disk);
	invariant(r == 0);
	uint64_t lives = 1 + below(&trial, LIVES_MAX);
	for (uint64_t i = 0; i < lives && !engine_model_problem(trial.model); i++) {
		sim_disk_set_trace(trial.disk, trace);
		cut |= live(&trial);
	}
	sim_disk_set_trace(trial.disk, trace);
	if (!engine_model_problem(trial.model))
		engine_model_check(trial.model, trial.disk);
	if (!engine_model_problem(trial.model))
		engine_model_go_on(trial.model, trial.disk, cut);
	const char *problem = engine_model_problem(trial.model);
	if (problem)
		(void)printf("FAILED: %s\n  again: disks %llu\n", problem,
			     (unsigned long long)seed);
	counts->errors += engine_model_errors(trial.model);
	counts->trials++;
	disk_free(trial.disk);
	engine_model_free(trial.model);
	return problem == nullptr;
}

static void print_counts(const struct counts *counts)
{
	(void)printf(
		"trials %llu\nlives %llu\npower_cuts %llu\neio %llu\nenospc %llu\nerrors %llu\n",
		counts->trials, counts->lives, counts->power_cuts, counts->failed[0],
		counts->failed[1], counts->errors);
}

static time_t now(void)
{
	struct timespec time;
	(void)clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec;
}

int main(int argc, char **argv)
{
	if (argc != 2 && argc != 4) {
		(void)fprintf(stderr, "usage: disks SEED [COUNT SECONDS]\n");
		return 2;
	}
	struct counts counts = {};
	uint64_t seed = strtoull(argv[1], nullptr, 10);
	if (argc == 2) {
		FILE *trace = fopen("disks.trace", "w");
		bool good = run_trial(seed, trace, &counts);
		if (trace)
			(void)fclose(trace);
		return !good;
	}
	uint64_t count = strtoull(argv[2], nullptr, 10);
	time_t end = now() + (time_t)strtol(argv[3], nullptr, 10);
	bool good = true;
	for (uint64_t i = 0; good && (i < count || now() < end); i++)
		good = run_trial(seed + i, nullptr, &counts);
	print_counts(&counts);
	return !good;
}
