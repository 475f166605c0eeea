/* Private to revert_*.c. Functions return 0 or -errno. */
#ifndef PROTOFS_ADMIN_HISTORY_REVERT_INTERNAL_H
#define PROTOFS_ADMIN_HISTORY_REVERT_INTERNAL_H

#include <sys/stat.h>

#include "admin/branch/stage.h"
#include "admin/history/revert.h"
#include "admin/records/records.h"

static inline bool revert_is_of_directory(const struct revert_change *change)
{
	return S_ISDIR((change->then ? change->then : change->now)->attr.mode);
}

/* Whether the name of CHANGE goes on to mean the same inode. */
static inline bool revert_keeps_file(const struct revert_change *change)
{
	return change->kept && change->now && change->kept->attr.inode == change->now->attr.inode;
}

/* ---- revert_plan.c --------------------------------------------------------------------------- */

void revert_changes_done(struct revert_changes *changes);
void revert_changes_sort(struct revert_changes *changes);
/* Returns the change of PATH, and of two the '+'. nullptr if there is none. */
struct revert_change *revert_changes_find(const struct revert_changes *changes, const char *path);
/* Lists the changes that lead from the present to PAST, which has been read. RET starts zeroed. */
[[nodiscard]] int revert_list(struct revert *revert, struct moment *past,
			      struct revert_changes *ret);
/* Compares the present with PAST, and finds only another type or other contents. */
struct comparison revert_compare_contents(struct revert *revert);
/* Whether an earlier revert by a user without snapshots has set PATH aside. */
bool revert_is_set_aside(const char *path);
/* The modification time that the file of CHANGE gets, as for utimensat(2). */
struct timespec revert_time_of(const struct revert *revert, const struct revert_change *change);
/* Whether this user may take snapshots. Otherwise replaced files stay beside the new ones. */
bool revert_may_snapshot(const struct revert *revert);

/* ---- revert_links.c -------------------------------------------------------------------------- */

/* Amends CHANGES for the files that have several names in either state. */
[[nodiscard]] int revert_plan_links(const struct revert *revert, struct comparison *comparison,
				    struct revert_changes *changes);
/* Replaces KEPT by a copy under all of its names, instead of rewriting it. */
void revert_split_links(struct revert_changes *changes, const struct inventory_entry *kept);

/* ---- revert_database.c ----------------------------------------------------------------------- */

/* Returns 1 if PATH is such a side file in the compared states. RET is then its database. */
[[nodiscard]] int revert_database_of(struct comparison *comparison, const char *path,
				     char ret[static PATH_MAX]);
/* Adds the files that belong to the named ones in STATE to the subject. Returns 1 if it has grown. */
[[nodiscard]] int revert_add_databases(struct revert *revert, struct moment *state);
/* Whether CHANGE alters what is left of a database that has a write-ahead log in either state. */
bool revert_meets_log(const struct revert *revert, const struct revert_change *change);

/* ---- revert_companions.c --------------------------------------------------------------------- */

/* A named path that PAST lacks becomes an implied one, and so goes, if it pairs with one that returns. */
[[nodiscard]] int revert_imply_companions(struct revert *revert);
/* Fills STRAYS. The changes have their times. */
[[nodiscard]] int revert_find_strays(struct revert *revert);

/* ---- revert_check.c -------------------------------------------------------------------------- */

/* The part of revert_check() that is about files in use. */
[[nodiscard]] int revert_check_users(struct revert *revert);
/* Whether this user may add and remove names in the present DIRECTORY, at least after a chmod. */
bool revert_may_change(const struct revert *revert, const char *directory);

/* ---- revert_stage.c -------------------------------------------------------------------------- */

/* A copy of the files at and below BASE, as NAME in the staging directory. */
struct revert_copy {
	char name[32], base[PATH_MAX];
};

/* Copies those of the files that return, and flushes them. */
[[nodiscard]] int revert_copy(const struct revert *revert, const struct stage *stage,
			      const struct revert_copy *copy, const atomic_int *stop);
/* Returns RET: where PATH is in the staging directory. */
const char *revert_copy_path(const struct revert_copy *copy, const char *path,
			     char ret[static PATH_MAX]);
/* The whole of revert_apply() with the option TO. */
[[nodiscard]] int revert_copy_out(struct revert *revert, const atomic_int *stop);

/* ---- revert_file.c --------------------------------------------------------------------------- */

/* The directory that holds a file, and the file's name there. */
struct revert_place {
	int directory; /* O_PATH, or -errno */
	char name[NAME_MAX + 1];
	mode_t old_mode; /* if the directory has been made writable, else 0 */
};

/* Finds PATH below AT. Follows no link, since other users may own the directories. */
struct revert_place revert_place_of(int at, const char *path);
/* The same. A read-only directory of this user is writable until the place is done. */
struct revert_place revert_place_to_change(int at, const char *path);
void revert_place_done(struct revert_place *place);

/* Leaves the open file FD no more access for other users than both states of CHANGE grant. */
[[nodiscard]] int revert_narrow(int fd, const struct revert_change *change);
/* Gives it the attributes of the change's past, with the extended ones of its copy at STAGED. */
[[nodiscard]] int revert_set_attributes(const struct revert *revert, int fd,
					const struct revert_change *change,
					const struct revert_place *staged);
/* Gives the change's kept file, at PLACE, the contents and attributes of STAGED. */
[[nodiscard]] int revert_rewrite(const struct revert *revert, const struct revert_change *change,
				 const struct revert_place *place,
				 const struct revert_place *staged);
/* Whether the file that CHANGE rewrites has its old contents already. */
bool revert_keeps_contents(const struct revert_change *change);

/* ---- revert_records.c ------------------------------------------------------------------------ */

/* Whether CHANGE brings back a record whose atom is known, and whose owner this user can keep. */
bool revert_is_linkable(const struct revert_change *change);
/* Makes such changes in one call, from the one at FIRST on. Returns as records_put_links(). */
[[nodiscard]] int revert_link_records(const struct revert *revert, struct records *records,
				      size_t first);
/* Makes the change of any record at PLACE, in atoms/by-name. STAGED has it if it is from the bucket. */
[[nodiscard]] int revert_put_record(const struct revert *revert, const struct revert_place *place,
				    const struct revert_change *change,
				    const struct revert_place *staged);
/* Creates the directory PATH at PLACE unless it exists, and leaves it writable for its owner. */
[[nodiscard]] int revert_make_record_directory(const struct revert *revert,
					       const struct revert_place *place, const char *path,
					       const struct revert_place *staged);
/* Gives the directory at PLACE the owner and mode of THEN. */
[[nodiscard]] int revert_set_record_directory(const struct revert_place *place,
					      const struct version_attr *then);

#endif
