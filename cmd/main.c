/* The entry point of protofs: finds the subcommand and runs it. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/attr.h"
#include "cmd/subcommand.h"
#include "process/inherited.h"
#include "process/log.h"
#include "store/store.h"

struct subcommand {
	const char *name;
	subcommand_fn *run;
	const char *arguments;
	const char *summary;
};

static const struct subcommand subcommands[] = {
	{"init", subcommand_init, "STORE", "create an empty store"},
	{"mount", subcommand_mount, "STORE | URL MNT",
	 "mount a store, or a bucket such as s3://BUCKET/PREFIX"},
	{"flush", subcommand_flush, "MNT", "wait until everything written is in the cloud"},
	{"warm", subcommand_warm, "PATH...", "fetch files from the cloud into the cache"},
	{"umount", subcommand_umount, "MNT", "unmount it, and wait until it is closed"},
	{"snapshot", subcommand_snapshot, "create | list | diff | rollback | delete ...",
	 "manage snapshots of all files"},
	{"config", subcommand_config, "get | set WHERE ...", "show and change settings"},
	{"put", subcommand_put, "WHERE FILE...", "append files as atoms, print their pointers"},
	{"cat", subcommand_cat, "WHERE POINTER", "print an atom"},
	{"ls", subcommand_ls, "WHERE [segments | atoms SEGMENT | roots | cloud]",
	 "list the contents of a store"},
	{"root", subcommand_root, "WHERE show | log | set POINTER | rollback SEQ",
	 "read and publish roots"},
	{"status", subcommand_status, "WHERE", "print the state of a store"},
	{"stats", subcommand_stats, "MNT [INTERVAL [COUNT]]",
	 "print throughput and fsync latency, live"},
	{"fsck", subcommand_fsck, "STORE", "check a store, and repair it"},
	{"scrub", subcommand_scrub, "WHERE", "verify every byte against its checksum"},
	{"backup", subcommand_backup, "WHERE DIR", "back up a store, even while it is in use"},
	{"restore", subcommand_restore, "DIR STORE", "create a store from a backup"},
	{"clone", subcommand_clone, "URL STORE", "create a store from its bucket"},
	{"history", subcommand_history, "URL | DIR", "print the times that --at can restore"},
	{"key", subcommand_key, "status | passwd | export | import WHERE",
	 "manage the key of an encrypted bucket"},
	{"cluster", subcommand_cluster, "start | create | invite | join | status ...",
	 "replicate a store across several machines"},
	{"run", subcommand_run, "MNT -- COMMAND...", "run a command on the member that leads"},
	{"prune", subcommand_prune, "WHERE", "drop old roots"},
	{"gc", subcommand_gc, "WHERE", "free the space of deleted data now"},
	{"bench", subcommand_bench, "[DIR]", "compare durable appends with the disk's limit"},
	{"version", subcommand_version, "", "print versions"},
};

static void print_help(void)
{
	(void)puts(
		"protofs is a filesystem with the fsync of a local disk, replicated to peers and\n"
		"to S3. It stores files, instant snapshots of them (mkdir MNT/snap/NAME), and the\n"
		"immutable records (atoms) of databases such as ProtoBase.\n\n"
		"Usage: protofs COMMAND [ARGUMENT...]\n");
	for (size_t i = 0; i < ARRAY_SIZE(subcommands); i++) {
		char left[80];
		(void)snprintf(left, sizeof(left), "%s %s", subcommands[i].name,
			       subcommands[i].arguments);
		if (strlen(left) > 26)
			(void)printf("  %s\n  %-26s  %s\n", left, "", subcommands[i].summary);
		else
			(void)printf("  %-26s  %s\n", left, subcommands[i].summary);
	}
	(void)puts(
		"\nWHERE is a store directory, a mountpoint, or the URL by which it was mounted.\n"
		"See `protofs COMMAND --help` and protofs(1) for details.\n"
		"Exit codes: 0 success, 1 failure, 2 usage error.");
}

/* mount.fuse3 calls us as it calls every FUSE filesystem: protofs STORE MNT [-o OPTIONS]. */
static bool is_bare_mount(int argc, char **argv)
{
	struct stat st;
	if (argc < 3 || argv[1][0] == '-' || argv[2][0] == '-')
		return false;
	return strchr(argv[1], '/') || store_is_memory(argv[1]) || stat(argv[1], &st) == 0;
}

static int run(const char *name, subcommand_fn *subcommand, int argc, char **argv)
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

static const struct subcommand *find_subcommand(const char *name)
{
	for (size_t i = 0; i < ARRAY_SIZE(subcommands); i++)
		if (strcmp(name, subcommands[i].name) == 0)
			return &subcommands[i];
	return NULL;
}

/*
 * If a standard descriptor is closed, the next file opened, such as the store's lock, would receive
 * our messages. Open /dev/null there, in the wrong direction so that using it still fails.
 */
static int fill_standard_descriptors(void)
{
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
		if (fcntl(fd, F_GETFD) >= 0)
			continue;
		/* open() returns the lowest free descriptor, FD. Children must inherit it. */
		if (open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) < 0)
			return -errno;
	}
	return 0;
}

int main(int argc, char **argv)
{
	const char *name = argc > 1 ? argv[1] : "";
	bool help = strcmp(name, "help") == 0;
	static char help_option[] = "--help";

	int r = fill_standard_descriptors();
	if (r < 0) {
		log_error("cannot open /dev/null for a standard descriptor that is closed: %s",
			  strerror(-r));
		return EXIT_CODE_FAILED;
	}
	inherited_signals();
	/* mount(8) removes PATH, and libc's default lacks /usr/local, where credential helpers live. */
	(void)setenv("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", 0);
	if (strcmp(name, "--version") == 0 || strcmp(name, "-V") == 0)
		return run("version", subcommand_version, 1, argv);
	if (strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0 || (help && argc == 2)) {
		print_help();
		return EXIT_CODE_DONE;
	}
	const struct subcommand *subcommand = find_subcommand(help ? argv[2] : name);
	if (subcommand && help)
		argv[2] = help_option;
	if (subcommand)
		return run(subcommand->name, subcommand->run, argc - 1, argv + 1);
	if (!help && is_bare_mount(argc, argv))
		return run("mount", subcommand_mount_helper, argc, argv);
	if (argc < 2)
		log_error("a command is missing; `protofs --help` lists them");
	else
		log_error("there is no command '%s'; `protofs --help` lists them",
			  help ? argv[2] : name);
	return EXIT_CODE_USAGE;
}
