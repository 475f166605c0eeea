/* The checks that store nothing: permissions, the bucket's settings and the server's clock. */
#include <inttypes.h>

#include "cloud/backend/block_list.h"
#include "cloud/probe/checks.h"

constexpr int SKEW_MAX_S = 60;
constexpr int ENTRIES_MAX = 1000;

struct glance {
	size_t entries;
	bool archived;
};

static int note_entry(void *arg, const struct block_entry *entry)
{
	struct glance *glance = arg;

	glance->archived |= entry->archived;
	return ++glance->entries < ENTRIES_MAX ? 0 : -EOVERFLOW;
}

/* Returns 1 if one of the first blocks of a filesystem is archived, else 0. */
static int find_archived(struct block_store *bucket, struct reterr *err)
{
	struct glance glance = {};

	const int r = block_list_entries(bucket, BLOCK_KEY_SEGMENTS, "", note_entry, &glance, err);
	return r < 0 && glance.entries < ENTRIES_MAX ? r : glance.archived;
}

int probe_access(struct block_store *bucket, struct reterr *err)
{
	int r = find_archived(bucket, err);
	if (r < 0)
		return r;
	/* This is not retried. The checks will meet any other lasting error. */
	r = block_store_check_write(bucket, err);
	return r == -EACCES || r == -ENOSPC ? r : 0;
}

static enum probe_result ask(struct block_store *store, enum block_question question, int64_t *ret,
			     struct reterr *err)
{
	const int r = block_store_inspect(store, question, ret, err);

	return r == -ENOSYS ? PROBE_SKIPPED : r < 0 ? PROBE_UNKNOWN : PROBE_OK;
}

int probe_check_checksums(struct probe *probe, struct reterr *err)
{
	int64_t refuses = 0;

	const enum probe_result result = ask(probe->store, BLOCK_ASK_CHECKSUMS, &refuses, err);
	if (result == PROBE_OK && !refuses)
		return probe_explain(
			err, PROBE_FAILED,
			"the server would store an upload that was corrupted in transit: keep all data local with disk_max=off");
	return (int)result;
}

int probe_check_lifecycle(struct probe *probe, struct reterr *err)
{
	struct block_store *bucket = probe->options->bucket;
	int64_t rules = 0;

	const int r = find_archived(bucket, err);
	if (r != 0)
		return r < 0 ? r
			     : probe_explain(err, PROBE_FAILED,
					     "objects are archived: " BLOCK_ARCHIVED_ADVICE);
	const enum probe_result result = ask(bucket, BLOCK_ASK_LIFECYCLE, &rules, err);
	if (rules & BLOCK_RULE_EXPIRES)
		return probe_explain(
			err, PROBE_FAILED,
			"a lifecycle rule will delete the filesystem's objects: remove it, or choose another prefix");
	if (rules & BLOCK_RULE_ARCHIVES)
		return probe_explain(
			err, PROBE_FAILED,
			"a lifecycle rule will archive the filesystem's objects: remove it, or choose another prefix");
	if (result == PROBE_UNKNOWN) {
		const struct reterr why = *err;

		(void)reterr_set(err, why.code, "%s. Check the rules yourself", why.text);
	}
	return (int)result;
}

static struct probe_protection judge_protection(struct block_store *store, bool versioning)
{
	struct reterr why = {};
	int64_t erases = 0;

	if (!versioning)
		return (struct probe_protection){PROBE_FAILED,
						 "the bucket keeps no versions of deleted objects"};
	if (ask(store, BLOCK_ASK_ERASURE, &erases, &why) != PROBE_OK)
		return (struct probe_protection){
			PROBE_UNKNOWN,
			"the bucket keeps versions, but these credentials might delete them"};
	if (erases)
		return (struct probe_protection){
			PROBE_FAILED,
			"these credentials may delete versions: deny them s3:DeleteObjectVersion"};
	return (struct probe_protection){
		PROBE_OK,
		"the bucket keeps versions, and these credentials cannot delete them. Check that they cannot change its settings either"};
}

int probe_check_versioning(struct probe *probe, struct reterr *err)
{
	int64_t enabled = 0, rules = 0;

	const enum probe_result result = ask(probe->store, BLOCK_ASK_VERSIONING, &enabled, err);
	if (result != PROBE_UNKNOWN)
		probe->report->protection = judge_protection(probe->store, enabled != 0);
	if (!enabled)
		return (int)result;
	if (ask(probe->options->bucket, BLOCK_ASK_LIFECYCLE, &rules, err) != PROBE_OK)
		return probe_explain(
			err, PROBE_WARNING,
			"check that lifecycle rules remove noncurrent versions, which are billed, and expired delete markers, which slow listings");
	if (!(rules & BLOCK_RULE_EXPIRES_VERSIONS))
		return probe_explain(
			err, PROBE_WARNING,
			"deleted objects, also those of this probe, stay recoverable and billed: add a lifecycle rule that removes noncurrent versions and expired delete markers");
	if (!(rules & BLOCK_RULE_EXPIRES_MARKERS))
		return probe_explain(
			err, PROBE_WARNING,
			"delete markers will slow listings: add ExpiredObjectDeleteMarker to the lifecycle rule");
	return PROBE_OK;
}

int probe_check_soft_delete(struct probe *probe, struct reterr *err)
{
	int64_t enabled = 0;

	const enum probe_result result = ask(probe->store, BLOCK_ASK_SOFT_DELETE, &enabled, err);
	if (enabled)
		return probe_explain(
			err, PROBE_WARNING,
			"soft delete bills deleted objects until its retention ends, which multiplies the cost of data that changes often: shorten it, or turn it off");
	return (int)result;
}

int probe_check_min_duration(struct probe *probe, struct reterr *err)
{
	int64_t days = 0;

	const enum probe_result result = ask(probe->store, BLOCK_ASK_BILLED_DAYS, &days, err);
	if (days == 0)
		return (int)result;
	(void)reterr_set(
		err, -EPROTO,
		"each block is usually billed for at least %" PRId64
		" days, even if it is deleted sooner: for data that changes often, choose another storage class or provider",
		days);
	return PROBE_WARNING;
}

int probe_check_clock(struct probe *probe, struct reterr *err)
{
	struct probe_report *report = probe->report;

	const enum probe_result result = ask(probe->store, BLOCK_ASK_CLOCK, &report->skew_s, err);
	report->has_skew = result == PROBE_OK;
	if (imaxabs(report->skew_s) > SKEW_MAX_S)
		return probe_explain(
			err, PROBE_WARNING,
			"they differ by more than a minute: check this machine's clock, which dates the restore points");
	return (int)result;
}
