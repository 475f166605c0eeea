/* A failed read or listing is an error, never an absent atom, an empty list or a guessed class. */
#include <check.h>
#include <errno.h>

#include "engine/engine.h"
#include "engine/meta/catalogue.h"
#include "engine/part/list.h"
#include "engine/part/sealed.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/sim/sim_disk.h"

/* The second header lies just before a chunk boundary, and the third after it. */
constexpr int ATOMS = 8;
constexpr int PAYLOAD = ENGINE_PAGE_SIZE - 100;

static const struct engine_options read_only = {.read_only = true};
static struct disk *disk;
static struct engine *e;
static struct engine_pointer atoms[ATOMS];

static void setup(void)
{
	static uint8_t payload[PAYLOAD];
	const struct iovec iov = {.iov_base = payload, .iov_len = PAYLOAD};
	const struct engine_format_options format = {.block_size = ENGINE_BLOCK_SIZE_MIN};

	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	e = open_engine(disk, nullptr);
	for (unsigned i = 0; i < ATOMS; i++)
		ck_assert_int_eq(engine_append(e, ENGINE_CLASS_META, ENGINE_FORMAT_SMALL_FILE, &iov,
					       1, &atoms[i]),
				 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	engine_abandon(e);
	e = nullptr;
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
}

START_TEST(corrupt_header_in_an_unsealed_part)
{
	struct engine_frame frames[ATOMS];
	char path[DISK_PATH_MAX];
	size_t count;

	e = open_engine(disk, &read_only);
	struct engine_segment *segment = engine_segment_find(e, &atoms[0].segment);
	part_path(PART_DATA, &atoms[0].segment, 0, path);
	sim_disk_flip(disk, path, atoms[2].offset, 1);

	ck_assert_int_eq(engine_frames(e, segment, 0, frames, ATOMS, &count), -EBADMSG);
	ck_assert_int_eq(engine_frame_at(e, segment, atoms[2].offset, frames), -EBADMSG);
	ck_assert_int_eq(engine_frame_at(e, segment, atoms[1].offset, frames), 0);
	ck_assert_int_eq(engine_frame_at(e, segment, atoms[3].offset, frames), 0);
}
END_TEST

/* ext4 and XFS return EBADMSG for a directory whose checksum is wrong. */
START_TEST(failed_listing_of_uncatalogued_segments)
{
	ck_assert_int_eq(disk_unlink(disk, CATALOGUE_MIRROR_PATH), 0);
	ck_assert_int_eq(disk_unlink(disk, CATALOGUE_PATH), 0);
	sim_disk_fail(disk, SIM_LIST, 1, -EBADMSG, false);
	ck_assert_int_eq(engine_open(disk, &read_only, nullptr, &e), -EBADMSG);
	e = open_engine(disk, &read_only);
	ck_assert_ptr_nonnull(engine_segment_find(e, &atoms[0].segment));
}
END_TEST

START_TEST(failed_read_of_a_class)
{
	sim_disk_fail(disk, _i ? SIM_READ : SIM_OPEN, 1, -ENOMEM, false);
	ck_assert_int_eq(part_list_class(disk, &atoms[0].segment), -ENOMEM);
	ck_assert_int_eq(part_list_class(disk, &atoms[0].segment), ENGINE_CLASS_META);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("read_errors");
	TCase *tests = tcase_create("all");
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_test(tests, corrupt_header_in_an_unsealed_part);
	tcase_add_test(tests, failed_listing_of_uncatalogued_segments);
	tcase_add_loop_test(tests, failed_read_of_a_class, 0, 2);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
