/* Recovery points keep removed segments readable, and never undo or outlast a removal. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"

constexpr int SIZE = 10000;
constexpr int DISK_SIZE = 64 << 20;
constexpr int LONG_WAIT_MS = 600000;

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
	ck_assert_int_eq(engine_segment_append(e, segment, &(struct iovec){data, SIZE}, 1, nullptr),
			 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	return segment;
}

/* The segment's first byte, or the error. */
static int first_byte(struct engine_segment *segment)
{
	unsigned char byte;
	size_t got;
	int r = engine_read(e, segment, &byte, 1, 0, ENGINE_READ_DISK, &got, nullptr);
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
		engine_fsck(disk, &(struct engine_fsck_options){.deep = true}, &result, nullptr),
		0);
	ck_assert_uint_eq(result.problems, 0);
	e = open_engine(disk, nullptr);
	ck_assert_int_eq(engine_check_writable(e, nullptr), 0);
}

/* Hooks into the disk, for the thread that sets them. */
static thread_local void (*before_read)(void), (*after_refusal)(void);
static const struct disk_ops *plain;

static int hooked_read(struct disk_file *file, void *data, size_t size, uint64_t offset,
		       size_t *ret)
{
	if (before_read)
		before_read();
	return plain->read(file, data, size, offset, ret);
}

/* An append that is refused a larger window tries again with what it needs. */
static int hooked_reserve(struct disk_file *file, uint64_t offset, uint64_t size)
{
	int r = plain->reserve(file, offset, size);
	if (r == -ENOSPC && size <= 1 << 20 && after_refusal)
		after_refusal();
	return r;
}

static void setup(void)
{
	static struct disk_ops hooked;

	ck_assert_int_eq(disk_memory_new(DISK_SIZE, &disk), 0);
	plain = disk->ops;
	hooked = *plain;
	hooked.read = hooked_read;
	hooked.reserve = hooked_reserve;
	disk->ops = &hooked;
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	e = open_engine(disk, nullptr);
	old = append(&first, 'o');
}

static void teardown(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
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
	ck_assert_int_eq(engine_segment_append(e, old, &(struct iovec){&a, 1}, 1, nullptr),
			 -ENOENT);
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
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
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
	return nullptr;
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
	ck_assert_int_eq(pthread_create(&uploader, nullptr, release, upload), 0);
	ck_assert_int_eq(engine_pins_reclaim(e, LONG_WAIT_MS), 1);
	ck_assert_int_eq(pthread_join(uploader, nullptr), 0);
	ck_assert(engine_point_is_broken(backup) && !engine_point_is_broken(later));
	ck_assert_int_eq(first_byte(old), -ENOENT);
	engine_point_release(backup);
	engine_point_release(later);
}
END_TEST

/* ---- A full disk ---- */

static char mebibyte[1 << 20];
static struct engine_segment *other;
static struct engine_point *pinning;
static sem_t reading, may_read;

static int append_mebibyte(struct engine_segment *segment)
{
	return engine_segment_append(e, segment, &(struct iovec){mebibyte, sizeof(mebibyte)}, 1,
				     nullptr);
}

static void fill_with_a_retired_segment(void)
{
	other = append(&second, 'n');
	while (append_mebibyte(old) == 0)
		continue;
	pinning = take(ENGINE_PIN_BREAKABLE);
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
}

static void append_a_third_of_the_disk(void)
{
	for (size_t size = 0; size < DISK_SIZE / 3; size += sizeof(mebibyte))
		ck_assert_int_eq(append_mebibyte(other), 0);
}

START_TEST(an_append_breaks_pins_before_it_fails)
{
	fill_with_a_retired_segment();
	append_a_third_of_the_disk();
	ck_assert(engine_point_is_broken(pinning));
	engine_point_release(pinning);
}
END_TEST

static void pause_reader(void)
{
	before_read = nullptr;
	ck_assert_int_eq(sem_post(&reading), 0);
	ck_assert_int_eq(sem_wait(&may_read), 0);
}

static void *read_slowly(void *segment)
{
	before_read = pause_reader;
	ck_assert_int_eq(first_byte(segment), 'o');
	return nullptr;
}

static void resume_reader_after_the_purge(void)
{
	if (engine_point_is_broken(pinning))
		ck_assert_int_eq(sem_post(&may_read), 0);
}

START_TEST(an_append_waits_until_a_deleted_file_is_closed)
{
	pthread_t reader;

	ck_assert(sem_init(&reading, 0, 0) == 0 && sem_init(&may_read, 0, 0) == 0);
	fill_with_a_retired_segment();
	ck_assert_int_eq(pthread_create(&reader, nullptr, read_slowly, old), 0);
	ck_assert_int_eq(sem_wait(&reading), 0);
	after_refusal = resume_reader_after_the_purge;
	append_a_third_of_the_disk();
	after_refusal = nullptr;
	ck_assert_int_eq(sem_post(&may_read), 0);
	ck_assert_int_eq(pthread_join(reader, nullptr), 0);
	engine_point_release(pinning);
}
END_TEST

static void release_the_pin(void)
{
	after_refusal = nullptr;
	engine_point_release(pinning);
}

START_TEST(an_append_notices_a_purge_right_after_its_refusal)
{
	fill_with_a_retired_segment();
	after_refusal = release_the_pin;
	append_a_third_of_the_disk();
	ck_assert(!after_refusal);
}
END_TEST

START_TEST(a_large_atom_breaks_pins_before_it_fails)
{
	struct iovec iov[DISK_SIZE / 3 / sizeof(mebibyte)];
	struct engine_pointer pointer;

	for (size_t i = 0; i < ARRAY_SIZE(iov); i++)
		iov[i] = (struct iovec){mebibyte, sizeof(mebibyte)};
	fill_with_a_retired_segment();
	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, 0, iov, ARRAY_SIZE(iov), &pointer), 0);
	ck_assert(engine_point_is_broken(pinning));
	engine_point_release(pinning);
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
	tcase_add_test(tcase, an_append_waits_until_a_deleted_file_is_closed);
	tcase_add_test(tcase, an_append_notices_a_purge_right_after_its_refusal);
	tcase_add_test(tcase, a_large_atom_breaks_pins_before_it_fails);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
