/* A tree with a journal on a simulated disk, and the processes that change it. Only the test moves the clock. */
#ifndef PROTOFS_TESTS_UNIT_TREE_JOURNAL_WORLD_H
#define PROTOFS_TESTS_UNIT_TREE_JOURNAL_WORLD_H

#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/check/check.h"
#include "tree/core.h"
#include "tree/journal/journal.h"
#include "tree/snapshot/undo.h"

constexpr int MIB = 1 << 20;
constexpr int DISK_SIZE = 128 * MIB;
constexpr uint64_t HOUR_MS = 3600000;
constexpr int PAUSE_MS = 3 * AUTHOR_STEP_MS; /* after this, no process or file counts as busy */
constexpr uint32_t FIRST_UID = 1000;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct fake_clock fake;

/* Later changes belong to PROCESS, whose user is FIRST_UID + PROCESS. */
static inline void act_as(uint32_t process)
{
	static uint8_t bytes[AUTHOR_SIZE_MAX];
	const struct author author = {.id = {100 + process, process, FIRST_UID + process},
				      .count = 1,
				      .chain = {{.pid = process, .name = "program"}}};

	tree_journal_begin(tree, (struct slice){bytes, author_store(&author, bytes)});
}

static inline void start_tree(void)
{
	tree = open_tree(engine, &(struct tree_options){.no_flusher = true, .clock = &fake.clock});
	tree_undo_enable(tree);
	tree_journal_enable(tree, true);
	act_as(1);
}

static inline void print_finding(void *, const char *pass, const char *text)
{
	(void)fprintf(stderr, "%s: %s\n", pass, text);
}

static inline void check_consistency(void)
{
	uint64_t problems;

	OK(tree_check(tree, print_finding, nullptr, &problems));
	ck_assert_uint_eq(problems, 0);
}

static inline void set_up(void)
{
	fake_clock_init(&fake);
	/* Entries and victims get their times from the system, as inodes do. */
	fake_clock_set_wall_ns(&fake, (uint64_t)inode_now_ns());
	disk = sim_disk_new(1);
	sim_disk_set_space(disk, DISK_SIZE);
	OK(engine_format(disk, nullptr, nullptr));
	engine = open_engine(disk, nullptr);
	start_tree();
}

static inline void tear_down(void)
{
	tree_journal_end();
	check_consistency();
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static inline void remount(void)
{
	OK(tree_close(tree, nullptr));
	start_tree();
}

static inline void rest(void)
{
	fake_clock_advance_ms(&fake, PAUSE_MS);
}

/* ---- Files ----------------------------------------------------------------------------------- */

/* Writes SIZE bytes of VALUE. */
static inline int fill(uint64_t inode, uint64_t offset, size_t size, uint8_t value)
{
	static uint8_t data[MIB];
	int r = 0;

	memset(data, value, min_u64(size, MIB));
	for (size_t at = 0; r == 0 && at < size; at += MIB)
		r = tree_write(tree, inode, data, min_u64(size - at, MIB), offset + at, 0);
	return r;
}

static inline uint64_t make(uint64_t parent, const char *name, uint32_t mode)
{
	struct tree_attr attr;

	OK(tree_make(tree, &(struct tree_new){.parent = parent, .name = name, .mode = mode},
		     &attr));
	return attr.inode;
}

/* A file of ones in the top directory. */
static inline uint64_t create(const char *name, size_t size)
{
	const uint64_t inode = make(TREE_TOP, name, S_IFREG | 0644);

	OK(fill(inode, 0, size, 1));
	return inode;
}

static inline uint64_t create_old(const char *name, size_t size)
{
	const uint64_t inode = create(name, size);

	rest();
	return inode;
}

static inline void set(uint64_t inode, unsigned what, struct tree_attr attr)
{
	OK(tree_set(tree, inode, what, &attr, &attr));
}

static inline void truncate_to(uint64_t inode, uint64_t size)
{
	set(inode, TREE_SET_SIZE, (struct tree_attr){.size = size});
}

static inline bool exists(uint64_t inode)
{
	struct tree_attr attr;

	const int r = tree_attr(tree, inode, &attr);
	ck_assert(r == 0 || r == -ESTALE);
	return r == 0;
}

/* Whether INODE consists of SIZE bytes of VALUE. */
static inline bool holds(uint64_t inode, size_t size, uint8_t value)
{
	static uint8_t data[MIB];
	size_t total = 0;

	for (size_t count = MIB; count == MIB; total += count) {
		OK(tree_read(tree, inode, data, MIB, total, &count));
		if (count > 0 && (data[0] != value || memcmp(data, data + 1, count - 1) != 0))
			return false;
	}
	return total == size;
}

/* ---- Entries --------------------------------------------------------------------------------- */

static inline struct journal_state state(void)
{
	struct journal_state state;

	OK(tree_journal_state(tree, &state));
	return state;
}

/* It is valid until the next call. */
static inline struct journal_entry entry_at(uint64_t number)
{
	static struct buf value = {.max = ITEM_VALUE_MAX};
	struct journal_entry entry;

	OK(tree_journal_get(tree, number, &value, &entry));
	return entry;
}

static inline struct journal_entry newest(void)
{
	return entry_at(state().newest.number);
}

static inline int run_suite(const char *name, TCase *tests)
{
	Suite *suite = suite_create(name);

	tcase_set_timeout(tests, 240);
	tcase_add_checked_fixture(tests, set_up, tear_down);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}

#endif
