/* The header of a log segment. It names the runs and the replay point, like LevelDB's MANIFEST. */
#ifndef PROTOFS_TREE_LSM_LOG_HEADER_H
#define PROTOFS_TREE_LSM_LOG_HEADER_H

#include "base/buf.h"
#include "base/slice.h"
#include "base/uuid.h"

/* Formats of the frames in the tree's segments. */
constexpr int FORMAT_TRANSACTION = 0x81;
constexpr int FORMAT_DATA = 0x82;
constexpr int FORMAT_BLOCK = 0x83; /* in a run, like INDEX, REFERENCES and GAP */
constexpr int FORMAT_INDEX = 0x84;
constexpr int FORMAT_LOG_HEADER = 0x85;
constexpr int FORMAT_REFERENCES = 0x86;
constexpr int FORMAT_GAP = 0x88;        /* only earlier versions write it */
constexpr int FORMAT_DEPENDENCY = 0x89; /* in the log of a portable filesystem */
constexpr int FORMAT_SUMMARIES = 0x8a;  /* of the blocks of a run */

constexpr int RUNS_MAX = 32;
constexpr int LOG_HEADER_SIZE = 120; /* without its runs */
constexpr int RUN_HANDLE_SIZE = 32;
constexpr int LOG_HEADER_SIZE_MAX = LOG_HEADER_SIZE + RUNS_MAX * RUN_HANDLE_SIZE;
/* The header has a fixed limit, so the usage takes the room of three runs. */
constexpr int RUNS_MAX_WITH_USAGE = RUNS_MAX - 3;
constexpr int LOG_USAGE_SIZE = 88;
constexpr int TOTALS_SIZE = 16;

struct engine_segment;

/* Replay starts after transaction SEQ, which ends at OFFSET; if that is 0, with the segment. */
struct replay_point {
	struct uuid segment;
	uint64_t offset;
	uint64_t seq;
};

struct run_handle {
	struct uuid uuid;
	uint64_t length;
	uint64_t tail; /* offset of the block index */
};

/* The inodes of the present, and their allocated bytes. */
struct totals {
	uint64_t files, allocated;
};

#define TOTALS_UNKNOWN ((struct totals){UINT64_MAX, UINT64_MAX})

static inline bool totals_are_known(struct totals totals)
{
	return totals.files != UINT64_MAX;
}

void totals_store(struct totals totals, uint8_t out[static TOTALS_SIZE]);
struct totals totals_load(const uint8_t in[static TOTALS_SIZE]);

/* What the last census found. It guides estimates and the collector, and may be wrong. */
struct census_record {
	uint64_t time_s; /* 0: there was none */
	struct totals totals;
	uint64_t live, metadata, only_snapshots; /* LIVE includes the other two */
	uint64_t newest_snapshot;                /* its number, or 0 */
	uint64_t freed;                          /* the header's GARBAGE at that time */
	uint64_t declined; /* garbage that the last idle collection could not or would not free */
};

struct log_header {
	struct engine_segment *segment; /* this and UUID are not encoded */
	struct uuid uuid;
	struct uuid tree, previous;
	struct replay_point replay;
	uint64_t seq; /* of the last transaction before this segment */
	uint64_t previous_end;
	uint64_t inode_next, seed;
	uint64_t garbage; /* estimate of the bytes freed since the last garbage collection */
	uint32_t number;
	uint16_t run_count;
	struct run_handle runs[RUNS_MAX]; /* the newest first */
	bool has_usage;       /* the next two are stored, and each transaction has its totals */
	struct totals totals; /* after transaction SEQ */
	struct census_record census;
};

/* Returns the encoded size. */
size_t log_header_store(const struct log_header *header, uint8_t out[static LOG_HEADER_SIZE_MAX]);
/* -EBADMSG: IN is malformed. */
[[nodiscard]] int log_header_parse(struct slice in, struct log_header *ret);

#endif
