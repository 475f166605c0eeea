/*
 * The verbs of the program, and what each answers the shell with.
 *
 * A verb parses its own arguments (--help included) and returns an exit code; argv[0] is "protofs
 * VERB". It logs what went wrong once, with what to do about it, and prints its result to stdout.
 */
#ifndef PROTOFS_CMD_SUBCOMMAND_H
#define PROTOFS_CMD_SUBCOMMAND_H

#include "process/exit_code.h"

typedef int subcommand_fn(int argc, char **argv);

subcommand_fn subcommand_backup;
subcommand_fn subcommand_bench;
subcommand_fn subcommand_cat;
subcommand_fn subcommand_clone;
subcommand_fn subcommand_cluster;
subcommand_fn subcommand_fsck;
subcommand_fn subcommand_init;
subcommand_fn subcommand_ls;
subcommand_fn subcommand_mount;
subcommand_fn subcommand_prune;
subcommand_fn subcommand_put;
subcommand_fn subcommand_restore;
subcommand_fn subcommand_root;
subcommand_fn subcommand_scrub;
subcommand_fn subcommand_status;
subcommand_fn subcommand_umount;
subcommand_fn subcommand_version;

#endif
