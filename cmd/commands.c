/* Lists the subcommands in the main help, and runs the one that is named. */
#include "cmd/commands.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/store.h"

const struct command_group command_groups[] = {
	{"Mounting",
	 {&command_create, &command_init, &command_mount, &command_umount, &command_flush,
	  &command_warm, &command_cache, &command_config, &command_owner, &command_release}},
	{"Going back", {&command_log, &command_undo, &command_history, &command_revert}},
	{"Snapshots and backups",
	 {&command_snapshot, &command_branch, &command_backup, &command_restore, &command_clone,
	  &command_export}},
	{"Clusters", {&command_cluster, &command_run, &command_nfs}},
	{"Atoms and roots",
	 {&command_put, &command_cat, &command_ls, &command_root, &command_prune}},
	{"Maintenance",
	 {&command_status, &command_stats, &command_fsck, &command_scrub, &command_gc, &command_key,
	  &command_probe, &command_destroy, &command_bench, &command_version}},
	{},
};

static const struct command_group common = {
	"Common commands",
	{&command_create, &command_mount, &command_umount, &command_status, &command_config,
	 &command_log, &command_undo, &command_history, &command_revert, &command_snapshot,
	 &command_backup, &command_restore, &command_fsck, &command_cluster}};

const struct command *commands_find(const char *name)
{
	for (const struct command_group *group = command_groups; group->heading; group++)
		for (const struct command *const *command = group->commands; *command; command++)
			if (strcmp(name, (*command)->name) == 0)
				return *command;
	return nullptr;
}

/* Whether TYPED begins NAME, or differs by one extra, missing or wrong letter, or by one swap. */
static bool resembles(const char *typed, const char *name)
{
	size_t same = 0;

	while (name[same] && tolower((unsigned char)typed[same]) == name[same])
		same++;
	typed += same;
	name += same;
	if (!*typed)
		return same >= 2;
	if (!*name)
		return !typed[1];
	return strcasecmp(typed + 1, name) == 0 || strcasecmp(typed, name + 1) == 0 ||
	       strcasecmp(typed + 1, name + 1) == 0 ||
	       (typed[0] == name[1] && typed[1] == name[0] && strcasecmp(typed + 2, name + 2) == 0);
}

/* The commands that do what other tools call TYPED, in quotes, or nullptr. */
static const char *synonym_of(const char *typed)
{
	static const char *const synonyms[][2] = {
		{"undelete", "'undo' or 'revert'"},
		{"unrm", "'undo' or 'revert'"},
		{"recover", "'revert' or 'restore'"},
		{"checkout", "'revert'"},
		{"rollback", "'revert' or 'snapshot rollback'"},
		{"redo", "'undo'"},
		{"versions", "'history' or 'version'"},
		{"trash", "'history' or 'revert'"},
		{"diff", "'history' or 'snapshot diff'"},
	};

	for (size_t i = 0; i < ARRAY_SIZE(synonyms); i++)
		if (strcasecmp(typed, synonyms[i][0]) == 0)
			return synonyms[i][1];
	return nullptr;
}

static void report_unknown(const char *typed)
{
	const char *synonym = synonym_of(typed);
	char similar[128] = "";

	for (const struct command_group *group = command_groups; group->heading; group++) {
		for (const struct command *const *command = group->commands; *command; command++) {
			const size_t used = strlen(similar);
			if (resembles(typed, (*command)->name))
				(void)snprintf(similar + used, sizeof(similar) - used, "%s'%s'",
					       used ? " or " : "", (*command)->name);
		}
	}
	if (synonym || *similar)
		log_error("unknown command '%s'; did you mean %s? See `protofs --help`", typed,
			  synonym ? synonym : similar);
	else
		log_error("unknown command '%s'; see `protofs --help`", typed);
}

static void print_group(const struct command_group *group)
{
	(void)printf("\n%s:\n", group->heading);
	for (const struct command *const *command = group->commands; *command; command++)
		(void)printf("  %-10s%s\n", (*command)->name, (*command)->summary);
}

