/*
 * One state of the subject: in the present, in a snapshot, or at a recovery point of the bucket. The
 * first two are read through the mount, so the kernel checks this user's permissions. Functions return
 * 0 or -errno, and those with ERR set it.
 */
#ifndef PROTOFS_ADMIN_HISTORY_MOMENT_H
#define PROTOFS_ADMIN_HISTORY_MOMENT_H

#include "admin/export/node.h"
#include "admin/history/subject.h"

#include "base/clock.h"

enum moment_source { MOMENT_PRESENT, MOMENT_SNAPSHOT, MOMENT_BUCKET, MOMENT_JOURNAL };

struct moment {
	enum moment_source source;
	char snapshot[NAME_MAX + 1];
	int64_t time_ns;
	int64_t next_ns; /* the time of the next snapshot or change, or 0 */
	/* A state of the journal is only a label, and cannot be read. This step has ended it, or is 0. */
	uint64_t step;

	enum moment_depth {
		MOMENT_UNREAD,
		MOMENT_SHALLOW /* a directory lacks its contents */,
		MOMENT_WHOLE
	} depth;
	struct inventory files;  /* empty if all paths are absent */
	struct inventory stages; /* the staging directories, which FILES omits */
	/* The newest change time in FILES. The nearest parent stands in for an absent path. */
	int64_t changed_ns;
	/* The directories that lead to the paths, without the top. 0 if there is none. */
	uint64_t parents;   /* a hash of their inodes */
	int64_t parents_ns; /* their newest change time */
};

/* ---- moment.c -------------------------------------------------------------------------------- */

static inline int64_t moment_ns_of(struct timespec time)
{
	return (int64_t)((uint64_t)time.tv_sec * SECOND_NS + (uint64_t)time.tv_nsec);
}

/* Forgets what was read, and keeps the source. */
void moment_done(struct moment *state);
/* Whether release 0.8.0 took the snapshot NAME before a destruction. Listings give those their fraction. */
bool moment_names_rescue(const char *name);
/* Replaces TO. */
[[nodiscard]] int moment_copy(struct moment *to, const struct moment *from);

/* Reads the present or a snapshot to at least DEPTH. -ESTALE the snapshot is gone; -EACCES. */
[[nodiscard]] int moment_read(const struct subject *subject, struct moment *state,
			      enum moment_depth depth);
/* Returns an O_PATH descriptor of the top directory of the present or of a snapshot. */
[[nodiscard]] int moment_open_top(const struct subject *subject, const struct moment *state);
/* Returns RET: the absolute path of PATH there. It is empty if that is too long. */
const char *moment_path(const struct subject *subject, const struct moment *state, const char *path,
			char ret[static PATH_MAX]);
/* Fills the fingerprint of ENTRY there, as far as the daemon and this user's permissions allow. */
void moment_read_fingerprint(const struct subject *subject, const struct moment *state,
			     struct inventory_entry *entry);

/* For those who read a state. The first returns 1 if the contents of a directory belong to STATE too. */
[[nodiscard]] int moment_add(const struct subject *subject, struct moment *state,
			     struct inventory_entry entry, const char *path);
void moment_add_parent(struct moment *state, uint64_t inode, int64_t ctime_ns);
void moment_add_absent(struct moment *state, int64_t parent_ctime_ns);

/* ---- moment_bucket.c ------------------------------------------------------------------------- */

/* Fills the zeroed STATE from the newest recovery point that is not after AT_NS. */
[[nodiscard]] int moment_fetch(const struct subject *subject, int64_t at_ns, struct moment *state,
			       struct reterr *err);
/* As export_source_open(), for that point. */
[[nodiscard]] int moment_open_point(const struct subject *subject, int64_t at_ns,
				    struct export_source *source, struct reterr *err);
/* Looks PATH up. RET becomes the last node that was found. -ENOENT, -ENOTDIR. */
[[nodiscard]] int moment_find_node(struct export_source *source, const char *path,
				   struct export_node *ret);

/* ---- moment_compare.c ------------------------------------------------------------------------ */

/* Starts zeroed but for the first group of fields. */
struct comparison {
	const struct subject *subject;
	struct moment *from, *to;
	unsigned ignored;    /* a set of enum difference */
	bool ignores_stamps; /* also ignore the time of a file if moment_may_be_stamped() */
	/* If set, FROM is the present, and the bucket's files in doubt are compared byte by byte. */
	struct reterr *download_err;

	struct export_source point; /* of TO; opened when needed */
};

void comparison_done(struct comparison *comparison);
/* As inventory_compare(), by the rule of tree/equality.h. */
[[nodiscard]] int comparison_run(struct comparison *comparison, struct inventory *changes);
/* Returns all of enum difference that applies to two entries. */
[[nodiscard]] int comparison_of_entries(struct comparison *comparison, struct inventory_entry *from,
					struct inventory_entry *to);
/* Reads up to SIZE bytes at the start of PATH in STATE, which is FROM or TO. Returns their count. */
[[nodiscard]] int comparison_peek(struct comparison *comparison, const struct moment *state,
				  const char *path, void *data, size_t size);
/* Adds the paths in DIRECTORY of that STATE to RET, without attributes. -ENOENT, -ENOTDIR, -EACCES. */
[[nodiscard]] int comparison_list(struct comparison *comparison, const struct moment *state,
				  const char *directory, struct inventory *ret);
/*
 * Whether a revert to THEN can have given NOW the time of that revert. That holds for a copy, and for
 * what a revert changes in place: a record, or a file with several links.
 */
bool moment_may_be_stamped(const struct inventory_entry *now, const struct inventory_entry *then);
/* Whether one of the subject's own paths has another inode in A than in B. */
bool moment_has_copies(const struct subject *subject, const struct moment *a,
		       const struct moment *b);

#endif
