/*
 * What lies beside a sealed part, in sealed/<uuid>/: its table and its index. Both little-endian.
 *
 * <start>.table: the commit table of a sealed part.
 *    0  8    "PFSEALED"
 *    8  u32  version, 1
 *   12  u32  bytes of a page, 65536
 *   16  16   UUID of the segment
 *   32  u64  start of the part in the stream
 *   40  u64  length of the part
 *   48  u32  number of pages: length / page, rounded up
 *   52  u32  number of MiB checksums
 *   56  u64  number of the first MiB with a checksum: those that end in (start, start + length]
 *   64  u64  size of the index
 *   72  16   XXH3-128 of the index
 *   88  u64  offset of the first frame header that ends in the part; it may begin up to 8 bytes before the part
 *   96  u64  offset of the frame header that follows the last of them
 *  104  u64  number of frames: headers that end in the part
 *  112  u32  epoch of the last entry
 *  116  u32  flags; 1: the bytes at the header that follows are no frame
 *  120  8    zero
 *  128  16 * pages     XXH3-128 of each page
 *   ..  16 * MiBs      XXH3-128 of each of those MiB of the segment
 *   ..  16   XXH3-128 of all before
 *
 * <start>.index: the atoms of a part.
 *    0  8    "PFINDEX1"
 *    8  16   UUID of the segment
 *   24  u64  start of the part
 *   32       payload sizes of the frames in order, LEB128
 *   ..  8 * pages  for each page {u32 where its first frame's size begins, from 32 on; u32 that frame's offset - start + 8,
 *            or 0xFFFFFFFF if no frame begins in the page}
 *
 * A table is valid if and only if its last checksum matches, and UUID and start are those of its name;
 * an index if the table's checksum of it matches. The part then has exactly LENGTH bytes, each page with
 * a checksum.
 */
#ifndef PROTOFS_ENGINE_PART_SEALED_H
#define PROTOFS_ENGINE_PART_SEALED_H

#include <stdint.h>

#include "base/hash.h"
#include "base/reterr.h"
#include "base/uuid.h"
#include "engine/disk.h"
#include "engine/part/checksums.h"
#include "engine/part/format.h"
#include "engine/part/frame_sizes.h"

#define SEALED_TABLE_MAGIC "PFSEALED"
#define SEALED_INDEX_MAGIC "PFINDEX1"

constexpr int SEALED_MAGIC_SIZE = 8;
constexpr int SEALED_HEADER_SIZE = 128;
constexpr int SEALED_VERSION = 1;
constexpr int SEALED_FRAMES_BAD = 1;
constexpr int INDEX_HEADER_SIZE = 32;
constexpr int INDEX_ENTRY_SIZE = 8;
/* A frame's header may begin this many bytes before the part in which it ends. */
constexpr int INDEX_BIAS = ENGINE_FRAME_HEADER_SIZE - 1;
constexpr int SEALED_TABLE_SIZE_MAX = 4 << 20;
constexpr uint32_t INDEX_NO_FRAME = UINT32_MAX;

struct sealed_header {
	struct uuid segment;
	uint64_t start;
	uint64_t length;
	uint32_t page_count;
	uint32_t mib_count;
	uint64_t mib_first;
	uint64_t index_size;
	struct hash index_hash;
	uint64_t frames_first;
	uint64_t frames_next;
	uint64_t frame_count;
	uint32_t epoch;
	bool frames_bad;
};

/* The whole table, checked. -ENODATA short; -EBADMSG damaged; -ENOTSUP a newer version. */
[[nodiscard]] int sealed_header_load(const void *table, size_t size, struct sealed_header *ret);

/*
 * The table of the part of SEGMENT at START, checked, and its bytes, malloc'ed. -ENOENT there is none; -EBADMSG it is damaged, or
 * another part's: ERR names the file; -ENOTSUP; the disk's errors.
 */
[[nodiscard]] int sealed_load_table(struct disk *disk, const struct uuid *segment, uint64_t start,
				    struct reterr *err, struct sealed_header *ret,
				    void **ret_table);

/* The length that the table's header states, unverified. */
[[nodiscard]] int sealed_peek_length(struct disk *disk, const struct uuid *segment, uint64_t start,
				     uint64_t *ret);

