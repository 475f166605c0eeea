/*
 * protofs-engine: a log of immutable atoms with one root pointer.
 *
 * The only public header of the engine. docs/internals/architecture.md defines the words. Offsets, lengths and sizes are in bytes.
 * Times are in nanoseconds since 1970-01-01 UTC, unless a name says otherwise.
 *
 * Threads: every function can be called from any thread, except engine_close, which must be the last call. Functions block
 * while they wait for the disk. Callbacks are called without a lock, unless their comment says otherwise.
 *
 * Errors are -errno. Those that every function can return:
 *   -EIO      the disk failed, and what was asked for is not durable or cannot be read
 *   -EBADMSG  stored bytes do not match their checksum: damage, never returned as data
 *   -EROFS    the engine is read-only: asked for, or after a failure (engine_stats has the reason)
 *   -ENOSPC   the disk or a quota is full, and nothing was done. After a commit that fails so, the
 *             bytes stay in memory, and become durable when there is room
 *   -ENOMEM
 * The comment of each function names further ones. ERR can be NULL everywhere.
 *
 * Ownership: results are copies. A struct engine_segment belongs to the engine, and stays valid until engine_close, even if
 * the segment was removed.
 */
#ifndef PROTOFS_ENGINE_ENGINE_H
#define PROTOFS_ENGINE_ENGINE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include <protofs/clock.h>
#include <protofs/remote.h>

#include "base/attr.h"
#include "base/hash.h"
#include "base/reterr.h"
#include "base/uuid.h"

struct disk;
struct engine;
struct engine_segment;

/* ---- Formats of frames ---------------------------------------------------------------------- */

enum {
	ENGINE_FORMAT_RAW = 0,
	ENGINE_FORMAT_JSON = 1,
	ENGINE_FORMAT_MSGPACK = 2,
	ENGINE_FORMAT_OURS_MIN = 0x80,   /* 0x80 and up are protofs's own */
	ENGINE_FORMAT_SMALL_FILE = 0x87, /* an ordinary file of space/ */
};

enum {
	ENGINE_FRAME_HEADER_SIZE = 9, /* u64 payload size, u8 format */
	/* Reads are verified in such pages: long ones of whole pages are fastest. */
	ENGINE_PAGE_SIZE = 64 << 10,
	ENGINE_ROOT_PAYLOAD_MAX = 512,
	ENGINE_ROOT_BARRIER_MAX = 16,
};

#define ENGINE_FRAME_PAYLOAD_MAX ((uint64_t)64 << 30) /* larger is damage, not "wait for more" */
#define ENGINE_FOREIGN_LENGTH_MAX ((uint64_t)64 << 30)
#define ENGINE_SUM_SIZE ((uint64_t)1 << 20) /* bytes of a segment that one sum covers */

struct engine_pointer {
	struct uuid segment;
	uint64_t offset; /* of the frame's first header byte in the segment's stream */
};

/* ---- Format, open, close -------------------------------------------------------------------- */

#define ENGINE_BLOCK_SIZE_DEFAULT ((uint64_t)5 << 20)
#define ENGINE_BLOCK_SIZE_MIN ((uint64_t)64 << 10)
#define ENGINE_BLOCK_SIZE_MAX ((uint64_t)64 << 20)

struct engine_format_options {
	uint64_t block_size; /* a multiple of 64 KiB between MIN and MAX; 0 is the default */
	uint32_t node;       /* 0 is 1, the default */
	struct uuid store;   /* zero: a random one */
	/*
	 * Called before the store exists, with its directory locked, to write files that it must have from the beginning. If it
	 * fails, engine_format returns its error. Can be NULL.
	 */
	int (*prepare)(void *arg, struct reterr *err);
	void *arg;
};

/*
 * Makes an empty store on DISK, whose tree must be empty but for a "lock" file.
 * -EEXIST it holds a store; -ENOTEMPTY it holds other files; -EINVAL a bad block size.
 */
PROTOFS_API MUST_CHECK int engine_format(struct disk *disk,
					 const struct engine_format_options *options,
					 struct reterr *err);

/* What the store is in a cluster, whose members have copies of one store (docs/internals/replication.md). */
enum engine_member {
	ENGINE_ALONE, /* it belongs to no cluster */
	/*
	 * This member writes. Segments that existed when the engine was opened take no bytes any more: other members may have
	 * more of them than this one, and each byte has one content for ever.
	 */
	ENGINE_WRITER,
	/*
	 * Another member writes. Only the engine_copy functions change the store; engine_check_writable and all others that
	 * write return -EROFS.
	 */
	ENGINE_FOLLOWER,
};

