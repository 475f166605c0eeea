/* What a filesystem remembers of the last copy that was put back into it. */
#ifndef PROTOFS_FS_PACK_RECORD_H
#define PROTOFS_FS_PACK_RECORD_H

#include "engine/engine.h"

struct tree;

/* In place of a point's time: the incoming files are being deleted. */
constexpr uint64_t IMPORT_CLEARING = UINT64_MAX;

struct import_record {
	uint64_t point_ns; /* the newest incoming point that is complete, or 0 */
	/* The last root that an import has published, or was about to. Any other is a program's. */
	uint64_t root_seq;
	struct engine_pointer root;
};

/* All zero if there is none. */
[[nodiscard]] int import_record_load(struct tree *tree, struct import_record *ret);
/* Durable after the next tree_sync(). */
[[nodiscard]] int import_record_save(struct tree *tree, const struct import_record *record);

/*
 * Whether `protofs restore` has lost data, and the operator has not acknowledged that: 1, 0 or
 * -errno.
 */
[[nodiscard]] int restore_mark_load(struct tree *tree);
/* Durable after the next tree_sync(). */
[[nodiscard]] int restore_mark_save(struct tree *tree, bool incomplete);

#endif
