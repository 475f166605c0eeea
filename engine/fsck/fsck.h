/*
 * What a check finds, and repair needs: between the files fsck*.c only. fsck.c has the order of the whole. The sections below
 * are in the order of the calls: a file calls only those that come after it.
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
	uint64_t length; /* bytes from 0 that verify, or that a bad table vouched for */
	bool unreadable; /* the disk refused to give what follows LENGTH: it may be there */
	bool refused;    /* when damaged: since the disk has refused to give a block, each time */
	bool damaged;    /* nothing can follow LENGTH: an open part is to be cut */
	uint64_t damaged_start; /* of the part in which the damage lies */
	unsigned bad_tables;    /* sealed parts whose table or index is damaged */
	bool open;              /* its last part is an open one, which begins at OPEN_START */
	uint64_t open_start;
	uint64_t needed;  /* above LENGTH: a root needs the bytes up to here */
	uint64_t torn;    /* bytes behind LENGTH that nobody was told of */
	bool filled;      /* it has parts out of a copy, of which the catalogue does not know */
	bool given_up;    /* it ends where its bytes are lost elsewhere */
	bool half_import; /* as far as the catalogue's last record tells, which may be old */
};

struct fsck {
	struct disk *disk;
	struct engine_fsck_options options;
	struct engine_fsck_result result;
	struct superblock superblock;
	struct part_geometry geometry;
	struct fsck_segment
		*segments; /* by UUID, up to SEGMENT_SORTED; those behind were just adopted */
	size_t segment_count, segment_capacity, segment_sorted;
	struct catalogue_record *removed; /* segments whose files may be left, by UUID */
	size_t removed_count, removed_capacity;
	bool catalogue_damaged;
	bool catalogue_unsound; /* its own bytes are, whatever the files say */
	bool catalogue_torn;    /* at its end, which may have been damage */
	bool catalogue_changed; /* by repair: records are to be written again */
	bool journal_damaged;
	bool roots_damaged;
	bool root_broken;   /* bytes of one of the newest roots are missing */
	uint64_t torn_root; /* the newest one, if a crash tore its publication; else 0 */
	struct reterr
		away; /* who may have what is missing, and cannot be asked now: the repair ends */
	int stopped;  /* why the bytes that a root needs could not be brought here */
	uint64_t done, total; /* bytes, for progress */
};

/* ---- One segment: fsck_segment.c ------------------------------------------------------------- */

/* Problems are no error, nor are bytes that the disk refuses; but -EAGAIN, from a copy. */
MUST_CHECK int fsck_check_segment(struct fsck *f, struct fsck_segment *segment);

/* ---- One part: fsck_part.c ------------------------------------------------------------------- */

/*
 * The part at START, up to RET_END. 1: it is sealed, and valid; 0: it has no table, so it is an open one; -EBADMSG it is not right, as
 * FINDING says.
 */
MUST_CHECK int fsck_check_sealed(struct fsck *f, struct fsck_segment *segment, uint64_t start,
				 uint64_t *ret_end, struct reterr *finding);
/* An open one, which ends at LIMIT at the latest. */
MUST_CHECK int fsck_check_open(struct fsck *f, struct fsck_segment *segment, uint64_t start,
			       uint64_t limit, uint64_t *ret_end);

/* ---- Roots: fsck_roots.c --------------------------------------------------------------------- */

/* The root log, when the segments are known. */
MUST_CHECK int fsck_check_roots(struct fsck *f);
/* The log alone, before anything is cut: from then on it says of the newest root that it was acknowledged. */
MUST_CHECK int fsck_repair_root_log(struct fsck *f, struct reterr *err);
/* What the roots need, when the segments are mended. */
MUST_CHECK int fsck_repair_roots(struct fsck *f, struct reterr *err);

/* ---- The catalogue: fsck_catalogue.c --------------------------------------------------------- */

/* The catalogue, which fills the list of segments. */
MUST_CHECK int fsck_check_catalogue(struct fsck *f);
struct fsck_segment *fsck_find_segment(struct fsck *f,
				       const struct uuid *uuid); /* NULL: none, or it was removed */
