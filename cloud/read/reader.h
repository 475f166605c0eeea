/* Internals of the cloud reader, which maps segment offsets to blocks and deltas. */
#ifndef PROTOFS_CLOUD_READ_READER_H
#define PROTOFS_CLOUD_READ_READER_H

#include <errno.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/lock.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "cloud/read/boundaries.h"

constexpr int READER_STREAMS_MAX = 16;
constexpr int READER_TAILS_MAX = 8;
constexpr int READER_DELTAS_MAX = 1 << 16; /* of one block */
constexpr int READER_AHEAD_DEFAULT = 8;
constexpr int READER_AHEAD_MAX = 32;
constexpr int READER_CHUNK_COUNTS_MAX = 1024;
constexpr int READER_GUESSES_MAX = 1024;
constexpr int READER_UNSUMMED_MAX = 256;

/* What a read may fetch. */
enum read_access {
	READ_WHOLE,
	READ_CHUNK,
	READ_CHUNK_UNVERIFIED, /* the caller has checksums */
	READ_SALVAGE,          /* the object is corrupt, so only its chunks can be verified */
};

struct chunk_count {
	uint64_t id;      /* the hash of an object's key */
	unsigned fetches; /* of chunks, since the whole object was fetched */
};

/* Bytes [from, to) of an incomplete block. */
struct delta {
	uint32_t from, to;
};

/* What extents.c knows of one block. */
struct guess {
	uint64_t id;
	uint32_t unused;    /* guessed chunks that no file has needed yet */
	int hits;           /* guessed chunks that files have needed */
	unsigned misses;    /* of small files */
	struct delta ahead; /* the last read-ahead that was requested */
};

/* The listed deltas of one block. Immutable and reference-counted. */
struct tail {
	unsigned refs; /* the reader's lock */
	struct uuid segment;
	uint64_t position;
	struct delta *deltas; /* by FROM, then TO */
	size_t count;
	struct reterr invalid; /* names a listed delta that was left out for its size */
};

/* The read-ahead state of one sequential reader. */
struct stream {
	struct uuid segment;
	uint64_t start, next; /* the range read so far */
	uint64_t served;      /* bytes */
	uint64_t inherited;   /* bytes that its reader has read from earlier segments */
	bool ending;          /* NEXT is near the end of the segment */
	uint64_t ahead;       /* blocks below this one are prefetched */
	uint64_t window;      /* blocks to prefetch; 0: not known to be sequential */
	uint64_t used;        /* LRU stamp; 0: free slot */
	uint64_t resized;     /* USED when WINDOW was last set */
};

struct cloud_reader {
	struct remote_reader base;
	struct block_cache *cache;
	struct block_store *store;
	uint64_t block_size;
	uint64_t ahead_max;
	bool chunks;
	uint64_t (*length)(void *arg, const struct uuid *segment); /* optional */
	void *length_arg;
	atomic_bool stopped;
	_Atomic uint64_t corrupt_id;   /* the hash of the key of the last corrupt object */
	atomic_bool draining;          /* a download is copying blocks out of the cache */
	atomic_uint reads;             /* in progress, without those of a download */
	atomic_uint_least64_t read_ms; /* when the last of them ended */
	struct mutex lock;             /* guards the rest */
	uint64_t uses;
	struct stream streams[READER_STREAMS_MAX];
	struct span_cache spans;
	struct tail *tails[READER_TAILS_MAX];
	unsigned tail_next; /* the next slot to replace */
	int credit;         /* for guesses; never negative */
	/* Direct-mapped hints, of which a collision loses one. */
	struct guess guesses[READER_GUESSES_MAX];
	struct chunk_count chunk_counts[READER_CHUNK_COUNTS_MAX];
	struct uuid unsummed[READER_UNSUMMED_MAX]; /* segments without chunk checksums */
};

/* A segment offset, split into block and offset. */
struct location {
	const struct uuid *segment;
	uint64_t position; /* of the block */
	uint64_t offset;   /* in it */
	enum read_access access;
};

/* The bytes that SEGMENT has in the block at POSITION, or UINT64_MAX if that is unknown. */
uint64_t reader_block_length(const struct cloud_reader *reader, const struct uuid *segment,
			     uint64_t position);

/* As READ, without read-ahead. */
[[nodiscard]] int reader_read_blocks(struct cloud_reader *reader, enum read_access access,
				     const struct uuid *segment, void *data, size_t size,
				     uint64_t offset, size_t *ret, struct reterr *err);

/* Maps a block store error to those of remote_reader. */
[[nodiscard]] static inline int reader_fail(struct reterr *err, int r)
{
	if (r == -EAGAIN)
		r = -ETIMEDOUT;
	else if (r == -EFBIG || r == -E2BIG || r == -EINVAL)
		r = -EBADMSG;
	if (err)
		err->code = r;
	return r;
}

