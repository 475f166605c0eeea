/*
 * State shared by the check and the repair. Private to engine/fsck/; fsck.c drives both. A file
 * calls only into the sections below its own.
 */
#ifndef PROTOFS_ENGINE_FSCK_FSCK_H
#define PROTOFS_ENGINE_FSCK_FSCK_H

#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/catalogue.h"
#include "engine/meta/damage_file.h"
#include "engine/meta/superblock.h"
#include "engine/part/format.h"
#include "engine/part/list.h"
#include "engine/part/sealed.h"

struct part_scan;

constexpr char FSCK_NEW_PART_PATH[] = "staging/part";

enum fsck_pass {
	FSCK_PASS_CHECK,  /* reports findings; a repair also restores what copies have */
	FSCK_PASS_REPAIR, /* visits the damaged segments again, and gives up what no copy has */
};

struct fsck_segment {
	struct catalogue_record record;
	uint64_t length;     /* as far as it has been checked, including gaps */
	bool unreadable;     /* reading beyond LENGTH failed; the data may still exist */
	bool damaged;        /* needs FSCK_PASS_REPAIR */
	bool end_unknown;    /* its open part is gone, or has lost its commit tables */
	bool end_damaged;    /* acknowledged bytes may have followed LENGTH */
	bool undecided;      /* missing or unverified bytes need a copy, or ALLOW_DATA_LOSS */
	unsigned bad_tables; /* sealed parts whose table or index is damaged */
	uint64_t open_start; /* of the last open part */
	uint64_t torn;       /* bytes of that part beyond LENGTH */
	uint64_t torn_end;   /* of the commit that they belong to, if it has an entry */
	uint64_t needed;     /* a length that is proved to have been durable */
	bool filled;         /* has new parts that the catalogue does not know yet */
	bool adopted;        /* it had no record, so its state is unknown */
	bool backup_differs; /* the backup has another segment with this UUID */
	bool half_import;    /* the last surviving record shows an unfinished import */
};

static inline void fsck_need(struct fsck_segment *segment, uint64_t length)
{
	if (length > segment->needed)
		segment->needed = length;
}

struct fsck {
	struct disk *disk;
	struct engine_fsck_options options;
	struct engine_fsck_result result;
	struct superblock superblock;
	struct part_geometry geometry;
	enum fsck_pass pass;
	struct damage_file damage;
	bool damage_changed;
	struct fsck_segment *segments; /* sorted by UUID up to SEGMENT_SORTED; new ones follow */
	size_t segment_count, segment_capacity, segment_sorted;
	struct catalogue_record *removed; /* segments whose files may be left, sorted likewise */
	size_t removed_count, removed_capacity, removed_sorted;
	uint32_t number_last; /* the highest number of any record */
	bool catalogue_damaged;
	bool catalogue_unsound;  /* the catalogue file itself is corrupt */
	bool catalogue_mirrored; /* its mirror has what it has lost */
	bool catalogue_torn;     /* its tail is torn, or corrupt */
	bool catalogue_changed;  /* the repair must rewrite it */
	bool journal_damaged;
	bool roots_damaged;
	bool root_broken;          /* a recent root refers to missing data */
	uint64_t torn_root;        /* the newest root, if a crash tore its publication; else 0 */
	bool skips_backups;        /* reads without a checksum do; set only within rebuild.c */
	struct reterr unreachable; /* set if a needed copy is unreachable; aborts the repair */
	int stopped;               /* error from fetching the data that a root needs */
	uint64_t done, total;      /* bytes, for progress */
};

/* ---- segment.c ------------------------------------------------------------------------------- */

/* Corruption and read errors are findings, not errors. -EAGAIN a needed copy is unreachable. */
[[nodiscard]] int fsck_check_segment(struct fsck *f, struct fsck_segment *segment);

/* ---- part.c ---------------------------------------------------------------------------------- */

/*
 * Checks the part at START, and stores its end in RET_END. Returns 1 if it is sealed and valid, 0
 * if it has no checksum table, and -EBADMSG with FINDING if it is corrupt.
 */
[[nodiscard]] int fsck_check_sealed(struct fsck *f, struct fsck_segment *segment, uint64_t start,
				    uint64_t *ret_end, struct reterr *finding);
/*
 * Checks the data of a sealed part whose index or table is damaged, and whose file reaches END. Its
 * corrupt chunks are recorded, which keeps fsck_unseal_parts() from giving them new checksums.
 */
[[nodiscard]] int fsck_check_unindexed(struct fsck *f, struct fsck_segment *segment, uint64_t start,
				       uint64_t end);
/* Checks an open part that ends at or before LIMIT, and sets the length of SEGMENT. */
[[nodiscard]] int fsck_check_open(struct fsck *f, struct fsck_segment *segment, uint64_t start,
				  uint64_t limit);

/* ---- roots.c --------------------------------------------------------------------------------- */

