/* After a checkpoint, one corrupt page affects only the files whose data it holds. */
#include <check.h>
#include <errno.h>
#include <protofs/remote.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

constexpr int FILES = 1500;
constexpr int PIECES_MAX = 24;

/* A segment, and the file of its first part. */
struct piece {
	struct engine_segment_info info;
	char path[DISK_PATH_MAX];
};

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct piece pieces[PIECES_MAX];
static size_t piece_count;
static unsigned second_copies; /* reports of a fallback to a run's second copy */
static unsigned reports;
static struct reterr last_report;
static bool only_copy; /* of the next open_store() */

static void report(void *, const struct reterr *event)
{
	reports++;
	last_report = *event;
	second_copies += strstr(event->text, "second copy") != nullptr;
}

static void open_store(void)
{
	const struct tree_options options = {
		.no_flusher = true, .only_copy = only_copy, .report = report};

	second_copies = reports = 0;
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &options);
}

static void close_store(void)
{
	close_tree_and_engine(tree, engine);
}

static uint64_t make(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	return attr.inode;
}

static bool is_there(const char *name)
{
	struct tree_attr attr;
	return tree_lookup(tree, TREE_TOP, name, &attr) == 0;
}

static const char *name_of(unsigned number)
{
	static char name[16];
	(void)snprintf(name, sizeof(name), "%u", number);
	return name;
}