/* 0: it is still as the check has found it. -EAGAIN the disk gives it now: what the check took for lost may be there. */
MUST_CHECK int fsck_confirm_catalogue(struct fsck *f);
MUST_CHECK int fsck_repair_catalogue(struct fsck *f, struct reterr *err);
/* Reopens the record of SEGMENT, which has the parts in LIST (NULL: nobody knows), if it may be an old one. */
void fsck_doubt_record(struct fsck *f, struct fsck_segment *segment, const struct part_list *list);
/* The next open goes through all parts of the segment; RECORD's length is the least that must be there. */
void fsck_reopen(struct catalogue_record *record);

/* ---- What a copy has: fsck_copy.c ----------------------------------------------------------- */

/* Each does nothing without REPAIR and copies. -EAGAIN: somebody may have the bytes, and F->away says why he cannot be asked now. */

/* How many bytes of SEGMENT were here once, as somebody outside knows. */
uint64_t fsck_known_length(const struct fsck *f, const struct uuid *segment);
/*
 * Writes SIZE bytes at AT of the sealed part of HEADER anew, if somebody has them with the sum WANTED. PAGE has room for them.
 * 1: done; 0: nobody has them; or why they cannot be written.
 */
MUST_CHECK int fsck_mend_page(struct fsck *f, const struct sealed_header *header, uint64_t at,
			      uint8_t *page, size_t size, const struct hash *wanted);
/* Scans a damaged open part again, and writes the commits anew that do not match their sums. */
MUST_CHECK int fsck_mend_open(struct fsck *f, struct part_scan *scan);
/*
 * A sealed part of which the table is there, and not all bytes. 1: they are now, but, unless it is to be WHOLE, for pages that nobody
 * has.
 */
MUST_CHECK int fsck_fill_sealed(struct fsck *f, const struct uuid *segment, uint64_t start,
				bool whole);
/* An open part that is damaged ends there, if somebody has what follows: then SEGMENT is damaged no more. */
MUST_CHECK int fsck_pass_damage(struct fsck *f, struct fsck_segment *segment, uint64_t to);
/* SEGMENT, which ends at its length, goes on with new parts: up to TO, or as far as somebody has the bytes. */
MUST_CHECK int fsck_fill(struct fsck *f, struct fsck_segment *segment, uint64_t to);

/* ---- A sealed part without a good table: fsck_reseal.c --------------------------------------- */

/*
 * R, what a table or an index of a sealed part was opened with, as a repair sees it: where their files can be opened, but not read, -EIO
 * is -EBADMSG. A file that cannot be opened may be whole.
 */
int fsck_judge_sealed(struct disk *disk, const struct uuid *segment, uint64_t start, int r);
/* 1 if the part of SEGMENT at START, which has no table, has had one; 0 if it is an open one; or the disk's error. */
MUST_CHECK int fsck_was_sealed(struct fsck *f, const struct fsck_segment *segment, uint64_t start);
/* LENGTH bytes of FILE, as they are, get the commit table of the open part of SEGMENT at START. */
MUST_CHECK int fsck_write_entries(struct fsck *f, struct disk_file *file,
				  const struct uuid *segment, uint64_t start, uint64_t length);
/* Parts whose table or index is not right become open ones. RET_ANY is set if there was one. */
MUST_CHECK int fsck_unseal_parts(struct fsck *f, struct fsck_segment *segment, bool *ret_any);

/* ---- Giving bytes up: fsck_cut.c ------------------------------------------------------------- */

/* Where something of SEGMENT from OFFSET on is kept. */
MUST_CHECK int fsck_lost_path(struct fsck *f, const struct uuid *segment, uint64_t offset,
			      char path[static DISK_PATH_MAX]);
/*
 * The part ends where its bytes no longer verify. What lies behind is kept, as far as anybody knows of it. COPY_GOES_ON: bytes of
 * a copy are about to take its place.
 */
MUST_CHECK int fsck_cut_open_part(struct fsck *f, struct fsck_segment *segment, bool copy_goes_on);
/* The parts from FROM on are given up; their files, where they are here, are kept. */
MUST_CHECK int fsck_move_parts(struct fsck *f, struct fsck_segment *segment, uint64_t from);

/* ---- Telling: fsck_tell.c -------------------------------------------------------------------- */

void fsck_progress(struct fsck *f, uint64_t bytes);
void fsck_found(struct fsck *f, const struct reterr *finding);
/* The same, with -EBADMSG and this text. */
void fsck_damage(struct fsck *f, const char *format, ...) PRINTF_LIKE(2, 3);
/* Says that something is mended. */
void fsck_fixed(struct fsck *f, const char *format, ...) PRINTF_LIKE(2, 3);

#endif