struct engine_options {
	const struct clock *clock;  /* borrowed; NULL is the system's */
	bool read_only;             /* writes nothing; recovery happens in memory */
	bool strict_root;           /* refuse a root whose atom is not there yet (-ENODATA) */
	uint64_t flush_interval_ms; /* when bytes become durable that nobody commits; 0 is 1000 */
	uint64_t segment_size_max;  /* our own segments start a new one here; 0 is 1 GiB */
	uint64_t idle_seal_ms; /* an open part without a writer is sealed after it; 0: a minute, a follower's an hour */
	uint64_t cache_size_max; /* verified pages of sealed and durable bytes; 0 is 8 MiB */
	/*
	 * How much of the disk the store may take (engine_disk_used). When it is reached, appends return -ENOSPC until parts are
	 * evicted. 0: no limit.
	 */
	uint64_t disk_max;
	/*
	 * An append that finds the store above disk_max calls this. It waits until the store takes less, and returns 0; or it
	 * returns -ENOSPC if that will not be soon. NULL: always -ENOSPC.
	 */
	int (*wait_for_room)(void *arg);
	void *room_arg;
	/*
	 * Called once for each event that no caller is told of: a failed write, a failed commit in the background, the store has
	 * become read-only, something was repaired. From any thread. Can be NULL.
	 */
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;
	/*
	 * Reads the bytes that are not on this disk. Borrowed until engine_close. NULL: to read such bytes is -EIO, and ERR says
	 * that the store's cloud is needed.
	 */
	struct remote_reader *reader;
	/*
	 * The caller knows which bytes were durable before the crash. It calls engine_restore_tail for each segment, and then
	 * engine_tails_restored. Until then, the engine keeps segments of which the crash has left nothing.
	 */
	bool witnesses;
	/*
	 * With WITNESSES, for a repair: if bytes cannot be brought back, report them and go on, instead of making the engine
	 * read-only.
	 */
	bool repair;
	/*
	 * Makes a copied store writable, and a clone (engine_make_clone). Otherwise these are read-only, since the original may
	 * still be in use.
	 */
	bool take_over;
	enum engine_member member;
	/* Reads the copies of other members. It is asked for damaged bytes, before READER is. Borrowed until engine_close; can be NULL. */
	struct remote_reader *others;
};

/*
 * Opens the store on DISK (borrowed, used until engine_close) and recovers it. OPTIONS may be NULL.
 * -EBUSY   another process holds it (ERR names the pid)
 * -ENOENT  DISK holds no store
 * -ENOTSUP a newer format version, or an unknown incompat feature
 * Damage does not fail the open: the engine is then read-only, and engine_stats says which byte of
 * which segment and why. Only a damaged superblock is -EBADMSG.
 */
PROTOFS_API MUST_CHECK int engine_open(struct disk *disk, const struct engine_options *options,
				       struct reterr *err, struct engine **ret);

/*
 * Commits everything, seals all open parts, and frees E. Returns the first error, and says in ERR what is not durable; E is
 * freed in any case. Accepts NULL. No other call may be running.
 */
PROTOFS_API int engine_close(struct engine *e, struct reterr *err);

/*
 * Frees E (accepts NULL) at once, as a crash would leave the store: for tests, and for a daemon
 * that must not write.
 */
PROTOFS_API void engine_abandon(struct engine *e);

/* ---- Segments ------------------------------------------------------------------------------- */

enum engine_class {
	ENGINE_CLASS_LOG = 0,      /* our own: atoms */
	ENGINE_CLASS_META = 1,     /* our own: small files */
	ENGINE_CLASS_FOREIGN = 2,  /* appended to byte by byte by clients of the mount */
	ENGINE_CLASS_RESTORED = 3, /* copied in; read-only */
	/* Those of the tree of files, which begins and ends them itself. 4 stands for something else in manifests. */
	ENGINE_CLASS_TREE_LOG = 5,
	ENGINE_CLASS_TREE_DATA = 6,
	ENGINE_CLASS_TREE_RUN = 7,
};

static inline bool engine_class_is_tree(enum engine_class class)
{
	return class >= ENGINE_CLASS_TREE_LOG && class <= ENGINE_CLASS_TREE_RUN;
}

enum engine_segment_state {
	ENGINE_SEGMENT_VOLATILE, /* created, no byte yet: on no disk, gone at close */
	ENGINE_SEGMENT_OPEN,     /* its last part is open */
	ENGINE_SEGMENT_SEALED,   /* all its parts are sealed (foreign ones may grow a new part) */
	ENGINE_SEGMENT_DAMAGED,  /* read-only; what still verifies can be read */
	ENGINE_SEGMENT_REMOVED,
};

struct engine_segment_info {
	struct uuid uuid;
	uint32_t number; /* 1..2^25-1; stable while the engine is open, and on disk from the first byte */
	uint32_t node; /* the node that created it */
	uint32_t epoch;
	enum engine_class class;
	enum engine_segment_state state;
	uint64_t length;     /* of the stream, accepted bytes included */
	uint64_t durable;    /* bytes from 0 that have reached this disk */
	uint64_t sealed;     /* bytes from 0 in sealed parts: these never change again */
	uint64_t frames_end; /* all frames before it are complete */
	uint64_t physical;   /* bytes of disk that its parts take */
	uint64_t created_ns;
	uint64_t modified_ns; /* of the last append */
	uint64_t born_root; /* seq of the newest root when the first byte was written; 0: there was none */
	bool frames_bad; /* the bytes at frames_end are no frame, so no atom behind them can be found */
	bool final; /* sealed, and never appended to again: nothing about it changes any more */
	/*
	 * It came with a clone, and is never appended to here. All its bytes are in the cloud, and count as durable. frames_end
	 * is its length.
	 */
	bool inherited;
	uint64_t remote; /* how many of its bytes are not on this disk */
	bool asks; /* some bytes on this disk are damaged, so that reads of them ask the cloud, and take longer */
	/* It may hold small files of space/, which each mount reads. So its parts are the last to leave the disk. */
	bool small_files;
	unsigned writers; /* engine_writer_add */
};

