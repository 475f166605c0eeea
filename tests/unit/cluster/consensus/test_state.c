/* A member's persistent election state is read back intact, or detected as corrupt. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "cluster/consensus/state.h"
#include "tests/lib/temp_dir.h"

static struct member_state example(void)
{
	return (struct member_state){
		.term = 12,
		.vote = 2,
		.config = {.term = 11,
			   .number = 4,
			   .node_last = 2,
			   .count = 1,
			   .members = {{.node = 2, .votes = true, .address = "b:7420"}}},
	};
}

START_TEST(comes_back)
{
	char dir[TEMP_DIR_SIZE];
	struct member_state state = example(), back;
	struct reterr err;

	temp_dir_make(dir);
	ck_assert_int_eq(state_read(dir, &back, &err), -ENOENT);
	ck_assert_int_eq(state_write(dir, &state, &err), 0);
	state.term++;
	ck_assert_int_eq(state_write(dir, &state, &err), 0);
	ck_assert_int_eq(state_read(dir, &back, &err), 0);
	ck_assert_uint_eq(back.term, 13);
	ck_assert_uint_eq(back.vote, 2);
	ck_assert_int_eq(cluster_config_compare(&back.config, &state.config), 0);
	ck_assert_str_eq(back.config.members[0].address, "b:7420");
	temp_dir_remove(dir);
}
END_TEST

/* Each byte that changes, and each that is missing. */
START_TEST(damage_is_found)
{
	char dir[TEMP_DIR_SIZE], path[4096];
	struct member_state state = example(), back;
	uint8_t bytes[256];
	struct reterr err;
	size_t size;

	temp_dir_make(dir);
	ck_assert_int_eq(state_write(dir, &state, &err), 0);
	(void)snprintf(path, sizeof(path), "%s/" STATE_FILE, dir);
	int fd = open(path, O_RDWR | O_CLOEXEC);
	ck_assert_int_ge(fd, 0);
	ck_assert_int_eq(fd_read_at(fd, bytes, sizeof(bytes), 0, &size), 0);
	for (size_t i = 0; i < size; i++) {
		uint8_t wrong = bytes[i] ^ 1;
		ck_assert_int_eq(pwrite(fd, &wrong, 1, (off_t)i), 1);
		ck_assert_int_eq(state_read(dir, &back, &err), -EBADMSG);
		ck_assert_int_eq(pwrite(fd, &bytes[i], 1, (off_t)i), 1);
	}
	ck_assert_int_eq(state_read(dir, &back, &err), 0);
	while (size-- > 0) {
		ck_assert_int_eq(ftruncate(fd, (off_t)size), 0);
		ck_assert_int_eq(state_read(dir, &back, &err), -EBADMSG);
	}
	(void)close(fd);
	temp_dir_remove(dir);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("state");
	TCase *tcase = tcase_create("state");
	tcase_add_test(tcase, comes_back);
	tcase_add_test(tcase, damage_is_found);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
