/*
 * Files change during checkpoints and garbage collection, and the power fails at random. Each file
 * then has the contents of one write, no older than its last sync.
 */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

constexpr int FILES = 8;
constexpr int WORDS_MAX = 30000;
constexpr int ROUNDS = THOROUGH ? 200 : 60;
constexpr int CUT_EVERY = 12;

static const struct tree_options options = {.no_flusher = true, .data_size = 200000};

struct worker {
	struct tree *tree;
	atomic_bool end;
};

/* Returns how many checkpoints and collections failed. */
static void *write_runs(void *arg)
{
	struct worker *worker = arg;
	uintptr_t failed = 0;

	for (unsigned i = 0; !atomic_load(&worker->end); i++)
		failed += (i % 3 ? tree_checkpoint(worker->tree, true)
				 : tree_collect(worker->tree, true)) < 0;
	return (void *)failed;
}

static const char *name_of(unsigned file, char *name)
{
	(void)sprintf(name, "%u", file);
	return name;
}

/* All words of a file are the number of the write that made it. */
static uint32_t read_file(struct tree *tree, unsigned file)
{
	static uint32_t words[WORDS_MAX];
	struct tree_attr attr;
	char name[16];
	size_t size;

	ck_assert_int_eq(tree_lookup(tree, TREE_TOP, name_of(file, name), &attr), 0);
	ck_assert_int_eq(tree_read(tree, attr.inode, words, sizeof(words), 0, &size), 0);
	ck_assert_uint_eq(size, attr.size);
	for (size_t i = 1; i < size / sizeof(*words); i++)
		ck_assert_uint_eq(words[i], words[0]);
	return size ? words[0] : 0;
}

static void write_file(struct tree *tree, uint64_t inode, uint32_t number)
{
	static uint32_t words[WORDS_MAX];
	size_t count = number % 3 ? WORDS_MAX : 1000;
	struct tree_attr attr = {.size = count * sizeof(*words)};

	for (size_t i = 0; i < count; i++)
		words[i] = number;
	ck_assert_int_eq(tree_set(tree, inode, TREE_SET_SIZE, &(struct tree_attr){}, &attr), 0);
	ck_assert_int_eq(tree_write(tree, inode, words, count * sizeof(*words), 0, 0), 0);
	ck_assert_int_eq(tree_flush(tree), 0);
}

static void cut_power(struct disk *disk, uint64_t seed, const uint32_t synced[FILES])
{
	struct disk *crashed = sim_disk_crash(disk, seed);
	struct engine *engine;
	struct tree *tree;

	engine = open_engine(crashed, nullptr);
	tree = open_tree(engine, &options);
	for (unsigned i = 0; i < FILES; i++) {
		uint32_t found = read_file(tree, i);
		/* 0: the file was truncated and not rewritten yet. */
		ck_assert(found == 0 || found >= synced[i]);
	}
	close_tree_and_engine(tree, engine);
	disk_free(crashed);
}

