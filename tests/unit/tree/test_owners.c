/* tree_owners() names exactly the paths that have bytes in a range, in the present and in snapshots. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "engine/part/class.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/hidden.h"
#include "tree/owners.h"

constexpr int FILE_SIZE = 512 << 10;
constexpr int MANY = 10000;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct segment_ranges ranges;
static uint8_t bytes[FILE_SIZE];

static void setup(void)
{
	memset(bytes, 'x', sizeof(bytes));
	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
}

static void teardown(void)
{
	segment_ranges_done(&ranges);
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static void fill(uint64_t inode, size_t size)
{
	ck_assert_int_eq(tree_hold(tree, inode), 0);
	ck_assert_int_eq(tree_write(tree, inode, bytes, size, 0, 0), 0);
	tree_release(tree, inode);
	ck_assert_int_eq(tree_flush(tree), 0);
}

/* SIZE 0 makes a directory. */
static uint64_t make(uint64_t parent, const char *name, size_t size)
{
	const struct tree_new wanted = {
		.parent = parent, .name = name, .mode = size ? S_IFREG : S_IFDIR};
	struct tree_attr attr;

	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	if (size)
		fill(attr.inode, size);
	return attr.inode;
}

static void snapshot(const char *name)
{
	ck_assert_int_eq(tree_snapshot_make(tree, name, &(struct tree_snapshot){}), 0);
}

static void hit_everything(void)
{
	for (struct engine_segment *segment = engine_segment_next(engine, 0); segment;
	     segment = engine_segment_next(engine, engine_segment_number(segment))) {
		const struct segment_range all = {*engine_segment_uuid(segment), 0, UINT64_MAX};
		ck_assert_int_eq(segment_ranges_add(&ranges, &all), 0);
	}
}

static void check_owners(const char *wanted)
{
	CLEANUP(buf_done) struct buf text = {.max = 4096};

	ck_assert_int_eq(tree_owners_print(tree, &ranges, "", '\n', &text), 0);
	ck_assert_int_eq(buf_append(&text, "", 1), 0);
	ck_assert_str_eq((const char *)text.data, wanted);
}

/* With _i, the versions lie in several runs. */
START_TEST(each_snapshot_has_its_own_paths)
{
	const uint64_t directory = make(TREE_TOP, "old", 0), file = make(directory, "f", 1);
	struct tree_extents extents;

	snapshot("before");
	fill(file, FILE_SIZE);
	(void)make(directory, "neighbour", FILE_SIZE);
	ck_assert_int_eq(tree_extents(tree, file, FILE_SIZE / 2, &extents), 0);
	const uint64_t at = extents.items[0].offset + 6;
	const struct segment_range range = {*engine_segment_uuid(extents.items[0].segment), at,
					    at + 1};
	ck_assert_int_eq(segment_ranges_add(&ranges, &range), 0);
	check_owners("'old/f', from byte 262150 on\n");

	snapshot("first");
	ck_assert_int_eq(tree_checkpoint(tree, _i), 0);
	ck_assert_int_eq(tree_rename(tree, TREE_TOP, "old", TREE_TOP, "new", 0), 0);
	ck_assert_int_eq(tree_link(tree, file, TREE_TOP, "link", &(struct tree_attr){}), 0);
	snapshot("second");
	ck_assert_int_eq(tree_checkpoint(tree, _i), 0);
	fill(file, FILE_SIZE);
	snapshot("after");
	check_owners("'snap/first/old/f', from byte 262150 on\n"
		     "'snap/second/link', from byte 262150 on\n"
		     "'snap/second/new/f', from byte 262150 on\n");
}
END_TEST

START_TEST(attributes_atoms_and_odd_names)
{
	const uint64_t directory = make(TREE_TOP, "d\xc3\xa9", 0);
	struct segment_range range = {.from = 10, .to = 20};

	ck_assert_int_eq(tree_setxattr(tree, TREE_TOP, "user.a", bytes, TREE_XATTR_MAX, 0), 0);
	ck_assert_int_eq(tree_setxattr(tree, directory, "user.a", bytes, TREE_XATTR_MAX, 0), 0);
	(void)make(TREE_TOP, "a\n\\\xff", 1);
	(void)make(TREE_SPACE, "auxiliary", 1);
	(void)make(make(TREE_INCOMING, "atoms", 0), "arriving", 1);
	const uint64_t name = make(TREE_NAMES, "name", 1);
	(void)make(TREE_TOP, "deleted", FILE_SIZE);
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, "deleted"), 0);
	hit_everything();
	ck_assert_int_eq(segment_ranges_add(&ranges, &range), 0);
	check_owners("an extended attribute of '.'\n"
		     "an extended attribute of 'd\xc3\xa9'\n"
		     "'a\\x0a\\x5c\\xff', from byte 0 on\n"
		     "'space/auxiliary', from byte 0 on\n"
		     "'.protofs/data/atoms/arriving', from byte 0 on\n"
		     "'atoms/in/name', from byte 0 on\n"
		     "'wal/00000000-0000-0000-0000-000000000000', from byte 10 to byte 19\n");

	CLEANUP(buf_done) struct buf small = {.max = 40};
	ck_assert_int_eq(tree_path(tree, name, &small), 0);
	ck_assert_int_eq(buf_append(&small, "", 1), 0);
	ck_assert_str_eq((const char *)small.data, "atoms/in/name");
	ck_assert_int_eq(tree_owners_print(tree, &ranges, "", '\n', &small), -EFBIG);
}
END_TEST

START_TEST(a_restored_ordered_segment_is_named_if_it_begins_with_an_atom)
{
	const uint8_t frame[] = {1, 0, 0, 0, 0, 0, 0, 0, _i ? CLASS_FORMAT_DATA : 0, 'x'};
	const struct uuid uuid = {{[6] = 0x70, [8] = 0x80}};
	struct engine_stage *stage;

	ck_assert(uuid_is_ordered(&uuid));
	ck_assert_int_eq(engine_stage_new(engine, &stage), 0);
	ck_assert_int_eq(engine_stage_write(stage, frame, sizeof(frame), 0), 0);
	ck_assert_int_eq(engine_import(engine, &uuid, stage, nullptr), 0);
	engine_stage_free(stage);
	hit_everything();
	check_owners(_i ? "" : "'wal/00000000-0000-7000-8000-000000000000', from byte 0 on\n");
}
END_TEST

static int count_owner(void *arg, const struct tree_owner *owner)
{
	((unsigned *)arg)[owner->snapshot != nullptr]++;
	return 0;
}

START_TEST(the_list_has_no_limit)
{
	const uint64_t directory = make(TREE_TOP, "many", 0);
	unsigned counts[2] = {};
	char name[16];

	for (unsigned i = 0; i < MANY; i++) {
		(void)snprintf(name, sizeof(name), "%u", i);
		(void)make(directory, name, 1);
	}
	snapshot("first");
	snapshot("second");
	hit_everything();
	ck_assert_int_eq(tree_owners(tree, &ranges, count_owner, counts), 0);
	ck_assert_uint_eq(counts[0], MANY);
	ck_assert_uint_eq(counts[1], MANY + MANY);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("owners");
	TCase *tcase = tcase_create("owners");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, each_snapshot_has_its_own_paths, 0, 2);
	tcase_add_test(tcase, attributes_atoms_and_odd_names);
	tcase_add_loop_test(tcase, a_restored_ordered_segment_is_named_if_it_begins_with_an_atom, 0,
			    2);
	tcase_add_test(tcase, the_list_has_no_limit);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
