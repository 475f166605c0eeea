/*
 * A rename over space_root has two parts, publishing the root and removing the old name; the root
 * decides the result.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "codec/root_json.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/space/space.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/sim/sim_disk.h"

static const char from[] = "new_root";

static struct fs *open_fs(struct engine *engine)
{
	const struct fs_options options = {.mountpoint = "/nonexistent", .store = "test"};
	struct fs *fs;
	ck_assert_int_eq(fs_new(engine, &options, nullptr, &fs), 0);
	return fs;
}

/* An auxiliary file that points at an atom. The next transaction must allocate space. */
static void make_root_file(struct disk *disk)
{
	const struct tree_new wanted = {.parent = TREE_SPACE, .name = from, .mode = S_IFREG | 0600};
	const struct iovec iov = {.iov_base = (char[]){"atom"}, .iov_len = 4};
	struct buf text = {.max = 1000};
	struct engine *engine = open_engine(disk, nullptr);
	struct fs *fs = open_fs(engine);
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	struct engine_pointer pointer;
	struct tree_attr attr;

	ck_assert_int_eq(
		engine_append(engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1, &pointer), 0);
	ck_assert_int_eq(root_json_print(&pointer, &text), 0);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	ck_assert_int_eq(tree_write(tree, attr.inode, text.data, text.size, 0, 0), 0);
	buf_done(&text);
	fs_free(fs);
	ck_assert_int_eq(engine_close(engine, nullptr), 0);
}

START_TEST(a_root_is_published_though_its_old_name_stays)
{
	struct disk *disk = sim_disk_new(1);
	struct engine_root root;
	struct tree_attr attr;

	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	make_root_file(disk);
	struct engine *engine = open_engine(disk, nullptr);
	struct fs *fs = open_fs(engine);

	/* So full that it stays full when the engine's threads give a spare file back. */
	sim_disk_set_space(disk, 0);
	/* There is no request that an interrupt could answer. */
	struct fs_request request = {
		.fs = fs, .engine = engine, .id = NODE_SPACE, .wait.state = INTERRUPT_ANSWERED};
	ck_assert_int_eq(fs->fixed[NODE_SPACE].view->rename(&request, from, "space_root", 0), 0);
	ck_assert_int_eq(engine_root_current(engine, &root), 0);
	ck_assert_uint_eq(root.seq, 1);

	ck_assert_int_eq(tree_lookup(fs_state(fs, FS_MODULE_TREE), TREE_SPACE, from, &attr), 0);
	struct buf errors = {.max = 100000};
	ck_assert_int_eq(fs_errors_text(fs, &errors), 0);
	ck_assert_int_eq(buf_append(&errors, "", 1), 0);
	ck_assert_ptr_nonnull(strstr((const char *)errors.data, from));
	buf_done(&errors);

	sim_disk_set_space(disk, UINT64_MAX);
	fs_free(fs);
	ck_assert_int_eq(engine_close(engine, nullptr), 0);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("fs: space_root");
	TCase *tcase = tcase_create("rename");

	tcase_add_test(tcase, a_root_is_published_though_its_old_name_stays);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