/* Checks the root log. The segments must have been checked. */
[[nodiscard]] int fsck_check_roots(struct fsck *f);
/* Repairs the log and marks its newest root as acknowledged. Must precede FSCK_PASS_REPAIR. */
[[nodiscard]] int fsck_repair_root_log(struct fsck *f, struct reterr *err);
/* After the segments are repaired: falls back to the newest root whose data exists. */
[[nodiscard]] int fsck_repair_roots(struct fsck *f, struct reterr *err);

/* ---- forgotten.c ----------------------------------------------------------------------------- */

/*
 * After fsck_restore_inherited(): forgets those of `next_uploaded` that this disk has lost.
 * -EBADMSG there is one, and the repair may not lose data.
 */
[[nodiscard]] int fsck_forget_uploaded(struct fsck *f, struct reterr *err);
/* Before the catalogue is rebuilt: reports the segments of which only unusable files are left. */
[[nodiscard]] int fsck_forget_orphans(struct fsck *f);

/* ---- catalogue.c ----------------------------------------------------------------------------- */

/* Checks the catalogue, and fills F->segments. */
[[nodiscard]] int fsck_check_catalogue(struct fsck *f);
struct fsck_segment *fsck_find_segment(struct fsck *f,
				       const struct uuid *uuid); /* nullptr if unknown or removed */
bool fsck_has_record(struct fsck *f, const struct uuid *uuid);   /* also of a removed segment */
/* For a segment without a record. Lookups find the new one after fsck_sort_records(). */
[[nodiscard]] int fsck_record_removal(struct fsck *f, const struct uuid *uuid);
void fsck_sort_records(struct fsck *f);
/* In a repair: adds the segments that only the option `list_remote` still knows. */
[[nodiscard]] int fsck_restore_inherited(struct fsck *f, struct reterr *err);
/* In a repair: adds the segments that have files but no record, so that the check covers them. */
[[nodiscard]] int fsck_adopt_segments(struct fsck *f);
/* Reads a corrupt catalogue again. -EAGAIN it is readable now, so the findings are void. */
[[nodiscard]] int fsck_confirm_catalogue(struct fsck *f);
/* Rewrites the catalogue from F's records, if it is damaged or they have changed. */
[[nodiscard]] int fsck_repair_catalogue(struct fsck *f, struct reterr *err);
/* Reopens the record of SEGMENT if it may be stale. LIST holds its parts, or is nullptr if unknown. */
void fsck_reopen_if_stale(struct fsck *f, struct fsck_segment *segment,
			  const struct part_list *list);
/* Makes the next open recover all parts of the segment. RECORD's length becomes a lower bound. */
void fsck_reopen(struct catalogue_record *record);

/* ---- remote.c -------------------------------------------------------------------------------- */

[[nodiscard]] int fsck_check_evicted(struct fsck *f, const struct sealed *sealed);
[[nodiscard]] int fsck_check_inherited(struct fsck *f, struct fsck_segment *segment);

/* ---- rebuild.c ------------------------------------------------------------------------------- */

/* In a repair: extends SEGMENT with new parts, up to TO or as far as the copies reach. */
[[nodiscard]] int fsck_fill(struct fsck *f, struct fsck_segment *segment, uint64_t to);
/* After fsck_fill(): extends SEGMENT up to TO, with a lost range for each hole in the copies. */
[[nodiscard]] int fsck_fill_with_losses(struct fsck *f, struct fsck_segment *segment, uint64_t to);
/* Replaces the open part that SCAN has just passed, gaps included. -EAGAIN it reads otherwise now. */
[[nodiscard]] int fsck_rebuild_open(struct fsck *f, struct fsck_segment *segment,
				    struct part_scan *scan);

/* ---- copy.c ---------------------------------------------------------------------------------- */

/* Only a repair has copies. -EAGAIN a copy is unreachable: see F->unreachable. */

/* The length that SEGMENT once had, according to the upload journal or a backup. */
uint64_t fsck_known_length(const struct fsck *f, const struct uuid *segment);
/* Returns 1, or 0 if no copy has RANGE. CHECKSUM may be nullptr. */
[[nodiscard]] int fsck_read_copies(struct fsck *f, const struct segment_range *range, uint8_t *data,
				   const struct hash *checksum);
/* Whether a backup may hold a removed segment whose UUID SEGMENT has reused. A bucket never does. */
bool fsck_backup_may_be_older(const struct fsck *f, const struct fsck_segment *segment);
/* Returns 1 if the bucket lacks bytes of RANGE, and only such a backup may have them. */
[[nodiscard]] int fsck_needs_backup(struct fsck *f, const struct fsck_segment *segment,
				    const struct segment_range *range);
/* Like fsck_read_copies() without a checksum, but leaves the backups out. */
[[nodiscard]] int fsck_read_bucket(struct fsck *f, const struct segment_range *range,
				   uint8_t *data);
/* Passes RANGE to FN, as far as the copies have it. */
typedef int fsck_bytes_fn(void *arg, const void *data, size_t size);
[[nodiscard]] int fsck_stream_copies(struct fsck *f, const struct segment_range *range,
				     fsck_bytes_fn *fn, void *arg);
