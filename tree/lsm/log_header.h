/* What each segment of the log begins with: who it follows, and what a mount reads. docs/internals/metadata.md has the bytes. */
#ifndef PROTOFS_TREE_LSM_LOG_HEADER_H
#define PROTOFS_TREE_LSM_LOG_HEADER_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/slice.h"
#include "base/uuid.h"

/* Formats of the frames in the tree's segments. */
enum {
	FORMAT_CHANGE = 0x81,
	FORMAT_DATA = 0x82,
	FORMAT_BLOCK = 0x83, /* of a run; the next ones, too */
	FORMAT_INDEX = 0x84,
	FORMAT_HEAD = 0x85,
	FORMAT_NEEDS = 0x86,
	FORMAT_GAP = 0x88,
};

enum {
	HEAD_RUNS_MAX = 32,
	HEAD_SIZE = 120, /* without its runs */
	HEAD_RUN_SIZE = 32,
	HEAD_SIZE_MAX = HEAD_SIZE + HEAD_RUNS_MAX * HEAD_RUN_SIZE,
};

struct engine_segment;

/* Where replay begins: behind the change SEQ, which ends at OFFSET. At OFFSET 0, with the segment's first change. */
struct replay_point {
	struct uuid segment;
	uint64_t offset;
	uint64_t seq;
};

struct head_run {
	struct uuid uuid;
	uint64_t length;
	uint64_t tail; /* where its blocks end, and what describes them begins */
};

/* A segment of the log, as its Head describes it. */
struct head {
	struct engine_segment *segment; /* not stored, as the next one */
	struct uuid uuid;
	struct uuid tree, before;
	struct replay_point replay;
	uint64_t seq; /* of the last change before it */
	uint64_t before_end;
	uint64_t inode_next, seed;
	uint64_t changed; /* bytes since the last sweep: see tree.changed */
	uint32_t number;
	uint16_t run_count;
	struct head_run runs[HEAD_RUNS_MAX]; /* the newest first */
};

/* Their number. */
size_t head_store(const struct head *head, uint8_t out[static HEAD_SIZE_MAX]);
/* -EBADMSG IN is none. */
MUST_CHECK int head_parse(struct slice in, struct head *ret);

#endif