/* NULL if there is none, or if it was removed. */
PROTOFS_API struct engine_segment *engine_segment_find(struct engine *e, const struct uuid *uuid);
PROTOFS_API struct engine_segment *engine_segment_at(struct engine *e, uint32_t number);
/* The next segment after number AFTER that was not removed. Begin with 0. NULL at the end. */
PROTOFS_API struct engine_segment *engine_segment_next(struct engine *e, uint32_t after);
/* Whether bytes that are damaged on this disk were read from another member since the open. */
bool engine_has_asked_others(const struct engine *e);
/* The greatest number that a segment has, or has had since the open. */
uint32_t engine_number_last(const struct engine *e);
/* New segments get numbers above LAST, which somebody remembers from an earlier open. */
void engine_skip_numbers(struct engine *e, uint32_t last);
PROTOFS_API void engine_segment_info(struct engine *e, struct engine_segment *segment,
				     struct engine_segment_info *ret);
/* When a segment was last added or removed; 0: never. Segments without a byte do not count. Takes no lock. */
PROTOFS_API uint64_t engine_segments_changed_ns(const struct engine *e);
/* How many were removed since the engine was opened. Takes no lock. */
PROTOFS_API uint64_t engine_segments_removed(const struct engine *e);
/* Number and UUID of SEGMENT. These take no lock. */
PROTOFS_API uint32_t engine_segment_number(const struct engine_segment *segment);
PROTOFS_API const struct uuid *engine_segment_uuid(const struct engine_segment *segment);

/*
 * Registers a foreign segment; it costs nothing on disk before its first byte. -EEXIST if there is
 * one of that UUID (RET is set to it), -EMFILE beyond 2^25 numbers. A follower can, too: its bytes then come as a copy.
 */
PROTOFS_API MUST_CHECK int engine_segment_create(struct engine *e, const struct uuid *uuid,
						 struct engine_segment **ret);

/* Sets modified_ns until the next append, for copies that keep their time. */
PROTOFS_API void engine_segment_set_time(struct engine *e, struct engine_segment *segment,
					 uint64_t time_ns);

/* Forgets SEGMENT if it has no byte. Otherwise it has no effect. */
PROTOFS_API void engine_segment_forget(struct engine *e, struct engine_segment *segment);

/*
 * Counts the open files through which SEGMENT can grow. While there is one, an idle part is not sealed. Appending without
 * one is allowed.
 */
PROTOFS_API void engine_writer_add(struct engine *e, struct engine_segment *segment);
PROTOFS_API void engine_writer_drop(struct engine *e, struct engine_segment *segment);

/*
 * Appends bytes to a foreign segment. They begin at RET_OFFSET, which can be NULL. They can be read at once, and are durable
 * after engine_commit, or after flush_interval_ms. Up to 1 MiB is appended as a whole or not at all. More than that must be in
 * one iovec, and after an error, some MiB of it may have been appended: see the segment's length.
 * -EFBIG beyond 64 GiB; -EROFS for a segment to which engine_segment_check does not agree.
 */
PROTOFS_API MUST_CHECK int engine_segment_append(struct engine *e, struct engine_segment *segment,
						 const struct iovec *iov, int iov_count,
						 uint64_t *ret_offset);
/* The same at OFFSET. -ESTALE the segment does not end there. */
PROTOFS_API MUST_CHECK int engine_segment_append_at(struct engine *e,
						    struct engine_segment *segment, uint64_t offset,
						    const struct iovec *iov, int iov_count);

/*
 * Whether clients can append to SEGMENT while the store is writable (engine_check_writable): 0, or -EROFS with the reason in
 * ERR. Does no I/O.
 */
PROTOFS_API MUST_CHECK int engine_segment_check(struct engine *e, struct engine_segment *segment,
						struct reterr *err);

/*
 * Removes a segment, durably. Readers get -ENOENT from then on. The caller must know that no root needs it.
 * -EBUSY there are writers (engine_writer_add). -ENOSPC the disk is full, and the segment is still there. -EIO the segment
 * may be there or not: the next open shows which, and the store is read-only until then.
 */
PROTOFS_API MUST_CHECK int engine_segment_remove(struct engine *e, struct engine_segment *segment);
/*
 * The same, unless a root may need the segment: -EPERM a root was published after its first byte, or waits for its atom. No
 * root that points into it is published meanwhile.
 */
PROTOFS_API MUST_CHECK int engine_segment_remove_unneeded(struct engine *e,
							  struct engine_segment *segment);

/*
 * Reads bytes of a segment, and verifies them. RET is how many: fewer than SIZE only at the end of the segment.
 * -ENOENT   the segment was removed
 * -EBADMSG  the bytes do not match their checksum
 * -EIO      the disk cannot read them; or they are in the cloud, and there is no reader; or damage has cut the segment here
 * -ETIMEDOUT, -EACCES, -ECANCELED  from the reader, for bytes that are in the cloud
 * With ENGINE_READ_DISK in FLAGS, the bytes are read from the disk even if they are in memory.
 */
enum { ENGINE_READ_DISK = 1 };
PROTOFS_API MUST_CHECK int engine_read(struct engine *e, struct engine_segment *segment, void *data,
				       size_t size, uint64_t offset, unsigned flags, size_t *ret,
				       struct reterr *err);

