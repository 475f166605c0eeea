/* The state of an import after an error. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>

#include "fs/pack/import.h"
#include "fs/pack/record.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

constexpr int DISK_SIZE = 64 << 20;
constexpr int RECORD_SIZE = 40;

/* Leaves only working space, and admits one more record. */
static void fill_disk(struct disk *disk, const struct import_target *target)
{
	uint64_t total;
	const uint64_t available = engine_disk_available(target->engine, &total);

	sim_disk_set_space(disk, total - available + (256 << 10));
	atomic_store(&target->tree->gc->credit, RECORD_SIZE);
}

START_TEST(a_failed_discard_does_not_hide_the_next_incomplete_copy)
{
	const struct incoming_dir points = {.area = INCOMING_POINTS};
	struct disk *disk = sim_disk_new(1);
	struct import_target target = {};
	struct import_record record;
	struct import *import;
	struct reterr err;

	sim_disk_set_space(disk, DISK_SIZE);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	target.engine = open_engine(disk, nullptr);
	target.tree = open_idle_tree(target.engine);
	ck_assert_int_eq(import_new(nullptr, nullptr, &import), 0);
	ck_assert_int_eq(incoming_note(target.tree, &points, ".point-1"), 0);
	ck_assert_int_eq(tree_flush(target.tree), 0);

	fill_disk(disk, &target);
	ck_assert_int_eq(import_discard(import, &target, &err), -ENOSPC);
	ck_assert_int_eq(import_record_load(target.tree, &record), 0);
	ck_assert_uint_eq(record.point_ns, IMPORT_CLEARING);
	ck_assert_int_eq(import_prepare(import, target.tree), -ENOSPC);

	sim_disk_set_space(disk, DISK_SIZE);
	ck_assert_int_eq(import_prepare(import, target.tree), 0);
	ck_assert_int_eq(incoming_note(target.tree, &points, ".point-1"), 0);
	ck_assert_int_eq(import_prepare(import, target.tree), 0);
	ck_assert_int_eq(import_check_complete(target.tree, &err), -EINPROGRESS);

	import_free(import);
	close_tree_and_engine(target.tree, target.engine);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("fs/pack/import");
	TCase *tests = tcase_create("import");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, a_failed_discard_does_not_hide_the_next_incomplete_copy);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
