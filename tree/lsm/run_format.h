/*
 * The layout of a run: blocks of versions, their summaries, the block index, and segment references,
 * all in frames. The summaries are optional.
 *
 * Another segment holds the same bytes, because one block may hold the only path to many files.
 * Earlier versions put that copy into the same segment, after a gap.
 */
#ifndef PROTOFS_TREE_LSM_RUN_FORMAT_H
#define PROTOFS_TREE_LSM_RUN_FORMAT_H

constexpr int BLOCK_SIZE_WANTED = 16 << 10;
constexpr int BLOCK_SIZE_BITS = 16; /* a block's location is offset << 16 | size */
constexpr int BLOCK_SIZE_MAX = (1 << BLOCK_SIZE_BITS) - 1;
constexpr int INDEX_ENTRY_SIZE = 32; /* u64 object, sub, sequence number, location */
constexpr int REFERENCE_SIZE = 40;   /* 16 UUID, u32 number, class; u64 bytes, end */
constexpr int TAIL_FRAME_MAX = 512 << 10;
constexpr int TAIL_SIZE_MAX = 1 << 30;
constexpr int GAP_SIZE = 64 << 10; /* of those versions */

#endif
