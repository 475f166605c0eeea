/* Completes a command line from the option tables and the usage lines. Accesses no store or mount. */
#include "cmd/commands.h"

#include <ctype.h>
#include <grp.h>
#include <mntent.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>

#include "base/attr.h"
#include "cmd/common/flags.h"
#include "process/mountinfo.h"
#include "store/config/option_table.h"

struct completion {
	const char *word; /* as typed so far */
	int kept;         /* the length of what precedes the candidate, such as "--option=" */
	bool matched;
	bool files;
};

static void offer(struct completion *c, const char *candidate, const char *description)
{
	const char *typed = c->word + c->kept;

	if (strncmp(candidate, typed, strlen(typed)) != 0 || strpbrk(candidate, "\t\n"))
		return;
	(void)printf("%.*s%s%s%s\n", c->kept, c->word, candidate, description ? "\t" : "",
		     description ? description : "");
	c->matched = true;
}

/* ---- Values ---------------------------------------------------------------------------------- */

static void offer_files(struct completion *c)
{
	c->files = true;
}

static void offer_users(struct completion *c)
{
	for (const struct passwd *user; (user = getpwent());)
		offer(c, user->pw_name, nullptr);
	endpwent();
}

static void offer_groups(struct completion *c)
{
	for (const struct group *group; (group = getgrent());)
		offer(c, group->gr_name, nullptr);
	endgrent();
}

static void offer_signals(struct completion *c)
{
	static const char *const names[] = {"TERM", "INT", "QUIT", "HUP", "USR1", "USR2"};

	for (size_t i = 0; i < ARRAY_SIZE(names); i++)
		offer(c, names[i], nullptr);
}

static void offer_settings(struct completion *c)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (option_is_stored(row))
			offer(c, row->name, nullptr);
}

static void offer_mountpoints(struct completion *c)
{
	FILE *table = setmntent("/proc/self/mounts", "re");

	for (const struct mntent *entry; table && (entry = getmntent(table));)
		if (strcmp(entry->mnt_type, MOUNTINFO_TYPE) == 0)
			offer(c, entry->mnt_dir, nullptr);
	if (table)
		(void)endmntent(table);
	c->files = !c->matched; /* a relative path, perhaps */
}

static const struct {
	const char *name;
	void (*offer)(struct completion *c);
} placeholders[] = {
	{"ARGUMENT", offer_files}, {"COMMAND", offer_files},  {"DIR", offer_files},
	{"FILE", offer_files},     {"MNT", offer_files},      {"PATH", offer_files},
	{"STORE", offer_files},    {"WHERE", offer_files},    {"USER", offer_users},
	{"GROUP", offer_groups},   {"SIGNAL", offer_signals}, {"SETTING", offer_settings},
	{"SOURCE", offer_files},   {"DEST", offer_files},
};

/* ARGUMENT is as in the help: "FILE...", "zstd|none", "[embedded|URLS]". */
static void offer_values(struct completion *c, const char *argument)
{
	char text[FORM_SIZE];

	(void)snprintf(text, sizeof(text), "%s", argument);
	for (char *rest = text, *word; (word = strsep(&rest, "|[].="));) {
		if (islower((unsigned char)word[0]))
			offer(c, word, nullptr);
		for (size_t i = 0; i < ARRAY_SIZE(placeholders); i++)
			if (strcmp(word, placeholders[i].name) == 0)
				placeholders[i].offer(c);
	}
}

/* ROW as it is written in -o and `config set`. The shells add no space after a final '='. */
static void offer_assignment(struct completion *c, const struct option_row *row)
{
	char name[FLAG_NAME_SIZE + 1];
	struct completion value = {.word = c->word};

	if (row->traits & TRAIT_RETIRED)
		return;
	(void)snprintf(name, sizeof(name), "%s%s", row->name, row->argument ? "=" : "");
	value.kept = c->kept + (int)strlen(name);
	if (row->argument && strncmp(c->word + c->kept, name, strlen(name)) == 0)
		offer_values(&value, row->argument);
	else
		offer(c, name, row->help);
}

static void offer_mount_options(struct completion *c)
{
	const char *comma = strrchr(c->word, ',');

	c->kept = comma ? (int)(comma + 1 - c->word) : 0;
	for (const struct option_row *row = option_table; row->name; row++)
		offer_assignment(c, row);
}

static void offer_assignments(struct completion *c)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (row->traits & TRAIT_ALWAYS)
			offer_assignment(c, &(struct option_row){.name = row->name,
								 .argument = "always|no",
								 .help = row->help});
		else if (option_is_stored(row))
			offer_assignment(c, row);
}