/* Whether all bytes of [FROM, TO) are on this disk. */
PROTOFS_API bool engine_is_here(struct engine_segment *segment, uint64_t from, uint64_t to);

/* The checksum of one MiB, or of the shorter last one, as it was recorded when the bytes were written. */
struct engine_sum {
	uint64_t offset;
	uint64_t length;
	struct hash hash;
};

/*
 * Returns up to COUNT checksums in SUMS, and their number in RET. They begin with the MiB that contains FROM, and cover the
 * durable bytes below LENGTH (UINT64_MAX: all of them).
 */
PROTOFS_API MUST_CHECK int engine_sums(struct engine *e, struct engine_segment *segment,
				       uint64_t from, uint64_t length, struct engine_sum *sums,
				       size_t count, size_t *ret);

/*
 * Seals the open part of SEGMENT, or of all segments (NULL). Waits for the disk.
 * -EROFS the store was read-only when it was opened.
 */
PROTOFS_API MUST_CHECK int engine_seal(struct engine *e, struct engine_segment *segment,
				       struct reterr *err);

/* ---- Atoms ---------------------------------------------------------------------------------- */

/*
 * Appends one atom to the current segment of CLASS (LOG or META). RET is its pointer. The atom is not durable yet.
 * -EINVAL the format is neither 0-2 nor 0x80 and up; -EFBIG larger than ENGINE_FRAME_PAYLOAD_MAX.
 */
PROTOFS_API MUST_CHECK int engine_append(struct engine *e, enum engine_class class, uint8_t format,
					 const struct iovec *iov, int iov_count,
					 struct engine_pointer *ret);

/*
 * The tree's segments. One is begun under a UUID that nobody has used, costs nothing on disk before its first atom, and
 * takes atoms until engine_segment_end() or the end of this engine. Publishing a root does not wait for them.
 * -EEXIST, -EMFILE; -EINVAL the class is not one of the tree's.
 */
PROTOFS_API MUST_CHECK int engine_segment_begin(struct engine *e, enum engine_class class,
						const struct uuid *uuid,
						struct engine_segment **ret);
/* Appends one atom of at most 1 MiB, header included, to SEGMENT. RET is its offset. -ESTALE SEGMENT takes no more. */
PROTOFS_API MUST_CHECK int engine_segment_atom(struct engine *e, struct engine_segment *segment,
					       uint8_t format, const struct iovec *iov,
					       int iov_count, uint64_t *ret);
PROTOFS_API void engine_segment_end(struct engine *e, struct engine_segment *segment);
/* Before the first of them: programs that do not know of trees refuse this store from now on. Durable. */
PROTOFS_API MUST_CHECK int engine_require_tree(struct engine *e, struct reterr *err);
/* The same before the first run, for programs that do not know of runs. */
PROTOFS_API MUST_CHECK int engine_require_runs(struct engine *e, struct reterr *err);

/*
 * As engine_append(), for a payload of SIZE bytes that READ delivers piece by piece: it fills exactly SIZE
 * bytes at DATA, of the payload's OFFSET, or returns -errno, which ends the append with that error
 * (the segment is then ended and a new one begins; no atom of it is ever visible). READ is called
 * without locks held.
 */
typedef int engine_source_fn(void *arg, void *data, size_t size, uint64_t offset);
PROTOFS_API MUST_CHECK int engine_append_from(struct engine *e, enum engine_class class,
					      uint8_t format, uint64_t size, engine_source_fn *read,
					      void *arg, struct engine_pointer *ret);

/*
 * The next append of CLASS (LOG or META) begins a new segment, unless the current one has no byte yet. Does no I/O.
 */
PROTOFS_API void engine_roll(struct engine *e, enum engine_class class);

struct engine_frame {
	uint64_t offset; /* of its header */
	uint64_t size;   /* of its payload, which begins at offset + ENGINE_FRAME_HEADER_SIZE */
	uint8_t format;
};

/*
 * Finds the frame that begins at exactly OFFSET. -ENOENT no frame begins there, or it is not complete yet. -EBADMSG it is
 * damaged. -EIO damage has cut the segment before it. For an inherited segment, this and engine_frames may read from the
 * cloud, and return the reader's errors.
 */
PROTOFS_API MUST_CHECK int engine_frame_at(struct engine *e, struct engine_segment *segment,
					   uint64_t offset, struct engine_frame *ret);

/*
 * Returns up to COUNT complete frames that begin at or after FROM, in order, and their number in RET: 0 at the end. To go on,
 * pass the offset of the last one + 1. Their format is not set, since that would cost a read.
 */
PROTOFS_API MUST_CHECK int engine_frames(struct engine *e, struct engine_segment *segment,
					 uint64_t from, struct engine_frame *frames, size_t count,
					 size_t *ret);

/* ---- Commit --------------------------------------------------------------------------------- */

struct engine_position {
	struct engine_segment *segment;
	uint64_t length; /* bytes from 0 that must be durable; UINT64_MAX: all accepted so far */
};

/*
 * Returns when all positions are durable. Concurrent callers share flushes. -EIO they are not, and may never be. -EINVAL a
 * length is beyond the end of its segment.
 */
PROTOFS_API MUST_CHECK int engine_commit(struct engine *e, const struct engine_position *positions,
					 size_t count, struct reterr *err);

