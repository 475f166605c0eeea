/*
 * Internals of the block cache; cloud.h has its interface.
 *
 * All readers of a missing byte share one fetch, which gets a whole object or a run of its chunks.
 *
 * One lock guards everything unless noted. It is released for requests, file I/O, hashing and
 * copying.
 */
#ifndef PROTOFS_CLOUD_READ_BLOCK_CACHE_H
#define PROTOFS_CLOUD_READ_BLOCK_CACHE_H

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/lock.h"
#include "cloud/backend/concurrency.h"
#include "cloud/cloud.h"
#include "cloud/read/block_cache_file.h"
#include "cloud/read/block_cache_table.h"

/* The limits on threads and buffers rise by cache_growth(). */
constexpr int CACHE_FETCHES_MIN = 8;  /* where the limit on concurrent fetches starts */
constexpr int CACHE_THREADS_MAX = 10; /* workers, which prefetch and write to disk */
constexpr int CACHE_DISK_WRITERS_MAX =
	2; /* more only for needed blocks, while no fetch is queued */
constexpr int CACHE_BUFFERS_MIN = 4;
/*
 * A stream's read-ahead must fit beside the blocks that are being read and written. Otherwise
 * it spills to the disk, and the stream waits for that.
 */
constexpr int CACHE_BUFFERS_MAX = 16;
constexpr int CACHE_BUFFERS_ASKED = 2; /* buffers reserved for demand reads */
constexpr int CACHE_PARKED_MS = 2000;
constexpr int CACHE_QUEUE_MAX = 256;
constexpr int CACHE_QUEUE_AHEAD_MAX = 192; /* the rest is for urgent fetches */
constexpr int CACHE_MEMORY_PART =
	4; /* the buffers take at most this fraction of the available memory */
constexpr int CACHE_FILES_MAX = 1 << 17; /* of a cache that follows a budget; bounds its memory */

constexpr uint64_t CACHE_BUFFERS_SIZE =
	128 << 20; /* of all buffers, unless CACHE_BUFFERS_MIN is more */

enum flight_state {
	FETCH_NEW,     /* its creator queues or runs it before releasing the lock */
	FETCH_QUEUED,  /* waits for a worker or the first reader */
	FETCH_RUNNING, /* the GET is in progress */
	FETCH_DONE,    /* R, ERR, FILE and BUFFER do not change any more */
};

/* A block or delta that is read in chunks. */
struct cache_object {
	const char *key;
	uint64_t size; /* as far as it is known: a segment may have grown */
	bool corrupt;  /* each chunk is fetched on its own */
};

struct fetch {
	struct fetch *next; /* in the list of live fetches */
	struct hash id;
	struct cache_file file; /* the object's metadata, once done */
	enum flight_state state;
	bool warm;       /* for warm.c: it enters the main list, and evicts probation first */
	bool writing;    /* cache_keep() is at work */
	bool unverified; /* chunks without checksums: they never reach the disk */
	bool unwritten;  /* done, and waiting to be written to disk */
	bool urgent;     /* queued for a read that is about to join it */
	bool extra;      /* its buffer is not from the pool */
	bool partial;    /* it has only the SIZE bytes at FROM, which are whole chunks */
	uint64_t from;
	size_t size;
	uint64_t served;     /* bytes that readers have asked for */
	atomic_bool awaited; /* by a reader, so it goes first under the download limit */
	unsigned refs;
	void *buffer; /* of the cache's; nullptr if it failed */
	int r;
	struct reterr err;
};

struct block_cache {
	/* Constant. */
	struct block_store *below;
	const struct clock *clock;
	int dir_fd;              /* -1: a temporary cache in memory */
	int store_fd;            /* of the directory with cloud_page_cache/; -1 if temporary */
	bool temporary;          /* its files have no names */
	uint64_t charge_min;     /* per file; bounds the descriptors of a temporary cache */
	int lent_fd;             /* directory of the read-only second cache; -1: none */
	char name[NAME_MAX + 1]; /* of the directory: server_<id> */
	uint64_t block_size;
	uint32_t chunk_size;
	block_cache_budget_fn *budget;
	bool (*is_removed)(void *arg, const struct uuid *segment);
	void *budget_arg;
	struct periodic *upkeep;
	unsigned buffers_max, fetches_min;

