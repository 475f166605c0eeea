/*
 * protofs-engine: a log of immutable atoms with one root pointer.
 *
 * A store holds segments: append-only byte streams named by UUID, each stored as a series of files
 * (parts). An atom is the payload of one frame in a segment; a root is a published pointer to an
 * atom. Offsets and sizes are in bytes, times in nanoseconds since the Unix epoch.
 *
 * Threads: all functions are thread-safe and may block on the disk; engine_close must be the last
 * call. Callbacks run without locks held, unless stated otherwise.
 *
 * Errors are -errno, with details in ERR, which may be nullptr. Any function can return -ENOMEM and:
 *   -EIO      I/O error: the data is not durable, or cannot be read
 *   -EBADMSG  checksum mismatch; corrupt bytes are never returned
 *   -EROFS    the engine is read-only, by request or after a failure (see engine_stats)
 *   -ENOSPC   the disk or a quota is full, and nothing changed. If a commit fails this way,
 *             its bytes stay in memory and become durable once space is available
 *
 * Ownership: results are copies. A struct engine_segment belongs to the engine and stays valid
 * until engine_close, even after the segment is removed.
 *
 * ABI: zero-initialize input structs. Later versions add fields only in the space named `reserved`.
 */
#ifndef PROTOFS_ENGINE_ENGINE_H
#define PROTOFS_ENGINE_ENGINE_H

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
struct segment_ranges;

/* ---- Frame formats -------------------------------------------------------------------------- */

enum {
	ENGINE_FORMAT_RAW = 0,
	ENGINE_FORMAT_JSON = 1,
	ENGINE_FORMAT_MSGPACK = 2,
	ENGINE_FORMAT_OURS_MIN = 0x80,   /* 0x80 and up are reserved for protofs */
	ENGINE_FORMAT_SMALL_FILE = 0x87, /* an auxiliary file in space/ */
};

enum {
	ENGINE_FRAME_HEADER_SIZE = 9, /* u64 payload size, u8 format */
	/* The checksum chunk: reads are verified in this unit, so aligned reads are fastest. */
	ENGINE_PAGE_SIZE = 64 << 10,
	ENGINE_ROOT_PAYLOAD_MAX = 512,
	ENGINE_ROOT_BARRIER_MAX = 16,
};

#define ENGINE_FRAME_PAYLOAD_MAX ((uint64_t)64 << 30) /* a larger size means corruption */
#define ENGINE_FOREIGN_LENGTH_MAX ((uint64_t)64 << 30)
#define ENGINE_SUM_SIZE ((uint64_t)1 << 20) /* bytes covered by one engine_sum */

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
	 * Optional. Called with the directory locked, before the store exists, to write files that
	 * it needs from the start. engine_format returns its error.
	 */
	int (*prepare)(void *arg, struct reterr *err);
	void *arg;
	uint64_t reserved[16];
};

/*
 * Makes an empty store on DISK, whose tree must be empty but for a "lock" file.
 * -EEXIST it holds a store; -ENOTEMPTY it holds other files; -EINVAL a bad block size.
 */
[[nodiscard]] PROTOFS_API int engine_format(struct disk *disk,
					    const struct engine_format_options *options,
					    struct reterr *err);

/* The store's role in a cluster (docs/internals/replication.md). */
enum engine_member {
	ENGINE_ALONE, /* not in a cluster */
	/*
	 * The leader. Segments that predate this open accept no appends: other members may hold
	 * more of them, and an offset must never have two contents.
	 */
	ENGINE_WRITER,
	/* Only the engine_copy functions modify the store; all other writes return -EROFS. */
	ENGINE_FOLLOWER,
};

struct engine_options {
	const struct clock *clock;  /* borrowed; nullptr is the system's */
	bool read_only;             /* writes nothing; recovery happens in memory */
	bool strict_root;           /* reject a root whose atom is incomplete (-ENODATA) */
	uint64_t flush_interval_ms; /* period of the background commit; 0 is 1000 */
	uint64_t segment_size_max;  /* engine_append rolls over at this size; 0 is 1 GiB */
	uint64_t idle_seal_ms;      /* seal idle parts after this; 0 is 1 min (follower: 1 h) */
	uint64_t cache_size_max;    /* of the cache of verified chunks; 0 is 8 MiB */
	/*
	 * Limit on engine_disk_used, or 0. At the limit, appends return -ENOSPC until parts are
	 * evicted.
	 */
	uint64_t disk_max;
	/*
	 * Called by an append that exceeds disk_max. Waits for eviction and returns 0, or -ENOSPC
	 * if no space will be freed soon. nullptr: always -ENOSPC.
	 */
	int (*wait_for_room)(void *arg);
	void *room_arg;
	/*
	 * Optional; any thread. Called once per event that is returned to no caller: a failed
	 * background write or commit, a switch to read-only, a repair.
	 */
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;
	/*
	 * Fetches bytes that are not local. Borrowed until engine_close. If nullptr, such reads fail
	 * with -EIO.
	 */
	struct remote_reader *reader;
	/*
	 * The caller knows which bytes were durable before the crash, and will call
	 * engine_restore_tail for each segment, then engine_tails_restored. Until then, segments
	 * that the crash left empty are kept.
	 */
	bool witnesses;
	/* With WITNESSES: report unrecoverable bytes and continue, instead of turning read-only. */
	bool repair;
	/*
	 * Makes a copied store or a clone writable. Both are otherwise read-only, since the
	 * original may still be in use.
	 */
	bool take_over;
	enum engine_member member;
	/* Optional, borrowed. Fetches corrupt ranges from other members; tried before READER. */
	struct remote_reader *others;
	uint64_t reserved[32];
};

