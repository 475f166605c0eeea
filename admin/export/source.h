/* What an export reads: a store, a bucket or a backup, as a read-only engine and its file tree. */
#ifndef PROTOFS_ADMIN_EXPORT_SOURCE_H
#define PROTOFS_ADMIN_EXPORT_SOURCE_H

#include "admin/restore/restore_from.h"
#include "engine/engine.h"
#include "store/store.h"
#include "tree/tree.h"

enum export_kind { EXPORT_STORE, EXPORT_BUCKET, EXPORT_BACKUP };

/* The pointers are borrowed until the close. */
struct export_origin {
	enum export_kind kind;
	const char *path;                /* of a store or a backup */
	const struct settings *settings; /* of a store or a bucket */
	uint64_t at_ns;                  /* as in struct restore_options; 0 for a store */
	const char *snapshot;            /* nullptr: the present */
};

struct export_source {
	struct engine *engine;
	struct tree *present;
	struct tree *tree; /* PRESENT, or the snapshot */
	enum layout layout;
	uint64_t time_ns; /* of the recovery point; 0 if there is none */
	bool damaged;     /* files may be missing or outdated */
	struct export_owner {
		bool is_forced; /* set after the open: all files of the tree get these ids */
		uint32_t uid, gid;
	} owner;

	struct store store;        /* either this is open, */
	struct restore_from *from; /* or this */
	bool may_follow;           /* it is a member of a cluster, or a backup of a follower */
	struct reterr event;       /* the last that the tree has reported */
	bool lacks_changes;        /* replay has ended early, for lack of data */
};

/* Fills the zeroed SOURCE, which must not move, and needs the close even after a failure. */
[[nodiscard]] int export_source_open(const struct export_origin *origin,
				     struct export_source *source, struct reterr *err);
/* After the last read: updates DAMAGED, and names the files that could not be verified. */
void export_source_conclude(struct export_source *source);
void export_source_close(struct export_source *source);

/* -ENOENT there is no root. */
[[nodiscard]] int export_source_root(struct export_source *source, struct engine_root *ret);

#endif