	_Atomic(struct remote_reader *) peers; /* asked before BELOW; nullptr: there are none */
	atomic_uint_least64_t from_peers;      /* objects that they have supplied */

	struct concurrency concurrency;

	struct mutex lock;
	pthread_cond_t changed; /* a fetch, entry or buffer changed state, or the cache stopped */
	pthread_cond_t work;    /* for the threads; CLOCK_MONOTONIC */
	bool stopped, closing;
	bool downloading; /* see download.h */
	struct cache_table table;
	struct cache_writer *writers;
	struct cache_chunks *pins; /* sorted */
	size_t pin_count;
	uint64_t reserved; /* bytes of disk that are being written */
	uint64_t files;    /* written so far, for temporary names */

	struct fetch *fetches;
	struct fetch *queue[CACHE_QUEUE_MAX]; /* urgent ones first, then the oldest */
	size_t queue_count;

	void *idle[CACHE_BUFFERS_MAX + CLOUD_TRANSFERS_MAX]; /* free buffers */
	unsigned idle_count;
	unsigned buffers_used, buffers_extra;
	/*
	 * Completed fetches that stay in memory, oldest first: large objects, which bypass the page
	 * cache, and those that did not fit on disk. They are released when a buffer is needed, or
	 * after CACHE_PARKED_MS without use. So a full disk does not turn every small read into a
	 * GET.
	 */
	struct fetch *parked[CACHE_BUFFERS_ASKED + CACHE_BUFFERS_MAX + CLOUD_TRANSFERS_MAX];
	unsigned parked_count;
	uint64_t parked_ms; /* when one was used last, of CLOCK_MONOTONIC */

	pthread_t threads[CACHE_THREADS_MAX + CLOUD_TRANSFERS_MAX];
	unsigned thread_count, threads_max, threads_idle;
	unsigned prefetchers;  /* workers that are fetching */
	unsigned disk_writers; /* workers that are writing to disk */

	bool dirty;        /* files have changed since the last export */
	bool pins_changed; /* the saved index lacks a pinned file */
	bool saving, fitting;
	uint64_t save_ms, sweep_ms, check_ms; /* the earliest next ones, of CLOCK_MONOTONIC */
	time_t checked_s; /* when all files were last looked for, of CLOCK_REALTIME */

	uint64_t hits, misses, evictions, damaged, read_ahead;
	int unwritten; /* the first error that kept a block off the disk */
};

/* The fetches allowed beyond FETCHES_MIN. Each adds a worker and a buffer. Needs no lock. */
static inline unsigned cache_growth(const struct block_cache *cache)
{
	return concurrency_limit(&cache->concurrency) - cache->fetches_min;
}

static inline unsigned cache_buffers_limit(const struct block_cache *cache)
{
	return cache->buffers_max + cache_growth(cache);
}

static inline uint64_t cache_now_ns(const struct block_cache *cache)
{
	return cache->clock->wall_ns(cache->clock);
}

static inline uint32_t cache_chunks_between(const struct block_cache *cache, uint64_t from,
					    uint64_t to)
{
	return cache_chunks_of(cache->chunk_size, from, to - from);
}

/* Such an error says nothing about a file. */
static inline bool cache_lacks_resources(int r)
{
	return r == -EMFILE || r == -ENFILE || r == -ENOMEM;
}

static inline int cache_fail_stopped(struct reterr *err)
{
	return reterr_set(err, -ECANCELED, "the cache was stopped");
}

/* ---- block_cache_load.c ---- */

/* Makes CACHE temporary, before cache_load(). Returns its size limit, at most LIMIT. */
uint64_t cache_make_temporary(struct block_cache *cache, const char *dir, uint64_t limit);

/*
 * Opens or creates the directory and fills the table, also from LENT (may be nullptr). Call before the
 * cache is shared.
 */
[[nodiscard]] int cache_load(struct block_cache *cache, const char *dir, const char *lent,
			     struct reterr *err);

/* Without the lock. Creates the directory again if it was deleted, and keeps DIR_FD's number. */
void cache_restore_directory(const struct block_cache *cache);

/* ---- block_cache_store.c: the files. The lock is held unless noted ---- */

