/*
 * What a member knows to be committed. The leader sends it in COMMIT. It is a lower bound: an old
 * record is still true, so no acknowledgement waits until it is saved.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_COMMIT_RECORD_H
#define PROTOFS_CLUSTER_CONSENSUS_COMMIT_RECORD_H

#include <protofs/segment_source.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

constexpr int COMMIT_SEGMENTS_MAX = 4;
constexpr int COMMIT_ELECTIONS_MAX = 8;
constexpr int COMMIT_RECORD_SIZE_MAX = 460;

/* The leader of TERM was elected with this configuration, so no newer one was committed before. */
struct commit_election {
	uint64_t term, config_term, config_number;
	uint64_t serial; /* the highest of CONFIG_TERM that its majority remembered */
};

struct commit_record {
	bool tracked;  /* false: the last leader sent no COMMIT, so ROOT may be far behind */
	bool diverged; /* this member holds committed data that a later leader lacked */
	uint64_t root;
	uint64_t serial; /* counts the commits in the term of the newest election */
	uint64_t config_term, config_number;
	unsigned segment_count, election_count;
	struct source_segment segments[COMMIT_SEGMENTS_MAX];    /* last committed, newest first */
	struct commit_election elections[COMMIT_ELECTIONS_MAX]; /* newest first */
};

[[nodiscard]] int commit_record_write(const struct commit_record *record, struct buf *out);
/* Decodes all of IN. -EBADMSG. */
[[nodiscard]] int commit_record_read(struct slice in, struct commit_record *ret);

#endif
