/* Which of two machines acts as a member, and the encoding of that table. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>

#include "cluster/format/machine_table.h"

START_TEST(the_first_clone_replaces_the_original_and_its_other_clones)
{
	const struct machine_table original = {};
	struct machine_table peer = {}, first = {}, second = {};

	ck_assert_int_eq(machine_table_advance(&first, 2, 100), 0);
	ck_assert_int_eq(machine_table_advance(&second, 2, 200), 0);
	ck_assert(!machine_table_refutes(&peer, &first, 2));
	ck_assert_int_eq(machine_table_merge(&peer, &first), 1);
	ck_assert_int_eq(machine_table_merge(&peer, &second), 0);
	ck_assert(!machine_table_refutes(&peer, &first, 2));
	ck_assert(machine_table_refutes(&peer, &second, 2));
	ck_assert(machine_table_refutes(&peer, &original, 2));
	ck_assert(!machine_table_refutes(&peer, &original, 3));
	ck_assert_int_eq(machine_table_advance(&first, 2, 300), 0);
	ck_assert(!machine_table_refutes(&peer, &first, 2));
}
END_TEST

START_TEST(only_whole_entries_are_read)
{
	CLEANUP(buf_done) struct buf bytes = {.max = MACHINE_TABLE_SIZE_MAX};
	struct machine_table table = {}, copy = {};

	for (uint32_t node = 1; node <= MACHINE_TABLE_MAX; node++)
		ck_assert_int_eq(machine_table_advance(&table, node, UINT64_MAX - node), 0);
	ck_assert_int_eq(machine_table_advance(&table, MACHINE_TABLE_MAX + 1, 1), -E2BIG);
	ck_assert_int_eq(machine_table_write(&table, &bytes), 0);
	for (struct slice part = {.data = bytes.data}; part.size < 50; part.size++)
		ck_assert_int_eq(machine_table_read(part, &copy), part.size & 15 ? -EBADMSG : 0);
	ck_assert_int_eq(machine_table_read(buf_slice(&bytes), &copy), 0);
	ck_assert_mem_eq(copy.machines, table.machines, sizeof(table.machines));
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("machine_table");
	tcase_add_test(tcase, the_first_clone_replaces_the_original_and_its_other_clones);
	tcase_add_test(tcase, only_whole_entries_are_read);
	Suite *suite = suite_create("cluster/machine_table");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