/* The bytes that CHUNKS of an object of SIZE count against the limit. Needs no lock. */
uint64_t cache_charge(const struct block_cache *cache, uint64_t size, uint32_t chunks);
/* Without the lock. Returns a new descriptor of ENTRY's file. Errors as cache_file_load(). */
[[nodiscard]] int cache_open_entry(const struct block_cache *cache, int dir_fd,
				   const struct cache_entry *entry, int access,
				   struct cache_header *ret);
/* CACHE_WHOLE, or the chunks of a sparse file. One that was made for another size has none. */
uint32_t cache_chunks_on_disk(const struct block_cache *cache, const struct hash *id,
			      uint64_t object_size);
/* Whether cache_trim() would free anything. */
bool cache_may_trim(const struct block_cache *cache, const struct cache_entry *entry,
		    uint32_t kept);
/* Call when ENTRY's chunks or pins have changed. */
void cache_recharge(struct block_cache *cache, struct cache_entry *entry);
bool cache_is_writing(const struct block_cache *cache, const struct cache_block *block);

/* Records a read from the buffer of FETCH. OFFSET is in the object. */
void cache_note_read(struct block_cache *cache, const struct fetch *fetch, uint64_t offset,
		     size_t size);
/* Whether FETCH must reach the disk: it is being read a second time, or a download will copy it. */
bool cache_is_needed(const struct block_cache *cache, const struct fetch *fetch);
/* Whether an idle worker should write it. */
bool cache_is_worth(const struct block_cache *cache, const struct fetch *fetch);

/* The rest temporarily release the lock. */

/* As cache_file_read(). -EAGAIN repeat the lookup: ENTRY was busy, or damaged and dropped. */
[[nodiscard]] int cache_read_entry(struct block_cache *cache, struct cache_entry *entry, void *data,
				   size_t size, uint64_t offset, size_t *ret,
				   struct block_head *ret_head);
/* Adds PIECE to the file of its object. WARM as in a fetch. -ENOSPC; the system's errors. */
[[nodiscard]] int cache_write(struct block_cache *cache, const struct cache_file *file,
			      const struct cache_piece *piece, bool warm);
/* The same for a completed fetch. Returns whether it succeeded. */
bool cache_keep(struct block_cache *cache, struct fetch *fetch);
/* Removes an ENTRY that is not busy. */
void cache_drop(struct block_cache *cache, struct cache_entry *entry);
/* Removes such an ENTRY if its file has been deleted. Returns whether ENTRY is still valid. */
bool cache_confirm(struct block_cache *cache, struct cache_entry *entry);
/* Frees what such an ENTRY has outside its pins and the chunks KEPT of its block. */
void cache_trim(struct block_cache *cache, struct cache_entry *entry, uint32_t kept);
/* Evicts until NEED more bytes fit, or returns false. COLDEST leaves probation no share. */
bool cache_make_space(struct block_cache *cache, uint64_t need, bool coldest);

/* ---- block_cache_ranges.c ---- */

/* The lock is held. */
uint32_t cache_pinned_chunks(const struct block_cache *cache, const struct cache_block *block);

/* ---- block_cache_fetch.c: fetches in flight. The lock is held unless noted ---- */

/* The object has no checksums for the chunks that were fetched. */
constexpr int CHUNK_UNVERIFIED = 1;

/* nullptr if the object is not being fetched as a whole. */
struct fetch *cache_fetch_find(struct block_cache *cache, const struct hash *id);
/* Creates a NEW fetch of a whole object. nullptr: out of memory. */
struct fetch *cache_fetch_new(struct block_cache *cache, const struct hash *id, const char *key);
/* The first, or else the second. */
struct fetch *cache_fetch_of_whole(struct block_cache *cache, const struct hash *id,
				   const char *key);
bool cache_may_queue(const struct block_cache *cache, bool urgent);
/* Leaves a NEW fetch to the workers. */
void cache_fetch_queue(struct block_cache *cache, struct fetch *fetch, bool urgent);
/*
 * Runs a referenced FETCH, or waits for the thread that does. Returns its error, 0 or CHUNK_UNVERIFIED.
 * Temporarily releases the lock.
 */
[[nodiscard]] int cache_fetch_await(struct block_cache *cache, struct fetch *fetch,
				    struct reterr *err);
