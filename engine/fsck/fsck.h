/*
 * State shared by the check and the repair. Private to engine/fsck/; fsck.c drives both. A file
 * calls only into the sections below its own.
 */
#ifndef PROTOFS_ENGINE_FSCK_FSCK_H
#define PROTOFS_ENGINE_FSCK_FSCK_H

#include <stdbool.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/catalogue.h"
#include "engine/meta/superblock.h"
#include "engine/part/format.h"
#include "engine/part/list.h"
#include "engine/part/sealed.h"

struct part_scan;

struct fsck_segment {
	struct catalogue_record record;
	uint64_t length;        /* of the prefix that verifies, or that a corrupt table covered */
	bool unreadable;        /* reading beyond LENGTH failed; the data may still exist */
	bool refused;           /* with DAMAGED: the cause is a persistent read error */
	bool damaged;           /* the segment cannot continue past LENGTH, and must be truncated */
	uint64_t damaged_start; /* offset of the part that holds the corruption */
	unsigned bad_tables;    /* sealed parts whose table or index is damaged */
	bool open;              /* its last part is an open one, which begins at OPEN_START */
	uint64_t open_start;
	uint64_t needed;  /* if above LENGTH: the length that a root requires */
	uint64_t torn;    /* unacknowledged bytes beyond LENGTH */
	bool filled;      /* has parts from a copy that the catalogue does not know yet */
	bool discarded;   /* was truncated where the cloud has lost its data */
	bool half_import; /* the last surviving record shows an unfinished import */
};

struct fsck {
	struct disk *disk;
	struct engine_fsck_options options;
	struct engine_fsck_result result;
	struct superblock superblock;
	struct part_geometry geometry;
	struct fsck_segment *segments; /* sorted by UUID up to SEGMENT_SORTED; adopted ones follow */
	size_t segment_count, segment_capacity, segment_sorted;
	struct catalogue_record *removed; /* segments whose files may be left, by UUID */
	size_t removed_count, removed_capacity;
	bool catalogue_damaged;
	bool catalogue_unsound; /* the catalogue file itself is corrupt */
	bool catalogue_torn;    /* its tail is torn, or corrupt */
	bool catalogue_changed; /* the repair must rewrite it */
	bool journal_damaged;
	bool roots_damaged;
	bool root_broken;          /* a recent root refers to missing data */
	uint64_t torn_root;        /* the newest root, if a crash tore its publication; else 0 */
	struct reterr unreachable; /* set if a needed copy is unreachable; aborts the repair */
	int stopped;               /* error from fetching the data that a root needs */
	uint64_t done, total;      /* bytes, for progress */
};

/* ---- segment.c ------------------------------------------------------------------------------- */

/* Corruption and read errors are findings, not errors. -EAGAIN a needed copy is unreachable. */
MUST_CHECK int fsck_check_segment(struct fsck *f, struct fsck_segment *segment);

/* ---- part.c ---------------------------------------------------------------------------------- */

/*
 * Checks the part at START, and stores its end in RET_END. Returns 1 if it is sealed and valid, 0
 * if it has no checksum table, and -EBADMSG with FINDING if it is corrupt.
 */
MUST_CHECK int fsck_check_sealed(struct fsck *f, struct fsck_segment *segment, uint64_t start,
				 uint64_t *ret_end, struct reterr *finding);
/* Checks an open part that ends at or before LIMIT. */
MUST_CHECK int fsck_check_open(struct fsck *f, struct fsck_segment *segment, uint64_t start,
			       uint64_t limit, uint64_t *ret_end);

/* ---- roots.c --------------------------------------------------------------------------------- */

/* Checks the root log. The segments must have been checked. */
MUST_CHECK int fsck_check_roots(struct fsck *f);
/* Repairs the log and marks its newest root as acknowledged. Must precede any truncation. */
MUST_CHECK int fsck_repair_root_log(struct fsck *f, struct reterr *err);
/* After the segments are repaired: falls back to the newest root whose data exists. */
MUST_CHECK int fsck_repair_roots(struct fsck *f, struct reterr *err);

/* ---- catalogue.c ----------------------------------------------------------------------------- */

/* Checks the catalogue, and fills F->segments. */
MUST_CHECK int fsck_check_catalogue(struct fsck *f);
struct fsck_segment *fsck_find_segment(struct fsck *f,
				       const struct uuid *uuid); /* NULL if unknown or removed */