/* The same on this disk only, without waiting for the cloud. */
PROTOFS_API MUST_CHECK int engine_commit_here(struct engine *e,
					      const struct engine_position *positions, size_t count,
					      struct reterr *err);

/* Commits everything that was appended so far. */
PROTOFS_API MUST_CHECK int engine_sync(struct engine *e, struct reterr *err);
/* The same on this disk only, without waiting for the cloud. */
PROTOFS_API MUST_CHECK int engine_sync_here(struct engine *e, struct reterr *err);

/*
 * The same for CALLER, who can stop waiting for the cloud (see engine_set_keeper). To stop it, mark CALLER as gone, then call
 * engine_caller_left from any thread. The commit then returns -EINTR: the bytes are durable on this disk, and nobody knows
 * whether they are in the cloud. CALLER can be NULL.
 */
struct remote_caller;
PROTOFS_API MUST_CHECK int engine_commit_for(struct engine *e,
					     const struct engine_position *positions, size_t count,
					     const struct remote_caller *caller,
					     struct reterr *err);
PROTOFS_API MUST_CHECK int engine_sync_for(struct engine *e, const struct remote_caller *caller,
					   struct reterr *err);
PROTOFS_API void engine_caller_left(struct engine *e);

/* ---- Roots ---------------------------------------------------------------------------------- */

struct engine_root {
	uint64_t seq; /* 1 is the first one. No gaps, never used again. 0 for a dangling root */
	struct engine_pointer pointer;
	uint64_t time_ns; /* of the publication; never earlier than that of the root before */
	uint32_t node;
	uint32_t payload_size;
	uint8_t payload[ENGINE_ROOT_PAYLOAD_MAX]; /* the publisher's own bytes, kept verbatim */
};

/*
 * Publishes POINTER as the new root, if the newest root is still EXPECTED: a seq, 0 for "no root yet", or
 * ENGINE_ROOT_EXPECT_ANY. Everything that was appended before the call is durable before anybody sees the root.
 * 0           published. RET, which can be NULL, is the new root
 * 1           the atom at POINTER is not complete yet. The engine holds the root as *dangling* (engine_root_dangling), and
 *             publishes it when the atom has come
 * -ESTALE     another root is the newest. RET is that one
 * -ENODATA    the atom is not complete, and strict_root is set
 * -EINVAL     there is no valid frame at POINTER, or PAYLOAD is too large
 * -EROFS, -ECANCELED, -EINTR  the cloud did not confirm it (engine_set_keeper). RET is then the root, or has seq 0 if it was
 *             not published here either. Zero RET before the call: a read-only engine does not set it
 */
PROTOFS_API MUST_CHECK int engine_root_publish(struct engine *e, uint64_t expected,
					       const struct engine_pointer *pointer,
					       const void *payload, size_t payload_size,
					       struct engine_root *ret, struct reterr *err);
/* The same for CALLER; see engine_commit_for. */
PROTOFS_API MUST_CHECK int engine_root_publish_for(struct engine *e, uint64_t expected,
						   const struct engine_pointer *pointer,
						   const void *payload, size_t payload_size,
						   struct engine_root *ret,
						   const struct remote_caller *caller,
						   struct reterr *err);
#define ENGINE_ROOT_EXPECT_ANY UINT64_MAX

/* The newest published root. -ENOENT there is none. -EIO the disk cannot read it; an older one is not returned instead. */
PROTOFS_API MUST_CHECK int engine_root_current(struct engine *e, struct engine_root *ret);
/* The root that waits for its atom. -ENOENT there is none. */
PROTOFS_API MUST_CHECK int engine_root_dangling(struct engine *e, struct engine_root *ret);
/* Publishes the dangling root now, if its atom is there. Otherwise a thread of the engine does that soon. A failure is reported. */
PROTOFS_API void engine_root_try_dangling(struct engine *e);
/*
 * Call this when no process is left that could write the atom at POINTER. The dangling root is dropped and reported, or
 * published if its atom is there after all. If another root is dangling by now, nothing happens.
 */
PROTOFS_API void engine_root_drop_dangling(struct engine *e, const struct engine_pointer *pointer);
/* The root SEQ. -ENOENT there never was one, or it was pruned. */
PROTOFS_API MUST_CHECK int engine_root_get(struct engine *e, uint64_t seq, struct engine_root *ret);
/* The oldest and the newest kept seq; both 0 if there is none. */
PROTOFS_API void engine_root_range(struct engine *e, uint64_t *ret_first, uint64_t *ret_last);
/* The oldest kept root published at or after TIME_NS. -ENOENT. */
PROTOFS_API MUST_CHECK int engine_root_since(struct engine *e, uint64_t time_ns,
					     struct engine_root *ret);

/*
 * Drops every root below KEEP_FROM, never the newest. With DRY_RUN only counts. RET_DROPPED may be
 * NULL.
 */
PROTOFS_API MUST_CHECK int engine_root_prune(struct engine *e, uint64_t keep_from, bool dry_run,
					     uint64_t *ret_dropped, struct reterr *err);

/* ---- Copies, in the store of a follower ------------------------------------------------------ */

/*
 * What other members of the cluster have written, as it is there. One thread at a time calls these functions, of an engine that
 * was opened as ENGINE_FOLLOWER (all others: -EINVAL).
 */
