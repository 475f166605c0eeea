/* How the log is read: by a mount, and by a follower, to which it comes piece by piece. Nothing outside tree/ includes this. */
#ifndef PROTOFS_TREE_LOG_REPLAY_H
#define PROTOFS_TREE_LOG_REPLAY_H

#include "tree/log/log.h"

/* The newest Head of this store's log, or else of one that was copied in, in a segment before BELOW (NULL: any); 1. 0: none. */
MUST_CHECK int header_newest(struct tree_log *log, const struct uuid *below, struct log_header *ret,
			     struct reterr *err);
/* Its runs; 1. 0: one of them is not there, or in a copy a segment that they need, and ERR may say which. */
MUST_CHECK int header_open_runs(struct tree_log *log, const struct log_header *header,
				struct run_set **ret, struct reterr *err);

/* Segments of the log that follow each other. */
struct chain {
	struct log_header *headers; /* the newest first; the caller frees them */
	size_t count;
};

/* From NEWEST back to the segment FIRST; 1. 0: one of them is not there, and ERR says which. */
MUST_CHECK int chain_find(struct tree_log *log, const struct log_header *newest,
			  const struct uuid *first, struct chain *ret, struct reterr *err);
/*
 * Applies the changes of CHAIN that count, in its first segment from the byte FROM on. -EBADMSG some are missing; a follower
 * stops there, since they may still come.
 */
MUST_CHECK int chain_replay(struct tree_log *log, const struct chain *chain, uint64_t from,
			    struct reterr *err);
/* TREE, in which nothing is yet, is the one of NEWEST before the changes of CHAIN. Takes VIEW, also if it fails. */
MUST_CHECK int replay_begin(struct tree_log *log, const struct log_header *newest,
			    const struct chain *chain, struct run_set *set);

#endif