/* Reads a corrupt catalogue again. -EAGAIN it is readable now, so the findings are void. */
MUST_CHECK int fsck_confirm_catalogue(struct fsck *f);
MUST_CHECK int fsck_repair_catalogue(struct fsck *f, struct reterr *err);
/* Reopens the record of SEGMENT if it may be stale. LIST holds its parts, or is NULL if unknown. */
void fsck_reopen_if_stale(struct fsck *f, struct fsck_segment *segment,
			  const struct part_list *list);
/* Makes the next open recover all parts of the segment. RECORD's length becomes a lower bound. */
void fsck_reopen(struct catalogue_record *record);

/* ---- copy.c ---------------------------------------------------------------------------------- */

/* These act only in a repair that has copies. -EAGAIN a copy is unreachable: see F->unreachable. */

/* The length that SEGMENT once had, according to the upload journal or a backup. */
uint64_t fsck_known_length(const struct fsck *f, const struct uuid *segment);
/*
 * Rewrites SIZE bytes at AT of a sealed part from a copy that matches WANTED. PAGE is scratch
 * space. Returns 1 if done, 0 if no copy has them, or the error of the write.
 */
MUST_CHECK int fsck_restore_page(struct fsck *f, const struct sealed_header *header, uint64_t at,
				 uint8_t *page, size_t size, const struct hash *wanted);
/* Scans a corrupt open part again, and rewrites the commits that fail their checksums. */
MUST_CHECK int fsck_restore_open(struct fsck *f, struct part_scan *scan);
/*
 * Refills a missing or short sealed part whose checksum table survives; returns 1 if it did.
 * Without WHOLE, a part is kept even if no copy has some of its chunks.
 */
MUST_CHECK int fsck_fill_sealed(struct fsck *f, const struct uuid *segment, uint64_t start,
				bool whole);
/* If a copy has what follows the corruption in an open part, truncates it and clears DAMAGED. */
MUST_CHECK int fsck_pass_damage(struct fsck *f, struct fsck_segment *segment, uint64_t to);
/* Extends SEGMENT with new parts, up to TO or as far as the copies reach. */
MUST_CHECK int fsck_fill(struct fsck *f, struct fsck_segment *segment, uint64_t to);

/* ---- reseal.c -------------------------------------------------------------------------------- */

/*
 * Classifies the result R of opening a table or index. -EIO becomes -EBADMSG if the file opens but
 * cannot be read. A file that does not open may be intact.
 */
int fsck_classify_error(struct disk *disk, const struct uuid *segment, uint64_t start, int r);
/* For a part without a checksum table: 1 if it once had one, 0 if it is open, or an I/O error. */
MUST_CHECK int fsck_was_sealed(struct fsck *f, const struct fsck_segment *segment, uint64_t start);
/* Writes a commit table over the first LENGTH bytes of FILE, making it the open part at START. */
MUST_CHECK int fsck_write_entries(struct fsck *f, struct disk_file *file,
				  const struct uuid *segment, uint64_t start, uint64_t length);
/* Turns parts with a corrupt table or index into open parts. Sets RET_ANY if there was one. */
MUST_CHECK int fsck_unseal_parts(struct fsck *f, struct fsck_segment *segment, bool *ret_any);

/* ---- truncate.c ------------------------------------------------------------------------------ */

/* The path in lost+found/ for the data of SEGMENT from OFFSET on. */
MUST_CHECK int fsck_lost_path(struct fsck *f, const struct uuid *segment, uint64_t offset,
			      char path[static DISK_PATH_MAX]);
/*
 * Truncates the open part at its first corrupt commit, and saves the rest in lost+found/. With
 * COPY_GOES_ON, the report mentions that a copy is about to replace the rest.
 */
MUST_CHECK int fsck_truncate_open_part(struct fsck *f, struct fsck_segment *segment,
				       bool copy_goes_on);
/* Moves the parts at and after FROM to lost+found/. */
MUST_CHECK int fsck_move_parts(struct fsck *f, struct fsck_segment *segment, uint64_t from);

/* ---- report.c -------------------------------------------------------------------------------- */

void fsck_progress(struct fsck *f, uint64_t bytes);
void fsck_found(struct fsck *f, const struct reterr *finding);
/* Reports a finding with the code -EBADMSG. */
void fsck_damage(struct fsck *f, const char *format, ...) PRINTF_LIKE(2, 3);
/* Reports a repair. */
void fsck_fixed(struct fsck *f, const char *format, ...) PRINTF_LIKE(2, 3);

#endif
