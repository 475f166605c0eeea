/* Costs that must not grow with the number of segments. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/part/list.h"
#include "tests/lib/engine_fixture.h"

static struct disk *disk;
static const struct disk_ops *plain_ops;
static struct disk_ops counting_ops;
static thread_local uint64_t bytes_read;
static struct engine *e;

static int counting_read(struct disk_file *file, void *data, size_t size, uint64_t offset,
			 size_t *ret)
{
	bytes_read += size;
	return plain_ops->read(file, data, size, offset, ret);
}

static void setup(void)
{
	const struct engine_format_options options = {.block_size = 64 << 10};

	ck_assert_int_eq(disk_memory_new((uint64_t)64 << 30, &disk), 0);
	plain_ops = disk->ops;
	counting_ops = *plain_ops;
	counting_ops.read = counting_read;
	disk->ops = &counting_ops;
	ck_assert_int_eq(engine_format(disk, &options, nullptr), 0);
	e = open_engine(disk, nullptr);
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
}

static struct engine_segment *sealed_segment(unsigned atoms)
{
	static uint8_t bytes[DISK_BLOCK_SIZE];
	const struct iovec iov = {.iov_base = bytes, .iov_len = sizeof(bytes)};
	struct engine_segment *segment;
	struct uuid uuid;
	uint64_t offset;

	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_begin(e, ENGINE_CLASS_TREE_DATA, &uuid, &segment), 0);
	for (unsigned i = 0; i < atoms; i++)
		ck_assert_int_eq(
			engine_segment_atom(e, segment, ENGINE_FORMAT_OURS_MIN, &iov, 1, &offset),
			0);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	return segment;
}

static int read_in_page(struct engine_segment *segment, uint64_t page)
{
	uint8_t byte;
	size_t got;

	bytes_read = 0;
	return engine_read(e, segment, &byte, 1, page * PART_PAGE_SIZE, 0, &got, nullptr);
}

START_TEST(reopening_a_part_with_file_data_reads_nothing)
{
	struct engine_segment *large = sealed_segment(300);
	const struct hash wrong = {{1}};
	struct disk_file *table;

	ck_assert_int_eq(read_in_page(large, 0), 0);
	ck_assert_int_eq(read_in_page(large, 4), 0);
	const uint64_t while_open = bytes_read;
	for (unsigned i = 0; i < SEALED_OPEN_MAX; i++)
		ck_assert_int_eq(read_in_page(sealed_segment(1), 0), 0);
	ck_assert_ptr_null(large->parts[0]->sealed);
	ck_assert_int_eq(part_file_open(disk, PART_TABLE, &large->uuid, 0, DISK_WRITE, &table), 0);
	ck_assert_int_eq(disk_write(table, &wrong, HASH_SIZE, SEALED_HEADER_SIZE + 12 * HASH_SIZE),
			 0);
	disk_close(table);

	ck_assert_int_eq(read_in_page(large, 8), 0);
	ck_assert_uint_eq(bytes_read, while_open);
	ck_assert_int_eq(read_in_page(large, 12), -EBADMSG);
}
END_TEST

static const uint32_t kept[] = {1, 63, 64, 192, 200};

static void check_walks(void)
{
	struct engine_position position;
	struct engine_point *point;
	uint32_t after = 0;

	ck_assert_int_eq(engine_point_take(e, ENGINE_PIN_UPLOAD, &point), 0);
	for (size_t i = 0; i < ARRAY_SIZE(kept); after = kept[i++]) {
		ck_assert(engine_point_next(point, after, &position));
		ck_assert_uint_eq(engine_segment_number(position.segment), kept[i]);
		ck_assert_ptr_eq(engine_segment_next(e, after), position.segment);
	}
	ck_assert(!engine_point_next(point, after, &position));
	ck_assert_ptr_null(engine_segment_next(e, after));
	engine_point_release(point);
}

START_TEST(a_walk_visits_no_removed_segment)
{
	for (size_t i = 0; i < ARRAY_SIZE(kept);) {
		struct engine_segment *segment = sealed_segment(1);
		if (engine_segment_number(segment) == kept[i])
			i++;
		else
			ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	}
	check_walks();

	/* A visit would now find it readable. */
	struct engine_segment *removed = slot_at(e, 2);
	background_stop(e);
	removed->state = SEGMENT_SEALED;
	atomic_store(&removed->retired, 0);
	check_walks();
	removed->state = SEGMENT_REMOVED;
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: many segments");
	TCase *tests = tcase_create("all");

	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, reopening_a_part_with_file_data_reads_nothing);
	tcase_add_test(tests, a_walk_visits_no_removed_segment);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
