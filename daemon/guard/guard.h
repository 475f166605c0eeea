/*
 * Keeps writes out of the directory beneath a mount by making it immutable, as `chattr +i` does.
 * Unlike a cover (see below), that survives a reboot, can be done beneath an existing mount, and does
 * not look like a mount to systemd. It needs CAP_SYS_ADMIN and CAP_LINUX_IMMUTABLE.
 */
#ifndef PROTOFS_DAEMON_GUARD_GUARD_H
#define PROTOFS_DAEMON_GUARD_GUARD_H

/* Opens the directory beneath all mounts at the canonical MOUNTPOINT. Returns it, or -errno. */
[[nodiscard]] int guard_open(const char *mountpoint);

/* Returns 1, or 0 if DIRECTORY was immutable already. -ENOTTY, -EOPNOTSUPP: it cannot be. */
[[nodiscard]] int guard_set(int directory);
[[nodiscard]] int guard_clear(int directory);

/* Guards MOUNTPOINT for good and logs that, unless files in it have yet to be moved away (-ENOTEMPTY). */
[[nodiscard]] int guard_mountpoint(const char *mountpoint);
/* Undoes that. Fails only if the directory is known to stay immutable. */
[[nodiscard]] int guard_release(const char *mountpoint);

/* cover.c: keeps writes out of a mountpoint while no store is mounted there. */

/*
 * Mounts an empty, read-only tmpfs on DIRECTORY, unless that is read-only already. The cover stays
 * after the process has exited, until umount(8) removes it. -EPERM: it needs CAP_SYS_ADMIN.
 */
[[nodiscard]] int cover_mountpoint(const char *directory);

/* hidden.c: files that a mount would hide, typically written while the store was not mounted. */

constexpr int HIDDEN_TEXT_LENGTH = 256;

/* "3 files ('a', 'b', 'c')", the first names in order; "" if DIRECTORY, below AT, is empty or cannot be read. Returns TEXT. */
char *hidden_describe(int at, const char *directory, char text[static HIDDEN_TEXT_LENGTH]);

#endif
