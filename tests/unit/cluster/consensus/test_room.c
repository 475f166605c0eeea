/* The leader's estimate of what a majority can still store. */
#include <check.h>
#include <stdlib.h>

#include "cluster/consensus/room.h"

constexpr uint64_t MIB = 1 << 20;

static struct core core;
static struct segment *segment;

static struct peer *peer_of(uint32_t node)
{
	return core_peer(&core, node);
}

/* Member 1 leads COUNT voters, which are in sync and have not reported. */
static void lead(unsigned count)
{
	struct member_state state = {.config.count = count};

	for (unsigned i = 0; i < count; i++)
		state.config.members[i] = (struct member){.node = i + 1, .votes = true};
	ck_assert_int_eq(core_init(&core, 1, &state, CORE_ELECTION_MS, 1, 1000), 0);
	core.phase = CORE_LEADER;
	core.writable = true;
	core_forget_segments(&core);
	ck_assert_int_eq(core_add_segment(&core, &(struct source_segment){}, true, &segment), 0);
	for (uint32_t node = 2; node <= count; node++) {
		peer_of(node)->phase = PEER_REPLICATING;
		peer_of(node)->config_acked = 1;
		peer_of(node)->version = MESSAGE_VERSION;
	}
}

static void tear_down(void)
{
	core_done(&core);
}

static void report(uint32_t node, uint64_t space)
{
	const struct message message = {.type = MESSAGE_SPACE, .number = space};

	ck_assert_int_eq(core_handle_reply(&core, node, &message, core.now_ms), 0);
}

static struct majority_room room(void)
{
	struct majority_room result;

	room_of_majority(&core, &result);
	return result;
}

START_TEST(the_smallest_disk_of_the_best_majority_decides)
{
	lead(5);
	report(2, 40 * MIB);
	report(3, 10 * MIB);
	report(4, 90 * MIB);
	report(5, 30 * MIB);
	ck_assert_uint_eq(room().size, 40 * MIB);
	ck_assert_uint_eq(room().count, 3);
	core_disconnected(&core, 4);
	ck_assert_uint_eq(room().size, 30 * MIB);
	peer_of(3)->adopts = true;
	ck_assert_uint_eq(room().size, 40 * MIB);
	peer_of(2)->full = peer_of(5)->full = true;
	ck_assert_uint_eq(room().size, 0);
}
END_TEST

START_TEST(a_silent_follower_does_not_lend_its_room)
{
	lead(3);
	report(2, 90 * MIB);
	core.now_ms += CORE_ELECTION_MS;
	report(3, 10 * MIB);
	ck_assert_uint_eq(room().size, 10 * MIB);
}
END_TEST

START_TEST(a_new_leader_expects_reports_for_one_timeout)
{
	lead(3);
	ck_assert(room().is_pending);
	core.now_ms += CORE_ELECTION_MS;
	ck_assert(!room().is_pending);
	ck_assert_uint_eq(room().size, ROOM_UNLIMITED);
	core_forget_segments(&core);
	report(2, MIB);
	ck_assert(!room().is_pending);
}
END_TEST

START_TEST(bytes_count_until_a_later_report_covers_them)
{
	lead(2);
	report(2, 100 * MIB);
	core_set_local(&core, segment, 32 * MIB);
	const struct room_mark wanted = room_mark_now(&core);
	ck_assert_uint_eq(room().size, 67 * MIB);
	core_set_match(&core, peer_of(2), segment, 32 * MIB);
	report(2, 100 * MIB); /* measured before they arrived */
	ck_assert_uint_eq(room().size, 67 * MIB);
	ck_assert(room_ask(&core, &wanted));
	report(2, 68 * MIB);
	ck_assert_uint_eq(room().size, 68 * MIB);
	ck_assert(!room_ask(&core, &wanted));
}
END_TEST

START_TEST(a_removal_frees_nothing_until_the_follower_has_made_it)
{
	lead(2);
	core_set_local(&core, segment, 32 * MIB);
	core_set_match(&core, peer_of(2), segment, 32 * MIB);
	report(2, MIB);
	core_set_local(&core, segment, 0);
	core.point_due = true;
	const struct room_mark wanted = room_mark_now(&core);
	report(2, MIB);
	report(2, MIB);
	ck_assert_uint_eq(room().size, MIB);
	ck_assert(room_ask(&core, &wanted));
	peer_of(2)->config_acked += CONFIG_POINT_UNIT;
	report(2, MIB);
	report(2, 33 * MIB);
	ck_assert_uint_eq(room().size, 33 * MIB);
	ck_assert(!room_ask(&core, &wanted));
}
END_TEST

START_TEST(only_the_current_version_is_asked_early)
{
	lead(3);
	peer_of(3)->version = MESSAGE_VERSION_PREVIOUS;
	report(2, MIB);
	report(3, MIB);
	peer_of(2)->commit_ms = peer_of(3)->commit_ms = core.now_ms;
	const struct room_mark wanted = room_mark_now(&core);
	ck_assert(room_ask(&core, &wanted));
	ck_assert_uint_eq(peer_of(2)->commit_ms, 0);
	ck_assert_uint_eq(peer_of(3)->commit_ms, core.now_ms);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("room");
	tcase_add_checked_fixture(tcase, nullptr, tear_down);
	tcase_add_test(tcase, the_smallest_disk_of_the_best_majority_decides);
	tcase_add_test(tcase, a_silent_follower_does_not_lend_its_room);
	tcase_add_test(tcase, a_new_leader_expects_reports_for_one_timeout);
	tcase_add_test(tcase, bytes_count_until_a_later_report_covers_them);
	tcase_add_test(tcase, a_removal_frees_nothing_until_the_follower_has_made_it);
	tcase_add_test(tcase, only_the_current_version_is_asked_early);
	Suite *suite = suite_create("cluster/consensus/room");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
