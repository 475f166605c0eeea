/* Postponed fetches that go straight into the output of a read. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tree/lsm/fetch.h"

constexpr int SIZE = 512 << 10; /* too long for the engine's page cache */

static const struct uuid uuid = {{0xf0, 2}};
static struct remote_model model;
static struct disk *disk;
static struct engine *e;
static struct engine_segment *segment;
static uint8_t stored[2 * SIZE], output[SIZE];
static struct fetches fetches;

static void open_new(void)
{
	const struct engine_options options = {.reader = &model.reader};

	ck_assert_int_eq(disk_memory_new(1u << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	e = open_engine(disk, &options);
}

static void close_store(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
}

/* One attempt to read from OFFSET. Returns whether it had to fetch. */
static bool attempt(uint64_t offset, bool in_place)
{
	if (in_place)
		fetches_set_output(&fetches, output, SIZE);
	int r = segment_read(e, segment, output, SIZE, offset);
	ck_assert(r == 0 || r == FETCH_NEEDED);
	return fetches_retry(&fetches, &r);
}

/* A clone, in which the first attempt of a read has fetched in place. */
static void setup(void)
{
	const struct iovec iov = {.iov_base = stored, .iov_len = sizeof(stored)};
	const struct engine_inherited inherited = {
		.uuid = uuid, .class = ENGINE_CLASS_FOREIGN, .length = sizeof(stored)};

	for (size_t i = 0; i < sizeof(stored); i++)
		stored[i] = (uint8_t)(i % 251);
	memset(output, 0, SIZE);
	remote_model_init(&model);
	open_new();
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	remote_model_copy(&model, e, segment);
	close_store();
	open_new();
	ck_assert_int_eq(engine_inherit(e, &inherited, nullptr), 0);
	segment = engine_segment_find(e, &uuid);
	fetches_begin(&fetches);
	ck_assert(attempt(0, true));
}

static void teardown(void)
{
	close_store();
	remote_model_done(&model);
}

START_TEST(the_fetch_itself_fills_the_output)
{
	ck_assert_mem_eq(output, stored, SIZE);
	ck_assert(!attempt(0, true));
	ck_assert_mem_eq(output, stored, SIZE);
	ck_assert_uint_eq(model.bytes_read, SIZE);
}
END_TEST

START_TEST(bytes_that_another_attempt_replaced_are_fetched_again)
{
	ck_assert(attempt(SIZE, true));
	ck_assert(attempt(0, true));
	ck_assert(!attempt(0, true));
	ck_assert_mem_eq(output, stored, SIZE);
}
END_TEST

START_TEST(an_attempt_without_an_output_fetches_into_a_buffer)
{
	ck_assert(attempt(0, false));
	memset(output, 0, SIZE);
	ck_assert(!attempt(0, false));
	ck_assert_mem_eq(output, stored, SIZE);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("fetch");
	TCase *tcase = tcase_create("fetch");
	tcase_set_timeout(tcase, 60);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, the_fetch_itself_fills_the_output);
	tcase_add_test(tcase, bytes_that_another_attempt_replaced_are_fetched_again);
	tcase_add_test(tcase, an_attempt_without_an_output_fetches_into_a_buffer);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