START_TEST(changes_go_on_during_checkpoints)
{
	struct disk *disk = sim_disk_new((uint64_t)_i);
	struct worker worker = {};
	uint32_t written[FILES] = {}, synced[FILES] = {};
	uint64_t inodes[FILES];
	struct engine *engine;
	struct tree_attr attr;
	pthread_t thread;
	void *failed;
	char name[16];

	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	worker.tree = open_tree(engine, &options);
	for (unsigned i = 0; i < FILES; i++) {
		const struct tree_new wanted = {
			.parent = TREE_TOP, .name = name_of(i, name), .mode = S_IFREG | 0600};
		ck_assert_int_eq(tree_make(worker.tree, &wanted, &attr), 0);
		inodes[i] = attr.inode;
	}
	ck_assert_int_eq(tree_sync(worker.tree, TREE_TOP, nullptr, nullptr), 0);
	ck_assert_int_eq(pthread_create(&thread, nullptr, write_runs, &worker), 0);
	for (uint32_t i = 1; i <= ROUNDS; i++) {
		unsigned file = i * 7 % FILES;
		write_file(worker.tree, inodes[file], i);
		written[file] = i;
		ck_assert_uint_eq(read_file(worker.tree, (i + 3) % FILES),
				  written[(i + 3) % FILES]);
		if (i % 5 == 0) {
			ck_assert_int_eq(tree_sync(worker.tree, TREE_TOP, nullptr, nullptr), 0);
			memcpy(synced, written, sizeof(synced));
		}
		if (i % CUT_EVERY == 0)
			cut_power(disk, i, synced);
	}
	atomic_store(&worker.end, true);
	ck_assert_int_eq(pthread_join(thread, &failed), 0);
	ck_assert_uint_eq((uintptr_t)failed, 0);
	for (unsigned i = 0; i < FILES; i++)
		ck_assert_uint_eq(read_file(worker.tree, i), written[i]);
	close_tree_and_engine(worker.tree, engine);
	disk_free(disk);
}
END_TEST

/* ---- Space ---------------------------------------------------------------------------------- */

constexpr int PAGE = 4096;
constexpr int PAGES = 512;
constexpr int SWEEPS = 6;

struct overwriter {
	struct tree *tree;
	uint64_t inode;
	uint32_t numbers[PAGES]; /* of the last write to each page */
	atomic_uint writes;
	atomic_uint allowed; /* the thread pauses after this many writes */
	atomic_bool end;
	int result;
};

static int write_page(struct overwriter *o, unsigned page, uint32_t number)
{
	uint32_t words[PAGE / sizeof(uint32_t)];

	for (size_t i = 0; i < ARRAY_SIZE(words); i++)
		words[i] = number;
	o->numbers[page] = number;
	return tree_write(o->tree, o->inode, words, PAGE, (uint64_t)page * PAGE, 0);
}

/* Each write copies a map with extents in old segments. Even pages are never rewritten. */
static void *overwrite(void *arg)
{
	struct overwriter *o = arg;

	while (o->result == 0 && !atomic_load(&o->end)) {
		unsigned number = atomic_load(&o->writes);
		if (number >= atomic_load(&o->allowed)) {
			(void)sched_yield();
			continue;
		}
		o->result = write_page(o, (number * 2654435761u >> 16) % PAGES | 1, number);
		if (o->result == 0)
			o->result = tree_flush(o->tree);
		atomic_store(&o->writes, number + 1);
	}
	return nullptr;
}

static struct uuid first_data_segment(struct engine *engine)
{
	struct engine_segment_info info = {.number = 0};

	while (info.class != ENGINE_CLASS_TREE_DATA)
		engine_segment_info(engine, engine_segment_next(engine, info.number), &info);
	return info.uuid;
}

/* As a database does, which never pauses. */
START_TEST(space_is_reclaimed_during_overwrites)
{
	const struct tree_options large = {.no_flusher = true, .data_size = 64 << 20};
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "0", .mode = S_IFREG | 0600};
	static struct overwriter o;
	struct disk *disk = sim_disk_new(1);
	struct engine *engine;
	struct tree_attr attr;
	pthread_t thread;

	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	o.tree = open_tree(engine, &large);
	ck_assert_int_eq(tree_make(o.tree, &wanted, &attr), 0);
	o.inode = attr.inode;
	for (unsigned i = 0; i < 3 * PAGES; i++) {
		ck_assert_int_eq(write_page(&o, i % PAGES, i), 0);
		ck_assert_int_eq(i % PAGES == PAGES - 1 ? tree_flush(o.tree) : 0, 0);
	}
	const struct uuid garbage = first_data_segment(engine);
	ck_assert_int_eq(pthread_create(&thread, nullptr, overwrite, &o), 0);
	for (unsigned i = 0; i < SWEEPS && engine_segment_find(engine, &garbage); i++) {
		atomic_store(&o.allowed, atomic_load(&o.writes) + 20000);
		ck_assert_int_eq(tree_collect(o.tree, true), 0);
	}
	atomic_store(&o.end, true);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
	ck_assert_int_eq(o.result, 0);
	ck_assert(!engine_segment_find(engine, &garbage));
	for (int mount = 0; mount < 2; mount++) {
		for (unsigned page = 0; page < PAGES; page++) {
			uint32_t word;
			size_t size;
			ck_assert_int_eq(tree_read(o.tree, o.inode, &word, sizeof(word),
						   (uint64_t)page * PAGE + 40, &size),
					 0);
			ck_assert_uint_eq(word, o.numbers[page]);
		}
		ck_assert_int_eq(tree_close(o.tree, nullptr), 0);
		ck_assert_int_eq(mount == 0 ? tree_open(engine, &large, nullptr, &o.tree) : 0, 0);
	}
	ck_assert_int_eq(engine_close(engine, nullptr), 0);
	disk_free(disk);
}
END_TEST