/*
 * Opens and recovers the store on DISK, which is borrowed until engine_close. OPTIONS may be nullptr.
 * -EBUSY   another process holds the store (ERR names the pid)
 * -ENOENT  DISK holds no store
 * -ENOTSUP a newer format
 * -EBADMSG the superblock is corrupt. Other corruption opens the engine read-only, and
 *          engine_stats reports the segment, offset and cause
 */
[[nodiscard]] PROTOFS_API int engine_open(struct disk *disk, const struct engine_options *options,
					  struct reterr *err, struct engine **ret);

/*
 * Commits, seals all open parts and frees E (accepts nullptr), even on failure. Returns the first
 * error; ERR says what is not durable. No other call may be running.
 */
PROTOFS_API int engine_close(struct engine *e, struct reterr *err);

/* Frees E (accepts nullptr) without writing, leaving the store as a crash would. */
PROTOFS_API void engine_abandon(struct engine *e);

/* ---- Segments ------------------------------------------------------------------------------- */

enum engine_class {
	ENGINE_CLASS_LOG = 0,      /* engine_append: atoms */
	ENGINE_CLASS_META = 1,     /* engine_append: auxiliary files */
	ENGINE_CLASS_FOREIGN = 2,  /* client segment: appended to as a raw byte stream */
	ENGINE_CLASS_RESTORED = 3, /* imported; read-only */
	/* Managed by the file tree (engine_segment_begin). Manifests use 4 for another purpose. */
	ENGINE_CLASS_TREE_LOG = 5,
	ENGINE_CLASS_TREE_DATA = 6,
	ENGINE_CLASS_TREE_RUN = 7,
};

static inline bool engine_class_is_tree(enum engine_class class)
{
	return class >= ENGINE_CLASS_TREE_LOG && class <= ENGINE_CLASS_TREE_RUN;
}

enum engine_segment_state {
	ENGINE_SEGMENT_VOLATILE, /* empty and only in memory; dropped at close */
	ENGINE_SEGMENT_OPEN,     /* its last part is open */
	ENGINE_SEGMENT_SEALED,   /* all parts are sealed; a client segment may add one */
	ENGINE_SEGMENT_DAMAGED,  /* read-only; what still verifies can be read */
	ENGINE_SEGMENT_REMOVED,
};

struct engine_segment_info {
	struct uuid uuid;
	uint32_t number; /* 1..2^25-1; stable while open, persistent from the first byte */
	uint32_t node;   /* id of the member that created it */
	uint32_t epoch;
	enum engine_class class;
	enum engine_segment_state state;
	uint64_t length;     /* including bytes that are not durable yet */
	uint64_t durable;    /* length of the locally durable prefix */
	uint64_t sealed;     /* length of the prefix in sealed parts */
	uint64_t frames_end; /* all frames before it are complete */
	uint64_t physical;   /* disk space used by its parts */
	uint64_t created_ns;
	uint64_t modified_ns; /* of the last append */
	uint64_t born_root;   /* seq of the newest root at the first append, or 0 */
	bool frames_bad;      /* invalid header at frames_end: later atoms cannot be found */
	bool final;           /* sealed and immutable */
	/*
	 * Came with a clone, or lost its tables after eviction: immutable, and counted as durable.
	 * frames_end equals length. Its bytes may have been downloaded: see REMOTE.
	 */
	bool inherited;
	uint64_t remote; /* bytes that are not local */
	bool asks;       /* has local corruption, so some reads go to the remote */
	/* May hold auxiliary files, which every mount reads; its parts are evicted last. */
	bool small_files;
	unsigned writers; /* engine_writer_add */
	uint64_t reserved[8];
};

/*
 * nullptr if there is none, or if it was removed. A segment that `protofs gc` has compacted is found too.
 * It is read-only, its freed atoms give -ENOENT, and engine_segment_next lists the remnant that stores it.
 */
PROTOFS_API struct engine_segment *engine_segment_find(struct engine *e, const struct uuid *uuid);
/* Finds only a segment that stores its own bytes, for code that copies, evicts or repairs them. */
struct engine_segment *engine_segment_find_stored(struct engine *e, const struct uuid *uuid);
PROTOFS_API struct engine_segment *engine_segment_at(struct engine *e, uint32_t number);
/* The next segment after number AFTER that was not removed. Begin with 0. nullptr at the end. */
PROTOFS_API struct engine_segment *engine_segment_next(struct engine *e, uint32_t after);
/* Whether a locally corrupt range was read from another member since the open. */
bool engine_has_asked_others(const struct engine *e);
/* Whether a lost tail was restored since the open. Later writes to that segment are lost. */
bool engine_has_restored_tail(const struct engine *e);
/* The highest segment number in use since the open. */
uint32_t engine_number_last(const struct engine *e);
/* Numbers new segments above LAST, which the caller kept from an earlier open. */
void engine_skip_numbers(struct engine *e, uint32_t last);
PROTOFS_API void engine_segment_info(struct engine *e, struct engine_segment *segment,
				     struct engine_segment_info *ret);
/* When a non-empty segment was last added or removed, or 0. Lock-free. */
PROTOFS_API uint64_t engine_segments_changed_ns(const struct engine *e);
/* Counts removals since the open; a retired segment counts again when it is deleted. Lock-free. */
PROTOFS_API uint64_t engine_segments_removed(const struct engine *e);
/* Number and UUID of SEGMENT. These take no lock. */
PROTOFS_API uint32_t engine_segment_number(const struct engine_segment *segment);
PROTOFS_API const struct uuid *engine_segment_uuid(const struct engine_segment *segment);

/*
 * Registers a client segment, in memory only until its first byte. On a follower, the bytes arrive
 * by replication. -EEXIST the UUID is taken (RET is that segment); -EMFILE beyond 2^25 segments.
 */
