/*
 * The subcommands of protofs.
 *
 * Each parses its own arguments and returns an exit code; argv[0] is "protofs NAME". It prints its
 * result to stdout, and logs an error once, with the remedy.
 */
#ifndef PROTOFS_CMD_SUBCOMMAND_H
#define PROTOFS_CMD_SUBCOMMAND_H

#include "process/exit_code.h"

struct command;

extern const struct command command_backup;
extern const struct command command_bench;
extern const struct command command_branch;
extern const struct command command_cache;
extern const struct command command_cat;
extern const struct command command_clone;
extern const struct command command_cluster;
extern const struct command command_config;
extern const struct command command_create;
extern const struct command command_destroy;
extern const struct command command_flush;
extern const struct command command_fsck;
extern const struct command command_gc;
extern const struct command command_history;
extern const struct command command_init;
extern const struct command command_key;
extern const struct command command_ls;
extern const struct command command_mount;
extern const struct command command_owner;
extern const struct command command_probe;
extern const struct command command_prune;
extern const struct command command_put;
extern const struct command command_release;
extern const struct command command_restore;
extern const struct command command_revert;
extern const struct command command_log;
extern const struct command command_undo;
extern const struct command command_export;
extern const struct command command_root;
extern const struct command command_run;
extern const struct command command_nfs;
extern const struct command command_scrub;
extern const struct command command_snapshot;
extern const struct command command_stats;
extern const struct command command_status;
extern const struct command command_umount;
extern const struct command command_version;
extern const struct command command_warm;

/* `protofs mount`, as mount(8) calls it. */
int mount_helper_main(int argc, char **argv);

#endif
