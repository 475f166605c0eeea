/* protofs prune: drops old roots. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/target/call.h"
#include "admin/target/inspect.h"
#include "admin/target/target.h"
#include "base/clock.h"
#include "base/text/decimal.h"
#include "base/text/json_writer.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/log.h"

struct prune {
	const char *target;
	const char *keep;    /* as given */
	uint64_t keep_count; /* 0: by age */
	uint64_t keep_age_ms;
	bool yes, dry_run;
	bool json, claim;
};

static const struct command_option prune_options[] = {
	{"keep-roots", 'k', "N|AGE", 0,
	 "Keep the newest N roots, or those of the last AGE: 30d, 12h, 2w", FIELD(prune, keep)},
	{"yes", 'y', nullptr, 0, "Drop the roots", FIELD(prune, yes)},
	{"dry-run", 'n', nullptr, 0, "Only show what would be dropped (default; overrides --yes)",
	 FIELD(prune, dry_run)},
	{"json", 'j', nullptr, 0, "Print JSON", FIELD(prune, json)},
	CLAIM_OPTION(prune),
	{},
};

/* "m" means months to other tools. */
static void warn_about_minutes(const char *age)
{
	size_t digits = strspn(age, "0123456789. ");
	if (strcmp(age + digits, "m") == 0)
		(void)fprintf(
			stderr,
			"protofs: --keep-roots %s means minutes; for months, write days: 180d\n",
			age);
}

static void check_arguments(struct argp_state *state)
{
	struct prune *prune = state->input;

	prune->yes = prune->yes && !prune->dry_run;
	if (!prune->keep) {
		argp_error(state, "--keep-roots=N|AGE is missing");
	} else if (decimal_parse_digits(prune->keep, &prune->keep_count) < 0) {
		prune->keep_age_ms =
			args_value(state, "--keep-roots", VALUE_AGE, prune->keep, 0, UINT64_MAX);
		warn_about_minutes(prune->keep);
	} else if (prune->keep_count == 0) {
		argp_error(state, "the newest root is always kept: N must be at least 1");
	}
}

/* Bisects for the oldest root at or after TIME_NS, or else the newest. Root times are monotonic. */
static int first_since(struct target *target, uint64_t time_ns, uint64_t first, uint64_t last,
		       uint64_t *ret, struct reterr *err)
{
	while (first < last) {
		uint64_t middle = first + (last - first) / 2;
		struct engine_root root;
		int r = target_root_within(target, middle, last - 1, &root, err);
		if (r < 0 && r != -ENOENT)
			return r;
		if (r == 0 && root.time_ns < time_ns)
			first = root.seq + 1;
		else
			last = middle;
	}
	*ret = first;
	return 0;
}

struct kept {
	uint64_t from;  /* the oldest one's seq */
	uint64_t count; /* by age, includes discarded roots: reading each is too slow */
};

struct countdown {
	struct kept kept;
	uint64_t wanted;
};

static int count_root(void *arg, const struct engine_root *root)
{
	struct countdown *countdown = arg;

	countdown->kept.from = root->seq;
	return ++countdown->kept.count == countdown->wanted;
}

/*
 * Selects the newest COUNT roots. Gaps in the numbering do not count: hundreds of numbers may be
 * missing before a root that was restored from the cloud.
 */
static int keep_newest(struct target *target, uint64_t count, uint64_t first, uint64_t last,
		       struct kept *ret, struct reterr *err)
{
	struct countdown countdown = {.wanted = count};

	const int r = target_each_root(target, last, first, count_root, &countdown, err);
	*ret = (struct kept){r > 0 ? countdown.kept.from : first, countdown.kept.count};
	return r < 0 ? r : 0;
}

static int keep_since(struct target *target, uint64_t age_ms, uint64_t first, uint64_t last,
		      struct kept *ret, struct reterr *err)
{
	uint64_t now_ns = clock_wall_ns();
	uint64_t age_ns = age_ms < now_ns / 1000000 ? age_ms * 1000000 : now_ns;

	int r = first_since(target, now_ns - age_ns, first, last, &ret->from, err);
	if (r == 0)
		ret->count = last - ret->from + 1;
	return r;
}

static int drop(struct target *target, const struct prune *prune, struct reterr *err)
{
	uint64_t first, last, dropped = 0;
	struct kept kept = {};

	int r = target_root_range(target, &first, &last, err);
	if (r == 0 && last != 0)
		r = prune->keep_count
			    ? keep_newest(target, prune->keep_count, first, last, &kept, err)
			    : keep_since(target, prune->keep_age_ms, first, last, &kept, err);
	if (r == 0)
		r = target_prune(target, kept.from, !prune->yes, &dropped, err);
	if (r < 0)
		return r;
	if (prune->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "dropped", dropped);
		json_name_uint(&w, "kept", kept.count);
		json_name_bool(&w, "done", prune->yes);
		json_line_end(&w);
	} else {
		(void)printf("%" PRIu64 " roots %s, %" PRIu64 " kept\n", dropped,
			     prune->yes ? "dropped" : "would be dropped", kept.count);
	}
	if (!prune->yes && !prune->dry_run && dropped)
		log_info("pass --yes to drop them");
	return 0;
}

static int prune_main(int argc, char **argv)
{
	struct prune prune = {};
	struct reterr err = {};
	struct target *target;

	args_parse(&command_prune, argc, argv, &prune);
	int code = target_open_claimed(prune.target, prune.yes ? TARGET_WRITE : TARGET_READ,
				       prune.claim, &target);
	if (code != EXIT_CODE_DONE)
		return code;
	return target_end(target, drop(target, &prune, &err), "prune", &err);
}

const struct command command_prune = {
	.name = "prune",
	.summary = "drop old roots",
	.usage = "WHERE --keep-roots=N|AGE",
	.doc = "Drop old roots. The newest root is always kept.\v"
	       "Nothing is changed without --yes. `protofs gc --atoms` then frees the atoms "
	       "that only the dropped roots referenced.",
	.examples = {"prune /srv/data --keep-roots 30d --dry-run",
		     "prune /srv/data --keep-roots 100 --yes"},
	.options = prune_options,
	.arguments = FIELD(prune, target),
	.check = check_arguments,
	.run = prune_main,
};
