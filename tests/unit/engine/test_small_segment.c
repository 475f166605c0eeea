/* What a small segment costs: its part has tables of megabytes, most of which are holes. */
#include <check.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/temp_dir.h"

static struct disk *disk;
static const struct disk_ops *posix_ops;
static struct disk_ops counting_ops;
static atomic_ullong bytes_read;

static int counting_read(struct disk_file *file, void *data, size_t size, uint64_t offset,
			 size_t *ret)
{
	(void)atomic_fetch_add(&bytes_read, size);
	return posix_ops->read(file, data, size, offset, ret);
}

static char dir[TEMP_DIR_SIZE];

static void setup(void)
{
	temp_dir_make(dir);
	ck_assert_int_eq(disk_posix_open(dir, DISK_PATH_AUTO, nullptr, &disk), 0);
	posix_ops = disk->ops;
	counting_ops = *posix_ops;
	counting_ops.read = counting_read;
	disk->ops = &counting_ops;
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
}

static void teardown(void)
{
	disk_free(disk);
	temp_dir_remove(dir);
}

static struct engine_segment *append(struct engine *e, struct uuid *uuid)
{
	char bytes[] = "\7\0\0\0\0\0\0\0\1{\"a\":1}";
	struct iovec iov = {.iov_base = bytes, .iov_len = sizeof(bytes) - 1};
	struct engine_segment *segment;

	ck_assert_int_eq(uuid_random(uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, uuid, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	return segment;
}

START_TEST(sealing_and_recovery_read_what_was_written)
{
	const uint64_t few = 4 << 20; /* a copy of the table has 5 MiB */
	struct engine_segment_info info;
	struct uuid uuid;

	struct engine *e = open_engine(disk, nullptr);
	struct engine_segment *segment = append(e, &uuid);
	atomic_store(&bytes_read, 0);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_uint_lt(atomic_load(&bytes_read), few);

	(void)append(e, &uuid);
	engine_abandon(e);
	atomic_store(&bytes_read, 0);
	e = open_engine(disk, nullptr);
	ck_assert_uint_lt(atomic_load(&bytes_read), few);
	engine_segment_info(e, engine_segment_find(e, &uuid), &info);
	ck_assert_uint_eq(info.length, 16);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: a small segment");
	TCase *tcase = tcase_create("cost");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, sealing_and_recovery_read_what_was_written);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
