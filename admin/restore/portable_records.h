/*
 * The records of a file copy. Its point lists them, and the files in .protofs/data/records supply the
 * bytes of their atoms (fs/pack/unpack.h).
 *
 * An interrupted update mixes the files of two points. A file that matches no atom can be *salvaged*:
 * it becomes an atom in a new segment, which exists only as these functions compute it.
 */
#ifndef PROTOFS_ADMIN_RESTORE_PORTABLE_RECORDS_H
#define PROTOFS_ADMIN_RESTORE_PORTABLE_RECORDS_H

#include "admin/backup/portable_copy.h"
#include "admin/restore/restore_from.h"
#include "codec/point_file.h"

/* Starts zeroed. */
struct portable_records {
	struct record_list directories; /* parents first */
	struct record_list unlisted;    /* files that the point does not list */
	struct record_list salvaged;    /* by offset in SEGMENT */
	struct point_segment segment;
};

/* Whether the records of COPY are files, and not the symlinks of formats 5 to 8. */
bool portable_records_are_files(const struct portable_copy *copy, const struct point_file *point);
/* Finds the directories and the unlisted files. One that is newer than POINT is a flaw of FROM. */
[[nodiscard]] int portable_records_scan(struct portable_records *records,
					const struct portable_copy *copy,
					const struct point_file *point, struct restore_from *from);
/*
 * Salvages the unlisted files if FROM lacks its newest point. If it accepts a loss, also verifies all
 * atoms, and salvages the files of those that fail. The segments of POINT are sorted by UUID.
 */
[[nodiscard]] int portable_records_salvage(struct portable_records *records,
					   struct portable_copy *copy,
					   const struct point_file *point,
					   struct restore_from *from);
/* Reads RANGE of the new segment. */
[[nodiscard]] int portable_records_read(const struct portable_records *records,
					struct portable_copy *copy,
					const struct segment_range *range, void *data);
/* Creates the directories and the links in the empty TREE. */
[[nodiscard]] int portable_records_store(const struct portable_records *records,
					 const struct point_file *point, struct tree *tree);
void portable_records_done(struct portable_records *records);

#endif
