/* Joins a command's own options with its rows of option_table, and sorts them into sections. */
#include "cmd/common/flags.h"

#include <stdio.h>
#include <string.h>

#include "base/invariant.h"
#include "store/config/option_table.h"

enum { KEY_FIRST_ROW = 512 };

const struct argp_option flags_general[] = {
	{NULL, 0, NULL, 0, "General options:", -1},
	{NULL, 'h', NULL, OPTION_HIDDEN, NULL, -1}, /* argp itself offers only -? */
	{"verbose", 'v', NULL, 0, "Log each step", -1},
	{"quiet", 'q', NULL, 0, "Log only errors, and show no progress", -1},
	/* Released abbreviations that newer options would make ambiguous. */
	{"q", 'q', NULL, OPTION_HIDDEN, NULL, -1},
	{"qu", 'q', NULL, OPTION_HIDDEN, NULL, -1},
	{"v", 'v', NULL, OPTION_HIDDEN, NULL, -1},
	{0},
};

/* In the order of the help. The first has a command's common options, and the last the unlisted. */
static const struct {
	const char *heading, *names;
} sections[] = {
	{"Common options:", NULL},
	{"Bucket:", "cloud endpoint region virtual-host ca-bundle storage-class bucket-keep"},
	{"Credentials:", "profile credentials instance-role sts-endpoint"},
	{"Encryption and compression:",
	 "encrypt no-encrypt key-file ask-passphrase key-path compression sse sse-kms-key"},
	{"Durability and upload:",
	 "durability flush-interval upload-interval stop-timeout transfers bandwidth"},
	{"Disk space and memory:", "quota disk-max cache-max cache-size size server-id"},
	{"Snapshots:", "snapshot-interval snapshot-keep"},
	{"Scrub:", "scrub-interval scrub-bucket"},
	{"Replicas and ownership:", "follow take-over take-back same-machine"},
	{"Failover:", "election-timeout run-handover fence-programs recover leave"},
	{"etcd:", "etcd members etcd-cacert etcd-cert etcd-key etcd-user etcd-password-file"},
	{"Unattended mounts:", "restart guard no-create auto-unmount"},
	{"Logging and monitoring:", "log http http-public debug"},
	{"Atoms and roots:",
	 "portable layout uid gid private-views noprotect strict-root fence-root segment-size blob-max"},
	{"FUSE tuning:", "read-ahead max-read receivers spin"},
	{"Other options:", NULL},
};

static const struct {
	const char *row, *name;
	int flags;
} aliases[] = {
	{"ro", "read-only", 0},
	{"ro", "read_only", OPTION_HIDDEN},
	/* Released abbreviations that newer options would make ambiguous. */
	{"gid", "g", OPTION_HIDDEN},
	{"log", "l", OPTION_HIDDEN},
	{"noprotect", "n", OPTION_HIDDEN},
	{"noprotect", "no", OPTION_HIDDEN},
	{"profile", "p", OPTION_HIDDEN},
	{"read_ahead", "rea", OPTION_HIDDEN},
	{"read_ahead", "read", OPTION_HIDDEN},
	{"read_ahead", "read-", OPTION_HIDDEN},
	{"read_ahead", "read_", OPTION_HIDDEN},
	{"receivers", "rec", OPTION_HIDDEN},
	{"storage_class", "st", OPTION_HIDDEN},
	{"storage_class", "sto", OPTION_HIDDEN},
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
	size_t section = 0;

	if (!command->common || !name || lists(command->common, name))
		return 0;
	while (section + 1 < ARRAY_SIZE(sections) && !lists(sections[section].names, name))
		section++;
	return section;
}

static void append(struct flags *flags, struct argp_option option)
{
	invariant(flags->count < FLAGS_MAX);
	flags->options[flags->count++] = option;
}

static void add_option(struct flags *flags, const struct command *command,
		       struct argp_option option)
{
	option.group = (int)section_of(command, option.name) + 1;
	if (lists(command->hidden, option.name))
		option.flags |= OPTION_HIDDEN;
	append(flags, option);
}

static void dashed_name(const struct option_row *row, char *dashed)
{
	(void)snprintf(dashed, FLAG_NAME_SIZE, "%s", row->name);
	for (char *c = dashed; (c = strchr(c, '_'));)
		*c = '-';
}

static void add_row(struct flags *flags, const struct command *command,
		    const struct option_row *row)
{
	const int key = KEY_FIRST_ROW + (int)(row - option_table);
	char *dashed = flags->names[row - option_table];

	dashed_name(row, dashed);
	add_option(flags, command,
		   (struct argp_option){dashed, key, row->argument, 0, row->help, 0});

	struct argp_option alias = {row->name, 0, row->argument, OPTION_ALIAS | OPTION_HIDDEN,
				    row->help, 0};
	if (strcmp(dashed, row->name) != 0)
		add_option(flags, command, alias);
	for (size_t i = 0; i < ARRAY_SIZE(aliases); i++) {
		alias.name = aliases[i].name;
		alias.flags = OPTION_ALIAS | aliases[i].flags;
		if (strcmp(aliases[i].row, row->name) == 0)
			add_option(flags, command, alias);
	}
}

static bool takes(const struct command *command, const struct option_row *row)
{
	const struct option_row *url = option_table_cloud();

	return command->rows == ROWS_ALL || (command->rows == ROWS_BUCKET && row >= url) ||
	       (command->rows == ROWS_BUCKET_WITHOUT_URL && row > url);
}

static bool shows_group(const struct flags *flags, int group)
{
	for (size_t i = 0; i < flags->count; i++)
		if (flags->options[i].group == group &&
		    !(flags->options[i].flags & (OPTION_HIDDEN | OPTION_ALIAS)))
			return true;
	return false;
}

void flags_of(const struct command *command, struct flags *ret)
{
	memset(ret, 0, sizeof(*ret));
	for (const struct argp_option *own = command->options; own && (own->name || own->key);
	     own++)
		add_option(ret, command, *own);
	for (const struct option_row *row = option_table; row->name; row++)
		if (takes(command, row))
			add_row(ret, command, row);
	for (int group = 1; group <= (int)ARRAY_SIZE(sections); group++) {
		const char *heading = command->common ? sections[group - 1].heading : "Options:";
		if (shows_group(ret, group))
			append(ret, (struct argp_option){.doc = heading, .group = group});
	}
}

bool flags_is_hidden(const struct command *command, const struct option_row *row)
{
	char dashed[FLAG_NAME_SIZE];

	dashed_name(row, dashed);
	return lists(command->hidden, dashed);
}

const struct option_row *flags_row(int key)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (KEY_FIRST_ROW + (row - option_table) == key)
			return row;
	return NULL;
}
