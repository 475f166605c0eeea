/*
 * Runs a function in a child process. A caller that is about to fork a daemon then has no thread
 * or TLS state from it, and a timeout also bounds calls such as name resolution.
 */
#ifndef PROTOFS_PROCESS_CHILD_H
#define PROTOFS_PROCESS_CHILD_H

#include "base/reterr.h"

typedef int child_fn(void *arg, struct reterr *err);

/*
 * Returns FN's result and error. TIMEOUT_S is 0 for none. -ETIME it ran out; -ECHILD the child was
 * killed. The process must be single-threaded.
 */
[[nodiscard]] int child_call(child_fn *fn, void *arg, unsigned timeout_s, struct reterr *err);

/* spawn.c: runs another program. */

/* Runs ARGV[0] from PATH and waits. -EIO: it failed; other errors: it could not be started. */
[[nodiscard]] int spawn_and_wait(const char *const argv[]);
/* The same, with OUTPUT as its standard output. */
[[nodiscard]] int spawn_into(const char *const argv[], int output);

#endif
