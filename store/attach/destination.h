/*
 * Atomic, repeatable creation of a store, under a marker (store/unfinished.h).
 *
 * A store is built as NAME.partial/store, and renamed when it is complete. An empty one can also be
 * built *in place*, since NAME may be a mountpoint. It cannot be opened until its marker is gone.
 */
#ifndef PROTOFS_STORE_ATTACH_DESTINATION_H
#define PROTOFS_STORE_ATTACH_DESTINATION_H

#include <limits.h>

#include "base/os/file_owner.h"
#include "base/reterr.h"

struct key_id;
struct uuid;

enum destination_state { DESTINATION_CLOSED, DESTINATION_BESIDE, DESTINATION_IN_PLACE };

struct destination {
	enum destination_state state;
	const char *name;         /* as given; borrowed */
	char site[PATH_MAX - 16]; /* the directory with the marker: NAME.partial, or NAME */
	char partial[PATH_MAX];   /* where to build */
	int directory, marker;    /* of SITE */
	bool made_site;
	bool interrupted;       /* an earlier command has died here */
	struct file_owner user; /* whose data it gets; the caller may set it once it is open */
};

/*
 * NAME must be absent or an empty directory. -EINVAL it is "mem:"; -ENOTEMPTY; -EBUSY it is a
 * mountpoint or symlink.
 */
[[nodiscard]] int destination_check(const char *name, struct reterr *err);
/* Locks NAME.partial, and keeps what it holds. -EBUSY; -EEXIST no command of this user made it. */
[[nodiscard]] int destination_lock(const char *name, struct destination *ret, struct reterr *err);
/* Deletes what has been built. */
[[nodiscard]] int destination_clear(const struct destination *destination, struct reterr *err);
/* All three. */
[[nodiscard]] int destination_open(const char *name, struct destination *ret, struct reterr *err);

/* The same in the directory NAME, which is made if missing. -EEXIST it holds a store; -ENOTEMPTY. */
[[nodiscard]] int destination_open_in_place(const char *name, struct destination *ret,
					    struct reterr *err);

/* Announces that the new key ID will be written to PATH, so that it is deleted with the store. */
[[nodiscard]] int destination_note_key(const struct destination *destination, const char *path,
				       const struct key_id *id, struct reterr *err);
/* Instead of a key: a durable random secret, which a repetition of the command gets again. */
[[nodiscard]] int destination_secret(const struct destination *destination, struct uuid *ret,
				     struct reterr *err);

/* Makes NAME the finished store, durably. */
[[nodiscard]] int destination_take(struct destination *destination, struct reterr *err);
/* Closes it, and leaves the store to the next command. */
void destination_keep(struct destination *destination);
/* Deletes a store that was neither taken nor kept. Accepts a zeroed one, or one that failed to open. */
void destination_close(struct destination *destination);

/* Whether PATH, which need not exist, lies in DIRECTORY. */
bool destination_is_inside(const char *path, const char *directory);

#endif
