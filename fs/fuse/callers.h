/*
 * Detects concurrent callers, such as the processes of a database. Lock-free.
 *
 * A lone caller is served fastest by one worker that spins for its next request. Concurrent callers
 * need that CPU themselves, and would all queue behind a worker that one of them has preempted.
 * Their sign is a request during an fsync. Process ids would not do: those of containers are hidden.
 */
#ifndef PROTOFS_FS_FUSE_CALLERS_H
#define PROTOFS_FS_FUSE_CALLERS_H

#include <stdatomic.h>

/* For this many requests after the last sign, callers count as concurrent. */
constexpr int CALLERS_MEMORY = 256;

struct callers {
	atomic_uint syncing;       /* unanswered fsyncs */
	atomic_uint requests_left; /* of CALLERS_MEMORY */
};

/* Call for each raw REQUEST. If true, it is an fsync: call callers_end_sync() before its reply. */
bool callers_note(struct callers *callers, const void *request);
void callers_end_sync(struct callers *callers);
bool callers_are_concurrent(const struct callers *callers);

#endif