[[nodiscard]] PROTOFS_API int engine_segment_create(struct engine *e, const struct uuid *uuid,
						    struct engine_segment **ret);

/* Overrides modified_ns until the next append, for copies that preserve times. */
PROTOFS_API void engine_segment_set_time(struct engine *e, struct engine_segment *segment,
					 uint64_t time_ns);

/* Drops SEGMENT if it is empty. */
PROTOFS_API void engine_segment_forget(struct engine *e, struct engine_segment *segment);

/*
 * Counts the open files that may append to SEGMENT. While there is one, an idle part is not sealed.
 * Appending does not require it.
 */
PROTOFS_API void engine_writer_add(struct engine *e, struct engine_segment *segment);
PROTOFS_API void engine_writer_drop(struct engine *e, struct engine_segment *segment);

/*
 * Appends to a client segment; RET_OFFSET (may be nullptr) receives the position. The bytes are
 * readable at once, and durable after engine_commit or flush_interval_ms. Up to 1 MiB is atomic. A
 * larger append must be a single iovec and may fail partway: check the segment's length.
 * -EFBIG beyond 64 GiB; -EROFS if engine_segment_check fails.
 */
[[nodiscard]] PROTOFS_API int engine_segment_append(struct engine *e,
						    struct engine_segment *segment,
						    const struct iovec *iov, int iov_count,
						    uint64_t *ret_offset);
/* The same at OFFSET. -ESTALE the segment does not end there. */
[[nodiscard]] PROTOFS_API int engine_segment_append_at(struct engine *e,
						       struct engine_segment *segment,
						       uint64_t offset, const struct iovec *iov,
						       int iov_count);

/*
 * Returns 0 if SEGMENT accepts client appends, given a writable store; otherwise -EROFS with the
 * reason in ERR. Does no I/O.
 */
[[nodiscard]] PROTOFS_API int engine_segment_check(struct engine *e, struct engine_segment *segment,
						   struct reterr *err);

/*
 * Removes a segment durably; later reads return -ENOENT. The caller guarantees that no root needs
 * it. -EBUSY it has writers. -ENOSPC not removed. -EIO the outcome is unknown, and the store is
 * read-only until the next open.
 */
[[nodiscard]] PROTOFS_API int engine_segment_remove(struct engine *e,
						    struct engine_segment *segment);
/*
 * The same, but -EPERM if a root was published after the segment's first byte, or is dangling. No
 * root that points into the segment is published meanwhile.
 */
[[nodiscard]] PROTOFS_API int engine_segment_remove_unneeded(struct engine *e,
							     struct engine_segment *segment);

/*
 * The same for a garbage collector. New roots wait from before the call of REACHED until the
 * removal has ended. REACHED returns 1 if a published root needs SEGMENT, 0, or an error.
 * Returns 1 and removes nothing if the segment is reached, has writers, has grown beyond LENGTH,
 * or is gone.
 */
typedef int engine_reached_fn(void *arg, const struct engine_segment *segment);
[[nodiscard]] int engine_segment_remove_unreached(struct engine *e, struct engine_segment *segment,
						  uint64_t length, engine_reached_fn *reached,
						  void *arg);

/*
 * Reads and verifies a range. RET is less than SIZE only at the end of the segment.
 * -ENOENT   the segment was removed
 * -EBADMSG  checksum mismatch
 * -EIO      read error, remote bytes without a reader, or a segment truncated by corruption
 * -ETIMEDOUT, -EACCES, -ECANCELED  from the remote reader
 * ENGINE_READ_DISK in FLAGS bypasses the engine's memory.
 */
enum { ENGINE_READ_DISK = 1 };
[[nodiscard]] PROTOFS_API int engine_read(struct engine *e, struct engine_segment *segment,
					  void *data, size_t size, uint64_t offset, unsigned flags,
					  size_t *ret, struct reterr *err);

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
[[nodiscard]] PROTOFS_API int engine_sums(struct engine *e, struct engine_segment *segment,
					  uint64_t from, uint64_t length, struct engine_sum *sums,
					  size_t count, size_t *ret);

/*
 * Seals the open part of SEGMENT, or of all segments (nullptr). Waits for the disk.
 * -EROFS the store was read-only when it was opened.
 */
[[nodiscard]] PROTOFS_API int engine_seal(struct engine *e, struct engine_segment *segment,
					  struct reterr *err);

/* ---- Atoms ---------------------------------------------------------------------------------- */

/*
 * Appends one atom to the current segment of CLASS (LOG or META). RET is its pointer. The atom is not durable yet.
 * -EINVAL the format is neither 0-2 nor 0x80 and up; -EFBIG larger than ENGINE_FRAME_PAYLOAD_MAX.
 */
[[nodiscard]] PROTOFS_API int engine_append(struct engine *e, enum engine_class class,
					    uint8_t format, const struct iovec *iov, int iov_count,
					    struct engine_pointer *ret);

/*
 * Starts a segment of the file tree under a new UUID, in memory only until its first atom. It
 * accepts atoms until engine_segment_end or engine_close. Publishing a root does not commit it.
 * -EEXIST; -EMFILE; -EINVAL not a tree class.
 */
[[nodiscard]] PROTOFS_API int engine_segment_begin(struct engine *e, enum engine_class class,
						   const struct uuid *uuid,
						   struct engine_segment **ret);
/* Appends a frame of at most 1 MiB; RET is its offset. -ESTALE the segment has ended. */
[[nodiscard]] PROTOFS_API int engine_segment_atom(struct engine *e, struct engine_segment *segment,
						  uint8_t format, const struct iovec *iov,
						  int iov_count, uint64_t *ret);