/*
 * Whether the object has lost its metadata. The other objects then probably have too, and each HEAD
 * would read a whole object to hash it.
 */
static inline bool reader_is_lost(const struct block_head *head)
{
	return !head->recorded && head->first_frame == BLOCK_NO_FRAME;
}

/* ---- reader_tail.c. Each returned tail holds a reference ---- */

/* Returns the remembered tail of the block, or nullptr. */
struct tail *tail_find(struct cloud_reader *reader, const struct location *location);
/* Lists the block's deltas, and remembers them if there are any. */
[[nodiscard]] int tail_list(struct cloud_reader *reader, const struct location *location,
			    struct tail **ret, struct reterr *err);
/*
 * Builds and remembers a tail from cached deltas, which stay valid after the remote deletes them.
 * nullptr if they do not cover SIZE bytes or the whole block is cached. Sends no request.
 */
struct tail *tail_cached(struct cloud_reader *reader, const struct location *location,
			 uint64_t size);
struct block_key tail_delta_object(const struct tail *tail, const struct delta *delta);
void tail_unref(struct cloud_reader *reader, struct tail *tail);
/* Makes the next reader list the deltas again. */
void tail_forget(struct cloud_reader *reader, const struct location *location);
void tail_forget_all(struct cloud_reader *reader);
/* Reads as far as the deltas reach. -ENOENT they lack the first byte, or one was deleted. */
[[nodiscard]] int tail_read(struct cloud_reader *reader, const struct tail *tail,
			    const struct location *location, void *data, size_t size, size_t *ret,
			    struct reterr *err);
/*
 * Finds the last known frame at or before the position. -ENOENT no deltas, or one was deleted;
 * -ENODATA no frame starts there; 1 the metadata is lost.
 */
[[nodiscard]] int tail_frame_before(struct cloud_reader *reader, const struct tail *tail,
				    const struct location *location, uint64_t *ret,
				    struct reterr *err);

/* ---- chunks.c ---- */

/* Whether an object of SIZE bytes is large enough to be read in chunks. */
bool reader_has_chunks(const struct cloud_reader *reader, uint64_t size);
/*
 * Reads SIZE bytes at OFFSET of a block or delta from its chunks; with READ_WHOLE, only from cached
 * ones. Returns 1, or 0 if the caller must read the whole OBJECT. Errors as block store get.
 */
[[nodiscard]] int reader_read_chunks(struct cloud_reader *reader, const struct block_key *object,
				     enum read_access access, void *data, size_t size,
				     uint64_t offset, struct reterr *err);

/*
 * The same after a read of the whole OBJECT has found it corrupt. Returns 0, or -EBADMSG with ERR
 * unchanged if a chunk of the range cannot be verified either.
 */
[[nodiscard]] int reader_salvage_chunks(struct cloud_reader *reader, const struct block_key *object,
					void *data, size_t size, uint64_t offset,
					struct reterr *err);

/*
 * Starts to fetch what the cache lacks of the bytes [FROM, TO) of OBJECT. URGENT: a read is about to
 * wait for them. Returns the chunks that it has requested.
 */
uint32_t reader_want_chunks(struct cloud_reader *reader, const struct block_key *object,
			    uint64_t from, uint64_t to, bool urgent);

/* ---- extents.c ---- */

void reader_init_credit(struct cloud_reader *reader);
/* PREFETCH of remote_reader_ops. */
void reader_prefetch(struct remote_reader *base, const struct remote_extent *extent);

/* ---- download.c ---- */

/* Briefly delays a sequential read that would evict blocks before a download has copied them. */
void reader_await_download(struct cloud_reader *reader);

/* ---- peers.c ---- */

/* Whether the block is a segment's incomplete last one, and there are peers to ask for it. */
bool reader_is_peers_tail(struct cloud_reader *reader, const struct location *location);
/* Reads from such a block without a request to the remote. False: that is not possible. */
bool reader_tail_from_peers(struct cloud_reader *reader, const struct location *location,
			    void *data, size_t size, size_t *ret);

/* ---- readahead.c ---- */

/* WINDOW of remote_reader_ops. */
struct remote_window reader_window(struct remote_reader *base, uint64_t served, unsigned streams);
/* Records a read, and prefetches if it continues a sequential stream. Returns whether it does. */
bool reader_ahead(struct cloud_reader *reader, const struct uuid *segment, uint64_t offset,
		  size_t size);
/* Prefetches up to COUNT blocks after the one that holds OFFSET. */
void reader_ahead_of(struct cloud_reader *reader, const struct uuid *segment, uint64_t offset,
		     uint64_t count);

#endif
