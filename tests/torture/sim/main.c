/*
 * Short runs of the engine on the simulated disk, crashed at every operation, in every state that a power cut there can
 * leave where these are few, in some of them where they are many.
 *
 *	sim [--seed N] [--seconds N | --runs N] [--states N] [--world NAME] [--no-shrink]
 *	sim --world NAME --disk N --steps KIND:SEED,... --cut N|end --state N.N...|--chance N [--trace FILE]
 *
 * The second form repeats one crash, as a failure prints it. Its last lines are "count NUMBER WHAT".
 */
#include <getopt.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/attr.h"
#include "tests/lib/sim/sim_disk_internal.h"
#include "tests/torture/sim/sim.h"

constexpr int RUNS_DEFAULT = 60;
constexpr int STATES_DEFAULT = 64;
constexpr int SAMPLED = 6;
constexpr int CUTS = 48;

static const struct sim_world worlds[] = {
	{
		.name = "log",
		.what = "commits, seals, roots, prune, removal, import",
		.weights = {[MODEL_APPEND] = 22,
			    [MODEL_APPEND_FOREIGN] = 22,
			    [MODEL_COMMIT] = 20,
			    [MODEL_SYNC] = 3,
			    [MODEL_PUBLISH] = 18,
			    [MODEL_SEAL] = 6,
			    [MODEL_READ] = 1,
			    [MODEL_PRUNE] = 4,
			    [MODEL_REMOVE] = 4,
			    [MODEL_KILL] = 8,
			    [MODEL_POWER] = 8,
			    [MODEL_IMPORT] = 3,
			    [MODEL_REOPEN] = 5},
		.steps_min = 3,
		.steps_max = 10,
		.share = 35,
	},
	{
		.name = "table",
		.what = "full commit tables",
		.weights = {[MODEL_APPEND_FOREIGN] = 10,
			    [MODEL_BURST] = 40,
			    [MODEL_PUBLISH] = 15,
			    [MODEL_SEAL] = 5,
			    [MODEL_REOPEN] = 5},
		.steps_min = 2,
		.steps_max = 4,
		.share = 5,
	},
	{
		.name = "poison",
		.what = "poisoned parts",
		.weights = {[MODEL_APPEND] = 20,
			    [MODEL_APPEND_FOREIGN] = 20,
			    [MODEL_COMMIT] = 20,
			    [MODEL_SYNC] = 5,
			    [MODEL_PUBLISH] = 15,
			    [MODEL_SEAL] = 5,
			    [MODEL_REOPEN] = 3,
			    [MODEL_POISON] = 14,
			    [MODEL_KILL] = 6,
			    [MODEL_POWER] = 6},
		.steps_min = 4,
		.steps_max = 12,
		.faults = true,
		.share = 20,
	},
	{
		.name = "cloud",
		.what = "upload, watermark, eviction",
		.weights = {[MODEL_APPEND] = 16,
			    [MODEL_APPEND_FOREIGN] = 16,
			    [MODEL_COMMIT] = 12,
			    [MODEL_SYNC] = 3,
			    [MODEL_PUBLISH] = 12,
			    [MODEL_SEAL] = 6,
			    [MODEL_READ] = 2,
			    [MODEL_PRUNE] = 2,
			    [MODEL_REMOVE] = 2,
			    [MODEL_IMPORT] = 2,
			    [MODEL_REOPEN] = 5,
			    [MODEL_GUEST] = 30,
			    [MODEL_KILL] = 6,
			    [MODEL_POWER] = 6},
		.steps_min = 5,
		.steps_max = 14,
		.cloud = true,
		.share = 30,
	},
	{
		.name = "cloud-poison",
		.what = "upload from a disk that fails",
		.weights = {[MODEL_APPEND] = 16,
			    [MODEL_APPEND_FOREIGN] = 16,
			    [MODEL_COMMIT] = 12,
			    [MODEL_PUBLISH] = 12,
			    [MODEL_SEAL] = 6,
			    [MODEL_REOPEN] = 3,
			    [MODEL_GUEST] = 30,
			    [MODEL_POISON] = 8},
		.steps_min = 5,
		.steps_max = 14,
		.cloud = true,
		.faults = true,
		.share = 10,
	},
};

struct options {
	uint64_t seed;
	unsigned seconds, runs;
	bool no_shrink;
	struct sim_budget budget;
	const struct sim_world *world; /* nullptr: all */
	/* Of one crash. */
	uint64_t disk;
	char *steps;
	struct sim_crash crash;
	const char *trace;
};

static struct sim_counts counts[ARRAY_SIZE(worlds)];

static const struct sim_world *world_of(const char *name)
{
	for (size_t i = 0; i < ARRAY_SIZE(worlds); i++) {
		if (strcmp(worlds[i].name, name) == 0)
			return &worlds[i];
	}
	(void)fprintf(stderr, "sim: there is no world '%s'\n", name);
	exit(2);
}

static const struct sim_world *world_by_chance(uint64_t seed)
{
	struct sim_random random = {.state = seed};
	uint64_t dice = sim_random_below(&random, 100);
	size_t i = 0;
	for (; i + 1 < ARRAY_SIZE(worlds) && dice >= worlds[i].share; i++)
		dice -= worlds[i].share;
	return &worlds[i];
}

