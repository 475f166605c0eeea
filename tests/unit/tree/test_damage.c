/* No single damaged page takes the files that a checkpoint has seen, but for those whose bytes it holds. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim_disk.h"
#include "tree/tree.h"

enum { FILES = 1500, PIECES_MAX = 16 };

/* A segment of the log, or a run. */
struct piece {
	struct engine_segment_info info;
	char path[DISK_PATH_MAX];
};

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct piece pieces[PIECES_MAX];
static size_t piece_count;
static unsigned second_copies; /* reports that one was read */

static void report(void *arg, const struct reterr *event)
{
	(void)arg;
	second_copies += strstr(event->text, "second copy") != NULL;
}

static void open_store(void)
{
	const struct tree_options options = {.no_flusher = true, .report = report};

	second_copies = 0;
	ck_assert_int_eq(engine_open(disk, NULL, NULL, &engine), 0);
	ck_assert_int_eq(tree_open(engine, &options, NULL, &tree), 0);
}

static void close_store(void)
{
	ck_assert_int_eq(tree_close(tree, NULL), 0);
	ck_assert_int_eq(engine_close(engine, NULL), 0);
}

static void make(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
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

	while ((segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, segment, &info);
		ck_assert_uint_lt(piece_count, PIECES_MAX);
		struct piece *piece = &pieces[piece_count++];
		piece->info = info;
		(void)snprintf(piece->path, sizeof(piece->path), "segments/%s/%020d",
			       uuid_format(&info.uuid, uuid), 0);
	}
}

/* The second checkpoint removes the run of the first, which older Heads name. */
static void setup(void)
{
	disk = sim_disk_new(1);
	piece_count = 0;
	ck_assert_int_eq(engine_format(disk, NULL, NULL), 0);
	open_store();
	for (unsigned i = 0; i < FILES; i++) {
		make(name_of(i));
		if (i == FILES / 2 || i == FILES - 1)
			ck_assert_int_eq(tree_sweep(tree, true), 0);
	}
	make("later");
	note_pieces();
	close_store();
}

static void teardown(void)
{
	disk_free(disk);
}

static void check_checkpoint_is_there(const struct piece *piece, uint64_t offset)
{
	for (unsigned i = 0; i < FILES; i++)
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
	ck_assert_uint_ge(damaged,
			  3); /* the Heads: where a mount begins, and two that name the run */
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
	for (const struct piece *piece = pieces; piece < pieces + piece_count; piece++) {
		if (piece->info.class == ENGINE_CLASS_TREE_RUN)
			sim_disk_flip(disk, piece->path, 0, 1);
	}
	open_store();
	ck_assert_int_eq(tree_sweep(tree, true), 0);
	ck_assert_uint_eq(second_copies, 1);
	close_store();
	open_store();
	check_checkpoint_is_there(pieces, 0);
	ck_assert_uint_eq(second_copies, 0);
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
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