static void note_pieces(void)
{
	struct engine_segment_info info = {.number = 0};
	char uuid[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment;

	piece_count = 0;
	while ((segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, segment, &info);
		ck_assert_uint_lt(piece_count, PIECES_MAX);
		struct piece *piece = &pieces[piece_count++];
		piece->info = info;
		(void)snprintf(piece->path, sizeof(piece->path), "segments/%s/%020d",
			       uuid_format(&info.uuid, uuid), 0);
	}
}

/* The second checkpoint removes the first one's run, which older log headers name. */
static void setup(void)
{
	only_copy = false;
	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	open_store();
	for (unsigned i = 0; i < FILES; i++) {
		(void)make(name_of(i));
		if (i == FILES / 2 || i == FILES - 1)
			ck_assert_int_eq(tree_collect(tree, true), 0);
	}
	(void)make("later");
	note_pieces();
	close_store();
}

static void begin_anew(void)
{
	disk_free(disk);
	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
}

static void teardown(void)
{
	disk_free(disk);
}

static void check_checkpoint_is_there(const struct piece *piece, uint64_t offset)
{
	for (unsigned i = 0; i < FILES; i += SAMPLE_STEP)
		ck_assert_msg(is_there(name_of(i)),
			      "file %u is gone with byte %llu of %s, class %d", i,
			      (unsigned long long)offset, piece->path, piece->info.class);
}

START_TEST(any_page_of_the_log_may_be_damaged)
{
	unsigned damaged = 0;

	for (const struct piece *piece = pieces; piece < pieces + piece_count; piece++) {
		for (uint64_t at = 0;
		     piece->info.class == ENGINE_CLASS_TREE_LOG && at < piece->info.length;
		     at += ENGINE_PAGE_SIZE) {
			sim_disk_flip(disk, piece->path, at, 1);
			open_store();
			check_checkpoint_is_there(piece, at);
			ck_assert(tree_is_damaged(tree) || is_there("later"));
			damaged += tree_is_damaged(tree);
			close_store();
			sim_disk_flip(disk, piece->path, at, 1);
		}
	}
	ck_assert_uint_eq(damaged, 1); /* replay needs only the newest segment */
}
END_TEST

static int change_meanwhile(struct remote_keeper *, const struct remote_length *, size_t,
			    const struct remote_caller *, struct reterr *)
{
	if (!is_there("meanwhile"))
		(void)make("meanwhile");
	return 0;
}

/*
 * Embedded data keeps the first log segment live. Its header has no runs, and still leads to a
 * consistent but very old state.
 */
START_TEST(no_state_is_shown_that_is_older_than_the_checkpoint)
{
	static const struct remote_keeper_ops ops = {.level = "test",
						     .wait_bytes = change_meanwhile};
	static const uint8_t bytes[64 << 10];
	struct remote_keeper busy = {.ops = &ops};

	begin_anew();
	open_store();
	for (unsigned i = 0; i < FILES; i++) {
		ck_assert_int_eq(
			tree_write(tree, make(name_of(i)), bytes, i < 2 ? sizeof(bytes) : 0, 0, 0),
			0);
		ck_assert_int_eq(tree_flush(tree), 0);
		if (i == 2)
			ck_assert_int_eq(tree_checkpoint(tree, true), 0);
	}
	/* A transaction lies between the replay point and the headers, as in a busy store. */
	engine_set_keeper(engine, &busy);
	ck_assert_int_eq(tree_checkpoint(tree, true), 0);
	engine_set_keeper(engine, nullptr);
	note_pieces();
	close_store();

	for (const struct piece *piece = pieces; piece < pieces + piece_count; piece++) {
		sim_disk_flip(disk, piece->path, 0, 1);
		open_store();
		check_checkpoint_is_there(piece, 0);
		ck_assert(tree_is_damaged(tree) || is_there("meanwhile"));
		/* It precedes the two headers of the checkpoint. */
		ck_assert(piece < pieces + piece_count - 2 || is_there("meanwhile"));
		ck_assert(piece > pieces || !tree_is_damaged(tree));
		close_store();
		sim_disk_flip(disk, piece->path, 0, 1);
	}
}
END_TEST

START_TEST(any_page_of_a_run_may_be_damaged)
{
	unsigned told = 0;

	for (const struct piece *piece = pieces; piece < pieces + piece_count; piece++) {
		for (uint64_t at = 0;
		     piece->info.class == ENGINE_CLASS_TREE_RUN && at < piece->info.length;
		     at += ENGINE_PAGE_SIZE) {
			sim_disk_flip(disk, piece->path, at, 1);
			open_store();
			check_checkpoint_is_there(piece, at);
			ck_assert(!tree_is_damaged(tree) && is_there("later"));
			ck_assert_uint_le(second_copies, 1);
			told += second_copies;
			close_store();
			sim_disk_flip(disk, piece->path, at, 1);
		}
	}
	ck_assert_uint_ge(told, 3);
}
END_TEST

START_TEST(a_sweep_replaces_a_damaged_run)
{
	const struct piece *piece = pieces;

	while (piece->info.class != ENGINE_CLASS_TREE_RUN)
		piece++;
	sim_disk_flip(disk, piece->path, 0, 1);
	open_store();
	ck_assert_int_eq(tree_collect(tree, true), 0);
	ck_assert_uint_eq(second_copies, 1);
	close_store();
	open_store();
	check_checkpoint_is_there(pieces, 0);
	ck_assert_uint_eq(second_copies, 0);
	close_store();
}
END_TEST

START_TEST(a_sweep_saves_what_only_the_memory_has_of_a_damaged_log)
{
	const struct piece *newest = &pieces[piece_count - 1];

	ck_assert_int_eq(newest->info.class, ENGINE_CLASS_TREE_LOG);
	open_store();
	sim_disk_flip(disk, newest->path, 0, 1);
	if (_i)
		ck_assert_int_eq(tree_collect(tree, true), 0);
	close_store();
	open_store();
	ck_assert_int_eq(tree_is_damaged(tree), !_i);
	ck_assert_int_eq(is_there("later"), _i);
	close_store();
}
END_TEST

/* ---- The checkpoint of an unmount ---- */

START_TEST(many_unmounts_leave_few_segments)
{
	constexpr int MOUNTS = THOROUGH ? 100 : 30;

	begin_anew();
	only_copy = true;
	for (unsigned i = 0; i < MOUNTS; i++) {
		open_store();
		(void)make(name_of(i));
		close_store();
		ck_assert_uint_eq(reports, 0);
	}
	open_store();
	note_pieces(); /* at most PIECES_MAX */
	for (unsigned i = 0; i < MOUNTS; i++)
		ck_assert(is_there(name_of(i)));
	close_store();
}
END_TEST

/*
 * Cuts the power after COUNT operations of accepting a loss or closing. False: it finished first.
 */
static bool cut_short(uint64_t count, bool accepts)
{
	sim_disk_cut_after(disk, count);
	if (accepts)
		(void)tree_accept_loss(tree, nullptr);
	(void)tree_close(tree, nullptr);
	(void)engine_close(engine, nullptr);
	const bool was_cut = sim_disk_is_off(disk);
	struct disk *crashed = sim_disk_crash(disk, count);
	disk_free(disk);
	disk = crashed;
	return was_cut;
}

START_TEST(the_power_fails_during_an_unmount)
{
	bool was_cut = true;

	only_copy = true;
	for (unsigned count = 0; was_cut; count += SAMPLE_STEP) {
		begin_anew();
		open_store();
		(void)make("first");
		close_store();
		open_store();
		ck_assert_int_eq(tree_sync(tree, make("synced"), nullptr, nullptr), 0);
		was_cut = cut_short(count, false);
		open_store();
		ck_assert(!tree_is_damaged(tree) && is_there("first") && is_there("synced"));
		close_store();
	}
}
END_TEST

/* ---- Going on without the rest of a damaged log ---- */

/* The log has "before" in its first page, is damaged in its second one, and has "behind" in its third one. */
static void damage_the_middle(void)
{
	static const uint8_t bytes[ENGINE_PAGE_SIZE];

	begin_anew();
	open_store();
	const uint64_t inode = make("before");
	for (unsigned i = 0; i < 2; i++) {
		ck_assert_int_eq(tree_write(tree, inode, bytes, sizeof(bytes), 0, 0), 0);
		ck_assert_int_eq(tree_flush(tree), 0);
	}
	(void)make("behind");
	note_pieces();
	close_store();
	sim_disk_flip(disk, pieces[0].path, ENGINE_PAGE_SIZE, 1);
}

START_TEST(changes_before_a_damaged_page_count)
{
	damage_the_middle();
	open_store();
	ck_assert(tree_is_damaged(tree) && is_there("before") && !is_there("behind"));
	close_store();
}
END_TEST

START_TEST(the_power_fails_while_a_loss_is_accepted)
{
	bool was_cut = true;

	for (unsigned count = 0; was_cut; count += SAMPLE_STEP) {
		damage_the_middle();
		open_store();
		was_cut = cut_short(count, true);
		open_store();
		ck_assert(was_cut || !tree_is_damaged(tree));
		ck_assert_int_eq(tree_accept_loss(tree, nullptr), tree_is_damaged(tree));
		close_store();
		open_store();
		ck_assert(is_there("before") && !is_there("behind"));
		(void)make("writable");
		close_store();
	}
}
END_TEST

/* ---- Heads that cannot be written ---- */

START_TEST(a_checkpoint_reports_each_file_that_it_cannot_create)
{
	unsigned told = 0;

	for (uint64_t nth = 1;; nth++) {
		begin_anew();
		open_store();
		ck_assert_int_eq(tree_sync(tree, make("file"), nullptr, nullptr), 0);
		sim_disk_fail_own(disk, SIM_CREATE, nth, -EMFILE);
		const int r = tree_checkpoint(tree, true);
		const bool failed = sim_disk_failures(disk) > 0;
		sim_disk_fail_own(disk, SIM_CREATE, 0, 0);
		ck_assert_uint_le(reports, r == 0);
		told += reports && last_report.code == -EMFILE &&
			strstr(last_report.text, "second record");
		(void)make("more");
		close_store();
		if (!failed)
			break;
	}
	ck_assert_uint_gt(told, 0);
}
END_TEST

START_TEST(a_new_leader_reports_that_it_cannot_start_its_log)
{
	const struct tree_options options = {.no_flusher = true, .member = true, .report = report};

	engine = open_engine(disk, nullptr);
	sim_disk_fail_own(disk, SIM_CREATE, 1, -EMFILE);
	tree = open_tree(engine, &options);
	ck_assert_uint_eq(reports, 1);
	ck_assert_ptr_nonnull(strstr(last_report.text, strerror(EMFILE)));
	(void)make("more");
	close_store();
}
END_TEST

/* ---- Data in a part that is still open ---- */

constexpr int LONG_SIZE = 3 * (1 << 20) + 1000;
constexpr int PIECE = 512 << 10;
constexpr int ROT = 1 << 20;

static uint8_t long_bytes[LONG_SIZE];

/* Writes the file "long" in several commits. Returns the path of the part with its data. */
static const char *write_long(uint64_t inode)
{
	for (size_t i = 0; i < LONG_SIZE; i++)
		long_bytes[i] = (uint8_t)(i * 7 + i / 251);
	for (size_t at = 0; at < LONG_SIZE; at += PIECE) {
		const size_t size = LONG_SIZE - at < PIECE ? LONG_SIZE - at : PIECE;
		ck_assert_int_eq(tree_write(tree, inode, long_bytes + at, size, at, 0), 0);
		ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	}
	note_pieces();
	const struct piece *piece = pieces;
	while (piece < pieces + piece_count - 1 && piece->info.class != ENGINE_CLASS_TREE_DATA)
		piece++;
	ck_assert_int_eq(piece->info.class, ENGINE_CLASS_TREE_DATA);
	return piece->path;
}

/* Counts the unreadable pages of 4 KiB, and verifies the others. */
static unsigned count_unreadable(uint64_t inode)
{
	uint8_t page[4096];
	unsigned count = 0;
	size_t got;

	for (size_t at = 0; at < LONG_SIZE; at += sizeof(page)) {
		if (tree_read(tree, inode, page, sizeof(page), at, &got) < 0)
			count++;
		else
			ck_assert(got > 0 && memcmp(page, long_bytes + at, got) == 0);
	}
	return count;
}

START_TEST(corruption_before_the_seal_costs_one_page)
{
	open_store();
	const uint64_t inode = make("long");
	sim_disk_flip(disk, write_long(inode), _i ? ROT : 0, 1);
	close_store();

	open_store();
	ck_assert(!tree_is_damaged(tree));
	const unsigned unreadable = count_unreadable(inode);
	ck_assert(unreadable > 0 && unreadable <= ENGINE_PAGE_SIZE / 4096 + 1);
	(void)make("more");
	close_store();
}
END_TEST

/*
 * A repair has given up data that a run references, and a later transaction repeats the extents.
 */
START_TEST(changes_count_though_their_file_has_lost_bytes)
{
	struct engine_fsck_result result;
	struct tree_attr attr;

	open_store();
	const uint64_t inode = make("long");
	const char *path = write_long(inode);
	ck_assert_int_eq(tree_checkpoint(tree, true), 0);
	struct disk *crashed = sim_disk_crash(disk, 1);
	close_store();
	disk_free(disk);
	disk = crashed;
	sim_disk_flip(disk, path, 0, 1);
	ck_assert_int_eq(
		engine_fsck(disk, &(struct engine_fsck_options){.repair = true}, &result, nullptr),
		0);

	open_store();
	ck_assert_uint_gt(count_unreadable(inode), 0);
	ck_assert_int_eq(
		tree_set(tree, inode, TREE_SET_MODE, &(struct tree_attr){.mode = 0644}, &attr), 0);
	ck_assert_int_eq(tree_sync(tree, make("synced"), nullptr, nullptr), 0);
	close_store();
	open_store();
	ck_assert(is_there("synced"));
	ck_assert_uint_gt(count_unreadable(inode), 0);
	close_store();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("damage");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, any_page_of_the_log_may_be_damaged);
	tcase_add_test(tcase, any_page_of_a_run_may_be_damaged);
	tcase_add_test(tcase, a_sweep_replaces_a_damaged_run);
	tcase_add_test(tcase, no_state_is_shown_that_is_older_than_the_checkpoint);
	tcase_add_loop_test(tcase, corruption_before_the_seal_costs_one_page, 0, 2);
	tcase_add_test(tcase, changes_count_though_their_file_has_lost_bytes);
	tcase_add_loop_test(tcase, a_sweep_saves_what_only_the_memory_has_of_a_damaged_log, 0, 2);
	tcase_add_test(tcase, many_unmounts_leave_few_segments);
	tcase_add_test(tcase, the_power_fails_during_an_unmount);
	tcase_add_test(tcase, changes_before_a_damaged_page_count);
	tcase_add_test(tcase, the_power_fails_while_a_loss_is_accepted);
	tcase_add_test(tcase, a_checkpoint_reports_each_file_that_it_cannot_create);
	tcase_add_test(tcase, a_new_leader_reports_that_it_cannot_start_its_log);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
