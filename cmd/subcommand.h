/*
 * The subcommands of protofs.
 *
 * Each parses its own arguments and returns an exit code; argv[0] is "protofs NAME". It prints its
 * result to stdout, and logs an error once, with the remedy.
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
subcommand_fn subcommand_config;
subcommand_fn subcommand_flush;
subcommand_fn subcommand_fsck;
subcommand_fn subcommand_history;
subcommand_fn subcommand_init;
subcommand_fn subcommand_key;
subcommand_fn subcommand_ls;
subcommand_fn subcommand_mount;
subcommand_fn subcommand_mount_helper; /* the same, as mount(8) calls it */
subcommand_fn subcommand_prune;
subcommand_fn subcommand_gc;
subcommand_fn subcommand_put;
subcommand_fn subcommand_restore;
subcommand_fn subcommand_root;
subcommand_fn subcommand_run;
subcommand_fn subcommand_scrub;
subcommand_fn subcommand_snapshot;
subcommand_fn subcommand_stats;
subcommand_fn subcommand_status;
subcommand_fn subcommand_umount;
subcommand_fn subcommand_version;
subcommand_fn subcommand_warm;

#endif
