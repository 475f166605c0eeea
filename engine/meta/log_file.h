/*
 * A file of records that is appended to, and now and then replaced as a whole. The catalogue and the journal are such files.
 * Each has its own bytes and its own reader (catalogue_format.c, journal_format.c). The rules by which they are written are here.
 *
 *   open ----> FOUND ---- settle ----> READY <---- replace, from any state
 *                |                       |
 *                +-------> BROKEN <------+  a write, a flush or a rename has failed
 *
 * Invariants:
 *  1. An append is flushed before the next starts, so a record proves that all earlier appends
 *     were acknowledged.
 *  2. A new file is written under a temporary name, flushed and renamed, so its initial
 *     contents are durable before they are visible.
 *  3. After a failed write or flush, the file is never written again.
 *  4. Before its first append, a process settles the file. It truncates a torn tail, whose records
 *     could otherwise reappear. It rewrites the last append and flushes file and directory,
 *     because after a failed flush those bytes may exist only in the page cache.
 *
 * Threads: one at a time, but any thread may read `allocated`.
 */
#ifndef PROTOFS_ENGINE_META_LOG_FILE_H
#define PROTOFS_ENGINE_META_LOG_FILE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "engine/disk.h"

enum log_file_state {
	LOG_FILE_FOUND,  /* as an earlier process has left it, or not there */
	LOG_FILE_READY,  /* takes appends */
	LOG_FILE_BROKEN, /* durability unknown; bytes below `end` are still readable */
};

/* The owner sets the first four fields, and `end` and `allocated` after reading the file. */
struct log_file {
	struct disk *disk;
	const char *path; /* in the store's own directory */
	bool read_only;
	bool unflushed; /* appends are not flushed, as in a draft */

	struct disk_file *file; /* nullptr: not open */
	enum log_file_state state;
	uint64_t end;            /* where the next append goes */
	atomic_ullong allocated; /* preallocated size */
};

/* 1 if PATH exists, 0 if not, or the disk's error. */
[[nodiscard]] int log_file_exists(struct disk *disk, const char *path);

/* The disk's errors. The owner closes `file`. */
[[nodiscard]] int log_file_open(struct log_file *log);

/* 0, or -EROFS with ERR set. */
[[nodiscard]] int log_file_check_writable(const struct log_file *log, struct reterr *err);
/* Sets ERR to "cannot VERB <path>", and returns CODE. */
int log_file_error(const struct log_file *log, struct reterr *err, int code, const char *verb);

/*
 * Establishes invariant 4. TORN: bytes follow the end. Bytes from UNSURE on may not be durable.
 * Leaves LOG READY or BROKEN.
 */
[[nodiscard]] int log_file_settle(struct log_file *log, bool torn, uint64_t unsure);

/* Whether SIZE bytes past the end are preallocated. */
bool log_file_has_space(const struct log_file *log, uint64_t size);
/* Preallocates them. On error LOG is unchanged. */
[[nodiscard]] int log_file_reserve(struct log_file *log, uint64_t size);

/* Appends with one write and one flush. LOG must be READY; an error makes it BROKEN. */
[[nodiscard]] int log_file_append(struct log_file *log, const void *data, size_t size);

/*
 * Begins the file that is to replace LOG: an empty one, READY, under a temporary name. RET was zeroed. log_file_discard must
 * follow, also after an error.
 */
[[nodiscard]] int log_file_draft(const struct log_file *log, struct log_file *ret);
/*
 * Replaces LOG by DRAFT durably. On error LOG keeps its old file, and is BROKEN if the rename may
 * have happened.
 */
[[nodiscard]] int log_file_replace(struct log_file *log, struct log_file *draft);
/* Removes DRAFT and gives its space back, unless it has replaced its log. */
void log_file_discard(struct log_file *draft);

#endif
