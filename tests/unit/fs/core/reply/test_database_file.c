/* Which open files count as a database's, also when the disk fails. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "fs/core/reply/database_file.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;

static void open_store(void)
{
	const struct tree_options options = {.no_flusher = true, .only_copy = true};

	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &options);
}

static void close_store(void)
{
	close_tree_and_engine(tree, engine);
}

static void setup(void)
{
	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	open_store();
}

static void teardown(void)
{
	sim_disk_fail(disk, SIM_READ, 0, 0, false);
	close_store();
	disk_free(disk);
}

/* Afterwards nothing of the tree is in memory, and no read of the disk works. */
static void break_disk(void)
{
	close_store();
	open_store();
	sim_disk_fail(disk, SIM_READ, 1, -EIO, true);
}

static uint64_t make(const char *name, uint32_t type)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = type | 0700};
	struct tree_attr attr;

	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	return attr.inode;
}

/* A file of SIZE bytes: HEAD, and then zeros. */
static uint64_t make_file(const char *name, const char *head, size_t size)
{
	const uint64_t inode = make(name, S_IFREG);
	char *bytes = calloc(1, size);

	ck_assert_ptr_nonnull(bytes);
	memcpy(bytes, head, strlen(head) + 1);
	ck_assert_int_eq(tree_write(tree, inode, bytes, size, 0, 0), 0);
	free(bytes);
	return inode;
}

static const struct {
	const char *head;
	size_t size;
	int flags;
	enum database_kind kind;
} files[] = {
	{"SQLite format 3", 512, O_RDONLY, DATABASE_SQLITE},
	{"SQLite format 3", 8192, O_RDWR, DATABASE_SQLITE},
	{"SQLite format 3 is the topic of this text", 512, O_RDWR, DATABASE_NONE},
	{"pages", 4096, O_RDWR, DATABASE_OTHER},
	{"a pid", 4095, O_RDWR, DATABASE_NONE},
	{"a log", 8192, O_RDWR | O_APPEND, DATABASE_NONE},
	{"a copy", 8192, O_WRONLY, DATABASE_NONE},
	{"a book", 8192, O_RDONLY, DATABASE_NONE},
};

START_TEST(first_bytes_size_and_flags_decide)
{
	const uint64_t inode = make_file("file", files[_i].head, files[_i].size);

	ck_assert_int_eq(database_kind_of(tree, inode, files[_i].flags), files[_i].kind);
}
END_TEST

START_TEST(a_directory_and_a_lost_file_are_no_databases)
{
	const uint64_t inode = make("directory", S_IFDIR);

	ck_assert_int_eq(database_kind_of(tree, inode, O_RDONLY), DATABASE_NONE);
	ck_assert_int_eq(database_kind_of(tree, inode + 1000, O_RDWR), DATABASE_NONE);
}
END_TEST

START_TEST(an_unreadable_file_counts_as_sqlite)
{
	/* The bytes of a tiny file would be read with the log. */
	const uint64_t inode = make_file("file", "a book", 1 << 20);

	break_disk();
	ck_assert_int_eq(database_kind_of(tree, inode, O_RDONLY), DATABASE_SQLITE);
}
END_TEST

struct seen {
	unsigned count;
	uint64_t inode_sum, wal_index;
	int result;
};

static int note(void *arg, uint64_t inode, bool is_wal_index)
{
	struct seen *seen = arg;

	seen->count++;
	seen->inode_sum += inode;
	if (is_wal_index)
		seen->wal_index = inode;
	return seen->result;
}

START_TEST(side_files_are_found_by_their_names)
{
	const uint64_t index = make("my-app.db-shm", S_IFREG), wal = make("my-app.db-wal", S_IFREG),
		       journal = make("other-journal", S_IFREG);
	struct seen seen = {}, refusing = {.result = -ENOMEM};

	make("travel-journal", S_IFDIR);
	make("db-wal.old", S_IFREG);
	make("wal", S_IFREG);
	ck_assert_int_eq(database_side_files(tree, note, &seen), 0);
	ck_assert_uint_eq(seen.count, 3);
	ck_assert_uint_eq(seen.inode_sum, index + wal + journal);
	ck_assert_uint_eq(seen.wal_index, index);

	ck_assert_int_eq(database_side_files(tree, note, &refusing), -ENOMEM);
	ck_assert_uint_eq(refusing.count, 1);
}
END_TEST

START_TEST(names_that_cannot_be_read_are_an_error)
{
	struct seen seen = {};
	char name[32];

	for (unsigned i = 0; i < 3000; i++) { /* more than a tree reads when it opens */
		(void)snprintf(name, sizeof(name), "%u-wal", i);
		make(name, S_IFREG);
	}
	break_disk();
	ck_assert_int_eq(database_side_files(tree, note, &seen), -EIO);
}
END_TEST

#define JOURNAL_MAGIC "\xd9\xd5\x05\xf9\x20\xa1\x63\xd7"

static const struct {
	const char *name, *head;
	size_t size;
	bool commits;
} journals[] = {
	{"my-app.db-journal", JOURNAL_MAGIC, 512, true},
	{"unsynced-journal", JOURNAL_MAGIC "\xff\xff\xff\xff", 512, false},
	{"rolled-back-journal", "", 512, false},
	{"short-journal", JOURNAL_MAGIC, 11, false},
	{"db-journal.old", JOURNAL_MAGIC, 512, false},
	{"journal", JOURNAL_MAGIC, 512, false},
	{"db-mj01ABEF9C3", "/db-journal", 12, true},
	{"db-mj01ABEF9C3.old", "/db-journal", 12, false},
	{"camera-mjpeg.video", "", 512, false},
};

START_TEST(name_and_header_tell_a_synced_journal)
{
	make_file(journals[_i].name, journals[_i].head, journals[_i].size);
	ck_assert(database_commits_by_unlink(tree, TREE_TOP, journals[_i].name) ==
		  journals[_i].commits);
}
END_TEST

START_TEST(an_unreadable_journal_counts_as_synced)
{
	make_file("db-journal", "text", 1 << 20);
	make("pipe-journal", S_IFIFO);
	ck_assert(!database_commits_by_unlink(tree, TREE_TOP, "pipe-journal"));
	ck_assert(!database_commits_by_unlink(tree, TREE_TOP, "missing-journal"));
	break_disk();
	ck_assert(database_commits_by_unlink(tree, TREE_TOP, "db-journal"));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("fs: database_file");
	TCase *tcase = tcase_create("all");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, first_bytes_size_and_flags_decide, 0, ARRAY_SIZE(files));
	tcase_add_test(tcase, a_directory_and_a_lost_file_are_no_databases);
	tcase_add_test(tcase, an_unreadable_file_counts_as_sqlite);
	tcase_add_test(tcase, side_files_are_found_by_their_names);
	tcase_add_test(tcase, names_that_cannot_be_read_are_an_error);
	tcase_add_loop_test(tcase, name_and_header_tell_a_synced_journal, 0, ARRAY_SIZE(journals));
	tcase_add_test(tcase, an_unreadable_journal_counts_as_synced);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
