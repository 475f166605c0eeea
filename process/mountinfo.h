/*
 * The mount table. A lookup never accesses a mountpoint, so a dead or hung mount cannot block it.
 */
#ifndef PROTOFS_PROCESS_MOUNTINFO_H
#define PROTOFS_PROCESS_MOUNTINFO_H

#include <limits.h>
#include <stdio.h>
#include <sys/types.h>

#define MOUNTINFO_TYPE "fuse.protofs"

#define MOUNTINFO_NO_USER ((uid_t)-1)

struct mountinfo {
	char *mountpoint;
	char *source;        /* the store's path as it was mounted, or "mem:" */
	uid_t user;          /* the mounting user, or MOUNTINFO_NO_USER */
	dev_t device;        /* the same in all mount namespaces */
	unsigned long flags; /* MS_RDONLY, MS_NOATIME, ... */
	bool allow_other;
	char *partial; /* the subdirectory that a bind mount shows; otherwise nullptr */
};

void mountinfo_done(struct mountinfo *mount);

/* The MS_* flags among the comma-separated OPTIONS, which may be nullptr. */
unsigned long mountinfo_flags_of(const char *options);
/* The same, starting from FLAGS. */
unsigned long mountinfo_flags_with(unsigned long flags, const char *options);

/*
 * Selects the topmost protofs mount that matches every field that is set. Paths are canonical.
 * Any user can forge the type and source of a FUSE mount, so SOURCE matches only mounts made by
 * root, by the current user or by the store's owner.
 */
struct mountinfo_query {
	const char *mountpoint, *source;
	const char *holding; /* a path at or below the mountpoint */
	const char *type;    /* instead of MOUNTINFO_TYPE */
	bool (*accepts)(const void *arg, const char *source, uid_t user);
	const void *arg;
	dev_t device; /* instead selects the device's first mount, of any type and user */
};

/*
 * Searches the table in FILE, or that of the process PID (0: this one). RET may be nullptr.
 * -ENOENT: no match; -EINVAL: not a mount table; or the error of reading it.
 */
[[nodiscard]] int mountinfo_search(FILE *file, const struct mountinfo_query *query,
				   struct mountinfo *ret);
[[nodiscard]] int mountinfo_find(pid_t pid, const struct mountinfo_query *query,
				 struct mountinfo *ret);

/* Shorthands for a query by one field in this process. */
[[nodiscard]] int mountinfo_at(const char *path, struct mountinfo *ret);
[[nodiscard]] int mountinfo_of(const char *source, struct mountinfo *ret);
[[nodiscard]] int mountinfo_holding(const char *path, struct mountinfo *ret);

/*
 * As mountinfo_holding(), for a PATH on DEVICE. If that is in a bind mount of a subdirectory, and the whole
 * filesystem is mounted too, RET is the latter, and PATH becomes the same file there.
 */
[[nodiscard]] int mountinfo_whole(char path[static PATH_MAX], dev_t device, struct mountinfo *ret);

/* A visible process whose mount namespace still has MOUNT after it was unmounted here, or 0. */
pid_t mountinfo_elsewhere(const struct mountinfo *mount);

/* Whether PATH is DIRECTORY or lies in it. Both are absolute and resolved. */
bool mountinfo_is_below(const char *path, const char *directory);

/* realpath(3) that also accepts a dead mountpoint. The caller frees RET. -errno. */
[[nodiscard]] int mountinfo_resolve(const char *path, char **ret);
/* The same, without a look at the last component, which may hang or be missing. */
[[nodiscard]] int mountinfo_resolve_parent(const char *path, char **ret);

/* Unmounts PATH; LAZY detaches a dead or busy one. -EBUSY, -EPERM, -EIO if fusermount3 failed. */
[[nodiscard]] int mountinfo_unmount(const char *path, bool lazy);

#endif
