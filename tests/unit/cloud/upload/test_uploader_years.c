/*
 * Years of use, with restarts, take-overs and failovers: nothing grows with age, and retained states
 * restore. PROTOFS_TEST_FULL_SIZE=1 retains 600,000 removed segments beside 40,000 live ones.
 */
#include <inttypes.h>

#include "cloud/manifest/history.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cloud/upload/aging_world.h"

constexpr int ROUNDS_A_DAY = 8;
constexpr int YEAR = 365;
constexpr int MANY = MANIFEST_SEGMENTS_MAX + 1000;

constexpr uint64_t ROUND_MS = DAY_MS / ROUNDS_A_DAY;

/* ---- Owners ---- */

static uint64_t safe_length(struct remote_keeper *, const struct uuid *)
{
	return 1;
}

static uint64_t safe_root(struct remote_keeper *)
{
	return 0;
}

static void start(bool cluster, uint64_t keep_days)
{
	static const struct remote_keeper_ops ops = {.safe_length = safe_length,
						     .safe_root = safe_root};
	static struct remote_keeper majority = {.ops = &ops};

	if (cluster)
		world.options.member = (struct uploader_member){.cluster = source_model_uuid(2),
								.term = 1,
								.alone = true,
								.majority = &majority};
	world.keep_ms = keep_days * DAY_MS;
	world_start();
}

/* Another member is elected, or a clone takes over. Neither has a journal. */
static void change_owner(void)
{
	const bool cluster = world.options.member.majority != nullptr;

	if (!cluster) { /* it has only what the bucket lists */
		now_ms += INTERVAL_MS;
		world_settle();
		world.inherited = world.last;
	}
	for (size_t i = 0; i < world.model.journal_count; i++)
		free(world.model.journal[i].data);
	world.model.journal_count = 0;
	world.options.store = source_model_uuid(100 + world.options.session);
	world.options.member.term += cluster;
	world.options.take_over = !cluster;
	world_start();
	world_settle();
}

static void run_rounds(unsigned rounds, uint32_t added, uint32_t retired)
{
	for (unsigned i = 0; i < rounds; i++) {
		now_ms += ROUND_MS;
		world_change(added, retired);
		world_settle();
	}
}

static void fill(uint32_t live)
{
	constexpr int AT_ONCE = 50;
	run_rounds(live / AT_ONCE, AT_ONCE, 0);
}

/* ---- Checks ---- */

/* Manifest N is read in few requests, and lists consecutive segments that all have their objects. */
static size_t check_state(uint64_t n)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	const uint64_t requests = world.requests;
	struct reterr err = {};

	ck_assert_msg(manifest_chain_read_at(world.remote, n, &err, &chain) == 0, "%s", err.text);
	ck_assert_uint_lt(world.requests - requests, UPLOAD_RUN_EVERY + 40);
	world.requests = requests;
	for (size_t i = 0; i < chain.count; i++) {
		const uint32_t number = number_of(&chain.segments[i].segment.uuid);
		invariant(number == number_of(&chain.segments[0].segment.uuid) + i);
		invariant(world.segments[number].stored != NO_OBJECT);
	}
	for (uint32_t number = 1;
	     chain.count > 0 && number < number_of(&chain.segments[0].segment.uuid); number++) {
		const struct uuid uuid = uuid_of(number);
		invariant(world.segments[number].removed_ms > 0 &&
			  world.segments[number].removed_ms <= world.put_ms[n]);
		invariant(world.segments[number].stored == NO_OBJECT ||
			  manifest_chain_is_gone(&chain, &uuid));
	}
	return chain.count;
}

static void check_retention(void)
{
	const uint64_t newest = world.writer.plan->chain.n;
	const uint64_t late_ms = world.keep_ms + world.keep_ms / UPLOAD_REMOVE_LOOKS + 3 * ROUND_MS;
	uint64_t oldest = newest;

	while (oldest > 1 && world.put_ms[oldest] + world.keep_ms > now_ms)
		oldest--;
	(void)check_state(oldest);
	ck_assert_uint_ge(check_state(newest), world.last - world.retired);
	for (uint32_t number = 1; number <= world.retired; number++)
		invariant(world.segments[number].stored == NO_OBJECT ||
			  world.segments[number].removed_ms + late_ms > now_ms);
}

/* What `--at` finds for the time of manifest N. */
static void check_point_in_time(uint64_t n)
{
	CLEANUP(restore_point_done) struct restore_point point = {};
	struct reterr err = {};

	ck_assert_msg(history_find(world.remote, world.put_ms[n] * 1000000, false, &err, &point) ==
			      0,
		      "%s", err.text);
	ck_assert_uint_eq(point.time_ns, world.put_ms[n] * 1000000);
}

