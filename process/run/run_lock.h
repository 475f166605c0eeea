/*
 * The lock by which a daemon detects the programs that `protofs run` started under an earlier daemon.
 *
 * Such a program could reach the new mount by its path. The lock must therefore outlive the mount,
 * be visible from other containers, and need no privileges. It is a shared open file description
 * lock on the directory that contains the mountpoint, at an offset derived from the mountpoint's
 * name. The kernel releases it when the last process that inherited it exits.
 *
 * MOUNTPOINT is canonical. No function accesses the mount.
 */
#ifndef PROTOFS_PROCESS_RUN_RUN_LOCK_H
#define PROTOFS_PROCESS_RUN_RUN_LOCK_H

/* Opens the directory that contains MOUNTPOINT. Returns the descriptor, or -errno. */
[[nodiscard]] int run_lock_open_directory(const char *mountpoint);

/* Returns the descriptor that holds the lock, or -errno. */
[[nodiscard]] int run_lock_take(const char *mountpoint);

/* 1 if any process holds the lock, 0 if none does, or -errno. */
[[nodiscard]] int run_lock_is_held(const char *mountpoint);

#endif