static void print_counts(void)
{
	for (size_t i = 0; i < ARRAY_SIZE(worlds); i++) {
		const struct sim_counts *c = &counts[i];
		if (c->runs == 0)
			continue;
		(void)printf("count %" PRIu64 " crash states: %s\n", c->states, worlds[i].what);
		(void)printf("count %" PRIu64 " runs\n", c->runs);
		(void)printf("count %" PRIu64 " steps of work\n", c->steps);
		(void)printf("count %" PRIu64 " injected power cuts of the simulated disk\n",
			     c->cuts);
		(void)printf("count %" PRIu64 " power cuts of which every state was tried\n",
			     c->cuts_whole);
		(void)printf("count %" PRIu64 " operations of the disk\n", c->operations);
		(void)printf("count %" PRIu64 " restarts\n", c->restarts);
		(void)printf("count %" PRIu64 " objects put\n", c->objects);
		(void)printf("count %" PRIu64 " parts evicted\n", c->evictions);
		(void)printf("count %" PRIu64
			     " injected failed writes and flushes of the simulated disk\n",
			     c->faults);
	}
}

/* ---- The command line ---- */

static void parse_state(char *text, struct sim_choices *ret)
{
	char *rest = nullptr;
	for (char *one = strtok_r(text, ".", &rest); one && ret->count < SIM_DECISIONS_MAX;
	     one = strtok_r(nullptr, ".", &rest))
		ret->chosen[ret->count++] = (uint16_t)strtoul(one, nullptr, 10);
}

static void parse_step(char *text, struct engine_model_step *ret)
{
	char *seed = strchr(text, ':');
	if (seed)
		*seed++ = '\0';
	for (unsigned kind = 0; kind < MODEL_KINDS && seed; kind++) {
		if (strcmp(engine_model_kind_name(kind), text) != 0)
			continue;
		*ret = (struct engine_model_step){kind, strtoull(seed, nullptr, 10)};
		return;
	}
	(void)fprintf(stderr, "sim: '%s' is no step\n", text);
	exit(2);
}

static void parse_steps(char *text, struct sim_plan *plan)
{
	char *rest = nullptr;
	for (char *one = strtok_r(text, ",", &rest); one && plan->count < SIM_STEPS_MAX;
	     one = strtok_r(nullptr, ",", &rest))
		parse_step(one, &plan->steps[plan->count++]);
}

static void parse(int argc, char **argv, struct options *o)
{
	static const struct option list[] = {
		{"seed", required_argument, nullptr, 's'},
		{"seconds", required_argument, nullptr, 't'},
		{"runs", required_argument, nullptr, 'r'},
		{"states", required_argument, nullptr, 'n'},
		{"world", required_argument, nullptr, 'w'},
		{"disk", required_argument, nullptr, 'd'},
		{"steps", required_argument, nullptr, 'l'},
		{"cut", required_argument, nullptr, 'c'},
		{"state", required_argument, nullptr, 'x'},
		{"chance", required_argument, nullptr, 'y'},
		{"trace", required_argument, nullptr, 'z'},
		{"no-shrink", no_argument, nullptr, 'k'},
		{nullptr, 0, nullptr, 0},
	};
	int c;
	while ((c = getopt_long(argc, argv, "", list, nullptr)) != -1) {
		uint64_t number = optarg ? strtoull(optarg, nullptr, 10) : 0;
		switch (c) {
		case 'k':
			o->no_shrink = true;
			break;
		case 's':
			o->seed = number;
			break;
		case 't':
			o->seconds = (unsigned)number;
			break;
		case 'r':
			o->runs = (unsigned)number;
			break;
		case 'n':
			o->budget.states = (unsigned)number;
			break;
		case 'w':
			o->world = world_of(optarg);
			break;
		case 'd':
			o->disk = number;
			break;
		case 'l':
			o->steps = optarg;
			break;
		case 'c':
			o->crash.cut = strcmp(optarg, "end") ? number : UINT64_MAX;
			break;
		case 'x':
			parse_state(optarg, &o->crash.choices);
			break;
		case 'y':
			o->crash.by_chance = true;
			o->crash.chance = number;
			break;
		case 'z':
			o->trace = optarg;
			break;
		default:
			exit(2);
		}
	}
}

/* ---- What it does ---- */

static int repeat(const struct options *o)
{
	struct sim_plan plan = {.world = o->world, .seed = o->disk};
	struct sim_counts ignored = {};
	struct sim_failure failure;

	if (!o->world) {
		(void)fprintf(stderr, "sim: --steps needs --world\n");
		return 2;
	}
	parse_steps(o->steps, &plan);
	if (sim_try(&plan, &o->crash, o->trace, &ignored, &failure)) {
		(void)printf("nothing is wrong\n");
		return 0;
	}
	sim_report(&plan, &failure);
	return 1;
}

static bool past(const struct timespec *end)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec >= end->tv_sec;
}

static int run_seeds(const struct options *o)
{
	struct timespec end;
	(void)clock_gettime(CLOCK_MONOTONIC, &end);
	end.tv_sec += o->seconds;

	for (uint64_t i = 0; o->seconds ? !past(&end) : i < o->runs; i++) {
		uint64_t seed = o->seed * 1000000 + i;
		const struct sim_world *world = o->world ? o->world : world_by_chance(seed);
		struct sim_failure failure;
		struct sim_plan plan;

		sim_plan_make(&plan, world, seed);
		if (sim_sweep(&plan, &o->budget, &counts[world - worlds], &failure))
			continue;
		sim_report(&plan, &failure);
		(void)fflush(stdout);
		if (!o->no_shrink) {
			sim_shrink(&plan, &o->budget, &failure);
			(void)printf("shrunk:\n");
			sim_report(&plan, &failure);
		}
		print_counts();
		return 1;
	}
	print_counts();
	return 0;
}

int main(int argc, char **argv)
{
	struct options options = {
		.seed = 1,
		.runs = RUNS_DEFAULT,
		.budget = {.states = STATES_DEFAULT, .sampled = SAMPLED, .cuts = CUTS},
		.crash.cut = UINT64_MAX,
	};
	parse(argc, argv, &options);
	return options.steps ? repeat(&options) : run_seeds(&options);
}
