/*
 * Reads the segments of a backup directory, and decides which checksum vouches for each byte. It
 * records damage in its source. Most functions implement the restore_from_ops of the same name.
 */
#ifndef PROTOFS_ADMIN_RESTORE_BACKUP_READER_H
#define PROTOFS_ADMIN_RESTORE_BACKUP_READER_H

#include "admin/backup/backup_dir.h"
#include "admin/restore/restore_from.h"

struct backup_reader;

/* Borrows FROM, and DIR, whose point is chosen. */
[[nodiscard]] int backup_reader_new(const struct backup_dir *dir, struct restore_from *from,
				    struct backup_reader **ret, struct reterr *err);
void backup_reader_free(struct backup_reader *reader); /* accepts nullptr */

[[nodiscard]] int backup_reader_list(struct backup_reader *reader, restore_segment_fn *fn,
				     void *arg, struct reterr *err);
[[nodiscard]] int backup_reader_read(struct backup_reader *reader,
				     const struct segment_range *range, void *data,
				     struct reterr *err);
[[nodiscard]] int backup_reader_coverage(struct backup_reader *reader, const struct uuid *segment,
					 struct restore_coverage *ret, struct reterr *err);
[[nodiscard]] int backup_reader_read_raw(struct backup_reader *reader,
					 const struct segment_range *range, void *data, size_t *ret,
					 struct reterr *err);

#endif
