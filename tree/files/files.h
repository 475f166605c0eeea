/*
 * Open files and their dirty pages. A file is in the table while it is held open, has unlogged
 * writes, or is used by an operation. A dirty page is NEW (only in memory) or STAGED (only in a
 * data segment, which it pins). It is dropped as soon as a logged extent map covers it.
 *
 *   short write -> NEW -> STAGED -> mapped            long write -> STAGED
 *   NEW -> mapped, embedded in the transaction        short write to a STAGED page -> NEW
 *   a whole chunk of short appends: NEW -> STAGED
 *
 * In this folder, a function that is passed a file requires file.lock unless it says otherwise.
 */
#ifndef PROTOFS_TREE_FILES_FILES_H
#define PROTOFS_TREE_FILES_FILES_H

#include <sys/queue.h>

#include "base/hash_table.h"
#include "base/lock.h"
#include "tree/files/recent.h"
#include "tree/log/log.h"

constexpr uint64_t FILE_SIZE_MAX = (uint64_t)1 << 62;

/* A write of this many whole pages is staged at once, which saves a copy in memory. */
constexpr int LONG_PAGES_MIN = 32;
constexpr int LONG_PAGES_MAX = 2 * STAGE_PAGES_MAX;

struct page {
	uint8_t *bytes;   /* if NEW: PAGE_SIZE_ bytes */
	uint64_t pointer; /* if STAGED. A page with neither is clean */
	uint16_t missing; /* if STAGED: bytes at its end that were not stored */
	bool unfilled;    /* BYTES belongs to a write that may still fail; the old state stands */
};

/* Bytes of page NUMBER that lie within a file of SIZE bytes. */
static inline size_t page_used(uint64_t number, uint64_t size)
{
	const uint64_t begin = number * PAGE_SIZE_, rest = begin < size ? size - begin : 0;
	return rest < PAGE_SIZE_ ? (size_t)rest : PAGE_SIZE_;
}

struct chunk {
	uint64_t number;
	unsigned count; /* dirty pages */
	struct page pages[CHUNK_PAGES];
};

/* What the writes to a file have found out about its security.capability, which they remove. */
enum capabilities { CAPABILITIES_UNKNOWN, CAPABILITIES_DROPPING, CAPABILITIES_NONE };

struct file {
	uint64_t inode;
	uint64_t serial;         /* differs each time that the inode enters the table */
	atomic_bool rewritten;   /* truncated to zero since it was opened: see tree_release() */
	atomic_int capabilities; /* enum capabilities */
	atomic_uint bulk_edges;  /* counts the starts and the ends of large writes */

	/* Protected by file_table.lock: */
	struct hash_link link;
	struct file *dirty_next;
	unsigned users;   /* operations in progress */
	unsigned holders; /* open handles */
	bool dirty;       /* queued for writeback */
	bool was_closed;  /* one of its handles was */
	bool has_reader;  /* one of the handles could read, since the first was opened */
	TAILQ_ENTRY(file) written_link; /* while WRITTEN is set */
	uint64_t written_ms;            /* when it was set */

	struct rwlock lock; /* protects the rest; held during local I/O */
	bool written;       /* SIZE and the times are valid, and not logged yet */
	bool is_updated;    /* its dirty pages are those of one update (tree/update/update.h) */
	uint64_t size;
	int64_t mtime_ns;
	atomic_int_least64_t ctime_ns; /* files_touch() reads it without the lock */
	atomic_bool ctime_unseen;      /* file_attr() has not been called since the last write */
	struct chunk **chunks;         /* sorted by number */
	size_t chunk_count, chunk_capacity;
	size_t dirty_pages, staged_pages; /* the first includes the second */
	size_t unpaced_pages;             /* may still be staged as part of its next commit */
	uint64_t zeros_appended;          /* bytes since the last append of anything else */
	uint64_t growth;                  /* its share of file_table.growth, while WRITTEN */
};

constexpr int FILE_STREAMS_MAX = 64;

/* The readers of one kind of data: see prefetch.c. */
struct file_streams {
	struct file_stream {
		uint64_t inode;
		uint64_t serial, used; /* READS before its first read, and after its last */
		uint64_t start, next;  /* the span of its reads in the file */
		uint64_t served;       /* bytes */
		uint64_t announced;    /* the end of its window */
		uint64_t refill_at;    /* for NEXT; UINT64_MAX while a thread refills the window */
		bool contiguous;       /* its window has at most two runs */
		bool in_order;         /* its last read began at NEXT */
		bool ended;            /* NEXT is the end of the file */
	} slots[FILE_STREAMS_MAX];
	uint64_t reads;
	_Atomic uint64_t last_end; /* a pointer: where the file that was announced last ends */
};

constexpr int READ_BUFFER_SIZE = 1 << 20;
constexpr int READ_WINDOW_MAX = 8 << 20 /* for all streams together */;

