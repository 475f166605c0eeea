/*
 * For fuzz targets that mount forged metadata. The input is written through the engine, so its
 * checksums are valid and it reaches the tree's decoders.
 */
#ifndef PROTOFS_TESTS_FUZZ_TREE_STORE_H
#define PROTOFS_TESTS_FUZZ_TREE_STORE_H

#include "base/invariant.h"
#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tree/check/check.h"
#include "tree/lsm/log_header.h"

constexpr int FORGED_SIZE_MAX = 64 << 10;
/* Higher numbers are valid, but the table that they index exceeds the fuzzer's memory. */
constexpr int FORGED_SEGMENT_NUMBER_MAX = 1 << 12;

static inline void forge_frame(struct engine *e, struct engine_segment *segment, uint8_t format,
			       struct slice payload)
{
	const struct iovec iov = {(void *)(uintptr_t)payload.data, payload.size};
	uint64_t offset;

	int r = engine_segment_atom(e, segment, format, &iov, 1, &offset);
	invariant(r == 0);
}

static inline struct engine_segment *forge_segment(struct engine *e, enum engine_class class,
						   struct uuid *ret)
{
	struct engine_segment *segment;

	*ret = (struct uuid){{[5] = (uint8_t) class, [6] = 0x70, [8] = 0x80}};
	int r = engine_segment_begin(e, class, ret, &segment);
	invariant(r == 0);
	return segment;
}

/* Decodes everything that belongs to a directory entry. Errors are expected; crashes are not. */
static inline bool read_entry(void *tree, const char *name, uint64_t inode)
{
	CLEANUP(buf_done) struct buf out = {.max = 1 << 20};
	struct tree_attr attr;
	uint8_t bytes[8192];
	size_t got;

	(void)tree_lookup(tree, TREE_TOP, name, &attr);
	(void)tree_readlink(tree, inode, &out);
	(void)tree_listxattr(tree, inode, &out);
	(void)tree_getxattr(tree, inode, "user.a", &out);
	(void)tree_read(tree, inode, bytes, sizeof(bytes), 0, &got);
	return true;
}

/*
 * Opens and reads a tree that consists of RUN, whose index begins at byte TAIL, and TRANSACTION.
 * Either may be empty. RUN is wrapped in one frame, so its offsets begin behind that frame's header.
 */
static inline void mount_forged(struct slice run, uint64_t tail, struct slice transaction)
{
	struct log_header header = {.number = 1, .inode_next = TREE_TOP + 1};
	struct disk *disk = sim_disk_new(1);
	uint8_t bytes[LOG_HEADER_SIZE_MAX];
	uint64_t problems;
	struct engine *e;
	struct tree *tree;

	int r = engine_format(disk, nullptr, nullptr);
	invariant(r == 0);
	r = engine_open(disk, nullptr, nullptr, &e);
	invariant(r == 0);
	if (run.size > 0) {
		forge_frame(e, forge_segment(e, ENGINE_CLASS_TREE_RUN, &header.runs[0].uuid),
			    FORMAT_BLOCK, run);
		header.runs[0].length = ENGINE_FRAME_HEADER_SIZE + run.size;
		header.runs[0].tail = ENGINE_FRAME_HEADER_SIZE + tail;
		header.run_count = 1;
	}
	struct engine_segment *log =
		forge_segment(e, ENGINE_CLASS_TREE_LOG, &header.replay.segment);
	forge_frame(e, log, FORMAT_LOG_HEADER,
		    (struct slice){bytes, log_header_store(&header, bytes)});
	if (transaction.size > 0)
		forge_frame(e, log, FORMAT_TRANSACTION, transaction);
	engine_fence(e, &(struct reterr){.code = -EROFS, .text = "read-only, as in fsck"});
	if (tree_open(e, &(struct tree_options){.no_flusher = true}, nullptr, &tree) == 0) {
		CLEANUP(buf_done) struct buf path = {.max = 4096};
		(void)tree_path(tree, TREE_TOP + 1, &path); /* reads the block summaries */
		(void)tree_check(tree, nullptr, nullptr, &problems);
		(void)tree_all_names(tree, read_entry, tree);
		(void)tree_close(tree, nullptr);
	}
	(void)engine_close(e, nullptr);
	disk_free(disk);
}

#endif