/* ---- Options --------------------------------------------------------------------------------- */

/* The name of the value that the option in WORD takes, or nullptr. */
static const char *value_of(const struct flags *flags, const char *word)
{
	const struct argp_option *option = nullptr;

	if (word[1] == '-')
		option = flags_find(flags, word + 2);
	else if (strcspn(word, "=") == 2)
		option = flags_find_short(flags, word[1]);
	return option && (strchr(word, '=') || !(option->flags & OPTION_ARG_OPTIONAL)) ? option->arg
										       : nullptr;
}

static void offer_names(struct completion *c, const struct argp_option *option)
{
	char name[FLAG_NAME_SIZE + 2];

	for (; option->name || option->key || option->doc; option++) {
		if (!option->name || option->flags & OPTION_HIDDEN)
			continue;
		(void)snprintf(name, sizeof(name), "--%s", option->name);
		offer(c, name, option->doc);
	}
}

static void offer_options(struct completion *c, const struct flags *flags)
{
	const char *equals = strchr(c->word, '='), *value = value_of(flags, c->word);

	if (equals && value) {
		c->kept = (int)(equals + 1 - c->word);
		offer_values(c, value);
		return;
	}
	offer_names(c, flags->options);
	offer_names(c, flags_general);
	offer(c, "--help", "Print the help");
	offer(c, "--usage", "Print a short usage message");
}

/* ---- Arguments ------------------------------------------------------------------------------- */

static void offer_argument(struct completion *c, const struct form *form, size_t index)
{
	if (index >= form->count && !form->repeats)
		return;
	const char *argument = form->arguments[index < form->count ? index : form->count - 1];

	/* After a store, MNT is where it is yet to be mounted. */
	if (index == 0 && strcmp(argument, "MNT") == 0)
		offer_mountpoints(c);
	else if (strcmp(argument, "SETTING=VALUE...") == 0)
		offer_assignments(c);
	else
		offer_values(c, argument);
}

/* WORDS are the COUNT arguments before the cursor. */
static void offer_arguments(struct completion *c, const struct command *command, char **words,
			    size_t count)
{
	const int action = command_take_action(command, words, count);
	bool has_actions = false;
	struct form form;

	if (action >= 0 && command_form(command, (size_t)action, &form)) {
		offer_argument(c, &form, count - 1);
		return;
	}
	for (size_t i = 0; command_form(command, i, &form); i++) {
		has_actions |= form.action != nullptr;
		if (!form.action)
			offer_argument(c, &form, count);
		else if (count < 2)
			offer(c, form.action,
			      command->actions ? command->actions[i]->summary : nullptr);
	}
	if (has_actions && count == 0 && !c->matched)
		offer_files(c);
}

/* WORDS are the COUNT words between the command and the cursor. */
static void complete_command(struct completion *c, const struct command *command, char **words,
			     size_t count)
{
	const char *value = nullptr; /* what the previous option expects */
	bool has_options = true;     /* until "--" */
	size_t arguments = 0;
	struct flags flags;

	flags_of(command, &flags);
	for (size_t i = 0; i < count; i++) {
		if (value)
			value = nullptr;
		else if (!has_options || words[i][0] != '-' || words[i][1] == '\0')
			words[arguments++] = words[i];
		else if (strcmp(words[i], "--") == 0)
			has_options = false;
		else if (!strchr(words[i], '='))
			value = value_of(&flags, words[i]);
	}
	if (value && strcmp(value, "OPTION,...") == 0)
		offer_mount_options(c);
	else if (value)
		offer_values(c, value);
	else if (has_options && c->word[0] == '-')
		offer_options(c, &flags);
	else
		offer_arguments(c, command, words, arguments);
}

static void offer_commands(struct completion *c)
{
	for (const struct command_group *group = command_groups; group->heading; group++)
		for (const struct command *const *command = group->commands; *command; command++)
			offer(c, (*command)->name, (*command)->summary);
}

void complete(char **words, size_t count)
{
	struct completion c = {.word = words[count - 1]};
	const struct command *command = count > 1 ? commands_find(words[0]) : nullptr;

	if (count == 1)
		offer(&c, "help", "print the help of a command");
	if (count == 1 || (count == 2 && strcmp(words[0], "help") == 0))
		offer_commands(&c);
	if (!command)
		return;
	const int action = command->actions ? command_take_action(command, words + 1, count - 2)
					    : -1;
	if (action >= 0)
		complete_command(&c, command->actions[action], words + 2, count - 3);
	else
		complete_command(&c, command, words + 1, count - 2);
	if (c.files)
		(void)puts(":files");
}
