/*
 * A file of records that is appended to, and now and then replaced as a whole. The catalogue and the journal are such files.
 * Each has its own bytes and its own reader (catalogue_format.c, journal_format.c). The rules by which they are written are here.
 *
 *   open ----> FOUND ---- settle ----> READY <---- replace, from any state
 *                |                       |
 *                +-------> BROKEN <------+  a write, a flush or a rename has failed
 *
 * Invariants:
 *  1. An append is flushed before the next one begins. So a record shows that all earlier appends were acknowledged.
 *  2. A new file is written whole under a temporary name, flushed and renamed. What it was born with was durable before anybody
 *     saw it.
 *  3. After a failed write or flush, nothing more is written to that file.
 *  4. Before its first append, a process settles what it has found. It cuts a torn end off, so that no record of it comes back to
 *     life behind a later one. It writes the last append once more, and flushes the file and the directory: if the process before
 *     died of a failed flush, those bytes may be in memory only, and the next append would be their witness.
 *
 * Threads: one at a time, but anybody may read `room`.
 */
#ifndef PROTOFS_ENGINE_META_LOG_FILE_H
#define PROTOFS_ENGINE_META_LOG_FILE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "engine/disk.h"

enum log_file_state {
	LOG_FILE_FOUND, /* as an earlier process has left it, or not there */
	LOG_FILE_READY, /* takes appends */
	LOG_FILE_BROKEN, /* nobody knows what a crash brings back. The bytes below `end` can still be read */
};

/* The owner sets the first four fields, and `end` and `room` when it has read the file. */
struct log_file {
	struct disk *disk;
	const char *path; /* in the store's own directory */
	bool read_only;
	bool unflushed; /* appends are not flushed: in a draft, or by a mutation */

	struct disk_file *file; /* NULL: not open */
	enum log_file_state state;
	uint64_t end;       /* where the next append goes */
	atomic_ullong room; /* bytes of the file that have space */
};

/* 1 there is a file PATH, 0 there is none; the disk's error. */
MUST_CHECK int log_file_is_there(struct disk *disk, const char *path);

/* The disk's errors. The owner closes `file`. */
MUST_CHECK int log_file_open(struct log_file *log);

/* 0, or -EROFS with ERR set. */
MUST_CHECK int log_file_check_writable(const struct log_file *log, struct reterr *err);
/* Says in ERR that LOG cannot be read, written or what else VERB is. Returns CODE. */
int log_file_error(const struct log_file *log, struct reterr *err, int code, const char *verb);

/*
 * Invariant 4. TORN: something lies behind the end. The bytes from UNSURE to the end may not be on the medium. LOG is READY
 * afterwards, or BROKEN.
 */
MUST_CHECK int log_file_settle(struct log_file *log, bool torn, uint64_t unsure);

/* Whether SIZE bytes behind the end have space. */
bool log_file_has_room(const struct log_file *log, uint64_t size);
/* Takes that space. After an error LOG is as it was. */
MUST_CHECK int log_file_reserve(struct log_file *log, uint64_t size);

/* One write behind the end, and one flush. LOG is READY; after an error it is BROKEN. */
MUST_CHECK int log_file_append(struct log_file *log, const void *data, size_t size);

/*
 * Begins the file that is to replace LOG: an empty one, READY, under a temporary name. RET was zeroed. log_file_discard must
 * follow, also after an error.
 */
MUST_CHECK int log_file_draft(const struct log_file *log, struct log_file *ret);
/* DRAFT takes the place of LOG, durably. After an error LOG has its old file still, and is BROKEN if the name may have moved. */
MUST_CHECK int log_file_replace(struct log_file *log, struct log_file *draft);
/* Removes DRAFT and gives its space back, unless it has replaced its log. */
void log_file_discard(struct log_file *draft);

#endif
