/* How the log is read: by a mount, and by a follower, to which it comes piece by piece. Nothing outside tree/ includes this. */
#ifndef PROTOFS_TREE_REPLAY_H
#define PROTOFS_TREE_REPLAY_H

#include "tree/core.h"
#include "tree/lsm/run.h"

/* The newest Head of this store's log, or else of one that was copied in, in a segment before BELOW (NULL: any); 1. 0: none. */
MUST_CHECK int head_newest(struct tree *tree, const struct uuid *below, struct head *ret,
			   struct reterr *err);
/* Its runs; 1. 0: one of them is not there, or in a copy a segment that they need, and ERR may say which. */
MUST_CHECK int head_view(struct tree *tree, const struct head *head, struct view **ret,
			 struct reterr *err);

/* Segments of the log that follow each other. */
struct chain {
	struct head *heads; /* the newest first; the caller frees them */
	size_t count;
};

/* From NEWEST back to the segment FIRST; 1. 0: one of them is not there, and ERR says which. */
MUST_CHECK int chain_find(struct tree *tree, const struct head *newest, const struct uuid *first,
			  struct chain *ret, struct reterr *err);
/*
 * Applies the changes of CHAIN that count, in its first segment from the byte FROM on. -EBADMSG some are missing; a follower
 * stops there, since they may still come.
 */
MUST_CHECK int chain_replay(struct tree *tree, const struct chain *chain, uint64_t from,
			    struct reterr *err);
/* TREE, in which nothing is yet, is the one of NEWEST before the changes of CHAIN. Takes VIEW, also if it fails. */
MUST_CHECK int tree_begin_at(struct tree *tree, const struct head *newest,
			     const struct chain *chain, struct view *view);

#endif
