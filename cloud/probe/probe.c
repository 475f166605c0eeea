/* The list of checks, and the verdicts that follow from their results. */
#include <stdio.h>

#include "cloud/probe/checks.h"

constexpr int CLAIM = 1 << PROBE_CLAIM;
constexpr int EVICTION = 1 << PROBE_EVICTION;
constexpr int DESTROY = 1 << PROBE_DESTROY;
constexpr int MOUNTS = 1 << PROBE_OWNER | CLAIM | EVICTION;
constexpr int ALL = MOUNTS | DESTROY;

struct check {
	const char *name, *assumption;
	probe_check_fn *run;
	probe_check_fn *after; /* an earlier check that must have passed, or nullptr */
	unsigned needed_by;    /* the uses that its failure rules out */
	unsigned assumed_by;   /* those of them that accept an unknown result */
};

/*
 * Deletion comes first, so that a retention policy keeps only one object.
 *
 * Few credentials may read lifecycle rules. Without eviction, the audit replaces expired objects from
 * the local disk, so only eviction needs proof that there are no such rules.
 */
/* clang-format off */
static const struct check checks[] = {
	{"delete", "an object can be created and deleted",
	 probe_check_delete, nullptr, DESTROY, 0},
	{"objects", "objects are returned unchanged",
	 probe_check_objects, probe_check_delete, ALL, 0},
	{"metadata", "objects keep their metadata",
	 probe_check_metadata, probe_check_objects, MOUNTS, 0},
	{"ranges", "parts of an object can be read",
	 probe_check_ranges, probe_check_objects, MOUNTS, 0},
	{"missing", "an object is reported as missing until it is created",
	 probe_check_missing, probe_check_objects, ALL, 0},
	{"listing", "listings are current and sorted, across pages",
	 probe_check_listing, probe_check_objects, ALL, 0},
	{"batch_delete", "several objects can be deleted together",
	 probe_check_batch_delete, probe_check_objects, DESTROY, 0},
	{"checksums", "an upload with a wrong checksum is refused",
	 probe_check_checksums, probe_check_objects, EVICTION, 0},
	{"conditional", "an existing object cannot be created again",
	 probe_check_conditional, probe_check_objects, CLAIM, 0},
	{"races", "only one of several concurrent writers wins",
	 probe_check_races, probe_check_conditional, CLAIM, 0},
	{"replace", "without conditional writes, an overwrite is visible at once",
	 probe_check_replace, probe_check_objects, MOUNTS, 0},
	{"transfer", "full blocks can be uploaded and downloaded",
	 probe_check_transfer, probe_check_objects, MOUNTS, 0},
	{"lifecycle", "no rule expires or archives the objects",
	 probe_check_lifecycle, nullptr, MOUNTS, MOUNTS & ~EVICTION},
	{"versioning", "old versions and delete markers should expire",
	 probe_check_versioning, nullptr, 0, 0},
	{"soft_delete", "deleted objects are not kept for recovery",
	 probe_check_soft_delete, probe_check_delete, 0, 0},
	{"min_duration", "no minimum storage duration is known",
	 probe_check_min_duration, probe_check_objects, 0, 0},
	{"clock", "the clocks of the server and this machine agree",
	 probe_check_clock, nullptr, 0, 0},
};
/* clang-format on */
static_assert(ARRAY_SIZE(checks) == PROBE_CHECKS, "the report has a finding for each check");

/* The earliest check that keeps check INDEX from running, or else INDEX. */
static size_t find_obstacle(const struct probe_report *report, size_t index)
{
	for (size_t i = index; i-- > 0;)
		if (checks[i].run == checks[index].after && report->findings[i].result != PROBE_OK)
			index = i;
	return index;
}

/* Returns an error that says nothing of the assumption, and so ends the probe. */
static int run_check(struct probe *probe, size_t index, struct reterr *err)
{
	struct probe_finding *finding = &probe->report->findings[index];
	struct reterr why = {};

	const int r = checks[index].run(probe, &why);
	if (r == -ETIMEDOUT || r == -EAGAIN || r == -ECANCELED || r == -ENOMEM)
		return reterr_set(err, r, "%s", why.text);
	finding->result = r < 0 ? PROBE_FAILED : (enum probe_result)r;
	if (finding->result > PROBE_OK)
		(void)snprintf(finding->detail, sizeof(finding->detail), "%s", why.text);
	return 0;
}

static struct probe_verdict judge(const struct probe_report *report, unsigned use)
{
	struct probe_verdict verdict = {.result = PROBE_OK};

	for (size_t i = 0; i < PROBE_CHECKS; i++) {
		const struct check *check = &checks[i];
		const enum probe_result result = report->findings[i].result;
		const enum probe_result accepted = check->assumed_by & use ? PROBE_UNKNOWN
									   : PROBE_WARNING;

		if ((check->needed_by & use) && result > accepted && result > verdict.result)
			verdict = (struct probe_verdict){result,
							 checks[find_obstacle(report, i)].name};
	}
	return verdict;
}

int probe_run(const struct probe_options *options, struct probe_report *ret, struct reterr *err)
{
	CLEANUP(probe_done)
	struct probe probe = {.options = options, .store = options->scratch, .report = ret};
	struct reterr why = {};

	*ret = (struct probe_report){
		.protection = {PROBE_UNKNOWN, "the probe cannot tell whether versions are kept"}};
	int r = probe_init(&probe, err);
	for (size_t i = 0; i < PROBE_CHECKS; i++) {
		ret->findings[i] = (struct probe_finding){.name = checks[i].name,
							  .assumption = checks[i].assumption,
							  .result = PROBE_UNKNOWN};
		if (r == 0)
			r = probe_may_continue(&probe, err);
		if (r == 0 && find_obstacle(ret, i) == i)
			r = run_check(&probe, i, err);
		if (r == 0 && options->progress)
			options->progress(1);
	}
	for (unsigned use = 0; use < PROBE_USES; use++)
		ret->verdicts[use] = judge(ret, 1u << use);
	const int cleaned = probe_clean(&probe, &why);
	if (cleaned < 0)
		(void)reterr_set(&ret->leftover, cleaned, "%s", why.text);
	return r;
}