/* An idle store deletes all of its history, and then sends no request. */
static void check_drains(void)
{
	const struct upload_plan *plan = world.writer.plan;

	for (unsigned i = 0; upload_plan_wake_ms(plan, now_ms) != UINT64_MAX; i++) {
		ck_assert_uint_lt(i, 4 * UPLOAD_REMOVE_LOOKS);
		now_ms = upload_plan_wake_ms(plan, now_ms);
		world_settle();
	}
	ck_assert_uint_eq(world.objects, world.last - world.retired);
	ck_assert_uint_eq(plan->removals.waiting + upload_archive_count(plan), 0);
	ck_assert_uint_eq(check_state(plan->chain.n), world.objects);
}

/* ---- Three years ---- */

/* Peaks, and then sums. */
enum { ENTRIES, JOURNAL, OBJECTS, MANIFESTS, REQUESTS, MANIFEST_BYTES, MEASURES };

static void measure(uint64_t year[static MEASURES])
{
	uint64_t today[MEASURES] = {[ENTRIES] = world.writer.plan->table.count,
				    [OBJECTS] = world.objects,
				    /* Each session leaves its claim. */
				    [MANIFESTS] = world.manifests - world.writer.plan->chain.epoch,
				    [REQUESTS] = world.requests,
				    [MANIFEST_BYTES] = world.manifest_bytes};

	for (size_t i = 0; i < world.model.journal_count; i++)
		today[JOURNAL] += world.model.journal[i].size;
	for (size_t i = 0; i < MEASURES; i++)
		year[i] = today[i] > year[i] ? today[i] : year[i];
}

/* Kills the uploader within a round, and within a recall if one is due. */
static void crash(uint32_t churn)
{
	now_ms += ROUND_MS;
	world_change(churn, churn);
	for (uint64_t steps = next_random(&world.random) % (8 * (uint64_t)churn); steps > 0;
	     steps--)
		(void)world_step();
	world_start();
	world_settle();
}

START_TEST(three_years_level_off)
{
	const bool full_size = getenv("PROTOFS_TEST_FULL_SIZE") != nullptr;
	const uint32_t live = full_size ? 40000 : 100, churn = full_size ? 206 : 4;
	const unsigned years = THOROUGH ? 3 : 1;
	uint64_t peaks[3][MEASURES] = {{}};

	start(_i == 1, full_size ? YEAR : 150);
	fill(live);
	for (unsigned year = 0; year < years; year++) {
		uint64_t *peak = peaks[year];
		world.requests = world.manifest_bytes = 0;
		for (unsigned day = 1; day <= YEAR; day++) {
			run_rounds(ROUNDS_A_DAY, churn, churn);
			measure(peak);
			if (day % 37 == 0)
				check_retention();
			if (day % 29 == 0)
				crash(churn);
			if (day % 71 == 0)
				change_owner();
		}
		printf("year %u: at most %" PRIu64 " entries, %" PRIu64
		       " bytes of journal, %" PRIu64 " objects, %" PRIu64
		       " manifests; daily %" PRIu64 " requests, %" PRIu64 " bytes of manifests\n",
		       year + 1, peak[ENTRIES], peak[JOURNAL], peak[OBJECTS], peak[MANIFESTS],
		       peak[REQUESTS] / YEAR, peak[MANIFEST_BYTES] / YEAR);
		(void)fflush(stdout);
		ck_assert_uint_lt(peak[ENTRIES], 3 * live + 2 * UPLOAD_ARCHIVE_ABOVE +
							 4 * UPLOAD_RUN_EVERY * churn);
	}
	for (size_t i = 0; i < MEASURES; i++)
		ck_assert_msg(peaks[2][i] <= peaks[1][i] + peaks[1][i] / 8, "measure %zu grows", i);
	check_drains();
}
END_TEST

/* ---- The archive ---- */

static void make_archive(void)
{
	start(false, 100);
	fill(100);
	run_rounds(400, 10, 10);
	const struct uuid first = uuid_of(1);
	ck_assert_ptr_null(upload_table_find(&world.writer.plan->table, &first));
}

static void lose_manifest(uint64_t n)
{
	char key[BLOCK_KEY_MAX + 1];
	ck_assert_int_eq(block_store_delete(world.remote, block_key_of_manifest(n, key), nullptr),
			 0);
}

START_TEST(a_new_owner_counts_the_history)
{
	make_archive();
	change_owner();
	ck_assert_uint_eq(world.writer.plan->removals.waiting +
				  upload_archive_count(world.writer.plan),
			  world.retired);
}
END_TEST

START_TEST(a_longer_retention_cancels_a_recall)
{
	make_archive();
	now_ms += world.keep_ms;
	while (world.writer.plan->removals.recalled == 0)
		invariant(world_step());
	world.keep_ms *= 4;
	upload_removals_set_keep(world.writer.plan, world.keep_ms);
	world_settle();
	check_drains();
}
END_TEST

