/* Lines of /proc/self/mountinfo. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/sysmacros.h>

#include "base/attr.h"
#include "process/mountinfo.h"

static const struct {
	const char *line;
	int result;
	const char *mountpoint, *source;
	uid_t user;
} lines[] = {
	{"36 35 0:40 / /mnt rw,nosuid,nodev - fuse.protofs /srv/store rw,user_id=0\n", 0, "/mnt",
	 "/srv/store", 0},
	{"36 35 0:40 / /mnt rw,user_id=0 - fuse.protofs /user_id=0 rw,user_id=65534,group_id=0\n",
	 0, "/mnt", "/user_id=0", 65534},
	{"36 35 0:40 / /mnt rw shared:1 master:2 - fuse.protofs /srv/store rw\n", 0, "/mnt",
	 "/srv/store", MOUNTINFO_NO_USER},
	{"36 35 0:40 / /a\\040b\\134c rw - fuse.protofs /s\\011t rw\n", 0, "/a b\\c", "/s\tt",
	 MOUNTINFO_NO_USER},
	{"36 35 0:40 / /a\\04 rw - fuse.protofs mem: rw\n", 0, "/a\\04", "mem:", MOUNTINFO_NO_USER},
	{"36 35 0:40 / /- rw - fuse.protofs - rw\n", 0, "/-", "-", MOUNTINFO_NO_USER},
	{"36 35 98:0 / / rw - ext4 /dev/vda rw\n", -ENOENT, nullptr, nullptr, 0},
	{"36 35 0:40 / /mnt rw - fuse.protofs2 /srv/store rw\n", -ENOENT, nullptr, nullptr, 0},
	{"36 35 0:40 / /mnt rw - fuse.protofs\n", -EINVAL, nullptr, nullptr, 0},
	{"36 35 0:40 / /mnt rw -\n", -EINVAL, nullptr, nullptr, 0},
	{"36 35 0:40 / /mnt rw\n", -EINVAL, nullptr, nullptr, 0},
	{"- fuse.protofs /srv/store rw\n", -EINVAL, nullptr, nullptr, 0},
	{"\n", -EINVAL, nullptr, nullptr, 0},
	{"", -EINVAL, nullptr, nullptr, 0},
};

static int search(char *table, struct mountinfo_query query, struct mountinfo *ret)
{
	FILE *file = fmemopen(table, strlen(table), "r");

	ck_assert_ptr_nonnull(file);
	int r = mountinfo_search(file, &query, ret);
	(void)fclose(file);
	return r;
}

START_TEST(a_path_finds_the_topmost_mount_and_a_device_its_first)
{
	char table[] = "1 0 0:39 / /tmp rw - tmpfs  rw\n"
		       "2 1 0:40 / /mnt ro,noatime - fuse.protofs /a rw\n"
		       "not a mount\n"
		       "3 2 0:41 / /mnt rw - fuse.protofs /b rw\n"
		       "4 1 0:40 / /bound rw - fuse.protofs /a rw\n";
	struct mountinfo mount;

	ck_assert_int_eq(search(table, (struct mountinfo_query){.holding = "/mnt/x"}, &mount), 0);
	ck_assert_str_eq(mount.source, "/b");
	mountinfo_done(&mount);
	ck_assert_int_eq(search(table, (struct mountinfo_query){.holding = "/mntx"}, nullptr),
			 -ENOENT);
	ck_assert_int_eq(search(table, (struct mountinfo_query){.device = makedev(0, 39)}, nullptr),
			 0);
	ck_assert_int_eq(search(table, (struct mountinfo_query){.device = makedev(0, 40)}, &mount),
			 0);
	ck_assert_uint_eq(mount.flags, MS_RDONLY | MS_NOATIME);
	mountinfo_done(&mount);
}
END_TEST

START_TEST(lines_are_parsed)
{
	struct mountinfo mount = {};
	char *line = strdup(lines[_i].line);

	ck_assert_int_eq(search(line, (struct mountinfo_query){}, &mount), lines[_i].result);
	if (lines[_i].result == 0) {
		ck_assert_str_eq(mount.mountpoint, lines[_i].mountpoint);
		ck_assert_str_eq(mount.source, lines[_i].source);
		ck_assert_uint_eq(mount.user, lines[_i].user);
		ck_assert_uint_eq(mount.device, makedev(0, 40));
	} else {
		ck_assert_ptr_null(mount.mountpoint);
	}
	mountinfo_done(&mount);
	free(line);
}
END_TEST

START_TEST(every_prefix_of_a_line_is_refused_or_whole)
{
	static const char whole[] = "36 35 0:40 / /mnt rw shared:1 - fuse.protofs /srv/store rw";
	size_t known = strlen(whole) - 1; /* one byte of the last field */

	for (size_t length = 0; length < sizeof(whole); length++) {
		char line[sizeof(whole)];
		memcpy(line, whole, length);
		line[length] = '\0';
		int r = search(line, (struct mountinfo_query){}, nullptr);
		ck_assert_msg(length >= known ? r == 0 : r < 0, "%zu bytes: %d", length, r);
	}
}
END_TEST

START_TEST(paths_are_made_absolute)
{
	char *real;
	ck_assert_int_eq(mountinfo_resolve("/proc/../tmp/.", &real), 0);
	ck_assert_str_eq(real, "/tmp");
	free(real);
	ck_assert_int_eq(mountinfo_resolve("/no/such/path", &real), -ENOENT);
	ck_assert_int_eq(mountinfo_resolve("", &real), -ENOENT);
}
END_TEST

START_TEST(nothing_is_mounted_where_nothing_can_be)
{
	struct mountinfo mount;
	ck_assert_int_eq(mountinfo_at("/proc", &mount), -ENOENT);
	ck_assert_int_eq(mountinfo_of("/proc", &mount), -ENOENT);
	ck_assert_int_eq(mountinfo_holding("/proc/self", &mount), -ENOENT);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("mountinfo");
	tcase_add_loop_test(tcase, lines_are_parsed, 0, (int)ARRAY_SIZE(lines));
	tcase_add_test(tcase, every_prefix_of_a_line_is_refused_or_whole);
	tcase_add_test(tcase, a_path_finds_the_topmost_mount_and_a_device_its_first);
	tcase_add_test(tcase, paths_are_made_absolute);
	tcase_add_test(tcase, nothing_is_mounted_where_nothing_can_be);
	Suite *suite = suite_create("cmd/mountinfo");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