PROTOFS_API void engine_segment_end(struct engine *e, struct engine_segment *segment);
/* Like engine_segment_atom, for a frame that leads to free space: it may use the reserve file. */
[[nodiscard]] int engine_reserve_atom(struct engine *e, struct engine_segment *segment,
				      uint8_t format, const struct iovec *iov, int iov_count,
				      uint64_t *ret);
typedef int engine_atom_fn(struct engine *e, struct engine_segment *segment, uint8_t format,
			   const struct iovec *iov, int iov_count, uint64_t *ret);
/* Resizes the reserve file, as far as space allows. It keeps at least 8 MiB. */
void engine_reserve_set(struct engine *e, uint64_t size);
/* The bytes of the disk that would be free without the reserve file. */
uint64_t engine_disk_with_reserve(struct engine *e);
/* The free and total bytes of the disk, as in engine_stats but in constant time. */
uint64_t engine_disk_available(struct engine *e, uint64_t *ret_total);

/*
 * Like engine_append, with a streamed payload. READ, called without locks, fills DATA with exactly
 * SIZE bytes from the payload's OFFSET. If READ fails, its error is returned, the segment is ended,
 * and the atom never becomes visible.
 */
typedef int engine_source_fn(void *arg, void *data, size_t size, uint64_t offset);
[[nodiscard]] PROTOFS_API int engine_append_from(struct engine *e, enum engine_class class,
						 uint8_t format, uint64_t size,
						 engine_source_fn *read, void *arg,
						 struct engine_pointer *ret);

/* Makes the next append to CLASS start a new segment, unless the current one is empty. No I/O. */
PROTOFS_API void engine_roll(struct engine *e, enum engine_class class);

struct engine_frame {
	uint64_t offset; /* of its header */
	uint64_t size;   /* of its payload, which begins at offset + ENGINE_FRAME_HEADER_SIZE */
	uint8_t format;
};

/*
 * Finds the frame at exactly OFFSET. -ENOENT no complete frame starts there; -EBADMSG corrupt; -EIO
 * corruption truncated the segment before it. For an inherited segment, this and engine_frames may
 * return the remote reader's errors.
 */
[[nodiscard]] PROTOFS_API int engine_frame_at(struct engine *e, struct engine_segment *segment,
					      uint64_t offset, struct engine_frame *ret);

/*
 * Lists up to COUNT complete frames at or after FROM, in order; RET is 0 at the end. Continue from
 * the last offset + 1. The format is left unset, since it would cost a read.
 */
[[nodiscard]] PROTOFS_API int engine_frames(struct engine *e, struct engine_segment *segment,
					    uint64_t from, struct engine_frame *frames,
					    size_t count, size_t *ret);

/* ---- Commit --------------------------------------------------------------------------------- */

struct engine_position {
	struct engine_segment *segment;
	uint64_t length; /* prefix to make durable; UINT64_MAX: all appended so far */
};

/*
 * Waits until all positions are durable; concurrent callers share flushes (group commit). -EIO they
 * are not, and may never be. -EINVAL a length exceeds its segment.
 */
[[nodiscard]] PROTOFS_API int engine_commit(struct engine *e,
					    const struct engine_position *positions, size_t count,
					    struct reterr *err);

/* The same locally, without the durability barrier (engine_set_keeper). */
[[nodiscard]] PROTOFS_API int engine_commit_here(struct engine *e,
						 const struct engine_position *positions,
						 size_t count, struct reterr *err);

/* Commits everything that was appended so far. */
[[nodiscard]] PROTOFS_API int engine_sync(struct engine *e, struct reterr *err);
/* The same locally, without the durability barrier. */
[[nodiscard]] PROTOFS_API int engine_sync_here(struct engine *e, struct reterr *err);

/*
 * Interruptible variants; CALLER may be nullptr. To interrupt the wait at the durability barrier, mark
 * CALLER as gone and call engine_caller_left from any thread. The commit returns -EINTR: the bytes
 * are durable locally, and their remote state is unknown.
 */
struct remote_caller;
[[nodiscard]] PROTOFS_API int engine_commit_for(struct engine *e,
						const struct engine_position *positions,
						size_t count, const struct remote_caller *caller,
						struct reterr *err);
[[nodiscard]] PROTOFS_API int engine_sync_for(struct engine *e, const struct remote_caller *caller,
					      struct reterr *err);
PROTOFS_API void engine_caller_left(struct engine *e);

/* ---- Roots ---------------------------------------------------------------------------------- */

struct engine_root {
	uint64_t seq; /* from 1, dense, never reused; 0 for a dangling root */
	struct engine_pointer pointer;
	uint64_t time_ns; /* of publication; monotonic across roots */
	uint32_t node;
	uint32_t payload_size;
	uint8_t payload[ENGINE_ROOT_PAYLOAD_MAX]; /* the publisher's own bytes, kept verbatim */
};

/*
 * Publishes POINTER by compare-and-swap. EXPECTED is the newest root's seq, 0 for none, or
 * ENGINE_ROOT_EXPECT_ANY. All earlier appends are durable before the root becomes visible.
 * 0         published; RET (may be nullptr) is the new root
 * 1         the atom is incomplete: the root is held as *dangling* until the atom arrives
 * -ESTALE   the comparison failed; RET is the newest root
 * -ENODATA  the atom is incomplete, and strict_root is set
 * -EINVAL   no valid frame at POINTER, or PAYLOAD is too large
 * -EROFS, -ECANCELED, -EINTR  the durability barrier failed. RET has seq 0 unless the root was
 *           published locally. Zero RET first: a read-only engine does not set it
 */
