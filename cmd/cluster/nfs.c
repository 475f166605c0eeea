/* protofs nfs: serves a directory to NFS clients from the member that leads. */
#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/nfs/ganesha.h"
#include "base/attr.h"
#include "base/os/home.h"
#include "cmd/common/args.h"
#include "cmd/subcommand.h"
#include "process/log.h"

enum { OPTION_CLIENTS = 256, OPTION_SQUASH, OPTION_LEASE };

/*
 * A healthy Linux client can be silent for 5 s plus a third of the lease, and Ganesha rounds by a second,
 * so a shorter lease loses locks. The grace period lasts half a lease, and clients retry after 6.3 s and
 * 12.7 s, so a longer one prolongs failovers.
 */
constexpr int LEASE_DEFAULT_S = 12;
constexpr int LEASE_MIN_MS = 10000;
constexpr int LEASE_MAX_MS = 90000;

struct nfs_args {
	const char *path, *listen;
	bool print_config;
	struct nfs_export export;
};

static const struct command_option nfs_options[] = {
	{"clients", OPTION_CLIENTS, "NETWORKS", 0,
	 "Admit these IP addresses or networks, separated by commas (default: loopback)", 0},
	{"listen", 0, "IP[:PORT]", 0,
	 "Listen here (default 127.0.0.1:2049; with --clients, *:2049)", FIELD(nfs_args, listen)},
	{"squash", OPTION_SQUASH, "root|all|none", 0,
	 "Which users of the clients act as nobody (default root)", 0},
	{"unprivileged-ports", 0, nullptr, 0, "Admit source ports from 1024 up, as behind NAT",
	 FIELD(nfs_args, export.unprivileged_ports)},
	{"lease", OPTION_LEASE, "TIME", 0,
	 "How long a silent client keeps its locks (default 12s; 10s to 90s)", 0},
	{"print-config", 0, nullptr, 0, "Print Ganesha's configuration, and exit",
	 FIELD(nfs_args, print_config)},
	{},
};

static const char *parse_squash(struct argp_state *state, const char *text)
{
	static const char *const modes[] = {"root", "all", "none"};

	for (size_t i = 0; i < ARRAY_SIZE(modes); i++)
		if (strcasecmp(text, modes[i]) == 0)
			return modes[i];
	argp_error(state, "--squash takes root, all or none, not '%s'", text);
	return nullptr;
}

static void add_clients(struct argp_state *state, struct nfs_export *export, const char *text)
{
	struct reterr err;

	if (nfs_clients_add(&export->clients, text, &err) < 0)
		argp_error(state, "--clients: %s", err.text);
}

static void choose_address(struct argp_state *state, struct nfs_export *export, const char *text)
{
	const bool has_clients = export->clients.size > 0;
	struct reterr err;

	if (!text)
		text = has_clients ? "*" : "127.0.0.1";
	if (nfs_address_parse(text, &export->address, &err) < 0)
		argp_error(state, "--listen: %s", err.text);
	if (has_clients)
		return;
	if (export->address.reach != NFS_LOOPBACK)
		argp_error(state,
			   "--listen %s is not loopback: name the trusted machines with --clients",
			   text);
	add_clients(state, export, "127.0.0.0/8,::1");
}

static error_t parse_nfs(int key, char *arg, struct argp_state *state)
{
	struct nfs_args *args = state->input;

	switch (key) {
	case OPTION_CLIENTS:
		add_clients(state, &args->export, arg);
		return 0;
	case OPTION_SQUASH:
		args->export.squash = parse_squash(state, arg);
		return 0;
	case OPTION_LEASE:
		args->export.lease_s = (unsigned)args_value(state, "--lease", VALUE_TIMEOUT, arg,
							    LEASE_MIN_MS, LEASE_MAX_MS) /
				       1000;
		return 0;
	case ARGP_KEY_SUCCESS:
		choose_address(state, &args->export, args->listen);
		return 0;
	default:
		return args_positional(state, key, arg, &args->path, 1);
	}
}

static void print_for_shell(const char *text)
{
	for (; *text; text++) {
		if (isascii(*text) && !isalnum(*text) && !strchr("/.:_-", *text))
			(void)putchar('\\');
		(void)putchar(*text);
	}
}

static void print_mount_command(const struct nfs_export *export)
{
	const struct nfs_address *address = &export->address;
	char host[HOST_NAME_MAX + 1] = "SERVER";

	(void)gethostname(host, sizeof(host) - 1);
	(void)puts(
		address->reach == NFS_LOOPBACK
			? "# On this machine; --clients admits others:"
			: "# On each client; in a cluster, name the floating address or the proxy:");
	(void)printf("mount -t nfs -o hard,vers=4.2");
	if (address->port != NFS_PORT)
		(void)printf(",port=%u", address->port);
	(void)putchar(' ');
	print_for_shell(address->reach == NFS_ALL_ADDRESSES ? host : address->shown);
	(void)putchar(':');
	print_for_shell(export->directory.name);
	(void)puts(" /mnt");
	(void)fflush(stdout);
}

static void warn_if_unwritable(const struct nfs_export *export)
{
	struct stat st;

	if (strcmp(export->squash, "none") != 0 && stat(export->directory.path, &st) == 0 &&
	    st.st_uid == 0 && !(st.st_mode & (S_IWGRP | S_IWOTH)))
		log_warning(
			"only root can create files in '%s', and a client's root acts as nobody: "
			"see chown(1), or --squash",
			export->directory.path);
}

static int nfs_main(int argc, char **argv)
{
	struct nfs_args args = {.export = {.clients.max = NFS_CLIENTS_TEXT_MAX,
					   .squash = "root",
					   .lease_s = LEASE_DEFAULT_S}};
	struct ganesha ganesha;
	struct reterr err;
	int code = EXIT_CODE_DONE;

	args_parse(&command_nfs, argc, argv, &args);
	int r = nfs_directory_find(home_expand(args.path, (char[PATH_MAX]){}),
				   &args.export.directory, &err);
	if (r == 0)
		r = ganesha_find(&ganesha, &err);
	if (r == 0 && !args.print_config)
		r = nfs_server_check(&args.export, &err);
	if (r == 0 && !args.print_config && ganesha.major < GANESHA_ACL_MAJOR)
		r = nfs_directory_check_no_acl(&args.export.directory, &err);
	if (r == 0 && !args.print_config && chdir("/") < 0) /* or it may keep the mount busy */
		r = reterr_set(&err, -errno, "cannot change to /: %s", strerror(errno));
	if (r < 0) {
		log_error("cannot export '%s': %s", args.path, err.text);
		code = EXIT_CODE_FAILED;
	} else if (args.print_config) {
		ganesha_print_config(&ganesha, &args.export, stdout);
	} else {
		warn_if_unwritable(&args.export);
		print_mount_command(&args.export);
		code = nfs_server_run(&ganesha, &args.export);
	}
	buf_done(&args.export.clients);
	return code;
}

const struct command command_nfs = {
	.name = "nfs",
	.summary = "let many machines write a directory, over NFS",
	.usage = "DIR",
	.doc = "Serve DIR, a directory in a mount, with NFS-Ganesha, and print the clients' mount command.\v"
	       "Run this as root, on a single store or on every member of a cluster. The server runs "
	       "on the leader, and clients keep their files and locks through a failover. The mount "
	       "needs -o allow_other,dirsync. Traffic is not encrypted, and the clients are trusted.",
	.examples = {"nfs /srv/data/shared --clients 10.0.0.0/24"},
	.options = nfs_options,
	.parser = parse_nfs,
	.run = nfs_main,
};
