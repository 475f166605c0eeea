/*
 * The engine's two optional hooks into remote storage: a reader for bytes that are not local, and a
 * durability barrier (remote_keeper). Implemented by cloud/ and cluster/.
 *
 * Methods are thread-safe, are called without engine locks, and may block until STOP.
 */
#ifndef PROTOFS_REMOTE_H
#define PROTOFS_REMOTE_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/uuid.h"

/* ---- Remote reads --------------------------------------------------------------------------- */

struct remote_reader;

enum remote_extent_flags {
	REMOTE_EXTENT_AHEAD = 1,   /* no read waits for it yet */
	REMOTE_EXTENT_SMALL = 2,   /* its file is small, so a request for each file is slow */
	REMOTE_EXTENT_FOLLOWS = 4, /* its file begins where the file that was read before ends */
};

/* Bytes of a file that are about to be read. */
struct remote_extent {
	struct uuid segment;
	uint64_t from, to;
	uint64_t neighbours_end; /* the bytes up to here are not local either */
	unsigned flags;
};

/* How far a sequential reader should prefetch. */
struct remote_window {
	uint64_t size;
	uint64_t run_cost; /* what each separate range counts against SIZE, beyond its length */
	uint64_t unit;     /* ranges should end at a multiple of it */
};

/* The frames of a segment from an offset on. */
struct remote_frames {
	struct uuid segment;
	uint64_t created_ns, length; /* of the segment */
	uint64_t from;
	bool may_fetch; /* otherwise the answer comes from memory */
};

struct remote_reader_ops {
	/*
	 * Reads up to SIZE verified bytes; RET is short only at the known end of the segment.
	 * -ENOENT the remote has lost the byte at OFFSET; -EBADMSG corrupt; -ETIMEDOUT unreachable;
	 * -EACCES denied; -EIO the remote or the cache disk failed; -ECANCELED after STOP; -ENOMEM.
	 */
	int (*read)(struct remote_reader *reader, const struct uuid *segment, void *data,
		    size_t size, uint64_t offset, size_t *ret, struct reterr *err);

	/* The last known frame offset at or before OFFSET; 0 is always one. Errors as for READ. */
	int (*frame_before)(struct remote_reader *reader, const struct uuid *segment,
			    uint64_t offset, uint64_t *ret, struct reterr *err);

	/* Cancels current and future waits with -ECANCELED. */
	void (*stop)(struct remote_reader *reader);
	union {
		void (*reserved[8])(void);
		/*
		 * Optional. READ for a caller that verifies the bytes itself, which may let the
		 * reader fetch fewer. After a mismatch, the caller tries READ.
		 */
		int (*read_unverified)(struct remote_reader *reader, const struct uuid *segment,
				       void *data, size_t size, uint64_t offset, size_t *ret,
				       struct reterr *err);
		/* An initializer sets only one member of a union, so this repeats READ_UNVERIFIED. */
		struct {
			int (*read_unverified)(struct remote_reader *reader,
					       const struct uuid *segment, void *data, size_t size,
					       uint64_t offset, size_t *ret, struct reterr *err);
			/*
			 * Optional. READ has found the byte at OFFSET lost or corrupt. Sets RET to
			 * the next offset at which READ may succeed. Errors as for READ.
			 */
			int (*next_piece)(struct remote_reader *reader, const struct uuid *segment,
					  uint64_t offset, uint64_t *ret, struct reterr *err);
			/* The next three are optional together. This starts fetches, and does not wait. */
			void (*prefetch)(struct remote_reader *reader,
					 const struct remote_extent *extent);
			/* For one of STREAMS sequential readers, which has read SERVED bytes. */
			struct remote_window (*window)(struct remote_reader *reader,
						       uint64_t served, unsigned streams);
			/* READ or READ_UNVERIFIED without read-ahead, for a caller of PREFETCH. */
			int (*read_exact)(struct remote_reader *reader, const struct uuid *segment,
					  bool unverified, void *data, size_t size, uint64_t offset,
					  size_t *ret, struct reterr *err);
			/*
			 * Optional. Lists the next boundaries between frames from an index, without
			 * a gap. Returns their number, at most COUNT; 0: they are unknown.
			 */
			size_t (*boundaries)(struct remote_reader *reader,
					     const struct remote_frames *wanted, uint64_t *offsets,
					     size_t count);
		} optional;
	};
};

struct remote_reader {
	const struct remote_reader_ops *ops;
};

/* ---- Durability barrier --------------------------------------------------------------------- */

struct remote_length {
	struct uuid segment;
	uint64_t length; /* of a prefix */
};

/*
 * A cancellation token. GONE must not block, may run in any thread under the barrier's locks, and
 * stays true once true. It is polled after CALLER_LEFT, and otherwise every second.
 */
struct remote_caller {
	bool (*gone)(void *arg);
	void *arg;
};

struct remote_keeper;

struct remote_keeper_ops {
	const char *level; /* "cloud" or "quorum": shown by status */

	/*
	 * Optional, non-blocking hint that WAIT_BYTES will follow. The bytes are already readable,
	 * so sending can overlap the local flush.
	 */
	void (*expect)(struct remote_keeper *keeper, const struct remote_length *lengths,
		       size_t count);
	/*
	 * Waits, without a timeout, until the locally durable LENGTHS are durable remotely.
	 * -EROFS they never will be: the store is fenced, or the bytes are corrupt. -ECANCELED
	 * after STOP, -EINTR CALLER (may be nullptr) is gone: the outcome is unknown.
	 */
	int (*wait_bytes)(struct remote_keeper *keeper, const struct remote_length *lengths,
			  size_t count, const struct remote_caller *caller, struct reterr *err);
	/* The same for the locally published root SEQ and its dependencies. */
	int (*wait_root)(struct remote_keeper *keeper, uint64_t seq,
			 const struct remote_caller *caller, struct reterr *err);
	/* Makes waiters poll their cancellation tokens. Non-blocking. */
	void (*caller_left)(struct remote_keeper *keeper);

	/* The remotely durable length of SEGMENT, and the newest such root. Non-blocking. */
	uint64_t (*safe_length)(struct remote_keeper *keeper, const struct uuid *segment);
	uint64_t (*safe_root)(struct remote_keeper *keeper);

	void (*stop)(struct remote_keeper *keeper);
	void (*reserved[8])(void);
};

struct remote_keeper {
	const struct remote_keeper_ops *ops;
};

#endif