[[nodiscard]] PROTOFS_API int engine_root_publish(struct engine *e, uint64_t expected,
						  const struct engine_pointer *pointer,
						  const void *payload, size_t payload_size,
						  struct engine_root *ret, struct reterr *err);
/* The same for CALLER; see engine_commit_for. */
[[nodiscard]] PROTOFS_API int engine_root_publish_for(struct engine *e, uint64_t expected,
						      const struct engine_pointer *pointer,
						      const void *payload, size_t payload_size,
						      struct engine_root *ret,
						      const struct remote_caller *caller,
						      struct reterr *err);
#define ENGINE_ROOT_EXPECT_ANY UINT64_MAX

/* The newest root. -ENOENT none; -EIO unreadable (an older root is not substituted). */
[[nodiscard]] PROTOFS_API int engine_root_current(struct engine *e, struct engine_root *ret);
/* The root that waits for its atom. -ENOENT there is none. */
[[nodiscard]] PROTOFS_API int engine_root_dangling(struct engine *e, struct engine_root *ret);
/* Publishes the dangling root now, not in the background, if it is complete. Reports failure. */
PROTOFS_API void engine_root_try_dangling(struct engine *e);
/*
 * Call when no process can complete the atom at POINTER any more. A dangling root with that pointer
 * is published if complete, and otherwise dropped and reported.
 */
PROTOFS_API void engine_root_drop_dangling(struct engine *e, const struct engine_pointer *pointer);
/*
 * The root SEQ. -ENOENT there never was one, or it was pruned. For an old root that came with a
 * clone, this and engine_root_since may return the remote reader's errors.
 */
[[nodiscard]] PROTOFS_API int engine_root_get(struct engine *e, uint64_t seq,
					      struct engine_root *ret);
/* The oldest and the newest kept seq; both 0 if there is none. */
PROTOFS_API void engine_root_range(struct engine *e, uint64_t *ret_first, uint64_t *ret_last);
/* The oldest kept root published at or after TIME_NS. -ENOENT. */
[[nodiscard]] PROTOFS_API int engine_root_since(struct engine *e, uint64_t time_ns,
						struct engine_root *ret);

/*
 * Drops every root below KEEP_FROM, never the newest. With DRY_RUN only counts. RET_DROPPED may be
 * nullptr.
 */
[[nodiscard]] PROTOFS_API int engine_root_prune(struct engine *e, uint64_t keep_from, bool dry_run,
						uint64_t *ret_dropped, struct reterr *err);

/* ---- Recovery points ------------------------------------------------------------------------ */

/*
 * A recovery point is a root and a set of (segment, durable length) that mount to a whole state,
 * like a Version of LevelDB. Anything that copies a store copies a point, which pins its segments.
 *
 * Removing a pinned segment *retires* it. The removal is durable, and lookups and later points lack
 * the segment, but it stays readable until no point contains it. Points do not survive the engine.
 */
struct engine_point {
	uint64_t number;         /* from 1 at each open */
	uint64_t time_ns;        /* the point has all that was durable at this time */
	uint32_t last;           /* segments with higher numbers were created later */
	struct engine_root root; /* seq 0: none */
	bool root_unreadable;    /* there is one, but it is corrupt */
};

enum engine_pin {
	ENGINE_PIN_BREAKABLE, /* broken when the disk runs short */
	/*
	 * Writers wait for it instead. Taken in constant time, because commits may wait for the
	 * uploader: lengths are not frozen, but read on each lookup.
	 */
	ENGINE_PIN_UPLOAD,
};

/* Takes and pins a point, without I/O. */
[[nodiscard]] int engine_point_take(struct engine *e, enum engine_pin pin,
				    struct engine_point **ret);
/* Frees the point (accepts nullptr) and deletes what only it pinned. Allowed after engine_close. */
void engine_point_release(struct engine_point *handle);
/*
 * Whether the pin is lost: to a full disk, to the reuse of a retired UUID, or to engine_close. Ask
 * after listing the point, and after a failed read.
 */
bool engine_point_is_broken(const struct engine_point *handle);
/* The point's non-empty segments: the first above number AFTER, by number, and by UUID. */
bool engine_point_next(const struct engine_point *handle, uint32_t after,
		       struct engine_position *ret);
bool engine_point_at(const struct engine_point *handle, uint32_t number,
		     struct engine_position *ret);
bool engine_point_find(const struct engine_point *handle, const struct uuid *uuid,
		       struct engine_position *ret);
/* Like engine_segment_find_stored, including retired segments. */
struct engine_segment *engine_segment_find_readable(struct engine *e, const struct uuid *uuid);

/* Disk space used by retired segments. */
uint64_t engine_pinned_size(struct engine *e);
/*
 * Frees some of that space for a caller that needs it: breaks the oldest pins or, if that would not
 * help, waits up to WAIT_MS for the uploader. Returns 1 if segments were deleted, 0 if no space is
 * pinned, or -EAGAIN if the uploader still needs it.
 */
[[nodiscard]] int engine_pins_reclaim(struct engine *e, uint64_t wait_ms);

/* ---- Replication to a follower -------------------------------------------------------------- */

/*
 * The identity of a replicated segment. The engine_copy functions need ENGINE_FOLLOWER (-EINVAL),
 * and one caller at a time.
 */
struct engine_copied {
	struct uuid uuid;
	enum engine_class class;
	bool fileless; /* see engine_segment_fileless */
	uint32_t node;
	uint64_t created_ns;
	uint64_t reserved[4];
};

/*
 * Appends SIZE bytes at OFFSET, creating the segment if needed. They are readable at once, and
 * durable after engine_sync_here. May fail partway: check the segment's length.
 * -ESTALE the local segment does not end at OFFSET, or is a different one with the same UUID.
 */