struct engine_copied {
	struct uuid uuid;
	enum engine_class class;
	bool fileless; /* a restored one in which no small file counts: see engine_segment_fileless */
	uint32_t node;
	uint64_t created_ns;
};

/*
 * Appends SIZE bytes, which are at OFFSET there. The first ones make the segment. They can be read at once, and are durable after
 * engine_sync_here. After an error, some MiB may have been appended: see the segment's length.
 * -ESTALE the segment does not end at OFFSET here, or another one has its UUID.
 */
PROTOFS_API MUST_CHECK int engine_copy_append(struct engine *e, const struct engine_copied *segment,
					      const void *data, size_t size, uint64_t offset,
					      struct reterr *err);
/* As engine_segment_remove. 0 also if there is no such segment. */
PROTOFS_API MUST_CHECK int engine_copy_remove(struct engine *e, const struct uuid *segment,
					      struct reterr *err);
/*
 * Publishes ROOT as it was published there. All copies are durable before it. A store without a root takes any; otherwise its seq
 * is one more than that of the newest one (-EINVAL). -ENODATA its segment ends before it here.
 */
PROTOFS_API MUST_CHECK int engine_copy_root(struct engine *e, const struct engine_root *root,
					    struct reterr *err);
/* Takes all roots above SEQ away, durably; 0: all. After a crash, all of them are there or none. */
PROTOFS_API MUST_CHECK int engine_copy_cut_roots(struct engine *e, uint64_t seq,
						 struct reterr *err);

/* ---- What the cloud needs of a store -------------------------------------------------------- */

/*
 * From now on, engine_commit, engine_sync and engine_root_publish also wait for KEEPER, which says when the cloud has the data.
 * For a root the order is: the bytes are durable here, the bytes are there, the root is published here, the root is there. If
 * they return -EROFS or -ECANCELED, the data is durable on this disk only. KEEPER is borrowed until engine_close. NULL ends
 * it.
 */
PROTOFS_API void engine_set_keeper(struct engine *e, struct remote_keeper *keeper);

/*
 * FN is called soon after something became durable, a root was published, or a segment came or went. It is called from any thread,
 * and must return at once. NULL ends that: when engine_listen returns, no call of FN is running.
 */
typedef void engine_changed_fn(void *arg);
PROTOFS_API void engine_listen(struct engine *e, engine_changed_fn *fn, void *arg);
/* The same for one of several who listen. engine_listen is for ENGINE_LISTENER_CLOUD. */
enum engine_listener { ENGINE_LISTENER_CLOUD, ENGINE_LISTENER_CLUSTER, ENGINE_LISTENERS };
PROTOFS_API void engine_listen_as(struct engine *e, enum engine_listener who, engine_changed_fn *fn,
				  void *arg);

/*
 * Makes the engine read-only for good, because another store has taken over its cloud. REASON is what users are told. What was
 * appended before still becomes durable here.
 */
PROTOFS_API void engine_fence(struct engine *e, const struct reterr *reason);

/*
 * The journal: a log of small records in which the uploader remembers its work. One caller at a time.
 * LOAD calls FN for each record in order, and returns FN's error if it is negative. A torn last record is left out. An empty
 * record was written by a repair, and says that records were lost there.
 * APPEND is durable when it returns.
 * REPLACE puts COUNT records in the place of all others, atomically and durably.
 * -EBADMSG the journal is damaged. -EFBIG a record is larger than ENGINE_JOURNAL_RECORD_MAX.
 */
#define ENGINE_JOURNAL_RECORD_MAX ((size_t)8 << 20)
typedef int engine_journal_fn(void *arg, const void *record, size_t size);
PROTOFS_API MUST_CHECK int engine_journal_load(struct engine *e, engine_journal_fn *fn, void *arg,
					       struct reterr *err);
PROTOFS_API MUST_CHECK int engine_journal_append(struct engine *e, const void *record, size_t size,
						 struct reterr *err);
PROTOFS_API MUST_CHECK int engine_journal_replace(struct engine *e, const void *const *records,
						  const size_t *sizes, size_t count,
						  struct reterr *err);

/* A sealed part of which bytes can leave this disk. */
struct engine_part {
	struct engine_segment *segment;
	uint64_t start, end;
	uint64_t away;    /* the bytes before it can leave */
	uint64_t size;    /* how much disk space that frees */
	uint64_t used_ns; /* when it was last read since the engine was opened, or else sealed */
};

/*
 * Returns up to COUNT parts in PARTS, and their number. The longest unused come first. Parts with small files come last, with
 * used_ns UINT64_MAX, since each mount reads them.
 */
PROTOFS_API size_t engine_parts(struct engine *e, struct engine_part *parts, size_t count);
/* Bytes of disk that parts, tables, indexes and logs take. */
PROTOFS_API uint64_t engine_disk_used(struct engine *e);

/* Notes durably that no mount has to look for small files in SEGMENT, which is a restored one. */
PROTOFS_API MUST_CHECK int engine_segment_fileless(struct engine *e, struct engine_segment *segment,
						   struct reterr *err);

/*
 * Removes the bytes before AWAY of the sealed part at START from this disk. The caller must know that the cloud has them. The
 * part's checksums and index stay, and verify what the reader fetches later.
 * -ENOENT there is no such part, or its bytes have left already. -EBUSY it is not sealed yet, or the segment can grow and needs
 * its last MiB here.
 */
