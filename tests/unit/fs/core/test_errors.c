/* The list of recent errors: which are kept, counted and logged. */
#include "fs/core/errors.h"

#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

static struct error_ring *ring;
static struct buf text;

static void setup(void)
{
	ck_assert_int_eq(error_ring_new(&ring), 0);
	text = (struct buf){.max = 1 << 20};
}

static void teardown(void)
{
	error_ring_free(ring);
	buf_done(&text);
}

static bool add(int code, const char *what, uint64_t time_ns)
{
	struct reterr event = {.code = 0};
	(void)reterr_set(&event, code, "%s", what);
	return error_ring_add(ring, &event, time_ns);
}

static const char *shown(void)
{
	text.size = 0;
	ck_assert_int_eq(error_ring_text(ring, &text), 0);
	ck_assert_int_eq(buf_append(&text, "", 1), 0);
	return (const char *)text.data;
}

START_TEST(test_order)
{
	ck_assert_str_eq(shown(), "");
	ck_assert(add(-EIO, "the first", 1000000000));
	ck_assert(add(-ENOSPC, "the second", 2500000000));
	ck_assert(add(0, "recovered", 3000000000));
	ck_assert_str_eq(shown(), "1970-01-01T00:00:01.000Z EIO: the first\n"
				  "1970-01-01T00:00:02.500Z ENOSPC: the second\n"
				  "1970-01-01T00:00:03.000Z OK: recovered\n");
}
END_TEST

/* A full disk answers thousands of requests; why it is full must stay to be read. */
START_TEST(test_alternating_errors)
{
	ck_assert(add(-ENOSPC, "the cause", 1));
	ck_assert(add(-ENOSPC, "node 1", 1));
	ck_assert(add(-ENOSPC, "node 2", 1));
	for (uint64_t i = 0; i < 1000; i++) {
		ck_assert(!add(-ENOSPC, "node 1", 2));
		ck_assert(!add(-ENOSPC, "node 2", 3));
	}
	ck_assert(add(-EIO, "node 1", 4)); /* of another kind */
	ck_assert_str_eq(shown(), "1970-01-01T00:00:00.000Z ENOSPC: the cause\n"
				  "1970-01-01T00:00:00.000Z ENOSPC: node 1 (1001 times)\n"
				  "1970-01-01T00:00:00.000Z ENOSPC: node 2 (1001 times)\n"
				  "1970-01-01T00:00:00.000Z EIO: node 1\n");
}
END_TEST

START_TEST(test_a_recurring_error_is_reported_again)
{
	uint64_t quiet_ns = FS_ERRORS_QUIET_NS, now_ns = quiet_ns;
	ck_assert(add(-EIO, "again", now_ns));
	ck_assert(!add(-EIO, "again", now_ns + quiet_ns - 1));
	ck_assert(!add(-EIO, "again", now_ns + 2 * quiet_ns - 2));
	ck_assert(add(-EIO, "again", now_ns + 3 * quiet_ns - 2));
	ck_assert(add(-EIO, "again", now_ns)); /* the clock was set back */
	ck_assert_str_eq(shown(), "1970-01-01T00:01:00.000Z EIO: again (5 times)\n");
}
END_TEST

START_TEST(test_bound)
{
	char what[32];
	for (int i = 0; i < 3 * FS_ERRORS_MAX; i++) {
		(void)snprintf(what, sizeof(what), "number %d.", i);
		ck_assert(add(-EIO, what, 1));
	}
	const char *all = shown();
	int lines = 0;
	for (const char *at = all; (at = strchr(at, '\n')) != nullptr; at++)
		lines++;
	ck_assert_int_eq(lines, FS_ERRORS_MAX);
	(void)snprintf(what, sizeof(what), "number %d.", 2 * FS_ERRORS_MAX - 1);
	ck_assert_ptr_null(strstr(all, what));
	(void)snprintf(what, sizeof(what), "number %d.", 2 * FS_ERRORS_MAX);
	ck_assert_ptr_nonnull(strstr(all, what));
	/* Counting a repeat in a full ring displaces no entry. */
	ck_assert(!add(-EIO, what, 2));
	(void)snprintf(what, sizeof(what), "number %d.", 2 * FS_ERRORS_MAX + 1);
	ck_assert_ptr_nonnull(strstr(shown(), what));
}
END_TEST

/* Repeated refusals of ever new names must not displace the message about the full disk. */
START_TEST(test_one_kind_of_error_cannot_flood_the_list)
{
	char what[64];
	ck_assert(add(-ENOSPC, "the cause", 1));
	ck_assert(add(-EINVAL, "wal/in/1: no copy of a segment", 1));
	ck_assert(add(-EIO, "another cause", 1));
	for (int i = 0; i < 10 * FS_ERRORS_MAX; i++) {
		(void)snprintf(what, sizeof(what), "wal/in/name%d: no copy of a segment", i);
		ck_assert(add(-EINVAL, what, 2));
	}
	ck_assert_ptr_nonnull(strstr(shown(), "ENOSPC: the cause"));
	ck_assert_ptr_nonnull(strstr(shown(), "EIO: another cause"));
	ck_assert_ptr_nonnull(strstr(shown(), what));
	ck_assert_ptr_null(strstr(shown(), "wal/in/1:"));
	ck_assert_uint_eq(error_ring_total(ring), 3 + 10 * FS_ERRORS_MAX);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("errors");
	TCase *tests = tcase_create("all");
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_test(tests, test_order);
	tcase_add_test(tests, test_alternating_errors);
	tcase_add_test(tests, test_a_recurring_error_is_reported_again);
	tcase_add_test(tests, test_bound);
	tcase_add_test(tests, test_one_kind_of_error_cannot_flood_the_list);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