START_TEST(a_lost_manifest_leaks_only_its_own_removals)
{
	make_archive();
	lose_manifest(UPLOAD_RUN_EVERY);
	lose_manifest(UPLOAD_RUN_EVERY + 1);
	run_rounds(1000, 0, 0);
	ck_assert_uint_le(world.objects, 100 + 2 * 10);
}
END_TEST

START_TEST(a_lost_manifest_does_not_shorten_the_retention)
{
	start(false, 100);
	fill(100);
	run_rounds(1, 1, 1);
	const uint64_t marked = world.writer.plan->chain.n;
	run_rounds(2 * UPLOAD_RUN_EVERY, 1, 1);
	for (uint64_t n = 2; n <= marked + 2; n++)
		lose_manifest(n);
	world_start();
	run_rounds(1, 0, 0);
	ck_assert_uint_eq(world.objects, world.last);
	check_drains();
}
END_TEST

/* A new leader may still have segments that its predecessor has removed. */
START_TEST(segments_that_come_back_are_not_deleted)
{
	make_archive();
	run_rounds(1, 0, 0);
	while (world.retired > 0)
		world.segments[world.retired--].removed_ms = 0;
	world_start();
	run_rounds(10, 0, 0);
	run_rounds(200, 0, 10);
	world_start();
	run_rounds(1, 0, 0);
	check_drains();
}
END_TEST

/* ---- Many segments ---- */

START_TEST(a_round_looks_only_at_the_changes)
{
	start(_i % 2, 1);
	fill(1000);
	if (_i >= 2)
		change_owner();
	run_rounds(2, 1, 1);
	world.lookups = 0;
	run_rounds(1, 1, 1);
	ck_assert_uint_lt(world.lookups, 40);
	ck_assert_uint_lt(world.writer.plan->table.active_count, 10);
}
END_TEST

START_TEST(more_segments_than_one_manifest_lists)
{
	start(false, 1000);
	fill(MANY);
	run_rounds(UPLOAD_RUN_EVERY, 1, 1);

	/* A full list would not free as many manifests as it has entries. */
	check_drains();
	ck_assert_uint_eq(world.writer.plan->chain.base, 0);
	run_rounds(4, 1, 1);
	check_point_in_time(world.writer.plan->chain.n - 2);

	/* Slices restart a broken chain, and a restart continues them. */
	lose_manifest(upload_first_needed(world.writer.plan));
	upload_audit_note_broken(world.writer.plan);
	while (world.writer.plan->chain.slice == 0)
		invariant(world_step());
	const uint64_t first = world.writer.plan->chain.n;
	if (_i == 1)
		world_start();
	world_settle();
	ck_assert_uint_eq(upload_first_needed(world.writer.plan), first);
	ck_assert_uint_eq(upload_audit_unrepaired(world.writer.plan, nullptr), 0);

	change_owner();
	run_rounds(UPLOAD_RUN_EVERY, 1, 1);
	check_drains();
	ck_assert_uint_eq(world.writer.plan->chain.pruned, first);
	run_rounds(4, 1, 1);
	check_point_in_time(world.writer.plan->chain.n - 2);
}
END_TEST

/* The first slice has expired while the bucket refused the next. Its state needs its predecessors. */
START_TEST(no_manifest_is_deleted_between_slices)
{
	struct upload_step step;

	start(false, 1);
	fill(100);
	struct upload_plan *plan = world.writer.plan;
	plan->removals.old_n = plan->chain.slice = plan->chain.n;
	plan->chain.runs[0].n = plan->chain.n; /* a repair has made it the only run */
	ck_assert(!upload_next_removal(plan, now_ms, &step));
	plan->chain.slice = 0;
	ck_assert(upload_next_removal(plan, now_ms, &step));
	ck_assert_int_eq(step.removal, REMOVAL_PRUNE);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader over the years");
	TCase *years = tcase_create("years"), *archive = tcase_create("archive"),
	      *many = tcase_create("many");
	TCase *const all[] = {years, archive, many};

	tcase_add_loop_test(years, three_years_level_off, 0, 2);
	tcase_add_test(archive, a_new_owner_counts_the_history);
	tcase_add_test(archive, a_longer_retention_cancels_a_recall);
	tcase_add_test(archive, a_lost_manifest_leaks_only_its_own_removals);
	tcase_add_test(archive, a_lost_manifest_does_not_shorten_the_retention);
	tcase_add_test(archive, segments_that_come_back_are_not_deleted);
	tcase_add_loop_test(many, a_round_looks_only_at_the_changes, 0, 4);
	tcase_add_loop_test(many, more_segments_than_one_manifest_lists, 0, 1 + THOROUGH);
	tcase_add_test(archive, no_manifest_is_deleted_between_slices);
	for (size_t i = 0; i < ARRAY_SIZE(all); i++) {
		tcase_set_timeout(all[i], 3600);
		tcase_set_tags(all[i], "sequential");
		tcase_add_checked_fixture(all[i], world_begin, world_end);
		suite_add_tcase(suite, all[i]);
	}
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