[[nodiscard]] PROTOFS_API int engine_copy_append(struct engine *e,
						 const struct engine_copied *segment,
						 const void *data, size_t size, uint64_t offset,
						 struct reterr *err);
/* As engine_segment_remove. 0 also if there is no such segment. */
[[nodiscard]] PROTOFS_API int engine_copy_remove(struct engine *e, const struct uuid *segment,
						 struct reterr *err);
/*
 * Commits all replicated bytes, then publishes ROOT unchanged. Unless the store has no root, its
 * seq must follow the newest (-EINVAL). -ENODATA its atom has not been replicated.
 */
[[nodiscard]] PROTOFS_API int engine_copy_root(struct engine *e, const struct engine_root *root,
					       struct reterr *err);
/* Truncates the root log after SEQ (0: entirely), atomically and durably. */
[[nodiscard]] PROTOFS_API int engine_copy_cut_roots(struct engine *e, uint64_t seq,
						    struct reterr *err);

/* ---- Upload, eviction and clones ------------------------------------------------------------ */

/*
 * Installs a durability barrier (borrowed until engine_close; nullptr removes it): commits and
 * publications also wait for the remote. A publication commits the bytes locally, then remotely,
 * then the root locally, then remotely. After -EROFS or -ECANCELED the data is only locally
 * durable.
 */
PROTOFS_API void engine_set_keeper(struct engine *e, struct remote_keeper *keeper);

/*
 * FN is called from any thread soon after a commit, a publication, or a segment's creation or
 * removal; it must not block. nullptr unregisters it and waits for running calls.
 */
typedef void engine_changed_fn(void *arg);
PROTOFS_API void engine_listen(struct engine *e, engine_changed_fn *fn, void *arg);
/* The same for a given listener slot. engine_listen uses ENGINE_LISTENER_CLOUD. */
enum engine_listener { ENGINE_LISTENER_CLOUD, ENGINE_LISTENER_CLUSTER, ENGINE_LISTENERS };
PROTOFS_API void engine_listen_as(struct engine *e, enum engine_listener who, engine_changed_fn *fn,
				  void *arg);

/*
 * Makes the engine permanently read-only, because another store took over its remote. REASON is
 * shown to users. Earlier appends still become locally durable.
 */
PROTOFS_API void engine_fence(struct engine *e, const struct reterr *reason);

/*
 * The upload journal: a log of opaque records. One caller at a time.
 * LOAD calls FN for each record in order, and stops at its first error. A torn last record is
 * skipped. An empty record marks a gap left by a repair.
 * APPEND is durable on return. REPLACE replaces all records, atomically and durably.
 * -EBADMSG the journal is corrupt; -EFBIG a record exceeds ENGINE_JOURNAL_RECORD_MAX.
 */
#define ENGINE_JOURNAL_RECORD_MAX ((size_t)8 << 20)
typedef int engine_journal_fn(void *arg, const void *record, size_t size);
[[nodiscard]] PROTOFS_API int engine_journal_load(struct engine *e, engine_journal_fn *fn,
						  void *arg, struct reterr *err);
[[nodiscard]] PROTOFS_API int engine_journal_append(struct engine *e, const void *record,
						    size_t size, struct reterr *err);
[[nodiscard]] PROTOFS_API int engine_journal_replace(struct engine *e, const void *const *records,
						     const size_t *sizes, size_t count,
						     struct reterr *err);

/* A candidate for eviction. */
struct engine_part {
	struct engine_segment *segment;
	uint64_t start, end;
	uint64_t away;    /* bytes below this offset can be evicted */
	uint64_t size;    /* how much disk space that frees */
	uint64_t used_ns; /* last read since the open, or else when it was sealed */
};

/*
 * Fills PARTS with up to COUNT candidates in LRU order, and returns their number. Parts with
 * auxiliary files come last (used_ns is UINT64_MAX), since every mount reads them.
 */
PROTOFS_API size_t engine_parts(struct engine *e, struct engine_part *parts, size_t count);
/* Disk space used by parts, tables, indexes and logs. */
PROTOFS_API uint64_t engine_disk_used(struct engine *e);

/* Records durably that the imported SEGMENT need not be scanned for auxiliary files. */
[[nodiscard]] PROTOFS_API int engine_segment_fileless(struct engine *e,
						      struct engine_segment *segment,
						      struct reterr *err);

/*
 * Evicts the bytes below AWAY of the sealed part at START. The caller guarantees that the remote
 * has them. Checksums and index stay local, to verify later fetches.
 * -ENOENT no such local part; -EBUSY resident, not sealed, or a growing segment needs its last MiB.
 */
[[nodiscard]] PROTOFS_API int engine_evict(struct engine *e, struct engine_segment *segment,
					   uint64_t start, uint64_t away, struct reterr *err);
/* Seals large open parts to make them evictable. Returns the first error. */
[[nodiscard]] PROTOFS_API int engine_seal_large(struct engine *e, struct reterr *err);

/*
 * Declares, before any append, that LENGTH bytes of segment UUID were once durable here. Lost bytes
 * are fetched through the reader, committed and reported.
 * 0        the bytes are present, or the segment is removed or inherited
 * -EBADMSG the remote lacks the rest, or has diverged
 * -EROFS   the engine was already read-only; the segment is DAMAGED if bytes are missing
 * Other errors are transient. Any error makes the engine read-only, unless engine_options.repair is
 * set; ERR and engine_stats give the reason.
 */
[[nodiscard]] PROTOFS_API int engine_restore_tail(struct engine *e, const struct uuid *uuid,
						  uint64_t length, struct reterr *err);