struct file_table {
	struct tree_log *log;
	struct tree_index *index;
	atomic_size_t pages;  /* NEW or STAGED */
	atomic_size_t size;   /* memory used by pages and chunks */
	atomic_ullong growth; /* bytes that the quota has admitted, and that are not logged yet */
	/* Held from dequeuing a file until it is logged, so that a flush cannot miss the file. */
	struct mutex writeback_lock;
	atomic_uint writeback_waiters; /* for that lock */
	struct recent_pages recent;
	struct read_buffers *own_buffers, *buffers; /* a snapshot uses those of the present */

	struct mutex lock; /* protects the rest; a leaf */
	struct hash_table by_inode;
	uint64_t serial_last;
	uint64_t unheld;                 /* the last inode for which file_is_held() was false */
	struct file *dirty, **dirty_end; /* the writeback queue, oldest first */
	/* Oldest first. A file stays queued until its writeback ends. */
	TAILQ_HEAD(file_queue, file) written;
	size_t dirty_count, written_count;
	uint64_t *opened; /* for files_take_in_use(), or nullptr: inodes by their low bits; 0 is none */
	struct file_streams streams, scattered_streams, contiguous_streams;
};

/* ---- The table (table.c): file.lock is not required ------------------------------------------ */

[[nodiscard]] int files_new(struct tree_log *log, struct file_table **ret);
void files_free(struct file_table *files); /* accepts nullptr */
/* Each returns a reference for file_put(). Only the first creates one; the others may be nullptr. */
[[nodiscard]] int file_get(struct file_table *files, uint64_t inode, struct file **ret);
struct file *file_find(struct file_table *files, uint64_t inode);
struct file *files_oldest(struct file_table *files); /* dequeues it for writeback */
void file_put(struct file_table *files, struct file *file);
/* True if a transaction may be deleting the file, because file_is_held() has just returned false. */
bool file_hold(struct file_table *files, struct file *file);
bool file_unhold(struct file_table *files, struct file *file);     /* true for the last handle */
bool file_is_held(struct file_table *files, uint64_t inode);       /* once per transaction */
bool file_is_open(struct file_table *files, uint64_t inode);       /* the same outside of one */
void file_note_dirty(struct file_table *files, struct file *file); /* queues it for writeback */
size_t files_dirty(struct file_table *files);                      /* length of that queue */
size_t files_size(const struct file_table *files);
/* These two implement tree_note_reader() and tree_take_in_use(). */
void files_note_reader(struct file_table *files, uint64_t inode);
size_t files_take_in_use(struct file_table *files, uint64_t *ret, size_t max);
void files_account(struct file_table *files, struct tree_dirty *ret);
/* In a transaction: advances the ctime of INODE, also beyond that of its unlogged writes. */
void files_touch(struct file_table *files, uint64_t number, struct inode *inode);

/* ---- Dirty pages (table.c) ------------------------------------------------------------------- */

void file_set_written(struct file_table *files, struct file *file, bool written);
struct page *file_page(const struct file *file, uint64_t page); /* nullptr if clean */
/* Gives a page that is not NEW its memory, with undefined contents. One of the next two follows. */
[[nodiscard]] int file_page_make(struct file_table *files, struct file *file, uint64_t page,
				 struct page **ret);
/* Makes such a page NEW. Returns the bytes of any NEW page. */
uint8_t *file_page_fill(struct file_table *files, struct file *file, uint64_t page);
/* Undoes file_page_make() for the pages from FIRST on. */
void file_drop_unfilled(struct file_table *files, struct file *file, uint64_t first);
/* Preallocates what file_page_stage() needs for COUNT pages. */
[[nodiscard]] int file_pages_reserve(struct file_table *files, struct file *file, uint64_t first,
				     uint64_t count);
/* Makes the page STAGED at POINTER, and takes over its pin from data_stage(). */
void file_page_stage(struct file_table *files, struct file *file, uint64_t page, uint64_t pointer,
		     uint16_t missing);
typedef bool file_page_fn(void *arg, uint64_t number, struct page *page);
/* Visits the dirty pages from FIRST on, in order, until FN returns false. */
void file_each_page(const struct file *file, uint64_t first, file_page_fn *fn, void *arg);
/* Drops the pages before END, which extent maps now cover. */
void file_drop_mapped(struct file_table *files, struct file *file, uint64_t end);
/* Discards the pages from FIRST on for which FN returns true; all of them if it is nullptr. */
void file_drop_pages(struct file_table *files, struct file *file, uint64_t first, file_page_fn *fn,
		     void *arg);

/* The key of PAGE in file_table.recent, where MAP is that of its chunk. False for a hole. */
bool file_recent_key(const struct file *file, const struct extent_map *map, uint64_t page,
		     struct recent_key *ret);

/* ---- Writeback (writeback.c) ----------------------------------------------------------------- */

/*
 * Stages CHUNK if all its pages are NEW, so that the disk works while a stream of short writes goes
 * on. Unless the write APPENDS, the chunk must be a hole: rewritten pages are likely to change again.
 * After a failure they stay NEW, and writeback_file() returns the error.
 */