static bool is_common(const struct command *command)
{
	for (const struct command *const *other = common.commands; *other; other++)
		if (*other == command)
			return true;
	return false;
}

static void print_other_names(const struct command_group *group)
{
	size_t count = 0;

	for (const struct command *const *command = group->commands; *command; command++) {
		if (is_common(*command))
			continue;
		if (count++ == 0)
			(void)printf("  %-22s", group->heading);
		(void)printf(" %s", (*command)->name);
	}
	if (count > 0)
		(void)putchar('\n');
}

static void print_help(bool all)
{
	(void)puts("protofs is a filesystem for ordinary files, records and immutable atoms. It\n"
		   "writes to the local disk, and keeps copies in S3 or on other machines.\n\n"
		   "Usage: protofs COMMAND [ARGUMENT...]");
	if (!all) {
		print_group(&common);
		(void)puts("\nOther commands, which `protofs --help-all` describes:");
	}
	for (const struct command_group *group = command_groups; group->heading; group++) {
		if (all)
			print_group(group);
		else
			print_other_names(group);
	}
	(void)puts("\nSee `protofs COMMAND --help` and protofs(1) for details.\n"
		   "Exit codes: 0 success, 1 failure, 2 usage error.\n\n"
		   "Examples:\n"
		   "  $ protofs create /srv/store /srv/data\n"
		   "  $ protofs mount s3://bucket/data /srv/data\n"
		   "  $ protofs snapshot create /srv/data before-upgrade\n"
		   "  $ protofs status /srv/data\n"
		   "  $ protofs umount /srv/data");
}

/* mount.fuse3 calls us as it calls every FUSE filesystem: protofs STORE MNT [-o OPTIONS]. */
static bool is_bare_mount(int argc, char **argv)
{
	struct stat st;
	if (argc < 3 || argv[1][0] == '-' || argv[2][0] == '-')
		return false;
	return strchr(argv[1], '/') || store_is_memory(argv[1]) || stat(argv[1], &st) == 0;
}

static int run(const char *name, int (*subcommand)(int, char **), int argc, char **argv)
{
	char full[64];
	(void)snprintf(full, sizeof(full), "protofs %s", name);
	argv[0] = full; /* the prefix of argp's messages */
	int code = subcommand(argc, argv);
	if (fflush(stdout) != 0 || ferror(stdout)) {
		log_error("cannot write to standard output");
		code = code ? code : EXIT_CODE_FAILED;
	}
	return code;
}

/* protofs help COMMAND [ACTION]. ACTION may be nullptr. */
static int run_help(const struct command *command, char *action)
{
	char option[] = "--help";
	char *argv[] = {nullptr, action && command->actions ? action : option, option, nullptr};

	return run(command->name, command->run, 3, argv);
}

int commands_run(int argc, char **argv)
{
	const char *name = argc > 1 ? argv[1] : "";
	const bool help = strcmp(name, "help") == 0, all = strcmp(name, "--help-all") == 0;

	if (strcmp(name, "--version") == 0 || strcmp(name, "-V") == 0)
		return run("version", command_version.run, 1, argv);
	if (all || strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0 ||
	    strcmp(name, "-?") == 0 || (help && argc == 2)) {
		print_help(all);
		return EXIT_CODE_DONE;
	}
	const struct command *command = commands_find(help ? argv[2] : name);
	if (command && help)
		return run_help(command, argv[3]);
	if (command)
		return run(command->name, command->run, argc - 1, argv + 1);
	if (!help && is_bare_mount(argc, argv))
		return run("mount", mount_helper_main, argc, argv);
	if (argc < 2)
		log_error("a command is missing; see `protofs --help`");
	else if (name[0] == '-')
		log_error("expected a command before '%s'; see `protofs --help`", name);
	else
		report_unknown(help ? argv[2] : name);
	return EXIT_CODE_USAGE;
}
