/*
 * The target of a subcommand (WHERE in the usage): a store directory or a mountpoint. direct.c
 * implements it on the engine, and mount.c on the files of the mount. A mounted store is always
 * accessed through its mount.
 *
 * Methods return 0 or -errno, with the cause in ERR. Not thread-safe.
 */
#ifndef PROTOFS_ADMIN_TARGET_TARGET_H
#define PROTOFS_ADMIN_TARGET_TARGET_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/uuid.h"
#include "codec/checksum_file.h"
#include "engine/engine.h"
#include "store/store.h"

struct buf;
struct call;
struct mountinfo;
struct point_file;
struct source;
struct target;
struct tree;

enum target_form { TARGET_PAYLOAD, TARGET_JSON, TARGET_FRAME };

/*
 * An operation is a row of the table of calls (call.h), unless it needs two bodies. These do:
 *
 * - Atoms and segments are bulk data. A mount passes them through its files, in large requests, and the kernel
 *   checks each mode on the way. That covers PUT, SYNC, RESOLVE, CAT, READ and SUMS.
 * - A mount pins a POINT for the process that has listed wal/, for as long as it reads those files.
 * - A mount PUBLISHes by a rename in roots/, which any member forwards to its leader.
 * - The STATUS of a mount is mostly the daemon's own state, and that of a store is read from its disk.
 */
struct target_ops {
	bool mounted; /* a daemon serves the store */
	/* Frees TARGET, also on failure. Synced data is not affected by an error. */
	int (*close)(struct target *target, struct reterr *err);

	/* Appends an atom; it is durable after SYNC. */
	int (*put)(struct target *target, struct source *source, struct engine_pointer *ret,
		   struct reterr *err);
	int (*sync)(struct target *target, struct reterr *err);

	/* The atom that NAME in atoms/in links to. -ENOENT or -EINVAL, without ERR: there is none. */
	int (*resolve)(struct target *target, const char *name, struct engine_pointer *ret,
		       struct reterr *err);
	/* Writes an atom to FD. -ENOENT no atom begins there. */
	int (*cat)(struct target *target, const struct engine_pointer *pointer,
		   enum target_form form, int fd, struct reterr *err);

	/*
	 * Fills the zeroed RET with a recovery point that has all earlier writes.
	 * Its segments stay readable unless the disk runs short. -ENOENT the mount shows no point.
	 * A mount leaves the time 0, because it reuses the point of an unchanged store.
	 */
	int (*point)(struct target *target, struct point_file *ret, struct reterr *err);

	/*
	 * Short only at the end of the segment. FROM_DISK bypasses the caches and verifies the
	 * disk. -EBADMSG or -EIO corruption; -ENOENT the segment was removed. Lost ranges, which
	 * SUMS names, read as zeros.
	 */
	int (*read)(struct target *target, const struct uuid *segment, void *data, size_t size,
		    uint64_t offset, bool from_disk, size_t *ret, struct reterr *err);
	/* The checksums of the durable bytes. Release them with checksum_file_done(). */
	int (*sums)(struct target *target, const struct uuid *segment, struct checksum_file *ret,
		    struct reterr *err);

	/*
	 * Publishes WANTED's pointer; if it has a seq, it is that old root again, with the
	 * payload that it had. EXPECTED as in engine_root_publish. -ESTALE the newest root is another one;
	 * -ENODATA no whole atom begins at the pointer. RET is the new root.
	 */
	int (*publish)(struct target *target, uint64_t expected, const struct engine_root *wanted,
		       struct engine_root *ret, struct reterr *err);

	/* For target_call(), which supplies the error. */
	int (*call)(struct target *target, struct call *call);

	int (*status)(struct target *target, bool json, struct buf *ret, struct reterr *err);
};

/* Implementations put this first in their own struct. */
struct target {
	const struct target_ops *ops;
	const char *path; /* as the user named it; borrowed, for messages */
	bool claimed;     /* it releases its bucket at the end */
};

enum target_access {
	TARGET_READ = STORE_FOR_READ,
	TARGET_WRITE = STORE_FOR_WRITE,
	TARGET_UPLOAD =
		STORE_FOR_UPLOAD, /* as TARGET_WRITE, and an unmounted store runs its uploader */
};

