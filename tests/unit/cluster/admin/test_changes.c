/* The log's lines about lost members, on a clock that the test sets. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/admin/changes.h"

static struct changes changes;
static struct cluster_status status;
static uint64_t now_ms;
static unsigned lines;
static struct reterr last;

static void keep(void *, const struct reterr *event)
{
	last = *event;
	lines++;
}

/* Member 1 leads three that are in sync. */
static void begin(void)
{
	changes = (struct changes){.self = 1, .log = keep};
	status = (struct cluster_status){
		.role = CLUSTER_LEADER, .term = 4, .leader = 1, .majority = true, .count = 3};
	for (unsigned i = 0; i < status.count; i++) {
		struct cluster_member_status *member = &status.members[i];
		member->member.node = i + 1;
		member->connected = member->in_sync = true;
		(void)snprintf(member->member.address, sizeof(member->member.address), "h%u:1",
			       i + 1);
	}
}

/* The status lasts for TIME_MS, and causes one line with TEXT or, if that is nullptr, none. */
static void expect(uint64_t time_ms, const char *text)
{
	lines = 0;
	changes_observe(&changes, &status, now_ms);
	now_ms += time_ms;
	changes_observe(&changes, &status, now_ms);
	ck_assert_msg(lines == (text != nullptr), "%u lines; the last: %s", lines, last.text);
	ck_assert_msg(!text || strstr(last.text, text), "%s", last.text);
}

START_TEST(a_member_is_lost_and_catches_up)
{
	expect(60000, nullptr);
	status.members[2].connected = status.members[2].in_sync = false;
	expect(CHANGES_LOST_MS - 1, nullptr);
	expect(1, "member 3 at h3:1 is unreachable");
	expect(60000, nullptr);
	status.members[1] = status.members[2]; /* member 2 is removed */
	status.count = 2;
	expect(60000, nullptr);
	status.members[1].connected = true;
	status.members[1].behind = 1 << 20;
	expect(CHANGES_BEHIND_MS, "member 3 at h3:1 is 1.0 MiB behind");
	status.members[1].in_sync = true;
	expect(0, "member 3 at h3:1 is in sync again");
}
END_TEST

START_TEST(the_majority_and_the_leader_are_lost)
{
	status.majority = false;
	expect(CHANGES_LOST_MS, "has lost its majority");
	status.role = CLUSTER_FOLLOWER;
	status.leader = 0;
	status.members[0].in_sync = status.members[2].connected = false;
	expect(60000, "has no contact with a leader");
	status.leader = 2;
	status.majority = true;
	expect(0, "member 2 leads it in term 4");
	expect(CHANGES_BEHIND_MS, "this member is catching up");
}
END_TEST

START_TEST(a_brief_fault_is_not_logged)
{
	status.members[1].connected = status.majority = false;
	expect(CHANGES_LOST_MS - 1, nullptr);
	status.members[1].connected = status.majority = true;
	expect(60000, nullptr);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("changes");
	tcase_add_checked_fixture(tcase, begin, nullptr);
	tcase_add_test(tcase, a_member_is_lost_and_catches_up);
	tcase_add_test(tcase, the_majority_and_the_leader_are_lost);
	tcase_add_test(tcase, a_brief_fault_is_not_logged);
	Suite *suite = suite_create("cluster/changes");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