/*
 * Declares that ROOT was once published here. If it was lost but its atom survives, it is
 * republished and reported, and missing predecessors are marked lost. Returns 0 even if it cannot
 * be republished. An error makes the engine read-only.
 */
[[nodiscard]] PROTOFS_API int engine_restore_root(struct engine *e, const struct engine_root *root,
						  struct reterr *err);
/* Ends the phase of engine_options.witnesses: a writable engine removes empty segments. */
[[nodiscard]] PROTOFS_API int engine_tails_restored(struct engine *e, struct reterr *err);

/*
 * Durably adds to a clone an immutable segment whose LENGTH bytes are all remote. -EEXIST, -EINVAL.
 */
struct engine_inherited {
	struct uuid uuid;
	enum engine_class class;
	bool fileless; /* see engine_segment_fileless */
	uint64_t length;
	uint32_t node, epoch;
	union {
		uint64_t reserved[4];
		struct {
			uint64_t created_ns;  /* 0: now */
			uint64_t modified_ns; /* 0: now */
		};
	};
};
[[nodiscard]] PROTOFS_API int engine_inherit(struct engine *e,
					     const struct engine_inherited *inherited,
					     struct reterr *err);

/*
 * Turns a store of inherited segments into a clone, which opens read-only until take_over. ROOT
 * (may be nullptr) becomes its newest root, unchanged. -ENOTEMPTY the store has roots or segments of
 * its own.
 */
[[nodiscard]] PROTOFS_API int engine_make_clone(struct engine *e, const struct engine_root *root,
						struct reterr *err);

/* ---- Staging: files that are still being written -------------------------------------------- */

/* A scratch file in the store. It is removed at close, or at the next open. Not thread-safe. */
struct engine_stage;
[[nodiscard]] PROTOFS_API int engine_stage_new(struct engine *e, struct engine_stage **ret);
[[nodiscard]] PROTOFS_API int engine_stage_write(struct engine_stage *stage, const void *data,
						 size_t size, uint64_t offset);
[[nodiscard]] PROTOFS_API int engine_stage_read(struct engine_stage *stage, void *data, size_t size,
						uint64_t offset, size_t *ret);
[[nodiscard]] PROTOFS_API int engine_stage_truncate(struct engine_stage *stage, uint64_t size);
PROTOFS_API uint64_t engine_stage_size(const struct engine_stage *stage);
PROTOFS_API void engine_stage_free(struct engine_stage *stage); /* accepts nullptr */

/*
 * Imports STAGE as the durable, sealed, read-only segment UUID. The caller still frees STAGE.
 * -EEXIST; -EFBIG above 64 GiB; -EINVAL empty.
 */
[[nodiscard]] PROTOFS_API int engine_import(struct engine *e, const struct uuid *uuid,
					    struct engine_stage *stage, struct reterr *err);
/*
 * The same for SIZE bytes streamed by READ, as in engine_append_from. If READ fails, no segment is
 * created.
 */
[[nodiscard]] PROTOFS_API int engine_import_from(struct engine *e, const struct uuid *uuid,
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
	bool recovered; /* the last shutdown was unclean */
	bool read_only;
	bool damaged;             /* run `protofs fsck` */
	bool files_first;         /* formatted by a version that has the file tree */
	bool catalogue_damaged;   /* segments may be missing from the list */
	bool clone;               /* a clone that has not taken over */
	bool copied;              /* copied from a store that has uploaded */
	uint64_t bytes_remote;    /* bytes that are not local */
	uint64_t segments_remote; /* segments with such bytes */
	uint64_t parts_evicted;   /* since open */
	char read_only_reason[RETERR_TEXT_SIZE];
	uint64_t roots_dropped;             /* dangling roots dropped since open */
	struct engine_pointer root_dropped; /* the last of them */
	uint64_t disk_max, disk_used;       /* computed only if the option disk_max is set */
	bool disk_max_stops;                /* appends return -ENOSPC because of disk_max */
	uint64_t reserved[64];
};
PROTOFS_API void engine_stats(struct engine *e, struct engine_stats *ret);
/* Returns 0 if programs can write to the store, or -EROFS with the reason in ERR. Does no I/O. */
[[nodiscard]] PROTOFS_API int engine_check_writable(struct engine *e, struct reterr *err);
/* The flush interval in effect: that of the options, or its default. */
uint64_t engine_flush_interval_ms(const struct engine *e);
/* Whether the store is read-only because recovery ran out of space. The next open resumes it. */
bool engine_needs_room(struct engine *e);
/* Whether the last commit or root failed with ENOSPC. The engine retries in the background. */
bool engine_disk_is_full(struct engine *e);

/* ---- Check and repair ----------------------------------------------------------------------- */

