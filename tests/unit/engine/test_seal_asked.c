/*
 * A caller requests a seal while a background attempt is failing, and must get an accurate result. The disk blocks that
 * attempt until the caller waits.
 */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/wait.h"

/*
 * A part has 4 MiB. The thread that requests the seal wakes up after the other one has failed, and
 * sees the state that it left. The test cannot choose which gets the lock first, but it is nearly
 * always the running one.
 */
constexpr int BLOCK = 64 << 10;
constexpr int PART = 64 * BLOCK;
constexpr int SIZE = PART + (2 << 20);
constexpr int ROUNDS = 5;

static struct disk *disk;
static const struct disk_ops *memory_ops;
static struct disk_ops hooked_ops;
static struct engine *e;
static struct uuid uuid;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static bool held; /* the background seals, or has; under lock */

/* Whether all bytes are there and their last part has ended: nothing comes before the seal any more. */
static bool is_asked_for(void)
{
	struct engine_segment *segment = engine_segment_find(e, &uuid);

	segment_lock(segment);
	bool asked = !segment_latched(segment, SEGMENT_IMPORTING) && !segment->open_part;
	segment_unlock(segment);
	return asked;
}

/* The first table of a segment cannot have its name. */
static int hooked_rename(struct disk *d, const char *from, const char *to)
{
	(void)pthread_mutex_lock(&lock);
	bool is_first = !held && strncmp(to, "sealed/", 7) == 0;
	held |= is_first;
	(void)pthread_cond_broadcast(&changed);
	(void)pthread_mutex_unlock(&lock);
	if (!is_first)
		return memory_ops->rename(d, from, to);
	while (!is_asked_for())
		poll_pause();
	return -EIO;
}

/* The last MiB comes when the background seals the first part. */
static int read_source(void *, void *data, size_t size, uint64_t offset)
{
	memset(data, (int)(offset >> 20) + 1, size);
	(void)pthread_mutex_lock(&lock);
	while (offset + size == SIZE && !held)
		(void)pthread_cond_wait(&changed, &lock);
	(void)pthread_mutex_unlock(&lock);
	return 0;
}

static void setup(void)
{
	const struct engine_format_options format = {.block_size = BLOCK};

	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 30, &disk), 0);
	memory_ops = disk->ops;
	hooked_ops = *memory_ops;
	hooked_ops.rename = hooked_rename;
	disk->ops = &hooked_ops;
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	e = open_engine(disk, nullptr);
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
}

START_TEST(an_import_is_done_when_the_catalogue_says_so)
{
	for (unsigned i = 0; i < ROUNDS; i++) {
		struct engine_segment_info info;
		struct reterr err = {};

		held = false;
		ck_assert_int_eq(uuid_random(&uuid), 0);
		int r = engine_import_from(e, &uuid, SIZE, read_source, nullptr, &err);
		ck_assert_msg(r == 0, "round %u: %d %s", i, r, err.text);
		engine_abandon(e);
		e = open_engine(disk, nullptr);
		struct engine_segment *segment = engine_segment_find(e, &uuid);
		ck_assert_msg(segment != nullptr, "round %u: what was imported is gone", i);
		engine_segment_info(e, segment, &info);
		ck_assert_int_eq(info.state, ENGINE_SEGMENT_SEALED);
		ck_assert_uint_eq(info.length, SIZE);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: seal that is asked for");
	TCase *tcase = tcase_create("race");

	tcase_set_timeout(tcase, 20);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, an_import_is_done_when_the_catalogue_says_so);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
