/*
 * The path that `history` or `revert` is about, and its states: in the present, in a snapshot, or at a
 * recovery point of the bucket. The first two are read through the mount, so the kernel checks this
 * user's permissions. Functions return 0 or -errno, and those with ERR set it.
 */
#ifndef PROTOFS_ADMIN_HISTORY_SUBJECT_H
#define PROTOFS_ADMIN_HISTORY_SUBJECT_H

#include <limits.h>

#include "admin/export/node.h"
#include "admin/history/inventory.h"
#include "process/mountinfo.h"

struct subject {
	struct mountinfo mount;
	struct target *target;
	struct settings *settings; /* of the bucket; borrowed */
	/* PATH starts at the records' directory, and otherwise at the top. It has no leading slash. */
	bool of_records;
	char path[PATH_MAX];
	/* No file belongs to another user, or this is root. Only then are unchecked sources used. */
	bool reads_all;
};

/* SUBJECT starts zeroed but for SETTINGS, and needs the close even after an error. PATH may be missing. */
MUST_CHECK int subject_open(struct subject *subject, const char *path, struct reterr *err);
void subject_close(struct subject *subject);
/* Whether SUBJECT is the top of a portable mount. RET then stands for its records, and is not closed. */
bool subject_records(const struct subject *subject, struct subject *ret);

enum moment_source { MOMENT_PRESENT, MOMENT_SNAPSHOT, MOMENT_BUCKET };

/* One state of the subject. */
struct moment {
	enum moment_source source;
	char snapshot[NAME_MAX + 1];
	int64_t time_ns;

	enum moment_depth {
		MOMENT_UNREAD,
		MOMENT_SHALLOW /* a directory lacks its contents */,
		MOMENT_WHOLE
	} depth;
	struct inventory files; /* empty if the path is absent */
	int64_t changed_ns; /* the newest change time in FILES, or else that of the nearest parent */
	/* The directories on the path that exist, without its start. 0 if there is none. */
	uint64_t parents;   /* a hash of their inodes */
	int64_t parents_ns; /* their newest change time */
};

static inline int64_t moment_ns_of(struct timespec time)
{
	return (int64_t)((uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec);
}

void moment_done(struct moment *state);
bool moment_is_directory(const struct moment *state);

/* Reads the present or a snapshot to at least DEPTH. -ESTALE the snapshot is gone; -EACCES. */
MUST_CHECK int moment_read(const struct subject *subject, struct moment *state,
			   enum moment_depth depth);
/* Returns an O_PATH descriptor of the directory at which the subject's path starts there. */
MUST_CHECK int moment_open_start(const struct subject *subject, const struct moment *state);

/* Fills the zeroed STATE from the newest recovery point that is not after AT_NS. */
MUST_CHECK int moment_fetch(const struct subject *subject, int64_t at_ns, struct moment *state,
			    struct reterr *err);
/* As export_source_open(), for that point. RET_START is where the subject's path starts. */
MUST_CHECK int moment_open_point(const struct subject *subject, int64_t at_ns,
				 struct export_source *source, struct export_node *ret_start,
				 struct reterr *err);

#endif
