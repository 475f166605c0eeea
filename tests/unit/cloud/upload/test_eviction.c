/* The eviction scheduler's pauses and reports, for given results of passes. */
#include <check.h>
#include <errno.h>
#include <string.h>

#include "cloud/upload/plan/eviction.h"

constexpr int LIMIT = 800;

static struct upload_eviction eviction;
static uint64_t used, now_ms;
static unsigned reports;
static struct reterr event;

static uint64_t disk_used(struct segment_source *)
{
	return used;
}

static uint64_t disk_max(struct segment_source *)
{
	return LIMIT;
}

static size_t one_part(struct segment_source *, struct source_part *parts, size_t)
{
	parts[0] = (struct source_part){.size = 1};
	return 1;
}

static void begin(enum evict_role role, uint64_t first_used)
{
	static const struct segment_source_ops ops = {
		.disk_used = disk_used, .disk_max = disk_max, .parts = one_part};
	static struct segment_source source = {.ops = &ops};

	eviction = (struct upload_eviction){.disk_max = role == EVICT_OWNER ? LIMIT
									    : UPLOAD_DISK_MAX_AUTO,
					    .pass = {.source = &source, .role = role},
					    .after_ms = 1};
	used = first_used;
	reports = 0;
}

/* Runs the next search, whose pass evicts RESULT parts or fails with it. Returns the pause. */
static uint64_t search(int result)
{
	now_ms = eviction.after_ms;
	upload_eviction_list(&eviction);
	upload_eviction_listed(&eviction, nullptr, false, now_ms);
	if (eviction.state == EVICTION_EVICT) {
		eviction.pass.requested = true;
		eviction.pass.evicted = result > 0;
		eviction.error = eviction.pass.why.code = result < 0 ? result : 0;
		reports += upload_eviction_done(&eviction, now_ms, &event);
	}
	return eviction.after_ms - now_ms;
}

static uint64_t hasten(void)
{
	upload_eviction_hasten(&eviction);
	return eviction.after_ms - now_ms;
}

START_TEST(a_member_asks_less_often_while_nothing_changes)
{
	begin(EVICT_FOLLOWER, LIMIT * 3 / 4 + 1);
	for (uint64_t pause_ms = 100; pause_ms < 10000; pause_ms *= 2)
		ck_assert_uint_eq(search(0), pause_ms);
	ck_assert_uint_eq(search(0), 10000);
	ck_assert_uint_eq(hasten(), 100);
	ck_assert_uint_eq(search(-EIO), 10000);
	ck_assert_uint_eq(hasten(), 1000);
	ck_assert_uint_eq(search(1), 100);
	used--;
	for (uint64_t pause_ms = 100; pause_ms < 1000; pause_ms *= 2)
		ck_assert_uint_eq(search(0), pause_ms);
	ck_assert_uint_eq(search(0), 1000);
	ck_assert_uint_eq(reports, 0);
}
END_TEST

START_TEST(a_member_reports_lasting_trouble_once)
{
	begin(EVICT_LEADER, LIMIT + 1);
	for (unsigned episode = 0; episode < 2; episode++) {
		(void)search(1);
		for (const uint64_t began_ms = now_ms; now_ms < began_ms + 60000;) {
			(void)search(0);
			ck_assert_uint_eq(reports, episode + (now_ms >= began_ms + 10000));
		}
	}
	ck_assert_ptr_nonnull(strstr(event.text, "nothing can be evicted"));
}
END_TEST

START_TEST(an_owner_hurries_unless_the_remote_has_failed)
{
	begin(EVICT_OWNER, LIMIT * 7 / 8 + 1);
	ck_assert_uint_eq(search(1), 1000);
	ck_assert_uint_eq(hasten(), 250);
	ck_assert_uint_eq(search(-EIO), 10000);
	ck_assert_uint_eq(hasten(), 10000);
	ck_assert_uint_eq(reports, 1);
	used--;
	(void)search(0);
	ck_assert_int_eq(eviction.state, EVICTION_IDLE);
}
END_TEST

START_TEST(an_owner_reports_its_excess_once_the_upload_ends)
{
	begin(EVICT_OWNER, LIMIT + 1);
	for (unsigned i = 0; i < 4; i++) {
		eviction.uploading = i % 2 == 0;
		(void)search(0);
		ck_assert_uint_eq(reports, i > 0);
	}
	ck_assert_ptr_nonnull(strstr(event.text, "more than disk_max"));
}
END_TEST

static const struct {
	const char *parts; /* the coldest first: 'u' is uploaded, and 'p' pending */
	bool uploading;
	size_t evicted, retained;
} orders[] = {
	{"uup", true, 2, 0},
	{"upu", true, 1, 1},
	{"upu", false, 2, 0},
	{"puuuuu", true, 2, 3},
};

START_TEST(hot_parts_stay_while_colder_ones_are_uploaded)
{
	constexpr int PART = LIMIT / 8;
	struct upload_segment *segment;
	struct upload_table table;

	upload_table_init(&table, PART);
	ck_assert_int_eq(upload_table_add(&table, &(struct uuid){}, &segment), 0);
	segment->here = true;
	segment->listed_n = 1;
	segment->full = segment->listed = PART;
	begin(EVICT_OWNER, LIMIT);
	upload_eviction_list(&eviction);
	eviction.part_count = strlen(orders[_i].parts);
	for (size_t i = 0; i < eviction.part_count; i++)
		eviction.parts[i] = (struct source_part){
			.size = PART, .end = orders[_i].parts[i] == 'u' ? PART : 2 * PART};
	eviction.uploading = orders[_i].uploading;
	upload_eviction_listed(&eviction, &table, false, 0);
	ck_assert_uint_eq(eviction.part_count, orders[_i].evicted);
	ck_assert_uint_eq(eviction.retained, orders[_i].retained * PART);
	upload_table_done(&table);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("eviction");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, a_member_asks_less_often_while_nothing_changes);
	tcase_add_test(tests, a_member_reports_lasting_trouble_once);
	tcase_add_test(tests, an_owner_hurries_unless_the_remote_has_failed);
	tcase_add_test(tests, an_owner_reports_its_excess_once_the_upload_ends);
	tcase_add_loop_test(tests, hot_parts_stay_while_colder_ones_are_uploaded, 0,
			    ARRAY_SIZE(orders));
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
