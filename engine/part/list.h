/* The files of a segment's parts, as its two directories show them. */
#ifndef PROTOFS_ENGINE_PART_LIST_H
#define PROTOFS_ENGINE_PART_LIST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/uuid.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/part/format.h"

/* A start with a part or a table. */
struct part_found {
	uint64_t start;
	bool data, table;
	bool noted; /* as evicted: elsewhere without DATA; with it a crash came before the unlink */
};

struct part_list {
	struct part_found *items; /* malloc'ed; sorted, each start once */
	size_t count, capacity;
};

enum { PART_LIST_MAX = 4 << 20 };

static inline bool part_is_remote(const struct part_found *found)
{
	return !found->data && found->table && found->noted;
}

/* 0, also without directories; -E2BIG above PART_LIST_MAX names; -ENOMEM; the disk's errors. */
MUST_CHECK int part_list_load(struct disk *disk, const struct uuid *segment, struct part_list *ret);
void part_list_done(struct part_list *list);

/* disk_open of one file of the part at START. */
MUST_CHECK int part_file_open(struct disk *disk, enum part_file which, const struct uuid *segment,
			      uint64_t start, unsigned flags, struct disk_file **ret);
/* The size of the file with the part's bytes. -ENOENT there is none; the disk's errors. */
MUST_CHECK int part_file_size(struct disk *disk, const struct uuid *segment, uint64_t start,
			      uint64_t *ret);

/* Bytes of the parts that are here, not verified; fewer at a gap, or where a part is elsewhere. */
MUST_CHECK int part_list_read(struct disk *disk, const struct uuid *segment, uint64_t offset,
			      void *data, size_t size, size_t *ret);

/* Whether the file of a sealed part is missing or empty, and nobody gave it up. What cannot be opened may be whole. */
bool part_is_lost(struct disk *disk, const struct uuid *segment, const struct part_found *found);

/*
 * Whether a part begins at or behind LENGTH, where a sealed segment was said to end: it has grown since, or a part was left
 * there that never held a byte.
 */
static inline bool part_list_goes_on(const struct part_list *list, uint64_t length)
{
	return list->count && list->items[list->count - 1].start >= length;
}

/*
 * Calls FN with each segment that has a directory of parts; a negative return ends it with that value. The catalogue has a record
 * before the first byte is written, and until the directory is durably gone: bytes without a record are damage of the catalogue.
 */
typedef int segment_dir_fn(void *arg, const struct uuid *segment);
MUST_CHECK int part_list_segments(struct disk *disk, segment_dir_fn *fn, void *arg);

/* 1 if SEGMENT's directories hold bytes, 0 if all that is left is of a first append that failed. */
MUST_CHECK int part_list_has_bytes(struct disk *disk, const struct part_geometry *geometry,
				   const struct uuid *segment);

/*
 * Infers the enum engine_class of a segment that the catalogue has lost: META if its first frame is
 * an auxiliary file, otherwise FOREIGN. Or returns the disk's error.
 */
MUST_CHECK int part_list_class(struct disk *disk, const struct uuid *segment);

#endif
