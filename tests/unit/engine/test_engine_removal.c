/* Removed segments leave nothing behind, in particular not for the next segment of the same UUID. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;
constexpr int OLD_SIZE = 10000;
constexpr int NEW_SIZE = 20000;

static struct disk *disk;
static const struct disk_ops *memory_ops;
static struct disk_ops hooked_ops;
static struct engine *e;
static struct uuid uuid;

/* Injected faults: every unlink fails; every mkdir for a segment fails. */
static atomic_bool no_unlinks, no_directories;
/* Gates: the first call that reaches one waits there. */
static pthread_mutex_t gate_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t gate_changed = PTHREAD_COND_INITIALIZER;
static enum gate { GATE_NONE, GATE_UNLINK, GATE_MKDIR, GATE_PUBLISH } gate;
static bool gate_reached, gate_open;

static void pass(enum gate here)
{
	(void)pthread_mutex_lock(&gate_lock);
	if (gate == here) {
		gate = GATE_NONE;
		gate_reached = true;
		(void)pthread_cond_broadcast(&gate_changed);
		while (!gate_open)
			(void)pthread_cond_wait(&gate_changed, &gate_lock);
	}
	(void)pthread_mutex_unlock(&gate_lock);
}

static void close_gate(enum gate which)
{
	(void)pthread_mutex_lock(&gate_lock);
	gate = which;
	gate_reached = gate_open = false;
	(void)pthread_mutex_unlock(&gate_lock);
}

static void await_gate_reached(void)
{
	(void)pthread_mutex_lock(&gate_lock);
	while (!gate_reached)
		(void)pthread_cond_wait(&gate_changed, &gate_lock);
	(void)pthread_mutex_unlock(&gate_lock);
}

static void open_gate(void)
{
	(void)pthread_mutex_lock(&gate_lock);
	gate_open = true;
	(void)pthread_cond_broadcast(&gate_changed);
	(void)pthread_mutex_unlock(&gate_lock);
}

static int hooked_unlink(struct disk *d, const char *path)
{
	if (strncmp(path, "staging/", 8) != 0)
		pass(GATE_UNLINK);
	return atomic_load(&no_unlinks) ? -EIO : memory_ops->unlink(d, path);
}

static int hooked_mkdir(struct disk *d, const char *path)
{
	if (strncmp(path, "sealed/", 7) == 0)
		pass(GATE_MKDIR);
	return atomic_load(&no_directories) ? -ENOSPC : memory_ops->mkdir(d, path);
}

static thread_local bool publishing;

static int hooked_commit(struct disk *d, struct disk_job *jobs, size_t count)
{
	int r = memory_ops->commit(d, jobs, count);
	if (publishing)
		pass(GATE_PUBLISH);
	return r;
}

static void start_engine(void)
{
	struct engine_stats stats;
	e = open_engine(disk, &slow_flusher);
	engine_stats(e, &stats);
	ck_assert_msg(!stats.damaged && !stats.read_only, "%s", stats.read_only_reason);
}

static void setup(void)
{
	struct engine_format_options format = {.block_size = BLOCK};

	atomic_store(&no_unlinks, false);
	atomic_store(&no_directories, false);
	close_gate(GATE_NONE);
	ck_assert_int_eq(disk_memory_new(1u << 30, &disk), 0);
	memory_ops = disk->ops;
	hooked_ops = *memory_ops;
	hooked_ops.unlink = hooked_unlink;
	hooked_ops.mkdir = hooked_mkdir;
	hooked_ops.commit = hooked_commit;
	disk->ops = &hooked_ops;
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	start_engine();
	ck_assert_int_eq(uuid_random(&uuid), 0);
}

static void teardown(void)
{
	if (e)
		ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
	disk_free(disk);
}

static int append_bytes(struct engine_segment *segment, uint8_t byte, size_t size)
{
	uint8_t bytes[NEW_SIZE];
	struct iovec iov = {.iov_base = bytes, .iov_len = size};

	memset(bytes, byte, size);
	return engine_segment_append(e, segment, &iov, 1, nullptr);
}

static struct engine_segment *create(uint8_t byte, size_t size)
{
	struct engine_segment *segment;

	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(append_bytes(segment, byte, size), 0);
	struct engine_position all = {.segment = segment, .length = UINT64_MAX};
	ck_assert_int_eq(engine_commit(e, &all, 1, nullptr), 0);
	return segment;
}

static void check_bytes(uint8_t byte, size_t size)
{
	struct engine_segment *segment = engine_segment_find(e, &uuid);
	uint8_t bytes[NEW_SIZE + 1];
	struct reterr err = {};
	size_t got;

	ck_assert_ptr_nonnull(segment);
	int r = engine_read(e, segment, bytes, sizeof(bytes), 0, ENGINE_READ_DISK, &got, &err);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
	ck_assert_uint_eq(got, size);
	for (size_t i = 0; i < got; i++)
		ck_assert_uint_eq(bytes[i], byte);
}

