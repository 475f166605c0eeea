/* Joins a command's own options with its rows of option_table, and sorts them into sections. */
#include "cmd/common/flags.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/attr.h"
#include "base/invariant.h"
#include "store/config/option_table.h"

constexpr int KEY_FIRST_ROW = 512;
constexpr int KEY_FIRST_FIELD = 1024;

const struct argp_option flags_general[] = {
	{nullptr, 0, nullptr, 0, "General options:", -1},
	{nullptr, 'h', nullptr, OPTION_HIDDEN, nullptr, -1}, /* argp itself offers only -? */
	{"help-all", FLAG_KEY_HELP_ALL, nullptr, 0, "Give the help with every option", -1},
	{"verbose", 'v', nullptr, 0, "Log each step", -1},
	{"quiet", 'q', nullptr, 0, "Log only errors, and show no progress", -1},
	{},
};

/* NAMES are the options that have no row. */
static const struct {
	const char *heading, *names;
} sections[] = {
	[SECTION_COMMON] = {"Common options:", nullptr},
	[SECTION_BUCKET] = {"Bucket:", nullptr},
	[SECTION_CREDENTIALS] = {"Credentials:", nullptr},
	[SECTION_ENCRYPTION] = {"Encryption and compression:", "no-encrypt ask-passphrase"},
	[SECTION_UPLOAD] = {"Durability and upload:", nullptr},
	[SECTION_SPACE] = {"Disk space and memory:", nullptr},
	[SECTION_SNAPSHOTS] = {"Snapshots:", nullptr},
	[SECTION_SCRUB] = {"Scrub:", nullptr},
	[SECTION_OWNERSHIP] = {"Replicas and ownership:", nullptr},
	[SECTION_FAILOVER] = {"Failover:", "recover leave"},
	[SECTION_ETCD] =
		{"etcd:",
		 "etcd members etcd-cacert etcd-cert etcd-key etcd-user etcd-password-file"},
	[SECTION_USERS] = {"User ids:", nullptr},
	[SECTION_UNATTENDED] = {"Unattended mounts:", "check-options"},
	[SECTION_LOGGING] = {"Logging and monitoring:", nullptr},
	[SECTION_RECORDS] = {"Records:", nullptr},
	[SECTION_ATOMS] = {"Atoms and roots:", nullptr},
	[SECTION_FUSE] = {"FUSE tuning:", nullptr},
	[SECTION_OTHER] = {"Other options:", nullptr},
};

static bool lists(const char *names, const char *name)
{
	while (names && name && *names) {
		const size_t length = strcspn(names, " ");
		if (length == strlen(name) && strncmp(names, name, length) == 0)
			return true;
		names += length + (names[length] == ' ');
	}
	return false;
}

static size_t section_of(const struct command *command, const char *name)
{
	if (!command->common || !name || lists(command->common, name))
		return SECTION_COMMON;
	for (size_t section = 0; section < ARRAY_SIZE(sections); section++)
		if (lists(sections[section].names, name))
			return section;
	const struct option_row *row = option_find(name);
	return row ? row->section : SECTION_OTHER;
}

static void append(struct flags *flags, struct argp_option option)
{
	invariant(flags->count < FLAGS_MAX);
	flags->options[flags->count++] = option;
}

static void add_option(struct flags *flags, const struct command *command,
		       struct argp_option option)
{
	const struct option_row *row = option.name && !option.doc ? option_find(option.name)
								  : nullptr;

	if (row && row->traits & TRAIT_RETIRED) {
		option.flags |= OPTION_HIDDEN;
	} else if (row) {
		char *help = flags->helps[row - option_table];
		if (row->fallback)
			(void)snprintf(help, FLAG_HELP_SIZE, "%s (default: %s)", row->help,
				       option_default(row));
		option.doc = row->fallback ? help : row->help;
		option.arg = row->argument;
		if (row->traits & TRAIT_ALWAYS) {
			option.arg = "always";
			option.flags |= OPTION_ARG_OPTIONAL;
		}
	}
	option.group = (int)section_of(command, option.name) + 1;
	if (lists(command->hidden, option.name))
		option.flags |= OPTION_HIDDEN;
	append(flags, option);
}

static void add_row(struct flags *flags, const struct command *command,
		    const struct option_row *row)
{
	const int key = KEY_FIRST_ROW + (int)(row - option_table);
	char *dashed = flags->names[row - option_table];

	(void)snprintf(dashed, FLAG_NAME_SIZE, "%s", row->name);
	for (char *c = dashed; (c = strchr(c, '_'));)
		*c = '-';
	const bool unused = command->rows == ROWS_CONNECTION && !(row->traits & TRAIT_CONNECTS) &&
			    !lists(command->common, dashed);
	add_option(flags, command,
		   (struct argp_option){
			   .name = dashed, .key = key, .flags = unused ? OPTION_HIDDEN : 0});
	if (row->alias)
		add_option(flags, command,
			   (struct argp_option){.name = row->alias, .flags = OPTION_ALIAS});
}

static bool takes(const struct command *command, const struct option_row *row)
{
	if (command->rows == ROWS_NONE || command->rows == ROWS_ALL)
		return command->rows == ROWS_ALL;
	return option_has_line(row) && (command->rows == ROWS_STORE || row->kind != OPTION_CLOUD);
}

