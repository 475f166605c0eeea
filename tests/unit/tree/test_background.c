/* Work that the background threads start by themselves. A case that fails runs into its timeout. */
#include <check.h>
#include <errno.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tests/lib/wait.h"
#include "tree/core.h"

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;

static void setup(void)
{
	ck_assert_int_eq(disk_memory_new((uint64_t)96 << 20, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &(struct tree_options){});
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static uint64_t make(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	return attr.inode;
}

START_TEST(listings_get_rid_of_tombstones)
{
	char name[16];

	for (int i = 0; i < 2 * TOMBSTONES_MANY; i++) {
		(void)snprintf(name, sizeof(name), "%d", i);
		(void)make(name);
		ck_assert_int_eq(tree_unlink(tree, TREE_TOP, name), 0);
	}
	int listings = 0;
	for (bool skips = true; skips; listings++) {
		const uint64_t before = atomic_load(&tree->index->skipped);
		ck_assert_int_eq(tree_list(tree, TREE_TOP, 0, nullptr, nullptr), 0);
		skips = atomic_load(&tree->index->skipped) != before;
	}
	ck_assert_int_gt(listings, 1);
}
END_TEST

START_TEST(a_full_disk_recovers_after_a_deletion)
{
	static const uint8_t data[1 << 20];
	const uint64_t inode = make("large");

	ck_assert(!tree_is_full(tree));
	for (uint64_t offset = 0; !tree_is_full(tree); offset += sizeof(data)) {
		int r = tree_write(tree, inode, data, sizeof(data), offset, 0);
		ck_assert(r == 0 || r == -ENOSPC);
		ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	}
	const uint64_t runs_size = atomic_load(&tree->gc->runs_size);
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, "large"), 0);
	while (tree_is_full(tree) || atomic_load(&tree->gc->runs_size) == runs_size)
		poll_pause();
}
END_TEST

static atomic_uint trims;

/* Replaces that of the C library, whose effect depends on the layout of its heaps. */
int malloc_trim(size_t)
{
	(void)atomic_fetch_add(&trims, 1);
	return 0;
}

START_TEST(freed_pages_return_to_the_kernel)
{
	const unsigned before = atomic_load(&trims);

	ck_assert_int_eq(tree_write(tree, make("file"), "dirty", 5, 0, 0), 0);
	while (atomic_load(&trims) == before)
		poll_pause();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("background");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, listings_get_rid_of_tombstones);
	tcase_add_test(tcase, a_full_disk_recovers_after_a_deletion);
	tcase_add_test(tcase, freed_pages_return_to_the_kernel);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