/* The old segment's files could not be removed at once. */
static void make_leftovers(void)
{
	struct engine_segment *old = create('o', OLD_SIZE);

	ck_assert_int_eq(engine_seal(e, old, nullptr), 0);
	atomic_store(&no_unlinks, true);
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
}

START_TEST(an_old_table_never_cuts_the_new_segment)
{
	make_leftovers();
	atomic_store(&no_unlinks, false);
	struct engine_segment *segment = create('n', NEW_SIZE);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	check_bytes('n', NEW_SIZE);
}
END_TEST

START_TEST(the_next_open_does_not_remove_the_new_segment)
{
	make_leftovers();
	atomic_store(&no_unlinks, false);
	(void)create('n', NEW_SIZE);
	engine_abandon(e);
	start_engine();
	check_bytes('n', NEW_SIZE);
}
END_TEST

START_TEST(nothing_is_appended_while_old_files_stay)
{
	struct engine_segment *segment;

	make_leftovers();
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(append_bytes(segment, 'n', NEW_SIZE), -EIO);
	atomic_store(&no_unlinks, false);
	ck_assert_int_eq(append_bytes(segment, 'n', NEW_SIZE), 0);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	check_bytes('n', NEW_SIZE);
}
END_TEST

static void *remove_it(void *arg)
{
	ck_assert_int_eq(engine_segment_remove(e, arg), 0);
	return nullptr;
}

static void *make_it(void *arg)
{
	(void)create('n', NEW_SIZE);
	return arg;
}

static void *make_small(void *arg)
{
	(void)create('n', 1);
	return arg;
}

START_TEST(a_slow_removal_does_not_hit_the_new_segment)
{
	pthread_t remover, maker;
	struct engine_segment *old = create('o', OLD_SIZE);

	close_gate(GATE_UNLINK);
	ck_assert_int_eq(pthread_create(&remover, nullptr, remove_it, old), 0);
	await_gate_reached();
	ck_assert_int_eq(pthread_create(&maker, nullptr, make_it, nullptr), 0);
	wait_until_others_block();
	open_gate();
	ck_assert_int_eq(pthread_join(remover, nullptr), 0);
	ck_assert_int_eq(pthread_join(maker, nullptr), 0);
	engine_abandon(e);
	start_engine();
	check_bytes('n', NEW_SIZE);
}
END_TEST

static void *seal_it(void *arg)
{
	(void)engine_seal(e, arg, nullptr);
	return nullptr;
}

START_TEST(a_seal_under_way_leaves_no_table_of_a_removed_segment)
{
	pthread_t sealer, remover;
	struct engine_segment *old = create('o', OLD_SIZE);

	close_gate(GATE_MKDIR);
	ck_assert_int_eq(pthread_create(&sealer, nullptr, seal_it, old), 0);
	await_gate_reached();
	ck_assert_int_eq(pthread_create(&remover, nullptr, remove_it, old), 0);
	wait_until_others_block();
	open_gate();
	ck_assert_int_eq(pthread_join(sealer, nullptr), 0);
	ck_assert_int_eq(pthread_join(remover, nullptr), 0);
	struct engine_segment *segment = create('n', NEW_SIZE);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	check_bytes('n', NEW_SIZE);
}
END_TEST

/* A deleted file takes its space until the last descriptor is closed. */
START_TEST(removal_frees_the_space_of_recently_read_files)
{
	struct engine_stats before, after;
	struct engine_segment *segment = create('o', NEW_SIZE);

	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	check_bytes('o', NEW_SIZE);
	background_stop(
		e); /* Otherwise the background thread might preallocate space for roots meanwhile. */
	engine_stats(e, &before);
	ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	engine_stats(e, &after);
	ck_assert_uint_ge(after.disk_available, before.disk_available + NEW_SIZE);
}
END_TEST

static int read_import(void *, void *data, size_t size, uint64_t)
{
	memset(data, 'i', size);
	return 0;
}

/*
 * The catalogue records a first part before its file is created, which may fail. _i == 1: the part
 * of an import.
 */
START_TEST(a_first_part_that_could_not_be_made_leaves_no_record)
{
	struct engine_segment *segment;

	atomic_store(&no_directories, true);
	for (int attempt = 0; attempt < 2; attempt++) {
		if (_i) {
			ck_assert_int_eq(engine_import_from(e, &uuid, OLD_SIZE, read_import,
							    nullptr, nullptr),
					 -ENOSPC);
			continue;
		}
		ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
		ck_assert_int_eq(append_bytes(segment, 'o', OLD_SIZE), -ENOSPC);
		engine_segment_forget(e, segment);
	}
	atomic_store(&no_directories, false);
	(void)create('n', NEW_SIZE);
	engine_abandon(e);
	start_engine();
	check_bytes('n', NEW_SIZE);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	start_engine();
	check_bytes('n', NEW_SIZE);
}
END_TEST

