/* The newest part of the journal (tree/journal/journal.h), as far as this user may see it. */
#ifndef PROTOFS_ADMIN_UNDO_CHANGES_H
#define PROTOFS_ADMIN_UNDO_CHANGES_H

#include "base/hash_table.h"
#include "base/model/author.h"
#include "base/reterr.h"
#include "fs/call/journal.h"

struct target;

/* The names that `undo` and `revert` give their processes, by which they know each other's steps. */
#define UNDO_PROGRAM "protofs undo"
#define REVERT_PROGRAM "protofs revert"

constexpr uint64_t RECORD_ID_BIT = UINT64_C(1) << 63; /* in the inode of a change */

struct step {
	struct hash_link link;
	uint64_t number;
	int64_t first_ns, last_ns; /* of its changes */
	struct change *changes, *last_change;
	bool is_whole; /* its first entry has not expired. Otherwise the next group is empty */

	uint32_t uid;
	uint64_t machine, member, uptime;
	char host[AUTHOR_HOST_SIZE];
	struct author_process *chain; /* as in struct author */
	size_t count;

	/* Set by commands_group(): */
	bool is_routine, is_refresh; /* see routine.c; the second is about git's index */
	struct command_line *command;
	struct step *next; /* in that command */

	bool is_selected; /* for the caller */
};

/* An entry of the journal. See tree/journal/entry.h for the fields. */
struct change {
	struct tree_cursor cursor;
	int64_t time_ns;
	enum journal_kind kind;
	uint32_t flags;
	struct step *step;
	uint64_t inode; /* of a record: a hash of its pointer, which no inode number equals */
	uint32_t mode, owner, group;
	uint64_t size;
	int64_t mtime_ns;
	struct slice data; /* followed by a NUL */

	struct change *next_of_step, *next_of_inode;
	bool is_scratch;  /* see routine.c */
	bool is_selected; /* it is to be undone; for the caller */
	char path[];
};

/* The caller sets TARGET, and zeroes the rest. */
struct changes {
	struct target *target;

	struct change **items; /* oldest first */
	size_t count, capacity;
	struct {
		struct step **items; /* by their numbers */
		size_t count, capacity;
	} steps;
	struct call_journal last; /* the results of the last query */
	bool is_all;              /* the journal has nothing older */

	uint64_t span, after; /* private */
	struct hash_table by_number, by_inode;
};

void changes_done(struct changes *changes);
/* Whether the mount has a journal. A daemon of an earlier release has none. Call it before any load. */
bool changes_are_available(struct changes *changes);
/*
 * Reads the newest changes. Each further call reads them again, with several times as many older ones.
 * -ENODATA: the mount has no journal.
 */
[[nodiscard]] int changes_load_more(struct changes *changes, struct reterr *err);
/* Reads the same span again, and what has happened since. */
[[nodiscard]] int changes_reload(struct changes *changes, struct reterr *err);
/* Replaces the changes by those that have happened since they were loaded. */
[[nodiscard]] int changes_load_since_last(struct changes *changes, struct reterr *err);
/* Loads until it has all of the step NUMBER, or the whole journal. */
[[nodiscard]] int changes_load_step(struct changes *changes, uint64_t number, struct reterr *err);
/* Likewise for all changes after TIME_NS. */
[[nodiscard]] int changes_load_since(struct changes *changes, int64_t time_ns, struct reterr *err);
/* For the feed: replaces CHANGES by one page. PARAMS is as for CALL_JOURNAL, and LAST gets the results. */
[[nodiscard]] int changes_load_page(struct changes *changes, const struct call_journal *params,
				    struct reterr *err);

/* Both return nullptr if there is none. */
struct step *changes_find_step(const struct changes *changes, uint64_t number);
struct change *changes_first_of_inode(const struct changes *changes, uint64_t inode);
/* Where CHANGE is in the items. */
size_t changes_index_of(const struct changes *changes, const struct change *change);
/* Selects the changes of the selected steps, and no others. */
void changes_select_steps(struct changes *changes);

/* Asks the daemon who this process is. */
[[nodiscard]] int changes_describe_caller(const struct changes *changes, struct author *ret,
					  struct reterr *err);
/* Returns 1 if PROCESS, which ran on the daemon's machine, still does. */
[[nodiscard]] int changes_process_lives(const struct changes *changes,
					const struct author_process *process, struct reterr *err);

/* What stands for the inode of a record whose link has TARGET. */
uint64_t change_record_id(struct slice target);
bool change_is_of_record(const struct change *change);
/* The old value in a change of the kind JOURNAL_XATTR. */
struct slice change_xattr_value(const struct change *change);
/* The name of the step's program. It may contain any byte. */
const char *step_program(const struct step *step);
/* Of processes that the daemon cannot see, each user counts as one. */
bool steps_share_process(const struct step *a, const struct step *b);
/* Whether STEP is the work of `protofs undo` or `protofs revert`. */
bool step_undoes(const struct step *step);

#endif
