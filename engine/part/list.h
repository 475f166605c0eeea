/* The files of a segment's parts, as its two directories show them. */
#ifndef PROTOFS_ENGINE_PART_LIST_H
#define PROTOFS_ENGINE_PART_LIST_H

#include <stddef.h>
#include <stdint.h>

#include "base/uuid.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/part/format.h"

/* The files found for one start offset. */
struct part_found {
	uint64_t start;
	bool data, table;
	bool has_marker; /* has an eviction marker; with DATA, the eviction was interrupted */
};

struct part_list {
	struct part_found *items; /* malloc'ed; sorted, each start once */
	size_t count, capacity;
};

constexpr int PART_LIST_MAX = 4 << 20;

static inline bool part_is_remote(const struct part_found *found)
{
	return !found->data && found->table && found->has_marker;
}

/* 0, also without directories; -E2BIG above PART_LIST_MAX names; -ENOMEM; the disk's errors. */
[[nodiscard]] int part_list_load(struct disk *disk, const struct uuid *segment,
				 struct part_list *ret);
void part_list_done(struct part_list *list);

/* disk_open of one file of the part at START. */
[[nodiscard]] int part_file_open(struct disk *disk, enum part_file which,
				 const struct uuid *segment, uint64_t start, unsigned flags,
				 struct disk_file **ret);
/* The size of the file with the part's bytes. -ENOENT there is none; the disk's errors. */
[[nodiscard]] int part_file_size(struct disk *disk, const struct uuid *segment, uint64_t start,
				 uint64_t *ret);
/* The offset after the last nonzero byte among the first SIZE of FILE. An unreadable one counts. */
[[nodiscard]] int part_file_nonzero_end(struct disk_file *file, uint64_t size, uint64_t *ret);

/* Reads local parts without verification. Short at a gap or an evicted part. */
[[nodiscard]] int part_list_read(struct disk *disk, const struct uuid *segment, uint64_t offset,
				 void *data, size_t size, size_t *ret);

/*
 * Whether a sealed part's file is missing or empty without an eviction. False if it cannot be
 * opened.
 */
bool part_is_lost(struct disk *disk, const struct uuid *segment, const struct part_found *found);

/*
 * Whether a part starts at or after LENGTH, the recorded end of a sealed segment. The segment has
 * then grown, or an empty part was left behind.
 */
static inline bool part_list_goes_on(const struct part_list *list, uint64_t length)
{
	return list->count && list->items[list->count - 1].start >= length;
}

/*
 * Calls FN for each segment directory, stopping at its first error. A catalogue record outlives the
 * directory, so bytes without a record mean that the catalogue is corrupt.
 */
typedef int segment_dir_fn(void *arg, const struct uuid *segment);
[[nodiscard]] int part_list_segments(struct disk *disk, segment_dir_fn *fn, void *arg);
/* Returns 1 if that would list SEGMENT, and otherwise 0 or an error. */
[[nodiscard]] int part_list_has_dir(struct disk *disk, const struct uuid *segment);
/* Like part_list_segments(), for the directories of checksum tables. */
[[nodiscard]] int part_list_sealed(struct disk *disk, segment_dir_fn *fn, void *arg);

/*
 * Durably creates those of segments/, sealed/ and staging/ that are missing. That hides no loss:
 * the catalogue says what they must hold, and readers treat a missing directory as an empty one.
 */
[[nodiscard]] int part_dirs_create(struct disk *disk, struct reterr *err);

/* 1 if SEGMENT's directories hold bytes, 0 if all that is left is of a first append that failed. */
[[nodiscard]] int part_list_has_bytes(struct disk *disk, const struct part_geometry *geometry,
				      const struct uuid *segment);

/* class_by_first_frame() of a segment that the catalogue has lost, or the disk's error. */
[[nodiscard]] int part_list_class(struct disk *disk, const struct uuid *segment);

#endif
