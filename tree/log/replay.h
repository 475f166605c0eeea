/* Steps shared by recovery and followers. A search returns 1 for found, and 0 for not found. */
#ifndef PROTOFS_TREE_LOG_REPLAY_H
#define PROTOFS_TREE_LOG_REPLAY_H

#include "tree/log/log.h"

static inline bool is_damage(int r)
{
	return r == -EBADMSG || r == -EIO;
}

/* ---- headers.c ---- */

/* Finds nothing in a torn or just removed segment; with MAY_BE_DATA, nor in a data segment. */
[[nodiscard]] int header_read(struct tree_log *log, struct engine_segment *segment,
			      bool may_be_data, struct log_header *ret, struct reterr *err);
/* Finds the newest header with a UUID below BELOW (nullptr: any). Prefers the store's own log. */
[[nodiscard]] int header_newest(struct tree_log *log, const struct uuid *below,
				struct log_header *ret, struct reterr *err);
/* The same, but skips unreadable headers even if the log is not damaged. */
[[nodiscard]] int header_readable(struct tree_log *log, const struct uuid *below,
				  struct log_header *ret);
/* After a replay from HEADER: whether no newer segment, readable or not, can hold a transaction. */
bool header_is_last(struct tree_log *log, const struct log_header *header);
/* For a store without a log header. -EBADMSG: its other segments show that it had files. */
[[nodiscard]] int headers_check_none(struct tree_log *log, struct reterr *err);
/* Returns the segment with the least UUID above AFTER that may be part of the log, or nullptr. */
struct engine_segment *log_segment_after(struct tree_log *log, const struct uuid *after);
/* Makes new UUIDs exceed those of all log segments, also of invalid ones. Sets log.owned. */
void headers_note_newest(struct tree_log *log);

/* ---- replay.c ---- */

/* Finds the header's runs; in a copy, also the data that they reference. ERR may name a gap. */
[[nodiscard]] int header_open_runs(struct tree_log *log, const struct log_header *header,
				   struct run_set **ret, struct reterr *err);
bool run_has_referenced_data(const struct tree_log *log, const struct run *run);

/* Consecutive log segments. */
struct chain {
	struct log_header *headers; /* newest first; the caller frees them */
	size_t count;
};

/* Finds the chain from NEWEST back to the segment FIRST. ERR names a missing segment. */
[[nodiscard]] int chain_find(struct tree_log *log, const struct log_header *newest,
			     const struct uuid *first, struct chain *ret, struct reterr *err);
/* Replays CHAIN from offset FROM. A gap is -EBADMSG; a copy or follower just stops there. */
[[nodiscard]] int chain_replay(struct tree_log *log, const struct chain *chain, uint64_t from,
			       struct reterr *err);
/* Initializes an empty LOG to the state before CHAIN. Takes ownership of SET, even on failure. */
[[nodiscard]] int replay_begin(struct tree_log *log, const struct log_header *newest,
			       const struct chain *chain, struct run_set *set);

#endif