/* Sets RET to the commands that remove and replace the dead MOUNT. */
void target_explain_dead(const struct mountinfo *mount, struct reterr *ret);
/* Returns -ENOTCONN, with that explanation. */
int target_fail_dead(const struct mountinfo *mount, struct reterr *err);

/*
 * Opens what locate() finds for PATH (borrowed until target_close). Under TARGET_READ nothing is
 * written, not even what recovery would. Returns the exit code. On failure it has logged why.
 */
[[nodiscard]] int target_open_local(const char *path, enum target_access access,
				    struct target **ret);
/* The same, but refuses to read an outdated store in place of the filesystem that a URL names. */
[[nodiscard]] int target_open_for(const char *path, enum target_access access, struct target **ret);
/* Whether the store of NAME is unmounted, and another machine has written to its bucket since. */
bool target_is_outdated(const char *name);

/* The same. With CLAIM, an unmounted store that is to be written first claims its bucket. */
[[nodiscard]] int target_open_claimed(const char *path, enum target_access access, bool claim,
				      struct target **ret);
/* Accepts nullptr. Logs a failure. Returns an exit code, which is DONE unless a claimed bucket was not released. */
int target_close(struct target *target);
/* Closes TARGET, and returns the exit code for the result R. Logs an error as "cannot VERB 'PATH'". */
int target_end(struct target *target, int r, const char *verb, const struct reterr *err);

/* Locks the store NAME, and runs acquire_locked() or release_locked(). SETTINGS are options, or nullptr. */
[[nodiscard]] int target_change_owner(const char *name, struct settings *settings,
				      int (*step)(struct store *store, struct reterr *err),
				      struct reterr *err);

/* An atom as a user gives it: by its pointer, or by its name in atoms/in. */
struct target_atom {
	const char *name; /* borrowed; nullptr if POINTER is set */
	struct engine_pointer pointer;
};

/* TEXT is a pointer, a name with or without its directory in atoms/, or the path of a record. -EINVAL. */
[[nodiscard]] int target_atom_parse(const char *text, struct target_atom *ret);
/* -ENOENT no atom has that name. */
[[nodiscard]] int target_atom_find(struct target *target, const struct target_atom *atom,
				   struct engine_pointer *ret, struct reterr *err);

/* For the implementations: explains that a segment of LENGTH bytes has no such atom, and returns -ENOENT. */
int target_no_atom(uint64_t offset, uint64_t length, struct reterr *err);

/*
 * Makes the writes of a mount's other clients locally durable, as far as possible, and returns the first
 * error. Returns 0 if this user lacks the permission, or TARGET is not mounted.
 */
[[nodiscard]] int target_settle(struct target *target, struct reterr *err);
/* Keeps a mount's present segments readable, as POINT does, if it can. */
void target_pin(struct target *target);
/* As cluster_confirm(). -ENODATA TARGET is no mounted member, or another user's. */
[[nodiscard]] int target_confirm(struct target *target, uint64_t *ret_term);

/* ---- The implementations --------------------------------------------------------------------- */

[[nodiscard]] int target_direct_open(const char *path, enum store_purpose purpose,
				     struct reterr *err, struct target **ret);
/* Only for an unmounted TARGET: its tree, borrowed until the close. Refuses a damaged one. */
[[nodiscard]] int target_direct_tree(struct target *target, struct tree **ret, struct reterr *err);
const struct store *target_direct_store(struct target *target);
/* Likewise, under TARGET_UPLOAD: waits until the cloud, if there is one, has all durable data. */
[[nodiscard]] int target_direct_upload(struct target *target, struct reterr *err);
/* Borrows the open engine E, which may be in use, for backup_run(). */
[[nodiscard]] int target_of_engine(struct engine *e, struct target **ret);
/* -ENOSYS as views_check_daemon(), which TARGET_UPLOAD skips: only `flush` and `config set` use it. */
[[nodiscard]] int target_mount_open(const char *mountpoint, enum target_access access,
				    struct reterr *err, struct target **ret);

/* cloud_unreachable.c: tells an unreachable remote from corruption after a failed read. */

/*
 * Returns true, with the cause in RET, if the remote of the store or mount at PATH does not
 * respond, or may be the wrong one. Returns false if the store has no remote, or its
 * settings cannot be read.
 */
bool cloud_is_unreachable(const char *path, struct reterr *ret);

#endif
