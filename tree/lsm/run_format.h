/*
 * The bytes of a run: blocks of versions, each in a frame; then frames that say where the blocks are, and which segments the
 * items need. Behind a gap, all these frames follow once more: any block may have the only name that leads to many files.
 */
#ifndef PROTOFS_TREE_LSM_RUN_FORMAT_H
#define PROTOFS_TREE_LSM_RUN_FORMAT_H

#include <stdint.h>

enum {
	BLOCK_SIZE_WANTED = 16 << 10,
	BLOCK_SIZE_BITS = 16, /* of a block's place: offset << 16 | size */
	BLOCK_SIZE_MAX = (1 << BLOCK_SIZE_BITS) - 1,
	INDEX_ENTRY_SIZE = 32, /* u64 object, sub, number of the change; place */
	REFERENCE_SIZE = 40,   /* 16 UUID, u32 number, class; u64 bytes, end */
	TAIL_FRAME_MAX = 512 << 10,
	TAIL_SIZE_MAX = 1 << 30,
	GAP_SIZE = 64 << 10, /* no page that the engine verifies has a byte in both copies */
};

#endif
