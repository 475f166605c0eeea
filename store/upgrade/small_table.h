/*
 * The auxiliary files of a version 0.1.0 store, rebuilt by applying their log records
 * (small_file.h) in order. Not thread-safe.
 */
#ifndef PROTOFS_STORE_UPGRADE_SMALL_TABLE_H
#define PROTOFS_STORE_UPGRADE_SMALL_TABLE_H

#include "store/upgrade/small_file.h"

struct engine_segment;

/* An auxiliary file. Its content begins at OFFSET of SEGMENT. */
struct small_entry {
	char name[SMALL_FILE_NAME_MAX + 1];
	uint32_t hash; /* of the name */
	uint32_t mode;
	int64_t mtime_ns;
	uint64_t size;
	struct engine_segment *segment;
	uint64_t offset;
	uint64_t seq;  /* of its last change */
	bool restored; /* the content is in a restored segment */
};

struct small_list {
	struct small_entry *entries; /* in the order in which they were added */
	size_t count;
	size_t capacity;
};

/* Zero it to begin. */
struct small_table {
	struct small_list files;
	/* Contents from an unfinished compaction. They count only if the reset that ends the compaction follows. */
	struct small_list older;
	/*
	 * Set by the caller while it replays a restored segment. A reset in such a segment concerns
	 * the original store, so it voids only restored contents.
	 */
	bool restored;
};

/*
 * Applies a change. Its content begins at CONTENT of SEGMENT. A change of a file that does not exist has no effect.
 * -ENOMEM.
 */
[[nodiscard]] int small_table_apply(struct small_table *table,
				    const struct small_file_change *change,
				    struct engine_segment *segment, uint64_t content);

void small_table_done(struct small_table *table);

#endif
