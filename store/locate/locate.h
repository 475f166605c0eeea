/* Finds what the user names on the command line: a store's directory, a path in a mount, or a URL. */
#ifndef PROTOFS_STORE_LOCATE_LOCATE_H
#define PROTOFS_STORE_LOCATE_LOCATE_H

#include <limits.h>

#include "base/reterr.h"
#include "process/mountinfo.h"

struct settings;

enum location_kind {
	LOCATION_DIRECTORY, /* a store or a backup, or anything else that is not in a mount */
	LOCATION_MOUNTPOINT,
	LOCATION_INSIDE, /* a file or directory below a mountpoint */
};

struct location {
	enum location_kind kind;
	char *path;             /* canonical; for a URL, that of its store */
	const char *store;      /* PATH, or the source of the mount that holds it. May be "mem:" */
	struct mountinfo mount; /* of the whole store, if one is visible. Zeroed if there is none */
	char snapshot[NAME_MAX + 1]; /* the one in which the path lies, or empty */
};

void location_done(struct location *location);

/* Whether NAME looks like a URL, and is not the path of a store. */
bool locate_is_url(const char *name);

/*
 * A URL stands for its store in the state directory, or else for the one that this user has mounted.
 * Creates nothing, sends no request, and accesses a mount only if NAME lies below it. RET is zeroed on
 * failure. -ENOENT there is none; -ENOTUNIQ there are several; -EINVAL not a valid URL; -ERR_IN_SNAPSHOT
 * NAME lies in a snapshot, which a caller must not take for the present; -ENOTSUP it is a file or directory
 * in a mount, which a caller must not take for the whole.
 */
[[nodiscard]] int locate(const char *name, struct location *ret, struct reterr *err);
/* The same, but -ENOENT unless it is mounted. */
[[nodiscard]] int locate_mounted(const char *name, struct location *ret, struct reterr *err);
/*
 * For a command that is harmless to the rest of a filesystem if the user has meant only a part. Returns
 * the mountpoint, in RET, if NAME is such a part; otherwise NAME.
 */
const char *locate_top(const char *name, char ret[static PATH_MAX]);
/* As locate_mounted(), but accepts a part or a snapshot, which may have a bind mount. */
[[nodiscard]] int locate_any_mount(const char *name, struct location *ret, struct reterr *err);
/* As locate(), for a command that honours RET->kind and RET->snapshot. */
[[nodiscard]] int locate_any_state(const char *name, struct location *ret, struct reterr *err);
/* For a command that acts on the files at PATH, even if they are a store or a backup, or in a snapshot. */
[[nodiscard]] int locate_files(const char *path, struct location *ret);
/* Only the store's directory, which the caller frees. -EINVAL it is in memory. */
[[nodiscard]] int locate_store(const char *name, char **ret, struct reterr *err);

/* For a command that also reads backups, which may be kept in a mount: false for such a directory. */
bool location_is_filesystem(const struct location *location);

enum locate_key { LOCATE_WITHOUT_KEY, LOCATE_WITH_KEY };
/*
 * Completes the given SETTINGS with the URL of the filesystem NAME, and with the options by which its
 * store on this machine connects. They get no URL if NAME is no filesystem. -ENXIO it has no bucket.
 */
[[nodiscard]] int locate_bucket(const char *name, enum locate_key key, struct settings *settings,
				struct reterr *err);

/*
 * Whether the mount's daemon has exited. If it was killed and cannot exit, this aborts its connection,
 * and waits until it has released the store. It accesses the mount, so a frozen daemon blocks it.
 */
bool locate_is_dead(const struct mountinfo *mount);
/* As mountinfo_of(), but -ENOENT for a dead mount at REPLACED. Accesses no other: it may be frozen. */
[[nodiscard]] int locate_serving(const char *source, const char *replaced, struct mountinfo *ret);

#endif
