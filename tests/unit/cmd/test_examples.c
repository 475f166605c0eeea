/* Every example of the help passes its command's parser. None is run. */
#include <check.h>
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>
#include <wordexp.h>

#include "cmd/commands.h"

constexpr int EXIT_PARSED = 42;

/* Takes the place of libc's, and ends the process before the command begins its work. */
error_t argp_parse(const struct argp *argp, int argc, char **argv, unsigned flags, int *index,
		   void *input)
{
	typeof(&argp_parse) parse = (typeof(&argp_parse))(uintptr_t)dlsym(RTLD_NEXT, "argp_parse");

	_exit(parse(argp, argc, argv, flags, index, input) == 0 ? EXIT_PARSED : EXIT_FAILURE);
}

static bool parses(const char *example)
{
	char line[512];
	wordexp_t words;
	int status = 0;

	(void)snprintf(line, sizeof(line), "protofs %s", example);
	ck_assert_int_eq(wordexp(line, &words, WRDE_NOCMD), 0);
	const pid_t child = fork();
	if (child == 0)
		_exit(commands_run((int)words.we_wordc, words.we_wordv));
	wordfree(&words);
	ck_assert_int_eq(waitpid(child, &status, 0), child);
	return WIFEXITED(status) && WEXITSTATUS(status) == EXIT_PARSED;
}

static void check_examples(const struct command *command)
{
	ck_assert_msg(command->examples[0], "%s has no example", command->name);
	for (size_t i = 0; i < COMMAND_EXAMPLES_MAX && command->examples[i]; i++)
		ck_assert_msg(parses(command->examples[i]), "%s", command->examples[i]);
	for (size_t i = 0; command->actions && command->actions[i]; i++)
		check_examples(command->actions[i]);
}

START_TEST(every_command_has_examples_that_parse)
{
	ck_assert(!parses("root rollback /srv/data"));
	for (const struct command_group *group = command_groups; group->heading; group++)
		for (const struct command *const *command = group->commands; *command; command++)
			check_examples(*command);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("cmd/examples");
	TCase *cases = tcase_create("examples");

	tcase_add_test(cases, every_command_has_examples_that_parse);
	suite_add_tcase(suite, cases);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
