/* Each condition yields exactly its reason, and the state that follows from it. */
#include "status/health.h"

#include <check.h>
#include <errno.h>

#include "engine/age.h"
#include "status/status.h"

static struct status_report report;

/* A healthy leader of two members, with a cloud. */
static void reset(void)
{
	report = (struct status_report){
		.stats = {.disk_total = 1000, .disk_available = 500},
		.has_cloud = true,
		.cloud = {.durability = "quorum", .state = CLOUD_BUSY, .bytes_behind = 1},
		.has_members = true,
		.members = {.is_leader = true, .node = 1, .leader = 1, .majority = true, .count = 2},
	};
	for (unsigned i = 0; i < 2; i++)
		report.members.members[i] = (struct member_status){
			.node = i + 1, .votes = true, .connected = i > 0, .in_sync = i > 0};
}

/* REASON is HEALTH_REASONS if none applies. Resets the report. */
static void expect(enum health_state state, enum health_reason reason)
{
	struct health health;

	health_evaluate(&report, &health);
	for (unsigned i = 0; i < HEALTH_REASONS; i++)
		ck_assert_msg(health.reasons[i].applies == (i == reason), "reason %u, not %u", i,
			      (unsigned)reason);
	ck_assert_uint_eq(health.state, state);
	reset();
}

START_TEST(the_store)
{
	expect(HEALTH_OK, HEALTH_REASONS);
	report.stats.damaged = true;
	expect(HEALTH_FAILED, HEALTH_DAMAGED);
	report.metadata_error.code = -EIO;
	expect(HEALTH_FAILED, HEALTH_METADATA_UNAVAILABLE);
	report.stats.read_only = true;
	expect(HEALTH_FAILED, HEALTH_READ_ONLY);
	report.disk_full = true;
	expect(HEALTH_FAILED, HEALTH_DISK_FULL);
	report.stats.disk_max_stops = true;
	expect(HEALTH_FAILED, HEALTH_DISK_MAX);
	report.growth = (struct status_growth){.bytes = 500, .interval_ms = 86400000};
	expect(HEALTH_DEGRADED, HEALTH_DISK_FILLING);
	report.role = STATUS_READER;
	report.stats.read_only = report.disk_full = true;
	expect(HEALTH_OK, HEALTH_REASONS);
}
END_TEST

START_TEST(the_cloud)
{
	static const enum cloud_state stalled[] = {CLOUD_WAITING, CLOUD_PAUSED, CLOUD_FENCED,
						   CLOUD_FAILED};

	for (size_t i = 0; i < ARRAY_SIZE(stalled); i++) {
		report.cloud.state = stalled[i];
		expect(HEALTH_DEGRADED, HEALTH_CLOUD_ERROR);
		report.cloud = (struct cloud_status){.state = stalled[i], .durability = "cloud"};
		expect(HEALTH_FAILED, HEALTH_CLOUD_BLOCKS_FSYNC);
	}
	report.cloud.state = CLOUD_READING;
	report.cloud.remote.last_error.code = -EACCES;
	expect(HEALTH_DEGRADED, HEALTH_CLOUD_ERROR);
	report.cloud.state = CLOUD_UNMOUNTED;
	expect(HEALTH_DEGRADED, HEALTH_CLOUD_INCOMPLETE);
	report.has_cloud = false;
	report.stats.segments_remote = 1;
	expect(HEALTH_DEGRADED, HEALTH_CLOUD_UNSET);
}
END_TEST

START_TEST(the_cluster)
{
	report.members.leader = 0;
	expect(HEALTH_FAILED, HEALTH_NO_LEADER);
	report.members.leader = 2;
	expect(HEALTH_FAILED, HEALTH_ROLE_CHANGE);
	report.role = STATUS_FOLLOWER;
	expect(HEALTH_FAILED, HEALTH_ROLE_CHANGE);
	report.members.members[0].votes = false;
	expect(HEALTH_FAILED, HEALTH_LEARNER);
	report.members.majority = false;
	expect(HEALTH_FAILED, HEALTH_NO_QUORUM);
	report.members.members[1].connected = false;
	expect(HEALTH_DEGRADED, HEALTH_MEMBER_UNREACHABLE);
	report.members.members[1].in_sync = false;
	expect(HEALTH_DEGRADED, HEALTH_MEMBER_BEHIND);
	report.members.etcd = true;
	report.members.members[1].votes = false;
	expect(HEALTH_DEGRADED, HEALTH_SINGLE_COPY);
	report.role = STATUS_FOLLOWER;
	report.members.is_leader = false;
	report.members.leader = 2;
	report.members.lagging = true;
	expect(HEALTH_FAILED, HEALTH_BEHIND);
	report.read_from_peers = true;
	expect(HEALTH_DEGRADED, HEALTH_REPLICA_DAMAGED);
}
END_TEST

START_TEST(limits_warn_from_three_quarters)
{
	const struct {
		uint64_t *used, near;
	} limits[] = {{&report.cloud.segments, 750},
		      {&report.snapshots, 24576},
		      {&report.segment_number, ENGINE_NUMBER_MAX - ENGINE_NUMBER_MAX / 4},
		      {&report.damaged_ranges, 12288}};

	for (size_t i = 0; i < 2 * ARRAY_SIZE(limits); i++) {
		const bool below = i % 2;
		report.cloud.segments_max = 1000;
		*limits[i / 2].used = limits[i / 2].near - below;
		expect(below ? HEALTH_OK : HEALTH_DEGRADED,
		       below ? HEALTH_REASONS : HEALTH_NEAR_LIMIT);
	}
}
END_TEST

START_TEST(the_worst_reason_decides)
{
	struct health health;

	report.disk_full = true;
	report.cloud.state = CLOUD_WAITING;
	health_evaluate(&report, &health);
	ck_assert_uint_eq(health.state, HEALTH_FAILED);
	ck_assert(health.reasons[HEALTH_CLOUD_ERROR].applies);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("status/health");
	TCase *tests = tcase_create("all");
	tcase_add_checked_fixture(tests, reset, nullptr);
	tcase_add_test(tests, the_store);
	tcase_add_test(tests, the_cloud);
	tcase_add_test(tests, the_cluster);
	tcase_add_test(tests, limits_warn_from_three_quarters);
	tcase_add_test(tests, the_worst_reason_decides);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
