/* A write is visible to other threads at once, also during writeback. */
#include <check.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

struct shared {
	struct tree *tree;
	uint64_t inode;
	atomic_uint_least64_t written; /* the file has at least so many bytes */
	atomic_bool end;
};

/* The number of times that a size was too small. */
static void *look(void *arg)
{
	struct shared *shared = arg;
	struct tree_attr attr;
	uintptr_t wrong = 0;

	while (!atomic_load(&shared->end)) {
		uint64_t written = atomic_load(&shared->written);
		wrong += tree_attr(shared->tree, shared->inode, &attr) < 0 || attr.size < written;
	}
	return (void *)wrong;
}

START_TEST(a_size_never_decreases)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "log", .mode = S_IFREG | 0600};
	struct shared shared = {};
	struct tree_attr attr;
	struct disk *disk;
	struct engine *engine;
	pthread_t thread;
	void *wrong;

	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	shared.tree = open_idle_tree(engine);
	ck_assert_int_eq(tree_make(shared.tree, &wanted, &attr), 0);
	shared.inode = attr.inode;

	ck_assert_int_eq(pthread_create(&thread, nullptr, look, &shared), 0);
	for (uint64_t i = 0; i < (THOROUGH ? 100000 : 10000); i++) {
		ck_assert_int_eq(tree_write(shared.tree, shared.inode, "line\n", 5, i * 5, 0), 0);
		atomic_store(&shared.written, (i + 1) * 5);
		ck_assert_int_eq(tree_flush(shared.tree), 0);
	}
	atomic_store(&shared.end, true);
	ck_assert_int_eq(pthread_join(thread, &wrong), 0);
	ck_assert_uint_eq((uintptr_t)wrong, 0);

	close_tree_and_engine(shared.tree, engine);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *threads = tcase_create("threads");
	tcase_add_test(threads, a_size_never_decreases);
	tcase_set_timeout(threads, 120);
	suite_add_tcase(suite, threads);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