PROTOFS_API MUST_CHECK int engine_evict(struct engine *e, struct engine_segment *segment,
					uint64_t start, uint64_t away, struct reterr *err);
/* Seals large open parts, so that their bytes can leave the disk. Returns the first error. */
PROTOFS_API MUST_CHECK int engine_seal_large(struct engine *e, struct reterr *err);

/*
 * Tells the engine that LENGTH bytes of the segment UUID were durable here before. If the disk has lost some of them, the
 * reader brings back what it can, durably, and that is reported. Call it before anybody appends.
 * 0        the bytes are here now; or the segment was removed, or is inherited
 * -EBADMSG the cloud does not have the rest, or has other bytes there
 * -EROFS   the engine was read-only before, and nothing was written
 * Other errors: the bytes cannot be had now. After an error the engine is read-only (but see engine_options.repair), and ERR and
 * engine_stats say why. In a read-only engine, the segment is DAMAGED if bytes are missing.
 */
PROTOFS_API MUST_CHECK int engine_restore_tail(struct engine *e, const struct uuid *uuid,
					       uint64_t length, struct reterr *err);
/*
 * Tells the engine that ROOT was published here before. If the disk has lost it, but has its atom, it is published again as it was,
 * and that is reported. Roots that are missing before it are marked as lost. Returns 0 if this root or a later one is there now,
 * and also if it cannot be published. After an error the engine is read-only.
 */
PROTOFS_API MUST_CHECK int engine_restore_root(struct engine *e, const struct engine_root *root,
					       struct reterr *err);
/* Ends what engine_options.witnesses has begun: segments without a byte are removed, unless the engine is read-only. */
PROTOFS_API MUST_CHECK int engine_tails_restored(struct engine *e, struct reterr *err);

/*
 * Adds a segment of another store, for a clone. All its LENGTH bytes are in the cloud, and it never grows. Durable when it
 * returns. -EEXIST, -EINVAL.
 */
struct engine_inherited {
	struct uuid uuid;
	enum engine_class class;
	bool fileless; /* a restored one in which no small file counts: see engine_segment_fileless */
	uint64_t length;
	uint32_t node, epoch;
};
PROTOFS_API MUST_CHECK int engine_inherit(struct engine *e,
					  const struct engine_inherited *inherited,
					  struct reterr *err);

/*
 * Makes a clone of a store that has only inherited segments. After the next open it is read-only, until it is opened with
 * take_over. ROOT becomes its newest root, with its seq, time and payload. NULL: it has none. -ENOTEMPTY the store has a root
 * or segments of its own.
 */
PROTOFS_API MUST_CHECK int engine_make_clone(struct engine *e, const struct engine_root *root,
					     struct reterr *err);

/* ---- Staging: files that are still being written -------------------------------------------- */

/* A scratch file in the store. It is removed at close, or at the next open. Not thread-safe. */
struct engine_stage;
PROTOFS_API MUST_CHECK int engine_stage_new(struct engine *e, struct engine_stage **ret);
PROTOFS_API MUST_CHECK int engine_stage_write(struct engine_stage *stage, const void *data,
					      size_t size, uint64_t offset);
PROTOFS_API MUST_CHECK int engine_stage_read(struct engine_stage *stage, void *data, size_t size,
					     uint64_t offset, size_t *ret);
PROTOFS_API MUST_CHECK int engine_stage_truncate(struct engine_stage *stage, uint64_t size);
PROTOFS_API uint64_t engine_stage_size(const struct engine_stage *stage);
PROTOFS_API void engine_stage_free(struct engine_stage *stage); /* accepts NULL */

/*
 * Makes the restored segment UUID of the bytes in STAGE. It is durable, sealed and read-only. The caller still has to free
 * STAGE. -EEXIST there is such a segment. -EFBIG it is larger than 64 GiB. -EINVAL it is empty.
 */
PROTOFS_API MUST_CHECK int engine_import(struct engine *e, const struct uuid *uuid,
					 struct engine_stage *stage, struct reterr *err);
/*
 * The same for SIZE bytes that READ delivers in order, as in engine_append_from. If READ fails, there is no segment, and its
 * error is returned.
 */
PROTOFS_API MUST_CHECK int engine_import_from(struct engine *e, const struct uuid *uuid,
					      uint64_t size, engine_source_fn *read, void *arg,
					      struct reterr *err);

/* ---- State ---------------------------------------------------------------------------------- */