static int read_and_remove(void *arg, void *data, size_t size, uint64_t offset)
{
	if (offset)
		ck_assert_int_eq(engine_segment_remove(e, engine_segment_find(e, &uuid)), 0);
	return read_import(arg, data, size, offset);
}

START_TEST(an_import_whose_segment_is_removed_ends)
{
	const uint64_t size = (uint64_t)2 << 20; /* it comes in pieces of 1 MiB */

	ck_assert_int_eq(engine_import_from(e, &uuid, size, read_and_remove, nullptr, nullptr),
			 -ENOENT);
	ck_assert_ptr_null(engine_segment_find(e, &uuid));
	(void)create('n', NEW_SIZE);
	engine_abandon(e);
	start_engine();
	check_bytes('n', NEW_SIZE);
}
END_TEST

START_TEST(a_root_outlives_a_recreated_segment)
{
	struct engine_root root, current;
	struct engine_pointer pointer;
	char text[] = "atom";
	struct iovec iov = {.iov_base = text, .iov_len = 4};
	struct engine_segment *old;

	/* In the barrier of the root: not durable before it. */
	ck_assert_int_eq(engine_segment_create(e, &uuid, &old), 0);
	ck_assert_int_eq(append_bytes(old, 'o', NEW_SIZE), 0);
	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1, &pointer),
			 0);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), 0);
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	(void)create('n', OLD_SIZE);
	engine_abandon(e);
	start_engine();
	ck_assert_int_eq(engine_root_current(e, &current), 0);
	ck_assert_uint_eq(current.seq, root.seq);
}
END_TEST

static void *publish_it(void *arg)
{
	const struct engine_pointer pointer = {.segment = uuid};

	publishing = true;
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, nullptr, nullptr), 0);
	return arg;
}

/* The root speaks of the old segment, and is the newest one only when the new one has begun. */
START_TEST(a_root_in_flight_does_not_depend_on_a_recreated_segment)
{
	uint8_t frame[ENGINE_FRAME_HEADER_SIZE + 255] = {255};
	struct iovec iov = {.iov_base = frame, .iov_len = sizeof(frame)};
	pthread_t publisher, maker;
	struct engine_segment *old;

	ck_assert_int_eq(engine_segment_create(e, &uuid, &old), 0);
	ck_assert_int_eq(engine_segment_append(e, old, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	close_gate(GATE_PUBLISH);
	ck_assert_int_eq(pthread_create(&publisher, nullptr, publish_it, nullptr), 0);
	await_gate_reached();
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	ck_assert_int_eq(pthread_create(&maker, nullptr, make_small, nullptr), 0);
	wait_until_others_block();
	open_gate();
	ck_assert_int_eq(pthread_join(publisher, nullptr), 0);
	ck_assert_int_eq(pthread_join(maker, nullptr), 0);
	engine_abandon(e);
	start_engine();
	check_bytes('n', 1);
}
END_TEST

/* Removed segments stay in the table of names, which is rebuilt as it grows. */
START_TEST(a_recreated_segment_is_found_among_many)
{
	constexpr int MANY = 600;
	struct engine_segment *old;

	ck_assert_int_eq(engine_segment_create(e, &uuid, &old), 0);
	ck_assert_int_eq(append_bytes(old, 'o', OLD_SIZE), 0);
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	struct engine_segment *made_again = create('n', NEW_SIZE);
	for (uint32_t i = 0; i < MANY; i++) {
		struct engine_segment *other;
		struct uuid name = {{1}};
		memcpy(name.bytes + 8, &i, sizeof(i));
		ck_assert_int_eq(engine_segment_create(e, &name, &other), 0);
		ck_assert_ptr_eq(engine_segment_find(e, &uuid), made_again);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: removed segments");
	TCase *tcase = tcase_create("removal");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, an_old_table_never_cuts_the_new_segment);
	tcase_add_test(tcase, the_next_open_does_not_remove_the_new_segment);
	tcase_add_test(tcase, nothing_is_appended_while_old_files_stay);
	tcase_add_test(tcase, a_slow_removal_does_not_hit_the_new_segment);
	tcase_add_test(tcase, a_seal_under_way_leaves_no_table_of_a_removed_segment);
	tcase_add_test(tcase, removal_frees_the_space_of_recently_read_files);
	tcase_add_loop_test(tcase, a_first_part_that_could_not_be_made_leaves_no_record, 0, 2);
	tcase_add_test(tcase, an_import_whose_segment_is_removed_ends);
	tcase_add_test(tcase, a_root_outlives_a_recreated_segment);
	tcase_add_test(tcase, a_root_in_flight_does_not_depend_on_a_recreated_segment);
	tcase_add_test(tcase, a_recreated_segment_is_found_among_many);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