/* Returns 1 if a copy contradicts the last bytes of SEGMENT: a UUID may have been reused. */
[[nodiscard]] int fsck_copy_differs(struct fsck *f, const struct fsck_segment *segment);
/* The copies lack the first byte of HOLE. Shortens HOLE to where they resume. */
[[nodiscard]] int fsck_measure_hole(struct fsck *f, struct segment_range *hole);
/* Returns 1 if a copy has the byte after SEGMENT, and does not differ. */
[[nodiscard]] int fsck_copy_continues(struct fsck *f, const struct fsck_segment *segment);
struct segment_range fsck_chunk(const struct sealed_header *h, uint64_t page);
/* Overwrites CHUNK in the part, or in its eviction marker. */
[[nodiscard]] int fsck_rewrite_chunk(struct fsck *f, const struct sealed *sealed,
				     const struct segment_range *chunk, const uint8_t *data);
/* Creates the directory of SEGMENT's parts, in case it was lost with them. */
[[nodiscard]] int fsck_make_dir(struct fsck *f, const struct uuid *segment,
				char dir[static DISK_PATH_MAX]);
/* Refills a missing or short sealed part whose checksum table survives; returns 1 if it did. */
[[nodiscard]] int fsck_fill_sealed(struct fsck *f, const struct uuid *segment, uint64_t start);
/* The same for an evicted part. */
[[nodiscard]] int fsck_unevict(struct fsck *f, const struct sealed *sealed);
/* Recovery reads the MiB before an open part from this disk. Fetches evicted parts that lack it. */
[[nodiscard]] int fsck_fetch_tails(struct fsck *f, const struct uuid *segment);

/* ---- reseal.c -------------------------------------------------------------------------------- */

/*
 * Classifies the result R of opening a table or index. -EIO becomes -EBADMSG if the file opens but
 * cannot be read. A file that does not open may be intact.
 */
int fsck_classify_error(struct disk *disk, const struct uuid *segment, uint64_t start, int r);
/* For a part without a checksum table: 1 if it once had one, 0 if it is open, or an I/O error. */
[[nodiscard]] int fsck_was_sealed(struct fsck *f, const struct fsck_segment *segment,
				  const struct part_found *found);
/* Writes a commit table over the first LENGTH bytes of FILE, making it the open part at START. */
[[nodiscard]] int fsck_write_entries(struct fsck *f, struct disk_file *file,
				     const struct uuid *segment, uint64_t start, uint64_t length);
/* Turns parts with a corrupt table or index into open parts. Sets RET_ANY if there was one. */
[[nodiscard]] int fsck_unseal_parts(struct fsck *f, struct fsck_segment *segment, bool *ret_any);

/* ---- loss.c ---------------------------------------------------------------------------------- */

[[nodiscard]] int fsck_load_damage(struct fsck *f, struct reterr *err);
/* Makes the changes of the next three functions durable. */
[[nodiscard]] int fsck_save_damage(struct fsck *f, struct reterr *err);
void fsck_set_corrupt(struct fsck *f, const struct segment_range *range);
void fsck_set_intact(struct fsck *f, const struct segment_range *range);
[[nodiscard]] int fsck_set_lost(struct fsck *f, const struct segment_range *range);
/* Copies RANGE to lost+found/ from FILE, whose first byte is byte START of the segment. */
[[nodiscard]] int fsck_keep_bytes(struct fsck *f, struct disk_file *file, uint64_t start,
				  const struct segment_range *range);
/* Moves the part at START there. */
[[nodiscard]] int fsck_keep_part(struct fsck *f, const struct uuid *segment, uint64_t start);

/* ---- report.c -------------------------------------------------------------------------------- */

void fsck_progress(struct fsck *f, uint64_t bytes);
void fsck_found(struct fsck *f, const struct reterr *finding);
/* Reports a finding with the code -EBADMSG. */
[[gnu::format(printf, 2, 3)]] void fsck_damage(struct fsck *f, const char *format, ...);
/* Passes RANGE to the option `damaged`. */
void fsck_damaged_range(struct fsck *f, const struct segment_range *range);
/* Reports a repair. */
[[gnu::format(printf, 2, 3)]] void fsck_fixed(struct fsck *f, const char *format, ...);
/* Passes RANGE, which may be empty, to the option `unverified`. */
void fsck_unverified_range(struct fsck *f, const struct segment_range *range);
/* Reports that RANGE was taken from a backup unconfirmed. Without ALLOW_DATA_LOSS, stops the repair instead. */
void fsck_unconfirmed(struct fsck *f, struct fsck_segment *segment,
		      const struct segment_range *range);
/* Reports BYTES of PART as unverified: a finding with the code -ENODATA, fixed if loss is allowed. */
void fsck_unverified(struct fsck *f, const struct segment_range *part, uint64_t bytes);

#endif
