/* Reads the usage lines of a command, and finds the action among its arguments. */
#include "cmd/common/command.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/invariant.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "store/store.h"

static void add_argument(struct form *form, const char *word)
{
	invariant(form->count < FORM_WORDS_MAX);
	form->arguments[form->count++] = word;
	form->required += word[0] != '[';
	form->repeats = strstr(word, "...") != nullptr;
}

bool command_form(const struct command *command, size_t index, struct form *ret)
{
	const char *line = command->usage;

	*ret = (struct form){};
	if (command->actions) {
		ret->action = command->actions[index] ? command->actions[index]->name : nullptr;
		return ret->action != nullptr;
	}
	for (; line && index > 0; index--) {
		line = strchr(line, '\n');
		line = line ? line + 1 : nullptr;
	}
	if (!line)
		return false;
	(void)snprintf(ret->text, sizeof(ret->text), "%.*s", (int)strcspn(line, "\n"), line);
	for (char *rest = ret->text, *word; (word = strsep(&rest, " "));) {
		if (word == ret->text && islower((unsigned char)word[0]))
			ret->action = word;
		else if (word[0] != '-')
			add_argument(ret, word);
	}
	return true;
}

static int find_action(const struct command *command, const char *word)
{
	struct form form;

	for (size_t i = 0; command_form(command, i, &form); i++)
		if (form.action && strcmp(form.action, word) == 0)
			return (int)i;
	return -1;
}

int command_take_action(const struct command *command, char **words, size_t count)
{
	const int first = count > 0 ? find_action(command, words[0]) : -1;
	const int second = count > 1 ? find_action(command, words[1]) : -1;

	if (first >= 0 || second < 0)
		return first;
	char *store = words[0];
	words[0] = words[1];
	words[1] = store;
	return second;
}

int command_finish(const char *what, const char *where, int r, const struct reterr *err)
{
	if (r < 0)
		log_error("cannot %s '%s': %s", what, where, store_why(err, r));
	return r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

int command_exit_code(const char *what, const char *where, int r, const struct reterr *err)
{
	const int code = command_finish(what, where, r, err);

	return r == -EINVAL ? EXIT_CODE_USAGE : code;
}