struct engine_stats {
	struct uuid store;
	uint64_t block_size;
	uint32_t node;
	const char *disk_path; /* how commits reach the disk: "io_uring", "threads", ... */
	uint64_t opened_ns;
	uint64_t segments;
	uint64_t open_parts;
	uint64_t bytes_stored;  /* lengths of all segments */
	uint64_t bytes_pending; /* accepted, not yet durable */
	uint64_t appends;       /* since open, as are all below */
	uint64_t bytes_appended;
	uint64_t commits;        /* group commits that reached the disk */
	uint64_t commit_waiters; /* callers that they served */
	uint64_t roots_published;
	uint64_t roots_first, roots_last; /* kept */
	uint64_t parts_sealed, parts_poisoned;
	uint64_t cache_hits, cache_misses, cache_bytes;
	uint64_t buffer_bytes; /* memory of bytes not yet durable */
	uint64_t errors;
	uint64_t disk_total, disk_available;
	bool recovered; /* the last stop was not a clean one */
	bool read_only;
	bool damaged;           /* run `protofs fsck` */
	bool files_first;       /* it was made when mounts had a tree of files already */
	bool catalogue_damaged; /* segments may be missing from the list */
	bool clone;             /* a clone that has not taken over */
	bool copied; /* the store was copied from another directory or machine, and has uploaded there */
	uint64_t bytes_remote;    /* that are not on this disk */
	uint64_t segments_remote; /* segments with such bytes */
	uint64_t parts_evicted;   /* since open */
	char read_only_reason[RETERR_TEXT_SIZE];
	uint64_t roots_dropped;             /* dangling ones, whose atoms never came; since open */
	struct engine_pointer root_dropped; /* the last of them */
	uint64_t disk_max,
		disk_used; /* disk_max is that of the options. If it is 0, disk_used is not counted */
	bool disk_max_stops; /* appends return -ENOSPC because of disk_max */
};
PROTOFS_API void engine_stats(struct engine *e, struct engine_stats *ret);
/* Returns 0 if programs can write to the store, or -EROFS with the reason in ERR. Does no I/O. */
PROTOFS_API MUST_CHECK int engine_check_writable(struct engine *e, struct reterr *err);
/* The flush interval in effect: that of the options, or its default. */
uint64_t engine_flush_interval_ms(const struct engine *e);
/* Whether the store is read-only because a full disk has kept its recovery from ending. The next open goes on with it. */
bool engine_needs_room(struct engine *e);

/* ---- Check and repair ----------------------------------------------------------------------- */

struct engine_fsck_options {
	bool deep;   /* read and verify every byte, not only the structures */
	bool repair; /* no other process may use the store. What is cut is kept in lost+found/ */
	/* With REPAIR: keep the newest root, even if its bytes are missing here. They may be in the cloud. */
	bool keep_root;
	/* Called for each problem. FIXED: it was repaired. */
	void (*found)(void *arg, const struct reterr *finding, bool fixed);
	/* Called for bytes of a sealed part that are damaged and stay so. May be NULL. */
	void (*damaged)(void *arg, const struct uuid *segment, uint64_t from, uint64_t to);
	/* Bytes done and to do. May be NULL. */
	void (*progress)(void *arg, uint64_t done, uint64_t total);
	/* With DEEP: reads the parts that are not on this disk, to verify them. Can be NULL. */
	struct remote_reader *reader;
	/*
	 * With REPAIR: readers of copies, in the order in which they are asked. They bring back what is damaged, missing or cut
	 * off here. If there is a checksum here, the bytes must match it; if not, the copy must have the same bytes before them.
	 * Damage inside sealed parts is found only with DEEP. If a reader cannot say whether it has the bytes, the repair ends
	 * before anything is cut.
	 */
	struct remote_reader *const *copies;
	size_t copy_count;
	void *arg;
	/*
	 * How many of COPIES, from the first one on, verify what they read. Only these are asked for bytes of which no checksum is
	 * left here, and for bytes behind the end of a segment.
	 */
	size_t copies_verified;
	/* Returns how many bytes of SEGMENT were durable here before; 0: unknown. Can be NULL. */
	uint64_t (*known)(void *arg, const struct uuid *segment);
	/*
	 * With REPAIR: returns the first byte of SEGMENT that only the cloud had, and that it has lost; UINT64_MAX: none. The segment
	 * then ends before that byte, unless a copy has it. Can be NULL.
	 */
	uint64_t (*gone)(void *arg, const struct uuid *segment);
	/*
	 * With REPAIR: called if SEGMENT now ends at LENGTH, though KNOWN had returned more. CREATED_NS is when it was created. Can
	 * be NULL.
	 */
	void (*lost)(void *arg, const struct uuid *segment, uint64_t length, uint64_t created_ns);
};

struct engine_fsck_result {
	uint64_t segments, parts, frames, roots, bytes_verified;
	/* What is not on this disk, which is no problem. */
	uint64_t parts_remote, bytes_remote, segments_remote;
	uint64_t bytes_unverified; /* with DEEP: the part of bytes_remote that could not be verified */
	uint64_t problems;
	uint64_t fixed;         /* problems that were repaired */
	uint64_t pages_damaged; /* problems that a copy can repair: up to 64 KiB of a sealed part each */
	uint64_t unmended; /* problems that stay after the repair, though no later check can find them */
	uint64_t roots_short; /* problems: roots that need bytes which are missing at the end of a segment */
	uint64_t torn_bytes; /* bytes that a crash has left and nobody was told of, which is no problem */
};

/*
 * Checks the store on DISK, and repairs it with REPAIR. Returns 0 also if there are problems.
 * -EBUSY a daemon has the store, and REPAIR is set. -ENOENT there is no store. -EAGAIN a copy that may have missing bytes cannot
 * be read now: nothing was cut, and no root was dropped.
 */
PROTOFS_API MUST_CHECK int engine_fsck(struct disk *disk, const struct engine_fsck_options *options,
				       struct engine_fsck_result *ret, struct reterr *err);

/*
 * Whether the store on DISK was copied or moved here. If it is also damaged, it was probably copied while it was in use.
 */
PROTOFS_API bool engine_was_moved(struct disk *disk);

#endif