void writeback_behind(struct file_table *files, struct file *file, uint64_t chunk, bool appends);
/* Under file.lock: the bytes of bulk work since file.staged_pages was STAGED_BEFORE. */
uint64_t writeback_count_bulk(struct file *file, size_t staged_before);
/* Logs the pages, size and times of a file. */
[[nodiscard]] int writeback_file(struct file_table *files, struct file *file);
/* The same for the only write since the last writeback, with its receipt. A failure undoes it. */
[[nodiscard]] int writeback_update(struct file_table *files, struct file *file);
[[nodiscard]] int writeback_inode(struct file_table *files, uint64_t inode);
/*
 * Writes back the oldest dirty file, and requeues it on failure. Returns 1 if there is none. With
 * BACKGROUND, it works in steps that let requests pass, until another writeback waits.
 */
[[nodiscard]] int writeback_oldest(struct file_table *files, bool background);
/* Likewise for every file that was written before the call. */
[[nodiscard]] int writeback_all(struct file_table *files, bool background);

/* Files that a writer seems to be filling in bulk, through their only handle. */
struct bulk_files {
	struct bulk_file {
		uint64_t inode, serial;
		unsigned bulk_edges;
	} of[16];
	size_t count;
};

/* Writes back every file that was written before the call, except those in RET. */
[[nodiscard]] int writeback_but_bulk(struct file_table *files, struct bulk_files *ret);
/*
 * A close is reported late, so only a write proves that a file was still open. Writes back those of
 * BULK that have had none since the call above. Returns 1 if there was such a file.
 */
[[nodiscard]] int writeback_idle_bulk(struct file_table *files, const struct bulk_files *bulk);

/* The logged inode with unlogged writes applied. -EISDIR, -EINVAL: not a regular file. */
[[nodiscard]] int file_inode(struct file_table *files, const struct file *file, struct inode *ret);
/* Likewise for any inode. Takes file.lock, or a concurrent writeback would yield a stale size. */
[[nodiscard]] int file_attr(struct file_table *files, uint64_t number, struct inode *ret,
			    bool *ret_settled);

/* ---- Contents (read.c, write.c) -------------------------------------------------------------- */

struct range {
	uint64_t offset, size;
};

/* Whether RANGE holds the last byte of the chunk in which it begins. */
static inline bool range_ends_chunk(const struct range *range)
{
	return range->offset % CHUNK_SIZE + range->size >= CHUNK_SIZE;
}

struct file_request {
	uint64_t inode, file_size;
	uint64_t offset, size;
};

/*
 * Starts the fetches for READ, which has met remote data, and for the reads that will probably follow.
 * Call it within the loop of tree/lsm/fetch.h. It does not wait for the remote.
 */
void files_prefetch(struct file_table *files, const struct file_request *read);
/*
 * Records READ, which has met scattered data, and returns the file range that its thread is to announce
 * to the disk. That is empty if an earlier read has covered it.
 */
struct range files_advance_window(struct file_table *files, const struct file_request *read);
/* Likewise for contiguous data, and the range to load into read buffers. */
struct range files_advance_buffers(struct file_table *files, const struct file_request *read);
/* Call before a read, with no lock held. Returns true if the range is scattered, and thus announced. */
bool files_read_ahead(struct file_table *files, uint64_t inode, uint64_t offset, size_t size);
/* Implements tree_read(). */
[[nodiscard]] int files_read(struct file_table *files, uint64_t inode, void *data, size_t size,
			     uint64_t offset, size_t *ret);
/* The range must lie within the file. */
[[nodiscard]] int file_read(struct file_table *files, const struct file *file, uint8_t *data,
			    size_t size, uint64_t offset);
/* Writes all of RANGE or nothing. INODE comes from file_inode(). */
[[nodiscard]] int file_write(struct file_table *files, struct file *file, const struct inode *inode,
			     const struct range *range, const uint8_t *data);
/* Call it for each write. True if the write continues a run of zeros that reserves space. */
bool file_note_zeros(struct file *file, const struct inode *inode, const struct range *range,
		     const uint8_t *data);
/* Records the size and the times after a write, and queues the file for writeback. */
void file_note_written(struct file_table *files, struct file *file, const struct inode *inode,
		       uint64_t size);
/*
 * Both return 1 after a step of a long change. Call them again; the second advances RANGE. A change
 * of up to 256 MiB is one transaction, apart from the writeback of earlier writes.
 */
[[nodiscard]] int file_truncate(struct file_table *files, struct file *file, uint64_t size);
[[nodiscard]] int file_allocate(struct file_table *files, struct file *file, int mode,
				struct range *range);

/* ---- Read buffers (read_buffers.c) ----------------------------------------------------------- */

struct read_buffers *read_buffers_new(struct engine *e); /* nullptr: out of memory */
void read_buffers_free(struct read_buffers *pool);       /* accepts nullptr */
/* Advice that SIZE bytes at POINTER will be read once: later if AHEAD, and otherwise now. */
void read_buffers_announce(struct file_table *files, uint64_t pointer, uint64_t size, bool ahead);
/* Wakes enough loader threads for SIZE announced bytes. */
void read_buffers_start(struct read_buffers *pool, uint64_t size);
/* Returns how many leading bytes the buffers had. The caller reads the rest, and so gets any error. */
size_t read_buffers_copy(struct file_table *files, uint64_t pointer, uint8_t *data, size_t size);

#endif