/* A sealed part, ready to be read. Immutable; any thread. */
struct sealed {
	struct sealed_header header;
	struct disk_file *data;   /* nullptr if not requested, or evicted */
	struct disk_file *marker; /* the eviction marker: holds the bytes from LOCAL_FROM on */
	uint64_t local_from;      /* bytes below it are remote; page-aligned */
	uint64_t missing;         /* bytes cut off the end of DATA; the rest can be read */
	struct disk_file *table;
	struct disk_file *index;
	struct disk_file *blocks; /* see block_sums.h; nullptr without it, or without DATA */
};

/*
 * Opens and verifies table and index, and WITH_DATA also the part or its eviction marker. -ENOENT
 * no table; -EBADMSG corrupt (ERR names the file); -EIO.
 */
[[nodiscard]] int sealed_open(struct disk *disk, const struct uuid *segment, uint64_t start,
			      bool with_data, struct reterr *err, struct sealed **ret);
/* Opens only table and data. The functions for frames cannot be used. */
[[nodiscard]] int sealed_open_unindexed(struct disk *disk, const struct uuid *segment,
					uint64_t start, struct sealed **ret);
/* Opens the same files, with the data, after sealed_open() has returned HEADER. Reads nothing. */
[[nodiscard]] int sealed_reopen(struct disk *disk, const struct sealed_header *header,
				struct sealed **ret);
void sealed_close(struct sealed *sealed); /* accepts nullptr */

[[nodiscard]] int sealed_page_checksum(const struct sealed *sealed, uint64_t page,
				       struct hash *ret);
/* MIB is a number from mib_first on, below mib_first + mib_count. */
[[nodiscard]] int sealed_mib_checksum(const struct sealed *sealed, uint64_t mib, struct hash *ret);

/*
 * The frames whose headers end in the part, from the first at or after stream offset FROM: up to
 * COUNT of them.
 */
[[nodiscard]] int sealed_frames(const struct sealed *sealed, uint64_t from,
				struct engine_frame *frames, size_t count, size_t *ret);

/* Where the last of them begins. -ENOENT the part has none. */
[[nodiscard]] int sealed_last_frame(const struct sealed *sealed, uint64_t *ret_offset);

/* ---- Writing: what seal.c does with an ended part ------------------------------------------- */

struct part_checksums;

struct seal_request {
	struct disk *disk;
	struct part_geometry geometry;
	struct uuid segment;
	uint64_t start;
	uint64_t limit;        /* where the next part starts; UINT64_MAX none */
	uint64_t length_min;   /* bytes of the part that were acknowledged: fewer is damage */
	uint64_t header_start; /* offset of the next frame header */
	const uint8_t *header; /* its first bytes, as far as they lie before START */
	bool frames_bad;       /* nothing parses any more since an earlier part */
	bool cached;           /* just read by recovery, so use the page cache */
	bool downloaded;       /* it has no commit table, and WRITTEN covers it */
	bool replaces;         /* a damaged table or index is no error, and is replaced */
	const void *head;      /* the segment's bytes from the last MiB boundary to START */
	/* From write time. If FRAMES covers the part, the part is not read. */
	const struct part_checksums *written;
	const struct frame_sizes *frames;
	uint32_t epoch; /* of its entries */
	/*
	 * Optional. With it, a part that reads back corrupt is still sealed, and this is set. Only
	 * its corrupt pages are unreadable, and its index ends before them.
	 */
	struct reterr *ret_damage;
};

/*
 * Writes index and table, and truncates the part, in a crash-safe order. With a valid table, only
 * the truncation is redone. -EBADMSG it reads back corrupt; ERR has the offset.
 */
[[nodiscard]] int seal_part(const struct seal_request *request, struct sealed_header *ret,
			    struct reterr *err);

/*
 * Durably replaces the checksum of PAGE in the table of PART. That of its MiB goes stale, so the page
 * must have a lost range. Errors as for sealed_load_table().
 */
[[nodiscard]] int seal_set_checksum(struct disk *disk, const struct sealed_header *part,
				    uint64_t page, const struct hash *checksum);

/* Finishes an interrupted seal by truncating the part to LENGTH. */
[[nodiscard]] int seal_cut(struct disk *disk, const struct uuid *segment, uint64_t start,
			   uint64_t length, struct reterr *err);

#endif
