/*
 * The paths that `history` or `revert` is about. All lie in one mount, and are kept relative to its
 * top. Records lie below TREE_RECORDS_PATH, however the user has spelled them. Functions return 0 or
 * -errno, and those with ERR set it.
 */
#ifndef PROTOFS_ADMIN_HISTORY_SUBJECT_H
#define PROTOFS_ADMIN_HISTORY_SUBJECT_H

#include <limits.h>

#include "admin/history/inventory.h"
#include "process/mountinfo.h"

struct subject_path {
	char *path;
	char *shown;  /* as the user has written it */
	bool implied; /* it belongs to a path that the user has named */
};

struct subject_exclusion {
	const char *given;      /* borrowed */
	char *pattern;          /* matches a name, or a path below one of the subject's */
	char *resolved;         /* GIVEN as a path from the top, or nullptr */
	bool matches_neighbour; /* a possible companion outside the subject */
};

struct subject {
	struct mountinfo mount;
	struct target *target;
	struct settings *settings; /* of the bucket; borrowed */
	/* No file belongs to another user, or this is root. Only then are unchecked sources used. */
	bool reads_all;

	struct subject_path *paths; /* sorted, and none lies within another */
	size_t count, capacity;
	struct {
		struct subject_exclusion *items;
		size_t count, capacity;
	} exclusions;
};

/* SUBJECT starts zeroed but for SETTINGS, and needs the close even after an error. PATH may be missing. */
[[nodiscard]] int subject_open(struct subject *subject, const char *path, struct reterr *err);
void subject_close(struct subject *subject);
/* Leaves a subject without files, for a caller that only chooses a state. */
void subject_drop_files(struct subject *subject);

/* Adds a further path. -EXDEV it lies in another mount. */
[[nodiscard]] int subject_add(struct subject *subject, const char *path, struct reterr *err);
/* Adds PATH, which starts at the top, as an implied one. Returns 1 if the subject has grown. */
[[nodiscard]] int subject_imply(struct subject *subject, const char *path, const char *shown);
/* Implies the records if the subject has the top of a portable mount. Returns as subject_imply(). */
[[nodiscard]] int subject_imply_records(struct subject *subject);
[[nodiscard]] int subject_exclude(struct subject *subject, const char *pattern);

/* The subject's path that PATH lies within, or nullptr. */
const struct subject_path *subject_find(const struct subject *subject, const char *path);
/* Whether EXCLUSION matches PATH itself. */
bool subject_matches(const struct subject *subject, const struct subject_exclusion *exclusion,
		     const char *path);
bool subject_excludes(const struct subject *subject, const char *path);
/* Whether PATH lies within the subject, and not within an excluded path. */
bool subject_covers(const struct subject *subject, const char *path);

constexpr int SUBJECT_SHOWN_SIZE = 2 * PATH_MAX;
/* Returns RET: PATH as the user would write it. */
const char *subject_show(const struct subject *subject, const char *path,
			 char ret[static SUBJECT_SHOWN_SIZE]);
/* Returns RET: PATH, which lies within OF, as it would be called if OF were at PLACE. */
const char *subject_show_at(const struct subject_path *of, const char *path, const char *place,
			    char ret[static SUBJECT_SHOWN_SIZE]);

#endif
