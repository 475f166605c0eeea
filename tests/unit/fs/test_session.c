/* How a mount ends whose connection had to be ended first. */
#include <check.h>
#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "tests/lib/engine_fixture.h"

#define CONNECTIONS "/sys/fs/fuse/connections"

/* Where the mounts of this process are its own, and FUSE's connections can be ended. */
static bool can_abort(void)
{
	return access("/dev/fuse", R_OK | W_OK) == 0 && unshare(CLONE_NEWNS) == 0 &&
	       mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
	       (mount("none", CONNECTIONS, "fusectl", 0, nullptr) == 0 || errno == EBUSY);
}

static dev_t device_of(const char *path)
{
	struct stat attr;
	ck_assert_int_eq(stat(path, &attr), 0);
	return attr.st_dev;
}

/* libfuse leaves the mount point behind in that case, and any access to it gets ENOTCONN. */
START_TEST(test_an_aborted_mount_is_detached)
{
	char mountpoint[] = "/tmp/protofs-session-XXXXXX";
	const struct fs_options options = {.mountpoint = mountpoint, .store = "test"};
	struct reterr err = {};
	struct engine *engine;
	struct disk *disk;
	struct fs *fs;

	ck_assert_ptr_nonnull(mkdtemp(mountpoint));
	const dev_t before = device_of(mountpoint);
	ck_assert_int_eq(disk_memory_new(64 << 20, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	ck_assert_int_eq(fs_new(engine, &options, &err, &fs), 0);
	ck_assert_msg(fs_mount(fs, &err) == 0, "%s", err.text);
	session_abort(fs);
	ck_assert_int_eq(fs_unmount(fs, &err), 0);
	ck_assert(device_of(mountpoint) == before);
	fs_free(fs);
	ck_assert_int_eq(engine_close(engine, nullptr), 0);
	disk_free(disk);
	ck_assert_int_eq(rmdir(mountpoint), 0);
}
END_TEST

int main(void)
{
	if (!can_abort()) {
		puts("SKIP: no mounts of its own, or no " CONNECTIONS);
		return 77;
	}
	Suite *suite = suite_create("session");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_an_aborted_mount_is_detached);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