static bool shows_group(const struct flags *flags, int group)
{
	for (size_t i = 0; i < flags->count; i++)
		if (flags->options[i].group == group &&
		    !(flags->options[i].flags & (OPTION_HIDDEN | OPTION_ALIAS)))
			return true;
	return false;
}

static int key_of(const struct command *command, const struct command_option *own)
{
	return own->key || !own->field ? own->key : KEY_FIRST_FIELD + (int)(own - command->options);
}

const struct command_option *flags_own(const struct command *command, int key)
{
	for (const struct command_option *o = command->options; o && (o->name || o->key); o++)
		if (o->field && key_of(command, o) == key)
			return o;
	return nullptr;
}

void flags_of(const struct command *command, struct flags *ret)
{
	memset(ret, 0, sizeof(*ret));
	for (const struct command_option *o = command->options; o && (o->name || o->key); o++)
		add_option(ret, command,
			   (struct argp_option){o->name, key_of(command, o), o->arg, o->flags,
						o->doc, 0});
	for (const struct option_row *row = option_table; row->name; row++)
		if (takes(command, row) && !flags_find(ret, row->name))
			add_row(ret, command, row);
	for (int group = 1; group <= (int)ARRAY_SIZE(sections); group++) {
		const char *heading = command->common ? sections[group - 1].heading : "Options:";
		if (shows_group(ret, group))
			append(ret, (struct argp_option){.doc = heading, .group = group});
	}
}

void flags_abridge(const struct command *command, struct flags *flags)
{
	if (command->rows == ROWS_NONE || command->rows == ROWS_CONNECTION)
		return;
	size_t kept = 0;
	for (size_t i = 0; i < flags->count; i++) {
		struct argp_option option = flags->options[i];
		const bool is_common = option.group == SECTION_COMMON + 1;

		if (!is_common && !option.name)
			continue; /* a heading, which argp cannot hide */
		if (!is_common)
			option.flags |= OPTION_HIDDEN;
		flags->options[kept++] = option;
	}
	flags->options[kept] = (struct argp_option){};
	flags->count = kept;
}

bool flags_begins(const char *name, const char *typed)
{
	for (; *typed && *typed != '='; typed++, name++)
		if (*name != (*typed == '_' ? '-' : *typed))
			return false;
	return true;
}

const struct argp_option *flags_find(const struct flags *flags, const char *typed)
{
	for (const struct argp_option *o = flags->options; o < flags->options + flags->count; o++)
		if (o->name && strlen(o->name) == strcspn(typed, "=") &&
		    flags_begins(o->name, typed))
			return o;
	return nullptr;
}

const struct argp_option *flags_find_short(const struct flags *flags, char letter)
{
	for (const struct argp_option *o = flags->options; o < flags->options + flags->count; o++)
		if (o->key == letter)
			return o;
	return nullptr;
}

const struct option_row *flags_row(int key)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (KEY_FIRST_ROW + (row - option_table) == key)
			return row;
	return nullptr;
}

/* ---- Spelling -------------------------------------------------------------------------------- */

/* The long options of flags_general, and those of argp itself. */
static const char *const everywhere[] = {"help", "help-all", "usage", "verbose", "quiet"};

static bool needs_value(const struct argp_option *option)
{
	return option && option->arg && !(option->flags & OPTION_ARG_OPTIONAL);
}

/* Returns 1 if the next word is the option's value. A word that begins no option is left for argp to report. */
static int spell(const struct flags *flags, char *typed, struct reterr *err)
{
	const size_t length = strcspn(typed, "=");
	const struct argp_option *option = flags_find(flags, typed);
	const char *first = nullptr, *second = nullptr;

	if (option) {
		memcpy(typed, option->name, length);
		return !typed[length] && needs_value(option);
	}
	if (length == strlen("bucket") && flags_begins("bucket", typed) &&
	    flags_find(flags, "cloud"))
		return reterr_set(
			err, -EINVAL,
			"unrecognized option '--bucket'; to name the bucket, use --cloud URL");
	for (size_t i = 0; i < flags->count + ARRAY_SIZE(everywhere); i++) {
		const char *name = i < flags->count ? flags->options[i].name
						    : everywhere[i - flags->count];
		if (!name || !flags_begins(name, typed))
			continue;
		if (!name[length])
			return 0;
		*(first ? &second : &first) = name;
	}
	if (second)
		return reterr_set(
			err, -EINVAL,
			"option '--%.*s' is ambiguous: write it in full, such as '--%s' or '--%s'",
			(int)length, typed, first, second);
	return first ? reterr_set(err, -EINVAL,
				  "unrecognized option '--%.*s'; did you mean '--%s'?", (int)length,
				  typed, first)
		     : 0;
}

/* Likewise for a group of short options. */
static int skip_letters(const struct flags *flags, const char *letters)
{
	for (; *letters; letters++) {
		const struct argp_option *option = flags_find_short(flags, *letters);
		if (option && option->arg)
			return !letters[1] && needs_value(option);
	}
	return 0;
}

int flags_spell(const struct flags *flags, int argc, char **argv, struct reterr *err)
{
	for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
		int r = 0;

		if (argv[i][0] == '-')
			r = argv[i][1] == '-' ? spell(flags, argv[i] + 2, err)
					      : skip_letters(flags, argv[i] + 1);
		else if (getenv("POSIXLY_CORRECT")) /* the first argument ends the options */
			break;
		if (r < 0)
			return r;
		i += r;
	}
	return 0;
}
