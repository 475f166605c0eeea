/* The limits of a command that e2e.csi_server cannot wait for. A shell stands in for protofs. */
#include <check.h>
#include <stdlib.h>
#include <sys/wait.h>

#include "csi/volume/command.h"

static int run(const char *program, struct reterr *err)
{
	const struct csi_config config = {.program = program, .host = "host"};
	const char *const args[] = {"-c", "exec sleep 1000", nullptr};
	const struct csi_command command = {.config = &config, .args = args, .timeout_ms = 10};

	return command_run(&command, err);
}

START_TEST(a_late_command_is_terminated_and_reaped)
{
	struct reterr err = {};

	ck_assert_int_eq(run("sh", &err), -ETIMEDOUT);
	ck_assert_ptr_nonnull(strstr(err.text, "timed out"));
	ck_assert_int_eq(waitpid(-1, nullptr, WNOHANG), -1);
}
END_TEST

START_TEST(a_missing_program_is_named)
{
	struct reterr err = {};

	ck_assert_int_eq(run("/nonexistent/protofs", &err), -ENOENT);
	ck_assert_ptr_nonnull(strstr(err.text, "/nonexistent/protofs"));
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("command");
	tcase_add_test(tcase, a_late_command_is_terminated_and_reaped);
	tcase_add_test(tcase, a_missing_program_is_named);
	Suite *suite = suite_create("csi/volume/command");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
