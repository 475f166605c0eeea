/*
 * `protofs revert` from a snapshot or the bucket; admin/undo/rewind.h has the journal as its source. It plans
 * everything before it changes anything:
 *
 *   revert_choose.c   picks the state to go back to
 *   revert_plan.c     lists the changes, with revert_links.c, revert_database.c and revert_companions.c
 *   revert_check.c    collects the obstacles
 *   revert_stage.c    copies the files that return into a private directory
 *   revert_apply.c    saves the present, and makes the changes
 *
 * Invariants:
 *
 * 1. A foreseeable obstacle changes nothing.
 * 2. After a revert, the same revert to the same state finds nothing to do, unless it has warned. The time
 *    that it has given to a file is therefore no difference.
 * 3. Nothing is replaced before its saved copy is durable, except with DISCARD.
 * 4. At no moment has a user an access that both states deny.
 * 5. It acts only through the mount, so it can do nothing that its user could not do with cp, mv and put.
 *
 * Functions return 0 or -errno; timeline_explain() completes the error.
 */
#ifndef PROTOFS_ADMIN_HISTORY_REVERT_H
#define PROTOFS_ADMIN_HISTORY_REVERT_H

#include <stdatomic.h>

#include "admin/branch/stage.h"
#include "admin/history/timeline.h"
#include "admin/target/snapshots.h"

#define REVERT_SAVED_PREFIX "before-revert-"

struct revert_options {
	uint64_t at_ns;       /* 0: the previous version, */
	const char *snapshot; /* unless this is set */
	const char *to;       /* nullptr: in place */
	bool earlier;         /* the version before the one that a revert has brought back */
	bool local;           /* ignore the bucket */
	bool discard;         /* keep nothing for an undo */
	bool missing;         /* only bring back what is gone */
	bool touch;           /* all files that return get the current time */
	bool force;           /* also replace files that are in use */
};

/* The modification time of a file that returns, without the option TOUCH. */
enum revert_time {
	REVERT_TIME_PAST,
	REVERT_TIME_CURRENT, /* its contents replace others, which build tools must notice */
	REVERT_TIME_KEPT, /* only attributes change, and an earlier revert may have set its time */
};

struct revert_change {
	char change;                  /* '+', '-' or 'M' */
	const char *path;             /* borrowed from an entry */
	struct inventory_entry *now;  /* nullptr for '+' */
	struct inventory_entry *then; /* nullptr for '-' */
	/* The present file that this name keeps or gets, for the sake of its other links. Or nullptr. */
	struct inventory_entry *kept;
	bool rewrites;     /* this change gives KEPT its old contents and attributes, in place */
	bool splits_links; /* the file that returns has fewer links than it had, or than NOW has */
	bool in_parent;    /* it comes or goes together with its directory */
	enum revert_time time;
	/* Of a '+': the length of the first path on its way that is missing. That is what is published. */
	size_t missing_length;
};

/* In the order of their paths. A '-' precedes the '+' of the same path. */
struct revert_changes {
	struct revert_change *items;
	size_t count, capacity;
};

/* The files that would stay as they are, although they differ and belong to a file that changes. */
struct revert_strays {
	struct revert_stray {
		const char *path, *changed;
	} * items;
	size_t count, capacity;
	struct inventory differing; /* owns each PATH */
};

/* The caller sets the first group of fields, and zeroes the rest. */
struct revert {
	struct subject *subject; /* gains the files that belong to its databases */
	struct revert_options options;
	struct reterr *err;

	struct moment present, past;
	int64_t before_ns; /* if set, only older states count, since the journal has led there */
	struct revert_changes changes;
	struct revert_strays strays;
	const char *doubt; /* why the user must confirm the changes, or nullptr */
	bool to_directory; /* the option TO names one, which receives the copies */

	enum { REVERT_UNSAVED, REVERT_IN_SNAPSHOT, REVERT_BESIDE } saved; /* what was replaced */
	char saved_as[TARGET_SNAPSHOT_NAME_SIZE]; /* that snapshot, or the suffix of those files */
	bool has_begun;                           /* some files may have changed */
};

void revert_done(struct revert *revert);
/* Looks at the present, and adds the side files of the named databases to the subject. */
[[nodiscard]] int revert_begin(struct revert *revert);
/* Reads all of the present, which the comparison with a saved state needs. */
[[nodiscard]] int revert_read_present(struct revert *revert);
/* Sets PAST to a snapshot or a recovery point. -ERANGE: none is as old as the time. */
[[nodiscard]] int revert_choose(struct revert *revert);
/* Forgets PAST, CHANGES and DOUBT. */
void revert_forget_plan(struct revert *revert);
/* Lists the CHANGES that lead to PAST, and logs what it will leave alone. Writes nothing. */
[[nodiscard]] int revert_plan(struct revert *revert);
/* Fails if the changes would not all succeed. Logs each of several obstacles. Writes nothing. */
[[nodiscard]] int revert_check(struct revert *revert);
/* For a dry run: -EROFS if the mount would refuse the changes. Only its owner and root can tell. */
[[nodiscard]] int revert_check_writable(const struct revert *revert);
/* Makes the changes durably. A nonzero STOP gives -EINTR, unless they have begun. Sets the umask. */
[[nodiscard]] int revert_apply(struct revert *revert, const atomic_int *stop);

/* Saves the present as a snapshot, and sets SAVED and SAVED_AS. */
[[nodiscard]] int revert_save(struct revert *revert, struct reterr *err);
/* Removes the staging directory, and logs a failure. */
void revert_remove_stage(const struct stage *stage);
/* Returns the suffix if PATH ends like one of SQLite's side files, and else nullptr. */
const char *revert_side_suffix(const char *path);
/* Explains R, unless it is no error or has been explained. Returns R. */
int revert_failed(const struct revert *revert, int r, const char *path);
/* Returns RET: where the user finds PATH afterwards. */
const char *revert_show(const struct revert *revert, const char *path,
			char ret[static SUBJECT_SHOWN_SIZE]);

#endif
