/* The available memory, from made-up copies of /proc and /sys. */
#include <check.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/attr.h"
#include "base/os/memory.h"
#include "tests/lib/temp_dir.h"

#define V1 "sys/fs/cgroup/memory/"
#define V2 "sys/fs/cgroup/"

static const struct machine {
	uint64_t available;
	const char *cgroup;
	const char *files[6][2];
} machines[] = {
	{8192, "0::/\n", {{nullptr}}},
	{8192, "0::/\n", {{V2 "memory.max", "99000\n"}, {V2 "memory.current", "1\n"}}},
	{0, "0::/\n", {{V2 "memory.high", "500\n"}, {V2 "memory.current", "600\n"}}},
	/* The parent has the limit. */
	{430,
	 "0::/a/b\n",
	 {{V2 "a/b/memory.max", "max\n"},
	  {V2 "a/memory.max", "1000\n"},
	  {V2 "a/memory.current", "900\n"},
	  {V2 "a/memory.stat", "anon 5\ninactive_file 300\nactive_file 30\n"}}},
	{8192, "4:memory:/a\n", {{V1 "a/memory.limit_in_bytes", "9223372036854771712\n"}}},
	/* A container without a cgroup namespace. */
	{350,
	 "5:cpu:/\n4:memory:/docker/1\n0::/\n",
	 {{V1 "memory.limit_in_bytes", "1000\n"},
	  {V1 "memory.usage_in_bytes", "700\n"},
	  {V1 "memory.stat", "inactive_file 1\ntotal_inactive_file 50\n"}}},
};

static void put(const char *root, const char *name, const char *text)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%s", root, name);
	for (char *slash = path + strlen(root); slash; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		(void)mkdir(path, 0700);
		*slash = '/';
	}
	FILE *file = fopen(path, "we");
	ck_assert_ptr_nonnull(file);
	ck_assert_int_ge(fputs(text, file), 0);
	ck_assert_int_eq(fclose(file), 0);
}

START_TEST(the_tightest_limit_counts)
{
	const struct machine *machine = &machines[_i];
	char root[TEMP_DIR_SIZE];

	temp_dir_make(root);
	ck_assert_uint_eq(memory_available_below(root), 0);
	put(root, "proc/meminfo", "MemTotal:   64 kB\nMemAvailable:    8 kB\n");
	put(root, "proc/self/cgroup", machine->cgroup);
	for (size_t i = 0; machine->files[i][0]; i++)
		put(root, machine->files[i][0], machine->files[i][1]);
	ck_assert_uint_eq(memory_available_below(root), machine->available);
	temp_dir_remove(root);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("memory");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, the_tightest_limit_counts, 0, (int)ARRAY_SIZE(machines));
	Suite *suite = suite_create("memory");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