/*
 * A transaction copies extents of a victim while a run is written that relocates them, and so no
 * longer references the victim. The power fails before the collector rewrites that map.
 */
START_TEST(a_change_during_a_sweep_counts_after_a_cut)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "0", .mode = S_IFREG | 0600};
	static struct overwriter o;
	struct disk *disk = sim_disk_new(1);
	struct engine *engine;
	struct tree_attr attr;
	struct relocation *moves;
	uint32_t word;
	size_t size;

	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	o.tree = open_tree(engine, &options);
	ck_assert_int_eq(tree_make(o.tree, &wanted, &attr), 0);
	o.inode = attr.inode;
	for (unsigned page = 0; page < CHUNK_PAGES; page++)
		ck_assert_int_eq(write_page(&o, page, page), 0);
	ck_assert_int_eq(tree_sync(o.tree, o.inode, nullptr, nullptr), 0);
	o.tree->log->data->victim = true;
	ck_assert_int_eq(data_segment_end(o.tree->log), 0);

	/* A failed checkpoint leaves its memtable frozen, so the next write comes after it. */
	sim_disk_fail_own(disk, SIM_MKDIR, 1, -ENOSPC);
	mutex_lock(&o.tree->gc->lock);
	ck_assert_int_lt(checkpoint(o.tree->gc, true, nullptr), 0);
	mutex_unlock(&o.tree->gc->lock);
	ck_assert_ptr_nonnull(o.tree->index->frozen);
	ck_assert_int_eq(write_page(&o, 1, 1000), 0);
	ck_assert_int_eq(tree_sync(o.tree, o.inode, nullptr, nullptr), 0);
	ck_assert_int_eq(relocation_new(o.tree->gc, &(struct goal){}, &moves), 0);
	mutex_lock(&o.tree->gc->lock);
	ck_assert_int_eq(checkpoint(o.tree->gc, true, moves), 0);
	mutex_unlock(&o.tree->gc->lock);
	relocation_free(moves);

	struct disk *crashed = sim_disk_crash(disk, 1);
	close_tree_and_engine(o.tree, engine);
	engine = open_engine(crashed, nullptr);
	o.tree = open_tree(engine, &options);
	for (unsigned page = 0; page < CHUNK_PAGES; page++) {
		ck_assert_int_eq(tree_read(o.tree, o.inode, &word, sizeof(word),
					   (uint64_t)page * PAGE, &size),
				 0);
		ck_assert_uint_eq(word, o.numbers[page]);
	}
	close_tree_and_engine(o.tree, engine);
	disk_free(crashed);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("meanwhile");
	TCase *tests = tcase_create("meanwhile");
	tcase_set_timeout(tests, 120);
	tcase_add_loop_test(tests, changes_go_on_during_checkpoints, 1, THOROUGH ? 4 : 2);
	tcase_add_test(tests, space_is_reclaimed_during_overwrites);
	tcase_add_test(tests, a_change_during_a_sweep_counts_after_a_cut);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
