/* The daemon's state machine. Each case runs in its own process, and so begins in CLOSED. */
#include <check.h>
#include <stdlib.h>

#include "base/attr.h"
#include "daemon/state/lifecycle.h"

/* The longest path through the diagram, which visits every state but STOPPING. */
static const struct {
	enum lifecycle_event event;
	enum lifecycle_state state;
} tour[] = {
	{ON_OPEN, LIFECYCLE_OPENING},  {ON_NO_METADATA, LIFECYCLE_LOADING},
	{ON_READY, LIFECYCLE_SERVING}, {ON_REOPEN, LIFECYCLE_DRAINING},
	{ON_ENDED, LIFECYCLE_CLOSED},
};

static void walk(int steps)
{
	for (int i = 0; i < steps; i++)
		ck_assert_int_eq(lifecycle_step(tour[i].event), tour[i].state);
}

START_TEST(a_stop_is_final_in_every_state)
{
	walk(_i);
	ck_assert_int_eq(lifecycle_step(ON_STOP), LIFECYCLE_STOPPING);
	for (enum lifecycle_event event = ON_OPEN; event <= ON_STOP; event++)
		ck_assert_int_eq(lifecycle_step(event), LIFECYCLE_STOPPING);
}
END_TEST

START_TEST(a_role_change_is_not_lost_when_the_metadata_arrives)
{
	walk(_i);
	ck_assert_int_eq(lifecycle_step(ON_REOPEN), LIFECYCLE_DRAINING);
	ck_assert_int_eq(lifecycle_step(ON_NO_METADATA), LIFECYCLE_DRAINING);
	ck_assert_int_eq(lifecycle_step(ON_READY), LIFECYCLE_DRAINING);
	ck_assert_int_eq(lifecycle_step(ON_ENDED), LIFECYCLE_CLOSED);
	ck_assert_int_eq(lifecycle_step(ON_REOPEN), LIFECYCLE_CLOSED);
	walk((int)ARRAY_SIZE(tour));
}
END_TEST

START_TEST(an_unmount_stops_the_daemon)
{
	walk(_i);
	ck_assert_int_eq(lifecycle_step(ON_ENDED), LIFECYCLE_STOPPING);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("lifecycle");
	tcase_add_loop_test(tcase, a_stop_is_final_in_every_state, 0, (int)ARRAY_SIZE(tour));
	tcase_add_loop_test(tcase, a_role_change_is_not_lost_when_the_metadata_arrives, 1, 5);
	tcase_add_loop_test(tcase, an_unmount_stops_the_daemon, 2, 4);
	Suite *suite = suite_create("daemon/lifecycle");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_set_fork_status(runner, CK_FORK);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