/* The same without a reference, and then reads what FETCH has from OFFSET of the object on. */
[[nodiscard]] int cache_fetch_read(struct block_cache *cache, struct fetch *fetch, void *data,
				   size_t size, uint64_t offset, size_t *ret,
				   struct block_head *ret_head, struct reterr *err);
void cache_fetch_unref(struct block_cache *cache, struct fetch *fetch);
/* Wakes an idle worker, or starts one within the limit. */
void cache_wake(struct block_cache *cache);
/* Writes the parked fetches that are worth it; the others never will be. Temporarily releases the lock. */
void cache_write_parked(struct block_cache *cache);
/* Without the lock. Joins the workers, writes completed fetches to disk, and drops queued ones. */
void cache_fetches_done(struct block_cache *cache);

/* ---- block_cache_get.c ---- */

/* The most that FETCH downloads. */
uint64_t cache_expected_size(const struct block_cache *cache, const struct fetch *fetch);
/* Without the lock. Fills BUFFER, and the FILE or ERR of a RUNNING fetch. */
[[nodiscard]] int cache_get(struct block_cache *cache, struct fetch *fetch, void *buffer);

/* ---- block_cache_chunks.c: a set of chunks is a mask ---- */

/* The lock is held. The fetch of the first of CHUNKS, or a NEW one of its missing run, or nullptr. */
struct fetch *cache_fetch_of_chunks(struct block_cache *cache, const struct hash *id,
				    const struct cache_object *object, uint32_t chunks);
/* The chunks that are cached, or being fetched. */
uint32_t block_cache_chunks(struct block_cache *cache, const struct cache_object *object);
/* Queues the missing ones of CHUNKS while the queue has space, and returns those. */
uint32_t block_cache_want_chunks(struct block_cache *cache, const struct cache_object *object,
				 uint32_t chunks, bool urgent);
/*
 * Like block_cache_read, for exactly SIZE bytes. May return CHUNK_UNVERIFIED. -EBADMSG a chunk of the
 * same fetch is damaged, or the object is too short.
 */
[[nodiscard]] int block_cache_read_chunks(struct block_cache *cache,
					  const struct cache_object *object, void *data,
					  size_t size, uint64_t offset, struct reterr *err);

/* ---- block_cache_upkeep.c ---- */

enum cache_save_reason { CACHE_SAVE_CHANGES, CACHE_SAVE_PINS, CACHE_SAVE_FINAL };

/* Call after cache_load(). -ENOMEM; -EAGAIN no thread. */
[[nodiscard]] int cache_upkeep_start(struct block_cache *cache);
void cache_upkeep_stop(struct block_cache *cache);
/* The lock is held. */
void cache_mark_dirty(struct block_cache *cache);
/* Drops the files of removed segments that were last used before USED_NS. Temporarily releases the lock. */
void cache_sweep(struct block_cache *cache, uint64_t used_ns);
/* Saves the index. Temporarily releases the lock. */
[[nodiscard]] int cache_save(struct block_cache *cache, enum cache_save_reason reason);

/* ---- peers.c ---- */

/* Like cache_get(); false if the peers do not have all SIZE bytes. */
bool cache_get_from_peers(struct block_cache *cache, struct fetch *fetch, void *data, size_t size);

/* ---- For the reader ---- */

/* Like block_cache_read, but neither fetches nor waits for a fetch: -ENOENT. */
[[nodiscard]] int block_cache_peek(struct block_cache *cache, const char *key, void *data,
				   size_t size, uint64_t offset, size_t *ret);
/* Whether KEY is cached as a whole. */
bool block_cache_is_whole(struct block_cache *cache, const char *key);
/* The bytes that a scan can have in the cache. */
uint64_t block_cache_scan_max(struct block_cache *cache);
/* Gets the metadata of KEY if it was cached as a whole. */
bool block_cache_head(struct block_cache *cache, const char *key, struct block_head *ret);
/*
 * Calls FN, under the cache's lock and in no order, for each whole cached object with PREFIX,
 * which begins with the key of a block. A non-zero return ends the walk and is the result.
 */
typedef int block_cache_key_fn(void *arg, const char *key, uint64_t size);
[[nodiscard]] int block_cache_keys(struct block_cache *cache, const char *prefix,
				   block_cache_key_fn *fn, void *arg);

#endif