struct engine_fsck_options {
	bool deep;   /* read and verify every byte, not only the structures */
	bool repair; /* needs exclusive access; replaced bytes go to lost+found/ */
	/*
	 * With REPAIR: keep the newest root even if its bytes are missing; the remote may have
	 * them.
	 */
	bool keep_root;
	/* Called for each problem. FIXED: it was repaired; with -EIDRM, by forgetting lost bytes. */
	void (*found)(void *arg, const struct reterr *finding, bool fixed);
	/* Optional. Called for each range that is corrupt or missing, and not restored. */
	void (*damaged)(void *arg, const struct uuid *segment, uint64_t from, uint64_t to);
	/* Bytes done and to do. May be nullptr. */
	void (*progress)(void *arg, uint64_t done, uint64_t total);
	/* Optional. With DEEP: fetches evicted parts to verify them. */
	struct remote_reader *reader;
	/*
	 * With REPAIR: sources of corrupt or missing bytes, in order of preference. Fetched bytes
	 * must match the local checksum or, without one, follow an identical prefix. Only DEEP
	 * finds corruption inside sealed parts. If a source is unreachable, the repair stops before
	 * it gives anything up.
	 */
	struct remote_reader *const *copies;
	size_t copy_count;
	void *arg;
	/*
	 * The number of leading COPIES that verify their own data. Only these supply bytes that
	 * have no local checksum, or that extend a segment.
	 */
	size_t copies_verified;
	/* Optional. Returns the length of SEGMENT known to have been durable, or 0. */
	uint64_t (*known)(void *arg, const struct uuid *segment);
	/*
	 * Optional, with REPAIR. Returns the first evicted offset of SEGMENT that the remote has
	 * lost, or UINT64_MAX. From there on, evicted bytes that no copy has become lost.
	 */
	uint64_t (*gone)(void *arg, const struct uuid *segment);
	/* Optional, with REPAIR. Reports that SEGMENT now ends at LENGTH, short of KNOWN. */
	void (*lost)(void *arg, const struct uuid *segment, uint64_t length, uint64_t created_ns);
	union {
		uint64_t reserved[16];
		struct {
			/*
			 * With REPAIR: corrupt chunks of sealed parts and MISSING bytes become lost
			 * for good if no copy has them. A part without a valid table loses its
			 * missing bytes, and its unverified ones get new checksums. Other damage needs
			 * no permission, since the store is read-only until it is given up. Reading
			 * lost bytes fails.
			 */
			bool allow_data_loss;
			/* Optional, with REPAIR. All that the remote has lost; replaces GONE. */
			const struct segment_ranges *missing;
			/*
			 * Optional. The length that SEGMENT must have, if need be with lost bytes.
			 * END_DAMAGED: its end is damaged, so missing bytes are no torn write.
			 */
			uint64_t (*required)(void *arg, const struct uuid *segment,
					     bool end_damaged);
			/* Optional, with REPAIR. Called for bytes that no checksum confirms. */
			void (*unverified)(void *arg, const struct uuid *segment, uint64_t from,
					   uint64_t to);
			/*
			 * Optional, with REPAIR. Called if the catalogue may have lost inherited
			 * segments, which need not have files. Lists the store's segments in the
			 * remote, in an array that the engine frees. An error stops the repair before
			 * it changes anything. Without this, the possible loss counts as UNMENDED.
			 */
			int (*list_remote)(void *arg, struct engine_inherited **ret,
					   size_t *ret_count, struct reterr *err);
			/*
			 * Optional, with REPAIR. Finds a root that the root log has lost, in a copy that also
			 * has its root LATER. -ENOENT there is none; -EALREADY likewise, but a root batch of the
			 * store has it. Any other error stops the repair.
			 */
			int (*find_root)(void *arg, uint64_t seq, const struct engine_root *later,
					 struct engine_root *ret, struct reterr *err);
			/*
			 * Optional, with REPAIR. Returns the next segment that the store has
			 * uploaded, or nullptr. *CURSOR starts as 0. If the catalogue is lost, forgetting
			 * one takes ALLOW_DATA_LOSS, since the uploader would remove it from the remote.
			 * RET_OF_TREE: the file tree manages it, and may have removed it.
			 */
			const struct uuid *(*next_uploaded)(void *arg, size_t *cursor,
							    bool *ret_of_tree);
			/*
			 * How many of the COPIES_VERIFIED are backups, which come first. A backup may
			 * hold an older segment with the same UUID, so it replaces only bytes whose
			 * checksum it matches, and does not extend a sealed segment. It supplies missing
			 * bytes without a checksum only with CONFIRMED or ALLOW_DATA_LOSS.
			 */
			size_t backup_count;
			/* Optional, with BACKUP_COUNT. Like KNOWN, without what only a backup has. */
			uint64_t (*uploaded)(void *arg, const struct uuid *segment);
			/* Optional, likewise. The length of the backup's SEGMENT that the remote's checksum confirms. */
			uint64_t (*confirmed)(void *arg, const struct uuid *segment);
		};
	};
};

struct engine_fsck_result {
	uint64_t segments, parts, frames, roots, bytes_verified;
	/* Evicted or inherited data; not a problem. */
	uint64_t parts_remote, bytes_remote, segments_remote;
	uint64_t bytes_unverified; /* with DEEP: remote bytes that could not be verified */
	uint64_t problems;
	uint64_t fixed;         /* problems that were repaired */
	uint64_t pages_damaged; /* corrupt chunks of sealed parts, repairable from a copy */
	uint64_t unmended;      /* unrepaired problems that a later check cannot detect */
	uint64_t roots_short;   /* roots that need the missing tail of a segment */
	uint64_t torn_bytes;    /* unacknowledged bytes left by a crash; not a problem */
	union {
		uint64_t reserved[16];
		struct {
			/* Open segments of the tree's log whose end came from a copy, which may be behind. */
			uint64_t logs_refilled;
			/*
			 * Segments with a part that has no valid table, and needs a copy or
			 * ALLOW_DATA_LOSS. If there is one, the repair has only restored bytes
			 * from the copies.
			 */
			uint64_t segments_undecided;
		};
	};
};

/*
 * Checks, and optionally repairs, the store on DISK. Returns 0 even if problems are found.
 * -EBUSY REPAIR of a store in use; -ENOENT no store; -EAGAIN a copy that may have missing bytes is
 * unreachable, so nothing was discarded.
 */
[[nodiscard]] PROTOFS_API int engine_fsck(struct disk *disk,
					  const struct engine_fsck_options *options,
					  struct engine_fsck_result *ret, struct reterr *err);

/* Whether the store was copied or moved. If it is also corrupt, it was probably copied in use. */
PROTOFS_API bool engine_was_moved(struct disk *disk);

#endif
