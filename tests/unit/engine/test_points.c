/* Recovery points keep removed segments readable, and never undo or outlast a removal. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk.h"
#include "engine/engine.h"

enum { SIZE = 10000, DISK_SIZE = 64 << 20, LONG_WAIT_MS = 600000 };

static const struct uuid first = {{1}}, second = {{2}};
static struct disk *disk;
static struct engine *e;
static struct engine_segment *old;

static struct engine_segment *append(const struct uuid *uuid, char fill)
{
	struct engine_segment *segment = engine_segment_find(e, uuid);
	char data[SIZE];

	memset(data, fill, SIZE);
	if (!segment)
		ck_assert_int_eq(engine_segment_create(e, uuid, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &(struct iovec){data, SIZE}, 1, NULL),
			 0);
	ck_assert_int_eq(engine_sync(e, NULL), 0);
	return segment;
}

/* The segment's first byte, or the error. */
static int first_byte(struct engine_segment *segment)
{
	unsigned char byte;
	size_t got;
	int r = engine_read(e, segment, &byte, 1, 0, ENGINE_READ_DISK, &got, NULL);
	return r < 0 ? r : byte;
}

static struct engine_point *take(enum engine_pin pin)
{
	struct engine_point *point;
	ck_assert_int_eq(engine_point_take(e, pin, &point), 0);
	return point;
}

static uint64_t length_in(const struct engine_point *point, const struct uuid *uuid)
{
	struct engine_position position;
	return engine_point_find(point, uuid, &position) ? position.length : 0;
}

static void crash(void)
{
	struct engine_fsck_result result;

	engine_abandon(e);
	ck_assert_int_eq(
		engine_fsck(disk, &(struct engine_fsck_options){.deep = true}, &result, NULL), 0);
	ck_assert_uint_eq(result.problems, 0);
	ck_assert_int_eq(engine_open(disk, NULL, NULL, &e), 0);
	ck_assert_int_eq(engine_check_writable(e, NULL), 0);
}

static void setup(void)
{
	ck_assert_int_eq(disk_memory_new(DISK_SIZE, &disk), 0);
	ck_assert_int_eq(engine_format(disk, NULL, NULL), 0);
	ck_assert_int_eq(engine_open(disk, NULL, NULL, &e), 0);
	old = append(&first, 'o');
}

static void teardown(void)
{
	ck_assert_int_eq(engine_close(e, NULL), 0);
	disk_free(disk);
}

START_TEST(a_point_lacks_what_came_later_and_does_not_pin_it)
{
	struct engine_point *point = take(ENGINE_PIN_BREAKABLE);
	struct engine_position position;

	append(&first, 'o');
	struct engine_segment *later = append(&second, 'n');
	ck_assert(engine_point_next(point, 0, &position));
	ck_assert(position.segment == old && position.length == SIZE);
	ck_assert(!engine_point_next(point, engine_segment_number(old), &position));
	ck_assert_int_eq(engine_segment_remove(e, later), 0);
	ck_assert_int_eq(first_byte(later), -ENOENT);
	engine_point_release(point);
}
END_TEST

START_TEST(a_retired_segment_is_readable_until_its_last_point_goes)
{
	struct engine_point *a = take(ENGINE_PIN_BREAKABLE), *b = take(ENGINE_PIN_UPLOAD);

	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	struct engine_point *later = take(ENGINE_PIN_BREAKABLE);
	ck_assert(!engine_segment_find(e, &first) && !engine_segment_next(e, 0));
	ck_assert_int_eq(engine_segment_remove(e, old), -ENOENT);
	ck_assert_int_eq(engine_segment_append(e, old, &(struct iovec){&a, 1}, 1, NULL), -ENOENT);
	ck_assert_uint_eq(length_in(later, &first), 0);
	engine_point_release(a);
	ck_assert_uint_eq(length_in(b, &first), SIZE);
	ck_assert_int_eq(first_byte(old), 'o');
	ck_assert_uint_ge(engine_pinned_size(e), SIZE);
	const uint64_t used = engine_disk_used(e);
	engine_point_release(b);
	ck_assert_int_eq(first_byte(old), -ENOENT);
	ck_assert_uint_eq(engine_pinned_size(e), 0);
	ck_assert_uint_lt(engine_disk_used(e), used);
	engine_point_release(later);
}
END_TEST

START_TEST(a_retired_segment_stays_removed_after_a_seal_and_a_crash)
{
	struct engine_point *point = take(ENGINE_PIN_BREAKABLE);

	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	ck_assert_int_eq(engine_seal(e, NULL, NULL), 0);
	ck_assert_int_eq(first_byte(old), 'o');
	crash();
	ck_assert_ptr_null(engine_segment_find_readable(e, &first));
	ck_assert(engine_point_is_broken(point));
	engine_point_release(point);
}
END_TEST

START_TEST(reusing_a_retired_name_breaks_its_points)
{
	struct engine_point *point = take(ENGINE_PIN_UPLOAD);

	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	append(&first, 'n');
	ck_assert(engine_point_is_broken(point));
	engine_point_release(point);
	crash();
	ck_assert_int_eq(first_byte(engine_segment_find(e, &first)), 'n');
}
END_TEST

static void *release(void *point)
{
	engine_point_release(point);
	return NULL;
}

START_TEST(a_full_disk_waits_for_the_uploader_and_breaks_other_pins)
{
	struct engine_point *backup = take(ENGINE_PIN_BREAKABLE), *upload = take(ENGINE_PIN_UPLOAD);
	pthread_t uploader;

	ck_assert_int_eq(engine_pins_reclaim(e, LONG_WAIT_MS), 0);
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	struct engine_point *later = take(ENGINE_PIN_BREAKABLE);
	ck_assert_int_eq(engine_pins_reclaim(e, 1), -EAGAIN);
	ck_assert(!engine_point_is_broken(backup) && !engine_point_is_broken(upload));
	ck_assert_int_eq(pthread_create(&uploader, NULL, release, upload), 0);
	ck_assert_int_eq(engine_pins_reclaim(e, LONG_WAIT_MS), 1);
	ck_assert_int_eq(pthread_join(uploader, NULL), 0);
	ck_assert(engine_point_is_broken(backup) && !engine_point_is_broken(later));
	ck_assert_int_eq(first_byte(old), -ENOENT);
	engine_point_release(backup);
	engine_point_release(later);
}
END_TEST

START_TEST(an_append_breaks_pins_before_it_fails)
{
	static char data[1 << 20];
	const struct iovec iov = {data, sizeof(data)};
	struct engine_segment *other = append(&second, 'n');
	size_t count = 0;

	while (engine_segment_append(e, old, &iov, 1, NULL) == 0)
		count++;
	struct engine_point *point = take(ENGINE_PIN_BREAKABLE);
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	for (size_t i = 0; i < count / 2; i++)
		ck_assert_int_eq(engine_segment_append(e, other, &iov, 1, NULL), 0);
	ck_assert(engine_point_is_broken(point));
	engine_point_release(point);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: recovery points");
	TCase *tcase = tcase_create("points");

	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_point_lacks_what_came_later_and_does_not_pin_it);
	tcase_add_test(tcase, a_retired_segment_is_readable_until_its_last_point_goes);
	tcase_add_test(tcase, a_retired_segment_stays_removed_after_a_seal_and_a_crash);
	tcase_add_test(tcase, reusing_a_retired_name_breaks_its_points);
	tcase_add_test(tcase, a_full_disk_waits_for_the_uploader_and_breaks_other_pins);
	tcase_add_test(tcase, an_append_breaks_pins_before_it_fails);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
